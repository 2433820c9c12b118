//! Decompresses large batches one at a time. In a node, many HTTP requests may read the same few kilobytes that expand
//! to `max.decompressed.bytes`.

use chronik_records::Record;
use tokio::runtime::Handle;
use tokio::sync::{Mutex, MutexGuard};

use crate::{ClientError, FetchedPartition};

/// Batches that decompress to at most this size never wait.
const CONCURRENT_BATCH_BYTES_MAX: usize = 2 << 20;

async fn turn() -> MutexGuard<'static, ()> {
    static LARGE_BATCH: Mutex<()> = Mutex::const_new(());
    // `lock` may yield even if it is free, and a lone reader must not be cancelled between two records.
    tokio::task::unconstrained(LARGE_BATCH.lock()).await
}

impl FetchedPartition {
    /// Like [`FetchedPartition::visit`], but waits for its turn before a large batch.
    pub(super) async fn visit_in_turn(
        &self,
        next: &mut i64,
        mut visit: impl FnMut(&Record<'_>) -> bool,
    ) -> Result<(), ClientError> {
        if self.visit_within(CONCURRENT_BATCH_BYTES_MAX, next, &mut visit).is_ok() {
            return Ok(());
        }
        let _turn = turn().await;
        self.visit(next, visit)
    }

    /// Like [`FetchedPartition::visit`], but blocks for its turn before a large batch. The thread must have entered a
    /// runtime, and not be one of its workers.
    ///
    /// # Errors
    /// As [`FetchedPartition::visit`].
    pub fn visit_blocking(
        &self,
        next: &mut i64,
        mut visit: impl FnMut(&Record<'_>) -> bool,
    ) -> Result<(), ClientError> {
        self.visit_within(CONCURRENT_BATCH_BYTES_MAX, next, &mut visit).or_else(|_| {
            let _turn = Handle::current().block_on(turn());
            self.visit(next, visit)
        })
    }

    /// Waits for the turn if any batch is large. Keep it while visiting the records.
    pub async fn decompression_turn(&self) -> Option<MutexGuard<'static, ()>> {
        self.visit_within(CONCURRENT_BATCH_BYTES_MAX, &mut 0, |_| true).err()?;
        Some(turn().await)
    }
}
