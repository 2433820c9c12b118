//! One produce request through the whole broker, from frame to outcome, with and without ACLs.

use crate::{Path, frames, log};
use anyhow::{Result, bail};
use broker::TestBroker;
use bytes::Bytes;
use chronik_broker::{ConnectionContext, Outcome};
use chronik_protocol::messages::create_acls::{AclCreation, CreateAclsRequest};
use chronik_protocol::messages::create_topics::{CreatableTopic, CreateTopicsRequest};
use chronik_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use chronik_protocol::{Request, Str};
use std::sync::Arc;
use tempfile::TempDir;
use tokio::runtime::Runtime;

#[path = "../../../crates/broker/tests/it/common/mod.rs"]
#[allow(dead_code, reason = "shared with the broker's tests, which use more of it")]
mod broker;

const TOPIC: &str = "guard";
/// This version identifies topics by name.
const VERSION: i16 = 12;
const ANONYMOUS: &str = "User:ANONYMOUS";

struct World {
    node: TestBroker,
    runtime: Runtime,
}

impl World {
    fn start(directory: &TempDir, security: &str) -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let node = runtime.block_on(TestBroker::start(directory.path(), &[("security", security)]));
        Ok(Self { node, runtime })
    }

    fn send<R: Request>(&self, version: i16, request: &R) {
        self.runtime.block_on(self.node.send(version, request));
    }
}

/// Sets up a request from an unauthenticated client.
pub fn set_up() -> Result<Path> {
    let directory = tempfile::tempdir()?;
    let world = World::start(&directory, "open")?;
    make_topic(&world);
    path(directory, world)
}

/// Sets up the same request with ACL authorization.
pub fn set_up_with_acls() -> Result<Path> {
    let directory = tempfile::tempdir()?;
    let world = World::start(&directory, "open")?;
    make_topic(&world);
    let write = AclCreation {
        resource_type: 2,
        resource_name: Str::from(TOPIC),
        principal: Str::from(ANONYMOUS),
        host: Str::from("*"),
        operation: 4,
        permission_type: 3,
        ..AclCreation::default()
    };
    world.send(3, &CreateAclsRequest { creations: vec![write] });
    let World { node, runtime } = world;
    runtime.block_on(node.stop());
    let world = World::start(&directory, "mixed")?;
    path(directory, world)
}

fn make_topic(world: &World) {
    let topic = CreatableTopic {
        name: Str::from(TOPIC),
        num_partitions: 1,
        replication_factor: 1,
        ..CreatableTopic::default()
    };
    world.send(7, &CreateTopicsRequest { topics: vec![topic], timeout_ms: 30_000, validate_only: false });
}

/// Produces with `acks=0`, so that the outcome does not depend on disk progress.
fn path(directory: TempDir, world: World) -> Result<Path> {
    let request = ProduceRequest {
        acks: 0,
        timeout_ms: 30_000,
        topic_data: vec![TopicProduceData {
            name: Str::from(TOPIC),
            partition_data: vec![PartitionProduceData { index: 0, records: Some(log::batch()?) }],
            ..TopicProduceData::default()
        }],
        ..ProduceRequest::default()
    };
    let frame: Bytes = frames::of(VERSION, &request)?;
    let connection = Arc::new(ConnectionContext::new("127.0.0.1:50000".parse()?, "127.0.0.1:9092".parse()?));
    Ok(Box::new(move |_| {
        // Keep the directory alive as long as the closure.
        let _directory = &directory;
        match world.node.broker.handle(&connection, frame.clone()) {
            Outcome::NoResponse => Ok(()),
            Outcome::Close(reason) => bail!("rejected: {reason}"),
            _ => bail!("unexpected response to an acks=0 request"),
        }
    }))
}
