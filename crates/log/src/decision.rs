//! What a start does about each thing that it finds. docs/internals/storage-format.md has the same table.

/// What is not as it should be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RecoveryFinding {
    /// The file of a log's last segment goes on behind the log's end.
    MoreBytes,
    /// Something in the journal is no entry, or an entry doesn't follow the one before it.
    Entry,
    /// The journal has the marker of a batch, and the segment doesn't have the batch.
    MarkedBatch,
    /// The last segment ends too early, or holds something that is no batch.
    LastSegment,
    /// A segment before the last one does.
    EarlierSegment,
}

/// How far the log reaches, by the checkpoint and the journal after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogCoverage {
    /// Over the place.
    Inside,
    /// It begins behind the place, or was cut back before it since.
    Outside,
    /// The checkpoint is lost.
    Unknown,
}

/// What is done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RecoveryAction {
    /// The log stays as it is.
    Keep,
    /// The log ends before the place, and what is behind it goes.
    Cut,
    /// The log keeps everything that it has, and is neither read nor written before somebody looks after it.
    Offline,
}

/// Decides what is done. `flushed` says whether the place had been flushed, as far as the journal tells.
pub(crate) fn decide(flaw: RecoveryFinding, extent: LogCoverage, flushed: bool) -> RecoveryAction {
    match (flaw, extent, flushed) {
        // An earlier run wrote them, and they were lost or taken back.
        (RecoveryFinding::MoreBytes, _, _) => RecoveryAction::Cut,
        // Nobody misses what is there no more.
        (_, LogCoverage::Outside, _) => RecoveryAction::Keep,
        // The end was torn: nobody was told that it is safe.
        (RecoveryFinding::Entry, _, false) => RecoveryAction::Cut,
        // It was on the disk for good, and acknowledged: this is damage.
        (RecoveryFinding::Entry, _, true) => RecoveryAction::Offline,
        // The same: a marker counts as much as the batch itself would.
        (RecoveryFinding::MarkedBatch, _, false) => RecoveryAction::Cut,
        (RecoveryFinding::MarkedBatch, _, true) => RecoveryAction::Offline,
        // A checkpoint speaks only of what was flushed, and what the journal has was written there just now.
        (RecoveryFinding::LastSegment, LogCoverage::Inside, _) => RecoveryAction::Offline,
        // Nobody knows of more.
        (RecoveryFinding::LastSegment, LogCoverage::Unknown, _) => RecoveryAction::Cut,
        // It was whole before the next one began.
        (RecoveryFinding::EarlierSegment, _, _) => RecoveryAction::Offline,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FLAWS: [(RecoveryFinding, &str); 5] = [
        (RecoveryFinding::MoreBytes, "bytes behind the log's end"),
        (RecoveryFinding::Entry, "no entry in the journal, or one that doesn't follow"),
        (RecoveryFinding::MarkedBatch, "a marker, and no batch in the segment"),
        (RecoveryFinding::LastSegment, "no whole batch in the last segment"),
        (RecoveryFinding::EarlierSegment, "no whole batch in an earlier segment"),
    ];
    const EXTENTS: [(LogCoverage, &str); 3] = [
        (LogCoverage::Inside, "reaches over it"),
        (LogCoverage::Outside, "begins behind it, or was cut before it"),
        (LogCoverage::Unknown, "is not known: the checkpoint is lost"),
    ];
    const DECISIONS: [(RecoveryAction, &str); 3] = [
        (RecoveryAction::Keep, "stays"),
        (RecoveryAction::Cut, "is cut"),
        (RecoveryAction::Offline, "goes offline"),
    ];

    /// The cells of the table in docs/internals/storage-format.md, row by row.
    fn documented() -> Vec<Vec<String>> {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/internals/storage-format.md");
        let text = std::fs::read_to_string(path).unwrap();
        let table = text.lines().skip_while(|line| !line.starts_with("| found |"));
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
