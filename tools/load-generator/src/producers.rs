//! The producers of a load, in one of four modes.
//!
//! - Closed loop: the delivery callback records the latency and sends the next message. A fixed number of
//!   messages is in flight, and no task switch separates a response from the next send.
//! - Fixed rate: one thread per handle sends messages on schedule, and latency starts at the scheduled time.
//!   If the queue is full, the message and all later ones are delayed, not skipped.
//! - Queue: one thread per handle sends as fast as the queue accepts.
//! - Transactions: one thread per handle begins, sends and commits. The commit acknowledges the messages.
//!
//! The scheduled time travels with a message as librdkafka's opaque value, in nanoseconds since the run
//! began.

use crate::interrupt;
use crate::ledger::Lane;
use crate::maker::{Content, MessageBuilder};
use crate::message::Stamp;
use crate::tally::{Completion, LoadCounters};
use crate::transactions::{self, Commits, Delivered, Transactions};
use crate::window::{Window, nanos};
use anyhow::{Context, Result, bail};
use parking_lot::Mutex;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::{DeliveryResult, Message};
use rdkafka::producer::{BaseProducer, Producer, ProducerContext, PurgeConfig};
use rdkafka::{ClientConfig, ClientContext};
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

/// The poll timeout for delivery reports. It only bounds how late the end of the run is noticed. With a
/// thousand clients, a shorter timeout would saturate the machine.
const POLL: Duration = Duration::from_millis(200);
/// Backoff when the queue is full.
const FULL: Duration = Duration::from_micros(500);
/// Backoff after a message was rejected.
const REFUSED: Duration = Duration::from_millis(20);
/// The longest sleep of a sender that is ahead of its schedule.
const NAP: Duration = Duration::from_millis(5);
/// How long to wait for outstanding messages after the end. The wait is shorter after Ctrl-C.
pub const DRAIN: Duration = Duration::from_secs(30);
const DRAIN_INTERRUPTED: Duration = Duration::from_secs(3);
/// A sender that is less late than this has caught up, so later delays are its own unless the queue fills
/// again.
const CAUGHT_UP_NS: u64 = 1_000_000;

/// How messages are sent.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Pace {
    /// This many messages in flight, across all handles.
    Closed(usize),
    /// This many messages per second, across all handles.
    Rate(f64),
    /// As fast as the queue accepts them.
    Queue,
    /// This many messages per transaction.
    Transactions(usize),
}

/// The configuration of a producer load.
pub struct Load {
    /// How messages are sent.
    pub pace: Pace,
    /// The number of producers, each with its own connections.
    pub handles: usize,
    /// Number of the first producer in the run's stamps.
    pub first_producer: u32,
    /// librdkafka's settings.
    pub config: ClientConfig,
    /// The messages.
    pub content: Content,
    /// Whether to track which messages were acknowledged.
    pub tracks_acks: bool,
    /// The record of commit times, if consumers need it.
    pub commits: Option<Arc<Commits>>,
}

/// The callback side of one handle.
pub struct Handle {
    index: usize,
    pace: Pace,
    stamped: bool,
    pub(crate) window: Arc<Window>,
    board: Arc<LoadCounters>,
    maker: Mutex<MessageBuilder>,
    itself: OnceLock<Weak<BaseProducer<Handle>>>,
    /// Closed loop: messages still to be sent, at the start or after the queue rejected one.
    missing: AtomicI64,
    /// Whether a dedicated sender thread is running.
    sending: AtomicBool,
    /// How late the sender was although the queue had room.
    lag: Mutex<crate::histogram::Latencies>,
    pub(crate) transactions: Option<Transactions>,
}

impl Handle {
    /// Queues one message that was due at `due` nanoseconds.
    pub(crate) fn send(&self, producer: &BaseProducer<Handle>, due: u64) -> Result<(), KafkaError> {
        let mut maker = self.maker.lock();
        maker.send(producer, &self.window, due)
    }

    /// Closed loop: sends the next message unless the measurement is over.
    fn send_next(&self) {
        let now = self.window.now();
        if now >= self.window.end() {
            return;
        }
        let Some(producer) = self.itself.get().and_then(Weak::upgrade) else { return };
        if let Err(error) = self.send(&producer, now) {
            if !is_full(&error) {
                self.failed(&error, now);
            }
            self.missing.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Counts a message that failed.
    pub(crate) fn failed(&self, error: &KafkaError, begun_ns: u64) {
        let code = error.rdkafka_error_code();
        let reason = match code {
            Some(RDKafkaErrorCode::PurgeQueue | RDKafkaErrorCode::PurgeInflight) => {
                format!("no response within {} s of the end", DRAIN.as_secs())
            }
            Some(code) => code.to_string(),
            None => error.to_string(),
        };
        self.board.tally(self.index).failed(reason, self.window.counts(begun_ns));
    }

    /// Counts a message that was acknowledged at `now`.
    pub(crate) fn acknowledged(&self, begun_ns: u64, now_ns: u64, bytes: usize, booked: Option<(Lane, u64)>) {
        let measured = self.window.counts(begun_ns);
        let mut tally = self.board.tally(self.index);
        tally.record(&Completion { begun_ns, now_ns, bytes, measured });
        if let Some((lane, sequence)) = booked {
            tally.book(lane, sequence);
        }
    }
}

impl ClientContext for Handle {
    // Connection errors show up as failed or late messages. Logging them would corrupt the live display.
    fn error(&self, _error: KafkaError, _reason: &str) {}
    fn log(&self, _level: rdkafka::config::RDKafkaLogLevel, _facility: &str, _message: &str) {}
}

impl ProducerContext for Handle {
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, due: usize) {
        let now = self.window.now();
        let due = due as u64;
        match result {
            Ok(message) => {
                let value = message.payload().unwrap_or_default();
                let bytes = value.len() + message.key_len();
                let booked = if self.stamped { Stamp::fields(value) } else { None }
                    .map(|stamp| ((stamp.producer, message.partition()), stamp.sequence));
                match &self.transactions {
                    Some(open) => open.record_delivery(Some(Delivered { begun_ns: due, bytes, booked })),
                    None => self.acknowledged(due, now, bytes, booked),
                }
            }
            Err((error, _)) => {
                self.failed(error, due);
                if let Some(open) = &self.transactions {
                    open.record_delivery(None);
                }
            }
        }
        if matches!(self.pace, Pace::Closed(_)) {
            self.send_next();
        }
    }
}

fn is_full(error: &KafkaError) -> bool {
    error.rdkafka_error_code() == Some(RDKafkaErrorCode::QueueFull)
}

/// The producers of a load, connected and waiting for the window to open.
pub struct Producers {
    handles: Vec<Arc<BaseProducer<Handle>>>,
    threads: Vec<JoinHandle<Result<()>>>,
}

impl Producers {
    /// Creates the clients. Errors name the setting that librdkafka rejected.
    pub fn new(load: &Load, window: &Arc<Window>, board: &Arc<LoadCounters>) -> Result<Self> {
        let mut handles = Vec::with_capacity(load.handles);
        for index in 0..load.handles {
            let concurrency = match load.pace {
                Pace::Closed(all) => all / load.handles + usize::from(index < all % load.handles),
                _ => 0,
            };
            let number = load.first_producer + index as u32;
            let transactions = matches!(load.pace, Pace::Transactions(_))
                .then(|| Transactions::new(number, load.commits.clone()))
                .transpose()?;
            let is_transactional = transactions.is_some();
            let handle = Handle {
                index,
                pace: load.pace,
                stamped: load.content.stamped && load.tracks_acks,
                window: window.clone(),
                board: board.clone(),
                maker: Mutex::new(MessageBuilder::new(load.content.clone(), number)),
                itself: OnceLock::new(),
                missing: AtomicI64::new(i64::try_from(concurrency).unwrap_or(i64::MAX)),
                sending: AtomicBool::new(!matches!(load.pace, Pace::Closed(_))),
                lag: Mutex::new(crate::histogram::Latencies::new()?),
                transactions,
            };
            let mut config = load.config.clone();
            if is_transactional {
                config.set("transactional.id", format!("chronik-bench-{:016x}-{index}", load.content.run));
            }
            let producer: BaseProducer<Handle> =
                config.create_with_context(handle).context("creating a producer")?;
            let producer = Arc::new(producer);
            let _ = producer.context().itself.set(Arc::downgrade(&producer));
            if is_transactional {
                transactions::prepare(&producer)?;
            }
            handles.push(producer);
        }
        Ok(Self { handles, threads: Vec::new() })
    }

    /// Starts the load; the window must be open.
    pub fn start(&mut self, pace: Pace) {
        let count = self.handles.len();
        for (index, producer) in self.handles.iter().enumerate() {
            let polled = producer.clone();
            self.threads.push(std::thread::spawn(move || {
                poll_until_drained(&polled);
                Ok(())
            }));
            let sender = producer.clone();
            let send: Box<dyn FnOnce() -> Result<()> + Send> = match pace {
                Pace::Closed(_) => continue,
                Pace::Queue => Box::new(move || {
                    send_to_queue(&sender);
                    Ok(())
                }),
                Pace::Rate(all) => Box::new(move || {
                    // Stagger the handles, so that they do not all send at once.
                    send_at_rate(&sender, all / count as f64, index as f64 / all);
                    Ok(())
                }),
                Pace::Transactions(size) => Box::new(move || transactions::run(&sender, size)),
            };
            let done = producer.clone();
            self.threads.push(std::thread::spawn(move || {
                let sent = send();
                done.context().sending.store(false, Ordering::Release);
                sent
            }));
        }
    }

    /// Returns whether every message has been acknowledged or has failed.
    pub fn finished(&self) -> bool {
        self.threads.iter().all(JoinHandle::is_finished)
    }

    /// Joins the threads, and returns the first transaction error, if any.
    pub fn join(&mut self) -> Result<()> {
        let mut first = Ok(());
        for thread in self.threads.drain(..) {
            match thread.join() {
                Ok(ended) => first = first.and(ended),
                Err(_) => bail!("a load thread panicked; its message is above"),
            }
        }
        first
    }

    /// Returns the transaction latencies, from begin to the commit response.
    pub fn transactions(&self) -> Result<crate::histogram::Latencies> {
        let mut all = crate::histogram::Latencies::new()?;
        let mut of_handles =
            self.handles.iter().filter_map(|producer| producer.context().transactions.as_ref());
        of_handles.try_for_each(|transactions| transactions.add_to(&mut all))?;
        Ok(all)
    }

    /// Returns how late the senders were although the queue had room.
    pub fn lag(&self) -> Result<crate::histogram::Latencies> {
        let mut all = crate::histogram::Latencies::new()?;
        for producer in &self.handles {
            all.merge(&producer.context().lag.lock())?;
        }
        Ok(all)
    }
}

/// Returns the deadline for outstanding responses, on the run's clock.
pub(crate) fn give_up_at(window: &Window) -> u64 {
    let drain = if interrupt::requested() { DRAIN_INTERRUPTED } else { DRAIN };
    window.end().saturating_add(nanos(drain))
}

fn poll_until_drained(producer: &BaseProducer<Handle>) {
    let handle = producer.context();
    loop {
        for _ in 0..handle.missing.swap(0, Ordering::Relaxed) {
            handle.send_next();
        }
        producer.poll(POLL);
        let now = handle.window.now();
        if now < handle.window.end() || handle.sending.load(Ordering::Acquire) {
            continue;
        }
        if producer.in_flight_count() == 0 {
            return;
        }
        if now >= give_up_at(&handle.window) {
            producer.purge(PurgeConfig::default().queue().inflight());
        }
    }
}

fn send_to_queue(producer: &BaseProducer<Handle>) {
    let handle = producer.context();
    loop {
        let now = handle.window.now();
        if now >= handle.window.end() {
            return;
        }
        match handle.send(producer, now) {
            Ok(()) => {}
            Err(error) if is_full(&error) => std::thread::sleep(FULL),
            Err(error) => {
                handle.failed(&error, now);
                std::thread::sleep(REFUSED);
            }
        }
    }
}

/// Sends at a rate; `offset` is when the first message is due, in seconds.
fn send_at_rate(producer: &BaseProducer<Handle>, per_second: f64, offset: f64) {
    let handle = producer.context();
    let window = &handle.window;
    // The schedule starts when the window opens, not when this thread first runs.
    let begin = window.opened();
    let due_at = |n: u64| begin + ((offset + n as f64 / per_second) * 1e9) as u64;
    // A delay caused by a full queue is attributed to the broker, and any other delay to this tool.
    let mut held_up = false;
    let mut n = 0u64;
    loop {
        let (now, due) = (window.now(), due_at(n));
        if due >= window.end() {
            return;
        }
        if due > now {
            std::thread::sleep(NAP.min(Duration::from_nanos(due - now)));
            continue;
        }
        let late = now - due;
        if late < CAUGHT_UP_NS {
            held_up = false;
        }
        match handle.send(producer, due) {
            Ok(()) => n += 1,
            Err(error) if is_full(&error) => {
                held_up = true;
                if now >= give_up_at(window) {
                    give_up(handle, n, &due_at);
                    return;
                }
                std::thread::sleep(FULL);
                continue;
            }
            Err(error) => {
                handle.failed(&error, due);
                n += 1;
            }
        }
        if !held_up && window.counts(due) {
            handle.lag.lock().record(late);
        }
    }
}

/// Counts the messages that were due but never sent.
fn give_up(handle: &Handle, first: u64, due_at: &dyn Fn(u64) -> u64) {
    let window = &handle.window;
    let (mut all, mut measured) = (0, 0);
    let mut n = first;
    while due_at(n) < window.end() {
        all += 1;
        measured += u64::from(window.counts(due_at(n)));
        n += 1;
    }
    handle.board.tally(handle.index).unsent(all, measured);
}
