//! Metadata (3), versions 0 to 13: describes brokers, topics and partitions, and auto-creates missing topics.
//!
//! # Topics
//! - A null list (an empty one in version 0) selects all topics. Otherwise topics are selected by name, or by id from
//!   version 10. Duplicates are listed once.
//! - A missing topic is created if both the request and `auto.create.topics.enable` allow it, and the same response
//!   describes it. If it was just deleted, the first response has no partitions and `LEADER_NOT_AVAILABLE`, as in
//!   Kafka. The error is the same if the metadata quorum does not respond. A topic that a link is about to mirror is
//!   not created.
//! - Authorized operations are also reported for missing topics, as in Kafka.
//!
//! # Brokers and leaders
//! - The response lists unfenced brokers, and those fenced within the last five seconds. If there are none, it lists
//!   all registered brokers, because librdkafka may never connect again after a response without brokers.
//! - A partition whose leader is fenced, or whose leader's process this node just saw exit, has leader -1 and
//!   `LEADER_NOT_AVAILABLE`.
//! - In its first three seconds, a node waits up to 500 ms for missing leaders, because librdkafka caches their absence.
//! - Replicas on fenced brokers are offline. Version 0 has no field for those, so it omits them and returns
//!   `REPLICA_NOT_AVAILABLE`.
//! - Addresses are those of the client's listener. Brokers without that listener are omitted, and the partitions that
//!   they lead get `LISTENER_NOT_FOUND` (`LEADER_NOT_AVAILABLE` before version 6).
//! - The controller is the metadata leader, if known. In fact, every node accepts every request.
//!
//! # Isolated and joining nodes
//! - An isolated node may have lost leadership without knowing. A client whose produce, fetch or share request it
//!   rejected for that reason sees no leader and is disconnected, since a client with no other connection would keep
//!   polling this node. Requests that it pipelined behind this one get no response. Other clients get normal responses,
//!   so that local data stays readable.
//! - A node that is waiting to join a cluster cannot know which topics exist. It [closes the connection](super::joining)
//!   instead of responding, so that the client tries another bootstrap server.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;
use std::time::Duration;

use chronik_access::{CLUSTER_NAME, Operation, ResourceKind};
use chronik_base::{ErrorCode, NodeId, TopicId, Uuid};
use chronik_context::topic_names::{OFFSETS_TOPIC, is_internal, is_reserved};
use chronik_coordination::groups::Groups;
use chronik_coordination::transactions::Transactions;
use chronik_meta::{Image, Partition, Topic};
use chronik_protocol::Str;
use chronik_protocol::messages::metadata::{
    MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponseBroker,
    MetadataResponsePartition, MetadataResponseTopic,
};
use chronik_security::access::{ClientListener, OwnedRequestContext, RequestContext};
use chronik_security::quotas::QuotaManager;

use super::joining::FORMATION_WAIT;
use crate::administration::Administration;
use crate::call::{Call, MaybeLastResponse};
use crate::cluster::Cluster;
use crate::cluster::{Address, is_alive, is_shown, offline_replicas};
use crate::outcome::Outcome;

/// The first version whose clients know `LISTENER_NOT_FOUND`.
const LISTENER_NOT_FOUND_FROM: i16 = 6;

/// How long a node's first clients wait for partitions that have no leader.
const ELECTION_WAIT: Duration = Duration::from_millis(500);

pub(crate) fn handle(
    call: &Call<'_>,
    mut request: MetadataRequest,
    cluster: &Arc<Cluster>,
    administration: &Arc<Administration>,
    groups: &Arc<Groups>,
    transactions: &Arc<Transactions>,
    quotas: &Arc<QuotaManager>,
) -> Outcome {
    if call.version == 0 && request.topics.as_ref().is_some_and(Vec::is_empty) {
        request.topics = None;
    }
    if let Some(topics) = &mut request.topics {
        keep_each_once(topics);
    }
    let (version, responder) = (call.version, call.responder);
    let mut creation = Creation::new(call.requester, missing(administration, &request, version));
    if call.is_limited {
        let count = usize::try_from(administration.settings().config.num_partitions).unwrap_or(0);
        let image = administration.image();
        // Clients keep requesting a topic that cannot be created. That must not consume their quota.
        let is_made = |name: &Str| !is_reserved(name) && image.check_name(name).is_ok();
        let is_free = |name: &Str| is_internal(name) || !is_made(name);
        creation.allowed.retain(|name| is_free(name) || call.change_partitions(quotas, count).is_ok());
    }
    let query = MetadataQuery {
        requester: call.requester.later(),
        version,
        topic_operations: request.include_topic_authorized_operations,
        cluster_operations: request.include_cluster_authorized_operations,
        creation,
    };
    let (cluster, administration) = (cluster.clone(), administration.clone());
    let (groups, transactions) = (groups.clone(), transactions.clone());
    if cluster.is_starting(FORMATION_WAIT) || !cluster.image().brokers().any(|other| !other.fenced) {
        // Clients cache a response without leaders: librdkafka for up to 15 minutes.
        return call.spawn_response(async move {
            cluster.formed(FORMATION_WAIT).await;
            wait_for_leaders(&cluster, &request).await;
            let missing = query.creation.allowed.iter().filter(|name| !is_internal(name)).cloned().collect();
            let undecided = create(&administration, &query, missing).await;
            let mut response = build_response(&cluster, &request, &query);
            mark_undecided(&mut response.body, &undecided);
            responder.frame_of(&response)
        });
    }
    let (internal, missing): (Vec<Str>, Vec<Str>) =
        query.creation.allowed.iter().cloned().partition(|name| is_internal(name));
    if internal.is_empty() && missing.is_empty() && !expects_leaders(&cluster, &request) {
        // Build the response when it is sent. It may queue behind produces that wait for a failed replica, and would be
        // stale by then.
        return call.in_turn(move || build_response(&cluster, &request, &query));
    }
    call.spawn_response(async move {
        for name in internal {
            // A failure is logged, and the topic is reported as missing.
            let _ = match &*name {
                OFFSETS_TOPIC => groups.create_topic().await,
                _ => transactions.create_topic().await,
            };
        }
        let deleted = cluster.take_newly_deleted(&missing);
        let undecided = create(&administration, &query, missing).await;
        wait_for_leaders(&cluster, &request).await;
        let mut response = build_response(&cluster, &request, &query);
        mark_undecided(&mut response.body, &undecided);
        for topic in &mut response.body.topics {
            if topic.error_code == 0 && topic.name.as_ref().is_some_and(|name| deleted.contains(name)) {
                topic.error_code = ErrorCode::LeaderNotAvailable.code();
                topic.partitions.clear();
            }
        }
        responder.frame_of(&response)
    })
}

/// Auto-creates topics, and returns those about which the metadata quorum did not respond.
async fn create(administration: &Administration, query: &MetadataQuery, names: Vec<Str>) -> HashSet<Str> {
    if names.is_empty() {
        return HashSet::new();
    }
    let requester = query.requester.now();
    let creation = administration.create_missing_topics(names).await;
    requester.record(creation.changes);
    creation.undecided
}

/// An outage must not look like a wrong name, for which librdkafka drops its records.
fn mark_undecided(response: &mut MetadataResponse, undecided: &HashSet<Str>) {
    for topic in &mut response.topics {
        let is_missing = topic.error_code == ErrorCode::UnknownTopicOrPartition.code();
        if is_missing && topic.name.as_ref().is_some_and(|name| undecided.contains(name)) {
            topic.error_code = ErrorCode::LeaderNotAvailable.code();
        }
    }
}

/// Returns whether this node has just started, and a requested partition has no leader. When a whole cluster restarts,
/// that is so between the registration of the last in-sync replica and its unfencing.
fn expects_leaders(cluster: &Cluster, request: &MetadataRequest) -> bool {
    let image = cluster.image();
    let lacks_leader = |topic: &Arc<Topic>| topic.partitions.iter().any(|(_, state)| state.leader < 0);
    cluster.uptime() < FORMATION_WAIT
        && match &request.topics {
            None => image.topics().any(lacks_leader),
            Some(topics) => {
                topics.iter().filter_map(|topic| image.topic(topic.name.as_ref()?)).any(lacks_leader)
            }
        }
}

async fn wait_for_leaders(cluster: &Cluster, request: &MetadataRequest) {
    let elected = async {
        while expects_leaders(cluster, request) {
            tokio::time::sleep(ELECTION_WAIT / 20).await;
        }
    };
    let _ = tokio::time::timeout(ELECTION_WAIT, elected).await;
}

/// Removes duplicate topics. A topic's entry is many times longer than its name, so a few megabytes of one repeated
/// name would exhaust the node's memory.
fn keep_each_once(topics: &mut Vec<MetadataRequestTopic>) {
    if topics.len() > 1 {
        let mut known = HashSet::new();
        topics.retain(|topic| {
            // The name is ignored if there is an id.
            let name = topic.name.as_ref().filter(|_| topic.topic_id.is_zero());
            known.insert((topic.topic_id, name.cloned()))
        });
    }
}

/// The requester and the context needed to build the response.
struct MetadataQuery {
    requester: OwnedRequestContext,
    version: i16,
    topic_operations: bool,
    cluster_operations: bool,
    creation: Creation,
}

/// The missing topics that the request would auto-create.
struct Creation {
    /// Topics that the client may describe and create.
    allowed: Vec<Str>,
    /// Topics that the client may describe but not create.
    denied: BTreeSet<Str>,
}

impl Creation {
    fn new(requester: RequestContext<'_>, missing: Vec<Str>) -> Self {
        if missing.is_empty() || !requester.is_checked() {
            return Self { allowed: missing, denied: BTreeSet::new() };
        }
        let may_create_all = requester.sees(Operation::Create, ResourceKind::Cluster, CLUSTER_NAME);
        let may_see = |name: &Str| requester.sees(Operation::Describe, ResourceKind::Topic, name);
        let may_create =
            |name: &Str| may_create_all || requester.may(Operation::Create, ResourceKind::Topic, name);
        let (allowed, denied): (Vec<Str>, Vec<Str>) =
            missing.into_iter().filter(may_see).partition(may_create);
        Self { allowed, denied: denied.into_iter().collect() }
    }
}

/// Returns the topics to auto-create before responding.
fn missing(administration: &Administration, request: &MetadataRequest, version: i16) -> Vec<Str> {
    let requested = version < 4 || request.allow_auto_topic_creation;
    if !requested || !administration.settings().config.auto_create_topics_enable {
        return Vec::new();
    }
    let image = administration.image();
    let topics = request.topics.iter().flatten().filter_map(|topic| topic.name.as_ref());
    topics.filter(|name| image.topic(name).is_none()).cloned().collect()
}

/// The inputs for building topic entries.
struct TopicDescriber<'a> {
    image: &'a Image,
    /// Nodes that the image names as leaders, but that this node knows to be unavailable.
    gone: &'a [NodeId],
    version: i16,
    /// The client's named listener, if any.
    listener: Option<&'a ClientListener>,
    /// `None` skips authorization.
    query: Option<&'a MetadataQuery>,
}

fn build_response(
    cluster: &Cluster,
    request: &MetadataRequest,
    query: &MetadataQuery,
) -> MaybeLastResponse<MetadataResponse> {
    let image = cluster.image();
    let mut gone = cluster.gone_nodes(&image);
    let requester = query.requester.now();
    let last = cluster.sends_away(requester.connection());
    if last {
        gone.push(cluster.own_id());
    }
    let listener = requester.connection().listener();
    let view =
        TopicDescriber { image: &image, gone: &gone, version: query.version, listener, query: Some(query) };
    let topics = match &request.topics {
        None => {
            let seen =
                |topic: &&Arc<Topic>| requester.sees(Operation::Describe, ResourceKind::Topic, &topic.name);
            image.topics().filter(seen).map(|topic| view.found(topic)).collect()
        }
        Some(requested) => requested.iter().map(|topic| view.one(topic)).collect(),
    };
    let addresses = cluster.shown_brokers(&image, requester.connection()).into_iter();
    let brokers = addresses.map(|Address { id, host, port, rack, .. }| MetadataResponseBroker {
        node_id: id,
        host: Str::from(host),
        port,
        rack: rack.map(Str::from),
    });
    let body = MetadataResponse {
        brokers: brokers.collect(),
        cluster_id: Some(Str::from(image.cluster_id().to_string())),
        controller_id: cluster.controller_id(&image, listener),
        topics,
        cluster_authorized_operations: requester.cluster_operations(query.cluster_operations),
        ..MetadataResponse::default()
    };
    MaybeLastResponse { body, last }
}

impl TopicDescriber<'_> {
    fn one(&self, requested: &MetadataRequestTopic) -> MetadataResponseTopic {
        let by_id = !requested.topic_id.is_zero();
        let topic = match &requested.name {
            _ if by_id => self.image.topic_by_id(&requested.topic_id),
            Some(name) => self.image.topic(name),
            None => None,
        };
        let name = topic.map(|topic| &*topic.name).or(requested.name.as_deref());
        let error = match (&topic, &requested.name) {
            _ if name.is_some_and(|name| !self.may_see(name)) => ErrorCode::TopicAuthorizationFailed,
            (Some(topic), _) => return self.found(topic),
            (None, _) if by_id => ErrorCode::UnknownTopicId,
            (None, Some(name)) if chronik_meta::topic_name_problem(name).is_some() => {
                ErrorCode::InvalidTopicException
            }
            (None, _) => ErrorCode::UnknownTopicOrPartition,
        };
        let is_reported = !by_id && error != ErrorCode::TopicAuthorizationFailed;
        MetadataResponseTopic {
            error_code: error.code(),
            // The name stays null for a lookup by id. Versions before 12 cannot carry a null name.
            name: if by_id { None } else { Some(requested.name.clone().unwrap_or_default()) },
            topic_id: if by_id { requested.topic_id } else { Uuid::ZERO },
            topic_authorized_operations: name
                .filter(|_| is_reported)
                .map_or(i32::MIN, |name| self.operations(name)),
            ..MetadataResponseTopic::default()
        }
    }

    /// Returns whether the client may describe a topic and, if it is missing, create it.
    fn may_see(&self, name: &str) -> bool {
        self.query.is_none_or(|query| {
            query.requester.now().may(Operation::Describe, ResourceKind::Topic, name)
                && !query.creation.denied.contains(name)
        })
    }

    fn found(&self, topic: &Topic) -> MetadataResponseTopic {
        MetadataResponseTopic {
            error_code: 0,
            name: Some(Str::from(&*topic.name)),
            topic_id: topic.id,
            is_internal: is_internal(&topic.name),
            partitions: topic
                .partitions
                .iter()
                .map(|(index, partition)| self.partition(topic.id, index, partition))
                .collect(),
            topic_authorized_operations: self.operations(&topic.name),
        }
    }

    /// Returns the client's authorized operations on a topic.
    fn operations(&self, name: &str) -> i32 {
        self.query.map_or(i32::MIN, |query| {
            query.requester.now().operations(ResourceKind::Topic, name, query.topic_operations)
        })
    }

    fn partition(&self, topic: TopicId, index: i32, partition: &Partition) -> MetadataResponsePartition {
        let shown = |nodes: &[NodeId]| -> Vec<NodeId> {
            let nodes = nodes.iter().copied();
            nodes.filter(|id| self.version > 0 || is_shown(self.image, *id, self.listener)).collect()
        };
        let (replica_nodes, isr_nodes) = (shown(&partition.replicas), shown(&partition.isr));
        let is_led = is_alive(self.image, partition.leader) && !self.gone.contains(&partition.leader);
        let is_reported = is_led && is_shown(self.image, partition.leader, self.listener);
        let error = if is_led && !is_reported && self.version >= LISTENER_NOT_FOUND_FROM {
            ErrorCode::ListenerNotFound
        } else if !is_reported {
            ErrorCode::LeaderNotAvailable
        } else if replica_nodes.len() < partition.replicas.len() || isr_nodes.len() < partition.isr.len() {
            ErrorCode::ReplicaNotAvailable
        } else {
            ErrorCode::None
        };
        MetadataResponsePartition {
            error_code: error.code(),
            partition_index: index,
            leader_id: if is_reported { partition.leader } else { -1 },
            leader_epoch: partition.leader_epoch,
            replica_nodes,
            isr_nodes,
            offline_replicas: offline_replicas(self.image, (topic, index), partition, self.listener),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chronik_context::testing::image;

    fn partition(image: &Image, version: i16) -> MetadataResponsePartition {
        partition_without(image, &[], version)
    }

    fn partition_without(image: &Image, gone: &[NodeId], version: i16) -> MetadataResponsePartition {
        TopicDescriber { image, gone, version, listener: None, query: None }
            .found(image.topic("t").unwrap())
            .partitions
            .remove(0)
    }

    #[test]
    fn replicas_that_are_away_are_offline_and_old_clients_do_not_see_them() {
        let image = image(3, &[1]);
        let shown = partition(&image, 12);
        assert_eq!((shown.error_code, shown.leader_id, shown.leader_epoch), (0, 2, 1));
        assert_eq!(
            (shown.replica_nodes, shown.isr_nodes, shown.offline_replicas),
            (vec![1, 2, 3], vec![2, 3], vec![1])
        );
        let old = partition(&image, 0);
        assert_eq!(old.error_code, ErrorCode::ReplicaNotAvailable.code());
        assert_eq!((old.leader_id, old.replica_nodes), (2, vec![2, 3]));
    }

    #[test]
    fn without_a_leader_there_is_an_error_and_none_is_named() {
        let image = image(2, &[2, 1]);
        for version in [0, 1, 13] {
            let shown = partition(&image, version);
            assert_eq!((shown.error_code, shown.leader_id), (ErrorCode::LeaderNotAvailable.code(), -1));
        }
        assert_eq!(partition(&image, 1).isr_nodes, [1]);
    }

    #[test]
    fn a_leader_whose_process_ended_is_not_named() {
        let image = image(2, &[]);
        assert_eq!(partition_without(&image, &[2], 12).leader_id, 1);
        let shown = partition_without(&image, &[1], 12);
        assert_eq!((shown.error_code, shown.leader_id), (ErrorCode::LeaderNotAvailable.code(), -1));
        assert_eq!(shown.offline_replicas, [0; 0]);
    }
}
