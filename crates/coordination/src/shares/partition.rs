//! One share-partition on its leader: the state machine behind a lock, and how far its changes are stored.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use chronik_base::sync::Mutex;
use chronik_base::{ErrorCode, Timestamp};
use chronik_config::GroupConfig;
use chronik_context::Node;
use chronik_coordinator::share_partition::SharePartition;
use chronik_partitions::{Partition, Wakers, Watchers};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::groups::GroupsView;

/// How long a response waits for the group coordinator to store the state.
const STORE_TIMEOUT: Duration = Duration::from_secs(5);

/// A share-partition that this node leads.
pub(crate) struct LedSharePartition {
    node: Arc<Node>,
    pub(super) group: Arc<str>,
    pub(super) partition: Arc<Partition>,
    pub(super) leader_epoch: i32,
    /// `None` until it is loaded, and after it is closed.
    pub(super) loaded: Mutex<Option<LoadedShareState>>,
    /// The fetches that wait for records to become available.
    pub(super) watchers: Watchers,
    /// Whether any of them also waits for the next write to complete.
    pub(super) has_checks: AtomicBool,
    /// Wakes the driver.
    pub(super) changed: Notify,
    pub(super) progress: watch::Sender<StoreProgress>,
    /// The start offset of the last report, and the timestamp of its record.
    pub(super) oldest: Mutex<Option<(i64, Timestamp)>>,
}

pub(super) struct LoadedShareState {
    pub(super) machine: SharePartition,
    pub(super) config: GroupConfig,
    /// The view that `config` is from.
    pub(super) view: Arc<GroupsView>,
    /// When a fetch or a report last looked at the partition, on the monotonic clock.
    pub(super) used_ms: u64,
    /// Why the pending dead letters are not written.
    pub(super) dead_letter_error: Option<String>,
    /// The offset that is being loaded from the object store, and since when on the monotonic clock.
    pub(super) remote_read: Option<(i64, u64)>,
    /// Why suspended records cannot be read, once a test has failed.
    pub(super) read_error: Option<String>,
}

impl LoadedShareState {
    pub(super) fn is_read_committed(&self) -> bool {
        self.config.share_isolation_level == "read_committed"
    }

    /// Returns the offset below which the group may read.
    pub(super) fn readable_end(&self, partition: &Partition) -> i64 {
        if self.is_read_committed() { partition.last_stable_offset() } else { partition.high_watermark() }
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct StoreProgress {
    /// The last revision that the group coordinator has stored.
    pub(super) stored: u64,
    /// Why no later one will be.
    pub(super) closed: Option<ErrorCode>,
}

impl LedSharePartition {
    pub(super) fn new(
        node: Arc<Node>,
        group: Arc<str>,
        partition: Arc<Partition>,
        leader_epoch: i32,
    ) -> Arc<Self> {
        Arc::new(Self {
            node,
            oldest: Mutex::default(),
            group,
            partition,
            leader_epoch,
            loaded: Mutex::default(),
            watchers: Watchers::default(),
            has_checks: AtomicBool::new(false),
            changed: Notify::new(),
            progress: watch::Sender::default(),
        })
    }

    pub(super) fn closed(&self) -> Option<ErrorCode> {
        self.progress.borrow().closed
    }

    /// Returns whether a revision is stored. If not, the waiting fetches are woken after the next write.
    pub(super) fn has_stored(&self, revision: u64) -> bool {
        let has_stored = || self.progress.borrow().stored >= revision;
        has_stored() || {
            self.has_checks.store(true, Ordering::SeqCst);
            has_stored()
        }
    }

    /// Runs `change` if the partition is loaded, and returns its result and the revision after it. Wakes the driver if
    /// the state changed, and the waiting fetches if that made records available, or due sooner.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut LoadedShareState) -> T) -> Option<(T, u64)> {
        let mut guard = self.loaded.lock();
        let loaded = guard.as_mut()?;
        loaded.machine.wall_ms = self.node.wall_ms();
        let observe = |machine: &SharePartition| {
            (
                machine.revision(),
                machine.first_acquirable().unwrap_or(i64::MAX),
                machine.next_due_ms().unwrap_or(i64::MAX),
            )
        };
        let (revision, first, due_ms) = observe(&loaded.machine);
        let result = change(loaded);
        let (new_revision, new_first, new_due_ms) = observe(&loaded.machine);
        drop(guard);
        if new_revision != revision {
            self.changed.notify_one();
        }
        if new_first < first || new_due_ms < due_ms {
            self.wake_fetches();
        }
        Some((result, new_revision))
    }

    /// See [`SharePartition::held_by`].
    pub(super) fn held_by(&self, member: &str) -> (i64, bool) {
        self.loaded.lock().as_ref().map(|loaded| loaded.machine.held_by(member)).unwrap_or_default()
    }

    pub(super) fn wake_fetches(&self) {
        let mut wakers = Wakers::default();
        self.watchers.fire(&mut wakers);
        wakers.wake_all();
    }

    /// Waits until a revision is stored. The error is why the partition was closed, or `REQUEST_TIMED_OUT`.
    pub(super) async fn stored(&self, revision: u64, since: Instant) -> Result<(), ErrorCode> {
        let mut progress = self.progress.subscribe();
        let done = progress.wait_for(|progress| progress.stored >= revision || progress.closed.is_some());
        match tokio::time::timeout_at(since + STORE_TIMEOUT, done).await {
            Ok(Ok(progress)) if progress.stored >= revision => Ok(()),
            Ok(Ok(progress)) => Err(progress.closed.unwrap_or(ErrorCode::NotLeaderOrFollower)),
            _ => Err(ErrorCode::RequestTimedOut),
        }
    }
}
