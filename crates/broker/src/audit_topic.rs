//! The writer for `audit.topic`: one task drains the outbox and writes to the partition's leader, on any node.
//!
//! It retries until a record is written or expires. Retrying a write that actually succeeded duplicates its records,
//! with the same ids.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_access::{Operation, ResourceKind};
use chronik_base::random;
use chronik_base::{Backoff, CallError, ErrorCode, LogLimiter, NodeId, Transport};
use chronik_context::assignment::automatic;
use chronik_context::node_calls::APPEND_AUDIT;
use chronik_context::{Metadata, Node, NodeSettings};
use chronik_meta::Command;
use chronik_partitions::{Acks, BatchSender, ProduceCompletion, ProduceWait, Replicas};
use chronik_peer::Peers;
use chronik_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use chronik_protocol::{Str, decode_payload, encode_payload};
use chronik_records::{BatchBuilder, BatchOptions, validate_produce};
use chronik_security::audit::{Audit, AuditEntry, EncodedAuditRecord};
use tokio::task::JoinHandle;

/// The timeout of one write.
const WRITE_TIMEOUT_MS: i32 = 10_000;
/// The delays after failed writes.
const BACKOFF: Backoff = Backoff::from_millis(50, 5_000);
/// Failures are logged once the backoff exceeds this. A leader election takes less.
const LOG_AFTER: Duration = Duration::from_secs(1);
/// How long to wait for the nodes of a forming cluster, so that the topic gets its full replication factor.
const NODES_WAIT_MS: u64 = 30_000;
/// How long shutdown waits for the last records.
const LAST_WRITES_MAX: Duration = Duration::from_secs(1);
/// The Produce version that nodes use to forward records. It identifies topics by name.
const PRODUCE_VERSION: i16 = 9;

/// The components that the writer task uses.
pub(crate) struct AuditTopic {
    pub(crate) node: Arc<Node>,
    pub(crate) settings: Arc<NodeSettings>,
    pub(crate) metadata: Arc<Metadata>,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) peers: Peers,
    pub(crate) audit: Arc<Audit>,
}

/// The task that writes the topic, if there is one.
#[derive(Default)]
pub(crate) struct AuditWriter(tokio::sync::Mutex<Option<JoinHandle<()>>>);

impl AuditWriter {
    /// Starts the writer if `audit.topic` is set.
    pub(crate) fn start(topic: AuditTopic) -> Self {
        let Some(name) = topic.settings.fixed.audit_topic.clone() else { return Self::default() };
        Self(tokio::sync::Mutex::new(Some(tokio::spawn(async move { topic.run(&name).await }))))
    }

    /// Writes the remaining records for up to a second, then stops.
    pub(crate) async fn stop(&self, audit: &Audit, node: &Node) {
        let (Some(outbox), Some(mut task)) = (audit.outbox(), self.0.lock().await.take()) else { return };
        outbox.close();
        if tokio::time::timeout(LAST_WRITES_MAX, &mut task).await.is_err() {
            task.abort();
            // The task holds a reference to the log until it exits.
            let _ = task.await;
            outbox.give_up(node.now_ms());
        }
    }
}

impl AuditTopic {
    async fn run(self, name: &str) {
        let Some(outbox) = self.audit.outbox() else { return };
        let (line, mut backoff, mut most) = (LogLimiter::default(), BACKOFF, usize::MAX);
        while let Some(mut records) = outbox.next(|| self.node.now_ms()).await {
            records.truncate(most);
            match self.write(name, &records).await {
                Ok(()) => {
                    outbox.on_written(records.len());
                    (backoff, most) = (BACKOFF, usize::MAX);
                }
                Err(problem) => {
                    // The batch may exceed the topic's max.message.bytes.
                    most = (records.len() / 2).max(1);
                    if backoff.delay() > LOG_AFTER && line.allow(self.node.now_ms()).is_some() {
                        tracing::warn!(topic = name, error = %problem, "failed to write to audit.topic; retrying");
                    }
                    tokio::time::sleep(backoff.on_failure()).await;
                }
            }
        }
    }

    async fn write(&self, name: &str, records: &[EncodedAuditRecord]) -> Result<(), String> {
        let (index, leader) = match self.locate(name) {
            Some(locate) => locate,
            None => {
                let waited_ms = records.first().map_or(0, |oldest| oldest.waited_ms(self.node.now_ms()));
                self.create(name, waited_ms).await?;
                self.locate(name).ok_or("the topic does not exist yet")?
            }
        };
        let batch = batch(records)?;
        append_at_leader(&self.node, &self.replicas, &self.peers, leader, (name, index), batch).await
    }

    /// Returns this node's partition and its leader, or `None` if the topic does not exist. A node always uses the same
    /// partition, to keep its records in order.
    fn locate(&self, name: &str) -> Option<(i32, NodeId)> {
        let image = self.metadata.image();
        let topic = image.topic(name)?;
        let index = self.node.id.checked_rem_euclid(i32::try_from(topic.partitions.len()).ok()?)?;
        Some((index, topic.partitions.get(index)?.leader))
    }

    /// Creates the topic. `waited_ms` is the age of the oldest queued record.
    async fn create(&self, name: &str, waited_ms: u64) -> Result<(), String> {
        let image = self.metadata.image();
        let nodes = image.data_node_count();
        let requested = self.settings.now().settings.default_replication_factor(nodes);
        if nodes < requested && waited_ms < NODES_WAIT_MS {
            return Err(format!(
                "only {nodes} nodes are known so far, but the topic needs {requested} replicas"
            ));
        }
        let replicas = requested.min(nodes).max(1);
        // One partition gives a total order over the records of all nodes.
        let assignments = automatic(&image, 0, 1, replicas).map_err(|refusal| refusal.message)?;
        let command = Command::CreateTopic {
            name: name.to_owned(),
            id: random::uuid(),
            created: self.node.wall_ms(),
            assignments,
            configs: Default::default(),
        };
        let results = self.metadata.commit(vec![command]).await;
        let error = results.into_iter().find_map(Result::err);
        match error {
            None => {
                let what = format!("partitions=1, replicas={replicas}");
                let made = AuditEntry::new(Operation::Create, ResourceKind::Topic, name, 0, what);
                self.audit.record(&self.audit.by_node(), [made]);
                Ok(())
            }
            // Another node created it first.
            Some(error) if error.code() == ErrorCode::TopicAlreadyExists => Ok(()),
            Some(error) => Err(format!("failed to create the topic: {error}")),
        }
    }
}

fn batch(records: &[EncodedAuditRecord]) -> Result<Bytes, String> {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    for record in records {
        batch.append(record.time, None, Some(&record.json), &[]).map_err(|error| error.to_string())?;
    }
    batch.finish().map_err(|error| error.to_string())
}

/// Appends a batch of the broker's own to a partition on any node. On success, every in-sync replica has it.
pub(crate) async fn append_at_leader(
    node: &Node,
    replicas: &Replicas,
    peers: &Peers,
    leader: NodeId,
    (name, index): (&str, i32),
    batch: Bytes,
) -> Result<(), String> {
    if leader == node.id {
        return append(replicas, name, index, batch).await;
    }
    if leader < 0 {
        return Err(format!("partition {index} has no leader"));
    }
    let data = PartitionProduceData { index, records: Some(batch) };
    let topic = TopicProduceData { name: Str::from(name), partition_data: vec![data], ..Default::default() };
    let request = ProduceRequest {
        acks: -1,
        timeout_ms: WRITE_TIMEOUT_MS,
        topic_data: vec![topic],
        ..Default::default()
    };
    let payload = encode_payload(&request, PRODUCE_VERSION);
    let timeout = Duration::from_millis(u64::from(WRITE_TIMEOUT_MS.unsigned_abs()));
    let response = peers.call(leader, APPEND_AUDIT, payload, timeout).await;
    response.map(|_| ()).map_err(|error: CallError| error.to_string())
}

/// Handles another node's [`APPEND_AUDIT`] call.
pub(crate) async fn append_of_node(replicas: Arc<Replicas>, payload: Bytes) -> Result<Bytes, String> {
    let (_, request) = decode_payload::<ProduceRequest>(payload).map_err(|error| error.to_string())?;
    for topic in request.topic_data {
        for data in topic.partition_data {
            append(&replicas, &topic.name, data.index, data.records.unwrap_or_default()).await?;
        }
    }
    Ok(Bytes::new())
}

/// Appends a batch to a partition that this node leads. On success, every in-sync replica has it.
async fn append(replicas: &Replicas, name: &str, index: i32, batch: Bytes) -> Result<(), String> {
    let refused = |error: ErrorCode| format!("{name}-{index} rejected the batch with {}", error.name());
    let topic = replicas.topics().by_name(name).ok_or_else(|| refused(ErrorCode::UnknownTopicOrPartition))?;
    if topic.is_internal() {
        return Err(refused(ErrorCode::InvalidTopicException));
    }
    let partition = topic.led(index).map_err(refused)?;
    let time = replicas.append_time(WRITE_TIMEOUT_MS);
    let rules = partition.settings().produce_rules(PRODUCE_VERSION);
    let checked = validate_produce(batch.clone(), &rules, time.wall_ms)
        .map_err(|error| format!("{name}-{index} rejected the batch: {}", error.message))?;
    let (size, count) = (checked.size(), checked.count());
    let batch = if checked.rewritten { checked.to_bytes(0, 0) } else { batch };
    let wait = ProduceWait::new(1);
    partition
        .append(batch, Acks::All, BatchSender::default(), wait.waiter(0), time)
        .map_err(|error| format!("{name}-{index} rejected the batch: {error}"))?;
    replicas.on_appended(partition, Acks::All, size, count);
    replicas.storage().request_flush();
    replicas.storage().write();
    if !wait.finish_submitting() {
        ProduceCompletion(wait.clone()).await;
    }
    let error = wait.error(0);
    if error.is_ok() { Ok(()) } else { Err(refused(error)) }
}
