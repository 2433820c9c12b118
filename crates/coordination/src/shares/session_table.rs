//! The open share sessions, by member.

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Weak};

use chronik_log::PartitionKey;
use chronik_security::access::ConnectionContext;

/// A member of a share group, as one of its requests identifies it.
#[derive(Clone, Debug)]
pub struct ShareSession {
    /// The group id.
    pub group: Arc<str>,
    /// The member id.
    pub member: Arc<str>,
    status: Arc<SessionStatus>,
}

#[derive(Debug, Default)]
struct SessionStatus {
    is_closed: AtomicBool,
    drain_attempts: AtomicU32,
}

impl ShareSession {
    /// Identifies a member. Its session is not open yet.
    pub fn new(group: &str, member: &str) -> Self {
        Self { group: group.into(), member: member.into(), status: Arc::default() }
    }

    /// Returns true once the session has ended, so that a waiting fetch acquires nothing more.
    pub(super) fn is_closed(&self) -> bool {
        self.status.is_closed.load(Ordering::Acquire)
    }

    /// Counts the last deliveries in a row that have waited in vain for the member's other records.
    pub(super) fn drain_attempts(&self) -> &AtomicU32 {
        &self.status.drain_attempts
    }

    pub(super) fn key(&self) -> (Arc<str>, Arc<str>) {
        (self.group.clone(), self.member.clone())
    }
}

pub(super) struct SessionState {
    pub(super) session: ShareSession,
    pub(super) next_epoch: i32,
    pub(super) partitions: BTreeSet<PartitionKey>,
    pub(super) connection: Weak<ConnectionContext>,
}

/// The open sessions.
#[derive(Default)]
pub(super) struct ShareSessions {
    pub(super) by_member: HashMap<(Arc<str>, Arc<str>), SessionState>,
    pub(super) partition_count: usize,
    pub(super) has_sweeper: bool,
}

impl ShareSessions {
    pub(super) fn len(&self) -> usize {
        self.by_member.len()
    }

    pub(super) fn remove(&mut self, key: &(Arc<str>, Arc<str>)) -> Option<SessionState> {
        let state = self.by_member.remove(key)?;
        self.partition_count -= state.partitions.len();
        state.session.status.is_closed.store(true, Ordering::Release);
        Some(state)
    }
}
