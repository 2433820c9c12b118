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
        ("quotas:\n- limits: {}".to_owned(), 2, "needs either"),
        ("quotas:\n- user: a\n  limits: {producer_byte_rate: 0.5}".to_owned(), 3, "10MiB"),
        ("schemas:\n- {subject: s, schema: '{'}".to_owned(), 2, "invalid for `type: AVRO`"),
        ("schemas:\n- {subject: s, file: missing.avsc}".to_owned(), 2, "cannot read missing.avsc"),
    ] {
        let error = read(&text).unwrap_err().to_string();
        assert!(error.starts_with(&format!("f:{line}: ")) && error.contains(expected), "{text}\n{error}");
    }
    assert!(read("topics: []\n---\nacls: []").is_err());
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
