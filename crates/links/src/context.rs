//! What all components of this crate share.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::Uuid;
use chronik_base::sync::Mutex;
use chronik_context::{Metadata, Node, NodeSettings};
use chronik_meta::{Image, Link, LinkCommand, LinkSettings, LinkedTopic, MetaError, Topic};
use chronik_partitions::Replicas;
use chronik_peer::Peers;

use crate::broker_api::LinkBroker;
use crate::source::{Source, SourceConnector, SourceResult};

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

/// One client for each link's source.
pub struct SourceCache {
    connector: SourceConnector,
    by_link: Mutex<BTreeMap<Uuid, (Arc<LinkSettings>, Source)>>,
}

impl From<SourceConnector> for SourceCache {
    fn from(connector: SourceConnector) -> Self {
        Self { connector, by_link: Mutex::default() }
    }
}

impl SourceCache {
    /// Returns the client for a link's servers and properties.
    pub(crate) fn of(&self, link: &Link) -> SourceResult<Source> {
        let cached = self.by_link.lock().get(&link.id).cloned();
        let source = match cached {
            Some((settings, source)) if Arc::ptr_eq(&settings, &link.settings) => return Ok(source),
            Some((settings, source)) if has_same_connection(&settings, &link.settings) => source,
            _ => self.uncached(&link.name, &link.settings, Some(&link.source_cluster_id))?,
        };
        self.by_link.lock().insert(link.id, (link.settings.clone(), source.clone()));
        Ok(source)
    }

    /// Returns a client for settings that are not committed yet.
    pub(crate) fn uncached(
        &self,
        link: &str,
        settings: &LinkSettings,
        cluster_id: Option<&str>,
    ) -> SourceResult<Source> {
        let properties = settings.properties.expose().clone();
        self.connector.source(link, &settings.bootstrap_servers.join(","), properties, cluster_id)
    }

    /// Returns the bytes that a link's current client has received.
    pub(crate) fn received_bytes(&self, link: Uuid) -> u64 {
        self.by_link.lock().get(&link).map_or(0, |(_, source)| source.received_bytes())
    }

    /// Drops the connections and the secrets of deleted links.
    pub(crate) fn follow(&self, image: &Image) {
        self.by_link.lock().retain(|id, _| image.link_by_id(id).is_some());
    }
}

/// Returns whether both settings have the same servers and credentials.
pub(crate) fn has_same_connection(one: &LinkSettings, other: &LinkSettings) -> bool {
    one.bootstrap_servers == other.bootstrap_servers && one.properties == other.properties
}
