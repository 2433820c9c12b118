//! The deliberate bugs. The product's code has each behind [`chronik_base::mutant::is_planted`].

use crate::plan::Episode::*;
use crate::runner::Focus::{self, *};

/// Each mutant's name, and what exposes it soonest.
pub const MUTANTS: &[(&str, Focus)] = &[
    ("LostWakeup", Wakeups),
    ("SpillSkipsRest", Only(Elections)),
    // Disk faults and deletion.
    ("LostSegmentSkipped", Only(DamagedFile)),
    ("CopyStartsInBatch", Only(DamagedFile)),
    ("DeletionBlocks", Only(HungDisk)),
    ("HungDiskUnnoticed", Only(HungDisk)),
    ("HeartbeatAwaitsApply", Only(HungDisk)),
    ("DamageReplacesLog", Only(DamagedReplicas)),
    ("TrustRestoredDisk", Only(RestoredDisk)),
    ("TrustUncleanShutdown", Only(LastReplica)),
    ("FailedDiskUnreported", Only(FaultyDisk)),
    ("FeedKeepsPartition", Only(Elections)),
    ("StrayErased", Only(LostMetadata)),
    ("ObjectsKept", Only(Elections)),
    ("CacheKept", Only(TurnOff)),
    ("UnownedLogKept", Only(HungDisk)),
    ("EpochStartsPastEnd", Only(FullAfterElection)),
    ("FollowerKeepsRejected", Only(FullAfterElection)),
    // Tiered storage.
    ("NoGracePeriod", Only(Restore)),
    ("OpenTransactionsRestored", Only(Restore)),
    ("OfflineCutComplete", Only(Restore)),
    ("MirrorPassesCut", Only(Restore)),
    ("CopyOwnsBucket", Only(Ownership)),
    ("StoresNotCompared", Only(Ownership)),
    ("MissedUploadsIgnored", Only(Ownership)),
    ("LocalStartFollowed", Only(TurnOff)),
    ("TurnOffIgnoresReplicas", Only(TurnOff)),
    // Replication and metadata.
    ("AckBeforeFlush", Only(Storm)),
    ("LeaderAlone", Only(Storm)),
    ("AckEpochUnchecked", Only(Elections)),
    ("FetchEpochUnchecked", Only(Elections)),
    ("AppendEpochUnchecked", Only(DeposedLeader)),
    ("NoTruncation", Only(DeposedLeader)),
    ("TruncateToHighWatermark", Only(Elections)),
    ("RemovedMemberCounts", Only(LaggingFollower)),
    ("ElectOutsideIsr", Only(Storm)),
    ("ForgetProposal", Only(LaggingFollower)),
    ("ReuseEpoch", Only(Elections)),
    ("RespondBeforeDurable", Only(Blackout)),
    ("AbsentBrokerStaysInSync", Only(Blackout)),
    ("LoseProducerState", Only(Elections)),
    ("CommitAtDeposed", Only(DeposedLeader)),
    ("ForgetCopies", Only(LaggingFollower)),
    ("KeepStaleCopy", Only(LaggingFollower)),
    ("IdleFollowersBehind", Only(Idle)),
    ("MinIsrAwaitsWrite", Only(Idle)),
    // Queues.
    ("ClosedPollDelivers", Only(Queue)),
    ("LimitPerPartition", Only(Queue)),
    ("MemberNotPaused", Only(Queue)),
    ("DropNotCounted", Only(Queue)),
    ("DueTimeForgotten", Only(Queue)),
    // Cluster links.
    ("LinkRestampsEpochs", Only(Link)),
    ("LinkSkipsEpochCheck", Only(Link)),
    ("LinkSkipsRetentionGap", Only(Link)),
    ("FailoverKeepsTransactions", Only(Link)),
    ("PromoteSkipsDrain", Only(Link)),
    ("ForwardAcksEarly", Only(Link)),
    ("LinkOverwritesGroup", Only(Link)),
    // Transactions.
    ("MarkerTwice", Only(LateMarkers)),
    ("OldEndTaken", Only(LateMarkers)),
    ("AbortedForgotten", Only(Blackout)),
    ("OffsetsOfAborted", Only(LateMarkers)),
    ("StableBeforeMarker", Only(LateMarkers)),
    ("PartitionOmitted", Only(LateMarkers)),
    ("FencedAtCoordinatorOnly", Only(LateMarkers)),
    ("DecideBeforeDurable", Only(LateMarkers)),
    ("TimeoutAbortsCommit", Only(LateMarkers)),
    ("MarkerCompacted", Only(LaggingFollower)),
    ("NothingToEnd", Only(StaleCoordinator)),
    ("MarkerStopsNext", Only(LateMarkers)),
    ("StaleCoordinatorResponds", Only(StaleCoordinator)),
    ("SequenceOfAborted", Only(LateMarkers)),
];

/// Activates a mutant on the seed's thread.
pub fn plant(name: &'static str) {
    chronik_base::mutant::plant(name);
    #[cfg(simulation)]
    chronik_quorum::Mutant::plant(
        (name == "RespondBeforeDurable").then_some(chronik_quorum::Mutant::NoFlush),
    );
}
