//! Requests for quotas, reassignments and leader elections.

use chronik_base::Random;
use chronik_kafka_comparison::ANY_VERSION;
use chronik_protocol::Str;
use chronik_protocol::messages::alter_client_quotas::{
    AlterClientQuotasRequest, QuotaChange, QuotaChanges, QuotaEntity,
};
use chronik_protocol::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use chronik_protocol::messages::describe_client_quotas::{DescribeClientQuotasRequest, QuotaComponent};
use chronik_protocol::messages::elect_leaders::{ElectLeadersRequest, TopicPartitions};
use chronik_protocol::messages::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsTopics,
};

use super::{TOPICS, name, pick, several, some};
use crate::namespace::Namespace;
use crate::template::RequestTemplate;

const KINDS: [&str; 5] = ["user", "user", "client-id", "ip", "other"];
const NAMES: [&str; 2] = ["alice", "bob"];
const PARTITIONS: [i32; 5] = [0, 0, 1, 2, -1];

/// Returns the name of a quota entity. For `ip` it is a literal address, because Kafka would resolve anything else
/// through DNS.
fn entity_name(namespace: &Namespace, kind: &str, name: &str) -> Str {
    if kind == "ip" { namespace.quota_address() } else { namespace.name(name) }
}

pub fn alter_quotas(random: &mut Random) -> RequestTemplate {
    let entries = several(random, 2, |random| {
        let entity = several(random, 2, |random| (pick(random, &KINDS), pick(random, &NAMES)));
        let changes = several(random, 2, |random| QuotaChange {
            key: pick(
                random,
                &[
                    "producer_byte_rate",
                    "consumer_byte_rate",
                    "request_percentage",
                    "controller_mutation_rate",
                    "connection_creation_rate",
                    "none",
                ],
            )
            .into(),
            value: pick(random, &[1e9, 1e9, 1e9, 1.5e9, 0.0, -1.0]),
            remove: random.one_in(4),
        });
        (entity, changes)
    });
    let validate_only = random.one_in(5);
    let make = move |namespace: &Namespace| AlterClientQuotasRequest {
        entries: entries
            .iter()
            .map(|(entity, changes)| QuotaChanges {
                entity: entity
                    .iter()
                    .map(|(kind, name)| QuotaEntity {
                        entity_type: (*kind).into(),
                        entity_name: Some(entity_name(namespace, kind, name)),
                    })
                    .collect(),
                ops: changes.clone(),
            })
            .collect(),
        validate_only,
    };
    RequestTemplate::new(ANY_VERSION, make, |_, _| {})
}

pub fn describe_quotas(random: &mut Random) -> RequestTemplate {
    const EXACT: i8 = 0;
    // An empty filter would match the quotas of all histories.
    let components = some(random, 2, |random| (pick(random, &KINDS), pick(random, &NAMES)));
    let strict = random.one_in(2);
    let make = move |namespace: &Namespace| DescribeClientQuotasRequest {
        components: components
            .iter()
            .map(|(kind, name)| QuotaComponent {
                entity_type: (*kind).into(),
                match_type: EXACT,
                match_name: Some(entity_name(namespace, kind, name)),
            })
            .collect(),
        strict,
    };
    RequestTemplate::new(ANY_VERSION, make, |_, _| {})
}

pub fn reassign(random: &mut Random) -> RequestTemplate {
    let topics = several(random, 2, |random| {
        let partitions = several(random, 2, |random| ReassignablePartition {
            partition_index: pick(random, &PARTITIONS),
            replicas: pick(
                random,
                &[None, Some(vec![1]), Some(vec![1]), Some(vec![2]), Some(vec![1, 1]), Some(vec![])],
            ),
        });
        (name(random, &TOPICS), partitions)
    });
    let allow_replication_factor_change = random.one_in(2);
    let make = move |namespace: &Namespace| AlterPartitionReassignmentsRequest {
        allow_replication_factor_change,
        topics: topics
            .iter()
            .map(|(name, partitions)| ReassignableTopic {
                name: namespace.name(name),
                partitions: partitions.clone(),
            })
            .collect(),
        ..Default::default()
    };
    RequestTemplate::new(ANY_VERSION, make, |_, _| {})
}

pub fn reassignments(random: &mut Random) -> RequestTemplate {
    let topics = (!random.one_in(4)).then(|| {
        several(random, 2, |random| {
            (name(random, &TOPICS), several(random, 2, |random| pick(random, &PARTITIONS)))
        })
    });
    let topic = |namespace: &Namespace, (name, partitions): &(&str, Vec<i32>)| {
        ListPartitionReassignmentsTopics { name: namespace.name(name), partition_indexes: partitions.clone() }
    };
    let make = move |namespace: &Namespace| ListPartitionReassignmentsRequest {
        topics: topics.as_ref().map(|topics| topics.iter().map(|one| topic(namespace, one)).collect()),
        ..Default::default()
    };
    RequestTemplate::new(ANY_VERSION, make, |_, _| {})
}

pub fn elect(random: &mut Random) -> RequestTemplate {
    let topics = several(random, 2, |random| {
        (name(random, &TOPICS), several(random, 2, |random| pick(random, &PARTITIONS)))
    });
    let election_type = pick(random, &[0, 0, 1, 2]);
    let make = move |namespace: &Namespace| ElectLeadersRequest {
        topic_partitions: Some(
            topics
                .iter()
                .map(|(topic, partitions)| TopicPartitions {
                    topic: namespace.name(topic),
                    partitions: partitions.clone(),
                })
                .collect(),
        ),
        timeout_ms: 10_000,
        election_type,
    };
    RequestTemplate::new(ANY_VERSION, make, |_, _| {})
}
