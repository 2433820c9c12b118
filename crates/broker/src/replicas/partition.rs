//! One partition as the broker sees it: its log, this node's role in it, and who waits for it.
//!
//! The role's state machine decides on everything that moves: the high watermark, the epoch, who leads.
//! [`Partition::publish`] alone tells it to those who don't hold the role's lock, so that there is one place
//! that can be wrong. Lock order: the role, then a feed's state.

use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, RwLock, Weak};

use chronik_base::ErrorCode;
use chronik_log::{PartitionKey, PartitionLog};
use chronik_protocol::Str;

use super::feed::Feed;
use super::fetch_wait::Watchers;
use super::produce_wait::Wakers;
use super::role::{ReplicaRole, RoleState};
use crate::settings::TopicSettings;
use crate::util::sync::{Hold, Share};

/// A connection to a follower, and whether the high watermark waits for that: it is in sync, or is to be.
#[derive(Clone)]
pub(super) struct FeedOf {
    pub(super) feed: Arc<Feed>,
    pub(super) is_awaited: bool,
}

/// A partition of which this node has a replica.
pub(crate) struct Partition {
    pub(crate) topic: Str,
    pub(crate) index: i32,
    pub(crate) log: Arc<PartitionLog>,
    /// Fetches that wait for the high watermark to move.
    pub(crate) watchers: Watchers,
    /// Bytes that consumers have fetched from this replica while the balancer was enabled.
    pub(crate) fetched_bytes: AtomicU64,
    settings: RwLock<Arc<TopicSettings>>,
    pub(super) role: Mutex<RoleState>,
    published: Published,
    /// Subscriptions that came to nothing since this node follows in the leader epoch.
    pub(super) vain_subscriptions: AtomicU32,
    /// Whom a leader sends what is written.
    pub(super) feeds: RwLock<Arc<[FeedOf]>>,
    /// True while the partition is on the list of those whose followers have marks to hear of.
    pub(super) on_marks_list: AtomicBool,
    /// True while the partition is on the list of those whose waiters may time out.
    on_timeout_list: AtomicBool,
}

/// What the role says, readable without its lock. The high watermark is kept in the log, which needs it for
/// retention and compaction.
struct Published {
    leader_epoch: AtomicI32,
    is_leader: AtomicBool,
    /// Where the log ended when this node became leader; 0 for a follower.
    epoch_start: AtomicI64,
    /// Somebody waits for a commit: followers are to flush what they are sent.
    wants_flush: AtomicBool,
}

impl Partition {
    /// A partition whose role is still to be given by [`Partition::follow_metadata`].
    pub(super) fn new(
        topic: Str,
        index: i32,
        log: Arc<PartitionLog>,
        settings: Arc<TopicSettings>,
    ) -> Arc<Self> {
        let partition = Arc::new(Self {
            topic,
            index,
            log,
            watchers: Watchers::default(),
            fetched_bytes: AtomicU64::new(0),
            settings: RwLock::new(settings),
            role: Mutex::default(),
            published: Published {
                leader_epoch: AtomicI32::new(-1),
                is_leader: AtomicBool::new(false),
                epoch_start: AtomicI64::new(0),
                wants_flush: AtomicBool::new(false),
            },
            vain_subscriptions: AtomicU32::new(0),
            feeds: RwLock::default(),
            on_marks_list: AtomicBool::new(false),
            on_timeout_list: AtomicBool::new(false),
        });
        let weak: Weak<Self> = Arc::downgrade(&partition);
        partition.log.set_owner(weak);
        partition
    }

    /// Which partition this is.
    pub(crate) fn key(&self) -> PartitionKey {
        self.log.key()
    }

    /// The topic's settings in force.
    pub(crate) fn settings(&self) -> Arc<TopicSettings> {
        self.settings.shared().clone()
    }

    /// New settings of the topic.
    pub(super) fn set_settings(&self, settings: Arc<TopicSettings>) {
        if let ReplicaRole::Leader(leader) = &mut self.role.hold().role {
            // The next tick moves the high watermark if this allows it to.
            leader.set_min_insync_replicas(settings.min_insync_replicas);
        }
        self.log.set_options(settings.log_options.clone());
        *self.settings.exclusive() = settings;
    }

    /// Changes the role, publishes the result, and wakes readers at the tail if the high watermark moved up.
    /// The second value says whether it did.
    pub(super) fn change<T>(
        &self,
        wakers: &mut Wakers,
        change: impl FnOnce(&mut RoleState, &mut Wakers) -> T,
    ) -> (T, bool) {
        let mut state = self.role.hold();
        let before = self.high_watermark();
        let outcome = change(&mut state, wakers);
        self.publish(&state.role);
        let advanced = self.high_watermark() > before;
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
                (leader.epoch(), leader.high_watermark(), leader.epoch_start(), leader.wants_flush())
            }
            ReplicaRole::Follower(follower) => {
                // Compaction leaves gaps, also at the end: a log may lack the last offsets that its follower
                // was told of.
                let high_watermark = follower.high_watermark().min(self.log.log_end_offset());
                (follower.epoch(), high_watermark, 0, false)
            }
        };
        if published.leader_epoch.load(Ordering::Relaxed) != epoch {
            // Leadership is taken away before the epoch changes, and given after: see `led_epoch`.
            published.is_leader.store(false, Ordering::Release);
            published.leader_epoch.store(epoch, Ordering::Release);
        }
        published.epoch_start.store(epoch_start, Ordering::Release);
        published.wants_flush.store(wants_flush, Ordering::Release);
        self.log.set_high_watermark(high_watermark);
        published.is_leader.store(matches!(role, ReplicaRole::Leader(_)), Ordering::Release);
    }

    /// Consumers read below it.
    pub(crate) fn high_watermark(&self) -> i64 {
        self.log.high_watermark()
    }

    /// No transaction is open below it. Without transactions that is the high watermark.
    pub(crate) fn last_stable_offset(&self) -> i64 {
        self.log.last_stable_offset()
    }

    /// The high watermark as the answer to "latest". A new leader does not know it until its followers have
    /// reported: what it knows may lie before what its predecessor told clients (KIP-207).
    pub(crate) fn latest(&self) -> Result<i64, ErrorCode> {
        let high_watermark = self.high_watermark();
        if high_watermark < self.epoch_start() {
            return Err(ErrorCode::OffsetNotAvailable);
        }
        Ok(high_watermark)
    }

    /// Where the log ended when this node became leader.
    pub(crate) fn epoch_start(&self) -> i64 {
        self.published.epoch_start.load(Ordering::Acquire)
    }

    /// The partition's leader epoch, as far as this node knows.
    pub(crate) fn leader_epoch(&self) -> i32 {
        self.published.leader_epoch.load(Ordering::Acquire)
    }

    /// True if this node leads the partition.
    pub(crate) fn is_leader(&self) -> bool {
        self.published.is_leader.load(Ordering::Acquire)
    }

    /// The epoch in which this node leads the partition, if it does.
    pub(crate) fn led_epoch(&self) -> Option<i32> {
        // Leadership is taken away before the epoch changes, and given after: a stale yes comes with the
        // epoch that it was for.
        let epoch = self.leader_epoch();
        self.is_leader().then_some(epoch)
    }

    /// What the leader epoch in a client's request means for it (KIP-320); -1 is "don't check".
    pub(crate) fn check_leader_epoch(&self, clients: i32) -> ErrorCode {
        let current = self.leader_epoch();
        match clients {
            -1 => ErrorCode::None,
            older if older < current => ErrorCode::FencedLeaderEpoch,
            newer if newer > current => ErrorCode::UnknownLeaderEpoch,
            _ => ErrorCode::None,
        }
    }

    /// True while records wait for a flush that would let consumers read them.
    pub(crate) fn has_unflushed(&self) -> bool {
        self.log.log_end_offset() > self.high_watermark()
    }

    /// Whether followers are to flush what they are sent now.
    pub(super) fn wants_flush(&self) -> bool {
        self.published.wants_flush.load(Ordering::Acquire) || !self.watchers.is_empty()
    }

    /// Notes that somebody may be waiting; true if that is news.
    pub(super) fn mark_waiting(&self) -> bool {
        !self.on_timeout_list.load(Ordering::Relaxed) && !self.on_timeout_list.swap(true, Ordering::AcqRel)
    }

    /// Takes [`Partition::mark_waiting`] back, before its waiters are looked at.
    pub(super) fn unmark_waiting(&self) {
        self.on_timeout_list.store(false, Ordering::Release);
    }

    /// The connections to followers.
    pub(super) fn feeds(&self) -> Arc<[FeedOf]> {
        self.feeds.shared().clone()
    }

    /// Somebody waits for what was sent to followers already: they are to flush it.
    pub(crate) fn ask_followers_to_flush(&self) {
        for FeedOf { feed, .. } in self.feeds().iter() {
            feed.ask_for_flush(self.key());
        }
    }

    /// Keeps the connections for which `is_awaited` has an answer.
    pub(super) fn keep_feeds(&self, is_awaited: impl Fn(&FeedOf) -> Option<bool>) {
        let mut feeds = self.feeds.exclusive();
        if feeds.is_empty() {
            return;
        }
        *feeds = feeds
            .iter()
            .filter_map(|feed| Some(FeedOf { feed: feed.feed.clone(), is_awaited: is_awaited(feed)? }))
            .collect();
    }

    /// Sends what is written over `feed`, too.
    pub(super) fn add_feed(&self, feed: FeedOf) {
        let mut feeds = self.feeds.exclusive();
        let others = feeds.iter().filter(|other| other.feed.follower != feed.feed.follower).cloned();
        *feeds = others.chain([feed.clone()]).collect();
    }

    /// Sends nothing more over `feed`.
    pub(super) fn remove_feed(&self, feed: &Arc<Feed>) {
        self.keep_feeds(|other| (!Arc::ptr_eq(&other.feed, feed)).then_some(other.is_awaited));
    }
}
