import java.io.FileInputStream;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.Stores;

/**
 * The Java side of the chaos test's transactions. A group reads transfers and writes an output for each, with its offsets in
 * the same transaction; and Kafka Streams keeps the balance of each account, with `exactly_once_v2`. The process is killed
 * repeatedly, and resumes where the transactions left off.
 *
 * <p>Arguments: bootstrap servers, topic of transfers, topic of the group, its partitions, topic of balances, replication
 * factor and state directory of Streams, and a file of client properties (optional). The program exits at end of input.
 * Client errors go to standard error; only the records that the clients have written are verified.
 */
public class Processors {
    private static final String GROUP = "chaos-java-processors";
    private static final int MEMBERS = 2;
    private static final Properties SECURITY = new Properties();
    private static volatile boolean stopped;

    private static String bootstrap;
    private static String transfers;
    private static String processed;
    private static int partitions;

    public static void main(String[] arguments) throws Exception {
        bootstrap = arguments[0];
        transfers = arguments[1];
        processed = arguments[2];
        partitions = Integer.parseInt(arguments[3]);
        if (arguments.length > 7) {
            try (FileInputStream file = new FileInputStream(arguments[7])) {
                SECURITY.load(file);
            }
        }
        List<Thread> members = new ArrayList<>();
        for (int number = 0; number < MEMBERS; number++) {
            int member = number;
            members.add(new Thread(() -> process(member)));
        }
        members.forEach(Thread::start);
        KafkaStreams streams = balances(arguments[4], arguments[5], arguments[6]);
        streams.start();
        while (System.in.read() >= 0) {}
        stopped = true;
        streams.close(Duration.ofSeconds(20));
        for (Thread member : members) {
            member.join();
        }
    }

    /** After any failure, the next clients resume where the last committed transaction ended. */
    private static void process(int member) {
        while (!stopped) {
            try (KafkaConsumer<String, String> consumer = new KafkaConsumer<>(
                            consumerSettings(), new StringDeserializer(), new StringDeserializer());
                    KafkaProducer<String, String> producer = new KafkaProducer<>(
                            producerSettings(member), new StringSerializer(), new StringSerializer())) {
                producer.initTransactions();
                consumer.subscribe(List.of(transfers));
                while (!stopped) {
                    ConsumerRecords<String, String> records = consumer.poll(Duration.ofMillis(100));
                    if (!records.isEmpty()) {
                        process(consumer, producer, records);
                    }
                }
            } catch (RuntimeException failure) {
                System.err.println("member " + member + " starts again: " + failure);
            }
        }
    }

    private static void process(
            KafkaConsumer<String, String> consumer,
            KafkaProducer<String, String> producer,
            ConsumerRecords<String, String> records) {
        Map<TopicPartition, OffsetAndMetadata> next = new HashMap<>();
        producer.beginTransaction();
        for (ConsumerRecord<String, String> record : records) {
            String value = record.partition() + " " + record.offset() + " " + record.value();
            producer.send(new ProducerRecord<>(processed, record.partition() % partitions, record.key(), value));
            next.put(new TopicPartition(transfers, record.partition()), new OffsetAndMetadata(record.offset() + 1));
        }
        producer.sendOffsetsToTransaction(next, consumer.groupMetadata());
        producer.commitTransaction();
    }

    /** Each transfer's amount becomes the new balance of its account. The store is restored from its changelog topic. */
    private static KafkaStreams balances(String balances, String replicas, String folder) {
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream(transfers)
                .mapValues(transfer -> Long.parseLong(transfer.substring(transfer.lastIndexOf(' ') + 1)))
                .groupByKey()
                .aggregate(
                        () -> 0L,
                        (account, amount, balance) -> balance + amount,
                        Materialized.<String, Long>as(Stores.inMemoryKeyValueStore("balances"))
                                .withKeySerde(Serdes.String())
                                .withValueSerde(Serdes.Long())
                                .withCachingDisabled())
                .toStream()
                .mapValues(balance -> Long.toString(balance))
                .to(balances);
        Properties settings = commonSettings();
        settings.put(StreamsConfig.APPLICATION_ID_CONFIG, "chaos-streams");
        settings.put(StreamsConfig.PROCESSING_GUARANTEE_CONFIG, StreamsConfig.EXACTLY_ONCE_V2);
        settings.put(StreamsConfig.NUM_STREAM_THREADS_CONFIG, 2);
        settings.put(StreamsConfig.REPLICATION_FACTOR_CONFIG, replicas);
        settings.put(StreamsConfig.STATE_DIR_CONFIG, folder);
        settings.put(StreamsConfig.DEFAULT_KEY_SERDE_CLASS_CONFIG, Serdes.StringSerde.class);
        settings.put(StreamsConfig.DEFAULT_VALUE_SERDE_CLASS_CONFIG, Serdes.StringSerde.class);
        settings.put(StreamsConfig.GROUP_PROTOCOL_CONFIG, "streams");
        settings.put(StreamsConfig.producerPrefix("delivery.timeout.ms"), "60000");
        KafkaStreams streams = new KafkaStreams(builder.build(), settings);
        streams.setUncaughtExceptionHandler(failure -> {
            System.err.println("a thread of Streams is replaced: " + failure);
            return StreamThreadExceptionResponse.REPLACE_THREAD;
        });
        return streams;
    }

    private static Properties producerSettings(int member) {
        Properties settings = commonSettings();
        settings.put("transactional.id", GROUP + "-" + member);
        settings.put("compression.type", "lz4");
        settings.put("delivery.timeout.ms", "60000");
        settings.put("max.block.ms", "60000");
        return settings;
    }

    private static Properties consumerSettings() {
        Properties settings = commonSettings();
        settings.put("group.id", GROUP);
        settings.put("enable.auto.commit", "false");
        settings.put("auto.offset.reset", "earliest");
        settings.put("isolation.level", "read_committed");
        settings.put("session.timeout.ms", "6000");
        settings.put("heartbeat.interval.ms", "500");
        return settings;
    }

    private static Properties commonSettings() {
        Properties settings = new Properties();
        settings.putAll(SECURITY);
        settings.put("bootstrap.servers", bootstrap);
        return settings;
    }
}
