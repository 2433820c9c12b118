//! Raises the data directory's format when the cluster finalizes an upgrade. Only the first log directory is raised,
//! because no version opens the others without it.

use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};

use chronik_log::DataDir;
use chronik_meta::Image;
use chronik_quorum::Host;

/// The format of this node's data directory.
pub(super) struct DataFormat {
    host: Host,
    directory: PathBuf,
    durable: bool,
    /// 0 until the file has been read.
    stored: AtomicU32,
}

impl DataFormat {
    pub(super) fn new(host: Host, directory: PathBuf, durable: bool) -> Self {
        Self { host, directory, durable, stored: AtomicU32::new(0) }
    }

    pub(super) fn stored(&self) -> u32 {
        self.stored.load(Ordering::Acquire)
    }

    /// Raises the format to the cluster's, if that is higher, and then blocks on disk I/O. Calls must not overlap.
    pub(super) fn follow(&self, image: &Image) {
        let needed = image.data_format();
        if needed <= self.stored() {
            return;
        }
        match DataDir::raise_format(&self.host, &self.directory, needed, self.durable) {
            Ok(format) => self.stored.store(format, Ordering::Release),
            // The metadata keeps earlier versions out meanwhile.
            Err(error) => {
                tracing::warn!(%error, "failed to raise the data format; retrying with the next metadata change");
            }
        }
    }
}
