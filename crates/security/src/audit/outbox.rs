//! The queue of records for the audit topic. Requests only enqueue, and one task dequeues.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use chronik_base::sync::Mutex;
use chronik_base::{LogLimiter, Timestamp};
use tokio::sync::Notify;

use super::record::AuditRecord;

/// The queue's capacity: 8 MiB.
const BYTES_MAX: usize = 8 << 20;
/// The share of the capacity for rejected requests, so that an unauthorized client cannot crowd out real changes.
const REFUSED_BYTES_MAX: usize = BYTES_MAX / 2;
/// A record that cannot be written for this long is dropped: 10 min.
const WAIT_MAX_MS: u64 = 600_000;
/// The approximate size of one write.
const BATCH_BYTES: usize = 256 << 10;

/// A serialized audit record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncodedAuditRecord {
    /// When the change was audited, in milliseconds since the Unix epoch.
    pub time: Timestamp,
    /// The record's value in the audit topic.
    pub json: Bytes,
    /// When the record was enqueued, on the monotonic clock.
    since_ms: u64,
}

impl EncodedAuditRecord {
    /// Returns how long the record has been queued.
    pub fn waited_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.since_ms)
    }
}

/// The queue of records for the audit topic.
#[derive(Debug, Default)]
pub struct Outbox {
    queue: Mutex<OutboxQueue>,
    changed: Notify,
    is_closed: AtomicBool,
    written: AtomicU64,
    dropped: AtomicU64,
    drop_line: LogLimiter,
}

/// The queued records, oldest first.
#[derive(Debug, Default)]
struct OutboxQueue {
    waiting: VecDeque<EncodedAuditRecord>,
    bytes: usize,
}

impl OutboxQueue {
    /// Enqueues a record. Returns whether there was room.
    fn put(&mut self, record: EncodedAuditRecord, is_refused: bool) -> bool {
        let limit = if is_refused { REFUSED_BYTES_MAX } else { BYTES_MAX };
        let bytes = self.bytes + record.json.len();
        if bytes > limit {
            return false;
        }
        self.bytes = bytes;
        self.waiting.push_back(record);
        true
    }

    /// Removes the oldest records.
    fn remove(&mut self, count: usize) {
        let removed = self.waiting.drain(..count.min(self.waiting.len()));
        self.bytes -= removed.map(|record| record.json.len()).sum::<usize>();
    }

    /// Removes expired records and returns their count.
    fn expire(&mut self, now_ms: u64) -> usize {
        let is_old = |record: &&EncodedAuditRecord| record.waited_ms(now_ms) >= WAIT_MAX_MS;
        let count = self.waiting.iter().take_while(is_old).count();
        self.remove(count);
        count
    }

    /// Returns the oldest records, up to one batch, without removing them.
    fn next(&self) -> Vec<EncodedAuditRecord> {
        let mut bytes = 0;
        let fits = |record: &&EncodedAuditRecord| {
            let is_first = bytes == 0;
            bytes += record.json.len();
            is_first || bytes <= BATCH_BYTES
        };
        self.waiting.iter().take_while(fits).cloned().collect()
    }
}

impl Outbox {
    pub(super) fn put(&self, record: &AuditRecord<'_>, time: Timestamp, now_ms: u64, is_done: bool) {
        let Ok(json) = serde_json::to_vec(record) else { return };
        let record = EncodedAuditRecord { time, json: json.into(), since_ms: now_ms };
        if self.queue.lock().put(record, !is_done) {
            self.changed.notify_one();
        } else {
            self.drop_records(1, now_ms, "the queue is full");
        }
    }

    /// Waits for records to write. They stay queued until [`Outbox::on_written`]. Returns `None` once the outbox is
    /// closed and empty.
    pub async fn next(&self, now_ms: impl Fn() -> u64) -> Option<Vec<EncodedAuditRecord>> {
        loop {
            let (next, expired) = {
                let mut queue = self.queue.lock();
                let expired = queue.expire(now_ms());
                (queue.next(), expired)
            };
            self.drop_records(expired, now_ms(), "they could not be written for 10 min");
            if !next.is_empty() {
                return Some(next);
            }
            if self.is_closed.load(Ordering::Acquire) {
                return None;
            }
            self.changed.notified().await;
        }
    }

    /// Removes the first `count` records, which are now in the topic.
    pub fn on_written(&self, count: usize) {
        self.queue.lock().remove(count);
        self.written.fetch_add(count as u64, Ordering::Relaxed);
    }

    /// Closes the outbox to new records.
    pub fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        self.changed.notify_one();
    }

    /// Drops the remaining records at shutdown.
    pub fn give_up(&self, now_ms: u64) {
        let left = std::mem::take(&mut *self.queue.lock()).waiting.len();
        self.drop_records(left, now_ms, "the node shut down before they could be written");
    }

    /// Returns the numbers of written and dropped records.
    pub(super) fn counts(&self) -> (u64, u64) {
        (self.written.load(Ordering::Relaxed), self.dropped.load(Ordering::Relaxed))
    }

    fn drop_records(&self, count: usize, now_ms: u64, why: &str) {
        if count == 0 {
            return;
        }
        let dropped = self.dropped.fetch_add(count as u64, Ordering::Relaxed) + count as u64;
        if self.drop_line.allow(now_ms).is_some() {
            tracing::warn!(
                dropped,
                reason = why,
                "dropped records for audit.topic; the changes are still in the log"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(size: usize, since_ms: u64) -> EncodedAuditRecord {
        EncodedAuditRecord { time: 0, json: vec![b'x'; size].into(), since_ms }
    }

    #[test]
    fn refused_requests_leave_room_for_changes() {
        let mut queue = OutboxQueue::default();
        let mut count =
            |is_refused| (0..100).take_while(|_| queue.put(record(1 << 20, 0), is_refused)).count();
        assert_eq!((count(true), count(false)), (4, 4));
        queue.remove(3);
        assert_eq!((queue.waiting.len(), queue.bytes), (5, 5 << 20));
    }

    #[test]
    fn expired_records_are_dropped_first() {
        let mut queue = OutboxQueue::default();
        for since_ms in [0, 5, 10] {
            assert!(queue.put(record(1, since_ms), false));
        }
        assert_eq!(queue.expire(WAIT_MAX_MS + 5), 2);
        assert_eq!(queue.next(), [record(1, 10)]);
    }

    #[test]
    fn a_batch_is_bounded() {
        let mut queue = OutboxQueue::default();
        for _ in 0..5 {
            assert!(queue.put(record(100 << 10, 0), false));
        }
        assert_eq!(queue.next().len(), 2);
    }
}
