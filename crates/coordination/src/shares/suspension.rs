//! Suspends waiting records that cannot be read, such as retries that are only in an unreachable bucket, and finds out
//! which of them can be read again. Meanwhile the partition's other records are delivered.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::{Backoff, random};
use chronik_coordinator::share_partition::SharePartition;
use chronik_log::ReadRequest;
use chronik_partitions::Partition;
use chronik_records::Batches;

use super::{LedSharePartition, ShareGroups};

/// How long a read from the object store may delay the other records.
pub(super) const SLOW_READ: Duration = Duration::from_secs(1);
/// The delays after failed test reads.
const BACKOFF: Backoff = Backoff::from_millis(20, 500);
/// The delay after a successful one.
const RESUME_DELAY: Duration = Duration::from_millis(20);

/// Suspends the record at `offset`, and those that probably share its fault.
pub(super) fn suspend(machine: &mut SharePartition, partition: &Partition, offset: i64) {
    let local_start = partition.local_start();
    machine.suspend_below(if offset < local_start { local_start } else { i64::MAX });
}

/// Picks a suspended record. The first shows that an outage has ended, and the others find the end of a damaged part.
fn pick(machine: &SharePartition, turn: u64) -> Option<i64> {
    match turn % 3 {
        0 => machine.suspended().map(|(first, _)| first).min(),
        1 => machine.suspended().map(|(_, last)| last).max(),
        _ => {
            let at = random::u64().checked_rem(machine.suspended().count() as u64)?;
            let (first, last) = machine.suspended().nth(at as usize)?;
            first.checked_add_unsigned(random::u64() % (last.abs_diff(first) + 1))
        }
    }
}

impl ShareGroups {
    /// Tests suspended records until none is due, or the partition is closed.
    pub(super) async fn resume_records(self: Arc<Self>, led: Arc<LedSharePartition>) {
        let mut backoff = BACKOFF;
        for turn in 0.. {
            let picked = led.change(|loaded| {
                loaded.machine.delete_before(led.partition.log_start());
                let picked = pick(&loaded.machine, turn);
                if picked.is_none() {
                    loaded.machine.resume_from(0);
                    loaded.read_error = None;
                }
                picked
            });
            let Some((Some(offset), _)) = picked else { return led.wake_fetches() };
            let mut read = std::pin::pin!(self.test_read(&led.partition, offset));
            let result = match tokio::time::timeout(SLOW_READ, &mut read).await {
                Ok(result) => result,
                Err(_) => {
                    self.note_unreadable(&led, offset, format!("a read takes more than {SLOW_READ:?}"));
                    read.await
                }
            };
            let delay = match result {
                Ok(()) => {
                    led.change(|loaded| loaded.machine.resume_from(offset));
                    led.wake_fetches();
                    backoff = BACKOFF;
                    RESUME_DELAY
                }
                Err(error) => {
                    self.note_unreadable(&led, offset, error);
                    backoff.on_failure()
                }
            };
            tokio::time::sleep(delay).await;
        }
    }

    async fn test_read(&self, partition: &Arc<Partition>, offset: i64) -> Result<(), String> {
        let request = ReadRequest {
            offset,
            max_bytes: 0,
            upper_bound: partition.high_watermark(),
            at_least_one: true,
            is_committed: false,
            verifies: true,
        };
        let read = self.groups.replicas.reader().read_batches(partition, request).await;
        let (bytes, _) = read.map_err(|error| error.to_string())?;
        for batch in Batches::new(&bytes) {
            batch.map_err(|error| error.to_string())?.verify_crc().map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    /// Logs the first failure of a suspension.
    fn note_unreadable(&self, led: &LedSharePartition, offset: i64, error: String) {
        if let Some((None, _)) = led.change(|loaded| loaded.read_error.replace(error.clone())) {
            led.wake_fetches();
            if let Some(suppressed) = self.log_line.allow(self.groups.node.now_ms()) {
                tracing::warn!(suppressed, group = ?led.group, topic = %led.partition.topic, partition = led.partition.index, offset, error, "failed to read waiting records of a share group; delivering the others");
            }
        }
    }
}
