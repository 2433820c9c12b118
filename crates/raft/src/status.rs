//! The status of a Raft node.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_base::NodeId;
use openraft::{Instant, ServerState};

use crate::core::Core;
use crate::types::{Metrics, count, node_id};

/// A node's role in the quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RaftRole {
    /// The node is the leader.
    Leader,
    /// The node is a follower.
    Follower,
    /// The node is campaigning.
    Candidate,
    /// The node is not a voter.
    Learner,
    /// It has stopped: see [`RaftStatus::problem`].
    Stopped,
}

/// The state of a node in the quorum. Positions in the log are numbers of entries: 0 is "none".
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftStatus {
    /// This node.
    pub node: NodeId,
    /// Its role.
    pub role: RaftRole,
    /// The term; it grows with each election.
    pub term: u64,
    /// The node that got this node's vote in this term.
    pub vote: Option<NodeId>,
    /// True if that node won.
    pub vote_won: bool,
    /// See [`Leadership::leader`](crate::Leadership::leader).
    pub leader: Option<NodeId>,
    /// See [`Leadership::serving`](crate::Leadership::serving).
    pub serving: bool,
    /// Entries in the log, including those in the snapshot.
    pub last_log: u64,
    /// Entries that are known to be committed.
    pub committed: u64,
    /// Entries that are applied to the image.
    pub applied: u64,
    /// Entries that are in the snapshot.
    pub snapshot: u64,
    /// Entries that were removed from the log's front.
    pub purged: u64,
    /// Bytes of the log's files.
    pub log_bytes: u64,
    /// The voters with their addresses.
    pub voters: BTreeMap<NodeId, String>,
    /// True while the voters change, so that `voters` may not last.
    pub changing: bool,
    /// Nodes that get the log and have no vote.
    pub learners: BTreeMap<NodeId, String>,
    /// On the leader, all other voters and the learners.
    pub followers: Vec<FollowerStatus>,
    /// On the leader: the age of the last request that a majority has acknowledged.
    pub majority_acknowledged_ago: Option<Duration>,
    /// On other nodes: the time since the last contact with the leader.
    pub leader_contact_ago: Option<Duration>,
    /// Times that this node was elected since it started.
    pub elected: u64,
    /// The reason why the node has stopped.
    pub problem: Option<String>,
}

/// A node that gets the log from this one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FollowerStatus {
    /// The node.
    pub node: NodeId,
    /// Entries that it is known to have.
    pub matched: u64,
    /// Entries that it lacks.
    pub lag: u64,
    /// The age of the last request that it has acknowledged; `None` if it has not responded to this leader yet.
    pub last_response_ago: Option<Duration>,
    /// The error of the last call.
    pub problem: Option<String>,
}

/// One voter is added or removed with a single entry, which takes effect at once but can be truncated. Other changes first
/// commit an entry with both sets of voters, and are then certain to complete.
fn are_voters_changing(metrics: &Metrics) -> bool {
    let [effective, committed] = [&metrics.membership_config, &metrics.committed_membership_config]
        .map(|config| config.membership().get_joint_config());
    effective.len() > 1 || (committed.len() == 1 && committed != effective)
}

impl Core {
    /// The node's state now.
    pub(crate) fn status(&self) -> RaftStatus {
        let metrics = self.metrics();
        let membership = metrics.membership_config.membership();
        let voter_ids = membership.voter_ids().collect::<Vec<_>>();
        let nodes = |of_voters: bool| -> BTreeMap<NodeId, String> {
            let selected = membership.nodes().filter(|(id, _)| voter_ids.contains(id) == of_voters);
            selected.map(|(id, node)| (node_id(*id), node.addr.clone())).collect()
        };
        let problem = Self::stopped(&metrics);
        let leads = metrics.state == ServerState::Leader;
        let begun = metrics.vote.leader_id.term > 0;
        let applied = count(metrics.last_applied.map(|id| id.index));
        RaftStatus {
            node: node_id(self.me),
            role: match metrics.state {
                _ if problem.is_some() => RaftRole::Stopped,
                ServerState::Leader => RaftRole::Leader,
                ServerState::Candidate => RaftRole::Candidate,
                ServerState::Follower | ServerState::Learner if voter_ids.contains(&self.me) => {
                    RaftRole::Follower
                }
                ServerState::Follower | ServerState::Learner => RaftRole::Learner,
                ServerState::Shutdown => RaftRole::Stopped,
            },
            term: metrics.current_term,
            vote: begun.then(|| node_id(metrics.vote.leader_id.node_id)),
            vote_won: begun && metrics.vote.committed,
            leader: self.leader(&metrics),
            serving: self.is_serving(&metrics),
            last_log: count(metrics.last_log_index),
            committed: count(self.log.committed().map(|id| id.index)).max(applied),
            applied,
            snapshot: count(self.snapshots.last_log_id().map(|id| id.index)),
            purged: count(metrics.purged.map(|id| id.index)),
            log_bytes: self.log.file_bytes(),
            voters: nodes(true),
            changing: are_voters_changing(&metrics),
            learners: nodes(false),
            followers: if leads { self.followers(&metrics) } else { Vec::new() },
            majority_acknowledged_ago: if leads {
                metrics.last_quorum_acked.map(|at| at.elapsed())
            } else {
                None
            },
            leader_contact_ago: if leads { None } else { self.contact_ago() },
            elected: self.elected.load(Ordering::Relaxed),
            problem,
        }
    }

    fn followers(&self, metrics: &Metrics) -> Vec<FollowerStatus> {
        let others = metrics.membership_config.nodes().map(|(id, _)| *id).filter(|id| *id != self.me);
        others
            .map(|id| {
                let matched = metrics.replication.as_ref().and_then(|all| *all.get(&id)?);
                let matched = count(matched.map(|id| id.index));
                FollowerStatus {
                    node: node_id(id),
                    matched,
                    lag: count(metrics.last_log_index).saturating_sub(matched),
                    last_response_ago: acknowledged_ago(metrics, id),
                    problem: self.links.problem(id),
                }
            })
            .collect()
    }
}

/// On the leader: how long ago the last request was sent that `node` has acknowledged.
pub(crate) fn acknowledged_ago(metrics: &Metrics, node: u64) -> Option<Duration> {
    Some(metrics.heartbeat.as_ref()?.get(&node)?.as_ref()?.elapsed())
}
