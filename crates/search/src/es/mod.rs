//! A subset of the Elasticsearch search API. `docs/guides/search.md` lists what is supported.
//!
//! [`object::object`] parses every object of a body and the parameters of every URL. It rejects, by name, any entry
//! that no code consumed, so nothing in a request is silently ignored.

mod across;
mod aggregations;
mod body;
mod caps;
mod formats;
mod highlight;
mod indices;
mod name_pattern;
mod object;
mod query;
mod rejection;
mod response;
mod results;
mod routes;
mod show;
mod simple;
mod wildcard;

pub(crate) use body::Body;
pub use name_pattern::matches as matches_name_pattern;
#[cfg(test)]
pub(crate) use object::parameters;
#[cfg(test)]
pub(crate) use rejection::EsRejection;
pub(crate) use routes::add;

/// Formats a time in ISO 8601.
#[cfg(test)]
pub(crate) fn iso_text(millis: i64) -> String {
    formats::DateFormats::default().write(millis, crate::time::Zone(0))
}

/// Why a request is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{path}: {problem}")]
pub(crate) struct EsError {
    /// The path in the body, such as `query.bool.must[0]`, or the URL parameter.
    pub(crate) path: String,
    /// The problem, and what was expected.
    pub(crate) problem: String,
}

impl EsError {
    pub(crate) fn new(path: &str, problem: impl Into<String>) -> Self {
        Self { path: path.to_owned(), problem: problem.into() }
    }
}
