//! A topic that is imported from another cluster, and its encoding.

use chronik_base::{NodeId, Timestamp, TopicId};

use crate::codec::{CodecError, MetaDecoder, MetaEncoder};
use crate::configs::{Configs, get_configs, put_configs};
use crate::remote_log::{RemoteLog, get_remote_log, put_remote_log};

/// A topic of another cluster: see [`Command::ImportTopic`](crate::Command::ImportTopic).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImportedTopic {
    /// The topic name.
    pub name: String,
    /// The topic id, which is the same in both clusters.
    pub id: TopicId,
    /// The creation time, in milliseconds.
    pub created: Timestamp,
    /// The topic's config overrides. An existing topic keeps its own.
    pub configs: Configs,
    /// The new and the changed partitions, in index order.
    pub partitions: Vec<ImportedPartition>,
}

/// A partition of an [`ImportedTopic`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImportedPartition {
    /// The partition's index.
    pub index: i32,
    /// The replicas. An existing partition keeps its own.
    pub replicas: Vec<NodeId>,
    /// The lowest leader epoch. Clients ignore metadata whose epoch is below that of a record they have read.
    pub leader_epoch: i32,
    /// The remote log, unless the partition has never had records.
    pub log: Option<RemoteLog>,
}

pub(crate) fn put_imported(out: &mut MetaEncoder, topic: &ImportedTopic) {
    out.text(&topic.name);
    out.uuid(&topic.id);
    out.signed(topic.created);
    put_configs(out, &topic.configs);
    out.list(topic.partitions.iter(), |out, partition| {
        out.signed(i64::from(partition.index));
        out.nodes(&partition.replicas);
        out.signed(i64::from(partition.leader_epoch));
        out.u8(u8::from(partition.log.is_some()));
        partition.log.inspect(|log| put_remote_log(out, log));
    });
}

pub(crate) fn get_imported(input: &mut MetaDecoder<'_>) -> Result<ImportedTopic, CodecError> {
    Ok(ImportedTopic {
        name: input.text("a topic's name")?.to_owned(),
        id: input.uuid("a topic id")?,
        created: input.signed("a time")?,
        configs: get_configs(input)?,
        partitions: input.list("partitions", |input| {
            Ok(ImportedPartition {
                index: input.number("a partition's index")?,
                replicas: input.nodes("replicas")?,
                leader_epoch: input.number("a leader epoch")?,
                log: input.flag("a flag")?.then(|| get_remote_log(input, false)).transpose()?,
            })
        })?,
    })
}
