//! This node's view of the cluster: how to reach the other nodes, and how to present them to clients.

mod deleted;
mod gone;
mod hints;
mod view;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use chronik_base::NodeId;
use chronik_context::{INTERNAL_LISTENER, Metadata, Node};
use chronik_log::PartitionKey;
use chronik_meta::{Broker as RegisteredBroker, Endpoint, Image, TopicChange};
use chronik_partitions::Partition;
use chronik_peer::{NodeRegistration, Peers};
use chronik_protocol::Str;
use chronik_security::access::{ClientListener, ConnectionContext, endpoint_by, is_reached_by};

use deleted::RecentDeletions;
use gone::ExitedNodes;

pub(crate) use hints::LeaderHints;
pub(crate) use view::{Address, is_alive, is_shown, offline_replicas};

/// This node's view of the cluster.
pub(crate) struct Cluster {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    peers: Peers,
    /// The advertised address, which overrides the one that clients connected to.
    advertised: Option<(String, u16)>,
    /// Nodes whose addresses are in the settings.
    first_peers: Vec<(NodeId, String)>,
    /// Whether the node has or expects peers, which binds it to its cluster.
    is_bound: bool,
    /// Whether the cluster id has been announced to other nodes.
    is_announced: AtomicBool,
    /// Nodes whose process has just exited.
    gone: ExitedNodes,
    /// Recently deleted topics.
    deleted: RecentDeletions,
    started_ms: u64,
}

/// The inputs of the cluster view other than the metadata.
pub(crate) struct ClusterOptions {
    pub(crate) advertised: Option<(String, u16)>,
    pub(crate) first_peers: Vec<(NodeId, String)>,
    pub(crate) is_bound: bool,
}

impl Cluster {
    /// Connects to the nodes that the settings and the metadata name.
    pub(crate) fn new(
        node: Arc<Node>,
        metadata: Arc<Metadata>,
        peers: Peers,
        options: ClusterOptions,
    ) -> Arc<Self> {
        let cluster = Arc::new(Self {
            started_ms: node.now_ms(),
            node,
            metadata,
            peers,
            advertised: options.advertised,
            first_peers: options.first_peers,
            is_bound: options.is_bound,
            is_announced: AtomicBool::new(false),
            gone: ExitedNodes::default(),
            deleted: RecentDeletions::default(),
        });
        let image = cluster.metadata.image();
        cluster.announce_cluster_id(&image);
        cluster.dial(&image);
        cluster
    }

    /// Applies a metadata change.
    pub(crate) fn follow(&self, before: &Image, after: &Image, changes: &[TopicChange]) {
        self.announce_cluster_id(after);
        if !before.brokers().eq(after.brokers()) {
            self.gone.on_image(before, after, self.node.now_ms());
            self.dial(after);
        }
        let deleted = changes.iter().filter(|change| change.after.is_none());
        for topic in deleted.filter_map(|change| change.before.as_ref()) {
            self.deleted.note(&topic.name, self.node.now_ms());
        }
    }

    /// Announces this node's cluster id to its peers. An empty node without peers does not, because it may still be
    /// invited into another cluster.
    fn announce_cluster_id(&self, image: &Image) {
        let is_bound = self.is_bound || image.topic_count() > 0;
        if is_bound && !image.cluster_id().is_zero() && !self.is_announced.swap(true, Ordering::AcqRel) {
            self.peers.set_cluster_id(image.cluster_id());
        }
    }

    /// Passes the registrations to the peer connections, which admit and dial nodes by them.
    fn dial(&self, image: &Image) {
        let registrations = image.brokers().map(|broker| NodeRegistration {
            node_id: broker.id,
            incarnation: broker.incarnation,
            directory: broker.directory,
            epoch: broker.epoch,
            address: broker.endpoint(INTERNAL_LISTENER).map(|Endpoint { host, port, .. }| {
                if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
            }),
        });
        let known = [&self.first_peers[..], self.metadata.quorum().former_addresses()].concat();
        self.peers.set_registrations(registrations.collect(), &known);
    }

    /// Returns the other brokers whose registered address is from before the cluster was copied or moved. A client that
    /// is sent there would reach the original cluster.
    fn at_former_addresses(&self) -> Vec<NodeId> {
        let mut nodes = self.peers.at_former_addresses();
        nodes.retain(|node| *node != self.node.id);
        nodes
    }

    /// Returns the current metadata image.
    pub(crate) fn image(&self) -> Arc<Image> {
        self.metadata.image()
    }

    pub(crate) fn uptime(&self) -> Duration {
        Duration::from_millis(self.node.now_ms().saturating_sub(self.started_ms))
    }

    /// Returns whether this node started less than `within` ago, and the cluster has not admitted it or enabled
    /// its features yet.
    pub(crate) fn is_starting(&self, within: Duration) -> bool {
        self.uptime() < within
            && (self.metadata.quorum().not_ready().is_some() || self.metadata.has_due_features())
    }

    /// Waits up to `most` for the cluster to form, admit this node and enable its features. A client that finds a
    /// group protocol disabled does not retry.
    pub(crate) async fn formed(&self, most: Duration) {
        // After a timeout, the caller sees the state in the metadata.
        let _ = self.metadata.quorum().wait_ready(most).await;
        while self.is_starting(most) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Returns the brokers to list for the client of `connection`: the unfenced and the recently fenced ones, or all if
    /// it could reach none of those.
    pub(crate) fn shown_brokers(&self, image: &Image, connection: &ConnectionContext) -> Vec<Address> {
        let now_ms = self.node.now_ms();
        let mut all: Vec<_> =
            image.brokers().filter_map(|other| self.address_of(other, connection)).collect();
        let is_listed = |other: &Address| !other.fenced || self.gone.is_newly_fenced(other.id, now_ms);
        if all.iter().any(is_listed) {
            all.retain(is_listed);
        }
        all
    }

    /// Returns the nodes that must not be named as leaders: their process has just exited, or they are registered at a
    /// former address.
    pub(crate) fn gone_nodes(&self, image: &Image) -> Vec<NodeId> {
        let mut nodes = self.gone.nodes(image, self.node.now_ms());
        nodes.append(&mut self.at_former_addresses());
        nodes
    }

    /// Returns whether the client must learn the leader from another node. That is so if this node still considers
    /// itself the leader, but rejected the client's request because it may have been replaced.
    pub(crate) fn sends_away(&self, connection: &ConnectionContext) -> bool {
        connection.met_stale_leadership() && self.is_isolated()
    }

    /// Returns whether another node may lead the partition by now. A follower that has left may follow it. Without a
    /// metadata leader, no partition gets a new leader.
    pub(crate) fn doubts_leadership(&self, partition: &Partition) -> bool {
        self.is_isolated()
            || (partition.is_stalled(self.now_ms()) && self.metadata.quorum().leader().is_some())
    }

    /// Returns the partitions that this node still leads in the given epochs. Fetches the latest metadata first if
    /// another node could have taken over unnoticed.
    pub(crate) async fn still_led(&self, led: &[(PartitionKey, i32)]) -> BTreeSet<(PartitionKey, i32)> {
        let has_others = |image: &Image, key: PartitionKey| {
            let topic = image.topic_by_id(&key.topic_id);
            let partition = topic.and_then(|topic| topic.partitions.get(key.partition));
            partition.is_some_and(|partition| partition.replicas.len() > 1)
        };
        let before = self.image();
        let is_sure = !led.iter().any(|(key, _)| has_others(&before, *key))
            || self.metadata.is_up_to_date(|| self.node.now_ms()).await;
        let image = self.image();
        let leads = |(key, epoch): &(PartitionKey, i32)| {
            let topic = image.topic_by_id(&key.topic_id)?;
            let partition = topic.partitions.get(key.partition)?;
            Some(partition.leader == self.node.id && partition.leader_epoch == *epoch)
        };
        let still =
            |one: &&(PartitionKey, i32)| leads(one) == Some(true) && (is_sure || !has_others(&image, one.0));
        led.iter().filter(still).copied().collect()
    }

    /// Returns the monotonic time in milliseconds.
    pub(crate) fn now_ms(&self) -> u64 {
        self.node.now_ms()
    }

    /// Returns this node's id.
    pub(crate) fn own_id(&self) -> NodeId {
        self.node.id
    }

    /// Returns the topics that were recently deleted. Each deletion is reported once.
    pub(crate) fn take_newly_deleted(&self, names: &[Str]) -> Vec<Str> {
        self.deleted.take(names, self.node.now_ms())
    }

    /// Records that a connection to a node is up, so its process is alive.
    pub(crate) fn on_connected(&self, node: NodeId) {
        self.gone.forget(node);
    }

    /// Records that a connection to a node was refused.
    pub(crate) fn on_refused(&self, node: NodeId) {
        self.gone.note(node, &self.metadata.image(), self.node.now_ms());
    }

    /// Returns whether this node has had no contact with another voter for so long that the others may have continued
    /// without it.
    pub(crate) fn is_isolated(&self) -> bool {
        self.metadata.quorum().is_isolated(self.node.now_ms())
    }

    /// Returns whether the other voters could elect partition leaders without this node, so that losing contact with
    /// them isolates it.
    pub(crate) fn can_be_outvoted(&self) -> bool {
        self.metadata.quorum().is_isolated(u64::MAX)
    }

    /// Returns the controller id for clients of `listener`: the metadata leader if it is known, alive and has the
    /// listener, else this node, else any such broker, else -1. Every node forwards requests to the metadata leader, so
    /// any will do. An isolated node cannot forward, and names another one.
    pub(crate) fn controller_id(&self, image: &Image, listener: Option<&ClientListener>) -> NodeId {
        let (own, leader) = (self.node.id, self.metadata.controller());
        let first = if self.is_isolated() { leader } else { own };
        let others = image.brokers().map(|other| other.id).filter(|id| *id != own);
        let former = self.at_former_addresses();
        [leader, first]
            .into_iter()
            .chain(others)
            .chain([own])
            .find(|id| is_shown(image, *id, listener) && !former.contains(id))
            .unwrap_or(-1)
    }

    /// Returns the address of `other` for the client of `connection`. For this node, that is the advertised address,
    /// else the one that the client used. For other nodes, it is their registered address for the same listener.
    /// Returns `None` if `other` lacks the listener or is registered at a former address.
    pub(crate) fn address_of(
        &self,
        other: &RegisteredBroker,
        connection: &ConnectionContext,
    ) -> Option<Address> {
        let listener = connection.listener();
        let (host, port) = if other.id == self.node.id {
            let advertised = listener.map_or(&self.advertised, |listener| &listener.advertised);
            let local = || (connection.local.ip().to_canonical().to_string(), connection.local.port());
            advertised.clone().unwrap_or_else(local)
        } else if self.peers.at_former_addresses().contains(&other.id) {
            return None;
        } else {
            let endpoint = endpoint_by(listener, other);
            if endpoint.is_none() && !is_reached_by(listener, other) {
                return None;
            }
            endpoint.map_or_else(Default::default, |Endpoint { host, port, .. }| (host.clone(), *port))
        };
        let (rack, fenced) = (other.rack.clone(), other.fenced);
        Some(Address { id: other.id, host, port: i32::from(port), rack, fenced })
    }
}
