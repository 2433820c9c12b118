//! An in-memory history of the last hour's consumer lag, for the console's charts. A group's coordinator samples it and
//! serves it to other nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::{NodeId, Transport};
use chronik_context::BorrowingFuture;
use chronik_context::node_calls::GET_LAG_HISTORY;
use tokio::time::Instant;

use super::Groups;
use super::lag::positions;
use super::lag_samples::{decode, encode};

/// The maximum number of committed offsets examined per sample.
const OFFSETS_MAX: usize = 20_000;

/// The timeout for a call to another node.
const WAIT: Duration = Duration::from_secs(2);

impl Groups {
    /// Samples the lag of each group that this node coordinates. It blocks while waiting for other nodes, so do not
    /// call it from an async task.
    pub fn note_lags(&self) {
        let mut committed = Vec::new();
        for shard in self.shards().iter() {
            shard.inspect(|coordinator| {
                committed.extend(positions(coordinator).take(OFFSETS_MAX.saturating_sub(committed.len())));
            });
        }
        if committed.len() == OFFSETS_MAX
            && let Some((last, ..)) = committed.pop()
        {
            // The last group's offsets may be incomplete.
            committed.retain(|(group, ..)| *group != last);
        }
        if committed.is_empty() {
            return self.kind.lags.note(Instant::now(), BTreeMap::new());
        }
        let ends = self.ends(committed.iter().map(|(_, place, _)| place));
        let mut lags: BTreeMap<Arc<str>, u64> = BTreeMap::new();
        for (group, place, offset) in committed {
            let Some(end) = ends.get(&place) else { continue };
            *lags.entry(group).or_default() += chronik_base::consumer_lag(offset, *end).unsigned_abs();
        }
        self.kind.lags.note(Instant::now(), lags);
    }

    /// Returns a group's lag history from its coordinator, as pairs of age in seconds and lag in records. It is empty
    /// if that node does not respond.
    pub fn lags_of<'a>(
        &'a self,
        coordinator: NodeId,
        group: &'a str,
    ) -> BorrowingFuture<'a, Vec<(u32, u64)>> {
        Box::pin(async move {
            if coordinator == self.node.id {
                return self.kind.lags.of(Instant::now(), group);
            }
            let forwarded = self.kind.peers.call(
                coordinator,
                GET_LAG_HISTORY,
                Bytes::copy_from_slice(group.as_bytes()),
                WAIT,
            );
            forwarded.await.map(decode).unwrap_or_default()
        })
    }

    /// Handles another node's [`GET_LAG_HISTORY`] call.
    pub fn encode_lag_history(&self, group: &[u8]) -> Bytes {
        encode(&self.kind.lags.of(Instant::now(), &String::from_utf8_lossy(group)))
    }
}
