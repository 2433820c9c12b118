//! Moves replicas between log directories while they serve (KIP-113), one at a time.
//!
//! [`LogMove`] copies the log. For the switch, the partition's appends wait while the rest is copied and committed, which
//! takes a few fsyncs. The partition keeps its role, epoch and waiters, so clients and followers notice nothing else.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_base::sync::Mutex;
use chronik_base::{Capacity, ErrorCode};
use chronik_log::{DirChoice, LogMove, MoveError, PartitionKey, StorageState};
use tokio::sync::Notify;

use super::log_events::LogEvents;
use crate::context::ReplicaContext;
use crate::delayed::wakers::Wakers;
use crate::options::move_rate;
use crate::partition::link::begin_leading;
use crate::partition::role::{LogSwitch, ReplicaRole};
use crate::partition::state::Partition;
use crate::subscriptions::Subscriptions;
use crate::throttle::ReplicationThrottle;

/// The bytes that are copied per fsync.
const STEP_BYTES: Capacity = Capacity::new(4 << 20, 1_000);
/// The delay before another attempt, and before the source is deleted, so that reads that began there can finish.
const SETTLE: Duration = Duration::from_millis(200);
/// The maximum number of moves of one replica in a process. Each makes access to its log slightly slower.
const MOVES_MAX: usize = 100;

/// The state of the node's moves, apart from their targets.
pub struct Moves {
    context: Arc<ReplicaContext>,
    subscriptions: Arc<Subscriptions>,
    events: Arc<LogEvents>,
    /// The directories that were requested for replicas that this node does not have yet.
    pub(crate) preferred: Mutex<HashMap<PartitionKey, usize>>,
    /// `replica.alter.log.dirs.io.max.bytes.per.second`.
    pub(crate) throttle: ReplicationThrottle,
    requested: Arc<Notify>,
}

impl Moves {
    pub(crate) fn new(
        context: &Arc<ReplicaContext>,
        subscriptions: &Arc<Subscriptions>,
        events: &Arc<LogEvents>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            subscriptions: subscriptions.clone(),
            events: events.clone(),
            preferred: Mutex::default(),
            throttle: ReplicationThrottle::new(move_rate(&context.settings.fixed)),
            requested: Arc::default(),
        })
    }

    /// Returns the index of the target directory of each unfinished move.
    pub fn targets(&self) -> BTreeMap<PartitionKey, usize> {
        self.context.storage.dirs.moves()
    }

    /// Performs the requested moves. Runs until the node stops.
    pub(crate) async fn run(weak: Weak<Self>) {
        while let Some(this) = weak.upgrade().filter(|this| !this.context.node.is_closing()) {
            let moves = this.context.storage.dirs.moves();
            // After a restart, a move may be listed before the metadata assigns its replica.
            let next = moves.iter().find_map(|(key, target)| Some((this.context.hosted(*key)?, *target)));
            if let Some((partition, target)) = next {
                let _ = chronik_tasks::spawn_blocking(move || this.perform_move(&partition, target)).await;
                continue;
            }
            let requested = this.requested.clone();
            drop(this);
            let recheck = if moves.is_empty() { Duration::from_secs(3_600) } else { SETTLE };
            let _ = tokio::time::timeout(recheck, requested.notified()).await;
        }
    }

    /// Returns the used and the total bytes of each disk that may get a new replica. Blocks on disk I/O.
    pub fn target_disks(&self) -> Vec<(u64, u64)> {
        let cordoned = self.context.cordoned_dirs(&self.context.metadata.image());
        let dirs = self.context.storage.dirs.candidates(DirChoice { preferred: None, cordoned: &cordoned });
        let spaces = dirs.into_iter().filter_map(|(dir, _)| dir.space());
        spaces.map(|(_, total, free)| (total.saturating_sub(free), total)).collect()
    }

    /// Requests that partitions be in the directories with these indexes, and returns a result for each. A replica
    /// that this node gets later is created there. Blocks on disk I/O.
    pub fn request_moves(&self, requests: &[(PartitionKey, usize)]) -> Vec<ErrorCode> {
        let image = self.context.metadata.lock_applied_image();
        let cordoned = self.context.cordoned_dirs(&image);
        let check = |&(key, target): &(PartitionKey, usize)| {
            let Some(partition) = self.context.hosted(key) else {
                if self.context.storage.dirs.absence(&key).is_some() {
                    return ErrorCode::KafkaStorageError;
                }
                // This bounds the preferences.
                if image
                    .topic_by_id(&key.topic_id)
                    .is_some_and(|topic| topic.partitions.get(key.partition).is_some())
                {
                    self.preferred.lock().insert(key, target);
                }
                return ErrorCode::ReplicaNotAvailable;
            };
            match (
                self.context.storage.dirs.dir_of(&partition.log),
                self.context.storage.dirs.all().get(target),
            ) {
                (Some((current, _)), _) if current == target => ErrorCode::None,
                _ if cordoned.contains(&target) => ErrorCode::InvalidReplicaAssignment,
                _ if partition.log.replacements() >= MOVES_MAX => ErrorCode::PolicyViolation,
                (Some((_, from)), Some(to))
                    if to.is_writable()
                        && to.has_room_for(&partition.log)
                        && !matches!(from.state(), StorageState::Poisoned(_))
                        && !partition.log.is_damaged() =>
                {
                    ErrorCode::None
                }
                _ => ErrorCode::KafkaStorageError,
            }
        };
        let mut results: Vec<ErrorCode> = requests.iter().map(check).collect();
        let valid =
            requests.iter().zip(&results).filter(|(_, error)| error.is_ok()).map(|(request, _)| *request);
        if self.context.storage.dirs.all().len() > 1
            && let Err(error) = self.context.storage.dirs.request_moves(&valid.collect::<Vec<_>>())
        {
            tracing::error!(%error, "failed to persist moves between log directories");
            results
                .iter_mut()
                .filter(|error| error.is_ok())
                .for_each(|error| *error = ErrorCode::KafkaStorageError);
        }
        self.requested.notify_one();
        results
    }

    /// Moves one replica, or gives up if a disk fails. Blocks until then.
    fn perform_move(self: &Arc<Self>, partition: &Arc<Partition>, target: usize) {
        let (topic, key) = (&partition.topic, partition.key());
        let to = self.context.storage.dirs.all().get(target).map(|dir| dir.path().display().to_string());
        partition.moved_to.store(i64::MIN, Ordering::Release);
        let moved = self
            .context
            .storage
            .dirs
            .begin_move(key)
            .and_then(|copy| self.copy_and_switch(partition, &copy).map(|()| copy));
        partition.moved_to.store(i64::MAX, Ordering::Release);
        if moved.is_err() {
            chronik_base::thread::sleep(SETTLE);
        }
        match moved {
            Ok(copy) => {
                tracing::info!(%topic, partition = key.partition, to, "moved the replica to another log directory");
                let this = Arc::downgrade(self);
                let finish = move || this.upgrade().map(|this| this.context.storage.dirs.finish_move(&copy));
                self.context.run_after(SETTLE, || drop(chronik_tasks::spawn_blocking(finish)));
            }
            Err(MoveError::Failed(error)) if !self.context.node.is_closing() => {
                tracing::error!(%topic, partition = key.partition, to, error, "failed to move the replica to another log directory; it stays in place");
                let _applied_image = self.context.metadata.lock_applied_image();
                self.context.storage.dirs.cancel_move(key, target);
            }
            Err(_) => {}
        }
    }

    fn copy_and_switch(&self, partition: &Arc<Partition>, copy: &LogMove) -> Result<(), MoveError> {
        let mut is_checkpointed = false;
        while !self.context.node.is_closing() {
            if let Some(wait) = self.throttle.wait(self.context.node.now_ms()) {
                chronik_base::thread::sleep(wait.min(SETTLE));
                // Notices a cancellation.
                copy.copy(0)?;
                continue;
            }
            let rate = self.context.settings.now().config.replica_alter_log_dirs_io_max_bytes_per_second;
            let step = usize::try_from(rate).unwrap_or(usize::MAX).clamp(1, STEP_BYTES.get());
            let copied = copy.copy(step)?;
            self.throttle.spend(copied);
            partition.moved_to.store(copy.future().log_end_offset(), Ordering::Release);
            if copied >= step && !copy.has_caught_up() {
                continue;
            }
            if !std::mem::replace(&mut is_checkpointed, true) {
                copy.checkpoint()?;
                continue;
            }
            partition.role.lock().switch = LogSwitch::Copying;
            let mut wakers = Wakers::default();
            let switched = self.switch(partition, copy, &mut wakers);
            partition.role.lock().switch = LogSwitch::None;
            partition.switched.notify_all();
            wakers.wake_all();
            if switched? {
                return Ok(());
            }
            chronik_base::thread::sleep(SETTLE);
        }
        Err(MoveError::Outdated)
    }

    /// Completes the copy of a paused partition, and replaces its log. Returns false if the attempt must be repeated.
    fn switch(
        &self,
        partition: &Arc<Partition>,
        copy: &LogMove,
        wakers: &mut Wakers,
    ) -> Result<bool, MoveError> {
        copy.drain();
        copy.copy(4 * STEP_BYTES.get())?;
        // Excludes role changes, config changes and the deletion of the replica.
        let _applied_image = self.context.metadata.lock_applied_image();
        if !Arc::ptr_eq(&partition.log, copy.source()) {
            return Err(MoveError::Outdated);
        }
        {
            let mut state = partition.role.lock();
            // A full disk has rolled appends back, and their failure must not reach appends to the copy.
            let awaits_failure = matches!(&state.role, ReplicaRole::Leader(leader)
                if leader.appended_end() > partition.log.log_end_offset());
            if state.switch != LogSwitch::Copying || state.is_truncating || awaits_failure {
                return Ok(false);
            }
            state.switch = LogSwitch::Committing;
        }
        if !self.context.storage.dirs.commit_move(copy)? {
            return Ok(false);
        }
        let (mut state, end) = (partition.role.lock(), copy.future().log_end_offset());
        let link = state.link_stage();
        match &mut state.role {
            ReplicaRole::Leader(leader) => begin_leading(copy.future(), leader.epoch(), link),
            // A full disk may have rolled records back, and that report no longer arrives.
            ReplicaRole::Follower(follower) if follower.log_end() != end => {
                follower.on_disconnected();
                self.subscriptions.enqueue(partition.key());
            }
            ReplicaRole::Follower(_) | ReplicaRole::None => {}
        }
        copy.hand_over();
        let owner: Weak<Partition> = Arc::downgrade(partition);
        copy.future().set_owner(owner);
        partition.log.replace(copy.future().clone());
        drop(state);
        // The source's last reports may still be under way, and are ignored from now on.
        partition.on_written(end, wakers);
        self.events.deliver_flushed(&[(copy.future().clone(), end)], wakers);
        Ok(true)
    }
}
