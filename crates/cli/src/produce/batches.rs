//! Accumulates records in one batch per partition.

use std::collections::BTreeMap;

use anyhow::{Context, anyhow};
use chronik_base::ErrorCode;
use chronik_client::timestamp;
use chronik_client::{Client, partition_for_key};
use chronik_records::{BatchBuilder, BatchOptions, Compression};

use super::{ProduceArgs, ProduceSummary};
use crate::topic_describe;

/// A batch is sent when its records have this many bytes: 512 KiB, below the default limit of every broker.
const BATCH_BYTES: usize = 512 << 10;

/// The maximum encoding overhead of a record and of a header.
const AROUND_RECORD: usize = 64;
const AROUND_HEADER: usize = 10;

/// Accumulates records and sends them.
pub struct RecordAccumulator<'a> {
    args: &'a ProduceArgs,
    client: &'a Client,
    acks: i16,
    compression: Compression,
    partitions: Vec<i32>,
    /// The partition for records without a key. It advances after each send.
    turn: usize,
    /// The largest batch that the topic accepts and the config that sets this limit, if the broker reports it.
    limit: Option<(usize, &'static str)>,
    waiting: BTreeMap<i32, PartitionBatch>,
}

/// A batch and the input lines that it contains.
struct PartitionBatch {
    records: BatchBuilder,
    first_line: u64,
    last_line: u64,
    /// The key and value size of the longest line.
    longest: usize,
}

impl<'a> RecordAccumulator<'a> {
    /// Fetches the topic's batch size limit.
    pub async fn new(
        args: &'a ProduceArgs,
        client: &'a Client,
        partitions: Vec<i32>,
    ) -> anyhow::Result<Self> {
        let (acks, compression) = (args.acks()?, args.compression()?);
        let limit = topic_describe::largest_batch(client, &args.topic).await;
        Ok(Self { args, client, acks, compression, partitions, turn: 0, limit, waiting: BTreeMap::new() })
    }

    /// Adds the record for a line. If it does not fit, the earlier records are sent first, so an oversized line is sent
    /// alone.
    pub async fn add(
        &mut self,
        line: u64,
        key: Option<&[u8]>,
        value: &[u8],
        sent: &mut ProduceSummary,
    ) -> anyhow::Result<()> {
        let args = self.args;
        let headers: Vec<(&[u8], Option<&[u8]>)> =
            args.header.iter().map(|(name, value)| (name.as_bytes(), Some(value.as_bytes()))).collect();
        let length = key.map_or(0, <[u8]>::len) + value.len();
        let of_headers = |(name, value): &(String, String)| name.len() + value.len() + AROUND_HEADER;
        let size = length + AROUND_RECORD + args.header.iter().map(of_headers).sum::<usize>();
        let room = self.limit.map_or(BATCH_BYTES, |(limit, _)| BATCH_BYTES.min(limit));
        let partition = self.partition_for(key);
        if self.waiting.get(&partition).is_some_and(|batch| batch.records.size() + size > room) {
            self.send(sent).await?;
        }
        // Sending may have advanced the round-robin partition.
        let partition = self.partition_for(key);
        let batch = self.waiting.entry(partition).or_insert_with(|| {
            let options = BatchOptions { encoding: self.compression.into(), ..BatchOptions::default() };
            PartitionBatch {
                records: BatchBuilder::new(options),
                first_line: line,
                last_line: line,
                longest: 0,
            }
        });
        let value = (!value.is_empty() || !args.null_when_empty).then_some(value);
        batch
            .records
            .append(timestamp::now_ms(), key, value, &headers)
            .with_context(|| format!("line {line}"))?;
        batch.last_line = line;
        batch.longest = batch.longest.max(length);
        if batch.records.size() >= room {
            self.send(sent).await?;
        }
        Ok(())
    }

    fn partition_for(&self, key: Option<&[u8]>) -> i32 {
        let count = self.partitions.len().max(1);
        match (self.args.partition, key) {
            (Some(partition), _) => partition,
            (None, Some(key)) => partition_for_key(key, i32::try_from(count).unwrap_or(i32::MAX)),
            (None, None) => self.partitions.get(self.turn % count).copied().unwrap_or_default(),
        }
    }

    /// Sends all pending batches.
    pub async fn send(&mut self, sent: &mut ProduceSummary) -> anyhow::Result<()> {
        self.turn = self.turn.wrapping_add(usize::from(!self.waiting.is_empty()));
        for (partition, mut batch) in std::mem::take(&mut self.waiting) {
            let count = batch.records.count() as u64;
            let records = std::mem::replace(&mut batch.records, BatchBuilder::new(BatchOptions::default()));
            let bytes = records.finish().with_context(|| batch.lines())?;
            let size = bytes.len();
            if self.limit.is_some_and(|(limit, _)| size > limit) {
                return Err(self.too_long(&batch, size));
            }
            let topic = &self.args.topic;
            match self.client.produce(topic, partition, bytes, self.acks, self.args.cluster.timeout()).await {
                Ok(appended) => {
                    sent.records += count;
                    if let Some(base_offset) = appended.base_offset {
                        let next = base_offset.saturating_add(i64::try_from(count)?);
                        sent.next_offsets.insert(partition, next);
                    }
                }
                Err(error)
                    if matches!(
                        error.code(),
                        Some(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge)
                    ) =>
                {
                    // The limit may have been lowered meanwhile.
                    self.limit = topic_describe::largest_batch(self.client, topic).await.or(self.limit);
                    return Err(self.too_long(&batch, size));
                }
                Err(error) => return Err(anyhow!(error).context(batch.lines())),
            }
        }
        Ok(())
    }

    fn too_long(&self, batch: &PartitionBatch, size: usize) -> anyhow::Error {
        let topic = &self.args.topic;
        let (limit, setting) = match self.limit {
            Some((limit, setting)) => (format!("at most {limit}"), setting),
            None => ("less".to_owned(), "max.message.bytes"),
        };
        let compress = match self.compression {
            Compression::None => ", or compress it (--compression zstd)",
            _ => "",
        };
        anyhow!(
            "{} ({} bytes) is too large: its batch is {size} bytes, and topic {topic} accepts {limit} \
             ({setting}). Raise the limit with `chronik topic alter {topic} --set \
             {setting}={size}`{compress}",
            batch.lines(),
            batch.longest
        )
    }
}

impl PartitionBatch {
    fn lines(&self) -> String {
        if self.first_line == self.last_line {
            format!("line {}", self.first_line)
        } else {
            format!("one of the lines {} to {}", self.first_line, self.last_line)
        }
    }
}
