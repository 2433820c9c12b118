//! Forwards fsync requests from followers to the leader. A consumer at a follower's tail (KIP-392) waits for an fsync
//! like one at the leader, but only the leader can make all replicas fsync.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::Chunk;

use super::Replicas;
use super::partition::Partition;
use super::role::ReplicaRole;
use super::wire::{self, BadFrame};

impl Replicas {
    /// Requests an fsync from the leader, because a consumer waits here for records that lack only that. Does nothing
    /// if this node has no leader to follow.
    pub(crate) fn request_leader_flush(&self, partition: &Partition) {
        let (leader, stream) = match &partition.role.lock().role {
            ReplicaRole::Follower(follower) => match follower.stream() {
                Some(stream) => (follower.leader(), stream),
                None => return,
            },
            ReplicaRole::Leader(_) | ReplicaRole::None => return,
        };
        let place = vec![Chunk::Bytes(wire::encode_stream_key(partition.key(), stream))];
        if let Err(error) = self.peers.send(leader, wire::FLUSH, place) {
            tracing::debug!(leader, %error, "failed to send fsync request to leader");
        }
    }
}

/// Fsyncs the written records here and on the followers, because a consumer waits at a follower.
pub(super) fn on_flush_requested(replicas: &Arc<Replicas>, payload: Bytes) -> Result<(), BadFrame> {
    for (key, _) in wire::decode_stream_keys(wire::FLUSH, payload)? {
        if let Some(partition) = replicas.hosted(key)
            && partition.is_leader()
            && partition.has_unflushed()
        {
            partition.request_follower_flush();
            replicas.request_flush();
        }
    }
    Ok(())
}
