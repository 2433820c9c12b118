//! The records of consumer, share and Streams groups in `__consumer_offsets`. They have Kafka's formats, except for three
//! types that Kafka stores elsewhere.
//!
//! Compaction keeps the last record of each key, so loading accepts the records of a group in any order.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::TopicId;
use chronik_protocol::messages::group_records::{
    ModernGroupEntryKey, ModernGroupKey, SharePageKey, ShareStateKey,
};
use chronik_protocol::messages::{
    consumer_group_records as consumer, share_group_records as share, streams_group_records as streams,
};
use chronik_protocol::{Decode, Encode, Versioned, decode_payload, encode_payload, payload_version};

use super::describe::text;
use super::group::ModernGroup;
use super::member::{HeldUnits, ModernMember, by_subtopology, by_topic, units_of};
use super::record_part::RecordPart;
use crate::assignor::Assignor;
use crate::context::GroupContext;
use crate::deletion_mark_key::DELETION_MARK_KEY;
use crate::departure::DepartureReason;
use crate::group_type::GroupType;
use crate::member_profile::{MemberProfile, StreamsProfile, WorkSource};
use crate::modern_request::ResolvedRegex;

/// Builds a part from the member id or regular expression in its key.
type PartBuilder = fn(Arc<str>) -> RecordPart;

const SHARE_STATE_KEY: i16 = 1000;

/// The key versions. Those from 1000 are Chronik's own, and Kafka's tools skip them.
static KEYS: [(i16, GroupType, PartBuilder); 20] = [
    (3, GroupType::Consumer, |_| RecordPart::Epoch),
    (5, GroupType::Consumer, RecordPart::Member),
    (6, GroupType::Consumer, |_| RecordPart::TargetEpoch),
    (7, GroupType::Consumer, RecordPart::Target),
    (8, GroupType::Consumer, RecordPart::Current),
    (10, GroupType::Share, RecordPart::Member),
    (11, GroupType::Share, |_| RecordPart::Epoch),
    (12, GroupType::Share, |_| RecordPart::TargetEpoch),
    (13, GroupType::Share, RecordPart::Target),
    (14, GroupType::Share, RecordPart::Current),
    (16, GroupType::Consumer, RecordPart::Regex),
    (17, GroupType::Streams, |_| RecordPart::Epoch),
    (19, GroupType::Streams, RecordPart::Member),
    (20, GroupType::Streams, |_| RecordPart::TargetEpoch),
    (21, GroupType::Streams, RecordPart::Target),
    (22, GroupType::Streams, RecordPart::Current),
    (23, GroupType::Streams, |_| RecordPart::Topology),
    (SHARE_STATE_KEY, GroupType::Share, |_| RecordPart::ShareState(TopicId::ZERO, 0)),
    (1001, GroupType::Streams, |_| RecordPart::Description),
    (1002, GroupType::Share, |_| RecordPart::SharePage(TopicId::ZERO, 0, 0)),
];

/// Returns whether a key version belongs in a [`GroupRecord::Modern`](crate::GroupRecord::Modern).
pub fn is_modern_key(version: i16) -> bool {
    version == DELETION_MARK_KEY || KEYS.iter().any(|(known, ..)| *known == version)
}

/// Encodes a record's key. Returns `None` for a classic group.
pub(crate) fn encode_key(group: &Arc<str>, group_type: GroupType, part: &RecordPart) -> Option<Bytes> {
    let is_same =
        |build: &PartBuilder| std::mem::discriminant(&build(Arc::default())) == std::mem::discriminant(part);
    let (version, ..) = KEYS.iter().find(|(_, known, build)| *known == group_type && is_same(build))?;
    let group = text(group);
    Some(match part {
        RecordPart::Regex(entry)
        | RecordPart::Member(entry)
        | RecordPart::Target(entry)
        | RecordPart::Current(entry) => {
            encode_payload(&ModernGroupEntryKey { group, entry: text(entry) }, *version)
        }
        RecordPart::ShareState(topic_id, partition) => {
            encode_payload(&ShareStateKey { group, topic_id: *topic_id, partition: *partition }, *version)
        }
        &RecordPart::SharePage(topic_id, partition, slot) => {
            encode_payload(&SharePageKey { group, topic_id, partition, slot }, *version)
        }
        _ => encode_payload(&ModernGroupKey { group }, *version),
    })
}

pub(crate) fn decode_key(key: Bytes) -> Option<(Arc<str>, GroupType, RecordPart)> {
    let version = payload_version(&key).ok()?;
    let (_, group_type, build) = KEYS.iter().find(|(known, ..)| *known == version)?;
    let (group, part) = match build(Arc::default()) {
        RecordPart::SharePage(..) => {
            let key: SharePageKey = decode(key)?;
            (key.group, RecordPart::SharePage(key.topic_id, key.partition, key.slot))
        }
        RecordPart::ShareState(..) => {
            let key: ShareStateKey = decode(key)?;
            (key.group, RecordPart::ShareState(key.topic_id, key.partition))
        }
        RecordPart::Regex(_) | RecordPart::Member(_) | RecordPart::Target(_) | RecordPart::Current(_) => {
            let key: ModernGroupEntryKey = decode(key)?;
            (key.group, build(Arc::from(&*key.entry)))
        }
        part => (decode::<ModernGroupKey>(key)?.group, part),
    };
    Some((Arc::from(&*group), *group_type, part))
}

fn decode<T: Decode + Versioned>(bytes: Bytes) -> Option<T> {
    decode_payload(bytes).ok().map(|(_, value)| value)
}

fn encode(value: &impl Encode) -> Bytes {
    encode_payload(value, 0)
}

impl ModernGroup {
    /// Returns all records that the group has.
    pub(crate) fn parts(&self) -> Vec<RecordPart> {
        let mut parts = vec![RecordPart::Epoch, RecordPart::TargetEpoch];
        if let Some(streams) = &self.streams {
            parts.push(RecordPart::Topology);
            parts.extend(streams.description.as_ref().map(|_| RecordPart::Description));
        }
        parts.extend(
            self.share_pages
                .keys()
                .map(|&((topic, partition), slot)| RecordPart::SharePage(topic, partition, slot)),
        );
        parts.extend(self.regexes.keys().cloned().map(RecordPart::Regex));
        parts.extend(self.members.keys().flat_map(RecordPart::of_member));
        parts.extend(
            self.share_states.keys().map(|(topic, partition)| RecordPart::ShareState(*topic, *partition)),
        );
        parts
    }

    /// Encodes the current value of a record, or returns `None` if the group no longer has it.
    pub(crate) fn encode_value(&self, part: &RecordPart) -> Option<Bytes> {
        let (epoch, metadata_hash) = (self.epoch, self.metadata_hash);
        Some(match (part, self.group_type) {
            (RecordPart::Epoch, GroupType::Share) => {
                encode(&share::ShareGroupMetadataValue { epoch, metadata_hash })
            }
            (RecordPart::Epoch, GroupType::Streams) => {
                let ready = self.streams.as_ref().filter(|state| state.is_ready());
                encode(&streams::StreamsGroupMetadataValue {
                    epoch,
                    metadata_hash,
                    validated_topology_epoch: ready.map_or(-1, |state| state.topology.epoch),
                    ..Default::default()
                })
            }
            (RecordPart::Epoch, _) => encode(&consumer::ConsumerGroupMetadataValue { epoch, metadata_hash }),
            (RecordPart::TargetEpoch, _) => encode(&consumer::ConsumerGroupTargetAssignmentMetadataValue {
                assignment_epoch: self.assignment_epoch,
                assignment_timestamp: self.assignment_timestamp_ms,
            }),
            (RecordPart::Topology, _) => self.streams.as_ref()?.encoded.clone(),
            (RecordPart::Description, _) => self.streams.as_ref()?.description.clone()?,
            (RecordPart::Regex(regex), _) => encode(&consumer::ConsumerGroupRegularExpressionValue {
                topics: self.regexes.get(regex)?.topics.iter().map(text).collect(),
                metadata_version: 0,
                timestamp: self.assignment_timestamp_ms,
            }),
            (RecordPart::Member(id), kind) => encode_profile(self.members.get(id)?.profile(), kind),
            (RecordPart::Target(id), kind) => encode_target(self.members.get(id)?, kind),
            (&RecordPart::SharePage(topic, partition, slot), _) => {
                let ranges = self.share_pages.get(&((topic, partition), slot))?.clone().into();
                encode(&share::SharePage { slot, ranges })
            }
            (RecordPart::Current(id), kind) => encode_current(self.members.get(id)?, kind),
            (RecordPart::ShareState(topic, partition), _) => {
                encode(self.share_states.get(&(*topic, *partition))?)
            }
        })
    }

    /// Applies a record's value. Returns `None` if it is malformed.
    pub(crate) fn load_value(&mut self, part: RecordPart, value: Bytes) -> Option<()> {
        let (kind, account) = (self.group_type, self.account().clone());
        let mut member =
            |id: Arc<str>| self.members.remove(&id).unwrap_or_else(|| ModernMember::new(id, &account));
        let loaded = match part {
            RecordPart::Member(id) => {
                let profile = decode_profile(value, kind)?;
                let mut member = member(id);
                member.set_profile(profile);
                member
            }
            RecordPart::Target(id) => {
                let target = decode_target(value, kind)?;
                let mut member = member(id);
                member.target = target.into_keys().collect();
                member
            }
            RecordPart::Current(id) => {
                let current = decode_current(value, kind)?;
                let mut member = member(id);
                (member.epoch, member.previous_epoch, member.assigned, member.revoking) = current;
                member
            }
            part => return self.load_group_value(part, value),
        };
        self.members.insert(loaded.id.clone(), loaded);
        Some(())
    }

    fn load_group_value(&mut self, part: RecordPart, value: Bytes) -> Option<()> {
        match (part, self.group_type) {
            (RecordPart::Epoch, GroupType::Share) => {
                let value: share::ShareGroupMetadataValue = decode(value)?;
                (self.epoch, self.metadata_hash) = (value.epoch, value.metadata_hash);
            }
            (RecordPart::Epoch, GroupType::Streams) => {
                let value: streams::StreamsGroupMetadataValue = decode(value)?;
                (self.epoch, self.metadata_hash) = (value.epoch, value.metadata_hash);
            }
            (RecordPart::Epoch, _) => {
                let value: consumer::ConsumerGroupMetadataValue = decode(value)?;
                (self.epoch, self.metadata_hash) = (value.epoch, value.metadata_hash);
            }
            (RecordPart::TargetEpoch, _) => {
                let value: consumer::ConsumerGroupTargetAssignmentMetadataValue = decode(value)?;
                (self.assignment_epoch, self.assignment_timestamp_ms) =
                    (value.assignment_epoch, value.assignment_timestamp);
            }
            (RecordPart::Topology, _) => self.streams.get_or_insert_default().set_topology(value)?,
            (RecordPart::Description, _) => self.streams.get_or_insert_default().description = Some(value),
            (RecordPart::Regex(regex), _) => {
                let value: consumer::ConsumerGroupRegularExpressionValue = decode(value)?;
                let topics = value.topics.iter().map(|topic| Arc::from(&**topic)).collect();
                // Versions are local to a process, so the next heartbeat resolves the expression again.
                self.regexes.insert(regex.clone(), ResolvedRegex { regex, topics, version: -1 });
            }
            (RecordPart::ShareState(topic, partition), _) => {
                self.set_share_state((topic, partition), Some(decode(value)?))
            }
            (RecordPart::SharePage(topic, partition, slot), _) => {
                self.set_share_page((topic, partition), slot, &decode::<share::SharePage>(value)?.ranges)
            }
            (RecordPart::Member(_) | RecordPart::Target(_) | RecordPart::Current(_), _) => {}
        }
        self.changed.clear();
        Some(())
    }

    pub(crate) fn load_tombstone(&mut self, part: &RecordPart) {
        match part {
            RecordPart::Member(id) => drop(self.members.remove(id)),
            RecordPart::Regex(regex) => drop(self.regexes.remove(regex)),
            RecordPart::ShareState(topic, partition) => self.set_share_state((*topic, *partition), None),
            RecordPart::SharePage(topic, partition, slot) => {
                self.set_share_page((*topic, *partition), *slot, &[])
            }
            RecordPart::Description => self.streams.iter_mut().for_each(|streams| streams.description = None),
            // These are deleted only together with their member or group.
            RecordPart::Epoch
            | RecordPart::Topology
            | RecordPart::Target(_)
            | RecordPart::TargetEpoch
            | RecordPart::Current(_) => {}
        }
        self.changed.clear();
    }

    /// Builds the indexes from the loaded records, and starts the sessions.
    pub(crate) fn on_loaded(&mut self, ctx: &mut GroupContext) {
        for (id, mut member) in std::mem::take(&mut self.members) {
            if !member.has_profile() {
                self.changed.extend(RecordPart::of_member(&id));
                continue;
            }
            if !member.revoking.is_empty() {
                let timeout = member.rebalance_timeout_ms();
                member.rebalance_deadline = Some((ctx.after(timeout), DepartureReason::NotRevoked(timeout)));
            }
            self.unit_count += member.target.len();
            self.index_member(member);
        }
        self.epoch = self.epoch.max(self.assignment_epoch);
        if let Some(streams) = &mut self.streams {
            // The epoch is not stored, and must differ from the one that members last saw.
            streams.endpoint_epoch = i32::try_from(ctx.now.wall_ms.rem_euclid(1 << 30)).unwrap_or(0);
        }
        self.recharge();
        self.refresh(ctx);
        for id in self.members.keys().cloned().collect::<Vec<_>>() {
            self.keep_session(ctx, &id);
        }
    }
}

// Members.

fn encode_profile(profile: &MemberProfile, group_type: GroupType) -> Bytes {
    let (instance_id, rack_id) = (profile.instance_id.as_ref().map(text), profile.rack_id.as_ref().map(text));
    let (client_id, client_host) = (text(&profile.client_id), text(&profile.client_host));
    let subscribed_topic_names = profile.topics.iter().map(text).collect();
    let rebalance_timeout_ms = profile.rebalance_timeout_ms;
    match (&profile.streams, group_type) {
        (Some(own), _) => encode(&streams::StreamsGroupMemberMetadataValue {
            instance_id,
            rack_id,
            client_id,
            client_host,
            rebalance_timeout_ms,
            topology_epoch: own.topology_epoch,
            process_id: text(&own.process_id),
            user_endpoint: own
                .endpoint
                .as_ref()
                .map(|(host, port)| streams::Endpoint { host: text(host), port: *port }),
            client_tags: own
                .tags
                .iter()
                .map(|(key, value)| streams::KeyValue { key: text(key), value: text(value) })
                .collect(),
        }),
        (None, GroupType::Share) => encode(&share::ShareGroupMemberMetadataValue {
            rack_id,
            client_id,
            client_host,
            subscribed_topic_names,
        }),
        (None, _) => encode(&consumer::ConsumerGroupMemberMetadataValue {
            instance_id,
            rack_id,
            client_id,
            client_host,
            subscribed_topic_names,
            subscribed_topic_regex: Some(profile.regex.as_ref().map(text).unwrap_or_default()),
            rebalance_timeout_ms,
            server_assignor: profile.assignor.map(|assignor| assignor.name().into()),
            classic_member_metadata: profile.classic.as_deref().cloned(),
        }),
    }
}

fn decode_profile(value: Bytes, group_type: GroupType) -> Option<MemberProfile> {
    let mut own = None;
    // The other two types have a subset of this one's fields, apart from those of Streams.
    let value = match group_type {
        GroupType::Share => {
            let share::ShareGroupMemberMetadataValue {
                rack_id,
                client_id,
                client_host,
                subscribed_topic_names,
            } = decode(value)?;
            consumer::ConsumerGroupMemberMetadataValue {
                instance_id: None,
                rack_id,
                client_id,
                client_host,
                subscribed_topic_names,
                ..Default::default()
            }
        }
        GroupType::Streams => {
            let value: streams::StreamsGroupMemberMetadataValue = decode(value)?;
            own = Some(Arc::new(StreamsProfile {
                topology_epoch: value.topology_epoch,
                process_id: Arc::from(&*value.process_id),
                endpoint: value.user_endpoint.map(|endpoint| (Arc::from(&*endpoint.host), endpoint.port)),
                tags: value
                    .client_tags
                    .iter()
                    .map(|tag| (Arc::from(&*tag.key), Arc::from(&*tag.value)))
                    .collect(),
            }));
            consumer::ConsumerGroupMemberMetadataValue {
                instance_id: value.instance_id,
                rack_id: value.rack_id,
                client_id: value.client_id,
                client_host: value.client_host,
                rebalance_timeout_ms: value.rebalance_timeout_ms,
                ..Default::default()
            }
        }
        _ => decode(value)?,
    };
    let mut profile = MemberProfile {
        instance_id: value.instance_id.as_deref().map(Arc::from),
        rack_id: value.rack_id.as_deref().map(Arc::from),
        client_id: Arc::from(&*value.client_id),
        client_host: Arc::from(&*value.client_host),
        rebalance_timeout_ms: value.rebalance_timeout_ms,
        topics: Arc::default(),
        regex: value.subscribed_topic_regex.as_deref().filter(|regex| !regex.is_empty()).map(Arc::from),
        assignor: Assignor::ALL
            .into_iter()
            .find(|known| value.server_assignor.as_deref() == Some(known.name())),
        classic: value.classic_member_metadata.map(Arc::new),
        streams: own,
    };
    profile.subscribe(&value.subscribed_topic_names);
    Some(profile)
}

fn encode_target(member: &ModernMember, group_type: GroupType) -> Bytes {
    if group_type != GroupType::Streams {
        let topics = by_topic(&member.target)
            .map(|(topic_id, partitions)| consumer::TargetPartitions { topic_id, partitions });
        return encode(&consumer::ConsumerGroupTargetAssignmentMemberValue {
            topic_partitions: topics.collect(),
        });
    }
    let tasks = |is_active| {
        let tasks = by_subtopology(&member.target, is_active);
        tasks
            .map(|(subtopology_id, partitions)| streams::TargetTaskIds { subtopology_id, partitions })
            .collect()
    };
    encode(&streams::StreamsGroupTargetAssignmentMemberValue {
        active_tasks: tasks(true),
        standby_tasks: tasks(false),
        warmup_tasks: Vec::new(),
    })
}

fn decode_target(value: Bytes, group_type: GroupType) -> Option<HeldUnits> {
    let mut target = HeldUnits::new();
    if group_type == GroupType::Streams {
        let value: streams::StreamsGroupTargetAssignmentMemberValue = decode(value)?;
        for (role, all) in ROLES.into_iter().zip([value.active_tasks, value.standby_tasks]) {
            all.iter().for_each(|tasks| {
                hold(&mut target, role(Arc::from(&*tasks.subtopology_id)), &tasks.partitions, None, 0)
            });
        }
    } else {
        for topic in decode::<consumer::ConsumerGroupTargetAssignmentMemberValue>(value)?.topic_partitions {
            hold(&mut target, WorkSource::Topic(topic.topic_id), &topic.partitions, None, 0);
        }
    }
    Some(target)
}

const ROLES: [fn(Arc<str>) -> WorkSource; 2] = [WorkSource::Active, WorkSource::Standby];

/// Adds units with their assignment epochs, or with the member's epoch if the record has none.
fn hold(
    held: &mut HeldUnits,
    source: WorkSource,
    indexes: &[i32],
    epochs: Option<&[i32]>,
    member_epoch: i32,
) {
    let epochs = epochs.unwrap_or_default().iter().copied().chain(std::iter::repeat(member_epoch));
    held.extend(units_of(source, indexes).zip(epochs));
}

fn encode_current(member: &ModernMember, group_type: GroupType) -> Bytes {
    let (member_epoch, previous_member_epoch) = (member.epoch, member.previous_epoch);
    // Stable, with units to revoke, or waiting for units.
    let state = match member.revoking.is_empty() {
        false => 1,
        true if member.target.iter().all(|unit| member.assigned.contains_key(unit)) => 0,
        true => 2,
    };
    let epochs = |held: &HeldUnits, source: WorkSource, indexes: &[i32]| {
        Some(units_of(source, indexes).filter_map(|unit| held.get(&unit).copied()).collect())
    };
    match group_type {
        GroupType::Share => {
            let topics = by_topic(member.assigned.keys())
                .map(|(topic_id, partitions)| share::TopicPartitions { topic_id, partitions });
            encode(&share::ShareGroupCurrentMemberAssignmentValue {
                member_epoch,
                previous_member_epoch,
                state: 0,
                assigned_partitions: topics.collect(),
            })
        }
        GroupType::Streams => {
            let tasks = |held: &HeldUnits, is_active: bool| {
                let tasks = by_subtopology(held.keys(), is_active).map(|(subtopology_id, partitions)| {
                    streams::TaskIds {
                        assignment_epochs: epochs(
                            held,
                            WorkSource::Active(Arc::from(&*subtopology_id)),
                            &partitions,
                        )
                        .filter(|_| is_active),
                        subtopology_id,
                        partitions,
                    }
                });
                tasks.collect()
            };
            encode(&streams::StreamsGroupCurrentMemberAssignmentValue {
                member_epoch,
                previous_member_epoch,
                // Streams numbers the states from 1.
                state: state + 1,
                active_tasks: tasks(&member.assigned, true),
                standby_tasks: tasks(&member.assigned, false),
                active_tasks_pending_revocation: tasks(&member.revoking, true),
                standby_tasks_pending_revocation: tasks(&member.revoking, false),
                ..Default::default()
            })
        }
        _ => {
            let topics = |held: &HeldUnits| {
                let topics = by_topic(held.keys()).map(|(topic_id, partitions)| consumer::TopicPartitions {
                    assignment_epochs: epochs(held, WorkSource::Topic(topic_id), &partitions),
                    topic_id,
                    partitions,
                });
                topics.collect()
            };
            encode(&consumer::ConsumerGroupCurrentMemberAssignmentValue {
                member_epoch,
                previous_member_epoch,
                state,
                assigned_partitions: topics(&member.assigned),
                partitions_pending_revocation: topics(&member.revoking),
            })
        }
    }
}

/// Returns the epoch, the previous epoch, and the assigned and the revoked units.
fn decode_current(value: Bytes, group_type: GroupType) -> Option<(i32, i32, HeldUnits, HeldUnits)> {
    let (mut assigned, mut revoking) = (HeldUnits::new(), HeldUnits::new());
    let (epoch, previous) = match group_type {
        GroupType::Share => {
            let value: share::ShareGroupCurrentMemberAssignmentValue = decode(value)?;
            for topic in &value.assigned_partitions {
                hold(
                    &mut assigned,
                    WorkSource::Topic(topic.topic_id),
                    &topic.partitions,
                    None,
                    value.member_epoch,
                );
            }
            (value.member_epoch, value.previous_member_epoch)
        }
        GroupType::Streams => {
            let value: streams::StreamsGroupCurrentMemberAssignmentValue = decode(value)?;
            let revoked = [value.active_tasks_pending_revocation, value.standby_tasks_pending_revocation];
            for (held, lists) in
                [(&mut assigned, [value.active_tasks, value.standby_tasks]), (&mut revoking, revoked)]
            {
                for (role, all) in ROLES.into_iter().zip(lists) {
                    for tasks in all {
                        let source = role(Arc::from(&*tasks.subtopology_id));
                        hold(
                            held,
                            source,
                            &tasks.partitions,
                            tasks.assignment_epochs.as_deref(),
                            value.member_epoch,
                        );
                    }
                }
            }
            (value.member_epoch, value.previous_member_epoch)
        }
        _ => {
            let value: consumer::ConsumerGroupCurrentMemberAssignmentValue = decode(value)?;
            for (held, topics) in [
                (&mut assigned, value.assigned_partitions),
                (&mut revoking, value.partitions_pending_revocation),
            ] {
                for topic in topics {
                    let source = WorkSource::Topic(topic.topic_id);
                    hold(
                        held,
                        source,
                        &topic.partitions,
                        topic.assignment_epochs.as_deref(),
                        value.member_epoch,
                    );
                }
            }
            (value.member_epoch, value.previous_member_epoch)
        }
    };
    Some((epoch, previous, assigned, revoking))
}
