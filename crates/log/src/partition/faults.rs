//! Handles failed reads. One that meets corruption marks its segment as suspect, and the scrubber determines the extent at
//! once. Reads then avoid the corrupt ranges, and the rest of the log stays online.

use std::io;

use super::log::PartitionLog;
use crate::error::LogError;
use crate::segment::parse_log_name;

/// Maximum attempts of a read whose files are replaced concurrently.
pub(crate) const ATTEMPTS: usize = 4;

/// Handles the failure of a read, and returns the error to report.
pub(crate) fn on_read_error(log: &PartitionLog, error: LogError) -> LogError {
    let (path, position) = match &error {
        LogError::Damaged { path, position, .. } => (path, Some(*position)),
        LogError::Io { path, source, .. } if source.kind() == io::ErrorKind::NotFound => (path, Some(0)),
        LogError::Io { path, action: "open" | "read" | "stat" | "list", .. } if !error.is_full() => {
            (path, None)
        }
        _ => return error,
    };
    let segment = path.file_name().and_then(|name| parse_log_name(name.to_str()?));
    let state = log.lock();
    if let Some(known) = segment.zip(position).and_then(|(base, at)| state.integrity.explain(base, at)) {
        return known;
    }
    let is_failing =
        position.is_none() || state.integrity.has_unexplained_failures(log.shared.clock.monotonic_ms());
    drop(state);
    if is_failing {
        log.note_read_failure(&error.to_string());
    }
    if let Some(base) = segment {
        log.suspect(base);
    }
    error
}

/// Like `on_read_error`, for a read of the files at `version`. If they have changed since, the error is no evidence.
pub(crate) fn on_read_error_since(log: &PartitionLog, version: u64, error: LogError) -> LogError {
    if !matches!(error, LogError::Damaged { .. } | LogError::Io { .. }) || error.is_full() {
        return error;
    }
    if log.changed_since(version) {
        let source = io::Error::other("segments were replaced during the read; retry");
        return LogError::Io { action: "use", path: log.dir(), source };
    }
    on_read_error(log, error)
}

/// Takes the log offline if `error` is damage. This is for reads without which the log's state is unknown.
pub(crate) fn offline_if_damaged(log: &PartitionLog, error: LogError) -> LogError {
    let error = match error {
        LogError::Io { path, source, .. } if source.kind() == io::ErrorKind::NotFound => {
            LogError::Damaged { path, position: 0, what: "the file is missing".to_owned() }
        }
        error => error,
    };
    if matches!(error, LogError::Damaged { .. }) {
        log.take_offline(&error.to_string());
    }
    error
}
