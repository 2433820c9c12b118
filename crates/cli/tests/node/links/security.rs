//! Links from and to clusters that require TLS and authentication.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Output;

use base64::prelude::*;

use super::{Clusters, assert_contains, standalone, start};
use crate::common::{stderr, stdout};
use crate::fleet::{Fleet, wait_until};
use crate::security::{ADMIN, Secured};

fn attempt(cluster: &Secured, user: &str, words: &str) -> Output {
    cluster.run_as(user, &words.split(' ').collect::<Vec<_>>())
}

pub(super) fn admin(cluster: &Secured, words: &str) -> String {
    let output = attempt(cluster, "admin", words);
    assert!(output.status.success(), "{words}: {}{}", stdout(&output), stderr(&output));
    stdout(&output)
}

/// Writes a file, and returns its path.
pub(super) fn file(cluster: &Secured, name: &str, text: &str) -> String {
    fs::write(cluster.file(name), text).unwrap();
    cluster.file(name).display().to_string()
}

pub(super) fn create_alice(cluster: &Secured) {
    admin(
        cluster,
        &format!("user create alice --password-file {}", file(cluster, "alice.pw", "marked-secret-of-alice")),
    );
}

/// Returns the flag for a properties file as Java clients use it. It names `copy.pem`, a copy of the CA.
pub(super) fn source_config(source: &Secured, user: &str, password: &str) -> String {
    let ca = file(source, "copy.pem", &fs::read_to_string(source.file("certs/ca.pem")).unwrap());
    let address = &source.node.bootstrap;
    let properties = format!(
        "bootstrap.servers={address}\nsecurity.protocol=SASL_SSL\nssl.truststore.location={ca}\n\
         sasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule \
         required username=\"{user}\" password=\"{password}\";\n\
         schema.registry.url=https://{address}\nbasic.auth.user.info={user}:{password}\n"
    );
    format!("--source-config {}", file(source, "client.properties", &properties))
}

/// Returns the content of all files under `path`.
fn content(path: &Path) -> String {
    match fs::read_dir(path) {
        Ok(entries) => entries.map(|entry| content(&entry.unwrap().path())).collect(),
        Err(_) => String::from_utf8_lossy(&fs::read(path).unwrap()).into_owned(),
    }
}

#[test]
fn credentials_are_rotated_and_never_shown() {
    let (source, bucket) = (Secured::start(&[]), tempfile::tempdir().unwrap());
    create_alice(&source);
    admin(&source, "acl allow User:alice read,describe-configs --topic orders");
    admin(&source, "acl allow User:alice describe --group *");
    admin(&source, "topic create orders");
    let url = format!("--remote-storage-url=file://{}", bucket.path().display());
    let flags = [url.as_str(), "--log-level=trace", "--audit-topic=changes"];
    let mut target = standalone(&flags);
    let mirror = |target: &Fleet, value: &str| {
        admin(&source, &format!("produce orders --file {}", file(&source, "value", value)));
        wait_until(value, || stdout(&target.attempt("consume orders")).contains(value));
    };
    let printed = |target: &Fleet, code: i32, words: &str| {
        let output = target.attempt(words);
        assert_eq!(output.status.code(), Some(code), "{words}: {output:?}");
        stdout(&output) + &stderr(&output)
    };
    let config = source_config(&source, "alice", "marked-secret-of-alice");
    let mut shown = printed(&target, 0, &format!("link create old --topics orders {config}"));

    let rotate =
        |password: &str| format!("link alter old --json {}", source_config(&source, "admin", password));
    shown += &printed(&target, 1, &rotate("marked-secret-with-a-typo"));
    mirror(&target, "with the first password");
    shown += &printed(&target, 0, &rotate(ADMIN));
    admin(&source, "acl remove --principal User:alice");
    mirror(&target, "with the second password");

    wait_until("the changes are audited", || {
        stdout(&target.attempt("consume changes")).matches("properties=[hidden]").count() >= 3
    });
    for words in ["link list --json", "link status old --json", "link sync old", "export", "consume changes"]
    {
        shown += &printed(&target, 0, words);
    }
    shown += &target.nodes[&1].http("GET", "/metrics");
    shown += &target.nodes[&1].log_lines().join("\n");

    fs::remove_file(source.file("copy.pem")).unwrap();
    start(&mut target, &flags);
    mirror(&target, "without the file");
    target.ok("topic alter orders --set remote.storage.enable=true --set retention.ms=987654321");
    target.ok("storage sync");
    shown += &target.nodes[&1].log_lines().join("\n");
    target.nodes.clear();
    assert_eq!(shown.lines().find(|line| line.contains("marked-secret")), None);
    let mut stored = content(bucket.path());
    let images = stored.split("\"metadata\":\"").skip(1).filter_map(|rest| rest.split('"').next());
    let images: Vec<u8> = images.flat_map(|image| BASE64_STANDARD.decode(image).unwrap()).collect();
    stored += &String::from_utf8_lossy(&images);
    assert!(stored.contains("987654321"), "the metadata must be readable, or this test checks nothing");
    assert!(stored.contains("without the file") && !stored.contains("marked-secret"));
}

#[test]
fn a_file_on_the_nodes_keeps_credentials_out_of_the_metadata_and_is_reloaded() {
    let source = Secured::start(&[]);
    create_alice(&source);
    admin(&source, "acl allow User:alice read,describe-configs --topic orders");
    admin(&source, "acl allow User:alice describe --group *");
    admin(&source, "topic create orders");
    source_config(&source, "alice", "marked-secret-of-alice");
    let directory = format!("--link-config-dir={}", source.file("").display());
    let mut target = standalone(&[&directory]);
    let create = |from: &str, name: &str| {
        format!("link create old --topics orders --from {from} --source-config-on-nodes {name}")
    };
    let address = &source.node.bootstrap;
    for (from, name, expected) in [
        (address, "../client.properties", "without a directory"),
        (address, "alice.pw", "write NAME.properties"),
        (address, "other.properties", "every node needs this file"),
        (&target.address(1), "client.properties", "sent only to its bootstrap.servers"),
    ] {
        assert_contains(&target.fails(&create(from, name)), expected);
    }
    source_config(&source, "alice", "marked-secret-with-a-typo");
    assert_contains(&target.fails(&create(address, "client.properties")), "its file on every node");
    source_config(&source, "alice", "marked-secret-of-alice");
    target.ok(&create(address, "client.properties"));
    let mirror = |target: &Fleet, value: &str| {
        admin(&source, &format!("produce orders --file {}", file(&source, "value", value)));
        wait_until(value, || stdout(&target.attempt("consume orders")).contains(value));
    };
    mirror(&target, "with the first password");
    source_config(&source, "admin", ADMIN);
    admin(&source, "acl remove --principal User:alice");
    mirror(&target, "with the second password");

    fs::remove_file(source.file("client.properties")).unwrap();
    start(&mut target, &[&directory]);
    wait_until("the file is missed", || stdout(&target.attempt("link status old")).contains("cannot read"));
    source_config(&source, "admin", ADMIN);
    mirror(&target, "with the restored file");
    target.nodes.clear();
    let stored = content(&target.data_dir(1).join("meta"));
    assert!(stored.contains("client.properties") && !stored.contains("marked-secret"));
}

#[test]
fn viewing_needs_describe_and_changing_needs_alter_on_the_cluster() {
    let source = standalone(&[]);
    let mut target = Secured::start(&[]);
    create_alice(&target);
    let denied = |words: &str, permission: &str| {
        let output = attempt(&target, "alice", &format!("link {words}"));
        assert_eq!(output.status.code(), Some(1), "{words}");
        assert_contains(&stderr(&output), &format!("requires {permission} on"));
    };
    denied("list", "Describe");
    denied("status old", "Describe");
    admin(&target, "acl allow User:alice describe --cluster");
    assert!(attempt(&target, "alice", "link list").status.success());
    let create = format!("create old --from {} --topics *", source.address(1));
    denied(&format!("{create} --dry-run"), "Alter");
    for words in [
        "pause old",
        "sync old",
        "recopy old --topics t",
        "promote old --topics t",
        "failover old --topics t --execute",
        "delete old",
    ] {
        denied(words, "Alter");
    }
    admin(&target, "acl allow User:alice alter --cluster");
    assert!(attempt(&target, "alice", &format!("link {create}")).status.success());
    assert_contains(&target.node.expect_log("create link old: "), "User:alice");
}

#[test]
fn acls_quotas_and_schemas_follow_but_passwords_do_not() {
    let (source, target) = (Secured::start(&[]), Secured::start(&[]));
    create_alice(&source);
    admin(&source, "topic create orders");
    admin(&source, "acl allow User:alice read --topic orders");
    admin(&source, "quota set --for-user alice producer_byte_rate=1MiB");
    let register = |subject: &str, schema: &str| {
        admin(&source, &format!("schema register {subject} {}", file(&source, "schema.avsc", schema)));
    };
    // Registering the subjects in alphabetical order would swap their ids.
    register("orders-value", "\"int\"");
    register("orders-key", "\"string\"");
    let config = source_config(&source, "admin", ADMIN);
    let syncs = "--sync-acls --sync-quotas --sync-schemas --sync-interval 200ms";
    assert_contains(&admin(&target, &format!("link create old --topics orders {syncs} {config}")), "SCRAM");
    let wait_synced = || {
        for words in ["acl list --principal User:alice", "quota list", "schema get orders-value --json"] {
            let expected = admin(&source, words);
            wait_until(words, || {
                attempt(&target, "admin", "link sync old");
                let output = attempt(&target, "admin", words);
                output.status.success() && stdout(&output) == expected
            });
        }
    };
    wait_synced();
    assert!(!admin(&target, "user list").contains("alice"));

    admin(&target, "acl allow User:local read --topic orders");
    admin(&source, "acl remove --principal User:alice");
    admin(&source, "quota delete --for-user alice");
    register("orders-value", "\"long\"");
    wait_synced();
    assert_contains(&admin(&target, "acl list"), "User:local");
}

#[test]
fn acls_follow_for_a_later_mirror_only_after_an_alter() {
    const ENDED: &str = "ACLs do not follow for payments-2";
    let (source, target) = (Secured::start(&[]), Secured::start(&[]));
    let add = |topic: &str| {
        admin(&source, &format!("topic create {topic} -p 1"));
        admin(&source, &format!("acl allow User:alice read --topic {topic}"));
    };
    let has_acl = |topic: &str| {
        admin(&target, "link sync old");
        admin(&target, "acl list --principal User:alice").contains(topic)
    };
    add("orders");
    let config = source_config(&source, "admin", ADMIN);
    admin(&target, &format!("link create old --topics orders --sync-acls {config}"));
    admin(&target, "link promote old --topics orders");
    add("payments-1");
    admin(&target, "link alter old --topics orders,payments-*");
    assert!(has_acl("payments-1"));

    admin(&target, "link promote old --topics payments-1");
    add("payments-2");
    assert!(!has_acl("payments-2"));
    assert_contains(&admin(&target, "link status old"), ENDED);
    admin(&target, "link alter old --sync-acls=false");
    admin(&target, "link alter old --sync-acls");
    assert!(has_acl("payments-2") && !admin(&target, "link status old").contains(ENDED));
}

#[test]
fn only_a_link_hides_the_metadata_from_other_users() {
    let mut clusters = Clusters::new();
    let metadata = clusters.target.data_dir(1).join("meta");
    let mode = || fs::metadata(&metadata).unwrap().permissions().mode() & 0o777;
    fs::set_permissions(&metadata, fs::Permissions::from_mode(0o755)).unwrap();
    start(&mut clusters.target, &[]);
    clusters.target.ok("topic create local");
    assert_eq!(mode(), 0o755);
    let _linked = clusters.linked();
    wait_until("only the owner has access", || mode() == 0o700);
}
