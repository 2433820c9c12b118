//! A librdkafka consumer group: two members that consume and commit continuously, and record what they receive.

use super::TOPIC;
use super::group_history::{GroupHistory, Positions, Shared};
use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer, ConsumerContext, Rebalance};
use rdkafka::error::KafkaError;
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use rdkafka::{ClientConfig, ClientContext, Message};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// The groups, each with its `group.protocol`.
pub const GROUPS: [(&str, &str); 2] = [("chaos-readers", "classic"), ("chaos-consumer-protocol", "consumer")];
const MEMBERS: usize = 2;
/// Longer than librdkafka waits for a commit or to leave a group. Its version 2.16 can deadlock if a broker fails during an
/// OffsetForLeaderEpoch request.
const ENDS_WITHIN: Duration = Duration::from_secs(120);
const COMMIT_EVERY: Duration = Duration::from_millis(250);

/// The running group.
pub struct Readers {
    seen: Shared,
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

#[derive(Default)]
struct Member(Mutex<Positions>);

impl ClientContext for Member {
    fn error(&self, _error: KafkaError, _reason: &str) {}
    fn log(&self, _level: rdkafka::config::RDKafkaLogLevel, _facility: &str, _message: &str) {}
}

impl ConsumerContext for Member {
    fn pre_rebalance(&self, _consumer: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        // A partition that changes hands resumes at a committed offset.
        match rebalance {
            Rebalance::Assign(list) | Rebalance::Revoke(list) => {
                self.0.lock().retain(|partition, _| list.find_partition(TOPIC, *partition).is_none());
            }
            Rebalance::Error(_) => self.0.lock().clear(),
        }
    }
}

impl Readers {
    pub fn start(clients: &ClientConfig, (group, protocol): (&'static str, &str)) -> Result<Self> {
        let seen = GroupHistory::new(group);
        let stop = Arc::<AtomicBool>::default();
        let mut threads = Vec::new();
        for _ in 0..MEMBERS {
            let mut config = clients.clone();
            config
                .set("group.id", group)
                .set("group.protocol", protocol)
                .set("enable.auto.commit", "false")
                .set("auto.offset.reset", "earliest")
                .set("check.crcs", "true");
            let consumer: BaseConsumer<Member> =
                config.create_with_context(Member::default()).context("creating a group member")?;
            consumer.subscribe(&[TOPIC]).context("subscribing")?;
            let (seen, stop) = (seen.clone(), stop.clone());
            threads.push(std::thread::spawn(move || read(&consumer, &seen, &stop)));
        }
        Ok(Self { seen, stop, threads })
    }

    /// Waits for the group's first commit. librdkafka can hang if it loses its first OffsetFetch during a revocation.
    pub fn wait_for_commit(&self, within: Duration) -> Result<()> {
        let (group, started) = (self.seen.lock().group, Instant::now());
        while self.seen.lock().commits == 0 {
            ensure!(started.elapsed() < within, "{group} did not commit within {} s", within.as_secs());
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(())
    }

    /// Returns the records that the group has consumed so far.
    pub fn seen(&self) -> &Shared {
        &self.seen
    }

    /// Lets the members commit once more and leave.
    pub fn stop(&mut self) {
        self.stop.store(true, Ordering::SeqCst);
        let started = Instant::now();
        while !self.threads.iter().all(JoinHandle::is_finished) && started.elapsed() < ENDS_WITHIN {
            std::thread::sleep(Duration::from_millis(10));
        }
        // The other member has taken its partitions, so the group's history is still complete.
        for _ in self.threads.drain(..).filter(|thread| !thread.is_finished()) {
            eprintln!(
                "chaos: a librdkafka consumer has outlasted all its timeouts, as after a deadlock; leaving it behind"
            );
        }
    }
}

impl Drop for Readers {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::SeqCst);
    }
}

fn read(consumer: &BaseConsumer<Member>, seen: &Shared, stop: &AtomicBool) {
    let mut last_commit = Instant::now();
    while !stop.load(Ordering::SeqCst) {
        if let Some(Ok(message)) = consumer.poll(Duration::from_millis(50)) {
            let checksum = crc32c::crc32c(message.payload().unwrap_or_default());
            let mut positions = consumer.context().0.lock();
            seen.lock().given(&mut positions, message.partition(), message.offset(), checksum);
        }
        if last_commit.elapsed() >= COMMIT_EVERY {
            last_commit = Instant::now();
            commit(consumer, seen);
        }
    }
    commit(consumer, seen);
}

fn commit(consumer: &BaseConsumer<Member>, seen: &Shared) {
    let mut list = TopicPartitionList::new();
    for (partition, offset) in &*consumer.context().0.lock() {
        if list.add_partition_offset(TOPIC, *partition, Offset::Offset(*offset)).is_err() {
            return;
        }
    }
    // A commit that fails during a fault or rebalance guarantees nothing. The next commit supersedes it.
    if list.count() == 0 || consumer.commit(&list, CommitMode::Sync).is_err() {
        return;
    }
    let offsets = list.elements().into_iter().filter_map(|element| match element.offset() {
        Offset::Offset(offset) => Some((element.partition(), offset)),
        _ => None,
    });
    seen.lock().committed(offsets);
}
