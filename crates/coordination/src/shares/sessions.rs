//! Share sessions: the partitions that a member fetches from this node. A session ends with its connection, which
//! releases the member's records.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ErrorCode;
use chronik_coordinator::GroupError;
use chronik_log::PartitionKey;
use chronik_security::access::ConnectionContext;

use super::session_table::SessionState;
use super::{LedSharePartition, ShareGroups, ShareSession};

/// The session epoch that opens a session.
pub const INITIAL_EPOCH: i32 = 0;
/// The session epoch that closes a session.
pub const FINAL_EPOCH: i32 = -1;
/// The maximum number of partitions in all sessions of a node.
const PARTITIONS_MAX: usize = 1_000_000;
/// How often the sessions are checked for closed connections.
const SWEEP_INTERVAL: Duration = Duration::from_millis(200);

impl ShareGroups {
    /// Opens a session, which replaces the member's previous one.
    pub fn open_session(
        self: &Arc<Self>,
        session: &ShareSession,
        connection: &Arc<ConnectionContext>,
    ) -> Result<(), GroupError> {
        let connection = Arc::downgrade(connection);
        let mut sessions = self.sessions.lock();
        let old = sessions.remove(&session.key());
        let max = self.groups.settings.fixed.group_share_max_share_sessions;
        if sessions.len() >= max {
            let message = format!(
                "The broker has reached its maximum of {max} share sessions (group.share.max.share.sessions)."
            );
            return Err(GroupError::new(ErrorCode::ShareSessionLimitReached, message));
        }
        let state = SessionState {
            session: session.clone(),
            next_epoch: INITIAL_EPOCH,
            partitions: BTreeSet::new(),
            connection: connection.clone(),
        };
        sessions.by_member.insert(session.key(), state);
        if !std::mem::replace(&mut sessions.has_sweeper, true) {
            self.groups.runtime.spawn(self.clone().sweep());
        }
        drop(sessions);
        if let Some(old) = old.filter(|old| !old.connection.ptr_eq(&connection)) {
            self.release(&old);
        }
        Ok(())
    }

    /// Checks and advances a session's epoch, and applies the changes of its partitions. Replaces `session` with the
    /// stored one, and returns its partitions, each with whether it is new.
    pub fn resume_session(
        &self,
        session: &mut ShareSession,
        epoch: i32,
        added: &[PartitionKey],
        forgotten: &[PartitionKey],
    ) -> Result<Vec<(PartitionKey, bool)>, GroupError> {
        let sessions = &mut *self.sessions.lock();
        let state = sessions.by_member.get_mut(&session.key()).ok_or(ErrorCode::ShareSessionNotFound)?;
        *session = state.session.clone();
        if epoch == FINAL_EPOCH {
            return Ok(Vec::new());
        }
        if epoch != state.next_epoch {
            let message =
                format!("The share session expects epoch {}, but the request has {epoch}.", state.next_epoch);
            return Err(GroupError::new(ErrorCode::InvalidShareSessionEpoch, message));
        }
        let new: BTreeSet<PartitionKey> =
            added.iter().copied().filter(|key| !state.partitions.contains(key)).collect();
        if sessions.partition_count + new.len() > PARTITIONS_MAX {
            let message = format!(
                "The broker's share sessions have reached their maximum of {PARTITIONS_MAX} partitions."
            );
            return Err(GroupError::new(ErrorCode::ShareSessionLimitReached, message));
        }
        state.next_epoch = epoch.checked_add(1).unwrap_or(1);
        sessions.partition_count -= state.partitions.len();
        state.partitions.extend(&new);
        for key in forgotten {
            state.partitions.remove(key);
        }
        sessions.partition_count += state.partitions.len();
        Ok(state.partitions.iter().map(|key| (*key, new.contains(key))).collect())
    }

    /// Closes a session, and releases its records.
    pub fn close_session(self: &Arc<Self>, session: &ShareSession) {
        let state = self.sessions.lock().remove(&session.key());
        state.iter().for_each(|state| self.release(state));
    }

    /// Returns the loaded partitions of a member's session.
    pub(super) fn partitions_of(&self, session: &ShareSession) -> Vec<Arc<LedSharePartition>> {
        let keys = self.sessions.lock().by_member.get(&session.key()).map(|state| state.partitions.clone());
        keys.into_iter().flatten().filter_map(|key| self.loaded(&session.group, key)).collect()
    }

    fn release(self: &Arc<Self>, state: &SessionState) {
        let ShareSession { group, member, .. } = &state.session;
        for led in state.partitions.iter().filter_map(|key| self.loaded(group, *key)) {
            led.change(|loaded| loaded.machine.release_all(member));
        }
        self.end_pause(&state.session, true);
    }

    /// Closes the sessions of closed connections. Runs while there are sessions.
    async fn sweep(self: Arc<Self>) {
        loop {
            tokio::time::sleep(SWEEP_INTERVAL).await;
            let (closed, has_sessions) = {
                let mut sessions = self.sessions.lock();
                let closed =
                    sessions.by_member.iter().filter(|(_, state)| state.connection.strong_count() == 0);
                let keys: Vec<_> = closed.map(|(key, _)| key.clone()).collect();
                let closed: Vec<_> = keys.iter().filter_map(|key| sessions.remove(key)).collect();
                sessions.has_sweeper = sessions.len() > 0;
                (closed, sessions.has_sweeper)
            };
            closed.iter().for_each(|state| self.release(state));
            if !has_sessions {
                return;
            }
        }
    }
}
