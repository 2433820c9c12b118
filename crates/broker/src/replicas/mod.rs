//! The local replicas of partitions, as leader or follower.
//!
//! This is the only module that appends records, sends them to followers and acknowledges them. It connects the state
//! machines of `chronik_replica`, the connections of `chronik_peer` and the storage of `chronik_log`. Other components
//! use it through [`Replicas`], [`TopicRegistry`] and [`Partition`].

mod absent;
mod appends;
mod balancing;
mod committed;
mod comparison;
mod copy_lag;
mod counted_store;
mod counters;
mod current_log;
mod dir_threads;
mod diverged;
mod download;
mod eligibility;
mod feed;
mod fetch_wait;
mod follow;
mod following;
mod handover;
mod hosting;
mod isr;
mod last_run;
mod lead;
mod lost;
mod marks;
#[cfg(test)]
mod message_tests;
mod messages;
mod moves;
mod partition;
#[cfg(test)]
mod partition_tests;
mod positions;
mod produce_wait;
mod producer_transfer;
mod reader;
mod remote;
mod remote_epochs;
mod repair;
mod role;
mod stages;
mod storage;
mod tail;
mod throttle;
mod tiered_store;
mod tiering;
mod topics;
mod truncation;
mod waits;
mod wire;
mod yielding;

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use chronik_base::Clock;
use chronik_base::sync::{Mutex, RwLock};
use chronik_config::{Flush, NodeConfig};
use chronik_log::disk::Disk;
use chronik_log::{
    AppendError, CleanerOptions, DirError, DirOptions, DirOwner, FlushMode, FoundDirs, LogDirs, LogError,
    LogManager, LogOptions, ProducerInfo, RecoverySummary, ScrubberOptions, Shortage,
};
use chronik_metrics::MetricsPage;
use chronik_peer::Peers;

use crate::metadata::Metadata;
use crate::node::Node;
use crate::settings::{Dynamic, NodeSettings};
use absent::AbsentReplicas;
use balancing::Balancing;
use chronik_base::random;
use eligibility::Eligibility;
use feed::Feed;
use following::Subscriptions;
use isr::IsrChanges;
pub use last_run::forget_last_run;
use lost::LostRecords;
pub use lost::check_log_exists;
use marks::OffsetPropagator;
use moves::Moves;
use remote::RemoteReads;
use repair::Repairs;
use storage::Storage;
use throttle::ReplicationThrottle;
use truncation::Truncations;
use waits::Waits;

pub(crate) use appends::{Acks, AppendTime, PartitionAppendError, TransactionMarker};
pub(crate) use committed::without_aborted;
pub use committed::{CommittedBounds, CommittedError};
pub(crate) use counters::ReplicaCounters;
pub use counters::Traffic;
pub(crate) use fetch_wait::{FetchWait, Watchers, WatermarkAdvanced};
pub(crate) use messages::{FIRST_KIND, brings_records};
pub(crate) use partition::Partition;
#[cfg(test)]
pub(crate) use partition_tests::World;
pub(crate) use produce_wait::{ProduceCompletion, ProduceShare, ProduceWait, Wakers};
pub(crate) use reader::{KEPT_READS_MAX, LogReader};
pub(crate) use remote::prefix_of;
pub(crate) use remote_epochs::RemoteEpochs;
pub use stages::STAGES;
pub(crate) use stages::Stages;
pub(crate) use tiered_store::TieredStore;
pub(crate) use tiering::Tiering;
pub(crate) use topics::{Topic, TopicRegistry};

/// All local replicas, and their replication with other nodes.
pub struct Replicas {
    pub(crate) topics: TopicRegistry,
    pub(crate) counters: ReplicaCounters,
    pub(crate) consumer_reader: Arc<LogReader>,
    follower_reader: Arc<LogReader>,
    remote_reads: Arc<RemoteReads>,
    /// `None` without `remote.storage.url`.
    pub(crate) tiering: Option<Tiering>,
    downloads: Arc<tokio::sync::Semaphore>,
    download_failure: Mutex<Option<(String, Weak<Partition>)>>,
    pub(crate) log: LogDirs,
    storage: Arc<Storage>,
    node: Arc<Node>,
    settings: Arc<NodeSettings>,
    metadata: Arc<Metadata>,
    peers: Peers,
    absent: AbsentReplicas,
    moves: Moves,
    following: Subscriptions,
    isr: IsrChanges,
    throttle: ReplicationThrottle,
    balancing: Balancing,
    marks: OffsetPropagator,
    waits: Waits,
    repairs: Repairs,
    lost: LostRecords,
    eligibility: Eligibility,
    truncations: Truncations,
    /// Set while the metadata is replayed from the beginning alongside existing logs. An old image must not delete a
    /// log that the current one assigns here, so no replica is opened before the image has this process's registration.
    awaits_registration: AtomicBool,
    /// The log directories that have a task that yields their leaderships.
    yielding_dirs: Mutex<BTreeSet<usize>>,
    /// The same for damaged logs.
    yielding_logs: Mutex<BTreeSet<chronik_log::PartitionKey>>,
    /// The followers' feeds, by connection id.
    feeds: RwLock<HashMap<u64, Arc<Feed>>>,
    watchers: RwLock<Vec<Weak<dyn TopicWatcher>>>,
    /// Spawns tasks. Events also come from log and metadata threads, which are outside the runtime.
    runtime: tokio::runtime::Handle,
}

/// Observes topic changes on this node. Coordinators implement it, because their state is stored in topics.
pub(crate) trait TopicWatcher: Send + Sync {
    /// Called when this node's leadership or leader epoch changes for partitions of an internal topic.
    fn internal_topic_changed(self: Arc<Self>);
    /// Called when a topic is deleted.
    fn topic_deleted(self: Arc<Self>, topic: &str);
}

/// The node's log, opened and recovered.
pub(crate) struct OpenLog {
    log: LogDirs,
    storage: Arc<Storage>,
    recovery: RecoverySummary,
}

impl OpenLog {
    /// Returns the host for other files in the first directory, so that its watchdog sees their I/O.
    pub(crate) fn first_host(&self) -> chronik_quorum::Host {
        self.log.managers().first().map(|first| chronik_quorum::Host::on(first.disk())).unwrap_or_default()
    }

    /// Opens and recovers the logs in all directories.
    pub(crate) fn open(
        dirs: FoundDirs,
        disk: Arc<dyn Disk>,
        owner: DirOwner,
        config: &NodeConfig,
        clock: Arc<dyn Clock>,
    ) -> Result<(Self, RecoverySummary), DirError> {
        let storage = Arc::new(Storage::default());
        let options = LogOptions {
            flush: match config.flush {
                Flush::Disk => FlushMode::Disk,
                Flush::Os => FlushMode::Os,
            },
            flush_ms: config.flush_ms,
            journal_segment_bytes: config.journal_segment_bytes,
            journal_memory_bytes: config.journal_memory_bytes,
            checkpoint_interval_ms: config.checkpoint_interval_ms,
            retention_check_ms: config.log_retention_check_interval_ms,
            max_open_files: config.max_open_files,
            direct_bytes: config.journal_direct_bytes,
            producer_id_expiration_ms: config.producer_id_expiration_ms,
            is_replicated: true,
            keeps_reserve: true,
            io_timeout_ms: Some(config.log_dir_io_timeout_ms),
            ..LogOptions::default()
        };
        let (log, recovery) = LogDirs::open(
            dirs,
            DirOptions { disk, clock, log: options, listener: storage.clone(), owner, new_id: &random::uuid },
        )?;
        log.set_cleaner(&cleaner_options(config));
        log.set_max_producer_ids(config.max_producer_ids_per_node);
        log.set_scrubber(&scrubber_options(config));
        Ok((Self { log, storage, recovery: recovery.clone() }, recovery))
    }
}

impl Replicas {
    /// Creates an empty set, which [`Replicas::follow`] populates. Must be called within a tokio runtime.
    pub(crate) fn new(
        opened: OpenLog,
        tiering: Option<Tiering>,
        node: Arc<Node>,
        settings: Arc<NodeSettings>,
        metadata: Arc<Metadata>,
        peers: Peers,
    ) -> Arc<Self> {
        let is_replaying = metadata.quorum().is_repairing()
            || metadata.image().offset() == 0
                && !(opened.log.partitions().is_empty() && opened.log.absent().is_empty());
        let reader = tiering.as_ref().map(|tiering| tiering.store.reader.clone());
        let remote_reads = RemoteReads::new(reader, metadata.clone());
        let replicas = Arc::new(Self {
            lost: LostRecords::open(&node.host, &node.data_path),
            eligibility: Eligibility::open(&node, &settings.fixed, &opened.log, &opened.recovery),
            truncations: Truncations::default(),
            awaits_registration: is_replaying.into(),
            topics: TopicRegistry::default(),
            counters: ReplicaCounters::default(),
            consumer_reader: LogReader::for_consumers(remote_reads.clone()),
            remote_reads,
            tiering,
            downloads: Arc::new(tokio::sync::Semaphore::new(download::DOWNLOADS_MAX)),
            download_failure: Mutex::default(),
            follower_reader: LogReader::for_followers(),
            storage: opened.storage,
            balancing: Balancing::new(settings.fixed.balancer_throttle_bytes_per_sec),
            throttle: ReplicationThrottle::new(throttle_rate(&settings.fixed)),
            absent: AbsentReplicas::default(),
            moves: Moves::new(move_rate(&settings.fixed)),
            node,
            settings,
            metadata,
            peers,
            log: opened.log,
            following: Subscriptions::default(),
            isr: IsrChanges::default(),
            marks: OffsetPropagator::default(),
            waits: Waits::default(),
            repairs: Repairs::default(),
            yielding_dirs: Mutex::default(),
            yielding_logs: Mutex::default(),
            feeds: RwLock::default(),
            watchers: RwLock::default(),
            runtime: tokio::runtime::Handle::current(),
        });
        replicas.storage.set_replicas(&replicas);
        replicas
    }

    /// Starts the background tasks, which run as long as the replicas exist.
    pub(crate) fn start(self: &Arc<Self>) {
        self.runtime.spawn(Subscriptions::run(Arc::downgrade(self)));
        self.runtime.spawn(IsrChanges::run(Arc::downgrade(self)));
        self.runtime.spawn(OffsetPropagator::run(Arc::downgrade(self)));
        self.runtime.spawn(Waits::run(Arc::downgrade(self)));
        self.runtime.spawn(Repairs::run(Arc::downgrade(self)));
        self.runtime.spawn(AbsentReplicas::run(Arc::downgrade(self)));
        self.runtime.spawn(Moves::run(Arc::downgrade(self)));
        self.runtime.spawn(Tiering::run(Arc::downgrade(self)));
        self.runtime.spawn(TieredStore::maintain(Arc::downgrade(self)));
        self.runtime.spawn(Self::keep_checkpointing(Arc::downgrade(self)));
        if self.metadata.quorum().is_repairing() {
            self.runtime.spawn(self.clone().distrust_diverged());
        }
        // The log reported this before there was a listener.
        if self.storage.has_trouble() {
            self.yield_while_unwritable();
        }
    }

    /// Registers a topic watcher.
    pub(crate) fn add_watcher(&self, watcher: Weak<dyn TopicWatcher>) {
        self.watchers.write().push(watcher);
    }

    /// Returns the topic watchers.
    fn watchers(&self) -> Vec<Arc<dyn TopicWatcher>> {
        self.watchers.read().iter().filter_map(Weak::upgrade).collect()
    }

    /// Applies changed settings of the cleaner, the scrubber and replication, and the producer id limit.
    fn take_settings(&self, before: &Dynamic) {
        let now = self.settings.now();
        self.balancing.throttle.set_rate(now.config.balancer_throttle_bytes_per_sec);
        self.throttle.set_rate(throttle_rate(&now.config));
        self.moves.throttle.set_rate(move_rate(&now.config));
        self.log.set_max_producer_ids(now.config.max_producer_ids_per_node);
        if cleaner_options(&now.config) != cleaner_options(&before.config) {
            self.log.set_cleaner(&cleaner_options(&now.config));
        }
        self.log.set_scrubber(&scrubber_options(&now.config));
    }

    /// Returns the resource that the first full disk has run out of.
    pub(crate) fn shortage(&self) -> Shortage {
        self.log.managers().iter().find_map(|log| log.shortage()).unwrap_or_default()
    }

    /// Starts writing all pending appends. Call it once for all requests of one socket read.
    pub(crate) fn write(&self) {
        self.log.managers().iter().for_each(|log| log.kick());
    }

    /// Makes the next [`Replicas::write`] request an fsync.
    pub(crate) fn request_flush(&self) {
        self.log.managers().iter().for_each(|log| log.request_flush());
    }

    /// Returns true while unwritten data fills the memory budget. Connections then stop reading, as backpressure.
    pub(crate) fn pressured(&self) -> bool {
        self.any_dir(LogManager::pressure)
    }

    fn any_dir(&self, holds: impl Fn(&LogManager) -> bool) -> bool {
        self.log.managers().iter().any(|log| holds(log))
    }

    /// Completes when [`Replicas::pressured`] may have become false.
    pub(crate) async fn pressure_relieved(&self) {
        let relieved = self.storage.pressure_relieved.notified();
        if self.pressured() {
            relieved.await;
        }
    }

    /// Returns whether the log has a large write backlog.
    pub(crate) fn has_backlog(&self) -> bool {
        self.any_dir(LogManager::has_backlog)
    }

    /// Completes when the log has written part of its backlog, or has none.
    pub(crate) async fn backlog_shrunk(&self) {
        let relieved = self.storage.pressure_relieved.notified();
        if self.has_backlog() {
            relieved.await;
        }
    }

    /// Polls whether storage can accept replicated records. If not, the task is woken when that may have changed.
    pub(crate) fn poll_unpressured(&self, cx: &mut Context<'_>) -> Poll<()> {
        let is_behind = || self.any_dir(|log| !log.is_congested() && (log.pressure() || log.copy_pressure()));
        if !is_behind() {
            return Poll::Ready(());
        }
        self.storage.wake_when_relieved(cx.waker());
        if is_behind() { Poll::Pending } else { Poll::Ready(()) }
    }

    /// Returns the produce and fetch traffic since startup.
    pub(crate) fn traffic(&self) -> Traffic {
        self.counters.traffic()
    }

    pub(crate) fn write_metrics(&self, page: &mut MetricsPage) {
        let readers = [("consumer", &self.consumer_reader), ("follower", &self.follower_reader)];
        let loads = readers.map(|(name, reader)| ([name], reader.started.get() as f64));
        page.lines(&crate::metric_families::COLD_READS, loads);
        self.counters.write(&self.log.stats(), &self.storage_state(), page);
        counters::write_dirs(&self.log, page);
        self.write_tiering_metrics(page);
    }

    /// Syncs and checkpoints the log. Blocks on disk I/O.
    pub(crate) fn close(&self) -> Result<(), LogError> {
        if let Err(error) = self.checkpoint_high_watermarks() {
            tracing::warn!(%error, "failed to checkpoint the high watermarks");
        }
        let closed = self.log.close();
        self.eligibility.close(closed.is_ok());
        closed
    }

    /// Returns the clock readings for an append whose request may wait for `timeout_ms`.
    pub(crate) fn append_time(&self, timeout_ms: i32) -> AppendTime {
        let now_ms = self.node.now_ms();
        let wait = u64::try_from(timeout_ms).unwrap_or(0).min(self.settings.fixed.replication_timeout_ms);
        AppendTime {
            wall_ms: self.node.wall_ms(),
            now_ms,
            deadline_ms: now_ms.saturating_add(wait),
            is_isolated: self.metadata.quorum().is_isolated(now_ms),
        }
    }

    /// Handles an appended transaction marker.
    pub(crate) fn on_marker(&self, partition: &Arc<Partition>) {
        self.waits.add(partition);
    }

    /// Counts an appended batch, and requests an fsync if a consumer waits for it.
    pub(crate) fn on_appended(&self, partition: &Arc<Partition>, acks: Acks, bytes: usize, records: usize) {
        self.counters.appended_batches.inc();
        self.counters.appended_records.inc_by(records as u64);
        self.counters.appended_bytes.inc_by(bytes as u64);
        if acks != Acks::None {
            self.waits.add(partition);
        }
        if acks != Acks::All && !partition.watchers.is_empty() {
            self.request_flush();
        }
    }

    /// Waits up to `most` for these partitions' high watermarks to reach these offsets.
    pub(crate) async fn wait_until_flushed(&self, waiting: &[(Arc<Partition>, i64)], most: Duration) {
        let wait = Arc::new(FetchWait::default());
        let timeout = tokio::time::sleep(most);
        tokio::pin!(timeout);
        loop {
            let mut owed = false;
            for (partition, offset) in waiting {
                if partition.high_watermark() < *offset {
                    partition.watchers.add(&wait);
                    owed |= partition.high_watermark() < *offset;
                }
            }
            if !owed {
                return;
            }
            for (partition, offset) in waiting {
                if partition.high_watermark() < *offset {
                    partition.request_follower_flush();
                }
            }
            self.request_flush();
            self.write();
            tokio::select! {
                () = WatermarkAdvanced(wait.clone()) => {}
                () = &mut timeout => return,
            }
        }
    }

    /// Advances a partition's log start offset (see [`chronik_log::PartitionLog::delete_records`]). Followers are
    /// notified shortly afterwards.
    pub(crate) fn delete_records(&self, partition: &Arc<Partition>, before: i64) -> Result<i64, AppendError> {
        let role = partition.lock_for_log();
        let start = partition.log.delete_records(before)?;
        drop(role);
        self.marks.moved(partition);
        Ok(start)
    }

    /// Returns a partition's idempotent producers that were active within `producer.id.expiration.ms` or have an open
    /// transaction.
    pub(crate) fn active_producers(&self, partition: &Partition) -> impl Iterator<Item = ProducerInfo> {
        let (now_ms, expire_ms) = (self.node.wall_ms(), self.settings.fixed.producer_id_expiration_ms);
        let known = partition.log.producers().into_iter();
        known.filter(move |producer| {
            producer.current_txn_start_offset >= 0
                || now_ms.saturating_sub(producer.last_timestamp) <= expire_ms
        })
    }

    /// Runs a closure after a delay.
    fn later(&self, wait: Duration, what: impl FnOnce() + Send + 'static) {
        self.runtime.spawn(async move {
            tokio::time::sleep(wait).await;
            what();
        });
    }
}

/// The value that Kafka's tools use for unlimited.
const NO_LIMIT: u64 = i64::MAX as u64;

fn cleaner_options(config: &NodeConfig) -> CleanerOptions {
    CleanerOptions {
        enabled: config.log_cleaner_enable,
        backoff_ms: config.log_cleaner_backoff_ms,
        dedupe_buffer_bytes: config.log_cleaner_dedupe_buffer_size,
        io_bytes_per_second: config.log_cleaner_io_max_bytes_per_second,
    }
}

fn scrubber_options(config: &NodeConfig) -> ScrubberOptions {
    ScrubberOptions {
        io_bytes_per_second: config.log_scrubber_io_max_bytes_per_second,
        interval_ms: config.log_scrubber_interval_ms,
    }
}

/// Returns the rate of moves between log directories in bytes per second, or 0 for unlimited.
fn move_rate(config: &NodeConfig) -> u64 {
    match config.replica_alter_log_dirs_io_max_bytes_per_second {
        NO_LIMIT.. => 0,
        rate => rate.max(1),
    }
}

/// Returns the rate for catching-up followers in bytes per second, or 0 for unlimited.
fn throttle_rate(config: &NodeConfig) -> u64 {
    match (config.replication_throttle_bytes_per_sec, config.leader_replication_throttled_rate) {
        (0, NO_LIMIT..) => 0,
        (0, rate) => rate.max(1),
        (own, rate) => own.min(rate.max(1)),
    }
}
