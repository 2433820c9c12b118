package chronik;

import java.io.IOException;
import java.lang.ProcessBuilder.Redirect;
import java.util.regex.Pattern;

/** An ephemeral broker on a free port. It exits on close, or with this process. */
public final class Chronik implements AutoCloseable {
  private final Process process;
  private final String bootstrap;

  public Chronik(Redirect log) throws IOException {
    var binary = System.getenv().getOrDefault("BROKER", "chronik");
    process =
        new ProcessBuilder(binary, "standalone", "--ephemeral", "--listen", "127.0.0.1:0", "--until-stdin-closes")
            .redirectError(log)
            .start();
    var ready = Pattern.compile("\"bootstrap\":\"([^\"]+)").matcher("" + process.inputReader().readLine());
    if (!ready.find()) throw new IOException(binary + " failed to start; its log has the reason");
    bootstrap = ready.group(1);
  }

  public String bootstrap() {
    return bootstrap;
  }

  @Override
  public void close() throws IOException {
    process.getOutputStream().close();
    process.onExit().join();
  }
}
