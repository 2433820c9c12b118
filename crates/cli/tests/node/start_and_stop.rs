//! Startup, startup errors and shutdown.

mod panics;

use std::process::Stdio;
use std::time::{Duration, Instant};

use crate::common::{
    Node, api_versions_request, chronik, data_dir, receive_frame, run, send_frame, stderr, stdout,
};
use rustix::process::Signal;

pub fn fails(args: &[&str], code: i32, words: &[&str]) {
    let output = run(args);
    let text = stderr(&output);
    assert_eq!(output.status.code(), Some(code), "{text}");
    let errors: Vec<&str> = text.lines().filter(|line| line.starts_with("error: ")).collect();
    assert_eq!(errors.len(), 1, "{text}");
    for word in words {
        assert!(errors[0].contains(word), "{word} is not in {text}");
    }
}

#[test]
fn settings_that_conflict_with_the_mode_are_rejected() {
    let peers = "1@127.0.0.1:9092,2@127.0.0.1:9093,3@127.0.0.1:9094";
    fails(&["raft-cluster", "--node-id", "1"], 2, &["a raft cluster needs peers or join"]);
    fails(&["raft-cluster", "--peers", peers], 2, &["node.id is not set"]);
    fails(
        &["raft-cluster", "--node-id", "4", "--peers", peers],
        2,
        &["node.id = 4 is not in peers", "--join HOST:PORT"],
    );
    fails(
        &["raft-cluster", "--node-id", "1", "--peers", "1@a:1,1@b:1"],
        2,
        &["1@a:1 and 1@b:1 have the same id"],
    );
    fails(&["standalone", "--peers", peers], 2, &["peers (flag) is for `chronik raft-cluster`"]);
    fails(&["standalone", "--replication-followers", "localhost"], 2, &["the port is missing"]);
    fails(&["standalone", "--join", "localhost:9092"], 2, &["which is this node"]);
    let shown = stdout(&run(&["config", "--peers", peers, "--rack", "a", "--json"]));
    assert!(shown.contains(peers) && shown.contains("broker.rack"), "{shown}");
}

#[test]
fn signals_cause_a_clean_shutdown() {
    for signal in [Signal::TERM, Signal::INT] {
        let dir = tempfile::tempdir().unwrap();
        let mut node = Node::start(&["--data-dir", &data_dir(&dir)]);
        assert!(node.admin(&["topic", "create", "t"]).status.success());
        assert!(node.admin_with_input(&["produce", "t"], "one\ntwo\n").status.success());
        node.signal(signal);
        assert_eq!(node.wait(), Some(0));

        let node = Node::start(&["--data-dir", &data_dir(&dir)]);
        assert!(
            node.log_lines().iter().any(|line| line.contains("after a clean shutdown")),
            "{:?}",
            node.log_lines()
        );
        assert_eq!(stdout(&node.admin(&["consume", "t"])), "one\ntwo\n");
        assert!(node.log_lines().len() <= 12, "{:?}", node.log_lines());
    }
}

#[test]
fn a_kill_loses_nothing_that_was_acknowledged() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::start(&["--data-dir", &data_dir(&dir)]);
    assert!(node.admin_with_input(&["produce", "t"], "one\ntwo\n").status.success());
    node.signal(Signal::KILL);
    node.wait();
    let node = Node::start(&["--data-dir", &data_dir(&dir)]);
    assert_eq!(stdout(&node.admin(&["consume", "t"])), "one\ntwo\n");
}

#[test]
fn in_flight_requests_complete_before_shutdown() {
    let mut node = Node::start(&["--ephemeral"]);
    let mut stream = node.connect();
    send_frame(&mut stream, &api_versions_request());
    receive_frame(&mut stream);
    let started_at = Instant::now();
    node.signal(Signal::TERM);
    assert!(crate::common::is_closed(&mut stream));
    assert_eq!(node.wait(), Some(0));
    assert!(started_at.elapsed() < Duration::from_millis(4_500), "{:?}", started_at.elapsed());
}

#[test]
fn a_waiting_fetch_does_not_delay_shutdown() {
    let mut node = Node::start(&["--ephemeral"]);
    assert!(node.admin_with_input(&["produce", "t"], "one\n").status.success());
    let mut consumer = chronik()
        .args(["consume", "t", "--follow", "--timeout", "1", "--bootstrap-server", &node.bootstrap])
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let mut line = String::new();
    let mut out = std::io::BufReader::new(consumer.stdout.take().unwrap());
    std::io::BufRead::read_line(&mut out, &mut line).unwrap();
    assert_eq!(line, "one\n");
    let started_at = Instant::now();
    node.signal(Signal::TERM);
    assert_eq!(node.wait(), Some(0));
    assert!(started_at.elapsed() < Duration::from_millis(4_500), "{:?}", started_at.elapsed());
    let _ = consumer.kill();
    let _ = consumer.wait();
}

#[test]
fn follow_commands_resume_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::start(&["--data-dir", &data_dir(&dir)]);
    assert!(node.admin(&["topic", "create", "t", "--search"]).status.success());
    assert!(node.admin_with_input(&["produce", "t"], "one\n").status.success());
    let mut followers = ["consume", "search"].map(|command| {
        let mut follower = chronik()
            .args([command, "t", "--follow", "--bootstrap-server", &node.bootstrap])
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let out = std::io::BufReader::new(follower.stdout.take().unwrap());
        (follower, out)
    });
    let mut next_lines = || {
        followers.each_mut().map(|(_, out)| {
            let mut line = String::new();
            std::io::BufRead::read_line(out, &mut line).unwrap();
            line
        })
    };
    assert_eq!(next_lines(), ["one\n", "one\n"]);
    node.signal(Signal::TERM);
    assert_eq!(node.wait(), Some(0));
    let again = ["standalone", "--listen", &node.bootstrap, "--data-dir", &data_dir(&dir)];
    let node = Node::start_command(chronik().args(again));
    assert!(node.admin_with_input(&["produce", "t"], "two\n").status.success());
    assert_eq!(next_lines(), ["two\n", "two\n"]);
    for (mut follower, _) in followers {
        let _ = follower.kill();
        let _ = follower.wait();
    }
}

#[test]
fn an_ephemeral_node_prints_its_address_and_deletes_its_data() {
    let mut child = chronik()
        .args(["standalone", "--ephemeral", "--listen", "127.0.0.1:0", "--until-stdin-closes"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut line = String::new();
    let mut out = std::io::BufReader::new(child.stdout.take().unwrap());
    std::io::BufRead::read_line(&mut out, &mut line).unwrap();
    let serving: serde_json::Value = serde_json::from_str(&line).unwrap();
    assert_eq!(serving["pid"], child.id());
    let bootstrap = serving["bootstrap"].as_str().unwrap();
    assert!(run(&["topic", "create", "t", "--bootstrap-server", bootstrap]).status.success());
    drop(child.stdin.take());
    let output = child.wait_with_output().unwrap();
    let log = stderr(&output);
    assert_eq!(output.status.code(), Some(0), "{log}");
    let dir = log.split("using data directory path=").nth(1).unwrap().split(' ').next().unwrap();
    assert!(!std::path::Path::new(dir).exists(), "{dir} is still there");
}

#[test]
fn an_address_in_use_names_its_owner() {
    let node = Node::start(&["--ephemeral"]);
    // The portable fallback cannot identify the process.
    let is_visible = cfg!(target_os = "linux") && std::env::var_os("PORTABLE_FALLBACKS").is_none();
    let owner = if is_visible { format!("process {}", node.pid()) } else { "another process".to_owned() };
    fails(
        &["standalone", "--ephemeral", "--listen", &node.bootstrap],
        10,
        &[&node.bootstrap, &owner, "--listen"],
    );
    fails(&["standalone", "--ephemeral", "--listen", "192.0.2.1:0"], 11, &["192.0.2.1:0"]);
}

#[test]
fn a_directory_in_use_names_its_owner() {
    let dir = tempfile::tempdir().unwrap();
    let data = data_dir(&dir);
    let node = Node::start(&["--data-dir", &data]);
    let pid = node.pid().to_string();
    fails(
        &["standalone", "--listen", "127.0.0.1:0", "--data-dir", &data],
        12,
        &[&data, &format!("process {pid}"), "--data-dir"],
    );
}

#[test]
fn a_newer_directory_is_left_alone() {
    let dir = tempfile::tempdir().unwrap();
    let data = data_dir(&dir);
    std::fs::create_dir(&data).unwrap();
    std::fs::write(format!("{data}/format"), "999\n").unwrap();
    fails(&["standalone", "--listen", "127.0.0.1:0", "--data-dir", &data], 13, &[&data, "999"]);
}

#[test]
fn an_unwritable_data_directory_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("file");
    std::fs::write(&file, "").unwrap();
    let below = file.join("data").to_str().unwrap().to_owned();
    fails(&["standalone", "--listen", "127.0.0.1:0", "--data-dir", &below], 14, &[&below, "--data-dir"]);
}

#[test]
fn too_few_descriptors_are_an_error() {
    let binary = env!("CARGO_BIN_EXE_chronik");
    let script = format!("ulimit -n 300 && exec {binary} standalone --ephemeral --listen 127.0.0.1:0");
    let output = std::process::Command::new("sh").args(["-c", &script]).output().unwrap();
    assert_eq!(output.status.code(), Some(16), "{}", stderr(&output));
    assert!(stderr(&output).contains("`ulimit -n` is 300"), "{}", stderr(&output));

    // A soft limit is raised.
    let script = format!("ulimit -S -n 300 && exec {binary} standalone --listen 127.0.0.1:0 --ephemeral");
    let mut node = Node::start_command(std::process::Command::new("sh").args(["-c", &script]));
    node.signal(Signal::TERM);
    assert_eq!(node.wait(), Some(0));
}

#[test]
fn wrong_settings_are_errors() {
    fails(&["standalone", "--listen", "nonsense"], 2, &["listen", "HOST:PORT"]);
    fails(
        &["standalone", "--ephemeral", "--listen", "127.0.0.1:0", "--advertise", "x"],
        2,
        &["advertise", "HOST:PORT"],
    );
    fails(&["standalone", "--num-partitions", "0"], 2, &["num.partitions"]);
    fails(
        &["standalone", "--ephemeral", "--data-dir", "/nowhere", "--listen", "127.0.0.1:0"],
        2,
        &["ephemeral", "data.dir", "/nowhere", "are mutually exclusive"],
    );
    fails(&["standalone", "--config", "/nowhere.toml"], 2, &["/nowhere.toml"]);
    fails(
        &["standalone", "--ephemeral", "--listen", "127.0.0.1:0", "--log-level", "a=b=c"],
        2,
        &["log.level"],
    );
}

#[test]
fn completions_know_the_settings() {
    for shell in ["bash", "zsh", "fish"] {
        let script = stdout(&run(&["completions", shell]));
        assert!(script.contains("message-max-bytes"), "{shell}");
    }
}

#[test]
fn sighup_is_ignored() {
    let mut node = Node::start(&["--ephemeral"]);
    node.signal(Signal::HUP);
    node.expect_log("ignoring SIGHUP");
    assert_eq!(node.send("GET", "/health/ready", "", "").status, 200);
}

#[test]
fn a_pause_within_the_session_breaks_no_connection() {
    let mut fleet = crate::fleet::Fleet::new(1);
    (1..=2).for_each(|id| fleet.start_with(id, &["--broker-session-timeout-ms=60000"]));
    crate::fleet::wait_until("node 2 is live", || fleet.broker(2)["fenced"] == false);
    fleet.nodes[&2].signal(Signal::STOP);
    std::thread::sleep(Duration::from_secs(3));
    assert!(!fleet.nodes[&1].log_lines().concat().contains("no data received"));
}
