package chronik;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.TransactionState;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.InvalidProducerEpochException;
import org.apache.kafka.common.errors.ProducerFencedException;
import org.junit.jupiter.api.Test;

/** Transactions are atomic. */
class TransactionsTest extends Clients {
  private static final Map<String, Object> COMMITTED = Map.of("isolation.level", "read_committed");

  private Producer<byte[], byte[]> transactional(String id) {
    var producer = producer(Map.of("transactional.id", id));
    producer.initTransactions();
    return producer;
  }

  private void write(Producer<byte[], byte[]> producer, String topic, int first, int last, boolean commit)
      throws Exception {
    producer.beginTransaction();
    produce(producer, numbered(topic, first, last));
    if (commit) producer.commitTransaction();
    else producer.abortTransaction();
  }

  @Test
  void onlyWhatIsCommittedIsRead() throws Exception {
    var topic = create(3);
    var producer = transactional(name);
    write(producer, topic, 0, 30, true);
    write(producer, topic, 30, 60, false);
    write(producer, topic, 60, 90, true);
    var committed = values(read(assigned(topic, 3, COMMITTED), 60)).stream().map(Integer::parseInt).sorted().toList();
    assertTrue(committed.stream().noneMatch(value -> value >= 30 && value < 60), () -> "aborted: " + committed);
    read(assigned(topic, 3, Map.of()), 90);
    var described = get(admin.describeTransactions(List.of(name)).all()).get(name);
    assertEquals(TransactionState.COMPLETE_COMMIT, described.state());
  }

  @Test
  void readersWaitForAnOpenTransaction() throws Exception {
    var topic = create(1);
    var producer = transactional(name);
    producer.beginTransaction();
    produce(producer, numbered(topic, 0, 5));
    produce(topic, 5, 10);
    var reader = assigned(topic, 1, COMMITTED);
    assertEquals(0, reader.poll(Duration.ofMillis(500)).count());
    assertEquals(Map.of(new TopicPartition(topic, 0), 0L), reader.endOffsets(reader.assignment()));
    producer.commitTransaction();
    assertEquals(numbers(0, 10), values(read(reader, 10)));
  }

  @Test
  void aSecondProducerFencesTheFirst() throws Exception {
    var topic = create(1);
    var first = transactional(name);
    first.beginTransaction();
    produce(first, numbered(topic, 0, 5));
    var second = transactional(name);
    var error =
        assertThrows(
            KafkaException.class,
            () -> {
              first.send(record(topic, null, bytes("late")));
              first.commitTransaction();
            });
    var cause = error.getCause() == null ? error : error.getCause();
    assertTrue(
        List.of(error, cause).stream()
            .anyMatch(one -> one instanceof ProducerFencedException || one instanceof InvalidProducerEpochException),
        error::toString);
    write(second, topic, 5, 10, true);
    assertEquals(numbers(5, 10), values(read(assigned(topic, 1, COMMITTED), 5)));
  }

  /** Reads, processes and writes, with the offsets in the transaction, as exactly-once applications do. */
  @Test
  void eachInputCountsOnce() throws Exception {
    var input = create(2);
    var output = name + "-output";
    get(admin.createTopics(List.of(new NewTopic(output, 1, (short) 1))).all());
    produce(input, 0, 40);
    var producer = transactional(name);
    var round = 0;
    for (var done = 0; done < 40; round++) {
      // Every other round is aborted, and its consumer begins again where the last commit was.
      var consumer = consumer(Map.of("group.id", name, "isolation.level", "read_committed", "max.poll.records", 10));
      consumer.subscribe(List.of(input));
      var records = new ArrayList<ConsumerRecord<byte[], byte[]>>();
      until(
          "something to process",
          () -> {
            consumer.poll(Duration.ofMillis(100)).forEach(records::add);
            return !records.isEmpty();
          });
      producer.beginTransaction();
      for (var record : records) producer.send(record(output, null, record.value()));
      producer.sendOffsetsToTransaction(positions(consumer), consumer.groupMetadata());
      if (round % 2 == 0) {
        producer.abortTransaction();
      } else {
        producer.commitTransaction();
        done += records.size();
      }
      close(consumer);
    }
    var seen = values(read(assigned(output, 1, COMMITTED), 40)).stream().map(Integer::parseInt).sorted().toList();
    assertEquals(numbers(0, 40), seen.stream().map(Object::toString).toList());
  }

  private static Map<TopicPartition, OffsetAndMetadata> positions(Consumer<byte[], byte[]> consumer) {
    var positions = new HashMap<TopicPartition, OffsetAndMetadata>();
    for (var partition : consumer.assignment()) {
      positions.put(partition, new OffsetAndMetadata(consumer.position(partition)));
    }
    return positions;
  }

  @Test
  void namesOfTransactionsAreListed() throws Exception {
    var topic = create(1);
    var producer = transactional(name);
    producer.beginTransaction();
    produce(producer, numbered(topic, 0, 1));
    var found = get(admin.listTransactions().all()).stream().filter(one -> one.transactionalId().equals(name)).toList();
    assertEquals(List.of(TransactionState.ONGOING), found.stream().map(one -> one.state()).toList());
    var partition = new TopicPartition(topic, 0);
    var producers = get(admin.describeProducers(List.of(partition)).partitionResult(partition)).activeProducers();
    assertEquals(0, producers.get(0).currentTransactionStartOffset().orElseThrow());
    producer.abortTransaction();
  }
}
