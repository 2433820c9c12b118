//! Builds the blocks of a report from results and their layout.

use crate::compare::number;
use crate::compare_runs::{FIGURES, Spread, spread};
use crate::report_page_charts::pictures;
use crate::report_page_data::{Layout, Results, Row, Section, Side};
use crate::result::{RunResult, Stream};
use std::collections::BTreeSet;

/// One block of a report.
pub enum Block {
    /// The heading of a section.
    Heading(String),
    /// A paragraph.
    Text(String),
    /// A command line.
    Code(String),
    /// A list of sentences.
    List(Vec<String>),
    /// A chart.
    Picture {
        /// The file name.
        name: String,
        /// The caption.
        title: String,
        /// The SVG source.
        svg: String,
    },
    /// A table. Each row carries the title of its side.
    Table {
        /// Names of the columns.
        columns: Vec<String>,
        /// Rows.
        rows: Vec<(String, Vec<String>)>,
    },
}

/// The cell text for a missing measurement.
const NOT_MEASURED: &str = "not measured";
const NOTHING: &str = "–";
/// The title of the only text column after the row and side.
pub const DURABILITY: &str = "durability";
const COLUMNS: [&str; 11] = [
    "workload", "server", "msg/s", "MB/s", "total", "failed", "p50 ms", "p99 ms", "p99.9 ms", "max ms",
    DURABILITY,
];

/// Returns all blocks of the report.
pub fn blocks(layout: &Layout, results: &Results) -> Vec<Block> {
    let mut out: Vec<Block> = layout.intro.iter().cloned().map(Block::Text).collect();
    out.extend(conditions(results));
    for section in &layout.sections {
        out.push(Block::Heading(section.title.clone()));
        out.extend(section.text.iter().cloned().map(Block::Text));
        let rows = section.rows.iter().flat_map(|row| run_lines(row, layout, results)).collect();
        out.push(Block::Table { columns: COLUMNS.map(str::to_owned).to_vec(), rows });
        out.extend(pictures(section, layout, results));
    }
    out.extend(costs(layout, results));
    out.extend(remarks(results));
    for paragraph in &layout.closing {
        // An indented paragraph is a command line.
        out.push(match paragraph.strip_prefix("    ") {
            Some(line) => Block::Code(line.to_owned()),
            None => Block::Text(paragraph.clone()),
        });
    }
    out
}

/// Describes the machine, the tool versions and the fsync latency.
fn conditions(results: &Results) -> Vec<Block> {
    let mut machines = BTreeSet::new();
    let mut tools = BTreeSet::new();
    let (mut flush_p50, mut flush_p99) = (Vec::new(), Vec::new());
    for (_, _, run) in results.all_runs() {
        let machine = &run.machine;
        machines.insert(format!(
            "{}, {} cores, {:.1} GiB of memory, kernel {}",
            machine.cpu,
            machine.cores,
            machine.memory_bytes as f64 / f64::from(1 << 30),
            machine.kernel
        ));
        tools.insert(format!(
            "chronik-bench {} ({} build, librdkafka {})",
            run.tool.version, run.tool.build, run.tool.librdkafka
        ));
        if let Some(flush) = &run.machine.disk_flush {
            flush_p50.push(flush.p50_us);
            flush_p99.push(flush.p99_us);
        }
    }
    if machines.is_empty() {
        return vec![Block::Text("There are no results yet.".to_owned())];
    }
    let mut items: Vec<String> = Vec::new();
    if machines.len() > 1 {
        items.push("These results come from several machines; do not compare across them.".to_owned());
    }
    items.extend(machines.into_iter().map(|machine| format!("Machine: {machine}.")));
    items.extend(
        tools.into_iter().map(|tool| format!("Load generator: {tool}, on the same machine as the servers.")),
    );
    if let (Some(p50), Some(p99)) = (Spread::of(&flush_p50), Spread::of(&flush_p99)) {
        items.push(format!(
            "Disk: a 4 KiB write and its fsync take {:.0} µs (median; p99 {:.0} µs).",
            p50.median, p99.median
        ));
    }
    vec![Block::List(items)]
}

/// Explains runs without a stream, such as a saturation search that found no knee.
fn no_knee(runs: &[RunResult]) -> String {
    let limits = runs.iter().filter_map(|run| run.saturation.as_ref()).map(|found| found.p99_limit_ms);
    match limits.reduce(f64::max) {
        Some(limit) => format!("no rate kept p99 within {limit} ms"),
        None if runs.is_empty() => NOT_MEASURED.to_owned(),
        None => "no messages".to_owned(),
    }
}

/// Returns the table lines of a row: one per side and stream.
fn run_lines(row: &Row, layout: &Layout, results: &Results) -> Vec<(String, Vec<String>)> {
    let mut lines = Vec::new();
    for side in layout.sides.iter() {
        let Some(meaning) = row.sides.get(&side.name) else { continue };
        let runs = results.runs(row, side);
        for name in stream_names(runs) {
            lines.push((side.title.clone(), stream_line(row, side, meaning, runs, &name)));
        }
        if stream_names(runs).is_empty() {
            let mut cells = vec![row.title.clone(), side.title.clone(), no_knee(runs)];
            cells.resize(COLUMNS.len() - 1, NOTHING.to_owned());
            cells.push(meaning.clone());
            lines.push((side.title.clone(), cells));
        }
    }
    lines
}

fn stream_line(row: &Row, side: &Side, meaning: &str, runs: &[RunResult], name: &str) -> Vec<String> {
    let streams: Vec<&Stream> =
        runs.iter().flat_map(|run| &run.streams).filter(|stream| stream.name == name).collect();
    let figure = |wanted: &str| {
        let figure = FIGURES.iter().find(|figure| figure.name == wanted)?;
        spread(runs, name, figure)
    };
    let shown = |found: Option<Spread>| match found {
        None => NOTHING.to_owned(),
        Some(spread) if spread.runs < 2 => number(spread.median),
        Some(spread) => {
            format!("{} ({} to {})", number(spread.median), number(spread.min), number(spread.max))
        }
    };
    let median = |found: Option<Spread>| found.map_or(NOTHING.to_owned(), |found| number(found.median));
    let mut megabytes: Vec<f64> = streams.iter().map(|stream| stream.megabytes_per_second).collect();
    megabytes.retain(|value| value.is_finite());
    let total: u64 = streams.iter().map(|stream| stream.messages).sum();
    let failed: u64 = streams.iter().map(|stream| stream.whole_run.failed + stream.counts.unsent).sum();
    vec![
        format!("{}{}", row.title, suffix(runs, name)),
        side.title.clone(),
        shown(figure("msg/s")),
        median(Spread::of(&megabytes)),
        number(total as f64),
        failed.to_string(),
        median(figure("p50 ms")),
        shown(figure("p99 ms")),
        shown(figure("p99.9 ms")),
        figure("max ms").map_or(NOTHING.to_owned(), |found| number(found.max)),
        meaning.to_owned(),
    ]
}

/// Returns the table of CPU, memory, disk writes and context switches of every load.
fn costs(layout: &Layout, results: &Results) -> Vec<Block> {
    let mut rows = Vec::new();
    for section in &layout.sections {
        for row in &section.rows {
            for side in layout.sides.iter().filter(|side| row.sides.contains_key(&side.name)) {
                rows.extend(cost_line(section, row, side, results.runs(row, side)));
            }
        }
    }
    if rows.is_empty() {
        return Vec::new();
    }
    let columns = [
        "workload",
        "server",
        "broker CPU µs/msg",
        "client CPU µs/msg",
        "peak memory MiB",
        "disk bytes per payload byte",
        "context switches per msg",
    ];
    vec![
        Block::Heading("Resource usage".to_owned()),
        Block::Text(
            "Medians of the rounds, summed over the server's processes. Disk bytes are those that the \
             kernel attributes to these processes by the end of the measurement. They are divided by the \
             payload bytes acknowledged, or by the bytes consumed if nothing was produced."
                .to_owned(),
        ),
        Block::Table { columns: columns.map(str::to_owned).to_vec(), rows },
    ]
}

fn cost_line(section: &Section, row: &Row, side: &Side, runs: &[RunResult]) -> Option<(String, Vec<String>)> {
    let median = |value: &dyn Fn(&RunResult) -> Option<f64>| {
        let values: Vec<f64> = runs.iter().filter_map(value).filter(|v| v.is_finite()).collect();
        Spread::of(&values).map_or(NOTHING.to_owned(), |found| number(found.median))
    };
    if !runs.iter().any(|run| !run.servers.is_empty() || run.server_cpu_us_per_message.is_some()) {
        return None;
    }
    let messages = |run: &RunResult| run.streams.iter().map(|stream| stream.messages).sum::<u64>() as f64;
    let bytes = |run: &RunResult| {
        let sum = |kind: &str| run.streams.iter().filter(|s| s.kind == kind).map(|s| s.bytes).sum::<u64>();
        let written = sum("produce");
        (if written > 0 { written } else { sum("consume") }) as f64
    };
    let cells = vec![
        format!("{}: {}", section.title, row.title),
        side.title.clone(),
        median(&|run| run.server_cpu_us_per_message),
        median(&|run| Some(run.client.cpu_seconds * 1e6 / messages(run))),
        median(&|run| {
            (!run.servers.is_empty())
                .then(|| run.servers.iter().map(|used| used.peak_rss_kib).sum::<u64>() as f64 / 1024.0)
        }),
        median(&|run| {
            let written: Option<u64> = run.servers.iter().map(|used| used.disk_written_bytes).sum();
            written.filter(|_| !run.servers.is_empty()).map(|written| written as f64 / bytes(run))
        }),
        median(&|run| {
            let switches =
                |used: &crate::result::ProcessUse| used.voluntary_switches + used.involuntary_switches;
            (!run.servers.is_empty())
                .then(|| run.servers.iter().map(switches).sum::<u64>() as f64 / messages(run))
        }),
    ];
    Some((side.title.clone(), cells))
}

/// Summarizes the verifications, failures and warnings of all runs.
fn remarks(results: &Results) -> Vec<Block> {
    let (mut verified, mut read_back) = (0, 0);
    let (mut failures, mut warnings) = (Vec::new(), Vec::new());
    for (row, side, run) in results.all_runs() {
        if let Some(verification) = &run.verification {
            verified += u64::from(verification.passed);
            read_back += verification.found;
        }
        failures.extend(run.failures.iter().map(|failure| (format!("{row}, {side}"), failure.as_str())));
        warnings.extend(run.warnings.iter().map(|warning| (format!("{row}, {side}"), warning.as_str())));
    }
    if results.all_runs().next().is_none() {
        return Vec::new();
    }
    let mut out = vec![
        Block::Heading("Verification and warnings".to_owned()),
        Block::Text(format!(
            "{verified} runs read back every acknowledged message and found none missing, {} messages in total.",
            number(read_back as f64)
        )),
    ];
    if !failures.is_empty() {
        let each = failures.into_iter().map(|(place, failure)| format!("{place}: {failure}"));
        out.extend([Block::Text("Failures:".to_owned()), Block::List(each.collect())]);
    }
    if !warnings.is_empty() {
        let title = "Warnings from the load generator, grouped where they differ only in their numbers:";
        out.extend([Block::Text(title.to_owned()), Block::List(alike(&warnings))]);
    }
    out
}

/// Groups warnings that differ only in their numbers.
fn alike(warnings: &[(String, &str)]) -> Vec<String> {
    let form = |text: &str| text.replace(|c: char| c.is_ascii_digit(), "").replace('.', "");
    let mut groups: Vec<(String, &(String, &str), usize)> = Vec::new();
    for warning in warnings {
        match groups.iter_mut().find(|(known, ..)| *known == form(warning.1)) {
            Some((_, _, count)) => *count += 1,
            None => groups.push((form(warning.1), warning, 1)),
        }
    }
    let sentence = |(_, (place, text), count): (String, &(String, &str), usize)| match count {
        1 => format!("{place}: {text}"),
        count => format!("{count} runs, such as {place}: {text}"),
    };
    groups.into_iter().map(sentence).collect()
}

/// Returns the stream names of the runs, in order.
pub fn stream_names(runs: &[RunResult]) -> Vec<String> {
    let mut names: Vec<String> = Vec::new();
    for stream in runs.iter().flat_map(|run| &run.streams) {
        if !names.contains(&stream.name) {
            names.push(stream.name.clone());
        }
    }
    names
}

/// Returns the stream name as a title suffix, if there are several streams.
pub fn suffix(runs: &[RunResult], name: &str) -> String {
    if stream_names(runs).len() > 1 { format!(", {name}") } else { String::new() }
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use crate::result::{Latency, SCHEMA};

    /// Returns a run with the given rate and p99.
    pub fn run(rate: f64, p99: f64) -> RunResult {
        RunResult {
            schema: SCHEMA.to_owned(),
            command: "produce".to_owned(),
            started_at: "2026-01-01T00:00:00Z".to_owned(),
            streams: vec![Stream {
                name: "produce".to_owned(),
                messages: 10,
                messages_per_second: rate,
                latency: Some(Latency { p99_ms: p99, p999_ms: p99 * 2.0, ..Latency::default() }),
                ..Stream::default()
            }],
            ..RunResult::default()
        }
    }

    /// Returns a layout with one row on two sides.
    pub fn layout() -> Layout {
        let side = |name: &str| Side { name: name.to_owned(), title: name.to_uppercase() };
        let sides = ["chronik", "kafka"];
        Layout {
            title: "Report".to_owned(),
            sides: sides.map(side).to_vec(),
            sections: vec![Section {
                title: "One".to_owned(),
                rows: vec![Row {
                    name: "a".to_owned(),
                    title: "acks=1".to_owned(),
                    sides: sides.map(|name| (name.to_owned(), "written".to_owned())).into(),
                    ..Row::default()
                }],
                ..Section::default()
            }],
            ..Layout::default()
        }
    }

    /// Loads the results of a directory with these files.
    pub fn results(name: &str, files: &[(&str, String)]) -> Results {
        let dir = std::env::temp_dir().join(format!("chronik-bench-{name}-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        for (name, text) in files {
            std::fs::write(dir.join(name), text).unwrap();
        }
        let results = Results::load(&dir).unwrap();
        std::fs::remove_dir_all(&dir).unwrap();
        results
    }

    fn rows(blocks: &[Block]) -> Vec<String> {
        let tables = blocks.iter().filter_map(|block| match block {
            Block::Table { rows, .. } => Some(rows),
            _ => None,
        });
        tables.flatten().map(|(_, cells)| cells.join("|")).collect()
    }

    #[test]
    fn missing_results_are_shown_as_not_measured() {
        let results = results("unmeasured", &[]);
        assert_eq!(
            rows(&blocks(&layout(), &results)),
            [
                "acks=1|CHRONIK|not measured|–|–|–|–|–|–|–|written",
                "acks=1|KAFKA|not measured|–|–|–|–|–|–|–|written",
            ]
        );
    }

    #[test]
    fn warnings_that_differ_in_figures_alone_stand_together() {
        let at = |place: &str| format!("{place}, chronik");
        let warnings = [
            (at("a"), "0.5 cores were busy"),
            (at("b"), "12 cores were busy"),
            (at("c"), "the disk is full"),
        ];
        assert_eq!(
            alike(&warnings),
            ["2 runs, such as a, chronik: 0.5 cores were busy", "c, chronik: the disk is full"]
        );
    }

    #[test]
    fn a_figure_is_the_median_of_its_rounds_with_their_range() {
        let names = ["a.chronik.1.json", "a.chronik.2.json", "a.chronik.3.json"];
        let rates = [100.0, 102.0, 101.0].map(|rate| serde_json::to_string(&run(rate, 5.0)).unwrap());
        let files: Vec<_> = names.into_iter().zip(rates).collect();
        let blocks = blocks(&layout(), &results("rounds", &files));
        assert!(rows(&blocks)[0].starts_with("acks=1|CHRONIK|101 (100 to 102)|"));
    }
}
