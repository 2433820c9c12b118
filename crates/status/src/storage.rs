//! The state of one node's disk and logs, and the problems in it.

use chronik_base::NodeId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::problem::{Advice, Kind, Problem, Severity};
use crate::text::count;

/// The most entries that [`StorageStatus::damaged`] lists.
pub const DAMAGED_MAX: usize = 20;

/// The disk and the logs of one node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct StorageStatus {
    /// What to do, while the node rejects writes because its disk is full or has failed.
    pub remedy: Option<String>,
    /// Damage in the node's logs; at most [`DAMAGED_MAX`] entries.
    pub damaged: Vec<DamagedLog>,
    /// How many more entries there are.
    pub damaged_left_out: u64,
}

/// Damage in the log of one replica.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DamagedLog {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The first damaged offset; `None` if the whole log is offline.
    pub first_offset: Option<i64>,
    /// The first offset after the damage; `None` if the whole log is offline.
    pub next_offset: Option<i64>,
    /// The partition's replication factor.
    pub replicas: u64,
    /// True if the node is copying the damaged offsets, or the whole offline log, from another replica.
    pub is_repairing: bool,
}

impl StorageStatus {
    /// The problems with damaged logs on `node`.
    pub(crate) fn damage(&self, node: NodeId) -> Vec<Problem> {
        let mut problems: Vec<Problem> = self.damaged.iter().map(|log| log.problem(node)).collect();
        if self.damaged_left_out > 0 {
            problems.push(Problem {
                severity: Severity::AtRisk,
                kind: Kind::NotReady,
                what: format!(
                    "node {node} has damage in {}",
                    count(self.damaged_left_out, "more place", "more places")
                ),
                action: format!("see the log of node {node}, and replace its disk"),
                advice: Advice::Inspect,
            });
        }
        problems
    }
}

impl DamagedLog {
    fn problem(&self, node: NodeId) -> Problem {
        let name = format!("{}-{}", self.topic, self.partition);
        let range = self.first_offset.zip(self.next_offset);
        let what = match range {
            Some((first, next)) => {
                format!("offsets {first} to {} of {name} are damaged on node {node}", next.saturating_sub(1))
            }
            None => format!("{name} is offline on node {node}, because its log is damaged"),
        };
        let action = match range {
            Some(_) if self.is_repairing => "check the node's disk; these offsets are being copied from another replica".to_owned(),
            None if self.is_repairing => "check the node's disk; the log is copied from another replica, at the latest after the next write".to_owned(),
            Some((_, next)) if self.replicas > 1 => format!(
                "the repair from other replicas failed and is retried; the node's log says why, and all other records can be read. Start replicas that are down. If they have compacted these offsets and report no damage, move the partition off node {node} (`chronik topic reassign`). If they are damaged there too, restore the file from a backup, or move consumers to offset {next} (`chronik group reset-offsets`)"
            ),
            None if self.replicas > 1 => {
                "the repair needs more in-sync replicas than min.insync.replicas: start the missing ones, or lower that setting meanwhile".to_owned()
            }
            Some((_, next)) => format!(
                "there is no other replica; all other records can be read. Stop the node, restore the file that its log names from a backup, and start it; or move consumers to offset {next} (`chronik group reset-offsets`)"
            ),
            None => format!(
                "there is no other replica: stop node {node}, restore the file that its log names from a backup, remove the file checkpoint from its data directory, and start it; or run `chronik topic delete {}`",
                self.topic
            ),
        };
        let severity = if self.is_repairing { Severity::AtRisk } else { Severity::Failing };
        let advice = match range {
            _ if self.is_repairing => Advice::Inspect,
            _ if self.replicas > 1 => Advice::EnableRepair,
            Some(_) => Advice::RestoreOrSkip,
            None => Advice::RestoreOrDelete,
        };
        Problem { severity, kind: Kind::NotReady, what, action, advice }
    }
}
