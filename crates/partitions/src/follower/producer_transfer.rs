//! Gives a replica that starts at the end of the remote log the producers that wrote before that.
//!
//! Without them, as a new leader it would reject their next batches for a while, and miss their duplicates.

use std::time::Duration;

use bytes::Bytes;
use chronik_base::{NodeId, Transport};
use chronik_context::node_calls::GET_PRODUCERS;
use chronik_replica::FollowerAction;

use crate::context::ReplicaContext;
use crate::partition::state::Partition;
use crate::wire;

const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// The leader's response. Replication goes on after a failure.
pub(crate) struct LeaderProducers(Result<Bytes, String>);

impl LeaderProducers {
    /// Copies them into the log that was just reset. Blocks on disk I/O.
    pub(crate) fn import(self, partition: &Partition, leader: NodeId) {
        let import = |bytes: Bytes| partition.log.import_producers(&bytes).map_err(|error| error.to_string());
        if let Err(error) = self.0.and_then(import) {
            tracing::warn!(topic = %partition.topic, partition = partition.index, leader, %error, "failed to copy the producer state from the leader");
        }
    }
}

/// Requests the producers that a log needs after `truncation`, if any.
pub(crate) async fn fetch_producers(
    context: &ReplicaContext,
    partition: &Partition,
    leader: NodeId,
    truncation: FollowerAction,
) -> Option<LeaderProducers> {
    let FollowerAction::ResetTo(offset @ 1..) = truncation else { return None };
    if !partition.settings().tiering.is_enabled {
        return None;
    }
    let request = wire::encode_repair_read(partition.key(), 0..offset);
    let response = context.peers.call(leader, GET_PRODUCERS, request, CALL_TIMEOUT).await;
    Some(LeaderProducers(response.map_err(|error| error.to_string())))
}

/// Responds to another node's [`GET_PRODUCERS`].
pub(crate) async fn export_producers(context: &ReplicaContext, payload: Bytes) -> Result<Bytes, String> {
    let (key, offsets) = wire::decode_repair_read(payload).map_err(|error| error.to_string())?;
    let partition = context.hosted(key).ok_or("the node has no replica of the partition")?;
    let exported = chronik_tasks::spawn_blocking(move || partition.log.export_producers(offsets.end));
    exported.await.map(Bytes::from).map_err(|error| error.to_string())
}
