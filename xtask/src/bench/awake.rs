//! Keeps the CPUs of a virtual machine from idling.
//!
//! An idle virtual CPU is descheduled, and a busy host takes milliseconds to run it again. That penalizes the
//! server that waits most often for a disk or socket. Each CPU therefore runs a spin loop under Linux's
//! `SCHED_IDLE` policy, which yields to any other work immediately.

use crate::shell;
use anyhow::{Context, Result};
use std::process::Command;
use std::sync::mpsc;

/// Starts the spin loops. They run until this process exits.
pub fn keep_awake() -> Result<()> {
    let status = std::fs::read_to_string("/proc/self/status").context("--keep-awake needs Linux")?;
    let list = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"));
    for core in list.and_then(cores).context("/proc/self/status has no valid Cpus_allowed_list")? {
        let (sender, receiver) = mpsc::channel();
        std::thread::spawn(move || {
            let lowered = pin_at_idle_priority(core);
            let spins = lowered.is_ok();
            if sender.send(lowered).is_ok() && spins {
                loop {
                    std::hint::spin_loop();
                }
            }
        });
        receiver.recv()?.context("--keep-awake needs taskset, renice and chrt (util-linux)")?;
    }
    Ok(())
}

/// Pins this thread to a CPU, at the lowest priority.
fn pin_at_idle_priority(core: u32) -> Result<()> {
    let path = std::fs::read_link("/proc/thread-self")?;
    let thread = path.file_name().context("/proc/thread-self has no thread id")?;
    shell::output(Command::new("taskset").args(["--cpu-list", "--pid", &core.to_string()]).arg(thread))?;
    // Account the time as `nice` in /proc/stat, so that chronik-bench does not report a busy machine.
    shell::output(Command::new("renice").args(["-n", "19", "-p"]).arg(thread))?;
    shell::output(Command::new("chrt").args(["--idle", "--pid", "0"]).arg(thread)).map(drop)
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
