//! Files that are missing, corrupt or unreadable, and that clients or followers meet before the scrubber does.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use chronik_client::{Client, ClientOptions, To};
use chronik_node_launcher::{can_mount_or_skip, in_mount_namespace};
use chronik_protocol::messages::add_offsets_to_txn::AddOffsetsToTxnRequest;
use chronik_protocol::messages::end_txn::EndTxnRequest;
use chronik_protocol::messages::init_producer_id::InitProducerIdRequest;
use serde_json::Value;

use crate::common::{Node, run, stdout};
use crate::fleet::{Fleet, wait_until};

const FLAGS: [&str; 2] =
    ["--leader-imbalance-check-interval-seconds=1", "--log-scrubber-io-max-bytes-per-second=0"];

/// Two fit into a segment.
fn value(n: usize) -> String {
    format!("{n}{}\n", "x".repeat(400_000))
}

/// A stopped cluster with three segments of `orders` on these nodes.
fn stopped(replicas: &str, config: &str) -> Fleet {
    let mut fleet = Fleet::running(3, 3);
    fleet.ok(&format!(
        "topic create orders -p 1 -r 2 -c segment.bytes=1048576 -c min.insync.replicas=2{config}"
    ));
    fleet.ok(&format!("topic reassign orders --replicas 0={replicas} --watch"));
    for n in 0..6 {
        let key = n.max(1).to_string();
        assert!(
            fleet.nodes[&1].admin_with_input(&["produce", "orders", "-k", &key], value(n)).status.success()
        );
    }
    (1..=3).rev().for_each(|id| fleet.stop(id));
    fleet
}

fn start(fleet: &mut Fleet) {
    (1..=3).for_each(|id| fleet.start_with(id, &FLAGS));
}

fn segment(fleet: &Fleet, id: u16, base: i64) -> PathBuf {
    let dir = fs::read_dir(fleet.data_dir(id).join("partitions")).unwrap().next().unwrap().unwrap();
    dir.path().join(format!("{base:020}.log"))
}

fn flip(path: &Path, position: u64) {
    let (file, mut byte) = (fs::OpenOptions::new().read(true).write(true).open(path).unwrap(), [0]);
    file.read_exact_at(&mut byte, position).unwrap();
    file.write_all_at(&[byte[0] ^ 1], position).unwrap();
}

/// The first partition of a topic, as these servers describe it.
pub fn partition(servers: &str, topic: &str) -> Value {
    let described = run(&["topic", "describe", topic, "--json", "--bootstrap-server", servers]).stdout;
    serde_json::from_slice::<Value>(&described).unwrap_or_default()[0]["partitions"][0].clone()
}

fn wait_for_leader(fleet: &Fleet, id: u16) {
    wait_until("the node leads", || partition(&fleet.servers(), "orders")["leader"] == id);
}

/// A consumer may have to retry, but never skips or gets a wrong record.
fn consume_all(fleet: &Fleet) {
    let all: String = (0..6).map(value).collect();
    wait_until("all records are consumed", || {
        let consumed = stdout(&fleet.attempt("consume orders --timeout 3"));
        assert!(all.starts_with(&consumed), "records were skipped or altered");
        consumed == all
    });
}

fn wait_for_file(path: &Path, intact: &[u8]) {
    wait_until("the file is repaired", || fs::read(path).is_ok_and(|bytes| bytes == intact));
}

#[test]
fn a_deleted_segment_is_reported_and_repaired() {
    let mut fleet = stopped("1,2,3", "");
    let path = segment(&fleet, 1, 2);
    let intact = fs::read(&path).unwrap();
    [&path, &path.with_extension("index")].into_iter().for_each(|path| fs::remove_file(path).unwrap());
    let verified = run(&["log", "verify", "--data-dir", fleet.data_dir(1).to_str().unwrap()]);
    assert_eq!(verified.status.code(), Some(1), "{verified:?}");
    start(&mut fleet);
    wait_for_leader(&fleet, 1);
    consume_all(&fleet);
    wait_for_file(&path, &intact);
    fleet.wait_healthy();
}

#[test]
fn damage_that_consumers_find_on_two_replicas_is_repaired_in_place() {
    let mut fleet = stopped("1,2", "");
    flip(&segment(&fleet, 1, 0), 16);
    flip(&segment(&fleet, 2, 2), 1_000);
    start(&mut fleet);
    for (leader, replicas) in [(1, "1,2"), (2, "2,1")] {
        fleet.wait_healthy();
        fleet.ok(&format!("topic reassign orders --replicas 0={replicas} --watch"));
        wait_for_leader(&fleet, leader);
        consume_all(&fleet);
        fleet.nodes.get_mut(&leader).unwrap().expect_log("repaired corrupt records");
    }
}

#[test]
fn a_leader_repairs_a_cached_batch_that_a_new_follower_rejects() {
    let mut fleet = stopped("1,2", "");
    start(&mut fleet);
    wait_for_leader(&fleet, 1);
    consume_all(&fleet);
    flip(&segment(&fleet, 1, 2), 500_000);
    fleet.ok("topic reassign orders --replicas 0=1,2,3");
    wait_until("the follower is in sync", || partition(&fleet.servers(), "orders")["isr"][2].is_number());
    consume_all(&fleet);
}

#[test]
fn an_offline_log_is_replaced_only_after_it_has_repaired_the_other_replica() {
    let mut fleet = stopped("1,2", "");
    let (short, corrupt) = (segment(&fleet, 1, 4), segment(&fleet, 2, 0));
    let intact = [&short, &corrupt].map(|path| fs::read(path).unwrap());
    fs::write(&short, b"").unwrap();
    flip(&corrupt, 1_000);
    start(&mut fleet);
    wait_for_file(&corrupt, &intact[1]);
    wait_for_file(&short, &intact[0]);
    fleet.wait_healthy();
    wait_for_leader(&fleet, 1);
    consume_all(&fleet);
}

/// A cluster in which only node 1, which is stopped, has compacted the first segment. Returns that segment too.
fn compacted_differently() -> (Fleet, PathBuf) {
    let mut fleet = stopped("1,2", " -c cleanup.policy=compact");
    let path = segment(&fleet, 1, 0);
    fleet.start_with(1, &["--log-cleaner-backoff-ms=100"]);
    (2..=3).for_each(|id| fleet.start_with(id, &["--log-cleaner-enable=false", FLAGS[0]]));
    wait_until("the log is compacted", || fs::metadata(&path).is_ok_and(|file| file.len() < 500_000));
    fleet.stop(1);
    (fleet, path)
}

#[test]
fn a_log_that_was_compacted_differently_is_copied_again() {
    let (mut fleet, path) = compacted_differently();
    fs::remove_file(&path).unwrap();
    fleet.start_with(1, &["--log-cleaner-enable=false"]);
    wait_for_file(&path, &fs::read(segment(&fleet, 2, 0)).unwrap());
    fleet.wait_healthy();
}

#[test]
fn a_log_that_must_be_copied_again_is_never_offline_while_electable() {
    let (mut fleet, path) = compacted_differently();
    fleet.start_with(1, &["--log-cleaner-enable=false", FLAGS[0], FLAGS[1]]);
    wait_for_leader(&fleet, 1);
    fs::remove_file(&path).unwrap();
    consume_all(&fleet);
    wait_for_file(&path, &fs::read(segment(&fleet, 2, 0)).unwrap());
    wait_for_leader(&fleet, 1);
    // An offline log that is electable yields the partition, unless the other replica fails first.
    let log = fleet.nodes[&1].log_lines().join("\n");
    assert!(log.contains("so the log is copied again") && !log.contains("yielded partitions"), "{log}");
}

#[test]
fn a_leader_that_fails_reads_is_reported_and_yields() {
    let mut fleet = stopped("1,2,3", "");
    // It opens, but every read fails.
    let path = segment(&fleet, 1, 2);
    fs::remove_file(&path).unwrap();
    fs::create_dir(&path).unwrap();
    start(&mut fleet);
    wait_until("the status names the replica", || {
        consume_all(&fleet);
        fleet.status()["problems"].to_string().contains("node 1 cannot read orders-0")
    });
    fleet.fails("cluster status --check");
    fleet.produce("orders", "more\n");
}

#[test]
fn with_the_setting_a_fetch_finds_a_corrupt_batch_in_the_page_cache() {
    let mut fleet = Fleet::new(1);
    fleet.launch("standalone", 1, &["--fetch-verify-crcs=true"]);
    fleet.produce("orders", &value(0));
    fleet.ok("consume orders");
    flip(&segment(&fleet, 1, 0), 1_000);
    fleet.attempt("consume orders --timeout 2");
    wait_until("the node has noticed", || {
        fleet.status()["problems"].to_string().contains("are corrupt on node 1")
    });
}

#[test]
fn a_transaction_ends_on_a_full_disk() {
    if !can_mount_or_skip() {
        return;
    }
    let dir = tempfile::TempDir::new().unwrap();
    let mut command =
        in_mount_namespace(r#"mount -t tmpfs -o size=32m none "$0" && exec "$@" --data-dir "$0""#);
    let node = Node::start_command(command.arg(dir.path()).args([
        env!("CARGO_BIN_EXE_chronik"),
        "standalone",
        "--listen=127.0.0.1:0",
    ]));
    let (runtime, options) = (
        tokio::runtime::Runtime::new().unwrap(),
        ClientOptions { bootstrap: node.bootstrap.clone(), ..ClientOptions::default() },
    );
    let client = runtime.block_on(Client::connect(options)).unwrap();
    macro_rules! send {
        ($request:expr) => {{
            let mut response = None;
            wait_until(stringify!($request), || {
                response = runtime.block_on(client.send(To::Transaction("t"), &$request)).ok();
                response.as_ref().is_some_and(|response| response.error_code == 0)
            });
            response.unwrap()
        }};
    }
    node.admin(&["group", "describe", "g"]);
    let init = InitProducerIdRequest {
        transactional_id: Some("t".into()),
        transaction_timeout_ms: 600_000,
        producer_id: -1,
        producer_epoch: -1,
        ..Default::default()
    };
    let producer = send!(init);
    let (producer_id, producer_epoch) = (producer.producer_id, producer.producer_epoch);
    let add = AddOffsetsToTxnRequest {
        transactional_id: "t".into(),
        producer_id,
        producer_epoch,
        group_id: "g".into(),
    };
    send!(add);
    fs::write(format!("/proc/{}/root{}/filler", node.pid(), dir.path().display()), vec![1; 32 << 20])
        .unwrap_err();
    wait_until("the disk is full", || node.http("GET", "/health/ready").contains("the disk is full"));
    let end = EndTxnRequest { transactional_id: "t".into(), producer_id, producer_epoch, committed: true };
    send!(end);
    // This succeeds only once the markers are written.
    send!(init);
}

#[test]
fn lost_replicas_that_wait_for_an_upgrade_are_reported() {
    let mut fleet = Fleet::new(1);
    let [first, second] = [1, 2].map(|id| fleet.data_dir(id).display().to_string());
    let flags = [&format!("--log-dirs={first},{second}"), "--features-upgrade=manual"];
    fleet.launch("standalone", 1, &flags);
    fleet.ok("topic create orders -p 4");
    fleet.stop(1);
    fs::remove_dir_all(&second).unwrap();
    assert!(run(&["cluster", "forget-dir", &second, "--data-dir", &first]).status.success());
    fleet.launch("standalone", 1, &flags);
    assert!(fleet.fails("cluster status --check").contains("node 1 has lost"));
    fleet.ok("cluster upgrade finalize");
    wait_until("the replicas are recreated", || !fleet.status().to_string().contains("node 1 has lost"));
}
