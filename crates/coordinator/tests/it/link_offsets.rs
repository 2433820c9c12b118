//! The offsets that a cluster link takes from its source.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::{ErrorCode, TopicId, TopicPartition, Uuid};
use chronik_coordinator::*;

use crate::harness::*;

const T: TopicId = Uuid([1; 16]);
/// Offsets are retained for seven days.
const DAY: u64 = 86_400_000;

/// A cluster with the mirror topic `t`.
#[derive(Debug)]
struct OneMirror(MirrorView);

impl MetadataView for OneMirror {
    fn topic(&self, _name: &str) -> Option<TopicView> {
        self.topic_by_id(T)
    }

    fn topic_by_id(&self, id: TopicId) -> Option<TopicView> {
        Some(TopicView { id, name: "t".into(), partitions: 1 })
    }

    fn racks(&self, _topic: TopicId, _partition: i32) -> Vec<String> {
        Vec::new()
    }

    fn topics_version(&self) -> i64 {
        0
    }

    fn settings(&self, _group: &str, _group_type: GroupType) -> GroupSettings {
        GroupSettings::default()
    }

    fn mirror(&self, _topic: TopicId) -> Option<MirrorView> {
        Some(self.0)
    }
}

/// A coordinator whose writes succeed at once, with its log.
struct Linked {
    h: Harness,
    log: Vec<GroupRecord>,
}

impl Linked {
    fn at(offset: i64) -> Self {
        let mut linked = Self { h: Harness::new(), log: Vec::new() };
        linked.set_stage(MirrorView::Following);
        linked.sync(source_at(offset)).unwrap();
        linked
    }

    fn set_stage(&mut self, stage: MirrorView) {
        self.h.handle(Event::MetadataChanged(Arc::new(OneMirror(stage))));
    }

    fn run(&mut self, step: impl FnOnce(&mut Harness) -> Vec<Action>) -> Vec<Action> {
        let actions = step(&mut self.h);
        let actions = self.h.persist_all(actions);
        self.log.extend(writes(&actions).into_iter().flat_map(|(_, records)| records).cloned());
        actions
    }

    fn sync(&mut self, request: OffsetSyncRequest) -> Result<OffsetSyncResponse, ErrorCode> {
        match self.run(|h| h.send(GroupRequest::OffsetSync(request))).pop() {
            Some(Action::Reply { response: GroupResponse::OffsetSync(result), .. }) => result,
            other => panic!("expected a response, got {other:?}"),
        }
    }

    fn restart(&mut self) {
        self.h.coordinator.resign();
        self.h.coordinator.start_loading();
        self.log.iter().for_each(|record| self.h.coordinator.load_record(record.clone()));
        self.h.coordinator.loaded(self.h.now);
    }

    fn offset(&mut self) -> i64 {
        fetch(&mut self.h)
    }
}

fn clamped(offset: i64, source_offset: i64) -> OffsetSyncRequest {
    let commit = SyncedCommit { offset, source_offset, metadata: "stream time".into() };
    OffsetSyncRequest {
        group_id: GROUP.into(),
        scope: Arc::new(BTreeMap::from([("t".into(), (T, BTreeSet::from([0])))])),
        commits: BTreeMap::from([(TopicPartition::new("t", 0), commit)]),
        has_committed: false,
    }
}

fn source_at(offset: i64) -> OffsetSyncRequest {
    clamped(offset, offset)
}

fn source_without_offsets() -> OffsetSyncRequest {
    OffsetSyncRequest { commits: BTreeMap::new(), ..source_at(0) }
}

fn local_commit(offset: i64) -> GroupRequest {
    let mut request = commit("", -1, offset);
    request.topics[0].topic_id = T;
    GroupRequest::OffsetCommit(request)
}

fn delete_group() -> GroupRequest {
    GroupRequest::DeleteGroups(DeleteGroupsRequest { groups: vec![GROUP.into()] })
}

#[test]
fn only_changes_are_written_also_backwards_and_after_a_restart() {
    let mut g = Linked::at(5);
    for (offset, records) in [(5, 1), (9, 2), (0, 3), (0, 3)] {
        g.restart();
        g.h.pass(1);
        assert_eq!(g.sync(source_at(offset)), Ok(OffsetSyncResponse::default()));
        assert_eq!((g.offset(), g.log.len()), (offset, records));
    }
    let (.., value) = g.h.coordinator.committed_offsets().next().unwrap();
    assert_eq!((value.leader_epoch, &*value.metadata), (-1, "stream time"));
}

#[test]
fn deletions_at_the_source_follow_within_the_scope() {
    let mut g = Linked::at(5);
    g.restart();
    assert!(g.h.coordinator.synced_groups(&BTreeSet::from(["t".to_owned()])).contains(GROUP));
    g.sync(OffsetSyncRequest { scope: Arc::default(), ..source_without_offsets() }).unwrap();
    assert_eq!(g.offset(), 5);
    g.sync(source_without_offsets()).unwrap();
    assert_eq!(g.offset(), -1);
    g.sync(source_at(5)).unwrap();
    assert_eq!(g.offset(), 5);
}

#[test]
fn a_group_that_has_or_had_members_is_not_overwritten() {
    let mut g = Linked::at(5);
    g.h.stable_group(1);
    let local = OffsetSyncResponse { is_local: true, has_members: true, skipped: 1, ..Default::default() };
    assert_eq!(g.sync(source_at(9)), Ok(local.clone()));
    g.run(|h| h.pass(DAY));
    g.restart();
    assert_eq!(g.sync(source_at(9)), Ok(OffsetSyncResponse { has_members: false, ..local }));
    assert_eq!([5, 4].map(|offset| g.sync(source_at(offset)).unwrap().is_further), [false, true]);
    assert_eq!(g.offset(), 5);
}

#[test]
fn a_local_group_lacks_only_the_offsets_that_the_source_has() {
    let mut g = Linked::at(5);
    g.sync(source_without_offsets()).unwrap();
    g.h.stable_group(1);
    assert!(g.sync(source_without_offsets()).unwrap().missing.is_empty());
    assert_eq!(g.sync(source_at(9)).unwrap().missing, [TopicPartition::new("t", 0)]);
}

#[test]
fn a_commit_without_membership_is_not_overwritten_even_in_flight() {
    let mut g = Linked::at(5);
    let in_flight = g.h.send(local_commit(5));
    assert_eq!(g.sync(source_at(9)), Err(ErrorCode::UnstableOffsetCommit));
    g.run(|_| in_flight);
    g.restart();
    for request in [source_at(9), source_without_offsets()] {
        assert!(g.sync(request).unwrap().is_local);
        assert_eq!(g.offset(), 5);
    }
}

#[test]
fn deleted_and_expired_offsets_return_only_with_a_new_commit_at_the_source() {
    let topics = vec![TopicPartitions { topic: "t".into(), topic_id: T, partitions: vec![0] }];
    let delete_offset = GroupRequest::OffsetDelete(OffsetDeleteRequest { group_id: GROUP.into(), topics });
    for request in [delete_group(), delete_offset, local_commit(7)] {
        let mut g = Linked::at(5);
        g.run(|h| h.send(request));
        g.run(|h| h.pass(8 * DAY));
        g.restart();
        let response = g.sync(source_at(5)).unwrap();
        assert_eq!((response.skipped, response.missing), (1, vec![TopicPartition::new("t", 0)]));
        assert_eq!((g.offset(), g.h.state()), (-1, None));
        g.sync(OffsetSyncRequest { has_committed: true, ..source_at(6) }).unwrap();
        assert_eq!(g.offset(), 6);
    }
}

#[test]
fn a_deletion_mark_ends_with_the_offsets_at_the_source_or_with_the_mirroring() {
    let topics = BTreeSet::from(["t".to_owned()]);
    for is_promoted in [false, true] {
        let mut g = Linked::at(5);
        g.run(|h| h.send(delete_group()));
        assert_eq!(g.h.coordinator.synced_groups(&topics).len(), 1);
        if is_promoted {
            g.set_stage(MirrorView::Promoted(0));
            g.run(|h| h.pass(DAY));
        } else {
            g.sync(source_without_offsets()).unwrap();
        }
        g.restart();
        assert!(g.h.coordinator.synced_groups(&topics).is_empty());
    }
}

#[test]
fn syncing_ends_and_retention_starts_at_the_promotion() {
    let mut g = Linked::at(5);
    g.run(|h| h.pass(8 * DAY));
    for stage in [MirrorView::Sealing, MirrorView::Promoted(g.h.now.wall_ms)] {
        g.set_stage(stage);
        g.sync(source_at(9)).unwrap();
        g.sync(source_without_offsets()).unwrap();
        g.run(|h| h.pass(3 * DAY));
        assert_eq!(g.offset(), 5);
    }
    g.run(|h| h.pass(2 * DAY));
    assert_eq!(g.offset(), -1);
}

#[test]
fn a_failover_clamps_only_synced_offsets_again() {
    for (end, has_stopped, expected) in [(3, false, 3), (7, false, 7), (20, false, 9), (20, true, 5)] {
        let mut g = Linked::at(5);
        g.sync(clamped(5, 9)).unwrap();
        g.restart();
        let ends = Arc::new(BTreeMap::from([(0, MirroredLogEnd { offset: end, has_stopped })]));
        let promoted = Event::MirrorPromoted { topic: "t".into(), ends };
        g.run(|h| h.handle(promoted.clone()));
        assert_eq!(g.offset(), expected);
        g.run(|h| h.send(local_commit(30)));
        g.run(|h| h.handle(promoted));
        assert_eq!(g.offset(), 30);
    }
}

#[test]
fn oversized_values_are_rejected() {
    let mut g = Linked::at(5);
    let long: Arc<str> = "x".repeat(1 << 15).into();
    let mut request = source_at(9);
    assert_eq!(
        g.sync(OffsetSyncRequest { group_id: long.clone(), ..request.clone() }),
        Err(ErrorCode::InvalidGroupId)
    );
    request.commits.values_mut().for_each(|commit| commit.metadata = long.clone());
    assert_eq!(g.sync(request), Err(ErrorCode::OffsetMetadataTooLarge));
    assert_eq!(g.log.len(), 1);
}
