//! `chronik consume --group`: commits, signals, pipes, and rebalances with librdkafka's consumers.

use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::process::{Child, ChildStdout, Stdio};
use std::time::Duration;

use chronik_node_launcher::Signal;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::{ClientConfig, Message};
use rustix::process::{Pid, kill_process};
use serde_json::Value;

use crate::common::{Node, chronik, stderr};
use crate::fleet::wait_until;
use crate::record_formats::{assert_says, exits, quiet};

/// A command that follows topic t in group g.
struct RunningMember {
    child: Child,
    output: BufReader<ChildStdout>,
}

impl RunningMember {
    fn start(node: &Node) -> Self {
        let mut child = consume(node).arg("--follow").stdout(Stdio::piped()).spawn().unwrap();
        Self { output: BufReader::new(child.stdout.take().unwrap()), child }
    }

    fn lines(&mut self, count: usize) -> String {
        self.output.by_ref().lines().take(count).map(|line| line.unwrap() + "\n").collect()
    }

    /// Sends Ctrl-C, and reads the remaining output only after the exit.
    fn interrupt(mut self) -> String {
        kill_process(Pid::from_child(&self.child), Signal::INT).unwrap();
        wait_until("the member exits", || self.child.try_wait().unwrap().is_some());
        assert!(self.child.wait().unwrap().success());
        self.lines(usize::MAX)
    }
}

impl Drop for RunningMember {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn consume(node: &Node) -> std::process::Command {
    let mut command = chronik();
    command.args(["consume", "t", "--group", "g", "--bootstrap-server", &node.bootstrap]);
    command
}

fn describe(node: &Node) -> Value {
    let output = node.admin(&["group", "describe", "g", "--json"]).stdout;
    serde_json::from_slice::<Value>(&output).unwrap_or_default()[0].clone()
}

/// Fills topic t with far more than a pipe holds, and returns its lines.
fn fill(node: &Node) -> String {
    let lines: String = (0..4000).map(|number| format!("{number:0500}\n")).collect();
    quiet(node, "produce t", &lines);
    lines
}

fn wait_for_commit(node: &Node) {
    wait_until("a commit", || describe(node)["offsets"][0]["committed"].as_i64() > Some(0));
}

#[test]
fn each_run_continues_after_the_last_printed_record() {
    let node = Node::start(&["--ephemeral"]);
    quiet(&node, "produce t", "0\n1\n2\n3\n");
    quiet(&node, "produce u", "x\n");
    assert_eq!(quiet(&node, "consume t -g g --max 1", ""), "0\n");
    assert_eq!(quiet(&node, "consume t -g g --until 3", ""), "1\n2\n");
    assert_says(&node, 1, "consume t -g g --format %v{int}", "", "offset 3 of t-0");
    assert_eq!(quiet(&node, "consume t u -g g", ""), "3\nx\n");
    assert_eq!(describe(&node)["state"], "Empty");

    assert_eq!(quiet(&node, "consume t -g late --from latest", ""), "");
    quiet(&node, "produce t", "4\n");
    let (records, warning) = exits(&node, 0, "consume t -g late --from latest", "");
    assert!(records == "4\n" && warning.contains("ignoring --from"), "{records}{warning}");

    exits(&node, 0, "topic empty t", "");
    quiet(&node, "produce t", "5\n");
    let (records, warning) = exits(&node, 0, "consume t -g g", "");
    assert!(records == "5\n" && warning.contains("offset 4 of t-0 was deleted"), "{records}{warning}");
}

#[test]
fn ctrl_c_with_a_full_pipe_commits_exactly_the_written_records() {
    let node = Node::start(&["--ephemeral"]);
    let lines = fill(&node);
    let member = RunningMember::start(&node);
    wait_for_commit(&node);
    let first = member.interrupt();
    assert_eq!(describe(&node)["state"], "Empty");
    assert!(first.len() < lines.len());
    assert!(first + &quiet(&node, "consume t -g g", "") == lines);
}

#[test]
fn records_that_cannot_be_written_are_not_committed() {
    let node = Node::start(&["--ephemeral"]);
    let lines = fill(&node);
    let full =
        consume(&node).stdout(File::options().write(true).open("/dev/full").unwrap()).output().unwrap();
    assert!(!full.status.success() && stderr(&full).contains("failed to write"), "{}", stderr(&full));

    let mut child = consume(&node).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let first = BufReader::new(child.stdout.take().unwrap()).lines().next().unwrap().unwrap();
    assert_eq!(Some(&*first), lines.lines().next());
    let closed = child.wait_with_output().unwrap();
    assert!(
        closed.status.success() && stderr(&closed).contains("the pipe was closed"),
        "{}",
        stderr(&closed)
    );
    let rest = quiet(&node, "consume t -g g", "");
    assert!(lines.ends_with(&rest) && (1..lines.len()).contains(&rest.len()));
}

#[test]
fn a_blocked_member_rebalances_and_repeats_nothing() {
    let node = Node::start(&["--ephemeral"]);
    let lines = fill(&node);
    quiet(&node, "produce u", "x\n");
    let mut member = RunningMember::start(&node);
    wait_for_commit(&node);
    assert_eq!(quiet(&node, "consume u -g g", ""), "x\n");
    assert_eq!(describe(&node)["members"].as_array().unwrap().len(), 1, "the blocked member was removed");
    assert!(member.lines(lines.lines().count()) == lines);
    assert_eq!(member.interrupt(), "");
    assert_eq!(quiet(&node, "consume t -g g", ""), "");
}

#[test]
fn a_retried_commit_does_not_apply_to_a_recreated_topic() {
    let node = Node::start(&["--ephemeral"]);
    fill(&node);
    let mut member = RunningMember::start(&node);
    wait_for_commit(&node);
    exits(&node, 0, "topic delete t", "");
    // The member prints more of its last fetch, and gets the time to fail a commit.
    member.lines(100);
    std::thread::sleep(Duration::from_secs(1));
    let lines = fill(&node);
    member.lines(usize::MAX);
    assert_eq!(member.child.wait().unwrap().code(), Some(1));
    assert!(quiet(&node, "consume t -g g", "") == lines);
}

#[test]
fn an_added_partition_is_read_from_its_start() {
    let node = Node::start(&["--ephemeral"]);
    quiet(&node, "produce t", "old\n");
    let mut member = RunningMember::start(&node);
    assert_eq!(member.lines(1), "old\n");
    exits(&node, 0, "topic alter t --partitions 2", "");
    quiet(&node, "produce t -p 1", "new\n");
    wait_until("a commit in the new partition", || describe(&node)["offsets"][1]["committed"] == 1);
    assert_eq!(member.interrupt(), "new\n");
}

/// The command reads two partitions, and then gives one to a consumer with this setting. Then it joins again, with that
/// consumer as the leader.
fn share_with(setting: &str, value: &str) {
    let node = Node::start(&["--ephemeral"]);
    exits(&node, 0, "topic create t -p 2", "");
    let produce = |text: &str| {
        [0, 1].map(|index| quiet(&node, &format!("produce t -p {index}"), format!("{text}{index}")))
    };
    produce("old");
    let mut member = RunningMember::start(&node);
    assert_eq!(member.lines(2), "old0\nold1\n");
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", &node.bootstrap)
        .set("group.id", "g")
        .set("auto.offset.reset", "earliest");
    config.set("auto.commit.interval.ms", "100");
    if setting != "group.protocol" {
        config.set("heartbeat.interval.ms", "200");
    }
    let other: BaseConsumer = config.set(setting, value).create().unwrap();
    other.subscribe(&["t"]).unwrap();
    let poll = || other.poll(Duration::from_millis(50)).map(|record| record.unwrap().detach());
    let wait_for_partitions = |count| {
        wait_until("the other consumer has its partitions", || {
            assert!(poll().is_none(), "a record was read again");
            other.assignment().unwrap().count() == count
        });
    };
    let assert_shared = |mut member: RunningMember, offset: i64| {
        wait_for_partitions(1);
        produce("new");
        let mut received = None;
        wait_until("the other consumer has a record", || {
            received = poll();
            received.is_some()
        });
        let received = received.unwrap();
        assert_eq!(received.offset(), offset);
        wait_until("both have committed", || {
            assert!(poll().is_none(), "a record went to both members");
            describe(&node)["offsets"].as_array().unwrap().iter().all(|one| one["committed"] == offset + 1)
        });
        assert_eq!(member.lines(1), format!("new{}\n", 1 - received.partition()));
        assert_eq!(member.interrupt(), "");
    };
    assert_shared(member, 1);
    wait_for_partitions(2);
    assert_shared(RunningMember::start(&node), 2);
}

#[test]
fn partitions_are_shared_with_other_clients() {
    std::thread::scope(|scope| {
        for assignor in ["range", "cooperative-sticky"] {
            scope.spawn(move || share_with("partition.assignment.strategy", assignor));
        }
        share_with("group.protocol", "consumer");
    });
}
