//! The records that a node has taken out of service.

use chronik_base::NodeId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::problem::{Advice, HANGING_TRANSACTIONS, Problem, ProblemKind, Severity};
use crate::text::{bytes, count, names};

/// The maximum number of entries in [`QuarantineStatus::topics`].
pub const QUARANTINED_TOPICS_MAX: usize = 20;

/// The quarantine entries of one log directory that have the same reason.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct QuarantineStatus {
    /// The absolute path of the log directory.
    pub directory: String,
    /// `stray` for whole logs that the metadata neither has nor deleted, `committed` for committed records that the
    /// leader lacks, `truncated` for records that an unclean election gave up, or that may have been committed, and
    /// `corrupt` for the records from a corrupt batch on, in a log whose checkpoint was lost.
    pub reason: String,
    /// The number of entries.
    pub entries: u64,
    /// Their size in bytes.
    pub bytes: u64,
    /// The names or ids of their topics; at most [`QUARANTINED_TOPICS_MAX`].
    pub topics: Vec<String>,
    /// The number of omitted topics.
    pub topics_omitted: u64,
    /// Why these logs are not in the quarantine yet; absent once they are.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pending: Option<String>,
}

impl QuarantineStatus {
    pub(crate) fn problem(&self, node: NodeId) -> Problem {
        let (topics, logs) = (names(&self.topics, self.topics_omitted), count(self.entries, "log", "logs"));
        let (kind, size) = (ProblemKind::NotReady, bytes(self.bytes));
        if let Some(cause) = &self.pending {
            let (what, action) = match &*self.reason {
                "stray" => (format!("{logs} of {topics}"), ""),
                _ => (
                    format!("records of {topics} that the leader lacks, and stays out of sync"),
                    ": the copies may take a quarter of the free space (docs/guides/quarantine.md#space)",
                ),
            };
            return Problem {
                severity: Severity::Failing,
                kind,
                what: format!("node {node} has yet to quarantine {what}: {cause}"),
                action: format!(
                    "the node keeps them and retries; if this lasts, repair its disk or free space{action}"
                ),
                advice: Advice::Inspect,
            };
        }
        let (severity, what) = match &*self.reason {
            "truncated" => (Severity::Notice, format!("records of {topics} ({size}) that the leader lacks")),
            "committed" => {
                (Severity::Failing, format!("committed records of {topics} ({size}) that the leader lacks"))
            }
            "corrupt" => (Severity::Failing, format!("records of {topics} ({size}) from a corrupt batch on")),
            _ => (Severity::Failing, format!("{logs} of {topics} ({size}) that the metadata has lost")),
        };
        let dir = quoted(&self.directory);
        let (flag, transactions) = match &*self.reason {
            "corrupt" => (" --skip-corrupt", format!(". {HANGING_TRANSACTIONS}")),
            _ => ("", String::new()),
        };
        Problem {
            severity,
            kind,
            what: format!("node {node} has quarantined {what}"),
            action: format!(
                "they may be the only copy. On that node, run `chronik quarantine list --data-dir {dir}`, save what \
                 you need with `chronik quarantine recover ENTRY --to TOPIC{flag} --data-dir {dir}`, and then run \
                 `chronik quarantine discard ENTRY --data-dir {dir}` (docs/guides/quarantine.md){transactions}"
            ),
            advice: Advice::RecoverOrDiscard,
        }
    }
}

/// Quotes a path for a shell, if necessary.
pub(crate) fn quoted(path: &str) -> String {
    match path.chars().all(|one| one.is_alphanumeric() || "/._-".contains(one)) {
        true => path.to_owned(),
        false => format!("'{}'", path.replace('\'', "'\\''")),
    }
}
