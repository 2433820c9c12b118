//! The load: producers with different configurations that run through all crashes.

use super::Target;
use super::ledger::{DeliveryState, Ledger};
use super::record::{self, Identity};
use crate::admin;
use crate::keyed::poll_until;
use anyhow::{Context, Result, bail};
use chronik_base::Random;
use parking_lot::{Mutex, MutexGuard};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::{DeliveryResult, Message};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer, ProducerContext};
use rdkafka::{ClientConfig, ClientContext};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// The maximum wait for in-flight records once the broker is serving again.
const SETTLE_WITHIN: Duration = Duration::from_secs(60);
/// Bits of the delivery opaque that hold the sequence number; the target's index is above them.
const SEQUENCE_BITS: u32 = 48;

/// A producer configuration.
struct ProducerProfile {
    acks: &'static str,
    idempotent: bool,
    linger_ms: &'static str,
    compression: &'static str,
}

/// Producers without idempotence never retry, so ordering and uniqueness hold for all profiles.
const KINDS: [ProducerProfile; 4] = [
    ProducerProfile { acks: "1", idempotent: false, linger_ms: "0", compression: "none" },
    ProducerProfile { acks: "all", idempotent: false, linger_ms: "1", compression: "lz4" },
    ProducerProfile { acks: "all", idempotent: true, linger_ms: "0", compression: "none" },
    ProducerProfile { acks: "all", idempotent: true, linger_ms: "2", compression: "snappy" },
];

/// The running producers.
pub struct Load {
    producers: Vec<Arc<BaseProducer<Delivery>>>,
    state: Arc<State>,
    threads: Vec<JoinHandle<()>>,
}

struct State {
    paused: AtomicBool,
    stop: AtomicBool,
}

/// Records the outcome of each record.
struct Delivery {
    ledger: Mutex<Ledger>,
}

impl Delivery {
    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock()
    }
}

impl ClientContext for Delivery {
    // Connection errors are expected in this test.
    fn error(&self, _error: KafkaError, _reason: &str) {}
}

impl ProducerContext for Delivery {
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, opaque: usize) {
        let target = opaque >> SEQUENCE_BITS;
        let sequence = opaque as u64 & ((1 << SEQUENCE_BITS) - 1);
        let fate = match result {
            Ok(message) => DeliveryState::Acknowledged(Some(message.offset()).filter(|offset| *offset >= 0)),
            Err(_) => DeliveryState::Failed,
        };
        self.ledger().settled(target, sequence, fate);
    }
}

impl Load {
    /// Starts the producers, paused.
    pub fn start(bootstrap: &str, targets: &[Target<'static>], seed: u64) -> Result<Self> {
        let state = Arc::new(State { paused: AtomicBool::new(true), stop: AtomicBool::new(false) });
        let mut producers = Vec::new();
        let mut threads = Vec::new();
        for (index, kind) in KINDS.iter().enumerate() {
            let delivery = Delivery { ledger: Mutex::new(Ledger::new(targets.len())) };
            let producer: Arc<BaseProducer<Delivery>> = Arc::new(
                config(bootstrap, kind).create_with_context(delivery).context("creating a producer")?,
            );
            producers.push(producer.clone());
            let (state, targets) = (state.clone(), targets.to_vec());
            threads.push(std::thread::spawn(move || send(&producer, index as u16, &targets, seed, &state)));
        }
        Ok(Self { producers, state, threads })
    }

    pub fn resume(&self) {
        self.state.paused.store(false, Ordering::SeqCst);
    }

    /// Stops sending and waits for the outcome of every record.
    pub fn pause(&self) -> Result<()> {
        self.state.paused.store(true, Ordering::SeqCst);
        let started = Instant::now();
        for (index, producer) in self.producers.iter().enumerate() {
            while producer.in_flight_count() > 0 || producer.context().ledger().unsettled() > 0 {
                if let Some((error, reason)) = producer.client().fatal_error() {
                    bail!("producer {index} had a fatal error: {error}: {reason}");
                }
                if started.elapsed() > SETTLE_WITHIN {
                    bail!(
                        "producer {index} has {} records without a response after {} s",
                        producer.context().ledger().unsettled(),
                        SETTLE_WITHIN.as_secs()
                    );
                }
                std::thread::sleep(Duration::from_millis(1));
            }
        }
        Ok(())
    }

    /// Returns each producer's ledger. Consistent only while paused.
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
    }
}

fn config(bootstrap: &str, kind: &ProducerProfile) -> ClientConfig {
    let mut config = admin::client_config(bootstrap);
    config
        .set("acks", kind.acks)
        .set("linger.ms", kind.linger_ms)
        .set("compression.type", kind.compression)
        .set("queue.buffering.max.messages", "20000")
        .set("message.timeout.ms", "45000");
    if kind.idempotent {
        config.set("enable.idempotence", "true");
    } else {
        config.set("message.send.max.retries", "0");
    }
    config
}

/// Sends bursts of random length with random pauses, until stopped.
fn send(
    producer: &BaseProducer<Delivery>,
    index: u16,
    targets: &[Target<'static>],
    seed: u64,
    state: &State,
) {
    let mut random = Random::new(seed.wrapping_add(u64::from(index) + 1));
    while !state.stop.load(Ordering::SeqCst) {
        if state.paused.load(Ordering::SeqCst) {
            poll_until(producer, Instant::now() + Duration::from_millis(1));
            continue;
        }
        for _ in 0..random.within(1..40) {
            let target = random.index(targets.len());
            if !send_one(producer, index, targets, target, seed) {
                break;
            }
        }
        poll_until(producer, Instant::now() + Duration::from_micros(random.below(4000)));
    }
}

/// Returns false if the client's queue is full, as it is while the broker is down.
fn send_one(
    producer: &BaseProducer<Delivery>,
    index: u16,
    targets: &[Target<'static>],
    target: usize,
    seed: u64,
) -> bool {
    let Some(Target { topic, partition }) = targets.get(target).copied() else { return false };
    let delivery = producer.context();
    // Record before sending: the response may arrive before this thread resumes.
    let mut ledger = delivery.ledger();
    let sequence = ledger.next(target);
    ledger.sent(target);
    drop(ledger);
    let bytes = record::encode(seed, Identity { producer: index, target: target as u16, sequence });
    let key = index.to_be_bytes();
    let record: BaseRecord<'_, [u8], [u8], usize> =
        BaseRecord::with_opaque_to(topic, target << SEQUENCE_BITS | sequence as usize)
            .partition(partition)
            .key(&key[..])
            .payload(&bytes[..]);
    match producer.send(record) {
        Ok(()) => true,
        Err((error, _)) => {
            let full = error.rdkafka_error_code() == Some(RDKafkaErrorCode::QueueFull);
            if full {
                delivery.ledger().not_sent(target);
            } else {
                delivery.ledger().settled(target, sequence, DeliveryState::Failed);
            }
            false
        }
    }
}
