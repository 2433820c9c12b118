//! Applies a link's command to an image.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_access::{Acl, Limit, QuotaEntity, QuotaKey};
use chronik_base::{OrderedMap, TopicId, Uuid};

use crate::command::Assignments;
use crate::configs::ConfigChanges;
use crate::image::{Image, Topic};
use crate::links::{Link, LinkSettings};
use crate::links_command::{LinkCommand, MirrorTransition, NewLinkedPartition, NewLinkedTopic};
use crate::links_topic::{EPOCH_STEP, FirstCopy, LinkedTopic, MirrorOrigin, MirrorState, MirrorStop};
use crate::partition::Partition;
use crate::partitions::Partitions;

/// Returns where the producer ids continue after the first link: far above Kafka's, apart from those of another linked
/// Chronik cluster, and below 2^53, so that JSON numbers hold them exactly.
fn first_high_producer_id(link: &Uuid) -> i64 {
    (1 << 50) + (u128::from_be_bytes(link.0) % (1 << 52)) as i64
}

impl Image {
    pub(crate) fn apply_link_command(&mut self, command: &LinkCommand) {
        match command {
            LinkCommand::Create { name, id, created, source_cluster_id, settings } => {
                self.create_link(Link {
                    name: name.as_str().into(),
                    id: *id,
                    version: 1,
                    created: *created,
                    source_cluster_id: source_cluster_id.clone(),
                    settings: settings.clone(),
                    deleted_topics: OrderedMap::new(),
                    synced: Arc::default(),
                    stays_promoted: false,
                })
            }
            LinkCommand::Alter { link, settings, .. } => self.change_link(link, |link| {
                link.stays_promoted &= !restarts_syncs(&link.settings, settings);
                link.settings = settings.clone();
                link.version = link.version.saturating_add(1);
            }),
            LinkCommand::Delete { link } => drop(self.take_link(link)),
            LinkCommand::ForgetDeletedTopics { link, names } => self.change_link(link, |link| {
                for name in names {
                    link.deleted_topics.remove(name.as_str());
                }
            }),
            LinkCommand::SyncAcls { link, added, removed } => self.sync_acls(link, added, removed),
            LinkCommand::SyncQuotas { link, entity, changes } => self.sync_quotas(link, entity, changes),
            LinkCommand::CreateTopic(topic) => self.create_mirror(topic),
            LinkCommand::CreatePartitions { topic, first, partitions } => {
                let Some(known) = self.topic_by_id(topic).map(|known| Topic::clone(known)) else { return };
                self.put_extended(known, *first, partitions);
                self.change_linked(topic, raise_version);
            }
            LinkCommand::SyncTopic { topic, source } => self.sync_topic(topic, source),
            LinkCommand::RaiseLeaderEpochs { partitions } => self.raise_leader_epochs(partitions),
            LinkCommand::StopPartition { topic, partition, stop, .. } => {
                self.stop_partitions(topic, [*partition], *stop);
            }
            LinkCommand::StopTopic { topic, stop } => {
                let count = self.topic_by_id(topic).map_or(0, |topic| topic.partitions.len());
                self.stop_partitions(topic, (0..).take(count), *stop);
            }
            LinkCommand::ResumePartitions { topic, partitions, .. } => self.change_linked(topic, |linked| {
                for partition in partitions {
                    linked.stopped.remove(partition);
                }
                raise_version(linked);
            }),
            LinkCommand::RecordCaughtUp { topics } => {
                for (topic, at_ms) in topics {
                    if self.follows_source(topic) {
                        self.change_linked(topic, |one| {
                            one.caught_up_ms = one.caught_up_ms.max(Some(*at_ms))
                        });
                    }
                }
            }
            LinkCommand::RecordCopies { partitions } => {
                partitions.iter().for_each(|(topic, index, copy)| self.record_copy(topic, *index, *copy));
            }
            LinkCommand::RecopyPartitions { topic, partitions, .. } => self.change_linked(topic, |linked| {
                for index in partitions {
                    if linked.stopped.remove(index).is_some() {
                        linked
                            .copies
                            .insert(*index, FirstCopy { has_caught_up: false, ..linked.first_copy(*index) });
                    }
                }
                raise_version(linked);
            }),
            LinkCommand::ChangeState { state, rollback, topics } => {
                for transition in topics {
                    self.change_state(transition, *state, rollback.as_deref());
                }
                if state.is_promoted() {
                    let promoted =
                        topics.iter().filter_map(|transition| self.linked_topic(&transition.topic));
                    for link in promoted.map(|linked| linked.link).collect::<BTreeSet<_>>() {
                        self.record_finish(link, None);
                    }
                }
            }
            LinkCommand::MoveProducerIds { next, colliding_end } => {
                self.move_producer_ids(*next, *colliding_end)
            }
        }
    }

    /// Keeps a link from re-creating a topic that is about to be deleted.
    pub(crate) fn record_linked_deletion(&mut self, id: &TopicId) {
        let Some((topic, linked)) = self.topic_by_id(id).zip(self.linked_topic(id)) else { return };
        let (name, link) = (topic.name.clone(), linked.link);
        if !linked.state.is_promoted() {
            self.record_finish(link, Some(id));
        }
        self.change_link(&link, |link| {
            link.deleted_topics.insert(name, ());
        });
    }

    /// Ends a link's syncs if it has topics besides `deleted`, and all of them are promoted.
    fn record_finish(&mut self, id: Uuid, deleted: Option<&TopicId>) {
        let mut topics = self.topics_of_link(id).filter(|(topic, _)| Some(&topic.id) != deleted).peekable();
        let has_finished = topics.peek().is_some() && topics.all(|(_, linked)| linked.state.is_promoted());
        drop(topics);
        if has_finished {
            self.change_link(&id, |link| link.stays_promoted = true);
        }
    }

    fn create_link(&mut self, link: Link) {
        if !self.has_moved_producer_ids() {
            self.move_producer_ids(first_high_producer_id(&link.id), 0);
        }
        self.links.by_name.insert(link.name.clone(), Arc::new(link));
    }

    fn move_producer_ids(&mut self, next: i64, colliding_end: i64) {
        let own_end = self.links.colliding_end.unwrap_or(self.next_producer_id);
        self.links.colliding_end = Some(own_end.max(colliding_end));
        self.next_producer_id = self.next_producer_id.max(next);
    }

    fn take_link(&mut self, id: &Uuid) -> Option<Arc<Link>> {
        let name = self.link_by_id(id)?.name.clone();
        self.links.by_name.remove(&*name)
    }

    fn change_link(&mut self, id: &Uuid, change: impl FnOnce(&mut Link)) {
        // Taken out of the map, the link is copied once for a series of commands, not for each.
        let Some(mut link) = self.take_link(id) else { return };
        change(Arc::make_mut(&mut link));
        self.links.by_name.insert(link.name.clone(), link);
    }

    fn change_linked(&mut self, id: &TopicId, change: impl FnOnce(&mut LinkedTopic)) {
        let Some(mut linked) = self.linked_topic(id).cloned() else { return };
        change(Arc::make_mut(&mut linked));
        self.links.topics.insert(*id, linked);
    }

    fn follows_source(&self, id: &TopicId) -> bool {
        self.linked_topic(id).is_some_and(|linked| linked.state.follows_source())
    }

    fn sync_acls(&mut self, id: &Uuid, added: &[Acl], removed: &[Acl]) {
        let Some(link) = self.link_by_id(id) else { return };
        let removed: Vec<Acl> =
            removed.iter().filter(|acl| link.synced.acls.contains(acl)).cloned().collect();
        let security = Arc::make_mut(&mut self.security);
        security.delete_acls(&removed);
        let added: Vec<Acl> = added.iter().filter(|acl| !security.acls.contains(acl)).cloned().collect();
        security.create_acls(&added);
        self.change_link(id, |link| {
            let synced = Arc::make_mut(&mut link.synced);
            synced.delete_acls(&removed);
            synced.create_acls(&added);
        });
    }

    fn sync_quotas(&mut self, id: &Uuid, entity: &QuotaEntity, changes: &[(QuotaKey, Option<Limit>)]) {
        let Some(link) = self.link_by_id(id) else { return };
        let (local, synced) = (self.security.quotas.get(entity), link.synced.quotas.get(entity));
        let follows = |key: &QuotaKey| {
            let limit = local.and_then(|quotas| quotas.get(key));
            limit.is_none() || limit == synced.and_then(|quotas| quotas.get(key))
        };
        let followed: Vec<_> = changes.iter().filter(|(key, _)| follows(key)).copied().collect();
        Arc::make_mut(&mut self.security).alter_quotas(entity, &followed);
        self.change_link(id, |link| Arc::make_mut(&mut link.synced).alter_quotas(entity, changes));
    }

    fn create_mirror(&mut self, new: &NewLinkedTopic) {
        if let Some(old) = &new.replaces {
            self.remove_topic(old);
        }
        let topic = Topic {
            name: new.name.as_str().into(),
            id: new.id,
            created: new.created,
            partitions: Partitions::default(),
            configs: Arc::new(new.configs.clone()),
        };
        self.put_extended(topic, 0, &new.partitions);
        let source = Arc::new(new.source.clone());
        let linked = LinkedTopic { link: new.link, version: 1, source, ..LinkedTopic::default() };
        self.links.topics.insert(new.id, Arc::new(linked));
    }

    /// Stores `topic` with additional partitions, from index `first` on.
    fn put_extended(&mut self, mut topic: Topic, first: i32, partitions: &[NewLinkedPartition]) {
        let assignments: Assignments = partitions.iter().map(|new| new.replicas.clone()).collect();
        self.add_partitions(&mut topic, &assignments);
        for (index, new) in (first..i32::MAX).zip(partitions) {
            if let Some(partition) = topic.partitions.get_mut(index) {
                partition.leader_epoch = new.leader_epoch;
            }
        }
        self.put_topic(Arc::new(topic));
    }

    fn sync_topic(&mut self, id: &TopicId, source: &MirrorOrigin) {
        let Some((topic, linked)) = self.topic_by_id(id).zip(self.linked_topic(id)) else { return };
        let merged = linked.source.merged_configs(&topic.configs, &source.configs);
        let removed = topic.configs.keys().filter(|name| !merged.contains_key(*name));
        let changed = merged.keys().filter(|name| merged.get(*name) != topic.configs.get(*name));
        let changes: ConfigChanges =
            removed.chain(changed).map(|name| (name.clone(), merged.get(name).cloned())).collect();
        // Adopting another id would hide that the source's topic was re-created.
        let topic_id =
            if linked.source.topic_id.is_zero() { source.topic_id } else { linked.source.topic_id };
        self.change_linked(id, |linked| {
            linked.source = Arc::new(MirrorOrigin { topic_id, ..source.clone() })
        });
        self.alter_topic_configs(id, &changes);
    }

    fn raise_leader_epochs(&mut self, partitions: &[(TopicId, i32, i32)]) {
        let mut by_topic: BTreeMap<TopicId, Vec<(i32, i32)>> = BTreeMap::new();
        for (topic, index, epoch) in partitions.iter().filter(|(topic, ..)| self.follows_source(topic)) {
            by_topic.entry(*topic).or_default().push((*index, *epoch));
        }
        for (id, epochs) in by_topic {
            self.change_topic(&id, |topic| {
                for (index, epoch) in epochs {
                    if let Some(partition) = topic.partitions.get_mut(index)
                        && partition.leader_epoch < epoch
                    {
                        *partition = in_epoch(partition, epoch);
                    }
                }
            });
        }
    }

    fn record_copy(&mut self, id: &TopicId, index: i32, copy: FirstCopy) {
        let exists = self.topic_by_id(id).is_some_and(|topic| topic.partitions.get(index).is_some());
        if exists && self.follows_source(id) {
            self.change_linked(id, |linked| {
                let known = linked.copies.get(&index).copied().unwrap_or_default();
                linked.copies.insert(index, known.merged(copy));
            });
        }
    }

    fn stop_partitions(&mut self, id: &TopicId, partitions: impl IntoIterator<Item = i32>, stop: MirrorStop) {
        self.change_linked(id, |linked| {
            let before = linked.stopped.len();
            for partition in partitions {
                if !linked.stopped.contains_key(&partition) {
                    linked.stopped.insert(partition, stop);
                }
            }
            if linked.stopped.len() > before {
                raise_version(linked);
            }
        });
    }

    fn change_state(&mut self, transition: &MirrorTransition, state: MirrorState, rollback: Option<&str>) {
        self.change_linked(&transition.topic, |linked| {
            linked.state = state;
            linked.rollback = rollback.filter(|_| state == MirrorState::Mirroring).map(str::to_owned);
            if !state.follows_source() {
                linked.ends.extend(transition.ends.clone());
            }
            raise_version(linked);
        });
        if matches!(state, MirrorState::Sealing { .. }) {
            self.change_topic(&transition.topic, |topic| {
                let raised = |old: &Partition| in_epoch(old, old.leader_epoch.saturating_add(EPOCH_STEP));
                let partitions: Partitions = topic.partitions.iter().map(|(_, old)| raised(old)).collect();
                topic.partitions = partitions;
            });
        }
    }
}

/// Returns whether `new` has other topic patterns, or switches a sync on.
fn restarts_syncs(old: &LinkSettings, new: &LinkSettings) -> bool {
    let flags = |of: &LinkSettings| [of.syncs_offsets, of.syncs_acls, of.syncs_quotas, of.syncs_schemas];
    old.topics != new.topics || flags(old).into_iter().zip(flags(new)).any(|(was_on, is_on)| is_on && !was_on)
}

fn raise_version(linked: &mut LinkedTopic) {
    linked.version = linked.version.saturating_add(1);
}

fn in_epoch(partition: &Partition, leader_epoch: i32) -> Partition {
    Partition {
        leader_epoch,
        partition_epoch: partition.partition_epoch.saturating_add(1),
        ..partition.clone()
    }
}
