//! Small time series charts, styled by the embedding page.

use std::fmt::Write;

use crate::frame::round_up;
use crate::{Series, escape};

const WIDTH: f64 = 480.0;
const HEIGHT: f64 = 150.0;
const LEFT: f64 = 84.0;
const TOP: f64 = 12.0;
const BOTTOM: f64 = 22.0;
/// The number of labelled grid intervals.
const STEPS: u32 = 2;

/// A time series chart from the oldest point to the current time.
#[derive(Clone, Debug)]
pub struct HistoryChart<'a> {
    /// The title, for screen readers.
    pub title: &'a str,
    /// Whether values are bytes, whose axis ends at a round number of KiB, MiB or GiB.
    pub is_bytes: bool,
    /// Formats a value for display.
    pub unit: fn(f64) -> String,
    /// Points are (seconds before now, value), the oldest first. A gap in time is a gap in the line.
    pub series: &'a [Series],
    /// The line is interrupted between points more than this many seconds apart.
    pub gap: f64,
}

impl HistoryChart<'_> {
    /// Renders an SVG element. The page supplies colours through the classes `grid`, `mark` and `line line-0`, `line
    /// line-1`, …. For scripts, `data-seconds` has the time range, and each line's `data-values` its formatted values.
    pub fn svg(&self) -> String {
        let values = self.series.iter().flat_map(|series| &series.points).map(|point| point.1);
        let top = self.top(values.fold(0.0, f64::max));
        let (seconds, start) = self.range();
        let x_of = |before: f64| WIDTH - (WIDTH - LEFT) * (before / seconds).clamp(0.0, 1.0);
        let y_of = |value: f64| HEIGHT - BOTTOM - (HEIGHT - BOTTOM - TOP) * value / top;
        let mut out = format!(
            "<svg class=\"history\" role=\"img\" viewBox=\"0 0 {WIDTH} {HEIGHT}\" data-seconds=\"{seconds}\"><title>{}</title>",
            escape(self.title)
        );
        for step in 0..=STEPS {
            let value = top * f64::from(step) / f64::from(STEPS);
            let y = y_of(value);
            // Writing to a string cannot fail.
            let _ = write!(
                out,
                "<line class=\"grid\" x1=\"{LEFT}\" x2=\"{WIDTH}\" y1=\"{y:.1}\" y2=\"{y:.1}\"/>\
                 <text class=\"mark\" text-anchor=\"end\" x=\"{:.1}\" y=\"{:.1}\">{}</text>",
                LEFT - 6.0,
                y + 4.0,
                escape(&(self.unit)(value))
            );
        }
        for (x, anchor, text) in [(LEFT, "start", start.as_str()), (WIDTH, "end", "now")] {
            let y = HEIGHT - 6.0;
            let _ = write!(
                out,
                "<text class=\"mark\" text-anchor=\"{anchor}\" x=\"{x}\" y=\"{y}\">{text}</text>"
            );
        }
        for (index, series) in self.series.iter().enumerate() {
            let mut path = String::new();
            let mut last = f64::INFINITY;
            for (before, value) in &series.points {
                let (x, y) = (x_of(*before), y_of(*value));
                // A zero-length line renders as a dot, which keeps a value between two gaps visible.
                let _ = match last - before > self.gap {
                    true => write!(path, "M{x:.1} {y:.1}h0"),
                    false => write!(path, "L{x:.1} {y:.1}"),
                };
                last = *before;
            }
            let values: Vec<String> = series.points.iter().map(|point| (self.unit)(point.1)).collect();
            let values = escape(&values.join("|"));
            let _ = write!(out, "<path class=\"line line-{index}\" d=\"{path}\" data-values=\"{values}\"/>");
        }
        out.push_str("</svg>");
        out
    }

    /// Returns the end of the value axis.
    fn top(&self, largest: f64) -> f64 {
        if !self.is_bytes {
            return round_up(largest);
        }
        let mut unit = 1.0;
        while largest / unit > 800.0 && unit < 1e18 {
            unit *= 1024.0;
        }
        // At least 2, so that the middle label is a whole number of bytes.
        (round_up((largest / unit).max(1.0)) * unit).max(2.0)
    }

    /// Returns the length of the time axis in seconds, and the label of its start.
    fn range(&self) -> (f64, String) {
        let ages = self.series.iter().flat_map(|series| &series.points).map(|point| point.0);
        let oldest = ages.fold(1.0, f64::max);
        if oldest <= 300.0 {
            let seconds = (oldest / 10.0).ceil() * 10.0;
            return (seconds, format!("{seconds} s ago"));
        }
        let minutes = (oldest / 60.0).ceil();
        (minutes * 60.0, format!("{minutes} min ago"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_in_time_is_a_gap_in_the_line() {
        let points = vec![(60.0, 0.0), (50.0, 100.0), (10.0, 50.0), (0.0, 50.0)];
        let series = [Series { name: "in".into(), points }];
        let history = HistoryChart {
            title: "a < b",
            is_bytes: false,
            unit: |value| value.to_string(),
            series: &series,
            gap: 15.0,
        };
        let svg = history.svg();
        assert!(svg.contains("M84.0 128.0h0L150.0 12.0M414.0 70.0h0L480.0 70.0"), "{svg}");
        assert!(svg.contains("a &lt; b") && svg.contains(">60 s ago<") && svg.contains(">100<"), "{svg}");
    }

    #[test]
    fn the_axes_fit_the_data() {
        let axes = |age, value| {
            let series = [Series { name: "in".into(), points: vec![(age, value), (0.0, 0.0)] }];
            let chart =
                HistoryChart { title: "", is_bytes: true, unit: crate::short, series: &series, gap: 1.0 };
            (chart.range().1, chart.top(value))
        };
        assert_eq!(axes(0.0, 0.0), ("10 s ago".to_owned(), 2.0));
        assert_eq!(axes(24.0, 900.0), ("30 s ago".to_owned(), 1024.0));
        assert_eq!(axes(310.0, 150_000.0), ("6 min ago".to_owned(), 200.0 * 1024.0));
        assert_eq!(axes(3_590.0, 3e6), ("60 min ago".to_owned(), 4.0 * 1024.0 * 1024.0));
    }
}
