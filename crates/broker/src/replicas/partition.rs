//! A local partition: its log, this node's role, and its waiters.
//!
//! The role's state machine owns the high watermark, the epoch and leadership. Only [`Partition::publish`] makes them
//! visible to readers without the role's lock, so there is a single place to get that right. Lock order: the role, then
//! a feed's state.

use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use chronik_base::sync::{Condvar, Mutex, MutexGuard, RwLock};
use chronik_base::{ErrorCode, invariant};
use chronik_log::{PartitionKey, PartitionLog};
use chronik_protocol::Str;

use super::current_log::CurrentLog;
use super::feed::Feed;
use super::fetch_wait::Watchers;
use super::produce_wait::Wakers;
use super::role::{ReplicaRole, RoleState};
use crate::settings::TopicSettings;

/// A follower's feed, and whether the high watermark waits for that follower, which is so if it is in the ISR or
/// joining it.
#[derive(Clone)]
pub(super) struct FeedOf {
    pub(super) feed: Arc<Feed>,
    pub(super) is_awaited: bool,
}

/// A partition with a replica on this node.
pub(crate) struct Partition {
    pub(crate) topic: Str,
    pub(crate) index: i32,
    pub(crate) log: CurrentLog,
    /// Fetches that wait for the high watermark to advance.
    pub(crate) watchers: Watchers,
    /// Bytes that consumers have fetched from this replica while the balancer was enabled.
    pub(crate) fetched_bytes: AtomicU64,
    settings: RwLock<Arc<TopicSettings>>,
    /// See [`Partition::remote`]. The flag spares other partitions the lock.
    pub(super) remote: Mutex<Option<Box<chronik_meta::RemoteLog>>>,
    pub(super) has_remote: AtomicBool,
    /// The end of the remote log if the partition is a mirror, whose local log stays empty; otherwise -1.
    pub(super) mirrored_end: AtomicI64,
    pub(super) role: Mutex<RoleState>,
    /// Signals the end of a switch to another log directory.
    pub(super) switched: Condvar,
    /// The offset that a move to another log directory has reached, or `i64::MAX` without one.
    pub(super) moved_to: AtomicI64,
    published: PublishedRole,
    /// Failed subscriptions in the current leader epoch.
    pub(super) failed_subscriptions: AtomicU32,
    /// The feeds to which a leader sends written records.
    pub(super) feeds: RwLock<Arc<[FeedOf]>>,
    /// Whether the partition is queued for an offset update to its followers.
    pub(super) on_marks_list: AtomicBool,
    /// Whether the log's first offset is being read for a follower.
    pub(super) reads_first_offset: AtomicBool,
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
    pub(super) fn new(
        topic: Str,
        index: i32,
        log: Arc<PartitionLog>,
        settings: Arc<TopicSettings>,
    ) -> Arc<Self> {
        let role = RoleState { unconfirmed_end: Some(log.log_end_offset()), ..RoleState::default() };
        let partition = Arc::new(Self {
            topic,
            index,
            log: CurrentLog::new(log),
            watchers: Watchers::default(),
            fetched_bytes: AtomicU64::new(0),
            settings: RwLock::new(settings),
            remote: Mutex::default(),
            has_remote: AtomicBool::new(false),
            mirrored_end: AtomicI64::new(-1),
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
            feeds: RwLock::default(),
            on_marks_list: AtomicBool::new(false),
            reads_first_offset: AtomicBool::new(false),
            on_timeout_list: AtomicBool::new(false),
        });
        let weak: Weak<Self> = Arc::downgrade(&partition);
        partition.log.set_owner(weak);
        partition
    }

    /// Returns the partition's key.
    pub(crate) fn key(&self) -> PartitionKey {
        self.log.key()
    }

    /// Returns the topic's effective settings.
    pub(crate) fn settings(&self) -> Arc<TopicSettings> {
        self.settings.read().clone()
    }

    /// Replaces the topic's settings.
    pub(super) fn set_settings(&self, settings: Arc<TopicSettings>) {
        if let ReplicaRole::Leader(leader) = &mut self.role.lock().role {
            // The next tick advances the high watermark if this allows it to.
            leader.set_min_insync_replicas(settings.min_insync_replicas);
        }
        self.log.set_options(settings.log_options.clone());
        *self.settings.write() = settings;
    }

    /// Mutates the role, publishes the result, and wakes tail readers if the high watermark advanced. The second return
    /// value says whether it did.
    pub(super) fn change<T>(
        &self,
        wakers: &mut Wakers,
        change: impl FnOnce(&mut RoleState, &mut Wakers) -> T,
    ) -> (T, bool) {
        self.change_locked(self.role.lock(), wakers, change)
    }

    /// Like [`Partition::change`], with the role's lock already held.
    pub(super) fn change_locked<T>(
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
    pub(super) fn publish(&self, role: &ReplicaRole) {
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
    pub(crate) fn high_watermark(&self) -> i64 {
        self.log.high_watermark().max(self.mirrored_end())
    }

    /// Returns the log end offset that clients see.
    pub(crate) fn log_end(&self) -> i64 {
        self.log.log_end_offset().max(self.mirrored_end())
    }

    /// Returns the last stable offset, below which no transaction is open. Without transactions it equals the high
    /// watermark.
    pub(crate) fn last_stable_offset(&self) -> i64 {
        self.log.last_stable_offset().max(self.mirrored_end())
    }

    /// Returns the high watermark for a "latest" lookup. A new leader does not know it until its followers have
    /// reported, since its own value may be below the one that its predecessor gave clients (KIP-207).
    pub(crate) fn latest(&self) -> Result<i64, ErrorCode> {
        let high_watermark = self.high_watermark();
        if high_watermark < self.epoch_start() {
            return Err(ErrorCode::OffsetNotAvailable);
        }
        Ok(high_watermark)
    }

    /// Returns the log end offset from when this node became leader.
    pub(crate) fn epoch_start(&self) -> i64 {
        self.published.epoch_start.load(Ordering::Acquire)
    }

    /// Returns the latest leader epoch that this node knows.
    pub(crate) fn leader_epoch(&self) -> i32 {
        self.published.leader_epoch.load(Ordering::Acquire)
    }

    /// Returns whether this node leads the partition.
    pub(crate) fn is_leader(&self) -> bool {
        self.published.is_leader.load(Ordering::Acquire)
    }

    /// Returns the leader epoch, if this node is the leader.
    pub(crate) fn led_epoch(&self) -> Option<i32> {
        // Leadership is cleared before the epoch changes and set afterwards, so a stale `true` comes with its own
        // epoch.
        let epoch = self.leader_epoch();
        self.is_leader().then_some(epoch)
    }

    /// Validates the leader epoch of a client's request (KIP-320). -1 skips the check.
    pub(crate) fn check_leader_epoch(&self, clients: i32) -> ErrorCode {
        let current = self.leader_epoch();
        match clients {
            -1 => ErrorCode::None,
            older if older < current => ErrorCode::FencedLeaderEpoch,
            newer if newer > current => ErrorCode::UnknownLeaderEpoch,
            _ => ErrorCode::None,
        }
    }

    /// Returns whether records need an fsync before consumers can read them.
    pub(crate) fn has_unflushed(&self) -> bool {
        self.log.log_end_offset() > self.high_watermark()
    }

    /// Returns whether followers must fsync what they are sent now.
    pub(super) fn wants_flush(&self) -> bool {
        self.published.wants_flush.load(Ordering::Acquire) || !self.watchers.is_empty()
    }

    /// Marks the partition as possibly having waiters. Returns whether it was unmarked.
    pub(super) fn mark_waiting(&self) -> bool {
        !self.on_timeout_list.load(Ordering::Relaxed) && !self.on_timeout_list.swap(true, Ordering::AcqRel)
    }

    /// Clears [`Partition::mark_waiting`], before the waiters are examined.
    pub(super) fn unmark_waiting(&self) {
        self.on_timeout_list.store(false, Ordering::Release);
    }

    /// Returns the followers' feeds.
    pub(super) fn feeds(&self) -> Arc<[FeedOf]> {
        self.feeds.read().clone()
    }

    /// Requests that followers fsync the records already sent to them.
    pub(crate) fn request_follower_flush(&self) {
        for FeedOf { feed, .. } in self.feeds().iter() {
            feed.request_flush(self.key());
        }
    }

    /// Retains the feeds for which `is_awaited` returns a value. The others release the partition.
    pub(super) fn keep_feeds(&self, is_awaited: impl Fn(&FeedOf) -> Option<bool>) {
        let mut feeds = self.feeds.write();
        if feeds.is_empty() {
            return;
        }
        let keep = |of: &FeedOf| {
            let is_awaited = is_awaited(of);
            if is_awaited.is_none() {
                of.feed.forget(self.key());
            }
            Some(FeedOf { feed: of.feed.clone(), is_awaited: is_awaited? })
        };
        *feeds = feeds.iter().filter_map(keep).collect();
    }

    /// Adds a follower's feed.
    pub(super) fn add_feed(&self, feed: FeedOf) {
        let mut feeds = self.feeds.write();
        let others = feeds.iter().filter(|other| other.feed.follower != feed.feed.follower).cloned();
        *feeds = others.chain([feed.clone()]).collect();
    }

    /// Removes a follower's feed.
    pub(super) fn remove_feed(&self, feed: &Arc<Feed>) {
        self.keep_feeds(|other| (!Arc::ptr_eq(&other.feed, feed)).then_some(other.is_awaited));
    }
}
