//! The state outside the nodes, and the faults of every request to it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::sync::Mutex;
use chronik_base::{BoxFuture, NodeId, Timestamp, Uuid};
use chronik_meta::{Command, Image, PartitionChange, feature_endpoints};
use chronik_simulation_host::reach::reach;
use chronik_simulation_host::time::now_ms;
use chronik_simulation_host::{chance, trace, within};
use iceberg::spec::TableMetadata;
use tokio::time::{Instant, sleep, sleep_until};

use crate::log::{PartitionLog, ProducedRecord};

pub const NODES: [NodeId; 3] = [1, 2, 3];
pub const PARTITIONS: usize = 3;
pub const TOPIC: Uuid = Uuid([2; 16]);
pub const BUCKET_URL: &str = "s3://bucket/prefix";
/// In the year 2100: the `iceberg` crate gives a new table the system's time, and a snapshot must not be earlier.
const START_MS: Timestamp = 4_102_444_800_000;

/// What a node knows. A node that has missed an election still leads, with the log as it was then.
pub struct NodeView {
    pub image: Arc<Image>,
    pub deposed_logs: BTreeMap<usize, PartitionLog>,
    /// Until then it gets no metadata, and none of its requests proceeds.
    pub paused_until: Instant,
    pub clock_skew_ms: i64,
}

pub struct World {
    pub image: Arc<Image>,
    pub nodes: BTreeMap<NodeId, NodeView>,
    pub logs: Vec<PartitionLog>,
    pub records: Vec<ProducedRecord>,
    pub objects: BTreeMap<String, Bytes>,
    /// The external catalog's tables, by namespace.
    pub external: BTreeMap<String, TableMetadata>,
    pub fault_percent: u64,
    /// The version of the table's entry in a backup that was restored.
    pub restored_version: Option<u64>,
}

pub type SharedWorld = Arc<Mutex<World>>;

pub fn wall_ms() -> Timestamp {
    START_MS + now_ms() as i64
}

impl World {
    pub fn new(fault_percent: u64) -> SharedWorld {
        let mut image = Image::default();
        image.apply(&Command::SetClusterId { id: Uuid([1; 16]) });
        for id in NODES {
            let (endpoints, incarnation) = (feature_endpoints().collect(), Uuid([id as u8; 16]));
            image.apply(&Command::RegisterBroker {
                id,
                rack: None,
                endpoints,
                incarnation,
                directory: Uuid::ZERO,
            });
        }
        let configs = [
            ("table.enable", "true"),
            ("table.commit.interval.ms", "3000"),
            ("table.orphan.grace.ms", "10000"),
            ("table.snapshot.retention.ms", "8000"),
        ];
        let configs = configs.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let assignments =
            (0..PARTITIONS).map(|first| NODES.into_iter().cycle().skip(first).take(3).collect()).collect();
        image.apply(&Command::CreateTopic {
            name: "t".to_owned(),
            id: TOPIC,
            created: 0,
            assignments,
            configs,
        });
        let image = Arc::new(image);
        let view = |id| {
            let (paused_until, clock_skew_ms) = (Instant::now(), within(0..3) as i64 * 70_000);
            (
                id,
                NodeView { image: image.clone(), deposed_logs: BTreeMap::new(), paused_until, clock_skew_ms },
            )
        };
        Arc::new(Mutex::new(Self {
            nodes: NODES.map(view).into(),
            image,
            logs: vec![PartitionLog::default(); PARTITIONS],
            records: Vec::new(),
            objects: BTreeMap::new(),
            external: BTreeMap::new(),
            fault_percent,
            restored_version: None,
        }))
    }

    pub fn commit(&mut self, command: &Command) -> Result<(), String> {
        self.image.check(command).map_err(|error| error.to_string())?;
        Arc::make_mut(&mut self.image).apply(command);
        Ok(())
    }

    pub fn leader(&self, partition: usize) -> NodeId {
        self.image.topic_by_id(&TOPIC).unwrap().partitions.get(partition as i32).unwrap().leader
    }

    pub fn elect(&mut self, partition: usize, leader: NodeId) {
        let (old, log) = (self.leader(partition), &mut self.logs[partition]);
        if let Some(deposed) = self.nodes.get_mut(&old) {
            deposed.deposed_logs.entry(partition).or_insert_with(|| log.clone());
        }
        log.epoch += 1;
        let change = PartitionChange {
            topic: TOPIC,
            partition: partition as i32,
            leader: Some(leader),
            ..PartitionChange::default()
        };
        Arc::make_mut(&mut self.image).apply(&Command::ChangePartition(change));
    }

    /// As after a restart of all nodes.
    pub fn begin_epochs(&mut self) {
        (0..PARTITIONS).for_each(|partition| self.elect(partition, self.leader(partition)));
    }

    pub fn update_view(&mut self, node: NodeId) {
        let view = self.nodes.get_mut(&node).unwrap();
        view.image = self.image.clone();
        view.deposed_logs.clear();
    }
}

/// Sends a node's request. It may fail before or after its effect, which may also come long after the error.
pub fn request<T: Send + 'static>(
    world: &SharedWorld,
    node: NodeId,
    what: String,
    effect: impl FnOnce(&mut World) -> T + Send + 'static,
) -> BoxFuture<Result<T, String>> {
    let world = world.clone();
    Box::pin(async move {
        let is_change = what.starts_with("commit");
        delay(&world, node).await;
        let fault_percent = world.lock().fault_percent * if is_change { 4 } else { 1 };
        let fault = chance(fault_percent).then(|| within(0..3));
        trace::note(format_args!("n{node} {what} {fault:?}"));
        trace::record(&[node as u8, fault.map_or(9, |kind| kind as u8)]);
        let outcome = match fault {
            None => Some(effect(&mut world.lock())),
            Some(0) => None,
            Some(1) => {
                is_change.then(|| reach("a change took effect despite its error"));
                effect(&mut world.lock());
                None
            }
            Some(_) => {
                let world = world.clone();
                tokio::spawn(async move {
                    sleep(Duration::from_millis(1 << within(0..15))).await;
                    is_change.then(|| reach("a change took effect after its error"));
                    effect(&mut world.lock());
                });
                None
            }
        };
        delay(&world, node).await;
        outcome.ok_or_else(|| format!("{what} timed out"))
    })
}

pub async fn delay(world: &SharedWorld, node: NodeId) {
    sleep(Duration::from_millis(within(1..30))).await;
    let paused_until = world.lock().nodes[&node].paused_until;
    sleep_until(paused_until).await;
}
