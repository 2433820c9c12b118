//! The commands that change links and their topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_access::{Acl, Limit, QuotaEntity, QuotaKey};
use chronik_base::{NodeId, Timestamp, TopicId, Uuid};

use crate::configs::Configs;
use crate::links::LinkSettings;
use crate::links_topic::{FirstCopy, MirrorEnd, MirrorOrigin, MirrorState, MirrorStop};

/// The content of [`Command::Link`](crate::Command::Link).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkCommand {
    /// Creates a link. The cluster's first one moves the producer id allocator to a range that `id` determines.
    Create {
        /// The link's name.
        name: String,
        /// The link's id: random, never used before.
        id: Uuid,
        /// The wall-clock time, in milliseconds.
        created: Timestamp,
        /// The source's cluster id.
        source_cluster_id: String,
        /// The settings.
        settings: Arc<LinkSettings>,
    },
    /// Replaces a link's settings.
    Alter {
        /// The link's id.
        link: Uuid,
        /// The version that the change is based on.
        version: u64,
        /// The new settings.
        settings: Arc<LinkSettings>,
    },
    /// Deletes a link that has no unpromoted topics. Its topics, ACLs and quotas remain.
    Delete {
        /// The link's id.
        link: Uuid,
    },
    /// Allows a link to mirror deleted topics again. Other names are ignored.
    ForgetDeletedTopics {
        /// The link's id.
        link: Uuid,
        /// The topic names.
        names: Vec<String>,
    },
    /// Changes the cluster's ACLs, and the record of those that the link has created.
    SyncAcls {
        /// The link's id.
        link: Uuid,
        /// The ACLs to create. Existing ones are ignored, and do not become the link's.
        added: Vec<Acl>,
        /// The ACLs to remove. Those that the link has not created are ignored.
        removed: Vec<Acl>,
    },
    /// Changes an entity's quotas, and the record of those last taken from the source.
    SyncQuotas {
        /// The link's id.
        link: Uuid,
        /// The quota entity.
        entity: QuotaEntity,
        /// The changes; `None` removes a limit. A local limit that differs from the recorded one stays.
        changes: Vec<(QuotaKey, Option<Limit>)>,
    },
    /// Creates a mirror topic.
    CreateTopic(Box<NewLinkedTopic>),
    /// Adds partitions to a mirror.
    CreatePartitions {
        /// The local topic.
        topic: TopicId,
        /// The index of the first new partition, which must be the current partition count.
        first: i32,
        /// The new partitions.
        partitions: Vec<NewLinkedPartition>,
    },
    /// Records the source's side of a mirror, and sets its configs to [`MirrorOrigin::merged_configs`].
    SyncTopic {
        /// The local topic.
        topic: TopicId,
        /// The source's topic. Its id only replaces a zero one.
        source: MirrorOrigin,
    },
    /// Raises leader epochs, without an election. Unknown partitions and those of sealed topics are ignored.
    RaiseLeaderEpochs {
        /// Each partition's local topic, index and lowest leader epoch.
        partitions: Vec<(TopicId, i32, i32)>,
    },
    /// Stops the mirroring of a partition. If it has stopped already, it keeps its first cause.
    StopPartition {
        /// The local topic.
        topic: TopicId,
        /// The partition's index.
        partition: i32,
        /// The sender, which must lead the partition: a deposed leader judges by an outdated log.
        leader: NodeId,
        /// Its leader epoch.
        leader_epoch: i32,
        /// The cause.
        stop: MirrorStop,
    },
    /// Stops the mirroring of all partitions of a topic that have not stopped yet.
    StopTopic {
        /// The local topic.
        topic: TopicId,
        /// The cause.
        stop: MirrorStop,
    },
    /// Resumes the mirroring of stopped partitions. Others are ignored.
    ResumePartitions {
        /// The local topic.
        topic: TopicId,
        /// The topic's version that the change is based on.
        version: u64,
        /// The partitions' indexes.
        partitions: Vec<i32>,
    },
    /// Advances the times at which mirrors were caught up. Unknown and sealed topics are ignored.
    RecordCaughtUp {
        /// Each local topic with its wall-clock time, in milliseconds.
        topics: Vec<(TopicId, Timestamp)>,
    },
    /// Advances the first copies of partitions. Unknown partitions and sealed topics are ignored.
    RecordCopies {
        /// Each partition's local topic, index and state.
        partitions: Vec<(TopicId, i32, FirstCopy)>,
    },
    /// Resumes stopped partitions as first copies. Others are ignored.
    RecopyPartitions {
        /// The local topic.
        topic: TopicId,
        /// The topic's version that the change is based on.
        version: u64,
        /// The partitions' indexes.
        partitions: Vec<i32>,
    },
    /// Changes the state of all these topics, or of none. Sealing raises their partitions' leader epochs.
    ChangeState {
        /// The new state.
        state: MirrorState,
        /// The reason for a return to mirroring, in at most 4,096 bytes.
        rollback: Option<String>,
        /// The topics, each once.
        topics: Vec<MirrorTransition>,
    },
    /// Moves the producer id allocator, in a cluster that is restored from one with links.
    MoveProducerIds {
        /// The lowest id to allocate from now on.
        next: i64,
        /// The end of the other cluster's colliding ids.
        colliding_end: i64,
    },
}

impl LinkCommand {
    /// Returns the start time in its settings, which needs a later version of the command.
    pub(crate) fn start_ms(&self) -> Option<Timestamp> {
        match self {
            Self::Create { settings, .. } | Self::Alter { settings, .. } => settings.start_ms,
            _ => None,
        }
    }
}

/// The content of [`LinkCommand::CreateTopic`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewLinkedTopic {
    /// The link's id.
    pub link: Uuid,
    /// The topic name, which is the same in both clusters.
    pub name: String,
    /// The local topic id: random, never used before.
    pub id: TopicId,
    /// The wall-clock time, in milliseconds.
    pub created: Timestamp,
    /// The partitions, in index order.
    pub partitions: Vec<NewLinkedPartition>,
    /// All of the topic's configs, including the source's, already validated by the sender.
    pub configs: Configs,
    /// The source's topic.
    pub source: MirrorOrigin,
    /// The link's mirroring topic of this name that is deleted in the same step, to copy it again.
    pub replaces: Option<TopicId>,
}

/// A new partition of a mirror topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewLinkedPartition {
    /// The replicas, preferred leader first.
    pub replicas: Vec<NodeId>,
    /// The first leader epoch: see [`leader_epoch_above`](crate::leader_epoch_above).
    pub leader_epoch: i32,
}

/// A topic of [`LinkCommand::ChangeState`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirrorTransition {
    /// The local topic.
    pub topic: TopicId,
    /// The topic's version that the change is based on.
    pub version: u64,
    /// Where mirroring ended, by partition; only for sealing and promotion. Omitted partitions keep their entries.
    pub ends: BTreeMap<i32, MirrorEnd>,
}
