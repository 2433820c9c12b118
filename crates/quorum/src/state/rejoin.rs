//! Decides when a restarted voter participates in Raft again.
//!
//! Its disk may be a restored snapshot, so it first compares its history with the other voters. If they have a leader,
//! a node from another history must not depose it. If they have none, the node with the latest metadata should win,
//! because the others would make it discard committed changes.

use std::collections::BTreeMap;

use chronik_base::NodeId;
use chronik_meta::MetaOffset;

/// A voter waits this long for missing or more current voters before it campaigns.
const COLD_START_MS: u64 = 3000;

/// A voter that receives Raft calls but cannot reach a majority participates after this time: its voter set may be
/// outdated.
const CALLED_MS: u64 = 5000;

/// A voter's level of participation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Participation {
    /// It rejects Raft's calls.
    None,
    /// It votes and follows.
    Responds,
    /// It also starts elections.
    Campaigns,
}

/// Another voter's response to the history comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct VoterReport {
    pub(crate) leader: Option<NodeId>,
    /// The offset of its metadata; 0 if not reported.
    pub(crate) offset: MetaOffset,
    /// The two histories conflict.
    pub(crate) conflicts: bool,
}

/// The state of a restarted voter.
#[derive(Debug)]
pub(crate) struct Rejoin {
    node: NodeId,
    voters: Vec<NodeId>,
    reports: BTreeMap<NodeId, VoterReport>,
    /// Since when it responds.
    responds_ms: Option<u64>,
    /// When this node first rejected a call of Raft.
    called_ms: Option<u64>,
}

impl Rejoin {
    pub(crate) fn new(node: NodeId, voters: Vec<NodeId>) -> Self {
        Self { node, voters, reports: BTreeMap::new(), responds_ms: None, called_ms: None }
    }

    /// A voter has responded, or failed to.
    pub(crate) fn on_report(&mut self, node: NodeId, report: Option<VoterReport>) {
        match report {
            Some(report) => self.reports.insert(node, report),
            None => self.reports.remove(&node),
        };
    }

    /// A call of Raft was rejected.
    pub(crate) fn on_called(&mut self, now_ms: u64) {
        self.called_ms.get_or_insert(now_ms);
    }

    /// `offset` is that of this node's metadata now.
    pub(crate) fn decide(&mut self, now_ms: u64, offset: MetaOffset) -> Participation {
        let has_leader = |report: &VoterReport| report.leader.is_some_and(|leader| leader != self.node);
        let reports = || self.reports.values();
        if reports().any(|report| report.conflicts && has_leader(report)) {
            // That leader will instruct this node to discard its metadata.
            return Participation::None;
        }
        let responses =
            self.voters.iter().filter(|node| **node == self.node || self.reports.contains_key(node)).count();
        let is_complete = responses == self.voters.len() || reports().any(has_leader);
        let is_overdue = self.called_ms.is_some_and(|at| now_ms >= at + CALLED_MS);
        if is_overdue || (is_complete && reports().all(|report| report.offset <= offset)) {
            return Participation::Campaigns;
        }
        if !is_complete && 2 * responses <= self.voters.len() {
            return Participation::None;
        }
        if now_ms >= *self.responds_ms.get_or_insert(now_ms) + COLD_START_MS {
            Participation::Campaigns
        } else {
            Participation::Responds
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(reports: &[(NodeId, Option<NodeId>, MetaOffset, bool)]) -> Rejoin {
        let mut rejoin = Rejoin::new(1, vec![1, 2, 3]);
        for &(node, leader, offset, conflicts) in reports {
            rejoin.on_report(node, Some(VoterReport { leader, offset, conflicts }));
        }
        rejoin
    }

    #[test]
    fn beside_a_leader_only_a_node_of_the_same_history_takes_part() {
        let mut behind = after(&[(2, Some(2), 50, false)]);
        assert_eq!(behind.decide(0, 10), Participation::Responds);
        assert_eq!(behind.decide(1, 50), Participation::Campaigns);
        let mut diverged = after(&[(2, Some(3), 50, true)]);
        diverged.on_called(0);
        assert_eq!(diverged.decide(60_000, 10), Participation::None);
    }

    #[test]
    fn without_a_leader_the_latest_node_goes_first() {
        assert_eq!(
            after(&[(2, None, 10, false), (3, Some(1), 4, false)]).decide(0, 10),
            Participation::Campaigns
        );
        for reports in [&[(2, None, 10, false), (3, None, 11, false)][..], &[(2, None, 4, true)]] {
            let mut rejoin = after(reports);
            assert_eq!(rejoin.decide(500, 10), Participation::Responds);
            assert_eq!(rejoin.decide(500 + COLD_START_MS, 10), Participation::Campaigns);
        }
    }

    #[test]
    fn an_isolated_node_waits_until_it_is_called() {
        let mut rejoin = after(&[]);
        assert_eq!(rejoin.decide(60_000, 10), Participation::None);
        rejoin.on_called(60_000);
        assert_eq!(rejoin.decide(60_000 + CALLED_MS, 10), Participation::Campaigns);
        assert_eq!(Rejoin::new(1, vec![1]).decide(0, 10), Participation::Campaigns);
    }
}
