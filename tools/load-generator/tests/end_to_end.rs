//! Tests against a real broker: stalls, counting, verification, and the safety of existing topics.

#![allow(clippy::unwrap_used, reason = "that is how these tests fail")]

#[path = "end_to_end/broker.rs"]
mod broker;
#[path = "../src/message/stamp.rs"]
#[allow(dead_code, reason = "the tool uses what this test does not")]
mod stamp;

use broker::{Broker, bench, json};
use serde_json::Value;
use stamp::Stamp;
use std::time::{Duration, Instant};

fn latency<'a>(result: &'a Value, name: &str) -> &'a Value {
    &stream(result, name)["latency"]
}

fn stream<'a>(result: &'a Value, name: &str) -> &'a Value {
    let streams = result["streams"].as_array().unwrap();
    streams
        .iter()
        .find(|stream| stream["name"] == name)
        .unwrap_or_else(|| panic!("no stream {name} in {result}"))
}

/// Asserts that the histogram has exactly one sample per acknowledged message.
fn assert_one_sample_per_message(stream: &Value) {
    assert_eq!(stream["latency"]["count"], stream["counts"]["acknowledged"], "{stream}");
    assert_eq!(stream["messages"], stream["counts"]["acknowledged"], "{stream}");
}

/// A one-second broker pause shows as about one second of latency, unless it falls into the warm-up.
#[test]
fn a_stopped_broker_shows_in_the_open_loop() {
    let broker = Broker::start();
    let args = [
        "produce",
        "--rate",
        "500",
        "--acks",
        "all",
        "--warmup",
        "4s",
        "--duration",
        "6s",
        "--partitions",
        "1",
    ];
    let run = broker.bench(&args);
    // The first stall is in the warm-up, at least 2 s before its end; the second one is at least 1 s after
    // it.
    broker.wait_for_records(200);
    let first = broker.stall(Duration::from_secs(1));
    broker.wait_for_records(2_700);
    let second = broker.stall(Duration::from_secs(1));
    let (code, result) = json(run);
    assert_eq!(code, 0, "{result}");
    let stream = stream(&result, "produce");
    assert_one_sample_per_message(stream);
    // 500 per second for 6 s, regardless of stalls, plus or minus one for clock alignment.
    let messages = stream["messages"].as_u64().unwrap();
    assert!((2_999..=3_001).contains(&messages), "{messages} messages");
    let value = |name: &str| Duration::from_secs_f64(stream["latency"][name].as_f64().unwrap() / 1000.0);
    for quantile in ["p999_ms", "max_ms"] {
        let found = value(quantile);
        assert!(found >= second.mul_f64(0.9), "{quantile} {found:?} for a stall of {second:?}");
        // The margin covers draining the backlog on a busy machine.
        assert!(found < second + Duration::from_secs(2), "{quantile} {found:?} for a stall of {second:?}");
    }
    // Only a sixth of the messages were due during the stall, so the median is unaffected.
    assert!(value("p50_ms") < second / 2, "median {:?}", value("p50_ms"));
    // The warm-up is in the series, and its stall with it, but not in the counts.
    let series = stream["series"].as_array().unwrap();
    let warmup: Vec<_> = series.iter().filter(|second| second["second"].as_i64().unwrap() < 0).collect();
    let longest = warmup.iter().map(|second| second["max_ms"].as_f64().unwrap()).fold(0.0, f64::max);
    assert!(longest >= first.as_secs_f64() * 900.0, "{longest} ms in the warm-up for a stall of {first:?}");
    let whole = stream["whole_run"]["acknowledged"].as_u64().unwrap();
    assert!((4_999..=5_001).contains(&whole), "{whole} messages in the whole run");
}

/// A stall that lies in the warm-up does not show in the figures.
#[test]
fn the_warm_up_does_not_count() {
    let broker = Broker::start();
    let args = ["produce", "--rate", "500", "--warmup", "5s", "--duration", "1s", "--partitions", "1"];
    let run = broker.bench(&args);
    broker.wait_for_records(100);
    let stall = broker.stall(Duration::from_secs(2));
    let (code, result) = json(run);
    assert_eq!(code, 0, "{result}");
    let stream = stream(&result, "produce");
    assert_one_sample_per_message(stream);
    let messages = stream["messages"].as_u64().unwrap();
    assert!((499..=501).contains(&messages), "{messages} messages");
    let longest = stream["latency"]["max_ms"].as_f64().unwrap();
    assert!(longest < stall.as_secs_f64() * 900.0, "{longest} ms, and {stall:?} in the warm-up");
}

/// Closed loop, queue and consumers count alike, and each is verified.
#[test]
fn every_load_counts_every_message_once() {
    let broker = Broker::start();
    let short = ["--warmup", "500ms", "--duration", "1s", "--verify"];
    let loads: [&[&str]; 4] = [
        &["produce", "--acks", "1", "--clients", "3"],
        &[
            "produce",
            "--acks",
            "all",
            "--queue",
            "2000",
            "--linger",
            "5ms",
            "--compression",
            "zstd",
            "--payload",
            "ratio:3",
        ],
        &[
            "produce",
            "--acks",
            "all",
            "--idempotent",
            "--keys",
            "zipf:500",
            "--message-size",
            "uniform:64..2KiB",
        ],
        &["e2e", "--rate", "300", "--consumers", "2", "--acks", "all"],
    ];
    for load in loads {
        let (code, result) = json(broker.bench(&[load, &short].concat()));
        assert_eq!(code, 0, "{load:?}: {result}");
        for stream in result["streams"].as_array().unwrap() {
            assert_one_sample_per_message(stream);
            assert!(stream["messages"].as_u64().unwrap() > 0, "{load:?}: {result}");
        }
        let verified = &result["verification"];
        assert_eq!(verified["passed"], true, "{load:?}: {verified}");
        assert_eq!(verified["acknowledged"], stream(&result, "produce")["whole_run"]["acknowledged"]);
        assert_eq!(result["schema"], "chronik-bench/1");
    }
    assert_eq!(broker.topics(), Vec::<String>::new(), "each run removes its topic");
    let mixed = ["mixed", "--share", "1=70", "--share", "-1=30", "--consumers", "2", "--groups", "2"];
    let (code, result) = json(broker.bench(&[&mixed[..], &short].concat()));
    assert_eq!(code, 0, "{result}");
    let sent: u64 =
        ["acks=1", "acks=all"].iter().map(|name| stream(&result, name)["messages"].as_u64().unwrap()).sum();
    for group in ["consume-1", "consume-2"] {
        assert_one_sample_per_message(stream(&result, group));
        assert_eq!(stream(&result, group)["messages"].as_u64(), Some(sent), "{group}");
        assert!(latency(&result, group)["p50_ms"].as_f64().unwrap() > 0.0);
    }
}

/// The loss of an acknowledged record is detected and sets the exit code.
#[test]
fn a_lost_record_is_found() {
    let broker = Broker::start();
    let args = [
        "produce",
        "--topic",
        "victim",
        "--rate",
        "500",
        "--warmup",
        "0s",
        "--duration",
        "4s",
        "--partitions",
        "2",
        "--verify",
    ];
    let run = broker.bench(&args);
    broker.wait_for_records(500);
    let removed = broker.delete_records("victim", 2);
    let (code, result) = json(run);
    assert_eq!(code, 1, "{result}");
    let verified = &result["verification"];
    assert_eq!(verified["passed"], false);
    assert_eq!(verified["lost"].as_u64(), Some(removed), "{verified}");
    assert!(result["failures"][0].as_str().unwrap().contains("cannot be read back"), "{result}");
    assert!(verified["examples"][0].as_str().unwrap().contains("is lost"), "{verified}");
    assert_eq!(broker.topics(), Vec::<String>::new(), "the topic is removed all the same");
}

/// Corrupt, missing, duplicated and foreign records are distinguished.
#[test]
fn consumers_detect_damaged_records() {
    let broker = Broker::start();
    broker.create("damaged", 1);
    let mut values = Vec::new();
    for sequence in 0..100u64 {
        let mut value = vec![b'v'; 100];
        Stamp { run: 7, producer: 0, sequence, due_ns: 1 }.seal(&mut value);
        match sequence {
            10 => continue,
            20 => value[60] ^= 0x40,
            30 => values.push(value.clone()),
            _ => {}
        }
        values.push(value);
    }
    values.push(b"from another producer".to_vec());
    broker.produce("damaged", &values);
    let messages = values.len().to_string();
    let args = ["consume", "--topic", "damaged", "--use-existing", "--messages", &messages];
    let (code, result) = json(broker.bench(&args));
    assert_eq!(code, 1, "{result}");
    let found = &stream(&result, "consume")["integrity"];
    for (name, count) in [
        ("checked", values.len() as u64),
        ("lost", 2),
        ("corrupt", 1),
        ("duplicated", 1),
        ("foreign", 1),
        ("reordered", 0),
    ] {
        assert_eq!(found[name].as_u64(), Some(count), "{name} of {found}");
    }
    assert_eq!(broker.topics(), ["damaged"], "a topic that was there stays");
}

/// An existing topic is written to only with `--use-existing`, and is never deleted.
#[test]
fn topics_of_others_are_left_alone() {
    let broker = Broker::start();
    broker.create("theirs", 1);
    broker.produce("theirs", &[b"precious".to_vec()]);
    let load = ["produce", "--topic", "theirs", "--warmup", "0s", "--duration", "200ms", "--rate", "100"];
    let (code, said) = broker.bench(&load).finish();
    assert_eq!(code, 2, "{said}");
    assert!(said.contains("theirs already exists") && said.contains("--use-existing"), "{said}");
    assert_eq!(broker.end_offset("theirs"), 1);

    let lent = [&load[..], &["--use-existing", "--verify"]].concat();
    let (code, result) = json(broker.bench(&lent));
    assert_eq!(code, 0, "{result}");
    assert_eq!(broker.end_offset("theirs"), 21);
    assert_eq!(broker.topics(), ["theirs"]);
}

/// Each transaction is one sample, and consumers receive its messages right after the commit.
#[test]
fn transactions_are_counted_and_what_is_committed_arrives() {
    let broker = Broker::start();
    let short = ["--acks", "all", "--warmup", "200ms", "--duration", "1s", "--verify"];
    let each = ["--transactional", "--transaction-size", "10", "--clients", "2"];
    for command in ["produce", "e2e"] {
        let (code, result) = json(broker.bench(&[&[command], &short[..], &each[..]].concat()));
        assert_eq!(code, 0, "{command}: {result}");
        let produced = stream(&result, "produce");
        assert_one_sample_per_message(produced);
        let transactions = &produced["transactions"];
        let count = transactions["latency"]["count"].as_u64().unwrap();
        // Each client's first transaction may start before the measurement, and its last may end after it.
        let messages = produced["messages"].as_u64().unwrap();
        assert!(count > 0 && messages.abs_diff(count * 10) <= 20, "{command}: {result}");
        if command == "e2e" {
            assert_eq!(
                stream(&result, "e2e")["whole_run"]["acknowledged"],
                produced["whole_run"]["acknowledged"]
            );
        }
    }
    let read = ["consume", "--messages", "1000", "--transactional", "--transaction-size", "300"];
    let (code, result) = json(broker.bench(&read));
    assert_eq!((code, stream(&result, "consume")["messages"].as_u64()), (0, Some(1000)), "{result}");
}

/// After Ctrl-C, the partial result is printed and the topic is deleted.
#[test]
fn an_interrupted_run_prints_what_it_has_and_removes_its_topic() {
    let broker = Broker::start();
    let run = broker.bench(&["produce", "--rate", "500", "--warmup", "0s", "--duration", "300s", "--verify"]);
    broker.wait_for_records(300);
    let started = Instant::now();
    run.signal("INT");
    let (code, result) = json(run);
    assert!(started.elapsed() < Duration::from_secs(60), "{:?}", started.elapsed());
    assert_eq!((code, &result["interrupted"]), (0, &Value::Bool(true)), "{result}");
    assert!(stream(&result, "produce")["messages"].as_u64().unwrap() >= 100, "{result}");
    assert_one_sample_per_message(stream(&result, "produce"));
    assert_eq!(broker.topics(), Vec::<String>::new());
}

/// Invalid use exits with code 2, an explanation, and no result on standard output.
#[test]
fn invalid_use_is_rejected_with_a_reason() {
    let broker = Broker::start();
    for (args, reason) in [
        (&["produce", "--topic", "absent", "--use-existing"][..], "topic absent does not exist"),
        (&["produce", "--message-size", "20", "--verify"], "at least 36 bytes"),
        (&["produce", "--message-size", "2MiB"], "max.message.bytes"),
        (&["produce", "--acks", "0", "--verify"], "acks=0 guarantees nothing"),
        (&["produce", "--idempotent"], "--acks all"),
        (&["produce", "--transactional"], "--acks all"),
        (&["produce", "--rate", "5", "--queue"], "cannot be used with"),
        (&["produce", "--rate", "-1"], "invalid value '-1' for '--rate <RATE>'"),
        (&["produce", "--topic", "a b"], "found ' '"),
        (&["produce", "--duration", "0s"], "greater than zero"),
        (&["produce", "--duration", "soon"], "30s, 500ms"),
        (&["produce", "--clients", "200"], "--concurrency 128 is less than --clients 200"),
        (&["produce", "--replication-factor", "3"], "--replication-factor"),
        (&["produce", "--topic-config", "no.such=1"], "--topic-config"),
        (&["produce", "--payload", "file:/no/such/file"], "/no/such/file"),
        (&["produce", "-X", "no.such.setting=1"], "no.such.setting"),
        (&["produce", "--server-pids", "4294967294"], "4294967294"),
        (&["consume", "--from", "tail"], "--rate"),
        (&["consume", "--rate", "5"], "--from tail"),
        (&["consume", "--from", "tail", "--rate", "5", "--transactional"], "--from earliest"),
        (&["mixed", "--share", "1=50", "--share", "1=50"], "once"),
        (&["saturate", "--factor", "1"], "--factor"),
    ] {
        let (code, said) = broker.bench(args).finish();
        assert_eq!(code, 2, "{args:?}: {said}");
        assert!(said.contains(reason), "{args:?}: \"{reason}\" is missing in: {said}");
        assert!(said.lines().all(|line| !line.starts_with('{')), "{args:?} printed a result: {said}");
    }
    let unused = chronik_node_launcher::free_address().unwrap();
    let (code, said) = bench(&["produce", "--bootstrap-server", &unused, "--no-disk-probe"]).finish();
    assert_eq!(code, 2, "{said}");
    assert!(said.contains(&unused) && said.contains("refused"), "{said}");
    assert_eq!(broker.topics(), Vec::<String>::new(), "a rejected run leaves no topic");
}

/// `replay` counts only what the broker appended, reports a rejected batch, and deletes its topic.
#[test]
fn replayed_requests_are_counted_and_checked() {
    let broker = Broker::start();
    // The test ends the run, so that it does not depend on the machine's speed.
    let options = "--compression lz4 --max-in-flight 2 --warmup 0s --duration 10m --topic lz4";
    let run = broker.replay(&options.split(' ').collect::<Vec<_>>());
    broker.wait_for_records(10_000);
    run.signal("INT");
    let (code, result) = json(run);
    assert!(code == 0 && result["interrupted"] == true, "{result}");
    let figure = |name: &str| result[name].as_f64().unwrap();
    assert!(figure("records") > 0.0 && figure("records") <= broker.appended() as f64, "{result}");
    assert!(figure("megabytes_per_second") > 2.0 * figure("wire_megabytes_per_second"), "{result}");
    for name in ["cpu_ms_per_megabyte", "written_bytes_per_byte_received"] {
        assert!(result["server"][name].is_number(), "{name} in {result}");
    }

    let (code, said) = broker.replay(&["--topic-config", "max.message.bytes=1000"]).finish();
    assert!(code == 1 && said.contains("lower --batch-size"), "{said}");
    assert_eq!(broker.topics(), Vec::<String>::new());
}

/// A keyed load at a fixed rate counts every record once, and its groups fetch and commit.
#[test]
fn a_keyed_replay_is_followed_by_committing_groups() {
    let broker = Broker::start();
    let options = "--rate 200KB --batch-size 1KiB --partitions-per-request 4 --connections 3 --groups 2 \
        --consumers 2 --commit-interval 0s --series 100ms --warmup 0s --duration 10m";
    let run = broker.replay(&options.split(' ').collect::<Vec<_>>());
    broker.wait_for_records(3_000);
    run.signal("INT");
    let (code, result) = json(run);
    assert_eq!(code, 0, "{result}");
    let figure = |pointer: &str| result.pointer(pointer).unwrap().as_f64().unwrap();
    // Three records fit into a batch.
    assert_eq!(figure("/records"), figure("/requests") * 4.0 * 3.0, "{result}");
    assert!(figure("/requests") <= 1.0 + figure("/seconds") * 200e3 / (4.0 * 750.0), "{result}");
    assert!((1.0..=2.0 * figure("/records")).contains(&figure("/groups/records")), "{result}");
    assert!(figure("/groups/commit_latency/count") > 0.0 && figure("/series/0/seconds") >= 0.1, "{result}");
    assert_eq!(broker.topics(), Vec::<String>::new());
}

#[test]
fn a_series_includes_a_stall_and_the_end_of_the_run() {
    let broker = Broker::start();
    for step in ["100ms", "10m"] {
        let before = broker.appended();
        let run =
            broker.replay(&["--rate", "500KB", "--series", step, "--warmup", "0s", "--duration", "10m"]);
        broker.wait_for_records(before + 100);
        broker.stall(Duration::from_millis(500));
        run.signal("INT");
        let (_, result) = json(run);
        let points = result["series"].as_array().unwrap();
        assert!(!points.is_empty() && points.iter().all(|point| point["max_ms"] != 0.0), "{result}");
    }
}

/// The measurement ends when the backlog has been read, and the producers' records are not part of it.
#[test]
fn a_backlog_is_drained_beside_the_producers() {
    let broker = Broker::start();
    let options = "--backlog 8MiB --backlog-batch-size 64KiB --consumers 2 --warmup 0s --duration 10m";
    let (code, result) = json(broker.replay(&options.split(' ').collect::<Vec<_>>()));
    assert!(code == 0 && result["backlog"]["drained"] == true, "{result}");
    let records = |of: &Value| of["records"].as_u64().unwrap();
    assert_eq!(records(&result) + records(&result["backlog"]), broker.appended(), "{result}");
}

/// `replay --once` fetches exactly what it produced, and reports both phases.
#[test]
fn a_single_pass_measures_produce_and_the_first_fetch() {
    let broker = Broker::start();
    let (code, result) = json(broker.replay(&["--fetch", "1MiB", "--once"]));
    assert!(code == 0 && result["produce"]["requests"] == 64, "{result}");
    assert_eq!(result["fetch"]["records"], result["produce"]["records"], "{result}");
    let rate = |of: &Value| of["megabytes_per_second"].as_f64().unwrap();
    assert!(rate(&result) < rate(&result["produce"]).min(rate(&result["fetch"])), "{result}");
    assert!(result["cpu_ms_per_megabyte"].is_number(), "{result}");
}

/// `connect` and `replay` work with TLS and authentication. librdkafka loads need the `tls` feature, and report that.
#[test]
fn a_secured_broker_is_measured_with_credentials() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::secured(folder.path());
    let file = |name: &str| folder.path().join(name).display().to_string();
    let (ca, password) = (file("ca.pem"), file("admin.pw"));
    let user = ["--ca", &ca, "--user", "admin", "--user-password-file", &password];
    let short = ["--warmup", "0s", "--duration", "1s"];

    let (code, result) =
        json(broker.bench(&[&["connect", "--concurrency", "2"], &short[..], &user].concat()));
    assert_eq!(code, 0, "{result}");
    assert_one_sample_per_message(stream(&result, "connect"));
    assert!(stream(&result, "connect")["messages"].as_u64().unwrap() > 0, "{result}");

    let (code, result) = json(broker.replay(&[&["--fetch", "64KiB"], &short[..], &user].concat()));
    assert!(code == 0 && result["kind"] == "fetch", "{result}");

    let (code, said) = broker.bench(&[&["connect"], &short[..], &user[..2]].concat()).finish();
    assert_eq!(code, 0, "ApiVersions is served before authentication: {said}");
    let (code, said) = broker.bench(&[&["connect"], &short[..]].concat()).finish();
    assert!(code == 2 && said.contains("it may require TLS"), "{said}");

    let run = broker.bench(&[&["produce", "--verify"], &short[..], &user].concat());
    if cfg!(feature = "tls") {
        let (code, result) = json(run);
        assert!(code == 0 && result["verification"]["passed"] == true, "{result}");
    } else {
        let (code, said) = run.finish();
        assert!(code == 2 && said.contains("--features tls"), "{said}");
    }
}

/// The search tries rates up to the limit and records each step.
#[test]
fn saturation_tries_rates_until_the_limit() {
    let broker = Broker::start();
    let args = [
        "saturate",
        "--start-rate",
        "200",
        "--highest-rate",
        "400",
        "--p99-limit",
        "60s",
        "--warmup",
        "100ms",
        "--duration",
        "500ms",
        "--verify",
    ];
    let (code, result) = json(broker.bench(&args));
    assert_eq!(code, 0, "{result}");
    let steps = result["saturation"]["steps"].as_array().unwrap();
    assert_eq!(steps[0]["target_rate"], 200.0);
    assert_eq!(result["verification"]["passed"], true);
    // No rate meets a limit of one microsecond.
    let args = [
        "saturate",
        "--start-rate",
        "200",
        "--p99-limit",
        "1us",
        "--warmup",
        "0s",
        "--duration",
        "200ms",
        "--refine",
        "1",
    ];
    let (_, result) = json(broker.bench(&args));
    assert!(result["saturation"].get("knee_messages_per_second").is_none(), "{result}");
    // Two rates in a row, and one below them, each twice.
    assert_eq!(result["saturation"]["steps"].as_array().unwrap().len(), 6);
}
