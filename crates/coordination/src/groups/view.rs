//! The snapshot of the metadata and the settings that the group coordinators work with.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use chronik_base::{Capacity, TopicId};
use chronik_config::GroupConfig;
use chronik_context::SettingsSnapshot;
use chronik_coordinator::{GroupSettings, GroupType, MetadataView, MirrorView, TopicView};
use chronik_meta::{ConfigResourceKind, Image, MirrorState, Topic, TopicChange};

/// See [`GroupSettings::inline_assignment_max`].
const INLINE_ASSIGNMENT_MAX: Capacity = Capacity::new(2_000, 3);

/// The metadata and the settings as of the last change that matters to groups. Leaders and ISRs may be outdated.
pub struct GroupsView {
    pub(crate) image: Arc<Image>,
    pub(crate) settings: Arc<SettingsSnapshot>,
    topics_version: i64,
}

impl GroupsView {
    pub(super) fn new(settings: Arc<SettingsSnapshot>) -> Self {
        Self { image: Arc::default(), settings, topics_version: 0 }
    }

    /// Returns the next view, or `None` if the change does not matter to groups.
    pub(super) fn next(
        &self,
        after: &Arc<Image>,
        changes: &[TopicChange],
        settings: Arc<SettingsSnapshot>,
    ) -> Option<Self> {
        let before = &self.image;
        // The ACLs decide which topics a regular expression may match.
        let has_other_topics = !Arc::ptr_eq(before.security(), after.security())
            || changes.iter().any(|change| change.before.is_none() || change.after.is_none());
        let has_other_replicas = changes.iter().any(|change| {
            let replicas = |topic: &Option<Arc<Topic>>, index| {
                Some(topic.as_ref()?.partitions.get(index)?.replicas.clone())
            };
            change
                .partitions
                .iter()
                .any(|index| replicas(&change.before, *index) != replicas(&change.after, *index))
        });
        let racks = |image: &Image| image.brokers().map(|broker| broker.rack.clone()).collect::<Vec<_>>();
        let matters = has_other_topics
            || has_other_replicas
            || changes.iter().any(|change| change.mirror_state_changed)
            || !Arc::ptr_eq(&self.settings, &settings)
            || before.resource_configs_differ(after, ConfigResourceKind::Group)
            || before.feature("share.version") != after.feature("share.version")
            || before.data_format() != after.data_format()
            || racks(before) != racks(after);
        let topics_version = self.topics_version + i64::from(has_other_topics);
        matters.then(|| Self { image: after.clone(), settings, topics_version })
    }

    /// Returns a group's effective configs.
    pub fn config(&self, group: &str) -> GroupConfig {
        let overrides =
            self.image.resource_configs(ConfigResourceKind::Group, group).cloned().unwrap_or_default();
        GroupConfig::resolve(&overrides, &self.settings.settings)
    }
}

impl fmt::Debug for GroupsView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "GroupsView at offset {}", self.image.offset())
    }
}

fn topic_view(topic: &Arc<Topic>) -> TopicView {
    TopicView {
        id: topic.id,
        name: topic.name.clone(),
        partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
    }
}

impl MetadataView for GroupsView {
    fn topic(&self, name: &str) -> Option<TopicView> {
        self.image.topic(name).map(topic_view)
    }

    fn topic_by_id(&self, id: TopicId) -> Option<TopicView> {
        self.image.topic_by_id(&id).map(topic_view)
    }

    fn racks(&self, topic: TopicId, partition: i32) -> Vec<String> {
        let partition = self.image.topic_by_id(&topic).and_then(|topic| topic.partitions.get(partition));
        let replicas = partition.into_iter().flat_map(|partition| &partition.replicas);
        let racks: BTreeSet<&String> =
            replicas.filter_map(|id| self.image.broker(*id)?.rack.as_ref()).collect();
        racks.into_iter().cloned().collect()
    }

    fn mirror(&self, topic: TopicId) -> Option<MirrorView> {
        Some(match self.image.linked_topic(&topic)?.state {
            MirrorState::Mirroring | MirrorState::Draining { .. } => MirrorView::Following,
            MirrorState::Sealing { .. } => MirrorView::Sealing,
            MirrorState::Promoted { at_ms, .. } => MirrorView::Promoted(at_ms),
        })
    }

    fn topics_version(&self) -> i64 {
        self.topics_version
    }

    fn settings(&self, group: &str, group_type: GroupType) -> GroupSettings {
        let (own, node) = (self.config(group), &self.settings.config);
        let (session, heartbeat_interval_ms, assignment, delay, max_size) = match group_type {
            GroupType::Classic | GroupType::Consumer => (
                own.consumer_session_timeout_ms,
                own.consumer_heartbeat_interval_ms,
                own.consumer_assignment_interval_ms,
                0,
                node.group_consumer_max_size,
            ),
            GroupType::Share => (
                own.share_session_timeout_ms,
                own.share_heartbeat_interval_ms,
                own.share_assignment_interval_ms,
                0,
                node.group_share_max_size,
            ),
            GroupType::Streams => (
                own.streams_session_timeout_ms,
                own.streams_heartbeat_interval_ms,
                own.streams_assignment_interval_ms,
                own.streams_initial_rebalance_delay_ms,
                node.group_streams_max_size,
            ),
        };
        let offloads = if group_type == GroupType::Share {
            own.share_assignor_offload_enable
        } else {
            own.consumer_assignor_offload_enable
        };
        GroupSettings {
            inline_assignment_max: if offloads { INLINE_ASSIGNMENT_MAX.get() } else { usize::MAX },
            session_timeout_ms: session.unsigned_abs().into(),
            heartbeat_interval_ms,
            assignment_interval_ms: assignment.unsigned_abs().into(),
            initial_delay_ms: delay.unsigned_abs().into(),
            max_size,
            standby_replicas: usize::try_from(own.streams_num_standby_replicas).unwrap_or(0),
            rack_aware_tags: own.streams_rack_aware_assignment_tags,
            task_offset_interval_ms: own.streams_task_offset_interval_ms,
            acceptable_recovery_lag: own.streams_acceptable_recovery_lag,
        }
    }
}
