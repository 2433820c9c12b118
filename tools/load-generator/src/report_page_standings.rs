//! The part of a report that says where somebody else is ahead.

use crate::compare::number;
use crate::compare_runs::{FIGURES, Figure, RUNS_NEEDED, Spread, Verdict, spread};
use crate::report_page_data::{Layout, Results, Row, Side};
use crate::report_page_text::{Block, owned, stream_names, suffix};
use crate::result::RunResult;

/// One figure of two sides.
struct Pair {
    /// The row and the figure.
    what: String,
    ours: Spread,
    theirs: Spread,
    more_is_better: bool,
}

/// Where the first side is behind the second, and then each side that promises the same as another one behind
/// that.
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

/// Where one side is behind another, and where it may be.
fn standing(layout: &Layout, results: &Results, first: &Side, second: &Side, condition: &str) -> Vec<Block> {
    let (mut behind, mut in_doubt, mut ahead, mut same, mut too_few) = (Vec::new(), Vec::new(), 0, 0, 0);
    for (section, row) in layout.sections.iter().flat_map(|s| s.rows.iter().map(move |row| (s, row))) {
        let pairs = of_runs(results, row, first, second).into_iter();
        for Pair { what, ours, theirs, more_is_better } in
            pairs.chain(of_measures(results, row, first, second))
        {
            let sentence = format!(
                "{}, {what} {} against {}",
                section.title,
                number(ours.median),
                number(theirs.median)
            );
            match (Verdict::of(&theirs, &ours), more_is_better) {
                (Verdict::TooFewRuns, _) => too_few += 1,
                (Verdict::NoDifference, _) => {
                    same += 1;
                    if ours.median != theirs.median && (ours.median < theirs.median) == more_is_better {
                        in_doubt.push(sentence);
                    }
                }
                (Verdict::Higher, true) | (Verdict::Lower, false) => ahead += 1,
                (Verdict::Higher | Verdict::Lower, _) => behind.push(sentence),
            }
        }
    }
    if behind.len() + same + ahead + too_few == 0 {
        return Vec::new();
    }
    let mut out = vec![Block::Heading(format!("Where {} loses{condition}", first.title))];
    if too_few > 0 {
        out.push(Block::Text(format!(
            "{too_few} pairs of figures have fewer than {RUNS_NEEDED} rounds: nothing can be said of who is ahead in them."
        )));
    }
    out.push(Block::Text(format!(
        "Over the rates, percentiles, CPU times and other measures of every row on both, {} is ahead in {ahead}, {} in {}, and {same} show no \
         difference: \"ahead\" means that every round is better than every round of the other.",
        first.title,
        second.title,
        behind.len(),
    )));
    if !behind.is_empty() {
        out.push(Block::List(behind));
    }
    if !in_doubt.is_empty() {
        out.push(Block::Text(format!("The rounds overlap, but {} has the better median:", second.title)));
        out.push(Block::List(in_doubt));
    }
    out
}

/// The figures of a row's runs of chronik-bench.
fn of_runs(results: &Results, row: &Row, first: &Side, second: &Side) -> Vec<Pair> {
    let (ours, theirs) = (owned(results, row, first), owned(results, row, second));
    let is_paced = ours.iter().chain(&theirs).any(runs_at_a_rate);
    let mut pairs = Vec::new();
    for (place, name) in stream_names(&ours).iter().enumerate() {
        let is_judged = |figure: &&Figure| match figure.name {
            "msg/s" => !is_paced,
            // That of a single message.
            "max ms" => false,
            // It is the whole run's.
            "server CPU µs/msg" => place == 0,
            _ => true,
        };
        pairs.extend(FIGURES.iter().filter(is_judged).filter_map(|figure| {
            Some(Pair {
                what: format!("{}{}: {}", row.title, suffix(&ours, name), figure.name),
                ours: spread(&ours, name, figure)?,
                theirs: spread(&theirs, name, figure)?,
                more_is_better: figure.more_is_better,
            })
        }));
    }
    pairs
}

/// The figures of a row's measures of which the layout says what is better.
fn of_measures(results: &Results, row: &Row, first: &Side, second: &Side) -> Vec<Pair> {
    let pair = |(name, title): &(String, String)| {
        Some(Pair {
            what: format!("{}: {title}", row.title),
            ours: results.measured(&row.name, &first.name, name)?,
            theirs: results.measured(&row.name, &second.name, name)?,
            more_is_better: *row.more_is_better.get(name)?,
        })
    };
    row.figures.iter().filter_map(pair).collect()
}

/// Whether the run's messages were sent at a rate that it was told: then its throughput says nothing of the
/// server. (A search for saturation is told none.)
fn runs_at_a_rate(run: &RunResult) -> bool {
    run.saturation.is_none() && run.streams.iter().any(|stream| stream.target_rate.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report_page_data::{MEASURE_SCHEMA, Measure};
    use crate::report_page_text::tests::{layout, results, run};
    use serde::Serialize;

    /// The headings and lists that come of three rounds of each side, which `round` makes of the side's value.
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
        assert_eq!(slower, [HEADING, "One, acks=1: msg/s 102 against 202"]);
        let later = said(&layout(), "later", &sides, |value| run(1.0, 400.0 - value));
        assert_eq!(
            later,
            [HEADING, "One, acks=1: p99 ms 298 against 198; One, acks=1: p99.9 ms 596 against 396"]
        );
    }

    #[test]
    fn where_rounds_overlap_only_a_worse_median_is_named() {
        let of =
            |name, ours| said(&layout(), name, &[("chronik", ours), ("kafka", 101.0)], |rate| run(rate, 5.0));
        let overlap = "The rounds overlap, but KAFKA has the better median:";
        assert_eq!(of("below", 100.0), [HEADING, overlap, "One, acks=1: msg/s 102 against 103"]);
        assert_eq!(of("above", 102.0), [HEADING]);
    }

    #[test]
    fn throughput_at_a_rate_that_was_asked_for_is_nobodys_merit() {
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
        assert_eq!(said, [HEADING, "One, acks=1: WAIT 202 against 102"]);
    }

    #[test]
    fn a_side_that_promises_the_same_is_compared_apart() {
        let mut layout = layout();
        let equal = Side { name: "os".to_owned(), title: "OS".to_owned(), equals: Some("kafka".to_owned()) };
        layout.sides.push(equal);
        let sides = [("chronik", 300.0), ("kafka", 200.0), ("os", 100.0)];
        let said = said(&layout, "equal", &sides, |rate| run(rate, 5.0));
        assert_eq!(
            said,
            [HEADING, "Where OS loses at equal durability", "One, acks=1: msg/s 102 against 202"]
        );
    }
}
