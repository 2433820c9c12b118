package chronik;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.ConsumerGroupDescription;
import org.apache.kafka.clients.admin.MemberToRemove;
import org.apache.kafka.clients.admin.RemoveMembersFromConsumerGroupOptions;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.consumer.SubscriptionPattern;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.GroupState;
import org.apache.kafka.common.GroupType;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.GroupIdNotFoundException;
import org.apache.kafka.common.errors.GroupNotEmptyException;
import org.apache.kafka.common.errors.GroupSubscribedToTopicException;
import org.apache.kafka.common.errors.InvalidRegularExpression;
import org.apache.kafka.common.errors.UnknownMemberIdException;
import org.apache.kafka.common.errors.UnreleasedInstanceIdException;
import org.apache.kafka.common.errors.UnsupportedAssignorException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.parallel.Execution;
import org.junit.jupiter.api.parallel.ExecutionMode;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Consumer groups with {@code group.protocol=consumer} (KIP-848). */
@Execution(ExecutionMode.CONCURRENT)
class ConsumerProtocolTest extends GroupMembers {
  private static final Map<String, Object> CONSUMER = Map.of("group.protocol", "consumer");

  /** Records the partitions that are revoked from a member, or lost. */
  private record Revocations(List<TopicPartition> partitions) implements ConsumerRebalanceListener {
    @Override
    public void onPartitionsRevoked(Collection<TopicPartition> revoked) {
      partitions.addAll(revoked);
    }

    @Override
    public void onPartitionsAssigned(Collection<TopicPartition> assigned) {}
  }

  private Consumer<byte[], byte[]> member(Map<String, Object> config) {
    var all = new HashMap<>(config);
    all.putAll(CONSUMER);
    all.put("group.id", name);
    var member = consumer(all);
    members.add(member);
    return member;
  }

  private ConsumerGroupDescription describe() throws Exception {
    return get(admin.describeConsumerGroups(List.of(name)).all()).get(name);
  }

  private void assertReadOnce(int count) {
    assertEquals(IntStream.range(0, count).boxed().toList(), values.stream().sorted().toList());
  }

  @Test
  void rebalanceRevokesOnlyThePartitionsThatMove() throws Exception {
    var topic = create(6);
    var revoked = new ArrayList<TopicPartition>();
    member(Map.of()).subscribe(List.of(topic), new Revocations(revoked));
    member(Map.of()).subscribe(List.of(topic), new Revocations(revoked));
    waitForShares(3, 3);
    produceAndRead(topic, 0, 60);
    members.forEach(Consumer::commitSync);
    revoked.clear();
    var third = join(topic, CONSUMER);
    waitForShares(2, 2, 2);
    var moved = third.assignment();
    produceAndRead(topic, 60, 120);
    members.forEach(Consumer::commitSync);
    leave(third);
    waitForShares(3, 3);
    produceAndRead(topic, 120, 180);
    assertReadOnce(180);
    assertEquals(2, revoked.size());
    assertEquals(moved, Set.copyOf(revoked));
  }

  @Test
  void stalledMemberDoesNotDelayTheOthers() throws Exception {
    var topic = create(6);
    var active = join(topic, CONSUMER);
    var stalled = join(topic, CONSUMER);
    waitForShares(3, 3);
    // A member that does not poll cannot revoke a partition.
    members.remove(stalled);
    join(topic, CONSUMER);
    waitForShares(1, 2);
    assertEquals(GroupState.RECONCILING, describe().groupState());
    var kept = active.assignment().iterator().next();
    produce(producer(Map.of()), List.of(new ProducerRecord<>(topic, kept.partition(), null, bytes(0))));
    read(active, 1);
    active.commitSync();
    members.add(stalled);
    waitForShares(2, 2, 2);
  }

  @Test
  void regexFollowsTopics() throws Exception {
    var first = create(name + "-1", 1, Map.of());
    create(name + "-1x", 1, Map.of());
    var member = member(Map.of());
    member.subscribe(new SubscriptionPattern(name + "-\\d+"));
    waitForShares(1);
    assertEquals(Set.of(new TopicPartition(first, 0)), member.assignment());
    var second = create(name + "-2", 2, Map.of());
    waitForShares(3);
    // Deleting a matched topic is not tested: it can hang the 4.4 client, with Kafka too.
    member.subscribe(new SubscriptionPattern(name + "-[2-9]"));
    waitForShares(2);
    assertEquals(Set.of(new TopicPartition(second, 0), new TopicPartition(second, 1)), member.assignment());
  }

  @Test
  void invalidSubscriptionsAreRejected() throws Exception {
    var invalidRegex = member(Map.of());
    invalidRegex.subscribe(new SubscriptionPattern("(unclosed"));
    assertThrows(InvalidRegularExpression.class, () -> read(invalidRegex, 1));
    var unknownAssignor = member(Map.of("group.remote.assignor", "unknown"));
    unknownAssignor.subscribe(List.of(name));
    assertThrows(UnsupportedAssignorException.class, () -> read(unknownAssignor, 1));
  }

  @Test
  void staticMemberKeepsItsPartitions() throws Exception {
    var topic = create(2);
    var revoked = new ArrayList<TopicPartition>();
    member(Map.of("group.instance.id", "one")).subscribe(List.of(topic), new Revocations(revoked));
    var config = Map.<String, Object>of("group.protocol", "consumer", "group.instance.id", "two");
    var two = join(topic, config);
    waitForShares(1, 1);
    var assignment = two.assignment();
    var epoch = describe().groupEpoch();
    revoked.clear();

    var duplicate = join(topic, config);
    assertThrows(UnreleasedInstanceIdException.class, () -> read(duplicate, 1));
    leave(duplicate);

    leave(two);
    var restarted = join(topic, config);
    waitForShares(1, 1);
    assertEquals(assignment, restarted.assignment());
    assertEquals(epoch, describe().groupEpoch());
    assertEquals(List.of(), revoked);

    leave(restarted);
    var removal = new RemoveMembersFromConsumerGroupOptions(List.of(new MemberToRemove("two")));
    get(admin.removeMembersFromConsumerGroup(name, removal).all());
    waitForShares(2);
  }

  @Test
  void rangeAssignorCopartitionsTopics() throws Exception {
    var topics = List.of(create(name + "-a", 3, Map.of()), create(name + "-b", 3, Map.of()));
    for (var i = 0; i < 2; i++) member(Map.of("group.remote.assignor", "range")).subscribe(topics);
    waitForShares(2, 4);
    for (var member : members) {
      var assignment = member.assignment();
      for (var partition : assignment) {
        topics.forEach(topic -> assertTrue(assignment.contains(new TopicPartition(topic, partition.partition()))));
      }
    }
    assertEquals("range", describe().partitionAssignor());
  }

  @Test
  void transactionalCommit() throws Exception {
    var topic = create(1);
    var partition = new TopicPartition(topic, 0);
    produce(topic, 0, 10);
    var member = join(topic, CONSUMER);
    read(member, 10);
    var metadata = member.groupMetadata();
    var producer = producer(Map.of("transactional.id", name));
    producer.initTransactions();
    producer.beginTransaction();
    producer.sendOffsetsToTransaction(Map.of(partition, new OffsetAndMetadata(4)), metadata);
    producer.commitTransaction();
    producer.beginTransaction();
    producer.sendOffsetsToTransaction(Map.of(partition, new OffsetAndMetadata(8)), metadata);
    producer.abortTransaction();
    leave(member);
    assertEquals(numbers(4, 10), values(read(join(topic, CONSUMER), 6)));

    // The first member is fenced.
    producer.beginTransaction();
    assertThrows(
        CommitFailedException.class,
        () -> producer.sendOffsetsToTransaction(Map.of(partition, new OffsetAndMetadata(10)), metadata));
    producer.abortTransaction();
  }

  @ParameterizedTest
  @ValueSource(strings = {"RangeAssignor", "CooperativeStickyAssignor"})
  void onlineMigration(String assignor) throws Exception {
    var topic = create(6);
    var classic =
        Map.<String, Object>of("partition.assignment.strategy", "org.apache.kafka.clients.consumer." + assignor);
    join(topic, classic);
    join(topic, classic);
    waitForShares(3, 3);
    var produced = 0;
    // Each step replaces the oldest member. The group is classic only while all of its members are.
    var replacements = List.of(CONSUMER, CONSUMER, classic, classic);
    var types = List.of(GroupType.CONSUMER, GroupType.CONSUMER, GroupType.CONSUMER, GroupType.CLASSIC);
    for (var step = 0; step < replacements.size(); step++) {
      produceAndRead(topic, produced, produced += 12);
      members.forEach(Consumer::commitSync);
      leave(members.get(0));
      join(topic, replacements.get(step));
      waitForShares(3, 3);
      assertEquals(types.get(step), describe().type(), "after step " + step);
    }
    produceAndRead(topic, produced, produced += 12);
    assertReadOnce(produced);
  }

  @Test
  void describeListAndDelete() throws Exception {
    var topic = create(2);
    var offsets = Map.of(new TopicPartition(topic, 0), new OffsetAndMetadata(7));
    var member = join(topic, Map.of("group.protocol", "consumer", "client.id", "described"));
    waitForShares(2);
    waitForGroup(GroupType.CONSUMER, GroupState.STABLE);
    assertEquals(Optional.empty(), listed(GroupType.CLASSIC));
    var group = describe();
    assertEquals("uniform", group.partitionAssignor());
    assertEquals(group.groupEpoch(), group.targetAssignmentEpoch());
    assertEquals(1, group.members().size());
    var described = group.members().iterator().next();
    assertEquals("described", described.clientId());
    assertEquals(member.groupMetadata().memberId(), described.consumerId());
    assertEquals(group.groupEpoch(), described.memberEpoch());
    assertEquals(member.assignment(), described.assignment().topicPartitions());
    assertEquals(Optional.of(described.assignment()), described.targetAssignment());

    fails(GroupNotEmptyException.class, admin.deleteConsumerGroups(List.of(name)).all());
    fails(GroupSubscribedToTopicException.class, admin.deleteConsumerGroupOffsets(name, offsets.keySet()).all());
    fails(UnknownMemberIdException.class, admin.alterConsumerGroupOffsets(name, offsets).all());
    leave(member);
    waitForGroup(GroupType.CONSUMER, GroupState.EMPTY);
    get(admin.alterConsumerGroupOffsets(name, offsets).all());
    assertEquals(offsets, get(admin.listConsumerGroupOffsets(name).partitionsToOffsetAndMetadata()));
    get(admin.deleteConsumerGroups(List.of(name)).all());
    fails(GroupIdNotFoundException.class, admin.describeConsumerGroups(List.of(name)).all());
  }
}
