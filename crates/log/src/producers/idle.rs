//! Idle producers.
//!
//! A producer expires after `producer.id.expiration.ms`, and may then continue with any sequence. But a new leader
//! cannot accept any sequence: earlier batches may still be in flight to the previous leader, and would then be out of
//! order. So that a merely idle producer need not wait until that is ruled out, a partition remembers its latest
//! producers beyond their expiry. One that continues where it stopped has no missing batches.

use chronik_records::BatchHeader;

use super::{PartitionProducers, ProducerEntry, SequenceError};

/// Idle producers that a partition remembers.
const REMEMBERED: usize = 32;

/// Returns the error for an expired producer's batch, otherwise valid with any sequence, that overtakes earlier
/// batches. This node has led since time `led.0` and offset `led.1`.
pub(crate) fn comes_ahead(
    producers: &PartitionProducers,
    batch: &BatchHeader,
    led: (i64, i64),
    now_ms: i64,
) -> Option<SequenceError> {
    let (since_ms, led_from) = led;
    let ahead = producers.sent_ahead(batch, led_from, since_ms, now_ms)?;
    matches!(producers.check(batch, now_ms, i64::MAX), Err(SequenceError::OutOfOrder { .. })).then_some(ahead)
}

/// Expires producers that were idle for `expire_ms`, except the latest [`REMEMBERED`], of which the last batch is
/// retained. A producer with an open transaction is never idle.
pub(crate) fn forget_producers(producers: &mut PartitionProducers, now_ms: i64, expire_ms: i64) {
    let is_idle = |known: &ProducerEntry| known.is_expired(now_ms, expire_ms);
    let idle = producers.by_id.iter().filter(|(_, known)| is_idle(known));
    let mut idle: Vec<i64> = idle.map(|(_, known)| now_ms.saturating_sub(known.last_append_ms)).collect();
    idle.sort_unstable();
    // Ties all expire, or the number retained would be unbounded.
    let oldest = idle.get(REMEMBERED).map_or(i64::MAX, |first_out| (first_out - 1).max(expire_ms));
    producers.expire(now_ms, oldest);
    producers.by_id.update_all(|_, known| {
        let earlier = known.batches.len().saturating_sub(1);
        if earlier > 0 && is_idle(known) {
            known.batches.drain(..earlier);
            known.run_first = known.batches.first().map_or(0, |last| last.first_sequence);
            known.from_zero = false;
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_idle_producers_are_remembered() {
        let mut producers = PartitionProducers::default();
        for id in 0..100 {
            producers.insert(id, ProducerEntry::new(0, id, Vec::new()));
        }
        let ids = |producers: &PartitionProducers| {
            producers.infos().iter().map(|p| p.producer_id).collect::<Vec<_>>()
        };
        // 50 of them are not idle.
        forget_producers(&mut producers, 149, 99);
        assert_eq!(ids(&producers), (18..100).collect::<Vec<_>>());
        forget_producers(&mut producers, 1_000, 99);
        assert_eq!(ids(&producers), (68..100).collect::<Vec<_>>());
        // As after a rebuild from the segments.
        for id in 0..100 {
            producers.insert(id, ProducerEntry::new(0, 500, Vec::new()));
        }
        forget_producers(&mut producers, 1_000, 99);
        assert_eq!(ids(&producers), []);
    }
}
