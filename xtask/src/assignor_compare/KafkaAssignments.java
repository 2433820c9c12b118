import java.util.*;
import java.util.stream.*;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.coordinator.group.api.assignor.*;
import org.apache.kafka.coordinator.group.assignor.RangeAssignor;
import org.apache.kafka.coordinator.group.assignor.SimpleAssignor;
import org.apache.kafka.coordinator.group.assignor.UniformAssignor;

/**
 * Prints seeded rebalances with the assignments of Kafka's assignors. A case is a line "case ASSIGNOR PARTITIONS...",
 * and then one line per member: its topics, its previous partitions and its new ones, separated by "|".
 */
public class KafkaAssignments {
    record Subscription(Set<Uuid> subscribedTopicIds) implements MemberSubscription {
        public Optional<String> rackId() { return Optional.empty(); }
        public Optional<String> instanceId() { return Optional.empty(); }
    }

    record Group(Map<String, Subscription> members, Map<String, MemberAssignment> previous, List<Integer> sizes)
            implements GroupSpec, SubscribedTopicDescriber {
        public Collection<String> memberIds() { return members.keySet(); }
        public SubscriptionType subscriptionType() {
            return new HashSet<>(members.values()).size() == 1 ? SubscriptionType.HOMOGENEOUS : SubscriptionType.HETEROGENEOUS;
        }
        public boolean isPartitionAssigned(Uuid topic, int partition) {
            return members.keySet().stream().anyMatch(id -> memberAssignment(id).partitions().getOrDefault(topic, Set.of()).contains(partition));
        }
        public boolean isPartitionAssignable(Uuid topic, int partition) { return true; }
        public MemberSubscription memberSubscription(String id) { return members.get(id); }
        public MemberAssignment memberAssignment(String id) {
            Map<Uuid, Set<Integer>> copy = new HashMap<>();
            if (previous.containsKey(id)) previous.get(id).partitions().forEach((topic, held) -> copy.put(topic, new HashSet<>(held)));
            return () -> Collections.unmodifiableMap(copy);
        }
        public int numPartitions(Uuid topic) { return sizes.get((int) topic.getLeastSignificantBits()); }
        public Set<String> racksForPartition(Uuid topic, int partition) { return Set.of(); }
    }

    static Subscription subscription(Random random, int topics, boolean all) {
        int certain = random.nextInt(topics);
        return new Subscription(IntStream.range(0, topics).filter(topic -> all || topic == certain || random.nextBoolean())
            .mapToObj(topic -> new Uuid(1, topic)).collect(Collectors.toSet()));
    }

    static String text(MemberAssignment assignment) {
        return assignment.partitions().entrySet().stream()
            .flatMap(topic -> topic.getValue().stream().map(index -> topic.getKey().getLeastSignificantBits() + ":" + index))
            .collect(Collectors.joining(" "));
    }

    public static void main(String[] arguments) {
        for (int seed = 0; seed < Integer.parseInt(arguments[0]); seed++) {
            Random random = new Random(new SplittableRandom(seed).nextLong());
            boolean shares = seed >= 1000;
            PartitionAssignor assignor = shares ? new SimpleAssignor() : seed % 4 == 0 ? new RangeAssignor() : new UniformAssignor();
            boolean all = random.nextBoolean();
            List<Integer> sizes = new ArrayList<>(random.ints(1 + random.nextInt(shares ? 3 : 8), 1, shares ? 13 : 40).boxed().toList());
            Map<String, Subscription> members = new TreeMap<>();
            for (int count = 2 + random.nextInt(25); count > 0; count--) {
                members.put("m" + (10 + random.nextInt(90)), subscription(random, sizes.size(), all));
            }
            Group first = new Group(members, Map.of(), sizes);
            Map<String, MemberAssignment> previous = assignor.assign(first, first).members();
            for (int changes = 1 + random.nextInt(3); changes > 0; changes--) {
                int topic = random.nextInt(sizes.size());
                switch (random.nextInt(3)) {
                    case 0 -> sizes.set(topic, sizes.get(topic) + 1 + random.nextInt(10));
                    case 1 -> members.put("m" + (10 + random.nextInt(90)), subscription(random, sizes.size(), all));
                    default -> {
                        if (members.size() > 1) members.remove(List.copyOf(members.keySet()).get(random.nextInt(members.size())));
                    }
                }
            }
            Group second = new Group(members, previous, sizes);
            Map<String, MemberAssignment> next = assignor.assign(second, second).members();
            System.out.println("case " + assignor.name() + " " + sizes.stream().map(String::valueOf).collect(Collectors.joining(" ")));
            members.forEach((id, member) -> System.out.println(
                member.subscribedTopicIds().stream().map(topic -> "" + topic.getLeastSignificantBits()).collect(Collectors.joining(" "))
                    + "|" + text(second.memberAssignment(id)) + "|" + text(next.get(id))));
        }
    }
}
