//! The transactional load. A message counts as acknowledged when its transaction commits, and its latency
//! lasts until then.

use crate::histogram::Latencies;
use crate::ledger::Lane;
use crate::producers::{Handle, give_up_at};
use crate::window::Window;
use anyhow::{Context, Result};
use parking_lot::Mutex;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::producer::{BaseProducer, Producer};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::Thread;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);
const WAIT: Duration = Duration::from_millis(1);

/// A message of a transaction that is not yet committed.
pub struct Delivered {
    /// When it began, on the run's clock.
    pub begun_ns: u64,
    /// Bytes of key and value.
    pub bytes: usize,
    /// The message's identity, if acknowledgements are tracked.
    pub booked: Option<(Lane, u64)>,
}

/// The commit times of transactions, on the run's clock, for their consumers.
#[derive(Default)]
pub struct Commits(Mutex<BTreeMap<(u32, u64), u64>>);

impl Commits {
    /// Returns when the producer received the commit response for a message, or `None` if it has not yet.
    pub fn committed_at(&self, producer: u32, due_ns: u64) -> Option<u64> {
        let commits = self.0.lock();
        let (_, &record) = commits.range((producer, 0)..=(producer, due_ns)).next_back()?;
        (record >= due_ns).then_some(record)
    }

    fn add(&self, producer: u32, begun_ns: u64, committed_ns: u64) {
        let mut commits = self.0.lock();
        commits.insert((producer, begun_ns), committed_ns);
    }
}

/// The transactions of one producer.
pub struct Transactions {
    producer: u32,
    commits: Option<Arc<Commits>>,
    /// Delivered messages that await the commit.
    uncommitted: Mutex<Vec<Delivered>>,
    /// The number of messages without a delivery report.
    outstanding: AtomicUsize,
    /// The thread that waits for those reports.
    sender: OnceLock<Thread>,
    /// The time from the start of each transaction to its commit response.
    latencies: Mutex<Latencies>,
}

impl Transactions {
    /// Creates the state for a producer.
    pub fn new(producer: u32, commits: Option<Arc<Commits>>) -> Result<Self> {
        Ok(Self {
            producer,
            commits,
            uncommitted: Mutex::default(),
            outstanding: AtomicUsize::new(0),
            sender: OnceLock::new(),
            latencies: Mutex::new(Latencies::new()?),
        })
    }

    /// Records a delivery report; `None` means that the message failed.
    pub fn record_delivery(&self, delivered: Option<Delivered>) {
        self.uncommitted.lock().extend(delivered);
        if self.outstanding.fetch_sub(1, Ordering::AcqRel) == 1
            && let Some(sender) = self.sender.get()
        {
            sender.unpark();
        }
    }

    /// Adds the latencies of the measured transactions to `all`.
    pub fn add_to(&self, all: &mut Latencies) -> Result<()> {
        all.merge(&self.latencies.lock())
    }

    fn committed(&self, begun_ns: u64, window: &Window) {
        let now = window.now();
        if let Some(commits) = &self.commits {
            commits.add(self.producer, begun_ns, now);
        }
        if window.counts(begun_ns) {
            self.latencies.lock().record(now - begun_ns);
        }
    }
}

/// Obtains a producer id. Fails if the broker rejects transactions.
pub fn prepare(producer: &BaseProducer<Handle>) -> Result<()> {
    producer.init_transactions(TIMEOUT).context("--transactional: failed to obtain a producer id")
}

/// Commits consecutive transactions until the measurement ends.
pub fn run(producer: &BaseProducer<Handle>, size: usize) -> Result<()> {
    let handle = producer.context();
    let window = &handle.window;
    let transactions = handle.transactions.as_ref().context("the producer is not transactional")?;
    let _ = transactions.sender.set(std::thread::current());
    while window.now() < window.end() {
        let begun_ns = window.now();
        producer.begin_transaction().context("beginning a transaction")?;
        for _ in 0..size {
            send(producer, transactions);
        }
        wait_for_deliveries(producer, transactions);
        let committed = producer.commit_transaction(TIMEOUT);
        if committed.is_ok() {
            transactions.committed(begun_ns, window);
        }
        settle(handle, transactions, &committed);
        if let Err(error) = committed {
            producer
                .abort_transaction(TIMEOUT)
                .with_context(|| format!("aborting the transaction whose commit failed with \"{error}\""))?;
        }
    }
    Ok(())
}

fn send(producer: &BaseProducer<Handle>, transactions: &Transactions) {
    let handle = producer.context();
    let due = handle.window.now();
    transactions.outstanding.fetch_add(1, Ordering::AcqRel);
    while let Err(error) = handle.send(producer, due) {
        if error.rdkafka_error_code() != Some(RDKafkaErrorCode::QueueFull) {
            handle.failed(&error, due);
            transactions.outstanding.fetch_sub(1, Ordering::AcqRel);
            break;
        }
        std::thread::sleep(WAIT);
    }
}

/// Waits for all delivery reports. librdkafka's own wait in the commit notices the last one up to 100 ms
/// late.
fn wait_for_deliveries(producer: &BaseProducer<Handle>, transactions: &Transactions) {
    let window = &producer.context().window;
    while producer.in_flight_count() > 0 && window.now() < give_up_at(window) {
        if transactions.outstanding.load(Ordering::Acquire) > 0 {
            std::thread::park_timeout(WAIT);
        } else {
            // librdkafka is about to release the messages that it has just reported.
            std::thread::yield_now();
        }
    }
}

/// Counts the messages of a transaction according to the outcome of its commit.
fn settle(handle: &Handle, transactions: &Transactions, committed: &Result<(), KafkaError>) {
    let delivered = std::mem::take(&mut *transactions.uncommitted.lock());
    let now = handle.window.now();
    for message in delivered {
        match committed {
            Ok(()) => handle.acknowledged(message.begun_ns, now, message.bytes, message.booked),
            Err(error) => handle.failed(error, message.begun_ns),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_belongs_to_the_transaction_that_had_begun_when_it_was_due() {
        let commits = Commits::default();
        commits.add(1, 10, 20);
        commits.add(1, 30, 40);
        commits.add(2, 12, 50);
        for (producer, due, record) in
            [(1, 10, Some(20)), (1, 19, Some(20)), (1, 35, Some(40)), (1, 9, None), (1, 41, None)]
        {
            assert_eq!(commits.committed_at(producer, due), record, "{producer} at {due}");
        }
        assert_eq!(commits.committed_at(2, 30), Some(50));
        assert_eq!(commits.committed_at(3, 30), None);
    }
}
