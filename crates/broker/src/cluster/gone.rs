//! Nodes whose process this node has seen exit, but that the quorum has not fenced yet.

use std::collections::HashMap;

use chronik_base::NodeId;
use chronik_base::sync::Mutex;
use chronik_meta::Image;

/// How long a fenced broker stays in Metadata responses, in milliseconds. librdkafka (2.12) drops a broker that is
/// missing from the response, along with the partitions that it is migrating to another broker. Those would be
/// leaderless for a second.
const SHOWN_FOR_MS: u64 = 5_000;
/// How long this node trusts its own observation, in milliseconds. By then the quorum has had time to fence a node that
/// is really down.
const BELIEVED_FOR_MS: u64 = 2_000;

/// Nodes whose process has exited, until the quorum fences them. Their partitions are reported as leaderless, so that
/// clients retry soon. Given the old leader, librdkafka would consider the partition healthy and refresh only once per
/// second.
#[derive(Default)]
pub(crate) struct ExitedNodes {
    /// Each node's broker epoch, and when a connection to it was refused.
    nodes: Mutex<HashMap<NodeId, (i64, u64)>>,
    /// When brokers were fenced.
    fenced: Mutex<HashMap<NodeId, u64>>,
}

impl ExitedNodes {
    /// Records that a connection to the node was refused.
    pub(crate) fn note(&self, node: NodeId, image: &Image, now_ms: u64) {
        let Some(registered) = image.broker(node) else { return };
        let mut nodes = self.nodes.lock();
        if nodes.get(&node).is_none_or(|(epoch, _)| *epoch != registered.epoch) {
            nodes.insert(node, (registered.epoch, now_ms));
        }
    }

    /// Records that the node is reachable again.
    pub(crate) fn forget(&self, node: NodeId) {
        self.nodes.lock().remove(&node);
    }

    /// Records the brokers that a metadata change fenced.
    pub(crate) fn on_image(&self, before: &Image, after: &Image, now_ms: u64) {
        let fenced = |image: &Image, id| image.broker(id).is_some_and(|broker| broker.fenced);
        let newly = after.brokers().filter(|broker| broker.fenced);
        for broker in newly.filter(|broker| before.broker(broker.id).is_some() && !fenced(before, broker.id))
        {
            let mut all = self.fenced.lock();
            all.retain(|_, at_ms| now_ms.saturating_sub(*at_ms) < SHOWN_FOR_MS);
            all.insert(broker.id, now_ms);
        }
    }

    /// Returns whether a broker was fenced recently.
    pub(crate) fn is_newly_fenced(&self, node: NodeId, now_ms: u64) -> bool {
        self.fenced.lock().get(&node).is_some_and(|at_ms| now_ms.saturating_sub(*at_ms) < SHOWN_FOR_MS)
    }

    /// Returns the exited nodes. The list is empty except right after a failure.
    pub(crate) fn nodes(&self, image: &Image, now_ms: u64) -> Vec<NodeId> {
        let nodes = self.nodes.lock();
        let gone = nodes.iter().filter(|(node, (epoch, at_ms))| {
            now_ms.saturating_sub(*at_ms) < BELIEVED_FOR_MS
                && image.broker(**node).is_some_and(|registered| registered.epoch == *epoch)
        });
        gone.map(|(node, _)| *node).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chronik_context::testing::image;

    #[test]
    fn a_node_is_gone_until_it_is_back_or_the_quorum_has_had_its_time() {
        let (gone, cluster) = (ExitedNodes::default(), image(3, &[]));
        assert_eq!(gone.nodes(&cluster, 0), [0; 0]);
        gone.note(2, &cluster, 100);
        gone.note(2, &cluster, 1_500);
        assert_eq!(gone.nodes(&cluster, 1_600), [2]);
        assert_eq!(gone.nodes(&cluster, 100 + BELIEVED_FOR_MS), [0; 0], "since the first refusal");
        gone.forget(2);
        gone.note(2, &cluster, 5_000);
        assert_eq!(gone.nodes(&cluster, 5_000), [2]);
        gone.forget(2);
        assert_eq!(gone.nodes(&cluster, 5_000), [0; 0]);
        gone.note(7, &cluster, 5_000);
        assert_eq!(gone.nodes(&cluster, 5_000), [0; 0], "it is no broker");
    }

    #[test]
    fn a_broker_is_shown_for_a_while_after_it_was_fenced() {
        let (gone, whole, less) = (ExitedNodes::default(), image(3, &[]), image(3, &[2]));
        gone.on_image(&Image::default(), &less, 0);
        assert!(!gone.is_newly_fenced(2, 0), "it was fenced when this node first heard of it");
        gone.on_image(&whole, &less, 100);
        assert!(gone.is_newly_fenced(2, 100 + SHOWN_FOR_MS - 1));
        assert!(!gone.is_newly_fenced(2, 100 + SHOWN_FOR_MS));
        assert!(!gone.is_newly_fenced(1, 100));
    }
}
