//! Properties of the planner, for files and clusters drawn from a seed.

use chronik_base::Random;
use serde_json::{Value, json};

use super::{cluster, execute, plan, plan_as, user};
use crate::{ApplyPlan, ClusterResources, Operator, SpecSection, export};

const SEEDS: u64 = 60;
const EXPORTED: [SpecSection; 7] = {
    use SpecSection::*;
    [Topics, Configs, Groups, Acls, UserGroups, Quotas, Schemas]
};
/// Names that mean something in YAML or in an ACL.
const NAMES: [&str; 16] = [
    "a",
    "a*",
    "*",
    "**",
    "null",
    "~",
    "no",
    "1e3",
    "007",
    " x ",
    "a: #b",
    "<<",
    "订单",
    "\n l\r\n\n",
    "\u{1b}[0m\u{85}",
    "'\"\\",
];

fn some<T: Copy>(random: &mut Random, items: &[T]) -> Vec<T> {
    items.iter().copied().filter(|_| random.one_in(2)).collect()
}

fn configs(random: &mut Random, prefix: &str) -> Value {
    let all = [
        ("retention.ms", random.pick(&["-1", "0", "1d", "86400001", "1y"])),
        ("retention.bytes", random.pick(&["-1", "-5", "1GiB", "9007199254740993"])),
        ("cleanup.policy", random.pick(&["", "delete", "delete", "compact", "delete, compact"])),
        ("segment.bytes", random.pick(&["1MiB", "1000000"])),
    ];
    some(random, &all).into_iter().map(|(name, value)| (format!("{prefix}{name}"), value)).collect()
}

fn acl(random: &mut Random) -> Value {
    let operations = ["read", "write", "all", "alter", "create-tokens"];
    json!({
        "principal": format!("User:{}", random.pick(&["a", "*", "CN=a, O=b"])),
        "host": random.pick(&["*", "*", "192.0.2.0/24", "name"]),
        random.pick(&["allow", "deny"]): [random.pick(&operations), random.pick(&operations)],
        random.pick(&["topics", "groups", "transactional_ids", "delegation_tokens", "users"]): [random.pick(&NAMES)],
        "cluster": random.one_in(3),
        "literal": true,
        "prefixed": random.one_in(3),
    })
}

fn schemas(random: &mut Random) -> Vec<Value> {
    let mut schemas = Vec::new();
    for size in some(random, &[1, 2, 3]) {
        let id = json!({"type": "fixed", "name": "Id", "size": size, "doc": "two  words ".repeat(size * 9)});
        let text = if random.one_in(2) { format!("{id:#}") } else { id.to_string() };
        schemas.push(json!({"subject": "id", "schema": text}));
    }
    if !schemas.is_empty() {
        let (text, references) =
            (r#"{"type":"array","items":"Id"}"#, json!([{"name": "Id", "subject": "id"}]));
        let referrer = |subject| json!({"subject": subject, "schema": text, "references": references});
        schemas.extend(some(random, &["a", "z"]).into_iter().map(referrer));
    }
    schemas
}

fn file(random: &mut Random, partitions: u64) -> String {
    let topics = some(random, &["a", "null", "1.0", "-", "true"]).into_iter();
    let topics: Value =
        topics.map(|name| json!({"name": name, "partitions": partitions + random.below(2), "configs": configs(random, "")})).collect();
    let quotas = some(random, &["<default>", "a", "~"]).into_iter().map(|name| {
        let limits = [("producer_byte_rate", random.pick(&["1MiB", "1e18"])), ("request_percentage", "0.1")];
        json!({random.pick(&["user", "client_id"]): name, "limits": Value::from_iter(some(random, &limits))})
    });
    let quotas: Value = quotas.collect();
    let acls: Value = (0..random.below(8)).map(|_| acl(random)).collect();
    let groups = some(random, &["null", "a: #b", "/订单"]).into_iter();
    let groups: Value =
        groups.map(|name| json!({"name": name, "members": some(random, &["a", "~", "User:a: b"])})).collect();
    let queues = some(random, &["jobs", "~", "a: #b"]).into_iter().map(|name| {
        let configs =
            [("share.delay.header", random.pick(&["due", "null"])), ("share.retry.backoff.ms", "5s")];
        json!({"name": name, "configs": Value::from_iter(some(random, &configs))})
    });
    let queues: Value = queues.collect();
    let cluster = json!({"configs": configs(random, "log."), "schema_compatibility": "NONE"});
    json!({"cluster": cluster, "topics": topics, "groups": queues, "acls": acls, "user_groups": groups, "quotas": quotas, "schemas": schemas(random)})
        .to_string()
}

#[test]
fn an_export_has_no_diff_and_rebuilds_the_cluster() {
    for seed in 0..SEEDS {
        let resources = cluster(&file(&mut Random::new(seed), 1));
        let exported = export(&resources, &EXPORTED);
        for text in [exported.to_yaml().unwrap(), serde_json::to_string_pretty(&exported).unwrap()] {
            assert_eq!(plan(&resources, &text, &EXPORTED), ApplyPlan::default(), "seed {seed}\n{text}");
            assert_eq!(cluster(&text), resources, "seed {seed}\n{text}");
        }
    }
}

#[test]
fn apply_is_idempotent_also_after_an_interruption() {
    for seed in 0..SEEDS {
        let random = &mut Random::new(seed);
        let (mut resources, text, prune) =
            (cluster(&file(random, 1)), file(random, 2), some(random, &EXPORTED));
        for done in [random.index(10), usize::MAX] {
            let changes = plan(&resources, &text, &prune).changes;
            changes.into_iter().take(done).for_each(|planned| execute(&mut resources, planned.change));
        }
        let again = plan(&resources, &text, &prune);
        assert!(again.changes.is_empty() && again.problems.is_empty(), "seed {seed}: {again:?}");
    }
}

/// The age, the size and the records per key that a topic keeps, computed independently of the planner.
fn kept(resources: &ClusterResources, topic: &str) -> Option<[u64; 3]> {
    let overrides = &resources.topics.get(topic)?.configs;
    let value = |name: &str, default: &str| {
        overrides
            .get(name)
            .or(resources.configs.get(&format!("log.{name}")))
            .cloned()
            .unwrap_or(default.to_owned())
    };
    let policy = value("cleanup.policy", "delete");
    let limit = |text: String| text.parse().ok().filter(|_| policy.contains("delete")).unwrap_or(u64::MAX);
    let per_key = if policy.contains("compact") { 1 } else { u64::MAX };
    Some([limit(value("retention.ms", "604800000")), limit(value("retention.bytes", "-1")), per_key])
}

#[test]
fn a_step_is_marked_if_and_only_if_it_loses_records() {
    for seed in 0..2 * SEEDS {
        let random = &mut Random::new(seed);
        let (mut resources, text) = (cluster(&file(random, 1)), file(random, 2));
        let is_node = random.one_in(2);
        let (operator, prune) =
            if is_node { (Operator::Node, Vec::new()) } else { (user("root"), some(random, &EXPORTED)) };
        for planned in plan_as(operator, &resources, &text, &prune).changes {
            let (before, summary) = (resources.clone(), planned.change.summary());
            execute(&mut resources, planned.change);
            let loses = before.topics.keys().any(|name| {
                let both = kept(&before, name).zip(kept(&resources, name));
                both.is_none_or(|(before, after)| (0..3).any(|at| after[at] < before[at]))
            });
            assert_eq!(loses, !planned.data_loss.is_empty(), "seed {seed}: {summary:?}");
            assert!(!(loses && is_node), "seed {seed}: {summary:?}");
            let removes =
                summary.action == "delete" || summary.values.iter().any(|value| value.new.is_none());
            assert!(!(removes && prune.is_empty()), "seed {seed}: {summary:?}");
        }
    }
}
