//! The results of a benchmark. A file has the conditions in its first line, and one run in each further line.

use super::cpus;
use super::figures::{Figure, Figures, RoundRange};
use crate::shell;
use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;
use std::process::Command;

/// Kafka is warm if its JIT compiler uses at most this fraction of the JVM's CPU time.
pub const WARM_JIT_FRACTION: f64 = 0.1;

/// What a row is measured on.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Subject {
    #[default]
    Chronik,
    /// The binary of `--against`.
    Other,
    Kafka,
    /// The same Kafka process, with `flush.messages=1` on the topic.
    KafkaFsync,
    /// Sequential writes without a broker.
    Disk,
}

impl Subject {
    pub const ALL: [Self; 5] = [Self::Chronik, Self::Other, Self::Kafka, Self::KafkaFsync, Self::Disk];

    pub fn title(self) -> &'static str {
        match self {
            Self::Chronik => "Chronik",
            Self::Other => "other build",
            Self::Kafka => "Kafka",
            Self::KafkaFsync => "Kafka with fsync",
            Self::Disk => "disk alone",
        }
    }
}

/// The options that affect a run's figures.
#[derive(Clone, Copy, Default, Hash, Serialize, Deserialize)]
pub struct Plan {
    pub seconds: Option<u32>,
    pub warmup_seconds: Option<u32>,
    /// May differ between the runs of a file, each of which records how warm Kafka was.
    #[serde(skip)]
    pub kafka_warmup_seconds: u32,
    pub quick: bool,
    pub keep_awake: bool,
}

/// What all runs in a file have in common.
#[derive(Default, Serialize, Deserialize)]
pub struct Conditions {
    /// The day of the first run, in UTC.
    pub date: String,
    pub machine: String,
    /// The version, profile and checksum of each binary.
    pub chronik: String,
    pub other: Option<String>,
    pub generator: String,
    pub kafka: Option<String>,
    pub plan: Plan,
}

impl Conditions {
    pub fn observe(plan: Plan, chronik: &Path, other: Option<&Path>, generator: &Path) -> Result<Self> {
        Ok(Self {
            date: shell::output(Command::new("date").args(["-u", "+%F"]))?.trim().to_owned(),
            machine: describe_machine()?,
            chronik: describe_binary(chronik)?,
            other: other.map(describe_binary).transpose()?,
            generator: describe_binary(generator)?,
            kafka: None,
            plan,
        })
    }

    /// Returns one line for each binary.
    pub fn builds(&self) -> String {
        let other = self.other.as_ref().map(|other| format!("\nother build: {other}")).unwrap_or_default();
        format!("Chronik:     {}{other}\ngenerator:   {}", self.chronik, self.generator)
    }

    /// Returns a name that differs for other binaries, options or machines, so that their runs are never mixed.
    pub fn file_name(&self) -> String {
        let mut hasher = DefaultHasher::new();
        let plan = Plan { kafka_warmup_seconds: 0, ..self.plan };
        (&self.machine, &self.chronik, &self.other, &self.generator, plan).hash(&mut hasher);
        format!("{:016x}.jsonl", hasher.finish())
    }
}

fn describe_binary(path: &Path) -> Result<String> {
    let version = shell::output(Command::new(path).arg("--version"))?;
    let checksum = shell::output(Command::new("sha256sum").arg(path))?;
    let profile =
        profile_of(path).map_or("profile not reported".to_owned(), |name| format!("{name} profile"));
    Ok(format!("{}, {profile}, SHA-256 {checksum:.12}", version.lines().next().unwrap_or_default()))
}

/// Returns the build profile of `chronik` or `chronik-bench`. Versions before 0.3.0 do not report it.
pub fn profile_of(binary: &Path) -> Option<String> {
    ["version", "--version"].into_iter().find_map(|argument| {
        let printed = Command::new(binary).arg(argument).output().ok()?.stdout;
        let profile = |line: &str| Some(line.strip_prefix("profile:")?.trim().to_owned());
        String::from_utf8_lossy(&printed).lines().find_map(profile)
    })
}

fn describe_machine() -> Result<String> {
    let field = |file: &str, name: &str| {
        let text = fs::read_to_string(file).ok()?;
        Some(text.lines().find_map(|line| line.strip_prefix(name))?.trim_matches([' ', '\t', ':']).to_owned())
    };
    let memory_kib =
        field("/proc/meminfo", "MemTotal").and_then(|text| text.strip_suffix(" kB")?.parse::<u64>().ok());
    Ok(format!(
        "{} CPUs ({}), {} GiB of memory, Linux {}",
        cpus::allowed()?.len(),
        field("/proc/cpuinfo", "model name").as_deref().unwrap_or(std::env::consts::ARCH),
        memory_kib.unwrap_or_default() >> 20,
        field("/proc/sys/kernel/osrelease", "").unwrap_or_default()
    ))
}

/// One round of one row on one subject.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct BenchRun {
    pub row: String,
    pub subject: Subject,
    pub round: u32,
    /// Empty if the run failed or was skipped.
    pub figures: Figures,
    /// Seconds, MB/s, p50 ms and p99 ms.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub series: Vec<[f64; 4]>,
    /// The fraction of Kafka's CPU time that went to its JIT compiler.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub jit_fraction: Option<f64>,
    /// Statements for the report's method.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// Why this machine cannot run the row.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub skipped: Option<String>,
}

impl BenchRun {
    /// Describes why the run has no figures.
    pub fn problem(&self) -> Option<String> {
        let failed = self.error.as_ref().map(|error| format!("failed: {error}"));
        failed.or_else(|| self.skipped.as_ref().map(|reason| format!("skipped: {reason}")))
    }
}

#[derive(Default, Serialize)]
pub struct Results {
    pub conditions: Conditions,
    pub runs: Vec<BenchRun>,
}

impl Results {
    pub fn read(path: &Path) -> Result<Self> {
        let text = fs::read_to_string(path).with_context(|| format!("reading {}", path.display()))?;
        let invalid = || format!("{} is not a result file of this version; remove it", path.display());
        let mut lines = text.lines();
        Ok(Self {
            conditions: serde_json::from_str(lines.next().unwrap_or_default()).with_context(invalid)?,
            runs: lines.map(serde_json::from_str).collect::<Result<_, _>>().with_context(invalid)?,
        })
    }

    /// Replaces the file atomically, so that an interrupted benchmark can resume.
    pub fn write(&self, path: &Path) -> Result<()> {
        let mut text = serde_json::to_string(&self.conditions)? + "\n";
        for run in &self.runs {
            text += &(serde_json::to_string(run)? + "\n");
        }
        let staged = path.with_extension("tmp");
        shell::write(&staged, &text)?;
        fs::rename(staged, path).with_context(|| format!("writing {}", path.display()))
    }

    pub fn rounds(&self, row: &str, subject: Subject) -> impl Iterator<Item = &BenchRun> {
        self.runs.iter().filter(move |run| run.row == row && run.subject == subject)
    }

    pub fn range(&self, row: &str, subject: Subject, figure: Figure) -> Option<RoundRange> {
        RoundRange::of(self.rounds(row, subject).filter_map(|run| run.figures.get(&figure).copied()))
    }

    /// Returns the subjects that have a run.
    pub fn subjects(&self) -> Vec<Subject> {
        Subject::ALL
            .into_iter()
            .filter(|subject| self.runs.iter().any(|run| run.subject == *subject))
            .collect()
    }

    /// Returns a dagger if the subject was not warm in the median round.
    pub fn warmup_mark(&self, row: &str, subject: Subject) -> &'static str {
        let jit = RoundRange::of(self.rounds(row, subject).filter_map(|run| run.jit_fraction));
        if jit.is_some_and(|jit| jit.median > WARM_JIT_FRACTION) { " †" } else { "" }
    }
}
