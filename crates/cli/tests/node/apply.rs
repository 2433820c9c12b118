//! `chronik apply`, `diff` and `export`, and the setting `apply.file`.

use std::process::Output;

use serde_json::Value;
use tempfile::TempDir;

use crate::cluster::three_nodes_with;
use crate::common::{Node, chronik, data_dir, run, stderr, stdout};

const EVERYTHING: &str = r#"
cluster:
  configs: {log.retention.ms: 3d, num.partitions: 2}
  schema_compatibility: full
topics:
  - name: orders
    partitions: 3
    configs: {retention.ms: 30d, min.cleanable.dirty.ratio: 0.10, cleanup.policy: "delete, compact"}
  - name: events
groups:
  - {name: workers, configs: {share.delay.header: due, share.retry.backoff.ms: 5s}}
acls:
  - {principal: "User:app", allow: [read, write], topics: [orders*], groups: [app]}
quotas:
  - {user: <default>, client_id: batch, limits: {producer_byte_rate: 10MiB}}
schemas:
  - {subject: id, schema: '{"name": "Id", "type": "fixed", "size": 4}', compatibility: none}
  - {subject: orders-value, schema: '{"type": "array", "items": "Id"}', references: [{name: Id, subject: id}]}
  - {subject: a/b.proto, type: protobuf, schema: 'syntax = "proto3"; message B { int32 n = 1; } // b'}
  - {subject: ":.team:events-value", type: json, schema: '{ "type": "object" }'}
"#;
const WITH_ACLS: [&str; 2] = ["--authorizer-class-name=acl", "--super-users=User:ANONYMOUS"];
const PRUNE_ALL: &str = "--prune=topics,configs,groups,acls,quotas,schemas";
const APPLIED: &str = "applied the declared resources";

/// Checks the exit code, and returns all output.
#[track_caller]
fn exits(code: i32, output: &Output) -> String {
    let text = stdout(output) + &stderr(output);
    assert_eq!(output.status.code(), Some(code), "{text}");
    text
}

#[track_caller]
fn assert_contains(text: &str, expected: &[&str]) {
    assert!(expected.iter().all(|part| text.contains(part)), "{expected:?} in {text}");
}

fn write(directory: &TempDir, name: &str, text: &str) -> String {
    let path = directory.path().join(name);
    std::fs::write(&path, text).unwrap();
    path.to_str().unwrap().to_owned()
}

#[test]
fn an_export_has_no_diff_and_rebuilds_the_cluster() {
    let [node, copy] = [(); 2].map(|()| Node::start(&["--ephemeral", WITH_ACLS[0], WITH_ACLS[1]]));
    let diff = exits(1, &node.admin_with_input(&["diff", "-"], EVERYTHING));
    assert_contains(&diff, &["create topic orders\n    partitions: 3\n", "retention.ms: 30 days"]);
    assert_contains(&exits(0, &node.admin_with_input(&["apply", "-"], EVERYTHING)), &["applied 14 changes"]);
    let exported = stdout(&node.admin(&["export"]));
    assert_contains(&exported, &["share.delay.header: due"]);
    for text in [EVERYTHING, &exported, &stdout(&node.admin(&["export", "--json"]))] {
        exits(0, &node.admin_with_input(&["diff", "-", PRUNE_ALL], text));
    }
    exits(0, &copy.admin_with_input(&["apply", "-"], &exported));
    assert_eq!(stdout(&copy.admin(&["export"])), exported);

    let empty = "{cluster: {configs: {}}, topics: [], groups: [], acls: [], quotas: [], schemas: []}";
    exits(0, &node.admin_with_input(&["apply", "-"], empty));
    exits(1, &node.admin_with_input(&["apply", "-", PRUNE_ALL], empty));
    assert_eq!(stdout(&node.admin(&["export"])), exported);
    exits(0, &node.admin_with_input(&["apply", "-", PRUNE_ALL, "--allow-data-loss"], empty));
    assert_contains(
        &stdout(&node.admin(&["export"])),
        &["configs: {}", "topics: []", "\ngroups: []", "acls: []", "quotas: []", "schemas: []"],
    );
}

#[test]
fn an_export_names_what_stays_behind() {
    let node = Node::start(&["--ephemeral"]);
    assert_eq!(stderr(&node.admin(&["export"])), "");
    exits(
        0,
        &node.admin_with_input(
            &["apply", "-"],
            "{topics: [{name: t}], users: [{name: al, password_env: PATH}]}",
        ),
    );
    for (group, share) in [("billing", false), ("workers", true)] {
        let body = format!(r#"{{"topic": "t", "to": "earliest", "execute": true, "share": {share}}}"#);
        let reset = node.send(
            "POST",
            &format!("/v1/groups/{group}/offsets"),
            "Content-Type: application/json\r\n",
            &body,
        );
        assert_eq!(reset.status, 200, "{}", reset.body);
    }
    let expected = ["committed offsets (billing)", "queue state (workers)", "users (al)"];
    assert_contains(&stderr(&node.admin(&["export"])), &expected);
    assert_eq!(stderr(&node.admin(&["export", "--only=topics"])), "");
}

#[test]
fn environments_share_a_directory_of_base_files() {
    let (directory, node) = (TempDir::new().unwrap(), Node::start(&["--ephemeral"]));
    std::fs::create_dir_all(directory.path().join("base/schemas")).unwrap();
    let base = directory.path().join("base").display().to_string();
    assert_contains(&exits(1, &node.admin(&["apply", &base])), &["has no .yaml"]);
    for (name, text) in [
        (
            "base/1.yaml",
            "topics: [{name: a, partitions: 9, replication_factor: 3, configs: {min.insync.replicas: 2}}]",
        ),
        ("base/2.yml", "{topics: [{name: a, partitions: 6}], schemas: [{subject: s, file: schemas/s.json}]}"),
        ("base/schemas/s.json", "\"int\""),
        ("base/.1.yaml", "not a file of ours"),
        ("base/README.md", "nor this"),
    ] {
        write(&directory, name, text);
    }
    let staging =
        write(&directory, "staging.yaml", "topics: [{name: a, configs: {retention.ms: 6.048e+08}}]");
    assert_contains(&exits(1, &node.admin(&["apply", &base, &staging])), &["--max-replication-factor"]);
    let applied = exits(0, &node.admin(&["apply", &base, &staging, "--max-replication-factor=1"]));
    assert_contains(
        &applied,
        &["partitions: 6", "min.insync.replicas: 1", "retention.ms: 7 days", "create schema s"],
    );
}

#[test]
fn one_problem_prevents_all_changes() {
    let node = Node::start(&["--ephemeral", "--log-retention-hours=1"]);
    exits(
        0,
        &node.admin_with_input(
            &["apply", "-"],
            "topics: [{name: t, partitions: 2, configs: {retention.ms: 1d}}]",
        ),
    );
    let before = stdout(&node.admin(&["export"]));
    for (topic, diff_code, expected) in [
        ("name: t", 1, "retention.ms falls from 1 day to 1 hour"),
        ("name: t, partitions: 1", 2, "cannot shrink"),
        ("name: t, replication_factor: 2", 2, "chronik topic reassign t --replication-factor 2"),
        ("name: z, replication_factor: 2", 2, "INVALID_REPLICATION_FACTOR"),
        ("name: z, configs: {remote.storage.enable: true}", 2, "INVALID_CONFIG"),
        ("name: z, replicas: 2", 2, "stdin:2: unknown field"),
    ] {
        let text =
            format!("schemas: [{{subject: s, schema: '\"int\"'}}]\ntopics: [{{name: a}}, {{{topic}}}]");
        for (command, code) in [("diff", diff_code), ("apply", 1)] {
            assert_contains(
                &exits(code, &node.admin_with_input(&[command, "-", "--prune=configs"], &text)),
                &[expected],
            );
        }
    }
    assert_eq!(stdout(&node.admin(&["export"])), before);
}

#[test]
fn identical_runs_at_once_all_succeed() {
    let node = Node::start(&["--ephemeral"]);
    let file = |partitions: u8, names: std::ops::Range<u8>| {
        let topics =
            String::from_iter(names.clone().map(|n| format!("{{name: t{n}, partitions: {partitions}}},")));
        let users = String::from_iter(names.clone().map(|n| format!("{{name: u{n}, password_env: PATH}},")));
        let schemas = String::from_iter(names.map(|n| format!("{{subject: s{n}, schema: '\"int\"'}},")));
        format!("{{topics: [{topics}], schemas: [{schemas}], users: [{users}]}}")
    };
    for text in [file(1, 0..12), file(2, 6..18)] {
        let apply = || {
            node.admin_with_input(&["apply", "-", "--prune=topics,schemas,users", "--allow-data-loss"], &text)
        };
        std::thread::scope(|scope| {
            for run in [(); 3].map(|()| scope.spawn(apply)) {
                exits(0, &run.join().unwrap());
            }
        });
        exits(0, &node.admin_with_input(&["diff", "-", "--prune=topics,schemas,users"], &text));
    }
}

#[test]
fn a_lockout_needs_its_flag() {
    let node = Node::start(&["--ephemeral", WITH_ACLS[0], "--allow-everyone-if-no-acl-found"]);
    let acls = "acls: [{principal: 'User:*', allow: [describe], cluster: true}]";
    assert_contains(
        &exits(1, &node.admin_with_input(&["apply", "-"], acls)),
        &["User:ANONYMOUS can lose Alter"],
    );
    exits(0, &node.admin_with_input(&["apply", "-", "--allow-lockout"], acls));
    let undo = exits(1, &node.admin_with_input(&["apply", "-", "--prune=acls"], "acls: []"));
    assert_contains(&undo, &["needs the Alter operation", "nothing was changed"]);
}

#[test]
fn a_failure_half_way_reports_each_change() {
    let directory = TempDir::new().unwrap();
    let acls = "acls: [{principal: 'User:*', allow: [all], topics: [a]}, {principal: 'User:*', allow: [read], topics: [b]}]";
    let node =
        Node::start(&["--ephemeral", WITH_ACLS[0], "--apply-file", &write(&directory, "acls.yaml", acls)]);
    write(&directory, "int.avsc", "\"int\"");
    let text = "{topics: [{name: a}], schemas: [{subject: a-value, file: int.avsc}, {subject: b-value, file: int.avsc}]}";
    let file = write(&directory, "team.yaml", text);
    let expected = [
        "applied 1 of 3",
        "applied  create schema a-value",
        "failed   create schema b-value",
        "pending  create topic a",
    ];
    assert_contains(&exits(1, &node.admin(&["apply", &file])), &expected);
    let again: Value = serde_json::from_slice(&node.admin(&["apply", &file, "--json"]).stdout).unwrap();
    assert_eq!([&again["changes"][0]["status"], &again["changes"][1]["status"]], ["failed", "pending"]);

    let prune = node.admin_with_input(&["apply", "-", "--prune=topics"], "topics: [{name: a}]");
    assert_contains(&exits(0, &prune), &["applied 1 change"]);
}

#[test]
fn a_secured_node_applies_its_file_before_it_is_ready_and_never_destructively() {
    let directory = TempDir::new().unwrap();
    let (data, password) = (data_dir(&directory), write(&directory, "admin.pw", "admin-secret"));
    let file = write(&directory, "cluster.yaml", EVERYTHING);
    let start = || {
        let secured = ["--security=required", "--admin-password-file", &password, "--http-writes=off"];
        let node = Node::start(&[&secured[..], &["--data-dir", &data, "--apply-file", &file]].concat());
        let log = node.log_lines().join("\n");
        (node, log.split_once("serving Kafka and HTTP").unwrap().0.to_owned())
    };
    let (node, log) = start();
    assert_contains(&log, &[APPLIED, "changes=14"]);
    assert_eq!(log.matches("Node:apply.file").count(), 14, "{log}");
    drop(node);

    write(
        &directory,
        "cluster.yaml",
        "{acls: [], topics: [{name: orders, partitions: 1, configs: {retention.ms: 1d}}, {name: new}]}",
    );
    let (node, log) = start();
    assert_contains(&log, &["changes=1 skipped=2", "from 30 days to 1 day", "cannot shrink"]);
    let diff =
        node.admin_with_input(&["diff", "-", "--user=admin", "--user-password-file", &password], EVERYTHING);
    assert_contains(&exits(0, &diff), &["--prune topics: new"]);
}

#[test]
fn a_changed_password_is_detected_and_never_shown() {
    let directory = TempDir::new().unwrap();
    let [admin, first, own] =
        [("admin.pw", "admin-s3cret"), ("first.pw", "one-s3cret"), ("al.pw", "one-s3cret\n")]
            .map(|(name, text)| write(&directory, name, text));
    let acls = "acls: [{principal: 'User:al', allow: [describe], cluster: true}]";
    let file =
        write(&directory, "users.yaml", &format!("users: [{{name: al, password_file: al.pw}}]\n{acls}"));
    let node = Node::start(&[
        "--ephemeral",
        "--security=required",
        "--admin-password-file",
        &admin,
        "--apply-file",
        &file,
    ]);
    let run_as = |user: &str, password: &str, code, words: &[&str]| {
        let text =
            exits(code, &node.admin(&[words, &["--user", user, "--user-password-file", password]].concat()));
        assert!(!text.contains("s3cret"), "{text}");
        text
    };
    assert!(!run_as("admin", &admin, 0, &["diff", &file]).contains("warning"));
    write(&directory, "al.pw", "two-s3cret");
    assert_contains(
        &run_as("al", &first, 0, &["diff", &file]),
        &["were not compared", "requires Alter on the cluster"],
    );
    assert_contains(&run_as("admin", &admin, 1, &["diff", &file, "--json"]), &["(changed)"]);
    assert_contains(&run_as("admin", &admin, 0, &["apply", &file]), &["update user al"]);
    run_as("al", &first, 1, &["user", "list"]);
    run_as("al", &own, 0, &["user", "list"]);

    let by_variable = write(&directory, "env.yaml", "users: [{name: al, password_env: AL_PASSWORD}]");
    let diff = ["diff", &by_variable, "-b", &node.bootstrap, "--user=admin", "--user-password-file", &admin];
    exits(0, &chronik().args(diff).env("AL_PASSWORD", "two-s3cret\n").output().unwrap());
    let of_admin = write(&directory, "admin.yaml", "users: [{name: admin, password_file: al.pw}]");
    assert_contains(&run_as("admin", &admin, 2, &["diff", &of_admin]), &["comes from admin.password.file"]);

    let none = write(&directory, "none.yaml", "users: []");
    assert_contains(&run_as("admin", &admin, 0, &["apply", &none]), &["--prune users: al"]);
    assert_contains(&run_as("admin", &admin, 0, &["apply", &none, "--prune=users"]), &["delete user al"]);
    let log = node.log_lines().join("\n");
    assert!(log.contains("password of user al") && !log.contains("s3cret"), "{log}");
}

#[test]
fn a_node_does_not_start_with_a_file_that_it_cannot_apply() {
    let directory = TempDir::new().unwrap();
    let start = |text: &str| {
        let file = write(&directory, "cluster.yaml", text);
        exits(
            2,
            &run(&[
                "standalone",
                "--listen=127.0.0.1:0",
                "--data-dir",
                &data_dir(&directory),
                "--apply-file",
                &file,
            ]),
        )
    };
    assert_contains(&start("topics:\n- nam: a"), &["apply.file", "cluster.yaml:2: unknown field `nam`"]);
    assert!(!directory.path().join("data").exists());
    let rejected = start("topics: [{name: a, replication_factor: 3}]");
    assert!(
        rejected.contains("INVALID_REPLICATION_FACTOR") && !rejected.contains("serving Kafka"),
        "{rejected}"
    );
}

#[test]
fn a_rejected_file_is_a_problem_until_it_is_applied() {
    let directory = TempDir::new().unwrap();
    // The local retention exceeds the default retention.
    let text = "topics: [{name: a, configs: {remote.storage.enable: true, local.retention.ms: 2y}}]";
    let file = format!("--apply-file={}", write(&directory, "cluster.yaml", text));
    let store = format!("--remote-storage-url=file://{}/remote", directory.path().display());
    let mut nodes = three_nodes_with(&directory, |_| vec![file.clone(), store.clone()]);
    for node in &mut nodes {
        node.expect_log("failed to apply the declared resources");
    }
    assert_contains(
        &exits(1, &nodes[0].admin(&["cluster", "status", "--check"])),
        &[
            "node 1 cannot apply apply.file",
            "node 3 cannot apply",
            "local.retention.ms",
            "correct the declared",
        ],
    );
    assert_contains(&nodes[0].http("GET", "/metrics"), &["\nchronik_apply_failing 1", "\nchronik_ready 1"]);
    let default = write(&directory, "default.yaml", "cluster: {configs: {log.retention.ms: 3y}}");
    exits(0, &nodes[0].admin(&["apply", &default]));
    exits(0, &nodes[0].admin(&["cluster", "status", "--wait"]));
    assert_contains(&nodes[0].http("GET", "/metrics"), &["\nchronik_apply_failing 0"]);
}

#[test]
fn every_node_of_a_cluster_may_have_the_file() {
    let directory = TempDir::new().unwrap();
    let file = write(&directory, "cluster.yaml", EVERYTHING);
    let secret = write(&directory, "secret", "a cluster secret that is long enough");
    let flags = ["--apply-file", &file, "--cluster-secret-file", &secret, WITH_ACLS[0], WITH_ACLS[1]];
    let mut nodes = three_nodes_with(&directory, |_| flags.map(str::to_owned).to_vec());
    for node in &mut nodes {
        node.expect_log(APPLIED);
    }
    exits(0, &nodes[0].admin(&["diff", &file, PRUNE_ALL]));
    let exported = stdout(&nodes[0].admin(&["export"]));
    assert_eq!(
        (exported.matches("replication_factor: 3").count(), exported.matches("- subject:").count()),
        (2, 4)
    );
}

#[test]
fn topics_are_validated_against_the_declared_defaults() {
    let directory = TempDir::new().unwrap();
    let store = format!("--remote-storage-url=file://{}/remote", directory.path().display());
    let node = Node::start(&["--data-dir", &data_dir(&directory), &store]);
    for (default, name, config, code, expected) in [
        ("log.local.retention.ms: 5d", "a", "retention.ms: 1d", 1, "nothing was changed"),
        ("default.replication.factor: 3", "a", "", 1, "nothing was changed"),
        ("log.retention.ms: 3y", "a", "local.retention.ms: 2y", 0, "applied 2 changes"),
        ("log.retention.ms: 5y", "a", "local.retention.ms: 4y", 0, "applied 2 changes"),
        ("log.retention.hours: 1", "b", "", 0, "no effect while log.retention.ms is set"),
        ("log.roll.hours: 1, log.roll.ms: 1d", "b", "", 0, "no effect while log.roll.ms is set"),
    ] {
        let topic = format!("{{name: {name}, configs: {{remote.storage.enable: true, {config}}}}}");
        let text = format!("cluster: {{configs: {{{default}}}}}\ntopics: [{topic}]");
        assert_contains(&exits(code, &node.admin_with_input(&["apply", "-"], &text)), &[expected]);
    }
    assert_eq!(stdout(&node.admin(&["export", "--only=topics"])).matches("retention.ms").count(), 1);
}

#[test]
fn a_new_subject_gets_its_history_before_its_compatibility() {
    let history = r#"schemas:
- {subject: own, schema: '"int"', compatibility: full}
- {subject: own, schema: '"string"'}
- {subject: inherits, schema: '"int"'}
- {subject: inherits, schema: '"string"'}
"#;
    let directory = TempDir::new().unwrap();
    let node = Node::start(&["--ephemeral", "--apply-file", &write(&directory, "history.yaml", history)]);
    let exported = stdout(&node.admin(&["export"]));
    assert_eq!(
        ["- subject:", "compatibility:", "FULL"].map(|part| exported.matches(part).count()),
        [4, 1, 1]
    );
    let copy = Node::start(&["--ephemeral"]);
    exits(0, &copy.admin_with_input(&["apply", "-"], &exported));
    assert_eq!(stdout(&copy.admin(&["export"])), exported);
    let next = history.replace("string", "boolean");
    assert_contains(&exits(2, &copy.admin_with_input(&["diff", "-"], &next)), &["(FULL)", "(BACKWARD)"]);
}

#[test]
fn copied_records_keep_their_meaning() {
    let [node, copy, other] = [(); 3].map(|()| Node::start(&["--ephemeral"]));
    let entry = |subject: &str, [first, second]: [&str; 2]| {
        let fields =
            format!(r#"[{{"name": "{first}", "type": "long"}}, {{"name": "{second}", "type": "long"}}]"#);
        format!(
            r#"schemas: [{{subject: {subject}, schema: '{{"type": "record", "name": "R", "fields": {fields}}}'}}]"#
        )
    };
    let (orders, accounts) =
        (entry("orders-value", ["order_id", "cents"]), entry("accounts-value", ["account_id", "balance"]));
    for (node, text) in [(&node, &orders), (&node, &accounts), (&other, &accounts)] {
        exits(0, &node.admin_with_input(&["apply", "-"], text));
    }
    let exported = stdout(&node.admin(&["export"]));
    exits(0, &copy.admin_with_input(&["apply", "-"], &exported));
    assert_contains(&copy.http("GET", "/schemas/ids/1"), &["order_id"]);
    assert_contains(&copy.http("GET", "/schemas/ids/2"), &["account_id"]);

    let conflicts = exits(1, &other.admin_with_input(&["apply", "-"], &exported));
    assert_contains(
        &conflicts,
        &["has the id 1 in this registry, not 2", "the id 1 belongs to another", "nothing was changed"],
    );
    exits(0, &other.admin_with_input(&["apply", "-", "--ignore-schema-ids"], &exported));
    let last_id = r#"schemas: [{subject: s, id: 2147483647, schema: '"int"'}]"#;
    assert_contains(&exits(1, &other.admin_with_input(&["apply", "-"], last_id)), &["too few ids"]);
}

#[test]
fn the_id_of_a_permanently_deleted_schema_causes_a_warning() {
    let node = Node::start(&["--ephemeral"]);
    let apply = |subject: &str, id: i32, kind: &str| {
        let text = format!(r#"schemas: [{{subject: {subject}, id: {id}, schema: '"{kind}"'}}]"#);
        exits(0, &node.admin_with_input(&["apply", "-"], &text))
    };
    assert!(!apply("old", 1, "int").contains("permanently"));
    for path in ["/subjects/old", "/subjects/old?permanent=true"] {
        assert_contains(&node.http("DELETE", path), &["[1]"]);
    }
    assert_contains(&apply("new", 1, "string"), &["were permanently deleted (1 of new)"]);
    assert!(!(apply("new", 1, "string") + &apply("next", 2, "long")).contains("permanently"));
}

#[test]
fn an_export_warns_if_acls_may_hide_topics() {
    let directory = TempDir::new().unwrap();
    for (visible, warns) in [("a", true), ("*", false)] {
        let acl =
            format!("{{principal: 'User:*', allow: [describe, describe_configs], topics: ['{visible}']}}");
        let file =
            write(&directory, "a.yaml", &format!("{{topics: [{{name: a}}, {{name: b}}], acls: [{acl}]}}"));
        let node = Node::start(&["--ephemeral", WITH_ACLS[0], "--apply-file", &file]);
        let output = exits(0, &node.admin(&["export", "--only", "topics"]));
        assert_eq!(output.contains("may not describe"), warns, "{output}");
    }
}

#[test]
fn a_denied_export_names_the_permission_and_fails_a_pipeline() {
    let directory = TempDir::new().unwrap();
    let text = "{topics: [{name: a}], acls: [{principal: 'User:*', allow: [read], topics: [a]}]}";
    let node =
        Node::start(&["--ephemeral", WITH_ACLS[0], "--apply-file", &write(&directory, "a.yaml", text)]);
    for (only, remedy) in [
        ("topics", "grant DescribeConfigs on the topic\n"),
        ("acls,schemas", "grant Describe on the cluster; `--only schemas` omits them"),
    ] {
        assert_contains(&exits(1, &node.admin(&["export", "--only", only])), &[remedy]);
    }
    for (command, input, code) in [("diff", "", 2), ("apply", "", 1), ("diff", "\n# nothing\n", 2)] {
        assert_contains(&exits(code, &node.admin_with_input(&[command, "-"], input)), &["stdin is empty"]);
    }
}

#[test]
fn a_failure_within_a_history_restores_the_compatibility_of_an_external_registry() {
    // This version fills the registry, which then rejects the next.
    let large = format!(r#"{{"type": "fixed", "size": 1, "name": "{}"}}"#, "n".repeat(10_000));
    for (level, expected) in [("", "BACKWARD (inherited)"), ("compatibility: full", "FULL")] {
        let node = Node::start(&["--ephemeral", "--schema-registry-max-bytes=8KiB"]);
        let history =
            format!("{{subject: s, schema: '{large}'}}, {{subject: s, schema: '\"int\"', {level}}}");
        let text = format!("schemas: [{history}]\ntopics: [{{name: t}}]");
        let registry = format!("--schema-registry=http://{}", node.bootstrap);
        let report = exits(1, &node.admin_with_input(&["apply", "-", &registry], &text));
        assert_contains(&stdout(&node.admin(&["schema", "compatibility", "s"])), &[expected]);
        assert_contains(&report, &["applied 3 of 5", "failed   create schema", "pending  create topic t"]);
    }
}

#[test]
fn unchecked_subjects_and_ineffective_quotas_cause_warnings() {
    let node = Node::start(&["--ephemeral"]);
    exits(0, &node.admin(&["schema", "compatibility", "s", "--set=NONE"]));
    let diff = |text: &str| exits(1, &node.admin_with_input(&["diff", "-"], text));
    for (text, warning) in [
        (r#"schemas: [{subject: s, schema: '"int"'}]"#, "schema compatibility s --unset"),
        ("quotas: [{user: 'User:al', limits: {request_percentage: 1}}]", "write \"al\""),
        ("quotas: [{client_id: '*', limits: {request_percentage: 1}}]", "<default> applies to all"),
    ] {
        assert_contains(&diff(text), &[warning]);
    }
    assert!(!diff(r#"schemas: [{subject: s, schema: '"int"', compatibility: none}]"#).contains("warning"));
}

#[test]
fn a_node_skips_the_schemas_that_reference_a_skipped_one() {
    let directory = TempDir::new().unwrap();
    let data = data_dir(&directory);
    let node = Node::start(&["--data-dir", &data]);
    exits(0, &node.admin_with_input(&["apply", "-"], r#"schemas: [{subject: old, schema: '"int"'}]"#));
    exits(0, &node.admin(&["schema", "mode", "frozen", "--set=READONLY"]));
    drop(node);
    let text = r#"schemas:
- {subject: old, schema: &id '{"name": "Id", "type": "fixed", "size": 4}'}
- {subject: frozen, schema: *id}
- {subject: a, schema: &ids '{"type": "array", "items": "Id"}', references: [{name: Id, subject: old}]}
- {subject: b, schema: *ids, references: [{name: Id, subject: frozen, version: 1}]}
- {subject: c, schema: *id}
"#;
    let node = Node::start(&["--data-dir", &data, "--apply-file", &write(&directory, "a.yaml", text)]);
    assert_contains(&node.log_lines().join("\n"), &["changes=1 skipped=4", "schema a references old"]);
}
