//! Random commands. Most of them are valid, so that images grow.

pub mod cluster;
pub mod world;

use std::collections::BTreeMap;

use chronik_base::Uuid;
use chronik_meta::{
    Command, Configs, Endpoint, ImportedPartition, ImportedTopic, PartitionChange, RemoteLog, RemoteLogKind,
    feature_endpoints,
};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;

/// One of twelve ids, so that commands collide.
fn id() -> impl Strategy<Value = Uuid> {
    (1u8..13).prop_map(|n| Uuid([n; 16]))
}

fn broker() -> impl Strategy<Value = i32> {
    1i32..4
}

fn nodes() -> impl Strategy<Value = Vec<i32>> {
    prop::sample::select(vec![vec![1], vec![1, 2], vec![2, 3, 1], vec![3], vec![1, 1], vec![9], vec![]])
}

fn text() -> impl Strategy<Value = String> {
    prop::sample::select(vec!["", "a", "retention.ms", "7d", "ä∂", "a.b", "a_b"]).prop_map(str::to_owned)
}

fn configs() -> impl Strategy<Value = Configs> {
    prop::collection::btree_map(text(), text(), 0..3).prop_map(|map: BTreeMap<_, _>| map)
}

fn changes() -> impl Strategy<Value = Vec<(String, Option<String>)>> {
    vec((text(), option::of(text())), 0..3)
}

fn partition_change() -> impl Strategy<Value = PartitionChange> {
    let lists = (option::of(nodes()), option::of(nodes()), option::of(nodes()), option::of(nodes()));
    ((id(), 0i32..4, 0i32..3), option::of(-1i32..4), option::of(nodes()), lists).prop_map(
        |(
            (topic, partition, partition_epoch),
            leader,
            isr,
            (replicas, eligible_leaders, adding, removing),
        )| {
            PartitionChange {
                topic,
                partition,
                partition_epoch,
                leader,
                isr,
                replicas,
                eligible_leaders,
                adding,
                removing,
            }
        },
    )
}

fn remote_log() -> impl Strategy<Value = RemoteLog> {
    (1u64..3, 0u64..3, any::<([i64; 5], i32, [u64; 2])>()).prop_map(|(version, manifest, rest)| {
        let ([start, end, first_end, first_timestamp, max_timestamp], end_epoch, [bytes, first_bytes]) = rest;
        RemoteLog {
            version,
            manifest,
            start,
            end,
            end_epoch,
            bytes,
            first_end,
            first_bytes,
            first_timestamp,
            max_timestamp,
            kind: [RemoteLogKind::Tier, RemoteLogKind::Snapshot, RemoteLogKind::Followed]
                [(bytes % 3) as usize],
            cluster: Uuid([bytes as u8; 16]),
            segments: first_bytes / 2,
            inherited_end: end / 2,
            recovery_offset: start / 2,
        }
    })
}

/// Any command.
pub fn command() -> impl Strategy<Value = Command> {
    let name = prop::sample::select(vec!["a", "b", "c.d", "c_d", "e-f", "..", "", "with space"]);
    let assignments = || vec(nodes(), 0..70).boxed();
    let small = || vec(Just(vec![1]), 1..40).boxed();
    prop_oneof![
        1 => id().prop_map(|id| Command::SetClusterId { id }),
        4 => (broker(), option::of(text()), id(), any::<u16>()).prop_map(|(id, rack, incarnation, port)| {
            let listener = Endpoint { listener: "PLAINTEXT".to_owned(), host: "h".to_owned(), port };
            let endpoints = feature_endpoints().chain([listener]).collect();
            Command::RegisterBroker { id, rack, endpoints, incarnation, directory: incarnation }
        }),
        1 => broker().prop_map(|id| Command::UnregisterBroker { id }),
        8 => (name, id(), any::<i64>(), prop_oneof![assignments(), small()], configs()).prop_map(
            |(name, id, created, assignments, configs)| {
                Command::CreateTopic { name: name.to_owned(), id, created, assignments, configs }
            }
        ),
        2 => id().prop_map(|id| Command::DeleteTopic { id }),
        3 => (id(), 0i32..40, prop_oneof![assignments(), small()]).prop_map(|(topic, first, assignments)| {
            Command::CreatePartitions { topic, first, assignments }
        }),
        3 => (id(), changes()).prop_map(|(topic, changes)| Command::AlterTopicConfigs { topic, changes }),
        2 => (option::of(broker()), changes()).prop_map(|(broker, changes)| {
            Command::AlterBrokerConfigs { broker, changes }
        }),
        2 => any::<u32>().prop_map(|count| Command::AllocateProducerIds { count }),
        6 => (id(), 0i32..2, remote_log()).prop_map(|(topic, partition, log)| {
            Command::CommitRemoteLog { topic, partition, leader: 1, leader_epoch: 0, log }
        }),
        1 => (id(), 0i32..2).prop_map(|(topic, partition)| Command::ForgetRemoteLog { topic, partition }),
        1 => (id(), vec((0i32..2, nodes(), 0i32..9, prop::option::of(remote_log())), 0..3)).prop_map(|(id, all)| {
            let partition = |(index, replicas, leader_epoch, log)| ImportedPartition { index, replicas, leader_epoch, log };
            let partitions = all.into_iter().map(partition).collect();
            Command::ImportTopic(ImportedTopic { name: "a".to_owned(), id, created: 1, configs: Default::default(), partitions })
        }),
        6 => partition_change().prop_map(Command::ChangePartition),
    ]
}

/// A list of commands that starts by registering the brokers.
pub fn commands(count: usize) -> impl Strategy<Value = Vec<Command>> {
    vec(command(), 0..count).prop_map(|commands| {
        let brokers = (1..4).map(|id| Command::RegisterBroker {
            id,
            rack: None,
            endpoints: feature_endpoints().collect(),
            incarnation: Uuid([id as u8; 16]),
            directory: Uuid::ZERO,
        });
        brokers.chain(commands).collect()
    })
}
