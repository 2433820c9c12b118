//! Cluster information shared by several APIs: available brokers and offline replicas.

use chronik_base::{NodeId, TopicId};
use chronik_meta::{Image, Partition};
use chronik_security::access::{ClientListener, is_reached_by};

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
}
