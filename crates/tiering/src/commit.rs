//! Commits a partition's remote log to the metadata.

use chronik_base::ErrorCode;
use chronik_log::PartitionKey;
use chronik_meta::{Command, RemoteLog};
use chronik_partitions::Partition;

use crate::context::TieringContext;

pub(crate) async fn commit_remote(
    context: &TieringContext,
    partition: &Partition,
    leader_epoch: i32,
    log: RemoteLog,
) -> Result<(), (ErrorCode, String)> {
    let PartitionKey { topic_id: topic, partition } = partition.key();
    let command = Command::CommitRemoteLog { topic, partition, leader: context.node.id, leader_epoch, log };
    match context.metadata.commit(vec![command]).await.pop() {
        Some(result) => result.map(drop).map_err(|error| (error.code(), error.to_string())),
        None => Err((ErrorCode::RequestTimedOut, "there was no response".to_owned())),
    }
}

/// See [`crate::RemoteStorage::delete_remote_records`].
pub(crate) async fn delete_remote_records(
    context: &TieringContext,
    partition: &Partition,
    before: i64,
) -> Result<(), ErrorCode> {
    /// Uploads change the version concurrently.
    const ATTEMPTS: usize = 8;
    for _ in 0..ATTEMPTS {
        let Some(remote) = partition.remote().filter(|remote| remote.start < before) else {
            return Ok(());
        };
        let epoch = partition.led_epoch().ok_or(ErrorCode::NotLeaderOrFollower)?;
        let next = RemoteLog { version: remote.version + 1, start: before, ..remote };
        match commit_remote(context, partition, epoch, next).await {
            Ok(()) => return Ok(()),
            Err((ErrorCode::InvalidUpdateVersion, _)) => {}
            Err(_) => break,
        }
    }
    Err(if partition.is_leader() { ErrorCode::RequestTimedOut } else { ErrorCode::NotLeaderOrFollower })
}
