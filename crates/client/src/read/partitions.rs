//! Reads with a separate result for each partition, so that an offline partition neither delays nor hides the others.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use chronik_base::{Chunk, ErrorCode, NodeId, Timestamp};
use chronik_protocol::Str;
use chronik_protocol::messages::fetch::{FetchPartition, PartitionData};
use chronik_protocol::messages::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use chronik_records::{
    AbortedTransactions, BatchHeader, BatchScanError, Batches, DEFAULT_MAX_DECOMPRESSED_BYTES, Record,
};
use tokio::task::JoinSet;

use super::request::{ReadOptions, fetch_topic};
use crate::error::is_retriable;
use crate::{Client, ClientError, To};

/// How often, and at which interval, offsets are requested again from a leader that has just changed.
const RETRIES: usize = 10;
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Why a partition could not be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionFailure {
    /// The broker's error code, if a broker responded.
    pub code: Option<i16>,
    /// The cause. It does not name the partition, so partitions with one cause can be listed together.
    pub reason: String,
}

impl PartitionFailure {
    fn of_code(code: i16) -> Self {
        let reason = match ErrorCode::from_code(code) {
            Some(error @ ErrorCode::TopicAuthorizationFailed) => {
                format!("not authorized to read the topic ({error})")
            }
            Some(error) => format!("the leader returned {error}"),
            None => format!("the leader returned error code {code}"),
        };
        Self { code: Some(code), reason }
    }

    fn without_code(reason: impl ToString) -> Self {
        Self { code: None, reason: reason.to_string() }
    }
}

type PartitionResults<T> = BTreeMap<i32, Result<T, PartitionFailure>>;

/// What to fetch from one partition.
#[derive(Clone, Copy, Debug)]
pub struct PartitionFetch {
    /// The first offset.
    pub offset: i64,
    /// The maximum bytes. Only the first batch of a leader's response may exceed it.
    pub max_bytes: i32,
}

impl Client {
    /// Groups partitions by leader, and adds a failure to `results` for those without one.
    async fn by_leader<T>(
        &self,
        topic: &str,
        partitions: impl Iterator<Item = i32>,
        results: &mut PartitionResults<T>,
    ) -> Result<BTreeMap<NodeId, Vec<i32>>, ClientError> {
        let known = self.topic(topic, false).await?;
        let mut by_leader = BTreeMap::<_, Vec<_>>::new();
        for partition in partitions {
            match known.partitions.get(&partition).and_then(|one| one.leader) {
                Some(leader) => by_leader.entry(leader).or_default().push(partition),
                None => {
                    results
                        .insert(partition, Err(PartitionFailure::without_code("offline, without a leader")));
                }
            }
        }
        Ok(by_leader)
    }

    /// Like [`Client::offset_at`], or [`Client::stable_offset_at`] with `read_committed`, with a result for each of
    /// these partitions.
    ///
    /// # Errors
    /// The topic does not exist, or its metadata is unavailable.
    pub async fn offsets_by_partition(
        &self,
        topic: &str,
        partitions: impl IntoIterator<Item = i32>,
        timestamp: Timestamp,
        read_committed: bool,
    ) -> Result<PartitionResults<Option<i64>>, ClientError> {
        let mut pending: Vec<i32> = partitions.into_iter().collect();
        let mut results = BTreeMap::new();
        for attempt in 0..=RETRIES {
            if attempt > 0 {
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            let mut requests = JoinSet::new();
            for (leader, partitions) in self.by_leader(topic, pending.iter().copied(), &mut results).await? {
                let one = |&partition_index: &i32| ListOffsetsPartition {
                    partition_index,
                    timestamp,
                    ..Default::default()
                };
                let request = ListOffsetsRequest {
                    replica_id: -1,
                    isolation_level: i8::from(read_committed),
                    topics: vec![ListOffsetsTopic {
                        name: Str::from(topic),
                        partitions: partitions.iter().map(one).collect(),
                    }],
                    ..Default::default()
                };
                let client = self.clone();
                requests.spawn(async move { (partitions, client.send(To::Broker(leader), &request).await) });
            }
            for (partitions, response) in requests.join_all().await {
                let failure = match &response {
                    Ok(_) => PartitionFailure::without_code("missing from the leader's response"),
                    Err(error) => PartitionFailure::without_code(error),
                };
                results.extend(partitions.into_iter().map(|partition| (partition, Err(failure.clone()))));
                for found in response.into_iter().flat_map(|it| it.topics).flat_map(|it| it.partitions) {
                    let result = match found.error_code {
                        0 => Ok((found.offset >= 0).then_some(found.offset)),
                        code => Err(PartitionFailure::of_code(code)),
                    };
                    results.insert(found.partition_index, result);
                }
            }
            if results.values().any(Result::is_err) {
                self.forget_topic(topic);
            }
            pending.retain(|partition| {
                matches!(results.get(partition), Some(Err(failure)) if failure.code.is_some_and(is_retriable))
            });
            if pending.is_empty() {
                break;
            }
        }
        Ok(results)
    }

    /// Sends one Fetch request to each leader of these partitions. A throttled response may omit partitions.
    ///
    /// # Errors
    /// The topic does not exist, or its metadata is unavailable.
    pub async fn fetch_by_partition(
        &self,
        topic: &str,
        fetches: &BTreeMap<i32, PartitionFetch>,
        options: &ReadOptions,
    ) -> Result<PartitionResults<FetchedPartition>, ClientError> {
        let mut results = BTreeMap::new();
        let mut requests = JoinSet::new();
        for (leader, partitions) in self.by_leader(topic, fetches.keys().copied(), &mut results).await? {
            let one = |&partition: &i32| {
                let &PartitionFetch { offset, max_bytes } = fetches.get(&partition)?;
                let (fetch_offset, partition_max_bytes) = (offset, max_bytes);
                Some(FetchPartition { partition, fetch_offset, partition_max_bytes, ..Default::default() })
            };
            let topics = vec![fetch_topic(topic, partitions.iter().filter_map(one).collect())];
            let response = self.fetch_from(leader, topics, options);
            requests.spawn(async move { (partitions, response.await) });
        }
        for (partitions, response) in requests.join_all().await {
            let response = match response {
                Ok(response) if response.error_code == 0 => response,
                failed => {
                    let failure = failed.map_or_else(PartitionFailure::without_code, |it| {
                        PartitionFailure::of_code(it.error_code)
                    });
                    results.extend(partitions.into_iter().map(|partition| (partition, Err(failure.clone()))));
                    continue;
                }
            };
            let mut fetched = Vec::new();
            for data in response.responses.into_iter().flat_map(|topic| topic.partitions) {
                let Some(fetch) = fetches.get(&data.partition_index) else { continue };
                match data.error_code {
                    0 => {
                        fetched.push(FetchedPartition::of(topic, fetch.offset, data, options.read_committed))
                    }
                    code => {
                        results.insert(data.partition_index, Err(PartitionFailure::of_code(code)));
                    }
                }
            }
            // An unthrottled response has at least one batch if there is any (KIP-74).
            let is_drained = response.throttle_time_ms == 0 && fetched.iter().all(|one| one.bytes.is_empty());
            results.extend(
                fetched.into_iter().map(|one| (one.partition, Ok(FetchedPartition { is_drained, ..one }))),
            );
        }
        if results.values().any(Result::is_err) {
            self.forget_topic(topic);
        }
        Ok(results)
    }
}

/// One partition's part of a Fetch response.
#[derive(Clone, Debug)]
pub struct FetchedPartition {
    topic: String,
    partition: i32,
    offset: i64,
    bytes: Bytes,
    /// The producer id and first offset of each aborted transaction.
    aborted: Vec<(i64, i64)>,
    /// The high watermark, or the last stable offset with `read_committed`.
    pub(super) end: i64,
    /// There is no batch between `offset` and `end`.
    is_drained: bool,
}

impl FetchedPartition {
    pub(crate) fn of(topic: &str, offset: i64, data: PartitionData, read_committed: bool) -> Self {
        let aborted = data.aborted_transactions.filter(|_| read_committed).unwrap_or_default();
        // Brokers that predate transactions send -1.
        let is_stable = read_committed && data.last_stable_offset >= 0;
        Self {
            topic: topic.to_owned(),
            partition: data.partition_index,
            offset,
            bytes: join(data.records.as_deref().unwrap_or_default()),
            aborted: aborted.into_iter().map(|one| (one.producer_id, one.first_offset)).collect(),
            end: if is_stable { data.last_stable_offset } else { data.high_watermark },
            is_drained: false,
        }
    }

    /// Returns the headers of the complete batches.
    pub fn headers(&self) -> impl Iterator<Item = BatchHeader> {
        Batches::new(&self.bytes).map_while(|batch| Some(*batch.ok()?.header()))
    }

    /// Returns the offset below which this response has every record from the fetch offset on.
    pub fn reach(&self) -> i64 {
        let reach = self.headers().last().map(|header| header.next_offset());
        reach.or(self.is_drained.then_some(self.end)).unwrap_or(self.offset).max(self.offset)
    }

    /// Returns whether the response has no bytes for this partition.
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Calls `visit` for each record from offset `next` on, until it returns false, and advances `next` past the
    /// visited records. Control records and aborted transactions are skipped.
    ///
    /// # Errors
    /// A batch is corrupt, or too large to decompress.
    pub fn visit(&self, next: &mut i64, visit: impl FnMut(&Record<'_>) -> bool) -> Result<(), ClientError> {
        self.visit_within(DEFAULT_MAX_DECOMPRESSED_BYTES, next, visit)
    }

    pub(super) fn visit_within(
        &self,
        max_decompressed: usize,
        next: &mut i64,
        mut visit: impl FnMut(&Record<'_>) -> bool,
    ) -> Result<(), ClientError> {
        let mut aborted = AbortedTransactions::new(self.aborted.iter().copied());
        let (topic, partition) = (|| self.topic.clone(), self.partition);
        for batch in Batches::new(&self.bytes) {
            let offset = *next;
            let batch = match batch {
                Ok(batch) => batch,
                // Brokers truncate a response at its size limit, mid-batch. But an incomplete first batch is corrupt.
                Err(BatchScanError::TornTail { position, .. }) if position > 0 => break,
                Err(source) => {
                    return Err(ClientError::Batches { topic: topic(), partition, offset, source });
                }
            };
            let after = batch.header().next_offset();
            let is_aborted = aborted.leaves_out(&batch);
            if after <= offset {
                continue;
            }
            if !is_aborted {
                let unreadable = |source| ClientError::Records { topic: topic(), partition, offset, source };
                for record in &batch.records(max_decompressed).map_err(unreadable)? {
                    let record = record.map_err(unreadable)?;
                    if record.offset < offset {
                        continue;
                    }
                    *next = record.offset + 1;
                    if !visit(&record) {
                        return Ok(());
                    }
                }
            }
            *next = after;
        }
        if self.is_drained {
            *next = self.end.max(*next);
        }
        Ok(())
    }
}

/// Concatenates the chunks of a response. There is only one, unless they were not read from a frame.
fn join(chunks: &[Chunk]) -> Bytes {
    match chunks {
        [Chunk::Bytes(bytes)] => bytes.clone(),
        chunks => {
            let mut all = BytesMut::new();
            for chunk in chunks {
                if let Chunk::Bytes(bytes) = chunk {
                    all.extend_from_slice(bytes);
                }
            }
            all.freeze()
        }
    }
}
