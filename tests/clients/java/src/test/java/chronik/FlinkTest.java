package chronik;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.time.Duration;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.RichMapFunction;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.state.CheckpointListener;
import org.apache.flink.configuration.CheckpointingOptions;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.RestartStrategyOptions;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.sink.TransactionNamingStrategy;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.runtime.state.FunctionInitializationContext;
import org.apache.flink.runtime.state.FunctionSnapshotContext;
import org.apache.flink.streaming.api.checkpoint.CheckpointedFunction;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;

/** Flink's sink, whose transactions end with Flink's checkpoints, through failures of the job. */
@Timeout(value = 180, unit = TimeUnit.SECONDS)
class FlinkTest extends Clients {
  /**
   * Fails twice: with records that are in no checkpoint, and when a checkpoint is complete whose transaction is still
   * open. A task is notified of its checkpoint, and commits, only between two records.
   */
  private static class Failing extends RichMapFunction<String, String>
      implements CheckpointedFunction, CheckpointListener {
    // State shared by both tasks of the job, which run in this process.
    static final AtomicInteger failures = new AtomicInteger();
    static final AtomicLong complete = new AtomicLong();
    static final AtomicLong aborted = new AtomicLong();

    private long begun;
    private long committed;
    private int since;

    @Override
    public String map(String value) throws Exception {
      since++;
      // Slower than the records come, so that there always is one between a checkpoint's begin and its end.
      if (failures.get() < 2) Thread.sleep(5);
      // The other task continues, and is notified of the checkpoint's outcome.
      if (getRuntimeContext().getTaskInfo().getIndexOfThisSubtask() == 0) {
        if (failures.get() == 0 && committed > 0 && committed == begun && since > 5) fail("between checkpoints");
        if (failures.get() == 1 && committed < begun) {
          while (Math.max(complete.get(), aborted.get()) < begun) Thread.sleep(1);
          if (complete.get() == begun) fail("before the commit");
        }
      }
      return value;
    }

    private static void fail(String when) {
      failures.incrementAndGet();
      throw new IllegalStateException(when);
    }

    @Override
    public void initializeState(FunctionInitializationContext context) {}

    @Override
    public void snapshotState(FunctionSnapshotContext context) {
      begun = context.getCheckpointId();
      since = 0;
    }

    @Override
    public void notifyCheckpointComplete(long checkpoint) {
      committed = checkpoint;
      complete.accumulateAndGet(checkpoint, Math::max);
    }

    @Override
    public void notifyCheckpointAborted(long checkpoint) {
      aborted.accumulateAndGet(checkpoint, Math::max);
    }
  }

  @ParameterizedTest
  @EnumSource
  void eachRecordOnceThroughFailures(TransactionNamingStrategy naming) throws Exception {
    var input = create(2);
    var output = name + "-output";
    get(admin.createTopics(List.of(new NewTopic(output, 2, (short) 1))).all());

    var config = new Configuration();
    config.set(CheckpointingOptions.CHECKPOINTING_INTERVAL, Duration.ofMillis(200));
    config.set(RestartStrategyOptions.RESTART_STRATEGY, "fixed-delay");
    config.set(RestartStrategyOptions.RESTART_STRATEGY_FIXED_DELAY_ATTEMPTS, 2);
    config.set(RestartStrategyOptions.RESTART_STRATEGY_FIXED_DELAY_DELAY, Duration.ZERO);
    var environment = StreamExecutionEnvironment.createLocalEnvironment(2, config);
    var source =
        KafkaSource.<String>builder()
            .setBootstrapServers(SharedBroker.bootstrap())
            .setGroupId(name)
            .setTopics(input)
            .setStartingOffsets(OffsetsInitializer.earliest())
            .setValueOnlyDeserializer(new SimpleStringSchema())
            .build();
    var values =
        KafkaRecordSerializationSchema.<String>builder()
            .setTopic(output)
            .setValueSerializationSchema(new SimpleStringSchema())
            .build();
    var sink =
        KafkaSink.<String>builder()
            .setBootstrapServers(SharedBroker.bootstrap())
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
            .setTransactionNamingStrategy(naming)
            .setTransactionalIdPrefix(name)
            .setProperty("transaction.timeout.ms", "60000")
            .setRecordSerializer(values)
            .build();
    Failing.failures.set(0);
    Failing.complete.set(0);
    Failing.aborted.set(0);
    environment.fromSource(source, WatermarkStrategy.noWatermarks(), "input").map(new Failing()).sinkTo(sink);
    var job = environment.executeAsync();
    var end = job.getJobExecutionResult();
    var producer = producer(Map.of());
    var count = 0;
    for (; Failing.failures.get() < 2 && !end.isDone(); count += 2) {
      var first = new ProducerRecord<byte[], byte[]>(input, 0, null, bytes(count));
      var second = new ProducerRecord<byte[], byte[]>(input, 1, null, bytes(count + 1));
      produce(producer, List.of(first, second));
    }
    var committed = assigned(output, 2, Map.of("isolation.level", "read_committed"));
    var found = values(read(committed, count));
    job.cancel().get();
    until("the job has ended", end::isDone);
    assertEquals(numbers(0, count), found.stream().sorted(Comparator.comparing(Integer::parseInt)).toList());
    assertEquals(List.of(), values(readToEnd(committed)));
  }
}
