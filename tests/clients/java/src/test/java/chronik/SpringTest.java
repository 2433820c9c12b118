package chronik;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.core.env.MapPropertySource;
import org.springframework.kafka.annotation.EnableKafka;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.config.ConcurrentKafkaListenerContainerFactory;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.core.ProducerFactory;
import org.springframework.kafka.transaction.KafkaTransactionManager;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.annotation.Transactional;

/** Spring for Apache Kafka: its template, methods that are a transaction, and listeners that read, process and write. */
class SpringTest extends Clients {
  private static final Map<String, Object> COMMITTED = Map.of("isolation.level", "read_committed");

  @Configuration
  @EnableKafka
  @EnableTransactionManagement
  static class Application {
    @Bean
    ProducerFactory<String, String> producers(@Value("${name}") String name) {
      var config = Map.<String, Object>of("bootstrap.servers", SharedBroker.bootstrap());
      var factory = new DefaultKafkaProducerFactory<>(config, new StringSerializer(), new StringSerializer());
      factory.setTransactionIdPrefix(name + "-");
      return factory;
    }

    @Bean
    KafkaTemplate<String, String> template(ProducerFactory<String, String> producers) {
      return new KafkaTemplate<>(producers);
    }

    @Bean
    KafkaTransactionManager<String, String> transactionManager(ProducerFactory<String, String> producers) {
      return new KafkaTransactionManager<>(producers);
    }

    @Bean
    ConcurrentKafkaListenerContainerFactory<String, String> kafkaListenerContainerFactory(
        KafkaTransactionManager<String, String> transactions) {
      var config =
          Map.<String, Object>of(
              "bootstrap.servers", SharedBroker.bootstrap(),
              "auto.offset.reset", "earliest",
              "isolation.level", "read_committed");
      var factory = new ConcurrentKafkaListenerContainerFactory<String, String>();
      factory.setConsumerFactory(
          new DefaultKafkaConsumerFactory<>(config, new StringDeserializer(), new StringDeserializer()));
      factory.getContainerProperties().setKafkaAwareTransactionManager(transactions);
      return factory;
    }
  }

  /** Writes all values or none. */
  static class Writer {
    private final KafkaTemplate<String, String> template;

    Writer(KafkaTemplate<String, String> template) {
      this.template = template;
    }

    @Transactional
    public void write(String topic, List<String> values) {
      for (var value : values) template.send(topic, value).join();
      if (values.contains("bad")) throw new IllegalArgumentException("bad");
    }
  }

  /** Forwards each value, and fails once afterwards. */
  static class Processor {
    private final KafkaTemplate<String, String> template;
    private final String output;
    private final AtomicBoolean failed = new AtomicBoolean();

    Processor(KafkaTemplate<String, String> template, @Value("${output}") String output) {
      this.template = template;
      this.output = output;
    }

    @KafkaListener(id = "${name}", topics = "${input}")
    void process(String value) {
      template.send(output, value).join();
      if (value.equals("5") && failed.compareAndSet(false, true)) throw new IllegalStateException("this once");
    }
  }

  private AnnotationConfigApplicationContext application(Class<?> part, Map<String, Object> properties) {
    var context = closing(new AnnotationConfigApplicationContext());
    context.getEnvironment().getPropertySources().addFirst(new MapPropertySource("test", properties));
    context.register(Application.class, part);
    context.refresh();
    return context;
  }

  @Test
  void transactionsOfTheTemplate() throws Exception {
    var topic = create(1);
    var application = application(Writer.class, Map.of("name", name));
    @SuppressWarnings("unchecked")
    KafkaTemplate<String, String> template = application.getBean(KafkaTemplate.class);
    template.executeInTransaction(operations -> operations.send(topic, "one").join());
    assertThrows(
        IllegalStateException.class,
        () ->
            template.executeInTransaction(
                operations -> {
                  operations.send(topic, "aborted").join();
                  throw new IllegalStateException();
                }));
    var writer = application.getBean(Writer.class);
    writer.write(topic, List.of("two", "three"));
    assertThrows(IllegalArgumentException.class, () -> writer.write(topic, List.of("aborted", "bad")));
    writer.write(topic, List.of("four"));
    assertEquals(List.of("one", "two", "three", "four"), values(read(assigned(topic, 1, COMMITTED), 4)));
    read(assigned(topic, 1, Map.of()), 7);
  }

  @Test
  void listenerThatRollsBack() throws Exception {
    var input = create(1);
    var output = name + "-output";
    get(admin.createTopics(List.of(new NewTopic(output, 1, (short) 1))).all());
    produce(input, 0, 10);
    application(Processor.class, Map.of("name", name, "input", input, "output", output));
    assertEquals(numbers(0, 10), values(read(assigned(output, 1, COMMITTED), 10)));
    read(assigned(output, 1, Map.of()), 11);
  }
}
