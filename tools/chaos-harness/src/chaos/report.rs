//! The report of a run.

use super::Event;
use super::faults::FaultKind;
use super::gaps::percentile;
use super::group_history::GroupHistory;
use super::rotation::RotationReport;
use super::tiered;
use super::transactions;
use super::watch::Sample;
use crate::crash::verify::Findings;
use anyhow::Result;
use serde::Serialize;
use serde_json::json;
use std::collections::BTreeMap;
use std::time::Duration;

const FINDINGS_SHOWN: usize = 40;

/// The results of a run.
#[derive(Default)]
pub struct Summary {
    seed: u64,
    hold_goals: bool,
    has_tuned_clients: bool,
    pub seconds: f64,
    pub acknowledged: u64,
    /// Failed records of the producer that does not retry.
    pub failed: u64,
    groups: Vec<Group>,
    /// Partitions whose digests were compared across all nodes.
    pub digests: usize,
    pub log: Findings,
    /// Records sent to the compacted topic, and records remaining at the last check.
    compacted: (u64, u64),
    secured: Option<Secured>,
    pub transactions: Option<transactions::Report>,
    pub tiered: Option<tiered::Report>,
    pub events: Vec<Event>,
    pub samples: Vec<Sample>,
    pub skipped: Vec<String>,
    findings: Vec<String>,
    gaps: BTreeMap<FaultKind, Vec<Duration>>,
    whole: BTreeMap<FaultKind, Vec<Duration>>,
}

/// The results of a consumer group.
#[derive(Serialize)]
struct Group {
    name: &'static str,
    read: u64,
    commits: u64,
    wrong: u64,
}

/// The results of the TLS client and of credential rotation.
#[derive(Serialize)]
struct Secured {
    acknowledged: u64,
    #[serde(rename = "sign_ins")]
    authentications: u64,
    changed: RotationReport,
}

/// One line of the table.
struct Row {
    kind: FaultKind,
    goal: Option<Duration>,
    faults: usize,
    gaps: Vec<Duration>,
    whole: Vec<Duration>,
}

impl Row {
    fn p99(&self) -> Duration {
        percentile(&self.gaps, 99)
    }

    fn misses(&self) -> bool {
        self.goal.is_some_and(|goal| !self.gaps.is_empty() && self.p99() > goal)
    }
}

impl Summary {
    pub fn new(seed: u64, hold_goals: bool, has_tuned_clients: bool) -> Self {
        Self { seed, hold_goals, has_tuned_clients, ..Self::default() }
    }

    /// Records a violation.
    pub fn finding(&mut self, what: String) {
        if self.findings.len() < FINDINGS_SHOWN {
            self.findings.push(what);
        }
    }

    /// Records the numbers of records sent to and read from the compacted topic.
    pub fn compacted(&mut self, sent: u64, left: u64) {
        self.compacted = (sent, left);
    }

    /// Records the TLS client's acknowledgements and authentications, and the rotations.
    pub fn secured(&mut self, acknowledged: u64, authentications: u64, changed: RotationReport) {
        self.secured = Some(Secured { acknowledged, authentications, changed });
    }

    /// Records what a consumer group consumed and committed.
    pub fn group(&mut self, seen: &GroupHistory) {
        seen.details.iter().for_each(|detail| self.finding(detail.clone()));
        let (name, wrong) = (seen.group, seen.wrong);
        self.groups.push(Group { name, read: seen.read, commits: seen.commits, wrong });
    }

    /// Records each partition's longest gap during a fault that did not overlap with another.
    pub fn gaps(&mut self, kind: FaultKind, longest: &[Duration]) {
        self.gaps.entry(kind).or_default().extend(longest);
    }

    /// Records the time until all replicas were in sync after a fault.
    pub fn whole_after(&mut self, kind: FaultKind, took: Duration) {
        self.whole.entry(kind).or_default().push(took);
    }

    pub fn is_clean(&self) -> bool {
        self.findings.is_empty()
            && self.log.is_clean()
            && self.groups.iter().all(|group| group.wrong == 0)
            && !(self.hold_goals && self.rows().iter().any(Row::misses))
    }

    fn rows(&self) -> Vec<Row> {
        let sorted = |values: Option<&Vec<Duration>>| {
            let mut values = values.cloned().unwrap_or_default();
            values.sort_unstable();
            values
        };
        let row = |kind: FaultKind| Row {
            kind,
            goal: kind.goal(self.has_tuned_clients),
            faults: self.events.iter().filter(|event| event.fault.kind == kind).count(),
            gaps: sorted(self.gaps.get(&kind)),
            whole: sorted(self.whole.get(&kind)),
        };
        FaultKind::ALL.into_iter().map(row).filter(|row| row.faults > 0).collect()
    }

    pub fn print(&self, as_json: bool) -> Result<()> {
        if as_json {
            println!("{}", serde_json::to_string(&self.json())?);
        } else {
            self.table();
        }
        for finding in &self.findings {
            eprintln!("chaos: FINDING {finding}");
        }
        Ok(())
    }

    fn json(&self) -> serde_json::Value {
        let faults: Vec<_> = self
            .rows()
            .iter()
            .map(|row| {
                json!({
                    "kind": row.kind.name(), "faults": row.faults, "gaps": row.gaps.len(),
                    "gap_ms_p50": ms(percentile(&row.gaps, 50)), "gap_ms_p99": ms(row.p99()),
                    "gap_ms_max": ms(percentile(&row.gaps, 100)), "goal_ms": row.goal.map(ms),
                    "in_sync_after_ms_max": ms(percentile(&row.whole, 100)),
                })
            })
            .collect();
        json!({
            "seed": self.seed, "seconds": self.seconds, "clean": self.is_clean(),
            "acknowledged": self.acknowledged, "failed_without_retries": self.failed, "log": self.log,
            "groups": self.groups, "compacted": { "sent": self.compacted.0, "left": self.compacted.1 }, "secured": self.secured,
            "transactions": self.transactions, "digests_compared": self.digests, "faults": faults, "left_out": self.skipped,
            "tiered": self.tiered, "findings": self.findings,
        })
    }

    fn table(&self) {
        println!("{:.0} s, {} faults, seed {}", self.seconds, self.events.len(), self.seed);
        println!("  acknowledged        {:>9}", self.acknowledged);
        println!("  failed, no retries  {:>9}", self.failed);
        println!("  lost                {:>9}", self.log.lost);
        println!("  invented            {:>9}", self.log.invented);
        println!("  duplicates          {:>9}", self.log.duplicates);
        println!("  out of order        {:>9}", self.log.out_of_order);
        for Group { name, read, commits, wrong } in &self.groups {
            println!("  read  {name:14}{read:>9}   {commits} commits, {wrong} wrong");
        }
        println!("  compacted           {:>9}   {} left", self.compacted.0, self.compacted.1);
        if let Some(transactions) = &self.transactions {
            let transactions::Report { committed, aborted, unknown, longest_ms, .. } = transactions;
            println!(
                "  transfers           {committed:>9}   {aborted} aborted, {unknown} unknown, {longest_ms} ms at most"
            );
            for transactions::Processed { topic, records, starts } in &transactions.processed {
                println!("  {topic:20}{records:>9}   started {starts} times");
            }
        }
        if let Some(Secured { acknowledged, authentications, changed }) = &self.secured {
            println!("  over TLS            {acknowledged:>9}   {authentications} authentications");
            println!(
                "  rotated             {:>9}   certificates, {} passwords, {} cluster secrets",
                changed.certificates, changed.passwords, changed.secrets
            );
        }
        if let Some(tiered::Report { remote_only_bytes, verified_segments }) = &self.tiered {
            let bytes: u64 = remote_only_bytes.values().sum();
            println!(
                "  remote only         {bytes:>9}   bytes at least, in {} topics",
                remote_only_bytes.len()
            );
            println!("  segments verified   {verified_segments:>9}");
        }
        println!("  digests compared    {:>9}", self.digests);
        println!("acknowledgement gaps per partition during single faults, in ms:");
        println!(
            "  {:16}{:>7}{:>9}{:>9}{:>9}{:>9}  in sync after",
            "", "faults", "p50", "p99", "max", "goal"
        );
        for row in self.rows() {
            let goal = row.goal.map_or_else(|| "-".to_owned(), |goal| ms(goal).to_string());
            println!(
                "  {:16}{:>7}{:>9}{:>9}{:>9}{goal:>9}  {} ms at most{}",
                row.kind.name(),
                row.faults,
                ms(percentile(&row.gaps, 50)),
                ms(row.p99()),
                ms(percentile(&row.gaps, 100)),
                ms(percentile(&row.whole, 100)),
                if row.misses() { "  MISSED" } else { "" }
            );
        }
        for skipped in &self.skipped {
            println!("  skipped: {skipped}");
        }
    }
}

fn ms(time: Duration) -> u128 {
    time.as_millis()
}
