import java.io.IOException;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;

/** {@code Counter BOOTSTRAP STATE_DIR}: counts the values of counter-in until standard input closes. */
public class Counter {
    public static void main(String[] args) throws IOException {
        var settings = new Properties();
        settings.put("application.id", "counter");
        settings.put("bootstrap.servers", args[0]);
        settings.put("state.dir", args[1]);
        settings.put("default.key.serde", Serdes.StringSerde.class);
        settings.put("default.value.serde", Serdes.StringSerde.class);
        // Emits every count, so that a repeated or skipped record shows.
        settings.put("statestore.cache.max.bytes", "0");
        // Kafka rejects the default, -1, before 2.4.
        settings.put("replication.factor", "1");
        // A stopped instance stays in its group for this long.
        settings.put("session.timeout.ms", "15000");

        var builder = new StreamsBuilder();
        builder.<String, String>stream("counter-in")
                .groupBy((key, word) -> word)
                .count()
                .toStream()
                .mapValues(count -> count.toString())
                .to("counter-out");
        try (var streams = new KafkaStreams(builder.build(), settings)) {
            streams.start();
            System.in.readAllBytes();
        }
    }
}
