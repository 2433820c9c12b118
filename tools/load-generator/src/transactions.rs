//! The transactional load: a message counts as acknowledged when its transaction is committed, and its
//! latency lasts until then.

use crate::histogram::Latencies;
use crate::ledger::Lane;
use crate::producers::{Handle, give_up_at};
use crate::window::Window;
use anyhow::{Context, Result};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::producer::{BaseProducer, Producer};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::thread::Thread;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(30);
const WAIT: Duration = Duration::from_millis(1);

/// A message of a transaction that is not yet committed.
pub struct Delivered {
    /// When it began, on the run's clock.
    pub begun_ns: u64,
    /// Bytes of key and value.
    pub bytes: usize,
    /// Which message it is, where books are kept.
    pub booked: Option<(Lane, u64)>,
}

/// When transactions were committed, for those who read them. Times are on the run's clock.
#[derive(Default)]
pub struct Commits(Mutex<BTreeMap<(u32, u64), u64>>);

impl Commits {
    /// When the producer learned that the transaction is committed which a message belongs to; `None` if it
    /// has not yet.
    pub fn answered(&self, producer: u32, due_ns: u64) -> Option<u64> {
        let commits = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (_, &answered) = commits.range((producer, 0)..=(producer, due_ns)).next_back()?;
        (answered >= due_ns).then_some(answered)
    }

    fn add(&self, producer: u32, begun_ns: u64, answered_ns: u64) {
        let mut commits = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        commits.insert((producer, begun_ns), answered_ns);
    }
}

/// The transactions of one producer.
pub struct Transactions {
    producer: u32,
    commits: Option<Arc<Commits>>,
    /// What was delivered and waits for the commit.
    uncommitted: Mutex<Vec<Delivered>>,
    /// Messages without an answer.
    unanswered: AtomicUsize,
    /// Who waits for these answers.
    sender: OnceLock<Thread>,
    /// From the beginning of a transaction to the answer to its commit.
    latencies: Mutex<Latencies>,
}

impl Transactions {
    /// None yet.
    pub fn new(producer: u32, commits: Option<Arc<Commits>>) -> Result<Self> {
        Ok(Self {
            producer,
            commits,
            uncommitted: Mutex::default(),
            unanswered: AtomicUsize::new(0),
            sender: OnceLock::new(),
            latencies: Mutex::new(Latencies::new()?),
        })
    }

    /// Notes the answer to a message; `None` if it failed.
    pub fn answered(&self, delivered: Option<Delivered>) {
        self.uncommitted.lock().unwrap_or_else(PoisonError::into_inner).extend(delivered);
        if self.unanswered.fetch_sub(1, Ordering::AcqRel) == 1
            && let Some(sender) = self.sender.get()
        {
            sender.unpark();
        }
    }

    /// Adds how long the measured ones took.
    pub fn add_to(&self, all: &mut Latencies) -> Result<()> {
        all.merge(&self.latencies.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn committed(&self, begun_ns: u64, window: &Window) {
        let now = window.now();
        if let Some(commits) = &self.commits {
            commits.add(self.producer, begun_ns, now);
        }
        if window.counts(begun_ns) {
            self.latencies.lock().unwrap_or_else(PoisonError::into_inner).record(now - begun_ns);
        }
    }
}

/// Gives the producer its id; an error when the broker refuses transactions.
pub fn prepare(producer: &BaseProducer<Handle>) -> Result<()> {
    producer.init_transactions(PATIENCE).context("--transactional: the broker gives no producer id")
}

/// Commits one transaction after the other until the measurement ends.
pub fn run(producer: &BaseProducer<Handle>, size: usize) -> Result<()> {
    let handle = producer.context();
    let window = &handle.window;
    let transactions = handle.transactions.as_ref().context("a producer without transactions")?;
    let _ = transactions.sender.set(std::thread::current());
    while window.now() < window.end() {
        let begun_ns = window.now();
        producer.begin_transaction().context("beginning a transaction")?;
        for _ in 0..size {
            send(producer, transactions);
        }
        wait_for_answers(producer, transactions);
        let committed = producer.commit_transaction(PATIENCE);
        if committed.is_ok() {
            transactions.committed(begun_ns, window);
        }
        settle(handle, transactions, &committed);
        if let Err(error) = committed {
            producer
                .abort_transaction(PATIENCE)
                .with_context(|| format!("aborting the transaction whose commit failed with \"{error}\""))?;
        }
    }
    Ok(())
}

fn send(producer: &BaseProducer<Handle>, transactions: &Transactions) {
    let handle = producer.context();
    let due = handle.window.now();
    transactions.unanswered.fetch_add(1, Ordering::AcqRel);
    while let Err(error) = handle.send(producer, due) {
        if error.rdkafka_error_code() != Some(RDKafkaErrorCode::QueueFull) {
            handle.failed(&error, due);
            transactions.unanswered.fetch_sub(1, Ordering::AcqRel);
            break;
        }
        std::thread::sleep(WAIT);
    }
}

/// The client library's own wait, in the commit, notices the last answer up to 100 ms late.
fn wait_for_answers(producer: &BaseProducer<Handle>, transactions: &Transactions) {
    let window = &producer.context().window;
    while producer.in_flight_count() > 0 && window.now() < give_up_at(window) {
        if transactions.unanswered.load(Ordering::Acquire) > 0 {
            std::thread::park_timeout(WAIT);
        } else {
            // The library is about to forget what it has just reported.
            std::thread::yield_now();
        }
    }
}

/// Counts the messages of a transaction as its commit ended.
fn settle(handle: &Handle, transactions: &Transactions, committed: &Result<(), KafkaError>) {
    let delivered =
        std::mem::take(&mut *transactions.uncommitted.lock().unwrap_or_else(PoisonError::into_inner));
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
        for (producer, due, answered) in
            [(1, 10, Some(20)), (1, 19, Some(20)), (1, 35, Some(40)), (1, 9, None), (1, 41, None)]
        {
            assert_eq!(commits.answered(producer, due), answered, "{producer} at {due}");
        }
        assert_eq!(commits.answered(2, 30), Some(50));
        assert_eq!(commits.answered(3, 30), None);
    }
}
