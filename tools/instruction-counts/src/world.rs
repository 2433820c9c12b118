//! A whole broker in this process, with one topic of one partition.

use crate::log;
use anyhow::{Context, Result};
use broker::TestBroker;
use bytes::Bytes;
use chronik_base::Uuid;
use chronik_broker::{ConnectionContext, KafkaConnection, Outcome};
use chronik_protocol::messages::create_topics::{CreatableTopic, CreateTopicsRequest};
use chronik_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use chronik_protocol::{Request, Str};
use std::sync::Arc;
use tempfile::TempDir;
use tokio::runtime::Runtime;

#[path = "../../../crates/broker/tests/it/common/mod.rs"]
#[allow(dead_code, reason = "shared with the broker's tests, which use more of it")]
mod broker;

pub const TOPIC: &str = "guard";
/// This version identifies topics by name.
pub const PRODUCE_VERSION: i16 = 12;

/// A running broker, and one connection to it.
pub struct World {
    node: TestBroker,
    connection: Arc<KafkaConnection>,
    runtime: Runtime,
    directory: TempDir,
}

impl World {
    /// Starts a broker without authorization on an empty directory.
    pub fn start() -> Result<Self> {
        Self::start_in(tempfile::tempdir()?, "open")
    }

    /// Restarts the broker with another value of `security`.
    pub fn restart(self, security: &str) -> Result<Self> {
        self.runtime.block_on(self.node.stop());
        Self::start_in(self.directory, security)
    }

    fn start_in(directory: TempDir, security: &str) -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        // A checkpoint would move records out of memory, at a time that depends on the machine's speed.
        let settings = [("security", security), ("checkpoint.interval.ms", "3600000")];
        let node = runtime.block_on(TestBroker::start(directory.path(), &settings));
        let client = Arc::new(ConnectionContext::new("127.0.0.1:50000".parse()?, "127.0.0.1:9092".parse()?));
        let connection = node.broker.connect(client);
        Ok(Self { node, connection, runtime, directory })
    }

    /// Sends a request and waits for its response.
    pub fn send<R: Request>(&self, version: i16, request: &R) -> R::Response {
        self.runtime.block_on(self.node.send(version, request))
    }

    /// Passes a frame to the broker, as a connection does.
    pub fn handle(&self, frame: &Bytes) -> Outcome {
        self.connection.handle(frame.clone())
    }

    /// Creates [`TOPIC`] and returns its id.
    pub fn create_topic(&self) -> Result<Uuid> {
        let topic = CreatableTopic {
            name: Str::from(TOPIC),
            num_partitions: 1,
            replication_factor: 1,
            ..CreatableTopic::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 30_000, validate_only: false };
        let response = self.send(7, &request);
        Ok(response.topics.first().context("the response has no topic")?.topic_id)
    }
}

/// Returns a request with one record for [`TOPIC`].
pub fn produce_request(acks: i16) -> Result<ProduceRequest> {
    Ok(ProduceRequest {
        acks,
        timeout_ms: 30_000,
        topic_data: vec![TopicProduceData {
            name: Str::from(TOPIC),
            partition_data: vec![PartitionProduceData { index: 0, records: Some(log::batch()?) }],
            ..TopicProduceData::default()
        }],
        ..ProduceRequest::default()
    })
}
