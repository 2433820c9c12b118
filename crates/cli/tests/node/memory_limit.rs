//! A node under a memory limit. The control group's files are replaced in a private mount namespace.

use std::process::Command;

use chronik_node_launcher::{can_mount_or_skip, in_mount_namespace};

use crate::common::{Node, stdout};
use crate::fleet::Fleet;

/// Returns a command that runs the binary under a limit of 256 MiB, which is reported but not enforced.
fn limited() -> Command {
    let script = "mount -t tmpfs none /sys/fs/cgroup && cd /sys/fs/cgroup && mkdir memory && \
                  echo 268435456 | tee memory.max > memory/memory.limit_in_bytes && cd / && exec \"$@\"";
    let mut command = in_mount_namespace(script);
    command.args(["sh", env!("CARGO_BIN_EXE_chronik")]);
    command
}

#[test]
fn the_defaults_follow_the_limit_and_explicit_settings_win() {
    if !can_mount_or_skip() {
        return;
    }
    let output = limited().args(["config", "--changed", "--journal-memory-bytes", "32MiB"]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let shown = stdout(&output);
    let row = |name| shown.lines().find(|line| line.starts_with(name)).unwrap_or_else(|| panic!("{shown}"));
    assert!(row("queued.max.request.bytes").ends_with("memory limit of 256 MiB"), "{shown}");
    assert!(row("journal.memory.bytes").ends_with("flag"), "{shown}");

    let start = ["start", "--ephemeral", "--listen", "127.0.0.1:0"];
    let mut node = Node::start_command(limited().args(start));
    let line = node.expect_log("found a cgroup memory limit");
    assert!(line.contains("limit_mib=256") && line.contains("max.connections=4096"), "{line}");
    assert!(node.http("GET", "/metrics").contains(" 16777216\n"));
    assert!(!node.log_lines().iter().any(|line| line.contains("can exceed the memory limit")));

    let mut node = Node::start_command(limited().args(start).args(["--queued-max-request-bytes", "1GiB"]));
    node.expect_log("can exceed the memory limit");
}

#[test]
fn a_leader_frees_the_memory_of_deleted_partitions() {
    let fleet = Fleet::running(1, 2);
    let cycle = |_| {
        fleet.ok("topic create churn -p 500 -r 2");
        // The followers have subscribed once this is acknowledged.
        fleet.produce("churn", "x\n");
        fleet.ok("topic delete churn");
        fleet.nodes.values().map(|node| node.resident_kib() as i64).sum()
    };
    let resident: Vec<i64> = (0..14).map(cycle).collect();
    // The allocator grows in occasional steps, and a leak with every cycle.
    let mut growth: Vec<i64> = resident.windows(2).map(|pair| pair[1] - pair[0]).collect();
    growth.sort_unstable();
    assert!(growth[growth.len() / 4] < 450, "KiB per cycle: {growth:?}");
}
