//! The broker, as tables use it.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::{
    BoxFuture, Clock, NodeId, SchemaName, SchemaSubjects, Timestamp, TopicId, Transport, Uuid, random,
};
use chronik_broker::{BESIDE_BROKER, Broker};
use chronik_meta::{Command, Image, TableCommand};
use chronik_node::SystemClock;
use chronik_schema_registry::Registry;
use chronik_tables::{LedPartition, ObjectStore, SchemaWithId, TableHost};
use chronik_tasks::{ThreadGroup, panics};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// As search's indexer: clients come first.
const NICENESS: i32 = 10;
/// Twice the number of rounds, because a cancelled one ends only when it next waits.
const THREADS: usize = 4;
const FSYNC_WAIT: Duration = Duration::from_secs(3);

pub(super) struct BrokerHost {
    broker: Arc<Broker>,
    registry: Arc<Registry>,
    store: Arc<dyn ObjectStore>,
    /// The first byte of the calls between nodes.
    call_kind: u8,
    clock: SystemClock,
    threads: ThreadGroup,
}

struct BrokerPartition {
    broker: Arc<Broker>,
    topic: TopicId,
    index: i32,
    offsets: Range<i64>,
    high_watermark: i64,
    compacted_end: i64,
}

impl BrokerHost {
    /// Returns `None` if the node has no bucket.
    pub(super) fn new(broker: &Arc<Broker>, registry: &Arc<Registry>, call_kind: u8) -> Option<Self> {
        Some(Self {
            broker: broker.clone(),
            registry: registry.clone(),
            store: broker.remote_storage().objects().ok()?,
            call_kind,
            clock: SystemClock::new(),
            threads: ThreadGroup::new("table-committer", THREADS),
        })
    }
}

impl LedPartition for BrokerPartition {
    fn offsets(&self) -> Range<i64> {
        self.offsets.clone()
    }

    fn high_watermark(&self) -> i64 {
        self.high_watermark
    }

    fn compacted_end(&self) -> i64 {
        self.compacted_end
    }

    fn read(&self, offsets: Range<i64>, max_bytes: usize) -> BoxFuture<Result<(Bytes, i64), String>> {
        let (broker, topic, index) = (self.broker.clone(), self.topic, self.index);
        Box::pin(async move {
            let read = broker.replicas().committed().read_range(&topic, index, offsets, max_bytes).await;
            read.map_err(|error| error.to_string())
        })
    }

    fn epoch_at(&self, offset: i64) -> Option<i32> {
        self.broker.replicas().committed().epoch_at(&self.topic, self.index, offset)
    }

    fn start_of_later_epoch(&self, epoch: i32) -> Option<i64> {
        self.broker.replicas().committed().start_of_later_epoch(&self.topic, self.index, epoch)
    }
}

impl TableHost for BrokerHost {
    fn node_id(&self) -> NodeId {
        self.broker.node_id()
    }

    fn wall_ms(&self) -> Timestamp {
        self.clock.wall_ms()
    }

    fn random_id(&self) -> Uuid {
        random::uuid()
    }

    fn image(&self) -> Arc<Image> {
        self.broker.quorum().image()
    }

    fn catch_up(&self) -> BoxFuture<Result<(), String>> {
        let caught_up = self.broker.quorum().catch_up();
        Box::pin(async move { caught_up.await.map_err(|error| error.to_string()) })
    }

    fn propose(&self, command: TableCommand) -> BoxFuture<Result<(), String>> {
        let broker = self.broker.clone();
        Box::pin(async move {
            let results = broker.quorum().commit(vec![Command::Table(command)]).await;
            results.into_iter().try_for_each(|result| result.map(drop)).map_err(|error| error.to_string())
        })
    }

    fn store(&self) -> Arc<dyn ObjectStore> {
        self.store.clone()
    }

    fn check_writable(&self) -> BoxFuture<Result<(), String>> {
        let storage = self.broker.remote_storage().clone();
        Box::pin(async move { Ok(storage.check_writable().await?) })
    }

    fn led(&self, topic: TopicId, index: i32) -> Option<Box<dyn LedPartition>> {
        let reader = self.broker.replicas().committed();
        // First, so that it exceeds the last stable offset only with an open transaction.
        let high_watermark = reader.high_watermark(&topic, index)?;
        let bounds = reader.bounds(&topic, index).filter(|_| reader.leads(&topic, index))?;
        Some(Box::new(BrokerPartition {
            broker: self.broker.clone(),
            topic,
            index,
            offsets: bounds.log_start..bounds.high_watermark,
            high_watermark,
            compacted_end: reader.compacted_end(&topic, index)?,
        }))
    }

    fn make_readable(&self, topic: TopicId) -> BoxFuture<bool> {
        let broker = self.broker.clone();
        Box::pin(async move { broker.replicas().make_readable(topic, FSYNC_WAIT).await })
    }

    fn enforces_acls(&self) -> bool {
        self.broker.enforces_acls()
    }

    fn sync_schemas(&self, link: Uuid) -> BoxFuture<Result<(), String>> {
        let links = self.broker.links().clone();
        Box::pin(async move { links.sync_schemas(link).await })
    }

    fn has_schemas(&self, subjects: SchemaSubjects) -> BoxFuture<Result<bool, String>> {
        let registry = self.registry.clone();
        Box::pin(async move { registry.has_any_of(subjects).await })
    }

    fn schema(
        &self,
        subjects: SchemaSubjects,
        name: SchemaName,
    ) -> BoxFuture<Result<Option<SchemaWithId>, String>> {
        let registry = self.registry.clone();
        Box::pin(async move { registry.schema_under(subjects, name).await })
    }

    fn call(&self, node: NodeId, payload: Bytes, timeout: Duration) -> BoxFuture<Result<Bytes, String>> {
        let payload = [&[self.call_kind], &payload[..]].concat().into();
        let call = self.broker.peers().call(node, BESIDE_BROKER, payload, timeout);
        Box::pin(async move { call.await.map_err(|error| error.to_string()) })
    }

    fn run_in_background(&self, work: BoxFuture<()>) -> BoxFuture<()> {
        let (threads, runtime) = (self.threads.clone(), Handle::current());
        Box::pin(async move {
            let (_is_awaited, cancelled) = oneshot::channel::<()>();
            let run = move || {
                // If the OS does not allow this, the thread keeps its priority.
                let _ = chronik_platform::set_thread_niceness(NICENESS);
                // A damaged file can make a library panic.
                panics::contained(|| {
                    runtime.block_on(async {
                        tokio::select! { biased; _ = cancelled => {}, () = work => {} }
                    });
                });
            };
            if let Err(error) = threads.run(run).await {
                tracing::error!(%error, "failed to run a table's committer");
            }
        })
    }
}
