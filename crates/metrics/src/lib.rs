//! Metrics. Each [`Family`] is declared once, with its name, type, labels and help. Both the exposition ([`MetricsPage`]) and
//! `docs/reference/metrics.md` are generated from these declarations, so they always match.
//!
//! The exposition is OpenMetrics text. [`to_prometheus`] converts it to Prometheus' older text format.

mod classic;
mod document;
mod family;
mod histogram;
mod page;
mod striped;

pub use classic::to_prometheus;
pub use document::{Section, render_markdown};
pub use family::{Family, MetricType};
pub use histogram::Histogram;
pub use page::MetricsPage;
pub use striped::BusyCounter;
