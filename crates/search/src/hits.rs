//! Reads the records of hits from the log in hit order, so that reaching a limit drops only the last ones.

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::TopicId;
use chronik_http::{Base64Record, MemoryLease, MemoryShortfall};
use chronik_records::Batches;

use crate::batches::visit_in_turn;
use crate::host::{HostError, SearchHost};
use crate::schemas::TopicSchemaCache;
use crate::shard::{Rank, RawRecord, ShardRequest};

/// The log read size when many records are needed.
const READ_BYTES: usize = 256 << 10;
/// The maximum bytes of read-ahead records.
const EARLY_BYTES_MAX: usize = 16 << 20;
/// The maximum number of offsets in one read, for small records.
const SPAN_MAX: i64 = 1000;

/// Reads the records of hits, in their order.
pub(crate) struct HitReader<'a> {
    host: &'a dyn SearchHost,
    topic: &'a TopicId,
    /// The maximum decompressed size of a batch.
    max_decompressed: usize,
    /// Decodes schema-encoded values to JSON.
    schemas: TopicSchemaCache,
    /// The records that are still to be read, by partition and offset.
    outstanding: BTreeMap<i32, BTreeMap<i64, Rank>>,
    /// Records that were read ahead, along with others.
    early: BTreeMap<Rank, RawRecord>,
    early_bytes: usize,
    /// How many offsets a read may go back to include other hits. Adapts to the size of the records.
    span: i64,
    with_base64: bool,
    memory: &'a MemoryLease,
    /// A record was not read for lack of memory.
    shortfall: Option<MemoryShortfall>,
    /// Why records are missing. A record that is no longer in the log is not a problem; it is not a hit.
    pub(crate) problems: BTreeSet<String>,
}

impl<'a> HitReader<'a> {
    pub(crate) fn new(
        host: &'a dyn SearchHost,
        topic: &'a TopicId,
        max_decompressed: usize,
        request: &ShardRequest,
        hits: &[Rank],
        memory: &'a MemoryLease,
    ) -> Self {
        let mut outstanding: BTreeMap<i32, BTreeMap<i64, Rank>> = BTreeMap::new();
        for rank in hits {
            outstanding.entry(rank.partition).or_default().insert(rank.offset_in(request.order), *rank);
        }
        Self {
            host,
            topic,
            max_decompressed,
            schemas: TopicSchemaCache::default(),
            outstanding,
            early: BTreeMap::new(),
            early_bytes: 0,
            span: 0,
            with_base64: request.with_base64,
            memory,
            shortfall: None,
            problems: BTreeSet::new(),
        }
    }

    /// Returns the record of the next hit, or `None` if the log has none at this offset or it cannot be read.
    ///
    /// # Errors
    /// The memory lease cannot be charged for the record. No further hits can be read then.
    pub(crate) fn next(&mut self, rank: &Rank, offset: i64) -> Result<Option<RawRecord>, MemoryShortfall> {
        match self.find(rank, offset) {
            Some(record) => self.memory.try_charge(record.memory_bytes()).map(|()| Some(record)),
            None => self.shortfall.map_or(Ok(None), Err),
        }
    }

    fn find(&mut self, rank: &Rank, offset: i64) -> Option<RawRecord> {
        if !self.early.contains_key(rank) {
            let partition = rank.partition;
            // Newer hits usually come first, but are later in the log.
            let near = offset.saturating_sub(self.span)..offset.saturating_add(self.span);
            let offsets = self.outstanding.get(&partition)?;
            let start = offsets.range(near.clone()).next().map_or(offset, |(start, _)| (*start).min(offset));
            let has_others = offsets.range(near).any(|(other, _)| *other != offset);
            let end = self.read(partition, start, if has_others { READ_BYTES } else { 1 });
            if start < offset && end.is_none_or(|end| end <= offset) && !self.early.contains_key(rank) {
                self.read(partition, offset, 1);
            }
            // Look for each record only once.
            self.outstanding.get_mut(&partition)?.remove(&offset);
        }
        let record = self.early.remove(rank)?;
        self.early_bytes -= record.bytes();
        Some(record)
    }

    /// Reads batches from an offset, and keeps the needed records. Returns the offset after the batches.
    fn read(&mut self, partition: i32, start: i64, bytes: usize) -> Option<i64> {
        let read = match self.host.read(self.topic, partition, start, bytes) {
            Ok(read) => read,
            Err(HostError::OutOfRange { .. }) => {
                self.take(partition, start, start);
                return None;
            }
            Err(error) => {
                self.problems.insert(format!("failed to read records of partition {partition}: {error}"));
                return None;
            }
        };
        let offsets = (read.next_offset - start).max(1);
        let of_each = i64::try_from(read.bytes.len()).unwrap_or(i64::MAX) / offsets;
        self.span = (i64::try_from(READ_BYTES).unwrap_or(i64::MAX) / of_each.max(1)).min(SPAN_MAX);
        let mut at = start;
        for batch in Batches::new(&read.bytes) {
            let batch = match batch {
                Ok(batch) => batch,
                Err(error) => {
                    self.problems.insert(format!("failed to read records of partition {partition}: {error}"));
                    break;
                }
            };
            let header = batch.header();
            let (first, last) = (header.base_offset, header.last_offset());
            // Offsets in the gap between two batches no longer exist.
            self.take(partition, at, first - 1);
            at = last + 1;
            let outstanding = self.take(partition, first, last);
            if outstanding.is_empty() {
                continue;
            }
            let Ok(problem) = visit_in_turn(&batch, self.max_decompressed, |record| {
                if let Some(rank) = outstanding.get(&record.offset) {
                    let json = self.schemas.json(self.host, self.topic, record, self.memory);
                    match json.and_then(|json| raw(partition, record, json, self.with_base64, self.memory)) {
                        Ok(shown) => self.keep(*rank, shown),
                        Err(shortfall) => self.shortfall = Some(shortfall),
                    }
                }
                Ok::<(), std::convert::Infallible>(())
            });
            self.problems.extend(problem.map(|error| {
                format!("failed to read records {first} to {last} of partition {partition}: {error}")
            }));
        }
        self.take(partition, at, read.next_offset - 1);
        Some(read.next_offset)
    }

    /// Removes and returns the outstanding hits between two offsets.
    fn take(&mut self, partition: i32, first: i64, last: i64) -> BTreeMap<i64, Rank> {
        let Some(offsets) = self.outstanding.get_mut(&partition).filter(|_| first <= last) else {
            return BTreeMap::new();
        };
        let mut from_first = offsets.split_off(&first);
        let mut behind = from_first.split_off(&last.saturating_add(1));
        offsets.append(&mut behind);
        from_first
    }

    /// Buffers a record until it is needed. If the buffer is full, the last records are dropped and read again later.
    fn keep(&mut self, rank: Rank, record: RawRecord) {
        self.early_bytes += record.bytes();
        self.early.insert(rank, record);
        while self.early_bytes > EARLY_BYTES_MAX && self.early.len() > 1 {
            let Some((rank, record)) = self.early.pop_last() else { break };
            self.early_bytes -= record.bytes();
            self.outstanding.entry(rank.partition).or_default().insert(record.offset, rank);
        }
    }
}

/// Copies a record, with `json` as its value if there is any, provided that `memory` has room.
pub(crate) fn raw(
    partition: i32,
    record: &chronik_records::Record<'_>,
    json: Option<Vec<u8>>,
    with_base64: bool,
    memory: &MemoryLease,
) -> Result<RawRecord, MemoryShortfall> {
    // Enough for the copy and its Base64 form.
    memory.try_make_room(3 * record.encoded_size())?;
    let headers = record.headers.to_copy().map(|header| (header.key, header.value));
    Ok(RawRecord {
        base64: with_base64
            .then(|| Base64Record::new(record.key, record.value, headers, record.headers.len()).into()),
        partition,
        offset: record.offset,
        timestamp: record.timestamp,
        key: record.key.map(<[u8]>::to_vec),
        value: json.or_else(|| record.value.map(<[u8]>::to_vec)),
        headers: record
            .headers
            .to_copy()
            .map(|header| (header.key.to_vec(), header.value.map(<[u8]>::to_vec)))
            .collect(),
        ..RawRecord::default()
    })
}
