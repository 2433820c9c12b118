//! Locates and runs the `chronik` binary.

use anyhow::{Context, Result, bail, ensure};
use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// Returns a command that runs the binary without inheriting settings from the environment.
pub fn chronik(binary: impl AsRef<OsStr>) -> Command {
    without_settings(Command::new(binary))
}

/// Removes the inherited `CHRONIK_` environment variables, which `chronik` would read as settings.
pub fn without_settings(mut command: Command) -> Command {
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("CHRONIK_")) {
        command.env_remove(name);
    }
    command
}

/// Returns the binary for a test: the path in `BROKER`, or else the binary in the test's target directory, which is
/// built if missing.
///
/// # Errors
/// Fails if the build fails.
pub fn beside_this_test() -> Result<PathBuf> {
    if let Some(binary) = std::env::var_os("BROKER") {
        return Ok(binary.into());
    }
    let test = std::env::current_exe().context("locating the test binary")?;
    let build = test.ancestors().find(|directory| directory.ends_with("build"));
    let binary = build.context("the test binary is not in Cargo's build/")?.with_file_name("chronik");
    if !binary.exists() {
        let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
        let built = Command::new(cargo).args(["build", "-q", "-p", "chronik-cli"]).status();
        ensure!(built.context("starting cargo")?.success(), "failed to build chronik");
    }
    Ok(binary)
}

/// Runs a command to completion without input, and returns its output.
///
/// # Errors
/// Fails if the command cannot be started or exits with a nonzero code. The error includes its output.
pub fn output(command: &mut Command) -> Result<String> {
    let output = command.stdin(Stdio::null()).output();
    let output = output.with_context(|| format!("starting {}", command.get_program().display()))?;
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    if !output.status.success() {
        let words: Vec<_> = command.get_args().map(OsStr::to_string_lossy).collect();
        let error = String::from_utf8_lossy(&output.stderr);
        bail!(
            "`chronik {}` exited with {}: {} {}",
            words.join(" "),
            output.status,
            error.trim(),
            said.trim()
        );
    }
    Ok(said)
}
