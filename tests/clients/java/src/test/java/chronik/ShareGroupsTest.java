package chronik;

import static org.apache.kafka.clients.consumer.AcknowledgeType.ACCEPT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.REJECT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.RELEASE;
import static org.apache.kafka.clients.consumer.AcknowledgeType.RENEW;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ListShareGroupOffsetsSpec;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.SharePartitionOffsetInfo;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.consumer.ShareConsumer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.GroupState;
import org.apache.kafka.common.GroupType;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.GroupIdNotFoundException;
import org.apache.kafka.common.errors.GroupNotEmptyException;
import org.apache.kafka.common.errors.InvalidRecordStateException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.parallel.Execution;
import org.junit.jupiter.api.parallel.ExecutionMode;

/** Share groups (KIP-932). A delivery is written as "offset:delivery count". */
@Execution(ExecutionMode.CONCURRENT)
class ShareGroupsTest extends Clients {
  private static final Map<String, Object> EXPLICIT = Map.of("share.acknowledgement.mode", "explicit");

  /** Configures the group, which starts at the earliest offset. */
  private void configureGroup(Map<String, String> config) throws Exception {
    var all = new HashMap<>(config);
    all.put("share.auto.offset.reset", "earliest");
    configure(ConfigResource.Type.GROUP, all);
  }

  private static Map<String, Object> recordLimit(int records) {
    return Map.of(
        "share.acknowledgement.mode", "explicit", "share.acquire.mode", "record_limit", "max.poll.records", records);
  }

  private ShareConsumer<byte[], byte[]> join(Map<String, Object> config) {
    var all = new HashMap<>(config);
    all.put("bootstrap.servers", SharedBroker.bootstrap());
    all.put("group.id", name);
    var member = closing(new KafkaShareConsumer<>(all, new ByteArrayDeserializer(), new ByteArrayDeserializer()));
    member.subscribe(List.of(name));
    return member;
  }

  /** Appends the records to a topic of one partition, as one batch. */
  private void produceBatch(List<ProducerRecord<byte[], byte[]>> records) throws Exception {
    var producer = producer(Map.of("linger.ms", 60_000));
    var sent = records.stream().map(producer::send).toList();
    producer.flush();
    for (var one : sent) one.get();
  }

  /** The records of the next poll that returns any. */
  private static List<ConsumerRecord<byte[], byte[]>> receive(ShareConsumer<byte[], byte[]> member) {
    var records = new ArrayList<ConsumerRecord<byte[], byte[]>>();
    until(
        "records are delivered",
        () -> {
          member.poll(Duration.ofSeconds(1)).forEach(records::add);
          return !records.isEmpty();
        });
    return records;
  }

  /** Receives records until there are this many, and acknowledges them implicitly. */
  private static List<ConsumerRecord<byte[], byte[]>> receive(ShareConsumer<byte[], byte[]> member, int count) {
    var records = new ArrayList<ConsumerRecord<byte[], byte[]>>();
    while (records.size() < count) records.addAll(receive(member));
    commit(member);
    return records;
  }

  private static void commit(ShareConsumer<byte[], byte[]> member) {
    member.commitSync().values().forEach(error -> assertEquals(Optional.empty(), error));
  }

  /** Receives the expected deliveries, and acknowledges each with its type. */
  private static void acknowledge(ShareConsumer<byte[], byte[]> member, Map<String, AcknowledgeType> expected) {
    var remaining = new HashMap<>(expected);
    while (!remaining.isEmpty()) {
      for (var record : receive(member)) {
        var type = remaining.remove(delivery(record));
        assertNotNull(type, () -> "unexpected delivery " + delivery(record));
        member.acknowledge(record, type);
      }
      commit(member);
    }
  }

  private static String delivery(ConsumerRecord<?, ?> record) {
    return record.offset() + ":" + record.deliveryCount().orElseThrow();
  }

  private static List<String> deliveries(List<ConsumerRecord<byte[], byte[]>> records) {
    return records.stream().map(ShareGroupsTest::delivery).toList();
  }

  private Map<TopicPartition, SharePartitionOffsetInfo> offsets() throws Exception {
    return get(admin.listShareGroupOffsets(Map.of(name, new ListShareGroupOffsetsSpec())).partitionsToOffsetInfo(name));
  }

  private void waitForLag(long lag) throws Exception {
    var partition = new TopicPartition(name, 0);
    eventually(Optional.of(lag), () -> Optional.ofNullable(offsets().get(partition)).flatMap(info -> info.lag()));
  }

  @Test
  void implicitAcknowledgement() throws Exception {
    create(1);
    configureGroup(Map.of());
    produce(name, 0, 10);
    var first = join(Map.of());
    assertEquals(numbers(0, 10), values(receive(first, 10)));
    close(first);
    produce(name, 10, 11);
    assertEquals(List.of("10:1"), deliveries(receive(join(Map.of()))));
  }

  @Test
  void acceptReleaseAndReject() throws Exception {
    create(1);
    configureGroup(Map.of());
    produceBatch(numbered(name, 0, 4));
    var first = join(EXPLICIT);
    acknowledge(first, Map.of("0:1", ACCEPT, "1:1", RELEASE, "2:1", REJECT, "3:1", ACCEPT));
    assertEquals(List.of("1:2"), deliveries(receive(first)));
    // Closing releases the record that the member holds.
    close(first);
    acknowledge(join(EXPLICIT), Map.of("1:3", ACCEPT));
    waitForLag(0);
  }

  @Test
  void recordLimitSplitsABatchBetweenMembers() throws Exception {
    create(1);
    configureGroup(Map.of());
    produceBatch(numbered(name, 0, 10));
    assertEquals(List.of("0:1", "1:1", "2:1"), deliveries(receive(join(recordLimit(3)))));
    assertEquals(List.of("3:1", "4:1"), deliveries(receive(join(recordLimit(2)))));
  }

  @Test
  void lockExpiresUnlessRenewed() throws Exception {
    create(1);
    // The minimum with default settings.
    configureGroup(Map.of("share.record.lock.duration.ms", "15000"));
    produceBatch(numbered(name, 0, 2));
    var renewing = join(recordLimit(1));
    var renewed = receive(renewing);
    assertEquals(List.of("0:1"), deliveries(renewed));
    assertEquals(Optional.of(15000), renewing.acquisitionLockTimeoutMs());
    var stalled = join(recordLimit(1));
    var start = System.nanoTime();
    var expiring = receive(stalled);
    assertEquals(List.of("1:1"), deliveries(expiring));

    // The lock on offset 0 is the older one, so it would expire first.
    var waiting = join(Map.of());
    var redelivered = new ArrayList<ConsumerRecord<byte[], byte[]>>();
    until(
        "a lock expires",
        () -> {
          renewing.acknowledge(renewed.get(0), RENEW);
          commit(renewing);
          assertEquals(List.of("0:1"), deliveries(receive(renewing)));
          waiting.poll(Duration.ofSeconds(3)).forEach(redelivered::add);
          return !redelivered.isEmpty();
        });
    assertEquals(List.of("1:2"), deliveries(redelivered));
    assertTrue(System.nanoTime() - start >= Duration.ofSeconds(15).toNanos(), "the lock expired early");

    stalled.acknowledge(expiring.get(0), ACCEPT);
    assertInstanceOf(InvalidRecordStateException.class, stalled.commitSync().values().iterator().next().orElseThrow());
    renewing.acknowledge(renewed.get(0), ACCEPT);
    commit(renewing);
    commit(waiting);
    waitForLag(0);
  }

  @Test
  void deliveryLimit() throws Exception {
    create(1);
    configureGroup(Map.of("share.delivery.count.limit", "3"));
    produce(name, 0, 1);
    var member = join(EXPLICIT);
    for (var count = 1; count <= 3; count++) acknowledge(member, Map.of("0:" + count, RELEASE));
    produce(name, 1, 2);
    acknowledge(member, Map.of("1:1", ACCEPT));
    waitForLag(0);
  }

  @Test
  void deadLetterTopic() throws Exception {
    create(1);
    var deadLetters = create("dlq." + name, 1, Map.of("errors.deadletterqueue.group.enable", "true"));
    configureGroup(
        Map.of(
            "share.delivery.count.limit", "2",
            "errors.deadletterqueue.topic.name", deadLetters,
            "errors.deadletterqueue.copy.record.enable", "true"));
    produceBatch(IntStream.range(0, 3).mapToObj(i -> record(name, bytes("key-" + i), bytes("value-" + i))).toList());
    var member = join(EXPLICIT);
    var reader = assigned(deadLetters, 1, Map.of());
    acknowledge(member, Map.of("0:1", ACCEPT, "1:1", REJECT, "2:1", RELEASE));
    assertDeadLetter(read(reader, 1).get(0), 1, 1);
    acknowledge(member, Map.of("2:2", RELEASE));
    assertDeadLetter(read(reader, 1).get(0), 2, 2);
    waitForLag(0);
  }

  private void assertDeadLetter(ConsumerRecord<byte[], byte[]> record, int offset, int deliveryCount) {
    assertArrayEquals(bytes("key-" + offset), record.key());
    assertArrayEquals(bytes("value-" + offset), record.value());
    Map.of("topic", name, "partition", 0, "offset", offset, "group", name, "delivery.count", deliveryCount)
        .forEach(
            (key, value) ->
                assertArrayEquals(bytes(value), record.headers().lastHeader("__dlq.errors." + key).value(), key));
  }

  @Test
  void readCommitted() throws Exception {
    create(1);
    configureGroup(Map.of("share.isolation.level", "read_committed"));
    var producer = producer(Map.of("transactional.id", name));
    producer.initTransactions();
    for (var i = 0; i < 4; i++) {
      producer.beginTransaction();
      produce(producer, numbered(name, 2 * i, 2 * i + 2));
      if (i == 1) producer.abortTransaction();
      else if (i < 3) producer.commitTransaction();
    }
    var member = join(Map.of());
    assertEquals(List.of("0", "1", "4", "5"), values(receive(member, 4)));
    producer.abortTransaction();
    produce(name, 8, 9);
    assertEquals(List.of("8"), values(receive(member, 1)));
  }

  private void alterCleanerBackoff(AlterConfigOp.OpType operation) throws Exception {
    var change = new AlterConfigOp(new ConfigEntry("log.cleaner.backoff.ms", "500"), operation);
    var cluster = new ConfigResource(ConfigResource.Type.BROKER, "");
    get(admin.incrementalAlterConfigs(Map.of(cluster, List.of(change))).all());
  }

  @Test
  void gapsOfACompactedTopic() throws Exception {
    create(1, Map.of("cleanup.policy", "compact", "segment.ms", "1", "max.compaction.lag.ms", "1"));
    configureGroup(Map.of());
    // Compaction removes the first batch, and the start of the third. The last batch rolls the segment.
    for (var keys : List.of("ab", "c", "dabad", "e")) {
      produceBatch(keys.chars().mapToObj(key -> record(name, bytes((char) key), bytes(key))).toList());
    }
    // Compaction can take two rounds of the log cleaner, which are 15 s apart by default.
    alterCleanerBackoff(AlterConfigOp.OpType.SET);
    closing(() -> alterCleanerBackoff(AlterConfigOp.OpType.DELETE));
    var reader = assigned(name, 1, Map.of());
    eventually(
        List.of(2L, 5L, 6L, 7L, 8L),
        () -> {
          reader.seekToBeginning(reader.assignment());
          return readToEnd(reader).stream().map(ConsumerRecord::offset).toList();
        });
    assertEquals(List.of("2:1", "5:1", "6:1", "7:1", "8:1"), deliveries(receive(join(Map.of()), 5)));
    waitForLag(0);
  }

  @Test
  void addedPartitionIsReadFromItsFirstRecord() throws Exception {
    create(1);
    produce(name, 0, 1);
    // By default, a new group starts at the latest offset.
    var member = join(Map.of());
    var producer = producer(Map.of());
    var received = new ArrayList<ConsumerRecord<byte[], byte[]>>();
    until(
        "the group has started",
        () -> {
          producer.send(record(name, null, bytes("later")));
          member.poll(Duration.ofSeconds(1)).forEach(received::add);
          return !received.isEmpty();
        });
    assertNotEquals(0, received.get(0).offset());
    get(admin.createPartitions(Map.of(name, NewPartitions.increaseTo(2))).all());
    until("the partition has a leader", () -> partitionCount(name) == 2);
    produce(producer(Map.of()), List.of(new ProducerRecord<>(name, 1, null, bytes("first"))));
    until("the new partition's record is delivered", () -> values(receive(member)).contains("first"));
  }

  @Test
  void administration() throws Exception {
    var partition = new TopicPartition(create(1), 0);
    configureGroup(Map.of());
    produceBatch(numbered(name, 0, 10));
    var member = join(recordLimit(4));
    acknowledge(member, Map.of("0:1", ACCEPT, "1:1", RELEASE, "2:1", ACCEPT, "3:1", REJECT));
    waitForLag(7);
    waitForGroup(GroupType.SHARE, GroupState.STABLE);
    var members = get(admin.describeShareGroups(List.of(name)).all()).get(name).members();
    assertEquals(List.of(Set.of(partition)), members.stream().map(one -> one.assignment().topicPartitions()).toList());
    fails(GroupIdNotFoundException.class, admin.describeConsumerGroups(List.of(name)).all());
    fails(GroupNotEmptyException.class, admin.alterShareGroupOffsets(name, Map.of(partition, 8L)).all());
    fails(GroupNotEmptyException.class, admin.deleteShareGroupOffsets(name, Set.of(name)).all());
    fails(GroupNotEmptyException.class, admin.deleteShareGroups(List.of(name)).all());
    close(member);
    waitForGroup(GroupType.SHARE, GroupState.EMPTY);

    get(admin.alterShareGroupOffsets(name, Map.of(partition, 8L)).all());
    waitForLag(2);
    assertEquals(8, offsets().get(partition).startOffset());
    member = join(Map.of());
    assertEquals(List.of("8:1", "9:1"), deliveries(receive(member, 2)));
    close(member);
    waitForGroup(GroupType.SHARE, GroupState.EMPTY);

    get(admin.deleteShareGroupOffsets(name, Set.of(name)).all());
    assertEquals(Map.of(), offsets());
    get(admin.deleteShareGroups(List.of(name)).all());
    assertEquals(Optional.empty(), listed(GroupType.SHARE));
  }
}
