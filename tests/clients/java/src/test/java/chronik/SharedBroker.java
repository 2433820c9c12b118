package chronik;

import java.io.File;
import java.io.IOException;
import java.lang.ProcessBuilder.Redirect;

/** The broker that all tests of this process share. */
final class SharedBroker {
  private static Chronik broker;

  static synchronized String bootstrap() {
    var running = System.getenv("BOOTSTRAP");
    if (running != null && !running.isEmpty()) return running;
    try {
      if (broker == null) {
        var log = System.getenv("BROKER_LOG");
        broker = new Chronik(log == null ? Redirect.INHERIT : Redirect.appendTo(new File(log)));
      }
      return broker.bootstrap();
    } catch (IOException error) {
      throw new IllegalStateException(error);
    }
  }
}
