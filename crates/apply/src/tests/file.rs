use std::io;
use std::path::Path;

use super::{read, values};
use crate::ClusterSpec;

#[test]
fn errors_have_their_line() {
    let topic = |rest: &str| format!("topics:\n- name: a.b\n{rest}");
    let acl = |rest: &str| format!("acls:\n- principal: User:a\n  cluster: true\n{rest}");
    for (text, line, expected) in [
        ("topics: []\ntopic: []".to_owned(), 2, "unknown field `topic`"),
        ("topics: []\ntopics: []".to_owned(), 2, "duplicate"),
        (topic("  partition: 3"), 3, "partitions"),
        (topic("  partitions: 0"), 3, "at least 1"),
        (topic("- name: a.b"), 3, "already declared in line 2"),
        (topic("- name: a_b"), 3, "collides"),
        (topic("- name: _schemas"), 3, "manages"),
        (topic("  configs:\n    retention.ms: 1\n    retention.ms: 2"), 5, "duplicate"),
        (topic("  configs:\n    retenton.ms: 1"), 4, "did you mean retention.ms"),
        (topic("  configs:\n    retention.ms: 6M"), 4, "6mo"),
        (topic("  configs:\n    cleanup.policy: ~"), 4, "give the key a value"),
        ("cluster:\n  configs: {retention.ms: 1d}".to_owned(), 2, "log.retention.ms"),
        ("cluster:\n  configs: {listen: 'a:1'}".to_owned(), 2, "at runtime"),
        (topic("  configs: {cleanup.policy: [compact]}"), 3, "write one value"),
        (topic("  partitions: many"), 3, "plain integer"),
        (topic("- b"), 3, "write keys"),
        (acl("  allow: read"), 4, "write a list"),
        (acl("  topics: [*]"), 4, "in quotes"),
        (acl(""), 2, "no operation"),
        (acl("  allow: [reed]"), 2, "unknown operation"),
        (acl("  allow: [all]\n  host: ~"), 5, "null"),
        (
            "groups:\n- name: a\n  configs: {share.delay.heder: a}".to_owned(),
            3,
            "did you mean share.delay.header",
        ),
        ("quotas:\n- limits: {}".to_owned(), 2, "needs either"),
        ("quotas:\n- user: a\n  limits: {producer_byte_rate: 0.5}".to_owned(), 3, "10MiB"),
        ("schemas:\n- {subject: s, schema: '{'}".to_owned(), 2, "invalid for `type: AVRO`"),
        ("schemas:\n- {subject: s, file: missing.avsc}".to_owned(), 2, "cannot read missing.avsc"),
    ] {
        let error = read(&text).unwrap_err().to_string();
        assert!(error.starts_with(&format!("f:{line}: ")) && error.contains(expected), "{text}\n{error}");
    }
}

#[test]
fn a_key_without_a_value_is_never_a_default() {
    let entries = [
        ("cluster:\n  ", "configs schema_compatibility"),
        ("topics:\n- name: a\n  ", "partitions replication_factor configs"),
        (
            "acls:\n- principal: User:a\n  ",
            "host allow deny topics groups transactional_ids users cluster literal",
        ),
        ("groups:\n- name: a\n  ", "configs"),
        ("users:\n- name: a\n  ", "password_file password_env"),
        ("user_groups:\n- name: a\n  ", "members"),
        ("quotas:\n- ip: 10.0.0.1\n  ", "user client_id limits"),
        ("schemas:\n- subject: s\n  ", "id version type compatibility references file schema"),
        ("schemas:\n- subject: s\n  references:\n  - name: n\n    ", "subject version"),
    ];
    for (entry, keys) in entries {
        let place = format!("f:{}: ", entry.matches('\n').count() + 1);
        for text in keys.split(' ').flat_map(|key| ["", " ~"].map(|value| format!("{entry}{key}:{value}\n")))
        {
            let error = read(&text).unwrap_err().to_string();
            assert!(error.starts_with(&place) && error.contains("give the key a value"), "{text}{error}");
        }
    }
}

#[test]
fn a_later_document_overrides_values_and_adds_entries() {
    let layers = r#"
---
# An empty template.
---
cluster: {configs: {num.partitions: 3, log.retention.ms: 1d}, schema_compatibility: full}
topics: [{name: a, partitions: 6, replication_factor: 3, configs: {retention.ms: 30d, segment.ms: 1h}}]
acls: [{principal: 'User:a', allow: [read], topics: [a]}]
user_groups: [{name: ops, members: [al]}]
quotas: [{user: a, limits: {producer_byte_rate: 1, consumer_byte_rate: 2}}]
schemas: [{subject: s, schema: '"int"', compatibility: full}]
---
cluster: {configs: {num.partitions: 1}}
topics: [{name: a, partitions: 1, configs: {retention.ms: 1d}}, {name: b}]
acls: [{principal: 'User:a', allow: [write], topics: [a]}]
user_groups: [{name: ops, members: [bo]}]
quotas: [{user: a, limits: {producer_byte_rate: 9}}]
schemas: [{subject: s, schema: '"long"', compatibility: none}]
"#;
    let merged = r#"
cluster: {configs: {num.partitions: 1, log.retention.ms: 1d}, schema_compatibility: full}
topics: [{name: a, partitions: 1, replication_factor: 3, configs: {retention.ms: 1d, segment.ms: 1h}}, {name: b}]
acls: [{principal: 'User:a', allow: [read, write], topics: [a]}]
user_groups: [{name: ops, members: [al, bo]}]
quotas: [{user: a, limits: {producer_byte_rate: 9, consumer_byte_rate: 2}}]
schemas: [{subject: s, schema: '"int"'}, {subject: s, schema: '"long"', compatibility: none}]
"#;
    assert_eq!(read(layers).unwrap(), read(merged).unwrap());
}

#[test]
fn documents_are_checked_against_each_other() {
    let referrer = r#"schemas: [{subject: a, schema: '"Id"', references: [{name: Id, subject: b}]}]"#;
    for (first, second, expected) in [
        ("topics: [{name: a.b}]", "topics: [{name: a_b}]", "f:3: topic a_b collides with a.b at f:1"),
        (referrer, r#"schemas: [{subject: b, schema: '"int"'}]"#, "f:1: declare b before a"),
    ] {
        let error = read(format!("{first}\n---\n{second}")).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{error}");
    }
}

#[test]
fn a_limit_on_the_replication_factor_raises_nothing() {
    let file = |factor: i16, isr: i16| {
        read(format!(
            "cluster: {{configs: {{default.replication.factor: {factor}, min.insync.replicas: {isr}}}}}\n\
             topics: [{{name: a, replication_factor: {factor}, configs: {{min.insync.replicas: {isr}}}}}, {{name: b}}]"
        ))
        .unwrap()
    };
    for (max, factor, isr) in [(1, 1, 1), (2, 2, 2), (5, 3, 2)] {
        let mut spec = file(3, 2);
        spec.limit_replication_factor(max);
        assert_eq!(spec, file(factor, isr));
    }
}

#[test]
fn files_are_read_as_people_save_them() {
    let text =
        "topics:\r\n- name: 007\r\n  configs: {retention.ms: 7d, retention.bytes: 9007199254740993}\r\n";
    let spec = read(text).unwrap();
    let expected = values(&[("retention.ms", "604800000"), ("retention.bytes", "9007199254740993")]);
    assert_eq!(spec.topics.as_ref().unwrap()["007"].configs, expected);
    let marked = format!("\u{feff}{text}");
    assert_eq!(read(&marked).unwrap(), spec);
    assert_eq!(read(marked.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>()).unwrap(), spec);
    assert_eq!(read("{}").unwrap().warnings, ["f declares nothing"]);
}

#[test]
fn the_configs_that_kafka_3_describes_are_accepted() {
    // The output of `kafka-configs.sh --describe --all` for a topic, with two timestamp limits set.
    let described = "cleanup.policy=delete compression.type=producer delete.retention.ms=86400000 \
        file.delete.delay.ms=60000 flush.messages=9223372036854775807 flush.ms=9223372036854775807 \
        follower.replication.throttled.replicas= index.interval.bytes=4096 leader.replication.throttled.replicas= \
        local.retention.bytes=-2 local.retention.ms=-2 max.compaction.lag.ms=9223372036854775807 \
        max.message.bytes=1048588 message.downconversion.enable=true message.format.version=3.0-IV1 \
        message.timestamp.after.max.ms=5000 message.timestamp.before.max.ms=9223372036854775807 \
        message.timestamp.difference.max.ms=60000 message.timestamp.type=CreateTime min.cleanable.dirty.ratio=0.5 \
        min.compaction.lag.ms=0 min.insync.replicas=1 preallocate=false remote.storage.enable=false \
        retention.bytes=-1 retention.ms=604800000 segment.bytes=1073741824 segment.index.bytes=10485760 \
        segment.jitter.ms=0 segment.ms=604800000 unclean.leader.election.enable=false";
    let pairs = described.split(' ').map(|pair| format!("{}'", pair.replace('=', ": '")));
    let spec =
        read(format!("topics: [{{name: a, configs: {{{}}}}}]", Vec::from_iter(pairs).join(", "))).unwrap();
    let configs = &spec.topics.unwrap()["a"].configs;
    let limits =
        ["before", "after"].map(|side| configs[&format!("message.timestamp.{side}.max.ms")].as_str());
    assert_eq!((limits, configs.len(), spec.warnings.len()), (["60000", "5000"], 28, 3));
}

#[test]
fn a_password_is_neither_accepted_in_the_file_nor_repeated() {
    for (entry, expected) in [
        ("password: s3cret", "use `password_file` or `password_env`"),
        ("password_env: s3cret", "unset or empty"),
        ("password_env: 's3cret=\\0'", "unset or empty"),
        ("password_env: PATH, password_file: a", "give either"),
    ] {
        let error = read(format!("users: [{{name: al, {entry}}}]")).unwrap_err().to_string();
        assert!(error.contains(expected) && !error.contains("s3cret"), "{error}");
    }
    let overridden =
        "users: [{name: al, password_file: missing}]\n---\nusers: [{name: al, password_env: PATH}]";
    assert_eq!(read(overridden).unwrap().users.unwrap()["al"].expose(), std::env::var("PATH").unwrap());
}

#[test]
fn many_topics_can_share_an_anchor() {
    let others: String = (0..300).map(|n| format!("- {{<<: *first, name: t{n}}}\n")).collect();
    let topics =
        read(format!("topics:\n- &first {{name: a, partitions: 3}}\n{others}")).unwrap().topics.unwrap();
    assert_eq!((topics.len(), topics["t299"].partitions), (301, Some(3)));
}

#[test]
fn size_and_expansion_are_bounded() {
    let endless = ClusterSpec::read(io::repeat(b' '), "f", Path::new(""));
    assert!(endless.unwrap_err().to_string().contains("exceeds 16 MiB"));
    let (long, many) = ("a".repeat(30_000), |item| vec![item; 3_000].join(","));
    let product = format!("acls: [{{principal: 'User:{long}', allow: [read], topics: [{}]}}]", many("t"));
    assert!(read(product).unwrap_err().to_string().contains("exceed 64 MiB"));
    let aliases = format!("acls: [{{principal: &a 'User:{long}', allow: [{}]}}]", many("*a"));
    let error = read(aliases).unwrap_err().to_string();
    assert!(error.contains("too large"), "{error:.300}");
}
