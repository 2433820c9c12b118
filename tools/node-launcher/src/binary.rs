//! The binary: where it is, and how it is run to its end.

use anyhow::{Context, Result, bail, ensure};
use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// A command that runs the binary with nothing but the settings that are given to it.
pub fn chronik(binary: impl AsRef<OsStr>) -> Command {
    without_settings(Command::new(binary))
}

/// Takes this process's variables that begin with `CHRONIK_` away: to `chronik` they are settings.
pub fn without_settings(mut command: Command) -> Command {
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("CHRONIK_")) {
        command.env_remove(name);
    }
    command
}

/// The binary for a test: the one that the variable `BROKER` names, else the one beside the test in the
/// target folder, built if it is not there.
///
/// # Errors
/// It can't be built.
pub fn beside_this_test() -> Result<PathBuf> {
    if let Some(binary) = std::env::var_os("BROKER") {
        return Ok(binary.into());
    }
    let test = std::env::current_exe().context("finding this test")?;
    let binary = test.ancestors().nth(2).context("a test lies in deps/")?.join("chronik");
    if !binary.exists() {
        let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
        let built = Command::new(cargo).args(["build", "-q", "-p", "chronik-cli"]).status();
        ensure!(built.context("starting cargo")?.success(), "chronik can't be built");
    }
    Ok(binary)
}

/// Runs a command to its end, without input, and returns what it printed.
///
/// # Errors
/// It can't be started, or its exit code is not 0; the error holds what it said.
pub fn output(command: &mut Command) -> Result<String> {
    let output = command.stdin(Stdio::null()).output();
    let output = output.with_context(|| format!("starting {}", command.get_program().display()))?;
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    if !output.status.success() {
        let words: Vec<_> = command.get_args().map(OsStr::to_string_lossy).collect();
        let error = String::from_utf8_lossy(&output.stderr);
        bail!("`chronik {}` ended with {}: {} {}", words.join(" "), output.status, error.trim(), said.trim());
    }
    Ok(said)
}
