//! Recently deleted topics.

use std::collections::HashMap;

use chronik_base::sync::Mutex;
use chronik_protocol::Str;

/// How long a deletion is remembered, in milliseconds.
const REMEMBERED_FOR_MS: u64 = 2_000;
/// The maximum number of entries. A client that deletes more at once does not check each one.
const MOST: usize = 1_000;

/// Clients often request a topic's metadata right after deleting it, which would recreate it
/// (`auto.create.topics.enable`). Apache Kafka lists no partitions in that first response, which clients interpret as
/// "deleted". This broker does the same for the topics listed here.
#[derive(Default)]
pub(crate) struct RecentDeletions {
    /// The deletion time by topic name.
    topics: Mutex<HashMap<Str, u64>>,
}

impl RecentDeletions {
    pub(crate) fn note(&self, topic: &str, now_ms: u64) {
        let mut topics = self.topics.lock();
        topics.retain(|_, at_ms| now_ms.saturating_sub(*at_ms) < REMEMBERED_FOR_MS);
        if topics.len() < MOST {
            topics.insert(Str::from(topic), now_ms);
        }
    }

    /// Returns the names that were recently deleted. Each deletion is reported once.
    pub(crate) fn take(&self, names: &[Str], now_ms: u64) -> Vec<Str> {
        let mut topics = self.topics.lock();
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
    fn a_deletion_is_reported_once_and_then_expires() {
        let (deleted, names) = (RecentDeletions::default(), [Str::from("a"), Str::from("b")]);
        deleted.note("a", 100);
        assert_eq!(deleted.take(&names, 200), [Str::from("a")]);
        assert_eq!(deleted.take(&names, 200), [""; 0].map(Str::from));
        deleted.note("a", 300);
        assert_eq!(deleted.take(&names, 300 + REMEMBERED_FOR_MS), [""; 0].map(Str::from));
    }
}
