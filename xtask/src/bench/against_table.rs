//! The figures of `cargo xtask bench --against`, as JSON and as a table.

use super::replay_table::{figures, median, number, spread};
use serde::Serialize;
use serde_json::Value;

/// A verdict needs this many rounds of each binary, as in `chronik-bench compare`.
const VERDICT_ROUNDS_MIN: usize = 3;
/// The titles of the columns, and whether each holds numbers.
const COLUMNS: [(&str, bool); 6] = [
    ("workload", false),
    ("figure", false),
    ("this", true),
    ("other", true),
    ("this ÷ other", true),
    ("in every round", false),
];

/// A measured quantity. CPU time is that of all brokers.
#[derive(Clone, Copy)]
pub enum Figure {
    MessageRate,
    MegabyteRate,
    CpuPerMessage,
    CpuPerMegabyte,
    P99,
}

impl Figure {
    fn unit(self) -> &'static str {
        match self {
            Self::MessageRate => "msg/s",
            Self::MegabyteRate => "MB/s",
            Self::CpuPerMessage => "CPU µs/msg",
            Self::CpuPerMegabyte => "CPU ms/MB",
            Self::P99 => "p99 ms",
        }
    }

    fn is_rate(self) -> bool {
        matches!(self, Self::MessageRate | Self::MegabyteRate)
    }
}

/// One figure of one binary. The statistics are absent if no round has the figure.
#[derive(Serialize)]
struct RoundFigures {
    median: Option<f64>,
    min: Option<f64>,
    max: Option<f64>,
    rounds: Vec<f64>,
}

impl RoundFigures {
    fn of(results: &[Value], pointer: &str) -> Self {
        let rounds = figures(results, pointer);
        let [min, max] = [f64::min, f64::max].map(|pick| rounds.iter().copied().reduce(pick));
        Self { median: median(rounds.clone()), min, max, rounds }
    }

    /// Returns whether there are enough rounds, and each is above every round of `other`.
    fn is_above(&self, other: &Self) -> bool {
        self.rounds.len().min(other.rounds.len()) >= VERDICT_ROUNDS_MIN && self.min > other.max
    }
}

/// One figure of one workload, on both binaries.
#[derive(Serialize)]
pub struct FigureComparison {
    /// The name for `--row`.
    row: String,
    workload: String,
    unit: &'static str,
    more_is_better: bool,
    this: RoundFigures,
    other: RoundFigures,
    /// The median of this build, divided by that of the other binary.
    ratio: Option<f64>,
    /// `better` or `worse`, if that holds for each round of this build against every round of the other binary.
    verdict: Option<&'static str>,
}

impl FigureComparison {
    /// Compares the number at a JSON pointer in the results of both binaries.
    pub fn of(
        row: &str,
        workload: String,
        figure: Figure,
        pointer: &str,
        this: &[Value],
        other: &[Value],
    ) -> Self {
        let (this, other) = (RoundFigures::of(this, pointer), RoundFigures::of(other, pointer));
        let ratio = this.median.zip(other.median).map(|(this, other)| this / other);
        let is_higher = this.is_above(&other);
        let verdict = if is_higher == figure.is_rate() { "better" } else { "worse" };
        Self {
            row: row.to_owned(),
            workload,
            unit: figure.unit(),
            more_is_better: figure.is_rate(),
            ratio: ratio.filter(|ratio| ratio.is_finite()),
            verdict: (is_higher || other.is_above(&this)).then_some(verdict),
            this,
            other,
        }
    }

    fn cells(&self) -> [String; 6] {
        let decimals = if self.more_is_better { 0 } else { 2 };
        [
            self.workload.clone(),
            self.unit.to_owned(),
            spread(self.this.rounds.clone(), decimals),
            spread(self.other.rounds.clone(), decimals),
            number(self.ratio, 2),
            self.verdict.unwrap_or_default().to_owned(),
        ]
    }
}

/// Formats a Markdown table whose columns are also aligned on a terminal.
pub fn markdown(comparisons: &[FigureComparison]) -> String {
    let mut lines = vec![COLUMNS.map(|(title, _)| title.to_owned())];
    lines.extend(comparisons.iter().map(FigureComparison::cells));
    let mut rule = String::from("|");
    for (column, (_, is_number)) in COLUMNS.into_iter().enumerate() {
        let width = lines.iter().map(|cells| cells[column].chars().count()).max().unwrap_or(0);
        for cells in &mut lines {
            let cell = &mut cells[column];
            *cell = if is_number { format!("{cell:>width$}") } else { format!("{cell:width$}") };
        }
        rule += &"-".repeat(width + 1);
        rule += if is_number { ":|" } else { "-|" };
    }
    let mut lines: Vec<String> = lines.iter().map(|cells| format!("| {} |", cells.join(" | "))).collect();
    lines.insert(1, rule);
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn compare(figure: Figure, this: &[f64], other: &[f64]) -> FigureComparison {
        let results = |rounds: &[f64]| rounds.iter().map(|value| json!({"x": value})).collect::<Vec<_>>();
        FigureComparison::of("row", "load".to_owned(), figure, "/x", &results(this), &results(other))
    }

    #[test]
    fn a_verdict_needs_three_rounds_that_do_not_overlap() {
        let (low, high) = ([1.0, 2.0, 3.0], [4.0, 5.0, 6.0]);
        assert_eq!(compare(Figure::MessageRate, &high, &low).verdict, Some("better"));
        assert_eq!(compare(Figure::MessageRate, &low, &high).verdict, Some("worse"));
        assert_eq!(compare(Figure::P99, &high, &low).verdict, Some("worse"));
        assert_eq!(compare(Figure::P99, &low, &high).verdict, Some("better"));
        assert_eq!(compare(Figure::P99, &[1.0, 2.0, 4.0], &high).verdict, None);
        assert_eq!(compare(Figure::P99, &low[..2], &high).verdict, None);
        assert_eq!(compare(Figure::P99, &low, &[]).ratio, None);
    }

    #[test]
    fn the_table_has_medians_ranges_and_ratios() {
        let comparison = compare(Figure::MegabyteRate, &[900.0, 250.0, 300.0], &[200.0; 3]);
        let expected = [
            "| workload | figure |          this |         other | this ÷ other | in every round |",
            "|----------|--------|--------------:|--------------:|-------------:|----------------|",
            "| load     | MB/s   | 300 (250–900) | 200 (200–200) |         1.50 | better         |",
        ];
        assert_eq!(markdown(&[comparison]), expected.join("\n"));
    }
}
