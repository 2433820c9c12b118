//! The committer's protocol for one table, without I/O.
//!
//! No step's outcome is trusted: after every change, failed or not, the table is loaded again, and what was loaded
//! decides the next step. Each change is conditional on that state, so a deposed committer changes nothing.

use crate::bucket::TablePart;

/// A round gives up after this many failed changes, and after this many steps.
const FAILURES_MAX: u32 = 3;
const STEPS_MAX: u32 = 24;

/// What files were written for. Other writers' snapshots do not change it, so the files can be committed after those.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CommitBase {
    /// Every commit of Chronik raises it, and only those change the offsets.
    pub(crate) generation: u64,
    pub(crate) schema_id: i32,
    pub(crate) last_column_id: i32,
    pub(crate) spec_id: i32,
    pub(crate) specs: usize,
}

/// What a load has shown.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TableView {
    pub(crate) base: CommitBase,
    /// The dead-letter table lacks the dead letters of the last commit.
    pub(crate) has_undelivered: bool,
    /// The cluster has forgotten commits, so its logs may have other records at the table's offsets.
    pub(crate) needs_rewind: bool,
    /// The cluster's metadata has the table's offsets, which release retention.
    pub(crate) is_published: bool,
    /// A partition's offset is not the one that it had at the start of the round.
    pub(crate) is_behind: bool,
}

/// What to do with the loaded table. The next step needs a new load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Append the last commit's dead letters to their table.
    Deliver,
    /// Commit the published offsets, so that the next reads compare the log with the table from there.
    Rewind,
    /// Copy the offsets to the cluster's metadata.
    Publish,
    /// Read records from the table's offsets, and write their files.
    Stage,
    /// Commit the staged files with their offsets.
    Commit,
    /// Merge small files and manifests, and expire snapshots.
    Compact(TablePart),
    /// Delete orphans.
    Sweep,
    /// End the round.
    Finish,
    /// End the round with the last failure.
    GiveUp,
}

/// One round: at most one batch of new files, and then maintenance.
#[derive(Debug)]
pub(crate) struct Round {
    /// The base of files that are written, and not known to be committed. They may be from an earlier round.
    staged: Option<CommitBase>,
    /// The steps that run once, the next one last.
    remaining: Vec<Step>,
    failures: u32,
    steps: u32,
}

impl Round {
    pub(crate) fn new(staged: Option<CommitBase>, sweeps: bool) -> Self {
        let mut remaining =
            vec![Step::Compact(TablePart::DeadLetters), Step::Compact(TablePart::Records), Step::Stage];
        remaining.splice(..0, sweeps.then_some(Step::Sweep));
        Self { staged, remaining, failures: 0, steps: 0 }
    }

    /// Returns the next step for a table that was loaded after the previous one.
    pub(crate) fn next(&mut self, table: &TableView) -> Step {
        // They are committed, or another committer has those records. Either way they must not be committed again.
        self.staged = self.staged.filter(|base| *base == table.base);
        self.steps += 1;
        if self.failures >= FAILURES_MAX || self.steps > STEPS_MAX {
            return Step::GiveUp;
        }
        // The next commit forgets these dead letters, and a sweep would take their files for orphans.
        if table.has_undelivered {
            return Step::Deliver;
        }
        // Publishing would forget the last offsets that the logs are known to have had.
        if table.needs_rewind {
            return Step::Rewind;
        }
        if !table.is_published {
            return Step::Publish;
        }
        if self.staged.is_some() {
            return Step::Commit;
        }
        self.remaining.retain(|step| *step != Step::Stage || table.is_behind);
        self.remaining.pop().unwrap_or(Step::Finish)
    }

    /// Records that [`Step::Stage`] has written files.
    pub(crate) fn on_staged(&mut self, base: CommitBase) {
        self.staged = Some(base);
    }

    /// Records that a change failed, or has an unknown outcome.
    pub(crate) fn on_failure(&mut self) {
        self.failures += 1;
    }

    /// Returns whether the staged files may still be committed.
    pub(crate) fn has_staged(&self) -> bool {
        self.staged.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(generation: u64, is_behind: bool) -> TableView {
        let base = CommitBase { generation, ..CommitBase::default() };
        TableView { base, has_undelivered: false, needs_rewind: false, is_published: true, is_behind }
    }

    fn with_failed_commit() -> Round {
        let mut round = Round::new(None, false);
        assert_eq!(round.next(&view(4, true)), Step::Stage);
        round.on_staged(view(4, true).base);
        assert_eq!(round.next(&view(4, true)), Step::Commit);
        round.on_failure();
        round
    }

    #[test]
    fn a_commit_that_took_effect_despite_its_error_is_not_repeated() {
        let mut round = with_failed_commit();
        assert_eq!(round.next(&view(5, false)), Step::Compact(TablePart::Records));
        assert!(!round.has_staged());
    }

    #[test]
    fn files_are_committed_again_after_another_writers_snapshot_and_kept_for_the_next_round() {
        let mut round = with_failed_commit();
        for _ in 1..FAILURES_MAX {
            assert_eq!(round.next(&view(4, true)), Step::Commit);
            round.on_failure();
        }
        assert_eq!(round.next(&view(4, true)), Step::GiveUp);
        assert!(round.has_staged());
    }

    #[test]
    fn dead_letters_are_delivered_before_anything_else() {
        let undelivered = TableView { has_undelivered: true, is_published: false, ..view(4, true) };
        assert_eq!(Round::new(Some(undelivered.base), true).next(&undelivered), Step::Deliver);
    }
}
