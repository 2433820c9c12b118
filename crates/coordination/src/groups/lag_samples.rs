//! The last hour's lag samples of each group, and their form in calls between nodes.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use chronik_base::sync::Mutex;
use tokio::time::Instant;

/// The length of the history.
const KEPT: Duration = Duration::from_secs(3600);

/// The maximum number of groups with a history. One group's hour takes 3 KiB.
const GROUPS_MAX: usize = 1_000;

/// A sample time, and the lag in records.
type Point = (Instant, u64);

#[derive(Default)]
pub(super) struct LagHistory(Mutex<HashMap<Arc<str>, VecDeque<Point>>>);

impl LagHistory {
    pub(super) fn note(&self, now: Instant, lags: BTreeMap<Arc<str>, u64>) {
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
    pub(super) fn of(&self, now: Instant, group: &str) -> Vec<(u32, u64)> {
        let groups = self.0.lock();
        let points = groups.get(group).into_iter().flatten();
        let seconds = |at: Instant| u32::try_from(now.duration_since(at).as_secs()).unwrap_or(u32::MAX);
        points.map(|(at, lag)| (seconds(*at), *lag)).collect()
    }
}

pub(super) fn encode(points: &[(u32, u64)]) -> Bytes {
    let mut bytes = BytesMut::with_capacity(points.len() * 12);
    for (seconds, lag) in points {
        bytes.put_u32(*seconds);
        bytes.put_u64(*lag);
    }
    bytes.freeze()
}

pub(super) fn decode(mut bytes: Bytes) -> Vec<(u32, u64)> {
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
