//! Markdown tables of results, aligned so that a terminal can show them too.

use super::figures::{Figure, number};
use super::results::{Results, Subject};
use super::rows::{self, Row};
use std::collections::BTreeSet;

/// A subject is listed as ahead if its median is better by this factor.
pub const LOSS_FACTOR: f64 = 1.05;

/// Returns one line per row and figure, with the ratio to the other build if there is one.
pub fn for_terminal(results: &Results) -> String {
    let rows = rows::all();
    let lines = rows.iter().flat_map(|row| {
        let mut figures = measured_figures(results, std::slice::from_ref(row));
        figures.insert(row.headline);
        figures.into_iter().map(move |figure| (row.name, row, figure))
    });
    side_by_side(results, &results.subjects(), lines)
}

/// Returns the headline figure of each row.
pub fn summary(results: &Results, rows: &[Row]) -> String {
    let mut brokers = results.subjects();
    brokers.retain(|subject| *subject != Subject::Disk);
    side_by_side(results, &brokers, rows.iter().map(|row| (row.title, row, row.headline)))
}

fn side_by_side<'a>(
    results: &Results,
    subjects: &[Subject],
    figures: impl Iterator<Item = (&'a str, &'a Row, Figure)>,
) -> String {
    let has_other = subjects.contains(&Subject::Other);
    let mut header = vec!["load", "figure"];
    header
        .extend(subjects.iter().map(|subject| subject.title()).chain(has_other.then_some("Chronik / other")));
    let mut lines = Vec::new();
    for (label, row, figure) in
        figures.filter(|(_, row, _)| results.runs.iter().any(|run| run.row == row.name))
    {
        let mut cells = vec![label.to_owned(), figure.title().to_owned()];
        cells.extend(
            subjects
                .iter()
                .map(|&subject| cell(results, row, subject, figure) + results.warmup_mark(row.name, subject)),
        );
        cells.extend(has_other.then(|| ratio(results, row, figure).unwrap_or_default()));
        lines.push(cells);
    }
    markdown(&header, &lines)
}

fn ratio(results: &Results, row: &Row, figure: Figure) -> Option<String> {
    let ours = results.range(row.name, Subject::Chronik, figure)?;
    let theirs = results.range(row.name, Subject::Other, figure).filter(|range| range.median > 0.0)?;
    let advantage = figure.advantage(ours.median, theirs.median).filter(|_| ours.differs_from(theirs));
    let verdict = advantage.map_or("", |factor| if factor > 1.0 { " better" } else { " worse" });
    Some(format!("{:.2}{verdict}", ours.median / theirs.median))
}

/// Returns one line per row and subject, with every figure.
pub fn details(results: &Results, rows: &[Row]) -> String {
    let figures = measured_figures(results, rows);
    let header: Vec<_> =
        ["load", "subject"].into_iter().chain(figures.iter().map(|figure| figure.title())).collect();
    let mut lines = Vec::new();
    for row in rows {
        for subject in
            Subject::ALL.into_iter().filter(|&subject| results.rounds(row.name, subject).count() > 0)
        {
            let mut cells = vec![
                row.title.to_owned(),
                subject.title().to_owned() + results.warmup_mark(row.name, subject),
            ];
            cells.extend(figures.iter().map(|&figure| cell(results, row, subject, figure)));
            lines.push(cells);
        }
    }
    markdown(&header, &lines)
}

/// Returns the figures in which Kafka is ahead, or `None` if there are none.
pub fn losses(results: &Results, rows: &[Row]) -> Option<String> {
    let (figures, mut lines) = (measured_figures(results, rows), Vec::new());
    for row in rows {
        for subject in [Subject::Kafka, Subject::KafkaFsync] {
            let lost = figures.iter().filter_map(|&figure| {
                let ours = results.range(row.name, Subject::Chronik, figure)?.median;
                let theirs = results.range(row.name, subject, figure)?.median;
                let is_lost = figure.advantage(theirs, ours)? > LOSS_FACTOR;
                is_lost.then(|| format!("{}: {} against {}", figure.title(), number(ours), number(theirs)))
            });
            let lost: Vec<_> = lost.collect();
            if !lost.is_empty() {
                lines.push(vec![row.title.to_owned(), subject.title().to_owned(), lost.join("; ")]);
            }
        }
    }
    (!lines.is_empty()).then(|| markdown(&["load", "ahead", "Chronik against it"], &lines))
}

fn measured_figures(results: &Results, rows: &[Row]) -> BTreeSet<Figure> {
    let runs = results.runs.iter().filter(|run| rows.iter().any(|row| row.name == run.row));
    runs.flat_map(|run| run.figures.keys().copied()).collect()
}

fn cell(results: &Results, row: &Row, subject: Subject, figure: Figure) -> String {
    let failed = results.rounds(row.name, subject).filter(|run| run.error.is_some()).count();
    match results.range(row.name, subject, figure) {
        Some(range) if failed > 0 => format!("{range}; {failed} failed"),
        Some(range) => range.to_string(),
        None if failed > 0 => "failed".to_owned(),
        None if results.rounds(row.name, subject).any(|run| run.skipped.is_some()) => "skipped".to_owned(),
        None => String::new(),
    }
}

fn markdown(header: &[&str], lines: &[Vec<String>]) -> String {
    let head = [header.iter().map(|&title| title.to_owned()).collect(), vec!["---".to_owned(); header.len()]];
    let all = || head.iter().chain(lines);
    let width = |column: usize| all().filter_map(|cells| Some(cells.get(column)?.chars().count())).max();
    let widths: Vec<_> = (0..header.len()).filter_map(width).collect();
    let line = |cells: &Vec<String>| {
        let padded: Vec<_> =
            cells.iter().zip(&widths).map(|(cell, &width)| format!("{cell:width$}")).collect();
        format!("| {} |", padded.join(" | "))
    };
    all().map(line).collect::<Vec<_>>().join("\n")
}
