//! Removes the logs that the metadata does not assign to this node. A log is erased if the metadata
//! [proves its deletion](crate::recovery::assignments), and quarantined otherwise.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_base::LogLimiter;
use chronik_base::sync::Mutex;
use chronik_context::ImageOrigin;
use chronik_log::{
    Absence, KnownTopic, LogDir, LogError, PartitionKey, PartitionLog, QuarantineReason, StorageFault,
    StorageState,
};
use chronik_meta::{Image, Topic};
use tokio::sync::Notify;

use super::absent::AbsentReplicas;
use crate::context::{ReplicaContext, state_of};
use crate::recovery::assignments::{Assignments, describe, follows, is_assigned, position_of};
use crate::recovery::lost::{LostRecords, is_across_histories};

const ASSIGNMENTS: &str = "assignments.txt";
/// Enough for a million replicas.
const ASSIGNMENTS_BYTES: u64 = 64 << 20;
/// The minimum time between two passes, each of which visits all partitions.
const PAUSE: Duration = Duration::from_secs(1);
/// How often failures are retried, and entries are listed again to notice that they were discarded.
const RECHECK: Duration = Duration::from_secs(4);

/// The entries of one log directory with one reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuarantinedLogs {
    /// The log directory.
    pub dir: PathBuf,
    /// Why they are quarantined.
    pub reason: QuarantineReason,
    /// Their number.
    pub entries: u64,
    /// Their size in bytes.
    pub bytes: u64,
    /// The names of their topics, or the ids.
    pub topics: BTreeSet<String>,
    /// Why these logs are not in the quarantine yet. They are out of service all the same.
    pub pending: Option<String>,
}

/// A change of the metadata that has removed replicas.
#[derive(Clone, Copy)]
pub(crate) struct Removal<'a> {
    before: &'a Image,
    after: &'a Image,
    /// Whether `after` follows from `before`, so that commands have removed every replica that only `before` has.
    is_continuous: bool,
}

impl<'a> Removal<'a> {
    pub(crate) fn new(before: &'a Image, after: &'a Image, origin: ImageOrigin) -> Self {
        let is_continuous =
            origin == ImageOrigin::Commands || before.position().is_some_and(|at| after.follows_from(at));
        Self { before, after, is_continuous }
    }

    /// For logs that the previous image did not assign either.
    pub(crate) fn of_strays(image: &'a Image) -> Self {
        Self { before: image, after: image, is_continuous: false }
    }
}

/// A log that waits to be quarantined.
#[derive(Clone)]
struct PendingLog {
    topic: Option<KnownTopic>,
    error: Option<String>,
}

#[derive(Default)]
struct QuarantineState {
    pending: BTreeMap<PartitionKey, PendingLog>,
    /// The logs that cannot be truncated, because their records cannot be saved: each one's topic, and the error.
    unsaved: BTreeMap<PartitionKey, (String, String)>,
    /// The entries that do not expire, as last listed.
    listed: Vec<QuarantinedLogs>,
}

/// The record of the assignments, and the logs that are out of service.
pub(crate) struct Quarantine {
    context: Arc<ReplicaContext>,
    lost: Arc<LostRecords>,
    absent: Arc<AbsentReplicas>,
    assignments: Mutex<Assignments>,
    /// Whether the metadata may have replicas that `assignments` lacks, or the reverse.
    is_outdated: AtomicBool,
    /// Whether the file differs from `assignments`.
    is_unsaved: AtomicBool,
    /// Whether there may be entries that are not listed.
    has_unlisted: AtomicBool,
    state: Mutex<QuarantineState>,
    /// Held during a pass, because no checkpoint may follow that of a shutdown.
    is_closed: Mutex<bool>,
    changed: Arc<Notify>,
    log_lines: LogLimiter,
}

impl Quarantine {
    /// Reads the record and the entries. Blocks on disk I/O.
    pub(crate) fn open(
        context: &Arc<ReplicaContext>,
        lost: &Arc<LostRecords>,
        absent: &Arc<AbsentReplicas>,
    ) -> Arc<Self> {
        let path = context.node.data_path.join(ASSIGNMENTS);
        let bytes = chronik_log::disk::read_file(context.node.host.disk(), &path, ASSIGNMENTS_BYTES);
        let this = Arc::new(Self {
            context: context.clone(),
            lost: lost.clone(),
            absent: absent.clone(),
            assignments: Mutex::new(Assignments::parse(&String::from_utf8_lossy(&bytes.unwrap_or_default()))),
            is_outdated: AtomicBool::new(false),
            is_unsaved: AtomicBool::new(false),
            has_unlisted: AtomicBool::new(false),
            state: Mutex::default(),
            is_closed: Mutex::new(false),
            changed: Arc::default(),
            log_lines: LogLimiter::with_burst(20),
        });
        this.list();
        this
    }

    /// Notes that the metadata has assigned or removed a replica, or has begun an epoch.
    pub(crate) fn on_assignments_changed(&self) {
        self.is_outdated.store(true, Ordering::Release);
        self.changed.notify_one();
    }

    /// Quarantines a log's records from `offset` on. After a [transient](LogError::is_transient) error, the log must keep
    /// them. Blocks on disk I/O.
    pub(crate) fn save_from(
        &self,
        log: &PartitionLog,
        offset: i64,
        topic: &Topic,
        reason: QuarantineReason,
    ) -> Result<PathBuf, LogError> {
        let saved = log.quarantine_from(offset, Some(describe(topic)), reason);
        match saved.as_ref().err().filter(|error| error.is_transient()) {
            Some(error) => {
                self.state.lock().unsaved.insert(log.key(), (topic.name.to_string(), error.to_string()))
            }
            None => self.state.lock().unsaved.remove(&log.key()),
        };
        self.has_unlisted.store(true, Ordering::Release);
        self.changed.notify_one();
        saved
    }

    /// Returns whether the partition's log waits to be quarantined. It must be neither opened nor erased.
    pub(crate) fn is_pending(&self, key: &PartitionKey) -> bool {
        self.state.lock().pending.contains_key(key)
    }

    /// Removes the log of a replica that is not open, and that the metadata no longer assigns here. The caller holds the
    /// applied image still. Does not wait for the disk.
    pub(crate) fn remove_log(&self, key: PartitionKey, removal: Removal<'_>) {
        if self.is_pending(&key) {
            return;
        }
        self.on_assignments_changed();
        if self.may_erase(key, removal) {
            return self.absent.forget_log(&key);
        }
        self.absent.remove(&key);
        let shown =
            [removal.before, removal.after].into_iter().find_map(|image| image.topic_by_id(&key.topic_id));
        let mut assignments = self.assignments.lock();
        let topic = shown.map(|topic| describe(topic)).or_else(|| assignments.topic(&key.topic_id));
        // Without epochs, a history that grows past the position would seem to prove the deletion.
        assignments.forget_position(key);
        self.is_unsaved.store(true, Ordering::Release);
        self.state.lock().pending.insert(key, PendingLog { topic, error: None });
    }

    fn may_erase(&self, key: PartitionKey, Removal { before, after, is_continuous }: Removal<'_>) -> bool {
        let (node, dirs) = (self.context.node.id, &self.context.storage.dirs);
        if is_continuous && is_assigned(before, key, node) {
            return true;
        }
        let log = dirs.partition(&key);
        let is_empty = match &log {
            Some(log) => log.offline().is_none() && log.log_start_offset() >= log.log_end_offset(),
            None => dirs.absence(&key) != Some(Absence::Offline),
        };
        let epoch = state_of(after, key).map(|state| state.leader_epoch);
        let has_other_history = self.context.metadata.quorum().is_repairing()
            || self.lost.is_suspect(key)
            || is_assigned(before, key, node) && !follows(after, position_of(before), node)
            || log.zip(epoch).is_some_and(|(log, epoch)| is_across_histories(&log, epoch));
        is_empty || self.assignments.lock().is_deleted(key, node, (before, after), has_other_history)
    }

    /// Returns what is out of service, apart from the entries that expire.
    pub(crate) fn quarantined(&self) -> Vec<QuarantinedLogs> {
        let (image, node) = (self.context.metadata.image(), self.context.node.id);
        let mut state = self.state.lock();
        // The replica may have been elected or removed instead.
        state.unsaved.retain(|key, _| {
            state_of(&image, *key)
                .is_some_and(|state| state.replicas.contains(&node) && !state.isr.contains(&node))
        });
        let unsaved = state.unsaved.values().next().map(|(_, error)| QuarantinedLogs {
            dir: self.context.node.data_path.clone(),
            reason: QuarantineReason::Truncated,
            entries: state.unsaved.len() as u64,
            bytes: 0,
            topics: state.unsaved.values().map(|(topic, _)| topic.clone()).collect(),
            pending: Some(error.clone()),
        });
        let name = |(key, log): (&PartitionKey, &PendingLog)| {
            log.topic.as_ref().map_or_else(|| key.topic_id.to_string(), |topic| topic.name.clone())
        };
        let error = state.pending.values().find_map(|log| log.error.clone());
        let pending = (!state.pending.is_empty()).then(|| QuarantinedLogs {
            dir: self.context.node.data_path.clone(),
            reason: QuarantineReason::Stray,
            entries: state.pending.len() as u64,
            bytes: 0,
            topics: state.pending.iter().map(name).collect(),
            pending: Some(error.unwrap_or_else(|| "in progress".to_owned())),
        });
        state.listed.iter().cloned().chain(pending).chain(unsaved).collect()
    }

    /// Keeps the record up to date, and quarantines the pending logs. Runs until the node stops.
    pub(crate) async fn run(weak: Weak<Self>) {
        while let Some(this) = weak.upgrade().filter(|this| !this.context.node.is_closing()) {
            let changed = this.changed.clone();
            let is_idle = chronik_tasks::spawn_blocking(move || this.pass()).await.unwrap_or(false);
            tokio::time::sleep(PAUSE).await;
            tokio::select! {
                () = changed.notified() => {}
                () = tokio::time::sleep(RECHECK), if !is_idle => {}
            }
        }
    }

    /// Returns whether nothing is left to do or to watch. Blocks on disk I/O.
    fn pass(&self) -> bool {
        let is_closed = self.is_closed.lock();
        if *is_closed {
            return true;
        }
        let is_saved = self.save_assignments();
        let pending = self.state.lock().pending.clone();
        let moved = Vec::from_iter(pending.into_iter().filter(|(key, log)| self.quarantine(*key, log)));
        let has_entries = !moved.is_empty() || !self.state.lock().listed.is_empty();
        if self.has_unlisted.swap(false, Ordering::AcqRel) || has_entries {
            self.list();
        }
        for (key, _) in moved {
            let _applied_image = self.context.metadata.lock_applied_image();
            self.absent.forget_log(&key);
            let mut state = self.state.lock();
            state.pending.remove(&key);
            if state.pending.is_empty() {
                drop(state);
                self.assignments.lock().forget_names();
                self.is_unsaved.store(true, Ordering::Release);
            }
        }
        let state = self.state.lock();
        is_saved
            && state.pending.is_empty()
            && state.listed.is_empty()
            && !self.has_unlisted.load(Ordering::Acquire)
    }

    /// Returns whether the file is up to date, and will stay so until the metadata changes.
    fn save_assignments(&self) -> bool {
        let node = &self.context.node;
        if self.is_outdated.swap(false, Ordering::AcqRel) {
            let image = self.context.metadata.lock_applied_image().clone();
            let mut assignments = self.assignments.lock();
            let (has_changed, unassigned) =
                (assignments.record(&image, node.id), assignments.unassigned(&image, node.id));
            drop(assignments);
            // The proof is needed again if a crash interrupts the deletion.
            let gone = Vec::from_iter(unassigned.iter().filter(|key| self.context.storage.dirs.is_gone(key)));
            gone.iter().for_each(|key| self.assignments.lock().forget(**key));
            self.is_unsaved.fetch_or(has_changed || !gone.is_empty(), Ordering::AcqRel);
            self.is_outdated.fetch_or(gone.len() < unassigned.len(), Ordering::AcqRel);
        }
        if self.is_unsaved.swap(false, Ordering::AcqRel) && !self.context.settings.fixed.ephemeral {
            let text = self.assignments.lock().format();
            // An fsync would delay those of the log, and a lost line only quarantines a log that could be erased.
            if let Err(error) = node.host.replace(&node.data_path.join(ASSIGNMENTS), text.as_bytes(), false) {
                tracing::debug!(%error, "failed to write the record of assignments");
                self.is_unsaved.store(true, Ordering::Release);
            }
        }
        !self.is_outdated.load(Ordering::Acquire) && !self.is_unsaved.load(Ordering::Acquire)
    }

    /// Returns whether the log may now be deleted.
    fn quarantine(&self, key: PartitionKey, pending: &PendingLog) -> bool {
        if self.context.node.is_closing() {
            return false;
        }
        let dirs = &self.context.storage.dirs;
        let log = dirs.partition(&key);
        let manager = log.as_ref().and_then(|log| dirs.dir_of(log)?.1.manager());
        let saved = match log.as_ref().zip(manager) {
            Some((log, manager)) => manager.quarantine(log, pending.topic.clone()),
            None if dirs.absence(&key) == Some(Absence::Offline) => Err(LogError::from(StorageFault::Absent)),
            None => return true,
        };
        let error = saved.as_ref().err().map(ToString::to_string);
        let is_new = error.is_none() || error != pending.error;
        if let Some(suppressed) = is_new.then(|| self.log_lines.allow(self.context.node.now_ms())).flatten() {
            let (topic, topic_id) = (pending.topic.as_ref().map(|topic| &topic.name), key.topic_id);
            match &saved {
                Ok(path) => {
                    tracing::error!(topic, %topic_id, partition = key.partition, path = %path.display(), suppressed, "quarantined a log that the metadata neither has nor deleted; it may be the only copy (docs/guides/quarantine.md)");
                }
                Err(error) => {
                    tracing::error!(topic, %topic_id, partition = key.partition, %error, suppressed, "failed to quarantine a log; it stays out of service, and the node retries");
                }
            }
        }
        self.state.lock().pending.entry(key).and_modify(|log| log.error = error);
        saved.is_ok()
    }

    /// Lists the entries. A directory that cannot be listed keeps its last result.
    fn list(&self) {
        for dir in self.context.storage.dirs.all().iter().filter(|dir| dir.manager().is_some()) {
            let Some(listed) = summarize(dir, &self.context.metadata.image()) else {
                self.has_unlisted.store(true, Ordering::Release);
                continue;
            };
            let mut state = self.state.lock();
            state.listed.retain(|logs| logs.dir != dir.path());
            state.listed.extend(listed);
        }
    }

    /// Writes the record for the last time. Blocks on disk I/O.
    pub(crate) fn close(&self) {
        let mut is_closed = self.is_closed.lock();
        *is_closed = true;
        self.save_assignments();
    }
}

fn summarize(dir: &LogDir, image: &Image) -> Option<Vec<QuarantinedLogs>> {
    let mut entries = dir.manager().filter(|_| dir.state() != StorageState::Stalled)?.quarantined().ok()?;
    // Recovery does not know the names.
    for entry in entries.iter_mut().filter(|entry| entry.topic.is_none()) {
        entry.topic = image.topic_by_id(&entry.key.topic_id).map(|topic| describe(topic));
    }
    let of_reason = |reason| {
        let entries = Vec::from_iter(entries.iter().filter(|entry| entry.reason == reason));
        (!entries.is_empty()).then(|| QuarantinedLogs {
            dir: dir.path().to_owned(),
            reason,
            entries: entries.len() as u64,
            bytes: entries.iter().map(|entry| entry.bytes).sum(),
            topics: entries.iter().map(|entry| entry.topic_name()).collect(),
            pending: None,
        })
    };
    Some(QuarantineReason::PERMANENT.into_iter().filter_map(of_reason).collect())
}
