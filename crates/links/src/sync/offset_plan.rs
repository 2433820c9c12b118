//! Selects and clamps the source's committed offsets, and describes the results. The group coordinators decide which
//! of them are written.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use chronik_base::{ErrorCode, TopicPartition, Uuid};
use chronik_meta::{Image, Link, MirrorState};
use chronik_status::{LinkNotice, LinkSyncStatus};

use crate::offset_calls::{GroupSyncBatch, GroupSyncOutcome, PlannedCommit, PlannedGroup};
use crate::source::{
    ByName, ByPartition, Source, SourceCommit, SourceGroupList, SourceMetadata, SourceResult, printable,
};

/// The approximate size of the groups in one call to the coordinators.
const BATCH_BYTES: usize = 1 << 20;
/// The size of a group or an offset in a call, without its text.
const ENTRY_BYTES: usize = 100;

const RESUME_SYNC: &str = "to resume the sync, delete it here with `chronik group delete`, unless the source is lost or the \
    group also reads promoted or local topics, whose offsets that would delete too";

/// The local log start and high watermark of each partition.
pub(crate) type OffsetBounds = BTreeMap<TopicPartition, RangeInclusive<i64>>;

/// The link's groups at the source.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct SelectedGroups {
    /// Those that commit offsets.
    pub(super) consumers: BTreeSet<String>,
    /// The share groups.
    pub(super) queues: BTreeSet<String>,
    /// Those that may have members.
    pub(super) occupied: BTreeSet<String>,
}

impl SelectedGroups {
    pub(super) fn new(link: &Link, list: SourceGroupList, status: &mut LinkSyncStatus) -> Self {
        if let Some(error) = list.failures.first() {
            status.error = Some(format!("some of the source's groups could not be listed: {error}"));
        }
        let mut groups = Self::default();
        for (id, listing) in list.groups.into_iter().filter(|(id, _)| link.settings.groups.matches(id)) {
            if !listing.protocol_type.is_empty() && listing.state.as_deref() != Some("Empty") {
                groups.occupied.insert(id.clone());
            }
            if listing.protocol_type == "share" { &mut groups.queues } else { &mut groups.consumers }
                .insert(id);
        }
        groups
    }

    pub(super) fn contains(&self, id: &str) -> bool {
        self.consumers.contains(id) || self.queues.contains(id)
    }

    /// Returns the committed offsets or start offsets of each group.
    pub(super) async fn offsets(
        &self,
        source: &Source,
        require_stable: bool,
    ) -> ByName<ByPartition<SourceCommit>> {
        let [consumers, queues] =
            [&self.consumers, &self.queues].map(|ids| Vec::from_iter(ids.iter().map(String::as_str)));
        let mut offsets = source.committed_offsets(&consumers, require_stable).await;
        offsets.extend(source.start_offsets(&queues).await);
        offsets
    }
}

/// The partitions of one sync.
#[derive(Default)]
pub(super) struct OffsetPlanner {
    bounds: OffsetBounds,
    /// See [`GroupSyncBatch::topics`].
    topics: BTreeMap<String, ([u8; 16], BTreeSet<i32>)>,
    /// The partitions that should be synced but cannot be, with the cause.
    postponed: BTreeMap<TopicPartition, &'static str>,
}

impl OffsetPlanner {
    /// `metadata` must be newer than the offsets: the source deletes them with their topic, and hides them without
    /// permission for it, and neither may delete them here.
    pub(super) fn new(
        image: &Image,
        link: Uuid,
        bounds: &OffsetBounds,
        metadata: &SourceMetadata,
        is_final: bool,
    ) -> Self {
        let mut planner = Self::default();
        for (topic, linked) in image.topics_of_link(link).filter(|(_, linked)| linked.state.follows_source())
        {
            let id = linked.source.topic_id;
            let found = metadata.topics.get(&*topic.name).and_then(|found| found.as_ref().ok());
            let is_same = found.is_some_and(|found| found.id == id || found.id.is_zero() || id.is_zero());
            for (index, _) in topic.partitions.iter().filter(|(index, _)| !linked.stopped.contains_key(index))
            {
                let key = TopicPartition::new(topic.name.clone(), index);
                match bounds.get(&key) {
                    Some(range) if is_same => {
                        let entry = planner.topics.entry(topic.name.to_string());
                        entry.or_insert_with(|| (topic.id.0, BTreeSet::new())).1.insert(index);
                        planner.bounds.insert(key, range.clone());
                    }
                    Some(_) => {
                        planner.postponed.insert(key, "the source does not confirm its topic");
                    }
                    None if is_final || linked.state != MirrorState::Mirroring => {}
                    None => {
                        planner.postponed.insert(key, "it is not being mirrored yet");
                    }
                }
            }
        }
        planner
    }

    /// Returns a group's offsets in these partitions. One that failed fails the group, since omitting it deletes it.
    ///
    /// Where a share group has not fetched yet, it gets the lowest offset at which it can still start at the source.
    pub(super) fn commits(
        &self,
        group: &str,
        commits: ByPartition<SourceCommit>,
        starts_at_end: bool,
        status: &mut LinkSyncStatus,
    ) -> SourceResult<Vec<PlannedCommit>> {
        let mut planned = Vec::new();
        for (key, commit) in commits {
            if let Some(range) = self.bounds.get(&key) {
                let SourceCommit { offset: source_offset, metadata } = commit?;
                let source_offset = match source_offset {
                    ..0 if starts_at_end => *range.end(),
                    ..0 => *range.start(),
                    known => known,
                };
                let offset = source_offset.max(*range.start()).min(*range.end());
                planned.push(PlannedCommit {
                    topic: key.topic.to_string(),
                    partition: key.partition,
                    offset,
                    source_offset,
                    metadata,
                });
            } else if let Some(cause) = self.postponed.get(&key) {
                status.error.get_or_insert_with(|| {
                    format!("the offset of group {} in {key} is not synced: {cause}", printable(group))
                });
            }
        }
        Ok(planned)
    }

    pub(super) fn batches(&self, groups: BTreeMap<String, PlannedGroup>) -> Vec<GroupSyncBatch> {
        let mut batches: Vec<GroupSyncBatch> = Vec::new();
        let mut bytes = 0;
        for (id, group) in groups {
            let sizes = group.commits.iter().map(|one| ENTRY_BYTES + one.topic.len() + one.metadata.len());
            let size = ENTRY_BYTES + id.len() + sizes.sum::<usize>();
            bytes += size;
            match batches.last_mut() {
                Some(last) if bytes <= BATCH_BYTES => {
                    last.groups.insert(id, group);
                }
                _ => {
                    bytes = size;
                    batches
                        .push(GroupSyncBatch { topics: self.topics.clone(), groups: [(id, group)].into() });
                }
            }
        }
        batches
    }
}

/// Describes how a group that follows the source differs from it.
pub(super) fn following_notice(id: &str, commits: &[PlannedCommit], skipped: usize) -> Option<LinkNotice> {
    let (id, count) = (printable(id), commits.len());
    if skipped > 0 {
        return Some(LinkNotice::new(
            format!("{skipped} of {count} offsets of group {id} were deleted or have expired here"),
            "they follow again once the group makes progress at the source",
        ));
    }
    let clamped: Vec<&PlannedCommit> = commits.iter().filter(|one| one.offset != one.source_offset).collect();
    let first = clamped.iter().find(|one| one.offset < one.source_offset).or(clamped.first())?;
    let PlannedCommit { topic, partition, offset, source_offset, .. } = first;
    Some(LinkNotice::new(
        format!(
            "{} of {count} offsets of group {id} are clamped, in {topic}-{partition} from {source_offset} to {offset}",
            clamped.len()
        ),
        match offset < source_offset {
            true => "before moving the group, stop it, let the mirror catch up, and sync again",
            false => "the records between them have been deleted, or precede the link's start time",
        },
    ))
}

/// Describes a group that clients of this cluster have used, unless it has simply moved.
pub(super) fn local_notice(
    id: &str,
    outcome: &GroupSyncOutcome,
    is_active_at_source: bool,
) -> Option<LinkNotice> {
    let id = printable(id);
    if is_active_at_source && outcome.has_members {
        return Some(LinkNotice::new(
            format!("group {id} is active in both clusters, and processes records twice"),
            "stop its members in one of them",
        ));
    }
    let (cause, action) = match (is_active_at_source, outcome.skipped) {
        (true, _) => ("it is active", RESUME_SYNC),
        // The blocker for a missing offset says what happens instead.
        (false, _) if !outcome.first_missing.is_empty() => return None,
        (false, 1..) => (
            "it got further",
            "it repeats records, unless you move it with `chronik group reset-offsets`; if it was only tested here, \
             `chronik group delete` resumes its sync",
        ),
        (false, 0) => return None,
    };
    Some(LinkNotice::new(
        format!("group {id} has been used here and is not synced, although {cause} at the source"),
        action,
    ))
}

/// Describes a stopped group that would not continue here where it is at the source, as after a test on a standby.
pub(super) fn diverged_notice(
    id: &str,
    outcome: &GroupSyncOutcome,
    is_active_at_source: bool,
) -> Option<LinkNotice> {
    let is_behind = outcome.skipped > 0;
    (!outcome.has_members && (is_behind || is_active_at_source)).then(|| {
        LinkNotice::new(
            format!(
                "group {} has been used in this cluster, so it does not follow the source, where it {}",
                printable(id),
                if is_behind { "got further" } else { "is active" }
            ),
            format!("{RESUME_SYNC}; to keep its offsets, add it to the link's --exclude-groups"),
        )
    })
}

/// Describes a stopped group that would skip records if it was only tested here. One that has moved looks the same, so this
/// fails no status.
pub(super) fn further_notice(id: &str, outcome: &GroupSyncOutcome) -> Option<LinkNotice> {
    (outcome.is_further && !outcome.has_members).then(|| {
        let what = format!(
            "group {} has been used in this cluster, and got further than at the source",
            printable(id)
        );
        LinkNotice::new(what, format!("if that was a test, it will skip records: {RESUME_SYNC}"))
    })
}

/// Describes an offset that a group has only at the source. Here, it would start where `auto.offset.reset` says.
pub(super) fn missing_notice(id: &str, commit: &PlannedCommit, is_local: bool) -> LinkNotice {
    let PlannedCommit { topic, partition, source_offset, .. } = commit;
    let (cause, deletion) = match is_local {
        true => ("it has been used", "delete it here with `chronik group delete` if it was only tested, "),
        false => ("its offsets were deleted or have expired", ""),
    };
    LinkNotice::new(
        format!(
            "group {} does not get its offset {source_offset} in {topic}-{partition}, because {cause} in this cluster",
            printable(id)
        ),
        format!(
            "{deletion}set its offsets with `chronik group reset-offsets` while it is stopped, or add it to the \
             link's --exclude-groups"
        ),
    )
}

/// Describes a group that has yet to consume records that the link's start time has omitted.
pub(super) fn omitted_notice(id: &str, commit: &PlannedCommit) -> LinkNotice {
    let PlannedCommit { topic, partition, offset, source_offset, .. } = commit;
    LinkNotice::new(
        format!(
            "group {} would skip from offset {source_offset} to {offset} in {topic}-{partition}, where --start-time \
             begins the mirror",
            printable(id)
        ),
        "let it consume or skip those records at the source, add it to the link's --exclude-groups, or alter the link \
         with an earlier --start-time and recopy the topic",
    )
}

/// Returns the remedy for a coordinator's error; `None` if retrying is enough.
pub(super) fn remedy(error: ErrorCode) -> Option<&'static str> {
    match error {
        ErrorCode::OffsetMetadataTooLarge => Some("raise offset.metadata.max.bytes"),
        ErrorCode::PolicyViolation => Some("raise the limit that the coordinator's log names"),
        ErrorCode::InvalidGroupId | ErrorCode::InvalidCommitOffsetSize => Some("add it to --exclude-groups"),
        ErrorCode::GroupIdNotFound => {
            Some("a group of another type has its id: delete that, or add it to --exclude-groups")
        }
        ErrorCode::UnsupportedVersion => {
            Some("raise the feature share.version, or add it to --exclude-groups")
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use chronik_meta::MirrorStopCause;

    use super::*;
    use crate::source::{SourceError, SourceErrorKind, SourceGroupListing};
    use crate::testing::{LINK, ORDERS, SOURCE_ORDERS, linked_image, source_metadata, stopped_image};

    /// Only orders-0 has bounds, from 10 to 20.
    fn planner(image: &Image, metadata: &SourceMetadata, is_final: bool) -> OffsetPlanner {
        let bounds = OffsetBounds::from([(TopicPartition::new("orders", 0), 10..=20)]);
        OffsetPlanner::new(image, LINK, &bounds, metadata, is_final)
    }

    fn healthy(is_final: bool) -> OffsetPlanner {
        planner(&linked_image(), &source_metadata(&["orders"], SOURCE_ORDERS, 2), is_final)
    }

    fn commit(partition: i32, offset: i64) -> ByPartition<SourceCommit> {
        [(TopicPartition::new("orders", partition), Ok(SourceCommit { offset, metadata: "m".into() }))].into()
    }

    #[test]
    fn offsets_are_clamped_and_reported_instead_of_postponed() {
        for (source, expected) in [(0, 10), (10, 10), (15, 15), (20, 20), (i64::MAX, 20)] {
            let planned = healthy(false)
                .commits("g", commit(0, source), false, &mut LinkSyncStatus::default())
                .unwrap();
            assert_eq!(
                (planned[0].offset, planned[0].source_offset, &*planned[0].metadata),
                (expected, source, "m")
            );
            assert_eq!(following_notice("g", &planned, 0).is_some(), source != expected);
        }
    }

    #[test]
    fn a_queue_that_has_not_fetched_skips_nothing_that_the_source_may_deliver() {
        for (starts_at_end, expected) in [(true, 20), (false, 10)] {
            let planned =
                healthy(false).commits("g", commit(0, -1), starts_at_end, &mut LinkSyncStatus::default());
            assert_eq!(planned.unwrap()[0].offset, expected);
        }
    }

    #[test]
    fn a_deleted_recreated_or_stopped_topic_keeps_its_offsets() {
        assert_eq!(healthy(false).topics["orders"], (ORDERS.0, BTreeSet::from([0])));
        for (image, metadata) in [
            (linked_image(), SourceMetadata::default()),
            (linked_image(), source_metadata(&["orders"], Uuid([9; 16]), 2)),
            (stopped_image(MirrorStopCause::Truncated), source_metadata(&["orders"], SOURCE_ORDERS, 2)),
        ] {
            assert!(planner(&image, &metadata, false).topics.is_empty());
        }
    }

    #[test]
    fn a_partial_sync_is_an_error() {
        let mut status = LinkSyncStatus::default();
        for is_final in [true, false] {
            assert!(healthy(is_final).commits("g", commit(1, 5), false, &mut status).unwrap().is_empty());
            assert_eq!(status.error.is_none(), is_final);
        }
        let error = SourceError::new(SourceErrorKind::Rejected(88), "unstable");
        let unstable = [(TopicPartition::new("orders", 0), Err(error.clone()))].into();
        assert_eq!(healthy(true).commits("g", unstable, false, &mut status), Err(error));
    }

    #[test]
    fn share_groups_are_selected_and_groups_on_both_sides_are_reported() {
        let listing = |kind: &str| {
            (kind.to_owned(), SourceGroupListing { protocol_type: kind.to_owned(), state: None })
        };
        let list =
            SourceGroupList { groups: ["consumer", "share"].map(listing).into(), failures: Vec::new() };
        let mut status = LinkSyncStatus::default();
        let selected = SelectedGroups::new(linked_image().link("old").unwrap(), list, &mut status);
        assert_eq!(
            [selected.consumers, selected.queues],
            ["consumer", "share"].map(|id| [id.to_owned()].into())
        );
        let moved = GroupSyncOutcome { is_local: true, has_members: true, ..Default::default() };
        assert_eq!(local_notice("g", &moved, false), None);
        assert!(local_notice("g", &moved, true).unwrap().what.contains("both clusters"));
        let behind = GroupSyncOutcome { skipped: 1, ..moved };
        assert!(local_notice("g", &behind, false).unwrap().action.contains("repeats records"));
        let lacking = GroupSyncOutcome { first_missing: [("orders".to_owned(), 0)].into(), ..behind };
        assert_eq!(local_notice("g", &lacking, false), None);
    }

    #[test]
    fn calls_are_bounded() {
        let groups = ["a", "b", "c"].map(|id| (id.repeat(BATCH_BYTES / 3), PlannedGroup::default()));
        let batches = healthy(false).batches(groups.into());
        assert_eq!(batches.iter().map(|batch| batch.groups.len()).collect::<Vec<_>>(), [2, 1]);
    }
}
