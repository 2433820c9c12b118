//! One share-partition on its leader: the state machine behind a lock, and how far its changes are stored.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use chronik_base::sync::Mutex;
use chronik_base::{ErrorCode, Timestamp};
use chronik_config::GroupConfig;
use chronik_context::Node;
use chronik_coordinator::GroupError;
use chronik_coordinator::share_partition::{AcknowledgeType, RangeAcknowledgement, SharePartition};
use chronik_log::PartitionKey;
use chronik_partitions::{Partition, Wakers, Watchers};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::{ShareGroups, ShareSession};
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

/// Acknowledgements that took effect in memory.
pub(crate) struct PendingAcknowledgement(Arc<LedSharePartition>, u64);

impl PendingAcknowledgement {
    /// Waits until they are durable. `since` is when the request started to wait for the coordinator.
    pub(crate) async fn confirmed(self, since: Instant) -> Result<(), GroupError> {
        self.0.stored(self.1, since).await.map_err(|code| match code {
            ErrorCode::FencedStateEpoch => {
                GroupError::new(ErrorCode::InvalidRecordState, "The group's offsets were reset or deleted.")
            }
            ErrorCode::RequestTimedOut => GroupError::new(
                code,
                "The group coordinator did not store the acknowledgements in time: the records may be delivered again.",
            ),
            code => code.into(),
        })
    }
}

impl ShareGroups {
    /// Applies a member's acknowledgements in one partition.
    pub(crate) fn acknowledge(
        self: &Arc<Self>,
        session: &ShareSession,
        key: PartitionKey,
        acknowledgements: &[RangeAcknowledgement],
    ) -> Result<PendingAcknowledgement, GroupError> {
        let topic = self.groups.replicas.topics().by_id(key.topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        let epoch = topic.led(key.partition)?.leader_epoch();
        let not_held = |message| GroupError::new(ErrorCode::InvalidRecordState, message);
        let unknown = || {
            not_held(
                "The member holds no records of this partition: its leader changed, or the locks expired.",
            )
        };
        let led =
            self.loaded(&session.group, key).filter(|led| led.leader_epoch == epoch).ok_or_else(unknown)?;
        let now_ms = self.groups.node.now_ms();
        let changed = led.change(|loaded| {
            self.refresh_config(&led, loaded);
            let renews = acknowledgements.iter().any(|one| one.action == AcknowledgeType::Renew);
            if renews && !loaded.config.share_renew_acknowledge_enable {
                return Err(not_held(
                    "Locks cannot be renewed: the group's share.renew.acknowledge.enable is false.",
                ));
            }
            let delays = acknowledgements.iter().any(|one| matches!(one.action, AcknowledgeType::ReleaseAfter(1..)));
if delays && !loaded.machine.rules.has_pages {
  let message = "Delays need a later data format: upgrade every node, and run `chronik cluster upgrade finalize`.";
  return Err(GroupError::new(ErrorCode::InvalidRequest, message));
}
loaded.machine.acknowledge(&session.member, acknowledgements, now_ms)
        });
        let (result, revision) = changed.ok_or_else(unknown)?;
        result?;
        self.end_pause(session, false);
        let [accepted, released, rejected, renewed] = &self.counters.acknowledged;
        for one in acknowledgements {
            let count = match one.action {
                AcknowledgeType::Gap | AcknowledgeType::Undelivered => continue,
                AcknowledgeType::Accept => accepted,
                AcknowledgeType::Release | AcknowledgeType::ReleaseAfter(_) => released,
                AcknowledgeType::Reject => rejected,
                AcknowledgeType::Renew => renewed,
            };
            count.inc_by(one.last.abs_diff(one.first) + 1);
        }
        Ok(PendingAcknowledgement(led, revision))
    }
}
