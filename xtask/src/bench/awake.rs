//! Keeps the cores of a virtual machine from sleeping.
//!
//! A core that sleeps goes back to the host, and a busy host takes milliseconds to return it. Then whoever waits
//! most often for a disk or a socket is slowest. So each core runs a loop with Linux's policy `SCHED_IDLE`, which
//! gives way to everything else at once.

use crate::shell;
use anyhow::{Context, Result};
use std::process::Command;
use std::sync::mpsc;

/// Starts the loops. They end with this process.
pub fn keep_awake() -> Result<()> {
    let status = std::fs::read_to_string("/proc/self/status").context("--keep-awake needs Linux")?;
    let list = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"));
    for core in list.and_then(cores).context("/proc/self/status names no cores")? {
        let (tell, told) = mpsc::channel();
        std::thread::spawn(move || {
            let lowered = give_way(core);
            let spins = lowered.is_ok();
            if tell.send(lowered).is_ok() && spins {
                loop {
                    std::hint::spin_loop();
                }
            }
        });
        told.recv()?.context("--keep-awake needs taskset, renice and chrt (util-linux)")?;
    }
    Ok(())
}

/// Binds this thread to a core, with the lowest priority.
fn give_way(core: u32) -> Result<()> {
    let path = std::fs::read_link("/proc/thread-self")?;
    let thread = path.file_name().context("/proc/thread-self names no thread")?;
    shell::output(Command::new("taskset").args(["--cpu-list", "--pid", &core.to_string()]).arg(thread))?;
    // So that its time counts as `nice` in /proc/stat, and chronik-bench does not take the machine for busy.
    shell::output(Command::new("renice").args(["-n", "19", "-p"]).arg(thread))?;
    shell::output(Command::new("chrt").args(["--idle", "--pid", "0"]).arg(thread)).map(drop)
}

/// The cores of a list like `0-3,8`.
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
