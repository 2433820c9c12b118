//! The reasons for an incomplete result.

use serde::{Deserialize, Serialize};

// Earlier versions recognize these two problems by the start of their message, and send no codes.
const TIMED_OUT: &str = "the query was cut off after";
const AGGREGATIONS_OMITTED: &str = "aggregations were left out";

/// Why a result is incomplete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Problem {
    /// Between nodes, the codes follow the response, where earlier versions ignore them.
    #[serde(skip)]
    pub(crate) kind: ProblemKind,
    pub(crate) message: String,
}

/// The cause of a problem.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ProblemKind {
    TimedOut,
    ResponseTooLarge,
    AggregationsOmitted,
    NotSearched,
    IndexBehind,
    RecordsSkipped,
    FieldNotIndexed,
    NumbersRounded,
    EarlierVersion,
    /// A cause that another version reported, and this one does not know.
    #[default]
    Other,
}

/// The codes in responses and between nodes. They never change.
const CODES: [(ProblemKind, &str); 9] = [
    (ProblemKind::TimedOut, "timed_out"),
    (ProblemKind::ResponseTooLarge, "response_too_large"),
    (ProblemKind::AggregationsOmitted, "aggregations_omitted"),
    (ProblemKind::NotSearched, "not_searched"),
    (ProblemKind::IndexBehind, "index_behind"),
    (ProblemKind::RecordsSkipped, "records_skipped"),
    (ProblemKind::FieldNotIndexed, "field_not_indexed"),
    (ProblemKind::NumbersRounded, "numbers_rounded"),
    (ProblemKind::EarlierVersion, "earlier_version"),
];

impl ProblemKind {
    pub(crate) fn code(self) -> &'static str {
        CODES.iter().find(|(kind, _)| *kind == self).map_or("other", |(_, code)| code)
    }

    pub(crate) fn of_code(code: &str) -> Self {
        CODES.iter().find(|(_, known)| *known == code).map_or(Self::Other, |(kind, _)| *kind)
    }

    /// Classifies the message of a node that sends no codes.
    pub(crate) fn of_earlier_version(message: &str) -> Self {
        let known = [(TIMED_OUT, Self::TimedOut), (AGGREGATIONS_OMITTED, Self::AggregationsOmitted)];
        known.iter().find(|(start, _)| message.starts_with(start)).map_or(Self::Other, |(_, kind)| *kind)
    }

    pub(crate) fn with(self, message: String) -> Problem {
        Problem { kind: self, message }
    }
}

impl Problem {
    pub(crate) fn timed_out(timeout_ms: u64) -> Self {
        ProblemKind::TimedOut.with(format!(
            "{TIMED_OUT} {timeout_ms} ms (search.timeout.ms): counts and hits cover only the records \
             searched until then"
        ))
    }

    pub(crate) fn scan_timed_out(timeout_ms: u64) -> Self {
        let mut problem = Self::timed_out(timeout_ms);
        problem.message += "; text within words is found by a scan, so narrow the time range, or use the console's \
                            record search, which continues to the end";
        problem
    }

    pub(crate) fn aggregations_omitted(why: &str) -> Self {
        ProblemKind::AggregationsOmitted.with(format!("{AGGREGATIONS_OMITTED}: {why}"))
    }

    /// Returns the problem for counts by value on a field whose column holds rounded numbers.
    pub(crate) fn numbers_rounded(field: &str) -> Self {
        ProblemKind::NumbersRounded.with(format!(
            "{field} has numbers that a 64-bit float cannot hold, so its values are counted rounded; the \
             topic setting search.schema={field}:keyword counts them by their exact text"
        ))
    }
}
