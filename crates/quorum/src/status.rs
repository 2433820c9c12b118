//! A node's view of the metadata state, for status output and metrics.

use chronik_base::{NodeId, Uuid};
use chronik_meta::{MetaOffset, SessionStatus};

use crate::components::QuorumComponents;
use crate::context::ProblemCategory;
use crate::message::QuorumRole;
use crate::state::promotion::Promotion;

/// The state of the metadata, as one node sees it.
#[derive(Clone, Debug, PartialEq)]
pub struct QuorumStatus {
    /// This node.
    pub node: NodeId,
    /// Its metadata role.
    pub role: QuorumRole,
    /// The cluster; [`Uuid::ZERO`] if there is none yet.
    pub cluster_id: Uuid,
    /// The metadata leader, if there is one.
    pub leader: Option<NodeId>,
    /// Raft's term. With one voter, its generation.
    pub term: u64,
    /// The number of follower promotions by an operator.
    pub generation: u64,
    /// For how many milliseconds no leader has been known.
    pub leaderless_ms: Option<u64>,
    /// The voters by id.
    pub voters: Vec<VoterReplicationStatus>,
    /// Nodes that fetch metadata from this one.
    pub observers: Vec<ObserverFetchStatus>,
    /// The last offset in this node's image.
    pub offset: MetaOffset,
    /// The sessions of the brokers; only on the leader.
    pub sessions: Vec<SessionStatus>,
    /// The Raft log positions and counters.
    pub raft: Option<RaftNumbers>,
    /// The epoch of this node's registration.
    pub broker_epoch: Option<i64>,
    /// The problems, in one sentence each: those of this node, then those of others.
    pub problems: Vec<String>,
}

/// A voter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VoterReplicationStatus {
    /// Its id.
    pub node: NodeId,
    /// Its address; may be empty.
    pub address: String,
    /// How many log entries it lacks; known on the leader.
    pub lag: Option<u64>,
    /// Milliseconds since its last acknowledgement; known on the leader.
    pub acknowledged_ms: Option<u64>,
}

/// A node that fetches metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObserverFetchStatus {
    /// Its id.
    pub node: NodeId,
    /// Its last offset.
    pub offset: MetaOffset,
    /// Commands that it lacks.
    pub lag: u64,
    /// Milliseconds since its last fetch. It fetches again after each change, and every 5 s.
    pub fetched_ms: u64,
}

/// Raft log positions and counters. Log entries are counted from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaftNumbers {
    /// The last entry in this node's log.
    pub last_log: u64,
    /// The last entry that a majority has.
    pub committed: u64,
    /// The last entry that is in the image.
    pub applied: u64,
    /// The last entry that is in the snapshot.
    pub snapshot: u64,
    /// Bytes of the log on disk.
    pub log_bytes: u64,
    /// How often this node was elected since it started.
    pub elected: u64,
    /// True while the set of voters is being changed.
    pub is_changing: bool,
}

impl QuorumComponents {
    pub(crate) fn status(&self) -> QuorumStatus {
        let (now, view, offset) =
            (self.context.now(), self.authority.view(), self.context.published.applied());
        let (role, image) = (self.authority.role(), self.context.image());
        let raft = self.authority.raft().map(chronik_raft::RaftNode::status);
        let voters = view.voters.iter().map(|(node, address)| {
            let follower =
                raft.iter().flat_map(|raft| &raft.followers).find(|follower| follower.node == *node);
            VoterReplicationStatus {
                node: *node,
                address: address.clone(),
                lag: follower.map(|follower| follower.lag),
                acknowledged_ms: follower
                    .and_then(|follower| follower.last_response_ago)
                    .map(|ago| u64::try_from(ago.as_millis()).unwrap_or(u64::MAX)),
            }
        });
        let mut observers = self.publisher.feed.lock().observers(now);
        // A node that has just become a voter is still listed as an observer.
        observers.retain(|node, _| !view.voters.iter().any(|(voter, _)| voter == node));
        let observers = observers.into_iter().map(|(node, seen)| ObserverFetchStatus {
            node,
            offset: seen.offset,
            lag: offset.saturating_sub(seen.offset),
            fetched_ms: now.saturating_sub(seen.at_ms),
        });
        let problems = &self.context.problems;
        let own =
            [&problems.fatal, &problems.waiting].map(|problem| problem.lock().clone()).into_iter().flatten();
        let leaderless = self.authority.leaders.lock().none_since;
        let of_others = problems
            .with_nodes
            .lock()
            .iter()
            .map(|((node, _), problem)| format!("node {node}: {problem}"))
            .collect::<Vec<_>>();
        QuorumStatus {
            node: self.context.me(),
            role,
            cluster_id: image.cluster_id(),
            leader: view.leader,
            term: chronik_raft::term_in_era(view.term),
            generation: view.generation,
            leaderless_ms: leaderless
                .filter(|_| view.leader.is_none())
                .map(|since| now.saturating_sub(since)),
            voters: voters.collect(),
            observers: observers.collect(),
            offset,
            sessions: self.controller.sessions(),
            broker_epoch: self.context.broker_epoch(),
            problems: own
                .chain(raft.iter().filter_map(|raft| raft.problem.clone()))
                .chain(of_others)
                .collect(),
            raft: raft.map(|raft| RaftNumbers {
                last_log: raft.last_log,
                committed: raft.committed,
                applied: raft.applied,
                snapshot: raft.snapshot,
                log_bytes: raft.log_bytes,
                elected: raft.elected,
                is_changing: raft.changing,
            }),
        }
    }

    /// Why this node cannot serve yet; `None` when it is registered and unfenced.
    pub(crate) fn not_ready(&self) -> Option<String> {
        let problems = &self.context.problems;
        let (problem, waiting) = (problems.fatal.lock().clone(), problems.waiting.lock().clone());
        let refused =
            problems.with_nodes.lock().get(&(self.context.me(), ProblemCategory::Registration)).cloned();
        if let Some(problem) = problem.or(refused) {
            return Some(problem);
        }
        // Read before the image, which is replaced before this turns false.
        let is_superseded = self.authority.read(Promotion::is_superseded);
        let image = self.context.image();
        let own = image
            .broker(self.context.me())
            .filter(|broker| broker.incarnation == self.context.registration.incarnation);
        match own {
            // The new voter may have fenced this node, or may not know its registration.
            Some(_) if is_superseded => Some(
                "another node was promoted to voter, and this node does not have its metadata yet".to_owned(),
            ),
            Some(broker) if !broker.fenced => None,
            // If it cannot reach a voter, it serves the metadata that it has.
            _ if waiting.is_some() => waiting,
            Some(_) => Some("the metadata leader has not unfenced this node yet".to_owned()),
            None if image.cluster_id().is_zero() => Some("this node has no metadata yet".to_owned()),
            None => Some("this node is not registered with the metadata leader yet".to_owned()),
        }
    }
}
