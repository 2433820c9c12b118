//! State shared by the indexing thread and queries.

use std::collections::HashMap;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use chronik_base::TopicId;
use chronik_base::sync::{Condvar, Mutex, MutexGuard, RwLock};

use crate::host::TopicInfo;
use crate::topic_index::IndexSnapshot;

/// The index status of a searchable topic.
#[derive(Clone)]
pub(crate) struct TopicIndexStatus {
    pub(crate) name: String,
    /// `None` until the index is opened and verified.
    pub(crate) snapshot: Option<IndexSnapshot>,
    /// The size of the index files, in bytes.
    pub(crate) bytes: u64,
    /// Why indexing is stalled.
    pub(crate) problem: Option<String>,
}

/// Shared by the indexing thread and queries. No lock is held across I/O.
#[derive(Default)]
pub(crate) struct SharedIndexState {
    topics: RwLock<HashMap<TopicId, TopicIndexStatus>>,
    stopping: Mutex<bool>,
    woken: Condvar,
    pub(crate) counters: IndexerCounters,
}

impl SharedIndexState {
    /// Returns the status of a topic.
    pub(crate) fn topic(&self, id: &TopicId) -> Option<TopicIndexStatus> {
        self.read().get(id).cloned()
    }

    /// Returns the status of every searchable topic on this node.
    pub(crate) fn topics(&self) -> Vec<(TopicId, TopicIndexStatus)> {
        self.read().iter().map(|(id, known)| (*id, known.clone())).collect()
    }

    pub(crate) fn publish(&self, info: &TopicInfo, snapshot: IndexSnapshot, bytes: u64) {
        let known =
            TopicIndexStatus { name: info.name.clone(), snapshot: Some(snapshot), bytes, problem: None };
        self.write().insert(info.id, known);
    }

    /// Registers a topic whose index is being opened.
    pub(crate) fn set_building(&self, info: &TopicInfo) {
        let known = TopicIndexStatus { name: info.name.clone(), snapshot: None, bytes: 0, problem: None };
        self.write().entry(info.id).or_insert(known);
    }

    pub(crate) fn set_problem(&self, id: &TopicId, problem: String) {
        if let Some(known) = self.write().get_mut(id) {
            known.problem = Some(problem);
        }
    }

    pub(crate) fn forget(&self, id: &TopicId) {
        self.write().remove(id);
    }

    pub(crate) fn is_stopping(&self) -> bool {
        *self.stopping()
    }

    /// Signals the indexing thread to stop.
    pub(crate) fn stop(&self) {
        *self.stopping() = true;
        self.woken.notify_all();
    }

    /// Sleeps for `time`, or until the node shuts down.
    pub(crate) fn wait(&self, time: Duration) {
        let stopping = self.stopping();
        if !*stopping {
            drop(self.woken.wait_for(stopping, time));
        }
    }

    fn stopping(&self) -> MutexGuard<'_, bool> {
        self.stopping.lock()
    }

    fn read(&self) -> chronik_base::sync::RwLockReadGuard<'_, HashMap<TopicId, TopicIndexStatus>> {
        self.topics.read()
    }

    fn write(&self) -> chronik_base::sync::RwLockWriteGuard<'_, HashMap<TopicId, TopicIndexStatus>> {
        self.topics.write()
    }
}

/// The indexing thread's counters since startup.
#[derive(Debug, Default)]
pub(crate) struct IndexerCounters {
    pub(crate) indexed: AtomicU64,
    pub(crate) read_bytes: AtomicU64,
    pub(crate) skipped: AtomicU64,
    pub(crate) commits: AtomicU64,
    pub(crate) commit_nanos: AtomicU64,
    pub(crate) rebuilt: AtomicU64,
    pub(crate) queries: AtomicU64,
    pub(crate) timed_out: AtomicU64,
}
