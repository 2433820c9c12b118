//! DescribeLogDirs (35), versions 1 to 5: returns partition sizes and disk capacity (KIP-113, KIP-827).
//!
//! - A node has one directory. It lists its own replicas, leaders and followers alike, and omits others, as in Kafka.
//! - A replica's lag is the distance from its log end offset to the high watermark that it knows.
//! - The directory is cordoned if the node is (KIP-1066).
//! - There are no future replicas.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_protocol::Str;
use chronik_protocol::messages::describe_log_dirs::{
    DescribeLogDirsPartition, DescribeLogDirsRequest, DescribeLogDirsResponse, DescribeLogDirsResult,
    DescribeLogDirsTopic,
};

use crate::call::Call;
use crate::metadata::Metadata;
use crate::node::Node;
use crate::outcome::Outcome;
use crate::replicas::Partition;
use crate::replicas::Replicas;

/// Builds the response for an unauthorized client.
pub(crate) fn refused(_request: &DescribeLogDirsRequest, error: ErrorCode) -> DescribeLogDirsResponse {
    DescribeLogDirsResponse { error_code: error.code(), ..DescribeLogDirsResponse::default() }
}

pub(crate) fn handle(
    call: &Call<'_>,
    request: DescribeLogDirsRequest,
    node: &Arc<Node>,
    metadata: &Arc<Metadata>,
    replicas: &Arc<Replicas>,
) -> Outcome {
    let topics = topics(replicas, &request);
    let (total_bytes, usable_bytes) = space(node);
    let directory = DescribeLogDirsResult {
        error_code: ErrorCode::None.code(),
        log_dir: Str::from(log_dir(node)),
        topics,
        total_bytes,
        usable_bytes,
        is_cordoned: chronik_quorum::is_cordoned(&metadata.image(), node.id),
    };
    call.ready(&DescribeLogDirsResponse { results: vec![directory], ..DescribeLogDirsResponse::default() })
}

/// Returns the path of the node's only log directory.
pub(crate) fn log_dir(node: &Node) -> String {
    let path = std::path::absolute(&node.data_path).unwrap_or_else(|_| node.data_path.clone());
    path.to_string_lossy().into_owned()
}

fn topics(replicas: &Replicas, request: &DescribeLogDirsRequest) -> Vec<DescribeLogDirsTopic> {
    let Some(requested) = &request.topics else {
        let mut all = replicas.topics.all();
        all.sort_by(|a, b| a.name.cmp(&b.name));
        let topics = all.iter().map(|topic| DescribeLogDirsTopic {
            name: topic.name.clone(),
            partitions: topic.partitions().map(|partition| entry(partition)).collect(),
        });
        return topics.collect();
    };
    let found = requested.iter().filter_map(|requested| {
        let topic = replicas.topics.by_name(&requested.topic)?;
        let indexes: BTreeSet<i32> = requested.partitions.iter().copied().collect();
        let partitions = indexes.into_iter().filter_map(|index| topic.hosted(index));
        let partitions: Vec<_> = partitions.map(|partition| entry(partition)).collect();
        (!partitions.is_empty()).then(|| DescribeLogDirsTopic { name: requested.topic.clone(), partitions })
    });
    found.collect()
}

fn entry(partition: &Partition) -> DescribeLogDirsPartition {
    DescribeLogDirsPartition {
        partition_index: partition.index,
        partition_size: i64::try_from(partition.log.size()).unwrap_or(i64::MAX),
        offset_lag: partition.high_watermark().saturating_sub(partition.log.log_end_offset()).max(0),
        is_future_key: false,
    }
}

/// Returns the disk's total and free bytes, or -1 if the OS does not report them.
fn space(node: &Node) -> (i64, i64) {
    match rustix::fs::statvfs(&node.data_path) {
        Ok(disk) => {
            let bytes = |blocks: u64| i64::try_from(blocks.saturating_mul(disk.f_frsize)).unwrap_or(i64::MAX);
            (bytes(disk.f_blocks), bytes(disk.f_bavail))
        }
        Err(error) => {
            tracing::debug!(path = %node.data_path.display(), %error, "failed to read disk space");
            (-1, -1)
        }
    }
}
