//! The state of one node's disk and logs, and the problems in it.

use chronik_base::NodeId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::problem::{Advice, Problem, ProblemKind, Severity};
use crate::quarantine::QuarantineStatus;
use crate::quarantine::quoted;
use crate::remote::RemoteNotice;
use crate::text::count;

/// The maximum number of entries in [`StorageStatus::damaged`].
pub const DAMAGED_MAX: usize = 20;

/// The disk and the logs of one node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct StorageStatus {
    /// The remedy, while the node rejects writes because its disk is full, stalled or failed.
    pub remedy: Option<String>,
    /// Corruption in the node's logs; at most [`DAMAGED_MAX`] entries.
    pub damaged: Vec<DamagedLog>,
    /// The number of omitted entries.
    pub damaged_left_out: u64,
    /// The number of replicas whose logs are lost, and that are not recreated yet.
    pub lost_replicas: u64,
    /// The replicas that have other committed records than their leader; at most [`DAMAGED_MAX`] entries.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub conflicts: Vec<ConflictingLog>,
    /// The oldest hanging transaction of each partition that the node leads; at most [`DAMAGED_MAX`] entries.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub hanging_transactions: Vec<HangingTransaction>,
    /// The marker file of each log directory that has lost a journal file, and perhaps the only copy of records.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lost_journals: Vec<String>,
    /// The path of the report of committed records that the node has discarded; absent if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub loss_report: Option<String>,
    /// The records that are out of service until an operator discards them, by log directory and reason.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub quarantine: Vec<QuarantineStatus>,
    /// The log directories, if there are several.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub directories: Vec<LogDirStatus>,
    /// The disks that have repeatedly stopped responding within the last minute.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pausing: Vec<PausingDisk>,
    /// Why tiered storage is failing on the node; absent if it works or is not used.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remote_problem: Option<String>,
    /// The records that are only in uploads that the metadata has lost; absent if the node leads none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost_uploads: Option<String>,
    /// The risks to tiered or restored records.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub remote_notices: Vec<RemoteNotice>,
}

/// A replica that stays out of sync, because following its leader would discard committed records.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ConflictingLog {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The first offset at which the logs differ.
    pub offset: i64,
}

/// A transaction that is open in a partition although it must have timed out, as after its marker was lost.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct HangingTransaction {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The offset of its first record.
    pub start_offset: i64,
}

/// A disk whose pauses are too short for `log.dir.io.timeout.ms`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PausingDisk {
    /// The absolute path of its log directory.
    pub path: String,
    /// The absolute path of `journal.dir`, if it has the directory's journal. The pauses may be that volume's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub journal_dir: Option<String>,
    /// The number of pauses within the last minute.
    pub pauses: u64,
    /// The duration of the longest, in milliseconds.
    pub longest_ms: u64,
}

impl PausingDisk {
    fn problem(&self, node: NodeId) -> Problem {
        let Self { path, journal_dir, pauses, longest_ms } = self;
        let journal = journal_dir.as_ref().map(|dir| format!(" (or the volume of journal.dir, {dir})"));
        Problem {
            severity: Severity::AtRisk,
            kind: ProblemKind::NotReady,
            what: format!(
                "the disk of {path}{} on node {node} has paused {pauses} times in the last minute, for up to {longest_ms} ms; \
                 acks=all writes to its replicas wait for it",
                journal.unwrap_or_default()
            ),
            action: format!(
                "check the kernel log, and the volume's load and limits. Until it is repaired, stop node {node} or move its \
                 replicas (docs/guides/disks.md#stalled-disk). This clears a minute after the pauses"
            ),
            advice: Advice::RepairDisk,
        }
    }
}

/// One of several log directories.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LogDirStatus {
    /// The absolute path.
    pub path: String,
    /// Why the directory rejects writes; `None` if it accepts them.
    pub problem: Option<String>,
    /// The remedy for the problem.
    pub remedy: Option<String>,
}

/// Corruption in the log of one replica.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DamagedLog {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The first corrupt offset; `None` if the whole log is offline.
    pub first_offset: Option<i64>,
    /// The first offset after the corrupt range; `None` if the whole log is offline.
    pub next_offset: Option<i64>,
    /// The partition's replication factor.
    pub replicas: u64,
    /// True if the node is copying the corrupt offsets, or the whole offline log, from another replica.
    pub is_repairing: bool,
    /// The error, if the disk fails reads of this log. The offsets are then absent, although the log is online.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub read_error: Option<String>,
}

impl StorageStatus {
    /// Returns the problems for corrupt logs and unusable log directories on `node`.
    pub(crate) fn damage(&self, node: NodeId) -> Vec<Problem> {
        let mut problems: Vec<Problem> = self.damaged.iter().map(|log| log.problem(node)).collect();
        problems.extend(self.conflicts.iter().map(|log| log.problem(node)));
        problems.extend(self.hanging_transactions.iter().map(HangingTransaction::problem));
        problems.extend(self.quarantine.iter().map(|logs| logs.problem(node)));
        problems.extend(self.lost_journals.iter().map(|marker| Problem {
            severity: Severity::Failing,
            kind: ProblemKind::NotReady,
            what: format!(
                "node {node} has lost a journal file; partitions without another in-sync replica may lack their \
                 last records, and reuse those offsets"
            ),
            action: format!(
                "check those partitions and their consumers' offsets. Then run `chronik log accept-loss --journal --data-dir {}` on that node",
                quoted(marker.rsplit_once('/').map_or(".", |(dir, _)| dir))
            ),
            advice: Advice::Inspect,
        }));
        problems.extend(self.loss_report.as_ref().map(|report| Problem {
            severity: Severity::Notice,
            kind: ProblemKind::NotReady,
            what: format!("node {node} has discarded committed records to follow a leader"),
            action: format!(
                "read {report}, and then delete it (docs/guides/backup-and-restore.md#data-loss-reports)"
            ),
            advice: Advice::Inspect,
        }));
        // With a remedy, the whole node is reported.
        for dir in self.directories.iter().filter(|_| self.remedy.is_none()) {
            problems.extend(dir.problem.as_ref().map(|problem| Problem {
                severity: Severity::Failing,
                kind: ProblemKind::NotReady,
                what: format!("log directory {} of node {node} rejects writes: {problem}", dir.path),
                action: dir.remedy.clone().unwrap_or_default(),
                advice: Advice::RepairDisk,
            }));
        }
        problems.extend(self.pausing.iter().map(|disk| disk.problem(node)));
        problems.extend(self.lost_uploads.as_ref().map(|records| Problem {
            severity: Severity::Failing,
            kind: ProblemKind::NotReady,
            what: format!(
                "consumers cannot read {records}: they are only in uploads that the metadata has lost"
            ),
            action: format!(
                "stop all nodes, and adopt the uploads with `chronik cluster recover` on node {node} \
                 (docs/guides/disaster-recovery.md). Instead of a standalone node, start a new one, and run \
                 `chronik cluster restore` there. `chronik cluster new-id` resumes the uploads too, but may \
                 give these records up"
            ),
            advice: Advice::Inspect,
        }));
        problems.extend(self.remote_problem.as_ref().map(|problem| Problem {
            severity: Severity::AtRisk,
            kind: ProblemKind::NotReady,
            what: format!("tiered storage is failing on node {node}: {problem}"),
            action: "if the cause names no remedy, check the object store and the node's remote.storage settings; meanwhile, local retention may be unable to delete records, so watch the free disk space".to_owned(),
            advice: Advice::Inspect,
        }));
        problems.extend(self.remote_notices.iter().cloned().map(|RemoteNotice { what, action }| Problem {
            severity: Severity::Notice,
            kind: ProblemKind::NotReady,
            what,
            action,
            advice: Advice::Inspect,
        }));
        if self.lost_replicas > 0 {
            let action = "the node recreates them once the metadata quorum has recorded the loss; if an upgrade \
                          is pending, run `chronik cluster upgrade finalize`";
            problems.push(Problem {
                severity: Severity::Failing,
                kind: ProblemKind::NotReady,
                what: format!("node {node} has lost {}", count(self.lost_replicas, "replica", "replicas")),
                action: action.to_owned(),
                advice: Advice::Inspect,
            });
        }
        if self.damaged_left_out > 0 {
            problems.push(Problem {
                severity: Severity::AtRisk,
                kind: ProblemKind::NotReady,
                what: format!(
                    "node {node} has corrupt data in {}",
                    count(self.damaged_left_out, "more place", "more places")
                ),
                action: format!("check the log of node {node}, and replace its disk"),
                advice: Advice::Inspect,
            });
        }
        problems
    }
}

impl ConflictingLog {
    fn problem(&self, node: NodeId) -> Problem {
        let Self { topic, partition, offset } = self;
        let action = "the leader's disk went back in time, and this replica does not catch up until you choose \
                      one of the logs: follow docs/guides/backup-and-restore.md#conflicting-logs";
        Problem {
            severity: Severity::Failing,
            kind: ProblemKind::NotReady,
            what: format!(
                "node {node} has committed records of {topic}-{partition} from offset {offset} on that the leader lacks"
            ),
            action: action.to_owned(),
            advice: Advice::Inspect,
        }
    }
}

impl HangingTransaction {
    fn problem(&self) -> Problem {
        let Self { topic, partition, start_offset } = self;
        Problem {
            severity: Severity::Failing,
            kind: ProblemKind::NotReady,
            what: format!(
                "a transaction has outlasted transaction.max.timeout.ms in {topic}-{partition}, and blocks \
                 read_committed consumers at offset {start_offset}"
            ),
            action: format!(
                "run `chronik transaction abort --topic {topic} --partition {partition} --start-offset {start_offset}` \
                 (docs/guides/troubleshooting.md#hanging-transactions)"
            ),
            advice: Advice::Inspect,
        }
    }
}

impl DamagedLog {
    fn problem(&self, node: NodeId) -> Problem {
        let name = format!("{}-{}", self.topic, self.partition);
        if let Some(error) = &self.read_error {
            let action = "check the node's disk and the file's permissions; any other in-sync replica leads \
                          meanwhile. This clears 30 s after the last failed read";
            return Problem {
                severity: Severity::Failing,
                kind: ProblemKind::NotReady,
                what: format!("node {node} cannot read {name}: {error}"),
                action: action.to_owned(),
                advice: Advice::RepairDisk,
            };
        }
        let range = self.first_offset.zip(self.next_offset);
        let what = match range {
            Some((first, next)) => {
                format!("offsets {first} to {} of {name} are corrupt on node {node}", next.saturating_sub(1))
            }
            None => format!("{name} is offline on node {node}, because its log is corrupt"),
        };
        let action = match range {
            Some(_) if self.is_repairing => "check the node's disk; these offsets are being copied from another replica".to_owned(),
            None if self.is_repairing => "check the node's disk; the log is copied from another replica, once that has verified its own".to_owned(),
            Some((_, next)) if self.replicas > 1 => format!(
                "the repair from other replicas failed and is being retried; the node's log has the \
                 cause, and all other records are readable. Start replicas that are down. If they have \
                 compacted these offsets and report no corruption, move the partition off node {node} \
                 (`chronik topic reassign`). If they are corrupt there too, restore the file from a \
                 backup, or move consumers to offset {next} (`chronik group reset-offsets`)"
            ),
            None if self.replicas > 1 => {
                "no other replica is known to have all committed records. Restore the file named in the node's log from a backup, or stop the node and accept a possible loss with `chronik topic elect --unclean`".to_owned()
            }
            Some((_, next)) => format!(
                "there is no other replica; all other records are readable. Stop the node, and restore the \
                 file named in its log from a backup (`chronik log restore`), or give these records \
                 up (`chronik log accept-loss`). Until then, consumers can move to offset {next} \
                 (`chronik group reset-offsets`)"
            ),
            None => format!(
                "there is no other replica: stop node {node}, and restore the file named in its log from a \
                 backup (`chronik log restore`), or keep what its files have (`chronik log accept-loss`, then \
                 `chronik log rebuild`), as in docs/guides/disks.md#offline-partitions; or run `chronik topic delete {}`",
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
        Problem { severity, kind: ProblemKind::NotReady, what, action, advice }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_name_both_volumes_of_a_log_directory() {
        let mut disk =
            PausingDisk { path: "/data".to_owned(), journal_dir: None, pauses: 3, longest_ms: 900 };
        assert!(disk.problem(1).what.starts_with("the disk of /data on node 1 has paused 3 times"));
        disk.journal_dir = Some("/journal".to_owned());
        assert!(disk.problem(1).what.contains("/data (or the volume of journal.dir, /journal) on node 1"));
    }
}
