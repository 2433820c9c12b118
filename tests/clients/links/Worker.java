import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The Java equivalent of worker.py. */
public class Worker {
    public static void main(String[] args) throws InterruptedException {
        Future<Boolean> stopped = CompletableFuture.supplyAsync(new Scanner(System.in)::hasNextLine);
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        if (args[0].equals("produce")) {
            produce(args[1], args[2], stopped);
        } else {
            consume(args[1], args[2], stopped);
        }
    }

    static void produce(String bootstrap, String name, Future<?> stopped) throws InterruptedException {
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            for (int number = 0; !stopped.isDone(); number++) {
                String value = name + ":" + number;
                producer.send(new ProducerRecord<>("orders", Integer.toString(number), value), (written, error) -> {
                    if (error != null) {
                        fail(error);
                    }
                    System.out.println(written.partition() + " " + written.offset() + " " + value);
                });
                Thread.sleep(10);
            }
        }
    }

    static void consume(String bootstrap, String name, Future<?> stopped) {
        Map<String, Object> settings =
                Map.of("bootstrap.servers", bootstrap, "group.id", name, "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("orders"));
            while (!stopped.isDone()) {
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    System.out.println(record.partition() + " " + record.offset() + " " + record.value());
                }
            }
            consumer.commitSync();
        }
    }

    static void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }
}
