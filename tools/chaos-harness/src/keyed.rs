//! A workload that writes, overwrites and deletes keys in a compacted topic, and checks the resulting state.
//!
//! A record's value is derived from its key and number, so the ledger stores only numbers. A consumer that reads from
//! the beginning must end up with the last acknowledged value of each key. The tests also include this file.

use anyhow::{Context, Result, bail, ensure};
use chronik_base::Random;
use parking_lot::{Mutex, MutexGuard};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::{DeliveryResult, Message};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer, ProducerContext};
use rdkafka::{ClientConfig, ClientContext, Offset, TopicPartitionList};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Keys per partition. Some are written constantly, others once or twice per run.
const KEYS: u32 = 300;
/// The sizes of the active key set. With few keys, whole batches are superseded, including the last batch of a segment.
const WIDTHS: [u32; 4] = [1, 4, 40, KEYS];
const RECORDS_OF_A_WIDTH: u32 = 400;
/// Bits of the delivery opaque that hold a record's number; the key is above them.
const NUMBER_BITS: u32 = 32;
const TICK: Duration = Duration::from_millis(10);
const FINDINGS_MAX: usize = 20;

/// How often a waiting producer polls for delivery reports.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Polls for delivery reports until `until`. A longer timeout in `poll` would busy-wait for its last millisecond,
/// taking CPU from the nodes.
pub fn poll_until<C: ProducerContext>(producer: &BaseProducer<C>, until: Instant) {
    while let Some(left) = until.checked_duration_since(Instant::now()) {
        producer.poll(Duration::ZERO);
        std::thread::sleep(left.min(POLL_INTERVAL));
    }
}

/// Topic settings that compact records within seconds and remove tombstones soon after.
pub const SETTINGS: [(&str, &str); 6] = [
    ("cleanup.policy", "compact"),
    ("segment.bytes", "65536"),
    ("max.compaction.lag.ms", "1000"),
    ("min.cleanable.dirty.ratio", "0.01"),
    ("delete.retention.ms", "1500"),
    ("segment.ms", "2000"),
];

/// A key: its partition and its number in that partition.
type Key = (i32, u32);

/// Returns a record's value. `None` is a tombstone.
fn value(seed: u64, key: Key, number: u32) -> Option<String> {
    let mut random = Random::new(seed ^ (key.0 as u64) << 48 ^ u64::from(key.1) << 32 ^ u64::from(number));
    let is_deleted = random.chance(31);
    (!is_deleted).then(|| format!("{number}:{}", "x".repeat(random.index(400))))
}

/// The outcomes of a key's records.
#[derive(Clone, Default)]
struct KeyHistory {
    sent: u32,
    unsettled: u32,
    acknowledged: Option<u32>,
    /// The numbers of failed records, which may or may not be in the log.
    failed: Vec<u32>,
}

#[derive(Default)]
struct Ledger {
    keys: Mutex<BTreeMap<Key, KeyHistory>>,
    reasons: Mutex<Vec<String>>,
}

impl Ledger {
    fn keys(&self) -> MutexGuard<'_, BTreeMap<Key, KeyHistory>> {
        self.keys.lock()
    }
}

impl ClientContext for Ledger {
    // Connection errors are expected in this test.
    fn error(&self, _error: KafkaError, _reason: &str) {}
    fn log(&self, _level: rdkafka::config::RDKafkaLogLevel, _facility: &str, _message: &str) {}
}

impl ProducerContext for Ledger {
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, opaque: usize) {
        let (message, error) = match result {
            Ok(message) => (message, None),
            Err((error, message)) => (message, Some(error)),
        };
        let (key, number) = ((opaque >> NUMBER_BITS) as u32, opaque as u32);
        let key = (message.partition(), key);
        let mut keys = self.keys();
        let Some(fate) = keys.get_mut(&key) else { return };
        fate.unsettled -= 1;
        match error {
            None => fate.acknowledged = fate.acknowledged.max(Some(number)),
            Some(error) => {
                fate.failed.push(number);
                let mut reasons = self.reasons.lock();
                if reasons.len() < FINDINGS_MAX {
                    reasons.push(format!("the idempotent producer of keys failed: key {key:?}: {error}"));
                }
            }
        }
    }
}

/// An idempotent producer that continuously writes keys to a topic.
pub struct Writer {
    producer: Arc<BaseProducer<Ledger>>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
    seed: u64,
}

impl Writer {
    /// Starts the producer at the given rate in records per second. `config` supplies the bootstrap servers and
    /// timeouts.
    pub fn start(
        mut config: ClientConfig,
        topic: &str,
        partitions: i32,
        rate: f64,
        seed: u64,
    ) -> Result<Self> {
        config.set("acks", "all").set("enable.idempotence", "true").set("linger.ms", "2");
        // The batch that accumulates during a leader outage must still fit in a segment.
        config.set("batch.size", "16384");
        let producer =
            config.create_with_context(Ledger::default()).context("creating the keyed producer")?;
        let (producer, stop) = (Arc::new(producer), Arc::<AtomicBool>::default());
        let thread = std::thread::spawn({
            let (producer, stop, topic) = (Arc::clone(&producer), Arc::clone(&stop), topic.to_owned());
            move || write(&producer, &topic, partitions, rate, seed, &stop)
        });
        Ok(Self { producer, stop, thread: Some(thread), seed })
    }

    /// Stops writing and waits for the outcome of every record. Returns the findings.
    pub fn finish(&mut self, within: Duration) -> Vec<String> {
        self.stop.store(true, Ordering::SeqCst);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
        let started = Instant::now();
        let unsettled = || self.producer.context().keys().values().map(|fate| fate.unsettled).sum::<u32>();
        while unsettled() > 0 && started.elapsed() < within {
            poll_until(&self.producer, Instant::now() + TICK);
        }
        let reasons = &self.producer.context().reasons;
        let mut findings = reasons.lock().clone();
        if unsettled() > 0 {
            let waited = within.as_secs();
            findings.push(format!("{} keyed records have no response after {waited} s", unsettled()));
        }
        findings
    }

    /// Returns the number of records sent.
    pub fn sent(&self) -> u64 {
        self.producer.context().keys().values().map(|fate| u64::from(fate.sent)).sum()
    }

    /// Reports differences between the consumed state and the acknowledged records.
    pub fn compare(&self, found: &State) -> Vec<String> {
        differences(self.seed, &self.producer.context().keys(), found)
    }
}

fn differences(seed: u64, keys: &BTreeMap<Key, KeyHistory>, found: &State) -> Vec<String> {
    let short = |value: &Option<String>| match value {
        Some(text) => format!("number {}", text.split(':').next().unwrap_or_default()),
        None => "nothing".to_owned(),
    };
    let mut findings = Vec::new();
    for (key, fate) in keys {
        let last = fate.acknowledged;
        let later = fate.failed.iter().copied().filter(|number| Some(*number) > last);
        let mut possible: BTreeSet<Option<String>> =
            last.into_iter().chain(later).map(|number| value(seed, *key, number)).collect();
        if last.is_none() {
            possible.insert(None);
        }
        let is = found.values.get(key).cloned();
        if !possible.contains(&is) {
            let possible: Vec<String> = possible.iter().map(short).collect();
            findings.push(format!(
                "key {} of partition {}: the final value is {}, expected {}, the last of {} acknowledged",
                key.1,
                key.0,
                short(&is),
                possible.join(" or "),
                fate.sent
            ));
        }
    }
    let unknown = found.values.keys().filter(|key| !keys.contains_key(key));
    findings.extend(unknown.map(|key| format!("key {} of partition {} was never written", key.1, key.0)));
    let count = findings.len();
    findings.truncate(FINDINGS_MAX);
    if count > FINDINGS_MAX {
        findings.push(format!("and {} more keys", count - FINDINGS_MAX));
    }
    findings
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::SeqCst);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
        // Otherwise the producer waits for responses that an unhealthy cluster never sends.
        self.producer.purge(rdkafka::producer::PurgeConfig::default().queue().inflight());
    }
}

fn write(
    producer: &BaseProducer<Ledger>,
    topic: &str,
    partitions: i32,
    rate: f64,
    seed: u64,
    stop: &AtomicBool,
) {
    let mut random = Random::new(seed);
    let (started, mut done) = (Instant::now(), 0.0);
    let (mut width, mut left) = (KEYS, RECORDS_OF_A_WIDTH);
    while !stop.load(Ordering::SeqCst) {
        let due = started.elapsed().as_secs_f64() * rate;
        while done < due {
            done += 1.0;
            if left == 0 {
                width = random.pick(&WIDTHS);
                left = random.within(1..u64::from(RECORDS_OF_A_WIDTH)) as u32;
            }
            left -= 1;
            write_one(
                producer,
                topic,
                (random.below(partitions as u64) as i32, random.below(u64::from(width)) as u32),
                seed,
            );
        }
        poll_until(producer, Instant::now() + TICK);
    }
    // End each partition with a tombstone. The end offset must not change when compaction removes it.
    for partition in 0..partitions {
        while write_one(producer, topic, (partition, 0), seed) {}
    }
}

/// Writes the next record of a key. Returns false if it is a tombstone.
fn write_one(producer: &BaseProducer<Ledger>, topic: &str, key: Key, seed: u64) -> bool {
    let ledger = producer.context();
    // Record before sending: the response may arrive before this thread resumes.
    let number = {
        let mut keys = ledger.keys();
        let fate = keys.entry(key).or_default();
        fate.sent += 1;
        fate.unsettled += 1;
        fate.sent - 1
    };
    let (name, text) = (key.1.to_string(), value(seed, key, number));
    let opaque = (key.1 as usize) << NUMBER_BITS | number as usize;
    let mut record: BaseRecord<'_, str, str, usize> =
        BaseRecord::with_opaque_to(topic, opaque).partition(key.0).key(name.as_str());
    if let Some(text) = &text {
        record = record.payload(text.as_str());
    }
    if producer.send(record).is_err() {
        // The queue is full, as during a long outage. Remove the record from the ledger.
        if let Some(fate) = ledger.keys().get_mut(&key) {
            fate.sent -= 1;
            fate.unsettled -= 1;
        }
        poll_until(producer, Instant::now() + TICK);
    }
    text.is_some()
}

/// The final state seen by a consumer that reads from the beginning.
#[derive(Debug, Default)]
pub struct State {
    values: BTreeMap<Key, String>,
    /// The number of records consumed, including tombstones.
    pub records: u64,
    pub tombstones: u64,
}

impl State {
    /// Reads every partition from the beginning to the latest offset.
    ///
    /// # Errors
    /// Fails if a partition's end is not reached, or if a record is malformed.
    pub fn read(mut config: ClientConfig, topic: &str, partitions: i32, within: Duration) -> Result<Self> {
        config
            .set("group.id", "keyed")
            .set("enable.auto.commit", "false")
            .set("enable.partition.eof", "true");
        config.set("check.crcs", "true").set("auto.offset.reset", "error");
        let consumer: BaseConsumer = config.create().context("creating the keyed consumer")?;
        let mut all = TopicPartitionList::new();
        for partition in 0..partitions {
            all.add_partition_offset(topic, partition, Offset::Beginning).context("assigning partitions")?;
        }
        consumer.assign(&all).context("assigning partitions")?;
        let started = Instant::now();
        let mut state = Self::default();
        let mut open: BTreeSet<i32> = (0..partitions).collect();
        while !open.is_empty() {
            if started.elapsed() > within {
                bail!("{}", unreached(&consumer, topic, &open, within));
            }
            match consumer.poll(Duration::from_millis(100)) {
                Some(Ok(message)) => state.take(&message)?,
                Some(Err(KafkaError::PartitionEOF(partition))) => {
                    open.remove(&partition);
                }
                Some(Err(error)) if error.rdkafka_error_code() == Some(RDKafkaErrorCode::AutoOffsetReset) => {
                    return Err(error).with_context(|| format!("reading {topic} from its beginning"));
                }
                // The client retries after a leader change.
                Some(Err(_)) | None => {}
            }
        }
        Ok(state)
    }

    fn take(&mut self, message: &impl Message) -> Result<()> {
        let place = || format!("partition {} at offset {}", message.partition(), message.offset());
        let key = message.key().and_then(|key| std::str::from_utf8(key).ok()?.parse().ok());
        let key = (
            message.partition(),
            key.with_context(|| format!("{} has a key that was never written", place()))?,
        );
        self.records += 1;
        match message.payload() {
            None => {
                self.tombstones += 1;
                self.values.remove(&key);
            }
            Some(value) => {
                let value = std::str::from_utf8(value).with_context(place)?;
                ensure!(value.contains(':'), "{} has the value {value:?}, which was never written", place());
                self.values.insert(key, value.to_owned());
            }
        }
        Ok(())
    }
}

fn unreached(consumer: &BaseConsumer, topic: &str, open: &BTreeSet<i32>, within: Duration) -> String {
    let positions = consumer.position().ok();
    let describe = |partition: &i32| {
        let at = positions
            .as_ref()
            .and_then(|all| all.find_partition(topic, *partition))
            .map(|found| found.offset());
        let ends = consumer.fetch_watermarks(topic, *partition, Duration::from_secs(5)).ok();
        format!("partition {partition} at {at:?} of {ends:?}")
    };
    let places: Vec<String> = open.iter().map(describe).collect();
    format!(
        "the consumer did not reach the end of {topic} within {} s: {}",
        within.as_secs(),
        places.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn impossible_states_are_reported() {
        const SEED: u64 = 1;
        let key = (0, 5);
        let first =
            |is_deleted| (1..).find(|number| value(SEED, key, *number).is_none() == is_deleted).unwrap();
        let (written, deleted) = (first(false), first(true));
        let count_findings = |acknowledged, failed: &[u32], holds: Option<u32>| {
            let fate = KeyHistory { sent: 9, unsettled: 0, acknowledged, failed: failed.to_vec() };
            let values = holds.and_then(|number| Some((key, value(SEED, key, number)?)));
            let state = State { values: values.into_iter().collect(), ..State::default() };
            differences(SEED, &BTreeMap::from([(key, fate)]), &state).len()
        };
        assert_eq!(count_findings(Some(written), &[], Some(written)), 0);
        assert_eq!(count_findings(Some(deleted), &[], None), 0);
        // An acknowledged value is missing; a deleted one has reappeared.
        assert_eq!(count_findings(Some(written), &[], None), 1);
        assert_eq!(count_findings(Some(deleted), &[], Some(written)), 1);
        // A failed record may or may not be present, if it was sent later.
        assert_eq!(count_findings(None, &[written], None), 0);
        assert_eq!(count_findings(None, &[written], Some(written)), 0);
        assert_eq!(count_findings(Some(u32::MAX), &[written], Some(written)), 1);
        assert_eq!(
            differences(
                SEED,
                &BTreeMap::new(),
                &State { values: [(key, "1:".to_owned())].into(), ..State::default() }
            )
            .len(),
            1
        );
    }
}
