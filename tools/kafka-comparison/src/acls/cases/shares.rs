//! Cases for the record and offset APIs of share groups.

use chronik_client::{Client, ClientError, To};
use chronik_kafka_comparison::{ANY_VERSION, Topics};
use chronik_protocol::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use chronik_protocol::messages::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequestTopic,
};
use chronik_protocol::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsRequestTopic, DescribeShareGroupOffsetsResponse,
};
use chronik_protocol::messages::share_acknowledge::{
    self, AcknowledgePartition, AcknowledgeTopic, ShareAcknowledgeRequest,
};
use chronik_protocol::messages::share_fetch::{self, FetchPartition, FetchTopic, ShareFetchRequest};
use chronik_protocol::{ApiKey, Str};

use super::{EMPTY_SHARE_GROUP, MEMBER, MISSING, REQUESTED, SHARE_GROUP, SUBSCRIBED, VICTIM};
use crate::case::{Case, Outcome};

/// The partition that has no records, so none are acquired.
const EMPTY_PARTITION: i32 = 1;
const ACCEPT: i8 = 1;

pub fn cases() -> Vec<Case> {
    vec![
        Case::new("", ANY_VERSION, fetch, |topics, response, outcome| {
            outcome.code("all", response.error_code);
            for topic in response.responses {
                // A partition without records or an error may be omitted.
                for partition in topic.partitions.iter().filter(|partition| partition.error_code != 0) {
                    outcome.code(topics.name("", topic.topic_id), partition.error_code);
                }
            }
        }),
        Case::sequence(ApiKey::ShareFetch, "with acknowledgements", |client, topics| {
            Box::pin(acknowledge_in_fetch(client, topics))
        }),
        Case::sequence(ApiKey::ShareAcknowledge, "", |client, topics| Box::pin(acknowledge(client, topics))),
        Case::new("named", ANY_VERSION, |_| offsets(true), offsets_described),
        Case::new("all", ANY_VERSION, |_| offsets(false), offsets_described),
        Case::new(
            "",
            ANY_VERSION,
            |_| alter_share_offsets(),
            |_, response, outcome| {
                outcome.code("all", response.error_code);
                for topic in response.responses {
                    topic.partitions.iter().for_each(|p| outcome.code(&topic.topic_name, p.error_code));
                }
            },
        ),
        Case::new("", ANY_VERSION, delete_offsets, |_, response, outcome| {
            outcome.code("all", response.error_code);
            response.responses.iter().for_each(|topic| outcome.code(&topic.topic_name, topic.error_code));
        }),
    ]
}

/// Opens a share session, which replaces the member's previous one.
fn fetch(topics: &Topics) -> ShareFetchRequest {
    let topic = |name| FetchTopic {
        topic_id: topics.id(name),
        partitions: vec![FetchPartition { partition_index: EMPTY_PARTITION, ..Default::default() }],
    };
    ShareFetchRequest {
        group_id: Some(SHARE_GROUP),
        member_id: Some(MEMBER),
        max_records: 1,
        batch_size: 1,
        // With an authorizer, Kafka throws on an unknown topic id.
        topics: SUBSCRIBED.map(topic).into(),
        ..Default::default()
    }
}

/// Acknowledges records that do not exist.
async fn acknowledge_in_fetch(client: &Client, topics: &Topics) -> Result<Outcome, ClientError> {
    let mut request = fetch(topics);
    client.send(To::Any, &request).await?;
    request.share_session_epoch = 1;
    let batch = share_fetch::AcknowledgementBatch { acknowledge_types: vec![ACCEPT], ..Default::default() };
    for partition in request.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        partition.acknowledgement_batches.push(batch.clone());
    }
    let response = client.send(To::Any, &request).await?;
    let mut outcome = Outcome::default();
    outcome.code("all", response.error_code);
    for topic in response.responses {
        let name = topics.name("", topic.topic_id);
        topic.partitions.iter().for_each(|p| outcome.denial(&name, p.acknowledge_error_code));
    }
    Ok(outcome)
}

/// Acknowledges records that do not exist.
async fn acknowledge(client: &Client, topics: &Topics) -> Result<Outcome, ClientError> {
    let opening = fetch(topics);
    client.send(To::Any, &opening).await?;
    let batch =
        share_acknowledge::AcknowledgementBatch { acknowledge_types: vec![ACCEPT], ..Default::default() };
    let partition =
        AcknowledgePartition { partition_index: EMPTY_PARTITION, acknowledgement_batches: vec![batch] };
    let topic = |topic: &FetchTopic| AcknowledgeTopic {
        topic_id: topic.topic_id,
        partitions: vec![partition.clone()],
    };
    let request = ShareAcknowledgeRequest {
        release_delay_ms: 0,
        group_id: Some(SHARE_GROUP),
        member_id: Some(MEMBER),
        share_session_epoch: 1,
        is_renew_ack: false,
        topics: opening.topics.iter().map(topic).collect(),
    };
    let response = client.send(To::Any, &request).await?;
    let mut outcome = Outcome::default();
    outcome.code("all", response.error_code);
    for topic in response.responses {
        let name = topics.name("", topic.topic_id);
        topic.partitions.iter().for_each(|p| outcome.denial(&name, p.error_code));
    }
    Ok(outcome)
}

fn offsets(names_topics: bool) -> DescribeShareGroupOffsetsRequest {
    let topic = |name| DescribeShareGroupOffsetsRequestTopic {
        topic_name: Str::from_static(name),
        partitions: vec![0],
    };
    let group = |group_id| DescribeShareGroupOffsetsRequestGroup {
        group_id,
        topics: names_topics.then(|| REQUESTED.map(topic).into()),
    };
    let groups = [SHARE_GROUP, EMPTY_SHARE_GROUP, Str::from_static(MISSING[1])];
    DescribeShareGroupOffsetsRequest { include_queues: false, groups: groups.map(group).into() }
}

fn offsets_described(_: &Topics, response: DescribeShareGroupOffsetsResponse, outcome: &mut Outcome) {
    for group in response.groups {
        outcome.code(&group.group_id, group.error_code);
        for topic in group.topics {
            let of_group = format!("{} in {}", topic.topic_name, group.group_id);
            let first = topic.partitions.iter().filter(|partition| partition.partition_index == 0);
            first.for_each(|partition| outcome.code(&of_group, partition.error_code));
            outcome.item(format!("{of_group} has an id: {}", !topic.topic_id.is_zero()));
        }
    }
}

/// Sets the start offset 0 in [`EMPTY_SHARE_GROUP`] for every topic, which also creates the group.
pub fn alter_share_offsets() -> AlterShareGroupOffsetsRequest {
    let topic = |name| AlterShareGroupOffsetsRequestTopic {
        topic_name: Str::from_static(name),
        partitions: vec![AlterShareGroupOffsetsRequestPartition { partition_index: 0, start_offset: 0 }],
    };
    AlterShareGroupOffsetsRequest { group_id: EMPTY_SHARE_GROUP, topics: REQUESTED.map(topic).into() }
}

/// Deletes the offsets of topics that have none.
fn delete_offsets(_: &Topics) -> DeleteShareGroupOffsetsRequest {
    let topic = |name| DeleteShareGroupOffsetsRequestTopic { topic_name: Str::from_static(name) };
    let topics = [VICTIM, MISSING[0], MISSING[1]].map(topic).into();
    DeleteShareGroupOffsetsRequest { group_id: EMPTY_SHARE_GROUP, topics }
}
