//! Keys that are written, written over and deleted in a compacted topic, and the state that this must leave.
//!
//! What a record holds follows from its key and its number, so the ledger only has numbers: a reader from the
//! beginning must end up, for each key, with what the last acknowledged record says. The tests include this
//! file too.

use anyhow::{Context, Result, bail, ensure};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::{DeliveryResult, Message};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer, ProducerContext};
use rdkafka::{ClientConfig, ClientContext, Offset, TopicPartitionList};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Keys in each partition: some are written all the time, others once or twice in a run.
const KEYS: u32 = 300;
/// Among how many keys records go for a while. Where it is few, whole batches are written over, the last of a
/// segment among them.
const WIDTHS: [u32; 4] = [1, 4, 40, KEYS];
const RECORDS_OF_A_WIDTH: u32 = 400;
/// Bits of the delivery opaque that hold a record's number; the key is above them.
const NUMBER_BITS: u32 = 32;
const TICK: Duration = Duration::from_millis(10);
const FINDINGS_MAX: usize = 20;

/// How often a producer that waits hears of deliveries.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Hears of deliveries until then. A longer wait in `poll` would keep a processor busy for its last
/// millisecond, and the nodes need it.
pub fn poll_until<C: ProducerContext>(producer: &BaseProducer<C>, until: Instant) {
    while let Some(left) = until.checked_duration_since(Instant::now()) {
        producer.poll(Duration::ZERO);
        std::thread::sleep(left.min(POLL_INTERVAL));
    }
}

/// Settings with which records are compacted within seconds, and tombstones go soon after.
pub const SETTINGS: [(&str, &str); 6] = [
    ("cleanup.policy", "compact"),
    ("segment.bytes", "65536"),
    ("max.compaction.lag.ms", "1000"),
    ("min.cleanable.dirty.ratio", "0.01"),
    ("delete.retention.ms", "1500"),
    ("segment.ms", "2000"),
];

/// One key: its partition and its number there.
type Key = (i32, u32);

/// What a record says: `None` deletes the key.
fn value(seed: u64, key: Key, number: u32) -> Option<String> {
    let mut random =
        fastrand::Rng::with_seed(seed ^ (key.0 as u64) << 48 ^ u64::from(key.1) << 32 ^ u64::from(number));
    // The first numbers of a generator with neighbouring seeds are alike.
    random.u64(..);
    let is_deleted = random.u8(..) < 80;
    (!is_deleted).then(|| format!("{number}:{}", "x".repeat(random.usize(0..400))))
}

/// What became of the records of a key.
#[derive(Clone, Default)]
struct KeyHistory {
    sent: u32,
    unsettled: u32,
    acknowledged: Option<u32>,
    /// Numbers that the client gave up on: they may be there or not.
    failed: Vec<u32>,
}

#[derive(Default)]
struct Ledger {
    keys: Mutex<BTreeMap<Key, KeyHistory>>,
    reasons: Mutex<Vec<String>>,
}

impl Ledger {
    fn keys(&self) -> MutexGuard<'_, BTreeMap<Key, KeyHistory>> {
        self.keys.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ClientContext for Ledger {
    // Nodes that go away are what this is about.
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
                let mut reasons = self.reasons.lock().unwrap_or_else(PoisonError::into_inner);
                if reasons.len() < FINDINGS_MAX {
                    reasons.push(format!("the idempotent producer of keys failed: key {key:?}: {error}"));
                }
            }
        }
    }
}

/// An idempotent producer that writes keys of a topic all the time.
pub struct Writer {
    producer: Arc<BaseProducer<Ledger>>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
    seed: u64,
}

impl Writer {
    /// Starts it, with so many records a second. `config` says where, and how patient it is.
    pub fn start(
        mut config: ClientConfig,
        topic: &str,
        partitions: i32,
        rate: f64,
        seed: u64,
    ) -> Result<Self> {
        config.set("acks", "all").set("enable.idempotence", "true").set("linger.ms", "2");
        // What piles up while a leader is away must still fit into a segment.
        config.set("batch.size", "16384");
        let producer =
            config.create_with_context(Ledger::default()).context("making the producer of keys")?;
        let (producer, stop) = (Arc::new(producer), Arc::<AtomicBool>::default());
        let thread = std::thread::spawn({
            let (producer, stop, topic) = (Arc::clone(&producer), Arc::clone(&stop), topic.to_owned());
            move || write(&producer, &topic, partitions, rate, seed, &stop)
        });
        Ok(Self { producer, stop, thread: Some(thread), seed })
    }

    /// Stops writing and waits until every record has its answer; says what is not as it should be.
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
        let mut findings = reasons.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if unsettled() > 0 {
            let waited = within.as_secs();
            findings.push(format!("{} records of keys have no answer after {waited} s", unsettled()));
        }
        findings
    }

    /// Records that were sent.
    pub fn sent(&self) -> u64 {
        self.producer.context().keys().values().map(|fate| u64::from(fate.sent)).sum()
    }

    /// Says where what a reader found differs from what was acknowledged.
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
                "key {} of partition {}: a reader ends with {}, and not with {}, the last of {} that were acknowledged",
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
        // Otherwise it waits for records that a cluster in trouble never answers.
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
    let mut random = fastrand::Rng::with_seed(seed);
    let (started, mut done) = (Instant::now(), 0.0);
    let (mut width, mut left) = (KEYS, RECORDS_OF_A_WIDTH);
    while !stop.load(Ordering::SeqCst) {
        let due = started.elapsed().as_secs_f64() * rate;
        while done < due {
            done += 1.0;
            if left == 0 {
                width = random.choice(WIDTHS).unwrap_or(KEYS);
                left = random.u32(1..RECORDS_OF_A_WIDTH);
            }
            left -= 1;
            write_one(producer, topic, (random.i32(0..partitions), random.u32(0..width)), seed);
        }
        poll_until(producer, Instant::now() + TICK);
    }
    // The last record of each partition is a tombstone: when that has gone as well, the end must still be
    // where it was.
    for partition in 0..partitions {
        while write_one(producer, topic, (partition, 0), seed) {}
    }
}

/// Writes the next record of a key; false if that deletes it.
fn write_one(producer: &BaseProducer<Ledger>, topic: &str, key: Key, seed: u64) -> bool {
    let ledger = producer.context();
    // Entered before it is sent: the answer may come before this thread runs on.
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
        // The queue is full, as it is when the cluster is away for long: as if it had never been wanted.
        if let Some(fate) = ledger.keys().get_mut(&key) {
            fate.sent -= 1;
            fate.unsettled -= 1;
        }
        poll_until(producer, Instant::now() + TICK);
    }
    text.is_some()
}

/// What a reader from the beginning ends up with.
#[derive(Debug, Default)]
pub struct State {
    values: BTreeMap<Key, String>,
    /// Records that it took, tombstones among them.
    pub records: u64,
    pub tombstones: u64,
}

impl State {
    /// Reads every partition from its beginning up to "latest".
    ///
    /// # Errors
    /// A partition whose end can't be reached, or a record that nobody wrote so.
    pub fn read(mut config: ClientConfig, topic: &str, partitions: i32, within: Duration) -> Result<Self> {
        config
            .set("group.id", "keyed")
            .set("enable.auto.commit", "false")
            .set("enable.partition.eof", "true");
        config.set("check.crcs", "true").set("auto.offset.reset", "error");
        let consumer: BaseConsumer = config.create().context("making the reader of keys")?;
        let mut all = TopicPartitionList::new();
        for partition in 0..partitions {
            all.add_partition_offset(topic, partition, Offset::Beginning).context("choosing partitions")?;
        }
        consumer.assign(&all).context("choosing partitions")?;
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
                // Leaders that move are asked again by the client.
                Some(Err(_)) | None => {}
            }
        }
        Ok(state)
    }

    fn take(&mut self, message: &impl Message) -> Result<()> {
        let place = || format!("partition {} at offset {}", message.partition(), message.offset());
        let key = message.key().and_then(|key| std::str::from_utf8(key).ok()?.parse().ok());
        let key =
            (message.partition(), key.with_context(|| format!("{} has a key that nobody wrote", place()))?);
        self.records += 1;
        match message.payload() {
            None => {
                self.tombstones += 1;
                self.values.remove(&key);
            }
            Some(value) => {
                let value = std::str::from_utf8(value).with_context(place)?;
                ensure!(value.contains(':'), "{} has the value {value:?}, which nobody wrote", place());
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
        "a reader from the beginning of {topic} doesn't reach its end within {} s: {}",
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
        // A value that was acknowledged is gone; one that was deleted is back.
        assert_eq!(count_findings(Some(written), &[], None), 1);
        assert_eq!(count_findings(Some(deleted), &[], Some(written)), 1);
        // What the client gave up on may be there or not, if it came later.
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
