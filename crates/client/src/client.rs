//! The cluster client: cached metadata, and the routing of requests over one connection per broker.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::sync::Mutex;
use chronik_base::{ErrorCode, KafkaApi, NodeId, TopicId};
use chronik_protocol::messages::find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
use chronik_protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use chronik_protocol::{Request, Str};
use futures_util::future::BoxFuture;
use tokio::time::Instant;

use crate::api_kinds::is_read_only;
use crate::backoff::RetryBackoff;
use crate::connection::{BrokerConnection, OpenError};
use crate::error::is_retriable;
use crate::pool::{BrokerDialer, BrokerPool, PoolPolicy, PooledConnection};
use crate::{ClientError, ClientOptions, Unreachable};

/// The key types of FindCoordinator.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;

/// The destination of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum To<'a> {
    /// Any reachable broker.
    Any,
    /// The controller.
    Controller,
    /// A specific broker.
    Broker(NodeId),
    /// The coordinator of this group.
    Group(&'a str),
    /// The coordinator of this transactional id.
    Transaction(&'a str),
}

/// The metadata of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicMetadata {
    /// The topic name.
    pub name: String,
    /// The topic id, or zero if the broker has none.
    pub id: TopicId,
    /// The partitions by index.
    pub partitions: BTreeMap<i32, PartitionMetadata>,
}

/// The metadata of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionMetadata {
    /// The leader, if there is one.
    pub leader: Option<NodeId>,
    /// The leader epoch, or -1 if unknown.
    pub leader_epoch: i32,
    /// The replicas, with the preferred leader first.
    pub replicas: Vec<NodeId>,
    /// The in-sync replicas.
    pub isr: Vec<NodeId>,
}

/// A client of one cluster. Clones share connections and cached metadata.
#[derive(Clone)]
pub struct Client {
    shared: Arc<ClientInner>,
}

struct ClientInner {
    pool: BrokerPool<ClientDialer>,
    known: Mutex<MetadataCache>,
}

/// The cached cluster metadata. The pool has the brokers.
#[derive(Default)]
struct MetadataCache {
    controller: Option<NodeId>,
    topics: HashMap<String, TopicMetadata>,
}

struct ClientDialer {
    options: ClientOptions,
    /// The in-process transport, for a client inside a node.
    within: Option<Arc<dyn KafkaApi>>,
}

impl BrokerDialer for ClientDialer {
    type Error = OpenError;

    fn dial<'a>(
        &'a self,
        broker: Option<NodeId>,
        address: &'a str,
    ) -> BoxFuture<'a, Result<BrokerConnection, OpenError>> {
        Box::pin(async move {
            let opened = match &self.within {
                Some(api) => {
                    BrokerConnection::within(Arc::clone(api), broker, &self.options).await.map_err(Into::into)
                }
                None => BrokerConnection::open(address, &self.options).await,
            };
            opened.map_err(|error| OpenError::new(error, &self.options))
        })
    }
}

/// Requests to a broker keep their order, and a bootstrap server is used for as long as it works: it may be the only
/// reachable address.
const POOL_POLICY: PoolPolicy = PoolPolicy {
    is_serial: true,
    defers_after_failure: false,
    rotation: Duration::MAX,
    search_timeout: Duration::MAX,
};

/// A node that is joining its cluster holds a request for longer than this before it closes the connection. A broker that
/// requires authentication closes it at once.
const HELD_WHILE_JOINING: Duration = Duration::from_secs(1);

/// How long to wait for an unreachable leader to be replaced. After that, its address is assumed to be wrong rather
/// than the node down.
const REPLACED_WITHIN: Duration = Duration::from_secs(5);

impl Client {
    /// Connects to the first bootstrap server that responds.
    ///
    /// # Errors
    /// [`ClientError::BadAddress`]; [`ClientError::Authentication`] if no server accepts the connection and one rejects
    /// it; otherwise [`ClientError::NoBootstrap`] with the reason for each server.
    pub async fn connect(options: ClientOptions) -> Result<Self, ClientError> {
        let bootstrap = chronik_base::parse_servers(&options.bootstrap)?;
        let client = Self::new(options, bootstrap, None);
        client.any().await?;
        Ok(client)
    }

    /// Creates an in-process client that acts as the principal of `api`. It needs no connection and is cheap to create.
    /// Only the timeouts and the client id of `options` are used.
    pub fn within(api: Arc<dyn KafkaApi>, options: ClientOptions) -> Self {
        Self::new(options, Vec::new(), Some(api))
    }

    fn new(options: ClientOptions, bootstrap: Vec<String>, within: Option<Arc<dyn KafkaApi>>) -> Self {
        let pool = BrokerPool::new(ClientDialer { options, within }, bootstrap, POOL_POLICY);
        Self { shared: Arc::new(ClientInner { pool, known: Mutex::default() }) }
    }

    /// Returns the client's options.
    pub fn options(&self) -> &ClientOptions {
        &self.shared.pool.dialer().options
    }

    /// Sends a request in the highest version that both sides support.
    ///
    /// # Errors
    /// Fails if there is no response. The caller must check the error codes in the response.
    pub async fn send<R: Request + Clone>(
        &self,
        to: To<'_>,
        request: &R,
    ) -> Result<R::Response, ClientError> {
        self.send_up_to(to, i16::MAX, |_| request.clone()).await
    }

    /// Like [`Client::send`], but builds the request for the negotiated version, which is at most `version_max`. Later
    /// versions of some requests identify topics by id, or have different fields.
    ///
    /// # Errors
    /// As [`Client::send`].
    pub async fn send_up_to<R: Request>(
        &self,
        to: To<'_>,
        version_max: i16,
        make: impl FnOnce(i16) -> R,
    ) -> Result<R::Response, ClientError> {
        self.send_with_extra_timeout(to, version_max, Duration::ZERO, make).await
    }

    /// Sends a request that blocks at the broker, and extends the request timeout by `longer`.
    ///
    /// # Errors
    /// As [`Client::send`].
    pub async fn send_with_extra_timeout<R: Request>(
        &self,
        to: To<'_>,
        version_max: i16,
        longer: Duration,
        make: impl FnOnce(i16) -> R,
    ) -> Result<R::Response, ClientError> {
        let mut connection = self.connection(to).await?;
        let version = connection.pick_version::<R>(version_max)?;
        let request = make(version);
        // In-process, such an error is a timeout or a missing node, which a second attempt would only prolong.
        let mut may_repeat = is_read_only(R::KEY) && !self.is_in_process();
        loop {
            let result = connection.send(version, longer, &request).await;
            if !(std::mem::take(&mut may_repeat) && matches!(result, Err(ClientError::Io { .. }))) {
                return result;
            }
            connection.defer();
            drop(connection);
            match self.connection(to).await {
                Ok(next) if next.pick_version::<R>(version).is_ok_and(|picked| picked == version) => {
                    connection = next
                }
                _ => return result,
            }
        }
    }

    /// Sends a request that has no response.
    ///
    /// # Errors
    /// Fails if the request cannot be sent.
    pub(crate) async fn send_one_way<R: Request>(
        &self,
        to: To<'_>,
        version_max: i16,
        make: impl FnOnce(i16) -> R,
    ) -> Result<(), ClientError> {
        self.connection(to).await?.send_one_way(version_max, make).await
    }

    /// Boxed, so that it is compiled once, and not in each crate that sends a request.
    fn connection<'a>(&'a self, to: To<'a>) -> BoxFuture<'a, Result<PooledConnection, ClientError>> {
        Box::pin(async move {
            match to {
                To::Any => self.any().await,
                To::Controller => self.controller().await,
                To::Broker(id) => self.broker(id).await,
                To::Group(group) => {
                    let id = self.coordinator(group).await?;
                    self.broker(id).await
                }
                To::Transaction(transactional_id) => {
                    let id = self.coordinator_of(TRANSACTION, transactional_id).await?;
                    self.broker(id).await
                }
            }
        })
    }

    fn is_in_process(&self) -> bool {
        self.shared.pool.dialer().within.is_some()
    }

    async fn any(&self) -> Result<PooledConnection, ClientError> {
        let acquired = match self.is_in_process() {
            true => {
                let address = "this node";
                self.shared
                    .pool
                    .acquire(None, address)
                    .await
                    .map_err(|error| vec![(address.to_owned(), error)])
            }
            false => self.shared.pool.acquire_any().await,
        };
        acquired.map_err(|failures| {
            let mut tried = Vec::new();
            for (address, error) in failures {
                match error {
                    OpenError::Unreachable(reason) => tried.push((address, reason)),
                    OpenError::Rejected(reason) => return ClientError::Authentication { address, reason },
                }
            }
            ClientError::NoBootstrap(Unreachable(tried))
        })
    }

    /// Sends a request to any reachable broker. A broker may have closed the connection since its last response,
    /// because the connection was idle or the broker is redirecting its clients. One that has not joined its cluster yet
    /// closes it instead of responding.
    pub(crate) async fn send_to_any<R: Request>(
        &self,
        version_max: i16,
        make: impl Fn(i16) -> R,
    ) -> Result<R::Response, ClientError> {
        let mut backoff = RetryBackoff::new(self.options().request_timeout);
        let mut attempts = 0;
        loop {
            let mut connection = self.connection(To::Any).await?;
            let began = Instant::now();
            let result = connection.call(version_max, Duration::ZERO, &make).await;
            let Err(ClientError::Io { .. }) = &result else { return result };
            connection.defer();
            drop(connection);
            attempts += 1;
            let is_repeated = attempts <= self.shared.pool.bootstrap_count().max(1)
                || (began.elapsed() >= HELD_WHILE_JOINING && backoff.pause().await);
            if !is_repeated {
                return result;
            }
        }
    }

    async fn controller(&self) -> Result<PooledConnection, ClientError> {
        self.metadata(Some(&[]), false).await?;
        // Brokers that report no controller forward requests themselves.
        match self.known(|known| known.controller) {
            Some(id) => self.broker(id).await,
            None => self.any().await,
        }
    }

    async fn broker(&self, id: NodeId) -> Result<PooledConnection, ClientError> {
        let pool = &self.shared.pool;
        let mut address = if self.is_in_process() { Some(format!("node {id}")) } else { pool.address(id) };
        if address.is_none() {
            self.metadata(Some(&[]), false).await?;
            address = pool.address(id);
        }
        let address = address.ok_or_else(|| ClientError::UnknownBroker { id, known: pool.broker_ids() })?;
        let acquired = pool.acquire(Some(id), &address).await;
        acquired.map_err(|error| match error {
            OpenError::Unreachable(reason) => {
                ClientError::BrokerUnreachable { id, tried: Unreachable(vec![(address, reason)]) }
            }
            OpenError::Rejected(reason) => ClientError::Authentication { address, reason },
        })
    }

    /// Finds the coordinator of `group`, and retries while none is available.
    ///
    /// # Errors
    /// Fails if no coordinator is found.
    pub async fn coordinator(&self, group: &str) -> Result<NodeId, ClientError> {
        self.coordinator_of(GROUP, group).await
    }

    async fn coordinator_of(&self, key_type: i8, name: &str) -> Result<NodeId, ClientError> {
        let mut backoff = RetryBackoff::new(self.options().request_timeout);
        loop {
            let found: FindCoordinatorResponse = {
                let make = |version| FindCoordinatorRequest {
                    key: if version < 4 { Str::from(name) } else { Str::EMPTY },
                    coordinator_keys: if version < 4 { Vec::new() } else { vec![Str::from(name)] },
                    key_type,
                };
                // Version 6 only adds share groups.
                self.send_to_any(5, make).await?
            };
            let (code, message, id, host, port) = match found.coordinators.into_iter().next() {
                Some(one) => (one.error_code, one.error_message, one.node_id, one.host, one.port),
                None => (found.error_code, found.error_message, found.node_id, found.host, found.port),
            };
            if code == 0 {
                self.shared.pool.add_broker(id, broker_address(&host, port));
                return Ok(id);
            }
            if !is_retriable(code) || !backoff.pause().await {
                ClientError::check(code, message.as_deref(), || {
                    let what = if key_type == GROUP { "group" } else { "transactional id" };
                    format!("coordinator of {what} {name}")
                })?;
            }
        }
    }

    /// Fetches metadata for the named topics, or for all topics if `None`. With `create`, the broker may auto-create
    /// missing topics. The response is cached for leader lookups. The caller must check per-topic error codes.
    ///
    /// # Errors
    /// Fails if there is no response.
    pub async fn metadata(
        &self,
        topics: Option<&[&str]>,
        create: bool,
    ) -> Result<MetadataResponse, ClientError> {
        let make = |version| MetadataRequest {
            allow_auto_topic_creation: create && version >= 4,
            ..metadata_request(topics)
        };
        let response: MetadataResponse = self.send_to_any(i16::MAX, make).await?;
        let brokers = response.brokers.iter().map(|one| (one.node_id, broker_address(&one.host, one.port)));
        self.shared.pool.set_brokers(brokers.collect());
        self.know(|known| known.learn(&response));
        Ok(response)
    }

    /// Returns a topic's metadata, from the cache or the cluster. Waits while a new topic elects its first leaders.
    ///
    /// # Errors
    /// [`ClientError::Refused`] if the topic does not exist.
    pub async fn topic(&self, name: &str, create: bool) -> Result<TopicMetadata, ClientError> {
        if let Some(topic) = self.known(|known| known.topics.get(name).cloned()) {
            return Ok(topic);
        }
        let mut backoff = RetryBackoff::new(self.options().request_timeout);
        loop {
            let response = self.metadata(Some(&[name]), create).await?;
            let code =
                response.topics.first().map_or(ErrorCode::UnknownTopicOrPartition.code(), |t| t.error_code);
            let topic = self.known(|known| known.topics.get(name).cloned());
            if let (0, Some(topic)) = (code, topic) {
                return Ok(topic);
            }
            // Without auto-creation, waiting for a missing topic is pointless.
            let waits = is_retriable(code) && (create || code != ErrorCode::UnknownTopicOrPartition.code());
            if !waits || !backoff.pause().await {
                ClientError::check(code, None, || format!("topic {name}"))?;
            }
        }
    }

    /// Returns the reachable leader of a partition. Waits for a leader that has just failed to be replaced.
    ///
    /// # Errors
    /// [`ClientError::Refused`] if the partition does not exist or has no leader before the timeout;
    /// [`ClientError::BrokerUnreachable`] if an unreachable broker remains the leader.
    pub async fn leader(&self, topic: &str, partition: i32) -> Result<NodeId, ClientError> {
        let mut backoff = RetryBackoff::new(self.options().request_timeout);
        let mut until_replaced = RetryBackoff::new(self.options().request_timeout.min(REPLACED_WITHIN));
        loop {
            let known = self.topic(topic, false).await?;
            let what = || format!("{topic}-{partition}");
            let Some(found) = known.partitions.get(&partition) else {
                let message = format!("the topic has {} partitions", known.partitions.len());
                let code = ErrorCode::UnknownTopicOrPartition.code();
                return Err(ClientError::Refused { what: what(), code, message: Some(message) });
            };
            if let Some(leader) = found.leader {
                let Err(error) = self.broker(leader).await else { return Ok(leader) };
                self.forget_topic(topic);
                if !until_replaced.pause().await {
                    return Err(error);
                }
                continue;
            }
            self.forget_topic(topic);
            if !backoff.pause().await {
                ClientError::check(ErrorCode::LeaderNotAvailable.code(), None, what)?;
            }
        }
    }

    /// Invalidates a topic's cached metadata, so that its leaders are looked up again.
    pub fn forget_topic(&self, topic: &str) {
        self.know(|known| known.topics.remove(topic));
    }

    fn known<T>(&self, read: impl FnOnce(&MetadataCache) -> T) -> T {
        read(&self.shared.known.lock())
    }

    fn know<T>(&self, change: impl FnOnce(&mut MetadataCache) -> T) -> T {
        change(&mut self.shared.known.lock())
    }
}

/// Requests the metadata of the named topics, or of all with `None`, without creating any.
pub fn metadata_request(topics: Option<&[&str]>) -> MetadataRequest {
    let named = |name: &&str| MetadataRequestTopic { name: Some(Str::from(*name)), ..Default::default() };
    let topics = topics.map(|names| names.iter().map(named).collect());
    MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() }
}

/// Formats a host and port as a connectable address.
pub fn broker_address(host: &str, port: i32) -> String {
    if host.contains(':') && !host.starts_with('[') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

impl MetadataCache {
    fn learn(&mut self, response: &MetadataResponse) {
        self.controller = (response.controller_id >= 0).then_some(response.controller_id);
        for topic in &response.topics {
            let Some(name) = topic.name.as_ref().map(|name| name.to_string()) else { continue };
            if topic.error_code != 0 {
                self.topics.remove(&name);
                continue;
            }
            let partitions = topic.partitions.iter().map(|partition| {
                let leader = (partition.leader_id >= 0).then_some(partition.leader_id);
                let known = PartitionMetadata {
                    leader,
                    leader_epoch: partition.leader_epoch,
                    replicas: partition.replica_nodes.clone(),
                    isr: partition.isr_nodes.clone(),
                };
                (partition.partition_index, known)
            });
            let known =
                TopicMetadata { name: name.clone(), id: topic.topic_id, partitions: partitions.collect() };
            self.topics.insert(name, known);
        }
    }
}
