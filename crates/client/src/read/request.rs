//! The options and parts of a Fetch request.

use std::time::Duration;

use chronik_protocol::Str;
use chronik_protocol::messages::fetch::{FetchPartition, FetchTopic};

/// Fetch options.
#[derive(Clone, Debug)]
pub struct ReadOptions {
    /// The maximum record bytes per response.
    pub max_bytes: i32,
    /// The maximum record bytes per partition in one response.
    pub partition_max_bytes: i32,
    /// How long the broker may wait for records.
    pub max_wait: Duration,
    /// Reads only committed records: waits for open transactions, and skips aborted ones (`isolation.level`).
    pub read_committed: bool,
}

impl Default for ReadOptions {
    fn default() -> Self {
        Self {
            max_bytes: 32 << 20,
            partition_max_bytes: 8 << 20,
            max_wait: Duration::from_millis(500),
            read_committed: true,
        }
    }
}

pub(super) fn fetch_topic(topic: &str, partitions: Vec<FetchPartition>) -> FetchTopic {
    FetchTopic { topic: Str::from(topic), partitions, ..Default::default() }
}
