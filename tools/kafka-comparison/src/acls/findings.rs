//! Differences between the two servers.

use chronik_kafka_comparison::only;

use crate::acl_set::AclSet;
use crate::case::{Case, Outcome};

pub type Findings = chronik_kafka_comparison::Findings<AclDifference, AclExample>;

/// Identifies a difference by its case and by the differing values, without resource names.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AclDifference {
    api: &'static str,
    what: &'static str,
    kafka: Vec<String>,
    chronik: Vec<String>,
}

/// The first occurrence of a difference.
pub struct AclExample {
    pub user: &'static str,
    pub version: i16,
    pub round: u64,
    pub acls: AclSet,
    pub kafka: Outcome,
    pub chronik: Outcome,
}

/// Returns the kind of difference between two outcomes, or `None` if they match.
pub fn compare(case: &Case, kafka: &Outcome, chronik: &Outcome) -> Option<AclDifference> {
    let words = |of: &Outcome, other: &Outcome| {
        let lines = only(&of.0, &other.0).into_iter();
        let mut words: Vec<String> =
            lines.map(|line| line.rsplit(": ").next().unwrap_or(line).to_owned()).collect();
        words.sort();
        words.dedup();
        words
    };
    let kind = AclDifference {
        api: case.key.name(),
        what: case.what,
        kafka: words(kafka, chronik),
        chronik: words(chronik, kafka),
    };
    (kafka != chronik).then_some(kind)
}

impl AclExample {
    /// Describes a difference that occurred `count` times.
    pub fn describe(&self, kind: &AclDifference, count: u64) -> String {
        let Self { user, version, round, acls, kafka, chronik } = self;
        let AclDifference { api, what, .. } = kind;
        let own = |of: &Outcome, other: &Outcome| {
            let lines = only(&of.0, &other.0).into_iter();
            lines.map(String::as_str).collect::<Vec<_>>().join(", ")
        };
        format!(
            "{api} {what} (version {version}), sent by {user} in round {round} and {} more times\n  \
             with {acls}\n  Kafka   {}\n  Chronik {}\n",
            count - 1,
            own(kafka, chronik),
            own(chronik, kafka)
        )
    }
}
