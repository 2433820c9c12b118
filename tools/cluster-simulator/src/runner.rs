//! Runs many seeds on all cores. Each gets a process, so that it depends on no global state, and can abort or hang.

use std::io::IsTerminal;
use std::ops::Range;
use std::process::Command;
use std::time::{Duration, Instant};

use clap::ValueEnum;
use parking_lot::Mutex;

use crate::host::trace::VIOLATION;
use crate::plan::Episode;

/// One in this many seeds is run twice, and must produce the same trace.
const REPEAT_EVERY: u64 = 25;

#[derive(Clone, Copy)]
pub enum Focus {
    Cluster,
    /// A cluster with one kind of episode.
    Only(Episode),
    Wakeups,
}

/// What is run apart from the seed.
#[derive(Clone, Copy)]
pub struct Variant {
    pub focus: Focus,
    pub mutant: Option<&'static str>,
}

impl Variant {
    /// Every third seed has tiny capacities.
    pub fn command(self, seed: u64) -> Command {
        let mut command = Command::new(std::env::current_exe().unwrap_or_default());
        command.args(["--in-process", "--seed", &seed.to_string()]);
        command.args(match self.focus {
            Focus::Cluster => None,
            Focus::Only(episode) => {
                episode.to_possible_value().map(|name| format!("--episode={}", name.get_name()))
            }
            // Its mutant implies the flag.
            Focus::Wakeups => self.mutant.is_none().then(|| "--wakeups".to_owned()),
        });
        command.args(self.mutant.map(|name| format!("--mutant={name}")));
        command
            .env_remove("TINY_CAPACITIES")
            .envs(seed.is_multiple_of(3).then_some(("TINY_CAPACITIES", "1")));
        command
    }

    /// Returns the summary or the violation.
    fn run(self, seed: u64) -> Result<String, String> {
        let output = self.command(seed).output().map_err(|error| error.to_string())?;
        let text = String::from_utf8_lossy(&output.stdout).trim().to_owned();
        match text.strip_prefix(VIOLATION) {
            Some(violation) => Err(violation.to_owned()),
            None if output.status.success() => Ok(text),
            None => Err(format!("{}: {}", output.status, String::from_utf8_lossy(&output.stderr).trim())),
        }
    }
}

fn on_all_cores<T>(items: impl Iterator<Item = T> + Send, work: impl Fn(T) + Sync) {
    let items = Mutex::new(items);
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| std::iter::from_fn(|| items.lock().next()).for_each(&work));
        }
    });
}

/// Runs seeds until the time is up. Returns whether all passed.
pub fn run_seeds(variant: Variant, seeds: Range<u64>, limit: Duration) -> bool {
    let (started, counts) = (Instant::now(), Mutex::new((0, 0)));
    on_all_cores(seeds.clone().take_while(|_| started.elapsed() < limit), |seed| {
        let mut result = variant.run(seed);
        if seed.is_multiple_of(REPEAT_EVERY) && result.is_ok() && variant.run(seed) != result {
            result = Err("two runs of the seed differ".to_owned());
        }
        let (done, failed) = &mut *counts.lock();
        *done += 1;
        if let Err(violation) = result {
            *failed += 1;
            println!("seed {seed} FAILED: {violation}");
        }
        if std::io::stderr().is_terminal() {
            eprint!("{done} seeds, {failed} failed\r");
        }
    });
    let ((done, failed), seconds) = (counts.into_inner(), started.elapsed().as_secs_f64());
    println!(
        "{done} seeds from {} on in {seconds:.1} s: {failed} failed; {:.2} per second",
        seeds.start,
        f64::from(done) / seconds
    );
    failed == 0
}

/// Returns whether each mutant fails a seed that passes without it.
pub fn run_mutants(mutants: &[(&'static str, Focus)], seeds: Range<u64>) -> bool {
    let are_caught = Mutex::new(true);
    on_all_cores(mutants.iter(), |&(name, focus)| {
        let [mutated, original] = [Some(name), None].map(|mutant| Variant { focus, mutant });
        let catch = |seed| Some((seed, mutated.run(seed).err().filter(|_| original.run(seed).is_ok())?));
        match seeds.clone().find_map(catch) {
            Some((seed, violation)) => println!("ok   {name}: caught by seed {seed}: {violation}"),
            None => {
                println!("MISSED {name}: no failure in {} seeds", seeds.end - seeds.start);
                *are_caught.lock() = false;
            }
        }
    });
    are_caught.into_inner()
}
