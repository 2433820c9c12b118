//! Horizontal charts of medians and their ranges, in panels that share their categories.

use std::collections::BTreeSet;
use std::fmt::Write;

use crate::frame::{colour, legend, picture, text};
use crate::{Axis, short};

const LABELS_WIDTH: f64 = 190.0;
const PANEL_WIDTH: f64 = 230.0;
/// The rest of a panel is for the label of its longest mark.
const PLOT_WIDTH: f64 = 160.0;
const TOP: f64 = 52.0;
const LINE_HEIGHT: f64 = 14.0;
const CATEGORY_GAP: f64 = 10.0;
/// A logarithmic axis starts no lower than this.
const LOGARITHMIC_MIN: f64 = 0.01;

/// Panels side by side, with one line for each category and series that has a mark.
#[derive(Clone, Debug, Default)]
pub struct RangeChart {
    /// The series names. A series without marks keeps its colour, but is not in the legend.
    pub series: Vec<String>,
    /// The category names, from the top.
    pub categories: Vec<String>,
    /// The panels, from the left.
    pub panels: Vec<RangePanel>,
}

/// One quantity.
#[derive(Clone, Debug)]
pub struct RangePanel {
    /// The title, with the unit.
    pub title: String,
    /// A linear axis has bars from zero. A logarithmic one has no zero, and therefore dots.
    pub axis: Axis,
    /// The values.
    pub marks: Vec<RangeMark>,
}

/// A median with its range.
#[derive(Clone, Debug, Default)]
pub struct RangeMark {
    /// An index into [`RangeChart::categories`].
    pub category: usize,
    /// An index into [`RangeChart::series`].
    pub series: usize,
    /// The start of the range.
    pub min: f64,
    /// The end of the bar, or the position of the dot.
    pub median: f64,
    /// The end of the range.
    pub max: f64,
    /// The text after the range.
    pub label: String,
}

impl RangeChart {
    /// Renders the chart as a standalone SVG image.
    pub fn svg(&self) -> String {
        let marks = self.panels.iter().flat_map(|panel| &panel.marks);
        let lines: BTreeSet<_> = marks.map(|mark| (mark.category, mark.series)).collect();
        let y_of = |category: usize, series: usize| {
            TOP + lines.range(..(category, series)).count() as f64 * LINE_HEIGHT
                + category as f64 * CATEGORY_GAP
        };
        let width = LABELS_WIDTH + PANEL_WIDTH * self.panels.len() as f64;
        let bottom = y_of(self.categories.len(), 0) - CATEGORY_GAP;
        let mut out = String::new();
        let names = self.series.iter().map(String::as_str).enumerate();
        legend(
            &mut out,
            (LABELS_WIDTH, 7.0),
            names.filter(|(index, _)| lines.iter().any(|line| line.1 == *index)),
        );
        for (category, name) in self.categories.iter().enumerate() {
            let y = y_of(category, 0);
            let border = y - (LINE_HEIGHT + CATEGORY_GAP) / 2.0;
            stroke(&mut out, (0.0, border), (width, border), "#dddddd", 1.0);
            text(&mut out, LABELS_WIDTH - 10.0, y + 4.0, "end", name);
        }
        for (index, panel) in self.panels.iter().enumerate() {
            panel.draw(&mut out, LABELS_WIDTH + PANEL_WIDTH * index as f64, bottom, y_of);
        }
        picture(width, bottom + 20.0, &out)
    }
}

impl RangePanel {
    fn draw(&self, out: &mut String, left: f64, bottom: f64, y_of: impl Fn(usize, usize) -> f64) {
        let max = self.marks.iter().map(|mark| mark.max).fold(f64::MIN_POSITIVE, f64::max);
        let exponent = |value: f64| value.max(LOGARITHMIC_MIN).log10();
        let low = exponent(self.marks.iter().map(|mark| mark.min).fold(max, f64::min)).floor();
        let high = exponent(max).max(low + 1.0);
        let x_of = |value: f64| match self.axis {
            Axis::Linear => left + PLOT_WIDTH * value / max,
            Axis::Logarithmic => left + PLOT_WIDTH * (exponent(value) - low) / (high - low),
        };
        text(out, left, TOP - 18.0, "start", &self.title);
        if self.axis == Axis::Logarithmic {
            for tick in (low as i32..=high.floor() as i32).map(|power| 10f64.powi(power)) {
                stroke(out, (x_of(tick), TOP - 12.0), (x_of(tick), bottom), "#eeeeee", 1.0);
                text(out, x_of(tick), bottom + 12.0, "middle", &short(tick));
            }
        }
        for mark in &self.marks {
            let (x, y, fill) = (x_of(mark.median), y_of(mark.category, mark.series), colour(mark.series));
            if self.axis == Axis::Linear {
                stroke(out, (left, y), (x, y), fill, LINE_HEIGHT - 3.0);
            } else {
                // Writing to a string cannot fail.
                let _ = writeln!(out, "<circle cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"4.5\" fill=\"{fill}\"/>");
            }
            stroke(out, (x_of(mark.min), y), (x_of(mark.max), y), "#222222", 1.0);
            text(out, x_of(mark.max) + 7.0, y + 4.0, "start", &mark.label);
        }
    }
}

fn stroke(out: &mut String, (x1, y1): (f64, f64), (x2, y2): (f64, f64), colour: &str, width: f64) {
    let _ = writeln!(
        out,
        "<path d=\"M{x1:.1} {y1:.1}L{x2:.1} {y2:.1}\" stroke=\"{colour}\" stroke-width=\"{width}\"/>"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zero_fits_both_axes_and_the_legend_omits_unused_series() {
        let panel = |axis| RangePanel { title: String::new(), axis, marks: vec![RangeMark::default()] };
        let chart = RangeChart {
            series: vec!["measured".to_owned(), "absent".to_owned()],
            categories: vec!["a".to_owned()],
            panels: vec![panel(Axis::Linear), panel(Axis::Logarithmic)],
        };
        let svg = chart.svg();
        assert!(
            svg.contains("measured") && !["absent", "NaN", "inf"].iter().any(|text| svg.contains(text)),
            "{svg}"
        );
    }
}
