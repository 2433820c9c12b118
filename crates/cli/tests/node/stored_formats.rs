//! Data directories of earlier formats (`fixtures/`). Every later build must open them completely, even if a small file
//! was lost in a power failure.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use chronik_client::ConfigOwner;
use serde_json::Value;
use tempfile::TempDir;

use crate::common::{Node, chronik, run, stderr, stdout};
use crate::fleet::{Fleet, wait_until};
use crate::restore::file;

/// Topic, partition, offset, key, value.
type Record = (String, i64, i64, String, String);

fn fixtures() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fixtures")
}

/// Returns the fixture directory of each format and kind of node.
fn stored() -> Vec<PathBuf> {
    let formats =
        (1..=chronik_base::DATA_FORMAT_VERSION).map(|format| fixtures().join(format!("format-{format}")));
    let nodes = formats.flat_map(|format| ["alone", "voter"].map(|node| format.join(node)));
    // The format under development gets its fixtures when it is released.
    nodes.filter(|node| node.exists()).collect()
}

pub fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let path = entry.unwrap().path();
        let target = to.join(path.file_name().unwrap());
        if path.is_dir() {
            copy(&path, &target);
        } else {
            fs::copy(&path, &target).unwrap();
        }
    }
}

fn expected(node: &Path) -> BTreeSet<Record> {
    let text = fs::read_to_string(node.join("records.tsv")).unwrap();
    let record = |line: &str| {
        let [topic, partition, offset, key, value] = line.split('\t').collect::<Vec<_>>()[..] else {
            panic!("{line}")
        };
        (
            topic.to_owned(),
            partition.parse().unwrap(),
            offset.parse().unwrap(),
            key.to_owned(),
            value.to_owned(),
        )
    };
    text.lines().map(record).collect()
}

/// Parses JSON lines. Keeps only the latest record per key of a compacted topic, because compaction may continue.
fn records(lines: &str) -> BTreeSet<Record> {
    let mut latest = BTreeMap::new();
    for line in lines.lines() {
        let record: Value = serde_json::from_str(line).unwrap();
        let text = |name: &str| record[name].as_str().unwrap_or_default().to_owned();
        let (topic, key) = (text("topic"), text("key"));
        let record = (
            topic.clone(),
            record["partition"].as_i64().unwrap(),
            record["offset"].as_i64().unwrap(),
            key.clone(),
            text("value"),
        );
        let name = if topic == "compacted" { key } else { format!("{} {}", record.1, record.2) };
        latest.insert((topic, name), record);
    }
    latest.into_values().collect()
}

fn start(stored: &Path, data: &Path) -> Node {
    let mut command = chronik();
    if stored.ends_with("voter") {
        command.args(["raft-cluster", "--node-id", "1", "--peers", "1@127.0.0.1:9092"]);
    } else {
        command.arg("standalone");
    }
    command.args(["--authorizer-class-name", "acl", "--super-users", "User:ANONYMOUS"]);
    Node::start_command(command.args(["--listen", "127.0.0.1:0", "--data-dir"]).arg(data))
}

fn consumed(node: &Node) -> BTreeSet<Record> {
    let one = |topic| {
        let output = node.admin(&["consume", topic, "--json"]);
        assert!(output.status.success(), "{}", stderr(&output));
        stdout(&output)
    };
    records(&["plain", "compacted"].map(one).concat())
}

#[test]
fn every_data_format_opens_completely() {
    let all = stored();
    assert!(!all.is_empty());
    for stored in all {
        let directory = TempDir::new().unwrap();
        let data = directory.path().join("data");
        copy(&stored.join("data"), &data);
        let dumped = run(&["log", "dump", "--records", "--json", "--data-dir", data.to_str().unwrap()]);
        assert!(dumped.status.success(), "{}: {}", stored.display(), stderr(&dumped));
        let topics = |record: &Record| record.0 != "__consumer_offsets";
        let dumped: BTreeSet<Record> = records(&stdout(&dumped)).into_iter().filter(topics).collect();
        assert_eq!(dumped, expected(&stored), "{}, at rest", stored.display());

        let node = start(&stored, &data);
        assert_eq!(consumed(&node), expected(&stored), "{}", stored.display());
        let output = node.admin(&["group", "describe", "readers", "--json"]);
        let group: Value = serde_json::from_slice(&output.stdout).unwrap();
        let committed = group[0]["offsets"].as_array().unwrap().iter();
        let committed = committed.map(|offset| {
            format!(
                "readers\t{}\t{}\t{}\n",
                offset["topic"].as_str().unwrap(),
                offset["partition"],
                offset["committed"]
            )
        });
        assert_eq!(committed.collect::<String>(), fs::read_to_string(stored.join("committed.tsv")).unwrap());
        let described = stdout(&node.admin(&["topic", "describe", "compacted", "--json"]));
        assert!(described.contains("cleanup.policy") && described.contains("compact"), "{described}");
        if !stored.parent().is_some_and(|format| format.ends_with("format-1")) {
            let users = stdout(&node.admin(&["user", "list"]));
            assert!(users.contains("alice  SCRAM-SHA-256, SCRAM-SHA-512"), "{users}");
            let lists = stdout(&node.admin(&["acl", "list"]));
            assert!(lists.contains("User:alice  Read       Topic:pl*"), "{lists}");
        }
        if stored.parent().is_some_and(|format| format >= fixtures().join("format-5")) {
            assert_groups_of_all_types(&node);
        }
        wait_until("the upgrade is finalized", || {
            fs::read_to_string(data.join("format")).unwrap() == latest_format()
        });
        let log = node.log_lines().join("\n");
        assert!(!log.contains("ERROR"), "{log}");
    }
}

fn latest_format() -> String {
    format!("{}\n", chronik_base::DATA_FORMAT_VERSION)
}

#[test]
fn a_manual_upgrade_keeps_the_data_format_until_it_is_finalized() {
    const MANUAL: &str = "--features-upgrade=manual";
    const FINALIZE: &str = "chronik cluster upgrade finalize";
    let (mut fleet, stored) = (Fleet::new(1), fixtures().join("format-3/alone"));
    copy(&stored.join("data"), &fleet.data_dir(1));
    // The second one is unusable, so that the node exits even without the check.
    copy(&stored.join("data"), &fleet.data_dir(2));
    let two_dirs = format!("--log-dirs={},{}", fleet.data_dir(1).display(), fleet.data_dir(2).display());
    let refused = run(&["standalone", "--listen=127.0.0.1:0", MANUAL, &two_dirs]);
    assert!(refused.status.code() == Some(2) && stderr(&refused).contains(FINALIZE), "{}", stderr(&refused));

    fleet.launch("standalone", 1, &[MANUAL]);
    assert_eq!(consumed(&fleet.nodes[&1]), expected(&stored));
    let set_group_config = || fleet.set(ConfigOwner::Group("workers"), "share.auto.offset.reset", "earliest");
    let share = "consume plain --share-group workers --max 1";
    let add_member = "user group add ops alice";
    for message in [
        set_group_config().unwrap_err().to_string(),
        fleet.fails(share),
        fleet.fails(add_member),
        fleet.ok("cluster upgrade status"),
    ] {
        assert!(message.contains(FINALIZE), "{message}");
    }
    assert_eq!(file(&fleet, 1, "format"), "3\n");

    for _ in 0..2 {
        assert!(fleet.ok("cluster upgrade finalize").contains("the upgrade is finalized"));
        assert_eq!(file(&fleet, 1, "format"), latest_format());
    }
    set_group_config().unwrap();
    assert_eq!(fleet.ok(add_member), "added User:alice to ops\n");
    assert_eq!(fleet.ok(share).lines().count(), 1);
}

fn assert_groups_of_all_types(node: &Node) {
    let output = node.admin(&["group", "describe", "members", "app", "workers", "--json"]);
    let groups: Vec<Value> = serde_json::from_slice(&output.stdout).unwrap();
    let found = groups
        .iter()
        .map(|group| (group["type"].as_str().unwrap(), group["members"].as_array().unwrap().len()));
    assert_eq!(found.collect::<BTreeSet<_>>(), [("consumer", 1), ("share", 0), ("streams", 1)].into());
    // Of the 17 records in `plain`, the share group has completed 3.
    let remaining = stdout(&node.admin(&["consume", "plain", "--share-group", "workers", "--max", "14"]));
    assert_eq!(remaining.lines().count(), 14);
    let described = stdout(&node.admin(&["group", "describe", "workers", "--json"]));
    let workers: Value = serde_json::from_str(&described).unwrap();
    let lags = [0, 1].map(|partition| workers[0]["offsets"][partition]["lag"].as_i64());
    assert!(lags == [Some(0); 2] && described.contains("earliest"), "{described}");
}

/// Small files that are read at startup. None of them holds records or topics.
const SMALL_FILES: [&str; 8] =
    ["format", "lock", "node.toml", "peers.txt", "quorum.toml", "checkpoint", "raft/committed", "raft/vote"];

/// The states in which a power failure can leave a file that was being written.
const LEFT: [&str; 4] = ["missing", "empty", "zeros", "an old one beside it"];

fn take(data: &Path, name: &str, left: &str) {
    let path = data.join(name);
    let Ok(bytes) = fs::read(&path) else { return };
    match left {
        "missing" => fs::remove_file(&path).unwrap(),
        "empty" => fs::write(&path, "").unwrap(),
        "zeros" => fs::write(&path, vec![0; bytes.len()]).unwrap(),
        _ => fs::write(data.join(format!("{name}.new")), "half of some").unwrap(),
    }
}

#[test]
fn small_files_lost_in_a_power_failure_do_not_prevent_startup() {
    let each = SMALL_FILES.iter().map(|name| (vec![*name], "zeros"));
    let cuts: Vec<_> = each.chain(LEFT.map(|left| (SMALL_FILES.to_vec(), left))).collect();
    let check = |stored: PathBuf| {
        for (names, left) in &cuts {
            let directory = TempDir::new().unwrap();
            let data = directory.path().join("data");
            copy(&stored.join("data"), &data);
            names.iter().for_each(|name| take(&data, name, left));
            let node = start(&stored, &data);
            let mut found = consumed(&node);
            if names.contains(&"checkpoint") && *left != "an old one beside it" {
                // The log start offset is in the checkpoint, so the records that DeleteRecords removed may return.
                found.retain(|(topic, partition, offset, ..)| {
                    (topic.as_str(), *partition) != ("plain", 0) || *offset >= 3
                });
            }
            assert_eq!(found, expected(&stored), "{}: {names:?}: {left}", stored.display());
        }
    };
    // Most of the time is spent waiting.
    std::thread::scope(|scope| {
        for stored in stored() {
            scope.spawn(move || check(stored));
        }
    });
}
