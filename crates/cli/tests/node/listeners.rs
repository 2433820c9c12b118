//! Nodes with an internal and an external listener: each client gets the addresses of the listener that it used.

use std::collections::BTreeSet;
use std::fs;

use chronik_client::protocol::messages::describe_cluster::DescribeClusterRequest;
use chronik_client::protocol::messages::find_coordinator::FindCoordinatorRequest;
use chronik_client::protocol::{Str, messages::metadata::MetadataResponse};
use chronik_client::{Client, ClientOptions, To};
use chronik_node_launcher::{ClusterLayout, free_ports};
use serde_json::Value;
use tempfile::TempDir;

use crate::cluster::wait_for_status;
use crate::common::{Node, chronik, run, stderr, stdout};
use crate::security::make_certificates;
use crate::start_and_stop::fails;

const NODES: u16 = 3;

/// Starts a Raft cluster with the inner listeners at the first ports, and the outer ones at the next. The outer
/// listeners advertise `localhost`.
fn cluster(directory: &TempDir, first: u16) -> Vec<Node> {
    let layout = ClusterLayout::from_port(first, NODES);
    let start = |at: u16| {
        let (inner, outer) = (first + at, first + NODES + at);
        let mut command = chronik();
        command.args(layout.arguments(at + 1));
        command.args(["--listeners", &format!("OUTER://localhost:{outer},INTERNAL://127.0.0.1:{inner}")]);
        command.args(["--advertised-listeners", &format!("OUTER://localhost:{outer}")]);
        command.env("CHRONIK_INTER_BROKER_LISTENER_NAME", "INTERNAL");
        command.arg("--data-dir").arg(directory.path().join(format!("data-{at}")));
        Node::start_command(&mut command)
    };
    (0..NODES).map(start).collect()
}

async fn client(address: &str) -> Client {
    Client::connect(ClientOptions { bootstrap: address.to_owned(), ..ClientOptions::default() })
        .await
        .unwrap()
}

/// Returns every address that the node advertises to a client of `address`.
async fn advertised(address: &str) -> BTreeSet<String> {
    let client = client(address).await;
    let metadata: MetadataResponse = client.metadata(None, false).await.unwrap();
    let mut advertised: BTreeSet<String> =
        metadata.brokers.iter().map(|broker| format!("{}:{}", broker.host, broker.port)).collect();
    let request = DescribeClusterRequest { endpoint_type: 1, ..Default::default() };
    let described = client.send(To::Any, &request).await.unwrap();
    advertised.extend(described.brokers.iter().map(|broker| format!("{}:{}", broker.host, broker.port)));
    for group in ["a", "b", "c", "d", "e", "f"] {
        client.coordinator(group).await.unwrap();
        let request =
            FindCoordinatorRequest { coordinator_keys: vec![Str::from(group)], ..Default::default() };
        let found = client.send(To::Any, &request).await.unwrap().coordinators.remove(0);
        advertised.insert(format!("{}:{}", found.host, found.port));
    }
    advertised
}

#[test]
fn clients_get_the_addresses_of_their_listener() {
    let directory = TempDir::new().unwrap();
    let first = free_ports(2 * NODES).unwrap();
    let nodes = cluster(&directory, first);
    wait_for_status(&nodes[0], "three healthy nodes", |status: &Value| {
        let all_in = status["brokers"].as_array().is_some_and(|brokers| brokers.len() == 3);
        all_in && status["problems"].as_array().is_some_and(Vec::is_empty)
    });
    let all = |host: &str, first: u16| -> BTreeSet<String> {
        (first..first + NODES).map(|port| format!("{host}:{port}")).collect()
    };
    let (inner, outer) = (all("127.0.0.1", first), all("localhost", first + NODES));
    let runtime = tokio::runtime::Runtime::new().unwrap();
    for (addresses, title) in [(&inner, "inner"), (&outer, "outer")] {
        for address in addresses {
            assert_eq!(&runtime.block_on(advertised(address)), addresses, "{title}, by {address}");
        }
    }
    let by_outer = |args: &[&str]| {
        let output = run(&[args, &["--bootstrap-server", outer.first().unwrap()]].concat());
        assert!(output.status.success(), "{args:?}: {}", stderr(&output));
        stdout(&output)
    };
    by_outer(&["topic", "create", "t", "--partitions", "6"]);
    assert!(by_outer(&["topic", "describe", "t"]).contains("t"));
}

#[test]
fn each_listener_has_its_own_rules() {
    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
    make_certificates(&folder.path().join("certs"));
    fs::write(file("admin.pw"), "a long password\n").unwrap();
    let first = free_ports(2).unwrap();
    let (inner, outer) = (format!("localhost:{first}"), format!("localhost:{}", first + 1));
    let config = format!(
        "listeners = \"INNER://{inner},OUTER://{outer}\"\n\
         listener.security.protocol.map = \"INNER:PLAINTEXT,OUTER:SASL_SSL\"\n\
         listener.name.outer.sasl.enabled.mechanisms = \"SCRAM-SHA-512\"\n\
         listener.name.outer.ssl.client.auth = \"requested\"\n\
         listener.name.outer.ssl.truststore.location = {:?}\n\
         listener.name.outer.tls.certificate = {:?}\nlistener.name.outer.tls.key = {:?}\n\
         admin.password.file = {:?}\n",
        file("certs/ca.pem"),
        file("certs/node.pem"),
        file("certs/node.key"),
        file("admin.pw")
    );
    fs::write(file("chronik.toml"), config).unwrap();
    let mut node =
        Node::start_command(chronik().args(["standalone", "--ephemeral", "--config", &file("chronik.toml")]));
    let (ca, password) = (file("certs/ca.pem"), file("admin.pw"));
    let tls = ["--ca", &ca];
    let user = ["--ca", &ca, "--user", "admin", "--user-password-file", &password];
    let succeeds = |address: &str, who: &[&str]| {
        // The first command uses the Kafka protocol, the second HTTP.
        [["topic", "list"], ["cluster", "status"]]
            .map(|args| run(&[&args, who, &["--bootstrap-server", address]].concat()).status.success())
    };
    assert_eq!(succeeds(&inner, &[]), [true, true]);
    assert_eq!(succeeds(&inner, &tls), [false, false]);
    assert_eq!(succeeds(&outer, &[]), [false, false]);
    assert_eq!(succeeds(&outer, &tls), [false, false]);
    // A certificate does not stand in for a password.
    let both = ["certs/client.pem", "certs/client.key"].map(|name| fs::read_to_string(file(name)).unwrap());
    fs::write(file("both.pem"), both.concat()).unwrap();
    let with_certificate = |protocol: &str| {
        let properties = format!(
            "security.protocol={protocol}\nssl.truststore.location={ca}\nssl.keystore.location={}\n\
             sasl.mechanism=SCRAM-SHA-512\nsasl.username=admin\nsasl.password=a long password\n",
            file("both.pem")
        );
        fs::write(file("client.properties"), properties).unwrap();
        succeeds(&outer, &["--command-config", &file("client.properties")])
    };
    assert_eq!(with_certificate("SSL"), [false, false]);
    assert_eq!(with_certificate("SASL_SSL"), [true, true]);
    assert_eq!(succeeds(&outer, &user), [true, true]);
    node.expect_log("listener OUTER requires authentication");
}

/// As in Kafka, principal mapping rules apply only to clients that authenticate with their certificate.
#[test]
fn a_sasl_client_may_have_a_certificate_that_matches_no_rule() {
    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
    make_certificates(&folder.path().join("certs"));
    fs::write(file("admin.pw"), "a long password\n").unwrap();
    let config = format!(
        "listeners = \"SASL_SSL://127.0.0.1:0\"\nssl.client.auth = \"required\"\n\
         ssl.principal.mapping.rules = \"RULE:^CN=other$/other/\"\nssl.truststore.location = {:?}\n\
         tls.certificate = {:?}\ntls.key = {:?}\nadmin.password.file = {:?}\n",
        file("certs/ca.pem"),
        file("certs/node.pem"),
        file("certs/node.key"),
        file("admin.pw")
    );
    fs::write(file("chronik.toml"), config).unwrap();
    let node =
        Node::start_command(chronik().args(["standalone", "--ephemeral", "--config", &file("chronik.toml")]));
    let both = ["certs/client.pem", "certs/client.key"].map(|name| fs::read_to_string(file(name)).unwrap());
    fs::write(file("both.pem"), both.concat()).unwrap();
    let properties = format!(
        "security.protocol=SASL_SSL\nssl.truststore.location={}\nssl.keystore.location={}\n\
         sasl.mechanism=SCRAM-SHA-512\nsasl.username=admin\nsasl.password=a long password\n",
        file("certs/ca.pem"),
        file("both.pem")
    );
    fs::write(file("client.properties"), properties).unwrap();
    let client = file("client.properties");
    let listed = run(&["topic", "list", "--command-config", &client, "--bootstrap-server", &node.bootstrap]);
    assert!(listed.status.success(), "{}", stderr(&listed));
}

#[test]
fn invalid_listeners_are_reported() {
    let port = chronik_node_launcher::free_ports(1).unwrap();
    let both = format!("INNER://127.0.0.1:0,OUTER://127.0.0.1:{port},THIRD://localhost:{port}");
    fails(&["standalone", "--ephemeral", "--listeners", &both], 2, &["OUTER (127", "THIRD (localhost"]);
    let tls = "INNER://127.0.0.1:0,SSL://127.0.0.1:0";
    fails(
        &["standalone", "--ephemeral", "--listeners", tls],
        2,
        &["the listener SSL uses TLS", "listener.name.ssl.tls.certificate"],
    );
}
