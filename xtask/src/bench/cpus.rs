//! CPU affinity, through `/proc` and `taskset`.

use crate::shell;
use anyhow::{Context, Result};
use std::ffi::OsString;
use std::process::Command;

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
