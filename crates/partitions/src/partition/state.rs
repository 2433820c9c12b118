//! A local partition: its log, this node's role, and its waiters.
//!
//! The role's state machine owns the high watermark, the epoch and leadership. Only [`Partition::publish`] makes them
//! visible to readers without the role's lock, so there is a single place to get that right. Lock order: the role, then
//! a feed's state.

use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicU8, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_base::sync::{Condvar, Mutex, MutexGuard, RwLock};
use chronik_base::{ErrorCode, invariant};
use chronik_context::TopicSettings;
use chronik_log::{LogError, PartitionKey, PartitionLog};
use chronik_protocol::Str;
use tokio::time::Instant;

use super::current_log::CurrentLog;
use super::follower_feed::{AttachedFeed, FollowerFeed};
use super::role::{LogSwitch, ReplicaRole, RoleState};
use crate::delayed::fetch::Watchers;
use crate::delayed::wakers::Wakers;
use crate::traffic::TrafficCounters;

/// How long an append waits for the rest of the copy. The switch is then abandoned, and attempted again later.
const PAUSE_MAX: Duration = Duration::from_millis(250);

/// A partition with a replica on this node.
pub struct Partition {
    /// The topic's name.
    pub topic: Str,
    /// The partition's index in its topic.
    pub index: i32,
    /// Other crates read it through [`crate::PartitionReader`] and [`Partition::local_log`].
    pub(crate) log: CurrentLog,
    /// Fetches that wait for the high watermark to advance.
    pub watchers: Watchers,
    /// Bytes that consumers have fetched from this replica while the balancer was enabled.
    pub fetched_bytes: AtomicU64,
    /// What has been appended here as leader, and fetched. The topic shares it.
    pub traffic: Arc<TrafficCounters>,
    settings: RwLock<Arc<TopicSettings>>,
    /// See [`Partition::remote`]. The flag spares other partitions the lock.
    pub(crate) remote: Mutex<Option<Box<chronik_meta::RemoteLog>>>,
    pub(crate) has_remote: AtomicBool,
    /// The end of the remote log if the write source is a bucket; otherwise -1.
    pub(crate) bucket_end: AtomicI64,
    /// The discriminant of the write source that a cluster link sets. It changes only under the role's lock.
    pub(crate) link_source: AtomicU8,
    pub(crate) role: Mutex<RoleState>,
    /// Signals the end of a switch to another log directory.
    pub(crate) switched: Condvar,
    /// The offset that a move to another log directory has reached, or `i64::MAX` without one.
    pub(crate) moved_to: AtomicI64,
    published: PublishedRole,
    /// Failed subscriptions in the current leader epoch.
    pub(crate) failed_subscriptions: AtomicU32,
    /// Whether the replica is leaving the ISR in order to be replaced, so that it must not subscribe.
    pub(crate) is_leaving_isr: AtomicBool,
    /// The feeds to which a leader sends written records.
    pub(crate) feeds: RwLock<Arc<[AttachedFeed]>>,
    /// Whether the partition is queued for an offset update to its followers.
    pub(crate) is_offset_update_queued: AtomicBool,
    /// Whether the log is being read in order to respond to a subscription.
    pub(crate) reads_for_subscription: AtomicBool,
    /// Whether the partition is queued for the timeout sweep.
    on_timeout_list: AtomicBool,
}

/// The role's state, readable without its lock. The high watermark is stored in the log, which needs it for retention
/// and compaction.
struct PublishedRole {
    leader_epoch: AtomicI32,
    is_leader: AtomicBool,
    /// The log end offset when this node became leader, or 0 for a follower.
    epoch_start: AtomicI64,
    /// Whether a request waits for a commit, so that followers must fsync what they receive.
    wants_flush: AtomicBool,
}

impl Partition {
    /// Creates a partition without a role, which [`Partition::follow_metadata`] assigns.
    pub(crate) fn new(
        topic: Str,
        index: i32,
        log: Arc<PartitionLog>,
        settings: Arc<TopicSettings>,
        traffic: Arc<TrafficCounters>,
    ) -> Arc<Self> {
        let role = RoleState { unconfirmed_end: Some(log.log_end_offset()), ..RoleState::default() };
        let partition = Arc::new(Self {
            topic,
            index,
            log: CurrentLog::new(log),
            watchers: Watchers::default(),
            fetched_bytes: AtomicU64::new(0),
            traffic,
            settings: RwLock::new(settings),
            remote: Mutex::default(),
            has_remote: AtomicBool::new(false),
            bucket_end: AtomicI64::new(-1),
            link_source: AtomicU8::new(0),
            role: Mutex::new(role),
            switched: Condvar::default(),
            moved_to: AtomicI64::new(i64::MAX),
            published: PublishedRole {
                leader_epoch: AtomicI32::new(-1),
                is_leader: AtomicBool::new(false),
                epoch_start: AtomicI64::new(0),
                wants_flush: AtomicBool::new(false),
            },
            failed_subscriptions: AtomicU32::new(0),
            is_leaving_isr: AtomicBool::new(false),
            feeds: RwLock::default(),
            is_offset_update_queued: AtomicBool::new(false),
            reads_for_subscription: AtomicBool::new(false),
            on_timeout_list: AtomicBool::new(false),
        });
        let weak: Weak<Self> = Arc::downgrade(&partition);
        partition.log.set_owner(weak);
        partition
    }

    /// Returns the partition's key.
    #[inline]
    pub fn key(&self) -> PartitionKey {
        self.log.key()
    }

    /// Returns the topic's effective settings.
    #[inline]
    pub fn settings(&self) -> Arc<TopicSettings> {
        self.settings.read().clone()
    }

    /// Replaces the topic's settings.
    pub(crate) fn set_settings(&self, settings: Arc<TopicSettings>) {
        if let ReplicaRole::Leader(leader) = &mut self.role.lock().role {
            // The next tick advances the high watermark if this allows it to.
            leader.set_min_insync_replicas(settings.min_insync_replicas);
        }
        self.log.set_options(settings.log_options.clone());
        *self.settings.write() = settings;
    }

    /// Mutates the role, publishes the result, and wakes tail readers if the high watermark advanced. The second return
    /// value says whether it did.
    pub(crate) fn change<T>(
        &self,
        wakers: &mut Wakers,
        change: impl FnOnce(&mut RoleState, &mut Wakers) -> T,
    ) -> (T, bool) {
        self.change_locked(self.role.lock(), wakers, change)
    }

    /// Like [`Partition::change`], with the role's lock already held.
    pub(crate) fn change_locked<T>(
        &self,
        mut state: MutexGuard<'_, RoleState>,
        wakers: &mut Wakers,
        change: impl FnOnce(&mut RoleState, &mut Wakers) -> T,
    ) -> (T, bool) {
        let before = self.log.high_watermark();
        let outcome = change(&mut state, wakers);
        self.publish(&state.role);
        let advanced = self.log.high_watermark() > before;
        drop(state);
        if advanced {
            self.watchers.fire(wakers);
        }
        (outcome, advanced)
    }

    /// Makes the role's state visible to readers without its lock. The caller holds the lock.
    pub(crate) fn publish(&self, role: &ReplicaRole) {
        let published = &self.published;
        let (epoch, high_watermark, epoch_start, wants_flush) = match role {
            ReplicaRole::None => return published.is_leader.store(false, Ordering::Release),
            ReplicaRole::Leader(leader) => {
                let committed = self.log.high_watermark().max(self.log.log_start_offset());
                invariant(
                    leader.high_watermark() <= committed.max(self.log.flushed_offset()),
                    "a leader commits only records that it has fsynced",
                );
                (leader.epoch(), leader.high_watermark(), leader.epoch_start(), leader.wants_flush())
            }
            ReplicaRole::Follower(follower) => {
                // Compaction leaves gaps, even at the end, so a log may lack the last offsets that the follower was
                // sent.
                let high_watermark = follower.high_watermark().min(self.log.log_end_offset());
                (follower.epoch(), high_watermark, 0, false)
            }
        };
        if published.leader_epoch.load(Ordering::Relaxed) != epoch {
            // Leadership is cleared before the epoch changes, and set afterwards: see `led_epoch`.
            published.is_leader.store(false, Ordering::Release);
            published.leader_epoch.store(epoch, Ordering::Release);
        }
        published.epoch_start.store(epoch_start, Ordering::Release);
        published.wants_flush.store(wants_flush, Ordering::Release);
        self.log.set_high_watermark(high_watermark);
        published.is_leader.store(matches!(role, ReplicaRole::Leader(_)), Ordering::Release);
    }

    /// Returns the high watermark, below which consumers read.
    #[inline]
    pub fn high_watermark(&self) -> i64 {
        self.log.high_watermark().max(self.bucket_end())
    }

    /// Returns the log end offset that clients see.
    #[inline]
    pub fn log_end(&self) -> i64 {
        self.log.log_end_offset().max(self.bucket_end())
    }

    /// Returns the last stable offset, below which no transaction is open. Without transactions it equals the high
    /// watermark.
    #[inline]
    pub fn last_stable_offset(&self) -> i64 {
        self.log.last_stable_offset().max(self.bucket_end())
    }

    /// Returns the high watermark for a "latest" lookup. A new leader does not know it until its followers have
    /// reported, since its own value may be below the one that its predecessor gave clients (KIP-207).
    #[inline]
    pub fn latest(&self) -> Result<i64, ErrorCode> {
        let high_watermark = self.high_watermark();
        if high_watermark < self.epoch_start() {
            return Err(ErrorCode::OffsetNotAvailable);
        }
        Ok(high_watermark)
    }

    /// Returns the log end offset from when this node became leader.
    #[inline]
    pub fn epoch_start(&self) -> i64 {
        self.published.epoch_start.load(Ordering::Acquire)
    }

    /// Returns the latest leader epoch that this node knows.
    #[inline]
    pub fn leader_epoch(&self) -> i32 {
        self.published.leader_epoch.load(Ordering::Acquire)
    }

    /// Returns whether this node leads the partition.
    #[inline]
    pub fn is_leader(&self) -> bool {
        self.published.is_leader.load(Ordering::Acquire)
    }

    /// Returns the leader epoch, if this node is the leader.
    #[inline]
    pub fn led_epoch(&self) -> Option<i32> {
        // Leadership is cleared before the epoch changes and set afterwards, so a stale `true` comes with its own
        // epoch.
        let epoch = self.leader_epoch();
        self.is_leader().then_some(epoch)
    }

    /// Validates the leader epoch of a client's request (KIP-320). -1 skips the check.
    #[inline]
    pub fn check_leader_epoch(&self, clients: i32) -> ErrorCode {
        let current = self.leader_epoch();
        match clients {
            -1 => ErrorCode::None,
            older if older < current => ErrorCode::FencedLeaderEpoch,
            newer if newer > current => ErrorCode::UnknownLeaderEpoch,
            _ => ErrorCode::None,
        }
    }

    /// Returns whether records need an fsync before consumers can read them.
    #[inline]
    pub fn has_unflushed(&self) -> bool {
        self.log.log_end_offset() > self.high_watermark()
    }

    /// Returns whether followers must fsync what they are sent now.
    pub(crate) fn wants_flush(&self) -> bool {
        self.published.wants_flush.load(Ordering::Acquire) || !self.watchers.is_empty()
    }

    /// Marks the partition as possibly having waiters. Returns whether it was unmarked.
    #[inline]
    pub(crate) fn mark_waiting(&self) -> bool {
        !self.on_timeout_list.load(Ordering::Relaxed) && !self.on_timeout_list.swap(true, Ordering::AcqRel)
    }

    /// Clears [`Partition::mark_waiting`], before the waiters are examined.
    pub(crate) fn unmark_waiting(&self) {
        self.on_timeout_list.store(false, Ordering::Release);
    }

    /// Returns the followers' feeds.
    pub(crate) fn feeds(&self) -> Arc<[AttachedFeed]> {
        self.feeds.read().clone()
    }

    /// Requests that followers fsync the records already sent to them.
    pub fn request_follower_flush(&self) {
        for AttachedFeed { feed, .. } in self.feeds().iter() {
            feed.request_flush(self.key());
        }
    }

    /// Retains the feeds for which `is_awaited` returns a value. The others release the partition.
    pub(crate) fn retain_feeds(&self, is_awaited: impl Fn(&AttachedFeed) -> Option<bool>) {
        let mut feeds = self.feeds.write();
        if feeds.is_empty() {
            return;
        }
        let keep = |of: &AttachedFeed| {
            let is_awaited = is_awaited(of);
            if is_awaited.is_none() {
                of.feed.forget(self.key());
            }
            Some(AttachedFeed { feed: of.feed.clone(), is_awaited: is_awaited? })
        };
        *feeds = feeds.iter().filter_map(keep).collect();
    }

    /// Adds a follower's feed.
    pub(crate) fn add_feed(&self, feed: AttachedFeed) {
        let mut feeds = self.feeds.write();
        let others = feeds.iter().filter(|other| other.feed.follower() != feed.feed.follower()).cloned();
        *feeds = others.chain([feed.clone()]).collect();
    }

    /// Removes a follower's feed.
    pub(crate) fn remove_feed(&self, feed: &dyn FollowerFeed) {
        self.retain_feeds(|other| {
            (!std::ptr::addr_eq(Arc::as_ptr(&other.feed), feed)).then_some(other.is_awaited)
        });
    }

    /// Locks the role in order to change the log. Waits while the log is being replaced.
    #[inline]
    pub(crate) fn lock_for_log(&self) -> MutexGuard<'_, RoleState> {
        let state = self.role.lock();
        if state.switch == LogSwitch::None { state } else { self.wait_for_switch(state) }
    }

    #[cold]
    fn wait_for_switch<'a>(&self, mut state: MutexGuard<'a, RoleState>) -> MutexGuard<'a, RoleState> {
        let deadline = Instant::now() + PAUSE_MAX;
        loop {
            match (state.switch, deadline.checked_duration_since(Instant::now())) {
                (LogSwitch::None, _) => return state,
                // The commit waits for a disk, so another thread takes over the worker's other tasks.
                (LogSwitch::Committing, _) => {
                    state = chronik_tasks::block_in_place(|| self.switched.wait(state))
                }
                (LogSwitch::Copying, Some(left)) => state = self.switched.wait_for(state, left),
                (LogSwitch::Copying, None) => {
                    state.switch = LogSwitch::None;
                    self.switched.notify_all();
                }
            }
        }
    }

    #[inline]
    pub(crate) fn bucket_end(&self) -> i64 {
        self.bucket_end.load(Ordering::Acquire)
    }

    pub(crate) fn io_error(&self, source: std::io::Error) -> LogError {
        LogError::Io {
            action: "access the log of",
            path: format!("{}-{}", self.topic, self.index).into(),
            source,
        }
    }
}

/// Returns the partition that uses a log. The source of a completed move has none.
pub(crate) fn partition_of(log: &Arc<PartitionLog>) -> Option<Arc<Partition>> {
    log.owner()?.downcast::<Partition>().ok().filter(|partition| Arc::ptr_eq(&partition.log, log))
}
