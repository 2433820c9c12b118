//! Finds the administrative requests that this node's metadata may be too stale to decide.
//!
//! Kafka's controller decides them. Here any node does, although a topic may just have been created, deleted or replaced
//! through another one. A node therefore catches up before it changes a topic, or reports that one exists.

use std::time::Duration;

use chronik_protocol::messages::alter_partition_reassignments::AlterPartitionReassignmentsRequest;
use chronik_protocol::messages::create_partitions::CreatePartitionsRequest;
use chronik_protocol::messages::create_topics::CreateTopicsRequest;
use chronik_protocol::messages::delete_topics::DeleteTopicsRequest;
use chronik_protocol::messages::elect_leaders::ElectLeadersRequest;
use chronik_protocol::{ApiKey, Decode, Reader};

use crate::parts::Parts;

/// Returns how long this node may try to catch up before it handles the request, or `None` if it need not.
pub(crate) fn time_to_catch_up(parts: &Parts, key: ApiKey, version: i16, body: &Reader) -> Option<Duration> {
    let body = || (!parts.metadata.quorum().is_leader()).then(|| body.clone());
    let timeout_ms = match key {
        ApiKey::CreateTopics => {
            let request = CreateTopicsRequest::decode(&mut body()?, version).ok()?;
            // The quorum itself rejects a name that is in use.
            let image = parts.metadata.image();
            request.topics.iter().find(|topic| image.topic(&topic.name).is_some())?;
            request.timeout_ms
        }
        ApiKey::DeleteTopics => DeleteTopicsRequest::decode(&mut body()?, version).ok()?.timeout_ms,
        ApiKey::CreatePartitions => CreatePartitionsRequest::decode(&mut body()?, version).ok()?.timeout_ms,
        ApiKey::ElectLeaders => ElectLeadersRequest::decode(&mut body()?, version).ok()?.timeout_ms,
        ApiKey::AlterPartitionReassignments => {
            AlterPartitionReassignmentsRequest::decode(&mut body()?, version).ok()?.timeout_ms
        }
        _ => return None,
    };
    let timeout_ms = u64::try_from(timeout_ms).ok().filter(|timeout_ms| *timeout_ms > 0);
    // The other half is left for the request itself.
    Some(timeout_ms.map_or(Duration::MAX, |timeout_ms| Duration::from_millis(timeout_ms / 2)))
}
