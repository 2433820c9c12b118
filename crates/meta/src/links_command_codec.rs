//! The encoding of the links' commands. Their kinds continue those of `command_codec.rs`.

use std::sync::Arc;

use crate::codec::{CodecError, MetaDecoder, MetaEncoder};
use crate::configs::{get_configs, put_configs};
use crate::links::LinkSettings;
use crate::links_codec::{
    get_copy, get_ends, get_origin, get_settings, get_state, get_stop, put_copy, put_ends, put_origin,
    put_settings, put_state, put_stop,
};
use crate::links_command::{LinkCommand, MirrorTransition, NewLinkedPartition, NewLinkedTopic};
use crate::security_codec::{get_acls, get_entity, get_limit, put_acls, put_entity, put_limit};

const CREATE_LINK: u8 = 34;
const ALTER_LINK: u8 = 35;
const DELETE_LINK: u8 = 36;
const FORGET_DELETED_TOPICS: u8 = 37;
const SYNC_ACLS: u8 = 38;
const SYNC_QUOTAS: u8 = 39;
const CREATE_LINKED_TOPIC: u8 = 40;
const CREATE_LINKED_PARTITIONS: u8 = 41;
const SYNC_TOPIC: u8 = 42;
const RAISE_LEADER_EPOCHS: u8 = 43;
const STOP_PARTITION: u8 = 44;
const STOP_TOPIC: u8 = 45;
const RESUME_PARTITIONS: u8 = 46;
const RECORD_CAUGHT_UP: u8 = 47;
const CHANGE_MIRROR_STATE: u8 = 48;
const MOVE_PRODUCER_IDS: u8 = 49;
const RECORD_COPIES: u8 = 51;
const RECOPY_PARTITIONS: u8 = 52;

/// Returns the name and the highest version of a command kind.
pub(crate) fn known_link_command(kind: u8) -> Option<(&'static str, u8)> {
    Some(match kind {
        CREATE_LINK => ("CreateLink", 1),
        ALTER_LINK => ("AlterLink", 1),
        DELETE_LINK => ("DeleteLink", 0),
        FORGET_DELETED_TOPICS => ("ForgetDeletedTopics", 0),
        SYNC_ACLS => ("SyncAcls", 0),
        SYNC_QUOTAS => ("SyncQuotas", 0),
        CREATE_LINKED_TOPIC => ("CreateLinkedTopic", 0),
        CREATE_LINKED_PARTITIONS => ("CreateLinkedPartitions", 0),
        SYNC_TOPIC => ("SyncTopic", 0),
        RAISE_LEADER_EPOCHS => ("RaiseLeaderEpochs", 0),
        STOP_PARTITION => ("StopPartition", 0),
        STOP_TOPIC => ("StopTopic", 0),
        RESUME_PARTITIONS => ("ResumePartitions", 0),
        RECORD_CAUGHT_UP => ("RecordCaughtUp", 0),
        CHANGE_MIRROR_STATE => ("ChangeMirrorState", 0),
        MOVE_PRODUCER_IDS => ("MoveProducerIds", 0),
        RECORD_COPIES => ("RecordCopies", 0),
        RECOPY_PARTITIONS => ("RecopyPartitions", 0),
        _ => return None,
    })
}

pub(crate) fn link_command_kind(command: &LinkCommand) -> u8 {
    match command {
        LinkCommand::Create { .. } => CREATE_LINK,
        LinkCommand::Alter { .. } => ALTER_LINK,
        LinkCommand::Delete { .. } => DELETE_LINK,
        LinkCommand::ForgetDeletedTopics { .. } => FORGET_DELETED_TOPICS,
        LinkCommand::SyncAcls { .. } => SYNC_ACLS,
        LinkCommand::SyncQuotas { .. } => SYNC_QUOTAS,
        LinkCommand::CreateTopic(_) => CREATE_LINKED_TOPIC,
        LinkCommand::CreatePartitions { .. } => CREATE_LINKED_PARTITIONS,
        LinkCommand::SyncTopic { .. } => SYNC_TOPIC,
        LinkCommand::RaiseLeaderEpochs { .. } => RAISE_LEADER_EPOCHS,
        LinkCommand::StopPartition { .. } => STOP_PARTITION,
        LinkCommand::StopTopic { .. } => STOP_TOPIC,
        LinkCommand::ResumePartitions { .. } => RESUME_PARTITIONS,
        LinkCommand::RecordCaughtUp { .. } => RECORD_CAUGHT_UP,
        LinkCommand::ChangeState { .. } => CHANGE_MIRROR_STATE,
        LinkCommand::MoveProducerIds { .. } => MOVE_PRODUCER_IDS,
        LinkCommand::RecordCopies { .. } => RECORD_COPIES,
        LinkCommand::RecopyPartitions { .. } => RECOPY_PARTITIONS,
    }
}

pub(crate) fn put_link_command(out: &mut MetaEncoder, command: &LinkCommand) {
    match command {
        LinkCommand::Create { name, id, created, source_cluster_id, settings } => {
            out.text(name);
            out.uuid(id);
            out.signed(*created);
            out.text(source_cluster_id);
            put_settings(out, settings);
        }
        LinkCommand::Alter { link, version, settings } => {
            out.uuid(link);
            out.unsigned(*version);
            put_settings(out, settings);
        }
        LinkCommand::Delete { link } => out.uuid(link),
        LinkCommand::ForgetDeletedTopics { link, names } => {
            out.uuid(link);
            out.texts(names);
        }
        LinkCommand::SyncAcls { link, added, removed } => {
            out.uuid(link);
            put_acls(out, added.iter());
            put_acls(out, removed.iter());
        }
        LinkCommand::SyncQuotas { link, entity, changes } => {
            out.uuid(link);
            put_entity(out, entity);
            out.list(changes.iter(), |out, (key, limit)| put_limit(out, *key, *limit));
        }
        LinkCommand::CreateTopic(topic) => put_new_topic(out, topic),
        LinkCommand::CreatePartitions { topic, first, partitions } => {
            out.uuid(topic);
            out.signed(i64::from(*first));
            put_new_partitions(out, partitions);
        }
        LinkCommand::SyncTopic { topic, source } => {
            out.uuid(topic);
            put_origin(out, source);
        }
        LinkCommand::RaiseLeaderEpochs { partitions } => {
            out.list(partitions.iter(), |out, (topic, index, epoch)| {
                out.uuid(topic);
                out.signed(i64::from(*index));
                out.signed(i64::from(*epoch));
            })
        }
        LinkCommand::StopPartition { topic, partition, leader, leader_epoch, stop } => {
            out.uuid(topic);
            out.signed(i64::from(*partition));
            out.signed(i64::from(*leader));
            out.signed(i64::from(*leader_epoch));
            put_stop(out, stop);
        }
        LinkCommand::StopTopic { topic, stop } => {
            out.uuid(topic);
            put_stop(out, stop);
        }
        LinkCommand::RecordCopies { partitions } => {
            out.list(partitions.iter(), |out, (topic, index, copy)| {
                out.uuid(topic);
                out.signed(i64::from(*index));
                put_copy(out, *copy);
            })
        }
        LinkCommand::ResumePartitions { topic, version, partitions }
        | LinkCommand::RecopyPartitions { topic, version, partitions } => {
            out.uuid(topic);
            out.unsigned(*version);
            out.list(partitions.iter(), |out, index| out.signed(i64::from(*index)));
        }
        LinkCommand::RecordCaughtUp { topics } => out.list(topics.iter(), |out, (topic, at_ms)| {
            out.uuid(topic);
            out.signed(*at_ms);
        }),
        LinkCommand::ChangeState { state, rollback, topics } => {
            put_state(out, *state);
            out.optional_text(rollback.as_deref());
            out.list(topics.iter(), put_transition);
        }
        LinkCommand::MoveProducerIds { next, colliding_end } => {
            out.signed(*next);
            out.signed(*colliding_end);
        }
    }
    if let Some(start_ms) = command.start_ms() {
        out.signed(start_ms);
    }
}

/// Version 1 of a command with settings ends with their start time.
fn get_versioned_settings(input: &mut MetaDecoder<'_>, version: u8) -> Result<Arc<LinkSettings>, CodecError> {
    let mut settings = get_settings(input)?;
    if version > 0 {
        Arc::make_mut(&mut settings).start_ms = Some(input.signed("a time")?);
    }
    Ok(settings)
}

pub(crate) fn get_link_command(
    input: &mut MetaDecoder<'_>,
    kind: u8,
    version: u8,
) -> Result<LinkCommand, CodecError> {
    Ok(match kind {
        CREATE_LINK => LinkCommand::Create {
            name: input.text("a link's name")?.to_owned(),
            id: input.uuid("a link's id")?,
            created: input.signed("a time")?,
            source_cluster_id: input.text("a cluster id")?.to_owned(),
            settings: get_versioned_settings(input, version)?,
        },
        ALTER_LINK => LinkCommand::Alter {
            link: input.uuid("a link's id")?,
            version: input.unsigned("a version")?,
            settings: get_versioned_settings(input, version)?,
        },
        DELETE_LINK => LinkCommand::Delete { link: input.uuid("a link's id")? },
        FORGET_DELETED_TOPICS => LinkCommand::ForgetDeletedTopics {
            link: input.uuid("a link's id")?,
            names: input.texts("topic names")?,
        },
        SYNC_ACLS => LinkCommand::SyncAcls {
            link: input.uuid("a link's id")?,
            added: get_acls(input)?,
            removed: get_acls(input)?,
        },
        SYNC_QUOTAS => LinkCommand::SyncQuotas {
            link: input.uuid("a link's id")?,
            entity: get_entity(input)?,
            changes: input.list("changes of quotas", get_limit)?,
        },
        CREATE_LINKED_TOPIC => LinkCommand::CreateTopic(Box::new(get_new_topic(input)?)),
        CREATE_LINKED_PARTITIONS => LinkCommand::CreatePartitions {
            topic: input.uuid("a topic id")?,
            first: input.number("a partition's index")?,
            partitions: get_new_partitions(input)?,
        },
        SYNC_TOPIC => LinkCommand::SyncTopic { topic: input.uuid("a topic id")?, source: get_origin(input)? },
        RAISE_LEADER_EPOCHS => LinkCommand::RaiseLeaderEpochs {
            partitions: input.list("partitions", |input| {
                Ok((input.uuid("a topic id")?, input.number("a partition")?, input.number("an epoch")?))
            })?,
        },
        STOP_PARTITION => LinkCommand::StopPartition {
            topic: input.uuid("a topic id")?,
            partition: input.number("a partition's index")?,
            leader: input.number("a leader")?,
            leader_epoch: input.number("a leader epoch")?,
            stop: get_stop(input)?,
        },
        STOP_TOPIC => LinkCommand::StopTopic { topic: input.uuid("a topic id")?, stop: get_stop(input)? },
        RESUME_PARTITIONS => LinkCommand::ResumePartitions {
            topic: input.uuid("a topic id")?,
            version: input.unsigned("a version")?,
            partitions: input.list("partitions", |input| input.number("a partition's index"))?,
        },
        RECOPY_PARTITIONS => LinkCommand::RecopyPartitions {
            topic: input.uuid("a topic id")?,
            version: input.unsigned("a version")?,
            partitions: input.list("partitions", |input| input.number("a partition's index"))?,
        },
        RECORD_COPIES => LinkCommand::RecordCopies {
            partitions: input.list("partitions", |input| {
                Ok((input.uuid("a topic id")?, input.number("a partition")?, get_copy(input)?))
            })?,
        },
        RECORD_CAUGHT_UP => LinkCommand::RecordCaughtUp {
            topics: input.list("topics", |input| Ok((input.uuid("a topic id")?, input.signed("a time")?)))?,
        },
        CHANGE_MIRROR_STATE => LinkCommand::ChangeState {
            state: get_state(input)?,
            rollback: input.optional_text("a rollback's reason")?,
            topics: input.list("topics", get_transition)?,
        },
        MOVE_PRODUCER_IDS => LinkCommand::MoveProducerIds {
            next: input.signed("a producer id")?,
            colliding_end: input.signed("a producer id")?,
        },
        _ => return Err(CodecError::UnknownKind { what: "the command", kind }),
    })
}

fn put_new_topic(out: &mut MetaEncoder, topic: &NewLinkedTopic) {
    out.uuid(&topic.link);
    out.text(&topic.name);
    out.uuid(&topic.id);
    out.signed(topic.created);
    put_new_partitions(out, &topic.partitions);
    put_configs(out, &topic.configs);
    put_origin(out, &topic.source);
    out.optional(topic.replaces.as_ref(), MetaEncoder::uuid);
}

fn get_new_topic(input: &mut MetaDecoder<'_>) -> Result<NewLinkedTopic, CodecError> {
    Ok(NewLinkedTopic {
        link: input.uuid("a link's id")?,
        name: input.text("a topic's name")?.to_owned(),
        id: input.uuid("a topic id")?,
        created: input.signed("a time")?,
        partitions: get_new_partitions(input)?,
        configs: get_configs(input)?,
        source: get_origin(input)?,
        replaces: input.optional(|input| input.uuid("a topic id"))?,
    })
}

fn put_new_partitions(out: &mut MetaEncoder, partitions: &[NewLinkedPartition]) {
    out.list(partitions.iter(), |out, partition| {
        out.nodes(&partition.replicas);
        out.signed(i64::from(partition.leader_epoch));
    });
}

fn get_new_partitions(input: &mut MetaDecoder<'_>) -> Result<Vec<NewLinkedPartition>, CodecError> {
    input.list("partitions", |input| {
        Ok(NewLinkedPartition {
            replicas: input.nodes("replicas")?,
            leader_epoch: input.number("a leader epoch")?,
        })
    })
}

fn put_transition(out: &mut MetaEncoder, transition: &MirrorTransition) {
    out.uuid(&transition.topic);
    out.unsigned(transition.version);
    put_ends(out, &transition.ends);
}

fn get_transition(input: &mut MetaDecoder<'_>) -> Result<MirrorTransition, CodecError> {
    Ok(MirrorTransition {
        topic: input.uuid("a topic id")?,
        version: input.unsigned("a version")?,
        ends: get_ends(input)?,
    })
}
