//! The binary under the names of Kafka's scripts, and the startup of a node in the compatible image.

use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use chronik_node_launcher::free_address;

use crate::command_config::write;
use crate::common::{Node, chronik, data_dir, stderr, stdout};

const PROBES: [&str; 5] = [
    "kafka-topics --list",
    "/opt/kafka/bin/kafka-broker-api-versions.sh",
    "kafka-cluster.sh cluster-id",
    "kafka-metadata-quorum describe --status",
    "cub kafka-ready 1 0",
];

fn tool(address: &str, line: &str) -> Command {
    let (mut command, mut words) = (chronik(), line.split(' '));
    command.arg0(words.next().unwrap()).args(words).args(["--bootstrap-server", address]);
    command
}

/// Returns the output of a script, or its error.
fn run(address: &str, line: &str) -> Result<String, String> {
    let done = tool(address, line).output().unwrap();
    match done.status.code() {
        Some(0) => Ok(stdout(&done)),
        Some(1) => Err(stderr(&done)),
        other => panic!("{line} exited with {other:?}: {}", stderr(&done)),
    }
}

#[test]
fn kafka_topics_has_kafkas_flags_and_output() {
    let node = Node::start(&["--ephemeral"]);
    let topics = |flags: &str| run(&node.bootstrap, &format!("kafka-topics {flags}"));
    let create = "--create --topic a --partitions 2 --replication-factor 1 --config cleanup.policy=compact";
    assert_eq!(topics(create).unwrap(), "Created topic a.\n");
    assert!(topics(create).unwrap_err().contains("already exists"));
    assert_eq!(topics(&format!("{create} --if-not-exists")).unwrap(), "");
    topics("--alter --topic a --partitions 3").unwrap();
    let described = topics("--describe --topic a").unwrap();
    assert!(
        described.contains("\tPartitionCount: 3\tReplicationFactor: 1\tConfigs: cleanup.policy=compact\n")
    );
    assert!(described.ends_with("\tTopic: a\tPartition: 2\tLeader: 1\tReplicas: 1\tIsr: 1\n"), "{described}");
    assert_eq!(topics("--describe --under-replicated-partitions --unavailable-partitions").unwrap(), "");

    for name in ["ab", "b1", "b2"] {
        topics(&format!("--create --topic {name}")).unwrap();
    }
    topics("--delete --topic a,b.*").unwrap();
    topics("--delete --topic a --if-exists").unwrap();
    for (flags, error) in [
        ("--describe --topic a", "does not exist"),
        ("--delete", "--topic"),
        ("--delete --topic a)|(b", "not a regular expression"),
        ("--list --delete --topic ab", "cannot be used with"),
        ("--list --zookeeper zookeeper:2181", "ZooKeeper is not used"),
    ] {
        assert!(topics(flags).unwrap_err().contains(error), "{flags}");
    }
    assert_eq!(topics("--list --exclude-internal").unwrap(), "ab\n");
}

#[test]
fn health_checks_fail_and_init_commands_wait_until_the_broker_runs() {
    let (address, folder) = (free_address().unwrap(), tempfile::tempdir().unwrap());
    let file = write(folder.path(), "client.properties", "default.api.timeout.ms=100");
    for probe in PROBES {
        let error = run(&address, &format!("{probe} --command-config {file}")).unwrap_err();
        assert!(error.contains("cannot connect"), "{probe}: {error}");
    }
    let mut init = tool(&address, "kafka-topics --create --topic a");
    let mut init = init.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let warning = BufReader::new(init.stderr.as_mut().unwrap()).lines().next().unwrap().unwrap();
    assert!(warning.contains("retrying"), "{warning}");
    let _node = Node::start_command(chronik().args(["standalone", "--ephemeral", "--listen", &address]));
    assert_eq!(stdout(&init.wait_with_output().unwrap()), "Created topic a.\n");
    let expected = ["a\n", "(id: 1 rack: null) -> (\n\tProduce(0): ", "Cluster ID: ", "LeaderId: "];
    for (probe, text) in PROBES.iter().zip(expected) {
        assert!(run(&address, probe).unwrap().contains(text), "{probe}");
    }
    run(&address, "cub kafka-ready 1 0").unwrap();
    assert!(run(&address, "cub kafka-ready 2 0").unwrap_err().contains("1 of 2 brokers"));
}

#[test]
fn the_console_clients_write_and_read_keys() {
    let (node, folder) = (Node::start(&["--ephemeral"]), tempfile::tempdir().unwrap());
    let input = std::fs::File::open(write(folder.path(), "input", "key:value\n")).unwrap();
    let producer = "kafka-console-producer --topic a --property parse.key=true --property key.separator=:";
    assert!(tool(&node.bootstrap, producer).stdin(input).output().unwrap().status.success());
    let consume = |property: &str| {
        let consumer = "kafka-console-consumer --topic a --from-beginning --max-messages 1 --property";
        run(&node.bootstrap, &format!("{consumer} {property}"))
    };
    assert_eq!(consume("print.key=true").unwrap(), "key\tvalue\n");
    assert_eq!(consume("print.key=false").unwrap(), "value\n");
    assert!(consume("print.offset=true").unwrap_err().contains("only print.key and key.separator"));
}

#[test]
fn topics_exist_at_kafkas_log_line_and_existing_ones_are_not_changed() {
    let folder = tempfile::tempdir().unwrap();
    let describe_after_start = |topics: &str| {
        let mut command = chronik();
        command.args(["start", "--container", "--container-compat", "--listen", "127.0.0.1:0"]);
        command.args(["--data-dir", &data_dir(&folder)]).env("KAFKA_CREATE_TOPICS", topics);
        let mut node = Node::start_command(&mut command);
        node.expect_log("[KafkaServer id=1] started");
        run(&node.bootstrap, "kafka-topics --describe --exclude-internal").unwrap()
    };
    let first = describe_after_start("a:2:1:compact,b:2");
    assert!(
        first.contains("PartitionCount: 2\tReplicationFactor: 1\tConfigs: cleanup.policy=compact"),
        "{first}"
    );
    let second = describe_after_start("a:1:1:delete,b:3,c");
    assert!(second.strip_prefix(&first).is_some_and(|rest| rest.starts_with("Topic: c\t")), "{second}");
}

#[test]
fn two_cleanup_policies_belong_to_one_topic() {
    for (separator, topics) in [
        (";", "x:1:1:compact,delete;y:1:1:compact,delete;k:1:1"),
        ("", "x:1:1:compact, delete,y:1:1:delete,compact,k:1:1"),
    ] {
        let mut command = chronik();
        command.args([
            "start",
            "--container",
            "--container-compat",
            "--ephemeral",
            "--listen",
            "127.0.0.1:0",
        ]);
        command.env("KAFKA_CREATE_TOPICS", topics).env("KAFKA_CREATE_TOPICS_SEPARATOR", separator);
        let mut node = Node::start_command(&mut command);
        node.expect_log("[KafkaServer id=1] started");
        assert_eq!(run(&node.bootstrap, "kafka-topics --list --exclude-internal").unwrap(), "k\nx\ny\n");
        let described = run(&node.bootstrap, "kafka-topics --describe --topic x,y").unwrap();
        assert_eq!(described.matches("cleanup.policy=compact,delete").count(), 2, "{described}");
    }
    let own = crate::common::run(&["config", "--container-topics", "y:1:1:compact,delete"]);
    assert!(stderr(&own).contains("write y:1:1:compact+delete"), "{own:?}");
}

#[test]
fn the_console_clients_handle_missing_topics_keys_and_records() {
    let (node, folder) = (Node::start(&["--ephemeral"]), tempfile::tempdir().unwrap());
    let consumer = "kafka-console-consumer --topic a --property print.key=true";
    let read_all = format!("{consumer} --from-beginning --timeout-ms 100");
    assert_eq!(run(&node.bootstrap, &read_all).unwrap(), "");
    let mut waiting = tool(&node.bootstrap, &format!("{consumer} --max-messages 1 --timeout-ms 30000"));
    let mut waiting = waiting.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let warning = BufReader::new(waiting.stderr.as_mut().unwrap()).lines().next().unwrap().unwrap();
    assert!(warning.contains("waiting for it"), "{warning}");
    let produce = |has_keys: bool, text: &str| {
        let input = std::fs::File::open(write(folder.path(), "input", text)).unwrap();
        let line = format!("kafka-console-producer --topic a --property parse.key={has_keys}");
        tool(&node.bootstrap, &line).stdin(input).output().unwrap()
    };
    assert!(produce(false, "v\n").status.success());
    assert_eq!(stdout(&waiting.wait_with_output().unwrap()), "null\tv\n");
    let failed = produce(true, "k\tw\nbare\nl\tx\n");
    assert!(!failed.status.success() && stderr(&failed).contains("line 2: no key separator"), "{failed:?}");
    let separator_in_key = format!("{read_all} --property key.separator=k");
    let all = tool(&node.bootstrap, &separator_in_key).output().unwrap();
    assert!(all.status.success() && stdout(&all).lines().count() == 2, "{all:?}");
    assert_eq!(stderr(&all), "no record arrived for 100ms (--timeout-ms)\n");

    let port = node.bootstrap.rsplit(':').next().unwrap();
    assert_eq!(run(&format!(":{port}"), "kafka-topics --list --topic a").unwrap(), "a\n");
    let hint = run(&format!("SSL://{}", node.bootstrap), "kafka-topics --list").unwrap_err();
    assert!(hint.contains("--command-config") && !hint.contains("--user"), "{hint}");
    let version = chronik().arg0("kafka-topics").arg("--version").output().unwrap();
    assert!(version.status.success() && stdout(&version).starts_with(env!("CARGO_PKG_VERSION")));
}

#[test]
fn scripts_authenticate_with_the_jaas_file_and_suggest_their_own_flags() {
    let (address, folder) = (free_address().unwrap(), tempfile::tempdir().unwrap());
    let mut command = chronik();
    command.args(["standalone", "--ephemeral", "--listeners", &format!("SASL_PLAINTEXT://{address}")]);
    command.env("CHRONIK_SASL_ENABLED_MECHANISMS", "PLAIN").env("CHRONIK_SASL_USERS", r#"a="se\"cret""#);
    command.env("CHRONIK_SUPER_USERS", "User:a");
    let _node = Node::start_command(&mut command);
    let sasl = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n";
    let server = "KafkaServer { M required username=b password=c; };";
    let both = format!(r#"{server} KafkaClient {{ M required username="a" password="se\"cret"; }};"#);
    for script in ["kafka-broker-api-versions", "kafka-console-producer --topic a"] {
        let errors = |properties: &str, jaas: &str| {
            let options =
                format!("-Djava.security.auth.login.config={} -Xmx1g", write(folder.path(), "jaas", jaas));
            let file = write(folder.path(), "client", properties);
            let mut command = tool(&address, &format!("{script} --command-config {file}"));
            stderr(&command.env("KAFKA_OPTS", options).output().unwrap())
        };
        assert_eq!(errors(sasl, &both), "");
        assert!(errors(sasl, server).contains("no KafkaClient section"));
        assert_eq!(errors(&format!("{sasl}sasl.username=a\nsasl.password=se\"cret"), server), "");
        let hint = errors("default.api.timeout.ms=2000", server);
        assert!(hint.matches("--command-config").count() == 1 && !hint.contains("--user"), "{hint}");
    }
}

#[test]
fn a_mounted_file_has_the_size_limit_of_any_configuration_file() {
    let folder = tempfile::tempdir().unwrap();
    let load = |bytes: usize| {
        write(folder.path(), "server.properties", &"#".repeat(bytes));
        chronik()
            .args(["config", "--container"])
            .env("KAFKA_MOUNTED_CONF_DIR", folder.path())
            .output()
            .unwrap()
    };
    assert!(load(5 << 20).status.success());
    assert!(stderr(&load(17 << 20)).contains("larger than 16777216 bytes"));
}
