//! Encodes a segment, and loads a whole one without the cache.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use chronik_base::Capacity;
use chronik_records::{BatchHeader, Batches};
use chronik_store::ObjectStore;

use crate::error::RemoteError;
use crate::format::{self, AbortedRange, Extent, RemoteIndex, SegmentLayout};
use crate::names::PartitionPrefix;

/// Equal to consumers' default `max.partition.fetch.bytes`.
const BLOCK_BYTES: Capacity = Capacity::new(1 << 20, 300);
/// More than this is checksummed on a blocking thread.
const INLINE_BYTES: u64 = 64 << 10;

/// Consecutive batches of a log.
#[derive(Debug, Default)]
pub struct LocalBatches {
    /// Each part holds whole batches.
    pub parts: Vec<Bytes>,
    /// The aborted transactions with records among them.
    pub aborted: Vec<AbortedRange>,
    /// The offset below which the log is compacted, and a second value. The pair changes with each compaction.
    pub compaction: (i64, i64),
}

impl LocalBatches {
    pub(crate) fn bytes(&self) -> u64 {
        self.parts.iter().map(|part| part.len() as u64).sum()
    }

    pub(crate) fn max_timestamp(&self) -> i64 {
        let batches = self.parts.iter().flat_map(|part| Batches::new(part).map_while(Result::ok));
        batches.map(|batch| batch.header().max_timestamp).fold(-1, i64::max)
    }

    /// Removes markers and aborted batches, and the producers from the others. A log that is rebuilt from them would
    /// otherwise take the first batches of those producers for duplicates.
    pub(crate) fn without_producers(self, open: &[AbortedRange]) -> Self {
        let aborted = self.aborted.iter().chain(open).map(|one| ((one.producer_id, one.first), one.marker));
        let (aborted, mut kept) = (BTreeMap::from_iter(aborted), Vec::new());
        for batch in self.parts.iter().flat_map(|part| Batches::new(part).map_while(Result::ok)) {
            let BatchHeader { producer_id, base_offset, attributes, .. } = *batch.header();
            let last = aborted.range((producer_id, i64::MIN)..=(producer_id, base_offset)).next_back();
            let is_aborted =
                attributes.is_transactional() && last.is_some_and(|(_, marker)| base_offset < *marker);
            if !is_aborted && !attributes.is_control() {
                let attributes = attributes.with_transactional(false);
                let mut header = BatchHeader {
                    producer_id: -1,
                    producer_epoch: -1,
                    base_sequence: -1,
                    attributes,
                    ..*batch.header()
                };
                header.crc = header.compute_crc(batch.record_bytes());
                kept.extend_from_slice(&header.encode());
                kept.extend_from_slice(batch.record_bytes());
            }
        }
        Self { parts: Vec::from_iter((!kept.is_empty()).then(|| kept.into())), ..Self::default() }
    }

    /// Joins consecutive ranges.
    pub(crate) fn join(all: impl Iterator<Item = Self>) -> Self {
        let mut joined = Self::default();
        for one in all {
            joined.parts.extend(one.parts);
            joined.aborted.extend(one.aborted);
        }
        joined.aborted.sort_by_key(|one| (one.marker, one.first));
        joined.aborted.dedup();
        joined
    }
}

/// A segment that is not stored yet.
pub(crate) struct EncodedSegment {
    /// Without a manifest number and a leader epoch.
    pub(crate) extent: Extent,
    pub(crate) parts: Vec<Bytes>,
    pub(crate) layout: SegmentLayout,
}

async fn checksum<T: Send + 'static>(
    bytes: u64,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, RemoteError> {
    if bytes <= INLINE_BYTES {
        return Ok(work());
    }
    chronik_tasks::spawn_blocking(work).await.map_err(|error| RemoteError::Local(error.to_string()))
}

/// Encodes the segment that starts at `from`. Without timestamps, its retention counts from `wall_ms`.
pub(crate) async fn encode(
    from: i64,
    batches: LocalBatches,
    wall_ms: i64,
) -> Result<EncodedSegment, RemoteError> {
    let checked = batches.parts.clone();
    let mut layout = checksum(batches.bytes(), move || format::divide(&checked, BLOCK_BYTES.get() as u64))
        .await?
        .map_err(|what| RemoteError::Local(format!("the local log is corrupt: {what}")))?;
    let (LocalBatches { mut parts, aborted, .. }, blocks) = (batches, std::mem::take(&mut layout.blocks));
    let Some(last) = blocks.last().copied().filter(|last| last.end > from) else {
        return Err(RemoteError::Local(format!("the local log has no batch at offset {from}")));
    };
    let max_timestamp = blocks.iter().map(|block| block.max_timestamp).fold(-1, i64::max);
    let (index, crc) = format::encode(&RemoteIndex { blocks, aborted });
    let extent = Extent {
        crc,
        base: from,
        end: last.end,
        bytes: last.position + last.bytes,
        index_bytes: index.len() as u64,
        max_timestamp,
        retention_timestamp: if max_timestamp < 0 { wall_ms } else { max_timestamp },
        ..Extent::default()
    };
    parts.push(index);
    Ok(EncodedSegment { extent, parts, layout })
}

/// Verifies a whole segment, and returns its index and its batches.
pub(crate) fn decode(
    key: &str,
    mut bytes: Bytes,
    segment: &Extent,
) -> Result<(RemoteIndex, Bytes), RemoteError> {
    let index = bytes.split_off(bytes.len().min(segment.bytes as usize));
    let index: RemoteIndex = format::decode(key, &index, Some(segment.crc))?;
    for block in &index.blocks {
        block.verify(key, &block.within(&bytes))?;
    }
    Ok((index, bytes))
}

/// Loads the batches of a segment that overlap `offsets`.
pub(crate) async fn load(
    store: &dyn ObjectStore,
    prefix: PartitionPrefix,
    segment: Extent,
    offsets: Range<i64>,
) -> Result<LocalBatches, RemoteError> {
    let key = prefix.extent(&segment);
    let bytes = store.get(key.clone(), Some(segment.whole_range())).await?;
    checksum(segment.bytes, move || {
        let (RemoteIndex { mut aborted, .. }, bytes) = decode(&key, bytes, &segment)?;
        let (mut from, mut to) = (0, 0);
        for batch in Batches::new(&bytes) {
            let batch = batch.map_err(|error| RemoteError::unreadable(&key, error))?;
            if batch.header().base_offset >= offsets.end {
                break;
            }
            to += batch.bytes().len();
            if batch.header().next_offset() <= offsets.start {
                from = to;
            }
        }
        aborted.retain(|one| one.marker >= offsets.start && one.first < offsets.end);
        let parts = Vec::from_iter((from < to).then(|| bytes.slice(from..to)));
        Ok(LocalBatches { parts, aborted, ..LocalBatches::default() })
    })
    .await?
}
