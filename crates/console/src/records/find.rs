//! Finds the records for a page. The scan is bounded, and the result reports whether it was complete.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use chronik_client::{Client, EARLIEST, LATEST, ReadOptions, TopicPartition};
use chronik_records::{Record, RecordPart};
use chronik_schema_registry::Decoded;
use serde::Deserialize;

use crate::form::bad;
use crate::page::PageError;
use crate::values::time_from;

/// Records per page.
pub(super) const RECORDS: usize = 50;
pub(super) const RECORDS_MAX: usize = 500;

/// Longer values are truncated.
const VALUE_BYTES_MAX: usize = 16 << 10;
/// The maximum headers shown per record. Their total size has the same limit as a value.
const HEADERS_MAX: usize = 100;

/// The scan limits for one page.
const SCANNED_MAX: u64 = 200_000;
const TIME_MAX: Duration = Duration::from_secs(3);

/// The query that selects a page's records.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct RecordQuery {
    /// `newest`, `oldest`, `offset` or `time`.
    pub(super) from: String,
    /// The offset or the time.
    pub(super) at: String,
    partition: String,
    /// Text that the key, value or headers must contain.
    pub(super) text: String,
    /// The exact key.
    pub(super) key: String,
    limit: Option<usize>,
}

impl RecordQuery {
    pub(super) fn partition(&self) -> Option<i32> {
        self.partition.parse().ok()
    }

    fn fits(&self, record: &Record<'_>) -> bool {
        let has = |bytes: Option<&[u8]>| {
            // `str::contains` takes linear time, whatever the text is.
            bytes.unwrap_or_default().utf8_chunks().any(|chunk| chunk.valid().contains(&self.text))
        };
        (self.key.is_empty() || record.key == Some(self.key.as_bytes()))
            && (self.text.is_empty() || has(record.key) || has(record.value))
    }
}

/// A record on a page.
#[derive(Clone, Debug, Default)]
pub(super) struct PageRecord {
    pub(super) partition: i32,
    pub(super) offset: i64,
    pub(super) timestamp: i64,
    pub(super) key: Option<RecordContent>,
    pub(super) value: Option<RecordContent>,
    pub(super) headers: Vec<(String, Option<Bytes>)>,
    /// The record's header count, if `headers` is truncated.
    pub(super) truncated_headers: Option<usize>,
}

/// A key or a value.
#[derive(Clone, Debug, Default)]
pub(super) struct RecordContent {
    /// The bytes, possibly truncated.
    pub(super) bytes: Bytes,
    /// The full size in bytes.
    pub(super) size: usize,
    /// The header that identifies the schema.
    pub(super) schema_header: Option<Bytes>,
    /// The decoded content, if its schema is known.
    pub(super) meaning: Option<Decoded>,
}

impl RecordContent {
    /// Returns the decoded JSON if available, or else the raw bytes.
    pub(super) fn shown(&self) -> &[u8] {
        match &self.meaning {
            Some(Decoded { json, .. }) => json.as_bytes(),
            None => &self.bytes,
        }
    }
}

impl PageRecord {
    /// Copies a record, and truncates long content.
    pub(super) fn of(partition: i32, record: &Record<'_>) -> Self {
        Self::up_to(VALUE_BYTES_MAX, HEADERS_MAX, partition, record)
    }

    pub(super) fn whole(partition: i32, record: &Record<'_>) -> Self {
        Self::up_to(usize::MAX, usize::MAX, partition, record)
    }

    fn up_to(bytes_max: usize, headers_max: usize, partition: i32, record: &Record<'_>) -> Self {
        let begin = |bytes: &[u8], max: usize| Bytes::copy_from_slice(bytes.get(..max).unwrap_or(bytes));
        let content = |part: RecordPart| {
            let bytes = record.part(part)?;
            let header = record.headers.find_last(part.schema_header().as_bytes());
            let schema_header =
                header.and_then(|header| header.value).map(|value| begin(value, VALUE_BYTES_MAX));
            Some(RecordContent {
                bytes: begin(bytes, bytes_max),
                size: bytes.len(),
                schema_header,
                meaning: None,
            })
        };
        let (mut headers, mut size) = (Vec::new(), 0);
        for header in record.headers.to_copy().take(headers_max) {
            let mut keep = |bytes: &[u8]| {
                let kept = begin(bytes, bytes_max.saturating_sub(size));
                size += bytes.len();
                kept
            };
            headers.push((String::from_utf8_lossy(&keep(header.key)).into_owned(), header.value.map(keep)));
            if size >= bytes_max {
                break;
            }
        }
        let is_truncated = size > bytes_max || headers.len() < record.headers.len();
        Self {
            partition,
            offset: record.offset,
            timestamp: record.timestamp,
            key: content(RecordPart::Key),
            value: content(RecordPart::Value),
            headers,
            truncated_headers: is_truncated.then(|| record.headers.len()),
        }
    }

    pub(super) fn part(&mut self, part: RecordPart) -> Option<&mut RecordContent> {
        match part {
            RecordPart::Key => self.key.as_mut(),
            RecordPart::Value => self.value.as_mut(),
        }
    }
}

/// The result of a scan.
#[derive(Debug, Default)]
pub(super) struct PageScan {
    pub(super) records: Vec<PageRecord>,
    /// The number of records scanned.
    pub(super) scanned: u64,
    /// Whether records were filtered by content.
    pub(super) is_filtered: bool,
    /// Whether the scan covered all records, or found enough.
    pub(super) is_complete: bool,
    /// The number of records to keep, if only the newest matches are shown.
    newest: Option<usize>,
}

impl PageScan {
    /// Adds a record. At twice the displayed count, the older half is dropped: each partition is read as if it held the
    /// newest records of all.
    fn add(&mut self, record: PageRecord) {
        self.records.push(record);
        if let Some(newest) = self.newest.filter(|newest| self.records.len() >= 2 * newest) {
            self.keep_newest(newest);
        }
    }

    fn keep_newest(&mut self, count: usize) {
        self.records.sort_by_key(|record| std::cmp::Reverse((record.timestamp, record.offset)));
        self.records.truncate(count);
    }
}

/// A half-open offset range per partition.
type Ranges = BTreeMap<i32, (i64, i64)>;

pub(super) async fn find(client: &Client, topic: &str, query: &RecordQuery) -> Result<PageScan, PageError> {
    let known = client.topic(topic, false).await?;
    let partitions =
        known.partitions.keys().copied().filter(|one| query.partition().is_none_or(|it| it == *one));
    let keys: Vec<TopicPartition> = partitions.map(|partition| (topic.to_owned(), partition)).collect();
    let starts = client.offsets_at(&keys, EARLIEST).await?;
    let ends = client.stable_offsets_at(&keys, LATEST).await?;
    let mut ranges: Ranges =
        keys.iter().filter_map(|key| Some((key.1, (*starts.get(key)?, *ends.get(key)?)))).collect();
    let limit = query.limit.unwrap_or(RECORDS).clamp(1, RECORDS_MAX);
    let is_filtered = !query.text.is_empty() || !query.key.is_empty();
    let mut found = PageScan { is_filtered, ..PageScan::default() };
    let began = Instant::now();
    match query.from.as_str() {
        "" | "newest" => {
            found.newest = Some(limit);
            newest(client, topic, query, ranges, limit, &mut found, began).await?;
            found.keep_newest(limit);
        }
        from => {
            match from {
                "oldest" => {}
                "offset" => {
                    let offset: i64 =
                        query.at.trim().parse().map_err(|_| bad(format!("invalid offset {:?}", query.at)))?;
                    ranges.values_mut().for_each(|(start, end)| *start = offset.clamp(*start, *end));
                }
                "time" => {
                    let offsets = client.stable_offsets_at(&keys, time_from(&query.at)?).await?;
                    for (partition, (start, end)) in &mut ranges {
                        *start = offsets.get(&(topic.to_owned(), *partition)).copied().unwrap_or(*end);
                    }
                }
                other => return Err(bad(format!("invalid start position {other:?}")).into()),
            }
            read(client, topic, query, &ranges, limit, &mut found, began).await?;
            found.records.sort_by_key(|record| (record.timestamp, record.offset));
        }
    }
    found.records.truncate(limit);
    Ok(found)
}

/// Scans backward from the end offsets, in growing steps, until there are enough records.
async fn newest(
    client: &Client,
    topic: &str,
    query: &RecordQuery,
    mut ranges: Ranges,
    limit: usize,
    found: &mut PageScan,
    began: Instant,
) -> Result<(), PageError> {
    let mut step = limit as i64;
    loop {
        // Offsets may have no record, because of compaction or transaction markers.
        let part: Ranges = ranges
            .iter()
            .map(|(partition, (start, end))| (*partition, ((end - step).max(*start), *end)))
            .collect();
        read(client, topic, query, &part, usize::MAX, found, began).await?;
        for (partition, (_, end)) in &mut ranges {
            *end = part.get(partition).map_or(*end, |(start, _)| *start);
        }
        ranges.retain(|_, (start, end)| start < end);
        if ranges.is_empty() || found.records.len() >= limit {
            found.is_complete = true;
            return Ok(());
        }
        if found.scanned >= SCANNED_MAX || began.elapsed() >= TIME_MAX {
            found.is_complete = false;
            return Ok(());
        }
        step *= 4;
    }
}

/// Scans the ranges from their start until `limit` records match.
async fn read(
    client: &Client,
    topic: &str,
    query: &RecordQuery,
    ranges: &Ranges,
    limit: usize,
    found: &mut PageScan,
    began: Instant,
) -> Result<(), PageError> {
    let open = ranges.iter().filter(|(_, (start, end))| start < end);
    let positions: BTreeMap<i32, i64> = open.map(|(partition, (start, _))| (*partition, *start)).collect();
    let options = ReadOptions { max_wait: Duration::ZERO, ..ReadOptions::default() };
    let mut reader = client.read(topic, positions, options);
    found.is_complete = true;
    loop {
        let is_done =
            |(partition, next): (&i32, &i64)| ranges.get(partition).is_none_or(|(_, end)| next >= end);
        if reader.positions().iter().all(is_done) {
            return Ok(());
        }
        let before = reader.positions().clone();
        // Compressed batches can take long to scan. The fetch itself may have been throttled, so it does not count.
        let mut scan_began = None;
        reader
            .poll(|partition, record| {
                let has_time = scan_began.get_or_insert_with(Instant::now).elapsed() < TIME_MAX;
                if ranges.get(&partition).is_some_and(|(_, end)| record.offset >= *end) {
                    return has_time;
                }
                found.scanned += 1;
                if query.fits(record) {
                    found.add(PageRecord::of(partition, record));
                }
                found.records.len() < limit && found.scanned < SCANNED_MAX && has_time
            })
            .await?;
        if found.records.len() >= limit {
            return Ok(());
        }
        if found.scanned >= SCANNED_MAX || began.elapsed() >= TIME_MAX {
            found.is_complete = false;
            return Ok(());
        }
        // The remainder is not readable yet: it belongs to an open transaction.
        if *reader.positions() == before {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_many_records_the_newest_are_kept() {
        let mut found = PageScan { newest: Some(50), ..PageScan::default() };
        for offset in 0..10_000 {
            found.add(PageRecord { offset, timestamp: offset % 1_000, ..PageRecord::default() });
            assert!(found.records.len() <= 100, "{}", found.records.len());
        }
        found.keep_newest(50);
        let places: Vec<(i64, i64)> =
            found.records.iter().map(|record| (record.timestamp, record.offset)).collect();
        // Ten records have the same time.
        let expected = (0..50).map(|at| (999 - at / 10, 1_000 * (9 - at % 10) + 999 - at / 10));
        assert_eq!(places, expected.collect::<Vec<(i64, i64)>>());
    }
}
