//! A snapshot of a partition's producers, for writing or reading a checkpoint (`docs/internals/storage-format.md`).
//!
//! A checkpoint holds the snapshots of all its partitions until it is written. So a snapshot is delta-encoded, at about
//! a quarter of its stored size, and is expanded only while it is written.

use std::borrow::Cow;
use std::collections::BTreeMap;

use bytes::{Buf, BufMut};

use super::PartitionProducers;
use super::entry::{BatchMark, ProducerEntry, TransactionRange};
use super::table::ProducerTable;
use super::transactions::PartitionTransactions;

/// Stored sizes: a producer without its batches, one of its batches, and its transactional state.
const PRODUCER_BYTES: usize = 19;
const BATCH_BYTES: usize = 24;
const TRANSACTIONAL_BYTES: usize = 29;
/// How the absence of an open transaction is stored.
const NOT_OPEN: TransactionRange = TransactionRange { first: -1, last: -1 };

/// Producers, ordered by id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ProducerSnapshot {
    /// For each producer a row of eight numbers, then a row of four for each of its batches. See [`put_row`].
    rows: Vec<u8>,
    count: u32,
    /// Producers with transactional state.
    transactional: u32,
}

/// Appends each number as a zigzag varint of its difference to the same column of the previous row.
fn put_row<const N: usize>(out: &mut Vec<u8>, previous: &mut [i64; N], row: [i64; N]) {
    for (before, number) in previous.iter().zip(row) {
        let delta = number.wrapping_sub(*before);
        let mut rest = ((delta << 1) ^ (delta >> 63)) as u64;
        while rest >= 0x80 {
            out.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        out.push(rest as u8);
    }
    *previous = row;
}

fn take_row<const N: usize>(bytes: &mut &[u8], previous: &mut [i64; N]) -> Option<[i64; N]> {
    for number in previous.iter_mut() {
        let mut zigzag = 0u64;
        for shift in (0..64).step_by(7) {
            let byte = *bytes.split_off_first()?;
            zigzag |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                break;
            }
        }
        *number = number.wrapping_add((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64));
    }
    Some(*previous)
}

impl ProducerSnapshot {
    /// The producers must be ordered by id.
    pub(crate) fn new<'a>(all: impl Iterator<Item = (i64, Cow<'a, ProducerEntry>)>) -> Self {
        // Enough for producers with one batch, so that the buffer rarely has to be copied.
        let rows = Vec::with_capacity(all.size_hint().1.unwrap_or(0) * 16);
        let mut new = Self { rows, ..Self::default() };
        let (mut previous, mut previous_batch) = ([0; 8], [0; 4]);
        for (id, p) in all {
            let open = p.transaction.unwrap_or(NOT_OPEN);
            let (epoch, coordinator_epoch) = (p.epoch.into(), p.coordinator_epoch.into());
            let (from_zero, batches) = (p.from_zero.into(), p.batches.len() as i64);
            let row =
                [id, epoch, p.last_append_ms, coordinator_epoch, from_zero, open.first, open.last, batches];
            put_row(&mut new.rows, &mut previous, row);
            for b in &p.batches {
                let row = [b.first_sequence.into(), b.last_sequence.into(), b.base_offset, b.last_offset];
                put_row(&mut new.rows, &mut previous_batch, row);
            }
            new.count += 1;
            new.transactional += u32::from(p.is_transactional());
        }
        new
    }

    fn iter(&self) -> impl Iterator<Item = (i64, ProducerEntry)> {
        let (mut rest, mut previous, mut previous_batch) = (&self.rows[..], [0; 8], [0; 4]);
        std::iter::from_fn(move || {
            let [id, epoch, last_append_ms, coordinator_epoch, from_zero, first, last, count] =
                take_row(&mut rest, &mut previous)?;
            let mut batches = Vec::with_capacity(count as usize);
            for _ in 0..count {
                let [first, last, base_offset, last_offset] = take_row(&mut rest, &mut previous_batch)?;
                let (first_sequence, last_sequence) = (first as i32, last as i32);
                batches.push(BatchMark { first_sequence, last_sequence, base_offset, last_offset });
            }
            let producer = ProducerEntry {
                transaction: (first >= 0).then_some(TransactionRange { first, last }),
                coordinator_epoch: coordinator_epoch as i32,
                from_zero: from_zero != 0,
                ..ProducerEntry::new(epoch as i16, last_append_ms, batches)
            };
            Some((id, producer))
        })
    }

    /// Returns whether any producer has transactional state.
    pub(crate) fn has_transactions(&self) -> bool {
        self.transactional > 0
    }

    /// Writes the stored form: the list of all producers, and `with_transactions` that of the transactional ones.
    pub(crate) fn write(&self, with_transactions: bool, sink: &mut dyn FnMut(&[u8])) {
        let mut out = Vec::new();
        sink(&self.count.to_le_bytes());
        for (id, producer) in self.iter() {
            out.clear();
            out.put_i64_le(id);
            out.put_i16_le(producer.epoch);
            out.put_i64_le(producer.last_append_ms);
            out.put_u8(producer.batches.len().min(255) as u8);
            for batch in producer.batches.iter().take(255) {
                out.put_i32_le(batch.first_sequence);
                out.put_i32_le(batch.last_sequence);
                out.put_i64_le(batch.base_offset);
                out.put_i64_le(batch.last_offset);
            }
            sink(&out);
        }
        if !with_transactions {
            return;
        }
        sink(&self.transactional.to_le_bytes());
        for (id, producer) in self.iter().filter(|(_, producer)| producer.is_transactional()) {
            let open = producer.transaction.unwrap_or(NOT_OPEN);
            out.clear();
            out.put_i64_le(id);
            out.put_i64_le(open.first);
            out.put_i64_le(open.last);
            out.put_i32_le(producer.coordinator_epoch);
            out.put_u8(u8::from(producer.from_zero));
            sink(&out);
        }
    }

    /// Reads the stored form from the front of `bytes`. `None` if it is malformed.
    pub(crate) fn read(bytes: &mut &[u8], with_transactions: bool) -> Option<Self> {
        let count = bytes.try_get_u32_le().ok()?;
        let mut producers = *bytes;
        for _ in 0..count {
            let batches = usize::from(*bytes.get(PRODUCER_BYTES - 1)?);
            *bytes = bytes.get(PRODUCER_BYTES + batches * BATCH_BYTES..)?;
        }
        let transactional_count = if with_transactions { bytes.try_get_u32_le().ok()? } else { 0 };
        let mut transactional = bytes.split_off(..transactional_count as usize * TRANSACTIONAL_BYTES)?;
        let all = (0..count).map_while(|_| read_producer(&mut producers, &mut transactional).ok());
        let snapshot = Self::new(all.map(|(id, producer)| (id, Cow::Owned(producer))));
        transactional.is_empty().then_some(snapshot)
    }
}

/// Reads the next producer, and its transactional state if that is next in the second list.
fn read_producer(
    bytes: &mut &[u8],
    transactional: &mut &[u8],
) -> Result<(i64, ProducerEntry), bytes::TryGetError> {
    let (id, epoch, last_append_ms) =
        (bytes.try_get_i64_le()?, bytes.try_get_i16_le()?, bytes.try_get_i64_le()?);
    let mut batches = Vec::new();
    for _ in 0..bytes.try_get_u8()? {
        batches.push(BatchMark {
            first_sequence: bytes.try_get_i32_le()?,
            last_sequence: bytes.try_get_i32_le()?,
            base_offset: bytes.try_get_i64_le()?,
            last_offset: bytes.try_get_i64_le()?,
        });
    }
    let mut producer = ProducerEntry::new(epoch, last_append_ms, batches);
    if let Some(rest) = transactional.strip_prefix(&id.to_le_bytes()) {
        *transactional = rest;
        let open = TransactionRange {
            first: transactional.try_get_i64_le()?,
            last: transactional.try_get_i64_le()?,
        };
        producer.transaction = (open.first >= 0).then_some(open);
        producer.coordinator_epoch = transactional.try_get_i32_le()?;
        producer.from_zero = transactional.try_get_u8()? != 0;
    }
    Ok((id, producer))
}

impl PartitionProducers {
    /// Restores the state from a checkpoint.
    pub(crate) fn restore(snapshot: &ProducerSnapshot, transactions: PartitionTransactions) -> Self {
        let mut by_id = ProducerTable::default();
        for (id, producer) in snapshot.iter() {
            by_id.get_or_insert(id, || producer);
        }
        let mut restored = Self { by_id, transactions, ..Self::default() };
        restored.open_again();
        restored
    }

    /// Returns the sequences below `end` of the `most` producers that wrote last, for a replica that starts there. No
    /// transaction that is still open may begin below `end`.
    pub(crate) fn sequences_below(&self, end: i64, most: usize) -> ProducerSnapshot {
        let below = |(id, known): (i64, Cow<'_, ProducerEntry>)| {
            // The replica does not learn which transactions were aborted, so it must not see duplicates of those.
            let is_kept = |batch: &&BatchMark| {
                batch.last_offset < end
                    && !(known.is_transactional()
                        && self.transactions.aborted.may_have(id, batch.last_offset))
            };
            let stop = known.batches.iter().rposition(|batch| batch.last_offset < end)?;
            let mut batches: Vec<_> =
                known.batches.get(..=stop)?.iter().rev().take_while(is_kept).copied().collect();
            batches.reverse();
            let last = batches.last()?.last_offset;
            Some((last, id, ProducerEntry::new(known.epoch, known.last_append_ms, batches)))
        };
        let mut latest = BTreeMap::new();
        for (last, id, producer) in self.by_id.iter().filter_map(below) {
            latest.insert((last, id), producer);
            if latest.len() > most {
                latest.pop_first();
            }
        }
        let by_id: BTreeMap<_, _> = latest.into_iter().map(|((_, id), producer)| (id, producer)).collect();
        ProducerSnapshot::new(by_id.iter().map(|(id, producer)| (*id, Cow::Borrowed(producer))))
    }

    /// Returns the producers and their transactions as of log end offset `end`.
    pub(crate) fn as_of(&self, end: i64) -> (ProducerSnapshot, PartitionTransactions) {
        // Only the producers that a truncation to `end` can change are copied.
        let mut then = Self { transactions: self.transactions.without_guards(), ..Self::default() };
        let ended_later = self.transactions.ended().iter().filter(|ended| ended.marker >= end);
        let ended_later = ended_later
            .filter_map(|ended| self.by_id.get(ended.producer_id).map(|known| (ended.producer_id, known)));
        let wrote_later = self.by_id.iter().filter(|(_, known)| {
            known.transaction.is_some() || known.batches.last().is_some_and(|last| last.last_offset >= end)
        });
        for (id, known) in wrote_later.chain(ended_later) {
            then.by_id.get_or_insert(id, || known.into_owned());
        }
        then.truncate(end);
        let mut ids = Vec::with_capacity(self.by_id.len());
        ids.extend(self.by_id.ids());
        // An expired producer comes back if its transaction is open again.
        ids.extend(then.by_id.ids().filter(|id| !self.by_id.contains(*id)));
        ids.sort_unstable();
        let all = ids.iter().filter_map(|&id| Some((id, then.by_id.get(id).or_else(|| self.by_id.get(id))?)));
        (ProducerSnapshot::new(all), then.transactions)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn producer() -> impl Strategy<Value = ProducerEntry> {
        let batch = any::<(i32, i32, i64, i64)>().prop_map(
            |(first_sequence, last_sequence, base_offset, last_offset)| BatchMark {
                first_sequence,
                last_sequence,
                base_offset,
                last_offset,
            },
        );
        let transactional =
            prop::option::of((prop::option::of((0..i64::MAX, any::<i64>())), 0..i32::MAX, any::<bool>()));
        (any::<(i16, i64)>(), prop::collection::vec(batch, 0..3), transactional).prop_map(
            |((epoch, time), batches, transactional)| {
                let (open, coordinator_epoch, from_zero) = transactional.unwrap_or((None, -1, false));
                let transaction = open.map(|(first, last)| TransactionRange { first, last });
                ProducerEntry {
                    transaction,
                    coordinator_epoch,
                    from_zero,
                    ..ProducerEntry::new(epoch, time, batches)
                }
            },
        )
    }

    proptest! {
        #[test]
        fn producers_survive_the_stored_form(all in prop::collection::btree_map(any::<i64>(), producer(), 0..6)) {
            let snapshot = ProducerSnapshot::new(all.iter().map(|(id, producer)| (*id, Cow::Borrowed(producer))));
            let mut stored = Vec::new();
            snapshot.write(true, &mut |bytes| stored.extend_from_slice(bytes));
            let mut rest = &stored[..];
            let read = ProducerSnapshot::read(&mut rest, true).unwrap();
            prop_assert!(rest.is_empty() && read.iter().eq(all));
            for cut in 0..stored.len() {
                prop_assert_eq!(ProducerSnapshot::read(&mut &stored[..cut], true), None);
            }
        }
    }

    #[test]
    fn a_producer_with_one_batch_takes_about_twelve_bytes() {
        let producer = |id| {
            let batch = BatchMark { first_sequence: 0, last_sequence: 0, base_offset: id, last_offset: id };
            (id, Cow::Owned(ProducerEntry::new(0, 1_700_000_000_000 + id, vec![batch])))
        };
        assert_eq!(ProducerSnapshot::new((0..1_000).map(producer)).rows.len() / 1_000, 12);
    }
}
