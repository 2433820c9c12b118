//! Requests the log positions of a partition's replicas.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::{NodeId, Transport};
use chronik_log::PartitionKey;
use chronik_replica::LogPosition;
use tokio::task::JoinSet;

use super::{Replicas, wire};
use crate::node_calls::GET_LOG_POSITIONS;

/// An unreachable replica delays the start of an electable one by this long.
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// The positions that are known, by partition and replica.
pub(super) type LogPositions = BTreeMap<(PartitionKey, NodeId), LogPosition>;

impl Replicas {
    /// Returns `None` if this node has no log of the partition.
    fn position(&self, key: PartitionKey) -> Option<LogPosition> {
        let partition = self.hosted(key)?;
        let is_discarded = self.metadata.quorum().is_repairing() || self.lost.is_suspect(key);
        Some(LogPosition {
            last_epoch: partition.log.latest_epoch().unwrap_or(-1),
            log_end: partition.log.log_end_offset(),
            committed: if is_discarded { 0 } else { self.lost.committed(&partition.log) },
            is_offline: partition.log.offline().is_some(),
        })
    }

    /// Responds to another node's [`GET_LOG_POSITIONS`].
    pub(crate) fn report_positions(&self, payload: Bytes) -> Result<Bytes, String> {
        let keys = wire::decode_keys(payload).map_err(|error| error.to_string())?;
        Ok(wire::encode_positions(keys.into_iter().filter_map(|key| Some((key, self.position(key)?)))))
    }

    /// Returns the positions of those `wanted` replicas that respond.
    pub(super) async fn positions(&self, wanted: Vec<(PartitionKey, NodeId)>) -> LogPositions {
        let mut by_node: BTreeMap<NodeId, Vec<PartitionKey>> = BTreeMap::new();
        for (key, node) in wanted {
            by_node.entry(node).or_default().push(key);
        }
        let own = by_node.remove(&self.node.id).unwrap_or_default();
        let mut calls = JoinSet::new();
        for (node, keys) in by_node {
            let peers = self.peers.clone();
            calls.spawn(async move {
                let mut found = LogPositions::new();
                for some in keys.chunks(wire::SUBSCRIPTIONS_MAX.get()) {
                    let response =
                        peers.call(node, GET_LOG_POSITIONS, wire::encode_keys(some), CALL_TIMEOUT).await;
                    let Ok(Ok(positions)) = response.map(wire::decode_positions) else { break };
                    found.extend(positions.into_iter().map(|(key, position)| ((key, node), position)));
                }
                found
            });
        }
        let mut all = LogPositions::new();
        while let Some(found) = calls.join_next().await {
            all.extend(found.unwrap_or_default());
        }
        // Read last, because a follower's log grows meanwhile.
        all.extend(own.into_iter().filter_map(|key| Some(((key, self.node.id), self.position(key)?))));
        all
    }
}
