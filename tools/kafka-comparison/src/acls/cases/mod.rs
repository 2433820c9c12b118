//! The test cases: at least one for each API that Chronik supports.
//!
//! An authorized request either changes nothing that a later request could observe, or fails the same way on both
//! servers. The exceptions are the topics [`VICTIM`] and [`NEW`], which are restored after each case.

mod cluster;
mod groups;
mod heartbeats;
mod records;
mod shares;
mod tokens;
mod topics;
mod transactions;

use chronik_protocol::Str;

use crate::case::Case;

pub use cluster::init_producer_id;
pub use groups::commit;
pub use heartbeats::{STATEFUL_GROUP, consumer_join, share_join, streams_join};
pub use shares::alter_share_offsets;

/// Existing topics, and groups of the same names that have committed offsets for them.
pub const EXISTING: [&str; 3] = ["a", "ab", "b"];
/// The topic that may be deleted.
pub const VICTIM: &str = "victim";
/// A topic that a case may create. It is deleted afterwards.
pub const NEW: &str = "new";
/// The topics and groups that requests name. The last two do not exist.
pub const REQUESTED: [&str; 5] = ["a", "ab", "b", "ax", "n"];
/// Topics and groups that do not exist.
pub const MISSING: [&str; 2] = ["ax", "n"];
/// Groups with one member, [`MEMBER`], which reads [`SUBSCRIBED`].
const CONSUMER_GROUP: Str = Str::from_static("ab-consumer");
const SHARE_GROUP: Str = Str::from_static("ab-share");
const STREAMS_GROUP: Str = Str::from_static("ab-streams");
const MEMBER: Str = Str::from_static("member");
pub const SUBSCRIBED: [&str; 2] = ["a", "ab"];
/// A share group that has offsets for [`EXISTING`], and no members.
const EMPTY_SHARE_GROUP: Str = Str::from_static("ab-empty");

/// Returns all cases.
pub fn all() -> Vec<Case> {
    [
        records::cases(),
        topics::cases(),
        groups::cases(),
        heartbeats::cases(),
        shares::cases(),
        transactions::cases(),
        cluster::cases(),
        tokens::cases(),
    ]
    .into_iter()
    .flatten()
    .collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    #[test]
    fn every_supported_api_has_a_case() {
        let sent: BTreeSet<i16> = super::all().iter().map(|case| case.key.code()).collect();
        let missing = chronik_broker::served_apis().filter(|(key, _)| !sent.contains(&key.code()));
        let missing: Vec<&str> = missing.map(|(key, _)| key.name()).collect();
        assert!(
            missing.is_empty(),
            "give these a case in tools/kafka-comparison/src/acls/cases: {missing:?}"
        );
    }
}
