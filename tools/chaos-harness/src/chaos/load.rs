//! The producers. They write to every partition continuously, so that acknowledgement gaps are visible.

use super::gaps::Acknowledgements;
use super::{PARTITIONS, TOPIC};
use crate::crash::ledger::{DeliveryState, Ledger};
use crate::crash::record::{self, Identity};
use crate::keyed::poll_until;
use anyhow::{Context, Result};
use parking_lot::{Mutex, MutexGuard};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::{DeliveryResult, Message};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer, ProducerContext};
use rdkafka::{ClientConfig, ClientContext};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Bits of the delivery opaque that hold the sequence number; the partition is above them.
const SEQUENCE_BITS: u32 = 48;
const TICK: Duration = Duration::from_millis(10);
/// The maximum number of distinct failure reasons to keep.
const REASONS: usize = 12;

struct ProducerProfile {
    idempotent: bool,
    linger_ms: &'static str,
    compression: &'static str,
}

/// All use acks=all. The client retries some requests regardless of its settings, so the non-idempotent producer may
/// write duplicates. Its failed records are ignored.
const KINDS: [ProducerProfile; 4] = [
    ProducerProfile { idempotent: true, linger_ms: "0", compression: "none" },
    ProducerProfile { idempotent: true, linger_ms: "2", compression: "lz4" },
    ProducerProfile { idempotent: true, linger_ms: "5", compression: "none" },
    ProducerProfile { idempotent: false, linger_ms: "1", compression: "none" },
];

/// Returns the producers whose records may be duplicated.
pub fn repeating() -> Vec<u16> {
    (0..).zip(&KINDS).filter(|(_, kind)| !kind.idempotent).map(|(at, _)| at).collect()
}

/// The number of producers.
pub const PRODUCERS: u16 = KINDS.len() as u16;

/// The running producers.
pub struct Load {
    producers: Vec<Arc<BaseProducer<Delivery>>>,
    state: Arc<State>,
    threads: Vec<JoinHandle<()>>,
}

#[derive(Default)]
struct State {
    paused: AtomicBool,
    stop: AtomicBool,
}

/// Records the outcome of each record.
struct Delivery {
    ledger: Mutex<Ledger>,
    acknowledgements: Arc<Acknowledgements>,
    idempotent: bool,
    /// The reasons why records of an idempotent producer failed. Expected to be empty.
    reasons: Mutex<Vec<String>>,
}

impl Delivery {
    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock()
    }
}

impl ClientContext for Delivery {
    // Connection errors are expected in this test.
    fn error(&self, _error: KafkaError, _reason: &str) {}
    fn log(&self, _level: rdkafka::config::RDKafkaLogLevel, _facility: &str, _message: &str) {}
}

impl ProducerContext for Delivery {
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, opaque: usize) {
        let partition = opaque >> SEQUENCE_BITS;
        let sequence = opaque as u64 & ((1 << SEQUENCE_BITS) - 1);
        let fate = match result {
            Ok(message) => {
                self.acknowledgements.acknowledged(partition);
                DeliveryState::Acknowledged(Some(message.offset()).filter(|offset| *offset >= 0))
            }
            Err((error, _)) => {
                self.acknowledgements.failed();
                let mut reasons = self.reasons.lock();
                if self.idempotent && reasons.len() < REASONS {
                    reasons.push(format!("{TOPIC}-{partition} record {sequence}: {error}"));
                }
                DeliveryState::Failed
            }
        };
        self.ledger().settled(partition, sequence, fate);
    }
}

impl Load {
    /// Starts the producers. Each sends `rate` records per second.
    pub fn start(
        clients: &ClientConfig,
        rate: f64,
        seed: u64,
        acknowledgements: &Arc<Acknowledgements>,
    ) -> Result<Self> {
        let state = Arc::<State>::default();
        let (mut producers, mut threads) = (Vec::new(), Vec::new());
        for (index, kind) in (0u16..).zip(&KINDS) {
            let delivery = Delivery {
                ledger: Mutex::new(Ledger::new(PARTITIONS)),
                acknowledgements: acknowledgements.clone(),
                idempotent: kind.idempotent,
                reasons: Mutex::default(),
            };
            let producer: Arc<BaseProducer<Delivery>> =
                Arc::new(config(clients, kind).create_with_context(delivery).context("creating a producer")?);
            producers.push(producer.clone());
            let state = state.clone();
            threads.push(std::thread::spawn(move || send(&producer, index, rate, seed, &state)));
        }
        Ok(Self { producers, state, threads })
    }

    /// Stops sending and waits for the outcome of every record. Returns a finding for each producer that times out.
    pub fn finish(&self, within: Duration) -> Vec<String> {
        self.state.paused.store(true, Ordering::SeqCst);
        let started = Instant::now();
        let waits = |producer: &Arc<BaseProducer<Delivery>>| {
            producer.in_flight_count() > 0 || producer.context().ledger().unsettled() > 0
        };
        while started.elapsed() < within && self.producers.iter().any(waits) {
            std::thread::sleep(Duration::from_millis(10));
        }
        let waiting = self.producers.iter().enumerate().filter(|(_, producer)| waits(producer));
        let words = waiting.map(|(index, producer)| {
            let unsettled = producer.context().ledger().unsettled();
            format!(
                "producer {index} has {unsettled} records without a response after {} s",
                within.as_secs()
            )
        });
        words.collect()
    }

    /// Returns the failed records and fatal errors of idempotent producers.
    pub fn failures(&self) -> Vec<String> {
        let mut found = Vec::new();
        for (index, producer) in self.producers.iter().enumerate() {
            let reasons = producer.context().reasons.lock();
            found
                .extend(reasons.iter().map(|reason| format!("idempotent producer {index} failed: {reason}")));
            if let Some((error, reason)) = producer.client().fatal_error() {
                found.push(format!("producer {index} had a fatal error: {error}: {reason}"));
            }
        }
        found
    }

    /// Returns each producer's ledger. Complete only after sending has finished.
    pub fn ledgers(&self) -> Vec<MutexGuard<'_, Ledger>> {
        self.producers.iter().map(|producer| producer.context().ledger()).collect()
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.state.stop.store(true, Ordering::SeqCst);
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
        for producer in &self.producers {
            // Otherwise the producer waits for responses that an unhealthy cluster never sends.
            producer.purge(rdkafka::producer::PurgeConfig::default().queue().inflight());
        }
    }
}

/// Returns the common producer configuration, with timeouts that outlast any fault.
pub fn producer_config(clients: &ClientConfig) -> ClientConfig {
    let mut config = clients.clone();
    config
        .set("queue.buffering.max.messages", "50000")
        // Longer than any fault: an idempotent producer has no reason to give up.
        .set("message.timeout.ms", "600000");
    config
}

fn config(clients: &ClientConfig, kind: &ProducerProfile) -> ClientConfig {
    let mut config = producer_config(clients);
    config.set("acks", "all").set("linger.ms", kind.linger_ms).set("compression.type", kind.compression);
    if kind.idempotent {
        config.set("enable.idempotence", "true");
    } else {
        config.set("message.send.max.retries", "0");
    }
    config
}

fn send(producer: &BaseProducer<Delivery>, index: u16, rate: f64, seed: u64, state: &State) {
    let mut partitions = partitions_in_turn(index);
    let mut pace = Pace::new(rate);
    while !state.stop.load(Ordering::SeqCst) {
        let due = pace.due();
        if !state.paused.load(Ordering::SeqCst) {
            for partition in partitions.by_ref().take(due) {
                send_one(producer, index, partition, seed);
            }
        }
        poll_until(producer, pace.next);
    }
}

/// Cycles through the partitions, starting at a different one for each producer. A random choice would often skip a
/// partition for as long as the gap that is being measured.
pub fn partitions_in_turn(producer: u16) -> impl Iterator<Item = usize> {
    (0..PARTITIONS).cycle().skip(usize::from(producer) * 5 % PARTITIONS)
}

/// Computes the records due at each tick. A late tick does not catch up.
pub struct Pace {
    per_tick: f64,
    owed: f64,
    next: Instant,
}

impl Pace {
    /// Creates a pacer for `rate` records per second.
    pub fn new(rate: f64) -> Self {
        Self { per_tick: rate * TICK.as_secs_f64(), owed: 0.0, next: Instant::now() }
    }

    /// Returns the number of records due at this tick.
    pub fn due(&mut self) -> usize {
        self.next = (self.next + TICK).max(Instant::now());
        self.owed += self.per_tick;
        let due = self.owed.floor();
        self.owed -= due;
        due as usize
    }

    /// Returns the time until the next tick.
    pub fn until_next(&self) -> Duration {
        self.next.saturating_duration_since(Instant::now())
    }
}

/// Sends one record, or drops it if the client's queue is full, as during a long outage.
fn send_one(producer: &BaseProducer<Delivery>, index: u16, partition: usize, seed: u64) {
    let delivery = producer.context();
    // Record before sending: the response may arrive before this thread resumes.
    let mut ledger = delivery.ledger();
    let sequence = ledger.next(partition);
    ledger.sent(partition);
    drop(ledger);
    let bytes = record::encode(seed, Identity { producer: index, target: partition as u16, sequence });
    let key = index.to_be_bytes();
    let record: BaseRecord<'_, [u8], [u8], usize> =
        BaseRecord::with_opaque_to(TOPIC, partition << SEQUENCE_BITS | sequence as usize)
            .partition(partition as i32)
            .key(&key[..])
            .payload(&bytes[..]);
    if let Err((error, _)) = producer.send(record) {
        if error.rdkafka_error_code() == Some(RDKafkaErrorCode::QueueFull) {
            delivery.ledger().not_sent(partition);
        } else {
            delivery.ledger().settled(partition, sequence, DeliveryState::Failed);
        }
    }
}
