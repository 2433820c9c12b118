//! The logs of a node, and which of them the next checkpoint has to take up.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockWriteGuard};

use crate::error::LogError;
use crate::ids::PartitionKey;
use crate::options::PartitionOptions;
use crate::partition::{LogShared, PartitionLog};
use crate::sync::Lock;

/// See the module's description.
#[derive(Default)]
pub(crate) struct PartitionLogs {
    logs: RwLock<HashMap<PartitionKey, Arc<PartitionLog>>>,
    /// Those that changed since their last checkpoint.
    changed: Mutex<Vec<Arc<PartitionLog>>>,
    /// Those deleted since the last checkpoint, and those whose folders are not gone yet.
    deleted: Mutex<Vec<PartitionKey>>,
}

impl PartitionLogs {
    pub(crate) fn get(&self, key: &PartitionKey) -> Option<Arc<PartitionLog>> {
        self.logs.read().unwrap_or_else(PoisonError::into_inner).get(key).cloned()
    }

    /// All of them, by key.
    pub(crate) fn all(&self) -> Vec<Arc<PartitionLog>> {
        let logs = self.logs.read().unwrap_or_else(PoisonError::into_inner);
        let mut all: Vec<_> = logs.values().cloned().collect();
        all.sort_by_key(|p| p.key());
        all
    }

    /// Those that `is_selected` picks, in any order.
    pub(super) fn those(&self, is_selected: impl Fn(&PartitionLog) -> bool) -> Vec<Arc<PartitionLog>> {
        let logs = self.logs.read().unwrap_or_else(PoisonError::into_inner);
        logs.values().filter(|log| is_selected(log)).cloned().collect()
    }

    /// How many there are.
    pub(crate) fn count(&self) -> usize {
        self.logs.read().unwrap_or_else(PoisonError::into_inner).len()
    }

    fn write(&self) -> RwLockWriteGuard<'_, HashMap<PartitionKey, Arc<PartitionLog>>> {
        self.logs.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// These are all that a start found.
    pub(crate) fn found(&self, logs: HashMap<PartitionKey, Arc<PartitionLog>>) {
        *self.write() = logs;
    }

    /// The log of a partition, made if it is not there. Options given for one that is there replace its own.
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
        logs.insert(key, log.clone());
        Ok(log)
    }

    /// Forgets a partition that is deleted. False if it is not there.
    pub(super) fn remove(&self, key: &PartitionKey) -> bool {
        let mut logs = self.write();
        if logs.remove(key).is_none() {
            return false;
        }
        // Under the same lock: whoever makes the partition again sees either the log or this.
        self.note_deleted(*key);
        true
    }

    /// Notes that a partition changed since its last checkpoint.
    pub(crate) fn note_changed(&self, log: &Arc<PartitionLog>) {
        self.changed.hold().push(log.clone());
    }

    pub(crate) fn changed(&self) -> Vec<Arc<PartitionLog>> {
        self.changed.hold().clone()
    }

    /// Takes them off the list. Gives each once.
    pub(super) fn take_changed(&self) -> Vec<Arc<PartitionLog>> {
        each_once(std::mem::take(&mut *self.changed.hold()))
    }

    /// Notes that a partition was deleted, and may have files still.
    pub(crate) fn note_deleted(&self, key: PartitionKey) {
        self.deleted.hold().push(key);
    }

    pub(crate) fn deleted(&self) -> Vec<PartitionKey> {
        self.deleted.hold().clone()
    }

    /// The files of these are gone, and a checkpoint says so.
    pub(super) fn forget_deleted(&self, gone: &[PartitionKey]) {
        self.deleted.hold().retain(|key| !gone.contains(key));
    }

    /// True if a checkpoint would have something to say.
    pub(super) fn has_changes(&self) -> bool {
        !self.changed.hold().is_empty() || !self.deleted.hold().is_empty()
    }
}

/// Each of these logs once: a checkpoint with two records of one log has them in any order, and a start believes
/// the last one.
pub(super) fn each_once(mut logs: Vec<Arc<PartitionLog>>) -> Vec<Arc<PartitionLog>> {
    logs.sort_unstable_by_key(|log| log.serial());
    logs.dedup_by_key(|log| log.serial());
    logs
}
