//! Metrics. Each [`Family`] is declared once, with its name, kind, labels and meaning. Both the [`Page`] of
//! metrics and `docs/reference/metrics.md` are made from these declarations, so they always match.
//!
//! A page is OpenMetrics text. [`to_prometheus`] converts it to Prometheus' older text format.

mod classic;
mod document;
mod family;
mod histogram;
mod page;
mod striped;

pub use classic::to_prometheus;
pub use document::{Section, render_markdown};
pub use family::{Family, Kind};
pub use histogram::Histogram;
pub use page::Page;
pub use striped::BusyCounter;
