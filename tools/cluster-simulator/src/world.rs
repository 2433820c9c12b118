//! The state that clients, faults and checks share.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_base::NodeId;
use chronik_broker::RemoteStorage;
use chronik_config::Settings;
use chronik_log::LogDir;
use chronik_log::{PartitionKey, PartitionLog};
use chronik_meta::{Image, LinkedTopic, Partition};

use crate::history::History;
use crate::host::network::HOSTS_PER_CLUSTER;
use crate::host::pick;
use crate::host::store::Bucket;
use crate::host::time::{after_ms, now_us, sleep_ms};
use crate::host::trace::{OrFail, ensure};
use crate::machine::Machine;
use crate::plan::{PartitionId, Plan, Topic};

pub struct World {
    pub plan: &'static Plan,
    pub machines: Vec<Machine>,
    pub bucket: Bucket,
    pub history: RefCell<History>,
    /// Whether the clients finish their work and stop.
    pub is_ending: Cell<bool>,
    /// Whether the producers outside transactions pause.
    pub is_idle: Cell<bool>,
    /// Whether the operator has yet to finalize the upgrade.
    pub is_unfinalized: Cell<bool>,
    /// A node that may lack committed records without knowing it yet.
    pub restored: Cell<Option<NodeId>>,
    /// The replicas that got a corrupt batch, which they may not have noticed yet.
    pub corrupted: RefCell<BTreeSet<(PartitionId, NodeId)>>,
    /// Whether the times of recovery points may be out of order.
    pub has_clock_jumped: Cell<bool>,
    other_clusters: Cell<NodeId>,
    newest_image: RefCell<Arc<Image>>,
}

impl World {
    pub fn new(plan: Plan) -> &'static Self {
        Self::at(0, plan, Bucket::default())
    }

    /// Returns a cluster that is not started yet, in another network. It has these settings besides this one's.
    pub fn other_cluster(
        &self,
        nodes: NodeId,
        bucket: Bucket,
        settings: &[(&'static str, &str)],
    ) -> &'static Self {
        let mut plan =
            Plan { nodes, voters: nodes, is_standalone: false, old_node: None, ..self.plan.clone() };
        plan.settings.retain(|(name, _)| *name != "min.insync.replicas");
        plan.settings.extend(settings.iter().map(|(name, value)| (*name, (*value).to_owned())));
        self.other_clusters.update(|count| count + 1);
        Self::at(self.other_clusters.get() * HOSTS_PER_CLUSTER, plan, bucket)
    }

    /// Returns the bucket, for a cluster that must not change this one's objects.
    pub fn protected_bucket(&self) -> Bucket {
        Bucket { protected: Some(self.image().cluster_id().to_hex()), ..self.bucket.clone() }
    }

    /// Repeats an operator's request to tiered storage until it succeeds.
    pub async fn with_storage<
        T: Send + 'static,
        E: Into<String> + Send + 'static,
        F: Future<Output = Result<T, E>> + Send + 'static,
    >(
        &self,
        request: impl Fn(Arc<RemoteStorage>) -> F,
    ) -> T {
        eventually(90_000, async || {
            let (run, broker) = self.machine(self.any_node()).serving().ok_or("no node is serving")?;
            run.call("a request to tiered storage", request(broker.remote_storage().clone()))
                .await
                .ok_or("the node has exited")?
                .map_err(Into::into)
        })
        .await
    }

    fn at(first_host: NodeId, plan: Plan, bucket: Bucket) -> &'static Self {
        let plan: &Plan = Box::leak(Box::new(plan));
        let pairs = Vec::from_iter(plan.settings.iter().map(|(name, value)| (*name, value.as_str())));
        let settings = Settings::from_pairs(&pairs).or_fail("invalid settings");
        Box::leak(Box::new(Self {
            plan,
            machines: (1..=plan.nodes)
                .map(|id| Machine::new(first_host + id, plan, settings.clone(), bucket.clone()))
                .collect(),
            bucket,
            history: RefCell::default(),
            is_ending: Cell::default(),
            is_idle: Cell::default(),
            is_unfinalized: plan.finalizes_manually().into(),
            restored: Cell::default(),
            corrupted: RefCell::default(),
            has_clock_jumped: Cell::default(),
            other_clusters: Cell::default(),
            newest_image: RefCell::default(),
        }))
    }

    /// Starts the voters, and waits until they have formed a cluster.
    pub async fn form(&'static self) {
        for machine in &self.machines[..self.plan.voters as usize] {
            machine.start().await;
        }
        let id = async || {
            Some(self.image().cluster_id())
                .filter(|id| !id.is_zero())
                .ok_or("no cluster has formed".to_owned())
        };
        let id = eventually(30_000, id).await;
        self.machines.iter().for_each(|machine| machine.cluster_id.set(Some(id)));
    }

    /// Lets [`World::image`] go back in time.
    pub fn forget_image(&self) {
        self.newest_image.take();
    }

    pub fn machine(&self, node: NodeId) -> &Machine {
        &self.machines[node as usize - 1]
    }

    pub fn nodes(&self) -> Vec<NodeId> {
        (1..=self.plan.nodes).collect()
    }

    /// Returns a node without which the metadata quorum still works.
    pub fn dispensable_node(&self) -> NodeId {
        pick(&self.nodes()[usize::from(self.plan.is_standalone)..])
    }

    pub fn any_node(&self) -> NodeId {
        pick(&self.nodes())
    }

    /// Returns the newest metadata that any node has shown.
    pub fn image(&self) -> Arc<Image> {
        let images =
            self.machines.iter().filter_map(|machine| machine.inspect(|broker| broker.quorum().image()));
        let mut newest = self.newest_image.borrow_mut();
        for image in images {
            if image.offset() > newest.offset() {
                *newest = image;
            }
        }
        newest.clone()
    }

    pub fn state_of(&self, partition: PartitionId) -> Partition {
        let image = self.image();
        image
            .partition(partition.topic.name(), partition.index)
            .or_fail(format_args!("{partition} is gone"))
            .clone()
    }

    pub fn key_of(&self, partition: PartitionId) -> PartitionKey {
        let image = self.newest_image.borrow();
        let topic = image.topic(partition.topic.name()).or_fail(format_args!("{partition} is gone"));
        PartitionKey { topic_id: topic.id, partition: partition.index }
    }

    pub fn linked_topic(&self, topic: Topic) -> Arc<LinkedTopic> {
        let image = self.image();
        let linked = image.topic(topic.name()).and_then(|found| image.linked_topic(&found.id));
        linked.or_fail(format_args!("{} is no mirror topic", topic.name())).clone()
    }

    /// Returns the highest of the running replicas' high watermarks.
    pub fn high_watermark(&self, partition: PartitionId) -> i64 {
        let key = self.key_of(partition);
        let of_node = |node| self.inspect_log(node, key, PartitionLog::high_watermark);
        self.nodes().into_iter().filter_map(of_node).fold(0, i64::max)
    }

    /// Looks at a node's log. During a move between directories, that is the longer copy.
    pub fn inspect_log<T>(
        &self,
        node: NodeId,
        key: PartitionKey,
        look: impl FnOnce(&PartitionLog) -> T,
    ) -> Option<T> {
        self.machine(node).inspect(|broker| {
            let copies = broker
                .replicas()
                .storage()
                .log_dirs()
                .iter()
                .filter_map(LogDir::manager)
                .filter_map(|dir| dir.partition(&key));
            copies.max_by_key(|log| (log.flushed_offset(), log.high_watermark())).map(|log| look(&log))
        })?
    }
}

/// Retries until `attempt` succeeds. After `ms`, its error is the seed's violation.
pub async fn eventually<T>(ms: u64, mut attempt: impl AsyncFnMut() -> Result<T, String>) -> T {
    let deadline_us = after_ms(ms);
    loop {
        match attempt().await {
            Ok(result) => return result,
            Err(problem) => ensure!(now_us() < deadline_us, "after {ms} ms, {problem}"),
        }
        sleep_ms(200).await;
    }
}
