//! Running other programs, and where things lie.

use anyhow::{Context, Result, bail};
use std::ffi::OsStr;
use std::fmt::Display;
use std::fs;
use std::io::{BufRead, BufReader, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

/// The repository's top folder.
pub fn root() -> Result<PathBuf> {
    Ok(Path::new(env!("CARGO_MANIFEST_DIR")).parent().context("xtask lies in the workspace")?.to_owned())
}

/// Cargo's target folder: `CARGO_TARGET_DIR` or `target` of the repository.
pub fn target_dir() -> Result<PathBuf> {
    let root = root()?;
    Ok(match std::env::var_os("CARGO_TARGET_DIR") {
        Some(dir) => root.join(dir),
        None => root.join("target"),
    })
}

/// The cargo that runs this xtask, in the repository's top folder.
pub fn cargo() -> Result<Command> {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(root()?);
    // Cargo describes xtask to it in variables that ring's build script reads as well. Handed on, they would have
    // ring and half of the workspace built again.
    for (name, _) in std::env::vars_os() {
        if ["CARGO_PKG_", "CARGO_MANIFEST_"]
            .iter()
            .any(|of_xtask| name.to_string_lossy().starts_with(of_xtask))
        {
            command.env_remove(name);
        }
    }
    Ok(command)
}

/// The platform that this runs on, as rustc names it.
pub fn host() -> Result<String> {
    output(cargo()?.args(["-vV"]))?
        .lines()
        .find_map(|line| line.strip_prefix("host: ").map(str::to_owned))
        .context("cargo -vV names no host")
}

/// Something is drawn over the line of progress, which the next line has to replace.
static DRAWN: AtomicBool = AtomicBool::new(false);

/// Prints a line on standard output. A reader who has seen enough, as `head` has, is no error.
pub fn line(text: impl Display) {
    undraw();
    let _ = writeln!(std::io::stdout().lock(), "{text}");
}

/// Prints a line on standard error, under the same rule.
pub fn note(text: impl Display) {
    undraw();
    let _ = writeln!(std::io::stderr().lock(), "{text}");
}

/// Draws over the line of progress on a terminal.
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

/// A line of progress that says what comes now.
pub fn step(what: &str) {
    note(format_args!("==> {what}"));
}

/// True when progress may be drawn over itself.
pub fn on_a_terminal() -> bool {
    std::io::stderr().is_terminal()
}

/// Runs to the end; an exit code other than 0 is an error that names the command.
pub fn run(command: &mut Command) -> Result<()> {
    let status = command.status().with_context(|| format!("starting {}", describe(command)))?;
    if !status.success() {
        bail!("{} ended with {status}", describe(command));
    }
    Ok(())
}

/// Runs to the end and returns standard output; standard error goes where ours goes.
pub fn output(command: &mut Command) -> Result<String> {
    let output = command
        .stderr(Stdio::inherit())
        .output()
        .with_context(|| format!("starting {}", describe(command)))?;
    if !output.status.success() {
        bail!("{} ended with {}", describe(command), output.status);
    }
    String::from_utf8(output.stdout)
        .with_context(|| format!("the output of {} is not text", describe(command)))
}

/// Runs to the end and hands over every line of both outputs as it comes.
pub fn lines(command: &mut Command, mut on_line: impl FnMut(&str)) -> Result<ExitStatus> {
    let (reader, writer) = std::io::pipe()?;
    command.stdout(writer.try_clone()?).stderr(writer).stdin(Stdio::null());
    let mut child = command.spawn().with_context(|| format!("starting {}", describe(command)))?;
    // The command keeps its ends of the pipe open until they are replaced; the reader would never see the
    // end.
    command.stdout(Stdio::null()).stderr(Stdio::null());
    let mut reader = BufReader::new(reader);
    let mut line = Vec::new();
    while reader.read_until(b'\n', &mut line)? > 0 {
        on_line(String::from_utf8_lossy(&line).trim_end());
        line.clear();
    }
    Ok(child.wait()?)
}

/// Builds binaries of the workspace with the release profile and returns their folder.
pub fn build_release(packages: &[&str]) -> Result<PathBuf> {
    build_release_with(packages, &[])
}

/// The same with more of cargo's options.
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

/// The command, but it leaves the processors to everything else. Where `nice` is missing, it doesn't start.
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

/// A build in the background. Who needs it calls [`build_release_with`] for the same, and waits there for what
/// is left.
pub struct BackgroundBuild(Option<Child>);

impl BackgroundBuild {
    /// Begins one with the release profile.
    pub fn release(packages: &[&str], options: &[&str]) -> Result<Self> {
        let mut command = niced(&release_build(packages, options)?);
        // What is wrong with the code is told when somebody needs the build.
        Ok(Self(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().ok()))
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

/// Builds every binary and test of the workspace without optimisation and returns the folder of the binaries.
///
/// Always all of them: Cargo picks the features of dependencies for what is built together, and so a binary
/// that is built alone would have most of them compiled once more.
pub fn build_for_tests() -> Result<PathBuf> {
    step("building the workspace and its tests");
    run(cargo()?.args(["test", "--quiet", "--workspace", "--all-targets", "--no-run"]))?;
    Ok(target_dir()?.join("debug"))
}

/// True when a program of that name can be started.
pub fn is_installed(program: &str) -> bool {
    let Some(path) = std::env::var_os("PATH") else { return false };
    std::env::split_paths(&path).any(|dir| dir.join(program).is_file())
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
