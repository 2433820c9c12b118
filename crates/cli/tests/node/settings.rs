//! Settings from environment variables, from files written by other programs, and with addresses in other brokers'
//! formats.

use std::process::Output;

use crate::common::{Node, chronik, run, stderr, stdout};
use crate::start_and_stop::fails;

/// `chronik config` with these variables and arguments.
fn config(variables: &[(&str, &str)], args: &[&str]) -> Output {
    chronik().args(["config", "--json"]).args(args).envs(variables.iter().copied()).output().unwrap()
}

fn value(output: &Output, name: &str) -> String {
    let rows: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    let row = rows.as_array().and_then(|rows| rows.iter().find(|row| row["name"] == name).cloned());
    row.unwrap_or_else(|| panic!("no {name}: {}", stderr(output)))["value"]
        .as_str()
        .unwrap_or_default()
        .to_owned()
}

#[test]
fn a_failed_write_to_standard_output_is_an_error() {
    for command in [&["config"][..], &["config", "--json"], &["completions", "bash"]] {
        let full = std::fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
        let output = chronik().args(command).stdout(full).output().unwrap();
        assert_eq!(output.status.code(), Some(1), "{command:?}");
        assert!(
            stderr(&output).contains("failed to write to standard output"),
            "{command:?}: {}",
            stderr(&output)
        );
    }
}

#[test]
fn settings_are_shown_with_their_source() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("chronik.toml");
    std::fs::write(&file, "num.partitions = 4\nflush = \"os\"\n").unwrap();
    let file = file.to_str().unwrap();
    let output = chronik()
        .args(["config", "--config", file, "--flush", "disk", "--json"])
        .env("CHRONIK_NODE_ID", "7")
        .output()
        .unwrap();
    let rows: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let row = |name: &str| rows.as_array().unwrap().iter().find(|row| row["name"] == name).unwrap().clone();
    assert_eq!(row("num.partitions")["value"], "4");
    assert_eq!(row("num.partitions")["source"], format!("{file}:1"));
    assert_eq!(row("flush")["value"], "disk");
    assert_eq!(row("flush")["source"], "flag");
    assert_eq!(row("node.id")["source"], "environment");
    assert_eq!(row("listen")["source"], "default");

    std::fs::write(file, "num.partitons = 4\n").unwrap();
    fails(&["config", "--config", file], 2, &["num.partitons", "num.partitions"]);
}

#[test]
fn empty_variables_are_ignored_and_unknown_ones_are_reported() {
    let empty = [("CHRONIK_NUM_PARTITIONS", ""), ("CHRONIK_CONFIG", ""), ("CHRONIK_ADVERTISE", " ")];
    assert_eq!(value(&config(&empty, &[]), "num.partitions"), "1");
    let unknown = config(&[("CHRONIK_PARTITIONS", "3"), ("CHRONIK_SERVICE_HOST", "10.0.0.1")], &[]);
    let text = stderr(&unknown);
    assert!(
        unknown.status.success()
            && text.contains("CHRONIK_PARTITIONS (the closest setting is CHRONIK_NUM_PARTITIONS)"),
        "{text}"
    );
    assert!(text.contains("CHRONIK_SERVICE_HOST"), "{text}");
    let misspelt = config(&[("CHRONIK_NUM_PARTITONS", "3")], &[]);
    assert!(!misspelt.status.success() && stderr(&misspelt).contains("did you mean CHRONIK_NUM_PARTITIONS?"));
    // A setting without effect is shown only if it is set, and has no flag.
    let inert = config(&[("CHRONIK_NUM_IO_THREADS", "4")], &[]);
    assert_eq!(value(&inert, "num.io.threads"), "4");
    assert!(stderr(&inert).contains("num.io.threads (environment) has no effect:"));
    assert!(!stdout(&config(&[], &[])).contains("num.io.threads"));
    assert_eq!(run(&["config", "--num-io-threads", "4"]).status.code(), Some(2));
}

#[test]
fn files_of_windows_programs_are_read() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("chronik.toml");
    let text = "# ü\r\nnum.partitions = 4\r\n";
    let wide: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [[&[0xef, 0xbb, 0xbf], text.as_bytes()].concat(), [&[0xff, 0xfe], &*wide].concat()] {
        std::fs::write(&file, bytes).unwrap();
        assert_eq!(value(&config(&[], &["--config", file.to_str().unwrap()]), "num.partitions"), "4");
    }
    std::fs::write(&file, b"num.partitions = 4\n# \xfc\n").unwrap();
    fails(&["config", "--config", file.to_str().unwrap()], 2, &["chronik.toml", "not valid UTF-8"]);
}

#[test]
fn kafka_property_names_are_translated() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("server.properties");
    std::fs::write(
        &file,
        "broker.id=0\nlisteners=PLAINTEXT://:9092\nlog.dirs=/tmp/kafka-logs\nnum.partitions=1\n",
    )
    .unwrap();
    let shown = config(&[], &["--config", file.to_str().unwrap()]);
    assert_eq!(value(&shown, "node.id"), "0");
    assert_eq!(value(&shown, "data.dir"), "/tmp/kafka-logs");
    assert_eq!(value(&config(&[], &["--broker-id", "5"]), "node.id"), "5");
    // TOML files use Chronik's names.
    let file = dir.path().join("chronik.toml");
    std::fs::write(&file, "broker.id=3\n").unwrap();
    fails(&["config", "--config", file.to_str().unwrap()], 2, &["chronik.toml:1", "use node.id = 3"]);
}

#[test]
fn a_kafka_data_directory_is_not_modified() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("meta.properties"), "version=1\n").unwrap();
    fails(
        &["standalone", "--listen", "127.0.0.1:0", "--data-dir", dir.path().to_str().unwrap()],
        17,
        &["Apache Kafka data", "data.dir"],
    );
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
}

#[test]
fn unusable_addresses_are_rejected() {
    for (address, write) in [
        ("SSL://kafka.example.com:9093", "use kafka.example.com:9093 here"),
        ("http://kafka.example.com:9092", "use kafka.example.com:9092"),
        ("kafka.example.com", "use kafka.example.com:9092"),
        ("0.0.0.0:9092", "the address at which this machine is reachable"),
        ("kafka.example.com:0", "1 to 65535"),
    ] {
        fails(&["config", "--advertise", address], 2, &["advertise", write]);
    }
    assert_eq!(
        value(&config(&[], &["--advertise", "PLAINTEXT://kafka.example.com:9092"]), "advertise"),
        "kafka.example.com:9092"
    );
    fails(&["config", "--listen", ":9092"], 2, &["listen", "use 0.0.0.0:9092", "[::]:9092"]);
}

#[test]
fn wildcard_addresses_bind_ipv4_or_dual_stack() {
    let is_served = |node: &Node, host: &str| {
        let port = node.bootstrap.rsplit(':').next().unwrap();
        run(&["topic", "list", "--bootstrap-server", &format!("{host}:{port}")]).status.success()
    };
    let start =
        |listen| Node::start_command(chronik().args(["standalone", "--ephemeral", "--listen", listen]));
    let four = start("0.0.0.0:0");
    assert!(is_served(&four, "127.0.0.1") && !is_served(&four, "[::1]"));
    if std::net::TcpListener::bind("[::1]:0").is_err() {
        return chronik_node_launcher::skip(
            "IPv6 is disabled; run `sudo sysctl net.ipv6.conf.lo.disable_ipv6=0`",
        );
    }
    let both = start("[::]:0");
    assert!(is_served(&both, "127.0.0.1") && is_served(&both, "[::1]"));
}

#[cfg(not(feature = "otlp"))]
#[test]
fn a_binary_without_opentelemetry_says_so() {
    let mut node = Node::start_command(
        chronik()
            .args(["standalone", "--ephemeral", "--listen", "127.0.0.1:0"])
            .env("OTEL_EXPORTER_OTLP_ENDPOINT", "http://127.0.0.1:4318"),
    );
    node.expect_log("this binary cannot export traces and metrics");
}
