package chronik;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.lang.ProcessBuilder.Redirect;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.DisabledIfEnvironmentVariable;

/** The example of docs/get-started/use-in-tests.md. */
@DisabledIfEnvironmentVariable(named = "BOOTSTRAP", matches = ".+", disabledReason = "starts its own broker")
class GreetingsTest {
  @Test
  void roundTrip() throws Exception {
    try (var broker = new Chronik(Redirect.INHERIT)) {
      var config = Map.<String, Object>of(
          "bootstrap.servers", broker.bootstrap(), "group.id", "test", "auto.offset.reset", "earliest");
      try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
          var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
        producer.send(new ProducerRecord<>("greetings", "hello")).get();
        consumer.subscribe(List.of("greetings"));
        assertEquals("hello", consumer.poll(Duration.ofSeconds(30)).iterator().next().value());
      }
    }
  }
}
