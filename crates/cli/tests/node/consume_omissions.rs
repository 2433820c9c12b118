//! `chronik consume` leaves out no record silently.

use std::fs;
use std::process::Child;
use std::time::Duration;

use chronik_node_launcher::Signal;
use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rustix::process::{Pid, kill_process};
use tempfile::NamedTempFile;

use crate::common::{Node, chronik};
use crate::fleet::wait_until;
use crate::record_formats::{exits, quiet};

/// A command that follows topic t, with stdout and stderr in one file.
struct FollowingConsumer {
    child: Child,
    output: NamedTempFile,
}

impl FollowingConsumer {
    fn start(node: &Node, flags: &[&str]) -> Self {
        let output = NamedTempFile::new().unwrap();
        let file = || output.as_file().try_clone().unwrap();
        let mut command = chronik();
        command.args(["consume", "t", "-f", "-b", &node.bootstrap]).args(flags);
        Self { child: command.stdout(file()).stderr(file()).spawn().unwrap(), output }
    }

    fn wait_for(&self, text: &str) {
        wait_until(text, || fs::read_to_string(self.output.path()).unwrap().starts_with(text));
    }
}

impl Drop for FollowingConsumer {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn assert_explains(node: &Node, command: &str, records: &str, reason: &str) {
    let (printed, messages) = exits(node, 0, command, "");
    assert!(printed == records && messages.contains(reason), "{command}: {printed}{messages}");
}

#[test]
fn a_recreated_topic_is_neither_read_nor_committed() {
    for flags in [&[][..], &["-g", "g"]] {
        let node = Node::start(&["--ephemeral"]);
        quiet(&node, "produce t", "old\n");
        let mut consumer = FollowingConsumer::start(&node, flags);
        consumer.wait_for("old\n");
        kill_process(Pid::from_child(&consumer.child), Signal::STOP).unwrap();
        exits(&node, 0, "topic delete t", "");
        quiet(&node, "produce t", "a\nb\n");
        kill_process(Pid::from_child(&consumer.child), Signal::CONT).unwrap();
        consumer.wait_for("old\nerror: topic t was deleted and recreated");
        assert_eq!(consumer.child.wait().unwrap().code(), Some(1));
        assert_eq!(quiet(&node, "consume t -g g", ""), "a\nb\n");
    }
}

#[test]
fn added_partitions_are_followed() {
    let node = Node::start(&["--ephemeral"]);
    quiet(&node, "produce t", "old\n");
    let consumer = FollowingConsumer::start(&node, &[]);
    consumer.wait_for("old\n");
    exits(&node, 0, "topic alter t --partitions 2", "");
    quiet(&node, "produce t -p 1", "new\n");
    consumer.wait_for("old\nnew\n");
}

#[test]
fn a_deleted_start_offset_is_reported() {
    let node = Node::start(&["--ephemeral"]);
    quiet(&node, "produce t", "0\n1\n2\n3\n");
    exits(&node, 0, "topic trim t --to-offset 3", "");
    assert_explains(&node, "consume t --from 1 --until 2", "", "offset 1 of t-0 was deleted");
    assert_explains(&node, "consume t --from 1 -g g", "3\n", "offset 1 of t-0 was deleted");
    assert_eq!(quiet(&node, "consume t --from -9", ""), "3\n");
}

#[test]
fn open_transactions_and_markers_are_reported() {
    let (node, limit) = (Node::start(&["--ephemeral"]), Duration::from_secs(60));
    quiet(&node, "produce t", "0\n");
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", &node.bootstrap)
        .set("transactional.id", "x")
        .create()
        .unwrap();
    producer.init_transactions(limit).unwrap();
    producer.begin_transaction().unwrap();
    producer.send(BaseRecord::<str, str>::to("t").payload("1")).unwrap();
    producer.flush(limit).unwrap();
    for command in ["consume t", "consume t --until 2", "consume t --until latest", "consume t -g g"] {
        assert_explains(&node, command, "0\n", "blocks the records of t-0 from offset 1");
    }
    let abort = exits(&node, 1, "transaction abort --topic t --partition 0 --start-offset 1", "");
    assert!(abort.1.contains("not hanging"), "{abort:?}");
    assert_eq!(quiet(&node, "consume t --until 1", ""), "0\n");
    assert_eq!(quiet(&node, "consume t --uncommitted", ""), "0\n1\n");
    producer.commit_transaction(limit).unwrap();
    wait_until("the marker is written", || exits(&node, 0, "consume t", "").0 == "0\n1\n");
    assert_eq!(quiet(&node, "consume t", ""), "0\n1\n");
    assert_explains(&node, "consume t --from -1", "", "in 1 offset: transaction markers");
}
