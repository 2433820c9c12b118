//! A part of Elasticsearch's search API: reads requests, and answers in Elasticsearch's form.
//! `docs/guides/search.md` lists what is served.
//!
//! [`object::object`] reads every object of a body, and the parameters of every URL. It refuses entries that
//! no code has taken, and names them. So nothing in a request is silently ignored.

mod across;
mod aggregations;
mod answer;
mod body;
mod caps;
mod formats;
mod highlight;
mod indices;
mod object;
mod query;
mod results;
mod routes;
mod show;
mod simple;

#[cfg(test)]
pub(crate) use answer::Refusal;
pub(crate) use body::Body;
#[cfg(test)]
pub(crate) use object::parameters;
pub(crate) use routes::add;

/// A time in ISO 8601.
#[cfg(test)]
pub(crate) fn iso_text(millis: i64) -> String {
    formats::Formats::default().write(millis, crate::time::Zone(0))
}

/// Why a request is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{path}: {problem}")]
pub(crate) struct EsError {
    /// The place in the body, as in `query.bool.must[0]`, or the parameter of the URL.
    pub(crate) path: String,
    /// The problem, and what was expected.
    pub(crate) problem: String,
}

impl EsError {
    pub(crate) fn new(path: &str, problem: impl Into<String>) -> Self {
        Self { path: path.to_owned(), problem: problem.into() }
    }
}
