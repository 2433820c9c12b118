//! A node: the real table service on a simulated host.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::sync::Mutex;
use chronik_base::{BoxFuture, NodeId, SchemaName, SchemaSubjects, Timestamp, TopicId, Uuid};
use chronik_config::{NodeConfig, Settings};
use chronik_meta::{Command, Image, TableCommand};
use chronik_simulation_host::random;
use chronik_simulation_host::reach::reach;
use chronik_store::ObjectStore;
use chronik_tables::{CatalogTransport, LedPartition, SchemaWithId, TableHost, TableOptions, Tables};
use tokio::task::JoinHandle;

use crate::bucket::SimulatedBucket;
use crate::catalog::SimulatedCatalog;
use crate::log::{PartitionLog, SCHEMAS};
use crate::world::{BUCKET_URL, SharedWorld, delay, request, wall_ms};

/// The running services, for calls between nodes.
pub type Network = Arc<Mutex<BTreeMap<NodeId, Weak<Tables>>>>;

/// Dropping it kills the process.
pub struct RunningNode {
    pub tables: Arc<Tables>,
    task: JoinHandle<()>,
}

impl Drop for RunningNode {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl RunningNode {
    pub fn start(world: &SharedWorld, network: &Network, node: NodeId, is_external: bool) -> Self {
        let config =
            NodeConfig::from_settings(&Settings::from_pairs(&[("remote.storage.url", BUCKET_URL)]).unwrap());
        let host = Arc::new(SimulatedHost { world: world.clone(), network: network.clone(), node });
        let catalog = is_external
            .then(|| Arc::new(SimulatedCatalog { world: world.clone(), node }) as Arc<dyn CatalogTransport>);
        let tables = Tables::new(host, TableOptions::new(&config).unwrap().unwrap(), catalog);
        network.lock().insert(node, Arc::downgrade(&tables));
        Self { task: tokio::spawn(tables.clone().run()), tables }
    }
}

struct SimulatedHost {
    world: SharedWorld,
    network: Network,
    node: NodeId,
}

struct SimulatedPartition(PartitionLog, SharedWorld, NodeId);

impl LedPartition for SimulatedPartition {
    fn offsets(&self) -> Range<i64> {
        self.0.start..self.0.end()
    }

    fn high_watermark(&self) -> i64 {
        self.0.end()
    }

    fn compacted_end(&self) -> i64 {
        self.0.compacted_end
    }

    fn read(&self, offsets: Range<i64>, max_bytes: usize) -> BoxFuture<Result<(Bytes, i64), String>> {
        let read = self.0.read(offsets.clone(), max_bytes);
        request(&self.1, self.2, format!("read {offsets:?}"), move |_| read)
    }

    fn epoch_at(&self, offset: i64) -> Option<i32> {
        self.0.epoch_at(offset)
    }

    fn start_of_later_epoch(&self, epoch: i32) -> Option<i64> {
        self.0.start_of_later_epoch(epoch)
    }
}

impl TableHost for SimulatedHost {
    fn node_id(&self) -> NodeId {
        self.node
    }

    fn wall_ms(&self) -> Timestamp {
        wall_ms() + self.world.lock().nodes[&self.node].clock_skew_ms
    }

    fn random_id(&self) -> Uuid {
        let mut bytes = [0; 16];
        random(|random| random.fill(&mut bytes));
        Uuid(bytes)
    }

    fn image(&self) -> Arc<Image> {
        self.world.lock().nodes[&self.node].image.clone()
    }

    fn catch_up(&self) -> BoxFuture<Result<(), String>> {
        let node = self.node;
        request(&self.world, node, "catch up".to_owned(), move |world| world.update_view(node))
    }

    fn propose(&self, command: TableCommand) -> BoxFuture<Result<(), String>> {
        let response = request(&self.world, self.node, "commit to the metadata".to_owned(), move |world| {
            world.commit(&Command::Table(command)).inspect_err(|_| reach("the catalog rejected a change"))
        });
        Box::pin(async move { response.await? })
    }

    fn store(&self) -> Arc<dyn ObjectStore> {
        Arc::new(SimulatedBucket { world: self.world.clone(), node: self.node })
    }

    fn check_writable(&self) -> BoxFuture<Result<(), String>> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn led(&self, topic: TopicId, partition: i32) -> Option<Box<dyn LedPartition>> {
        let (world, index) = (self.world.lock(), partition as usize);
        let view = &world.nodes[&self.node];
        (view.image.topic_by_id(&topic)?.partitions.get(partition)?.leader == self.node).then_some(())?;
        let log = view
            .deposed_logs
            .get(&index)
            .filter(|_| world.leader(index) != self.node)
            .unwrap_or(&world.logs[index]);
        Some(Box::new(SimulatedPartition(log.clone(), self.world.clone(), self.node)))
    }

    fn make_readable(&self, _: TopicId) -> BoxFuture<bool> {
        Box::pin(std::future::ready(true))
    }

    fn enforces_acls(&self) -> bool {
        false
    }

    fn sync_schemas(&self, _: Uuid) -> BoxFuture<Result<(), String>> {
        unreachable!("the topic is no mirror")
    }

    fn has_schemas(&self, _: SchemaSubjects) -> BoxFuture<Result<bool, String>> {
        request(&self.world, self.node, "read the registry".to_owned(), |_| true)
    }

    fn schema(&self, _: SchemaSubjects, name: SchemaName) -> BoxFuture<Result<Option<SchemaWithId>, String>> {
        let found = (1..).zip(SCHEMAS.clone()).find(|(id, _)| SchemaName::Id(*id) == name);
        Box::pin(std::future::ready(Ok(found)))
    }

    fn call(&self, node: NodeId, payload: Bytes, timeout: Duration) -> BoxFuture<Result<Bytes, String>> {
        let (world, network) = (self.world.clone(), self.network.clone());
        let sent = request(&world, self.node, format!("call n{node}"), |_| ());
        let call = async move {
            sent.await?;
            delay(&world, node).await;
            let tables = network.lock()[&node].upgrade().ok_or("the node is down")?;
            tables.handle_peer_call(payload).await
        };
        Box::pin(async move { tokio::time::timeout(timeout, call).await.map_err(|error| error.to_string())? })
    }

    /// A committer's thread notices its cancellation only later, as when its node is paused.
    fn run_in_background(&self, work: BoxFuture<()>) -> BoxFuture<()> {
        if chronik_simulation_host::chance(50) {
            return work;
        }
        let task = tokio::spawn(work);
        Box::pin(async move { task.await.unwrap() })
    }
}
