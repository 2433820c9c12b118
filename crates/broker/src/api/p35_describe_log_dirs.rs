//! DescribeLogDirs (35), versions 1 to 5: returns partition sizes and disk capacity (KIP-113, KIP-827).
//!
//! - A node lists its own replicas, leaders and followers alike, and omits others, as in Kafka.
//! - A replica's lag is the distance from its log end offset to the high watermark that it knows.
//! - The target of a move lists a future replica, whose lag is the distance to the current replica's log end offset.
//! - One of several directories that is offline or has failed gets `KAFKA_STORAGE_ERROR`, and lists nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_context::Metadata;
use chronik_log::StorageState;
use chronik_partitions::{Partition, Replicas};
use chronik_protocol::Str;
use chronik_protocol::messages::describe_log_dirs::{
    DescribeLogDirsPartition, DescribeLogDirsRequest, DescribeLogDirsResponse, DescribeLogDirsResult,
    DescribeLogDirsTopic,
};

use crate::call::Call;
use crate::outcome::Outcome;

/// Builds the response for an unauthorized client.
pub(crate) fn refused(_request: &DescribeLogDirsRequest, error: ErrorCode) -> DescribeLogDirsResponse {
    DescribeLogDirsResponse { error_code: error.code(), ..DescribeLogDirsResponse::default() }
}

pub(crate) fn handle(
    call: &Call<'_>,
    request: DescribeLogDirsRequest,
    metadata: &Arc<Metadata>,
    replicas: &Arc<Replicas>,
) -> Outcome {
    let (dirs, moves) = (replicas.storage().log_dirs(), replicas.moves().targets());
    let signed = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    let mut topics: Vec<Vec<DescribeLogDirsTopic>> = vec![Vec::new(); dirs.len()];
    for (name, partitions) in requested(replicas, &request) {
        let mut by_dir: BTreeMap<usize, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
        if partitions.is_empty() && dirs.len() == 1 {
            by_dir.insert(0, Vec::new());
        }
        for partition in partitions {
            let (log, key) = (partition.local_log(), partition.key());
            let Some(current) = replicas.storage().dir_index(log) else { continue };
            let mut add = |dir, size, lag: i64| {
                by_dir.entry(dir).or_default().push(DescribeLogDirsPartition {
                    partition_index: partition.index,
                    partition_size: signed(size),
                    offset_lag: lag.max(0),
                    is_future_key: dir != current,
                });
            };
            add(current, log.size(), log.high_watermark().saturating_sub(log.log_end_offset()));
            if let Some(&target) = moves.get(&key).filter(|target| **target != current) {
                let future = dirs.get(target).and_then(|dir| dir.manager()?.partition(&key));
                let (size, end) = future.map_or((0, 0), |future| (future.size(), future.log_end_offset()));
                add(target, size, log.log_end_offset().saturating_sub(end.max(log.log_start_offset())));
            }
        }
        for (dir, partitions) in by_dir {
            if let Some(topics) = topics.get_mut(dir) {
                topics.push(DescribeLogDirsTopic { name: name.clone(), partitions });
            }
        }
    }
    let cordoned = replicas.cordoned_dirs(&metadata.image());
    let results = dirs.iter().zip(topics).enumerate().map(|(at, (dir, topics))| {
        let has_failed = dirs.len() > 1 && matches!(dir.state(), StorageState::Poisoned(_));
        let space = if has_failed { None } else { dir.space() };
        let (total_bytes, usable_bytes) =
            space.map_or((-1, -1), |(_, total, free)| (signed(total), signed(free)));
        DescribeLogDirsResult {
            error_code: if has_failed { ErrorCode::KafkaStorageError } else { ErrorCode::None }.code(),
            log_dir: Str::from(dir.path().to_string_lossy().into_owned()),
            topics: if has_failed { Vec::new() } else { topics },
            total_bytes,
            usable_bytes,
            is_cordoned: cordoned.contains(&at),
        }
    });
    call.ready(&DescribeLogDirsResponse { results: results.collect(), ..DescribeLogDirsResponse::default() })
}

/// Returns the requested replicas by topic.
fn requested(replicas: &Replicas, request: &DescribeLogDirsRequest) -> Vec<(Str, Vec<Arc<Partition>>)> {
    let Some(requested) = &request.topics else {
        let mut all = replicas.topics().all();
        all.sort_by(|a, b| a.name.cmp(&b.name));
        return all.iter().map(|topic| (topic.name.clone(), topic.partitions().cloned().collect())).collect();
    };
    let found = requested.iter().filter_map(|requested| {
        let topic = replicas.topics().by_name(&requested.topic)?;
        let indexes: BTreeSet<i32> = requested.partitions.iter().copied().collect();
        let partitions: Vec<_> =
            indexes.into_iter().filter_map(|index| topic.hosted(index)).cloned().collect();
        (!partitions.is_empty()).then(|| (requested.topic.clone(), partitions))
    });
    found.collect()
}
