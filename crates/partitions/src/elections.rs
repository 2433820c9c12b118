//! Submits the metadata commands with which a node gives up partitions, or elects their leaders.

use chronik_log::PartitionKey;
use chronik_meta::{Command, ReplicaFault};

use crate::context::ReplicaContext;

/// The maximum number of partitions per command.
const YIELDS_MAX: usize = 1_000;
/// The maximum number of elections per submission.
const ELECTIONS_MAX: usize = 200;

/// Takes this node out of some partitions, and returns whether the metadata has recorded that. Until an upgrade has
/// enabled the command, it yields all of its leaderships if it leads one of these.
pub(crate) async fn yield_partitions(
    context: &ReplicaContext,
    keys: &[PartitionKey],
    fault: ReplicaFault,
    why: &str,
) -> bool {
    let id = context.node.id;
    for some in keys.chunks(YIELDS_MAX) {
        let Some(epoch) = context.metadata.broker_epoch() else { return false };
        let partitions = some.iter().map(|key| (key.topic_id, key.partition)).collect();
        let (command, image) =
            (Command::YieldPartitions { id, epoch, fault, partitions }, context.metadata.image());
        let is_enabled = image.level() >= command.level();
        let result = match image.check_level(&command) {
            Ok(_) => context
                .metadata
                .commit(vec![command])
                .await
                .into_iter()
                .try_for_each(|result| result.map(drop)),
            Err(error) => Err(error),
        };
        if result.is_err() && !is_enabled {
            let mut states =
                keys.iter().filter_map(|key| image.topic_by_id(&key.topic_id)?.partitions.get(key.partition));
            if states.any(|state| state.leader == id && state.isr.len() > 1) {
                yield_leaderships(context, why).await;
            }
            return false;
        }
        if let Err(error) = result {
            tracing::debug!(%error, "failed to yield partitions");
            return false;
        }
        tracing::warn!(partitions = some.len(), reason = why, "yielded partitions to their other replicas");
    }
    true
}

pub(crate) async fn yield_leaderships(context: &ReplicaContext, why: &str) {
    let Some(epoch) = context.metadata.broker_epoch() else { return };
    let command = Command::YieldLeaderships { id: context.node.id, epoch };
    match context.metadata.commit(vec![command]).await.into_iter().next() {
        Some(Err(error)) => tracing::debug!(%error, "failed to yield leaderships"),
        _ => tracing::warn!(reason = why, "transferred leaderships to in-sync replicas"),
    }
}

/// Commits elections, or changes of who is electable. Returns the number that took effect.
pub(crate) async fn commit_elections(context: &ReplicaContext, elections: Vec<Command>) -> usize {
    let mut elected = 0;
    for some in elections.chunks(ELECTIONS_MAX) {
        elected += context.metadata.commit(some.to_vec()).await.iter().flatten().count();
    }
    elected
}
