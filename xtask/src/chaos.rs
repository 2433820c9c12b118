//! The chaos test: real nodes under load and random faults.

use crate::harness::Harness;
use crate::shell;
use crate::toolchains;
use anyhow::{Context, Result, bail};
use std::fs;
use std::path::PathBuf;
use std::process::Command;

/// Pinned, like every dependency of the client suites.
const CLASS_PATH_GOAL: &str = "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:build-classpath";

/// The faults of the harness, which can reject a wrong name only after its build.
const FAULTS: [&str; 14] = [
    "kill",
    "pause",
    "cut-one-way",
    "cut",
    "isolate",
    "slow",
    "full-disk",
    "wipe",
    "term",
    "rolling",
    "reassign",
    "elect",
    "coordinators",
    "store-outage",
];

#[derive(clap::Args)]
pub struct Args {
    /// Duration of fault injection, in minutes.
    #[arg(long, default_value_t = 10.0, value_parser = minutes)]
    minutes: f64,
    /// Seed of an earlier run, to repeat its random choices.
    #[arg(long)]
    seed: Option<u64>,
    /// The chronik binary, which saves an optimised build (default: built with the profile measure).
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
    /// Number of nodes: 2 to 5.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(2..=5))]
    nodes: u8,
    /// Cluster mode: `raft`, or `followers` of a standalone node.
    #[arg(long, default_value = "raft", value_parser = ["raft", "followers"])]
    mode: String,
    /// Injects only these faults.
    #[arg(long, value_delimiter = ',', value_parser = FAULTS)]
    faults: Vec<String>,
    /// Workloads to skip: java (the Java clients), transactions.
    #[arg(long, value_delimiter = ',', value_name = "NAME", value_parser = ["java", "transactions"])]
    without: Vec<String>,
    /// Requires clients and nodes to authenticate, sends part of the load over TLS, and continuously rotates
    /// certificates, passwords and the cluster secret.
    #[arg(long)]
    secured: bool,
    /// Tiers the topics to a shared `file://` bucket with a short local retention, injects outages of the bucket, and
    /// finally restores a new node from it.
    #[arg(long)]
    tiered: bool,
    /// Records per second, across all producers.
    #[arg(long, default_value_t = 1000)]
    rate: u32,
    /// Gives clients short timeouts and backoffs instead of their defaults, to measure the cluster's own share of the
    /// failover time.
    #[arg(long)]
    tuned_clients: bool,
    /// Fails if an availability gap exceeds its goal. Use only on an idle machine.
    #[arg(long)]
    hold_goals: bool,
    /// Prints one line of JSON instead of the table.
    #[arg(long)]
    json: bool,
    /// Output file for the chart of the run (default: chaos.svg in the target directory).
    #[arg(long)]
    svg: Option<PathBuf>,
}

fn minutes(text: &str) -> Result<f64> {
    let minutes = text.parse::<f64>().ok().filter(|minutes| *minutes > 0.0 && minutes.is_finite());
    minutes.context("expected a number above 0")
}

/// `cargo xtask chaos`
pub fn run(args: &Args) -> Result<()> {
    let is_without = |name: &str| args.without.iter().any(|without| without == name);
    let java = if is_without("java") { None } else { Some(java_class_path()?) };
    let harness = Harness::for_broker(args.binary.as_deref())?;
    let svg = args.svg.clone().map_or_else(|| Ok(shell::target_dir()?.join("chaos.svg")), anyhow::Ok)?;
    let mut command = harness.command("chaos");
    command.args(["--minutes", &args.minutes.to_string(), "--nodes", &args.nodes.to_string()]);
    command.args(["--mode", &args.mode]).arg("--svg").arg(&svg);
    if let Some(seed) = args.seed {
        command.args(["--seed", &seed.to_string()]);
    }
    command.args(["--rate", &args.rate.to_string()]);
    if let Some(java) = java {
        command.args(["--java-class-path", &java]);
    }
    for fault in &args.faults {
        command.args(["--faults", fault]);
    }
    for (flag, given) in [
        ("--secured", args.secured),
        ("--tiered", args.tiered),
        ("--without-transactions", is_without("transactions")),
        ("--tuned-clients", args.tuned_clients),
        ("--hold-goals", args.hold_goals),
        ("--json", args.json),
    ] {
        if given {
            command.arg(flag);
        }
    }
    shell::run(&mut command)?;
    shell::note(format_args!("chart of the run: {}", svg.display()));
    Ok(())
}

/// Downloads the Java clients and returns the class path. Uses the same versions and directory as the client suites.
fn java_class_path() -> Result<String> {
    if let Some(missing) = toolchains::missing_for_suite("java") {
        bail!("{missing}");
    }
    let project = shell::root()?.join("tests/clients/java/pom.xml");
    let clients = shell::target_dir()?.join("clients");
    let work = clients.join("chaos");
    fs::create_dir_all(&work).with_context(|| format!("creating {}", work.display()))?;
    let (class_path, fetched_for) = (work.join("class-path"), work.join("pom.xml"));
    let pom = fs::read(&project).with_context(|| format!("reading {}", project.display()))?;
    if !class_path.is_file() || fs::read(&fetched_for).ok().as_deref() != Some(&pom) {
        shell::step("fetching the Java clients");
        let mut command = Command::new("mvn");
        command.args(["-B", "-ntp", "-q", "-Dstyle.color=never", "-f"]).arg(&project);
        command.arg(format!("-Dwork={}", work.join("target").display()));
        command.arg(format!("-Dmaven.repo.local={}", clients.join("maven").display()));
        command.arg(CLASS_PATH_GOAL).arg(format!("-Dmdep.outputFile={}", class_path.display()));
        shell::run(&mut command)?;
        fs::write(&fetched_for, pom).with_context(|| format!("writing {}", fetched_for.display()))?;
    }
    let text =
        fs::read_to_string(&class_path).with_context(|| format!("reading {}", class_path.display()))?;
    Ok(text.trim().to_owned())
}
