//! Turns an empty cluster into a successor of the one that wrote a recovery point.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::{NodeId, Uuid};
use chronik_context::topic_names::{OFFSETS_TOPIC, SCHEMAS_TOPIC, TRANSACTIONS_TOPIC, is_tiered};
use chronik_log::PartitionKey;
use chronik_meta::{Command, ImportedPartition, ImportedTopic, RemoteLog, Topic};
use chronik_partitions::prefix_of;
use chronik_remote::{InheritedLog, PartitionCut, RecoveryPoint, RemoteError};
use chronik_status::{RestoreRequest, RestoreResponse, RestoredPartition, RestoredRecords};
use chronik_store::ObjectStore;
use tokio::task::JoinSet;

use super::import::{assign, choose_cluster, replication_factor, source_log};
use super::report::Reporter;
use crate::context::{COMMANDS_MAX, CONCURRENCY, TieringContext};
use crate::state::TieringState;

/// The source may have used later leader epochs and producer ids after the recovery point.
const EPOCH_MARGIN: i32 = 1_000;
const PRODUCER_ID_MARGIN: i64 = 1 << 30;
const START_OVER: &str =
    "stop the nodes, delete their data directories, and start them again while no client can connect";

/// Restores a cluster from a recovery point.
pub(crate) struct Restorer {
    context: Arc<TieringContext>,
    state: Arc<TieringState>,
    reporter: Arc<Reporter>,
}

impl Restorer {
    pub(crate) fn new(
        context: &Arc<TieringContext>,
        state: &Arc<TieringState>,
        reporter: &Arc<Reporter>,
    ) -> Arc<Self> {
        Arc::new(Self { context: context.clone(), state: state.clone(), reporter: reporter.clone() })
    }

    /// See [`crate::RemoteStorage::restore`].
    pub(crate) async fn restore(&self, request: RestoreRequest) -> Result<RestoreResponse, String> {
        let uploader = self.state.uploader()?;
        let wanted = request
            .cluster_id
            .as_deref()
            .map(|id| Uuid::from_hex(id.trim()).map_or_else(|| id.trim().parse(), Ok))
            .transpose();
        let wanted = wanted.map_err(|error| format!("invalid cluster id: {error}"))?;
        self.context.metadata.quorum().catch_up().await.map_err(|error| error.to_string())?;
        self.check_nodes(&request.from).await?;
        if !request.dry_run {
            uploader.store.writable().await?;
            self.check_unused()?;
        }
        let store = uploader.store.objects();
        let source = choose_cluster(&self.context, &*store, wanted, "--cluster-id").await?;
        let point = RecoveryPoint::newest(&*store, source, 0).await.map_err(|error| {
            format!("{error}; if it is damaged, delete it to use the previous recovery point")
        })?;
        let point = point.ok_or("the recovery point has just been deleted")?;
        let image = self.context.metadata.image();
        // The audit topic may exist already.
        let is_restored = |topic: &&Arc<Topic>| {
            &*topic.name != TRANSACTIONS_TOPIC
                && (self.context.settings.fixed.audit_topic.as_deref() != Some(&topic.name)
                    || image.topic(&topic.name).is_none())
        };
        let topics: Vec<_> = point.image.topics().filter(is_restored).collect();
        let count = topics.iter().map(|topic| topic.partitions.len()).sum();
        let limit = self.context.settings.now().config.max_partitions_per_node;
        self.context.broker.check_room(&image, 0, count, limit)?;
        let mut logs = inherit_all(&store, image.cluster_id(), &point, &topics, &request).await?;

        let security = point.image.security();
        let mut response = RestoreResponse {
            done: !request.dry_run,
            cluster_id: image.cluster_id().to_string(),
            recovery_point: self.context.describe(&point, point.time_ms),
            users: security.credentials().map(|(user, ..)| user).collect::<BTreeSet<_>>().len() as u64,
            acls: security.acls().len() as u64,
            quotas: security.quotas().len() as u64,
            ..RestoreResponse::default()
        };
        let mut imports = Vec::new();
        for topic in topics {
            response.topics_with_fewer_replicas +=
                u64::from(replication_factor(topic) > image.data_node_count());
            let mut partitions = Vec::new();
            for ((index, before), replicas) in
                topic.partitions.iter().zip(assign(&*self.context.broker, &image, topic, 0)?)
            {
                let Some((log, epoch, restored)) =
                    logs.remove(&PartitionKey { topic_id: topic.id, partition: index })
                else {
                    continue;
                };
                let leader_epoch = before.leader_epoch.max(epoch).saturating_add(EPOCH_MARGIN);
                partitions.push(ImportedPartition {
                    index,
                    replicas,
                    leader_epoch,
                    log: (log.uploaded_end() > 0).then_some(log),
                });
                response.partitions.push(restored);
            }
            let (name, configs) = (topic.name.to_string(), (*topic.configs).clone());
            imports.push(ImportedTopic { name, id: topic.id, created: topic.created, configs, partitions });
        }
        if response.done {
            self.commit_restore(&point, imports).await?;
            tracing::info!(%source, recovery_point = point.number, partitions = count, "restored the cluster from the object store");
        }
        Ok(response)
    }

    /// Checks that all nodes are running, and use the bucket.
    async fn check_nodes(&self, url: &str) -> Result<(), String> {
        let image = self.context.metadata.image();
        let voters = self.context.settings.fixed.peers.iter().map(|peer| peer.id);
        let all: BTreeSet<NodeId> = image.brokers().map(|broker| broker.id).chain(voters).collect();
        if let Some(id) = all.iter().find(|id| image.broker(**id).is_none_or(|broker| !broker.may_lead())) {
            return Err(format!(
                "node {id} is not ready: start all nodes, and wait with `chronik cluster status --wait`"
            ));
        }
        for node in self.reporter.status(None).await?.nodes {
            let id = node.node_id;
            match (node.error, node.url, node.follows) {
                (Some(error), ..) => return Err(error),
                (.., Some(_)) => {
                    return Err(format!(
                        "node {id} is a read replica: restore into a cluster without remote.storage.follow"
                    ));
                }
                (_, Some(own), _) if own.trim_end_matches('/') == url.trim().trim_end_matches('/') => {}
                (_, own, _) => {
                    return Err(format!(
                        "the remote.storage.url of node {id} is {}: the restored cluster reads its history from the \
                         bucket, so start every node with the URL that you restore from",
                        own.as_deref().unwrap_or("not set")
                    ));
                }
            }
        }
        Ok(())
    }

    fn check_unused(&self) -> Result<(), String> {
        let image = self.context.metadata.image();
        let audit = self.context.settings.fixed.audit_topic.as_deref();
        if image.remote_logs().any(|(_, log)| log.inherited_end > 0) {
            return Err(format!(
                "cluster {} has topics that were restored already, and a restore needs a new, empty cluster. If the \
                 earlier restore failed, it may be incomplete; to repeat it, {START_OVER}",
                image.cluster_id()
            ));
        }
        let used = match image.topics().find(|topic| Some(&*topic.name) != audit) {
            Some(topic) => format!("has the topic {}", topic.name),
            // Its ids would collide with those in the restored records.
            None if image.next_producer_id() > 0 => "has been used by a producer".to_owned(),
            None => return Ok(()),
        };
        Err(format!(
            "a restore needs a new, empty cluster, but cluster {} {used}. If it is the new one and holds nothing of \
             value, {START_OVER}",
            image.cluster_id()
        ))
    }

    async fn commit_restore(
        &self,
        point: &RecoveryPoint,
        mut imports: Vec<ImportedTopic>,
    ) -> Result<(), String> {
        let _one_at_a_time = self.state.latest.lock().await;
        self.check_unused()?;
        let ids = point.image.next_producer_id().saturating_add(PRODUCER_ID_MARGIN);
        let blocks = (ids / PRODUCER_ID_MARGIN + 1).min(1 << 16);
        let mut commands: Vec<_> =
            (0..blocks).map(|_| Command::AllocateProducerIds { count: 1 << 30 }).collect();
        // ACLs precede the topics that they protect, and a client could create the internal topics.
        commands.extend(point.image.settings_as_commands());
        imports.sort_by_key(|topic| topic.name != OFFSETS_TOPIC && topic.name != SCHEMAS_TOPIC);
        commands.extend(imports.into_iter().map(Command::ImportTopic));
        for some in commands.chunks(COMMANDS_MAX) {
            if let Some(error) =
                self.context.metadata.commit(some.to_vec()).await.into_iter().find_map(Result::err)
            {
                return Err(format!("the restore is incomplete: {error}. To repeat it, {START_OVER}"));
            }
        }
        Ok(())
    }
}

/// Returns each partition's remote log in `cluster`, the highest leader epoch of its records, and its report.
async fn inherit_all(
    store: &Arc<dyn ObjectStore>,
    cluster: Uuid,
    point: &RecoveryPoint,
    topics: &[&Arc<Topic>],
    request: &RestoreRequest,
) -> Result<BTreeMap<PartitionKey, (RemoteLog, i32, RestoredPartition)>, String> {
    let mut due = topics
        .iter()
        .flat_map(|topic| {
            (0..)
                .zip(point.cuts.get(&topic.id).into_iter().flatten())
                .map(move |(index, cut)| (*topic, index, cut))
        })
        .collect::<Vec<_>>()
        .into_iter();
    let RestoreRequest { dry_run, skip_damaged, .. } = *request;
    let (mut running, mut all) = (JoinSet::new(), BTreeMap::new());
    loop {
        for (topic, index, cut) in due.by_ref().take(CONCURRENCY - running.len()) {
            let (store, topic, cut, source) =
                (store.clone(), topic.clone(), cut.clone(), source_log(point, topic, index));
            running.spawn(async move {
                let key = PartitionKey { topic_id: topic.id, partition: index };
                let is_tiered = is_tiered(&topic.name, &topic.configs);
                let inherit = async {
                    let Some(source) = source.filter(|source| is_tiered && source.manifest > 0) else {
                        return Ok(InheritedLog::empty(cut.end));
                    };
                    // Later commits could point beyond the records.
                    let extends = &*topic.name != OFFSETS_TOPIC;
                    let mut log =
                        InheritedLog::find(&*store, prefix_of(cluster, key), &source, &cut, extends).await?;
                    if !dry_run {
                        log.create(&*store).await?;
                    }
                    Ok::<_, RemoteError>(log)
                };
                let inherited = inherit
                    .await
                    .map_err(|error| format!("{}-{index}: {error}; nothing was restored", topic.name))?;
                if let Some(error) = inherited.damage.as_ref().filter(|_| !skip_damaged) {
                    return Err(format!(
                        "{}-{index}: {error}; nothing was restored. Put the object back or, if it is lost or its topic \
                         was deleted, restore such partitions without records with --skip-damaged",
                        topic.name
                    ));
                }
                let (start, end) = (inherited.log.start, inherited.log.uploaded_end());
                if !(PartitionCut { start, end, open: Vec::new() }).is_valid() {
                    return Err(format!(
                        "{}-{index}: its manifest has the offsets {start} to {end}; nothing was restored. Delete it, and \
                         restore with --skip-damaged",
                        topic.name
                    ));
                }
                let restored_end = if inherited.log.bytes > 0 { inherited.log.end } else { 0 };
                let records = match source.map_or(0, |source| source.uploaded_end()) {
                    _ if inherited.damage.is_some() => RestoredRecords::Missing,
                    _ if !is_tiered => RestoredRecords::NotTiered,
                    _ if inherited.may_lack_keys => RestoredRecords::Partial,
                    uploaded if uploaded.max(restored_end).max(cut.start) < cut.end => {
                        RestoredRecords::Partial
                    }
                    _ => RestoredRecords::Complete,
                };
                let log = inherited.log;
                let restored = RestoredPartition {
                    topic: topic.name.to_string(),
                    partition: index,
                    start_offset: log.start,
                    end_offset: log.end,
                    next_offset: log.uploaded_end(),
                    aborted_transactions: cut.open.len() as u64,
                    records,
                };
                Ok::<_, String>((key, (log, inherited.leader_epoch, restored)))
            });
        }
        let Some(done) = running.join_next().await else { return Ok(all) };
        all.extend([done.map_err(|error| error.to_string())??]);
    }
}
