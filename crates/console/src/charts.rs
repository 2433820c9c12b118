//! Charts of the last hour, and the units that they share with the text.

use std::time::Duration;

use chronik_charts::{HistoryChart, Series, short};
use chronik_status::bytes;
use maud::{Html, html};

use crate::samples::{Rates, SAMPLE_INTERVAL};
use crate::values::number;

/// The unit of a chart's values.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ChartUnit {
    Records,
    RecordsPerSecond,
    BytesPerSecond,
    Milliseconds,
    Percent,
}

impl ChartUnit {
    fn format(self) -> fn(f64) -> String {
        match self {
            Self::Records => amount,
            Self::RecordsPerSecond => per_second,
            Self::BytesPerSecond => bytes_per_second,
            Self::Milliseconds => milliseconds,
            Self::Percent => |value| format!("{value:.0} %"),
        }
    }
}

/// Formats a number, with a fraction only where rounding would hide it.
fn amount(value: f64) -> String {
    if value < 10.0 { short(value) } else { number(value.round() as u64) }
}

pub(crate) fn per_second(value: f64) -> String {
    format!("{}/s", amount(value))
}

pub(crate) fn bytes_per_second(value: f64) -> String {
    format!("{}/s", bytes(value.round() as u64).replace(".0 ", " "))
}

pub(crate) fn milliseconds(value: f64) -> String {
    format!("{} ms", amount(value))
}

/// Renders the charts of one node or of the cluster.
pub(crate) fn traffic(timeline: &[(f64, Rates)], disk_title: &str) -> Html {
    let line = |name: &str, value: fn(&Rates) -> Option<f64>| Series {
        name: name.to_owned(),
        points: timeline.iter().filter_map(|(age, rates)| Some((*age, value(rates)?))).collect(),
    };
    let records = [line("in", |rates| Some(rates.records_in))];
    let bytes = [line("in", |rates| Some(rates.bytes_in)), line("out", |rates| Some(rates.bytes_out))];
    let latency = [line("average", Rates::latency_ms)];
    let disk = [line("used", |rates| Some(rates.disk_percent))];
    html! {
        div.charts {
            (chart("Records in", &records, ChartUnit::RecordsPerSecond, SAMPLE_INTERVAL))
            (chart("Bytes", &bytes, ChartUnit::BytesPerSecond, SAMPLE_INTERVAL))
            (chart("Average produce latency (acks=all)", &latency, ChartUnit::Milliseconds, SAMPLE_INTERVAL))
            (chart(disk_title, &disk, ChartUnit::Percent, SAMPLE_INTERVAL))
        }
    }
}

/// Renders series that are sampled every `interval`, with their peak in text.
pub(crate) fn chart(title: &str, series: &[Series], unit: ChartUnit, interval: Duration) -> Html {
    // Points further apart than this have missing samples between them.
    let gap = interval.as_secs_f64() * 2.5;
    let is_bytes = unit == ChartUnit::BytesPerSecond;
    let svg = HistoryChart { title, is_bytes, unit: unit.format(), series, gap }.svg();
    let peak = series.iter().flat_map(|series| &series.points).map(|point| point.1).reduce(f64::max);
    html! {
        figure.chart {
            figcaption {
                span {
                    (title)
                    @if series.len() > 1 {
                        @for (index, one) in series.iter().enumerate() { span class={ "key line-" (index) } { (one.name) } }
                    }
                }
                span.peak { @if let Some(peak) = peak { "peak " (unit.format()(peak)) } @else { "no data yet" } }
            }
            // The chart escapes its input.
            (Html::from_already_escaped(svg))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn axes_have_the_units_of_the_text() {
        let series = [Series { name: "in".to_owned(), points: vec![(10.0, 150_000.0), (0.0, 0.0)] }];
        let shown = chart("Bytes", &series, ChartUnit::BytesPerSecond, SAMPLE_INTERVAL).into_string();
        assert!(shown.contains(">200 KiB/s<") && shown.contains("peak 146.5 KiB/s"), "{shown}");
        assert_eq!([0.0, 0.3, 1_234.4].map(per_second), ["0/s", "0.3/s", "1,234/s"]);
    }
}
