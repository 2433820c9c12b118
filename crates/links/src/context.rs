//! What all components of this crate share.

use std::sync::Arc;

use chronik_context::{Metadata, Node, NodeSettings};
use chronik_meta::{LinkCommand, LinkSettings, LinkedTopic, MetaError, Topic};
use chronik_partitions::Replicas;
use chronik_peer::Peers;

use crate::broker_api::LinkBroker;
use crate::source::SourceCache;

/// A link's topic in a metadata image.
pub(crate) type MirrorTopic<'a> = (&'a Arc<Topic>, &'a Arc<LinkedTopic>);

/// The node and its replicas.
pub struct LinkContext {
    /// This node.
    pub node: Arc<Node>,
    /// Its settings.
    pub settings: Arc<NodeSettings>,
    /// The cluster metadata.
    pub metadata: Arc<Metadata>,
    /// The local replicas.
    pub replicas: Arc<Replicas>,
    /// Connections to other nodes.
    pub peers: Peers,
    /// The clients of the sources.
    pub sources: SourceCache,
    /// The broker's other components.
    pub broker: Box<dyn LinkBroker>,
}

impl LinkContext {
    /// Commits one command.
    pub(crate) async fn commit(&self, command: LinkCommand) -> Result<(), MetaError> {
        self.metadata.commit(vec![command.into()]).await.pop().ok_or(MetaError::Closed)?.map(drop)
    }
}

/// Returns whether both settings have the same servers and credentials.
pub(crate) fn has_same_connection(one: &LinkSettings, other: &LinkSettings) -> bool {
    one.bootstrap_servers == other.bootstrap_servers && one.properties == other.properties
}
