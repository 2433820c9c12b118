//! An operator's tool, which lists and describes everything during the faults. No request may hang or fail for good.

use std::collections::BTreeSet;

use chronik_base::ErrorCode;
use chronik_protocol::messages::*;
use chronik_protocol::{Request, Str};

use super::admin::TOPIC_RESOURCE;
use super::connection::Destination::{AnyNode, Group, Leader, Transaction};
use super::connection::{Destination, Reply, SimulatedClient, check, is_retriable, message};
use super::offsets::{commit_offset, fetch_partition_offset};
use crate::host::time::sleep_ms;
use crate::host::trace::ensure;
use crate::host::{pick, within};
use crate::plan::{PartitionId, Topic};
use crate::world::World;

pub async fn run(world: &'static World) {
    let client = &mut SimulatedClient::new(world);
    while !world.is_ending.get() {
        let partition = pick(&world.plan.partitions());
        let result = match within(0..3) {
            0 => cluster(client, partition).await,
            1 => groups(client).await,
            _ => producers(client, partition).await,
        };
        if let Err(error) = result {
            let is_missing = matches!(error, ErrorCode::GroupIdNotFound | ErrorCode::TransactionalIdNotFound);
            // An old node makes the others reject transactional ids.
            let is_gated = error == ErrorCode::UnsupportedVersion && world.plan.is_unfinalized
                || error == ErrorCode::TransactionalIdAuthorizationFailed && world.plan.old_node.is_some();
            ensure!(
                is_retriable(error) || is_missing || is_gated,
                "node {} rejects an inspection with {error:?}",
                client.node
            );
        }
        sleep_ms(within(0..800)).await;
    }
}

/// Sends a request, and returns its response unless `code_of` finds an error.
async fn inspect<R: Request>(
    client: &mut SimulatedClient,
    to: Destination,
    request: (i16, &R),
    code_of: fn(&R::Response) -> i16,
) -> Reply<R::Response> {
    client.send(to, request, |got| check(code_of(&got)).map(|()| got)).await
}

async fn cluster(client: &mut SimulatedClient, partition: PartitionId) -> Reply {
    use describe_configs::*;
    use describe_topic_partitions::*;
    let name = Str::from(partition.topic.name());
    match within(0..7) {
        0 => drop(
            inspect(client, AnyNode, (2, &api_versions::ApiVersionsRequest::default()), |got| got.error_code)
                .await?,
        ),
        1 => drop(
            inspect(client, AnyNode, (1, &describe_cluster::DescribeClusterRequest::default()), |got| {
                got.error_code
            })
            .await?,
        ),
        2 => {
            let request = message!(DescribeTopicPartitionsRequest { topics: vec![TopicRequest { name }] });
            for found in
                &inspect(client, AnyNode, (0, &request), |got| got.topics[0].error_code).await?.topics[0]
                    .partitions
            {
                let is_twice = found
                    .eligible_leader_replicas
                    .iter()
                    .flatten()
                    .any(|node| found.isr_nodes.contains(node));
                ensure!(!is_twice, "an in-sync replica is also an eligible leader: {found:?}");
            }
        }
        3 => {
            let resources = vec![DescribeConfigsResource {
                resource_type: TOPIC_RESOURCE,
                resource_name: name,
                configuration_keys: None,
            }];
            inspect(client, AnyNode, (4, &message!(DescribeConfigsRequest { resources })), |got| {
                got.results[0].error_code
            })
            .await?;
        }
        4 => drop(
            inspect(
                client,
                AnyNode,
                (4, &describe_log_dirs::DescribeLogDirsRequest { topics: None }),
                |got| got.error_code,
            )
            .await?,
        ),
        5 => {
            let request = list_partition_reassignments::ListPartitionReassignmentsRequest {
                timeout_ms: 1_000,
                topics: None,
            };
            inspect(client, AnyNode, (0, &request), |got| got.error_code).await?;
        }
        _ => {
            use describe_quorum::*;
            let topics = vec![TopicData {
                topic_name: "__cluster_metadata".into(),
                partitions: vec![PartitionData::default()],
            }];
            inspect(client, AnyNode, (1, &DescribeQuorumRequest { topics }), |got| got.error_code).await?;
        }
    }
    Ok(())
}

async fn groups(client: &mut SimulatedClient) -> Reply {
    use consumer_group_describe::ConsumerGroupDescribeRequest;
    use describe_groups::DescribeGroupsRequest;
    use describe_share_group_offsets::*;
    use share_group_describe::ShareGroupDescribeRequest;
    use streams_group_describe::StreamsGroupDescribeRequest;
    match within(0..7) {
        0 => drop(
            inspect(client, AnyNode, (5, &list_groups::ListGroupsRequest::default()), |got| got.error_code)
                .await?,
        ),
        1 => {
            let request = message!(DescribeGroupsRequest { groups: vec!["Classic".into()] });
            inspect(client, Group("Classic"), (5, &request), |got| got.groups[0].error_code).await?;
        }
        2 => {
            let request = message!(ConsumerGroupDescribeRequest { group_ids: vec!["Consumer".into()] });
            let response =
                inspect(client, Group("Consumer"), (0, &request), |got| got.groups[0].error_code).await?;
            let (members, mut owned) = (&response.groups[0].members, BTreeSet::new());
            let mut assigned = members
                .iter()
                .flat_map(|member| &member.assignment.topic_partitions)
                .flat_map(|topic| &topic.partitions);
            ensure!(assigned.all(|index| owned.insert(index)), "a partition has two owners: {members:?}");
        }
        3 => {
            let request = message!(StreamsGroupDescribeRequest { group_ids: vec!["Streams".into()] });
            inspect(client, Group("Streams"), (0, &request), |got| got.groups[0].error_code).await?;
        }
        4 => {
            let request = message!(ShareGroupDescribeRequest { group_ids: vec!["queue".into()] });
            inspect(client, Group("queue"), (1, &request), |got| got.groups[0].error_code).await?;
        }
        5 => {
            let groups =
                vec![DescribeShareGroupOffsetsRequestGroup { group_id: "queue".into(), topics: None }];
            inspect(
                client,
                Group("queue"),
                (1, &message!(DescribeShareGroupOffsetsRequest { groups })),
                |got| got.groups[0].error_code,
            )
            .await?;
        }
        _ => delete_offsets(client).await?,
    }
    Ok(())
}

/// A deleted offset stays deleted, whichever coordinator responds.
async fn delete_offsets(client: &mut SimulatedClient) -> Reply {
    use offset_delete::*;
    let group: &str = format!("deleted-{}", within(0..u64::MAX)).leak();
    let (partition, timeouts) = (PartitionId { topic: Topic::Events, index: 0 }, client.timeouts);
    commit_offset(client, group, partition, 1).await;
    if within(0..2) == 0 {
        let request = delete_groups::DeleteGroupsRequest { groups_names: vec![group.into()] };
        inspect(client, Group(group), (2, &request), |got| got.results[0].error_code).await?;
    } else {
        let topics = vec![OffsetDeleteRequestTopic {
            name: partition.topic.name().into(),
            partitions: vec![Default::default()],
        }];
        let request = OffsetDeleteRequest { group_id: group.into(), topics };
        inspect(client, Group(group), (0, &request), |got| {
            got.topics.first().map_or(got.error_code, |topic| topic.partitions[0].error_code)
        })
        .await?;
    }
    let offset = fetch_partition_offset(client, group, partition).await;
    // A commit without a response may arrive later.
    ensure!(
        offset == -1 || client.timeouts > timeouts,
        "node {} has the deleted offset of {group}",
        client.node
    );
    Ok(())
}

async fn producers(client: &mut SimulatedClient, partition: PartitionId) -> Reply {
    use describe_producers::*;
    match within(0..3) {
        0 => drop(
            inspect(client, AnyNode, (1, &list_transactions::ListTransactionsRequest::default()), |got| {
                got.error_code
            })
            .await?,
        ),
        1 if client.world.plan.topics.contains(&Topic::Ledger) => {
            let request = describe_transactions::DescribeTransactionsRequest {
                transactional_ids: vec!["transfers-0".into()],
            };
            inspect(client, Transaction("transfers-0"), (0, &request), |got| {
                got.transaction_states[0].error_code
            })
            .await?;
        }
        _ => {
            let topics = vec![TopicRequest {
                name: partition.topic.name().into(),
                partition_indexes: vec![partition.index],
            }];
            inspect(client, Leader(partition), (0, &DescribeProducersRequest { topics }), |got| {
                got.topics[0].partitions[0].error_code
            })
            .await?;
        }
    }
    Ok(())
}
