//! Nodes with several log directories.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use chronik_base::ErrorCode;
use chronik_client::{Client, ClientOptions, ConfigOwner, To};
use chronik_node_launcher::{Signal, can_mount_or_skip, in_mount_namespace};
use chronik_protocol::Str;
use chronik_protocol::messages::alter_replica_log_dirs::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};
use chronik_protocol::messages::describe_log_dirs::{DescribeLogDirsRequest, DescribeLogDirsResult};
use chronik_records::{BatchBuilder, BatchOptions};
use tempfile::TempDir;

use crate::common::{Node, run, stderr, stdout};
use crate::fleet::{Fleet, wait_until};

const THROTTLE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";

pub fn with_client<T>(node: &str, work: impl AsyncFnOnce(&Client) -> T) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        let options = ClientOptions { bootstrap: node.to_owned(), ..ClientOptions::default() };
        work(&Client::connect(options).await.unwrap()).await
    })
}

fn describe(node: &Node, id: i32) -> Vec<DescribeLogDirsResult> {
    let request = DescribeLogDirsRequest { topics: None };
    with_client(&node.bootstrap, async |client| client.send(To::Broker(id), &request).await.unwrap().results)
}

/// Returns the index of the directory of each current or future replica of a topic.
fn places(node: &Node, id: i32, topic: &str, is_future: bool) -> BTreeMap<i32, usize> {
    let mut places = BTreeMap::new();
    for (at, dir) in describe(node, id).iter().enumerate() {
        let partitions =
            dir.topics.iter().filter(|found| *found.name == *topic).flat_map(|found| &found.partitions);
        places.extend(
            partitions
                .filter(|found| found.is_future_key == is_future)
                .map(|found| (found.partition_index, at)),
        );
    }
    places
}

/// Requests a move of partition 0.
fn alter(node: &Node, id: i32, topic: &str, dir: &Path) -> i16 {
    let topics = vec![AlterReplicaLogDirTopic { name: Str::from(topic), partitions: vec![0] }];
    let dirs = vec![AlterReplicaLogDir { path: Str::from(dir.to_str().unwrap()), topics }];
    let request = AlterReplicaLogDirsRequest { dirs };
    let response =
        with_client(&node.bootstrap, async |client| client.send(To::Broker(id), &request).await.unwrap());
    response.results[0].partitions[0].error_code
}

fn move_and_wait(node: &Node, id: i32, topic: &str, dirs: &[PathBuf], to: usize) {
    assert_eq!(alter(node, id, topic, &dirs[to]), 0);
    wait_until("the replica has moved", || places(node, id, topic, false).get(&0) == Some(&to));
}

fn flag(dirs: &[PathBuf]) -> String {
    format!("--log-dirs={}", dirs.iter().map(|dir| dir.to_str().unwrap()).collect::<Vec<_>>().join(","))
}

pub fn ok(node: &Node, words: &str) -> String {
    let output = node.admin(&words.split(' ').collect::<Vec<_>>());
    assert!(output.status.success(), "{words}: {}", stderr(&output));
    stdout(&output)
}

pub fn stop(mut node: Node) {
    node.signal(Signal::TERM);
    assert_eq!(node.wait(), Some(0));
}

fn offline(words: &str, first: &Path) -> String {
    let output = run(&[words.split(' ').collect(), vec!["--data-dir", first.to_str().unwrap()]].concat());
    assert!(output.status.success(), "{words}: {}", stderr(&output));
    stdout(&output)
}

/// Appends each record's offset as its value, until the node dies or `end` is reached.
fn write_offsets(node: &str, acknowledged: &AtomicU64, end: &AtomicU64) {
    let now_ms = UNIX_EPOCH.elapsed().unwrap().as_millis() as i64;
    with_client(node, async |client| {
        loop {
            let offset = acknowledged.load(Ordering::SeqCst);
            let mut batch = BatchBuilder::new(BatchOptions::default());
            batch.append(now_ms, None, Some(offset.to_string().as_bytes()), &[]).unwrap();
            if offset >= end.load(Ordering::SeqCst) {
                return;
            }
            let produced = client.produce("orders", 0, batch.finish().unwrap(), -1, Duration::from_secs(30));
            let stopped = async {
                while end.load(Ordering::SeqCst) > 0 {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            };
            let ack = tokio::select! { ack = produced => ack.ok(), () = stopped => None };
            let Some(ack) = ack else { return };
            assert_eq!(ack.base_offset, Some(offset as i64));
            acknowledged.store(offset + 1, Ordering::SeqCst);
        }
    });
}

/// Runs `work` during writes.
fn while_writing(node: &str, acknowledged: &AtomicU64, work: impl FnOnce(&dyn Fn())) {
    struct Stop<'a>(&'a AtomicU64);
    impl Drop for Stop<'_> {
        fn drop(&mut self) {
            self.0.store(0, Ordering::SeqCst);
        }
    }
    let end = AtomicU64::new(u64::MAX);
    std::thread::scope(|scope| {
        scope.spawn(|| write_offsets(node, acknowledged, &end));
        let _stop = Stop(&end);
        let wait_for_writes = || {
            let before = acknowledged.load(Ordering::SeqCst);
            wait_until("more records are acknowledged", || acknowledged.load(Ordering::SeqCst) > before + 5);
        };
        wait_for_writes();
        work(&wait_for_writes);
    });
}

/// Checks that a stopped node has the first `count` records of [`write_offsets`], and returns how many it has.
fn stored(first: &Path, count: u64) -> u64 {
    let dump = offline("log dump --topic orders --partition 0 --records --json", first);
    let records = dump.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap());
    let values: Vec<u64> = records.map(|record| record["value"].as_str().unwrap().parse().unwrap()).collect();
    assert!(
        values.len() as u64 >= count && values.iter().copied().eq(0..values.len() as u64),
        "{count}: {values:?}"
    );
    values.len() as u64
}

#[test]
fn a_replica_moves_during_writes_and_kills() {
    let folder = TempDir::new().unwrap();
    let dirs = ["a", "b"].map(|name| folder.path().join(name));
    let mut node = Node::start(&[&flag(&dirs)]);
    ok(&node, "topic create orders -p 4");
    assert_eq!(places(&node, 1, "orders", false), [(0, 0), (1, 1), (2, 0), (3, 1)].into());
    assert_eq!(alter(&node, 1, "orders", folder.path()), ErrorCode::LogDirNotFound.code());
    let acknowledged = AtomicU64::new(0);
    for round in 0..4 {
        let (address, to) = (node.bootstrap.clone(), 1 - round % 2);
        while_writing(&address, &acknowledged, |wait_for_writes| {
            if round == 0 {
                move_and_wait(&node, 1, "orders", &dirs, to);
                wait_for_writes();
            } else {
                assert_eq!(alter(&node, 1, "orders", &dirs[to]), 0);
                // Each kill hits another step.
                std::thread::sleep(Duration::from_millis(8 * (round as u64 - 1)));
            }
            node.signal(Signal::KILL);
        });
        node.wait();
        acknowledged.store(stored(&dirs[0], acknowledged.load(Ordering::SeqCst)), Ordering::SeqCst);
        node = Node::start(&[&flag(&dirs)]);
        wait_until("the move has resumed and ended", || places(&node, 1, "orders", false)[&0] == to);
    }

    let set = |name: &str, value: &str| {
        let change = [(name.to_owned(), value.to_owned())];
        with_client(&node.bootstrap, async |client| {
            client.alter_configs(ConfigOwner::Broker(1), &change, &[], false).await
        })
    };
    set(THROTTLE, "1").unwrap();
    assert_eq!(alter(&node, 1, "orders", &dirs[1]), 0);
    assert_eq!(places(&node, 1, "orders", true), [(0, 1)].into());
    assert_eq!(alter(&node, 1, "orders", &dirs[0]), 0);
    assert_eq!(places(&node, 1, "orders", true), [].into(), "the current directory cancels the move");

    assert!(set("cordoned.log.dirs", "/elsewhere").is_err());
    set("cordoned.log.dirs", dirs[1].to_str().unwrap()).unwrap();
    assert_eq!(describe(&node, 1).iter().map(|dir| dir.is_cordoned).collect::<Vec<_>>(), [false, true]);
    assert_eq!(alter(&node, 1, "orders", &dirs[1]), ErrorCode::InvalidReplicaAssignment.code());
    ok(&node, "topic create later -p 2");
    assert_eq!(places(&node, 1, "later", false), [(0, 0), (1, 0)].into());
}

#[test]
fn wrong_directories_are_rejected_and_a_lost_one_needs_an_unclean_election() {
    let folder = TempDir::new().unwrap();
    let [a, b, c] = ["a", "b", "c"].map(|name| folder.path().join(name));
    let rejects = |dirs: &[&PathBuf], text: &str| {
        let dirs: Vec<PathBuf> = dirs.iter().copied().cloned().collect();
        let output = run(&["standalone", "--listen=127.0.0.1:0", &flag(&dirs)]);
        assert!(!output.status.success() && stderr(&output).contains(text), "{}", stderr(&output));
    };
    let both = flag(&[a.clone(), b.clone()]);
    let node = Node::start(&[&both]);
    ok(&node, "topic create orders -p 2");
    assert!(node.admin_with_input(&["produce", "orders", "--partition", "1"], "kept\n").status.success());
    stop(node);
    rejects(&[&b, &a], "is not the first log directory");
    rejects(&[&a, &b, &b.join(".")], "is the same directory as");
    rejects(&[&a, &b, &a.join("inner")], "is inside");
    let (new, link) = (folder.path().join("new"), folder.path().join("link"));
    std::os::unix::fs::symlink("new", &link).unwrap();
    rejects(&[&new, &link], "is the same directory as");
    rejects(&[&new, &c.join("../new/inner")], "is inside");
    rejects(&[&new, &b], "mount the node's first disk");
    rejects(&[&new, &a, &b], "list it first");
    rejects(&[&a], "chronik cluster forget-dir");

    let leaderless = |node: &Node| {
        let status: serde_json::Value =
            serde_json::from_slice(&node.admin(&["cluster", "status", "--json"]).stdout).unwrap();
        status["totals"]["offline"].as_u64()
    };
    std::fs::rename(&b, &c).unwrap();
    std::fs::create_dir(&b).unwrap();
    let node = Node::start(&[&both]);
    wait_until("one partition has no leader", || leaderless(&node) == Some(1));
    let errors: Vec<i16> = describe(&node, 1).iter().map(|dir| dir.error_code).collect();
    assert_eq!(errors, [0, ErrorCode::KafkaStorageError.code()]);
    assert!(stdout(&node.admin(&["cluster", "status"])).contains("is not mounted"));
    assert!(node.admin_with_input(&["produce", "orders", "--partition", "0"], "other\n").status.success());
    stop(node);
    assert_eq!(std::fs::read_dir(&b).unwrap().count(), 0, "an empty mount point is not written to");

    let node = Node::start(&[&flag(&[a.clone(), c.clone()])]);
    wait_until("the partition is back", || leaderless(&node) == Some(0));
    assert_eq!(ok(&node, "consume orders --partition 1 --max 1"), "kept\n");
    stop(node);

    let present = run(&["cluster", "forget-dir", c.to_str().unwrap(), "--data-dir", a.to_str().unwrap()]);
    assert!(stderr(&present).contains("it is present"), "{}", stderr(&present));
    std::fs::rename(&c, link.with_extension("away")).unwrap();
    assert!(offline(&format!("cluster forget-dir {}", c.display()), &a).contains("1 replica"));
    std::fs::rename(link.with_extension("away"), &c).unwrap();
    rejects(&[&a, &c], "or empty it");
    let node = Node::start(&[&both]);
    wait_until("the replica is recreated", || places(&node, 1, "orders", false).len() == 2);
    assert_eq!(leaderless(&node), Some(1), "an empty log must not lead unnoticed");
    ok(&node, "topic elect orders --unclean");
    assert_eq!(leaderless(&node), Some(0));
}

#[test]
fn a_partition_works_once_its_placement_could_be_written() {
    let folder = TempDir::new().unwrap();
    let dirs = ["a", "b"].map(|name| folder.path().join(name));
    let node = Node::start(&[&flag(&dirs)]);
    let obstacle = dirs[0].join("log-dirs.txt.new");
    std::fs::create_dir(&obstacle).unwrap();
    ok(&node, "topic create orders -p 2");
    assert_eq!(places(&node, 1, "orders", false).len(), 0);
    std::fs::remove_dir(&obstacle).unwrap();
    wait_until("the partitions are open", || places(&node, 1, "orders", false).len() == 2);
    for partition in ["0", "1"] {
        assert!(
            node.admin_with_input(&["produce", "orders", "--partition", partition], "x\n").status.success()
        );
    }
}

#[test]
fn a_full_disk_rejects_only_its_own_writes_and_can_be_relieved_by_a_move() {
    if !can_mount_or_skip() {
        return;
    }
    let folder = TempDir::new().unwrap();
    let dirs = ["a", "small"].map(|name| folder.path().join(name));
    std::fs::create_dir(&dirs[1]).unwrap();
    let mut command = in_mount_namespace("mount -t tmpfs -o size=16m none \"$0\" && exec \"$@\"");
    command.arg(&dirs[1]).arg(env!("CARGO_BIN_EXE_chronik"));
    let node = Node::start_command(command.args(["standalone", "--listen=127.0.0.1:0", &flag(&dirs)]));
    ok(&node, "topic create orders -p 2");
    assert_eq!(places(&node, 1, "orders", false), [(0, 0), (1, 0)].into(), "the larger disk is preferred");
    move_and_wait(&node, 1, "orders", &dirs, 1);
    let produce =
        |partition| node.admin_with_input(&["produce", "orders", "--partition", partition], "kept\n");
    assert!(produce("0").status.success());

    let filler = format!("/proc/{}/root{}/filler", node.pid(), dirs[1].display());
    std::fs::write(filler, vec![1; 16 << 20]).unwrap_err();
    wait_until("the disk is full", || {
        stdout(&node.admin(&["cluster", "status"])).contains("the disk is full")
    });
    assert!(stderr(&produce("0")).contains("KAFKA_STORAGE_ERROR"));
    assert!(produce("1").status.success());
    assert_eq!(node.send("GET", "/health/ready", "", "").status, 200);

    move_and_wait(&node, 1, "orders", &dirs, 0);
    assert!(produce("0").status.success());
    assert_eq!(ok(&node, "consume orders --partition 0 --max 2"), "kept\nkept\n");
    assert_eq!(alter(&node, 1, "orders", &dirs[1]), ErrorCode::KafkaStorageError.code());
}

#[test]
fn a_failed_disk_takes_only_its_partitions_and_is_replaced() {
    let mut fleet = Fleet::new(1);
    let dirs = [fleet.data_dir(2), fleet.data_dir(2).with_extension("b")];
    fleet.start(1);
    fleet.start_with(2, &[&flag(&dirs)]);
    wait_until("node 2 is live", || fleet.broker(2)["fenced"] == false);
    fleet.ok("cluster cordon 2");
    for topic in ["orders", "other"] {
        fleet.ok(&format!("topic create {topic} -p 1 -r 1"));
    }
    fleet.ok("cluster uncordon 2");
    for (topic, dir) in [("orders", 1), ("other", 0)] {
        // As kafka-reassign-partitions.sh does.
        wait_until("the directory is noted", || {
            alter(&fleet.nodes[&2], 2, topic, &dirs[dir]) == ErrorCode::ReplicaNotAvailable.code()
        });
        fleet.ok(&format!("topic reassign {topic} --replicas 0=1,2 --watch"));
        wait_until("it is placed", || places(&fleet.nodes[&2], 2, topic, false) == [(0, dir)].into());
    }

    // A follower moves without leaving the stream.
    let acknowledged = AtomicU64::new(0);
    while_writing(&fleet.address(1), &acknowledged, |wait_for_writes| {
        for to in [0, 1] {
            move_and_wait(&fleet.nodes[&2], 2, "orders", &dirs, to);
            wait_for_writes();
        }
    });
    fleet.ok("topic create failing -p 1 -r 2");
    wait_until("it exists", || places(&fleet.nodes[&2], 2, "failing", false).len() == 1);
    move_and_wait(&fleet.nodes[&2], 2, "failing", &dirs, 1);
    let leader =
        |topic: &str| with_client(&fleet.address(1), async |client| client.leader(topic, 0).await.ok());
    for topic in ["orders", "other"] {
        fleet.ok(&format!("topic reassign {topic} --replicas 0=2,1 --watch"));
        wait_until("node 2 leads", || {
            fleet.attempt(&format!("topic elect {topic}"));
            leader(topic) == Some(2)
        });
    }

    // No file can be created in the directory any more, and a large batch needs one.
    std::fs::rename(&dirs[1], dirs[1].with_extension("failed")).unwrap();
    std::fs::write(&dirs[1], "").unwrap();
    fleet.nodes[&1].admin_with_input(&["produce", "failing", "--acks", "1"], "x".repeat(200_000));
    wait_until("its leadership has moved", || leader("orders") == Some(1));
    assert_eq!(leader("other"), Some(2));
    fleet.produce("other", "still served\n");
    let node = &fleet.nodes[&2];
    assert_eq!(node.send("GET", "/health/ready", "", "").status, 200);
    let failed = format!("chronik_log_dir_state{{dir=\"{}\",state=\"failed\"}} 1", dirs[1].display());
    assert!(node.send("GET", "/metrics", "", "").body.contains(&failed));

    fleet.crash(2);
    std::fs::remove_file(&dirs[1]).unwrap();
    offline(&format!("cluster forget-dir {}", dirs[1].display()), &dirs[0]);
    fleet.start_with(2, &[&flag(&dirs)]);
    wait_until("the replicas are back", || {
        fleet.nodes[&2].send("GET", "/health/in-sync", "", "").status == 200
    });
    fleet.stop(2);
    stored(&dirs[0], acknowledged.load(Ordering::SeqCst));
}

#[test]
fn a_retry_of_a_deleted_batch_is_a_duplicate_after_a_move_and_a_crash() {
    let folder = TempDir::new().unwrap();
    let dirs = ["a", "b"].map(|name| folder.path().join(name));
    let node = Node::start(&[&flag(&dirs)]);
    ok(&node, "topic create orders -p 1");
    let (producer_id, producer_epoch) =
        with_client(&node.bootstrap, async |client| client.producer_id().await.unwrap());
    let send = |node: &Node, base_sequence| {
        let mut batch = BatchBuilder::new(BatchOptions {
            producer_id,
            producer_epoch,
            base_sequence,
            ..BatchOptions::default()
        });
        batch.append(UNIX_EPOCH.elapsed().unwrap().as_millis() as i64, None, Some(b"x"), &[]).unwrap();
        with_client(&node.bootstrap, async |client| {
            let produced = client.produce("orders", 0, batch.finish().unwrap(), -1, Duration::from_secs(30));
            produced.await.unwrap().base_offset
        })
    };
    assert_eq!(send(&node, 0), Some(0));
    with_client(&node.bootstrap, async |client| {
        assert!(client.empty_topic("orders").await.unwrap().is_empty())
    });
    move_and_wait(&node, 1, "orders", &dirs, 1 - places(&node, 1, "orders", false)[&0]);
    assert_eq!(send(&node, 0), Some(0));
    drop(node);
    let node = Node::start(&[&flag(&dirs)]);
    assert_eq!([send(&node, 0), send(&node, 1)], [Some(0), Some(1)]);
}

#[test]
fn empty_disks_get_replicas_in_proportion_to_their_sizes() {
    if !can_mount_or_skip() {
        return;
    }
    let folder = TempDir::new().unwrap();
    let dirs = ["1000m", "1150m", "3850m"].map(|name| folder.path().join(name));
    dirs.iter().for_each(|dir| std::fs::create_dir(dir).unwrap());
    let mut command = in_mount_namespace(
        "cd \"$0\" && for size in *; do mount -t tmpfs -o size=$size none $size; done && exec \"$@\"",
    );
    command.arg(folder.path()).arg(env!("CARGO_BIN_EXE_chronik"));
    let node = Node::start_command(command.args(["standalone", "--listen=127.0.0.1:0", &flag(&dirs)]));
    ok(&node, "topic create orders -p 60");
    let places = places(&node, 1, "orders", false);
    let counts = [0, 1, 2].map(|dir| places.values().filter(|place| **place == dir).count());
    assert!(matches!(counts, [8..=11, 10..=13, 37..=42]), "{counts:?}");
}

#[test]
fn a_sparse_disk_reserve_is_filled() {
    let folder = TempDir::new().unwrap();
    let dirs = [folder.path().join("a")];
    stop(Node::start(&[&flag(&dirs)]));
    // This is what preallocation leaves on ZFS.
    let path = dirs[0].join("reserve/0");
    std::fs::File::create(&path).unwrap().set_len(256 << 10).unwrap();
    let _node = Node::start(&[&flag(&dirs)]);
    assert_eq!(BTreeSet::from_iter(std::fs::read(path).unwrap()).len(), 256, "the file is compressible");
}

#[test]
fn direct_batches_that_await_an_fsync_hold_no_files_open() {
    let folder = TempDir::new().unwrap();
    let node = Node::start(&[&flag(&[folder.path().join("a")]), "--max-open-files=16", "--flush-ms=60000"]);
    ok(&node, "topic create orders -p 50");
    with_client(&node.bootstrap, async |client| {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        batch
            .append(UNIX_EPOCH.elapsed().unwrap().as_millis() as i64, None, Some(&[0; 70_000]), &[])
            .unwrap();
        let (batch, before) = (batch.finish().unwrap(), node.descriptors());
        for partition in 0..50 {
            client.produce("orders", partition, batch.clone(), 1, Duration::from_secs(30)).await.unwrap();
        }
        assert!(node.descriptors() < before + 32, "{} after {before}", node.descriptors());
        client.produce("orders", 49, batch, -1, Duration::from_secs(30)).await.unwrap();
    });
}
