//! Helpers for subprocesses, progress output and workspace paths.

use anyhow::{Context, Result, bail};
use std::ffi::OsStr;
use std::fmt::Display;
use std::fs;
use std::io::{BufRead, BufReader, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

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

/// Builds workspace binaries with the release profile, and returns their directory.
pub fn build_release(packages: &[&str]) -> Result<PathBuf> {
    build_release_with(packages, &[])
}

/// Builds `chronik` as the README's `cargo run --release` does, and returns its directory. Any other selection of
/// packages changes the features of dependencies, which would compile most of the broker again.
pub fn build_broker() -> Result<PathBuf> {
    step("building chronik (release)");
    run(&mut release_build(&[], &["--bin", "chronik"])?)?;
    Ok(target_dir()?.join("release"))
}

/// Like [`build_release`], with additional cargo options.
pub fn build_release_with(packages: &[&str], options: &[&str]) -> Result<PathBuf> {
    step(&format!("building {} (release)", packages.join(", ")));
    run(&mut release_build(packages, options)?)?;
    Ok(target_dir()?.join("release"))
}

/// Returns the command that builds `packages` with the release profile.
pub fn release_build(packages: &[&str], options: &[&str]) -> Result<Command> {
    let mut command = cargo()?;
    command.args(["build", "--quiet", "--release"]);
    for package in packages {
        command.args(["--package", package]);
    }
    command.args(options);
    Ok(command)
}

/// Wraps a command to run at the lowest CPU priority. The command fails to start if `nice` is missing.
pub fn niced(command: &Command) -> Command {
    let mut niced = Command::new("nice");
    niced.args(["-n", "19"]).arg(command.get_program()).args(command.get_args());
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

/// A background build. To wait for its result, run the same build in the foreground.
pub struct BackgroundBuild(Option<Child>);

impl BackgroundBuild {
    /// Starts a build with one job, at the lowest CPU priority.
    pub fn start(build: &Command) -> Self {
        let mut command = niced(build);
        // Compile errors are reported by the foreground build that needs the result.
        command.args(["--jobs", "1"]).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        Self(command.spawn().ok())
    }
}

impl Drop for BackgroundBuild {
    fn drop(&mut self) {
        if let Some(build) = &mut self.0 {
            let _ = build.kill();
            let _ = build.wait();
        }
    }
}

/// Builds the tests of the workspace and their binaries without optimisation, and returns the binaries' directory.
///
/// Cargo unifies dependency features across the packages that it builds together, so building one binary alone would
/// recompile most dependencies.
pub fn build_for_tests() -> Result<PathBuf> {
    step("building the workspace and its tests");
    // A first build takes many minutes, so a terminal shows cargo's progress.
    let quiet = (!on_a_terminal()).then_some("--quiet");
    run(cargo()?.args(["test", "--workspace", "--tests", "--no-run"]).args(quiet))?;
    Ok(target_dir()?.join("debug"))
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
