//! The current leaders, for the response to a request that went to the wrong node.

use std::collections::BTreeSet;

use chronik_base::NodeId;
use chronik_meta::{Image, Topic};
use chronik_security::access::ConnectionContext;

use super::{Address, Cluster, is_alive};

/// The current leaders and their addresses, for a response to a misdirected request (KIP-951).
#[derive(Default)]
pub(crate) struct LeaderHints {
    named: BTreeSet<NodeId>,
    gone: Vec<NodeId>,
}

impl LeaderHints {
    /// Creates hints that omit the nodes in `gone`, whose process has exited ([`Cluster::gone_nodes`]).
    pub(crate) fn new(gone: Vec<NodeId>) -> Self {
        Self { gone, ..Self::default() }
    }

    /// Returns a partition's leader and leader epoch, if the leader is available. Its address is then included in
    /// `addresses`.
    pub(crate) fn leader(
        &mut self,
        image: &Image,
        topic: Option<&Topic>,
        index: i32,
    ) -> Option<(NodeId, i32)> {
        let partition = topic?.partitions.get(index)?;
        if !is_alive(image, partition.leader) || self.gone.contains(&partition.leader) {
            return None;
        }
        self.named.insert(partition.leader);
        Some((partition.leader, partition.leader_epoch))
    }

    /// Returns the addresses of the leaders named so far.
    pub(crate) fn addresses(
        self,
        cluster: &Cluster,
        image: &Image,
        connection: &ConnectionContext,
    ) -> Vec<Address> {
        let known = self.named.iter().filter_map(|id| image.broker(*id));
        known.filter_map(|other| cluster.address_of(other, connection)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chronik_context::testing::image;

    #[test]
    fn leaders_are_named_where_there_are_any() {
        let led = image(2, &[1]);
        let mut hints = LeaderHints::default();
        assert_eq!(hints.leader(&led, led.topic("t").map(|topic| &**topic), 0), Some((2, 1)));
        assert_eq!(hints.leader(&led, led.topic("t").map(|topic| &**topic), 5), None);
        assert_eq!(hints.leader(&led, None, 0), None);
        assert_eq!(hints.named.into_iter().collect::<Vec<_>>(), [2]);
        let mut hints = LeaderHints::new(vec![2]);
        assert_eq!(hints.leader(&led, led.topic("t").map(|topic| &**topic), 0), None);
        let dead = image(2, &[1, 2]);
        assert_eq!(LeaderHints::default().leader(&dead, dead.topic("t").map(|topic| &**topic), 0), None);
    }
}
