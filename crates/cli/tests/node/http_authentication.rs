//! SCRAM over HTTP, and the mechanisms that a listener accepts there.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use chronik_access::ScramMechanism;
use chronik_client::{Client, ClientOptions, Login, Mechanism, Security, To};
use chronik_node_launcher::free_ports;
use chronik_protocol::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion,
};
use chronik_protocol::messages::create_delegation_token::CreateDelegationTokenRequest;
use tempfile::TempDir;

use crate::command_config::write;
use crate::common::{Node, chronik, run, stderr, stdout};

const PASSWORD: &str = "password-of-admin";

/// A node that requires authentication, without TLS.
fn start(settings: &str) -> (Node, TempDir) {
    let folder = tempfile::tempdir().unwrap();
    let password = write(folder.path(), "admin.pw", PASSWORD);
    let settings = format!("security = \"required\"\nadmin.password.file = {password:?}\n{settings}");
    let config = write(folder.path(), "chronik.toml", &settings);
    (Node::start_command(chronik().args(["standalone", "--ephemeral", "--config", &config])), folder)
}

const ANY_PORT: &str = "listen = \"127.0.0.1:0\"\n";

fn properties(folder: &TempDir, mechanism: &str, jaas_options: &str) -> String {
    let text = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\nsasl.jaas.config=M required {jaas_options};"
    );
    write(folder.path(), "client.properties", &text)
}

fn admin(folder: &TempDir, mechanism: &str) -> String {
    properties(folder, mechanism, &format!("username=admin password={PASSWORD}"))
}

fn basic(user: &str, password: &str) -> String {
    format!("Authorization: Basic {}\r\n", BASE64_STANDARD.encode(format!("{user}:{password}")))
}

/// Sends one request of Kafka's protocol as the administrator.
fn request<R: chronik_protocol::Request + Clone>(node: &Node, request: &R) -> R::Response {
    let login = Login::new(Mechanism::Scram(ScramMechanism::Sha512), "admin", PASSWORD.into());
    let security = Security::new(None, Some(login)).unwrap();
    let options = ClientOptions { bootstrap: node.bootstrap.clone(), security, ..ClientOptions::default() };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async { Client::connect(options).await.unwrap().send(To::Any, request).await.unwrap() })
}

/// Forwards connections to a node. Returns its address, and everything that clients have sent.
fn recording_proxy(node: &Node) -> (String, Arc<Mutex<Vec<u8>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, target) = (listener.local_addr().unwrap().to_string(), node.bootstrap.clone());
    let sent = Arc::new(Mutex::new(Vec::new()));
    let recorded = sent.clone();
    std::thread::spawn(move || {
        for client in listener.incoming() {
            let (mut client, mut server) = (client.unwrap(), TcpStream::connect(&target).unwrap());
            let (mut to_client, mut from_server) = (client.try_clone().unwrap(), server.try_clone().unwrap());
            std::thread::spawn(move || std::io::copy(&mut from_server, &mut to_client));
            let sent = sent.clone();
            std::thread::spawn(move || {
                let mut bytes = [0; 4096];
                while let Ok(count @ 1..) = client.read(&mut bytes) {
                    sent.lock().unwrap().extend_from_slice(&bytes[..count]);
                    server.write_all(&bytes[..count]).unwrap();
                }
                server.shutdown(Shutdown::Both)
            });
        }
    });
    (address, recorded)
}

#[test]
fn no_command_sends_the_password_of_a_scram_user() {
    let (node, folder) = start(ANY_PORT);
    let (proxy, sent) = recording_proxy(&node);
    let schema = write(folder.path(), "n.avsc", "\"long\"");
    for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
        let file = admin(&folder, mechanism);
        let run =
            |args: &[&str]| run(&[args, &["--bootstrap-server", &proxy, "--command-config", &file]].concat());
        for args in [
            &["topic", "create", "t", "--search", "--if-not-exists"][..],
            &["cluster", "status"],
            &["cluster", "lag"],
            &["produce", "t", "--value-schema-file", &schema],
        ] {
            let done = run(args);
            assert!(done.status.success(), "{args:?}: {}", stderr(&done));
        }
        // These two are authenticated, and then fail for reasons of their own.
        let searched = stderr(&run(&["search", "t", "("]));
        let promoted = stderr(&run(&["cluster", "promote"]));
        assert!(
            searched.contains("rejected the request") && promoted.contains("voter"),
            "{searched}{promoted}"
        );
    }
    let sent = String::from_utf8_lossy(&sent.lock().unwrap()).into_owned();
    assert!(sent.contains("authorization: SCRAM-SHA-256 sid=") && sent.contains("POST /subjects/"));
    assert!(!sent.contains("Basic") && !sent.contains(PASSWORD));

    // A recorded proof cannot be replayed.
    let proof = sent.lines().find(|line| line.starts_with("authorization: SCRAM-SHA-512 sid=")).unwrap();
    assert_eq!(node.send("GET", "/v1/cluster/status", &format!("{proof}\r\n"), "").status, 401);
}

#[test]
fn a_series_of_registry_requests_logs_in_once() {
    let (node, folder) = start(ANY_PORT);
    let (proxy, sent) = recording_proxy(&node);
    let entries = (0..50).map(|number| format!("- {{subject: s{number}, schema: '\"int\"'}}\n"));
    let file = write(folder.path(), "schemas.yaml", &format!("schemas:\n{}", String::from_iter(entries)));
    let login = admin(&folder, "SCRAM-SHA-256");
    let applied = run(&["apply", &file, "-b", &proxy, "--command-config", &login]);
    assert!(applied.status.success(), "{applied:?}");
    let sent = String::from_utf8_lossy(&sent.lock().unwrap()).into_owned();
    // A pause of a second ends the session, and a busy machine has a few.
    let (logins, requests) = (sent.matches("session=new").count(), sent.matches(" HTTP/1.1").count());
    assert!((1..=20).contains(&logins) && requests >= 200, "{logins} logins for {requests} requests");

    // A recorded session is of no use on another connection.
    let session =
        sent.lines().rfind(|line| line.starts_with("authorization: SCRAM-SHA-256 session=")).unwrap();
    assert_eq!(node.send("GET", "/subjects", &format!("{session}\r\n"), "").status, 401);
}

#[test]
fn a_flag_overrides_the_user_of_the_variable_and_a_wrong_password_is_named() {
    let (node, folder) = start(ANY_PORT);
    let file = admin(&folder, "SCRAM-SHA-256");
    let run = |args: &[&str]| {
        let mut command = chronik();
        command.env("CHRONIK_COMMAND_CONFIG", &file).args(args).args(["--bootstrap-server", &node.bootstrap]);
        command.output().unwrap()
    };
    let password = write(folder.path(), "alice.pw", "one");
    assert!(run(&["user", "create", "alice", "--password-file", &password]).status.success());
    let as_alice = |args: &[&str]| {
        stderr(&run(&[args, &["--user", "alice", "--user-password-file", &password]].concat()))
    };
    assert_eq!(as_alice(&["topic", "list"]), "");
    assert!(as_alice(&["cluster", "status"]).contains("\"User:alice\" is not authorized"));
    let impossible =
        ["cluster", "scale", "1", "--voters=1", "--replication-factor=1", "--min-insync-replicas=2"];
    assert!(as_alice(&impossible).contains("--min-insync-replicas 2 exceeds --replication-factor 1"));
    // A denial is not retried.
    let sizes = ["--voters=1", "--replication-factor=1", "--min-insync-replicas=1", "--wait=1h"];
    assert!(as_alice(&[&["cluster", "scale", "1"], &sizes[..]].concat()).contains("cannot scale to 1 node"));
    write(folder.path(), "alice.pw", "two");
    let expected =
        format!("error: {}: authentication of user alice with SCRAM-SHA-256 failed: ", node.bootstrap);
    for args in [["topic", "list"], ["cluster", "status"], ["search", "t"]] {
        let printed = as_alice(&args);
        assert!(printed.starts_with(&expected) && printed.contains("invalid credentials"), "{printed}");
    }
}

#[test]
fn a_delegation_token_works_for_both_protocols() {
    let (node, folder) = start(&format!("{ANY_PORT}delegation.token.secret.key = \"a key for the tokens\""));
    let token = request(&node, &CreateDelegationTokenRequest { max_lifetime_ms: -1, ..Default::default() });
    let options =
        format!("username=\"{}\" password=\"{}\"", &*token.token_id, BASE64_STANDARD.encode(&token.hmac));
    for (option, works) in [("tokenauth=\"true\"", true), ("", false)] {
        let file = properties(&folder, "SCRAM-SHA-256", &format!("{options} {option}"));
        for [noun, verb] in [["topic", "list"], ["cluster", "status"]] {
            let done = node.admin(&[noun, verb, "--command-config", &file]);
            assert_eq!(done.status.success(), works, "{}{}", stdout(&done), stderr(&done));
        }
    }
}

#[test]
fn each_listener_accepts_only_its_own_mechanisms() {
    let first = free_ports(2).unwrap();
    let keys = tempfile::tempdir().unwrap();
    let keys = write(keys.path(), "keys.json", r#"{"keys":[{"kty":"RSA","n":"AQAB","e":"AQAB"}]}"#);
    let (mut node, folder) = start(&format!(
        "listeners = \"A://127.0.0.1:{first},B://127.0.0.1:{}\"\n\
         listener.security.protocol.map = \"A:SASL_PLAINTEXT,B:SASL_PLAINTEXT\"\n\
         listener.name.a.sasl.enabled.mechanisms = \"SCRAM-SHA-512\"\n\
         listener.name.b.sasl.enabled.mechanisms = \"OAUTHBEARER\"\n\
         sasl.oauthbearer.jwks.endpoint.url = \"file://{keys}\"\n",
        first + 1
    ));
    let status = |node: &Node, header: &str| {
        let response = node.send("GET", "/v1/cluster/status", header, "");
        (response.status, response.json()["code"].as_str().unwrap_or_default().to_owned())
    };
    let disabled = (401, "mechanism_not_enabled".to_owned());
    assert_eq!(status(&node, &basic("admin", PASSWORD)).0, 200);
    assert_eq!(status(&node, "Authorization: Bearer a.b.c\r\n"), disabled);
    let other =
        stderr(&node.admin(&["cluster", "status", "--command-config", &admin(&folder, "SCRAM-SHA-256")]));
    assert!(other.contains("(sasl.enabled.mechanisms = SCRAM-SHA-512)"), "{other}");

    // A password counts only if it is set for an enabled mechanism.
    let (file, password) = (admin(&folder, "SCRAM-SHA-512"), write(folder.path(), "alice.pw", "one"));
    node.admin(&["user", "create", "alice", "--password-file", &password, "--command-config", &file]);
    assert_eq!(status(&node, &basic("alice", "one")).0, 403);
    let deletions =
        vec![ScramCredentialDeletion { name: "alice".into(), mechanism: ScramMechanism::Sha512.code() }];
    request(&node, &AlterUserScramCredentialsRequest { deletions, upsertions: Vec::new() });
    assert_eq!(status(&node, &basic("alice", "one")).0, 401);

    let log_in = |node: &Node| {
        let headers = format!(
            "Content-Type: application/x-www-form-urlencoded\r\nOrigin: http://{}\r\n",
            node.bootstrap
        );
        node.send("POST", "/console/sign-in", &headers, &format!("user=admin&password={PASSWORD}"))
    };
    let cookie = log_in(&node).header("set-cookie").split(';').next().unwrap().to_owned();
    assert_eq!(status(&node, &format!("Cookie: {cookie}\r\n")).0, 200);

    node.bootstrap = format!("127.0.0.1:{}", first + 1);
    assert_eq!(status(&node, &basic("admin", PASSWORD)), disabled);
    assert_eq!(log_in(&node).status, 401);
    let session = cookie.split_once('=').unwrap().1;
    assert_eq!(status(&node, &format!("Cookie: chronik-session-{}={session}\r\n", first + 1)).0, 401);
}

#[test]
fn configured_users_authenticate_only_on_their_own_listener() {
    let first = free_ports(2).unwrap();
    let (mut node, folder) = start(&format!(
        "listeners = \"A://127.0.0.1:{first},B://127.0.0.1:{}\"\n\
         listener.security.protocol.map = \"A:SASL_PLAINTEXT,B:SASL_PLAINTEXT\"\n\
         listener.name.a.sasl.users = \"alice=one\"\n\
         listener.name.b.sasl.users = \"alice=two\"\n\
         sasl.enabled.mechanisms = \"PLAIN,SCRAM-SHA-512\"\n\
         allow.everyone.if.no.acl.found = true\n",
        first + 1
    ));
    let form =
        format!("Content-Type: application/x-www-form-urlencoded\r\nOrigin: http://{}\r\n", node.bootstrap);
    let response = node.send("POST", "/console/sign-in", &form, "user=alice&password=one");
    let session = response.header("set-cookie").split(['=', ';']).nth(1).unwrap();
    for (port, status) in [(first, 200), (first + 1, 401)] {
        node.bootstrap = format!("127.0.0.1:{port}");
        for header in [basic("alice", "one"), format!("Cookie: chronik-session-{port}={session}\r\n")] {
            assert_eq!(node.send("GET", "/v1/cluster/status", &header, "").status, status, "{header}");
        }
        for mechanism in ["PLAIN", "SCRAM-SHA-512"] {
            let file = properties(&folder, mechanism, "username=alice password=one");
            let done = node.admin(&["cluster", "status", "--command-config", &file]);
            assert_eq!(done.status.success(), status == 200, "{}", stderr(&done));
        }
    }
}
