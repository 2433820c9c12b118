//! Finds the administrative requests that this node's metadata may be too stale to decide.
//!
//! Kafka's controller decides them. Here any node does, although a topic may just have been created or deleted through
//! another one. A node therefore catches up before it reports that a topic is missing, or that it exists.

use std::time::Duration;

use chronik_meta::Image;
use chronik_protocol::messages::alter_partition_reassignments::AlterPartitionReassignmentsRequest;
use chronik_protocol::messages::create_partitions::CreatePartitionsRequest;
use chronik_protocol::messages::create_topics::CreateTopicsRequest;
use chronik_protocol::messages::delete_topics::DeleteTopicsRequest;
use chronik_protocol::messages::elect_leaders::ElectLeadersRequest;
use chronik_protocol::{ApiKey, Decode, Reader};

use crate::parts::Parts;

/// Returns how long this node may try to catch up before it handles the request, or `None` if it need not.
pub(crate) fn time_to_catch_up(parts: &Parts, key: ApiKey, version: i16, body: &Reader) -> Option<Duration> {
    let check: fn(&Image, &mut Reader, i16) -> Option<i32> = match key {
        ApiKey::CreateTopics => create_topics,
        ApiKey::DeleteTopics => delete_topics,
        ApiKey::CreatePartitions => create_partitions,
        ApiKey::ElectLeaders => elect_leaders,
        ApiKey::AlterPartitionReassignments => reassign,
        _ => return None,
    };
    if parts.metadata.quorum().is_leader() {
        return None;
    }
    let timeout_ms = check(&parts.metadata.image(), &mut body.clone(), version)?;
    let timeout_ms = u64::try_from(timeout_ms).ok().filter(|timeout_ms| *timeout_ms > 0);
    // The other half is left for the request itself.
    Some(timeout_ms.map_or(Duration::MAX, |timeout_ms| Duration::from_millis(timeout_ms / 2)))
}

// Each of these returns the request's timeout if the image would reject a part of the request.

fn create_topics(image: &Image, body: &mut Reader, version: i16) -> Option<i32> {
    let request = CreateTopicsRequest::decode(body, version).ok()?;
    request.topics.iter().any(|topic| image.topic(&topic.name).is_some()).then_some(request.timeout_ms)
}

fn delete_topics(image: &Image, body: &mut Reader, version: i16) -> Option<i32> {
    let request = DeleteTopicsRequest::decode(body, version).ok()?;
    let is_missing = request.topic_names.iter().any(|name| image.topic(name).is_none())
        || request.topics.iter().any(|topic| match &topic.name {
            Some(name) => image.topic(name).is_none(),
            None => image.topic_by_id(&topic.topic_id).is_none(),
        });
    is_missing.then_some(request.timeout_ms)
}

fn create_partitions(image: &Image, body: &mut Reader, version: i16) -> Option<i32> {
    let request = CreatePartitionsRequest::decode(body, version).ok()?;
    request.topics.iter().any(|topic| image.topic(&topic.name).is_none()).then_some(request.timeout_ms)
}

fn elect_leaders(image: &Image, body: &mut Reader, version: i16) -> Option<i32> {
    let request = ElectLeadersRequest::decode(body, version).ok()?;
    let mut topics = request.topic_partitions.iter().flatten();
    topics
        .any(|topic| topic.partitions.iter().any(|index| lacks(image, &topic.topic, *index)))
        .then_some(request.timeout_ms)
}

fn reassign(image: &Image, body: &mut Reader, version: i16) -> Option<i32> {
    let request = AlterPartitionReassignmentsRequest::decode(body, version).ok()?;
    let mut topics = request.topics.iter();
    topics
        .any(|topic| topic.partitions.iter().any(|one| lacks(image, &topic.name, one.partition_index)))
        .then_some(request.timeout_ms)
}

fn lacks(image: &Image, topic: &str, index: i32) -> bool {
    image.topic(topic).is_none_or(|topic| topic.partitions.get(index).is_none())
}
