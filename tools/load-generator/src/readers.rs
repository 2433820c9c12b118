//! Consumer groups that verify the messages they read and measure their latency.

use crate::ledger::{Acknowledged, ReceivedMessages};
use crate::message::Stamp;
use crate::tally::{Completion, LoadCounters};
use crate::topic::{Topic, with_retries};
use crate::transactions::Commits;
use crate::window::Window;
use anyhow::{Context, Result, anyhow, bail};
use parking_lot::Mutex;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer, ConsumerContext, Rebalance};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::Message;
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use rdkafka::{ClientConfig, ClientContext};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const POLL: Duration = Duration::from_millis(50);
/// The timeout for all members to receive their assignment.
const JOIN: Duration = Duration::from_secs(60);

/// The configuration of a consumer group.
#[derive(Clone)]
pub struct ReadSpec {
    /// Members of the group.
    pub members: usize,
    /// False if partitions are assigned manually, without a group.
    pub group: bool,
    /// Whether to start at the end of the log.
    pub tail: bool,
    /// librdkafka's settings.
    pub config: ClientConfig,
    /// The id of the expected run. Its messages are attributed by their scheduled time, and others by their
    /// arrival.
    pub run: u64,
    /// Whether the messages were written earlier. If so, all of them count and latency is not measured.
    pub old: bool,
    /// For transactions: the commit times, at which latency starts.
    pub commits: Option<Arc<Commits>>,
}

/// State shared by the members.
struct Shared {
    window: Arc<Window>,
    board: Arc<LoadCounters>,
    run: u64,
    old: bool,
    commits: Option<Arc<Commits>>,
    stop: AtomicBool,
    /// The number of messages received from this run, or from any run when reading old messages.
    received: AtomicU64,
    /// The time of the last message, on the run's clock.
    last_ns: AtomicU64,
    errors: Mutex<Vec<String>>,
    topic: String,
}

/// A running consumer group.
pub struct Group {
    /// The group id, unless partitions are assigned manually.
    name: Option<String>,
    shared: Arc<Shared>,
    members: Vec<JoinHandle<Member>>,
    assigned: Vec<Arc<AtomicUsize>>,
    partitions: usize,
    /// True if reading began at offset 0 everywhere.
    from_zero: bool,
    /// When the members started fetching.
    started_ns: u64,
}

struct Member {
    seen: ReceivedMessages,
    first_ns: Option<u64>,
}

/// The messages and errors that a group received.
pub struct GroupResult {
    /// The messages of all members.
    pub seen: ReceivedMessages,
    /// The time to the first message for the slowest member, in milliseconds.
    pub first_message_ms: Option<f64>,
    /// True if reading began at offset 0 everywhere.
    pub from_zero: bool,
    /// The distinct errors that librdkafka reported.
    pub errors: Vec<String>,
}

/// Tracks the number of partitions assigned to a member.
struct AssignmentTracker {
    assigned: Arc<AtomicUsize>,
}

impl ClientContext for AssignmentTracker {
    fn error(&self, _error: KafkaError, _reason: &str) {}
    fn log(&self, _level: RDKafkaLogLevel, _facility: &str, _message: &str) {}
}

impl ConsumerContext for AssignmentTracker {
    fn post_rebalance(&self, _consumer: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        match rebalance {
            Rebalance::Assign(list) => self.assigned.store(list.count(), Ordering::Release),
            Rebalance::Revoke(_) => self.assigned.store(0, Ordering::Release),
            Rebalance::Error(_) => {}
        }
    }
}

impl Group {
    /// Starts the members. With `tail`, every message written after `wait_until_ready` returns is received.
    pub fn start(spec: &ReadSpec, topic: &Topic, name: &str, window: &Arc<Window>) -> Result<Self> {
        let mut starts = TopicPartitionList::new();
        let mut from_zero = true;
        for partition in 0..topic.partitions {
            let (low, high) = topic.watermarks(partition)?;
            from_zero &= low == 0 && !spec.tail;
            let offset = Offset::Offset(if spec.tail { high } else { low });
            starts.add_partition_offset(&topic.name, partition, offset)?;
        }
        let mut config = spec.config.clone();
        config.set("group.id", name).set("enable.auto.commit", "false");
        config.set("enable.partition.eof", "false").set("auto.offset.reset", "earliest");
        let shared = Arc::new(Shared {
            window: window.clone(),
            board: Arc::new(LoadCounters::new(spec.members, false)?),
            run: spec.run,
            old: spec.old,
            commits: spec.commits.clone(),
            stop: AtomicBool::new(false),
            received: AtomicU64::new(0),
            last_ns: AtomicU64::new(window.now()),
            errors: Mutex::new(Vec::new()),
            topic: topic.name.clone(),
        });
        let assigned: Vec<Arc<AtomicUsize>> = (0..spec.members).map(|_| Arc::default()).collect();
        let mut consumers = Vec::new();
        for assigned in &assigned {
            let context = AssignmentTracker { assigned: assigned.clone() };
            let consumer: BaseConsumer<AssignmentTracker> =
                config.create_with_context(context).context("creating a consumer")?;
            consumers.push(consumer);
        }
        if spec.group {
            // Committing the start offsets avoids a race between joining the group and looking up the log
            // end.
            if let Some(consumer) = consumers.first() {
                with_retries(|| consumer.commit(&starts, CommitMode::Sync))
                    .context("committing the group's start offsets")?;
            }
        }
        let started_ns = window.now();
        let mut members = Vec::new();
        for (index, consumer) in consumers.into_iter().enumerate() {
            if spec.group {
                consumer.subscribe(&[&topic.name]).context("joining the group")?;
            } else {
                let mut own = TopicPartitionList::new();
                for element in starts.elements().iter().skip(index).step_by(spec.members) {
                    own.add_partition_offset(element.topic(), element.partition(), element.offset())?;
                }
                if let Some(assigned) = assigned.get(index) {
                    assigned.store(own.count(), Ordering::Release);
                }
                consumer.assign(&own).context("assigning partitions")?;
            }
            let shared = shared.clone();
            members.push(std::thread::spawn(move || shared.read(&consumer, index)));
        }
        let name = spec.group.then(|| name.to_owned());
        Ok(Self {
            name,
            shared,
            members,
            assigned,
            partitions: topic.partitions as usize,
            from_zero,
            started_ns,
        })
    }

    /// Waits until every partition has a member.
    pub fn wait_until_ready(&self) -> Result<()> {
        let started = Instant::now();
        loop {
            let assigned: usize = self.assigned.iter().map(|count| count.load(Ordering::Acquire)).sum();
            if assigned >= self.partitions {
                return Ok(());
            }
            if started.elapsed() > JOIN || crate::interrupt::requested() {
                let errors = self.shared.errors.lock().join("; ");
                bail!(
                    "{assigned} of {} partitions have a consumer after {} s {errors}",
                    self.partitions,
                    started.elapsed().as_secs()
                );
            }
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    /// Returns the group's counters.
    pub fn board(&self) -> Arc<LoadCounters> {
        self.shared.board.clone()
    }

    /// Returns the number of expected messages received.
    pub fn received(&self) -> u64 {
        self.shared.received.load(Ordering::Relaxed)
    }

    /// Returns the time since the last message.
    pub fn quiet_for(&self) -> Duration {
        let last = self.shared.last_ns.load(Ordering::Relaxed);
        Duration::from_nanos(self.shared.window.now().saturating_sub(last))
    }

    /// Stops the members and deletes the group. Nothing is counted after this returns.
    pub fn finish(&mut self, topic: &Topic) -> Result<GroupResult> {
        self.shared.stop.store(true, Ordering::Release);
        let mut seen = ReceivedMessages::default();
        let mut slowest = None;
        for member in self.members.drain(..) {
            let member =
                member.join().map_err(|_| anyhow!("a consumer thread panicked; its message is above"))?;
            seen.merge(member.seen);
            slowest = slowest.max(member.first_ns);
        }
        if let Some(name) = &self.name {
            topic.forget_group(name);
        }
        let errors = std::mem::take(&mut *self.shared.errors.lock());
        Ok(GroupResult {
            seen,
            first_message_ms: slowest.map(|first| first.saturating_sub(self.started_ns) as f64 / 1e6),
            from_zero: self.from_zero,
            errors,
        })
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Release);
    }
}

impl GroupResult {
    /// Returns the integrity counts. If `acknowledged` is given, it determines which messages are lost.
    pub fn integrity(&self, run: u64, acknowledged: Option<&Acknowledged>) -> crate::result::Integrity {
        let mut found = self.seen.integrity(self.from_zero);
        if let Some(acknowledged) = acknowledged {
            found.lost = self.seen.missing(run, acknowledged);
        }
        found
    }
}

impl Shared {
    /// Returns the time at which a message's latency starts.
    fn began(&self, stamp: &Stamp, now_ns: u64) -> u64 {
        let due_ns = self.window.in_run(stamp.due_ns);
        match &self.commits {
            Some(commits) => commits.committed_at(stamp.producer, due_ns).unwrap_or(now_ns),
            None => due_ns,
        }
    }

    fn read(&self, consumer: &BaseConsumer<AssignmentTracker>, index: usize) -> Member {
        let mut member = Member { seen: ReceivedMessages::default(), first_ns: None };
        while !self.stop.load(Ordering::Acquire) {
            match consumer.poll(POLL) {
                None => {}
                Some(Ok(message)) => {
                    let now_ns = self.window.now();
                    member.first_ns.get_or_insert(now_ns);
                    self.last_ns.store(now_ns, Ordering::Relaxed);
                    let value = message.payload().unwrap_or_default();
                    let checked = member.seen.check(value, message.partition(), message.offset());
                    let own = checked.is_some_and(|(stamp, _)| stamp.run == self.run);
                    // A duplicate must not hide a missing message.
                    if self.old || own && checked.is_some_and(|(_, new)| new) {
                        self.received.fetch_add(1, Ordering::Relaxed);
                    }
                    let begun_ns = match checked {
                        Some((stamp, _)) if !self.old => self.began(&stamp, now_ns),
                        _ => now_ns,
                    };
                    let counts = self.window.counts(if own { begun_ns } else { now_ns });
                    let bytes = value.len() + message.key_len();
                    let measured = self.old || counts;
                    self.board.tally(index).record(&Completion { begun_ns, now_ns, bytes, measured });
                }
                Some(Err(error)) if is_passing(&error) => {}
                Some(Err(error)) => {
                    if error.rdkafka_error_code() == Some(RDKafkaErrorCode::BadMessage) {
                        // librdkafka could not parse a batch, or its CRC is wrong (check.crcs).
                        member.seen.corrupt(-1, -1);
                    }
                    let reason = format!("reading {}: {error}", self.topic);
                    let mut errors = self.errors.lock();
                    if !errors.contains(&reason) && errors.len() < 10 {
                        errors.push(reason);
                    }
                }
            }
        }
        member
    }
}

/// Returns whether a connection error is transient. Any effect on messages shows in their counts.
fn is_passing(error: &KafkaError) -> bool {
    use RDKafkaErrorCode as Code;
    matches!(
        error.rdkafka_error_code(),
        Some(
            Code::BrokerTransportFailure
                | Code::AllBrokersDown
                | Code::OperationTimedOut
                | Code::Resolve
                | Code::NotLeaderForPartition
        )
    )
}
