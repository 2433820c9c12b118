//! Consumers that read the tail of a follower (KIP-392) wait for a flush, like those at the leader. Only the
//! leader can have all replicas flush, so the follower passes the request on.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::Chunk;

use super::Replicas;
use super::partition::Partition;
use super::role::ReplicaRole;
use super::wire::{self, BadFrame};
use crate::util::sync::Hold;

impl Replicas {
    /// Asks the leader for a flush, because a consumer waits here for records that only lack one. Does
    /// nothing if this node follows nobody.
    pub(crate) fn ask_leader_to_flush(&self, partition: &Partition) {
        let (leader, stream) = match &partition.role.hold().role {
            ReplicaRole::Follower(follower) => match follower.stream() {
                Some(stream) => (follower.leader(), stream),
                None => return,
            },
            ReplicaRole::Leader(_) | ReplicaRole::None => return,
        };
        let place = vec![Chunk::Bytes(wire::encode_place(partition.key(), stream))];
        if let Err(error) = self.peers.send(leader, wire::FLUSH, place) {
            tracing::debug!(leader, "not asked for a flush: {error}");
        }
    }
}

/// A consumer waits at a follower: flushes what is written, here and on the followers.
pub(super) fn on_flush_wanted(replicas: &Arc<Replicas>, payload: Bytes) -> Result<(), BadFrame> {
    for (key, _) in wire::decode_places(wire::FLUSH, payload)? {
        if let Some(partition) = replicas.hosted(key)
            && partition.is_leader()
            && partition.has_unflushed()
        {
            partition.ask_followers_to_flush();
            replicas.log.request_flush();
        }
    }
    Ok(())
}
