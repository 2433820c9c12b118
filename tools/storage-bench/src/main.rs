//! Measures the log without a network or a client: loads on four disks, and the gain of each flush heuristic.

mod designs;
mod disk;
mod load;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use chronik_log::disk::{Disk, OsDisk};
use chronik_log::{FlushHeuristic, LogOptions};
use clap::{Parser, ValueEnum};

use designs::Design;
use disk::TimedDisk;
use load::{Measured, Pace, Producer};

/// Measures the log, and prints a Markdown table with the medians of the rounds.
#[derive(Parser)]
struct Arguments {
    /// Runs the prototypes of other storage layouts instead of the log, once each.
    #[arg(long, conflicts_with = "heuristics")]
    designs: bool,
    /// Also runs each load without each heuristic, in alternating runs.
    #[arg(long)]
    heuristics: bool,
    /// Only the loads whose name contains this text.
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
    /// Simulated: fsync of 1 ms, 131 MB/s and 3,000 operations/s, like a default gp3 volume.
    Cloud,
    /// Simulated: fsync of 8 ms, 150 MB/s.
    Slow,
    /// The disk of `--dir`.
    Real,
}

impl DiskKind {
    fn open(self) -> Arc<dyn Disk> {
        match self {
            Self::Fast => Arc::new(TimedDisk::new(Duration::from_micros(50), 7_000, u32::MAX)),
            Self::Cloud => Arc::new(TimedDisk::new(Duration::from_millis(1), 131, 3_000)),
            Self::Slow => Arc::new(TimedDisk::new(Duration::from_millis(8), 150, u32::MAX)),
            Self::Real => Arc::new(OsDisk),
        }
    }
}

const fn all(batch_bytes: usize, in_flight: usize) -> Producer {
    Producer {
        batch_bytes,
        partitions: 6,
        per_request: 1,
        pace: Pace::InFlight(in_flight),
        awaits_fsync: true,
    }
}

const fn paced(per_second: u32) -> Producer {
    Producer { pace: Pace::PerSecond(per_second), ..all(1, 0) }
}

const fn keyed(partitions: i32, batch_bytes: usize, pace: Pace) -> Producer {
    Producer { batch_bytes, partitions, per_request: 16, pace, awaits_fsync: true }
}

const ACKS_1: Producer = Producer { awaits_fsync: false, ..all(256 << 10, 16) };

type Load = (&'static str, &'static [Producer]);

const LOADS: &[Load] = &[
    ("1 record × 16", &[all(1, 16)]),
    ("1 record × 500", &[all(1, 500)]),
    ("8,000 records/s", &[paced(8_000)]),
    ("16 KiB × 16", &[all(16 << 10, 16)]),
    ("16 KiB × 256", &[all(16 << 10, 256)]),
    ("256 KiB × 16", &[all(256 << 10, 16)]),
    ("256 KiB × 16, acks=1", &[ACKS_1]),
    ("500 records/s beside 16 KiB × 1024", &[all(16 << 10, 1024), paced(500)]),
    ("500 records/s beside 256 KiB × 64", &[all(256 << 10, 64), paced(500)]),
    ("20 records/s beside acks=1", &[ACKS_1, paced(20)]),
    ("keyed, 100 partitions, 30 MB/s", &[keyed(100, 1 << 10, Pace::PerSecond(1_700))]),
    ("keyed, 2,000 partitions, 30 MB/s", &[keyed(2_000, 1 << 10, Pace::PerSecond(1_700))]),
    ("keyed, 100 partitions, 1 KiB × 4,000", &[keyed(100, 1 << 10, Pace::InFlight(4_000))]),
    ("keyed, 100 partitions, 16 KiB × 4,000", &[keyed(100, 16 << 10, Pace::InFlight(4_000))]),
];

/// No heuristic is turned off, and then each in turn.
const VARIANTS: &[Option<FlushHeuristic>] = &[
    None,
    Some(FlushHeuristic::CommitDelay),
    Some(FlushHeuristic::QueueLimit),
    Some(FlushHeuristic::DirectByVolume),
];

/// The partitions and the bytes in flight for `--designs`.
const SHAPES: [(usize, usize); 3] = [(100, 4 << 20), (100, 32 << 20), (2_000, 4 << 20)];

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
    if arguments.designs {
        return compare_designs(&arguments);
    }
    println!("| load | disk | without | {} | that thread |", COLUMNS.map(|(name, _)| name).join(" | "));
    println!("|---|---|---|{}---|", "---:|".repeat(COLUMNS.len()));
    let variants = if arguments.heuristics { VARIANTS } else { &[None] };
    let mut loads = LOADS.iter().filter(|(name, _)| name.contains(&arguments.only));
    loads.try_for_each(|load| compare(&arguments, load, variants))
}

fn compare_designs(arguments: &Arguments) -> Result<()> {
    println!(
        "| disk | partitions | MiB in flight | design | MB/s | commit, ms | cold read of a partition, MB/s |"
    );
    println!("|---|---:|---:|---|---:|---:|---:|");
    let duration = Duration::from_secs(arguments.seconds);
    for kind in &arguments.disks {
        for shape in SHAPES {
            for design in [Design::Twice, Design::Once, Design::Retained] {
                let rates = designs::run(&arguments.dir, &*kind.open(), design, shape, duration)?;
                println!(
                    "| {kind:?} | {} | {} | {design:?} | {:.0} | {:.0} | {:.0} |",
                    shape.0,
                    shape.1 >> 20,
                    rates.write_megabytes_per_second,
                    rates.commit_ms,
                    rates.read_megabytes_per_second
                );
            }
        }
    }
    Ok(())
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
                let options = LogOptions { without, ..LogOptions::default() };
                runs.push(load::run(
                    &arguments.dir,
                    kind.open(),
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
