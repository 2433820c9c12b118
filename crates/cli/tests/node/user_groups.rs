//! ACLs for groups: local groups, groups from tokens, and `chronik acl explain`.

use std::io::{BufRead, BufReader, Write};
use std::process::Output;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use chronik_access::ScramMechanism;
use chronik_base::ErrorCode;
use chronik_client::{Client, ClientOptions, Login, Mechanism, Security};
use chronik_node_launcher::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::command_config::write;
use crate::common::{HttpResponse, Node, stderr, stdout};
use crate::fleet::{Fleet, wait_until};

/// The files of secured nodes. All users have the same password.
struct Site {
    folder: TempDir,
    password: String,
}

impl Site {
    fn new() -> Self {
        let folder = TempDir::new().unwrap();
        Self { password: write(folder.path(), "password", "secret"), folder }
    }

    fn path(&self, name: &str) -> String {
        self.folder.path().join(name).display().to_string()
    }

    fn flags<'a>(&'a self, more: &[&'a str]) -> Vec<&'a str> {
        [&["--security", "required", "--admin-password-file", &self.password], more].concat()
    }

    /// Starts a node, and creates the user `alice`.
    fn start(&self, more: &[&str]) -> Node {
        let node = Node::start(&self.flags(more));
        self.admin(&node, &format!("user create alice --password-file {}", self.password));
        node
    }

    fn run(&self, node: &Node, user: &str, words: &str, input: &str) -> Output {
        let login = ["--user", user, "--user-password-file", &self.password];
        node.admin_with_input(&words.split(' ').chain(login).collect::<Vec<_>>(), input)
    }

    /// Runs a command that must succeed, and returns its standard output.
    fn admin(&self, node: &Node, words: &str) -> String {
        let output = self.run(node, "admin", words, "");
        assert!(output.status.success(), "{words}: {}", stderr(&output));
        stdout(&output)
    }

    /// Runs a command that must fail, and returns all that it printed.
    fn fails(&self, node: &Node, user: &str, words: &str, input: &str) -> String {
        let output = self.run(node, user, words, input);
        assert!(!output.status.success(), "{words}: {}", stdout(&output));
        stdout(&output) + &stderr(&output)
    }
}

fn basic(user: &str) -> String {
    format!("Authorization: Basic {}\r\n", BASE64_STANDARD.encode(format!("{user}:secret")))
}

fn get(node: &Node, credentials: &str, path: &str) -> HttpResponse {
    node.send("GET", path, credentials, "")
}

fn send(node: &Node, method: &str, credentials: &str, path: &str, body: &Value) -> HttpResponse {
    node.send(method, path, &format!("{credentials}Content-Type: application/json\r\n"), &body.to_string())
}

fn produce(node: &Node, credentials: &str, value: &str) -> u16 {
    let records = json!({ "records": [{ "value": value, "partition": 0 }] });
    send(node, "POST", credentials, "/v1/topics/orders/records", &records).status
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in: {text}");
}

/// Gives `staff` the order topics, and denies them to `suspended`.
fn create_acls(site: &Site, node: &Node) {
    site.admin(node, "acl allow group:staff read,write --topic orders* --group billing");
    site.admin(node, "acl deny Group:suspended all --topic *");
}

#[test]
fn a_group_decides_on_every_surface_and_for_open_connections() {
    let site = Site::new();
    let mut node = site.start(&["--ephemeral", "--audit-topic", "audit"]);
    let (admin, alice) = (basic("admin"), basic("alice"));
    site.admin(&node, "topic create orders -p 1 --search");
    create_acls(&site, &node);
    assert_eq!(produce(&node, &admin, "first"), 200);
    assert_eq!(
        send(&node, "POST", &admin, "/subjects/orders-value/versions", &json!({ "schema": "\"int\"" }))
            .status,
        200
    );
    wait_until("the record is indexed", || get(&node, &admin, "/v1/search/orders").json()["count"] == 1);

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let login = Login::new(Mechanism::Scram(ScramMechanism::Sha512), "alice", "secret".into());
    let security = Security::new(None, Some(login)).unwrap();
    let options = ClientOptions { bootstrap: node.bootstrap.clone(), security, ..ClientOptions::default() };
    let client = runtime.block_on(Client::connect(options)).unwrap();
    let check = |is_allowed: bool| {
        let metadata = runtime.block_on(client.metadata(Some(&["orders"]), false)).unwrap();
        let error = if is_allowed { ErrorCode::None } else { ErrorCode::TopicAuthorizationFailed };
        assert_eq!(metadata.topics[0].error_code, error.code());
        assert_eq!(site.run(&node, "alice", "produce orders", "a\n").status.success(), is_allowed);
        assert_eq!(site.run(&node, "alice", "consume orders", "").status.success(), is_allowed);
        let status = if is_allowed { 200 } else { 403 };
        assert_eq!(produce(&node, &alice, "b"), status);
        for path in [
            "/v1/topics/orders/partitions/0/records",
            "/v1/search/orders",
            "/v1/es/orders/_search",
            "/subjects/orders-value/versions/1",
            "/console/topics/orders/records",
        ] {
            assert_eq!(get(&node, &alice, path).status, status, "{path}");
        }
    };
    check(false);
    assert_eq!(
        site.admin(&node, "user group add staff alice User:bob"),
        "added User:alice to staff\nadded User:bob to staff\n"
    );
    check(true);
    // A group's denial overrides the user's own allow too.
    site.admin(&node, "acl allow User:alice all --topic orders");
    site.admin(&node, "user group add Group:suspended alice");
    check(false);
    for path in
        ["/v1/topics/orders/partitions/0/records", "/v1/search/orders", "/console/topics/orders/records"]
    {
        let denial = get(&node, &alice, path).body;
        assert!(denial.contains("overrides any Allow") && !denial.contains("acl allow"), "{path}: {denial}");
    }
    site.admin(&node, "user group delete suspended");
    site.admin(&node, "acl remove --principal User:alice");
    check(true);

    let new = json!({ "name": "c", "format": "binary", "auto.offset.reset": "earliest", "auto.commit.enable": false });
    assert_eq!(send(&node, "POST", &alice, "/consumers/billing", &new).status, 200);
    let partitions = json!({ "partitions": [{ "topic": "orders", "partition": 0 }] });
    assert_eq!(
        send(&node, "POST", &alice, "/consumers/billing/instances/c/assignments", &partitions).status,
        204
    );
    let poll = || get(&node, &alice, "/consumers/billing/instances/c/records?timeout=20000&max_bytes=1");
    assert_eq!(poll().json()[0]["offset"], 0);
    let mut stream = node.connect();
    write!(stream, "GET /v1/topics/orders/tail?from_start=true HTTP/1.1\r\nHost: localhost\r\n{alice}\r\n")
        .unwrap();
    let mut events = BufReader::new(stream).lines().map(Result::unwrap);
    assert!(events.any(|line| line.contains("first")));

    // Only the permission on the topic is lost.
    site.admin(&node, "acl allow User:alice read --group billing");
    assert_eq!(site.admin(&node, "user group remove staff alice"), "removed User:alice from staff\n");
    check(false);
    assert_eq!(poll().status, 403);
    assert!(events.any(|line| line.contains("TOPIC_AUTHORIZATION_FAILED")));

    let line = node.expect_log("remove User:alice from user group staff");
    assert_has(&line, "User:admin");
    wait_until("the audit topic has the change", || {
        site.admin(&node, "consume audit").contains("remove User:alice")
    });
    let records = site.admin(&node, "consume audit");
    let denials: Vec<&str> =
        records.lines().filter(|line| line.contains("TOPIC_AUTHORIZATION_FAILED")).collect();
    assert!(!denials.is_empty() && denials.iter().all(|line| line.contains("User:alice")), "{records}");
}

#[test]
fn groups_are_validated_limited_and_authorized() {
    let site = Site::new();
    let node = site.start(&["--ephemeral", "--max-user-group-memberships", "3"]);
    site.admin(&node, "user group add eu/sales alice bob");
    site.admin(&node, "user group add ops alice");
    let listed = |flags: &str| {
        serde_json::from_str::<Value>(&site.admin(&node, &format!("user group {flags} --json"))).unwrap()
    };
    let sales = json!({ "name": "eu/sales", "members": ["User:alice", "User:bob"] });
    assert_eq!(listed("list"), json!([sales, { "name": "ops", "members": ["User:alice"] }]));
    assert_eq!((listed("list --member bob"), listed("describe eu/sales")), (json!([sales]), sales));
    for (user, words, expected) in [
        ("admin", "user group add ops carol", "4 memberships, which exceeds max.user.group.memberships (3)"),
        ("admin", "user group add ops Group:other", "is a group"),
        ("admin", "user group add ops alice,bob", "pass the users separately"),
        ("admin", "user group add ops\u{202e} alice", "invisible character U+202E"),
        ("admin", "user group remove ops alice,bob", "User:alice,bob is not a member of ops"),
        ("admin", "user group add ops User:*", "name one user"),
        ("admin", "user group remove ops alicia", "User:alicia is not a member of ops"),
        ("admin", "user group delete none", "has no local members"),
        ("alice", "user group list", "requires Describe on Cluster"),
        ("alice", "user group add ops bob", "requires Alter on Cluster"),
    ] {
        assert_has(&site.fails(&node, user, words, ""), expected);
    }
    let patch = |body: Value| send(&node, "PATCH", &basic("admin"), "/v1/user-groups/ops", &body);
    for invalid in [
        json!({}),
        json!({ "add": ["a"], "remove": ["User:a"] }),
        json!({ "add": ["*"] }),
        json!({ "add": ["a,b"] }),
        json!({ "add": ["User: a"] }),
        json!({ "members": [] }),
    ] {
        assert_eq!(patch(invalid).status, 400);
    }
    // A replacement fits at the limit, and a dry run changes nothing.
    let replaced = patch(json!({ "add": ["carol"], "remove": ["alice"], "dry_run": true })).json();
    assert_eq!(replaced, json!({ "name": "ops", "added": ["User:carol"], "removed": ["User:alice"] }));

    let deleted = stderr(&site.run(&node, "admin", "user delete alice", ""));
    assert_has(&deleted, "alice remains a member of eu/sales, ops");
    let create = format!("user create alice --password-file {}", site.password);
    assert_has(&stderr(&site.run(&node, "admin", &create, "")), "alice is a member of eu/sales, ops");
    site.admin(&node, "user group remove * alice");
    assert_eq!(listed("list"), json!([{ "name": "eu/sales", "members": ["User:bob"] }]));
    assert_has(
        &stderr(&site.run(&node, "admin", "acl deny Group:opps all --cluster", "")),
        "Group:opps has no local members",
    );
    for (user, expected) in [("admin", "no Deny applies"), ("al@EXAMPLE.COM", "a Kerberos principal")] {
        let denied = site.run(&node, "admin", &format!("acl deny User:{user} read --topic other"), "");
        assert_has(&stderr(&denied), expected);
    }
    assert_has(&site.admin(&node, "acl list --principal group:opps"), "deny  Group:opps");
    assert_has(&site.fails(&node, "admin", "acl deny Groups:ops all --cluster", ""), "write Group:ops");
    assert_has(
        &stderr(&site.run(&node, "admin", "user group add ops al@EXAMPLE.COM", "")),
        "looks like a Kerberos principal",
    );
    assert_has(
        &site.admin(&node, "acl explain al@EXAMPLE.COM read orders"),
        "looks like a Kerberos principal",
    );
    assert_has(
        &site.fails(&node, "admin", "apply -", "user_groups: [{name: a, members: ['b,c']}]"),
        "separately",
    );
    site.admin(&node, "user group add ops User:Li,Al");
    let exported = site.admin(&node, "export --only user_groups");
    assert!(site.run(&node, "admin", "diff - --prune user_groups", &exported).status.success(), "{exported}");
}

#[test]
fn an_explanation_names_the_deciding_rule() {
    let site = Site::new();
    let node = site.start(&["--ephemeral"]);
    create_acls(&site, &node);
    site.admin(&node, "user group add staff alice");
    site.admin(&node, "acl deny Group:staff write --topic orders --host 10.0.0.0/8");
    assert_eq!(
        stdout(&site.run(&node, "alice", "acl explain alice write orders", "")),
        "allowed: User:alice may Write Topic:orders from 127.0.0.1\n  \
         reason: an ACL for the local group staff allows it, and none denies it\n  \
         ACL: allow Group:staff Write on Topic:orders* from any host\n  \
         local groups: staff\n  \
         for other hosts: deny Group:staff Write on Topic:orders from 10.0.0.0/8\n"
    );
    for (words, expected) in [
        ("alice write topic:orders --host 10.1.1.1", json!([false, "acl", "staff"])),
        ("alice read orders --claimed-group suspended", json!([false, "acl", "suspended"])),
        ("alice read orders --claimed-group a,suspended", json!([false, "acl", "suspended"])),
        ("alice read orders --claimed-group Group:a,suspended", json!([true, "acl", "staff"])),
        ("alice read orders --claimed-group cn=a,suspended", json!([true, "acl", "staff"])),
        ("User:alice describe Group:billing", json!([true, "acl", "staff"])),
        ("bob read orders", json!([false, "no_acl_allows", null])),
        ("alice alter cluster", json!([false, "no_acl_found", null])),
        ("admin alter cluster", json!([true, "super_user", null])),
    ] {
        let found: Value =
            serde_json::from_str(&site.admin(&node, &format!("acl explain {words} --json"))).unwrap();
        assert_eq!(json!([found["allowed"], found["rule"], found["group"]]), expected, "{words}");
    }
    for (words, expected) in [
        ("bob read orders", "requires Describe on the cluster"),
        ("alice read orders --claimed-group other", "requires Describe on the cluster"),
        ("alice read topic:orders*", "name one topic"),
        ("alice write group:billing", "Group has no operation write"),
    ] {
        assert_has(&site.fails(&node, "alice", &format!("acl explain {words}"), ""), expected);
    }
    let page = |user: &str| {
        get(
            &node,
            &basic("alice"),
            &format!("/console/access/explain?user={user}&operation=Read&kind=topic&resource=orders"),
        )
        .body
    };
    assert_has(&page("alice"), "an ACL for the local group staff allows it");
    assert_has(&page("bob"), "requires Describe on the cluster");

    for (flags, expected) in [
        (&[][..], "does not apply ACLs to any client"),
        (
            &["--authorizer-class-name=acl", "--allow-everyone-if-no-acl-found"],
            "allow.everyone.if.no.acl.found is true",
        ),
    ] {
        let open = Node::start(&[&["--ephemeral"], flags].concat());
        let text = stdout(&open.admin(&["acl", "explain", "ANONYMOUS", "read", "orders"]));
        assert!(text.starts_with("allowed") && text.contains(expected), "{text}");
    }
}

#[test]
fn the_console_changes_groups_for_administrators_only() {
    let site = Site::new();
    let mut node = site.start(&["--ephemeral"]);
    let post = |user: &str, path: &str, form: &str| {
        let headers = basic(user) + "Content-Type: application/x-www-form-urlencoded\r\n";
        node.send("POST", &format!("/console/access/{path}"), &headers, form).status
    };
    let page = |user: &str| get(&node, &basic(user), "/console/access").body;
    assert_eq!(["alice", "admin"].map(|user| post(user, "members", "group=staff&member=alice")), [403, 303]);
    assert_eq!(post("admin", "members", "group=staff&member=%3Cb%3E"), 303);
    assert_eq!(post("admin", "members", "group=staff&member=alice,bob"), 400);
    assert_has(&page("admin"), "User:&lt;b&gt;, User:alice");
    assert!(!page("alice").contains("staff"));
    assert_eq!([(); 2].map(|()| post("admin", "members/delete", "group=staff&member=alice")), [303, 400]);
    assert_eq!(["alice", "admin"].map(|user| post(user, "user-groups/delete", "group=staff")), [403, 303]);
    assert_has(&page("admin"), "There are no local groups");
    assert_has(&node.expect_log("delete user group staff"), "User:admin");
}

#[test]
fn a_file_declares_groups_and_cannot_lock_their_members_out() {
    let site = Site::new();
    let acls = "acls: [{principal: 'Group:ops', allow: [all], cluster: true}]";
    let file = |members: &str| format!("{{{acls}, user_groups: [{{name: ops, members: [{members}]}}]}}");
    let path = write(site.folder.path(), "cluster.yaml", &file("alice, 'User:bob'"));
    let mut node = site.start(&["--ephemeral", "--apply-file", &path]);
    assert_has(&node.expect_log("add User:bob to user group ops"), "Node:apply.file");
    let exported = site.admin(&node, "export");
    assert_has(&exported, "user_groups:\n  - name: ops\n    members:\n");
    assert!(site.run(&node, "alice", "diff - --prune user_groups,acls", &exported).status.success());

    let kept = site.run(&node, "alice", "apply -", &file("alice, carol"));
    assert_has(&stdout(&kept), "update user_group ops\n    User:carol: member\n");
    assert_has(&stderr(&kept), "kept without --prune user_groups: User:bob in ops");
    let without_alice = "user_groups: [{name: ops, members: [bob]}]";
    let denied = "acls: [{principal: 'Group:ops', deny: [alter], cluster: true}]";
    for (words, text) in [("apply - --prune user-groups", without_alice), ("apply -", denied)] {
        assert_has(&site.fails(&node, "alice", words, text), "User:alice can lose Alter on the cluster");
    }
    assert!(site.run(&node, "alice", "apply - --prune user_groups", &file("alice")).status.success());
    assert_eq!(site.admin(&node, "user group describe ops"), "MEMBER\nUser:alice\n");
}

#[test]
fn memberships_survive_a_restart_and_a_restore() {
    let site = Site::new();
    let (url, old, new) = (format!("file://{}", site.path("bucket")), site.path("old"), site.path("new"));
    std::fs::create_dir(site.path("bucket")).unwrap();
    let stop = |mut node: Node| {
        node.signal(Signal::TERM);
        assert_eq!(node.wait(), Some(0));
    };
    let start = |directory: &str| {
        let node = Node::start(&site.flags(&["--data-dir", directory, "--remote-storage-url", &url]));
        site.admin(&node, "cluster status --wait");
        node
    };
    let node = start(&old);
    site.admin(&node, &format!("user create alice --password-file {}", site.password));
    site.admin(&node, "topic create orders -p 1");
    create_acls(&site, &node);
    site.admin(&node, "user group add staff alice");
    site.admin(&node, "user group add suspended alice");
    stop(node);

    let node = start(&old);
    assert_eq!(produce(&node, &basic("alice"), "a"), 403);
    site.admin(&node, "storage sync");
    stop(node);

    let node = start(&new);
    assert_has(&site.admin(&node, &format!("cluster restore --from {url}")), "2 memberships in user groups");
    assert_eq!(produce(&node, &basic("alice"), "a"), 403);
    site.admin(&node, "user group remove suspended alice");
    assert_eq!(produce(&node, &basic("alice"), "a"), 200);
}

#[test]
fn local_and_claimed_groups_apply_to_a_request_for_another_node() {
    // The tokens are for the user `dana`, and expire in 2100.
    let provider: Value =
        serde_json::from_str(include_str!("../../../broker/tests/it/group_tokens.json")).unwrap();
    let token = |name: &str| provider["tokens"][name].as_str().unwrap();
    let bearer = |name: &str| format!("Authorization: Bearer {}\r\n", token(name));
    let site = Site::new();
    let keys = format!("file://{}", write(site.folder.path(), "keys.json", &provider["jwks"].to_string()));
    let secret = write(site.folder.path(), "cluster.secret", "0123456789abcdef0123456789abcdef");
    let flags = site.flags(&[
        "--cluster-secret-file",
        &secret,
        "--sasl-enabled-mechanisms=SCRAM-SHA-512,OAUTHBEARER",
        "--sasl-oauthbearer-groups-claim-name=groups",
        "--sasl-oauthbearer-jwks-endpoint-url",
        &keys,
    ]);
    let mut fleet = Fleet::new(1);
    (1..=2).for_each(|id| fleet.start_with(id, &flags));
    let (near, far) = (&fleet.nodes[&1], &fleet.nodes[&2]);
    wait_until("both nodes are ready", || {
        [near, far].iter().all(|node| get(node, "", "/health/ready").status == 200)
    });
    site.admin(near, "topic create orders -p 1 -r 1");
    site.admin(near, "topic reassign orders --replicas 0=2 --watch");
    create_acls(&site, near);
    // A read includes the changes made through any node, so the leader of the partition has them afterwards.
    let change = |words: &str| {
        site.admin(near, words);
        site.admin(far, "user group list")
    };
    change("user group add staff bob");
    assert_eq!(["none", "staff", "both"].map(|name| produce(near, &bearer(name), "a")), [403, 200, 403]);
    for (name, is_allowed) in [("staff", true), ("both", false)] {
        let text = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token={}",
            token(name)
        );
        let properties = write(site.folder.path(), "client.properties", &text);
        let run = |words: &[&str]| near.admin(&[words, &["--command-config", &properties]].concat());
        assert_eq!(run(&["consume", "orders"]).status.success(), is_allowed, "{name}");
        let group = if is_allowed { "staff allows" } else { "suspended denies" };
        assert_has(
            &stdout(&run(&["acl", "explain", "dana", "read", "orders"])),
            &format!("the claimed group {group}"),
        );
    }
    // A REST consumer has the groups of each request's token, not those of the first.
    let new = json!({ "name": "c", "format": "binary", "auto.offset.reset": "earliest", "auto.commit.enable": false });
    assert_eq!(send(near, "POST", &bearer("staff"), "/consumers/billing", &new).status, 200);
    let partitions = json!({ "partitions": [{ "topic": "orders", "partition": 0 }] });
    let instance = "/consumers/billing/instances/c";
    assert_eq!(
        send(near, "POST", &bearer("staff"), &format!("{instance}/assignments"), &partitions).status,
        204
    );
    let poll =
        |name| get(near, &bearer(name), &format!("{instance}/records?timeout=20000&max_bytes=1")).status;
    assert_eq!(["none", "both", "staff"].map(poll), [403, 403, 200]);
    assert_has(&change("user group add staff dana"), "User:bob, User:dana");
    assert_eq!(produce(near, &bearer("none"), "a"), 200);
    // A local denial overrides a claimed allow.
    change("user group add suspended dana");
    assert_eq!(produce(near, &bearer("staff"), "a"), 403);
}

#[test]
fn a_token_without_its_groups_claim_escapes_no_denial() {
    let provider: Value =
        serde_json::from_str(include_str!("../../../broker/tests/it/group_tokens.json")).unwrap();
    let bearer = format!("Authorization: Bearer {}\r\n", provider["tokens"]["none"].as_str().unwrap());
    let site = Site::new();
    let keys = format!("file://{}", write(site.folder.path(), "keys.json", &provider["jwks"].to_string()));
    for (flags, expected) in [(&[][..], 403), (&["--sasl-oauthbearer-allow-missing-groups"], 200)] {
        let common = [
            "--ephemeral",
            "--sasl-enabled-mechanisms=SCRAM-SHA-512,OAUTHBEARER",
            "--sasl-oauthbearer-groups-claim-name=absent",
            "--sasl-oauthbearer-jwks-endpoint-url",
            &keys,
        ];
        let node = site.start(&[&common, flags].concat());
        site.admin(&node, "topic create orders -p 1");
        site.admin(&node, "acl allow User:* read,write --topic *");
        site.admin(&node, "acl deny Group:interns read --topic orders");
        assert_eq!(produce(&node, &bearer, "a"), 200);
        let read = get(&node, &bearer, "/v1/topics/orders/partitions/0/records");
        assert_eq!(read.status, expected, "{flags:?}");
        assert_eq!(read.body.contains("sasl.oauthbearer.allow.missing.groups"), expected == 403);
    }
}

#[test]
fn a_rule_that_cannot_match_is_rejected_unless_it_is_literal() {
    let site = Site::new();
    let (node, admin) = (site.start(&["--ephemeral"]), basic("admin"));
    let cluster = get(&node, &admin, "/v1/cluster/status").json();
    let path = format!("/v3/clusters/{}/acls", cluster["cluster_id"].as_str().unwrap());
    let form_headers = format!("{admin}Content-Type: application/x-www-form-urlencoded\r\n");
    for (is_literal, flag, field) in [(false, "", ""), (true, " --literal", "&literal=literal")] {
        assert!(!site.admin(&node, "acl list").contains("pii"));
        let command = format!("acl deny Group:a read --topic *.pii{flag}");
        let file = format!(
            "acls: [{{principal: 'Group:b', deny: [read], topics: ['*.pii'], literal: {is_literal}}}]"
        );
        let body = json!({
            "resource_type": "TOPIC", "resource_name": "*.pii", "pattern_type": "LITERAL", "principal": "Group:c",
            "operation": "READ", "permission": "DENY", "literal": is_literal,
        });
        let form =
            format!("principal=Group:d&permission=deny&operation=Read&kind=topic&resource=*.pii{field}");
        let outputs = [site.run(&node, "admin", &command, ""), site.run(&node, "admin", "apply -", &file)]
            .map(|output| (output.status.success(), stdout(&output) + &stderr(&output)));
        let responses = [
            send(&node, "POST", &admin, &path, &body),
            node.send("POST", "/console/access/rules", &form_headers, &form),
        ]
        .map(|response| (response.status < 400, response.body));
        for (is_created, text) in outputs.into_iter().chain(responses) {
            assert_eq!((is_created, text.contains("common prefix")), (is_literal, !is_literal), "{text}");
        }
    }
    assert_has(&site.admin(&node, "cluster status --check"), "4 ACLs may never match");
    assert_has(&stderr(&site.run(&node, "admin", "acl list", "")), "deny Group:c Read Topic:*.pii: ");
    let exported = site.admin(&node, "export");
    site.admin(&node, "acl remove --topic *.pii");
    assert!(!site.admin(&node, "cluster status").contains("ACL"));
    assert!(site.run(&node, "admin", "apply -", &exported).status.success(), "{exported}");
}

#[test]
fn leaving_the_group_of_administrators_warns_of_a_lockout() {
    let site = Site::new();
    let node = site.start(&["--ephemeral"]);
    site.admin(&node, "acl allow Group:ops all --cluster");
    site.admin(&node, "user group add staff alice");
    for (words, warns) in [
        ("remove ops bob", false),
        ("remove staff alice", false),
        ("remove * alice", true),
        ("delete ops", true),
    ] {
        site.admin(&node, "user group add ops alice bob");
        let output = site.run(&node, "alice", &format!("user group {words}"), "");
        let has_warned = stderr(&output).contains("User:alice can lose Alter on the cluster");
        assert_eq!((output.status.success(), has_warned), (true, warns), "{words}");
    }
}
