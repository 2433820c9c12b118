//! The definition of consumer lag.

/// Returns a group's lag in a partition, in offsets. A commit beyond the end, as after a truncation, gives 0. A partition
/// without a committed offset has no lag. Metrics, the CLI, the HTTP APIs and the console all use this function.
pub fn consumer_lag(committed: i64, end: i64) -> i64 {
    end.saturating_sub(committed).max(0)
}
