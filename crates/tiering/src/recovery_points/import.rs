//! What restores and read replicas share: choosing the source cluster, and adopting its topics.

use chronik_base::Uuid;
use chronik_config::{Settings, topic_setting};
use chronik_meta::{Assignments, Configs, Image, RemoteLog, RemoteLogKind, Topic};
use chronik_remote::RecoveryPoint;
use chronik_status::duration;
use chronik_store::ObjectStore;

use crate::broker_api::TieringBroker;
use crate::context::TieringContext;
use crate::error::TieringError;

/// The maximum number of clusters that an error lists.
const LISTED_MAX: usize = 10;

/// Returns a remote log of `point` as another cluster must name it.
pub(crate) fn source_log(point: &RecoveryPoint, topic: &Topic, index: i32) -> RemoteLog {
    let log = point.image.remote_log(topic.id, index).unwrap_or_else(|| {
        let policy = topic.configs.get("cleanup.policy").or(point.topic_defaults.get("cleanup.policy"));
        let is_compacted = policy.is_some_and(|policy| policy.contains("compact"));
        RemoteLog {
            kind: if is_compacted { RemoteLogKind::Snapshot } else { RemoteLogKind::Tier },
            ..RemoteLog::default()
        }
    });
    RemoteLog { cluster: if log.cluster.is_zero() { point.image.cluster_id() } else { log.cluster }, ..log }
}

/// Returns the overrides with which a topic of `point` keeps its settings on nodes with `settings`.
pub(crate) fn effective_configs(point: &RecoveryPoint, topic: &Topic, settings: &Settings) -> Configs {
    let mut configs = point.topic_defaults.clone();
    // This one depends on the size of the cluster.
    configs.remove("min.insync.replicas");
    configs.retain(|name, text| {
        topic_setting(name).is_some_and(|setting| {
            setting.parse(text).is_ok_and(|value| value != setting.default_value(settings))
        })
    });
    configs.extend((*topic.configs).clone());
    configs
}

/// Loads a cluster's latest recovery point, or its last one at or before `at_ms`.
pub(crate) async fn point_at(
    context: &TieringContext,
    store: &dyn ObjectStore,
    cluster: Uuid,
    at_ms: Option<i64>,
) -> Result<RecoveryPoint, TieringError> {
    let point = match at_ms {
        Some(at_ms) => RecoveryPoint::nearest(store, cluster, |point| point.time_ms <= at_ms)
            .await
            .map_err(TieringError::from),
        None => RecoveryPoint::newest(store, cluster, 0).await.map_err(|error| match error.into() {
            TieringError::Conflict(error) => TieringError::Conflict(format!(
                "{error}; if it is damaged, `--at now` uses the previous recovery point"
            )),
            outage => outage,
        }),
    };
    match point?.ok_or_else(|| TieringError::Conflict(format!("cluster {cluster} has no recovery point")))? {
        point if at_ms.is_some_and(|at_ms| at_ms < point.time_ms) => Err(TieringError::Conflict(format!(
            "no recovery point is that old: the oldest is from {} ago (--at {}). remote.deletion.delay.ms sets how long they stay",
            duration(context.describe(&point, point.time_ms).age_ms),
            point.time_ms
        ))),
        point => Ok(point),
    }
}

/// Assigns the partitions of another cluster's topic from index `first` on, with its replication factor if possible.
pub(crate) fn assign(
    broker: &dyn TieringBroker,
    image: &Image,
    topic: &Topic,
    first: usize,
) -> Result<Assignments, TieringError> {
    let replicas = replication_factor(topic).min(image.data_node_count()).max(1);
    broker.assign(image, first, topic.partitions.len().saturating_sub(first), replicas)
}

pub(crate) fn replication_factor(topic: &Topic) -> usize {
    topic.partitions.get(0).map_or(1, |partition| partition.replicas.len())
}

/// Returns the id of the cluster to read: `wanted`, or the only other one in the bucket. `option` is how the
/// operator chooses.
pub(crate) async fn choose_cluster(
    context: &TieringContext,
    store: &dyn ObjectStore,
    wanted: Option<Uuid>,
    option: &str,
) -> Result<Uuid, TieringError> {
    let mut clusters = RecoveryPoint::clusters(store).await?;
    clusters.remove(&context.metadata.image().cluster_id());
    let mut matching = clusters.iter().filter(|id| wanted.is_none_or(|wanted| wanted == **id));
    if let (Some(only), None) = (matching.next(), matching.next()) {
        return Ok(*only);
    }
    if clusters.is_empty() {
        return Err(TieringError::Conflict("the bucket has no recovery point of another cluster: check remote.storage.url. A cluster writes \
                        one in each remote.upload.interval.ms, and with `chronik storage sync`".to_owned()));
    }
    let mut listed = Vec::new();
    for id in clusters.iter().take(LISTED_MAX) {
        listed.push(match RecoveryPoint::newest(store, *id, 0).await {
            Ok(Some(point)) => {
                let age = duration(context.describe(&point, point.time_ms).age_ms);
                format!("{id} ({} topics, written {age} ago)", point.image.topic_count())
            }
            _ => format!("{id} (unreadable)"),
        });
    }
    let more = if clusters.len() > LISTED_MAX { ", and more" } else { "" };
    Err(TieringError::Conflict(format!(
        "choose one of the bucket's clusters with {option}: {}{more}",
        listed.join(", ")
    )))
}
