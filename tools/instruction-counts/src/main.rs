//! Runs one hot path of the broker many times, so that valgrind can count its instructions. Unlike a time,
//! this count doesn't depend on how busy the machine is. `cargo xtask guard` runs this and compares the
//! counts with `limits.txt`.
//!
//! Only code inside [`counted`] is counted. valgrind finds the function by this name.

mod ack;
mod fetch;
mod follow;
mod frames;
mod log;
mod produce;
mod request;
mod world;

use anyhow::{Result, bail};
use std::process::ExitCode;

/// Iterations per measurement.
const TIMES: usize = 1_000;

/// The part of a path that is counted, after its preparation. [`counted`] runs it.
type Path = Box<dyn FnMut(usize) -> Result<()>>;
type SetUp = fn() -> Result<Path>;

/// The paths by name.
const PATHS: &[(&str, SetUp)] = &[
    ("produce", produce::set_up),
    ("request", request::set_up),
    ("request-with-acls", request::set_up_with_acls),
    ("fetch", fetch::set_up),
    ("follower-append", follow::set_up),
    ("acknowledgement", ack::set_up),
];

/// Runs the measured code. valgrind's `--toggle-collect` refers to this function.
#[inline(never)]
fn counted(path: &mut Path) -> Result<()> {
    (0..TIMES).try_for_each(path)
}

fn run(arguments: &[String]) -> Result<()> {
    let [wanted] = arguments else {
        bail!("usage: chronik-instruction-counts PATH, or list; the paths are {}", names().join(", "))
    };
    if wanted == "list" {
        names().iter().for_each(|name| println!("{name} {TIMES}"));
        return Ok(());
    }
    let Some((_, set_up)) = PATHS.iter().find(|(name, _)| name == wanted) else {
        bail!("unknown path {wanted}; the paths are {}", names().join(", "))
    };
    let mut path = set_up()?;
    counted(&mut path)
}

fn names() -> Vec<&'static str> {
    PATHS.iter().map(|(name, _)| *name).collect()
}

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match run(&arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("chronik-instruction-counts: {error:#}");
            ExitCode::FAILURE
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_path_runs_as_often_as_it_is_counted() {
        for (name, set_up) in PATHS {
            let mut path = set_up().unwrap_or_else(|error| panic!("{name}: {error:#}"));
            counted(&mut path).unwrap_or_else(|error| panic!("{name}: {error:#}"));
        }
    }
}
