//! The bytes on disk, kept as fixtures. Every later version must read them, and this version must write the
//! same.
//!
//! A new version of a command or of the image gets new fixtures, and the old ones stay. `cargo test -p
//! chronik-meta --test it -- format:: --ignored` writes those of today.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronik_access::{
    Acl, EntityKind, Limit, Operation, Pattern, Permission, Principal, QuotaKey, ResourceKind,
    ScramCredential, ScramMechanism,
};
use chronik_base::{DATA_FORMAT_VERSION, Uuid};
use chronik_meta::{
    AlterPartition, CodecError, Command, ConfigResourceKind, DelegationToken, Endpoint, FeatureLevel, Image,
    ImportedPartition, ImportedTopic, METADATA_LEVEL, MetaStore, PartitionChange, RemoteLog, RemoteLogKind,
    StoreOptions,
};

fn fixtures(version: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures").join(version)
}

/// Every command with every field, in an order in which each can be applied.
fn commands() -> Vec<Command> {
    let broker = |id: i32, rack: Option<&str>| Command::RegisterBroker {
        id,
        rack: rack.map(str::to_owned),
        endpoints: vec![Endpoint { listener: "kafka".to_owned(), host: "node".to_owned(), port: 9092 }],
        incarnation: Uuid([id as u8; 16]),
        directory: Uuid([0x40 + id as u8; 16]),
    };
    let unfence = |id: i32| Command::UnfenceBroker { id, epoch: i64::from(id) + 1 };
    let (first, second) = (Uuid([0x11; 16]), Uuid([0x22; 16]));
    let configs = BTreeMap::from([("cleanup.policy".to_owned(), "compact".to_owned())]);
    let create = |name: &str, id, assignments| Command::CreateTopic {
        name: name.to_owned(),
        id,
        created: 1_700_000_000_000,
        assignments,
        configs: configs.clone(),
    };
    let changes = |name: &str| vec![(name.to_owned(), Some("2".to_owned())), ("gone".to_owned(), None)];
    vec![
        Command::SetClusterId { id: Uuid([0x77; 16]) },
        broker(1, Some("west")),
        broker(2, None),
        broker(3, None),
        broker(4, None),
        unfence(1),
        unfence(2),
        unfence(4),
        Command::UnregisterBroker { id: 3 },
        create("first", first, vec![vec![1, 2], vec![2, 1]]),
        create("second_one", second, vec![vec![1]]),
        Command::DeleteTopic { id: second },
        Command::CreatePartitions {
            topic: first,
            first: 2,
            assignments: vec![vec![2], vec![2, 1], vec![1, 2, 4]],
        },
        Command::AlterTopicConfigs { topic: first, changes: changes("min.insync.replicas") },
        Command::AlterBrokerConfigs { broker: None, changes: changes("num.partitions") },
        Command::AlterBrokerConfigs { broker: Some(2), changes: changes("log.retention.ms") },
        Command::AllocateProducerIds { count: 1000 },
        Command::BeginShutdown { id: 4, epoch: 5 },
        Command::AlterPartition(AlterPartition {
            topic: first,
            partition: 0,
            leader: 1,
            leader_epoch: 0,
            partition_epoch: 0,
            isr: vec![(1, 2)],
        }),
        Command::Reassign { topic: first, partition: 2, target: Some(vec![1, 4]) },
        Command::Reassign { topic: first, partition: 1, target: Some(vec![2, 4]) },
        Command::Reassign { topic: first, partition: 1, target: None },
        Command::FenceBroker { id: 1, epoch: 2 },
        unfence(1),
        Command::AlterPartition(AlterPartition {
            topic: first,
            partition: 4,
            leader: 2,
            leader_epoch: 1,
            partition_epoch: 2,
            isr: vec![(1, 2), (2, 3)],
        }),
        Command::ElectLeader { topic: first, partition: 4, unclean: false },
        Command::ChangePartition(PartitionChange {
            topic: first,
            partition: 3,
            partition_epoch: 1,
            leader: Some(-1),
            isr: Some(vec![2]),
            replicas: Some(vec![2, 1]),
            eligible_leaders: Some(vec![1]),
            adding: Some(vec![1]),
            removing: Some(vec![2]),
        }),
    ]
}

/// The registration of a broker that supports this metadata level.
fn register_at(level: FeatureLevel) -> Command {
    Command::RegisterBroker {
        id: 1,
        rack: None,
        endpoints: vec![Endpoint { listener: "metadata-level".to_owned(), host: String::new(), port: level }],
        incarnation: Uuid([1; 16]),
        directory: Uuid([0x41; 16]),
    }
}

/// The commands added in data format 2, which require brokers that support them.
fn commands_on_security() -> Vec<Command> {
    let acl = |pattern, permission| Acl {
        kind: ResourceKind::Topic,
        pattern,
        principal: Principal::user("alice"),
        host: "10.0.0.7".to_owned(),
        operation: Operation::Read,
        permission,
    };
    let allowed = acl(Pattern::Prefixed("orders".to_owned()), Permission::Allow);
    let denied = acl(Pattern::Literal("orders-1".to_owned()), Permission::Deny);
    let password = |user: &str, mechanism: ScramMechanism| Command::PutCredential {
        user: user.to_owned(),
        mechanism,
        credential: ScramCredential {
            salt: b"salt".to_vec(),
            iterations: 4096,
            stored_key: vec![1; mechanism.hash_bytes()],
            server_key: vec![2; mechanism.hash_bytes()],
        },
    };
    let limit = |value: f64| Some(Limit::from(value));
    vec![
        Command::SetClusterId { id: Uuid([0x77; 16]) },
        register_at(2),
        Command::CreateAcls { acls: vec![allowed, denied.clone()] },
        Command::DeleteAcls { acls: vec![denied] },
        password("alice", ScramMechanism::Sha256),
        password("alice", ScramMechanism::Sha512),
        Command::DeleteCredential { user: "alice".to_owned(), mechanism: ScramMechanism::Sha256 },
        Command::AlterQuotas {
            entity: [(EntityKind::User, Some("alice".to_owned())), (EntityKind::ClientId, None)].into(),
            changes: vec![
                (QuotaKey::ProducerByteRate, limit(1024.0)),
                (QuotaKey::ConsumerByteRate, limit(2048.5)),
            ],
        },
        Command::AlterQuotas {
            entity: [(EntityKind::User, Some("alice".to_owned())), (EntityKind::ClientId, None)].into(),
            changes: vec![(QuotaKey::ProducerByteRate, None)],
        },
    ]
}

/// The commands that came with data format 3.
fn commands_on_features() -> Vec<Command> {
    let token = |id: u8, renewers: &[&str]| Command::PutToken {
        token: DelegationToken {
            id: Uuid([id; 16]),
            owner: Principal::user("alice"),
            requester: Principal::user("bob"),
            renewers: renewers.iter().map(|name| Principal::user(*name)).collect(),
            issued_ms: 1_700_000_000_000,
            expires_ms: 1_700_000_001_000,
            max_ms: 1_700_000_009_000,
        },
    };
    vec![
        Command::SetClusterId { id: Uuid([0x77; 16]) },
        register_at(3),
        Command::UpdateFeatures {
            levels: vec![(METADATA_LEVEL.to_owned(), 3), ("transaction.version".to_owned(), 0)],
        },
        token(1, &["carol", "dave"]),
        token(2, &[]),
        Command::RenewToken { id: Uuid([1; 16]), expires_ms: 1_700_000_002_000 },
        Command::DeleteTokens { ids: vec![Uuid([2; 16]), Uuid([3; 16])] },
    ]
}

/// The commands that came with data format 4.
fn commands_on_history() -> Vec<Command> {
    let epoch = |id| Command::BeginEpoch { id: Uuid([id; 16]) };
    let topic = Command::CreateTopic {
        name: "first".to_owned(),
        id: Uuid([9; 16]),
        created: 1,
        assignments: vec![vec![1]],
        configs: Default::default(),
    };
    let unfence = Command::UnfenceBroker { id: 1, epoch: 1 };
    vec![register_at(4), unfence, epoch(1), topic, epoch(2), Command::RaiseEpochs { by: 300 }]
}

/// The commands that came with data format 5.
fn commands_on_resources() -> Vec<Command> {
    let set = |kind, name: &str, config: &str, value: Option<&str>| Command::AlterResourceConfigs {
        kind,
        name: name.to_owned(),
        changes: vec![(config.to_owned(), value.map(str::to_owned))],
    };
    vec![
        register_at(5),
        set(ConfigResourceKind::Group, "workers", "share.auto.offset.reset", Some("earliest")),
        set(ConfigResourceKind::Group, "gone", "share.delivery.count.limit", Some("3")),
        set(ConfigResourceKind::Group, "gone", "share.delivery.count.limit", None),
        set(ConfigResourceKind::ClientMetrics, "all", "metrics", Some("*")),
    ]
}

const REMOTE_LOG: RemoteLog = RemoteLog {
    version: 1,
    manifest: 1,
    start: 20,
    end: 300,
    end_epoch: 4,
    bytes: 50_000,
    first_end: 60,
    first_bytes: 7000,
    first_timestamp: -1,
    max_timestamp: 1_700_000_000_000,
    kind: RemoteLogKind::Tier,
    cluster: Uuid::ZERO,
    segments: 0,
    inherited_end: 0,
    recovery_offset: 0,
};

const FOLLOWED_LOG: RemoteLog = RemoteLog {
    kind: RemoteLogKind::Followed,
    cluster: Uuid([7; 16]),
    segments: 5,
    inherited_end: 60,
    recovery_offset: 200,
    ..REMOTE_LOG
};

/// The commands of tiered storage, with those of restores and read replicas.
fn commands_on_imports() -> Vec<Command> {
    let partition =
        ImportedPartition { index: 0, replicas: vec![1], leader_epoch: 6, log: Some(FOLLOWED_LOG) };
    let (name, partitions) = ("second".to_owned(), vec![partition]);
    let topic =
        ImportedTopic { name, id: Uuid([8; 16]), created: 2, configs: Default::default(), partitions };
    [commands_on_remote_logs(), vec![Command::ImportTopic(topic)]].concat()
}

/// The commands of tiered storage, which also came with data format 5.
fn commands_on_remote_logs() -> Vec<Command> {
    let topic = Uuid([9; 16]);
    let commit = |partition| Command::CommitRemoteLog {
        topic,
        partition,
        leader: 1,
        leader_epoch: 0,
        log: REMOTE_LOG,
    };
    vec![
        register_at(5),
        Command::UnfenceBroker { id: 1, epoch: 1 },
        Command::CreateTopic {
            name: "first".to_owned(),
            id: topic,
            created: 1,
            assignments: vec![vec![1]; 3],
            configs: Default::default(),
        },
        commit(1),
        commit(2),
        Command::DeleteTopic { id: topic },
        Command::ForgetRemoteLog { topic, partition: 1 },
    ]
}

/// The command for user groups, which came with data format 6.
fn commands_on_user_groups() -> Vec<Command> {
    let users = |names: &[&str]| names.iter().map(|name| Principal::user(*name)).collect();
    let alter = |group: &str, added, removed| Command::AlterUserGroup {
        group: group.to_owned(),
        added: users(added),
        removed: users(removed),
    };
    vec![
        register_at(6),
        alter("staff", &["alice", "bob"], &[]),
        alter("gone", &["alice"], &[]),
        alter("staff", &["carol"], &["bob", "dave"]),
        alter("gone", &[], &["alice"]),
    ]
}

/// The fixtures that today's version writes, with their commands.
fn todays() -> [(&'static str, Vec<Command>); 9] {
    [
        ("v2", commands()),
        ("v3", commands_on_security()),
        ("v4", commands_on_features()),
        ("v5", commands_on_history()),
        ("v6", commands_on_resources()),
        ("v8", commands_on_imports()),
        ("v9", crate::links::history()),
        ("v10", commands_on_user_groups()),
        ("v11", crate::links::first_copies()),
    ]
}

/// Writes two directories: one with the commands in its log, one with the same in its snapshot.
fn write(directory: &Path, commands: &[Command]) {
    let commit = |directory: &Path| {
        let (mut store, _) = MetaStore::open(directory, StoreOptions::default()).unwrap();
        for result in store.commit(commands) {
            result.unwrap();
        }
        store
    };
    commit(&directory.join("log"));
    commit(&directory.join("snapshot")).snapshot().unwrap();
}

const FILES: [&str; 3] = ["log/metadata.log", "snapshot/metadata.log", "snapshot/metadata.snapshot"];

#[test]
fn todays_bytes_are_the_fixtures() {
    for (version, commands) in todays() {
        let directory = tempfile::tempdir().unwrap();
        write(directory.path(), &commands);
        for file in FILES {
            let now = fs::read(directory.path().join(file)).unwrap();
            let kept = fs::read(fixtures(version).join(file)).unwrap();
            assert_eq!(now, kept, "{version}/{file} has other bytes than before: is that a new version?");
        }
    }
}

/// The image of the fixtures of `version`. It must be the same in the log, which has `count` commands, and in
/// the snapshot.
fn read(version: &str, count: usize) -> Arc<Image> {
    let directory = tempfile::tempdir().unwrap();
    let open = |form: &str| {
        let copy = directory.path().join(form);
        fs::create_dir_all(&copy).unwrap();
        for file in FILES.iter().filter_map(|file| file.strip_prefix(&format!("{form}/"))) {
            fs::copy(fixtures(version).join(form).join(file), copy.join(file)).unwrap();
        }
        MetaStore::open(&copy, StoreOptions::default()).unwrap()
    };
    let ((log, replayed), (snapshot, loaded)) = (open("log"), open("snapshot"));
    assert_eq!(log.image(), snapshot.image());
    assert_eq!((replayed.replayed, loaded.snapshot_offset), (count, count as u64));
    log.image().clone()
}

#[test]
fn the_fixtures_of_version_11_are_read() {
    let commands = crate::links::first_copies();
    let image = read("v11", commands.len());
    assert_eq!((image.link("old").unwrap().settings.start_ms, image.level()), (Some(1_234), 7));
    let (_, linked) = image.linked_topics().next().unwrap();
    let copies = linked.copies.iter().map(|(index, copy)| (*index, copy.has_caught_up, copy.skipped));
    assert_eq!(Vec::from_iter(copies), [(0, false, 5), (1, true, 9)]);
    assert!(linked.stopped.is_empty());

    let mut older = Image::default();
    older.apply(&register_at(6));
    assert_eq!(commands.iter().filter(|command| older.check_level(command).is_err()).count(), 6);
}

#[test]
fn the_fixtures_of_version_10_are_read() {
    let image = read("v10", commands_on_user_groups().len());
    let groups = image.security().user_groups();
    let members = [Principal::user("alice"), Principal::user("carol")].into();
    assert_eq!(groups.iter().collect::<Vec<_>>(), [("staff", &members)]);

    let exported = Image::decode(&image.exported(&image).encode()).unwrap();
    let mut restored = Image::default();
    for command in exported.user_groups_as_commands() {
        restored.apply(&command);
    }
    assert_eq!((restored.security().user_groups(), restored.level()), (groups, 6));

    let mut older = Image::default();
    older.apply(&register_at(5));
    let error = older.check(&commands_on_user_groups()[1]).unwrap_err();
    assert_eq!(error, chronik_meta::MetaError::OlderBrokers { brokers: vec![1] });
}

#[test]
fn the_fixtures_of_version_9_are_read() {
    let image = read("v9", crate::links::history().len());
    let states: Vec<_> =
        image.linked_topics().map(|(topic, linked)| (&*topic.name, linked.state.name())).collect();
    assert_eq!(states, [("t", "promoted"), ("u", "mirroring")]);
    assert_eq!((image.link("old").unwrap().version, image.colliding_producer_ids()), (2, 0..2000));
}

#[test]
fn the_fixtures_of_version_8_are_read() {
    let image = read("v8", commands_on_imports().len());
    assert_eq!(image.remote_log(Uuid([8; 16]), 0), Some(FOLLOWED_LOG));
    assert_eq!(image.partition("second", 0).unwrap().leader_epoch, 6);
}

#[test]
fn the_fixtures_of_version_1_are_read() {
    let image = read("v1", 14);
    assert_eq!(image.cluster_id(), Uuid([0x77; 16]));
    assert_eq!(image.brokers().map(|broker| broker.id).collect::<Vec<_>>(), [1, 2]);
    // Before fencing existed, a registered broker was assumed to be alive.
    assert!(image.brokers().all(|broker| broker.may_lead() && broker.directory.is_zero()));
    let topic = image.topic("first").unwrap();
    assert_eq!((topic.partitions.len(), topic.configs.len()), (3, 2));
    let partition = topic.partitions.get(1).unwrap();
    assert_eq!((partition.leader, partition.leader_epoch, &*partition.eligible_leaders), (-1, 1, &[1][..]));
    assert_eq!(image.next_producer_id(), 1000);
}

#[test]
fn the_fixtures_of_version_2_are_read() {
    let image = read("v2", commands().len());
    let brokers = image.brokers().map(|broker| (broker.id, broker.epoch, broker.fenced, broker.in_shutdown));
    assert_eq!(
        brokers.collect::<Vec<_>>(),
        [(1, 2, false, false), (2, 3, false, false), (4, 5, false, true)]
    );
    assert_eq!(image.broker(4).unwrap().directory, Uuid([0x44; 16]));
    let partitions = image.topic("first").unwrap().partitions.iter();
    let state =
        partitions.map(|(_, p)| (p.leader, p.leader_epoch, p.isr.to_vec(), p.eligible_leaders.to_vec()));
    assert_eq!(
        state.collect::<Vec<_>>(),
        [
            (2, 1, vec![2], vec![1]),
            (2, 0, vec![2], vec![1]),
            (2, 0, vec![2], vec![]),
            (-1, 1, vec![2], vec![1]),
            (1, 2, vec![1, 2], vec![]),
        ]
    );
    let moving = image.partition("first", 2).unwrap();
    assert_eq!(
        (&*moving.replicas, &*moving.adding, &*moving.removing),
        (&[1, 4, 2][..], &[1, 4][..], &[2][..])
    );
    assert_eq!((image.tally().elections, image.tally().unclean), (3, 0));
}

#[test]
fn the_fixtures_of_version_3_are_read() {
    let image = read("v3", commands_on_security().len());
    let security = image.security();
    let acls: Vec<String> = security.acls().iter().map(|acl| format!("{:?}", acl.pattern)).collect();
    assert_eq!(acls, [r#"Prefixed("orders")"#]);
    let users: Vec<_> = security.credentials().map(|(user, mechanism, _)| (user, mechanism)).collect();
    assert_eq!(users, [("alice", ScramMechanism::Sha512)]);
    let quotas: Vec<_> = security.quotas().values().flat_map(|quotas| quotas.keys()).collect();
    assert_eq!(quotas, [&QuotaKey::ConsumerByteRate]);
}

#[test]
fn the_fixtures_of_version_4_are_read() {
    let image = read("v4", commands_on_features().len());
    assert_eq!((image.feature(METADATA_LEVEL), image.feature("transaction.version")), (3, 0));
    let tokens: Vec<_> =
        image.tokens().map(|token| (token.id, token.expires_ms, token.renewers.len())).collect();
    assert_eq!(tokens, [(Uuid([1; 16]), 1_700_000_002_000, 2)]);
}

#[test]
fn the_fixtures_of_version_5_are_read() {
    let image = read("v5", commands_on_history().len());
    let position = image.position().unwrap();
    assert_eq!((image.level(), position.offset, position.epoch_start), (4, 6, 5));
    assert_eq!(image.partition("first", 0).unwrap().leader_epoch, 300);
}

#[test]
fn the_fixtures_of_version_6_are_read() {
    let image = read("v6", commands_on_resources().len());
    let listed = |kind| {
        let resources = image.configured_resources(kind);
        resources.map(|(name, configs)| format!("{name} {configs:?}")).collect::<Vec<_>>()
    };
    assert_eq!(listed(ConfigResourceKind::Group), [r#"workers {"share.auto.offset.reset": "earliest"}"#]);
    assert_eq!(listed(ConfigResourceKind::ClientMetrics), [r#"all {"metrics": "*"}"#]);
}

#[test]
fn the_fixtures_of_version_7_are_read() {
    let image = read("v7", commands_on_remote_logs().len());
    assert_eq!(image.remote_logs().collect::<Vec<_>>(), [((Uuid([9; 16]), 2), REMOTE_LOG)]);
}

#[test]
#[ignore = "writes the fixtures"]
fn write_the_fixtures() {
    for (version, commands) in todays() {
        // Existing files would be appended to.
        let _ = fs::remove_dir_all(fixtures(version));
        write(&fixtures(version), &commands);
    }
}

/// What each data format up to today's has added, from `fixtures/format-*/brought.txt`.
fn brought(sort: &str) -> Vec<String> {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fixtures");
    let list = |format| fs::read_to_string(fixtures.join(format!("format-{format}/brought.txt"))).unwrap();
    let lists: Vec<String> = (1..=DATA_FORMAT_VERSION).map(list).collect();
    let lines = lists.iter().flat_map(|list| list.lines());
    lines.filter_map(|line| Some(line.strip_prefix(sort)?.strip_prefix(": ")?.to_owned())).collect()
}

/// The instructions to show when one of these tests fails.
const HOW: &str = "a change that older versions cannot read requires a new data format: see CONTRIBUTING.md";

#[test]
fn a_new_command_takes_a_new_format() {
    let mut known = Vec::new();
    for kind in 0..=u8::MAX {
        match Command::decode(&[kind, u8::MAX]) {
            Err(CodecError::UnknownVersion { name, known: newest, .. }) => {
                known.extend((0..=newest).map(|version| format!("{kind} {name}, version {version}")));
            }
            Err(CodecError::UnknownKind { kind: unknown, .. }) => assert_eq!(unknown, kind),
            other => panic!("{other:?}"),
        }
    }
    let mut listed = brought("metadata command");
    listed.sort_by_key(|line| line.split(' ').next().and_then(|kind| kind.parse::<u8>().ok()));
    assert_eq!(known, listed, "{HOW}");
}

#[test]
fn another_image_takes_a_new_format() {
    let Err(CodecError::UnknownVersion { known: newest, .. }) = Image::decode(&[u8::MAX]) else {
        panic!("read")
    };
    let known: Vec<String> = (0..=newest).map(|version| format!("version {version}")).collect();
    assert_eq!(known, brought("metadata image"), "{HOW}");
}
