//! Measures the log without a network or a client: loads on four disks, and the gain of each flush heuristic.

mod disk;
mod load;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use chronik_log::disk::{Disk, OsDisk};
use chronik_log::{FlushHeuristic, LogOptions};
use clap::{Parser, ValueEnum};

use disk::TimedDisk;
use load::{Measured, Pace, Producer};

/// Measures the log, and prints a Markdown table with the medians of the rounds.
#[derive(Parser)]
struct Arguments {
    /// Compares each heuristic's load with and without it, in alternating runs.
    #[arg(long)]
    heuristics: bool,
    /// Only the loads or heuristics whose name contains this text.
    #[arg(long, default_value = "")]
    only: String,
    /// The disks.
    #[arg(long, value_delimiter = ',', default_value = "fast,cloud,slow,real")]
    disks: Vec<DiskKind>,
    /// A directory on the real disk.
    #[arg(long, default_value = ".")]
    dir: PathBuf,
    /// The duration of a run, after its warm-up.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u64).range(1..=60))]
    seconds: u64,
    /// The number of runs of each kind.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=100))]
    rounds: u64,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum DiskKind {
    /// Simulated: fsync of 50 µs, 7,000 MB/s.
    Fast,
    /// Simulated: fsync of 1 ms, 500 MB/s.
    Cloud,
    /// Simulated: fsync of 8 ms, 150 MB/s.
    Slow,
    /// The disk of `--dir`.
    Real,
}

const fn all(batch_bytes: usize, in_flight: usize) -> Producer {
    Producer { batch_bytes, pace: Pace::InFlight(in_flight), awaits_fsync: true }
}

const fn paced(per_second: u32) -> Producer {
    Producer { batch_bytes: 1, pace: Pace::PerSecond(per_second), awaits_fsync: true }
}

const ACKS_1: Producer = Producer { awaits_fsync: false, ..all(256 << 10, 16) };

type Load = (&'static str, &'static [Producer]);

const TINY_16: Load = ("1 record × 16", &[all(1, 16)]);
const TINY_500: Load = ("1 record × 500", &[all(1, 500)]);
const PACED: Load = ("8,000 records/s", &[paced(8_000)]);
const SMALL_16: Load = ("16 KiB × 16", &[all(16 << 10, 16)]);
const SMALL_256: Load = ("16 KiB × 256", &[all(16 << 10, 256)]);
const LARGE_16: Load = ("256 KiB × 16", &[all(256 << 10, 16)]);
const LARGE_64: Load = ("256 KiB × 64", &[all(256 << 10, 64)]);
const UNAWAITED: Load = ("256 KiB × 16, acks=1", &[ACKS_1]);
const BESIDE_SMALL: Load = ("500 records/s beside 16 KiB × 1024", &[all(16 << 10, 1024), paced(500)]);
const BESIDE_LARGE: Load = ("500 records/s beside 256 KiB × 64", &[all(256 << 10, 64), paced(500)]);
const BESIDE_UNAWAITED: Load = ("20 records/s beside acks=1", &[ACKS_1, paced(20)]);

const LOADS: &[Load] = &[
    TINY_16,
    TINY_500,
    PACED,
    SMALL_16,
    SMALL_256,
    LARGE_16,
    LARGE_64,
    UNAWAITED,
    BESIDE_SMALL,
    BESIDE_LARGE,
    BESIDE_UNAWAITED,
];

/// Each heuristic, with the loads that it is meant for.
const HEURISTICS: &[(FlushHeuristic, &[Load])] = &[
    (FlushHeuristic::CommitDelay, &[PACED]),
    (FlushHeuristic::MixedLoad, &[BESIDE_SMALL, BESIDE_LARGE]),
    (FlushHeuristic::EarlyFsync, &[BESIDE_UNAWAITED]),
    (FlushHeuristic::DirectByVolume, &[SMALL_256]),
];

type Column = (&'static str, fn(&Measured) -> f64);

const COLUMNS: [Column; 7] = [
    ("MB/s", |m| m.megabytes_per_second),
    ("p50, ms", |m| m.p50_ms),
    ("p99, ms", |m| m.p99_ms),
    ("CPU ms/MB", |m| m.cpu_ms_per_megabyte),
    ("fsyncs/s", |m| m.fsyncs_per_second),
    ("written/received", |m| m.write_amplification),
    ("busiest thread, ms/MB", |m| m.busiest.1),
];

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    // Linux lengthens every sleep by 50 µs, by default.
    let _ = std::fs::write("/proc/self/timerslack_ns", "1");
    println!("| load | disk | without | {} | that thread |", COLUMNS.map(|(name, _)| name).join(" | "));
    println!("|---|---|---|{}---|", "---:|".repeat(COLUMNS.len()));
    if arguments.heuristics {
        let is_chosen = |heuristic| format!("{heuristic:?}").contains(&arguments.only);
        for (heuristic, loads) in HEURISTICS.iter().filter(|(heuristic, _)| is_chosen(*heuristic)) {
            loads.iter().try_for_each(|load| compare(&arguments, load, &[None, Some(*heuristic)]))?;
        }
        return Ok(());
    }
    let mut loads = LOADS.iter().filter(|(name, _)| name.contains(&arguments.only));
    loads.try_for_each(|load| compare(&arguments, load, &[None]))
}

/// Prints a row for each disk and variant.
fn compare(
    arguments: &Arguments,
    (name, producers): &Load,
    variants: &[Option<FlushHeuristic>],
) -> Result<()> {
    for kind in &arguments.disks {
        let mut runs = vec![Vec::new(); variants.len()];
        for _ in 0..arguments.rounds {
            for (&without, runs) in variants.iter().zip(&mut runs) {
                let disk: Arc<dyn Disk> = match kind {
                    DiskKind::Fast => Arc::new(TimedDisk::new(Duration::from_micros(50), 7_000)),
                    DiskKind::Cloud => Arc::new(TimedDisk::new(Duration::from_millis(1), 500)),
                    DiskKind::Slow => Arc::new(TimedDisk::new(Duration::from_millis(8), 150)),
                    DiskKind::Real => Arc::new(OsDisk),
                };
                let options = LogOptions { without, ..LogOptions::default() };
                runs.push(load::run(
                    &arguments.dir,
                    disk,
                    options,
                    producers,
                    Duration::from_secs(arguments.seconds),
                )?);
            }
        }
        for (without, mut runs) in variants.iter().zip(runs) {
            let middle = runs.len() / 2;
            let medians = COLUMNS.map(|(_, value)| {
                runs.sort_by(|a, b| value(a).total_cmp(&value(b)));
                format!("{:.2}", value(&runs[middle]))
            });
            let without = without.map(|heuristic| format!("{heuristic:?}")).unwrap_or_default();
            println!(
                "| {name} | {kind:?} | {without} | {} | {} |",
                medians.join(" | "),
                runs[middle].busiest.0
            );
        }
    }
    Ok(())
}
