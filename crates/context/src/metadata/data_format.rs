//! Raises the data directory's format when the cluster finalizes an upgrade. Only the first log directory is raised,
//! because no version opens the others without it.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use chronik_base::{sync, thread};
use chronik_log::DataDir;
use chronik_meta::Image;
use chronik_quorum::Host;

/// How long a hung disk may delay the metadata.
const WRITE_WAIT: Duration = Duration::from_secs(1);

/// The format of this node's data directory.
pub(super) struct DataFormat {
    host: Host,
    directory: PathBuf,
    durable: bool,
    /// 0 until the file has been read.
    stored: AtomicU32,
    is_writing: AtomicBool,
}

impl DataFormat {
    pub(super) fn new(host: Host, directory: PathBuf, durable: bool) -> Self {
        Self { host, directory, durable, stored: AtomicU32::new(0), is_writing: AtomicBool::new(false) }
    }

    pub(super) fn stored(&self) -> u32 {
        self.stored.load(Ordering::Acquire)
    }

    /// Raises the format to the cluster's, if that is higher. Waits for the disk for at most [`WRITE_WAIT`].
    pub(super) fn follow(self: &Arc<Self>, image: &Image) {
        let needed = image.data_format();
        if needed <= self.stored() || self.is_writing.swap(true, Ordering::AcqRel) {
            return;
        }
        let ((done, written), format) = (sync::channel(), self.clone());
        let write = move || {
            format.raise(needed);
            format.is_writing.store(false, Ordering::Release);
            let _ = done.send(());
        };
        match thread::spawn("data-format", write) {
            Ok(_) => _ = written.recv_timeout(WRITE_WAIT),
            Err(_) => self.is_writing.store(false, Ordering::Release),
        }
    }

    fn raise(&self, needed: u32) {
        match DataDir::raise_format(&self.host, &self.directory, needed, self.durable) {
            Ok(format) => self.stored.store(format, Ordering::Release),
            // The metadata keeps earlier versions out meanwhile.
            Err(error) => {
                tracing::warn!(%error, "failed to raise the data format; retrying with the next metadata change");
            }
        }
    }
}
