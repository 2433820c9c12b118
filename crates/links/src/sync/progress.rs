//! Finds the groups that consume at the source without members, as with `assign()`: only their commits show them.

use std::collections::BTreeMap;

use chronik_status::ActiveSourceGroup;

use crate::source::printable;

/// For this long after a sync has found a new offset, its group is assumed to be running. It spans two default syncs.
pub(crate) const COMMIT_QUIET_MS: u64 = 15_000;

/// The monotonic time at which a sync last found a new offset at the source, by group and topic.
#[derive(Clone, Default)]
pub(crate) struct GroupProgress(BTreeMap<String, BTreeMap<String, u64>>);

impl GroupProgress {
    pub(super) fn record(&mut self, group: &str, topic: &str, now_ms: u64) {
        self.0.entry(group.to_owned()).or_default().insert(topic.to_owned(), now_ms);
    }

    /// Keeps the recent commits of the groups that `keeps` accepts.
    pub(super) fn retain(&mut self, now_ms: u64, keeps: impl Fn(&str) -> bool) {
        self.0.retain(|group, topics| {
            topics.retain(|_, at_ms| now_ms.saturating_sub(*at_ms) < COMMIT_QUIET_MS);
            !topics.is_empty() && keeps(group)
        });
    }

    /// Returns the groups that have recently committed, with those topics.
    pub(crate) fn into_active(mut self, now_ms: u64) -> Vec<ActiveSourceGroup> {
        self.retain(now_ms, |_| true);
        let groups = self.0.into_iter().map(|(group, topics)| ActiveSourceGroup {
            group: printable(&group),
            topics: topics.into_keys().collect(),
            ..Default::default()
        });
        groups.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_counts_for_its_topic_and_for_a_limited_time() {
        let mut progress = GroupProgress::default();
        progress.record("flink", "a", 0);
        progress.record("flink", "b", 1);
        progress.record("moved", "a", 1);
        progress.retain(1, |group| group != "moved");
        let active = |now_ms| -> Vec<String> {
            let groups = progress.clone().into_active(now_ms);
            groups.iter().map(|one| format!("{}:{}", one.group, one.topics.join(","))).collect()
        };
        assert_eq!(active(COMMIT_QUIET_MS - 1), ["flink:a,b"]);
        assert_eq!(active(COMMIT_QUIET_MS), ["flink:b"]);
        assert!(active(COMMIT_QUIET_MS + 1).is_empty());
    }
}
