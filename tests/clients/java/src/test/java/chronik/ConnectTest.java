package chronik;

import static org.junit.jupiter.api.Assertions.assertEquals;

import com.fasterxml.jackson.core.type.TypeReference;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.File;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.Writer;
import java.lang.ProcessBuilder.Redirect;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.admin.TransactionState;
import org.apache.kafka.connect.cli.ConnectDistributed;
import org.apache.kafka.connect.runtime.Connect;
import org.apache.kafka.connect.runtime.Herder;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** Workers of Kafka Connect, with their three internal topics, run the connector that reads a file. */
@Timeout(value = 180, unit = TimeUnit.SECONDS)
class ConnectTest extends Clients {
  private static final ObjectMapper JSON = new ObjectMapper();

  @TempDir Path folder;

  private static Connect<? extends Herder> worker(String name, boolean exactlyOnce) {
    var config = new HashMap<String, String>();
    config.put("bootstrap.servers", SharedBroker.bootstrap());
    config.put("group.id", name);
    config.put("listeners", "http://127.0.0.1:0");
    config.put("key.converter", "org.apache.kafka.connect.storage.StringConverter");
    config.put("value.converter", "org.apache.kafka.connect.storage.StringConverter");
    for (var topic : List.of("config", "offset", "status")) {
      config.put(topic + ".storage.topic", name + "-" + topic);
      config.put(topic + ".storage.replication.factor", "1");
    }
    config.put("offset.storage.partitions", "2");
    config.put("status.storage.partitions", "1");
    config.put("offset.flush.interval.ms", "200");
    config.put("plugin.discovery", "service_load");
    config.put("session.timeout.ms", "6000");
    config.put("heartbeat.interval.ms", "500");
    config.put("scheduled.rebalance.max.delay.ms", "0");
    if (exactlyOnce) config.put("exactly.once.source.support", "enabled");
    return new ConnectDistributed().startConnect(config);
  }

  private static void stop(Connect<? extends Herder> worker) {
    worker.stop();
    worker.awaitStop();
  }

  private Map<String, String> connector(Path file, String topic) {
    return Map.of(
        "name", "lines",
        "connector.class", "org.apache.kafka.connect.file.FileStreamSourceConnector",
        "tasks.max", "1",
        "file", file.toString(),
        "topic", topic);
  }

  /** Creates or reconfigures the connector. */
  private static void put(Connect<? extends Herder> worker, Map<String, String> connector) throws Exception {
    var done = new CompletableFuture<Void>();
    worker
        .herder()
        .putConnectorConfig(
            connector.get("name"),
            connector,
            true,
            (error, result) -> {
              if (error == null) done.complete(null);
              else done.completeExceptionally(error);
            });
    done.get(60, TimeUnit.SECONDS);
  }

  /** A worker with exactly-once support that can be killed. It puts the connectors that it reads, one a line. */
  public static void main(String[] args) throws Exception {
    var worker = worker(args[0], true);
    System.out.println("started");
    var orders = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    for (var line = orders.readLine(); line != null; line = orders.readLine()) {
      put(worker, JSON.readValue(line, new TypeReference<Map<String, String>>() {}));
    }
    Runtime.getRuntime().halt(0);
  }

  private static Process process(String name) throws IOException {
    var java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
    var classes = System.getProperty("java.class.path");
    var log = new File(System.getProperty("org.slf4j.simpleLogger.logFile"));
    var quiet = "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn";
    var process = new ProcessBuilder(java, quiet, "-cp", classes, ConnectTest.class.getName(), name);
    process.environment().put("BOOTSTRAP", SharedBroker.bootstrap());
    return process.redirectError(Redirect.appendTo(log)).start();
  }

  private static void order(Writer orders, Map<String, String> connector) throws IOException {
    orders.write(JSON.writeValueAsString(connector) + "\n");
    orders.flush();
  }

  private TransactionState transaction(String id) {
    try {
      return get(admin.describeTransactions(List.of(id)).all()).get(id).state();
    } catch (Exception error) {
      throw new IllegalStateException(error);
    }
  }

  @Test
  void fileSource() throws Exception {
    var file = folder.resolve("lines.txt");
    var topic = create(1);
    Files.writeString(file, "one\ntwo\n");
    var reader = assigned(topic, 1, Map.of());
    var found = new ArrayList<String>();

    var worker = worker(name, false);
    try {
      put(worker, connector(file, topic));
      found.addAll(values(read(reader, 2)));
      Files.writeString(file, "three\n", StandardOpenOption.APPEND);
      found.addAll(values(read(reader, 1)));
    } finally {
      stop(worker);
    }
    // The next worker finds the connector, and how far it had read, in the internal topics.
    Files.writeString(file, "four\n", StandardOpenOption.APPEND);
    var second = worker(name, false);
    try {
      found.addAll(values(read(reader, 1)));
    } finally {
      stop(second);
    }
    assertEquals(List.of("one", "two", "three", "four"), found);
  }

  /** A worker is killed in the middle of a transaction. The next one writes its lines again, and they count once. */
  @Test
  void exactlyOnceSource() throws Exception {
    var file = folder.resolve("lines.txt");
    var topic = create(1);
    Files.writeString(file, "one\ntwo\n");
    var all = assigned(topic, 1, Map.of());
    var committed = assigned(topic, 1, Map.of("isolation.level", "read_committed"));
    var connector = new HashMap<>(connector(file, topic));

    var killed = process(name);
    try (var orders = killed.outputWriter(StandardCharsets.UTF_8);
        var replies = killed.inputReader(StandardCharsets.UTF_8)) {
      assertEquals("started", replies.readLine());
      connector.put("transaction.boundary", "poll");
      order(orders, connector);
      assertEquals(List.of("one", "two"), values(read(committed, 2)));
      // From here on, only the end of the connector ends a transaction.
      connector.put("transaction.boundary", "interval");
      connector.put("transaction.boundary.interval.ms", "3600000");
      order(orders, connector);
      until("the task begins anew", () -> transaction(name + "-lines-0") == TransactionState.EMPTY);
      Files.writeString(file, "three\n", StandardOpenOption.APPEND);
      assertEquals(List.of("one", "two", "three"), values(read(all, 3)));
    } finally {
      killed.destroyForcibly().waitFor();
    }
    Files.writeString(file, "four\n", StandardOpenOption.APPEND);
    var second = worker(name, true);
    try {
      assertEquals(List.of("three", "four"), values(read(all, 2)));
    } finally {
      stop(second);
    }
    assertEquals(List.of("three", "four"), values(readToEnd(committed)));
  }
}
