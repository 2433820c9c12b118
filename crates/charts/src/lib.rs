//! SVG charts, and an HTML page of charts with series that can be toggled, for the project's reports.
//!
//! This crate does no I/O. Charts are legible standalone, and on light and dark pages.

mod bars;
mod frame;
mod history;
mod lines;
mod page;
mod ranges;

pub use bars::Bars;
pub use history::HistoryChart;
pub use lines::{Axis, Chart, Series, svg};
pub use page::{ReportElement, ReportPage};
pub use ranges::{RangeChart, RangeMark, RangePanel};

/// Formats a number for an axis label: `950`, `1.5k`, `12M`.
pub fn short(value: f64) -> String {
    let trimmed = |value: f64, unit: &str| {
        let text = format!("{value:.1}");
        format!("{}{unit}", text.strip_suffix(".0").unwrap_or(&text))
    };
    match value {
        v if v >= 1e6 => trimmed(v / 1e6, "M"),
        v if v >= 1e3 => trimmed(v / 1e3, "k"),
        v if v != 0.0 && v < 0.1 => format!("{v:.3}"),
        v => trimmed(v, ""),
    }
}

/// Escapes text for XML and HTML.
pub fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}
