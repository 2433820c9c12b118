//! CPU affinity, through `/proc` and `taskset`.

use crate::shell;
use anyhow::{Context, Result, ensure};
use std::ffi::OsString;
use std::path::Path;
use std::process::Command;

/// The CPUs of a run's client and brokers.
pub struct CoreAssignment {
    cores: Vec<u32>,
    is_pinned: bool,
}

impl CoreAssignment {
    /// If `is_pinned`, the client gets the last CPU, and each broker one of the others. Otherwise they share all.
    pub fn new(is_pinned: bool) -> Result<Self> {
        let cores = allowed()?;
        ensure!(
            !is_pinned || cores.len() > 1,
            "the client and the broker need a CPU each, but only one is available"
        );
        Ok(Self { cores, is_pinned })
    }

    pub fn client(&self) -> &[u32] {
        self.cores.last().filter(|_| self.is_pinned).map_or(&self.cores, std::slice::from_ref)
    }

    pub fn broker(&self, index: usize) -> &[u32] {
        let own = self.cores.iter().take(self.cores.len().saturating_sub(1)).cycle().nth(index);
        own.filter(|_| self.is_pinned).map_or(&self.cores, std::slice::from_ref)
    }
}

/// Returns a command that runs a program on these CPUs, without Chronik's settings from the environment.
pub fn command(program: &Path, cores: &[u32]) -> Command {
    let mut taskset = chronik_node_launcher::without_settings(Command::new("taskset"));
    taskset.args(["--cpu-list", &cpu_list(cores)]).arg(program);
    taskset
}

/// Moves all threads of a process to these CPUs.
pub fn pin_process(pid: u32, cores: &[u32]) -> Result<()> {
    let mut taskset = Command::new("taskset");
    taskset.args(["--all-tasks", "--cpu-list", "--pid", &cpu_list(cores), &pid.to_string()]);
    // taskset fails if a thread exits meanwhile.
    shell::output(&mut taskset).or_else(|_| shell::output(&mut taskset)).map(drop)
}

fn cpu_list(cores: &[u32]) -> String {
    cores.iter().map(u32::to_string).collect::<Vec<_>>().join(",")
}

/// Returns the CPUs that the main thread may run on.
pub fn allowed() -> Result<Vec<u32>> {
    let status = std::fs::read_to_string("/proc/self/status").context("pinning to CPUs needs Linux")?;
    let list = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"));
    list.and_then(cores).context("/proc/self/status has no valid Cpus_allowed_list")
}

/// Pins this thread to a CPU. The processes that it starts afterwards inherit that.
pub fn pin(core: u32) -> Result<()> {
    let mut taskset = Command::new("taskset");
    shell::output(taskset.args(["--cpu-list", "--pid", &core.to_string()]).arg(thread_id()?)).map(drop)
}

/// Returns the kernel's id of this thread.
pub fn thread_id() -> Result<OsString> {
    let path = std::fs::read_link("/proc/thread-self")?;
    Ok(path.file_name().context("/proc/thread-self has no thread id")?.to_owned())
}

/// Parses a CPU list such as `0-3,8`.
fn cores(list: &str) -> Option<Vec<u32>> {
    let mut cores = Vec::new();
    for range in list.trim().split(',') {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        cores.extend(first.parse::<u32>().ok()?..=last.parse().ok()?);
    }
    Some(cores)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cores_are_read_as_linux_lists_them() {
        assert_eq!(cores("\t0-2,8\n"), Some(vec![0, 1, 2, 8]));
        assert_eq!(cores(""), None);
    }
}
