//! The results directory: reads and writes result files, and writes the layout of the report.

use super::matrix::{Row, RowKind, Section};
use super::run_queue::result_path;
use crate::shell;
use anyhow::{Context, Result, bail};
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

const MEASURE_SCHEMA: &str = "chronik-measure/1";
const PLAN_SCHEMA: &str = "chronik-benchmark-plan/1";
const PLAN: &str = "plan.json";
const LAYOUT: &str = "layout.json";
/// The field of a result file that states why its server had not warmed up.
const NOT_WARMED_UP: &str = "not_warmed_up";

/// All results of one benchmark.
pub struct Results {
    pub directory: PathBuf,
}

/// Parameters shared by all results in a directory.
#[derive(Serialize, PartialEq, Clone, Copy, Debug)]
pub struct Plan {
    /// Measured duration of each run, in seconds.
    pub seconds: u64,
    /// Warm-up before each run, in seconds.
    pub warmup_seconds: f64,
    /// Use small data sets.
    pub quick: bool,
    /// Keep the CPUs from idling.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub keep_awake: bool,
}

impl Results {
    /// Opens a directory. Fails if its results were measured with a different plan.
    pub fn open(directory: &Path, plan: Option<Plan>, fresh: bool) -> Result<Self> {
        std::fs::create_dir_all(directory).with_context(|| format!("creating {}", directory.display()))?;
        let results = Self { directory: directory.to_owned() };
        if fresh {
            results.remove_all()?;
        }
        let Some(plan) = plan else { return Ok(results) };
        let path = directory.join(PLAN);
        let mut wanted = serde_json::to_value(plan)?;
        if let Some(fields) = wanted.as_object_mut() {
            fields.insert("schema".to_owned(), PLAN_SCHEMA.into());
        }
        match read(&path) {
            Some(found) if found != wanted => bail!(
                "the results in {} were measured with different options ({found}, now {wanted}): use the \
                 same --seconds, --warmup, --keep-awake and --quick, another --results directory, or \
                 --fresh to start over",
                directory.display()
            ),
            Some(_) => {}
            None => write(&path, &wanted)?,
        }
        Ok(results)
    }

    fn remove_all(&self) -> Result<()> {
        for entry in std::fs::read_dir(&self.directory)? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "json") {
                std::fs::remove_file(&path).with_context(|| format!("removing {}", path.display()))?;
            }
        }
        Ok(())
    }

    /// Returns the path of the result for a row, side and round.
    pub fn path(&self, row: &str, side: &str, round: u32) -> PathBuf {
        result_path(&self.directory, row, Some(side), round)
    }

    /// Returns the results of the rounds of a row and side.
    pub fn rounds(&self, row: &str, side: &str) -> Vec<Value> {
        (1..).map_while(|round| read(&self.path(row, side, round))).collect()
    }

    /// Writes the result of a run as it is.
    pub fn store(&self, row: &str, side: &str, round: u32, result: &Value) -> Result<()> {
        write(&self.path(row, side, round), result)
    }

    /// Writes figures that chronik-bench did not measure.
    pub fn measured(&self, row: &Row, side: &str, round: u32, values: &[(&str, f64)]) -> Result<()> {
        let values: BTreeMap<&str, f64> = values.iter().copied().collect();
        let measure = json!({"schema": MEASURE_SCHEMA, "started_at": now()?, "values": values});
        write(&self.path(&row.name, side, round), &measure)
    }

    /// Records why a run has no figures.
    pub fn record_error(&self, row: &Row, side: &str, round: u32, why: &str) -> Result<()> {
        let measure = json!({"schema": MEASURE_SCHEMA, "started_at": now()?, "error": why});
        write(&self.path(&row.name, side, round), &measure)
    }

    /// Records in an existing result why its server had not warmed up.
    pub fn mark_not_warmed_up(&self, row: &Row, side: &str, round: u32, why: &str) -> Result<()> {
        let path = self.path(&row.name, side, round);
        let Some(Value::Object(mut result)) = read(&path) else {
            bail!("{} is not a result", path.display())
        };
        result.insert(NOT_WARMED_UP.to_owned(), why.into());
        let text = serde_json::to_string(&result)? + "\n";
        std::fs::write(&path, text).with_context(|| format!("writing {}", path.display()))
    }

    /// Returns why Apache Kafka had not warmed up in some round of a row. The report marks such rows and excludes
    /// them from its counts of wins.
    fn kafka_warmup_caveat(&self, row: &Row) -> Option<String> {
        let mut rounds = self.rounds(&row.name, "kafka").into_iter();
        rounds.find_map(|result| Some(result.get(NOT_WARMED_UP)?.as_str()?.to_owned()))
    }

    /// Returns the median knee that a saturation row found on a side.
    pub fn knee(&self, saturation: &str, side: &str, rounds: u32) -> Option<f64> {
        let of_round = |round| {
            let path = self.path(saturation, side, round);
            read(&path)?.pointer("/saturation/knee_messages_per_second")?.as_f64()
        };
        let mut knees: Vec<f64> = (1..=rounds).filter_map(of_round).collect();
        knees.sort_by(f64::total_cmp);
        knees.get(knees.len() / 2).copied()
    }

    /// Returns the rate of the first stream of a result.
    pub fn rate(&self, row: &str, side: &str, round: u32) -> Option<f64> {
        let path = self.path(row, side, round);
        read(&path)?.pointer("/streams/0/messages_per_second")?.as_f64()
    }

    /// Returns the median rate over all existing rounds.
    fn median_rate(&self, row: &str, side: &str) -> Option<f64> {
        let is_there = |round: &u32| self.path(row, side, *round).exists();
        let mut rates: Vec<f64> =
            (1..).take_while(is_there).filter_map(|round| self.rate(row, side, round)).collect();
        rates.sort_by(f64::total_cmp);
        rates.get(rates.len() / 2).copied()
    }

    /// Describes how much of its plaintext rate a row retains with TLS.
    fn tls_summary(&self, row: &Row) -> Option<String> {
        let plain = row.without_tls.as_deref()?;
        let found = |side| {
            let rate = self.median_rate(&row.name, side)?;
            Some((rate, 100.0 * rate / self.median_rate(plain, side)?))
        };
        let (ours, share) = found("chronik")?;
        let mut sentence = format!("{}: Chronik reaches {share:.0}% of its plaintext rate", row.title);
        if let Some((theirs, share)) = found("kafka") {
            sentence += &format!(", Apache Kafka {share:.0}%. Chronik is {:.2} times as fast", ours / theirs);
        }
        Some(sentence + ".")
    }

    /// Writes the layout of the report. Rows without results are omitted.
    pub fn write_layout(&self, sections: &[Section], closing: &[&str], intro: &[&str]) -> Result<()> {
        let mut there = BTreeSet::new();
        for entry in std::fs::read_dir(&self.directory)? {
            there.extend(entry?.file_name().to_string_lossy().split_once('.').map(|(row, _)| row.to_owned()));
        }
        let mut sections = sections.to_vec();
        sections.iter_mut().for_each(|section| section.rows.retain(|row| there.contains(&row.name)));
        sections.retain(|section| !section.rows.is_empty());
        let sides = json!([
            {"name": "chronik", "title": "Chronik"},
            {"name": "kafka", "title": "Apache Kafka"},
            {"name": "chronik-os", "title": "Chronik, flush=os", "equals": "kafka"},
            {"name": "floor", "title": "baseline server"},
            {"name": "floor-flush", "title": "baseline server, fsync"},
        ]);
        let plan = self.plan_in_words();
        let intro: Vec<&str> = intro.iter().copied().chain(plan.as_deref()).collect();
        let layout = json!({
            "title": "Benchmark report",
            "intro": intro,
            "sides": sides,
            "sections": sections.iter().map(|known| self.section(known)).collect::<Vec<_>>(),
            "closing": closing,
        });
        write(&self.directory.join(LAYOUT), &layout)
    }

    /// Describes how the results were measured.
    fn plan_in_words(&self) -> Option<String> {
        let plan = read(&self.directory.join(PLAN))?;
        let (seconds, warmup) = (plan.get("seconds")?.as_f64()?, plan.get("warmup_seconds")?.as_f64()?);
        let awake = match plan.get("keep_awake") {
            Some(_) => " The CPUs were kept from idling for all servers (`--keep-awake`).",
            None => "",
        };
        Some(format!("Each run is measured for {seconds} s, after a warm-up of {warmup} s.{awake}"))
    }

    fn section(&self, section: &Section) -> Value {
        let found = section.rows.iter().filter_map(|row| self.tls_summary(row));
        let text: Vec<String> = section.text.iter().map(|text| (*text).to_owned()).chain(found).collect();
        json!({
            "title": section.title,
            "text": text,
            "x_title": section.x_title,
            "rows": section.rows.iter().map(|known| row(known, self.kafka_warmup_caveat(known))).collect::<Vec<_>>(),
        })
    }
}

fn row(row: &Row, kafka_warmup_caveat: Option<String>) -> Value {
    let sides: BTreeMap<&str, &str> = row.sides.iter().map(|side| (*side, meaning(row, side))).collect();
    let not_warmed_up: BTreeMap<&str, String> =
        kafka_warmup_caveat.map(|reason| ("kafka", reason)).into_iter().collect();
    let judged = row.figures().iter().filter_map(|(name, _)| Some((*name, is_more_better(name)?)));
    json!({
        "name": row.name,
        "title": row.title,
        "x": row.x,
        "over_time": row.over_time,
        "sides": sides,
        "figures": row.figures(),
        "more_is_better": judged.collect::<BTreeMap<_, _>>(),
        "not_warmed_up": not_warmed_up,
    })
}

/// Returns whether a higher value of a figure is better; `None` if the figure is an input of the workload.
fn is_more_better(figure: &str) -> Option<bool> {
    match figure {
        "held_megabytes" | "handshakes_per_second" => None,
        _ => Some(matches!(figure, "megabytes_per_second" | "most_per_second" | "free_megabytes")),
    }
}

/// Returns the durability that an acknowledgement implies for a row and side.
fn meaning(row: &Row, side: &str) -> &'static str {
    let says = |words: &str| row.arguments.join(" ").contains(words);
    let (one, all) = (says("--acks 1") || says("share 1=100"), says("--acks all") || says("share all=100"));
    match (side, one, all) {
        _ if !row.figures().is_empty() || says("consume --") => "",
        ("floor", _, _) => "page cache",
        ("floor-flush", _, _) => "fsync",
        ("chronik", true, _) => "page cache of the leader",
        ("chronik", _, true) => "fsync on every in-sync replica",
        ("chronik", ..) => "acks=1: page cache; acks=all: fsync",
        ("kafka", true, _) => "page cache of the leader",
        ("kafka" | "chronik-os", _, true) => "page cache of every in-sync replica",
        _ => "page cache",
    }
}

fn read(path: &Path) -> Option<Value> {
    serde_json::from_str(&std::fs::read_to_string(path).ok()?).ok()
}

fn write(path: &Path, value: &Value) -> Result<()> {
    let text = serde_json::to_string_pretty(value)? + "\n";
    std::fs::write(path, text).with_context(|| format!("writing {}", path.display()))
}

/// Returns the current time in the format of result files: `2026-11-25T03:10:00Z`.
fn now() -> Result<String> {
    Ok(shell::output(Command::new("date").args(["-u", "+%Y-%m-%dT%H:%M:%SZ"]))?.trim().to_owned())
}

/// Returns the rows whose names start with one of `names`, or all rows if it is empty.
pub fn select_rows(sections: &[Section], names: &[String], quick: bool) -> Result<Vec<Row>> {
    let mut rows: Vec<Row> = sections.iter().flat_map(|section| section.rows.iter().cloned()).collect();
    for name in names {
        if !rows.iter().any(|row| row.name.starts_with(name.as_str())) {
            bail!("no row name starts with {name}; see --list");
        }
    }
    rows.retain(|row| match names.is_empty() {
        true => row.quick || !quick,
        false => names.iter().any(|name| row.name.starts_with(name.as_str())),
    });
    // Rows that others derive their rates from run first, and rows that kill a node run last.
    rows.sort_by_key(|row| match row.kind {
        RowKind::Idle => 0,
        RowKind::Load => 1,
        RowKind::PartOf { .. } => 2,
        RowKind::Killed => 3,
        RowKind::Beside { .. }
        | RowKind::Start
        | RowKind::Restart
        | RowKind::Failover { .. }
        | RowKind::CatchUp
        | RowKind::Growth { .. } => 4,
        RowKind::Handshakes | RowKind::Greedy => 5,
    });
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::matrix::sections;
    use crate::bench::run_queue::is_complete;

    #[test]
    fn other_plans_are_rejected_and_complete_results_are_kept() {
        let directory = std::env::temp_dir().join(format!("xtask-bench-{}", std::process::id()));
        let plan = Plan { seconds: 10, warmup_seconds: 3.0, quick: false, keep_awake: false };
        let row = sections().remove(0).rows.remove(0);
        let results = Results::open(&directory, Some(plan), true).unwrap();
        assert!(!is_complete(&results.path(&row.name, "chronik", 1)));
        results.record_error(&row, "chronik", 1, "no").unwrap();
        assert!(!is_complete(&results.path(&row.name, "chronik", 1)));
        results.measured(&row, "chronik", 1, &[("start_ms", 1.0)]).unwrap();
        assert!(is_complete(&results.path(&row.name, "chronik", 1)));
        let again = Results::open(&directory, Some(plan), false).unwrap();
        assert!(is_complete(&again.path(&row.name, "chronik", 1)));
        assert!(Results::open(&directory, Some(Plan { seconds: 2, ..plan }), false).is_err());
        let fresh = Results::open(&directory, Some(Plan { seconds: 2, ..plan }), true).unwrap();
        assert!(!is_complete(&fresh.path(&row.name, "chronik", 1)));
        std::fs::remove_dir_all(&directory).unwrap();
    }

    #[test]
    fn one_round_with_a_cold_kafka_marks_its_row() {
        let directory = std::env::temp_dir().join(format!("xtask-bench-cold-{}", std::process::id()));
        let results = Results::open(&directory, None, true).unwrap();
        let section = sections().remove(0);
        let marks = || results.section(&section)["rows"][0]["not_warmed_up"].clone();
        for round in 1..=3 {
            results.measured(&section.rows[0], "kafka", round, &[]).unwrap();
        }
        assert_eq!(marks(), json!({}));
        results.mark_not_warmed_up(&section.rows[0], "kafka", 2, "why").unwrap();
        assert_eq!(marks(), json!({"kafka": "why"}));
        assert!(is_complete(&results.path(&section.rows[0].name, "kafka", 2)));
        std::fs::remove_dir_all(&directory).unwrap();
    }

    #[test]
    fn the_tls_summary_uses_medians() {
        let directory = std::env::temp_dir().join(format!("xtask-bench-tls-{}", std::process::id()));
        let results = Results::open(&directory, None, true).unwrap();
        let rates = [("plain.chronik", [100, 1, 900]), ("plain.kafka", [50; 3])];
        let with_tls = [("tls.chronik", [80, 2, 800]), ("tls.kafka", [20; 3])];
        for (name, rates) in rates.into_iter().chain(with_tls) {
            for (round, rate) in (1..).zip(rates) {
                let run = json!({"streams": [{"messages_per_second": rate}]});
                write(&directory.join(format!("secured-small-{name}.{round}.json")), &run).unwrap();
            }
        }
        let rows: Vec<Row> = sections().into_iter().flat_map(|section| section.rows).collect();
        let said: Vec<String> = rows.iter().filter_map(|row| results.tls_summary(row)).collect();
        assert_eq!(
            said,
            [
                "small requests, acks=all, TLS: Chronik reaches 80% of its plaintext rate, Apache Kafka 40%. Chronik is 4.00 times as fast."
            ]
        );
        std::fs::remove_dir_all(&directory).unwrap();
    }

    #[test]
    fn a_row_states_its_durability() {
        let rows: Vec<Row> = sections().into_iter().flat_map(|section| section.rows).collect();
        let of = |name: &str, side| meaning(rows.iter().find(|row| row.name == name).unwrap(), side);
        assert_eq!(of("standalone-acks-1-linger-0", "chronik"), "page cache of the leader");
        assert_eq!(of("three-acks-all-linger-0", "kafka"), "page cache of every in-sync replica");
        assert_eq!(of("mixed-three", "chronik"), "acks=1: page cache; acks=all: fsync");
        assert_eq!(of("consume-1", "chronik"), "");
    }
}
