//! Metrics, and the notices of `chronik cluster status`. A node reports what it knows without a request to another.

mod health;
mod metrics;
mod notices;
#[cfg(test)]
mod tests;

pub(crate) use health::local_health;
pub use metrics::LINK_METRICS;
pub(crate) use metrics::write_metrics;
pub(crate) use notices::link_notices;
