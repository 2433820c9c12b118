//! Generates the report and its charts from results.

use super::figures::{Figure, RoundRange, number};
use super::results::{Conditions, Results, Subject, WARM_JIT_FRACTION};
use super::rows::{self, Procedure, Row, Section};
use super::tables;
use crate::shell;
use anyhow::Result;
use chronik_charts::{Axis, Chart, RangeChart, RangeMark, RangePanel, Series};
use std::collections::BTreeSet;
use std::path::Path;

const INTRO: &str = "# Benchmark report\n\n\
    [`cargo xtask bench`](running.md) generates this page. Figures are medians of alternating rounds, with the minimum \
    and maximum in parentheses, or as a line in the plots.\n\n\
    **Durability differs.** Chronik acknowledges `acks=all` after an fsync. Apache Kafka acknowledges from the page \
    cache, so it is also shown with fsync (`flush.messages=1`).";

/// Replaces `report.md` and `charts` in the directory.
pub fn write(results: &Results, directory: &Path) -> Result<()> {
    let rows = rows::all();
    let mut parts = vec![INTRO.to_owned(), "## Summary".to_owned(), tables::summary(results, &rows)];
    if results.runs.iter().any(|run| !results.warmup_mark(&run.row, run.subject).is_empty()) {
        parts.push("† Kafka was [still compiling](#method), so the figure can understate it.".to_owned());
    }
    if results.subjects().contains(&Subject::Kafka) {
        let percent = (tables::LOSS_FACTOR - 1.0) * 100.0;
        parts.push("## Where Chronik loses".to_owned());
        parts.push(match tables::losses(results, &rows) {
            Some(table) => {
                format!("Kafka's median is more than {percent:.0}% better in these figures.\n\n{table}")
            }
            None => format!("Kafka's median is more than {percent:.0}% better in no figure."),
        });
    }
    shell::remove_directory(&directory.join("charts"))?;
    for mut section in rows::sections() {
        section.rows.retain(|row| results.runs.iter().any(|run| run.row == row.name));
        if section.rows.is_empty() {
            continue;
        }
        parts.push(format!("## {}\n\n{}", section.title, section.text));
        if let Some(svg) = range_chart(results, &section).or_else(|| time_chart(results, &section)) {
            let file = format!("charts/{}.svg", section.title.to_lowercase().replace(' ', "-"));
            shell::write(&directory.join(&file), &svg)?;
            parts.push(format!("![{}]({file})", section.title));
        }
        let table = tables::details(results, &section.rows);
        parts.push(match section.plotted {
            [] => table,
            _ => format!("<details><summary>All figures</summary>\n\n{table}\n\n</details>"),
        });
    }
    parts.push(format!("## Method\n\n- {}\n", method(results, &rows).join("\n- ")));
    let page = directory.join("report.md");
    shell::write(&page, &parts.join("\n\n"))?;
    shell::note(format_args!("report: {}", page.display()));
    Ok(())
}

fn method(results: &Results, rows: &[Row]) -> Vec<String> {
    let Conditions { date, machine, chronik, other, generator, kafka, plan } = &results.conditions;
    let other = other.as_ref().map(|other| format!(" The other build is {other}.")).unwrap_or_default();
    let rounds = results.runs.iter().map(|run| run.round).max().unwrap_or_default();
    let timed = rows.iter().filter(|row| row.procedure == Procedure::Timed);
    let seconds = RoundRange::of(timed.map(|row| row.seconds(*plan).into())).map(|range| range.to_string());
    let mut items = vec![
        format!("**Machine.** {machine}, on {date}. Clients and brokers share it and one disk."),
        format!("**Builds.** {chronik}; {generator}.{other}"),
        format!(
            "**Runs.** Rounds per row: {rounds}, but one for the sustained load and for keyed requests on Kafka with \
             fsync. A timed run measures {} s after its warm-up, so rare stalls show only \
             under sustained load. Chronik starts on an empty directory each time.",
            seconds.unwrap_or_default()
        ),
        "**Cores.** Rows that report MB/s use prebuilt requests. The client has one core, and each broker is pinned to \
         one of the others, which replicas share if there are too few. CPU time is that of all brokers, without the \
         kernel's background writeback."
            .to_owned(),
        "**Latency** at a fixed rate starts at the scheduled send time. If a broker's MB/s is below the offered rate, \
         its latency grows with the length of the run."
            .to_owned(),
        "**Writes** and flushes are the whole device's, for all replicas, and include a final sync. A short run can miss \
         writes that Chronik defers to a checkpoint; the sustained load includes them. With many partitions, the sync \
         overstates the writes of Kafka without fsync.".to_owned(),
    ];
    if let Some(version) = kafka.as_ref().filter(|_| results.subjects().contains(&Subject::Kafka)) {
        items.push(format!(
            "**Kafka {version}** has the stock JVM flags and settings, except for shorter deletion and initial rebalance \
             delays. Its JVMs are reused across rows. Before each row, they run its load until the JIT compiler takes \
             at most {:.0}% of their CPU time, or a time limit is reached. † marks rows in which \
             it took more during the measurement.",
            WARM_JIT_FRACTION * 100.0,
        ));
    }
    items.extend(plan.quick.then(|| "**This was a smoke test**, whose figures mean nothing.".to_owned()));
    items.extend(plan.keep_awake.then(|| "`--keep-awake` kept the CPUs from idling.".to_owned()));
    items.extend(BTreeSet::from_iter(results.runs.iter().flat_map(|run| run.notes.clone())));
    let problems = results.runs.iter().filter_map(|run| {
        Some(format!("`{}` on {} {}", run.row, run.subject.title(), run.problem()?.lines().next()?))
    });
    items.extend(BTreeSet::from_iter(problems));
    items
}

fn range_chart(results: &Results, section: &Section) -> Option<String> {
    let subjects = results.subjects();
    // Reading stored messages is so much faster that it would flatten the other bars.
    let rows: Vec<_> = section.rows.iter().filter(|row| row.procedure == Procedure::Timed).collect();
    let panel = |&figure: &Figure| {
        let mut marks = Vec::new();
        for (category, row) in rows.iter().enumerate() {
            for (series, &subject) in subjects.iter().enumerate() {
                if let Some(RoundRange { min, median, max, .. }) = results.range(row.name, subject, figure) {
                    let label = number(median) + results.warmup_mark(row.name, subject);
                    marks.push(RangeMark { category, series, min, median, max, label });
                }
            }
        }
        let better = if figure.is_throughput() { "higher" } else { "lower" };
        let spans_decades =
            matches!(figure, Figure::P99Ms | Figure::CpuMsPerMegabyte | Figure::CpuUsPerMessage);
        let axis = if spans_decades { Axis::Logarithmic } else { Axis::Linear };
        (!marks.is_empty()).then(|| RangePanel {
            title: format!("{}, {better} is better", figure.title()),
            axis,
            marks,
        })
    };
    let chart = RangeChart {
        series: subjects.iter().map(|subject| subject.title().to_owned()).collect(),
        categories: rows.iter().map(|row| row.title.to_owned()).collect(),
        panels: section.plotted.iter().filter_map(panel).collect(),
    };
    (!chart.panels.is_empty()).then(|| chart.svg())
}

fn time_chart(results: &Results, section: &Section) -> Option<String> {
    let run =
        results.rounds(section.rows.first()?.name, Subject::Chronik).find(|run| !run.series.is_empty())?;
    let line = |name: &str, value: fn([f64; 4]) -> f64| Series {
        name: name.to_owned(),
        points: run.series.iter().map(|&point @ [seconds, ..]| (seconds, value(point))).collect(),
    };
    let chart = |title: &str, unit: &str, series| Chart {
        title: title.to_owned(),
        x_title: "seconds".to_owned(),
        y_title: unit.to_owned(),
        x_axis: Axis::Linear,
        series,
    };
    Some(chronik_charts::svg(&[
        chart("Throughput", "MB/s", vec![line("", |[_, rate, ..]| rate)]),
        chart("Latency", "ms", vec![line("p50", |[.., p50, _]| p50), line("p99", |[.., p99]| p99)]),
    ]))
}

#[cfg(test)]
mod tests {
    use super::super::results::BenchRun;
    use super::*;

    #[test]
    fn stored_results_yield_ranges_losses_and_failures_and_no_stale_charts() {
        let mut results = Results::default();
        let run = |row: &str, subject, round| BenchRun {
            row: row.to_owned(),
            subject,
            round,
            ..BenchRun::default()
        };
        for (subject, p99) in [(Subject::Chronik, 20), (Subject::Other, 42), (Subject::Kafka, 10)] {
            results.runs.extend((1..=3).map(|round| BenchRun {
                figures: [(Figure::P99Ms, f64::from(p99 + round))].into(),
                jit_fraction: (subject == Subject::Kafka).then_some(0.5),
                ..run("keyed-100", subject, round)
            }));
        }
        results
            .runs
            .push(BenchRun { error: Some("no leader".to_owned()), ..run("failover", Subject::Chronik, 1) });
        results.runs.push(BenchRun {
            skipped: Some("needs root".to_owned()),
            ..run("volume-100", Subject::Chronik, 1)
        });
        let directory = std::env::temp_dir().join(format!("xtask-bench-report-{}", std::process::id()));
        let (file, stale) = (directory.join("results.jsonl"), directory.join("charts/stale.svg"));
        shell::write(&stale, "").unwrap();
        results.write(&file).unwrap();
        write(&Results::read(&file).unwrap(), &directory).unwrap();
        let page = std::fs::read_to_string(directory.join("report.md")).unwrap();
        for expected in [
            "12 (11–13) †",
            "0.50 better",
            "p99 ms: 22 against 12",
            "failed: no leader",
            "skipped: needs root",
        ] {
            assert!(page.contains(expected), "{expected} in {page}");
        }
        assert!(!stale.exists() && directory.join("charts/keyed-load.svg").exists());
        shell::remove_directory(&directory).unwrap();
    }
}
