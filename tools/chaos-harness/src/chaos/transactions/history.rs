//! The records that `read_committed` consumers receive. One consumer tails the topics, and another re-reads everything
//! at the end.

use anyhow::{Context, Result, bail};
use parking_lot::{Mutex, MutexGuard};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode};
use rdkafka::message::BorrowedMessage;
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use rdkafka::{ClientConfig, Message};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const POLL: Duration = Duration::from_millis(100);

/// One record, as text.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Record {
    pub offset: i64,
    pub key: String,
    pub value: String,
}

/// The records that a consumer received from one topic, in order.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct History {
    partitions: BTreeMap<i32, Vec<Record>>,
}

impl History {
    /// Adds a record. Returns a finding if its offset is out of order.
    pub fn give(&mut self, partition: i32, offset: i64, key: &str, value: &str) -> Option<String> {
        let records = self.partitions.entry(partition).or_default();
        let before = records.last().map(|record| record.offset);
        records.push(Record { offset, key: key.to_owned(), value: value.to_owned() });
        before
            .filter(|before| *before >= offset)
            .map(|before| format!("partition {partition}: offset {offset} came after {before}"))
    }

    /// Returns every record with its partition.
    pub fn records(&self) -> impl Iterator<Item = (i32, &Record)> {
        self.partitions
            .iter()
            .flat_map(|(partition, records)| records.iter().map(|record| (*partition, record)))
    }

    pub fn count(&self) -> usize {
        self.partitions.values().map(Vec::len).sum()
    }

    /// Reports differences from the history of a later consumer.
    pub fn compare(&self, later: &Self) -> Vec<String> {
        let mut findings = Vec::new();
        let partitions: BTreeSet<i32> =
            self.partitions.keys().chain(later.partitions.keys()).copied().collect();
        for partition in partitions {
            let of = |history: &Self| history.partitions.get(&partition).cloned().unwrap_or_default();
            let (first, again) = (of(self), of(later));
            let same = first.iter().zip(&again).take_while(|(first, again)| first == again).count();
            if first.len().max(again.len()) > same {
                findings.push(format!(
                    "partition {partition}: a consumer received {:?} where a later one received {:?}",
                    first.get(same),
                    again.get(same)
                ));
            }
        }
        findings
    }
}

/// A topic and its partition count.
pub type Topic = (&'static str, i32);
/// The history of each topic.
pub type Histories = BTreeMap<String, History>;

/// A consumer that tails the topics throughout the run.
pub struct TailingReader {
    state: Arc<State>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct State {
    histories: Mutex<Histories>,
    failures: Mutex<BTreeSet<String>>,
    stop: AtomicBool,
}

impl State {
    fn histories(&self) -> MutexGuard<'_, Histories> {
        self.histories.lock()
    }
}

impl TailingReader {
    pub fn start(clients: &ClientConfig, topics: &[Topic]) -> Result<Self> {
        let consumer = reader(clients, topics)?;
        let state = Arc::<State>::default();
        let thread = std::thread::spawn({
            let state = Arc::clone(&state);
            move || {
                while !state.stop.load(Ordering::SeqCst) {
                    // Poll without holding the lock.
                    let polled = consumer.poll(POLL);
                    if let Err(failure) = take(polled, &mut state.histories()) {
                        let mut failures = state.failures.lock();
                        failures.insert(format!("tailing consumer: {failure:#}"));
                    }
                }
            }
        });
        Ok(Self { state, thread: Some(thread) })
    }

    /// Returns the number of records received from a topic so far.
    pub fn count(&self, topic: &str) -> usize {
        self.state.histories().get(topic).map_or(0, History::count)
    }

    /// Waits until this consumer has as many records as `other`, then returns its histories and failures.
    pub fn finish(&mut self, other: &Histories, within: Duration) -> (Histories, Vec<String>) {
        let started = Instant::now();
        let lacks = || other.iter().any(|(topic, history)| self.count(topic) < history.count());
        while lacks() && started.elapsed() < within {
            std::thread::sleep(POLL);
        }
        self.state.stop.store(true, Ordering::SeqCst);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
        let failures = std::mem::take(&mut *self.state.failures.lock());
        (std::mem::take(&mut *self.state.histories()), failures.into_iter().collect())
    }
}

impl Drop for TailingReader {
    fn drop(&mut self) {
        self.state.stop.store(true, Ordering::SeqCst);
    }
}

/// Reads from the beginning up to the last stable offset.
pub fn read_all(clients: &ClientConfig, topics: &[Topic], within: Duration) -> Result<Histories> {
    let consumer = reader(clients, topics)?;
    let mut histories = Histories::new();
    let mut left: i32 = topics.iter().map(|(_, partitions)| partitions).sum();
    let started = Instant::now();
    while left > 0 {
        if started.elapsed() > within {
            bail!("{left} partitions with transactions could not be read to their end within {within:?}");
        }
        match consumer.poll(POLL) {
            // Reported once per partition, as long as nothing more is written.
            Some(Err(KafkaError::PartitionEOF(_))) => left -= 1,
            polled => take(polled, &mut histories)?,
        }
    }
    Ok(histories)
}

fn take(polled: Option<KafkaResult<BorrowedMessage<'_>>>, histories: &mut Histories) -> Result<()> {
    match polled {
        Some(Ok(message)) => {
            let text = |bytes: Option<&[u8]>| String::from_utf8_lossy(bytes.unwrap_or_default()).into_owned();
            let (key, value) = (text(message.key()), text(message.payload()));
            let history = histories.entry(message.topic().to_owned()).or_default();
            history.give(message.partition(), message.offset(), &key, &value).map_or(Ok(()), |wrong| {
                bail!("{}: {wrong}", message.topic());
            })
        }
        Some(Err(error)) if error.rdkafka_error_code() == Some(RDKafkaErrorCode::AutoOffsetReset) => {
            Err(error).context("records are missing from the log")
        }
        // The client retries after a leader change.
        Some(Err(_)) | None => Ok(()),
    }
}

fn reader(clients: &ClientConfig, topics: &[Topic]) -> Result<BaseConsumer> {
    let mut config = clients.clone();
    config
        .set("group.id", "chaos-transactions")
        .set("enable.auto.commit", "false")
        .set("isolation.level", "read_committed")
        .set("auto.offset.reset", "error")
        .set("enable.partition.eof", "true")
        .set("check.crcs", "true");
    let consumer: BaseConsumer = config.create().context("creating a read_committed consumer")?;
    let mut all = TopicPartitionList::new();
    for (topic, partitions) in topics {
        for partition in 0..*partitions {
            all.add_partition_offset(topic, partition, Offset::Beginning)?;
        }
    }
    consumer.assign(&all).context("assigning the partitions")?;
    Ok(consumer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_consumers_receive_the_same_records() {
        let history = |values: &[&str]| {
            let mut history = History::default();
            for (offset, value) in (0..).zip(values) {
                assert_eq!(history.give(0, offset, "", value), None);
            }
            history
        };
        let first = history(&["a", "b"]);
        assert_eq!(first.compare(&history(&["a", "b"])).len(), 0);
        assert_eq!(first.compare(&history(&["a"])).len(), 1, "one is gone");
        assert_eq!(first.compare(&history(&["a", "x"])).len(), 1, "one is another");
        assert_eq!(history(&["a"]).compare(&first).len(), 1, "one came too late");
        assert!(history(&["a", "b"]).give(0, 1, "", "b").is_some(), "twice");
    }
}
