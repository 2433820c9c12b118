//! The types and states of groups, under Kafka's names.

use std::fmt;

/// The protocol of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum GroupType {
    /// One of the members computes the assignment. Also the type of a group that only stores offsets.
    Classic,
    /// The coordinator assigns each partition to one member (KIP-848).
    Consumer,
    /// Members share partitions and acknowledge single records (KIP-932).
    Share,
    /// The coordinator assigns the tasks of a Kafka Streams topology (KIP-1071).
    Streams,
}

impl GroupType {
    /// All types.
    pub const ALL: [GroupType; 4] =
        [GroupType::Classic, GroupType::Consumer, GroupType::Share, GroupType::Streams];

    /// Returns Kafka's name for the type, for example `consumer`.
    pub const fn name(self) -> &'static str {
        match self {
            GroupType::Classic => "classic",
            GroupType::Consumer => "consumer",
            GroupType::Share => "share",
            GroupType::Streams => "streams",
        }
    }
}

impl fmt::Display for GroupType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The state of a group. `Display` gives Kafka's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum GroupState {
    /// The group has no members, but may have offsets.
    Empty,
    /// The members of a classic group must rejoin.
    PreparingRebalance,
    /// The leader of a classic group is computing the assignment.
    CompletingRebalance,
    /// Every member has an assignment, or can fetch it.
    Stable,
    /// The group is being deleted, or never existed.
    Dead,
    /// The coordinator has yet to compute the target assignment.
    Assigning,
    /// Some members have not reached the target assignment.
    Reconciling,
    /// Topics of a Streams topology are missing, or have the wrong partition count.
    NotReady,
}

impl GroupState {
    /// All states.
    pub const ALL: [GroupState; 8] = [
        GroupState::Empty,
        GroupState::PreparingRebalance,
        GroupState::CompletingRebalance,
        GroupState::Stable,
        GroupState::Dead,
        GroupState::Assigning,
        GroupState::Reconciling,
        GroupState::NotReady,
    ];

    /// Returns Kafka's name for the state, for example `PreparingRebalance`.
    pub const fn name(self) -> &'static str {
        match self {
            GroupState::Empty => "Empty",
            GroupState::PreparingRebalance => "PreparingRebalance",
            GroupState::CompletingRebalance => "CompletingRebalance",
            GroupState::Stable => "Stable",
            GroupState::Dead => "Dead",
            GroupState::Assigning => "Assigning",
            GroupState::Reconciling => "Reconciling",
            GroupState::NotReady => "NotReady",
        }
    }
}

impl fmt::Display for GroupState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
