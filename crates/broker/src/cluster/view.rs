//! Cluster information shared by several APIs: available brokers, offline replicas and leaders.

use std::collections::BTreeSet;

use chronik_base::{NodeId, TopicId};
use chronik_meta::{Image, Partition, Topic};

use super::Cluster;
use crate::access::{ClientListener, ConnectionContext, is_reached_by};

/// Returns whether a broker is registered and not fenced.
pub(crate) fn is_alive(image: &Image, id: NodeId) -> bool {
    image.broker(id).is_some_and(|broker| !broker.fenced)
}

/// Returns whether a broker is alive and has `listener`.
pub(crate) fn is_shown(image: &Image, id: NodeId, listener: Option<&ClientListener>) -> bool {
    image.broker(id).is_some_and(|broker| !broker.fenced && is_reached_by(listener, broker))
}

/// Returns the replicas in offline log directories, or on brokers that are unavailable to clients of `listener`.
pub(crate) fn offline_replicas(
    image: &Image,
    (topic, index): (TopicId, i32),
    partition: &Partition,
    listener: Option<&ClientListener>,
) -> Vec<NodeId> {
    let is_offline =
        |id: &NodeId| !is_shown(image, *id, listener) || image.is_offline_replica(*id, topic, index);
    partition.replicas.iter().copied().filter(is_offline).collect()
}

/// A broker and its address for the client of one connection.
pub(crate) struct Address {
    pub(crate) id: NodeId,
    pub(crate) host: String,
    pub(crate) port: i32,
    pub(crate) rack: Option<String>,
    pub(crate) fenced: bool,
}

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
    fn replicas_of_fenced_and_unknown_brokers_are_offline() {
        let image = image(3, &[1]);
        let partition = image.partition("t", 0).unwrap();
        assert_eq!(
            (partition.leader, offline_replicas(&image, (TopicId::ZERO, 0), partition, None)),
            (2, vec![1])
        );
        assert!(!is_alive(&image, 1) && is_alive(&image, 2) && !is_alive(&image, 7));
    }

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
