package chronik;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.StreamsGroupDescription;
import org.apache.kafka.clients.admin.StreamsGroupSubtopologyDescription;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.common.GroupState;
import org.apache.kafka.common.GroupType;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.LongDeserializer;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.CloseOptions;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.api.parallel.Execution;
import org.junit.jupiter.api.parallel.ExecutionMode;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Kafka Streams counts words, with repartition and changelog topics, in classic and Streams groups (KIP-1071). */
@Execution(ExecutionMode.CONCURRENT)
class StreamsTest extends Clients {
  private static final Map<String, Object> COMMITTED = Map.of("isolation.level", "read_committed");

  @TempDir Path state;
  private final Map<String, Long> counts = new HashMap<>();
  private Producer<byte[], byte[]> producer;
  private Consumer<byte[], byte[]> reader;

  @BeforeEach
  void createTopics() throws Exception {
    create(2);
    reader = assigned(create(name + "-counts", 1, Map.of()), 1, COMMITTED);
    producer = producer(Map.of());
  }

  /** Starts an instance of the application, without local state. */
  private KafkaStreams start(String protocol, String guarantee) throws Exception {
    return start(protocol, guarantee, Files.createTempDirectory(state, "instance"));
  }

  private KafkaStreams start(String protocol, String guarantee, Path directory) {
    var builder = new StreamsBuilder();
    builder.<String, String>stream(name)
        .flatMapValues(line -> List.of(line.split(" ")))
        .groupBy((key, word) -> word, Grouped.with(Serdes.String(), Serdes.String()))
        .count(Materialized.as("counts"))
        .toStream()
        .to(name + "-counts", Produced.with(Serdes.String(), Serdes.Long()));
    var config = new Properties();
    config.put(StreamsConfig.APPLICATION_ID_CONFIG, name);
    config.put(StreamsConfig.BOOTSTRAP_SERVERS_CONFIG, SharedBroker.bootstrap());
    config.put(StreamsConfig.DEFAULT_KEY_SERDE_CLASS_CONFIG, Serdes.StringSerde.class);
    config.put(StreamsConfig.DEFAULT_VALUE_SERDE_CLASS_CONFIG, Serdes.StringSerde.class);
    config.put(StreamsConfig.STATE_DIR_CONFIG, directory.toString());
    config.put(StreamsConfig.COMMIT_INTERVAL_MS_CONFIG, 100);
    config.put(StreamsConfig.PROCESSING_GUARANTEE_CONFIG, guarantee);
    config.put(StreamsConfig.REPLICATION_FACTOR_CONFIG, 1);
    config.put(StreamsConfig.GROUP_PROTOCOL_CONFIG, protocol);
    if (protocol.equals("classic")) {
      config.put(StreamsConfig.consumerPrefix("session.timeout.ms"), 6000);
      config.put(StreamsConfig.consumerPrefix("heartbeat.interval.ms"), 500);
    }
    config.put(StreamsConfig.consumerPrefix("auto.offset.reset"), "earliest");
    var instance = closing(new KafkaStreams(builder.build(), config));
    instance.start();
    return instance;
  }

  private void write(String line) throws Exception {
    produce(producer, List.of(record(name, null, bytes(line))));
  }

  private void waitFor(Map<String, Long> expected) {
    var deserializer = new LongDeserializer();
    until(
        "counts of " + expected,
        () -> {
          for (var record : reader.poll(Duration.ofMillis(100))) {
            var word = new String(record.key(), StandardCharsets.UTF_8);
            counts.put(word, deserializer.deserialize(record.topic(), record.value()));
          }
          return counts.equals(expected);
        });
  }

  private StreamsGroupDescription describe() throws Exception {
    return get(admin.describeStreamsGroups(List.of(name)).all()).get(name);
  }

  /** The numbers of active and standby tasks that each instance runs. */
  private static List<List<Integer>> tasks(KafkaStreams... instances) {
    return Stream.of(instances)
        .flatMap(instance -> instance.metadataForLocalThreads().stream())
        .map(thread -> List.of(thread.activeTasks().size(), thread.standbyTasks().size()))
        .toList();
  }

  private static void leave(KafkaStreams instance) {
    instance.close(CloseOptions.groupMembershipOperation(CloseOptions.GroupMembershipOperation.LEAVE_GROUP));
  }

  @ParameterizedTest
  @ValueSource(strings = {StreamsConfig.AT_LEAST_ONCE, StreamsConfig.EXACTLY_ONCE_V2})
  void wordCount(String guarantee) throws Exception {
    write("to be or not to be");
    var first = start("classic", guarantee);
    waitFor(Map.of("to", 2L, "be", 2L, "or", 1L, "not", 1L));
    first.close();
    // Starts again without its local state, which comes back from the changelog topic.
    start("classic", guarantee);
    write("to do");
    waitFor(Map.of("to", 3L, "be", 2L, "or", 1L, "not", 1L, "do", 1L));
  }

  @Test
  void streamsGroupWithStandbyTasks() throws Exception {
    configure(ConfigResource.Type.GROUP, Map.of("streams.num.standby.replicas", "1"));
    write("to be or not to be");
    var first = start("streams", StreamsConfig.EXACTLY_ONCE_V2);
    waitFor(Map.of("to", 2L, "be", 2L, "or", 1L, "not", 1L));

    // With this protocol, the broker creates the internal topics.
    var changelog = new ConfigResource(ConfigResource.Type.TOPIC, name + "-counts-changelog");
    var repartition = name + "-counts-repartition";
    assertEquals(2, partitionCount(changelog.name()));
    assertEquals(2, partitionCount(repartition));
    var config = get(admin.describeConfigs(List.of(changelog)).all()).get(changelog);
    assertEquals("compact", config.get("cleanup.policy").value());
    var subtopologies = new HashMap<String, StreamsGroupSubtopologyDescription>();
    describe().subtopologies().forEach(one -> subtopologies.put(one.subtopologyId(), one));
    assertEquals(List.of(name), subtopologies.get("0").sourceTopics());
    assertEquals(List.of(repartition), subtopologies.get("0").repartitionSinkTopics());
    assertEquals(Set.of(changelog.name()), subtopologies.get("1").stateChangelogTopics().keySet());

    // Two of the four tasks have state, and only those get a standby.
    var second = start("streams", StreamsConfig.EXACTLY_ONCE_V2);
    eventually(List.of(2, 2), () -> tasks(first, second).stream().map(tasks -> tasks.get(0)).toList());
    eventually(2, () -> tasks(first, second).stream().mapToInt(tasks -> tasks.get(1)).sum());
    waitForGroup(GroupType.STREAMS, GroupState.STABLE);
    var standbys =
        describe().members().stream()
            .flatMap(member -> member.assignment().standbyTasks().stream())
            .flatMap(ids -> ids.partitions().stream().map(partition -> ids.subtopologyId() + "_" + partition));
    assertEquals(List.of("1_0", "1_1"), standbys.sorted().toList());

    leave(first);
    eventually(List.of(List.of(4, 0)), () -> tasks(second));
    write("to be or not to do");
    waitFor(Map.of("to", 4L, "be", 3L, "or", 2L, "not", 2L, "do", 1L));
  }

  @Test
  void restartedInstancesGetTheTasksWhoseStateTheyHave() throws Exception {
    var owners = new HashMap<String, Set<String>>();
    var runs = 0L;
    for (var order : List.of(List.of("a", "b"), List.of("b", "a"))) {
      var instances = new HashMap<String, KafkaStreams>();
      for (var id : order) {
        instances.put(id, start("streams", StreamsConfig.AT_LEAST_ONCE, state.resolve(id)));
        until("tasks of " + id, () -> tasks(instances.get(id)).equals(List.of(List.of(4 / instances.size(), 0))));
      }
      eventually(List.of(List.of(2, 0), List.of(2, 0)), () -> tasks(instances.get("a"), instances.get("b")));
      write("a b c d e f");
      runs++;
      waitFor(Map.of("a", runs, "b", runs, "c", runs, "d", runs, "e", runs, "f", runs));
      instances.forEach(
          (id, instance) -> {
            var active = instance.metadataForLocalThreads().iterator().next().activeTasks().stream();
            var stateful = Set.copyOf(active.map(task -> task.taskId().toString()).filter(task -> task.startsWith("1_")).toList());
            assertEquals(owners.computeIfAbsent(id, first -> stateful), stateful);
          });
      instances.values().parallelStream().forEach(StreamsTest::leave);
      waitForGroup(GroupType.STREAMS, GroupState.EMPTY);
    }
  }

  @Test
  void offlineMigrationKeepsOffsets() throws Exception {
    var runs = 0L;
    for (var type : List.of(GroupType.CLASSIC, GroupType.STREAMS, GroupType.CLASSIC)) {
      // A run that lost the offsets would count the earlier lines again.
      write("word");
      var instance = start(type.toString().toLowerCase(Locale.ROOT), StreamsConfig.EXACTLY_ONCE_V2);
      waitFor(Map.of("word", ++runs));
      waitForGroup(type, GroupState.STABLE);
      leave(instance);
      waitForGroup(type, GroupState.EMPTY);
    }
    var deserializer = new LongDeserializer();
    var emitted = readToEnd(assigned(name + "-counts", 1, COMMITTED));
    assertEquals(List.of(1L, 2L, 3L), emitted.stream().map(one -> deserializer.deserialize("", one.value())).toList());
  }
}
