//! A partition's producers in the form in which a checkpoint stores them (`docs/storage-format.md`).
//!
//! A checkpoint holds these bytes, and no second copy of the producer table.

use std::borrow::Cow;

use bytes::{Buf, BufMut, Bytes};

use super::table::ProducerTable;
use super::transactions::{Extent, Transactions};
use super::{BatchMark, Producer, Producers};

/// Encoded sizes: a producer without its batches, one of its batches, and its transactional state.
const PRODUCER_BYTES: usize = 19;
const BATCH_BYTES: usize = 24;
const TRANSACTIONAL_BYTES: usize = 29;

/// Two lists that each begin with their length and are ordered by producer id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ProducerSnapshot {
    /// Every producer, with its epoch and its last batches.
    pub(crate) producers: Bytes,
    /// The transactional state of those that have one; `None` if none has.
    pub(crate) transactional: Option<Bytes>,
}

impl ProducerSnapshot {
    /// Encodes producers, which must be ordered by id.
    pub(crate) fn encode<'a>(all: impl Iterator<Item = (i64, Cow<'a, Producer>)> + Clone) -> Self {
        // Exact sizes first: a growing buffer would need up to twice the memory.
        let (mut count, mut batches, mut transactional_count) = (0, 0, 0);
        for (_, producer) in all.clone() {
            count += 1;
            batches += producer.batches.len();
            transactional_count += usize::from(producer.is_transactional());
        }
        let mut producers = Vec::with_capacity(4 + count * PRODUCER_BYTES + batches * BATCH_BYTES);
        let mut transactional = Vec::with_capacity(4 + transactional_count * TRANSACTIONAL_BYTES);
        producers.put_u32_le(count as u32);
        transactional.put_u32_le(transactional_count as u32);
        for (id, producer) in all {
            producers.put_i64_le(id);
            producers.put_i16_le(producer.epoch);
            producers.put_i64_le(producer.last_append_ms);
            producers.put_u8(producer.batches.len().min(255) as u8);
            for batch in producer.batches.iter().take(255) {
                producers.put_i32_le(batch.first_sequence);
                producers.put_i32_le(batch.last_sequence);
                producers.put_i64_le(batch.base_offset);
                producers.put_i64_le(batch.last_offset);
            }
            if producer.is_transactional() {
                let open = producer.transaction.unwrap_or(Extent { first: -1, last: -1 });
                transactional.put_i64_le(id);
                transactional.put_i64_le(open.first);
                transactional.put_i64_le(open.last);
                transactional.put_i32_le(producer.coordinator_epoch);
                transactional.put_u8(u8::from(producer.from_zero));
            }
        }
        let transactional = (transactional_count > 0).then(|| transactional.into());
        Self { producers: producers.into(), transactional }
    }

    /// Splits a snapshot off the front of `bytes`, without copying. `None` if it is malformed.
    pub(crate) fn split_from(bytes: &mut Bytes, has_transactions: bool) -> Option<Self> {
        let mut rest = &bytes[..];
        for _ in 0..rest.try_get_u32_le().ok()? {
            let batches = usize::from(*rest.get(PRODUCER_BYTES - 1)?);
            rest = rest.get(PRODUCER_BYTES + batches * BATCH_BYTES..)?;
        }
        let producers_length = bytes.len() - rest.len();
        let count = if has_transactions { Some(rest.try_get_u32_le().ok()? as usize) } else { None };
        rest = rest.get(count.unwrap_or(0) * TRANSACTIONAL_BYTES..)?;
        let mut transactional = bytes.split_to(bytes.len() - rest.len());
        let producers = transactional.split_to(producers_length);
        Some(Self { producers, transactional: count.is_some_and(|count| count > 0).then_some(transactional) })
    }

    /// The lists are well-formed: `encode` made them, or `split_from` checked them.
    fn decode(&self) -> ProducerTable {
        let mut table = ProducerTable::default();
        let mut rest = self.producers.get(4..).unwrap_or_default();
        while let Ok((id, producer)) = read_producer(&mut rest) {
            table.get_or_insert(id, || producer);
        }
        let mut rest = self.transactional.as_ref().and_then(|list| list.get(4..)).unwrap_or_default();
        while let Ok((id, open, coordinator_epoch, from_zero)) = read_transactional(&mut rest) {
            if let Some(producer) = table.get_mut(id) {
                producer.transaction = (open.first >= 0).then_some(open);
                producer.coordinator_epoch = coordinator_epoch;
                producer.from_zero = from_zero;
            }
        }
        table.pack();
        table
    }
}

fn read_producer(bytes: &mut &[u8]) -> Result<(i64, Producer), bytes::TryGetError> {
    let (id, epoch, last_append_ms) =
        (bytes.try_get_i64_le()?, bytes.try_get_i16_le()?, bytes.try_get_i64_le()?);
    let count = bytes.try_get_u8()?;
    let mut batches = Vec::with_capacity(usize::from(count));
    for _ in 0..count {
        batches.push(BatchMark {
            first_sequence: bytes.try_get_i32_le()?,
            last_sequence: bytes.try_get_i32_le()?,
            base_offset: bytes.try_get_i64_le()?,
            last_offset: bytes.try_get_i64_le()?,
        });
    }
    Ok((id, Producer::new(epoch, last_append_ms, batches)))
}

fn read_transactional(bytes: &mut &[u8]) -> Result<(i64, Extent, i32, bool), bytes::TryGetError> {
    let id = bytes.try_get_i64_le()?;
    let open = Extent { first: bytes.try_get_i64_le()?, last: bytes.try_get_i64_le()? };
    Ok((id, open, bytes.try_get_i32_le()?, bytes.try_get_u8()? != 0))
}

impl Producers {
    /// The state that a checkpoint stored.
    pub(crate) fn restore(snapshot: &ProducerSnapshot, transactions: Transactions) -> Self {
        let mut restored = Self { by_id: snapshot.decode(), transactions, ..Self::default() };
        restored.open_again();
        restored
    }

    /// The producers and their transactions as they were when the log ended at `end`.
    pub(crate) fn as_of(&self, end: i64) -> (ProducerSnapshot, Transactions) {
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
        (ProducerSnapshot::encode(all), then.transactions)
    }
}
