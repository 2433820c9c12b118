//! The report sections that count wins and list where another server is ahead.

use crate::compare_runs::{FIGURES, Figure, RUNS_NEEDED, Spread, Verdict, spread};
use crate::report_page_data::{Layout, Results, Row, Side};
use crate::report_page_text::{Block, owned, stream_names, suffix};
use crate::result::RunResult;

/// One figure, measured on two sides.
struct Pair {
    /// The row and the figure.
    what: String,
    ours: Spread,
    theirs: Spread,
    more_is_better: bool,
}

/// Compares the first side with the second, and then each side with its counterpart of equal durability.
pub fn standings(layout: &Layout, results: &Results) -> Vec<Block> {
    let [first, second, ..] = layout.sides.as_slice() else { return Vec::new() };
    let mut out = standing(layout, results, first, second, "");
    for side in &layout.sides {
        let equal = side.equals.as_ref().and_then(|name| layout.sides.iter().find(|side| side.name == *name));
        if let Some(equal) = equal {
            out.extend(standing(layout, results, side, equal, " at equal durability"));
        }
    }
    out
}

/// Counts the wins of both sides, and lists the figures in which `first` is behind or has the worse median.
fn standing(layout: &Layout, results: &Results, first: &Side, second: &Side, condition: &str) -> Vec<Block> {
    let (mut behind, mut overlapping, mut behind_uncounted) = (Vec::new(), Vec::new(), Vec::new());
    let (mut ahead, mut same, mut too_few, mut excluded_rows) = (0, 0, 0, 0);
    for (section, row) in layout.sections.iter().flat_map(|s| s.rows.iter().map(move |row| (s, row))) {
        let mut pairs = of_runs(results, row, first, second);
        pairs.extend(of_measures(results, row, first, second));
        let is_excluded = [first, second].iter().any(|side| row.not_warmed_up.contains_key(&side.name));
        excluded_rows += usize::from(is_excluded && !pairs.is_empty());
        for Pair { what, ours, theirs, more_is_better } in pairs {
            let sentence = format!("{}, {what} {}", section.title, difference(ours.median, theirs.median));
            let is_worse = ours.median != theirs.median && (ours.median < theirs.median) == more_is_better;
            match Verdict::of(&theirs, &ours) {
                _ if is_excluded => behind_uncounted.extend(is_worse.then_some(sentence)),
                Verdict::TooFewRuns => too_few += 1,
                Verdict::NoDifference => {
                    same += 1;
                    overlapping.extend(is_worse.then_some(sentence));
                }
                Verdict::Higher | Verdict::Lower if is_worse => behind.push(sentence),
                Verdict::Higher | Verdict::Lower => ahead += 1,
            }
        }
    }
    if behind.len() + same + ahead + too_few + excluded_rows == 0 {
        return Vec::new();
    }
    let (ours, theirs) = (&first.title, &second.title);
    let mut out = vec![Block::Heading(format!("Where {ours} loses{condition}"))];
    if too_few > 0 {
        out.push(Block::Text(format!(
            "{too_few} figures have fewer than {RUNS_NEEDED} rounds, which is too few to compare them."
        )));
    }
    let excluded = match excluded_rows {
        0 => String::new(),
        count => format!(" Rows marked † are not counted ({count})."),
    };
    out.push(Block::Text(format!(
        "{ours} is ahead in {ahead} figures, {theirs} in {}, and {same} show no difference. The figures are the rates, \
         percentiles, CPU times and other measurements of every row that ran on both. A server is ahead only if each of \
         its rounds is better than every round of the other.{excluded}",
        behind.len(),
    )));
    for (title, items) in [
        (
            format!("{theirs} is ahead in these. Each line gives the median of {ours} relative to {theirs}:"),
            behind,
        ),
        (format!("The rounds overlap, but {theirs} has the better median:"), overlapping),
        (format!("In rows marked †, {theirs} has the better median in these:"), behind_uncounted),
    ] {
        if !items.is_empty() {
            out.extend([Block::Text(title), Block::List(items)]);
        }
    }
    out
}

/// Describes a relative difference. The absolute figures appear only in the tables.
fn difference(ours: f64, theirs: f64) -> String {
    let direction = if ours > theirs { "higher" } else { "lower" };
    match (ours / theirs - 1.0).abs() * 100.0 {
        percent if !percent.is_finite() => direction.to_owned(),
        percent if percent < 1.0 => format!("less than 1% {direction}"),
        percent => format!("{percent:.0}% {direction}"),
    }
}

/// Returns the comparable figures of a row's chronik-bench runs.
fn of_runs(results: &Results, row: &Row, first: &Side, second: &Side) -> Vec<Pair> {
    let (ours, theirs) = (owned(results, row, first), owned(results, row, second));
    let is_paced = ours.iter().chain(&theirs).any(runs_at_a_rate);
    let mut pairs = Vec::new();
    for (place, name) in stream_names(&ours).iter().enumerate() {
        let is_judged = |figure: &&Figure| match figure.name {
            "msg/s" => !is_paced,
            // The maximum is a single sample.
            "max ms" => false,
            // CPU time is measured per run, not per stream.
            "server CPU µs/msg" => place == 0,
            _ => true,
        };
        pairs.extend(FIGURES.iter().filter(is_judged).filter_map(|figure| {
            Some(Pair {
                what: format!("{}{}: {}", row.label(), suffix(&ours, name), figure.name),
                ours: spread(&ours, name, figure)?,
                theirs: spread(&theirs, name, figure)?,
                more_is_better: figure.more_is_better,
            })
        }));
    }
    pairs
}

/// Returns the figures of a row's measurements for which the layout defines the better direction.
fn of_measures(results: &Results, row: &Row, first: &Side, second: &Side) -> Vec<Pair> {
    let pair = |(name, title): &(String, String)| {
        Some(Pair {
            what: format!("{}: {title}", row.label()),
            ours: results.measured(&row.name, &first.name, name)?,
            theirs: results.measured(&row.name, &second.name, name)?,
            more_is_better: *row.more_is_better.get(name)?,
        })
    };
    row.figures.iter().filter_map(pair).collect()
}

/// Returns whether the run had a fixed target rate, so that its throughput says nothing about the server. A
/// saturation search has none.
fn runs_at_a_rate(run: &RunResult) -> bool {
    run.saturation.is_none() && run.streams.iter().any(|stream| stream.target_rate.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report_page_data::{MEASURE_SCHEMA, Measure};
    use crate::report_page_text::tests::{layout, results, run};
    use serde::Serialize;

    /// Returns the headings and lists for three rounds per side, which `round` builds from the side's value.
    fn said<T: Serialize>(
        layout: &Layout,
        name: &str,
        sides: &[(&str, f64)],
        round: impl Fn(f64) -> T,
    ) -> Vec<String> {
        let mut files = Vec::new();
        for (side, value) in sides {
            for number in 1..=3 {
                let text = serde_json::to_string(&round(value + f64::from(number))).unwrap();
                files.push((format!("a.{side}.{number}.json"), text));
            }
        }
        let files: Vec<_> = files.iter().map(|(name, text)| (name.as_str(), text.clone())).collect();
        let said = standings(layout, &results(name, &files)).into_iter().filter_map(|block| match block {
            Block::Heading(text) => Some(text),
            Block::Text(text) if text.starts_with("The rounds overlap") => Some(text),
            Block::List(items) => Some(items.join("; ")),
            _ => None,
        });
        said.collect()
    }

    const HEADING: &str = "Where CHRONIK loses";

    #[test]
    fn every_figure_in_which_the_other_is_ahead_is_named() {
        let sides = [("chronik", 100.0), ("kafka", 200.0)];
        let slower = said(&layout(), "slower", &sides, |rate| run(rate, 5.0));
        assert_eq!(slower, [HEADING, "One, acks=1: msg/s 50% lower"]);
        let later = said(&layout(), "later", &sides, |value| run(1.0, 400.0 - value));
        assert_eq!(later, [HEADING, "One, acks=1: p99 ms 51% higher; One, acks=1: p99.9 ms 51% higher"]);
    }

    #[test]
    fn rows_with_a_side_that_had_not_warmed_up_are_not_counted() {
        let files: Vec<_> = [("chronik", 200.0), ("kafka", 100.0)]
            .iter()
            .flat_map(|(side, rate)| {
                let text = serde_json::to_string(&run(*rate, 5.0)).unwrap();
                (1..=3).map(move |round| (format!("a.{side}.{round}.json"), text.clone()))
            })
            .collect();
        let files: Vec<_> = files.iter().map(|(name, text)| (name.as_str(), text.clone())).collect();
        let results = results("cold", &files);
        let states = |layout: &Layout, words: &str| {
            standings(layout, &results)
                .iter()
                .any(|block| matches!(block, Block::Text(text) if text.contains(words)))
        };
        let mut layout = layout();
        assert!(states(&layout, "CHRONIK is ahead in 1 figures, KAFKA in 0, and 3 show"));
        layout.sections[0].rows[0].not_warmed_up.insert("kafka".to_owned(), "too short".to_owned());
        assert!(states(&layout, "CHRONIK is ahead in 0 figures, KAFKA in 0, and 0 show"));
        assert!(states(&layout, "not counted (1)"));
    }

    #[test]
    fn where_rounds_overlap_only_a_worse_median_is_named() {
        let of =
            |name, ours| said(&layout(), name, &[("chronik", ours), ("kafka", 101.0)], |rate| run(rate, 5.0));
        let overlap = "The rounds overlap, but KAFKA has the better median:";
        assert_eq!(of("below", 100.0), [HEADING, overlap, "One, acks=1: msg/s less than 1% lower"]);
        assert_eq!(of("above", 102.0), [HEADING]);
    }

    #[test]
    fn throughput_at_a_fixed_rate_is_not_compared() {
        let paced = |rate| {
            let mut made = run(rate, 5.0);
            made.streams[0].target_rate = Some(200.0);
            made
        };
        assert_eq!(said(&layout(), "paced", &[("chronik", 100.0), ("kafka", 200.0)], paced), [HEADING]);
    }

    #[test]
    fn measures_are_judged_as_the_layout_says() {
        let mut layout = layout();
        let row = &mut layout.sections[0].rows[0];
        let names = ["wait", "rate", "other"];
        row.figures = names.map(|name| (name.to_owned(), name.to_uppercase())).to_vec();
        row.more_is_better = [("wait".to_owned(), false), ("rate".to_owned(), true)].into();
        let measure = |value| Measure {
            schema: MEASURE_SCHEMA.to_owned(),
            values: names.map(|name| (name.to_owned(), value)).into(),
            ..Measure::default()
        };
        let said = said(&layout, "measures", &[("chronik", 200.0), ("kafka", 100.0)], measure);
        assert_eq!(said, [HEADING, "One, acks=1: WAIT 98% higher"]);
    }

    #[test]
    fn a_side_with_equal_durability_is_compared_separately() {
        let mut layout = layout();
        let equal = Side { name: "os".to_owned(), title: "OS".to_owned(), equals: Some("kafka".to_owned()) };
        layout.sides.push(equal);
        let sides = [("chronik", 300.0), ("kafka", 200.0), ("os", 100.0)];
        let said = said(&layout, "equal", &sides, |rate| run(rate, 5.0));
        assert_eq!(said, [HEADING, "Where OS loses at equal durability", "One, acks=1: msg/s 50% lower"]);
    }
}
