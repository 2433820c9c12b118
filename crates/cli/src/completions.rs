//! `chronik completions`: generates shell completions.

use std::process::ExitCode;

use chronik_admin::output;
use clap::{Args, Command};
use clap_complete::Shell;

/// Shown after the help.
pub const EXAMPLES: &str = "\
Examples:
  chronik completions bash > ~/.local/share/bash-completion/completions/chronik
  chronik completions zsh > ~/.zfunc/_chronik
  chronik completions fish > ~/.config/fish/completions/chronik.fish";

/// Arguments of `chronik completions`.
#[derive(Args)]
pub struct CompletionsArgs {
    /// The shell
    shell: Shell,
}

/// Prints the completions of `command`.
pub fn run(args: &CompletionsArgs, mut command: Command) -> ExitCode {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut command, "chronik", &mut script);
    output::print(&String::from_utf8_lossy(&script));
    ExitCode::SUCCESS
}
