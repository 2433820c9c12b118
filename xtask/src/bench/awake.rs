//! Keeps the CPUs of a virtual machine from idling.
//!
//! An idle virtual CPU is descheduled, and a busy host takes milliseconds to run it again. That penalizes the
//! server that waits most often for a disk or socket. Each CPU therefore runs a spin loop under Linux's
//! `SCHED_IDLE` policy, which yields to any other work immediately.

use super::cpus;
use crate::shell;
use anyhow::{Context, Result};
use std::process::Command;
use std::sync::mpsc;

/// Starts the spin loops. They run until this process exits.
pub fn keep_awake() -> Result<()> {
    for core in cpus::allowed().context("--keep-awake")? {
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
    cpus::pin(core)?;
    let thread = cpus::thread_id()?;
    // Account the time as `nice` in /proc/stat, so that chronik-bench does not report a busy machine.
    shell::output(Command::new("renice").args(["-n", "19", "-p"]).arg(&thread))?;
    shell::output(Command::new("chrt").args(["--idle", "--pid", "0"]).arg(thread)).map(drop)
}
