//! Reads the CPU time, memory, disk writes and context switches of local processes from `/proc`.

use crate::result::ProcessUse;
use anyhow::{Context, Result, anyhow};
use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::time::Instant;

/// Linux reports process times in hundredths of a second on every architecture that Rust supports.
const TICKS_PER_SECOND: f64 = 100.0;

/// Watches processes between [`Watch::start`] and [`Watch::finish`].
pub struct Watch {
    started: Instant,
    processes: Vec<(u32, Sample)>,
    /// The threads, if they are tracked.
    threads: Option<ThreadWatch>,
}

struct Sample {
    ticks: u64,
    written: Option<u64>,
    voluntary: u64,
    involuntary: u64,
}

impl Watch {
    /// Records the current usage of the processes.
    pub fn start(pids: &[u32]) -> Result<Self> {
        let mut processes = Vec::with_capacity(pids.len());
        for &pid in pids {
            // Reset the peak. If the kernel rejects this, the peak covers the whole life of the process.
            let _ = fs::write(format!("/proc/{pid}/clear_refs"), "5");
            processes.push((pid, sample(pid)?));
        }
        Ok(Self { started: Instant::now(), processes, threads: None })
    }

    /// Watches this process with its threads.
    pub fn start_own() -> Result<Self> {
        let own = [std::process::id()];
        Ok(Self { threads: Some(ThreadWatch::start(&own)), ..Self::start(&own)? })
    }

    /// Returns each process's usage since the start, or an error if it has exited.
    pub fn finish(&self) -> Vec<Result<ProcessUse>> {
        let seconds = self.started.elapsed().as_secs_f64().max(0.001);
        let busiest_thread = self.threads.as_ref().map(|threads| {
            threads.used().map(|(_, ticks)| ticks).max().unwrap_or(0) as f64 / TICKS_PER_SECOND / seconds
        });
        self.processes
            .iter()
            .map(|(pid, before)| {
                let now = sample(*pid)?;
                let cpu_seconds = now.ticks.saturating_sub(before.ticks) as f64 / TICKS_PER_SECOND;
                Ok(ProcessUse {
                    pid: *pid,
                    cpu_seconds,
                    cores_busy: cpu_seconds / seconds,
                    busiest_thread,
                    peak_rss_kib: status_number(*pid, "VmHWM:")?,
                    rss_kib: status_number(*pid, "VmRSS:")?,
                    disk_written_bytes: now
                        .written
                        .zip(before.written)
                        .map(|(now, before)| now.saturating_sub(before)),
                    voluntary_switches: now.voluntary.saturating_sub(before.voluntary),
                    involuntary_switches: now.involuntary.saturating_sub(before.involuntary),
                })
            })
            .collect()
    }
}

fn sample(pid: u32) -> Result<Sample> {
    let path = format!("/proc/{pid}/stat");
    let stat = fs::read_to_string(&path)
        .with_context(|| format!("reading {path} (is {pid} in --server-pids a local process?)"))?;
    let ticks = cpu_ticks(&stat).ok_or_else(|| anyhow!("{path} has an unknown format: {stat:?}"))?;
    // Readable only for processes of the same user.
    let written = fs::read_to_string(format!("/proc/{pid}/io"))
        .ok()
        .and_then(|io| io.lines().find_map(|line| line.strip_prefix("write_bytes: ")?.parse().ok()));
    let (mut voluntary, mut involuntary) = (0, 0);
    for task in fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten() {
        // The counts of a thread that has exited are lost, so the sum is a lower bound.
        let status = fs::read_to_string(task.path().join("status")).unwrap_or_default();
        voluntary += number_after(&status, "voluntary_ctxt_switches:").unwrap_or(0);
        involuntary += number_after(&status, "nonvoluntary_ctxt_switches:").unwrap_or(0);
    }
    Ok(Sample { ticks, written, voluntary, involuntary })
}

/// Parses user plus system time, in clock ticks, from a `stat` file.
fn cpu_ticks(stat: &str) -> Option<u64> {
    // The command name may contain spaces and parentheses. The numbers follow the last parenthesis.
    let numbers = stat.rsplit_once(')')?.1;
    let mut fields = numbers.split_ascii_whitespace().skip(11);
    let mut tick = || fields.next()?.parse::<u64>().ok();
    Some(tick()? + tick()?)
}

/// Returns the bytes that the processes have passed to write calls, if the kernel reports them.
pub fn write_call_bytes(pids: &[u32]) -> Option<u64> {
    pids.iter().map(|pid| number_after(&fs::read_to_string(format!("/proc/{pid}/io")).ok()?, "wchar:")).sum()
}

/// Watches the CPU time of each thread of some processes.
pub struct ThreadWatch {
    pids: Vec<u32>,
    /// CPU ticks by thread id.
    before: HashMap<String, u64>,
}

impl ThreadWatch {
    /// Records the current CPU time of the threads.
    pub fn start(pids: &[u32]) -> Self {
        Self { pids: pids.to_vec(), before: threads(pids).map(|(id, _, ticks)| (id, ticks)).collect() }
    }

    /// Returns the CPU seconds since the start by thread name. The threads of a pool count as one.
    pub fn finish(&self) -> BTreeMap<String, f64> {
        let mut by_name = BTreeMap::new();
        for (name, ticks) in self.used().filter(|(_, ticks)| *ticks > 0) {
            *by_name.entry(pool_name(&name).to_owned()).or_default() += ticks as f64 / TICKS_PER_SECOND;
        }
        by_name
    }

    /// Returns the name of each running thread and its ticks since the start.
    fn used(&self) -> impl Iterator<Item = (String, u64)> {
        threads(&self.pids)
            .map(|(id, name, ticks)| (name, ticks.saturating_sub(self.before.get(&id).copied().unwrap_or(0))))
    }
}

/// Returns the id, name and CPU ticks of each thread.
fn threads(pids: &[u32]) -> impl Iterator<Item = (String, String, u64)> {
    let tasks = pids.iter().filter_map(|pid| fs::read_dir(format!("/proc/{pid}/task")).ok());
    tasks.flatten().flatten().filter_map(|task| {
        let stat = fs::read_to_string(task.path().join("stat")).ok()?;
        let (id, name) = stat.rsplit_once(')')?.0.split_once(" (")?;
        Some((id.to_owned(), name.to_owned(), cpu_ticks(&stat)?))
    })
}

/// Removes the number from the end of a thread's name.
fn pool_name(name: &str) -> &str {
    name.trim_end_matches(|character: char| character.is_ascii_digit() || "-#_ ".contains(character))
}

fn status_number(pid: u32, field: &str) -> Result<u64> {
    let path = format!("/proc/{pid}/status");
    let status = fs::read_to_string(&path).with_context(|| format!("reading {path}"))?;
    number_after(&status, field).ok_or_else(|| anyhow!("{path} has no {field}"))
}

fn number_after(text: &str, field: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(field))?;
    line.split_ascii_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_process_shows_its_cpu_time_memory_and_busiest_thread() {
        let watch = Watch::start_own().unwrap();
        let mut sum = 0u64;
        while watch.finish()[0].as_ref().unwrap().cpu_seconds < 0.05 {
            sum = (0..1_000_000u64).fold(sum, |a, b| std::hint::black_box(a ^ b));
        }
        let used = watch.finish().remove(0).unwrap();
        assert!(used.peak_rss_kib > 100);
        assert!(watch.threads.unwrap().finish().values().sum::<f64>() > 0.0);
        assert!(used.busiest_thread.unwrap() > 0.0 && used.cores_busy > 0.0);
    }

    #[test]
    fn a_process_that_is_not_there_is_named() {
        let error = Watch::start(&[u32::MAX]).err().unwrap();
        assert!(format!("{error:#}").contains("4294967295"), "{error:#}");
    }

    #[test]
    fn the_threads_of_a_pool_have_one_name() {
        let names = ["GC Thread#12", "log-writer-0", "C2 CompilerThre"].map(pool_name);
        assert_eq!(names, ["GC Thread", "log-writer", "C2 CompilerThre"]);
    }

    #[test]
    fn names_with_brackets_do_not_confuse() {
        let stat = "7 (a) b) S 1 1 1 0 -1 0 0 0 0 0 30 12 0 0 20 0 1 0";
        assert_eq!(cpu_ticks(stat), Some(42));
        assert_eq!(cpu_ticks("nonsense"), None);
    }
}
