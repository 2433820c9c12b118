package chronik;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assumptions.assumeTrue;

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.ScramCredentialInfo;
import org.apache.kafka.clients.admin.ScramMechanism;
import org.apache.kafka.clients.admin.UserScramCredentialUpsertion;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.acl.AccessControlEntry;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.errors.SaslAuthenticationException;
import org.apache.kafka.common.errors.TopicAuthorizationException;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Authentication with SASL or a client certificate. */
@Timeout(value = 90, unit = TimeUnit.SECONDS)
class SecurityTest {
  private static final String BOOTSTRAP = System.getenv("SECURED_BOOTSTRAP");

  private final String topic = "alice-" + UUID.randomUUID();

  @BeforeAll
  static void needsItsBroker() {
    assumeTrue(BOOTSTRAP != null, "run by run.sh, without BOOTSTRAP: it starts the broker that this needs");
  }

  private static String read(String name) throws Exception {
    return Files.readString(Path.of(System.getenv("SECURED_FOLDER"), name));
  }

  private static Map<String, Object> over(String protocol) throws Exception {
    return new HashMap<>(
        Map.of(
            "bootstrap.servers", BOOTSTRAP,
            "security.protocol", protocol,
            "ssl.truststore.type", "PEM",
            "ssl.truststore.certificates", read("ca.pem")));
  }

  private static Map<String, Object> authenticated(String mechanism, String user, String password) throws Exception {
    var module = mechanism.equals("PLAIN") ? "plain.PlainLoginModule" : "scram.ScramLoginModule";
    var config = over("SASL_SSL");
    config.put("sasl.mechanism", mechanism);
    config.put(
        "sasl.jaas.config",
        "org.apache.kafka.common.security.%s required username=\"%s\" password=\"%s\";".formatted(module, user, password));
    return config;
  }

  private static Map<String, Object> certified() throws Exception {
    var config = over("SSL");
    config.put("ssl.keystore.type", "PEM");
    config.put("ssl.keystore.certificate.chain", read("client.pem"));
    config.put("ssl.keystore.key", read("client.key"));
    return config;
  }

  @ParameterizedTest
  @ValueSource(strings = {"SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN", "certificate"})
  void recordsPass(String way) throws Exception {
    var config = way.equals("certificate") ? certified() : authenticated(way, "alice", "alice-secret");
    try (var admin = Admin.create(config)) {
      admin.createTopics(List.of(new NewTopic(topic, 1, (short) 1))).all().get();
    }
    try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
      producer.send(new ProducerRecord<>(topic, "value")).get();
    }
    config.putAll(Map.of("group.id", topic, "auto.offset.reset", "earliest"));
    try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
      consumer.subscribe(List.of(topic));
      var records = consumer.poll(Duration.ofSeconds(1));
      while (records.isEmpty()) records = consumer.poll(Duration.ofSeconds(1));
      assertEquals("value", records.iterator().next().value());
    }
  }

  @Test
  void anAdministratorCreatesUsersAndAccessControlLists() throws Exception {
    var name = "alice-" + UUID.randomUUID();
    var everything = new ResourcePattern(ResourceType.TOPIC, topic, PatternType.LITERAL);
    var may = new AccessControlEntry("User:" + name, "*", AclOperation.DESCRIBE, AclPermissionType.ALLOW);
    var binding = new AclBinding(everything, may);
    try (var admin = Admin.create(authenticated("SCRAM-SHA-512", "admin", "admin-secret"))) {
      var hashed = new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 8192);
      admin.alterUserScramCredentials(List.of(new UserScramCredentialUpsertion(name, hashed, "pw"))).all().get();
      assertEquals(
          List.of(hashed), admin.describeUserScramCredentials(List.of(name)).description(name).get().credentialInfos());
      admin.createTopics(List.of(new NewTopic(topic, 1, (short) 1))).all().get();
      try (var user = Admin.create(authenticated("SCRAM-SHA-256", name, "pw"))) {
        var refused =
            assertThrows(ExecutionException.class, () -> user.describeTopics(List.of(topic)).allTopicNames().get());
        assertInstanceOf(TopicAuthorizationException.class, refused.getCause());
        admin.createAcls(List.of(binding)).all().get();
        assertEquals(1, user.describeTopics(List.of(topic)).allTopicNames().get().size());
      }
      assertEquals(List.of(binding), List.copyOf(admin.describeAcls(binding.toFilter()).values().get()));
      assertEquals(List.of(binding), List.copyOf(admin.deleteAcls(List.of(binding.toFilter())).all().get()));
      assertEquals(0, admin.describeAcls(new AclBindingFilter(everything.toFilter(), may.toFilter())).values().get().size());
    }
  }

  @Test
  void aWrongPasswordIsReported() throws Exception {
    try (var admin = Admin.create(authenticated("SCRAM-SHA-512", "alice", "wrong"))) {
      var refused = assertThrows(ExecutionException.class, () -> admin.listTopics().names().get());
      assertInstanceOf(SaslAuthenticationException.class, refused.getCause());
    }
  }
}
