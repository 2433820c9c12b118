//! The commands that change the metadata image. Nodes that apply the same commands in the same order have the
//! same image.

use chronik_access::{Acl, Limit, QuotaEntity, QuotaKey, ScramCredential, ScramMechanism};
use chronik_base::{NodeId, Timestamp, TopicId, Uuid};

use crate::image::{Configs, Endpoint};
use crate::level::Level;
use crate::tokens::DelegationToken;

/// A change of settings: `Some` sets a value, `None` removes it.
pub type ConfigChanges = Vec<(String, Option<String>)>;

/// The replicas of each new partition, the preferred leader first.
pub type Assignments = Vec<Vec<NodeId>>;

/// One change of the metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Gives a new cluster its identifier. Once.
    SetClusterId {
        /// The identifier.
        id: Uuid,
    },
    /// Registers a broker, also after a restart. The answer is [`Reply::Registered`]. The broker begins
    /// fenced, with an epoch that was never used before.
    ///
    /// - With another incarnation than the registered one, the effects of [`Command::FenceBroker`] come
    ///   first.
    /// - With another directory (the disk was wiped) the broker also leaves every ISR and is no longer an
    ///   eligible leader, even if it was the last one.
    /// - Repeated by the same incarnation, the command only updates rack and endpoints.
    RegisterBroker {
        /// Its identifier.
        id: NodeId,
        /// Its rack or zone.
        rack: Option<String>,
        /// Where it can be reached.
        endpoints: Vec<Endpoint>,
        /// New at each start of the process.
        incarnation: Uuid,
        /// The identifier of its data directory: see [`Identity`](crate::Identity). It is [`Uuid::ZERO`] in
        /// registrations that were written before brokers were fenced; such a broker is unfenced at once.
        directory: Uuid,
    },
    /// Lets a broker lead partitions and join in-sync sets. It becomes the leader of every partition that has
    /// none and that it may lead.
    UnfenceBroker {
        /// Its identifier.
        id: NodeId,
        /// Its epoch: refused if it has registered again since.
        epoch: i64,
    },
    /// Declares a broker dead. It leaves every ISR in which another replica can lead. Its leaderships go to
    /// in-sync replicas, else to eligible leaders, else, if `unclean.leader.election.enable` is on, to any
    /// replica that is not fenced. If no replica can lead, the partition has no leader and its ISR stays:
    /// nothing can be acknowledged before one of its members leads again.
    FenceBroker {
        /// Its identifier.
        id: NodeId,
        /// Its epoch: refused if it has registered again since.
        epoch: i64,
    },
    /// A broker is about to stop. Its leaderships move to other in-sync replicas where there are any. It
    /// leaves in-sync sets that keep `min.insync.replicas` without it. It gets no new leadership before it
    /// registers again.
    BeginShutdown {
        /// Its identifier.
        id: NodeId,
        /// Its epoch: refused if it has registered again since.
        epoch: i64,
    },
    /// A broker can't write for now, because its disk is full. Its leaderships move to other in-sync replicas
    /// where there are any, and it leaves the in-sync sets of these partitions if they keep
    /// `min.insync.replicas` without it. Nothing else changes for it, and it comes back as any follower does.
    YieldLeaderships {
        /// Its identifier.
        id: NodeId,
        /// Its epoch: refused if it has registered again since.
        epoch: i64,
    },
    /// Removes a broker that holds no partition.
    UnregisterBroker {
        /// Its identifier.
        id: NodeId,
    },
    /// Makes a topic.
    CreateTopic {
        /// Its name.
        name: String,
        /// Its identifier: random, never used before.
        id: TopicId,
        /// When it is made, by the wall clock; milliseconds.
        created: Timestamp,
        /// The replicas of each of its partitions.
        assignments: Assignments,
        /// The topic's own settings. The sender has checked them.
        configs: Configs,
    },
    /// Removes a topic with its partitions and settings.
    DeleteTopic {
        /// Its identifier.
        id: TopicId,
    },
    /// Adds partitions to a topic.
    CreatePartitions {
        /// The topic.
        topic: TopicId,
        /// The index of the first new partition, which is the number of existing ones. Refused if that has
        /// changed.
        first: i32,
        /// The replicas of each new one.
        assignments: Assignments,
    },
    /// Changes a topic's settings.
    AlterTopicConfigs {
        /// The topic.
        topic: TopicId,
        /// What changes.
        changes: ConfigChanges,
    },
    /// Changes settings of one broker, or of all.
    AlterBrokerConfigs {
        /// The broker; `None` for all.
        broker: Option<NodeId>,
        /// What changes.
        changes: ConfigChanges,
    },
    /// Reserves producer ids for the sender. The answer is [`Reply::ProducerIds`].
    AllocateProducerIds {
        /// How many.
        count: u32,
    },
    /// What a partition's leader proposes as the ISR (KIP-497, KIP-841, KIP-903).
    AlterPartition(AlterPartition),
    /// Elects a partition's leader (KIP-460).
    ElectLeader {
        /// The topic.
        topic: TopicId,
        /// The partition's index.
        partition: i32,
        /// False: the first replica takes over; it must be in sync. True: the partition has no leader, and
        /// any replica that is not fenced may take over, in-sync and eligible ones first. Acknowledged
        /// records may be lost then.
        unclean: bool,
    },
    /// Moves a partition to other brokers (KIP-455). The move ends when all of them are in sync.
    Reassign {
        /// The topic.
        topic: TopicId,
        /// The partition's index.
        partition: i32,
        /// The new brokers, the preferred leader first. `None` cancels the move that is under way.
        target: Option<Vec<NodeId>>,
    },
    /// Adds access control lists. Those that are there already stay.
    CreateAcls {
        /// The new ones.
        acls: Vec<Acl>,
    },
    /// Removes access control lists. Those that are not there are no error.
    DeleteAcls {
        /// Those to be removed.
        acls: Vec<Acl>,
    },
    /// Sets a user's password for a mechanism.
    PutCredential {
        /// The user's name.
        user: String,
        /// The mechanism.
        mechanism: ScramMechanism,
        /// What is kept of the password.
        credential: ScramCredential,
    },
    /// Removes a user's password for a mechanism.
    DeleteCredential {
        /// The user's name.
        user: String,
        /// The mechanism.
        mechanism: ScramMechanism,
    },
    /// Changes the quotas of an entity.
    AlterQuotas {
        /// Whose quotas.
        entity: QuotaEntity,
        /// What changes; `None` removes a limit.
        changes: Vec<(QuotaKey, Option<Limit>)>,
    },
    /// Sets features to levels, all or none. The sender has checked what each takes.
    UpdateFeatures {
        /// The features by name, each with its level.
        levels: Vec<(String, Level)>,
    },
    /// Makes a delegation token.
    PutToken {
        /// The token.
        token: DelegationToken,
    },
    /// Sets when a delegation token expires.
    RenewToken {
        /// Its identifier.
        id: Uuid,
        /// When; milliseconds since 1970.
        expires_ms: Timestamp,
    },
    /// Removes delegation tokens. Those that are not there are no error.
    DeleteTokens {
        /// Their identifiers.
        ids: Vec<Uuid>,
    },
    /// The first command of a metadata leader: see [`crate::Position`]. Repeating it changes nothing.
    BeginEpoch {
        /// Random, and different for each leadership.
        id: Uuid,
    },
    /// Raises the leader epoch and the partition epoch of every partition, past those of a discarded history.
    RaiseEpochs {
        /// The increment.
        by: u32,
    },
    /// Changes the leader, the ISR or the replicas of a partition directly. The balancer uses it
    /// for its check of the partition epoch.
    ChangePartition(PartitionChange),
}

/// A leader's proposal of an ISR. Refused unless the partition is as the leader believes, and each member may
/// be in sync.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterPartition {
    /// The topic.
    pub topic: TopicId,
    /// The partition's index.
    pub partition: i32,
    /// The broker that leads the partition and proposes this.
    pub leader: NodeId,
    /// The leader epoch that it leads in.
    pub leader_epoch: i32,
    /// The partition epoch that the proposal is based on.
    pub partition_epoch: i32,
    /// The proposed members, each with its broker epoch. A member that has restarted since the leader saw it
    /// in sync is refused (KIP-903).
    pub isr: Vec<(NodeId, i64)>,
}

/// Changes of a partition. `None` leaves a field unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct PartitionChange {
    /// The topic.
    pub topic: TopicId,
    /// The partition's index.
    pub partition: i32,
    /// The partition epoch that the change is based on. Refused if the partition has another one by now.
    pub partition_epoch: i32,
    /// A new leader (-1: none). It raises the leader epoch, even if the leader stays the same.
    pub leader: Option<NodeId>,
    /// The new in-sync replicas.
    pub isr: Option<Vec<NodeId>>,
    /// The new replicas.
    pub replicas: Option<Vec<NodeId>>,
    /// The new eligible leaders outside of the ISR.
    pub eligible_leaders: Option<Vec<NodeId>>,
    /// The replicas being added.
    pub adding: Option<Vec<NodeId>>,
    /// The replicas being removed.
    pub removing: Option<Vec<NodeId>>,
}

/// The answer to a command, once it is durable and applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reply {
    /// It is done.
    Done,
    /// The broker is registered.
    Registered {
        /// Its epoch, which it uses from now on.
        epoch: i64,
    },
    /// These producer ids belong to the sender.
    ProducerIds {
        /// The first one.
        first: i64,
        /// How many.
        count: u32,
    },
}
