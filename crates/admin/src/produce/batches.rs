//! Accumulates records in one batch per partition.

use std::collections::BTreeMap;

use anyhow::{Context, anyhow, bail};
use chronik_base::ErrorCode;
use chronik_client::timestamp;
use chronik_client::{Client, partition_for_key};
use chronik_records::{BatchBuilder, BatchOptions, Compression, DEFAULT_MAX_DECOMPRESSED_BYTES};
use serde::Serialize;

use super::args::{ProduceArgs, RecordTime};
use super::record::InputRecord;
use super::timestamps::TimestampCheck;
use crate::input::InputLimit;
use crate::topic_describe;

/// A batch is sent when its records have this many bytes: 512 KiB, below the default limit of every broker.
const BATCH_BYTES: usize = 512 << 10;

/// Without a metadata quorum there may be no producer id, although the leaders accept writes.
const PRODUCER_ID_WAIT: std::time::Duration = std::time::Duration::from_secs(2);

/// JSON can be this many times as large as the record that it stands for.
const TEXT_FACTOR: usize = 8;
/// Input of up to this size is read even if it is too large, so that the error can name the limit that it needs.
const INPUT_BYTES_MIN: usize = 32 << 20;
/// Several times the largest request that a broker accepts by default.
const INPUT_BYTES_MAX: usize = 512 << 20;

/// The maximum encoding overhead of a record and of a header.
const AROUND_RECORD: usize = 64;
const AROUND_HEADER: usize = 10;

/// What was sent so far.
#[derive(Serialize)]
pub struct ProduceSummary {
    pub topic: String,
    pub records: u64,
    /// The offset after the last record, by partition.
    pub next_offsets: BTreeMap<i32, i64>,
    /// Whether the last batch failed without a definite rejection.
    #[serde(skip)]
    pub is_in_doubt: bool,
}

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
    timestamps: TimestampCheck,
    /// The producer id and epoch, with which a new leader recognizes a batch that its predecessor had appended.
    producer: Option<(i64, i16)>,
    /// The next sequence of each partition.
    sequences: BTreeMap<i32, i32>,
}

/// A batch and the input lines or files that it contains.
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
        let producer = match acks {
            -1 => {
                tokio::time::timeout(PRODUCER_ID_WAIT, client.producer_id()).await.ok().and_then(Result::ok)
            }
            _ => None,
        };
        Ok(Self {
            args,
            client,
            acks,
            compression,
            partitions,
            turn: 0,
            limit,
            waiting: BTreeMap::new(),
            timestamps: TimestampCheck::Unread,
            producer,
            sequences: BTreeMap::new(),
        })
    }

    /// Returns the size beyond which input cannot become a record that the topic accepts.
    pub fn input_limit(&self) -> InputLimit {
        let topic = &self.args.topic;
        let check = "check that the input has one record per line, or choose its --format";
        let (bytes, remedy) = match (self.limit, self.compression) {
            (Some((limit, setting)), Compression::None) => (
                limit.saturating_mul(TEXT_FACTOR).max(INPUT_BYTES_MIN),
                format!(
                    ", but topic {topic} accepts at most {limit} ({setting}): {check}; or raise that limit"
                ),
            ),
            (limit, _) => (
                limit.map_or(0, |(limit, _)| limit).max(DEFAULT_MAX_DECOMPRESSED_BYTES),
                format!(", which is too large for a record: {check}"),
            ),
        };
        InputLimit { bytes: bytes.min(INPUT_BYTES_MAX), remedy }
    }

    /// Adds the record for a line. If it does not fit, the earlier records are sent first, so an oversized line is sent
    /// alone.
    pub async fn add(
        &mut self,
        line: u64,
        record: &InputRecord,
        sent: &mut ProduceSummary,
    ) -> anyhow::Result<()> {
        let (args, key, value) = (self.args, record.key.as_deref(), record.value.as_deref());
        let source = || args.source(line, line);
        let own = record.headers.iter().map(|(name, value)| (&name[..], value.as_deref()));
        let added = args.header.iter().map(|(name, value)| (name.as_bytes(), Some(value.as_bytes())));
        let headers: Vec<(&[u8], Option<&[u8]>)> = own.chain(added).collect();
        let length = key.map_or(0, <[u8]>::len) + value.map_or(0, <[u8]>::len);
        let of_headers =
            headers.iter().map(|(name, value)| name.len() + value.map_or(0, <[u8]>::len) + AROUND_HEADER);
        let size = length + AROUND_RECORD + of_headers.sum::<usize>();
        let timestamp = self.timestamp_for(line, record).await;
        let room = self.limit.map_or(BATCH_BYTES, |(limit, _)| BATCH_BYTES.min(limit));
        let partition = self.partition_for(record).with_context(source)?;
        if self.waiting.get(&partition).is_some_and(|batch| batch.records.size() + size > room) {
            self.send(sent).await?;
        }
        // Sending may have advanced the round-robin partition.
        let partition = self.partition_for(record).with_context(source)?;
        let batch = self.waiting.entry(partition).or_insert_with(|| {
            let mut options = BatchOptions { encoding: self.compression.into(), ..BatchOptions::default() };
            if let Some(producer) = self.producer {
                (options.producer_id, options.producer_epoch) = producer;
                options.base_sequence = self.sequences.get(&partition).copied().unwrap_or(0);
            }
            PartitionBatch {
                records: BatchBuilder::new(options),
                first_line: line,
                last_line: line,
                longest: 0,
            }
        });
        batch.records.append(timestamp, key, value, &headers).with_context(source)?;
        batch.last_line = line;
        batch.longest = batch.longest.max(length);
        if batch.records.size() >= room {
            self.send(sent).await?;
        }
        Ok(())
    }

    async fn timestamp_for(&mut self, line: u64, record: &InputRecord) -> i64 {
        let args = self.args;
        match (args.timestamp, record.timestamp) {
            (Some(RecordTime::Now), _) | (None, None) => timestamp::now_ms(),
            (Some(RecordTime::Fixed(time)), _) | (None, Some(time)) => {
                self.timestamps.check(self.client, &args.topic, time, || args.source(line, line)).await;
                time
            }
        }
    }

    fn partition_for(&self, record: &InputRecord) -> anyhow::Result<i32> {
        if self.args.keep_partitions {
            return self.kept_partition(record);
        }
        let count = self.partitions.len().max(1);
        Ok(match (self.args.partition, &record.key) {
            (Some(partition), _) => partition,
            (None, Some(key)) => partition_for_key(key, i32::try_from(count).unwrap_or(i32::MAX)),
            (None, None) => self.partitions.get(self.turn % count).copied().unwrap_or_default(),
        })
    }

    fn kept_partition(&self, record: &InputRecord) -> anyhow::Result<i32> {
        let topic = &self.args.topic;
        match record.partition {
            None | Some(..0) => bail!("--keep-partitions needs the field partition, with a number from 0"),
            Some(partition) if self.partitions.binary_search(&partition).is_ok() => Ok(partition),
            Some(partition) => bail!(
                "topic {topic} has no partition {partition}: give it as many as the source with `chronik topic alter \
                 {topic} --partitions N`, or remove --keep-partitions"
            ),
        }
    }

    /// Sends all pending batches.
    pub async fn send(&mut self, sent: &mut ProduceSummary) -> anyhow::Result<()> {
        self.turn = self.turn.wrapping_add(usize::from(!self.waiting.is_empty()));
        for (partition, mut batch) in std::mem::take(&mut self.waiting) {
            let count = batch.records.count() as u64;
            let records = std::mem::replace(&mut batch.records, BatchBuilder::new(BatchOptions::default()));
            let bytes = records.finish().with_context(|| batch.source(self.args))?;
            let size = bytes.len();
            if self.limit.is_some_and(|(limit, _)| size > limit) {
                return Err(self.too_long(&batch, size));
            }
            let topic = &self.args.topic;
            match self.client.produce(topic, partition, bytes, self.acks, self.args.cluster.timeout()).await {
                Ok(appended) => {
                    sent.records += count;
                    let sequence = self.sequences.entry(partition).or_default();
                    *sequence = sequence.wrapping_add(i32::try_from(count)?) & i32::MAX;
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
                Err(error) => {
                    // Even a retriable error may follow an attempt whose response was lost.
                    sent.is_in_doubt = error.code().is_none() || error.is_unavailable();
                    return Err(anyhow!(error).context(batch.source(self.args)));
                }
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
            batch.source(self.args),
            batch.longest
        )
    }
}

impl PartitionBatch {
    fn source(&self, args: &ProduceArgs) -> String {
        args.source(self.first_line, self.last_line)
    }
}
