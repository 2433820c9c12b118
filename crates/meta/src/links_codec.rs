//! The encoding of links and their topics, in images and commands.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::OrderedMap;

use crate::codec::{CodecError, MetaDecoder, MetaEncoder};
use crate::configs::{get_configs, put_configs};
use crate::links::{Link, LinkSettings, LinkTables, NamePatterns};
use crate::links_topic::{
    FirstCopy, LinkedTopic, MirrorEnd, MirrorOrigin, MirrorState, MirrorStop, MirrorStopCause,
};
use crate::security_codec::{get_security, put_security};

pub(crate) fn put_link_tables(out: &mut MetaEncoder, tables: &LinkTables) {
    out.optional(tables.colliding_end, MetaEncoder::signed);
    put_map(out, &tables.by_name, |out, _, link| put_link(out, link));
    put_map(out, &tables.topics, |out, id, linked| {
        out.uuid(id);
        put_linked_topic(out, linked);
    });
}

pub(crate) fn get_link_tables(input: &mut MetaDecoder<'_>) -> Result<LinkTables, CodecError> {
    Ok(LinkTables {
        colliding_end: input.optional(|input| input.signed("a producer id"))?,
        by_name: get_map(input, "links", |input| {
            get_link(input).map(|link| (link.name.clone(), Arc::new(link)))
        })?,
        topics: get_map(input, "mirror topics", |input| {
            Ok((input.uuid("a topic id")?, Arc::new(get_linked_topic(input)?)))
        })?,
    })
}

/// Returns whether there is anything for [`put_first_copies`].
pub(crate) fn has_first_copies(tables: &LinkTables) -> bool {
    tables.by_name.iter().any(|(_, link)| link.settings.start_ms.is_some())
        || tables.topics.iter().any(|(_, linked)| !linked.copies.is_empty())
}

/// Writes the start time of each link, and the first copies of each topic, in the order of their tables.
pub(crate) fn put_first_copies(out: &mut MetaEncoder, tables: &LinkTables) {
    for (_, link) in tables.by_name.iter() {
        out.optional(link.settings.start_ms, MetaEncoder::signed);
    }
    for (_, linked) in tables.topics.iter() {
        put_map(out, &linked.copies, |out, partition, copy| {
            out.signed(i64::from(*partition));
            put_copy(out, *copy);
        });
    }
}

pub(crate) fn get_first_copies(
    input: &mut MetaDecoder<'_>,
    tables: &mut LinkTables,
) -> Result<(), CodecError> {
    for (name, link) in tables.by_name.clone().iter() {
        let start_ms = input.optional(|input| input.signed("a time"))?;
        let settings = Arc::new(LinkSettings { start_ms, ..LinkSettings::clone(&link.settings) });
        tables.by_name.insert(name.clone(), Arc::new(Link { settings, ..Link::clone(link) }));
    }
    for (id, linked) in tables.topics.clone().iter() {
        let copies = get_map(input, "first copies", |input| {
            Ok((input.number::<i32>("a partition's index")?, get_copy(input)?))
        })?;
        tables.topics.insert(*id, Arc::new(LinkedTopic { copies, ..LinkedTopic::clone(linked) }));
    }
    Ok(())
}

pub(crate) fn put_copy(out: &mut MetaEncoder, copy: FirstCopy) {
    out.u8(u8::from(copy.has_caught_up));
    out.unsigned(copy.skipped);
}

pub(crate) fn get_copy(input: &mut MetaDecoder<'_>) -> Result<FirstCopy, CodecError> {
    Ok(FirstCopy { has_caught_up: input.flag("a flag")?, skipped: input.unsigned("a number of offsets")? })
}

fn put_map<K: Ord + Clone, V: Clone>(
    out: &mut MetaEncoder,
    map: &OrderedMap<K, V>,
    each: impl Fn(&mut MetaEncoder, &K, &V),
) {
    out.unsigned(map.len() as u64);
    for (key, value) in map.iter() {
        each(out, key, value);
    }
}

fn get_map<K: Ord + Clone, V: Clone>(
    input: &mut MetaDecoder<'_>,
    what: &'static str,
    each: impl Fn(&mut MetaDecoder<'_>) -> Result<(K, V), CodecError>,
) -> Result<OrderedMap<K, V>, CodecError> {
    let mut map = OrderedMap::new();
    for _ in 0..input.count(what)? {
        let (key, value) = each(input)?;
        map.insert(key, value);
    }
    Ok(map)
}

fn put_link(out: &mut MetaEncoder, link: &Link) {
    out.text(&link.name);
    out.uuid(&link.id);
    out.unsigned(link.version);
    out.signed(link.created);
    out.text(&link.source_cluster_id);
    put_settings(out, &link.settings);
    put_map(out, &link.deleted_topics, |out, name, _| out.text(name));
    put_security(out, &link.synced);
    out.u8(u8::from(link.stays_promoted));
}

fn get_link(input: &mut MetaDecoder<'_>) -> Result<Link, CodecError> {
    Ok(Link {
        name: input.text("a link's name")?.into(),
        id: input.uuid("a link's id")?,
        version: input.unsigned("a version")?,
        created: input.signed("a time")?,
        source_cluster_id: input.text("a cluster id")?.to_owned(),
        settings: get_settings(input)?,
        deleted_topics: get_map(input, "deleted topics", |input| {
            Ok((Arc::<str>::from(input.text("a topic's name")?), ()))
        })?,
        synced: Arc::new(get_security(input)?),
        stays_promoted: input.flag("a flag")?,
    })
}

pub(crate) fn put_settings(out: &mut MetaEncoder, settings: &LinkSettings) {
    out.texts(&settings.bootstrap_servers);
    put_configs(out, settings.properties.expose());
    for patterns in [&settings.topics, &settings.groups] {
        out.texts(&patterns.include);
        out.texts(&patterns.exclude);
    }
    out.u8(u8::from(settings.paused));
    out.u8(u8::from(settings.forwards_writes));
    out.u8(u8::from(settings.syncs_offsets));
    out.u8(u8::from(settings.syncs_acls));
    out.u8(u8::from(settings.syncs_quotas));
    out.u8(u8::from(settings.syncs_schemas));
    out.optional(settings.throttle_bytes_per_second, MetaEncoder::unsigned);
    out.unsigned(settings.sync_interval_ms);
    out.optional(settings.replication_factor.map(i64::from), MetaEncoder::signed);
}

pub(crate) fn get_settings(input: &mut MetaDecoder<'_>) -> Result<Arc<LinkSettings>, CodecError> {
    Ok(Arc::new(LinkSettings {
        bootstrap_servers: input.texts("bootstrap servers")?,
        properties: get_configs(input)?.into(),
        topics: NamePatterns { include: input.texts("patterns")?, exclude: input.texts("patterns")? },
        groups: NamePatterns { include: input.texts("patterns")?, exclude: input.texts("patterns")? },
        paused: input.flag("a flag")?,
        forwards_writes: input.flag("a flag")?,
        syncs_offsets: input.flag("a flag")?,
        syncs_acls: input.flag("a flag")?,
        syncs_quotas: input.flag("a flag")?,
        syncs_schemas: input.flag("a flag")?,
        throttle_bytes_per_second: input.optional(|input| input.unsigned("a throttle"))?,
        sync_interval_ms: input.unsigned("a sync interval")?,
        replication_factor: input.optional(|input| input.number("a replication factor"))?,
        start_ms: None,
    }))
}

fn put_linked_topic(out: &mut MetaEncoder, linked: &LinkedTopic) {
    out.uuid(&linked.link);
    out.unsigned(linked.version);
    put_state(out, linked.state);
    put_origin(out, &linked.source);
    put_map(out, &linked.stopped, |out, partition, stop| {
        out.signed(i64::from(*partition));
        put_stop(out, stop);
    });
    out.optional(linked.caught_up_ms, MetaEncoder::signed);
    out.optional_text(linked.rollback.as_deref());
    put_ends(out, &linked.ends);
}

fn get_linked_topic(input: &mut MetaDecoder<'_>) -> Result<LinkedTopic, CodecError> {
    Ok(LinkedTopic {
        link: input.uuid("a link's id")?,
        version: input.unsigned("a version")?,
        state: get_state(input)?,
        source: Arc::new(get_origin(input)?),
        stopped: get_map(input, "stopped partitions", |input| {
            Ok((input.number::<i32>("a partition's index")?, get_stop(input)?))
        })?,
        caught_up_ms: input.optional(|input| input.signed("a time"))?,
        copies: OrderedMap::new(),
        rollback: input.optional_text("a rollback's reason")?,
        ends: get_ends(input)?,
    })
}

pub(crate) fn put_state(out: &mut MetaEncoder, state: MirrorState) {
    match state {
        MirrorState::Mirroring => out.u8(0),
        MirrorState::Draining { deadline_ms, allows_active_groups } => {
            out.u8(1);
            out.signed(deadline_ms);
            out.u8(u8::from(allows_active_groups));
        }
        MirrorState::Sealing { is_failover } => {
            out.u8(2);
            out.u8(u8::from(is_failover));
        }
        MirrorState::Promoted { at_ms, is_failover } => {
            out.u8(3);
            out.signed(at_ms);
            out.u8(u8::from(is_failover));
        }
    }
}

pub(crate) fn get_state(input: &mut MetaDecoder<'_>) -> Result<MirrorState, CodecError> {
    Ok(match input.u8("a mirror's state")? {
        0 => MirrorState::Mirroring,
        1 => MirrorState::Draining {
            deadline_ms: input.signed("a time")?,
            allows_active_groups: input.flag("a flag")?,
        },
        2 => MirrorState::Sealing { is_failover: input.flag("a flag")? },
        3 => MirrorState::Promoted { at_ms: input.signed("a time")?, is_failover: input.flag("a flag")? },
        _ => return Err(CodecError::Malformed("a mirror's state")),
    })
}

pub(crate) fn put_origin(out: &mut MetaEncoder, origin: &MirrorOrigin) {
    out.uuid(&origin.topic_id);
    put_configs(out, &origin.configs);
    out.optional(origin.delete_retention_ms, MetaEncoder::signed);
}

pub(crate) fn get_origin(input: &mut MetaDecoder<'_>) -> Result<MirrorOrigin, CodecError> {
    Ok(MirrorOrigin {
        topic_id: input.uuid("a topic id")?,
        configs: get_configs(input)?,
        delete_retention_ms: input.optional(|input| input.signed("a retention time"))?,
    })
}

pub(crate) fn put_stop(out: &mut MetaEncoder, stop: &MirrorStop) {
    out.u8(stop.cause as u8);
    out.signed(stop.at_ms);
    out.optional(stop.local_offset, MetaEncoder::signed);
    out.optional(stop.source_offset, MetaEncoder::signed);
}

pub(crate) fn get_stop(input: &mut MetaDecoder<'_>) -> Result<MirrorStop, CodecError> {
    Ok(MirrorStop {
        cause: match input.u8("a stop's cause")? {
            0 => MirrorStopCause::Truncated,
            1 => MirrorStopCause::Recreated,
            2 => MirrorStopCause::SourceDeleted,
            3 => MirrorStopCause::RetentionOvertook,
            4 => MirrorStopCause::MissedTombstones,
            5 => MirrorStopCause::OldFormat,
            6 => MirrorStopCause::DifferentCluster,
            7 => MirrorStopCause::InvalidBatch,
            _ => return Err(CodecError::Malformed("a stop's cause")),
        },
        at_ms: input.signed("a time")?,
        local_offset: input.optional(|input| input.signed("an offset"))?,
        source_offset: input.optional(|input| input.signed("an offset"))?,
    })
}

pub(crate) fn put_ends(out: &mut MetaEncoder, ends: &BTreeMap<i32, MirrorEnd>) {
    out.list(ends.iter(), |out, (partition, end)| {
        out.signed(i64::from(*partition));
        out.signed(end.local_end);
        out.optional(end.source_end, MetaEncoder::signed);
        out.unsigned(end.aborted_count);
        out.list(end.aborted.iter(), |out, (producer_id, first_offset)| {
            out.signed(*producer_id);
            out.signed(*first_offset);
        });
    });
}

pub(crate) fn get_ends(input: &mut MetaDecoder<'_>) -> Result<BTreeMap<i32, MirrorEnd>, CodecError> {
    let ends = input.list("end offsets", |input| {
        let partition: i32 = input.number("a partition's index")?;
        let end = MirrorEnd {
            local_end: input.signed("an offset")?,
            source_end: input.optional(|input| input.signed("an offset"))?,
            aborted_count: input.unsigned("a number of transactions")?,
            aborted: input.list("transactions", |input| {
                Ok((input.signed("a producer id")?, input.signed("an offset")?))
            })?,
        };
        Ok((partition, end))
    })?;
    Ok(ends.into_iter().collect())
}
