//! Copies from a mock registry, which has no contexts wildcard and returns two versions per page.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::BoxFuture;
use chronik_client::{InProcessRoutes, SchemaRegistry};
use chronik_http::axum::http::{Method, StatusCode};
use serde_json::{Value, json};

use super::{InMemory, add};
use crate::link::SchemaCopyReport;
use crate::log::{Log, SchemaLogPosition, SchemaLogRead};
use crate::registry::Registry;

#[derive(Debug)]
struct MockRegistry {
    versions: Vec<Value>,
    /// By path.
    configs: Value,
}

impl InProcessRoutes for MockRegistry {
    fn send(&self, _: Method, path: &str, _: Bytes) -> BoxFuture<io::Result<(StatusCode, Bytes)>> {
        let (status, body) = if let Some((query, rest)) = path.split_once("&offset=") {
            let offset = rest.split('&').next().unwrap().parse().unwrap();
            let is_listed = |version: &&Value| {
                query.contains("Prefix=&") && (query.contains("deleted=true") || version["hidden"] != true)
            };
            let page: Vec<Value> =
                self.versions.iter().filter(is_listed).skip(offset).take(2).cloned().collect();
            (StatusCode::OK, Value::from(page))
        } else if let Some(level) = self.configs.get(path) {
            (StatusCode::OK, json!({"compatibilityLevel": level}))
        } else {
            (StatusCode::NOT_FOUND, json!({"error_code": 40408}))
        };
        let response = Ok((status, Bytes::from(body.to_string())));
        let is_slow = path == "/config/slow";
        Box::pin(async move {
            if is_slow {
                tokio::time::sleep(Duration::from_millis(550)).await;
            }
            response
        })
    }
}

/// Lists schemas without their subjects, as Apicurio Registry does. Subject `s0` is soft-deleted, and version 1 of the
/// others.
#[derive(Debug)]
struct TerseRegistry {
    subjects: usize,
}

impl InProcessRoutes for TerseRegistry {
    fn send(&self, _: Method, path: &str, _: Bytes) -> BoxFuture<io::Result<(StatusCode, Bytes)>> {
        let body = match Vec::from_iter(path.split(['/', '?']).skip(1))[..] {
            ["schemas", _] => json!([{"schema": "\"string\""}]),
            ["subjects", _] => (0..self.subjects).map(|index| format!("s{index}")).collect(),
            ["subjects", _, "versions", "deleted=true"] => json!([1, 2]),
            ["subjects", "s0", "versions", ..] => json!({"error_code": 40401}),
            ["subjects", _, "versions", _] => json!([2]),
            ["schemas", "ids", "3", "versions", _] => json!([{"subject": "s0", "version": 1}]),
            ["schemas", "ids", "7", "versions", _] => json!([{"subject": "s0", "version": 2}]),
            ["schemas", "ids", _, "versions", _] => json!({"error_code": 40403}),
            ["schemas", "ids", id] => json!({"schema": version("", 0, id.parse().unwrap())["schema"]}),
            ["subjects", subject, "versions", number, _] => {
                let number = number.parse().unwrap();
                version(subject, number, number + 6)
            }
            _ => json!({"compatibilityLevel": "NONE"}),
        };
        let status = if body.get("error_code").is_some() { StatusCode::NOT_FOUND } else { StatusCode::OK };
        Box::pin(std::future::ready(Ok((status, Bytes::from(body.to_string())))))
    }
}

fn source(versions: &[Value], configs: Value) -> SchemaRegistry {
    SchemaRegistry::within(Arc::new(MockRegistry { versions: versions.to_vec(), configs }))
}

/// Returns a version with the schema that `add` registers for the size `id`.
fn version(subject: &str, version: i32, id: i32) -> Value {
    let schema = json!({"type": "fixed", "name": "F", "size": id}).to_string();
    json!({"subject": subject, "version": version, "id": id, "schema": schema})
}

fn referrer(subject: &str, id: i32, target: &str) -> Value {
    let mut value = version(subject, 1, id);
    value["references"] = json!([{"name": "G", "subject": target, "version": 1}]);
    value
}

/// Returns the number, id and deletion of each version, and the compatibility level.
async fn stored(registry: &Registry, subject: &'static str) -> (Vec<(i32, i32, bool)>, &'static str) {
    let found = registry.read(move |state, _| {
        let versions = state.versions(subject).iter().map(|one| (one.version, one.id, one.deleted));
        Ok((versions.collect(), state.config_in_scope(subject).compatibility_level.unwrap().name()))
    });
    found.await.unwrap()
}

async fn records(log: &InMemory) -> i64 {
    match log.read(SchemaLogPosition::default()).await.unwrap() {
        SchemaLogRead::Batches { next, .. } => next.offset,
        _ => 0,
    }
}

#[tokio::test]
async fn versions_deletions_and_configs_follow_and_only_changes_are_written() {
    let log = InMemory::default();
    let registry = Registry::new(Box::new(log.clone()));
    let mut versions =
        [version("a", 1, 7), version("a", 3, 9), referrer("b", 12, "a"), version(":.lab:a", 1, 7)];
    let first = source(&versions, json!({"/config": "FULL", "/config/a": "NONE"}));
    // The reserved ids, a context, four versions and two configs.
    for (is_dry_run, written) in [(true, 0), (false, 8), (false, 8)] {
        let report = registry.copy_from(&first, None, is_dry_run).await.unwrap();
        assert_eq!(report, SchemaCopyReport { versions: 4, ..SchemaCopyReport::default() });
        assert_eq!(records(&log).await, written);
    }
    assert_eq!(stored(&registry, "a").await, (vec![(1, 7, false), (3, 9, false)], "NONE"));
    let target = registry.read(|state, _| Ok(state.versions("b")[0].schema.references[0].subject.clone()));
    assert_eq!(target.await.unwrap(), "a");
    versions[1]["hidden"] = true.into();
    registry.copy_from(&source(&versions, json!({"/config": "FULL"})), None, false).await.unwrap();
    assert_eq!(stored(&registry, "a").await, (vec![(1, 7, false), (3, 9, true)], "FULL"));
}

#[tokio::test]
async fn a_registry_without_a_usable_list_is_read_by_subject() {
    let registry = Registry::new(Box::new(InMemory::default()));
    let terse = |subjects| SchemaRegistry::within(Arc::new(TerseRegistry { subjects }));
    assert_eq!(registry.copy_from(&terse(2), None, false).await.unwrap().versions, 4);
    assert_eq!(stored(&registry, "s1").await, (vec![(1, 7, true), (2, 8, false)], "NONE"));
    assert_eq!(stored(&registry, "s0").await.0, [(1, 3, true), (2, 7, true)]);
    let cut = registry.copy_from(&terse(1_000), None, false).await.unwrap_err();
    assert!(cut.to_string().contains("may have cut its list"), "{cut}");
}

#[tokio::test]
async fn a_full_copy_has_no_time_limit_for_configs() {
    let registry = Registry::new(Box::new(InMemory::default()));
    let mut versions = vec![version("slow", 1, 7), version("z", 1, 7)];
    versions.extend((0..16).map(|index| version(&format!("t{index}"), 1, 7)));
    let slow = source(&versions, json!({"/config": "FULL", "/config/z": "NONE"}));
    for (first, next, level) in [(Some(0), 16, "FULL"), (None, 0, "NONE")] {
        assert_eq!(registry.copy_from(&slow, first, false).await.unwrap().next_config, next);
        assert_eq!(stored(&registry, "z").await.1, level);
    }
}

#[tokio::test]
async fn conflicts_and_their_referrers_are_rejected() {
    let registry = Registry::new(Box::new(InMemory::default()));
    assert_eq!(add(&registry, "a", 50).await, Ok(1));
    assert_eq!(add(&registry, "same", 2).await, Ok(2));
    let versions = [
        version("a", 1, 3),
        version("b", 1, 1),
        referrer("c", 4, "a"),
        referrer("d", 5, "c"),
        version("e\n", 1, 6),
        version("f", 1, 2),
    ];
    let report = registry.copy_from(&source(&versions, json!({})), None, false).await.unwrap();
    let expected = [
        r#"version 1 of subject "a" is not copied: it has id 3 at the source, and 1 here"#,
        r#"version 1 of subject "b" is not copied: id 1 belongs to another schema here, in subject "a""#,
        r#"version 1 of subject "c" is not copied: it references version 1 of "a""#,
        r#"version 1 of subject "d" is not copied: it references version 1 of "c""#,
        r#"version 1 of subject "e\n" is not copied: its subject, version, id or text is invalid"#,
    ];
    assert_eq!(report.rejections, expected);
    assert_eq!(stored(&registry, "a").await.0, [(1, 1, false)]);
    assert!(stored(&registry, "d").await.0.is_empty());
    assert_eq!(stored(&registry, "f").await.0, [(1, 2, false)]);
}

#[tokio::test]
async fn clients_do_not_take_the_ids_of_the_source() {
    let log = InMemory::default();
    let linked = Registry::new(Box::new(log.clone())).with_link(|| Some("old".into()));
    linked.copy_from(&source(&[version("a", 1, 7)], json!({})), None, false).await.unwrap();
    assert_eq!(add(&linked, "a", 7).await, Ok(7));
    assert_eq!(add(&linked, "a", 8).await.unwrap_err().code(), 42205);
    let promoted = Registry::new(Box::new(log));
    assert_eq!(add(&promoted, "a", 8).await, Ok(100_008));
}

#[tokio::test]
async fn responses_are_bounded_and_not_quoted() {
    let registry = Registry::new(Box::new(InMemory::default())).with_max_bytes(1024);
    let large = source(&[version("a", 1, 1), version("a", 2, 2)], json!({}));
    assert_eq!(registry.copy_from(&large, None, true).await.unwrap_err().code(), 42209);
    let error = registry.copy_from(&source(&[json!("private")], json!({})), None, true).await.unwrap_err();
    assert!(error.message.contains("invalid") && !error.message.contains("private"), "{error}");
}
