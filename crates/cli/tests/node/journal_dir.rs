//! `journal.dir`, with real links and volumes.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::process::Command;

use chronik_node_launcher::{Signal, can_mount_or_skip, in_mount_namespace};
use tempfile::TempDir;

use crate::common::{Node, run, stderr, stdout};
use crate::fleet::wait_until;
use crate::log_dirs::{ok, stop};

struct Volumes {
    data: String,
    journal: String,
    dir: TempDir,
}

impl Volumes {
    /// Also returns a node that has acknowledged one record of `orders`.
    fn with_node() -> (Self, Node) {
        let dir = TempDir::new().unwrap();
        let [data, journal] = ["data", "journal"].map(|name| dir.path().join(name).display().to_string());
        let volumes = Self { data, journal, dir };
        let node = volumes.start();
        ok(&node, "topic create orders -p 1");
        assert!(node.admin_with_input(&["produce", "orders"], "first\n").status.success());
        (volumes, node)
    }

    fn start(&self) -> Node {
        Node::start(&[
            "--data-dir",
            &self.data,
            "--journal-dir",
            &self.journal,
            "--checkpoint-interval-ms=3600000",
        ])
    }

    /// Replaces the journal's volume with an empty mount point, and returns where its files are.
    fn unmount(&self) -> PathBuf {
        let away = self.dir.path().join("away");
        fs::rename(&self.journal, &away).unwrap();
        fs::create_dir(&self.journal).unwrap();
        away
    }

    /// Returns the command in the error of a start that must fail.
    fn remedy(&self, cause: &str) -> Vec<String> {
        let error = rejection(&self.data, &self.journal);
        assert!(error.contains(cause), "{error}");
        error
            .split('`')
            .find(|text| text.starts_with("chronik cluster"))
            .unwrap()
            .split(' ')
            .skip(1)
            .map(str::to_owned)
            .collect()
    }
}

fn rejection(data: &str, journal: &str) -> String {
    let output = run(&["standalone", "--listen=127.0.0.1:0", "--data-dir", data, "--journal-dir", journal]);
    assert!(!output.status.success());
    stderr(&output)
}

fn kill(mut node: Node) {
    node.signal(Signal::KILL);
    node.wait();
}

fn succeeds(words: &[String]) -> bool {
    run(&Vec::from_iter(words.iter().map(String::as_str))).status.success()
}

#[test]
fn a_missing_journal_stops_the_start_until_it_returns() {
    let (volumes, node) = Volumes::with_node();
    kill(node);
    let verify = || run(&["log", "verify", "--data-dir", &volumes.data]);
    assert!(verify().status.success());
    let away = volumes.unmount();
    let forget = volumes.remedy("lacks the journal");
    assert!(stderr(&verify()).contains("mount the journal's volume"));
    fs::remove_dir_all(&volumes.journal).unwrap();
    fs::rename(away, &volumes.journal).unwrap();
    assert!(!succeeds(&forget));
    let node = volumes.start();
    ok(&node, "cluster status --wait");
    assert_eq!(ok(&node, "consume orders"), "first\n");
    stop(node);
    assert_eq!(ok(&Node::start(&["--data-dir", &volumes.data]), "consume orders"), "first\n");
}

#[test]
fn a_lost_journal_fails_the_status_until_the_loss_is_accepted() {
    let (volumes, node) = Volumes::with_node();
    kill(node);
    volumes.unmount();
    assert!(succeeds(&volumes.remedy("lacks the journal")));
    let node = volumes.start();
    wait_until("the status has the loss", || {
        stdout(&node.admin(&["cluster", "status"])).contains("has lost a journal")
    });
    assert!(run(&["log", "accept-loss", "--journal", "--yes", "--data-dir", &volumes.data]).status.success());
    ok(&node, "cluster status --wait");
}

#[test]
fn a_volume_is_replaced_without_loss_after_a_clean_shutdown() {
    let (volumes, node) = Volumes::with_node();
    stop(node);
    volumes.unmount();
    assert!(run(&["log", "verify", "--data-dir", &volumes.data]).status.success());
    assert!(succeeds(&volumes.remedy("is not the volume")));
    let node = volumes.start();
    ok(&node, "cluster status --wait");
    assert_eq!(ok(&node, "consume orders"), "first\n");
}

#[test]
fn a_copy_of_a_crashed_node_needs_a_copy_of_its_journal() {
    let (volumes, node) = Volumes::with_node();
    kill(node);
    let shell = |script: &str| assert!(Command::new("sh").args(["-ec", script]).status().unwrap().success());
    let (data, journal) = (format!("{}-copy", volumes.data), format!("{}-copy", volumes.journal));
    shell(&format!("cp -a {} {data}", volumes.data));
    let verify = || run(&["log", "verify", "--data-dir", &data]);
    let error = stderr(&verify());
    for error in [&error, &rejection(&data, &journal), &rejection(&data, &volumes.journal)] {
        assert!(error.contains("is a copy of"), "{error}");
    }
    let link = error.split('`').nth(1).unwrap().replace("COPY", &journal);
    shell(&format!("rm -r {journal}; cp -a {} {journal}; {link}", volumes.journal));
    assert!(verify().status.success());
    assert!(rejection(&data, &volumes.journal).contains("is a copy of"));
    for node in [Node::start(&["--data-dir", &data, "--journal-dir", &journal]), volumes.start()] {
        assert_eq!(ok(&node, "consume orders"), "first\n");
    }
}

#[test]
fn records_are_saved_if_the_journal_is_removed_under_a_running_node() {
    let (volumes, node) = Volumes::with_node();
    let checkpoint = || fs::read(format!("{}/checkpoint", volumes.data)).unwrap();
    let before = checkpoint();
    volumes.unmount();
    wait_until("a checkpoint", || checkpoint() != before);
    stop(node);
    assert!(succeeds(&volumes.remedy("is not the volume")));
    let node = volumes.start();
    ok(&node, "cluster status --wait");
    assert_eq!(ok(&node, "consume orders"), "first\n");
}

#[test]
fn forgetting_a_volume_keeps_the_owner_of_the_journal() {
    let (volumes, node) = Volumes::with_node();
    kill(node);
    volumes.unmount();
    let forget = volumes.remedy("lacks the journal");
    if std::os::unix::fs::chown(&volumes.data, Some(65_534), None).is_err() {
        return chronik_node_launcher::skip("needs root to change a file's owner");
    }
    let mistyped = run(&["cluster", "forget-dir", "/none", "--data-dir", &volumes.data]);
    assert!(stderr(&mistyped).contains(&format!("its journal.dir is {}", volumes.journal)));
    assert!(succeeds(&forget));
    assert_eq!(fs::metadata(format!("{}/journal", volumes.data)).unwrap().uid(), 65_534);
}

#[test]
fn a_directory_that_has_another_use_is_rejected() {
    let (volumes, _node) = Volumes::with_node();
    let second = volumes.dir.path().join("second").display().to_string();
    for (journal, cause) in [
        (volumes.journal.clone(), "give each node a directory of its own"),
        (volumes.data.clone(), "it is the log directory of a node"),
        (format!("{}/lock", volumes.data), "choose another with --journal-dir"),
        (format!("{}/lock/below", volumes.data), "choose another with --journal-dir"),
        (volumes.dir.path().join("x".repeat(300)).display().to_string(), "choose another with --journal-dir"),
        (format!("{second}-a,{second}-b"), "is a list"),
        (format!("{second}/journal"), "overlaps log directory"),
        (volumes.dir.path().display().to_string(), "overlaps log directory"),
    ] {
        let error = rejection(&second, &journal);
        assert!(error.contains(cause), "{journal}: {error}");
    }
}

#[test]
fn a_full_volume_is_reported_until_it_has_space() {
    if !can_mount_or_skip() {
        return;
    }
    let [data, journal] = [(); 2].map(|()| TempDir::new().unwrap());
    let mut command =
        in_mount_namespace(r#"mount -t tmpfs -o size=16m none "$0" && exec "$@" --journal-dir "$0""#);
    let start = [env!("CARGO_BIN_EXE_chronik"), "standalone", "--listen=127.0.0.1:0", "--data-dir"];
    let node = Node::start_command(command.arg(journal.path()).args(start).arg(data.path()));
    ok(&node, "topic create orders -p 1");
    let produce =
        |lines: &str| assert!(node.admin_with_input(&["produce", "orders"], lines).status.success());
    produce("first\n");
    let size = format!("chronik_journal_dir_size_bytes{{dir=\"{}\"}} 16777216", journal.path().display());
    assert!(node.http("GET", "/metrics").contains(&size));
    let filler = format!("/proc/{}/root{}/filler", node.pid(), journal.path().display());
    fs::write(&filler, vec![1; 15 << 20]).unwrap();
    wait_until("the status has the remedy", || {
        stdout(&node.admin(&["cluster", "status"])).contains("the volume of journal.dir")
    });
    fs::remove_file(filler).unwrap();
    ok(&node, "cluster status --wait");
    produce("second\n");
    assert_eq!(ok(&node, "consume orders"), "first\nsecond\n");
}
