//! Topics that were deleted a moment ago.

use std::collections::HashMap;
use std::sync::Mutex;

use chronik_protocol::Str;

use crate::util::sync::Hold;

/// For so long a deletion is remembered, in milliseconds.
const REMEMBERED_FOR_MS: u64 = 2_000;
/// So many at most: who deletes more at once does not look at each.
const MOST: usize = 1_000;

/// Clients that delete a topic often ask for its metadata right after, and would create it again
/// (`auto.create.topics.enable`). Apache Kafka names no partitions in that first answer, which clients take
/// for "deleted". This broker does the same for the topics that are listed here.
#[derive(Default)]
pub(crate) struct Deleted {
    /// By name, when.
    topics: Mutex<HashMap<Str, u64>>,
}

impl Deleted {
    pub(crate) fn note(&self, topic: &str, now_ms: u64) {
        let mut topics = self.topics.hold();
        topics.retain(|_, at_ms| now_ms.saturating_sub(*at_ms) < REMEMBERED_FOR_MS);
        if topics.len() < MOST {
            topics.insert(Str::from(topic), now_ms);
        }
    }

    /// Those of the names that were deleted a moment ago. Each is told once.
    pub(crate) fn take(&self, names: &[Str], now_ms: u64) -> Vec<Str> {
        let mut topics = self.topics.hold();
        let mut is_new = |name: &&Str| {
            topics.remove(*name).is_some_and(|at_ms| now_ms.saturating_sub(at_ms) < REMEMBERED_FOR_MS)
        };
        names.iter().filter(|name| is_new(name)).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deletion_is_told_once_and_only_for_a_moment() {
        let (deleted, names) = (Deleted::default(), [Str::from("a"), Str::from("b")]);
        deleted.note("a", 100);
        assert_eq!(deleted.take(&names, 200), [Str::from("a")]);
        assert_eq!(deleted.take(&names, 200), [""; 0].map(Str::from));
        deleted.note("a", 300);
        assert_eq!(deleted.take(&names, 300 + REMEMBERED_FOR_MS), [""; 0].map(Str::from));
    }
}
