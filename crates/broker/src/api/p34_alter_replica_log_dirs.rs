//! AlterReplicaLogDirs (34), versions 1 and 2: moves replicas between a node's log directories (KIP-113).
//!
//! A node has one directory, so a replica is either already in the requested one, or the error is `LOG_DIR_NOT_FOUND`.

use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_protocol::messages::alter_replica_log_dirs::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult, AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
};

use super::p35_describe_log_dirs::log_dir;
use crate::call::Call;
use crate::node::Node;
use crate::outcome::Outcome;
use crate::replicas::Replicas;

/// Builds the response for an unauthorized client.
pub(crate) fn refused(request: &AlterReplicaLogDirsRequest, error: ErrorCode) -> AlterReplicaLogDirsResponse {
    let topics = request.dirs.iter().flat_map(|dir| &dir.topics).map(|topic| {
        let result = |&partition_index| AlterReplicaLogDirPartitionResult {
            partition_index,
            error_code: error.code(),
        };
        AlterReplicaLogDirTopicResult {
            topic_name: topic.name.clone(),
            partitions: topic.partitions.iter().map(result).collect(),
        }
    });
    AlterReplicaLogDirsResponse { results: topics.collect(), ..AlterReplicaLogDirsResponse::default() }
}

pub(crate) fn handle(
    call: &Call<'_>,
    request: AlterReplicaLogDirsRequest,
    node: &Arc<Node>,
    replicas: &Arc<Replicas>,
) -> Outcome {
    let own = log_dir(node);
    let mut results = Vec::new();
    for dir in request.dirs {
        for requested in dir.topics {
            let topic = replicas.topics.by_name(&requested.name);
            let partitions = requested.partitions.iter().map(|&partition_index| {
                let error = match &topic {
                    _ if *dir.path != *own => ErrorCode::LogDirNotFound,
                    None => ErrorCode::UnknownTopicOrPartition,
                    Some(topic) if topic.hosted(partition_index).is_none() => ErrorCode::ReplicaNotAvailable,
                    Some(_) => ErrorCode::None,
                };
                AlterReplicaLogDirPartitionResult { partition_index, error_code: error.code() }
            });
            results.push(AlterReplicaLogDirTopicResult {
                partitions: partitions.collect(),
                topic_name: requested.name.clone(),
            });
        }
    }
    call.ready(&AlterReplicaLogDirsResponse { results, ..AlterReplicaLogDirsResponse::default() })
}
