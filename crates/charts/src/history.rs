//! Small time series charts, styled by the embedding page.

use std::fmt::Write;

use crate::frame::round_up;
use crate::{Series, escape};

const WIDTH: f64 = 480.0;
const HEIGHT: f64 = 150.0;
const LEFT: f64 = 58.0;
const TOP: f64 = 12.0;
const BOTTOM: f64 = 22.0;
/// The number of labelled grid intervals.
const STEPS: u32 = 2;

/// A time series chart that ends at the current time.
#[derive(Clone, Debug)]
pub struct HistoryChart<'a> {
    /// The title, for screen readers.
    pub title: &'a str,
    /// The time range, in seconds.
    pub seconds: f64,
    /// Formats a value for display.
    pub unit: fn(f64) -> String,
    /// Points are (seconds before now, value), the oldest first. A gap in time is a gap in the line.
    pub series: &'a [Series],
    /// The line is interrupted between points more than this many seconds apart.
    pub gap: f64,
}

impl HistoryChart<'_> {
    /// Renders an SVG element. The page supplies colours through the classes `grid`, `mark` and `line line-0`, `line
    /// line-1`, ….
    pub fn svg(&self) -> String {
        let values = self.series.iter().flat_map(|series| &series.points).map(|point| point.1);
        let top = round_up(values.fold(0.0, f64::max));
        let x_of = |before: f64| WIDTH - (WIDTH - LEFT) * (before / self.seconds).clamp(0.0, 1.0);
        let y_of = |value: f64| HEIGHT - BOTTOM - (HEIGHT - BOTTOM - TOP) * value / top;
        let mut out = format!(
            "<svg class=\"history\" role=\"img\" viewBox=\"0 0 {WIDTH} {HEIGHT}\"><title>{}</title>",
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
        let minutes = (self.seconds / 60.0).round();
        for (x, anchor, text) in [(LEFT, "start", format!("{minutes} min ago")), (WIDTH, "end", "now".into())]
        {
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
            let _ = write!(out, "<path class=\"line line-{index}\" d=\"{path}\"/>");
        }
        out.push_str("</svg>");
        out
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
            seconds: 60.0,
            unit: |value| value.to_string(),
            series: &series,
            gap: 15.0,
        };
        let svg = history.svg();
        assert!(svg.contains("M58.0 128.0h0L128.3 12.0M409.7 70.0h0L480.0 70.0"), "{svg}");
        assert!(svg.contains("a &lt; b") && svg.contains(">1 min ago<") && svg.contains(">100<"), "{svg}");
    }
}
