//! Connects search to the node: reading records from the broker, and calling other nodes.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::{BoxFuture, NodeId, SchemaName, TopicId, Transport};
use chronik_broker::{BESIDE_BROKER, Broker, CommittedError};
use chronik_config::NodeConfig;
use chronik_http::{CLIENT_ID, Requester};
use chronik_log::ReadError;
use chronik_meta::{Image, Topic};
use chronik_schema_registry::{ParsedSchema, Registry, SchemaScope};
use chronik_search::{Bounds, CommittedBatches, HostError, Search, SearchHost, SearchOptions, TopicInfo};
use tokio::runtime::Handle;

/// The index directory, relative to the data directory.
const DIRECTORY: &str = "search";
/// The topic settings for search.
const ENABLED: &str = "search.enabled";
const SCHEMA: &str = "search.schema";

/// How long search waits for the schema registry.
const SCHEMA_WAIT: Duration = Duration::from_secs(1);
/// The same for a query that needs recent schemas. It leaves the registry time to fall back to its cached state.
const RECENT_SCHEMAS_WAIT: Duration = Duration::from_secs(3);

/// The broker, as used by search.
struct BrokerHost {
    broker: Arc<Broker>,
    schemas: Arc<Registry>,
    /// Runs the async calls of search's own threads, which block on them. No such call needs one of those threads.
    runtime: Handle,
}

impl SearchHost for BrokerHost {
    fn node_id(&self) -> NodeId {
        self.broker.node_id()
    }

    fn is_ready(&self) -> bool {
        // Also on a full disk: removing the indexes of deleted topics frees space.
        self.broker.quorum().not_ready().is_none()
    }

    fn version(&self) -> (u64, bool) {
        (self.broker.quorum().image().offset(), self.is_ready())
    }

    fn topics(&self) -> Vec<TopicInfo> {
        let image = self.broker.quorum().image();
        image.topics().filter(|topic| is_enabled(topic)).map(|topic| self.info(&image, topic)).collect()
    }

    fn topic(&self, name: &str) -> Option<TopicInfo> {
        let image = self.broker.quorum().image();
        image.topic(name).map(|topic| self.info(&image, topic))
    }

    fn bounds(&self, topic: &TopicId, partition: i32) -> Option<Bounds> {
        let bounds = self.broker.replicas().committed().bounds(topic, partition)?;
        Some(Bounds {
            log_start: bounds.log_start,
            high_watermark: bounds.high_watermark,
            cleaned: bounds.cleaned,
        })
    }

    fn read(
        &self,
        topic: &TopicId,
        partition: i32,
        offset: i64,
        max_bytes: usize,
    ) -> Result<CommittedBatches, HostError> {
        let read = self.broker.replicas().committed().read_committed(topic, partition, offset, max_bytes);
        self.runtime
            .block_on(read)
            .map(|(bytes, next_offset)| CommittedBatches { bytes, next_offset })
            .map_err(host_error)
    }

    fn end_of_epoch(&self, topic: &TopicId, partition: i32, epoch: i32) -> Option<i64> {
        self.broker.replicas().committed().end_of_epoch(topic, partition, epoch)
    }

    fn offset_for_time(
        &self,
        topic: &TopicId,
        partition: i32,
        timestamp: i64,
    ) -> Result<Option<i64>, HostError> {
        let found = self.broker.replicas().committed().offset_for_time(topic, partition, timestamp);
        self.runtime.block_on(found).map_err(host_error)
    }

    fn schema(&self, topic: &TopicId, schema: SchemaName) -> Result<Option<Arc<ParsedSchema>>, String> {
        let image = self.broker.quorum().image();
        let Some(topic) = image.topic_by_id(topic) else { return Ok(None) };
        let scope = if self.restricts_schemas() { SchemaScope::Topic } else { SchemaScope::All };
        let found = async {
            tokio::time::timeout(SCHEMA_WAIT, self.schemas.schema_in(scope, &topic.name, schema)).await
        };
        let found = self.runtime.block_on(found);
        found.unwrap_or_else(|_| Err(format!("the schema registry did not respond within {SCHEMA_WAIT:?}")))
    }

    fn protobuf_schemas(
        &self,
        topic: &str,
        must_be_recent: bool,
    ) -> BoxFuture<Result<Vec<Arc<ParsedSchema>>, String>> {
        let (registry, topic) = (self.schemas.clone(), topic.to_owned());
        Box::pin(async move {
            let wait = if must_be_recent { RECENT_SCHEMAS_WAIT } else { SCHEMA_WAIT };
            let found = tokio::time::timeout(wait, registry.protobuf_schemas(&topic, must_be_recent)).await;
            found.unwrap_or_else(|_| Err(format!("the schema registry did not respond within {wait:?}")))
        })
    }

    fn restricts_schemas(&self) -> bool {
        self.broker.enforces_acls()
    }

    fn count_read(&self, requester: &Requester, topic: &str, partition: i32, bytes: u64, records: u64) {
        self.broker.traffic_meter().count_read(
            &requester.principal,
            CLIENT_ID,
            topic,
            partition,
            bytes,
            records,
        );
    }

    fn call(&self, node: NodeId, payload: Bytes, timeout: Duration) -> BoxFuture<Result<Bytes, String>> {
        let call = self.broker.peers().call(node, BESIDE_BROKER, payload, timeout);
        Box::pin(async move { call.await.map_err(|error| error.to_string()) })
    }
}

impl BrokerHost {
    fn info(&self, image: &Image, topic: &Topic) -> TopicInfo {
        // This node's own partitions are indexed even while it is fenced.
        let usable = |id: &NodeId| {
            *id == self.broker.node_id() || image.broker(*id).is_some_and(|broker| !broker.fenced)
        };
        let partitions = topic.partitions.iter().map(|(_, partition)| {
            let is_in_sync =
                |node: &NodeId| partition.isr.contains(node) || partition.eligible_leaders.contains(node);
            let mut nodes: Vec<NodeId> = partition.replicas.iter().copied().filter(usable).collect();
            nodes.sort_by_key(|node| (!is_in_sync(node), *node != partition.leader));
            let in_sync = nodes.iter().filter(|node| is_in_sync(node)).count();
            (nodes, in_sync)
        });
        let (replicas, in_sync) = partitions.unzip();
        TopicInfo {
            id: topic.id,
            name: topic.name.to_string(),
            enabled: is_enabled(topic),
            schema: topic.configs.get(SCHEMA).cloned().unwrap_or_default(),
            replicas,
            in_sync,
        }
    }
}

/// Starts search.
pub(crate) fn start(
    broker: &Arc<Broker>,
    schemas: &Arc<Registry>,
    config: &NodeConfig,
    data_dir: &Path,
) -> std::io::Result<Arc<Search>> {
    let options = SearchOptions {
        dir: data_dir.join(DIRECTORY),
        memory: config.search_memory,
        max_response_bytes: config.search_response_max_bytes,
        timeout_ms: config.search_timeout_ms,
        max_decompressed: config.max_decompressed_bytes,
    };
    let host = BrokerHost { broker: broker.clone(), schemas: schemas.clone(), runtime: Handle::current() };
    Search::start(config.search_enabled, options, Arc::new(host))
}

fn is_enabled(topic: &Topic) -> bool {
    topic.configs.get(ENABLED).is_some_and(|value| value == "true")
}

fn host_error(error: CommittedError) -> HostError {
    match error {
        CommittedError::NotHosted(partition) => HostError::NotHosted(partition),
        CommittedError::Log(ReadError::OutOfRange(range)) => {
            HostError::OutOfRange { offset: range.offset, start: range.log_start, end: range.log_end }
        }
        other => HostError::Log(other.to_string()),
    }
}
