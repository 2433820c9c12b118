//! `chronik log restore`, `accept-loss` and `rebuild`.

use std::fs;
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use chronik_node_launcher::Signal;
use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use tempfile::TempDir;

use crate::common::{Node, chronik, data_dir, stderr, stdout};
use crate::fleet::wait_until;
use crate::log_dirs::ok;
use crate::offline_log::{log, snapshot};

/// A stopped node whose topic `orders` has the segments 0, 2 and 4, each with two batches of one record.
struct StoppedNode {
    data: String,
    partition: PathBuf,
    dir: TempDir,
}

fn produce(node: &Node, value: usize) {
    assert!(node.admin_with_input(&["produce", "orders"], format!("{value:0400}\n")).status.success());
}

/// The directory of `orders-0`, which is named after the topic id.
fn orders_directory(node: &Node, data: &str) -> PathBuf {
    let topics: serde_json::Value = serde_json::from_str(&ok(node, "topic describe orders --json")).unwrap();
    let id = BASE64_URL_SAFE_NO_PAD.decode(topics[0]["id"].as_str().unwrap()).unwrap();
    format!("{data}/partitions/{:032x}-0", u128::from_be_bytes(id.try_into().unwrap())).into()
}

const LIMIT: Duration = Duration::from_secs(60);

fn transactional_producer(node: &Node) -> BaseProducer {
    let mut config = ClientConfig::new();
    let producer: BaseProducer =
        config.set("bootstrap.servers", &node.bootstrap).set("transactional.id", "x").create().unwrap();
    producer.init_transactions(LIMIT).unwrap();
    producer
}

/// Opens a transaction with one record.
fn begin(producer: &BaseProducer, value: usize) {
    producer.begin_transaction().unwrap();
    producer.send(BaseRecord::<str, str>::to("orders").payload(&format!("{value:02}"))).unwrap();
    producer.flush(LIMIT).unwrap();
}

/// Runs one transaction for each value, and aborts those of odd values.
fn transact(node: &Node, values: &[usize]) {
    let producer = transactional_producer(node);
    for value in values {
        begin(&producer, *value);
        if value % 2 == 0 { producer.commit_transaction(LIMIT) } else { producer.abort_transaction(LIMIT) }
            .unwrap();
    }
    wait_until("the marker is written", || !ok(node, "transaction list --open").contains("Prepare"));
}

/// The bytes of a batch with one value of [`transact`], and of its marker.
const RECORD: u64 = 70;
const MARKER: u64 = 78;

impl StoppedNode {
    fn new() -> Self {
        Self::with(1024, |node| (0..6).for_each(|value| produce(node, value)))
    }

    /// The transactions 0 to 4 each have the offsets of their record, and then of their marker.
    fn with_transactions(segment_bytes: u64) -> Self {
        Self::with(segment_bytes, |node| transact(node, &[0, 1, 2, 3, 4]))
    }

    fn with(segment_bytes: u64, fill: impl FnOnce(&Node)) -> Self {
        let dir = TempDir::new().unwrap();
        let data = data_dir(&dir);
        let mut node = Node::start(&["--data-dir", &data]);
        ok(&node, &format!("topic create orders -p 1 --config segment.bytes={segment_bytes}"));
        let partition = orders_directory(&node, &data);
        fill(&node);
        node.signal(Signal::TERM);
        node.wait();
        Self { data, partition, dir }
    }

    fn segment(&self, base: i64) -> PathBuf {
        self.partition.join(format!("{base:020}.log"))
    }

    fn back_up(&self, base: i64) -> String {
        let backup = self.dir.path().join(format!("{base:020}.log"));
        fs::copy(self.segment(base), &backup).unwrap();
        backup.display().to_string()
    }

    fn shorten(&self, base: i64, bytes: u64) {
        fs::File::options().write(true).open(self.segment(base)).unwrap().set_len(bytes).unwrap();
    }

    fn corrupt(&self, base: i64, position: u64) {
        fs::File::options()
            .write(true)
            .open(self.segment(base))
            .unwrap()
            .write_all_at(b"X", position)
            .unwrap();
    }

    fn lose_checkpoint(&self) {
        fs::remove_file(format!("{}/checkpoint", self.data)).unwrap();
    }

    /// Returns the command's output. It must change the files only if it succeeds, and is no dry run.
    fn run(&self, words: &str, code: i32) -> String {
        let before = snapshot(&self.data);
        let output = log(&Vec::from_iter(words.split(' ')), &self.data);
        let printed = stdout(&output) + &stderr(&output);
        assert_eq!(output.status.code(), Some(code), "{words}: {printed}");
        assert_eq!(
            snapshot(&self.data) != before,
            code == 0 && !words.contains("--dry-run"),
            "{words}: {printed}"
        );
        printed
    }

    fn assert_serves(&self, expected: &[usize]) {
        assert!(log(&["verify"], &self.data).status.success());
        let mut node = Node::start(&["--data-dir", &self.data]);
        ok(&node, "cluster status --wait");
        assert_eq!(
            Vec::from_iter(ok(&node, "consume orders").lines().map(|line| line.parse::<usize>().unwrap())),
            expected
        );
        node.signal(Signal::TERM);
        node.wait();
    }
}

#[test]
fn lost_segments_are_accepted_only_after_their_offsets_are_shown() {
    let node = StoppedNode::new();
    assert!(node.run("accept-loss --yes", 1).contains("no sealed segment is missing"));
    fs::remove_file(node.segment(0)).unwrap();
    node.shorten(2, 600);
    let printed = node.run("accept-loss", 1);
    for expected in ["LOST: orders-0: offsets 0 to 1;", "LOST: orders-0: offsets 3 to 3;", "--yes"] {
        assert!(printed.contains(expected), "{printed}");
    }
    node.run("accept-loss --dry-run --json", 0);
    assert!(!node.run("accept-loss --topic orders --yes", 0).contains("still damaged"));
    node.assert_serves(&[2, 4, 5]);
}

#[test]
fn a_backup_is_checked_before_it_restores_a_segment() {
    let node = StoppedNode::new();
    let [sealed, last] = [2, 4].map(|base| node.back_up(base));
    fs::remove_file(node.segment(2)).unwrap();
    node.shorten(4, 10);
    assert!(node.run(&format!("restore {last}"), 1).contains("--topic and --partition"));
    let restore = |backup: &str, code| node.run(&format!("restore {backup} --topic orders"), code);
    let other = last.replace("4.log", "0.log");
    fs::copy(&last, &other).unwrap();
    assert!(restore(&other, 1).contains("its offsets 4 to 5 do not fit"));
    fs::write(&other, &fs::read(node.segment(0)).unwrap()[..600]).unwrap();
    assert!(restore(&other, 1).contains("is corrupt at byte"));
    // Another cluster's segment has the same offsets.
    let foreign = StoppedNode::new();
    assert!(restore(&foreign.back_up(0), 1).contains("LOST: orders-0: intact records within offsets 0 to 1"));

    assert!(restore(&last, 0).contains("still damaged"));
    assert!(!restore(&sealed, 0).contains("still damaged"));
    node.assert_serves(&[0, 1, 2, 3, 4, 5]);
}

#[test]
fn a_rebuild_shows_the_records_that_it_loses_and_brings_back() {
    let stopped = StoppedNode::new();
    assert!(stopped.run("rebuild", 1).contains("no log is offline"));
    let mut node = Node::start(&["--data-dir", &stopped.data]);
    ok(&node, "topic trim orders --to-offset 1");
    node.signal(Signal::TERM);
    node.wait();
    stopped.shorten(4, 600);
    let printed = stopped.run("rebuild", 1);
    for expected in
        ["orders-0 comes back online", "LOST: orders-0: offsets 5 to 5,", "the removal of offsets 0 to 0"]
    {
        assert!(printed.contains(expected), "{printed}");
    }
    stopped.run("rebuild --yes", 0);
    stopped.assert_serves(&[0, 1, 2, 3, 4]);
}

#[test]
fn the_command_in_the_status_accepts_a_lost_journal_on_a_running_node() {
    let stopped = StoppedNode::new();
    assert!(stopped.run("accept-loss --journal", 1).contains("no record of a lost journal"));
    let mut node = Node::start(&["--data-dir", &stopped.data]);
    produce(&node, 6);
    node.signal(Signal::KILL);
    node.wait();
    fs::read_dir(format!("{}/journal", stopped.data))
        .unwrap()
        .for_each(|file| fs::remove_file(file.unwrap().path()).unwrap());
    let node = Node::start(&["--data-dir", &stopped.data]);
    let status = stdout(&node.admin(&["cluster", "status"]));
    assert!(
        status.contains(&format!("`chronik log accept-loss --journal --data-dir {}`", stopped.data)),
        "{status}"
    );
    assert!(stdout(&log(&["accept-loss", "--journal"], &stopped.data)).contains("LOST: "));
    assert!(log(&["accept-loss", "--journal", "--yes"], &stopped.data).status.success());
    wait_until("the status is healthy", || node.admin(&["cluster", "status", "--check"]).status.success());
}

#[test]
fn the_produce_command_is_idempotent_unless_it_waits_for_fewer_replicas() {
    let stopped = StoppedNode::new();
    let mut node = Node::start(&["--data-dir", &stopped.data]);
    for acks in ["all", "1"] {
        let lines = format!("{:0600}\n", 0).repeat(2);
        assert!(node.admin_with_input(&["produce", "orders", "--acks", acks], lines).status.success());
    }
    node.signal(Signal::TERM);
    node.wait();
    let dumped = stdout(&log(&["dump", "--from", "6"], &stopped.data));
    let sequences = Vec::from_iter(
        dumped.lines().map(|line| line.split_once(" sequence ").map(|(_, sequence)| sequence)),
    );
    assert_eq!(sequences, [Some("0"), Some("1"), None, None]);
}

#[test]
fn a_backup_is_compared_with_the_intact_batches_after_the_damage() {
    let (node, foreign) = (StoppedNode::new(), StoppedNode::new());
    let own = node.back_up(2);
    for position in [8, 200] {
        fs::copy(&own, node.segment(2)).unwrap();
        fs::File::options()
            .write(true)
            .open(node.segment(2))
            .unwrap()
            .write_all_at(b"XXXX", position)
            .unwrap();
        let printed = node.run(&format!("restore {} --topic orders", foreign.back_up(2)), 1);
        assert!(printed.contains("LOST: orders-0: intact records within offsets 3 to 3"), "{printed}");
    }
    assert!(
        node.run(&format!("restore {} --topic orders", node.dir.path().display()), 1)
            .contains("not a regular file")
    );
    let renamed = node.dir.path().join("monday");
    fs::rename(&own, &renamed).unwrap();
    std::os::unix::fs::symlink(renamed, &own).unwrap();
    node.run(&format!("restore {own} --topic orders"), 0);
    node.assert_serves(&[0, 1, 2, 3, 4, 5]);
}

#[test]
fn a_repair_creates_no_file_that_the_node_cannot_write() {
    let node = StoppedNode::new();
    fs::remove_file(node.segment(0)).unwrap();
    // Only root can give a directory away, and only root can write to another user's.
    if std::os::unix::fs::chown(format!("{}/journal", node.data), Some(4242), None).is_ok() {
        assert!(node.run("accept-loss --yes", 1).contains("sudo -u '#4242'"));
    } else {
        node.run("accept-loss --yes", 0);
    }
}

#[test]
fn a_rebuild_after_a_corrupt_journal_says_that_later_records_are_lost() {
    let stopped = StoppedNode::new();
    let mut node = Node::start(&["--data-dir", &stopped.data]);
    begin(&transactional_producer(&node), 0);
    (6..9).for_each(|value| produce(&node, value));
    node.signal(Signal::KILL);
    node.wait();
    let value = format!("{:0400}", 6);
    for file in fs::read_dir(format!("{}/journal", stopped.data)).unwrap().map(|file| file.unwrap().path()) {
        if let Some(at) = fs::read(&file).unwrap().windows(400).position(|bytes| bytes == value.as_bytes()) {
            fs::File::options().write(true).open(file).unwrap().write_all_at(b"XXXX", at as u64).unwrap();
        }
    }
    assert!(stopped.run("rebuild --yes", 1).contains("start and stop the node"));
    let mut node = Node::start(&["--data-dir", &stopped.data]);
    assert!(stdout(&node.admin(&["cluster", "status"])).contains("chronik log rebuild"));
    node.signal(Signal::TERM);
    node.wait();
    let printed = stopped.run("rebuild", 1);
    assert!(printed.contains("LOST: orders-0: any acknowledged records from offset 7 on"), "{printed}");
    assert!(printed.contains("orders-0: a transaction is open from offset 6 on"), "{printed}");
}

#[test]
fn the_produce_command_outlasts_a_crash_of_the_node() {
    let stopped = StoppedNode::new();
    let mut node = Node::start(&["--data-dir", &stopped.data]);
    let mut command = chronik();
    let command = command.args(["produce", "orders", "-b", &node.bootstrap]).stdin(Stdio::piped());
    let mut producer = command.stdout(Stdio::null()).spawn().unwrap();
    let mut input = producer.stdin.take().unwrap();
    writeln!(input, "6").unwrap();
    wait_until("the first line is stored", || ok(&node, "consume orders").lines().count() == 7);
    node.signal(Signal::KILL);
    node.wait();
    writeln!(input, "7").unwrap();
    drop(input);
    let again = ["standalone", "--listen", &node.bootstrap, "--data-dir", &stopped.data];
    let node = Node::start_command(chronik().args(again));
    assert!(producer.wait().unwrap().success());
    assert!(ok(&node, "consume orders").ends_with("5\n6\n7\n"));
}

#[test]
fn a_corrupt_batch_is_given_up_alone() {
    for is_offline in [false, true] {
        let stopped = StoppedNode::new();
        stopped.corrupt(2, 200);
        if is_offline {
            stopped.lose_checkpoint();
            let mut node = Node::start(&["--data-dir", &stopped.data]);
            node.signal(Signal::TERM);
            node.wait();
            assert!(stopped.run("rebuild --yes", 1).contains("chronik log accept-loss"));
        }
        assert!(stopped.run("accept-loss", 1).contains("LOST: orders-0: offsets 2 to 2;"));
        stopped.run("accept-loss --yes", 0);
        if is_offline {
            stopped.run("rebuild --yes", 0);
        }
        stopped.assert_serves(&[0, 1, 3, 4, 5]);
    }
}

#[test]
fn transactions_keep_their_outcomes_if_their_markers_are_given_up() {
    // Each batch has its own segment.
    let cases: [(&[i64], &[usize]); 4] =
        [(&[1], &[0, 2, 4]), (&[3], &[0, 2, 4]), (&[1, 2, 3], &[0, 2, 4]), (&[3, 4, 5], &[0, 4])];
    for (lost, expected) in cases {
        let node = StoppedNode::with_transactions(100);
        lost.iter().for_each(|base| fs::remove_file(node.segment(*base)).unwrap());
        assert!(!node.run("accept-loss --yes", 0).contains("still damaged"));
        node.assert_serves(expected);
        node.lose_checkpoint();
        node.assert_serves(expected);
    }
}

#[test]
fn a_transaction_whose_outcome_is_lost_is_named() {
    let node = StoppedNode::with_transactions(100);
    node.corrupt(3, 70);
    node.lose_checkpoint();
    assert!(node.run("accept-loss", 1).contains("the outcome of each transaction within offsets 2 to 2,"));
}

#[test]
fn a_rebuild_names_the_transaction_whose_marker_a_segment_lacks() {
    let node = StoppedNode::with_transactions(RECORD + MARKER);
    node.shorten(2, RECORD);
    fs::remove_file(node.partition.join("segments.cleaned")).unwrap();
    node.shorten(8, 5);
    let printed = node.run("rebuild", 1);
    assert!(printed.contains("the outcome of each transaction within offsets 2 to 2,"), "{printed}");
}

#[test]
fn a_batch_with_a_corrupt_leader_epoch_is_given_up() {
    let node = StoppedNode::new();
    node.corrupt(2, 15);
    assert!(node.run("accept-loss --yes", 0).contains("LOST: orders-0: offsets 2 to 2;"));
    node.assert_serves(&[0, 1, 3, 4, 5]);
}

#[test]
fn a_rebuild_names_the_offsets_that_a_segment_lacks_without_a_manifest() {
    let node = StoppedNode::new();
    node.shorten(2, fs::metadata(node.segment(2)).unwrap().len() / 2);
    fs::remove_file(node.partition.join("segments.cleaned")).unwrap();
    node.shorten(4, 600);
    assert!(node.run("rebuild", 1).contains("LOST: orders-0: offsets 3 to 3, unless"));
}

#[test]
fn a_rebuild_ends_the_transactions_whose_markers_it_loses() {
    let torn_marker = |kept| kept * (RECORD + MARKER) + RECORD + 5;
    let cases = [
        (1 << 20, 0, torn_marker(1), [0, 6].as_slice()),
        (1 << 20, 0, torn_marker(2), &[0, 2, 6]),
        (100, 9, 5, &[0, 2, 4, 6]),
    ];
    for (segment_bytes, segment, size, expected) in cases {
        let stopped = StoppedNode::with_transactions(segment_bytes);
        stopped.shorten(segment, size);
        stopped.run("rebuild --yes", 0);
        let mut node = Node::start(&["--data-dir", &stopped.data]);
        transact(&node, &[6, 7]);
        node.signal(Signal::TERM);
        node.wait();
        stopped.assert_serves(expected);
    }
}

#[test]
fn a_hanging_transaction_fails_the_status_until_it_is_aborted() {
    let stopped = StoppedNode::with_transactions(1 << 20);
    stopped.corrupt(0, 4 * (RECORD + MARKER) + RECORD + 70);
    stopped.lose_checkpoint();
    let verified = log(&["verify"], &stopped.data);
    let printed = stdout(&verified) + &stderr(&verified);
    assert!(!verified.status.success() && printed.contains("the corrupt batch at offset 9"), "{printed}");
    let node = Node::start(&["--data-dir", &stopped.data, "--transaction-max-timeout-ms", "100"]);
    produce(&node, 6);
    let remedy = "transaction abort --topic orders --partition 0 --start-offset 8";
    let is_reported = || stdout(&node.admin(&["cluster", "status"])).contains(remedy);
    wait_until("the status has the remedy", is_reported);
    wait_until("it names the entry", || {
        stdout(&node.admin(&["cluster", "status"])).contains("records of orders")
    });
    let status = stdout(&node.admin(&["cluster", "status"]));
    assert!(status.contains("--skip-corrupt") && status.contains("chronik topic producers"), "{status}");
    assert!(
        stderr(&node.admin(&Vec::from_iter(remedy.replace('8', "6").split(' '))))
            .contains("no open transaction")
    );
    wait_until("the coordinator has loaded", || {
        node.admin(&Vec::from_iter(remedy.split(' '))).status.success()
    });
    assert!(!is_reported());
    assert_eq!(ok(&node, "consume orders"), format!("00\n02\n{:0400}\n", 6));
}

#[test]
fn a_transaction_of_a_hidden_id_is_aborted_only_by_force() {
    let node = Node::start(&[
        "--ephemeral",
        "--authorizer-class-name",
        "acl",
        "--allow-everyone-if-no-acl-found=true",
    ]);
    ok(&node, "topic create orders -p 1");
    let producer = transactional_producer(&node);
    begin(&producer, 0);
    ok(&node, "acl deny User:ANONYMOUS describe --transactional-id x");
    let abort = "transaction abort --topic orders --partition 0 --start-offset 0";
    let refused = node.admin(&Vec::from_iter(abort.split(' ')));
    assert!(!refused.status.success() && stderr(&refused).contains("add --force"), "{refused:?}");
    assert!(ok(&node, &format!("{abort} --force")).contains("aborted the transaction"));
}
