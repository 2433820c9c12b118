//! Finds the groups that consume at the source without members, as with `assign()`: only their commits show them.

use std::collections::BTreeMap;

use chronik_status::ActiveSourceGroup;

use crate::source::printable;

/// For at least this long after a sync has found a new offset, its group is assumed to be running. It spans two default
/// syncs.
const COMMIT_QUIET_MS: u64 = 15_000;
/// A group that commits without such a pause is seen within [`COMMIT_QUIET_MS`].
const PAUSE_MS_MIN: u64 = 10_000;
/// A pause that began before the link watched, or is too long for an interval, may precede a single reset of offsets.
const FIRST_PAUSE_MS_MIN: u64 = 30_000;
const PAUSE_MS_MAX: u64 = 15 * 60_000;
/// The interval that is assumed after such a pause, at most.
const USUAL_INTERVAL_MS: u64 = 60_000;
/// For this long after a group's first commit, a second one would not be late.
pub(super) const FIRST_COMMIT_MS: u64 = USUAL_INTERVAL_MS * 3 / 2 + PAUSE_MS_MIN;

/// The pauses between the commits of a group without members.
#[derive(Clone, Copy, Default)]
pub(super) struct CommitCadence {
    /// The last sync that found a commit, members, or the group for the first time.
    since_ms: u64,
    has_committed: bool,
    /// For how long syncs have found no commit since.
    pause_ms: u64,
    last_interval_ms: u64,
}

impl CommitCadence {
    pub(super) fn new(now_ms: u64) -> Self {
        Self { since_ms: now_ms, ..Self::default() }
    }

    pub(super) fn on_idle(&mut self, now_ms: u64) {
        self.pause_ms = now_ms.saturating_sub(self.since_ms);
    }

    /// Returns for how long the group is assumed to be running.
    pub(super) fn on_commit(&mut self, now_ms: u64) -> u64 {
        let interval_ms = match self.pause_ms {
            pause_ms @ PAUSE_MS_MIN..=PAUSE_MS_MAX if self.has_committed => pause_ms,
            pause_ms @ FIRST_PAUSE_MS_MIN.. => pause_ms.min(USUAL_INTERVAL_MS),
            _ => 0,
        };
        let longest_ms = interval_ms.max(self.last_interval_ms);
        *self = Self { since_ms: now_ms, has_committed: true, pause_ms: 0, last_interval_ms: interval_ms };
        COMMIT_QUIET_MS.max(longest_ms * 3 / 2 + PAUSE_MS_MIN)
    }
}

/// The monotonic time until which a group counts as active at the source, by group and topic.
#[derive(Clone, Default)]
pub(crate) struct GroupProgress(BTreeMap<String, BTreeMap<String, u64>>);

impl GroupProgress {
    pub(super) fn record(&mut self, group: &str, topic: &str, until_ms: u64) {
        self.0.entry(group.to_owned()).or_default().insert(topic.to_owned(), until_ms);
    }

    /// Keeps the recent commits of the groups that `keeps` accepts.
    pub(super) fn retain(&mut self, now_ms: u64, keeps: impl Fn(&str) -> bool) {
        self.0.retain(|group, topics| {
            topics.retain(|_, until_ms| now_ms < *until_ms);
            !topics.is_empty() && keeps(group)
        });
    }

    /// Returns the groups that have recently committed, with those topics.
    pub(crate) fn into_active(mut self, now_ms: u64) -> Vec<ActiveSourceGroup> {
        self.retain(now_ms, |_| true);
        let groups = self.0.into_iter().map(|(group, topics)| ActiveSourceGroup {
            group: printable(&group),
            active_for_ms: topics.values().max().map(|until_ms| until_ms - now_ms),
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
        progress.record("flink", "a", 100);
        progress.record("flink", "b", 101);
        progress.record("moved", "a", 101);
        progress.retain(1, |group| group != "moved");
        let active = |now_ms| -> Vec<String> {
            let groups = progress.clone().into_active(now_ms);
            groups.iter().map(|one| format!("{}:{}", one.group, one.topics.join(","))).collect()
        };
        assert_eq!(active(99), ["flink:a,b"]);
        assert_eq!(active(100), ["flink:b"]);
        assert!(active(101).is_empty());
    }

    #[test]
    fn a_group_counts_for_longer_than_it_pauses() {
        for (case, pauses, seconds) in [
            ("a reset", &[12][..], 15),
            ("every second", &[0, 0, 0], 15),
            ("every 20 s", &[5, 15], 32),
            ("the first in a minute", &[55], 92),
            ("every 10 min", &[300, 595], 902),
            ("a last commit at once", &[55, 55, 0], 92),
            ("a reset after days", &[0, 200_000], 100),
        ] {
            let (mut cadence, mut now_ms, mut active_ms) = (CommitCadence::new(0), 0, 0);
            for pause in pauses {
                cadence.on_idle(now_ms + pause * 1_000);
                now_ms += pause * 1_000 + 5_000;
                active_ms = cadence.on_commit(now_ms);
            }
            assert_eq!(active_ms / 1_000, seconds, "{case}");
        }
    }
}
