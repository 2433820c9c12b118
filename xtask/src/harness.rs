//! Builds `chronik-chaos-harness`, which runs the demo, the crash test and the chaos test.

use crate::shell;
use crate::test_build::TestBuild;
use anyhow::Result;
use std::path::{Path, PathBuf};
use std::process::Command;

const PROGRAM: &str = "chronik-chaos-harness";

/// The harness, and the broker that it starts.
pub struct Harness {
    program: PathBuf,
    broker: PathBuf,
}

impl Harness {
    /// Uses the two binaries of one build.
    pub fn in_directory(directory: &Path) -> Self {
        Self { program: directory.join(PROGRAM), broker: directory.join("chronik") }
    }

    /// Builds both binaries with an optimised profile.
    pub fn build(profile: &str) -> Result<Self> {
        shell::build_broker(profile)?;
        Ok(Self::in_directory(&shell::build_tool(profile, PROGRAM)?))
    }

    /// Uses the broker of `--binary` with the harness of the test build, or else builds both.
    pub fn for_broker(binary: Option<&Path>) -> Result<Self> {
        let Some(binary) = binary else { return Self::build(shell::MEASURE) };
        let broker = shell::given_program("--binary", "chronik", binary)?;
        Ok(Self { program: TestBuild::run()?.directory.join(PROGRAM), broker })
    }

    /// Returns the command for one of the harness's subcommands.
    pub fn command(&self, subcommand: &str) -> Command {
        let mut command = Command::new(&self.program);
        command.arg(subcommand).arg("--broker").arg(&self.broker);
        command
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_binary_is_rejected_before_the_build() {
        let error = Harness::for_broker(Some(Path::new("/"))).map(drop).unwrap_err();
        assert_eq!(error.to_string(), "--binary /: not a file; pass the path of chronik");
    }
}
