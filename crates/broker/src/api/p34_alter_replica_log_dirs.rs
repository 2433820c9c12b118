//! AlterReplicaLogDirs (34), versions 1 and 2: moves replicas between a node's log directories (KIP-113).
//!
//! - The response is sent once the moves are persisted. They run in the background, and continue after a restart.
//! - A replica's current directory cancels its move.
//! - For a partition without a replica here, the error is `REPLICA_NOT_AVAILABLE`. As in Kafka, the directory is
//!   remembered until the node restarts, and used if a reassignment adds the replica.
//! - A cordoned target gets `INVALID_REPLICA_ASSIGNMENT`; a full or failed one, or a corrupt or offline replica,
//!   `KAFKA_STORAGE_ERROR`.
//! - A replica that has moved 100 times since the node started gets `POLICY_VIOLATION`.

use std::path::Path;
use std::sync::Arc;

use chronik_access::{Operation, ResourceKind};
use chronik_base::ErrorCode;
use chronik_log::PartitionKey;
use chronik_partitions::Replicas;
use chronik_protocol::messages::alter_replica_log_dirs::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult, AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
};

use super::recorded::{AuditExtractor, by_error};
use crate::call::Call;
use crate::outcome::Outcome;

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

/// Describes the request for the audit log.
pub(crate) fn changes(
    request: &AlterReplicaLogDirsRequest,
) -> Option<AuditExtractor<AlterReplicaLogDirsResponse>> {
    let paths: Vec<_> =
        request.dirs.iter().flat_map(|dir| dir.topics.iter().map(|_| dir.path.clone())).collect();
    Some(Box::new(move |response| {
        let changes = paths.iter().zip(&response.results).flat_map(|(path, topic)| {
            let parts = topic.partitions.iter().map(|result| {
                (
                    result.error_code,
                    format!(
                        "partition {} to log directory {path:.200}",
                        result.partition_index,
                        path = &**path
                    ),
                )
            });
            by_error((Operation::Alter, ResourceKind::Topic, &topic.topic_name), parts)
        });
        changes.collect()
    }))
}

pub(crate) fn handle(
    call: &Call<'_>,
    request: AlterReplicaLogDirsRequest,
    replicas: &Arc<Replicas>,
) -> Outcome {
    let mut response = refused(&request, ErrorCode::None);
    let mut moves = Vec::new();
    let targets = request.dirs.iter().flat_map(|dir| {
        let target = replicas.storage().log_dirs().iter().position(|own| own.path() == Path::new(&*dir.path));
        dir.topics.iter().map(move |_| target)
    });
    for (target, results) in targets.zip(&mut response.results) {
        let topic = replicas.topics().by_name(&results.topic_name);
        for result in &mut results.partitions {
            match (target, &topic) {
                (None, _) => result.error_code = ErrorCode::LogDirNotFound.code(),
                (_, None) => result.error_code = ErrorCode::UnknownTopicOrPartition.code(),
                (Some(target), Some(topic)) => {
                    moves.push((
                        PartitionKey { topic_id: topic.id, partition: result.partition_index },
                        target,
                    ));
                }
            }
        }
    }
    let replicas = replicas.clone();
    call.spawn(async move {
        let errors = chronik_tasks::spawn_blocking(move || replicas.moves().request_moves(&moves)).await;
        let mut errors = errors.unwrap_or_default().into_iter();
        let results = response.results.iter_mut().flat_map(|topic| &mut topic.partitions);
        for result in results.filter(|result| result.error_code == 0) {
            result.error_code = errors.next().unwrap_or(ErrorCode::UnknownServerError).code();
        }
        response
    })
}
