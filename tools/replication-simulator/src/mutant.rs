//! Known mistakes, planted one at a time to show that the simulation finds them.
//!
//! A mutant changes the simulated node around the state machines: it skips a check's input, or answers too
//! early. The state machines themselves have no switch for this, so no build of the product can contain a
//! mutant.

/// A mistake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// A follower acknowledges batches that it has written but not flushed.
    AckBeforeFlush,
    /// The leader counts itself alone.
    LeaderAlone,
    /// The leader takes an acknowledgement of any epoch.
    AckEpochUnchecked,
    /// The leader takes a follower's fetch (subscription) of any epoch.
    FetchEpochUnchecked,
    /// A follower takes an append of any epoch.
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
    /// A new leader gets an epoch that was used.
    ReuseEpoch,
    /// The quorum answers before its change is durable.
    RespondBeforeDurable,
    /// A new leader does not know the producers' sequences.
    LoseProducerState,
    /// A coordinator that was deposed answers a commit that it could not replicate.
    CommitAtDeposed,
    /// Compaction takes tombstones away while a follower copies what they delete.
    ForgetCopies,
    /// A follower that missed deletions goes on with the log that it has.
    KeepStaleCopy,
    /// A marker is written although its partition has it.
    MarkerTwice,
    /// The end of a transaction is taken from a producer of an earlier epoch.
    OldEndTaken,
    /// Recovery forgets the aborted transactions of a log.
    AbortedForgotten,
    /// Offsets count although their transaction was aborted.
    OffsetsOfAborted,
    /// What an aborted transaction had in it is stable before its marker is committed.
    StableBeforeMarker,
    /// One partition gets no marker when a transaction is committed.
    PartitionOmitted,
    /// Partitions do not ask the coordinator before a transaction opens there.
    FencedAtCoordinatorOnly,
    /// The coordinator counts on a decision before that is replicated.
    DecideBeforeDurable,
    /// A transaction that is being committed is aborted because it is late.
    TimeoutAbortsCommit,
    /// Compaction removes the marker of a transaction that still has batches.
    MarkerCompacted,
    /// A leader says on its own that there is nothing to end, without a marker.
    NothingToEnd,
    /// A marker keeps the producer's next transaction from beginning, if that has asked already.
    MarkerStopsNext,
    /// A coordinator answers from memory, without knowing that it is still in office.
    StaleCoordinatorResponds,
    /// A batch with the sequence of one that was aborted is taken for a repetition.
    SequenceOfAborted,
}

impl Mutant {
    /// Each of them.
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

    /// What is done wrong, in words.
    pub fn describe(self) -> &'static str {
        match self {
            Mutant::AckBeforeFlush => "acknowledging before the follower's flush",
            Mutant::LeaderAlone => "counting the leader alone",
            Mutant::AckEpochUnchecked => "not checking the epoch on an acknowledgement",
            Mutant::FetchEpochUnchecked => "not checking the epoch on a fetch",
            Mutant::AppendEpochUnchecked => "not checking the epoch on an append",
            Mutant::NoTruncation => "skipping truncation on becoming a follower",
            Mutant::TruncateToHighWatermark => "truncating to the high watermark instead of the epoch's end",
            Mutant::RemovedMemberCounts => "advancing the high watermark on a removed member's word",
            Mutant::ElectOutsideIsr => "electing outside the ISR",
            Mutant::ForgetProposal => "forgetting the ISR change that was in flight",
            Mutant::ReuseEpoch => "reusing an epoch",
            Mutant::RespondBeforeDurable => "answering before the metadata change is durable",
            Mutant::LoseProducerState => "losing the producer's sequence state on failover",
            Mutant::CommitAtDeposed => "committing a group offset at a deposed coordinator",
            Mutant::ForgetCopies => "taking tombstones away while a follower copies",
            Mutant::KeepStaleCopy => "letting a copy go on that missed deletions",
            Mutant::MarkerTwice => "writing a marker twice",
            Mutant::OldEndTaken => "taking the end of a transaction from an old epoch",
            Mutant::AbortedForgotten => "forgetting aborted transactions in recovery",
            Mutant::OffsetsOfAborted => "committing offsets although the transaction aborted",
            Mutant::StableBeforeMarker => "moving the last stable offset before the marker is replicated",
            Mutant::PartitionOmitted => "leaving a partition out of a commit",
            Mutant::FencedAtCoordinatorOnly => "fencing a producer at the coordinator only",
            Mutant::DecideBeforeDurable => "answering before the transaction's state is durable",
            Mutant::TimeoutAbortsCommit => "aborting what is being committed, for its timeout",
            Mutant::MarkerCompacted => "compacting a marker away before its transaction",
            Mutant::NothingToEnd => "saying that there is nothing to end at a replaced leader",
            Mutant::MarkerStopsNext => "refusing a transaction because the marker of the last one came late",
            Mutant::StaleCoordinatorResponds => "answering from memory where the coordinator was replaced",
            Mutant::SequenceOfAborted => "acknowledging a batch that has the sequence of an aborted one",
        }
    }
}
