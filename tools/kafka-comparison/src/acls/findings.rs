//! Differences between the two servers.

use chronik_kafka_comparison::only;

use crate::case::{Case, Seen};
use crate::lists::Lists;

pub type Findings = chronik_kafka_comparison::Findings<Kind, Example>;

/// Which question is answered differently, and how: in the words of the answers, without the names of
/// resources.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Kind {
    api: &'static str,
    what: &'static str,
    kafka: Vec<String>,
    chronik: Vec<String>,
}

/// The first time that something was seen.
pub struct Example {
    pub user: &'static str,
    pub version: i16,
    pub round: u64,
    pub lists: Lists,
    pub kafka: Seen,
    pub chronik: Seen,
}

/// The kind of difference between two answers; none if they are the same.
pub fn compare(case: &Case, kafka: &Seen, chronik: &Seen) -> Option<Kind> {
    let words = |of: &Seen, other: &Seen| {
        let lines = only(&of.0, &other.0).into_iter();
        let mut words: Vec<String> =
            lines.map(|line| line.rsplit(": ").next().unwrap_or(line).to_owned()).collect();
        words.sort();
        words.dedup();
        words
    };
    let kind = Kind {
        api: case.key.name(),
        what: case.what,
        kafka: words(kafka, chronik),
        chronik: words(chronik, kafka),
    };
    (kafka != chronik).then_some(kind)
}

impl Example {
    /// What there is to say of its kind, which was seen `count` times.
    pub fn in_words(&self, kind: &Kind, count: u64) -> String {
        let Self { user, version, round, lists, kafka, chronik } = self;
        let Kind { api, what, .. } = kind;
        let own = |of: &Seen, other: &Seen| {
            let lines = only(&of.0, &other.0).into_iter();
            lines.map(String::as_str).collect::<Vec<_>>().join(", ")
        };
        format!(
            "{api} {what} (version {version}), asked by {user} in round {round} and {} times more\n  with {lists}\n  \
             Kafka   {}\n  Chronik {}\n",
            count - 1,
            own(kafka, chronik),
            own(chronik, kafka)
        )
    }
}
