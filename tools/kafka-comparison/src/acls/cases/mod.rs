//! What is asked: at least one question for each API that Chronik serves.
//!
//! A request that is allowed changes nothing that a later one could notice, or fails in the same way on both
//! servers. The exceptions are the topics [`VICTIM`] and [`NEW`], which are put right after each question.

mod cluster;
mod groups;
mod records;
mod tokens;
mod topics;
mod transactions;

use crate::case::Case;

pub use cluster::init_producer_id;
pub use groups::commit;

/// Topics that are there, and groups of the same names that have committed offsets for them.
pub const THERE: [&str; 3] = ["a", "ab", "b"];
/// The topic that may be deleted.
pub const VICTIM: &str = "victim";
/// A topic that may be created, and is deleted then.
pub const NEW: &str = "new";
/// Names of topics and groups that requests are about. The last two are not there.
pub const ASKED: [&str; 5] = ["a", "ab", "b", "ax", "n"];
/// Names of topics and groups that are not there.
pub const MISSING: [&str; 2] = ["ax", "n"];

/// Every question.
pub fn all() -> Vec<Case> {
    [
        records::cases(),
        topics::cases(),
        groups::cases(),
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
    fn every_api_that_is_served_is_asked() {
        let asked: BTreeSet<i16> = super::all().iter().map(|case| case.key.code()).collect();
        let missing = chronik_broker::served_apis().filter(|(key, _)| !asked.contains(&key.code()));
        let missing: Vec<&str> = missing.map(|(key, _)| key.name()).collect();
        assert!(
            missing.is_empty(),
            "give these a question in tools/kafka-comparison/src/acls/cases: {missing:?}"
        );
    }
}
