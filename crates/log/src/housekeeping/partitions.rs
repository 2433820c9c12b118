//! The registry of a node's logs, and of those that the next checkpoint must cover.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use chronik_base::sync::{Mutex, RwLock, RwLockWriteGuard};

use crate::error::LogError;
use crate::ids::PartitionKey;
use crate::options::PartitionOptions;
use crate::partition::{LogShared, PartitionLog};

/// All logs of a node, with the changed and deleted ones.
#[derive(Default)]
pub(crate) struct PartitionLogs {
    logs: RwLock<HashMap<PartitionKey, Arc<PartitionLog>>>,
    /// Logs that changed since their last checkpoint.
    changed: Mutex<Vec<Arc<PartitionLog>>>,
    /// Partitions deleted since the last checkpoint, or whose directories still exist.
    deleted: Mutex<BTreeSet<PartitionKey>>,
    /// Partitions with a directory but no log, because a power loss removed their creation from the journal.
    orphans: Mutex<BTreeSet<PartitionKey>>,
}

impl PartitionLogs {
    pub(crate) fn get(&self, key: &PartitionKey) -> Option<Arc<PartitionLog>> {
        self.logs.read().get(key).cloned()
    }

    /// Returns all logs, ordered by key.
    pub(crate) fn all(&self) -> Vec<Arc<PartitionLog>> {
        let logs = self.logs.read();
        let mut all: Vec<_> = logs.values().cloned().collect();
        all.sort_by_cached_key(|p| p.key());
        all
    }

    /// Returns the logs that match `is_selected`, oldest first.
    pub(super) fn those(&self, is_selected: impl Fn(&PartitionLog) -> bool) -> Vec<Arc<PartitionLog>> {
        let selected = self.logs.read().values().filter(|log| is_selected(log)).cloned().collect();
        each_once(selected)
    }

    /// Returns the number of logs.
    pub(crate) fn count(&self) -> usize {
        self.logs.read().len()
    }

    fn write(&self) -> RwLockWriteGuard<'_, HashMap<PartitionKey, Arc<PartitionLog>>> {
        self.logs.write()
    }

    /// Installs the logs that recovery found. `on_disk` lists the partitions that have a directory.
    pub(crate) fn found(&self, logs: HashMap<PartitionKey, Arc<PartitionLog>>, on_disk: Vec<PartitionKey>) {
        self.orphans.lock().extend(on_disk.into_iter().filter(|key| !logs.contains_key(key)));
        *self.write() = logs;
    }

    /// Marks the selected orphans as deleted. Returns whether there were any.
    pub(crate) fn delete_orphans(&self, is_selected: &dyn Fn(&PartitionKey) -> bool) -> bool {
        let _excludes_creations = self.logs.read();
        let selected = Vec::from_iter(self.orphans.lock().extract_if(.., is_selected));
        self.deleted.lock().extend(&selected);
        !selected.is_empty()
    }

    /// Returns the log of a partition, creating it if necessary. The options replace those of an existing log.
    pub(super) fn create(
        &self,
        shared: &Arc<LogShared>,
        key: PartitionKey,
        options: Arc<PartitionOptions>,
    ) -> Result<Arc<PartitionLog>, LogError> {
        let mut logs = self.write();
        if let Some(log) = logs.get(&key) {
            log.set_options(options);
            return Ok(log.clone());
        }
        let log = PartitionLog::create(shared, key, options)?;
        self.orphans.lock().remove(&key);
        logs.insert(key, log.clone());
        Ok(log)
    }

    /// Removes a deleted partition. Returns false if it does not exist.
    pub(super) fn remove(&self, key: &PartitionKey) -> bool {
        let mut logs = self.write();
        if logs.remove(key).is_none() {
            return false;
        }
        // Under the same lock, so that a concurrent creation sees either the log or the deletion.
        self.note_deleted(*key);
        true
    }

    /// Marks a partition as changed since its last checkpoint.
    pub(crate) fn note_changed(&self, log: &Arc<PartitionLog>) {
        self.changed.lock().push(log.clone());
    }

    /// Removes deleted logs from the list of changed ones.
    pub(super) fn forget_changes(&self, deleted: &[Arc<PartitionLog>]) {
        let serials = BTreeSet::from_iter(deleted.iter().map(|log| log.serial()));
        self.changed.lock().retain(|log| !serials.contains(&log.serial()));
    }

    pub(super) fn changed_count(&self) -> u64 {
        self.changed.lock().len() as u64
    }

    pub(crate) fn changed(&self) -> Vec<Arc<PartitionLog>> {
        self.changed.lock().clone()
    }

    /// Drains the list of changed logs, without duplicates.
    pub(super) fn take_changed(&self) -> Vec<Arc<PartitionLog>> {
        each_once(std::mem::take(&mut *self.changed.lock()))
    }

    /// Marks a partition as deleted. Its files may still exist.
    pub(crate) fn note_deleted(&self, key: PartitionKey) {
        self.deleted.lock().insert(key);
    }

    pub(crate) fn deleted(&self) -> Vec<PartitionKey> {
        self.deleted.lock().iter().copied().collect()
    }

    pub(crate) fn is_deleted(&self, key: &PartitionKey) -> bool {
        self.deleted.lock().contains(key)
    }

    /// Forgets deleted partitions whose files are gone and whose deletion is checkpointed.
    pub(super) fn forget_deleted(&self, gone: &[PartitionKey]) {
        let mut deleted = self.deleted.lock();
        for key in gone {
            deleted.remove(key);
        }
    }

    /// Returns whether there are changes to checkpoint.
    pub(super) fn has_changes(&self) -> bool {
        !self.changed.lock().is_empty() || !self.deleted.lock().is_empty()
    }
}

/// Removes duplicates. Two records of one log in a checkpoint could be in either order, and recovery uses the last.
pub(super) fn each_once(mut logs: Vec<Arc<PartitionLog>>) -> Vec<Arc<PartitionLog>> {
    logs.sort_unstable_by_key(|log| log.serial());
    logs.dedup_by_key(|log| log.serial());
    logs
}
