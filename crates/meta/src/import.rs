//! Moves metadata between clusters, for restores and read replicas.

use std::sync::Arc;

use chronik_base::{NodeId, Timestamp, TopicId};

use crate::codec::{CodecError, MetaDecoder, MetaEncoder};
use crate::command::Command;
use crate::command_codec::{get_configs, put_configs};
use crate::error::MetaError;
use crate::image::{Configs, Image, Partition, Topic};
use crate::links::LinkTables;
use crate::partitions::Partitions;
use crate::remote::{RemoteLog, RemoteLogKind, get_remote_log, put_remote_log};
use crate::resource_configs::ConfigResourceKind;

/// A topic of another cluster: see [`Command::ImportTopic`].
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

impl Image {
    /// Returns the part of the metadata that a restore needs, with the remote logs of a `later` image. Topics that
    /// have been deleted by then are omitted. The result changes only if a restore would.
    ///
    /// Links are omitted, because they hold secrets. Their topics become ordinary ones.
    #[must_use]
    pub fn exported(&self, later: &Image) -> Image {
        let mut image = Image {
            cluster_id: self.cluster_id,
            default_broker_configs: self.default_broker_configs.clone(),
            resource_configs: self.resource_configs.clone(),
            next_producer_id: self.next_producer_id,
            links: LinkTables { colliding_end: self.links.colliding_end, ..LinkTables::default() },
            security: self.security.clone(),
            level: self.level,
            ..Image::default()
        };
        for topic in self.topics().filter(|topic| later.topic_by_id(&topic.id).is_some()) {
            let mut partitions = Partitions::default();
            for (index, partition) in topic.partitions.iter() {
                let replicas: Vec<NodeId> = partition.target().collect();
                partitions
                    .push(Partition { leader_epoch: partition.leader_epoch, ..Partition::new(&replicas) });
                if let Some(log) = later.remote_log(topic.id, index) {
                    image
                        .remote_logs
                        .insert((topic.id, index), RemoteLog { version: 1, recovery_offset: 0, ..log });
                }
            }
            image.put_topic(Arc::new(Topic { partitions, ..(**topic).clone() }));
        }
        image
    }

    /// Returns the commands that give another cluster these user groups.
    pub fn user_groups_as_commands(&self) -> Vec<Command> {
        let commands = self.security.user_groups().iter().map(|(group, members)| Command::AlterUserGroup {
            group: group.to_owned(),
            added: members.iter().cloned().collect(),
            removed: Vec::new(),
        });
        commands.collect()
    }

    /// Returns the commands that give another cluster these users, ACLs, quotas, and cluster and group configs.
    pub fn settings_as_commands(&self) -> Vec<Command> {
        let set = |configs: &Configs| {
            configs.iter().map(|(name, value)| (name.clone(), Some(value.clone()))).collect::<Vec<_>>()
        };
        let mut commands = Vec::new();
        if !self.default_broker_configs.is_empty() {
            commands.push(Command::AlterBrokerConfigs {
                broker: None,
                changes: set(&self.default_broker_configs),
            });
        }
        for kind in ConfigResourceKind::ALL {
            commands.extend(self.configured_resources(kind).map(|(name, configs)| {
                Command::AlterResourceConfigs { kind, name: name.to_string(), changes: set(configs) }
            }));
        }
        commands.extend(self.security.credentials().map(|(user, mechanism, credential)| {
            Command::PutCredential { user: user.to_owned(), mechanism, credential: credential.clone() }
        }));
        commands.extend(self.security.quotas().iter().map(|(entity, quotas)| Command::AlterQuotas {
            entity: entity.clone(),
            changes: quotas.iter().map(|(key, limit)| (*key, Some(*limit))).collect(),
        }));
        if !self.security.acls().is_empty() {
            commands.push(Command::CreateAcls { acls: self.security.acls().iter().cloned().collect() });
        }
        commands
    }

    pub(crate) fn check_import(&self, imported: &ImportedTopic) -> Result<(), MetaError> {
        let is_mirror =
            |one: &ImportedPartition| one.log.is_some_and(|log| log.kind == RemoteLogKind::Mirror);
        let count = match self.topic_by_id(&imported.id) {
            Some(topic) if self.is_mirror(topic.id) && imported.partitions.iter().all(is_mirror) => {
                topic.partitions.len()
            }
            _ => {
                self.check_new_topic(&imported.name, imported.id)?;
                0
            }
        };
        let first = i32::try_from(count).unwrap_or(i32::MAX);
        let mut added = Vec::new();
        for partition in imported.partitions.iter().filter(|one| !(0..first).contains(&one.index)) {
            let (expected, actual) = (partition.index, count + added.len());
            if usize::try_from(expected) != Ok(actual) {
                return Err(MetaError::PartitionCountChanged { topic: imported.id, expected, actual });
            }
            added.push(partition.replicas.clone());
        }
        if count > 0 && added.is_empty() { Ok(()) } else { self.check_assignments(first, &added) }
    }

    pub(crate) fn import(&mut self, imported: &ImportedTopic) {
        let mut topic = match self.topic_by_id(&imported.id) {
            Some(topic) => (**topic).clone(),
            None => Topic {
                name: imported.name.as_str().into(),
                id: imported.id,
                created: imported.created,
                partitions: Partitions::default(),
                configs: Arc::new(imported.configs.clone()),
            },
        };
        for ImportedPartition { index, replicas, leader_epoch, log } in &imported.partitions {
            if topic.partitions.get(*index).is_none() {
                self.add_partitions(&mut topic, &vec![replicas.clone()]);
            }
            // Only a real change may copy the partition, or every node would treat it as changed.
            if topic.partitions.get(*index).is_some_and(|partition| partition.leader_epoch < *leader_epoch)
                && let Some(partition) = topic.partitions.get_mut(*index)
            {
                partition.leader_epoch = *leader_epoch;
                partition.partition_epoch = partition.partition_epoch.saturating_add(1);
            }
            match log {
                Some(log) => drop(self.remote_logs.insert((topic.id, *index), *log)),
                None => drop(self.remote_logs.remove(&(topic.id, *index))),
            }
        }
        self.put_topic(Arc::new(topic));
    }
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
