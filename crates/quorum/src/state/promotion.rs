//! Leadership without Raft: one voter and its followers.
//!
//! An operator may promote a follower. This increments the generation, which every call carries, so a previous voter
//! that returns learns of it, steps down, and follows.

use chronik_base::NodeId;

use crate::generation::VoterState;
use crate::message::{LeaderView, QuorumRole};

/// This node's role and its knowledge of the voter. The owner persists `standing` whenever it changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Promotion {
    pub(crate) role: QuorumRole,
    pub(crate) standing: VoterState,
    /// The last view that an observer got.
    pub(crate) view: LeaderView,
    /// This node has just become the voter, and has not raised the epochs yet.
    pub(crate) is_taking_over: bool,
}

/// The effect of learning of a later generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Deposed {
    NoChange,
    /// This node was the voter, and follows from now on.
    ThisNode,
    /// The voter that this node followed.
    Other(NodeId),
}

impl Promotion {
    pub(crate) fn new(role: QuorumRole, standing: VoterState) -> Self {
        let view =
            LeaderView { generation: standing.generation, leader: standing.voter, ..LeaderView::default() };
        Self { role, standing, view, is_taking_over: false }
    }

    fn observes(&self) -> bool {
        self.role == QuorumRole::Observer
    }

    /// Whether this node's metadata may be sent to other nodes. False while it has yet to discard changes that only a
    /// previous voter committed, or to raise the epochs.
    pub(crate) fn is_settled(&self) -> bool {
        !self.is_taking_over && !self.is_superseded()
    }

    /// Whether this observer's metadata is that of a previous voter.
    pub(crate) fn is_superseded(&self) -> bool {
        self.observes() && self.standing.data != self.standing.generation
    }

    /// Makes this follower the voter. [`Promotion::on_taken_over`] completes that, or else the next start.
    ///
    /// # Errors
    /// The reason, for the operator.
    pub(crate) fn promote(&mut self, has_metadata: bool) -> Result<(), String> {
        match self.role {
            QuorumRole::Raft => {
                return Err(
                    "this node is a voter of a Raft quorum, which elects its leader automatically".to_owned()
                );
            }
            QuorumRole::Voter => return Err("this node is already the voter".to_owned()),
            QuorumRole::Observer => {}
        }
        let voters: Vec<NodeId> = self.view.voters.iter().map(|(node, _)| *node).collect();
        if voters.len() > 1 {
            return Err(format!(
                "the voters are {voters:?}: they elect a leader automatically while a majority of them \
                 is running; without a majority, see `chronik cluster recover`"
            ));
        }
        if !has_metadata {
            return Err("this node has no copy of the metadata yet".to_owned());
        }
        self.standing.generation += 1;
        (self.standing.voter, self.standing.decides) = (None, Some(true));
        (self.role, self.is_taking_over) = (QuorumRole::Voter, true);
        Ok(())
    }

    /// The new epochs of the promotion to `generation` are stored.
    pub(crate) fn on_taken_over(&mut self, generation: u64) {
        self.is_taking_over = false;
        self.standing.data = self.standing.data.max(generation);
    }

    /// Handles another voter in `generation`. If that is this node's own generation, both were promoted independently,
    /// and the lower id continues in a new generation. Returns true if this node does.
    pub(crate) fn on_rival(&mut self, is_lower: bool, generation: u64) -> bool {
        let wins = self.role == QuorumRole::Voter
            && !self.is_taking_over
            && is_lower
            && generation > 0
            && generation == self.standing.generation;
        if wins {
            self.standing.generation += 1;
            self.standing.data = self.standing.generation;
        }
        wins
    }

    /// Records that `voter` knows `generation`.
    pub(crate) fn on_generation(&mut self, voter: NodeId, generation: u64) -> Deposed {
        if generation <= self.standing.generation {
            return Deposed::NoChange;
        }
        self.standing.generation = generation;
        let deposed = match self.role {
            QuorumRole::Raft => {
                // Whichever node was the voter, its metadata went into this quorum.
                self.standing.data = generation;
                return Deposed::NoChange;
            }
            QuorumRole::Observer => self.view.leader.map_or(Deposed::NoChange, Deposed::Other),
            QuorumRole::Voter => {
                (self.standing.decides, self.standing.sources) = (Some(false), vec![voter]);
                Deposed::ThisNode
            }
        };
        (self.role, self.standing.voter) = (QuorumRole::Observer, Some(voter));
        self.view = LeaderView { leader: Some(voter), term: generation, generation, voters: Vec::new() };
        deposed
    }

    /// A source of this observer has sent its view. One of an earlier term is ignored.
    ///
    /// # Errors
    /// The source is of an earlier generation.
    pub(crate) fn on_view(&mut self, view: &LeaderView) -> Result<(), String> {
        let known = self.standing.generation;
        if view.generation < known {
            return Err(format!(
                "the source is in voter generation {}, but the current generation is {known}: another \
                 node was promoted while it was unavailable",
                view.generation
            ));
        }
        if !self.observes() {
            return Ok(());
        }
        if view.generation > known {
            (self.standing.generation, self.standing.voter) = (view.generation, view.leader);
        }
        // Without a leader any term counts: a restored quorum starts again from an earlier one.
        if (view.generation, view.term) >= (self.view.generation, self.view.term)
            || self.view.leader.is_none()
        {
            self.view = view.clone();
            if !view.voters.is_empty() {
                self.standing.sources = view.voters.iter().map(|(node, _)| *node).collect();
            }
        }
        Ok(())
    }

    /// Records a new leader, or that none of this observer's sources responds.
    pub(crate) fn on_leader(&mut self, leader: Option<NodeId>) {
        if self.observes() {
            self.view.leader = leader;
        }
    }

    /// This observer has stored a snapshot of `generation`.
    pub(crate) fn on_snapshot(&mut self, generation: u64) {
        if self.observes() {
            self.standing.data = generation;
        }
    }

    /// Returns the nodes that an observer fetches from, best first.
    pub(crate) fn sources(&self) -> Vec<NodeId> {
        let leader = self.view.leader.into_iter().chain(self.standing.voter);
        leader
            .chain(self.view.voters.iter().map(|(node, _)| *node))
            .chain(self.standing.sources.iter().copied())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn promoted() -> Promotion {
        let mut node = Promotion::new(QuorumRole::Observer, VoterState::default());
        assert!(node.promote(false).is_err());
        node.promote(true).unwrap();
        assert!(!node.is_settled());
        node.on_taken_over(1);
        node
    }

    #[test]
    fn of_two_promoted_nodes_the_lower_id_goes_on() {
        let (mut lower, mut higher) = (promoted(), promoted());
        assert!(!higher.on_rival(false, 1));
        assert!(lower.on_rival(true, 1));
        assert_eq!(higher.on_generation(2, lower.standing.generation), Deposed::ThisNode);
        assert_eq!((higher.role, higher.sources()[0], higher.is_settled()), (QuorumRole::Observer, 2, false));
        assert!(higher.on_view(&LeaderView { generation: 1, ..LeaderView::default() }).is_err());
        higher.on_snapshot(2);
        assert!(higher.is_settled());
    }
}
