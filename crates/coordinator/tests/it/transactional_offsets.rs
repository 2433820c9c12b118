//! Offsets that are committed with a transaction.

use chronik_base::{ErrorCode, Uuid};
use chronik_coordinator::transactions::ProducerIdAndEpoch;
use chronik_coordinator::*;

use crate::harness::*;
use crate::time_budget::TimeBudget;

const PRODUCER: i64 = 7;

fn commit_with(producer_id: i64, producer_epoch: i16, offset: i64) -> GroupRequest {
    GroupRequest::TxnOffsetCommit(TxnOffsetCommitRequest {
        commit: commit("", -1, offset),
        transaction: TransactionalWrite { producer_id, producer_epoch, guard: None },
    })
}

fn first_epoch(id: i64) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch { id, epoch: 0 }
}

/// Commits in a transaction and returns the resulting write.
fn written(h: &mut Harness, producer_id: i64, offset: i64) -> (WriteToken, Vec<GroupRecord>) {
    match &h.send(commit_with(producer_id, 0, offset))[..] {
        [Action::PersistInTransaction { token, transaction, records }] => {
            assert_eq!(transaction.producer_id, producer_id);
            (*token, records.clone())
        }
        other => panic!("{other:?}"),
    }
}

fn ended(h: &mut Harness, producer_id: i64, is_committed: bool) {
    assert_eq!(h.handle(Event::TransactionEnded { producer_id, next_epoch: 1, is_committed }), []);
}

/// Fetches the offset with `require_stable`. Returns `None` if it is unstable.
fn stable(h: &mut Harness) -> Option<i64> {
    let GroupRequest::OffsetFetch(request) = fetch_request() else { panic!() };
    match &h.send(GroupRequest::OffsetFetch(OffsetFetchRequest { require_stable: true, ..request }))[..] {
        [Action::Reply { response: GroupResponse::OffsetFetch(response), .. }] => {
            let topic = &response.topics[0];
            let offset = topic.partitions[0].1.as_ref().map_or(-1, |committed| committed.offset);
            topic.unstable.is_empty().then_some(offset)
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn an_offset_counts_when_its_transaction_is_committed() {
    let mut h = Harness::new();
    let (token, _) = written(&mut h, PRODUCER, 5);
    assert_eq!(h.persisted(token.0), [commit_reply(h.last(), ErrorCode::None)]);
    assert_eq!((fetch(&mut h), stable(&mut h)), (-1, None));
    ended(&mut h, PRODUCER, true);
    assert_eq!((fetch(&mut h), stable(&mut h)), (5, Some(5)));
    let (token, _) = written(&mut h, PRODUCER, 9);
    h.persisted(token.0);
    ended(&mut h, PRODUCER, false);
    assert_eq!((fetch(&mut h), stable(&mut h)), (5, Some(5)));
}

/// Comparing each partition with each pending offset would take minutes.
#[test]
fn unstable_offsets_are_looked_up() {
    let mut h = Harness::new();
    let mut many = commit("", -1, 5);
    let one = many.topics[0].partitions[0].clone();
    many.topics[0].partitions =
        (0..10_000).map(|partition| OffsetCommitPartition { partition, ..one.clone() }).collect();
    let transaction = TransactionalWrite { producer_id: PRODUCER, producer_epoch: 0, guard: None };
    h.send(GroupRequest::TxnOffsetCommit(TxnOffsetCommitRequest { commit: many, transaction }));
    h.persisted(0);
    let requested = TopicPartitions {
        topic: "t".into(),
        partitions: (0..1_000_000).rev().collect(),
        ..Default::default()
    };
    let fetch = OffsetFetchRequest {
        member: None,
        group_id: GROUP.into(),
        topics: Some(vec![requested]),
        require_stable: true,
    };
    let budget = TimeBudget::start();
    let replies = h.send(GroupRequest::OffsetFetch(fetch));
    budget.check();
    let [Action::Reply { response: GroupResponse::OffsetFetch(response), .. }] = &replies[..] else {
        panic!()
    };
    assert_eq!(response.topics[0].unstable.len(), 10_000);
}

#[test]
fn a_transaction_end_waits_for_its_earlier_writes() {
    let mut h = Harness::new();
    let (token, _) = written(&mut h, PRODUCER, 5);
    ended(&mut h, PRODUCER, true);
    h.persisted(token.0);
    assert_eq!(fetch(&mut h), 5);
}

#[test]
fn a_later_commit_wins() {
    let mut h = Harness::new();
    let (token, _) = written(&mut h, PRODUCER, 5);
    h.persisted(token.0);
    let (token, _) = written(&mut h, PRODUCER + 1, 6);
    h.persisted(token.0);
    let actions = h.send(GroupRequest::OffsetCommit(commit("", -1, 7)));
    h.persist_all(actions);
    ended(&mut h, PRODUCER + 1, true);
    assert_eq!(fetch(&mut h), 7, "its record is behind that of the transaction");
    ended(&mut h, PRODUCER, true);
    assert_eq!(fetch(&mut h), 7);
}

#[test]
fn another_coordinator_finds_open_transactions_in_the_log() {
    for (is_committed, offset) in [(true, 5), (false, 3)] {
        let mut before = Harness::new();
        let (_, records) = written(&mut before, PRODUCER, 5);
        let mut h = Harness::loading(CoordinatorConfig::default());
        let Action::Persist { records: plain, .. } =
            &before.send(GroupRequest::OffsetCommit(commit("", -1, 3)))[0]
        else {
            panic!()
        };
        h.coordinator.load_record(plain[0].clone());
        h.coordinator.load_record_in_transaction(first_epoch(PRODUCER), records[0].clone());
        h.coordinator.load_record_in_transaction(first_epoch(PRODUCER + 1), records[0].clone());
        h.coordinator.load_end_of_transaction(PRODUCER + 1, false);
        h.coordinator.loaded(h.now);
        assert_eq!((fetch(&mut h), stable(&mut h)), (3, None));
        ended(&mut h, PRODUCER, is_committed);
        assert_eq!((fetch(&mut h), stable(&mut h)), (offset, Some(offset)));
    }
}

#[test]
fn an_end_that_is_reported_twice_leaves_the_next_transaction_alone() {
    let mut h = Harness::new();
    let (token, _) = written(&mut h, PRODUCER, 5);
    h.persisted(token.0);
    ended(&mut h, PRODUCER, true);
    let actions = h.send(commit_with(PRODUCER, 1, 9));
    let [Action::PersistInTransaction { token, .. }] = actions[..] else { panic!("{actions:?}") };
    ended(&mut h, PRODUCER, true);
    h.persisted(token.0);
    ended(&mut h, PRODUCER, true);
    assert_eq!((fetch(&mut h), stable(&mut h)), (5, None));
    let end = Event::TransactionEnded { producer_id: PRODUCER, next_epoch: 2, is_committed: false };
    assert_eq!(h.handle(end), []);
    assert_eq!((fetch(&mut h), stable(&mut h)), (5, Some(5)));
}

#[test]
fn a_transaction_end_during_loading_takes_effect() {
    let (_, records) = written(&mut Harness::new(), PRODUCER, 5);
    let mut h = Harness::loading(CoordinatorConfig::default());
    ended(&mut h, PRODUCER, true);
    h.coordinator.load_record_in_transaction(first_epoch(PRODUCER), records[0].clone());
    h.coordinator.loaded(h.now);
    assert_eq!((fetch(&mut h), stable(&mut h)), (5, Some(5)));
}

#[test]
fn a_transaction_does_not_restore_a_deleted_offset() {
    let topics = vec![TopicPartitions { topic: "t".into(), partitions: vec![0], ..Default::default() }];
    let delete_offsets = OffsetDeleteRequest { group_id: GROUP.into(), topics };
    let delete_group = DeleteGroupsRequest { groups: vec![GROUP.into()] };
    let removals = [
        Event::TopicDeleted { topic: "t".into() },
        Event::Request {
            id: RequestId(100),
            request: GroupRequest::OffsetDelete(delete_offsets),
            source: RequestSource::Node,
        },
        Event::Request {
            id: RequestId(100),
            request: GroupRequest::DeleteGroups(delete_group),
            source: RequestSource::Node,
        },
    ];
    // The group's only offset is in the transaction, whose write may still be in flight.
    for (removal, is_in_flight) in removals.iter().flat_map(|removal| [(removal, false), (removal, true)]) {
        let mut h = Harness::new();
        let (token, records) = written(&mut h, PRODUCER, 5);
        if !is_in_flight {
            h.persisted(token.0);
        }
        let actions = h.handle(removal.clone());
        h.persisted(token.0);
        let tombstone =
            GroupRecord::OffsetCommit { group: GROUP.into(), topic: "t".into(), partition: 0, value: None };
        assert_eq!(writes(&actions)[0].1[0], tombstone);
        h.persist_all(actions);
        assert_eq!(stable(&mut h), Some(-1));
        ended(&mut h, PRODUCER, true);
        assert_eq!(fetch(&mut h), -1);

        let mut next = Harness::loading(CoordinatorConfig::default());
        next.coordinator.load_record_in_transaction(first_epoch(PRODUCER), records[0].clone());
        next.coordinator.load_record(tombstone);
        next.coordinator.load_end_of_transaction(PRODUCER, true);
        next.coordinator.loaded(next.now);
        assert_eq!(fetch(&mut next), -1);
    }
}

#[test]
fn a_transaction_creates_the_group() {
    let mut h = Harness::new();
    let (token, _) = written(&mut h, PRODUCER, 5);
    h.write_failed(token.0, ErrorCode::NotEnoughReplicas);
    assert_eq!(h.state(), None);

    let (token, records) = written(&mut h, PRODUCER, 5);
    assert_eq!(h.send(fetch_request()), [], "a fetch must see that the offset is unstable");
    h.persisted(token.0);
    let mut next = Harness::loading(CoordinatorConfig::default());
    next.coordinator.load_record_in_transaction(first_epoch(PRODUCER), records[0].clone());
    next.coordinator.loaded(next.now);
    for mut h in [h, next] {
        assert_eq!((h.state(), h.coordinator.topics().count()), (Some(GroupState::Empty), 1));
        assert_eq!(h.pass(600_000), [], "it does not expire while the transaction is open");
        ended(&mut h, PRODUCER, false);
        assert_eq!((h.state(), h.coordinator.topics().count()), (Some(GroupState::Empty), 0));
        let actions = h.pass(600_000);
        h.persist_all(actions);
        assert_eq!(h.state(), None);
    }
}

/// The topic was deleted and created again while no coordinator was running.
#[test]
fn offsets_of_an_earlier_topic_are_removed_after_loading() {
    let (old, new) = (Uuid([1; 16]), Uuid([2; 16]));
    let record = |partition, topic_id| {
        let value = OffsetCommitRecord {
            offset: 5,
            leader_epoch: -1,
            topic_id,
            metadata: "".into(),
            commit_timestamp_ms: START_WALL_MS,
            expire_timestamp_ms: None,
            source_offset: None,
        };
        GroupRecord::OffsetCommit { group: GROUP.into(), topic: "t".into(), partition, value: Some(value) }
    };
    let mut h = Harness::loading(CoordinatorConfig::default());
    for (partition, topic_id) in [(0, old), (1, new), (2, Uuid::ZERO), (4, old)] {
        h.coordinator.load_record(record(partition, topic_id));
    }
    for (partition, topic_id) in [(3, old), (4, new)] {
        h.coordinator.load_record_in_transaction(first_epoch(PRODUCER), record(partition, topic_id));
    }
    h.coordinator.loaded(h.now);
    let actions = h.handle(Event::TopicIdentified { topic: "t".into(), topic_id: new });
    h.persist_all(actions);
    ended(&mut h, PRODUCER, true);
    let left: Vec<_> = h
        .coordinator
        .committed_offsets()
        .map(|(_, _, partition, value)| (partition, value.topic_id))
        .collect();
    assert_eq!(left, [(1, new), (2, Uuid::ZERO), (4, new)]);
}

#[test]
fn an_offset_does_not_expire_while_a_transaction_may_change_it() {
    let mut h = Harness::with(CoordinatorConfig {
        offsets_retention_ms: 60_000,
        offsets_retention_check_interval_ms: 60_000,
        ..CoordinatorConfig::default()
    });
    let actions = h.send(GroupRequest::OffsetCommit(commit("", -1, 5)));
    h.persist_all(actions);
    let (token, _) = written(&mut h, PRODUCER, 9);
    h.persisted(token.0);
    assert_eq!(h.pass(60_000), []);
    ended(&mut h, PRODUCER, true);
    assert_eq!(fetch(&mut h), 9);
}

#[test]
fn an_offset_does_not_expire_while_a_transaction_writes_it() {
    let mut h = Harness::with(CoordinatorConfig {
        offsets_retention_ms: 60_000,
        offsets_retention_check_interval_ms: 60_000,
        ..CoordinatorConfig::default()
    });
    let actions = h.send(GroupRequest::OffsetCommit(commit("", -1, 5)));
    h.persist_all(actions);
    let (token, _) = written(&mut h, PRODUCER, 9);
    // The scan for expired offsets runs before the write is replicated.
    assert_eq!(h.pass(60_000), []);
    h.persisted(token.0);
    ended(&mut h, PRODUCER, true);
    assert_eq!(fetch(&mut h), 9);
}

#[test]
fn an_empty_group_id_is_rejected_in_transactions() {
    let mut h = Harness::new();
    let commit = OffsetCommitRequest { group_id: "".into(), ..commit("", -1, 5) };
    let request = TxnOffsetCommitRequest { commit, transaction: TransactionalWrite::default() };
    let refused = h.send(GroupRequest::TxnOffsetCommit(request));
    assert_eq!(refused, [commit_reply(h.last(), ErrorCode::InvalidGroupId)]);
}

#[test]
fn a_member_is_checked_where_it_is_named() {
    let mut h = Harness::new();
    let request = |member: &str, generation| {
        GroupRequest::TxnOffsetCommit(TxnOffsetCommitRequest {
            commit: commit(member, generation, 5),
            transaction: TransactionalWrite::default(),
        })
    };
    let refused = |h: &Harness, error| [commit_reply(h.last(), error)];
    assert_eq!(h.send(request("m", 1)), refused(&h, ErrorCode::GroupIdNotFound));
    let ids = h.stable_group(1);
    assert_eq!(h.send(request("m", 1)), refused(&h, ErrorCode::UnknownMemberId));
    assert_eq!(h.send(request(&ids[0], 9)), refused(&h, ErrorCode::IllegalGeneration));
    for named in [request(&ids[0], 1), request("", -1)] {
        assert!(matches!(h.send(named)[..], [Action::PersistInTransaction { .. }]));
    }
}
