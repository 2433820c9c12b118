//! Reassignment plan files, in the format of kafka-reassign-partitions.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, bail, ensure};
use chronik_base::NodeId;
use serde::Deserialize;

use crate::input;

/// The only version of the file format.
const VERSION: i64 = 1;

/// The log directory value that lets the node choose.
const ANY_DIRECTORY: &str = "any";

/// The target replicas of a partition.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct TargetAssignment {
    /// The topic.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// Its replicas, the preferred leader first.
    pub replicas: Vec<NodeId>,
}

#[derive(Deserialize)]
struct PlanFile {
    #[serde(default = "version")]
    version: i64,
    partitions: Vec<PlanFileEntry>,
}

#[derive(Deserialize)]
struct PlanFileEntry {
    #[serde(flatten)]
    target: TargetAssignment,
    #[serde(default)]
    log_dirs: Vec<String>,
}

fn version() -> i64 {
    VERSION
}

/// Reads a plan; `-` is standard input.
///
/// # Errors
/// The plan is unreadable or invalid.
pub fn read(path: &Path) -> anyhow::Result<Vec<TargetAssignment>> {
    let path = if path == Path::new("-") { Path::new("/dev/stdin") } else { path };
    let text =
        input::read_text(path).with_context(|| format!("failed to read the plan {}", path.display()))?;
    parse(&text).with_context(|| format!("invalid plan {}", path.display()))
}

fn parse(text: &str) -> anyhow::Result<Vec<TargetAssignment>> {
    const EXPECTED: &str =
        r#"expected {"partitions": [{"topic": "orders", "partition": 0, "replicas": [1, 2, 3]}]}"#;
    ensure!(
        !text.contains("Proposed partition reassignment configuration"),
        "the file contains the full output of kafka-reassign-partitions: keep only the JSON below \
         \"Proposed partition reassignment configuration\""
    );
    let plan: PlanFile = serde_json::from_str(text).with_context(|| EXPECTED)?;
    ensure!(
        plan.version == VERSION,
        "unsupported version {}; only version {VERSION} is supported",
        plan.version
    );
    let mut seen = BTreeSet::new();
    for PlanFileEntry { target: TargetAssignment { topic, partition, replicas }, log_dirs } in
        &plan.partitions
    {
        if !are_replicas(replicas) {
            bail!(
                "invalid replicas {replicas:?} for {topic}-{partition}: expected at least one node and \
                 no duplicates"
            );
        }
        if let Some(directory) = log_dirs.iter().find(|directory| *directory != ANY_DIRECTORY) {
            bail!(
                "{topic}-{partition} specifies the log directory {directory:?}, which is unsupported: \
                 remove log_dirs, and use `chronik cluster move-replicas` afterwards"
            );
        }
        ensure!(seen.insert((topic, *partition)), "{topic}-{partition} is listed twice");
    }
    Ok(plan.partitions.into_iter().map(|planned| planned.target).collect())
}

/// Returns true if this is a valid replica list: non-empty and without duplicates.
pub fn are_replicas(nodes: &[NodeId]) -> bool {
    let unique: BTreeSet<NodeId> = nodes.iter().copied().collect();
    !nodes.is_empty() && unique.len() == nodes.len() && unique.first().is_some_and(|id| *id >= 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plans_of_kafkas_tool_are_read() {
        let text = r#"{"version":1,"partitions":[
            {"topic":"a","partition":0,"replicas":[3,1],"log_dirs":["any","any"]},{"topic":"b","partition":7,"replicas":[2]}]}"#;
        let target = |topic: &str, partition, replicas| TargetAssignment {
            topic: topic.to_owned(),
            partition,
            replicas,
        };
        assert_eq!(parse(text).unwrap(), [target("a", 0, vec![3, 1]), target("b", 7, vec![2])]);
    }

    #[test]
    fn plan_errors_name_the_cause() {
        let one = |rest: &str| format!(r#"{{"partitions":[{{"topic":"a","partition":0,{rest}}}]}}"#);
        for (text, says) in [
            ("topic,partition".to_owned(), "expected {\"partitions\""),
            (one(r#""replicas":[1,1]"#), "replicas [1, 1] for a-0"),
            (one(r#""replicas":[]"#), "replicas [] for a-0"),
            (one(r#""replicas":[1],"log_dirs":["/data"]"#), "\"/data\""),
            (r#"{"version":2,"partitions":[]}"#.to_owned(), "unsupported version 2"),
            (
                format!("Proposed partition reassignment configuration\n{}", one(r#""replicas":[1]"#)),
                "keep only",
            ),
        ] {
            let error = format!("{:#}", parse(&text).unwrap_err());
            assert!(error.contains(says), "{text}: {error}");
        }
    }
}
