package chronik;

import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.config.ConfigResource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.DisabledIfEnvironmentVariable;
import org.junit.jupiter.api.parallel.Execution;
import org.junit.jupiter.api.parallel.ExecutionMode;

/** Client metrics (KIP-714). */
@DisabledIfEnvironmentVariable(named = "BOOTSTRAP", matches = ".+", disabledReason = "Kafka needs a plugin")
@Execution(ExecutionMode.CONCURRENT)
class ClientMetricsTest extends Clients {
  private static final String METRIC = "org.apache.kafka.producer.record.send.total";

  /** The values of the pushed series of a client. */
  private static List<Double> scrape(Uuid instance) throws Exception {
    try (var body = URI.create("http://" + SharedBroker.bootstrap() + "/metrics").toURL().openStream()) {
      return new String(body.readAllBytes(), StandardCharsets.UTF_8)
          .lines()
          .filter(line -> line.contains("client_instance_id=\"" + instance + "\""))
          .map(line -> Double.valueOf(line.substring(line.lastIndexOf(' '))))
          .toList();
    }
  }

  @Test
  void subscribedMetricIsExported() throws Exception {
    var subscription = Map.of("metrics", METRIC, "interval.ms", "500", "match", "client_id=" + name);
    configure(ConfigResource.Type.CLIENT_METRICS, subscription);
    var producer = producer(Map.of("client.id", name));
    produce(producer, numbered(create(1), 0, 3));
    var instance = producer.clientInstanceId(Duration.ofSeconds(30));
    eventually(List.of(3.0), () -> scrape(instance));
    produce(producer, numbered(name, 3, 5));
    eventually(List.of(5.0), () -> scrape(instance));
  }
}
