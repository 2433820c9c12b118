//! Errors in Elasticsearch's format.

use chronik_http::ApiError;

use super::EsError;
use crate::shard::ShardError;

/// An error in Elasticsearch's format: its status, type and reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EsRejection {
    pub(crate) status: u16,
    pub(crate) kind: &'static str,
    pub(crate) reason: String,
    /// The index that the error concerns.
    pub(crate) index: Option<String>,
}

impl std::convert::From<EsError> for EsRejection {
    fn from(error: EsError) -> Self {
        Self { status: 400, kind: "parsing_exception", reason: error.to_string(), index: None }
    }
}

impl EsRejection {
    pub(crate) fn of_argument(reason: String) -> Self {
        Self { status: 400, kind: "illegal_argument_exception", reason, index: None }
    }

    /// Returns the error for an exceeded limit.
    pub(crate) fn of_limit(reason: String) -> Self {
        Self { status: 429, kind: "circuit_breaking_exception", reason, index: None }
    }

    pub(crate) fn no_index(name: &str, why: &str) -> Self {
        let reason = format!("no such index [{name}]: {why}");
        Self { status: 404, kind: "index_not_found_exception", reason, index: Some(name.to_owned()) }
    }

    /// Returns the error for a topic that cannot be searched.
    pub(crate) fn of_topic(name: &str, error: &ApiError) -> Self {
        let status = error.status().as_u16();
        let reason = format!("{}; {}", error.body().message, error.body().hint);
        if status == 404 {
            return Self::no_index(name, &reason);
        }
        Self { status, kind: "search_off", reason, index: Some(name.to_owned()) }
    }

    pub(crate) fn of_search(error: ShardError) -> Self {
        match error {
            ShardError::Query(reason) => {
                Self { status: 400, kind: "search_phase_execution_exception", reason, index: None }
            }
            other => Self {
                status: 503,
                kind: "no_shard_available_action_exception",
                reason: other.to_string(),
                index: None,
            },
        }
    }
}
