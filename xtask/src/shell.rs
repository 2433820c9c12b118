//! Helpers for subprocesses, progress output and workspace paths.

use crate::progress::Activity;
use anyhow::{Context, Result, bail, ensure};
use std::ffi::OsStr;
use std::fmt::Display;
use std::fs;
use std::io::{BufRead, BufReader, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::ScopedJoinHandle;

/// Returns the repository root.
pub fn root() -> Result<PathBuf> {
    Ok(Path::new(env!("CARGO_MANIFEST_DIR")).parent().context("xtask is not inside a workspace")?.to_owned())
}

/// Returns Cargo's target directory: `CARGO_TARGET_DIR`, or `target` in the repository.
pub fn target_dir() -> Result<PathBuf> {
    let root = root()?;
    Ok(match std::env::var_os("CARGO_TARGET_DIR") {
        Some(dir) => root.join(dir),
        None => root.join("target"),
    })
}

/// Returns a command for the cargo that started xtask, run from the repository root.
pub fn cargo() -> Result<Command> {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(root()?);
    remove_package_variables(&mut command);
    // librdkafka's build requires a C++ compiler only for its C++ library, which the rdkafka crate does not link.
    if std::env::var_os("CXX").is_none() && !["c++", "g++", "clang++"].into_iter().any(is_installed) {
        command.env("CXX", "true").env("GNUMAKEFLAGS", "LIBSUBDIRS=src");
    }
    Ok(command)
}

/// Removes the variables that cargo sets for xtask. ring's build script also reads them, so a cargo that inherits them
/// rebuilds ring and half of the workspace.
pub fn remove_package_variables(command: &mut Command) {
    for (name, _) in std::env::vars_os() {
        if ["CARGO_PKG_", "CARGO_MANIFEST_"]
            .iter()
            .any(|of_xtask| name.to_string_lossy().starts_with(of_xtask))
        {
            command.env_remove(name);
        }
    }
}

/// Returns the host's target triple.
pub fn host() -> Result<String> {
    output(cargo()?.args(["-vV"]))?
        .lines()
        .find_map(|line| line.strip_prefix("host: ").map(str::to_owned))
        .context("the output of cargo -vV has no host")
}

/// Whether a progress line is on the screen and must be cleared before the next line is printed.
static DRAWN: AtomicBool = AtomicBool::new(false);

/// Prints a line to standard output. Ignores a closed pipe, as after `| head`.
pub fn line(text: impl Display) {
    undraw();
    let _ = writeln!(std::io::stdout().lock(), "{text}");
}

/// Prints a line to standard error. Ignores a closed pipe.
pub fn note(text: impl Display) {
    undraw();
    let _ = writeln!(std::io::stderr().lock(), "{text}");
}

/// Overwrites the progress line on a terminal.
pub fn draw(text: impl Display) {
    let mut stderr = std::io::stderr().lock();
    DRAWN.store(true, Ordering::Relaxed);
    let _ = write!(stderr, "\r\x1b[K{text}").and_then(|()| stderr.flush());
}

fn undraw() {
    if DRAWN.swap(false, Ordering::Relaxed) {
        let mut stderr = std::io::stderr().lock();
        let _ = write!(stderr, "\r\x1b[K").and_then(|()| stderr.flush());
    }
}

/// Announces the next step.
pub fn step(what: &str) {
    note(format_args!("==> {what}"));
}

/// Returns whether the progress line can be overwritten in place.
pub fn on_a_terminal() -> bool {
    std::io::stderr().is_terminal()
}

/// Runs a command to completion. A non-zero exit code is an error that names the command.
pub fn run(command: &mut Command) -> Result<()> {
    let status = command.status().with_context(|| format!("starting {}", describe(command)))?;
    if !status.success() {
        bail!("{} exited with {status}", describe(command));
    }
    Ok(())
}

/// Runs a command to completion and returns its standard output. Standard error is inherited.
pub fn output(command: &mut Command) -> Result<String> {
    let output = command
        .stderr(Stdio::inherit())
        .output()
        .with_context(|| format!("starting {}", describe(command)))?;
    if !output.status.success() {
        bail!("{} exited with {}", describe(command), output.status);
    }
    String::from_utf8(output.stdout)
        .with_context(|| format!("the output of {} is not valid UTF-8", describe(command)))
}

/// Runs a command to completion, and streams each line of its standard output and error to `on_line`.
pub fn lines(command: &mut Command, mut on_line: impl FnMut(&str)) -> Result<ExitStatus> {
    let (reader, writer) = std::io::pipe()?;
    command.stdout(writer.try_clone()?).stderr(writer).stdin(Stdio::null());
    let mut child = command.spawn().with_context(|| format!("starting {}", describe(command)))?;
    // `Command` keeps the write ends of the pipe open until they are replaced, which would prevent EOF.
    command.stdout(Stdio::null()).stderr(Stdio::null());
    let mut reader = BufReader::new(reader);
    let mut line = Vec::new();
    while reader.read_until(b'\n', &mut line)? > 0 {
        on_line(String::from_utf8_lossy(&line).trim_end());
        line.clear();
    }
    Ok(child.wait()?)
}

/// The profile for benchmarks and long tests: release optimisation, built incrementally.
pub const MEASURE: &str = "measure";

/// Builds `chronik` with an optimised profile, and returns its directory.
pub fn build_broker(profile: &str) -> Result<PathBuf> {
    // The default members, as with `cargo run`. Another selection would give dependencies other features.
    build(profile, "--bin", "chronik")
}

/// Builds the binary of a package in `tools/` with an optimised profile, and returns its directory.
pub fn build_tool(profile: &str, package: &str) -> Result<PathBuf> {
    build(profile, "--package", package)
}

fn build(profile: &str, option: &str, name: &str) -> Result<PathBuf> {
    let what = format!("building {name} with the profile {profile}");
    step(&what);
    let _activity = Activity::start(&what);
    let status =
        lines(cargo()?.args(["build", "--quiet", "--profile", profile, option, name]), |line| note(line))?;
    ensure!(status.success(), "{what} failed; the errors are above");
    Ok(target_dir()?.join(profile))
}

/// Checks that the value of `option` is an executable `program`, and returns its absolute path.
pub fn given_program(option: &str, program: &str, path: &Path) -> Result<PathBuf> {
    ensure!(path.is_file(), "{option} {}: not a file; pass the path of {program}", path.display());
    // A bare file name would be looked up in `PATH`.
    let path = std::path::absolute(path)?;
    let version = output(Command::new(&path).arg("--version")).with_context(|| {
        format!("{option} {}: it does not run; pass an executable {program}", path.display())
    })?;
    let name = version.split_whitespace().next().unwrap_or_default();
    ensure!(name == program, "{option} {}: this is {name:?}; pass the path of {program}", path.display());
    Ok(path)
}

/// Wraps a command to run at a lower CPU priority, from 1 to 19. The command fails to start if `nice` is missing.
pub fn niced(command: &Command, niceness: u8) -> Command {
    let mut niced = Command::new("nice");
    niced.args(["-n", &niceness.to_string()]).arg(command.get_program()).args(command.get_args());
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => niced.env(name, value),
            None => niced.env_remove(name),
        };
    }
    if let Some(directory) = command.get_current_dir() {
        niced.current_dir(directory);
    }
    niced
}

/// Waits for a thread, and passes its panic on.
pub fn joined<T>(thread: ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Returns whether a program is on `PATH`.
pub fn is_installed(program: &str) -> bool {
    let Some(path) = std::env::var_os("PATH") else { return false };
    std::env::split_paths(&path).any(|dir| dir.join(program).is_file())
}

/// Writes a file, and creates its directory first.
pub fn write(path: &Path, text: &str) -> Result<()> {
    let created = path.parent().map_or(Ok(()), std::fs::create_dir_all);
    created.and_then(|()| std::fs::write(path, text)).with_context(|| format!("writing {}", path.display()))
}

/// Removes a directory tree, if it exists.
pub fn remove_directory(path: &Path) -> Result<()> {
    match path.exists() {
        true => fs::remove_dir_all(path).with_context(|| format!("removing {}", path.display())),
        false => Ok(()),
    }
}

/// Creates the directory `destination` so that an interrupted run leaves no partial result there.
///
/// `fill` works in an empty staging directory, and returns the subdirectory that becomes `destination`.
pub fn create_atomically(destination: &Path, fill: impl FnOnce(&Path) -> Result<PathBuf>) -> Result<()> {
    let mut staging = destination.as_os_str().to_owned();
    staging.push(".partial");
    let staging = PathBuf::from(staging);
    remove_directory(&staging)?;
    fs::create_dir_all(&staging).with_context(|| format!("creating {}", staging.display()))?;
    fs::rename(fill(&staging)?, destination)
        .with_context(|| format!("creating {}", destination.display()))?;
    remove_directory(&staging)
}

fn describe(command: &Command) -> String {
    let words: Vec<_> = std::iter::once(command.get_program())
        .chain(command.get_args())
        .map(OsStr::to_string_lossy)
        .collect();
    format!("`{}`", words.join(" "))
}
