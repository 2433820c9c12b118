//! Writes the table on a thread of its own, so that a first directory that hangs does not hold the table's lock, and
//! with it all metadata changes, for longer than `log.dir.io.timeout.ms`.

use std::io;
use std::path::Path;
use std::sync::mpsc::RecvTimeoutError;
use std::time::Duration;

use chronik_base::{sync, thread};
use chronik_files::FileError;

use super::{LogDirs, Placement, error};
use crate::disk::Disk;

const CHECK_INTERVAL: Duration = Duration::from_millis(50);

impl LogDirs {
    /// Runs `write` with the first directory's disk and path. An error with the action "write" means that it did not
    /// begin. After any other, it may still take effect.
    pub(super) fn write_in_first<T: Send + 'static>(
        &self,
        placement: &mut Placement,
        write: impl FnOnce(&dyn Disk, &Path) -> T + Send + 'static,
    ) -> Result<T, FileError> {
        let error = |action, source| FileError { action, path: self.first.join(error::TABLE), source };
        let timed_out = |action| error(action, io::ErrorKind::TimedOut.into());
        placement.abandoned_write.take_if(|thread| thread.is_finished());
        let first = self.managers.first().filter(|first| !first.is_stalled());
        let first =
            first.filter(|_| placement.abandoned_write.is_none()).ok_or_else(|| timed_out("write"))?;
        let ((sender, result), disk, path) = (sync::channel(), first.disk(), self.first.clone());

        let thread = thread::spawn("log-dir-table", move || drop(sender.send(write(&*disk, &path))))
            .map_err(|e| error("write", e))?;
        loop {
            match result.recv_timeout(CHECK_INTERVAL) {
                Ok(written) => return Ok(written),
                Err(RecvTimeoutError::Timeout) if !first.is_stalled() => {}
                Err(_) => {
                    placement.abandoned_write = Some(thread);
                    return Err(timed_out("finish writing"));
                }
            }
        }
    }
}
