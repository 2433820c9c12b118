package chronik;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assumptions.assumeTrue;

import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.SaslAuthenticationException;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** GSSAPI. Java requests no mutual authentication, and sends an authorization id. */
@Timeout(value = 90, unit = TimeUnit.SECONDS)
class KerberosTest {
  private static final String BOOTSTRAP = System.getenv("KERBEROS_BOOTSTRAP");
  private static final String FOLDER = System.getenv("KERBEROS_FOLDER");

  @BeforeAll
  static void needsItsRealm() {
    assumeTrue(BOOTSTRAP != null, "needs run.sh without BOOTSTRAP, and `sudo apt-get install krb5-kdc krb5-admin-server krb5-user`");
    System.setProperty("java.security.krb5.conf", FOLDER + "/krb5.conf");
  }

  private static KafkaProducer<String, String> producer(String user) {
    var jaas = "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true keyTab=\"%s/%s.keytab\" principal=\"%s\";";
    Map<String, Object> config =
        Map.of(
            "bootstrap.servers", BOOTSTRAP,
            "security.protocol", "SASL_PLAINTEXT",
            "sasl.kerberos.service.name", "kafka",
            "sasl.jaas.config", jaas.formatted(FOLDER, user, user));
    return new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
  }

  private static double metric(KafkaProducer<?, ?> producer, String name) {
    var found = producer.metrics().values().stream().filter(metric -> metric.metricName().name().equals(name));
    return (double) found.findFirst().orElseThrow().metricValue();
  }

  @Test
  void aProducerAuthenticatesAndReauthenticates() throws Exception {
    try (var producer = producer("alice")) {
      for (long offset = 0; metric(producer, "successful-reauthentication-total") == 0; offset++) {
        assertEquals(offset, producer.send(new ProducerRecord<>("kerberos", 0, "k", "v")).get().offset());
        Thread.sleep(100);
      }
      producer.send(new ProducerRecord<>("kerberos", "after")).get();
      assertEquals(0, metric(producer, "failed-reauthentication-total"));
    }
  }

  @Test
  void aReservedNameIsRejected() {
    try (var producer = producer("ANONYMOUS")) {
      var error = assertThrows(ExecutionException.class, () -> producer.send(new ProducerRecord<>("kerberos", "v")).get());
      assertInstanceOf(SaslAuthenticationException.class, error.getCause());
    }
  }
}
