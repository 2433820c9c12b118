//! Decides whether a remote log can go once tiering is turned off.
//!
//! A replica that was created while the topic was tiered has only the later records. If it led without the remote log,
//! the others would delete their earlier ones.

use chronik_config::TopicConfig;
use chronik_log::PartitionKey;
use chronik_meta::{RemoteLog, RemoteLogKind};
use chronik_partitions::Partition;
use chronik_remote::TieringPolicy;

use crate::calls::{CALL_TIMEOUT, RemoteStorageCall, call_peer};
use crate::context::TieringContext;
use crate::error::TieringError;

/// Returns the local log start of this node's replica, and whether that lacks records within the local retention.
pub(crate) async fn local_start(
    context: &TieringContext,
    key: PartitionKey,
) -> Result<(i64, bool), TieringError> {
    let (partition, topic) = context
        .hosted(key)
        .zip(context.metadata.image().topic_by_id(&key.topic_id).cloned())
        .ok_or_else(|| TieringError::Unavailable("it has no replica yet".to_owned()))?;
    let (most_ms, most_bytes) =
        TopicConfig::resolve(&topic.configs, &context.settings.now().settings).local_retention();
    let start = partition.local_start();
    if start <= partition.log_start()
        || u64::try_from(most_bytes).is_ok_and(|most| partition.local_log().size() >= most)
    {
        return Ok((start, false));
    }
    if most_ms < 0 {
        return Ok((start, true));
    }
    let since_ms = context.node.wall_ms().saturating_sub(most_ms).max(0);
    let first = context.replicas.reader().offset_for_timestamp(&partition, since_ms).await;
    Ok((start, first.map_or(true, |first| first.is_some_and(|first| first.offset < start))))
}

/// Returns the offset from which the remote records must stay, and why.
pub(super) async fn needed_from(
    context: &TieringContext,
    partition: &Partition,
    policy: &TieringPolicy,
    remote: &RemoteLog,
) -> Option<(i64, String)> {
    let key = partition.key();
    let is_ending = !policy.is_enabled
        && !policy.is_compacted
        && remote.kind == RemoteLogKind::Tier
        && remote.start < remote.end;
    if !is_ending {
        return None;
    }
    let replicas =
        context.metadata.image().topic_by_id(&key.topic_id)?.partitions.get(key.partition)?.replicas.to_vec();
    if replicas.len() == 1 {
        return None;
    }
    let (call, mut starts) =
        (RemoteStorageCall::LocalStart { topic: key.topic_id.0, partition: key.partition }, Vec::new());
    for node in replicas {
        let response = match node == context.node.id {
            true => local_start(context, key).await,
            false => call_peer(context, node, &call, CALL_TIMEOUT).await,
        };
        match response {
            Ok((start, is_short)) => starts.push((start, is_short, node)),
            Err(error) => {
                return Some((remote.start, format!("node {node} has not reported its records: {error}")));
            }
        }
    }
    let &(lowest, _, longest) = starts.iter().min().filter(|(lowest, ..)| *lowest < remote.end)?;
    let (start, _, node) = starts.into_iter().find(|(start, is_short, _)| *is_short && *start > lowest)?;
    Some((lowest, format!("node {node} lacks the records below offset {start}, which node {longest} has")))
}
