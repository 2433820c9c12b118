//! The initial voter set, and membership changes.

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::NodeId;
use openraft::errors::{ClientWriteError, InitializeError, RaftError};
use openraft::{BasicNode, ChangeMembers};

use crate::error::{ChangeError, WriteError};
use crate::node::RaftNode;
use crate::types::{Metrics, node_id, raft_id};
use crate::writer;

fn nodes(addresses: &BTreeMap<NodeId, String>) -> BTreeMap<u64, BasicNode> {
    addresses.iter().map(|(id, address)| (raft_id(*id), BasicNode::new(address))).collect()
}

impl RaftNode {
    /// Bootstraps a quorum of `voters` (ids with addresses). Call it on one of them; the others just start, and learn
    /// of the quorum from this one. Does nothing on a node that is already initialized.
    ///
    /// # Errors
    /// [`ChangeError::Voters`] if this node is not among them.
    pub async fn initialize(&self, voters: BTreeMap<NodeId, String>) -> Result<(), ChangeError> {
        let me = node_id(self.core().me);
        if !voters.contains_key(&me) || voters.keys().any(|id| *id < 0) {
            return Err(ChangeError::Voters { node: me, voters: voters.into_keys().collect() });
        }
        match self.core().raft.initialize(nodes(&voters)).await {
            Ok(()) => self.campaign().await,
            Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {}
            Err(error) => return Err(WriteError::Stopped(error.to_string()).into()),
        }
        Ok(())
    }

    /// Starts to send the log to a node, which has no vote yet. On the leader only.
    ///
    /// # Errors
    /// See [`ChangeError`].
    pub async fn add_learner(&self, id: NodeId, address: String) -> Result<(), ChangeError> {
        if id < 0 {
            return Err(ChangeError::Voters { node: node_id(self.core().me), voters: vec![id] });
        }
        self.change(ChangeMembers::AddNodes(nodes(&BTreeMap::from([(id, address)])))).await
    }

    /// Promotes learners to voters, and stores these addresses for them. On the leader only.
    ///
    /// # Errors
    /// See [`ChangeError`].
    pub async fn promote(&self, learners: &BTreeMap<NodeId, String>) -> Result<(), ChangeError> {
        let nodes = nodes(learners);
        let voters = ChangeMembers::AddVoterIds(nodes.keys().copied().collect());
        self.change(ChangeMembers::Batch(vec![ChangeMembers::SetNodes(nodes), voters])).await?;
        tracing::info!(added = ?learners.keys(), voters = ?self.voters().keys(), "added voters");
        Ok(())
    }

    /// Removes a voter or a learner, and stops sending it the log. On the leader only. A leader that removes
    /// itself leads until that is done.
    ///
    /// # Errors
    /// See [`ChangeError`].
    pub async fn remove_voter(&self, id: NodeId) -> Result<(), ChangeError> {
        if let Some(error) = writer::obstacle(self.core()) {
            return Err(error.into());
        }
        let (status, ids) = (self.status(), BTreeSet::from([raft_id(id)]));
        if status.changing {
            return Err(ChangeError::InProgress);
        }
        if status.learners.contains_key(&id) {
            return self.change(ChangeMembers::RemoveNodes(ids)).await;
        }
        if !status.voters.contains_key(&id) {
            return Err(ChangeError::NotAVoter { node: id, voters: status.voters.into_keys().collect() });
        }
        if status.voters.len() == 1 {
            return Err(ChangeError::LastVoter(id));
        }
        self.change(ChangeMembers::RemoveVoters(ids)).await?;
        tracing::info!(node = id, "removed voter");
        Ok(())
    }

    async fn change(&self, change: ChangeMembers<u64, BasicNode>) -> Result<(), ChangeError> {
        let core = self.core();
        if let Some(error) = writer::obstacle(core) {
            return Err(error.into());
        }
        if self.status().changing {
            return Err(ChangeError::InProgress);
        }
        let timeout = core.timing.write_timeout;
        let changed =
            tokio::time::timeout(timeout, Box::pin(core.raft.change_membership(change, false))).await;
        match changed.map_err(|_| WriteError::TimedOut { waited_ms: timeout.as_millis() as u64 })? {
            Ok(response) => {
                // openraft responds before it publishes its metrics, from which the status and the next change are made.
                let is_published = |metrics: &Metrics| {
                    *metrics.committed_membership_config.log_id() >= Some(response.log_id)
                };
                drop(core.raft.wait(Some(timeout)).metrics(is_published, "membership change").await);
                Ok(())
            }
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward))) => {
                Err(WriteError::NotLeader { leader: forward.leader_id.map(node_id) }.into())
            }
            Err(RaftError::APIError(ClientWriteError::LogEntryDiscarded(_))) => {
                Err(WriteError::Deposed.into())
            }
            Err(RaftError::APIError(error)) => {
                tracing::debug!(%error, "voter change failed");
                Err(ChangeError::InProgress)
            }
            Err(RaftError::Fatal(error)) => Err(WriteError::Stopped(error.to_string()).into()),
        }
    }
}
