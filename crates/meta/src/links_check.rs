//! Validates a link's command against an image.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_base::{TopicId, Uuid};

use crate::error::MetaError;
use crate::image::{Image, Topic};
use crate::links::Link;
use crate::links_command::{LinkCommand, MirrorTransition, NewLinkedPartition, NewLinkedTopic};
use crate::links_error::LinkRejection;
use crate::links_limits::{
    CLUSTER_ID_BYTES_MAX, ENTRIES_MAX, LINKS_MAX, ROLLBACK_BYTES_MAX, check_link_name, check_range, invalid,
};
use crate::links_topic::{EPOCH_MAX, LinkedTopic, MirrorEnd, MirrorState};

impl Image {
    pub(crate) fn check_link_command(&self, command: &LinkCommand) -> Result<(), MetaError> {
        match command {
            LinkCommand::Create { name, id, source_cluster_id, settings, .. } => {
                self.check_new_link(name, id, source_cluster_id)?;
                settings.check()
            }
            LinkCommand::Alter { link, version, settings } => {
                let link = self.known_link(link)?;
                check_version(&link.name, link.version, *version)?;
                settings.check()
            }
            LinkCommand::Delete { link } => self.check_link_unused(link),
            LinkCommand::ForgetDeletedTopics { link, .. } => self.known_link(link).map(|_| ()),
            LinkCommand::SyncAcls { link, added, removed } => {
                let synced = self.known_link(link)?.synced.acls();
                let freed: BTreeSet<_> = removed.iter().filter(|acl| synced.contains(acl)).collect();
                let count = synced.len() + added.len() - freed.len();
                check_range("the number of a link's ACLs", count, 0..=ENTRIES_MAX)
            }
            LinkCommand::SyncQuotas { link, entity, .. } => {
                let synced = self.known_link(link)?.synced.quotas();
                let count = synced.len() + usize::from(!synced.contains_key(entity));
                check_range("the number of a link's quota entities", count, 0..=ENTRIES_MAX)
            }
            LinkCommand::CreateTopic(topic) => self.check_new_mirror(topic),
            LinkCommand::CreatePartitions { topic, first, partitions } => {
                let actual = self.following(topic, "extend")?.0.partitions.len();
                if usize::try_from(*first) != Ok(actual) {
                    return Err(MetaError::PartitionCountChanged { topic: *topic, expected: *first, actual });
                }
                self.check_linked_partitions(*first, partitions)
            }
            LinkCommand::SyncTopic { topic, source } => {
                self.following(topic, "sync")?;
                source.check()
            }
            LinkCommand::RaiseLeaderEpochs { partitions } => {
                partitions.iter().try_for_each(|(.., epoch)| check_epoch(*epoch))
            }
            LinkCommand::StopPartition { topic, partition, leader, leader_epoch, .. } => {
                self.following(topic, "stop mirroring")?;
                self.partition_led_by(*topic, *partition, *leader, *leader_epoch).map(|_| ())
            }
            LinkCommand::StopTopic { topic, .. } => self.following(topic, "stop mirroring").map(|_| ()),
            LinkCommand::ResumePartitions { topic, version, .. }
            | LinkCommand::RecopyPartitions { topic, version, .. } => {
                let (topic, linked) = self.following(topic, "resume mirroring")?;
                check_version(&topic.name, linked.version, *version)
            }
            LinkCommand::RecordCaughtUp { .. } | LinkCommand::RecordCopies { .. } => Ok(()),
            LinkCommand::ChangeState { state, rollback, topics } => {
                let length = rollback.as_ref().map_or(0, String::len);
                check_range("the length of a rollback's reason", length, 0..=ROLLBACK_BYTES_MAX)?;
                if BTreeSet::from_iter(topics.iter().map(|one| one.topic)).len() < topics.len() {
                    return Err(invalid("a topic is listed twice: list each topic once"));
                }
                topics.iter().try_for_each(|transition| self.check_transition(transition, *state))
            }
            LinkCommand::MoveProducerIds { next, colliding_end } => {
                check_range("the next producer id", *next, 0..=i64::MAX / 2)?;
                check_range("the end of the colliding producer ids", *colliding_end, 0..=*next)
            }
        }
    }

    fn known_link(&self, id: &Uuid) -> Result<&Arc<Link>, MetaError> {
        self.link_by_id(id).ok_or_else(|| LinkRejection::Unknown(*id).into())
    }

    fn known_linked(&self, id: &TopicId) -> Result<(&Topic, &LinkedTopic), MetaError> {
        let topic = self.topic_by_id(id).ok_or(MetaError::UnknownTopic(*id))?;
        let linked = self.linked_topic(id).ok_or_else(|| LinkRejection::NotLinked(topic.name.to_string()))?;
        Ok((topic.as_ref(), linked.as_ref()))
    }

    /// Returns a topic that still follows its source, as `action` requires.
    fn following(&self, id: &TopicId, action: &'static str) -> Result<(&Topic, &LinkedTopic), MetaError> {
        let (topic, linked) = self.known_linked(id)?;
        if linked.state.follows_source() {
            Ok((topic, linked))
        } else {
            Err(wrong_state(topic, linked, action))
        }
    }

    fn check_new_link(&self, name: &str, id: &Uuid, source_cluster_id: &str) -> Result<(), MetaError> {
        check_link_name(name)?;
        if let Some(other) = self.link(name).or_else(|| self.link_by_id(id)) {
            return Err(LinkRejection::Exists(other.name.to_string()).into());
        }
        if self.links.by_name.len() >= LINKS_MAX {
            return Err(invalid(format!(
                "a cluster can have at most {LINKS_MAX} links: remove one with `chronik link delete`"
            )));
        }
        if source_cluster_id == self.cluster_id.to_string() {
            return Err(invalid(format!(
                "the source has this cluster's own id, {source_cluster_id}: give the address of another cluster"
            )));
        }
        check_range(
            "the length of the source's cluster id",
            source_cluster_id.len(),
            1..=CLUSTER_ID_BYTES_MAX,
        )
    }

    fn check_link_unused(&self, id: &Uuid) -> Result<(), MetaError> {
        let link = self.known_link(id)?.name.to_string();
        let mut mirrors = self.topics_of_link(*id).filter(|(_, linked)| !linked.state.is_promoted());
        let Some((first, _)) = mirrors.next() else { return Ok(()) };
        Err(LinkRejection::InUse { link, count: 1 + mirrors.count(), topic: first.name.to_string() }.into())
    }

    fn check_new_mirror(&self, new: &NewLinkedTopic) -> Result<(), MetaError> {
        let link = self.known_link(&new.link)?;
        if link.deleted_topics.contains_key(new.name.as_str()) {
            return Err(LinkRejection::TopicDeleted(new.name.clone()).into());
        }
        // A deletion must always succeed, so its list is limited here.
        if link.deleted_topics.len() >= ENTRIES_MAX {
            return Err(invalid(format!(
                "{ENTRIES_MAX} topics of link {} have been deleted, which is the limit: create another link",
                link.name
            )));
        }
        match &new.replaces {
            Some(old) => self.check_replaced(old, new)?,
            None => self.check_name(&new.name)?,
        }
        self.check_topic_id(new.id)?;
        new.source.check()?;
        self.check_linked_partitions(0, &new.partitions)
    }

    fn check_replaced(&self, old: &TopicId, new: &NewLinkedTopic) -> Result<(), MetaError> {
        let (topic, linked) = self.known_linked(old)?;
        if linked.link != new.link || *topic.name != *new.name {
            return Err(LinkRejection::NotLinked(new.name.clone()).into());
        }
        if linked.state == MirrorState::Mirroring {
            Ok(())
        } else {
            Err(wrong_state(topic, linked, "recopy"))
        }
    }

    fn check_linked_partitions(
        &self,
        first: i32,
        partitions: &[NewLinkedPartition],
    ) -> Result<(), MetaError> {
        partitions.iter().try_for_each(|partition| check_epoch(partition.leader_epoch))?;
        let assignments: Vec<_> = partitions.iter().map(|partition| partition.replicas.clone()).collect();
        self.check_assignments(first, &assignments)
    }

    fn check_transition(&self, transition: &MirrorTransition, to: MirrorState) -> Result<(), MetaError> {
        let (topic, linked) = self.known_linked(&transition.topic)?;
        check_version(&topic.name, linked.version, transition.version)?;
        let is_draining = matches!(linked.state, MirrorState::Draining { .. });
        let (action, is_allowed) = match to {
            MirrorState::Mirroring => ("roll back the promotion of", is_draining),
            MirrorState::Draining { .. } => ("promote", linked.state == MirrorState::Mirroring),
            MirrorState::Sealing { is_failover: false } => ("seal", is_draining),
            MirrorState::Sealing { is_failover: true } => ("fail over", linked.state.follows_source()),
            MirrorState::Promoted { is_failover, .. } => {
                ("complete the promotion of", linked.state == MirrorState::Sealing { is_failover })
            }
        };
        if !is_allowed {
            return Err(wrong_state(topic, linked, action));
        }
        if matches!(to, MirrorState::Draining { .. } | MirrorState::Sealing { is_failover: false })
            && let Some((partition, _)) = linked.stopped.iter().next()
        {
            return Err(
                LinkRejection::Stopped { topic: topic.name.to_string(), partition: *partition }.into()
            );
        }
        for (partition, end) in &transition.ends {
            self.known_partition(&topic.id, *partition)?;
            check_range("the number of listed transactions", end.aborted.len(), 0..=MirrorEnd::ABORTED_MAX)?;
        }
        Ok(())
    }
}

fn check_version(name: &str, actual: u64, expected: u64) -> Result<(), MetaError> {
    if actual == expected { Ok(()) } else { Err(LinkRejection::Stale(name.to_owned()).into()) }
}

fn check_epoch(epoch: i32) -> Result<(), MetaError> {
    check_range("a mirror's leader epoch", epoch, 0..=EPOCH_MAX)
}

fn wrong_state(topic: &Topic, linked: &LinkedTopic, action: &'static str) -> MetaError {
    LinkRejection::State { topic: topic.name.to_string(), state: linked.state.name(), action }.into()
}
