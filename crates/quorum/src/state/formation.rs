//! How a voter without a log enters a quorum.
//!
//! A new quorum is bootstrapped only when every listed node has responded and none has data, because any silent node
//! might hold the real cluster. A node that finds an existing quorum requests admission from its leader.

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::{NodeId, Uuid};

use crate::message::{ProbeResponse, QuorumRole};

/// An admitted node that gets no log for this long repeats its request: the leader may have changed.
const ADMISSION_MS: u64 = 5000;

/// The next step of a node that is not in a quorum yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FormationStep {
    /// Bootstrap the quorum with all listed nodes.
    Begin,
    /// Another node is bootstrapping the quorum, or has just done so, and needs this node's vote.
    Vote(String),
    /// A quorum with metadata exists, and these nodes belong to it. It must admit this node.
    RequestAdmission(Vec<NodeId>),
    /// This node is admitted and gets no log. Register with this leader, which may not know its address.
    Register(NodeId),
    /// Wait, for this reason.
    Wait(String),
    /// No quorum can form here before an operator changes something.
    Blocked(String),
}

/// The state of a voter without a log.
#[derive(Clone, Debug)]
pub(crate) struct Formation {
    node: NodeId,
    /// The cluster that its data belong to.
    cluster_id: Option<Uuid>,
    /// The voters that it was started with.
    listed: BTreeSet<NodeId>,
    admitted_ms: Option<u64>,
}

fn ids(voters: &[(NodeId, String)]) -> BTreeSet<NodeId> {
    voters.iter().map(|(node, _)| *node).collect()
}

impl Formation {
    pub(crate) fn new(node: NodeId, cluster_id: Option<Uuid>, listed: &[(NodeId, String)]) -> Self {
        Self { node, cluster_id, listed: ids(listed), admitted_ms: None }
    }

    /// The quorum has admitted this node.
    pub(crate) fn on_admitted(&mut self, now_ms: u64) {
        self.admitted_ms = Some(now_ms);
    }

    /// Decides the next step from the responses to a round of probes.
    pub(crate) fn on_probes(
        &self,
        now_ms: u64,
        responses: &BTreeMap<NodeId, ProbeResponse>,
    ) -> FormationStep {
        let of_quorum = || {
            responses.iter().filter(|(_, probed)| {
                probed.role == QuorumRole::Raft && probed.has_metadata && probed.initialized
            })
        };
        let mut clusters = responses.iter().filter(|(_, probed)| !probed.cluster_id.is_zero());
        if let Some(own) = self.cluster_id
            && let Some((node, other)) = clusters.find(|(_, probed)| probed.cluster_id != own)
        {
            return FormationStep::Blocked(format!(
                "this node belongs to cluster {own}, node {node} to cluster {}: this node will not \
                 join; correct `peers`, or start the node whose data you do not need with an empty \
                 --data-dir",
                other.cluster_id
            ));
        }
        if of_quorum().next().is_none() {
            return self.without_quorum(responses);
        }
        let mut quorums = of_quorum().filter(|(_, probed)| !probed.cluster_id.is_zero());
        if let Some((first, one)) = quorums.next()
            && let Some((second, other)) = quorums.find(|(_, probed)| probed.cluster_id != one.cluster_id)
        {
            return FormationStep::Blocked(format!(
                "node {first} belongs to cluster {}, node {second} to cluster {}: this node joins \
                 neither; stop the node that does not belong here, or correct `peers`",
                one.cluster_id, other.cluster_id
            ));
        }
        if self.admitted_ms.is_none_or(|at| now_ms >= at + ADMISSION_MS) {
            return FormationStep::RequestAdmission(of_quorum().map(|(node, _)| *node).collect());
        }
        let leader = of_quorum().find_map(|(_, probed)| probed.view.leader);
        leader.map_or_else(
            || FormationStep::Wait("the quorum currently has no leader".to_owned()),
            FormationStep::Register,
        )
    }

    fn without_quorum(&self, responses: &BTreeMap<NodeId, ProbeResponse>) -> FormationStep {
        if let Some(id) = self.cluster_id {
            return FormationStep::Wait(format!(
                "this node belongs to cluster {id} but has no quorum metadata (was its directory `raft` \
                 removed?): waiting for another voter"
            ));
        }
        let listed = || responses.iter().filter(|(node, _)| self.listed.contains(node));
        for (node, probed) in listed() {
            if probed.role == QuorumRole::Voter {
                return FormationStep::Wait(format!(
                    "node {node} runs standalone and has data: restart it with `raft-cluster` and the same --peers, and this node joins its cluster"
                ));
            }
            if probed.has_metadata || !probed.cluster_id.is_zero() || probed.role != QuorumRole::Raft {
                return FormationStep::Wait(format!(
                    "node {node} has data of cluster {}, and no voter of that cluster responds",
                    probed.cluster_id
                ));
            }
            if !probed.initialized && ids(&probed.view.voters) != self.listed {
                return FormationStep::Blocked(format!(
                    "node {node} was started with the voters {:?}, this node with {:?}: give all the same --peers",
                    ids(&probed.view.voters),
                    self.listed
                ));
            }
        }
        let missing: Vec<_> =
            self.listed.iter().filter(|node| **node != self.node && !responses.contains_key(node)).collect();
        if !missing.is_empty() {
            return FormationStep::Wait(format!(
                "a new cluster starts only when all {} nodes in `peers` are running, because any of \
                 them may have data; still missing: {missing:?}",
                self.listed.len()
            ));
        }
        let begun = listed().find(|(_, probed)| probed.initialized);
        match begun.or(listed().next().filter(|(node, _)| **node < self.node)) {
            Some((node, _)) => FormationStep::Vote(format!("node {node} is bootstrapping the quorum")),
            None => FormationStep::Begin,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::LeaderView;

    fn listed(nodes: &[NodeId]) -> Vec<(NodeId, String)> {
        nodes.iter().map(|node| (*node, format!("10.0.0.{node}:9092"))).collect()
    }

    fn empty(node: NodeId, voters: &[NodeId]) -> (NodeId, ProbeResponse) {
        let probed = ProbeResponse {
            node,
            incarnation: Uuid::ZERO,
            role: QuorumRole::Raft,
            cluster_id: Uuid::ZERO,
            has_metadata: false,
            initialized: false,
            view: LeaderView { voters: listed(voters), ..LeaderView::default() },
        };
        (node, probed)
    }

    fn formed(node: NodeId, cluster: u8) -> (NodeId, ProbeResponse) {
        let cluster_id = Uuid::from_random([cluster; 16]);
        let probed =
            ProbeResponse { cluster_id, has_metadata: true, initialized: true, ..empty(node, &[1, 2, 3]).1 };
        (node, probed)
    }

    fn step(
        node: NodeId,
        cluster: Option<u8>,
        responses: impl IntoIterator<Item = (NodeId, ProbeResponse)>,
    ) -> FormationStep {
        let listed = listed(&[1, 2, 3]);
        let cluster_id = cluster.map(|cluster| Uuid::from_random([cluster; 16]));
        Formation::new(node, cluster_id, &listed).on_probes(0, &responses.into_iter().collect())
    }

    fn waits(step: &FormationStep, why: &str) -> bool {
        matches!(step, FormationStep::Wait(reason) if reason.contains(why))
    }

    fn votes(step: &FormationStep, why: &str) -> bool {
        matches!(step, FormationStep::Vote(reason) if reason.contains(why))
    }

    #[test]
    fn the_first_node_begins_when_all_have_responded() {
        let all = [1, 2, 3];
        assert!(waits(&step(2, None, []), "still missing: [1, 3]"));
        assert!(waits(&step(2, None, [empty(3, &all), empty(9, &all)]), "still missing: [1]"));
        assert!(votes(&step(2, None, [empty(1, &all), empty(3, &all)]), "node 1 is bootstrapping"));
        assert_eq!(step(1, None, [empty(2, &all), empty(3, &all)]), FormationStep::Begin);
        let begun = (2, ProbeResponse { initialized: true, ..empty(2, &all).1 });
        assert!(votes(&step(1, None, [begun, empty(3, &all)]), "node 2 is bootstrapping"));
    }

    #[test]
    fn no_bootstrap_while_a_node_has_data() {
        let alone = ProbeResponse { role: QuorumRole::Voter, ..formed(1, 7).1 };
        assert!(waits(&step(2, None, [(1, alone), empty(3, &[1, 2, 3])]), "node 1 runs standalone"));
        let without_log = ProbeResponse { has_metadata: false, initialized: false, ..formed(1, 7).1 };
        assert!(waits(&step(2, None, [(1, without_log), empty(3, &[1, 2, 3])]), "node 1 has data"));
        let responses = [empty(2, &[1, 2, 3]), empty(3, &[1, 2, 3])];
        assert!(waits(&step(1, Some(7), responses), "was its directory `raft` removed?"));
    }

    #[test]
    fn a_node_requests_admission_and_then_registers() {
        assert_eq!(
            step(1, None, [empty(2, &[1, 2]), formed(3, 7)]),
            FormationStep::RequestAdmission(vec![3])
        );
        let mut formation = Formation::new(4, None, &listed(&[1, 2, 3, 4]));
        let mut responses = BTreeMap::from([formed(3, 7)]);
        responses.get_mut(&3).unwrap().view.leader = Some(2);
        formation.on_admitted(100);
        assert_eq!(formation.on_probes(200, &responses), FormationStep::Register(2));
        assert_eq!(
            formation.on_probes(100 + ADMISSION_MS, &responses),
            FormationStep::RequestAdmission(vec![3])
        );
    }

    #[test]
    fn mismatches_are_reported() {
        let FormationStep::Blocked(problem) = step(1, Some(7), [formed(2, 8)]) else {
            panic!("it takes part")
        };
        assert!(problem.contains("node 2 to cluster"), "{problem}");
        let FormationStep::Blocked(problem) = step(1, None, [formed(2, 7), formed(3, 8)]) else {
            panic!("it joins")
        };
        assert!(problem.contains("joins neither"), "{problem}");
        let FormationStep::Blocked(problem) = step(1, None, [empty(2, &[1, 2])]) else {
            panic!("it takes part")
        };
        assert!(problem.contains("{1, 2}") && problem.contains("{1, 2, 3}"), "{problem}");
    }
}
