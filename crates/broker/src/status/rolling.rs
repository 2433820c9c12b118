//! The checks for a rolling restart: whether this node is in sync, and whether a node is safe to stop.
//!
//! Both first catch up with the metadata leader. A stale image could show a replica in an ISR that it has left.

use std::collections::BTreeSet;
use std::time::Duration;

use chronik_base::NodeId;
use chronik_meta::Image;
use chronik_quorum::QuorumRole;
use chronik_status::{StopCheck, count, names};

use super::StatusReporter;

/// How long a check waits for the metadata leader. It is below the 3 s that the command line allows each node.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// How many partitions a reason names.
const NAMED_MAX: usize = 4;

impl StatusReporter {
    /// Returns why this node is not in sync, or `None` if it is. The probe is public, so the reason names no topic.
    pub(crate) async fn not_in_sync(&self) -> Option<String> {
        if let Some(reason) = self.not_ready() {
            return Some(reason);
        }
        if let Err(reason) = self.catch_up().await {
            return Some(reason);
        }
        let (id, image, quorum) = (self.node.id, self.metadata.image(), self.metadata.quorum().status());
        if !image.broker(id).is_some_and(|broker| broker.may_lead()) {
            return Some("the node is fenced or shutting down".to_owned());
        }
        if quorum.role == QuorumRole::Raft && !quorum.voters.iter().any(|voter| voter.node == id) {
            return Some("the node is waiting to become a voter".to_owned());
        }
        let behind = replicas_out_of_sync(&image, id);
        if behind > 0 {
            return Some(format!("{} not in the ISR", count(behind, "replica is", "replicas are")));
        }
        let topics = self.replicas.topics().all();
        let mut hosted = topics.iter().flat_map(|topic| topic.partitions());
        let is_offline = hosted.any(|partition| partition.local_log().offline().is_some());
        (is_offline || self.replicas.absent_count() > 0).then(|| "a log is offline".to_owned())
    }

    /// Checks whether `node`, or else this node, can stop without making a partition or the metadata unavailable.
    pub(crate) async fn check_stop(&self, node: Option<NodeId>) -> StopCheck {
        let node = node.unwrap_or(self.node.id);
        let reasons = match self.catch_up().await {
            Ok(()) => {
                let (image, quorum) = (self.metadata.image(), self.metadata.quorum().status());
                let is_reachable = |id: NodeId| {
                    if id == self.node.id { self.not_ready().is_none() } else { self.peers.is_connected(id) }
                };
                let live = image.brokers().filter(|broker| broker.may_lead() && is_reachable(broker.id));
                let live = live.map(|broker| broker.id).collect();
                let voters: Vec<NodeId> = quorum.voters.iter().map(|voter| voter.node).collect();
                let mut reasons = reasons_not_to_stop(&image, &voters, &live, node);
                if quorum.raft.is_some_and(|raft| raft.is_changing) {
                    reasons.push("the voter set is being changed".to_owned());
                }
                reasons
            }
            Err(reason) => vec![reason],
        };
        StopCheck { node_id: node, safe: reasons.is_empty(), reasons }
    }

    async fn catch_up(&self) -> Result<(), String> {
        match tokio::time::timeout(CATCH_UP_TIMEOUT, self.metadata.quorum().catch_up()).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(format!(
                "node {} cannot reach a metadata leader, so its metadata may be stale",
                self.node.id
            )),
        }
    }
}

/// A replica that a reassignment is still adding does not count: no partition relies on it yet.
fn replicas_out_of_sync(image: &Image, node: NodeId) -> u64 {
    let partitions = image.topics().flat_map(|topic| topic.partitions.iter());
    let behind = partitions.filter(|(_, partition)| {
        partition.replicas.contains(&node)
            && !partition.adding.contains(&node)
            && !partition.isr.contains(&node)
    });
    behind.count() as u64
}

/// Returns what stopping `node` would break, if only the `live` brokers can be relied on.
fn reasons_not_to_stop(
    image: &Image,
    voters: &[NodeId],
    live: &BTreeSet<NodeId>,
    node: NodeId,
) -> Vec<String> {
    if image.broker(node).is_none() && !voters.contains(&node) {
        return vec![format!("node {node} is not registered in this cluster")];
    }
    let remaining = |ids: &[NodeId]| ids.iter().filter(|id| **id != node && live.contains(id)).count();
    let mut reasons = Vec::new();
    let majority = voters.len() / 2 + 1;
    if voters.contains(&node) && remaining(voters) < majority {
        reasons.push(format!(
            "the metadata quorum needs {majority} of {}, and {} would be left",
            count(voters.len() as u64, "voter", "voters"),
            remaining(voters)
        ));
    }
    let (mut offline, mut under_min_isr) = (Affected::default(), Affected::default());
    for topic in image.topics() {
        // A replica outside the ISR counts too: a partition below its minimum is waiting for it.
        for (index, partition) in topic.partitions.iter().filter(|(_, p)| p.replicas.contains(&node)) {
            // Any of the others may lead next.
            let leaders = partition.isr.iter().filter(|id| **id != node);
            let min_in_sync = leaders.map(|id| image.enforced_min_in_sync(topic, *id)).max().unwrap_or(1);
            match remaining(&partition.isr) {
                0 => offline.add(&topic.name, index),
                left if left < partition.needed_in_sync(min_in_sync) => under_min_isr.add(&topic.name, index),
                _ => {}
            }
        }
    }
    reasons.extend(offline.reason("would have no in-sync replica"));
    reasons.extend(under_min_isr.reason("would be below min.insync.replicas"));
    reasons
}

/// A number of partitions, and the names of the first.
#[derive(Default)]
struct Affected {
    total: u64,
    named: Vec<String>,
}

impl Affected {
    fn add(&mut self, topic: &str, index: i32) {
        self.total += 1;
        if self.named.len() < NAMED_MAX {
            self.named.push(format!("{topic}-{index}"));
        }
    }

    fn reason(&self, effect: &str) -> Option<String> {
        let named = names(&self.named, self.total - self.named.len() as u64);
        (self.total > 0)
            .then(|| format!("{} {effect} ({named})", count(self.total, "partition", "partitions")))
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::Uuid;
    use chronik_meta::Command;

    use super::*;
    use chronik_context::testing::image;

    fn reasons(image: &Image, voters: &[NodeId], live: &[NodeId], node: NodeId) -> String {
        reasons_not_to_stop(image, voters, &live.iter().copied().collect(), node).join("; ")
    }

    #[test]
    fn a_voter_may_stop_only_if_a_live_majority_remains() {
        let image = image(4, &[]);
        assert_eq!(reasons(&image, &[1, 2, 3], &[1, 2, 3, 4], 1), "");
        let lost = "the metadata quorum needs 2 of 3 voters, and 1 would be left";
        assert_eq!(reasons(&image, &[1, 2, 3], &[1, 2, 4], 1), lost);
        assert_eq!(reasons(&image, &[1, 2, 3], &[1, 2, 4], 3), "", "it is down already");
        assert_eq!(reasons(&image, &[1, 2, 3], &[1, 2, 4], 4), "", "it has no vote");
        assert!(reasons(&image, &[1, 2], &[1, 2, 3, 4], 1).contains("2 of 2 voters"));
        assert_eq!(reasons(&image, &[1], &[1], 9), "node 9 is not registered in this cluster");
    }

    #[test]
    fn only_live_members_of_the_isr_count() {
        let mut image = image(3, &[3]);
        let epoch = image.broker(3).unwrap().epoch;
        image.apply(&Command::UnfenceBroker { id: 3, epoch });
        assert_eq!([1, 3].map(|node| replicas_out_of_sync(&image, node)), [0, 1]);
        assert_eq!(reasons(&image, &[], &[1, 2, 3], 1), "");
        assert_eq!(reasons(&image, &[], &[1, 3], 1), "1 partition would have no in-sync replica (t-0)");
        let changes = vec![("min.insync.replicas".to_owned(), Some("2".to_owned()))];
        image.apply(&Command::AlterTopicConfigs { topic: Uuid([9; 16]), changes });
        let below = "1 partition would be below min.insync.replicas (t-0)";
        assert_eq!(reasons(&image, &[], &[1, 2, 3], 1), below);
        assert_eq!(reasons(&image, &[], &[1, 2, 3], 3), "");
    }
}
