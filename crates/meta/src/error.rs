//! Why a command is refused, and the error code for clients.

use chronik_base::{ErrorCode, NodeId, TopicId, Uuid};

use crate::image::MetaOffset;

/// Why a command is not applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetaError {
    /// The topic's name is not allowed. The text is Kafka's.
    #[error("{0}")]
    TopicName(String),
    /// There is a topic of that name.
    #[error("Topic '{0}' already exists.")]
    TopicExists(String),
    /// There is a topic whose name differs in `.` and `_` only.
    #[error("Topic '{name}' collides with existing topic: {other}")]
    TopicCollides {
        /// The name asked for.
        name: String,
        /// The topic that exists.
        other: String,
    },
    /// The topic identifier is taken or reserved.
    #[error("topic id {0} is in use or reserved: use a new random id")]
    TopicIdTaken(TopicId),
    /// There is no topic with that identifier.
    #[error("This server does not host this topic ID: {0}")]
    UnknownTopic(TopicId),
    /// There is no such partition.
    #[error("topic {topic} has no partition {partition}: it has {count}")]
    UnknownPartition {
        /// The topic.
        topic: TopicId,
        /// The partition asked for.
        partition: i32,
        /// How many there are.
        count: usize,
    },
    /// The settings are no longer those that the change is based on: see [`Image::bind`](crate::Image::bind).
    #[error("these settings were modified concurrently: read them again and retry")]
    SettingsChanged,
    /// A topic without partitions, or an addition of none.
    #[error("Number of partitions was set to an invalid non-positive value.")]
    NoPartitions,
    /// The number of partitions has changed since the command was made.
    #[error(
        "topic {topic} has {actual} partitions, not {expected}: it was modified concurrently; describe \
         it again and retry"
    )]
    PartitionCountChanged {
        /// The topic.
        topic: TopicId,
        /// The number that the command is based on.
        expected: i32,
        /// How many there are.
        actual: usize,
    },
    /// A list of replicas is empty, names a broker twice, or contradicts another list.
    #[error("invalid replicas {replicas:?} of partition {partition}: {problem}")]
    Assignment {
        /// The partition.
        partition: i32,
        /// The list.
        replicas: Vec<NodeId>,
        /// What is wrong with it.
        problem: &'static str,
    },
    /// A broker that is not registered.
    #[error("broker {0} is not registered: DescribeCluster lists the registered brokers")]
    UnknownBroker(NodeId),
    /// A broker with partitions can't be removed.
    #[error("broker {broker} still hosts partitions, for example of topic {topic}: reassign them first")]
    BrokerInUse {
        /// The broker.
        broker: NodeId,
        /// One of its topics.
        topic: String,
    },
    /// The change is based on an older state of the partition.
    #[error(
        "partition {partition} of topic {topic} is at partition epoch {actual}, but the change expects \
         {expected}"
    )]
    PartitionEpoch {
        /// The topic.
        topic: TopicId,
        /// The partition.
        partition: i32,
        /// What the change expects.
        expected: i32,
        /// The actual value.
        actual: i32,
    },
    /// The leader epoch is not the partition's.
    #[error(
        "partition {partition} of topic {topic} is at leader epoch {actual}, not {expected}: a newer \
         leader election has taken place"
    )]
    LeaderEpoch {
        /// The topic.
        topic: TopicId,
        /// The partition.
        partition: i32,
        /// What the proposal says.
        expected: i32,
        /// The actual value.
        actual: i32,
    },
    /// A broker proposes an ISR for a partition that it does not lead.
    #[error("partition {partition} of topic {topic} is led by {leader}, not by {proposer}")]
    NotPartitionLeader {
        /// The topic.
        topic: TopicId,
        /// The partition.
        partition: i32,
        /// Who proposes.
        proposer: NodeId,
        /// The leader; -1 if there is none.
        leader: NodeId,
    },
    /// A broker that may not be in sync is proposed for an ISR.
    #[error("broker {broker} cannot join the ISR of partition {partition} of topic {topic}: {problem}")]
    IneligibleReplica {
        /// The topic.
        topic: TopicId,
        /// The partition.
        partition: i32,
        /// The broker.
        broker: NodeId,
        /// What keeps it out.
        problem: &'static str,
    },
    /// A broker of that id has registered again, or none is registered.
    #[error("{}", stale(*broker, *epoch, *current))]
    StaleBrokerEpoch {
        /// The broker.
        broker: NodeId,
        /// The epoch in the command.
        epoch: i64,
        /// The registered epoch, if the broker is registered.
        current: Option<i64>,
    },
    /// A broker whose directory is known does not say which one it has now.
    #[error(
        "broker {0} did not report its data directory id: run the version of Chronik that it last \
         registered with, or a newer one"
    )]
    NoDirectory(NodeId),
    /// Some brokers are of a version that does not know the command.
    #[error("{}", older(brokers))]
    OlderBrokers {
        /// Their ids.
        brokers: Vec<NodeId>,
    },
    /// A broker is of a version that does not know what the cluster uses.
    #[error(
        "broker {broker} supports metadata level {level}, but the cluster uses level {needed}: run a \
         newer version of Chronik on it"
    )]
    TooOld {
        /// The broker.
        broker: NodeId,
        /// What it understands.
        level: u16,
        /// What it must understand.
        needed: u16,
    },
    /// Some brokers don't support a feature at this level.
    #[error(
        "brokers {brokers:?} do not support {feature} at level {level}: run a newer version of Chronik \
         on them"
    )]
    FeatureUnsupported {
        /// The feature.
        feature: String,
        /// The level.
        level: u16,
        /// Their ids.
        brokers: Vec<NodeId>,
    },
    /// A broker does not support a feature that the cluster uses.
    #[error(
        "broker {broker} supports {feature} up to level {level}, but the cluster uses level {needed}: \
         run a newer version of Chronik on it"
    )]
    FeatureUnknown {
        /// The broker.
        broker: NodeId,
        /// The feature.
        feature: String,
        /// What it supports.
        level: u16,
        /// What it must support.
        needed: u16,
    },
    /// The operators of the cluster have not yet let it use this.
    #[error(
        "this operation requires metadata level {needed}, but the cluster is pinned at level {level} \
         (features.upgrade = manual): once no node of an earlier version needs to join, run \
         `kafka-features.sh --bootstrap-server HOST:PORT upgrade --feature \
         chronik.metadata.level={needed}`"
    )]
    Held {
        /// The level of the metadata.
        level: u16,
        /// What it takes.
        needed: u16,
    },
    /// There is no delegation token with this identifier.
    #[error("delegation token {0} does not exist")]
    NoToken(Uuid),
    /// The user has no password for the mechanism.
    #[error("Attempt to delete a user credential that does not exist: user {0}")]
    NoCredential(String),
    /// There is no reassignment to cancel.
    #[error("partition {partition} of topic {topic} is not being reassigned")]
    NoReassignment {
        /// The topic.
        topic: TopicId,
        /// The partition.
        partition: i32,
    },
    /// The change would leave the partition without an in-sync replica, or without a leader that it has now.
    #[error(
        "cannot reassign partition {partition} of topic {topic} to {replicas:?}: none of these replicas \
         is in sync and able to lead; wait for one, or choose other replicas"
    )]
    NoneInSync {
        /// The topic.
        topic: TopicId,
        /// The partition.
        partition: i32,
        /// The replicas that would remain.
        replicas: Vec<NodeId>,
    },
    /// The partition already has the leader that the election would give it.
    #[error("partition {partition} of topic {topic} is led by {leader}: no election is needed")]
    ElectionNotNeeded {
        /// The topic.
        topic: TopicId,
        /// The partition.
        partition: i32,
        /// Who leads it.
        leader: NodeId,
    },
    /// The preferred leader cannot lead.
    #[error(
        "broker {preferred}, the preferred leader of partition {partition} of topic {topic}, is out of \
         sync, fenced, or in controlled shutdown"
    )]
    PreferredNotAvailable {
        /// The topic.
        topic: TopicId,
        /// The partition.
        partition: i32,
        /// The preferred leader.
        preferred: NodeId,
    },
    /// No replica of the partition can lead.
    #[error("no replica of partition {partition} of topic {topic} is alive: start one of {replicas:?}")]
    NoneEligible {
        /// The topic.
        topic: TopicId,
        /// The partition.
        partition: i32,
        /// Its replicas.
        replicas: Vec<NodeId>,
    },
    /// All brokers that a new partition is assigned to are fenced or about to stop.
    #[error(
        "All brokers specified in the replica assignment for partition {partition} are fenced or in controlled shutdown: {replicas:?}"
    )]
    AssignedToFenced {
        /// The partition.
        partition: i32,
        /// The brokers.
        replicas: Vec<NodeId>,
    },
    /// The cluster has an identifier.
    #[error("the cluster id is already set to {0} and cannot be changed")]
    ClusterIdSet(Uuid),
    /// The producer ids are used up, or the command asks for none.
    #[error("cannot allocate {count} producer ids starting at {next}")]
    ProducerIds {
        /// How many were asked for.
        count: u32,
        /// The first free one.
        next: i64,
    },
    /// The command could not be made durable. Nothing of it is applied.
    #[error("failed to write metadata: {0}")]
    Storage(String),
    /// This node does not lead the metadata.
    #[error("{}", not_leader(*leader))]
    NotLeader {
        /// Who does, if it is known.
        leader: Option<NodeId>,
    },
    /// This node leads the metadata, and doesn't take in what another one decided.
    #[error("this node is now the metadata leader and rejects changes replicated from another node")]
    Leads,
    /// No majority of the voters answers, so nothing can be decided.
    #[error(
        "a majority of the metadata voters is unreachable: metadata cannot be changed until the quorum \
         is restored"
    )]
    NoQuorum,
    /// The command was not answered in time. It may still be carried out.
    #[error("the metadata quorum did not respond within {waited_ms} ms; the change may still be applied")]
    TimedOut {
        /// The time that was given, in milliseconds.
        waited_ms: u64,
    },
    /// Commands from elsewhere don't follow directly on those that are here.
    #[error(
        "gap in the metadata log: the commands start at offset {first}, but the last local offset is {have}"
    )]
    Gap {
        /// The number of the last command here.
        have: MetaOffset,
        /// The number of the first one given.
        first: MetaOffset,
    },
    /// Another node refused. This is its answer.
    #[error("{message}")]
    Remote {
        /// Its error code.
        code: ErrorCode,
        /// Its words.
        message: String,
    },
    /// The writer has stopped.
    #[error("the metadata writer has stopped: the node is shutting down")]
    Closed,
}

impl MetaError {
    /// The error code for clients.
    pub fn code(&self) -> ErrorCode {
        match self {
            MetaError::TopicName(_) | MetaError::TopicCollides { .. } => ErrorCode::InvalidTopicException,
            MetaError::TopicExists(_) => ErrorCode::TopicAlreadyExists,
            MetaError::TopicIdTaken(_) => ErrorCode::InvalidRequest,
            MetaError::UnknownTopic(_) => ErrorCode::UnknownTopicId,
            MetaError::UnknownPartition { .. } => ErrorCode::UnknownTopicOrPartition,
            MetaError::NoPartitions | MetaError::PartitionCountChanged { .. } => ErrorCode::InvalidPartitions,
            MetaError::Assignment { .. } => ErrorCode::InvalidReplicaAssignment,
            MetaError::UnknownBroker(_) => ErrorCode::InvalidReplicaAssignment,
            MetaError::BrokerInUse { .. } => ErrorCode::InvalidRequest,
            MetaError::PartitionEpoch { .. } | MetaError::SettingsChanged => ErrorCode::InvalidUpdateVersion,
            MetaError::LeaderEpoch { .. } => ErrorCode::FencedLeaderEpoch,
            MetaError::NotPartitionLeader { .. } => ErrorCode::NotLeaderOrFollower,
            MetaError::IneligibleReplica { .. } => ErrorCode::IneligibleReplica,
            MetaError::StaleBrokerEpoch { current: None, .. } => ErrorCode::BrokerIdNotRegistered,
            MetaError::StaleBrokerEpoch { .. } => ErrorCode::StaleBrokerEpoch,
            MetaError::NoDirectory(_) => ErrorCode::InvalidRegistration,
            MetaError::NoCredential(_) => ErrorCode::ResourceNotFound,
            MetaError::OlderBrokers { .. } | MetaError::Held { .. } => ErrorCode::UnsupportedVersion,
            MetaError::FeatureUnsupported { .. } => ErrorCode::InvalidUpdateVersion,
            MetaError::TooOld { .. } | MetaError::FeatureUnknown { .. } => ErrorCode::InvalidRegistration,
            MetaError::NoToken(_) => ErrorCode::DelegationTokenNotFound,
            MetaError::NoReassignment { .. } => ErrorCode::NoReassignmentInProgress,
            MetaError::NoneInSync { .. } | MetaError::AssignedToFenced { .. } => {
                ErrorCode::InvalidReplicaAssignment
            }
            MetaError::ElectionNotNeeded { .. } => ErrorCode::ElectionNotNeeded,
            MetaError::PreferredNotAvailable { .. } => ErrorCode::PreferredLeaderNotAvailable,
            MetaError::NoneEligible { .. } => ErrorCode::EligibleLeadersNotAvailable,
            MetaError::NotLeader { .. } => ErrorCode::NotController,
            MetaError::NoQuorum | MetaError::TimedOut { .. } => ErrorCode::RequestTimedOut,
            MetaError::Gap { .. } | MetaError::Leads => ErrorCode::UnknownServerError,
            MetaError::Remote { code, .. } => *code,
            MetaError::ClusterIdSet(_) => ErrorCode::InconsistentClusterId,
            MetaError::ProducerIds { .. } => ErrorCode::UnknownServerError,
            MetaError::Storage(_) => ErrorCode::KafkaStorageError,
            MetaError::Closed => ErrorCode::BrokerNotAvailable,
        }
    }
}

fn older(brokers: &[NodeId]) -> String {
    format!(
        "brokers {brokers:?} run an earlier version of Chronik that does not support this operation: \
         upgrade them, or unregister those that are permanently gone (`chronik cluster drain ID \
         --unregister`)"
    )
}

fn stale(broker: NodeId, epoch: i64, current: Option<i64>) -> String {
    match current {
        Some(current) => format!(
            "stale broker epoch {epoch} for broker {broker}: it has registered again with epoch {current}"
        ),
        None => format!("broker {broker} is not registered: it must register first"),
    }
}

fn not_leader(leader: Option<NodeId>) -> String {
    match leader {
        Some(leader) => format!("this node is not the metadata leader; the leader is node {leader}"),
        None => "this node is not the metadata leader, and no leader is known yet".to_owned(),
    }
}
