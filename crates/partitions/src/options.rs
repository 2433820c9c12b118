//! Derives the log's options and the throttle rates from the node's settings.

use chronik_config::NodeConfig;
use chronik_log::{CleanerOptions, ScrubberOptions};

/// The value that Kafka's tools use for unlimited.
const NO_LIMIT: u64 = i64::MAX as u64;

pub(crate) fn cleaner_options(config: &NodeConfig) -> CleanerOptions {
    CleanerOptions {
        enabled: config.log_cleaner_enable,
        backoff_ms: config.log_cleaner_backoff_ms,
        dedupe_buffer_bytes: config.log_cleaner_dedupe_buffer_size,
        io_bytes_per_second: config.log_cleaner_io_max_bytes_per_second,
    }
}

pub(crate) fn scrubber_options(config: &NodeConfig) -> ScrubberOptions {
    ScrubberOptions {
        io_bytes_per_second: config.log_scrubber_io_max_bytes_per_second,
        interval_ms: config.log_scrubber_interval_ms,
    }
}

/// Returns the rate of moves between log directories in bytes per second, or 0 for unlimited.
pub(crate) fn move_rate(config: &NodeConfig) -> u64 {
    match config.replica_alter_log_dirs_io_max_bytes_per_second {
        NO_LIMIT.. => 0,
        rate => rate.max(1),
    }
}

/// Returns the rate for catching-up followers in bytes per second, or 0 for unlimited.
pub(crate) fn throttle_rate(config: &NodeConfig) -> u64 {
    match (config.replication_throttle_bytes_per_sec, config.leader_replication_throttled_rate) {
        (0, NO_LIMIT..) => 0,
        (0, rate) => rate.max(1),
        (own, rate) => own.min(rate.max(1)),
    }
}
