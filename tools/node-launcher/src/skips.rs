//! Reports tests that this machine cannot run. Rust's test harness has no result for them.

use crate::without_settings;
use std::io::Write;
use std::process::Command;

/// Begins the line `SKIPPED test - reason`, which `cargo xtask test` counts as a skipped test.
pub const SKIP_MARKER: &str = "SKIPPED ";

/// Reports the current test as skipped. The reason names what is missing and how to add it.
///
/// Call it once, from the test's own thread, and then return.
pub fn skip(reason: &str) {
    let line = format!("{SKIP_MARKER}{} - {reason}\n", std::thread::current().name().unwrap_or("a test"));
    // The harness captures `eprintln!`, and discards it if the test passes.
    let _ = std::io::stderr().write_all(line.as_bytes());
}

/// Returns a command that runs a shell script as root of a private mount namespace. Further arguments become `$0`,
/// `$1` and so on.
pub fn in_mount_namespace(script: &str) -> Command {
    let mut command = without_settings(Command::new("unshare"));
    command.args(["--map-root-user", "--mount", "sh", "-c", script]);
    command
}

/// Returns whether [`in_mount_namespace`] can mount a file system. If not, it reports the current test as skipped.
pub fn can_mount_or_skip() -> bool {
    let trial = in_mount_namespace("mount -t tmpfs none \"$0\"").arg(std::env::temp_dir()).output();
    let can_mount = trial.is_ok_and(|output| output.status.success());
    if !can_mount {
        skip(
            "`unshare --map-root-user --mount` fails; run as root on Linux, or on Ubuntu run `sudo sysctl \
             kernel.apparmor_restrict_unprivileged_userns=0`",
        );
    }
    can_mount
}
