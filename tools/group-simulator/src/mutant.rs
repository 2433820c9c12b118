//! Bugs that are injected one at a time. Each changes only the simulated node around the state machines.

/// An injected bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupMutant {
    /// Every consumer heartbeat counts as a report that the revoked partitions were given up.
    RevocationAssumed,
    /// A consumer learns its assignment before the write is committed.
    AssignBeforeDurable,
    /// A commit is accepted from a consumer that is no longer a member.
    CommitterUnchecked,
    /// Loading skips the current assignments of consumers.
    AssignmentsNotLoaded,
    /// The coordinator of a consumer group does not learn of added partitions.
    AddedPartitionsIgnored,
    /// An acknowledgement is confirmed before it is stored.
    ConfirmBeforeStored,
    /// The coordinator accepts the state of a replaced partition leader.
    StateEpochUnchecked,
    /// A new partition leader restores only the end offset.
    IncompleteForgotten,
    /// A new partition leader resets the delivery counts.
    DeliveryCountsReset,
    /// A member can release a record that another member holds.
    HolderUnchecked,
    /// Every Streams heartbeat counts as a report that the revoked active tasks were closed.
    ActiveClosureAssumed,
    /// The same for standby tasks.
    StandbyClosureAssumed,
    /// Each Streams member counts as a process of its own.
    ProcessIgnored,
    /// Loading skips the tombstones of Streams members.
    DepartedMemberReloaded,
    /// The sessions of Streams members never expire.
    SessionsNeverExpire,
}

impl GroupMutant {
    /// All mutants: five each for consumer, share and Streams groups.
    pub const ALL: [Self; 15] = [
        Self::RevocationAssumed,
        Self::AssignBeforeDurable,
        Self::CommitterUnchecked,
        Self::AssignmentsNotLoaded,
        Self::AddedPartitionsIgnored,
        Self::ConfirmBeforeStored,
        Self::StateEpochUnchecked,
        Self::IncompleteForgotten,
        Self::DeliveryCountsReset,
        Self::HolderUnchecked,
        Self::ActiveClosureAssumed,
        Self::StandbyClosureAssumed,
        Self::ProcessIgnored,
        Self::DepartedMemberReloaded,
        Self::SessionsNeverExpire,
    ];

    /// Describes the bug.
    pub fn describe(self) -> &'static str {
        match self {
            Self::RevocationAssumed => "consumer: reassigning a partition before it is revoked",
            Self::AssignBeforeDurable => "consumer: sending an assignment before it is durable",
            Self::CommitterUnchecked => "consumer: accepting the commit of a removed member",
            Self::AssignmentsNotLoaded => "consumer: not loading the current assignments",
            Self::AddedPartitionsIgnored => "consumer: ignoring added partitions",
            Self::ConfirmBeforeStored => "share: confirming an acknowledgement before it is stored",
            Self::StateEpochUnchecked => "share: storing the state of a replaced leader",
            Self::IncompleteForgotten => "share: forgetting incomplete records on failover",
            Self::DeliveryCountsReset => "share: resetting delivery counts on failover",
            Self::HolderUnchecked => "share: releasing the record of another member",
            Self::ActiveClosureAssumed => "streams: reassigning an active task before it is closed",
            Self::StandbyClosureAssumed => "streams: reassigning a standby task before it is closed",
            Self::ProcessIgnored => "streams: assigning a task twice within a process",
            Self::DepartedMemberReloaded => "streams: loading a member that was removed",
            Self::SessionsNeverExpire => "streams: keeping the tasks of a crashed member",
        }
    }

    /// Returns the type of group that has the bug.
    pub fn group_type(self) -> chronik_coordinator::GroupType {
        use chronik_coordinator::GroupType::{Consumer, Share, Streams};
        [Consumer, Share, Streams][self as usize / 5]
    }
}
