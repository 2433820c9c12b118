//! Fetches the same range of each partition repeatedly. Only the headers of batches are read.

use super::connection::{Connection, Connector};
use super::topic::PartitionLeader;
use super::{Meter, Rejected, ReplayArgs};
use anyhow::{Result, ensure};
use chronik_base::Chunk;
use chronik_client::protocol::Str;
use chronik_client::protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use chronik_records::{BatchScanError, Batches};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

/// The Java consumer's defaults for `fetch.max.bytes`, `max.partition.fetch.bytes` and `fetch.max.wait.ms`.
const MAX_BYTES: i32 = 50 << 20;
const PARTITION_MAX_BYTES: i32 = 1 << 20;
const MAX_WAIT_MS: i32 = 500;

/// A connection with one Fetch request in flight, for all of its partitions.
pub struct ReplayConsumer {
    connection: Connection,
    topic: Str,
    version: i16,
    /// The offsets to read in each partition. No range is empty.
    ranges: BTreeMap<i32, Range<i64>>,
}

/// Opens connections that share the records which were appended between `before` and `after`.
pub async fn connect(
    args: &ReplayArgs,
    connector: &Connector,
    before: &[PartitionLeader],
    after: &[PartitionLeader],
) -> Result<Vec<ReplayConsumer>> {
    let version = connector.version::<FetchRequest>()?;
    let starts: BTreeMap<_, _> = before.iter().flat_map(|leader| &leader.ends).collect();
    let mut consumers = Vec::new();
    for leader in after {
        let ranges = leader.ends.iter().filter_map(|(index, end)| Some((*index, **starts.get(index)?..*end)));
        let ranges: Vec<_> = ranges.filter(|(_, range)| !range.is_empty()).collect();
        let connections = ranges.len().min(args.connections as usize);
        for first in 0..connections {
            consumers.push(ReplayConsumer {
                connection: connector.connect(&leader.address).await?,
                topic: Str::from(&args.target.topic),
                version,
                ranges: ranges.iter().skip(first).step_by(connections).cloned().collect(),
            });
        }
    }
    Ok(consumers)
}

impl ReplayConsumer {
    /// Reads the ranges once, or with `repeat` until the load stops.
    pub async fn run(mut self, meter: Arc<Meter>, repeat: bool) -> Result<()> {
        let mut unread = self.ranges.clone();
        while !unread.is_empty() && !meter.is_stopped() {
            self.fetch(&mut unread, &meter).await?;
            unread.retain(|_, range| !range.is_empty());
            if unread.is_empty() && repeat {
                unread = self.ranges.clone();
            }
        }
        Ok(())
    }

    async fn fetch(&mut self, unread: &mut BTreeMap<i32, Range<i64>>, meter: &Meter) -> Result<()> {
        let partitions = unread.iter().map(|(&partition, range)| FetchPartition {
            partition,
            fetch_offset: range.start,
            partition_max_bytes: PARTITION_MAX_BYTES,
            ..Default::default()
        });
        let topic =
            FetchTopic { topic: self.topic.clone(), partitions: partitions.collect(), ..Default::default() };
        let request = FetchRequest {
            max_wait_ms: MAX_WAIT_MS,
            min_bytes: 1,
            max_bytes: MAX_BYTES,
            topics: vec![topic],
            ..Default::default()
        };
        let sent = Instant::now();
        let response = self.connection.call(self.version, &request).await?;
        Rejected::check(response.error_code, None, || "fetching".to_owned())?;
        let (mut records, mut bytes) = (0, 0);
        for partition in response.responses.iter().flat_map(|topic| &topic.partitions) {
            let what = || format!("fetching from partition {}", partition.partition_index);
            Rejected::check(partition.error_code, None, what)?;
            let Some(range) = unread.get_mut(&partition.partition_index) else { continue };
            let start = range.start;
            // Decoded records are one chunk in memory.
            let Some([Chunk::Bytes(batches)]) = partition.records.as_deref() else { continue };
            bytes += advance(range, batches).map_err(|error| Rejected(format!("{}: {error}", what())))?;
            records += range.start.abs_diff(start);
        }
        // An empty response, as when the client is throttled, is no progress.
        if records > 0 {
            meter.record(sent, records, bytes);
        }
        Ok(())
    }
}

/// Moves the start of the range past the complete batches, and returns their size.
fn advance(range: &mut Range<i64>, batches: &[u8]) -> Result<usize> {
    let mut bytes = 0;
    for batch in Batches::new(batches) {
        let batch = match batch {
            // A response may end in the middle of a batch.
            Err(BatchScanError::TornTail { .. }) => break,
            _ if range.is_empty() => break,
            batch => batch?,
        };
        let (first, next) = (batch.header().base_offset, batch.header().next_offset());
        ensure!(
            first == range.start && next > first,
            "expected a batch at offset {}, but received the offsets {first}..{next}",
            range.start
        );
        range.start = next;
        bytes += batch.bytes().len();
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use chronik_records::{BatchBuilder, BatchOptions};

    #[test]
    fn only_complete_consecutive_batches_within_the_range_count() {
        let batch = |base_offset| {
            let mut builder = BatchBuilder::new(BatchOptions { base_offset, ..BatchOptions::default() });
            builder.append(0, None, Some(b"value"), &[]).unwrap();
            builder.finish().unwrap()
        };
        let (size, three) = (batch(0).len(), [batch(5), batch(6), batch(7)].concat());
        let mut range = 5..9;
        assert_eq!(advance(&mut range, &three[..three.len() - 1]).unwrap(), 2 * size);
        assert_eq!(range, 7..9);
        assert_eq!(advance(&mut (5..6), &three).unwrap(), size);
        assert!(advance(&mut (4..9), &three).unwrap_err().to_string().contains("offset 4"));
    }
}
