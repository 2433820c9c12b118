//! The recovery decision table. docs/internals/storage-format.md has the same table.

/// An inconsistency found during recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RecoveryFinding {
    /// The last segment file extends past the log end.
    MoreBytes,
    /// A journal entry is unreadable or does not follow its predecessor.
    Entry,
    /// The journal has a marker for a batch that is missing from the segment.
    MarkedBatch,
    /// The last segment is too short or contains an invalid batch.
    LastSegment,
    /// An earlier segment is too short or contains an invalid batch.
    EarlierSegment,
}

/// Whether the log covers the affected position, according to the checkpoint and the journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogCoverage {
    /// The log covers the position.
    Inside,
    /// The log starts after the position, or has since been truncated before it.
    Outside,
    /// The checkpoint is lost.
    Unknown,
}

/// How recovery handles a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RecoveryAction {
    /// Leave the log unchanged.
    Keep,
    /// Truncate the log at the position.
    Truncate,
    /// Preserve all data, and reject reads and writes until the log is repaired.
    Offline,
}

/// Chooses the recovery action. `flushed` is whether the journal records the position as fsynced.
pub(crate) fn decide(flaw: RecoveryFinding, extent: LogCoverage, flushed: bool) -> RecoveryAction {
    match (flaw, extent, flushed) {
        // An earlier run wrote these bytes, and they were lost or rolled back.
        (RecoveryFinding::MoreBytes, _, _) => RecoveryAction::Truncate,
        // The data is no longer part of the log.
        (_, LogCoverage::Outside, _) => RecoveryAction::Keep,
        // A torn tail, which was never acknowledged.
        (RecoveryFinding::Entry, _, false) => RecoveryAction::Truncate,
        // The entry was durable and acknowledged, so this is corruption.
        (RecoveryFinding::Entry, _, true) => RecoveryAction::Offline,
        // A marker is treated like the batch itself.
        (RecoveryFinding::MarkedBatch, _, false) => RecoveryAction::Truncate,
        (RecoveryFinding::MarkedBatch, _, true) => RecoveryAction::Offline,
        // A checkpoint covers only fsynced data, and the journal's batches were just rewritten.
        (RecoveryFinding::LastSegment, LogCoverage::Inside, _) => RecoveryAction::Offline,
        // There is no evidence of further data.
        (RecoveryFinding::LastSegment, LogCoverage::Unknown, _) => RecoveryAction::Truncate,
        // The segment was complete before the next one was created.
        (RecoveryFinding::EarlierSegment, _, _) => RecoveryAction::Offline,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FLAWS: [(RecoveryFinding, &str); 5] = [
        (RecoveryFinding::MoreBytes, "bytes past the log end"),
        (RecoveryFinding::Entry, "unreadable or non-contiguous journal entry"),
        (RecoveryFinding::MarkedBatch, "marker without its batch"),
        (RecoveryFinding::LastSegment, "invalid batch in the last segment"),
        (RecoveryFinding::EarlierSegment, "invalid batch in an earlier segment"),
    ];
    const EXTENTS: [(LogCoverage, &str); 3] = [
        (LogCoverage::Inside, "covers it"),
        (LogCoverage::Outside, "starts after it, or was truncated before it"),
        (LogCoverage::Unknown, "unknown: the checkpoint is lost"),
    ];
    const DECISIONS: [(RecoveryAction, &str); 3] = [
        (RecoveryAction::Keep, "keep"),
        (RecoveryAction::Truncate, "truncate"),
        (RecoveryAction::Offline, "take offline"),
    ];

    /// The cells of the table in docs/internals/storage-format.md, row by row.
    fn documented() -> Vec<Vec<String>> {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/internals/storage-format.md");
        let text = std::fs::read_to_string(path).unwrap();
        let table = text.lines().skip_while(|line| !line.starts_with("| finding |"));
        let rows = table.skip(2).take_while(|line| line.starts_with('|'));
        rows.map(|row| row.split('|').skip(1).map(|cell| cell.trim().to_owned()).collect()).collect()
    }

    #[test]
    fn the_documentation_has_the_same_table() {
        let rows = documented();
        let mut used = vec![false; rows.len()];
        for (flaw, found) in FLAWS {
            for (extent, log) in EXTENTS {
                for (flushed, word) in [(false, "no"), (true, "yes")] {
                    let fits = |row: &Vec<String>| {
                        (row[0] == found || row[0] == "anything else")
                            && (row[1] == log || row[1].is_empty())
                            && (row[2] == word || row[2].is_empty())
                    };
                    let at = rows.iter().position(fits);
                    let at = at.unwrap_or_else(|| panic!("no row for {flaw:?}, {extent:?}, flushed: {word}"));
                    used[at] = true;
                    let decision = decide(flaw, extent, flushed);
                    let words = DECISIONS.iter().find(|(listed, _)| *listed == decision).unwrap().1;
                    assert_eq!(rows[at][3], words, "{flaw:?}, {extent:?}, flushed: {word}");
                }
            }
        }
        assert!(used.iter().all(|used| *used), "rows without a case: {used:?}");
    }
}
