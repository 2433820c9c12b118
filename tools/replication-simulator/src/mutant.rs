//! Bugs that are injected one at a time to show that the simulation catches them.
//!
//! A mutant changes the simulated node around the state machines: it skips a check's input, or responds too early. The
//! state machines have no switch for this, so no build of the product can contain a mutant.

/// An injected bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// A follower acknowledges batches that it has written but not flushed.
    AckBeforeFlush,
    /// The leader counts only itself.
    LeaderAlone,
    /// The leader accepts an acknowledgement of any epoch.
    AckEpochUnchecked,
    /// The leader accepts a follower's fetch (subscription) of any epoch.
    FetchEpochUnchecked,
    /// A follower accepts an append of any epoch.
    AppendEpochUnchecked,
    /// A follower does not truncate.
    NoTruncation,
    /// A follower truncates to its high watermark instead of the end of the common epoch.
    TruncateToHighWatermark,
    /// The high watermark moves because of a node that is not in the ISR.
    RemovedMemberCounts,
    /// A leader is elected outside of the ISR.
    ElectOutsideIsr,
    /// The leader forgets the ISR change that it has in flight.
    ForgetProposal,
    /// A new leader reuses an epoch.
    ReuseEpoch,
    /// The quorum responds before its change is durable.
    RespondBeforeDurable,
    /// A new leader does not know the producers' sequences.
    LoseProducerState,
    /// A deposed coordinator acknowledges a commit that it could not replicate.
    CommitAtDeposed,
    /// Compaction removes tombstones while a follower is copying the records that they delete.
    ForgetCopies,
    /// A follower that missed deletions keeps its log.
    KeepStaleCopy,
    /// A marker is written although the partition already has it.
    MarkerTwice,
    /// A producer of an earlier epoch is allowed to end a transaction.
    OldEndTaken,
    /// Recovery forgets the aborted transactions of a log.
    AbortedForgotten,
    /// Offsets are committed although their transaction was aborted.
    OffsetsOfAborted,
    /// An aborted transaction's records become stable before its marker is committed.
    StableBeforeMarker,
    /// One partition gets no marker when a transaction is committed.
    PartitionOmitted,
    /// Partitions do not verify a new transaction with the coordinator.
    FencedAtCoordinatorOnly,
    /// The coordinator acts on a decision before it is replicated.
    DecideBeforeDurable,
    /// A committing transaction is aborted by its timeout.
    TimeoutAbortsCommit,
    /// Compaction removes the marker of a transaction that still has batches.
    MarkerCompacted,
    /// A leader decides on its own that there is no transaction to end, and writes no marker.
    NothingToEnd,
    /// A marker blocks the producer's next transaction, if that has already started verification.
    MarkerStopsNext,
    /// A coordinator responds from memory without confirming that its epoch is current.
    StaleCoordinatorResponds,
    /// A batch with the sequence of an aborted one is treated as a duplicate.
    SequenceOfAborted,
}

impl Mutant {
    /// All mutants.
    pub const ALL: [Mutant; 30] = [
        Mutant::AckBeforeFlush,
        Mutant::LeaderAlone,
        Mutant::AckEpochUnchecked,
        Mutant::FetchEpochUnchecked,
        Mutant::AppendEpochUnchecked,
        Mutant::NoTruncation,
        Mutant::TruncateToHighWatermark,
        Mutant::RemovedMemberCounts,
        Mutant::ElectOutsideIsr,
        Mutant::ForgetProposal,
        Mutant::ReuseEpoch,
        Mutant::RespondBeforeDurable,
        Mutant::LoseProducerState,
        Mutant::CommitAtDeposed,
        Mutant::ForgetCopies,
        Mutant::KeepStaleCopy,
        Mutant::MarkerTwice,
        Mutant::OldEndTaken,
        Mutant::AbortedForgotten,
        Mutant::OffsetsOfAborted,
        Mutant::StableBeforeMarker,
        Mutant::PartitionOmitted,
        Mutant::FencedAtCoordinatorOnly,
        Mutant::DecideBeforeDurable,
        Mutant::TimeoutAbortsCommit,
        Mutant::MarkerCompacted,
        Mutant::NothingToEnd,
        Mutant::MarkerStopsNext,
        Mutant::StaleCoordinatorResponds,
        Mutant::SequenceOfAborted,
    ];

    /// Describes the bug.
    pub fn describe(self) -> &'static str {
        match self {
            Mutant::AckBeforeFlush => "acknowledging before the follower's flush",
            Mutant::LeaderAlone => "counting only the leader",
            Mutant::AckEpochUnchecked => "not checking the epoch on an acknowledgement",
            Mutant::FetchEpochUnchecked => "not checking the epoch on a fetch",
            Mutant::AppendEpochUnchecked => "not checking the epoch on an append",
            Mutant::NoTruncation => "skipping truncation on becoming a follower",
            Mutant::TruncateToHighWatermark => "truncating to the high watermark instead of the epoch's end",
            Mutant::RemovedMemberCounts => {
                "advancing the high watermark on a removed member's acknowledgement"
            }
            Mutant::ElectOutsideIsr => "electing outside the ISR",
            Mutant::ForgetProposal => "forgetting the ISR change that was in flight",
            Mutant::ReuseEpoch => "reusing an epoch",
            Mutant::RespondBeforeDurable => "responding before the metadata change is durable",
            Mutant::LoseProducerState => "losing the producer's sequence state on failover",
            Mutant::CommitAtDeposed => "committing a group offset at a deposed coordinator",
            Mutant::ForgetCopies => "removing tombstones while a follower copies",
            Mutant::KeepStaleCopy => "keeping a replica that missed deletions",
            Mutant::MarkerTwice => "writing a marker twice",
            Mutant::OldEndTaken => "ending a transaction from an old epoch",
            Mutant::AbortedForgotten => "forgetting aborted transactions in recovery",
            Mutant::OffsetsOfAborted => "committing offsets although the transaction aborted",
            Mutant::StableBeforeMarker => "moving the last stable offset before the marker is replicated",
            Mutant::PartitionOmitted => "omitting a partition from a commit",
            Mutant::FencedAtCoordinatorOnly => "fencing a producer at the coordinator only",
            Mutant::DecideBeforeDurable => "responding before the transaction's state is durable",
            Mutant::TimeoutAbortsCommit => "timing out a committing transaction",
            Mutant::MarkerCompacted => "compacting a marker away before its transaction",
            Mutant::NothingToEnd => "skipping a marker at a replaced leader",
            Mutant::MarkerStopsNext => "rejecting a transaction because the previous one's marker came late",
            Mutant::StaleCoordinatorResponds => "responding from memory at a replaced coordinator",
            Mutant::SequenceOfAborted => "acknowledging a batch that has the sequence of an aborted one",
        }
    }
}
