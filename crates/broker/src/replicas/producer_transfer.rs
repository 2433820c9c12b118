//! Gives a replica that starts at the end of the remote log the producers that wrote before that.
//!
//! Without them, as a new leader it would reject their next batches for a while, and miss their duplicates.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::{NodeId, Transport};

use super::partition::Partition;
use super::{Replicas, wire};
use crate::node_calls::GET_PRODUCERS;

const CALL_TIMEOUT: Duration = Duration::from_secs(3);

impl Replicas {
    /// Copies them into a log that was just reset to `offset`. Blocks. Replication goes on after a failure.
    pub(super) fn import_producers(&self, partition: &Partition, leader: NodeId, offset: i64) {
        let request = wire::encode_repair_read(partition.key(), 0..offset);
        let response = self.runtime.block_on(self.peers.call(leader, GET_PRODUCERS, request, CALL_TIMEOUT));
        let imported = match response {
            Ok(bytes) => partition.log.import_producers(&bytes).map_err(|error| error.to_string()),
            Err(error) => Err(error.to_string()),
        };
        if let Err(error) = imported {
            tracing::warn!(topic = %partition.topic, partition = partition.index, leader, %error, "failed to copy the producer state from the leader");
        }
    }

    /// Responds to another node's [`GET_PRODUCERS`].
    pub(crate) async fn export_producers(self: Arc<Self>, payload: Bytes) -> Result<Bytes, String> {
        let (key, offsets) = wire::decode_repair_read(payload).map_err(|error| error.to_string())?;
        let partition = self.hosted(key).ok_or("the node has no replica of the partition")?;
        let exported = chronik_tasks::spawn_blocking(move || partition.log.export_producers(offsets.end));
        exported.await.map(Bytes::from).map_err(|error| error.to_string())
    }
}
