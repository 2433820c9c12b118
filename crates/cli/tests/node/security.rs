//! A node that requires authentication, with the commands of `docs/guides/security.md`.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Output;
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::common::{
    Node, api_versions_request, chronik, is_closed, receive_frame, run, send_frame, stderr, stdout,
};

/// The administrator's password.
pub const ADMIN: &str = "marked-secret-of-admin";
const ALICE: &str = "marked-secret-of-alice";
const STORE: &str = "marked-secret-of-store";

pub struct Secured {
    pub node: Node,
    folder: TempDir,
}

impl Secured {
    pub fn start(more: &[&str]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        make_certificates(&folder.path().join("certs"));
        fs::write(folder.path().join("admin.pw"), format!("{ADMIN}\n")).unwrap();
        fs::write(folder.path().join("alice.pw"), format!("{ALICE}\n")).unwrap();
        let config = folder.path().join("chronik.toml");
        fs::write(&config, format!("ssl.keystore.password = \"{STORE}\"\n")).unwrap();
        let file = |name: &str| folder.path().join(name);
        let mut command = chronik();
        command.args(["standalone", "--ephemeral", "--listen", "127.0.0.1:0", "--security", "required"]);
        command.arg("--tls-required").arg("--config").arg(&config).args(more);
        command.arg("--tls-certificate").arg(file("certs/node.pem"));
        command.arg("--tls-key").arg(file("certs/node.key"));
        command.arg("--admin-password-file").arg(file("admin.pw"));
        let node = Node::start_command(&mut command);
        Self { node, folder }
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub fn run_as(&self, user: &str, args: &[&str]) -> Output {
        let (ca, password) = (self.file("certs/ca.pem"), self.file(&format!("{user}.pw")));
        let who = ["--ca", ca.to_str().unwrap(), "--user", user, "--user-password-file"];
        self.node.admin(&[args, &who, &[password.to_str().unwrap()]].concat())
    }

    /// Creates Alice, who may use topics that begin with `orders`.
    fn create_alice(&self) -> Vec<Output> {
        let password = self.file("alice.pw");
        let create = ["user", "create", "alice", "--password-file", password.to_str().unwrap()];
        let allow = ["acl", "allow", "User:alice", "read,write,create", "--topic", "orders*"];
        let done = vec![self.run_as("admin", &create), self.run_as("admin", &allow)];
        assert!(done.iter().all(|output| output.status.success()), "{}", stderr(&done[1]));
        done
    }
}

pub fn make_certificates(folder: &Path) {
    let made = run(&["tls", "dev", "--out", folder.to_str().unwrap()]);
    assert!(made.status.success(), "{}", stderr(&made));
}

#[test]
fn a_delegation_token_authenticates_until_it_is_expired() {
    let key = tempfile::NamedTempFile::new().unwrap();
    fs::write(key.path(), "a cluster secret of more than thirty-two characters").unwrap();
    let secured = Secured::start(&["--cluster-secret-file", key.path().to_str().unwrap()]);
    secured.create_alice();
    let token_as = |user, words: &str| {
        secured.run_as(user, &Vec::from_iter(format!("delegation-token {words}").split(' ')))
    };
    let listed =
        |words| serde_json::from_slice::<serde_json::Value>(&token_as("alice", words).stdout).unwrap();
    let created = token_as("admin", "create --owner User:alice --max-lifetime 30d");
    assert!(stderr(&created).contains("delegation.token.max.lifetime.ms"), "{created:?}");
    let (properties, ca) = (secured.file("token.properties"), secured.file("certs/ca.pem"));
    let jaas = stdout(&created).lines().last().unwrap().to_owned();
    fs::write(&properties, format!("security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\n{jaas}\n"))
        .unwrap();
    let who = ["--ca", ca.to_str().unwrap(), "--command-config", properties.to_str().unwrap()];
    let create_topic = |name| secured.node.admin(&[&["topic", "create", name], &who[..]].concat());
    assert!(create_topic("orders").status.success() && !create_topic("other").status.success());

    let token = listed("list --json")[0].clone();
    assert!(token["owner"] == "User:alice" && token.get("hmac").is_none(), "{token}");
    assert!(jaas.contains(listed("list --json --show-hmac")[0]["hmac"].as_str().unwrap()));
    assert!(stderr(&token_as("alice", "create --owner bob")).contains("CreateTokens"));
    let id = token["id"].as_str().unwrap();
    assert!(
        stderr(&token_as("alice", &format!("renew {id} --period 3d"))).contains("earlier than requested")
    );
    let renewed = token_as("alice", &format!("renew {id} --period 1h"));
    assert!(renewed.status.success() && !stderr(&renewed).contains("earlier"), "{renewed:?}");
    assert!(listed("list --json")[0]["expiry_timestamp_ms"].as_i64() < token["expiry_timestamp_ms"].as_i64());
    assert!(stderr(&token_as("alice", &format!("expire {id} --after 2h"))).contains("expires earlier"));
    assert!(token_as("alice", &format!("expire {id}")).status.success());
    assert!(!create_topic("orders-2").status.success());
    assert!(stderr(&token_as("alice", &format!("renew {id}"))).contains("no token has this id"));
}

#[test]
fn the_line_for_a_client_has_a_name_of_the_certificate() {
    let folder = tempfile::tempdir().unwrap();
    let certificates = folder.path().join("certs");
    let made = run(&["tls", "dev", "--out", certificates.to_str().unwrap(), "--name", "node1.example"]);
    assert!(stdout(&made).ends_with("ca.pem --bootstrap-server node1.example:9092\n"), "{}", stdout(&made));
}

#[test]
fn an_authenticated_user_is_authorized_by_acls() {
    let secured = Secured::start(&[]);
    secured.create_alice();
    assert_eq!(stdout(&secured.run_as("alice", &["topic", "create", "orders-1"])), "created orders-1\n");
    let rejected = secured.run_as("alice", &["topic", "create", "other"]);
    assert!(stderr(&rejected).contains("TOPIC_AUTHORIZATION_FAILED"), "{}", stderr(&rejected));
    for (args, remedy) in [
        (&["group", "delete", "g"][..], "acl allow User:NAME Delete --group g"),
        (&["group", "alter", "g", "--unset", "share.isolation.level"], "User:NAME AlterConfigs --group g"),
    ] {
        let denied = secured.run_as("alice", args);
        assert!(denied.status.code() == Some(1) && stderr(&denied).contains(remedy), "{denied:?}");
    }
    let status = secured.run_as("alice", &["cluster", "status"]);
    assert!(stderr(&status).contains("chronik acl allow"), "{}", stderr(&status));
    assert!(secured.run_as("admin", &["cluster", "status"]).status.success());
    let anonymous = secured.node.admin(&["topic", "list"]);
    assert!(stderr(&anonymous).contains("--ca"), "{}", stderr(&anonymous));
    fs::write(secured.file("alice.pw"), "wrong").unwrap();
    let wrong = secured.run_as("alice", &["topic", "list"]);
    assert!(
        stderr(&wrong).contains("authentication of user alice with SCRAM-SHA-512 failed"),
        "{}",
        stderr(&wrong)
    );
}

#[test]
fn unauthenticated_requests_are_limited_in_size() {
    let mut node = Node::start(&["--ephemeral", "--security", "required"]);
    let mut anonymous = node.connect();
    send_frame(&mut anonymous, &api_versions_request());
    receive_frame(&mut anonymous);
    anonymous.write_all(&614_400_u32.to_be_bytes()).unwrap();
    assert!(is_closed(&mut anonymous));
    node.expect_log("sasl.server.max.receive.size");
}

#[test]
fn a_renewed_certificate_is_reloaded_without_a_restart() {
    let secured = Secured::start(&[]);
    assert!(secured.run_as("admin", &["topic", "list"]).status.success());
    let renewed = secured.file("renewed");
    make_certificates(&renewed);
    for name in ["node.key", "node.pem", "ca.pem"] {
        fs::copy(renewed.join(name), secured.file("certs").join(name)).unwrap();
    }
    // The clients trust only the new authority from now on.
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let listed = secured.run_as("admin", &["topic", "list"]);
        if listed.status.success() {
            return;
        }
        assert!(Instant::now() < deadline, "{}", stderr(&listed));
        std::thread::sleep(Duration::from_millis(200));
    }
}

#[test]
fn with_an_expired_certificate_clients_without_tls_are_served() {
    let folder = tempfile::tempdir().unwrap();
    let long_ago = 1_600_000_000_000;
    let files = chronik_auth::make_dev_certificates(folder.path(), &[], long_ago).unwrap();
    let (certificate, key) = (files.node.to_str().unwrap(), files.node_key.to_str().unwrap());
    let mut node = Node::start(&["--ephemeral", "--tls-certificate", certificate, "--tls-key", key]);
    node.expect_log("the certificate of CN=node expired on");
    assert!(node.admin(&["topic", "list"]).status.success());
    let rejected = node.admin(&["topic", "list", "--ca", files.authority.to_str().unwrap()]);
    assert!(!rejected.status.success());
}

#[test]
fn no_secret_is_ever_shown() {
    let secured = Secured::start(&["--log-level", "trace", "--audit-topic", "changes"]);
    let mut outputs = secured.create_alice();
    fs::write(secured.file("bob.pw"), "marked-secret-of-bob").unwrap();
    for args in
        [&["topic", "create", "orders"][..], &["topic", "list"], &["user", "list"], &["cluster", "status"]]
    {
        outputs.extend(["admin", "alice", "bob"].map(|user| secured.run_as(user, args)));
    }
    let changes = secured.run_as("admin", &["consume", "changes"]);
    assert!(stdout(&changes).contains("password of user alice"), "{}", stderr(&changes));
    outputs.push(changes);
    let config = secured.file("chronik.toml");
    for form in [&["config"][..], &["config", "--json"]] {
        outputs.push(run(&[form, &["--config", config.to_str().unwrap()]].concat()));
    }
    let written: String = outputs.iter().map(|output| stdout(output) + &stderr(output)).collect();
    assert!(written.contains("[hidden]"), "the password of the store is among the settings");
    let log = secured.node.log_lines().join("\n");
    assert!(log.contains("authentication failed"), "{log}");
    for (place, text) in [("the output", written), ("the log", log)] {
        let found = text.lines().find(|line| line.contains("marked-secret"));
        assert_eq!(found, None, "in {place}");
    }
}

#[test]
fn only_the_password_file_authenticates_the_administrator() {
    let folder = tempfile::tempdir().unwrap();
    make_certificates(folder.path());
    let file = |name: &str| folder.path().join(name).display().to_string();
    let both = ["client.pem", "client.key"].map(|name| fs::read_to_string(file(name)).unwrap());
    fs::write(file("both.pem"), both.concat()).unwrap();
    let (trusted, rules) = (file("ca.pem"), "RULE:^CN=client$/admin/");
    let mtls = ["--ssl-client-auth", "requested", "--ssl-truststore-location", &trusted];
    for (super_users, is_accepted) in [("User:ops", false), ("User:admin", true)] {
        let more = ["--ssl-principal-mapping-rules", rules, "--super-users", super_users];
        let mut secured = Secured::start(&[&mtls[..], &more].concat());
        let properties = format!(
            "security.protocol=SSL\nssl.truststore.location={}\nssl.keystore.location={}\n",
            secured.file("certs/ca.pem").display(),
            file("both.pem")
        );
        fs::write(file("client.properties"), properties).unwrap();
        let created =
            secured.node.admin(&["topic", "create", "t", "--command-config", &file("client.properties")]);
        assert_eq!(created.status.success(), is_accepted, "{}", stderr(&created));
        if !is_accepted {
            secured.node.expect_log("reserved for the password in admin.password.file");
        }
        let password = secured.file("alice.pw").display().to_string();
        let changed = secured.run_as("admin", &["user", "create", "admin", "--password-file", &password]);
        assert!(!changed.status.success() && stderr(&changed).contains("admin.password.file"), "{changed:?}");
    }
}
