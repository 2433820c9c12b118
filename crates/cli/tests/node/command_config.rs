//! Client properties, flags and exit codes of the commands.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::path::Path;

use crate::common::{Node, chronik, run, stderr, stdout};

pub fn write(folder: &Path, name: &str, text: &str) -> String {
    let path = folder.join(name);
    fs::write(&path, text).unwrap();
    path.to_str().unwrap().to_owned()
}

#[test]
fn the_file_selects_the_cluster_unless_a_flag_does() {
    let folder = tempfile::tempdir().unwrap();
    // This file stops any version from connecting. If its brokers are not read, the test ends here, before a
    // command could reach the default address.
    let invalid = write(folder.path(), "invalid", "bootstrap.servers=a:port\nsecurity.protocol=none");
    let rejected = stderr(&run(&["topic", "list", "--command-config", &invalid]));
    assert!(rejected.contains("bootstrap.servers in"), "{rejected}");

    let (staging, other) = (Node::start(&["--ephemeral"]), Node::start(&["--ephemeral"]));
    let text = format!("bootstrap.servers={}\nlinger.ms=5\nsasl.username=a\n", staging.bootstrap);
    let file = write(folder.path(), "staging.properties", &text);
    for node in [&staging, &other] {
        assert!(node.admin(&["topic", "create", "t"]).status.success());
    }
    let exists = |node: &Node| node.admin(&["topic", "describe", "t"]).status.success();
    let id = |node: &Node| node.send("GET", "/v1/cluster/status", "", "").json()["cluster_id"].clone();

    let deleted = run(&["topic", "delete", "t", "--command-config", &file]);
    assert_eq!((stdout(&deleted).as_str(), exists(&staging), exists(&other)), ("deleted t\n", false, true));
    let expected = format!(
        "warning: {file}: ignoring the property linger.ms: chronik does not use it\n\
         warning: {file}: ignoring the property sasl.username: security.protocol does not enable SASL\n\
         cluster {} at {} (bootstrap.servers in {file})\n",
        id(&staging).as_str().unwrap(),
        staging.bootstrap
    );
    assert_eq!(stderr(&deleted), expected);

    let deleted = other.admin(&["topic", "delete", "t", "--command-config", &file]);
    assert!(stderr(&deleted).ends_with(&format!(" at {} (--bootstrap-server)\n", other.bootstrap)));
    assert!(!exists(&other));
}

#[test]
fn destructive_commands_name_the_cluster() {
    let node = Node::start(&["--ephemeral"]);
    for command in [
        "topic empty t",
        "topic alter t --partitions 2",
        "topic elect t --unclean",
        "group delete g",
        "group reset-offsets g --topic t --to-latest --execute",
        "transaction abort x",
        "user delete u",
        "acl remove --topic t",
        "cluster remove-voter 7",
        "cluster drain 7",
        "cluster promote",
    ] {
        let printed = stderr(&node.admin(&command.split(' ').collect::<Vec<_>>()));
        let first = printed.lines().next().unwrap_or_default();
        assert!(first.starts_with("cluster ") && first.contains(&node.bootstrap), "{command}: {printed}");
    }
}

#[test]
fn produce_and_consume_use_their_properties() {
    let (node, folder) = (Node::start(&["--ephemeral"]), tempfile::tempdir().unwrap());
    assert!(node.admin(&["topic", "create", "t"]).status.success());
    for (command, property, flag) in [
        ("produce", "acks=2", &["--acks", "1"][..]),
        ("produce", "compression.type=rar", &["--compression", "lz4"]),
        ("consume", "isolation.level=dirty", &["--uncommitted"]),
    ] {
        let file = write(folder.path(), "client.properties", property);
        let args = [command, "t", "--command-config", &file];
        let rejected = stderr(&node.admin(&args));
        assert!(
            rejected.starts_with(&format!("error: {}", property.split('=').next().unwrap())),
            "{rejected}"
        );
        assert!(node.admin(&[&args, flag].concat()).status.success(), "{property}");
    }
}

#[test]
fn blank_lines_in_json_lines_are_skipped_and_the_registry_comes_from_the_file() {
    let (node, registry) = (Node::start(&["--ephemeral"]), Node::start(&["--ephemeral"]));
    let folder = tempfile::tempdir().unwrap();
    let schema = write(folder.path(), "n.avsc", "\"long\"");
    let file = write(
        folder.path(),
        "client.properties",
        &format!("schema.registry.url=http://{}", registry.bootstrap),
    );
    let produce = ["produce", "t", "--json", "--value-schema-file", &schema, "--command-config", &file];
    let produced = node.admin_with_input(&produce, "1\n\n \t\r\n2\n\n");
    assert!(produced.status.success(), "{}", stderr(&produced));
    assert_eq!(stdout(&node.admin(&["consume", "t", "--schema", "--command-config", &file])), "1\n2\n");
    assert_eq!(registry.send("GET", "/subjects", "", "").body, r#"["t-value"]"#);
    let with_tombstone = node.admin_with_input(&[&produce[..], &["--null-when-empty"]].concat(), "\n \n3\n");
    assert!(stdout(&with_tombstone).contains("\"records\": 2"), "{}", stdout(&with_tombstone));
}

#[test]
fn an_incomplete_search_fails() {
    for (problems, code) in [("[]", 0), (r#"["partition 1 has no leader"]"#, 1)] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let server = std::thread::spawn(move || {
            let mut stream = BufReader::new(listener.accept().unwrap().0);
            stream.by_ref().lines().find(|line| line.as_ref().unwrap().is_empty());
            let body = format!(r#"{{"hits":[{{"value":"found"}}],"problems":{problems}}}"#);
            write!(stream.get_mut(), "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len())
                .unwrap();
            let _ = stream.read_to_end(&mut Vec::new());
        });
        let searched = run(&["search", "t", "--bootstrap-server", &address]);
        assert_eq!((searched.status.code(), stdout(&searched).as_str()), (Some(code), "found\n"));
        server.join().unwrap();
    }
}

#[test]
fn a_tilde_is_the_home_directory_unless_data_is_already_there() {
    let folder = tempfile::tempdir().unwrap();
    let file = write(folder.path(), "chronik.toml", "data.dir = \"~/x\"");
    let config = || {
        let mut command = chronik();
        command.current_dir(folder.path()).env("HOME", "/home/a").args([
            "config",
            "--changed",
            "--config",
            &file,
        ]);
        command.output().unwrap()
    };
    assert!(stdout(&config()).contains(" /home/a/x "), "{}", stdout(&config()));
    // Where earlier versions stored the data.
    fs::create_dir_all(folder.path().join("~/x")).unwrap();
    let kept = config();
    assert!(
        stdout(&kept).contains(" ~/x ") && stderr(&kept).contains("is used instead of the home directory")
    );
}

#[test]
fn the_password_in_a_url_setting_is_not_listed() {
    let listed = stdout(&run(&["config", "--json", "--otlp-endpoint", "http://a:hunter2@127.0.0.1:1"]));
    // Without OAUTHBEARER, the node does not use this URL.
    let node =
        Node::start(&["--ephemeral", "--sasl-oauthbearer-jwks-endpoint-url", "http://a:hunter2@127.0.0.1:1"]);
    let described = stdout(&node.admin(&["cluster", "configs", "--node", "1", "--json"]));
    for text in [listed, described] {
        assert!(text.contains("http://[hidden]@127.0.0.1:1") && !text.contains("hunter2"), "{text}");
    }
}
