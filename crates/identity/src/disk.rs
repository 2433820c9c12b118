//! Decides whether a data directory is a copy, or older than it was. `docs/internals/architecture.md` has the table.
//!
//! The evidence arrives over time: from the files at startup, from the metadata, and from other nodes. A component that finds some
//! adds it to the node's [`DiskEvidence`], and acts on the part of the [`DiskVerdict`] that concerns it.

use chronik_base::Timestamp;
use serde::{Deserialize, Serialize};

/// What is known about a node's disks. The default describes those that its last run left.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskEvidence {
    /// Where the data directory is, compared with where it last used the object store.
    pub place: PlaceEvidence,
    /// The last run did not fsync what it acknowledged, and did not shut down; or it found a gap, and did not act on it.
    pub was_incomplete: bool,
    /// A log directory has another creation time than the last run recorded, and that run did not shut down.
    pub is_copy_of_running_node: bool,
    /// A log directory has an earlier generation than the first one recorded for it.
    pub has_older_directory: bool,
    /// The newest journal file is missing or empty.
    pub has_lost_journal: bool,
    /// The cluster has unfenced a later run of this node than the directory knows of.
    pub has_missed_run: bool,
    /// Another replica has committed records that this one lacks, although it is electable.
    pub lacks_committed_records: bool,
    /// How its metadata compares with another node's.
    pub history: HistoryEvidence,
}

/// How the place of a data directory differs from the recorded one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PlaceEvidence {
    /// If no place is recorded for this cluster id: the directory's creation time, or 0 if that is unknown.
    pub unrecorded_since: Option<Timestamp>,
    /// The directory is recorded as a copy.
    pub is_known_copy: bool,
    /// It has another creation time, which a copy of its files does not preserve.
    pub is_recreated: bool,
    /// It has another path, host address or boot id.
    pub has_moved: bool,
    /// The node has another port.
    pub has_other_port: bool,
    /// Since this start, the cluster's settings share no address with its metadata: see [`AddressBook`](crate::AddressBook).
    pub is_relocated: bool,
    /// An operator has stated that the original is gone.
    pub is_claimed: bool,
}

/// How the metadata on a disk differs from that of another node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HistoryEvidence {
    /// It has changes that the other history has replaced.
    pub has_diverged: bool,
    /// It continues the other history.
    pub is_ahead: bool,
    /// The other history has since registered another data directory for this node id.
    pub has_successor: bool,
}

/// What follows from the evidence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskVerdict {
    /// Whether it may use the cluster's object store.
    pub origin: DirectoryOrigin,
    /// Why it may lack acknowledged records, so that its replicas must stop being electable.
    pub gap: Option<DiskGap>,
    /// Whether its metadata and its votes count.
    pub history: HistoryComparison,
}

/// How a data directory relates to the one that last used the store. The lowest value among the nodes decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DirectoryOrigin {
    /// It is the same, so its lock excludes any other user.
    Original,
    /// Its files were copied to another path, address or machine, or its whole cluster runs elsewhere.
    Copy,
    /// It was moved or restored in place, its volume was cloned, or the machine has rebooted.
    Uncertain,
    /// It has no recorded place for this cluster id: it is new, or version 0.2.0 was the last to run on it. The value
    /// is its creation time, or 0 if that is unknown.
    Unrecorded(Timestamp),
}

/// Why a disk may lack acknowledged records. Each is the field of [`DiskEvidence`] with the similar name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "`reason` describes them")]
pub enum DiskGap {
    UncleanShutdown,
    CopyOfRunningNode,
    OlderDirectory,
    LostJournal,
    MissedRun,
    CommittedRecords,
}

impl DiskGap {
    /// Returns the text for logs.
    pub fn reason(self) -> &'static str {
        match self {
            Self::UncleanShutdown => "the last shutdown was unclean, and may have lost acknowledged records",
            Self::CopyOfRunningNode => "the files are a copy of a node that had not shut down",
            Self::OlderDirectory => "a log directory is older than the node's last run",
            Self::LostJournal => "a journal file is lost",
            Self::MissedRun => "the data directory is older than the node's last run",
            Self::CommittedRecords => "other replicas have committed records that this node has lost",
        }
    }
}

/// How the metadata on a disk relates to that of another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HistoryComparison {
    /// It is part of that history.
    Consistent,
    /// It is ahead. That is a conflict only if the other node has every committed change.
    Ahead,
    /// One of the two must be discarded.
    Conflict,
    /// Another data directory has taken its node id since (KIP-853). Its votes and its log no longer count.
    Replaced,
}

impl DiskEvidence {
    /// Applies the decision table. In each of its three parts, the first row that holds decides.
    pub fn verdict(&self) -> DiskVerdict {
        let Self { place, history, .. } = *self;
        let origin = match place.unrecorded_since {
            _ if place.is_claimed => DirectoryOrigin::Uncertain,
            Some(created_ms) => DirectoryOrigin::Unrecorded(created_ms),
            None if place.is_known_copy => DirectoryOrigin::Copy,
            None if place.is_recreated && (place.has_moved || place.has_other_port) => DirectoryOrigin::Copy,
            None if place.is_relocated && place.has_moved => DirectoryOrigin::Copy,
            None if place.is_recreated || place.has_moved => DirectoryOrigin::Uncertain,
            None => DirectoryOrigin::Original,
        };
        let gaps = [
            (self.was_incomplete, DiskGap::UncleanShutdown),
            (self.is_copy_of_running_node, DiskGap::CopyOfRunningNode),
            (self.has_older_directory, DiskGap::OlderDirectory),
            (self.has_lost_journal, DiskGap::LostJournal),
            (self.has_missed_run, DiskGap::MissedRun),
            (self.lacks_committed_records, DiskGap::CommittedRecords),
        ];
        let history = match history {
            HistoryEvidence { has_diverged: true, .. } => HistoryComparison::Conflict,
            HistoryEvidence { is_ahead: true, .. } => HistoryComparison::Ahead,
            HistoryEvidence { has_successor: true, .. } => HistoryComparison::Replaced,
            HistoryEvidence { .. } => HistoryComparison::Consistent,
        };
        DiskVerdict { origin, gap: gaps.into_iter().find_map(|(holds, gap)| holds.then_some(gap)), history }
    }
}

#[cfg(test)]
mod tests {
    use super::DirectoryOrigin::*;
    use super::HistoryComparison::*;
    use super::*;

    type Finding = fn(&mut DiskEvidence);

    #[test]
    fn each_kind_of_disk_gets_its_verdict() {
        let (recreated, moved): (Finding, Finding) =
            (|e| e.place.is_recreated = true, |e| e.place.has_moved = true);
        let (relocated, port): (Finding, Finding) =
            (|e| e.place.is_relocated = true, |e| e.place.has_other_port = true);
        let (ahead, successor): (Finding, Finding) =
            (|e| e.history.is_ahead = true, |e| e.history.has_successor = true);
        let table: [(&str, &[Finding], _); 18] = [
            ("a restart", &[port], (Original, None, Consistent)),
            ("a reboot, or a clone at the same addresses", &[moved], (Uncertain, None, Consistent)),
            ("new addresses for the same directories", &[relocated, port], (Original, None, Consistent)),
            ("a clone of a cluster elsewhere", &[relocated, moved], (Copy, None, Consistent)),
            ("its next start", &[|e| e.place.is_known_copy = true], (Copy, None, Consistent)),
            (
                "a claimed copy",
                &[recreated, moved, |e| e.place.is_claimed = true],
                (Uncertain, None, Consistent),
            ),
            ("a copy on another port", &[recreated, port], (Copy, None, Consistent)),
            (
                "a new directory",
                &[recreated, moved, |e| e.place.unrecorded_since = Some(7)],
                (Unrecorded(7), None, Consistent),
            ),
            (
                "a backup in place",
                &[recreated, |e| e.has_missed_run = true],
                (Uncertain, Some(DiskGap::MissedRun), Consistent),
            ),
            (
                "a live copy",
                &[recreated, moved, |e| e.is_copy_of_running_node = true],
                (Copy, Some(DiskGap::CopyOfRunningNode), Consistent),
            ),
            (
                "a power loss with flush=os",
                &[|e| e.was_incomplete = true],
                (Original, Some(DiskGap::UncleanShutdown), Consistent),
            ),
            (
                "one restored disk",
                &[|e| e.has_older_directory = true],
                (Original, Some(DiskGap::OlderDirectory), Consistent),
            ),
            (
                "a removed journal",
                &[|e| e.has_lost_journal = true],
                (Original, Some(DiskGap::LostJournal), Consistent),
            ),
            (
                "a snapshot",
                &[|e| e.lacks_committed_records = true],
                (Original, Some(DiskGap::CommittedRecords), Consistent),
            ),
            ("a later state", &[ahead], (Original, None, Ahead)),
            ("a later state than that of a successor", &[ahead, successor], (Original, None, Ahead)),
            ("a replaced disk that returns", &[successor], (Original, None, Replaced)),
            (
                "a discarded history",
                &[successor, |e| e.history.has_diverged = true],
                (Original, None, Conflict),
            ),
        ];
        for (disk, findings, (origin, gap, history)) in table {
            let mut evidence = DiskEvidence::default();
            findings.iter().for_each(|find| find(&mut evidence));
            assert_eq!(evidence.verdict(), DiskVerdict { origin, gap, history }, "{disk}");
        }
    }
}
