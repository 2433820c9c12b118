//! Cluster links and their mirror topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_access::{
    Acl, EntityKind, Limit, Operation, Pattern, Permission, Principal, QuotaKey, ResourceKind,
};
use chronik_base::{ErrorCode, Uuid};
use chronik_meta::{
    Command, Configs, Endpoint, FirstCopy, Image, LinkCommand, LinkSettings, LinkedTopic, MetaError,
    MirrorEnd, MirrorOrigin, MirrorState, MirrorStop, MirrorStopCause, MirrorTransition, NamePatterns,
    NewLinkedPartition, NewLinkedTopic, glob_matches, leader_epoch_above,
};

use crate::common::cluster::{Cluster, TOPIC};

const LINK: Uuid = Uuid([0x11; 16]);
const OTHER: Uuid = Uuid([0x71; 16]);
const SECRET: &str = "hunter2";
const DRAINING: MirrorState = MirrorState::Draining { deadline_ms: 9000, allows_active_groups: true };
const SEALING: MirrorState = MirrorState::Sealing { is_failover: false };
const FAILING_OVER: MirrorState = MirrorState::Sealing { is_failover: true };
const PROMOTED: MirrorState = MirrorState::Promoted { at_ms: 8000, is_failover: false };
const FAILED_OVER: MirrorState = MirrorState::Promoted { at_ms: 8000, is_failover: true };
const STOP: MirrorStop = MirrorStop {
    cause: MirrorStopCause::Truncated,
    at_ms: 5,
    local_offset: Some(70),
    source_offset: Some(60),
};

fn configs(pairs: &[(&str, &str)]) -> Configs {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

fn settings() -> LinkSettings {
    LinkSettings {
        bootstrap_servers: vec!["kafka:9092".to_owned()],
        properties: configs(&[("sasl.password", SECRET)]).into(),
        topics: NamePatterns { include: vec!["*".to_owned()], exclude: vec!["tmp-*".to_owned()] },
        groups: NamePatterns { include: vec!["app-*".to_owned()], exclude: Vec::new() },
        paused: false,
        forwards_writes: true,
        syncs_offsets: false,
        syncs_acls: true,
        syncs_quotas: false,
        syncs_schemas: true,
        throttle_bytes_per_second: Some(1000),
        sync_interval_ms: 300,
        replication_factor: Some(3),
        start_ms: None,
    }
}

fn create(name: &str, id: Uuid) -> LinkCommand {
    let (name, source_cluster_id) = (name.to_owned(), "source".to_owned());
    LinkCommand::Create { name, id, created: 1, source_cluster_id, settings: Arc::new(settings()) }
}

fn alter(settings: LinkSettings) -> LinkCommand {
    LinkCommand::Alter { link: LINK, version: 1, settings: Arc::new(settings) }
}

fn partition(leader_epoch: i32) -> NewLinkedPartition {
    NewLinkedPartition { replicas: vec![1], leader_epoch }
}

fn mirror(name: &str, id: Uuid, replaces: Option<Uuid>) -> LinkCommand {
    let (name, partitions) = (name.to_owned(), vec![partition(10), partition(17)]);
    let topic =
        NewLinkedTopic { link: LINK, name, id, created: 2, partitions, replaces, ..Default::default() };
    LinkCommand::CreateTopic(Box::new(topic))
}

fn third_partition() -> LinkCommand {
    LinkCommand::CreatePartitions { topic: TOPIC, first: 2, partitions: vec![partition(30)] }
}

fn sync(topic_id: Uuid, pairs: &[(&str, &str)]) -> LinkCommand {
    let source = MirrorOrigin { topic_id, configs: configs(pairs), delete_retention_ms: Some(60_000) };
    LinkCommand::SyncTopic { topic: TOPIC, source }
}

fn stop(leader_epoch: i32) -> LinkCommand {
    LinkCommand::StopPartition { topic: TOPIC, partition: 0, leader: 1, leader_epoch, stop: STOP }
}

/// Changes the state of topics, each given with its version.
fn change(state: MirrorState, topics: &[(Uuid, u64)]) -> LinkCommand {
    let end = MirrorEnd { local_end: 70, source_end: Some(75), aborted_count: 1, aborted: vec![(4, 66)] };
    let ends = BTreeMap::from([(1, end)]);
    let topics =
        topics.iter().map(|&(topic, version)| MirrorTransition { topic, version, ends: ends.clone() });
    LinkCommand::ChangeState { state, rollback: Some("timed out".to_owned()), topics: topics.collect() }
}

fn acl(user: &str) -> Acl {
    Acl {
        kind: ResourceKind::Topic,
        pattern: Pattern::Literal("t".to_owned()),
        principal: Principal::user(user),
        host: "*".to_owned(),
        operation: Operation::Read,
        permission: Permission::Allow,
    }
}

fn sync_quota(limit: Option<f64>) -> LinkCommand {
    let changes = vec![(QuotaKey::ConsumerByteRate, limit.map(Limit::from))];
    LinkCommand::SyncQuotas { link: LINK, entity: BTreeMap::from([(EntityKind::User, None)]), changes }
}

/// One broker, 1,000 used producer ids, and the link `old` with the mirror `t`.
fn setup() -> Vec<Command> {
    let endpoints = vec![Endpoint { listener: "metadata-level".to_owned(), host: String::new(), port: 6 }];
    let own = Uuid([1; 16]);
    vec![
        Command::RegisterBroker { id: 1, rack: None, endpoints, incarnation: own, directory: own },
        Command::UnfenceBroker { id: 1, epoch: 1 },
        Command::AllocateProducerIds { count: 1000 },
        create("old", LINK).into(),
        mirror("t", TOPIC, None).into(),
    ]
}

/// The commands of level 7, after those of [`setup`]. The fixture `v11` holds them.
pub fn first_copies() -> Vec<Command> {
    let record = |index, has_caught_up, skipped| LinkCommand::RecordCopies {
        partitions: vec![(TOPIC, index, FirstCopy { has_caught_up, skipped })],
    };
    let endpoints = vec![Endpoint { listener: "metadata-level".to_owned(), host: String::new(), port: 7 }];
    let own = Uuid([1; 16]);
    let commands = [
        alter(LinkSettings { start_ms: Some(1_234), ..settings() }),
        record(0, true, 5),
        record(1, true, 9),
        record(1, false, 3),
        record(2, true, 1),
        stop(10),
        LinkCommand::RecopyPartitions { topic: TOPIC, version: 2, partitions: vec![0, 1] },
    ];
    let register = Command::RegisterBroker { id: 1, rack: None, endpoints, incarnation: own, directory: own };
    [register].into_iter().chain(setup().into_iter().skip(1)).chain(commands.map(Command::from)).collect()
}

/// Every command of links, in an order in which each can be applied. The fixture `v9` holds them.
pub fn history() -> Vec<Command> {
    let gone = Uuid([0x72; 16]);
    let commands = [
        create("brief", OTHER),
        LinkCommand::Delete { link: OTHER },
        alter(LinkSettings { paused: true, ..settings() }),
        LinkCommand::ForgetDeletedTopics { link: LINK, names: vec!["x".to_owned()] },
        LinkCommand::SyncAcls { link: LINK, added: vec![acl("a")], removed: vec![acl("b")] },
        sync_quota(Some(5.0)),
        third_partition(),
        sync(OTHER, &[("cleanup.policy", "compact")]),
        LinkCommand::RaiseLeaderEpochs { partitions: vec![(TOPIC, 0, 40)] },
        LinkCommand::RecordCaughtUp { topics: vec![(TOPIC, 4)] },
        stop(40),
        LinkCommand::StopTopic { topic: TOPIC, stop: STOP },
        LinkCommand::ResumePartitions { topic: TOPIC, version: 4, partitions: vec![1] },
        change(FAILING_OVER, &[(TOPIC, 5)]),
        change(FAILED_OVER, &[(TOPIC, 6)]),
        mirror("u", Uuid([0x73; 16]), None),
        mirror("u", OTHER, Some(Uuid([0x73; 16]))),
        change(DRAINING, &[(OTHER, 1)]),
        change(MirrorState::Mirroring, &[(OTHER, 2)]),
        LinkCommand::MoveProducerIds { next: 1 << 52, colliding_end: 2000 },
        mirror("gone", gone, None),
    ];
    setup()
        .into_iter()
        .chain(commands.map(Command::Link))
        .chain([Command::DeleteTopic { id: gone }])
        .collect()
}

impl Cluster {
    /// The cluster of [`setup`], after its mirror has passed through `states`.
    fn linked(states: &[MirrorState]) -> Self {
        let mut cluster = Self::new(0);
        setup().into_iter().for_each(|command| cluster.accept(command));
        states.iter().for_each(|state| cluster.accept(cluster.enter(*state)));
        cluster
    }

    #[track_caller]
    fn accept(&mut self, command: impl Into<Command>) {
        self.run(command.into()).unwrap();
    }

    #[track_caller]
    fn rejection(&self, command: impl Into<Command>) -> ErrorCode {
        self.image.check(&command.into()).unwrap_err().code()
    }

    fn mirror(&self) -> &LinkedTopic {
        self.image.linked_topic(&TOPIC).unwrap()
    }

    fn enter(&self, state: MirrorState) -> LinkCommand {
        change(state, &[(TOPIC, self.mirror().version)])
    }

    /// Each partition's leader epoch and partition epoch.
    fn epochs(&self) -> Vec<(i32, i32)> {
        let partitions = self.image.topic("t").unwrap().partitions.iter();
        partitions.map(|(_, partition)| (partition.leader_epoch, partition.partition_epoch)).collect()
    }
}

#[test]
fn commands_and_images_are_read_back() {
    let mut cluster = Cluster::new(0);
    for command in history() {
        let bytes = command.encode();
        assert_eq!(Command::decode(&bytes).unwrap(), command);
        assert!((0..bytes.len()).all(|end| Command::decode(&bytes[..end]).is_err()), "{command:?}");
        cluster.accept(command);
        assert_eq!(Image::decode(&cluster.image.encode()).unwrap(), cluster.image);
    }
}

#[test]
fn links_wait_for_older_brokers() {
    let result = Cluster::new(1).run(create("old", LINK).into());
    assert_eq!(result, Err(MetaError::OlderBrokers { brokers: vec![1] }));
}

#[test]
fn only_the_documented_transitions_are_allowed() {
    let all = [MirrorState::Mirroring, DRAINING, SEALING, FAILING_OVER, PROMOTED, FAILED_OVER];
    for (path, expected) in [
        (vec![], vec![DRAINING, FAILING_OVER]),
        (vec![DRAINING], vec![MirrorState::Mirroring, SEALING, FAILING_OVER]),
        (vec![DRAINING, SEALING], vec![PROMOTED]),
        (vec![FAILING_OVER], vec![FAILED_OVER]),
        (vec![DRAINING, SEALING, PROMOTED], vec![]),
    ] {
        let cluster = Cluster::linked(&path);
        let allowed =
            all.into_iter().filter(|state| cluster.image.check(&cluster.enter(*state).into()).is_ok());
        assert_eq!(Vec::from_iter(allowed), expected, "{path:?}");
    }
}

#[test]
fn every_change_of_state_reaches_all_partitions() {
    let mut cluster = Cluster::linked(&[]);
    for state in [DRAINING, MirrorState::Mirroring, DRAINING, SEALING, PROMOTED] {
        let before = cluster.image.clone();
        cluster.accept(LinkCommand::RecordCaughtUp { topics: vec![(TOPIC, 4)] });
        assert!(Image::changed_partitions(&before, &cluster.image).is_empty());
        cluster.accept(cluster.enter(state));
        assert_eq!(cluster.mirror().rollback.is_some(), state == MirrorState::Mirroring);
        // A node that lags receives a snapshot, which shares nothing with its image.
        for after in [&cluster.image, &Image::decode(&cluster.image.encode()).unwrap()] {
            let changes = Image::changed_partitions(&before, after);
            let seen =
                Vec::from_iter(changes.iter().map(|one| (one.partitions.clone(), one.configs_changed())));
            assert_eq!(seen, [(vec![0, 1], true)], "{state:?}");
        }
    }
}

#[test]
fn a_stop_or_a_new_partition_invalidates_the_seal_of_all_topics() {
    for event in [stop(10), third_partition()] {
        let mut cluster = Cluster::linked(&[]);
        cluster.accept(mirror("u", OTHER, None));
        cluster.accept(change(DRAINING, &[(OTHER, 1), (TOPIC, 1)]));
        cluster.accept(event);
        assert_eq!(
            cluster.rejection(change(SEALING, &[(OTHER, 2), (TOPIC, 2)])),
            ErrorCode::InvalidUpdateVersion
        );
    }
}

#[test]
fn a_stop_needs_the_leader_keeps_its_cause_and_prevents_promotion() {
    let mut cluster = Cluster::linked(&[]);
    assert_eq!(cluster.rejection(stop(9)), ErrorCode::FencedLeaderEpoch);
    cluster.accept(stop(10));
    let later = MirrorStop { cause: MirrorStopCause::SourceDeleted, ..STOP };
    cluster.accept(LinkCommand::StopTopic { topic: TOPIC, stop: later });
    assert_eq!(Vec::from_iter(cluster.mirror().stopped.iter()), [(&0, &STOP), (&1, &later)]);
    assert_eq!(cluster.rejection(cluster.enter(DRAINING)), ErrorCode::PolicyViolation);
    cluster.accept(LinkCommand::ResumePartitions { topic: TOPIC, version: 3, partitions: vec![0, 1] });
    cluster.accept(cluster.enter(DRAINING));
}

#[test]
fn leader_epochs_only_rise_and_sealing_fences_the_link() {
    let raise =
        |epoch| LinkCommand::RaiseLeaderEpochs { partitions: vec![(TOPIC, 0, epoch), (TOPIC, 1, epoch)] };
    let mut cluster = Cluster::linked(&[]);
    cluster.accept(third_partition());
    cluster.accept(raise(15));
    assert_eq!(cluster.epochs(), [(15, 1), (17, 0), (30, 0)]);
    assert_eq!(cluster.rejection(raise(i32::MAX)), ErrorCode::InvalidConfig);
    cluster.accept(cluster.enter(FAILING_OVER));
    cluster.accept(raise(100));
    assert_eq!(cluster.epochs(), [(25, 2), (27, 1), (40, 1)]);
    for late in [stop(25), sync(OTHER, &[]), mirror("t", OTHER, Some(TOPIC))] {
        assert_eq!(cluster.rejection(late), ErrorCode::PolicyViolation);
    }
    assert_eq!([-1, 7, 1 << 30, i32::MAX].map(leader_epoch_above), [Some(10), Some(17), None, None]);
}

#[test]
fn promotion_allows_new_partitions_and_the_deletion_of_the_link() {
    let extend = Command::CreatePartitions { topic: TOPIC, first: 2, assignments: vec![vec![1]] };
    for command in [extend, LinkCommand::Delete { link: LINK }.into()] {
        let mut cluster = Cluster::linked(&[DRAINING, SEALING]);
        assert_eq!(cluster.rejection(command.clone()), ErrorCode::PolicyViolation);
        cluster.accept(cluster.enter(PROMOTED));
        cluster.accept(command);
        assert_eq!(cluster.mirror().ends[&1].local_end, 70);
    }
}

#[test]
fn a_link_stays_promoted_until_its_patterns_change_or_a_sync_is_switched_on() {
    for event in [Command::Link(mirror("u", OTHER, None)), Command::DeleteTopic { id: TOPIC }] {
        let mut unfinished = Cluster::linked(&[]);
        unfinished.accept(create("empty", Uuid([0x12; 16])));
        unfinished.accept(event.clone());
        assert!(!unfinished.image.links().any(|link| unfinished.image.is_link_promoted(link.id)));
        for (altered, expected) in [
            (LinkSettings { paused: true, syncs_schemas: false, ..settings() }, true),
            (LinkSettings { topics: NamePatterns::all(), ..settings() }, false),
            (LinkSettings { syncs_quotas: true, ..settings() }, false),
        ] {
            let mut altered_first = Cluster::linked(&[FAILING_OVER, FAILED_OVER]);
            altered_first.accept(alter(altered.clone()));
            altered_first.accept(event.clone());
            assert_eq!(altered_first.image.is_link_promoted(LINK), expected);

            let mut cluster = Cluster::linked(&[FAILING_OVER, FAILED_OVER]);
            cluster.accept(event.clone());
            assert!(Image::decode(&cluster.image.encode()).unwrap().is_link_promoted(LINK));
            cluster.accept(alter(altered));
            assert_eq!(cluster.image.is_link_promoted(LINK), expected);
        }
    }
}

#[test]
fn deleting_the_last_mirror_finishes_a_link_with_promoted_topics() {
    let mut cluster = Cluster::linked(&[FAILING_OVER]);
    cluster.accept(mirror("u", OTHER, None));
    cluster.accept(cluster.enter(FAILED_OVER));
    assert!(!cluster.image.is_link_promoted(LINK));
    cluster.accept(Command::DeleteTopic { id: OTHER });
    cluster.accept(mirror("v", Uuid([0x72; 16]), None));
    assert!(cluster.image.is_link_promoted(LINK));
}

#[test]
fn a_deleted_topic_returns_only_on_request() {
    for path in [vec![], vec![FAILING_OVER, FAILED_OVER]] {
        let mut cluster = Cluster::linked(&path);
        cluster.accept(Command::DeleteTopic { id: TOPIC });
        assert_eq!(cluster.image.linked_topic(&TOPIC), None);
        assert_eq!(cluster.rejection(mirror("t", OTHER, None)), ErrorCode::PolicyViolation);
        cluster.accept(LinkCommand::ForgetDeletedTopics { link: LINK, names: vec!["t".to_owned()] });
        cluster.accept(mirror("t", OTHER, None));
    }
}

#[test]
fn a_new_copy_replaces_only_the_mirror_of_its_name() {
    let mut cluster = Cluster::linked(&[]);
    assert_eq!(cluster.rejection(mirror("t", OTHER, None)), ErrorCode::TopicAlreadyExists);
    assert_eq!(cluster.rejection(mirror("u", OTHER, Some(TOPIC))), ErrorCode::PolicyViolation);
    cluster.accept(mirror("t", OTHER, Some(TOPIC)));
    let image = &cluster.image;
    assert_eq!((image.topic("t").unwrap().id, image.partition_count()), (OTHER, 2));
    assert!(image.linked_topic(&TOPIC).is_none() && image.link("old").unwrap().deleted_topics.is_empty());
}

#[test]
fn configs_follow_the_source_except_for_local_overrides() {
    let mut cluster = Cluster::linked(&[]);
    cluster.accept(sync(OTHER, &[("changed", "1"), ("overridden", "1"), ("removed", "1")]));
    cluster.set("overridden", Some("9"));
    cluster.set("local", Some("9"));
    cluster.accept(sync(LINK, &[("changed", "2"), ("overridden", "2"), ("added", "2")]));
    let expected = configs(&[("added", "2"), ("changed", "2"), ("local", "9"), ("overridden", "9")]);
    assert_eq!(*cluster.image.topic("t").unwrap().configs, expected);
    assert_eq!(cluster.mirror().source.topic_id, OTHER);
}

#[test]
fn a_link_removes_only_its_own_acls() {
    let (mut cluster, both) = (Cluster::linked(&[]), vec![acl("local"), acl("source")]);
    cluster.accept(Command::CreateAcls { acls: vec![acl("local")] });
    cluster.accept(LinkCommand::SyncAcls { link: LINK, added: both.clone(), removed: Vec::new() });
    assert_eq!(cluster.image.security().acls().len(), 2);
    cluster.accept(LinkCommand::SyncAcls { link: LINK, added: Vec::new(), removed: both });
    assert_eq!(Vec::from_iter(cluster.image.security().acls().iter()), [&acl("local")]);
}

#[test]
fn quotas_follow_the_source_until_they_are_changed_here() {
    let mut cluster = Cluster::linked(&[]);
    let (entity, key) = (BTreeMap::from([(EntityKind::User, None)]), QuotaKey::ConsumerByteRate);
    let local = Command::AlterQuotas { entity, changes: vec![(key, Some(Limit::from(9.0)))] };
    for (command, expected) in [
        (Command::Link(sync_quota(Some(1.0))), Some(1.0)),
        (sync_quota(Some(2.0)).into(), Some(2.0)),
        (sync_quota(None).into(), None),
        (local, Some(9.0)),
        (sync_quota(Some(3.0)).into(), Some(9.0)),
        (sync_quota(None).into(), Some(9.0)),
    ] {
        cluster.accept(command);
        let limit = cluster.image.security().quotas().values().next().map(|quotas| f64::from(quotas[&key]));
        assert_eq!(limit, expected);
    }
}

#[test]
fn only_the_first_link_moves_the_producer_ids() {
    let mut cluster = Cluster::linked(&[]);
    cluster.accept(Command::DeleteTopic { id: TOPIC });
    cluster.accept(LinkCommand::Delete { link: LINK });
    cluster.image = Image::decode(&cluster.image.encode()).unwrap();
    cluster.accept(create("next", Uuid([0xff; 16])));
    assert_eq!(cluster.image.next_producer_id(), (1 << 50) + 0x1_1111_1111_1111);
    assert_eq!(cluster.image.colliding_producer_ids(), 0..1000);
}

#[test]
fn secrets_are_neither_printed_nor_exported() {
    let image = Cluster::linked(&[]).image;
    let has_secret = |image: &Image| String::from_utf8_lossy(&image.encode()).contains(SECRET);
    let exported = image.exported(&image);
    assert_eq!([&image, &exported, &image.without_link_secrets()].map(has_secret), [true, false, false]);
    assert!(!format!("{image:?} {:?}", history()).contains(SECRET));
    assert!(exported.topic("t").is_some() && exported.linked_topic(&TOPIC).is_none());
}

#[test]
fn invalid_duplicate_and_stale_links_are_rejected() {
    let mut cluster = Cluster::linked(&[]);
    for name in ["", "..", "-a", "a/b", "ä", &"x".repeat(101)] {
        assert_eq!(cluster.rejection(create(name, OTHER)), ErrorCode::InvalidConfig, "{name}");
    }
    for invalid in [
        LinkSettings { bootstrap_servers: Vec::new(), ..settings() },
        LinkSettings { bootstrap_servers: vec![format!("user:{SECRET}@kafka:9092")], ..settings() },
        LinkSettings { properties: configs(&[("a", SECRET.repeat(200_000).as_str())]).into(), ..settings() },
        LinkSettings {
            groups: NamePatterns { include: vec![String::new()], exclude: Vec::new() },
            ..settings()
        },
        LinkSettings { throttle_bytes_per_second: Some(0), ..settings() },
        LinkSettings { sync_interval_ms: 99, ..settings() },
        LinkSettings { replication_factor: Some(0), ..settings() },
    ] {
        let error = cluster.run(alter(invalid).into()).unwrap_err();
        assert!(error.code() == ErrorCode::InvalidConfig && !error.to_string().contains(SECRET), "{error}");
    }
    assert_eq!(cluster.rejection(create("old", OTHER)), ErrorCode::DuplicateResource);
    assert_eq!(cluster.rejection(LinkCommand::Delete { link: OTHER }), ErrorCode::ResourceNotFound);
    cluster.accept(alter(settings()));
    assert_eq!(cluster.rejection(alter(settings())), ErrorCode::InvalidUpdateVersion);
}

#[test]
fn patterns_match_whole_names() {
    for (pattern, name) in
        [("*", ""), ("a", "a"), ("a*", "a"), ("*b", "äb"), ("a**c", "abc"), ("a*b*c", "acbbc")]
    {
        assert!(glob_matches(pattern, name), "{pattern} {name}");
    }
    for (pattern, name) in [("a", "ab"), ("a*a", "a"), ("a.*", "ab"), ("*b*b", "ab"), ("*b*c*", "cb")] {
        assert!(!glob_matches(pattern, name), "{pattern} {name}");
    }
    assert_eq!(["orders", "tmp-1"].map(|name| settings().topics.matches(name)), [true, false]);
}
