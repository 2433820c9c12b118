//! Opens and recovers the log, before the metadata and the replicas exist.

use std::sync::Arc;

use chronik_base::{Clock, random};
use chronik_config::{Flush, NodeConfig};
use chronik_log::disk::Disk;
use chronik_log::{
    DirError, DirOptions, DirOwner, FlushMode, FoundDirs, LogDirs, LogOptions, RecoverySummary,
};

use super::log_events::LogEvents;
use crate::options::{cleaner_options, scrubber_options};

/// The node's log, opened and recovered.
pub struct OpenLog {
    pub(crate) log: LogDirs,
    pub(crate) events: Arc<LogEvents>,
    pub(crate) recovery: RecoverySummary,
}

impl OpenLog {
    /// Returns the host for other files in the first directory, so that its watchdog sees their I/O.
    pub fn first_host(&self) -> chronik_quorum::Host {
        self.log.managers().first().map(|first| chronik_quorum::Host::on(first.disk())).unwrap_or_default()
    }

    /// Opens and recovers the logs in all directories.
    pub fn open(
        dirs: FoundDirs,
        disk: Arc<dyn Disk>,
        owner: DirOwner,
        config: &NodeConfig,
        clock: Arc<dyn Clock>,
    ) -> Result<(Self, RecoverySummary), DirError> {
        let events = Arc::new(LogEvents::default());
        let options = LogOptions {
            flush: match config.flush {
                Flush::Disk => FlushMode::Disk,
                Flush::Os => FlushMode::Os,
            },
            flush_ms: config.flush_ms,
            journal_segment_bytes: config.journal_segment_bytes,
            journal_memory_bytes: config.journal_memory_bytes,
            checkpoint_interval_ms: config.checkpoint_interval_ms,
            retention_check_ms: config.log_retention_check_interval_ms,
            max_open_files: config.max_open_files,
            direct_bytes: config.journal_direct_bytes,
            producer_id_expiration_ms: config.producer_id_expiration_ms,
            is_replicated: true,
            keeps_reserve: true,
            io_timeout_ms: Some(config.log_dir_io_timeout_ms),
            ..LogOptions::default()
        };
        let (log, recovery) = LogDirs::open(
            dirs,
            DirOptions { disk, clock, log: options, listener: events.clone(), owner, new_id: &random::uuid },
        )?;
        log.set_cleaner(&cleaner_options(config));
        log.set_max_producer_ids(config.max_producer_ids_per_node, config.max_usage_percent_per_principal);
        log.set_scrubber(&scrubber_options(config));
        Ok((Self { log, events, recovery: recovery.clone() }, recovery))
    }
}
