//! Describes the local machine and measures its fsync latency.

use crate::result::{DiskFlush, Machine, ProcessorTime};
use anyhow::{Context, Result};
use std::fs;
use std::io::{Seek, SeekFrom, Write};
use std::path::Path;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use time::OffsetDateTime;

/// The number of fsyncs to time, and the time limit for all of them.
const FLUSHES: usize = 100;
const FLUSHES_WITHIN: Duration = Duration::from_millis(500);
const WRITE: usize = 4096;

/// Returns the static properties of the machine.
pub fn describe() -> Machine {
    let field = |path: &str, name: &str| {
        let text = fs::read_to_string(path).unwrap_or_default();
        let value = text.lines().find_map(|line| line.strip_prefix(name)).map(str::to_owned);
        value.map(|value| value.trim_start_matches([' ', '\t', ':']).trim().to_owned())
    };
    let memory_kib = field("/proc/meminfo", "MemTotal")
        .and_then(|value| value.split_ascii_whitespace().next()?.parse::<u64>().ok());
    Machine {
        cpu: field("/proc/cpuinfo", "model name").unwrap_or_else(|| std::env::consts::ARCH.to_owned()),
        cores: std::thread::available_parallelism().map_or(0, usize::from),
        memory_bytes: memory_kib.unwrap_or(0) * 1024,
        kernel: fs::read_to_string("/proc/sys/kernel/osrelease")
            .map_or_else(|_| std::env::consts::OS.to_owned(), |release| format!("Linux {}", release.trim())),
        disk_flush: None,
    }
}

/// Times writes with fsync in a temporary file in the directory.
pub fn probe_disk(folder: &Path) -> Result<DiskFlush> {
    let path = folder.join(format!(".chronik-bench-probe-{}", std::process::id()));
    let times = time_flushes(&path);
    let _ = fs::remove_file(&path);
    let mut times = times.with_context(|| format!("timing fsync in {} (--disk-probe)", folder.display()))?;
    times.sort_unstable();
    let at = |part: f64| {
        let index = ((times.len() as f64 * part).ceil() as usize).saturating_sub(1);
        times.get(index).map_or(0.0, |time| time.as_secs_f64() * 1e6)
    };
    let folder = folder.canonicalize().unwrap_or_else(|_| folder.to_owned());
    Ok(DiskFlush {
        folder: folder.display().to_string(),
        count: times.len() as u64,
        p50_us: at(0.5),
        p99_us: at(0.99),
        max_us: at(1.0),
    })
}

fn time_flushes(path: &Path) -> Result<Vec<Duration>> {
    let mut file = fs::File::create(path)?;
    // Preallocate like a log does, so that an fsync does not have to persist a new file length.
    file.write_all(&vec![0; WRITE * FLUSHES])?;
    file.sync_all()?;
    file.seek(SeekFrom::Start(0))?;
    let started = Instant::now();
    let mut times = Vec::with_capacity(FLUSHES);
    while times.len() < FLUSHES && started.elapsed() < FLUSHES_WITHIN {
        let before = Instant::now();
        file.write_all(&[1; WRITE])?;
        file.sync_data()?;
        times.push(before.elapsed());
    }
    Ok(times)
}

/// Measures the machine's CPU usage between two calls.
pub struct ProcessorWatch(Option<Ticks>);

/// Clock ticks of all cores since the machine started.
#[derive(Clone, Copy)]
struct Ticks {
    idle: u64,
    nice: u64,
    stolen: u64,
    all: u64,
}

impl ProcessorWatch {
    /// Starts measuring.
    pub fn start() -> Self {
        Self(fs::read_to_string("/proc/stat").ok().as_deref().and_then(ticks))
    }

    /// Returns the shares since the start, or `None` if the kernel does not report them.
    pub fn finish(&self) -> Option<ProcessorTime> {
        shares(self.0?, Self::start().0?)
    }
}

fn shares(before: Ticks, after: Ticks) -> Option<ProcessorTime> {
    let all = after.all.checked_sub(before.all).filter(|all| *all > 0)? as f64;
    Some(ProcessorTime {
        idle_share: after.idle.saturating_sub(before.idle) as f64 / all,
        nice_share: after.nice.saturating_sub(before.nice) as f64 / all,
        stolen_share: after.stolen.saturating_sub(before.stolen) as f64 / all,
    })
}

/// Reads the first line of `/proc/stat`.
fn ticks(stat: &str) -> Option<Ticks> {
    let fields: Vec<u64> = stat
        .lines()
        .next()?
        .split_ascii_whitespace()
        .skip(1)
        .take(8)
        .map_while(|field| field.parse().ok())
        .collect();
    // user, nice, system, idle, iowait, irq, softirq, steal
    let idle = fields.get(3)? + fields.get(4)?;
    Some(Ticks { idle, nice: *fields.get(1)?, stolen: *fields.get(7)?, all: fields.iter().sum() })
}

/// Formats a time as `2026-11-25T03:10:00Z`.
pub fn utc(time: SystemTime) -> String {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    let time = OffsetDateTime::UNIX_EPOCH.saturating_add(since.try_into().unwrap_or(time::Duration::MAX));
    let (year, month, day) = time.to_calendar_date();
    let (hour, minute, second) = time.to_hms();
    format!("{year:04}-{:02}-{day:02}T{hour:02}:{minute:02}:{second:02}Z", u8::from(month))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn days_are_those_of_the_calendar() {
        for (seconds, text) in [
            (0, "1970-01-01T00:00:00Z"),
            (951_782_399, "2000-02-28T23:59:59Z"),
            (951_782_400, "2000-02-29T00:00:00Z"),
            (1_709_251_199, "2024-02-29T23:59:59Z"),
            (1_767_225_600, "2026-01-01T00:00:00Z"),
            (4_107_542_400, "2100-03-01T00:00:00Z"),
        ] {
            assert_eq!(utc(UNIX_EPOCH + Duration::from_secs(seconds)), text);
        }
    }

    #[test]
    fn processor_time_is_shared_out_as_the_kernel_counts_it() {
        let before = ticks("cpu  100 0 50 800 50 0 0 10 0 0\ncpu0 1 1 1 1 1 1 1 1 0 0\n").unwrap();
        let after = ticks("cpu  140 5 70 810 55 0 5 25 9 9\n").unwrap();
        let time = shares(before, after).unwrap();
        assert_eq!((time.idle_share, time.nice_share, time.stolen_share), (0.15, 0.05, 0.15));
        assert_eq!(shares(after, after), None);
        assert!(ticks("cpu  100 0 50\n").is_none(), "an older kernel");
    }

    #[test]
    fn the_machine_is_described_and_its_disk_timed() {
        let machine = describe();
        assert!(machine.cores > 0 && machine.memory_bytes > 1 << 20, "{machine:?}");
        let folder = tempfile::tempdir().unwrap();
        let flush = probe_disk(folder.path()).unwrap();
        assert!(flush.count > 0 && flush.p50_us > 0.0 && flush.p50_us <= flush.max_us, "{flush:?}");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0, "the probe leaves nothing");
        let error = format!("{:#}", probe_disk(Path::new("/no/such/folder")).unwrap_err());
        assert!(error.contains("/no/such/folder"), "{error}");
    }
}
