//! Deduplicates audit entries that clients may repeat indefinitely.
//!
//! A consumer with manual assignment commits offsets exactly as an admin tool does, and a client that may not read a
//! topic keeps retrying. The first few occurrences are audited, and again after a pause.

use std::collections::HashMap;

use super::{AuditEntry, AuditOrigin};

/// How many consecutive occurrences are audited.
const FIRST: u32 = 5;
/// The count resets after a pause of this length: 10 min.
const PAUSE_MS: u64 = 600_000;
/// How many client and resource combinations are tracked. Beyond that, some are audited more often.
const KEPT: usize = 1_000;

#[derive(Debug, Default)]
pub(super) struct Routine {
    /// The count and the latest time, by client, API, operation, outcome and resource.
    seen: HashMap<String, (u32, u64)>,
}

impl Routine {
    /// Returns whether this occurrence should be audited.
    pub(super) fn should_record(&mut self, by: &AuditOrigin, change: &AuditEntry, now_ms: u64) -> bool {
        let AuditOrigin { principal, host, connection: Some(connection), api, .. } = by else { return true };
        let AuditEntry { operation, kind, resource, .. } = change;
        let outcome = change.outcome();
        // Groups often have the same name as the topic that they consume.
        let key = format!("{connection} {host} {principal} {api} {operation} {outcome} {kind} {resource}");
        if self.seen.len() >= KEPT {
            self.seen.retain(|_, (_, last_ms)| now_ms.saturating_sub(*last_ms) < PAUSE_MS);
        }
        if self.seen.len() >= KEPT {
            self.seen.clear();
        }
        let (count, last_ms) = self.seen.entry(key).or_insert((0, now_ms));
        if now_ms.saturating_sub(*last_ms) >= PAUSE_MS {
            *count = 0;
        }
        (*count, *last_ms) = (count.saturating_add(1), now_ms);
        *count <= FIRST
    }
}

#[cfg(test)]
mod tests {
    use chronik_access::{Operation, ResourceKind};

    use super::*;

    fn client(connection: u64) -> AuditOrigin {
        let connection = Some(connection);
        AuditOrigin {
            principal: "User:a".to_owned(),
            display_name: None,
            host: "::1".to_owned(),
            connection,
            api: "OffsetCommit",
        }
    }

    fn reading(kind: ResourceKind) -> AuditEntry {
        AuditEntry::new(Operation::Read, kind, "g", 0, "")
    }

    #[test]
    fn the_first_occurrences_are_audited_and_again_after_a_pause() {
        let (mut routine, group) = (Routine::default(), reading(ResourceKind::Group));
        let news = |routine: &mut Routine, connection, times: std::ops::Range<u64>| {
            times.filter(|at| routine.should_record(&client(connection), &group, at * 5_000)).count()
        };
        assert_eq!(news(&mut routine, 1, 0..1_000), 5);
        assert_eq!(news(&mut routine, 2, 1_000..1_002), 2, "another connection");
        assert_eq!(news(&mut routine, 1, 1_119..1_120), 1, "after a pause");
    }

    #[test]
    fn a_topic_is_audited_separately_from_a_group_of_the_same_name() {
        let mut routine = Routine::default();
        let mut should_record = |kind| routine.should_record(&client(1), &reading(kind), 0);
        assert_eq!((0..10).filter(|_| should_record(ResourceKind::Group)).count(), 5);
        assert!(should_record(ResourceKind::Topic));
    }

    #[test]
    fn only_identical_requests_of_one_connection_are_deduplicated() {
        let (mut routine, read) = (Routine::default(), reading(ResourceKind::Topic));
        assert_eq!((0..10).filter(|_| routine.should_record(&client(1), &read, 0)).count(), 5);
        assert!(routine.should_record(&AuditOrigin { api: "Fetch", ..client(1) }, &read, 0));
        assert!(routine.should_record(
            &client(1),
            &AuditEntry::new(Operation::Write, ResourceKind::Topic, "g", 0, ""),
            0
        ));
        let denied = chronik_base::ErrorCode::TopicAuthorizationFailed.code();
        assert!(routine.should_record(
            &client(1),
            &AuditEntry::new(Operation::Read, ResourceKind::Topic, "g", denied, ""),
            0
        ));
        let http = AuditOrigin { connection: None, ..client(1) };
        assert!((0..10).all(|_| routine.should_record(&http, &read, 0)));
    }

    #[test]
    fn the_tracked_entries_are_bounded() {
        let (mut routine, group) = (Routine::default(), reading(ResourceKind::Group));
        assert!((0..5_000).all(|connection| routine.should_record(&client(connection), &group, 0)));
        assert!(routine.seen.len() <= KEPT);
    }
}
