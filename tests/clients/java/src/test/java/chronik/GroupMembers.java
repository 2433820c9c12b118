package chronik;

import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;

/** The members of one consumer group, polled in turn by the test's thread, and the values that they have read. */
abstract class GroupMembers extends Clients {
  protected final List<Consumer<byte[], byte[]>> members = new ArrayList<>();
  protected final List<Integer> values = new ArrayList<>();

  protected Consumer<byte[], byte[]> join(String topic, Map<String, Object> config) {
    var all = new HashMap<>(config);
    all.put("group.id", name);
    var member = consumer(all);
    member.subscribe(List.of(topic));
    members.add(member);
    return member;
  }

  protected void leave(Consumer<byte[], byte[]> member) throws Exception {
    members.remove(member);
    close(member);
  }

  protected void pollAll() {
    for (var member : members) {
      for (var record : member.poll(Duration.ofMillis(20))) {
        values.add(Integer.parseInt(new String(record.value(), StandardCharsets.UTF_8)));
      }
    }
  }

  protected void waitForShares(Integer... sizes) {
    until(
        "shares of " + List.of(sizes),
        () -> {
          pollAll();
          var shares = members.stream().map(Consumer::assignment).toList();
          var found = shares.stream().map(Set::size).sorted().toList();
          var all = new HashSet<TopicPartition>();
          shares.forEach(all::addAll);
          return found.equals(List.of(sizes)) && all.size() == found.stream().mapToInt(Integer::intValue).sum();
        });
  }

  protected void produceAndRead(String topic, int first, int last) throws Exception {
    var records = new ArrayList<ProducerRecord<byte[], byte[]>>();
    for (var i = first; i < last; i++) records.add(new ProducerRecord<>(topic, i % 6, null, bytes(i)));
    produce(producer(Map.of()), records);
    until(
        last + " records in all",
        () -> {
          pollAll();
          return values.size() >= last;
        });
  }
}
