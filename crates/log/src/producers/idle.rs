//! Producers that sent nothing for long.
//!
//! After `producer.id.expiration.ms` a producer counts as forgotten: it goes on with whatever sequence it
//! has. But a node that leads since a moment ago can't take any sequence: what comes before may still be
//! under way to the leader before, and would find its place taken. So that a producer which was only idle
//! need not wait until that is ruled out, a partition remembers the last ones beyond that time: who goes on
//! where it stopped lacks nothing.

use chronik_records::BatchHeader;

use super::{PartitionProducers, ProducerEntry, SequenceError};

/// Idle producers that a partition remembers.
const REMEMBERED: usize = 32;

/// What to say of a batch that may be appended because its producer was idle for so long that any sequence
/// will do, at a node that leads since `led.0`, from offset `led.1` on, where it comes ahead of others of its
/// producer.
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

/// Forgets producers that sent nothing for `expire_ms`, but for the last [`REMEMBERED`], of which it keeps
/// the last batch. One with an open transaction is not idle.
pub(crate) fn forget_producers(producers: &mut PartitionProducers, now_ms: i64, expire_ms: i64) {
    let is_idle = |known: &ProducerEntry| known.is_expired(now_ms, expire_ms);
    let idle = producers.by_id.iter().filter(|(_, known)| is_idle(known));
    let mut idle: Vec<i64> = idle.map(|(_, known)| now_ms.saturating_sub(known.last_append_ms)).collect();
    idle.sort_unstable();
    // Of those that are equally old all go, or there could be any number.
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
        // As after a start that had nothing but the segments to learn from.
        for id in 0..100 {
            producers.insert(id, ProducerEntry::new(0, 500, Vec::new()));
        }
        forget_producers(&mut producers, 1_000, 99);
        assert_eq!(ids(&producers), []);
    }
}
