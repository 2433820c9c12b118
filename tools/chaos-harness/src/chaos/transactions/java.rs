//! The Java transactional workload (`Processors.java`), in a process that is killed repeatedly.

use super::history::Topic;
use super::{BANK, JavaEnvironment, panicked};
use crate::chaos::java;
use anyhow::{Context, Result, bail, ensure};
use chronik_base::Random;
use std::fs::File;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

pub const PROCESSED: Topic = ("chaos-java-processed", 4);
pub const BALANCES: Topic = ("chaos-balances", 4);
const SOURCE: &str = include_str!("Processors.java");
/// Seconds until the process is killed. It needs several to join its groups.
const STAYS: std::ops::Range<u64> = 15..40;
const ENDS_WITHIN: Duration = Duration::from_secs(40);
const POLL: Duration = Duration::from_millis(50);

/// The process and the thread that kills it.
pub struct Java {
    state: Arc<State>,
    thread: Option<JoinHandle<Result<()>>>,
}

#[derive(Default)]
struct State {
    stop: AtomicBool,
    /// Set when the process is no longer killed.
    is_draining: AtomicBool,
    /// Set when the process no longer needs to finish its work.
    is_abandoned: AtomicBool,
    starts: AtomicUsize,
}

impl Java {
    /// Compiles the program and runs it until stopped. `replicas` is the replication factor of Kafka Streams' internal
    /// topics.
    pub fn start(place: &JavaEnvironment<'_>, replicas: i32, seed: u64) -> Result<Self> {
        let (source, classes) = (place.home.join("Processors.java"), place.home.join("classes"));
        std::fs::write(&source, SOURCE).with_context(|| format!("writing {}", source.display()))?;
        let mut compiler = Command::new("javac");
        compiler.args(["-cp", place.class_path, "-d"]).arg(&classes).arg(&source);
        let compiled = compiler.output().context("starting javac")?;
        ensure!(compiled.status.success(), "javac: {}", String::from_utf8_lossy(&compiled.stderr));

        let log = place.home.join("processors.log");
        let log = File::create(&log).with_context(|| format!("creating {}", log.display()))?;
        let mut command = java::command(place.home);
        command
            .arg("--class-path")
            .arg(format!("{}:{}", classes.display(), place.class_path))
            .arg("Processors")
            .args([&place.console.bootstrap, BANK.0, PROCESSED.0, &PROCESSED.1.to_string(), BALANCES.0])
            .arg(replicas.to_string())
            .arg(place.home.join("streams"))
            .args(place.console.secured.as_ref().map(|secured| secured.client_properties()))
            .stdin(Stdio::piped())
            .stdout(Stdio::null());
        let state = Arc::<State>::default();
        let thread = std::thread::spawn({
            let (state, mut random) = (state.clone(), Random::new(seed));
            move || {
                while !state.stop.load(Ordering::SeqCst) {
                    command.stderr(log.try_clone().context("the log of the Java processors")?);
                    let process = command.spawn().context("starting java")?;
                    state.starts.fetch_add(1, Ordering::Relaxed);
                    watch(process, Duration::from_secs(random.within(STAYS)), &state)?;
                }
                Ok(())
            }
        });
        Ok(Self { state, thread: Some(thread) })
    }

    /// Returns the number of starts.
    pub fn starts(&self) -> usize {
        self.state.starts.load(Ordering::Relaxed)
    }

    /// Stops killing the process, so that it can finish its work however long it needs to start.
    pub fn drain(&self) {
        self.state.is_draining.store(true, Ordering::SeqCst);
    }

    /// Stops the process and returns its failure, if any.
    pub fn finish(&mut self) -> Option<String> {
        self.state.stop.store(true, Ordering::SeqCst);
        let outcome = self.thread.take()?.join().unwrap_or_else(|_| panicked());
        outcome.err().map(|error| format!("{error:#}; see processors.log"))
    }
}

impl Drop for Java {
    fn drop(&mut self) {
        self.state.is_abandoned.store(true, Ordering::SeqCst);
        // A failure cannot be reported from `drop`.
        let _ = self.finish();
    }
}

/// Kills the process when its time is up, or stops it cleanly at the end of the run.
fn watch(mut process: Child, stays: Duration, state: &State) -> Result<()> {
    let started = Instant::now();
    while !state.stop.load(Ordering::SeqCst) {
        let ended = process.try_wait().context("waiting for java")?;
        ensure!(ended.is_none(), "the Java processors exited unexpectedly: {ended:?}");
        if started.elapsed() > stays && !state.is_draining.load(Ordering::SeqCst) {
            process.kill().context("killing java")?;
            return process.wait().map(drop).context("waiting for java");
        }
        std::thread::sleep(POLL);
    }
    // The process exits when its stdin closes.
    drop(process.stdin.take());
    let started = Instant::now();
    while process.try_wait().context("waiting for java")?.is_none() {
        if started.elapsed() > ENDS_WITHIN || state.is_abandoned.load(Ordering::SeqCst) {
            process.kill().and_then(|()| process.wait()).context("killing java")?;
            bail!("the Java processors did not exit within {} s", ENDS_WITHIN.as_secs());
        }
        std::thread::sleep(POLL);
    }
    Ok(())
}
