//! Fetches a range of each partition, or follows its end. Only the headers of batches are read.

use super::connection::{Connection, Connector};
use super::load::{Meter, RunningLoad};
use super::topic::PartitionLeader;
use super::{Rejected, ReplayArgs};
use anyhow::{Result, ensure};
use chronik_base::Chunk;
use chronik_client::protocol::Str;
use chronik_client::protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use chronik_records::{BatchScanError, Batches};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// The Java consumer's defaults for `fetch.max.bytes`, `max.partition.fetch.bytes` and `fetch.max.wait.ms`.
const MAX_BYTES: i32 = 50 << 20;
const PARTITION_MAX_BYTES: i32 = 1 << 20;
const MAX_WAIT_MS: i32 = 500;

/// A connection with one Fetch request in flight, for all of its partitions.
pub struct ReplayConsumer {
    connection: Connection,
    topic: Str,
    version: i16,
    /// The unread offsets of each partition. No range is empty.
    ranges: BTreeMap<i32, Range<i64>>,
    /// The fetch session (KIP-227). The epoch is -1 for none, and 0 to create one.
    session_id: i32,
    session_epoch: i32,
    /// The partitions whose position the last response changed.
    advanced: Vec<i32>,
}

/// Opens up to `connections` per leader, which share the records which were appended between `before` and `after`.
pub async fn connect(
    args: &ReplayArgs,
    connections: u32,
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
        let connections = ranges.len().min(connections as usize);
        for first in 0..connections {
            consumers.push(ReplayConsumer {
                connection: connector.connect(&leader.address).await?,
                topic: Str::from(&args.target.topic),
                version,
                ranges: ranges.iter().skip(first).step_by(connections).cloned().collect(),
                session_id: 0,
                session_epoch: -1,
                advanced: Vec::new(),
            });
        }
    }
    Ok(consumers)
}

/// Reads the consumers' ranges once, or with `repeat` until the load stops.
pub fn start(consumers: Vec<ReplayConsumer>, repeat: bool) -> Result<RunningLoad<()>> {
    let mut load = RunningLoad::new()?;
    for consumer in consumers {
        load.spawn(consumer.run(load.meter.clone(), repeat));
    }
    Ok(load)
}

impl ReplayConsumer {
    async fn run(mut self, meter: Arc<Meter>, repeat: bool) -> Result<()> {
        let all = self.ranges.clone();
        while !self.ranges.is_empty() && !meter.is_stopped() {
            self.fetch(&meter).await?;
            self.ranges.retain(|_, range| !range.is_empty());
            if self.ranges.is_empty() && repeat {
                self.ranges = all.clone();
            }
        }
        Ok(())
    }

    /// Reads in a fetch session until the load stops, and sends its positions to `commits` at every interval.
    pub async fn follow(
        mut self,
        meter: Arc<Meter>,
        commit_interval: Duration,
        commits: mpsc::Sender<Vec<(i32, i64)>>,
    ) -> Result<()> {
        self.session_epoch = 0;
        let mut committed = Instant::now();
        while !meter.is_stopped() {
            self.fetch(&meter).await?;
            if committed.elapsed() >= commit_interval && commits.try_send(self.positions()).is_ok() {
                committed = Instant::now();
            }
        }
        Ok(())
    }

    /// Returns the next offset of each partition.
    pub fn positions(&self) -> Vec<(i32, i64)> {
        self.ranges.iter().map(|(&partition, range)| (partition, range.start)).collect()
    }

    async fn fetch(&mut self, meter: &Meter) -> Result<()> {
        let mut listed = std::mem::take(&mut self.advanced);
        if self.session_id == 0 {
            listed = self.ranges.keys().copied().collect();
        }
        let listed = listed.iter().filter_map(|partition| self.ranges.get_key_value(partition));
        let partitions = listed.map(|(&partition, range)| FetchPartition {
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
            session_id: self.session_id,
            session_epoch: self.session_epoch,
            topics: if topic.partitions.is_empty() { Vec::new() } else { vec![topic] },
            ..Default::default()
        };
        let sent = Instant::now();
        let response = self.connection.call(self.version, &request).await?;
        Rejected::check(response.error_code, None, || "fetching".to_owned())?;
        if response.session_id != 0 {
            (self.session_id, self.session_epoch) =
                (response.session_id, self.session_epoch.checked_add(1).unwrap_or(1));
        }
        let (mut records, mut bytes) = (0, 0);
        for partition in response.responses.iter().flat_map(|topic| &topic.partitions) {
            let what = || format!("fetching from partition {}", partition.partition_index);
            Rejected::check(partition.error_code, None, what)?;
            let Some(range) = self.ranges.get_mut(&partition.partition_index) else { continue };
            let start = range.start;
            // Decoded records are one chunk in memory.
            let Some([Chunk::Bytes(batches)]) = partition.records.as_deref() else { continue };
            bytes += advance(range, batches).map_err(|error| Rejected(format!("{}: {error}", what())))?;
            records += range.start.abs_diff(start);
            self.advanced.push(partition.partition_index);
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
