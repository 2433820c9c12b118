//! An in-memory history of the last hour's consumer lag, for the console's charts. A group's coordinator samples it and
//! serves it to other nodes.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use chronik_base::sync::Mutex;
use chronik_base::{NodeId, Transport};
use chronik_context::node_calls::GET_LAG_HISTORY;
use tokio::time::Instant;

use super::Groups;
use super::lag::positions;

/// The length of the history.
const KEPT: Duration = Duration::from_secs(3600);

/// The maximum number of groups with a history, and of committed offsets examined per sample. One group's hour takes 3
/// KiB.
const GROUPS_MAX: usize = 1_000;
const OFFSETS_MAX: usize = 20_000;

/// The timeout for a call to another node.
const WAIT: Duration = Duration::from_secs(2);

/// A sample time, and the lag in records.
type Point = (Instant, u64);

#[derive(Default)]
pub(super) struct LagHistory(Mutex<HashMap<Arc<str>, VecDeque<Point>>>);

impl LagHistory {
    fn note(&self, now: Instant, lags: BTreeMap<Arc<str>, u64>) {
        let mut groups = self.0.lock();
        for (group, lag) in lags {
            if groups.len() < GROUPS_MAX || groups.contains_key(&group) {
                groups.entry(group).or_default().push_back((now, lag));
            }
        }
        groups.retain(|_, points| {
            while points.front().is_some_and(|(at, _)| now.duration_since(*at) > KEPT) {
                points.pop_front();
            }
            !points.is_empty()
        });
    }

    /// Returns each sample's age in seconds and its lag.
    fn of(&self, now: Instant, group: &str) -> Vec<(u32, u64)> {
        let groups = self.0.lock();
        let points = groups.get(group).into_iter().flatten();
        let seconds = |at: Instant| u32::try_from(now.duration_since(at).as_secs()).unwrap_or(u32::MAX);
        points.map(|(at, lag)| (seconds(*at), *lag)).collect()
    }
}

impl Groups {
    /// Samples the lag of each group that this node coordinates. It blocks while waiting for other nodes, so do not
    /// call it from an async task.
    pub(crate) fn note_lags(&self) {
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
    pub(crate) async fn lags_of(&self, coordinator: NodeId, group: &str) -> Vec<(u32, u64)> {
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
    }

    /// Handles another node's [`GET_LAG_HISTORY`] call.
    pub(crate) fn encode_lag_history(&self, group: &[u8]) -> Bytes {
        encode(&self.kind.lags.of(Instant::now(), &String::from_utf8_lossy(group)))
    }
}

fn encode(points: &[(u32, u64)]) -> Bytes {
    let mut bytes = BytesMut::with_capacity(points.len() * 12);
    for (seconds, lag) in points {
        bytes.put_u32(*seconds);
        bytes.put_u64(*lag);
    }
    bytes.freeze()
}

fn decode(mut bytes: Bytes) -> Vec<(u32, u64)> {
    let mut points = Vec::with_capacity(bytes.len() / 12);
    while bytes.len() >= 12 {
        points.push((bytes.get_u32(), bytes.get_u64()));
    }
    points
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_history_covers_one_hour() {
        let (history, start) = (LagHistory::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let group: Arc<str> = Arc::from("billing");
        for (seconds, lag) in [(0, 5), (30, 7), (3_610, 9)] {
            history.note(at(seconds), BTreeMap::from([(group.clone(), lag)]));
        }
        let points = history.of(at(3_615), "billing");
        assert_eq!(points, [(3_585, 7), (5, 9)]);
        assert_eq!(decode(encode(&points)), points);
        assert_eq!(history.of(at(3_615), "other"), []);
        history.note(at(9_000), BTreeMap::new());
        assert!(history.0.lock().is_empty());
    }
}
