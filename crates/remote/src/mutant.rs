//! Deliberate bugs that the simulation must find. They exist only in this crate's unit tests.

/// A deliberate bug. The simulation injects some of them around this crate's code, where the broker calls it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(test), allow(dead_code, reason = "only the simulation uses all variants"))]
pub(crate) enum Mutant {
    /// A leader deletes objects without waiting for the commit of their removal.
    DeleteBeforeCommit,
    /// A leader commits an earlier leader's uncommitted manifest.
    EarlierManifestAdopted,
    /// A leader treats a failed conditional write as a success.
    TakenNumberIgnored,
    /// A sweep deletes objects that are numbered above the committed manifest.
    SweepAboveCommitted,
    /// A sweep deletes the objects that only pages list.
    SweepSkipsPages,
    /// Retention by size counts the segment that it deletes as retained.
    RetentionOneSegmentTooFar,
    /// A commit overwrites the log start offset of a concurrent DeleteRecords.
    DeleteRecordsLost,
    /// A segment's index omits the aborted transactions.
    AbortedOmitted,
    /// A lookup by time ignores the log start offset.
    LookupBelowLogStart,
    /// A rewrite continues after the local log was compacted.
    CompactionDuringRewriteIgnored,
    /// A leader continues a snapshot that its local log contradicts.
    ContradictionIgnored,
    /// A restore does not abort the transactions that were open at the cut.
    OpenTransactionsKept,
    /// A restored cluster's trim deletes the source's objects.
    InheritedObjectsDeleted,
}

#[cfg(test)]
thread_local! {
    static PLANTED: std::cell::Cell<Option<Mutant>> = const { std::cell::Cell::new(None) };
}

impl Mutant {
    #[cfg(test)]
    pub(crate) const OF_TIERS: [Self; 9] = [
        Self::DeleteBeforeCommit,
        Self::EarlierManifestAdopted,
        Self::TakenNumberIgnored,
        Self::SweepAboveCommitted,
        Self::SweepSkipsPages,
        Self::RetentionOneSegmentTooFar,
        Self::DeleteRecordsLost,
        Self::AbortedOmitted,
        Self::LookupBelowLogStart,
    ];
    #[cfg(test)]
    pub(crate) const OF_SNAPSHOTS: [Self; 2] =
        [Self::CompactionDuringRewriteIgnored, Self::ContradictionIgnored];
    #[cfg(test)]
    pub(crate) const OF_RESTORES: [Self; 2] = [Self::OpenTransactionsKept, Self::InheritedObjectsDeleted];

    /// Whether this bug is active on this thread. Never in the product.
    #[inline]
    pub(crate) fn is_planted(self) -> bool {
        #[cfg(test)]
        return PLANTED.get() == Some(self);
        #[cfg(not(test))]
        false
    }

    /// Activates a bug on this thread, or none.
    #[cfg(test)]
    pub(crate) fn plant(mutant: Option<Self>) {
        PLANTED.set(mutant);
    }
}
