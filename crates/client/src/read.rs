//! Fetches records from a topic's partitions, and looks up offsets.

mod large_batches;
mod partitions;
mod request;

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use chronik_base::{ErrorCode, NodeId, Timestamp, TopicId};
use chronik_protocol::Str;
use chronik_protocol::messages::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, PartitionData,
};
use chronik_protocol::messages::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use chronik_records::Record;
use tokio::task::JoinSet;

pub use self::partitions::{FetchedPartition, PartitionFailure, PartitionFetch};
pub use self::request::ReadOptions;
use self::request::fetch_topic;
use crate::backoff::RetryBackoff;
use crate::error::{is_retriable, read_failure_cause};
use crate::{Client, ClientError, To, TopicPartition};

/// Instead of a timestamp: the high watermark, or the last stable offset with `read_committed`.
pub const LATEST: Timestamp = -1;

/// Instead of a timestamp: the log start offset.
pub const EARLIEST: Timestamp = -2;

/// Instead of a timestamp: the record with the largest timestamp (KIP-734).
pub const MAX_TIMESTAMP: Timestamp = -3;

/// Instead of a timestamp: the first offset on the leader's disk. Earlier ones are only in the object store (KIP-405).
pub const EARLIEST_LOCAL: Timestamp = -4;

/// The last Fetch version that identifies topics by name.
const BY_NAME: i16 = 12;

/// The first Fetch version that identifies topics by id.
const BY_ID: i16 = 13;

impl Client {
    /// Returns the offset of the first record with at least this `timestamp` (milliseconds since the epoch, or
    /// [`EARLIEST`], [`LATEST`], [`MAX_TIMESTAMP`]), or `None` if there is no such record.
    ///
    /// # Errors
    /// Fails if the leader is unreachable or rejects the request.
    pub async fn offset_at(
        &self,
        topic: &str,
        partition: i32,
        timestamp: Timestamp,
    ) -> Result<Option<i64>, ClientError> {
        self.list_offset(topic, partition, timestamp, false).await
    }

    /// Like [`Client::offset_at`], for a reader with `read_committed`: the partition ends at its last stable
    /// offset. A reader that starts beyond it misses the first records of an open transaction.
    ///
    /// # Errors
    /// The leader can't be reached, or rejects the request.
    pub async fn stable_offset_at(
        &self,
        topic: &str,
        partition: i32,
        timestamp: Timestamp,
    ) -> Result<Option<i64>, ClientError> {
        self.list_offset(topic, partition, timestamp, true).await
    }

    async fn list_offset(
        &self,
        topic: &str,
        partition: i32,
        timestamp: Timestamp,
        read_committed: bool,
    ) -> Result<Option<i64>, ClientError> {
        let mut backoff = RetryBackoff::new(self.options().request_timeout);
        loop {
            let leader = self.leader(topic, partition).await?;
            let request = ListOffsetsRequest {
                // Marks the request as a client's; the default is a broker id.
                replica_id: -1,
                isolation_level: i8::from(read_committed),
                topics: vec![ListOffsetsTopic {
                    name: Str::from(topic),
                    partitions: vec![ListOffsetsPartition {
                        partition_index: partition,
                        timestamp,
                        ..Default::default()
                    }],
                }],
                ..Default::default()
            };
            let response = self.send(To::Broker(leader), &request).await?;
            let found = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
            let (code, offset) = match found {
                Some(found) => (found.error_code, found.offset),
                None => (ErrorCode::UnknownServerError.code(), -1),
            };
            if code == 0 {
                return Ok((offset >= 0).then_some(offset));
            }
            self.forget_topic(topic);
            if !(is_retriable(code) || code == ErrorCode::KafkaStorageError.code()) || !backoff.pause().await
            {
                ClientError::check(code, None, || format!("{topic}-{partition}"))?;
            }
        }
    }

    /// [`Client::offset_at`] for many partitions, with one request per leader. Partitions without a result are omitted.
    ///
    /// # Errors
    /// Fails if the cluster is unreachable.
    pub async fn offsets_at(
        &self,
        partitions: &[TopicPartition],
        timestamp: Timestamp,
    ) -> Result<BTreeMap<TopicPartition, i64>, ClientError> {
        self.list_offsets(partitions, timestamp, false).await
    }

    /// [`Client::stable_offset_at`] for many partitions. Those without a result are omitted.
    ///
    /// # Errors
    /// The cluster can't be reached.
    pub async fn stable_offsets_at(
        &self,
        partitions: &[TopicPartition],
        timestamp: Timestamp,
    ) -> Result<BTreeMap<TopicPartition, i64>, ClientError> {
        self.list_offsets(partitions, timestamp, true).await
    }

    async fn list_offsets(
        &self,
        partitions: &[TopicPartition],
        timestamp: Timestamp,
        read_committed: bool,
    ) -> Result<BTreeMap<TopicPartition, i64>, ClientError> {
        let mut names: Vec<&str> = partitions.iter().map(|(topic, _)| topic.as_str()).collect();
        names.sort();
        names.dedup();
        if names.is_empty() {
            return Ok(BTreeMap::new());
        }
        let metadata = self.metadata(Some(&names), false).await?;
        let leaders: HashMap<(&str, i32), NodeId> = metadata
            .topics
            .iter()
            .flat_map(|topic| {
                let name = topic.name.as_deref().unwrap_or_default();
                topic.partitions.iter().map(move |one| ((name, one.partition_index), one.leader_id))
            })
            .collect();
        let mut by_leader: BTreeMap<NodeId, Vec<TopicPartition>> = BTreeMap::new();
        for key in partitions {
            if let Some(&leader) = leaders.get(&(key.0.as_str(), key.1)).filter(|leader| **leader >= 0) {
                by_leader.entry(leader).or_default().push(key.clone());
            }
        }
        let mut offsets = BTreeMap::new();
        for (leader, partitions) in by_leader {
            offsets.extend(self.offsets_on(leader, &partitions, timestamp, read_committed).await?);
        }
        Ok(offsets)
    }

    /// [`Client::offsets_at`] or [`Client::stable_offsets_at`] for partitions whose leader is known.
    ///
    /// # Errors
    /// Fails if the leader is unreachable.
    pub async fn offsets_on(
        &self,
        leader: NodeId,
        partitions: &[TopicPartition],
        timestamp: Timestamp,
        read_committed: bool,
    ) -> Result<BTreeMap<TopicPartition, i64>, ClientError> {
        let mut topics: BTreeMap<&str, Vec<ListOffsetsPartition>> = BTreeMap::new();
        for (topic, partition) in partitions {
            let requested =
                ListOffsetsPartition { partition_index: *partition, timestamp, ..Default::default() };
            topics.entry(topic).or_default().push(requested);
        }
        let topic = |(name, partitions): (&str, _)| ListOffsetsTopic { name: Str::from(name), partitions };
        let request = ListOffsetsRequest {
            replica_id: -1,
            isolation_level: i8::from(read_committed),
            topics: topics.into_iter().map(topic).collect(),
            ..Default::default()
        };
        let mut offsets = BTreeMap::new();
        for topic in self.send(To::Broker(leader), &request).await?.topics {
            for found in topic.partitions {
                if found.error_code == 0 && found.offset >= 0 {
                    offsets.insert((topic.name.to_string(), found.partition_index), found.offset);
                }
            }
        }
        Ok(offsets)
    }

    /// Sends one Fetch request.
    fn fetch_from(
        &self,
        leader: NodeId,
        topics: Vec<FetchTopic>,
        options: &ReadOptions,
    ) -> impl Future<Output = Result<FetchResponse, ClientError>> + use<> {
        let has_ids = topics.iter().all(|topic| topic.topic_id != TopicId::default());
        let version = if has_ids { BY_ID } else { BY_NAME };
        let request = FetchRequest {
            max_wait_ms: i32::try_from(options.max_wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes: 1,
            max_bytes: options.max_bytes,
            isolation_level: i8::from(options.read_committed),
            topics,
            ..Default::default()
        };
        let (client, longer) = (self.clone(), options.max_wait);
        async move { client.send_with_extra_timeout(To::Broker(leader), version, longer, |_| request).await }
    }

    /// Creates a reader of `topic` that starts at the per-partition offsets in `positions`.
    pub fn read(&self, topic: &str, positions: BTreeMap<i32, i64>, options: ReadOptions) -> TopicReader {
        TopicReader {
            storage_retries: BTreeMap::new(),
            client: self.clone(),
            topic: topic.to_owned(),
            topic_id: TopicId::default(),
            positions,
            ends: BTreeMap::new(),
            stop_offsets: BTreeMap::new(),
            stop_time: None,
            options,
        }
    }
}

/// Reads some partitions of one topic, in rounds of one request per leader.
pub struct TopicReader {
    client: Client,
    topic: String,
    /// Zero to fetch by name.
    topic_id: TopicId,
    positions: BTreeMap<i32, i64>,
    ends: BTreeMap<i32, i64>,
    stop_offsets: BTreeMap<i32, i64>,
    stop_time: Option<Timestamp>,
    /// Since when each partition has failed with `KAFKA_STORAGE_ERROR`, which is retried for the request timeout.
    storage_retries: BTreeMap<i32, std::time::Instant>,
    options: ReadOptions,
}

impl TopicReader {
    /// Returns the topic's name.
    pub fn topic(&self) -> &str {
        &self.topic
    }

    /// Fetches by this id where the broker supports it, so that a recreated topic returns no records.
    pub fn set_topic_id(&mut self, id: TopicId) {
        self.topic_id = id;
    }

    /// Sets the next offset to read in a partition, and adds the partition if necessary.
    pub fn seek(&mut self, partition: i32, offset: i64) {
        self.positions.insert(partition, offset);
    }

    /// Stops reading a partition before this offset.
    pub fn stop_at_offset(&mut self, partition: i32, offset: i64) {
        self.stop_offsets.insert(partition, offset);
    }

    /// Stops reading each partition before its first record with at least this timestamp.
    pub fn stop_at_time(&mut self, time: Timestamp) {
        self.stop_time = Some(time);
    }

    /// Returns whether every partition has reached its stop offset or the stop time.
    pub fn has_stopped(&self) -> bool {
        self.active().next().is_none()
    }

    /// Returns the partitions that have not stopped, with their positions.
    pub fn active(&self) -> impl Iterator<Item = (i32, i64)> {
        let positions = self.positions.iter().map(|(partition, next)| (*partition, *next));
        positions.filter(|(partition, next)| self.stop_offsets.get(partition).is_none_or(|stop| next < stop))
    }

    /// Returns the next offset to read in each partition.
    pub fn positions(&self) -> &BTreeMap<i32, i64> {
        &self.positions
    }

    /// Returns each partition's high watermark from the last response: the offset after the last committed record.
    pub fn ends(&self) -> &BTreeMap<i32, i64> {
        &self.ends
    }

    /// Returns whether every partition has stopped, or was read up to its last known high watermark.
    pub fn is_at_end(&self) -> bool {
        self.active().all(|(partition, next)| self.ends.get(&partition).is_some_and(|end| next >= *end))
    }

    /// Fetches one round, with one request per leader.
    ///
    /// Calls `visit` for each record, in partition order, until it returns false; the next round fetches the remaining
    /// records again. Returns the number of visited records, or 0 if none arrived in time.
    ///
    /// # Errors
    /// Fails if there is no response; [`ClientError::Refused`] with `OFFSET_OUT_OF_RANGE` if a position is not in the
    /// log.
    pub async fn poll(
        &mut self,
        mut visit: impl FnMut(i32, &Record<'_>) -> bool,
    ) -> Result<usize, ClientError> {
        Self::poll_all(std::slice::from_mut(self), |_, partition, record| visit(partition, record)).await
    }

    /// Like [`TopicReader::poll`] for readers of different topics, still with one request per leader. The client and the
    /// fetch options are those of the first reader. `visit` also gets the topic.
    ///
    /// # Errors
    /// As [`TopicReader::poll`].
    pub async fn poll_all(
        readers: &mut [Self],
        mut visit: impl FnMut(&str, i32, &Record<'_>) -> bool,
    ) -> Result<usize, ClientError> {
        let mut fetched = Self::fetch(readers).await.inspect_err(|_| {
            readers.iter().for_each(|reader| reader.client.forget_topic(&reader.topic));
        })?;
        let (mut visited, mut wait, mut more) = (0, false, true);
        for reader in readers {
            let mut partitions = fetched.remove(&reader.topic).unwrap_or_default();
            partitions.sort_by_key(|partition| partition.partition_index);
            for partition in partitions {
                if reader.must_retry(&partition) {
                    reader.client.forget_topic(&reader.topic);
                    wait = true;
                    continue;
                }
                reader
                    .visit(partition, |topic, index, record| {
                        visited += 1;
                        more = visit(topic, index, record);
                        more
                    })
                    .await?;
                if !more {
                    return Ok(visited);
                }
            }
        }
        if wait {
            // The leader has moved. Retrying faster than an election completes is useless.
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        Ok(visited)
    }

    fn must_retry(&mut self, partition: &PartitionData) -> bool {
        if partition.error_code != ErrorCode::KafkaStorageError.code() {
            let code = ErrorCode::from_code(partition.error_code);
            return is_retriable(partition.error_code)
                || matches!(code, Some(ErrorCode::UnknownTopicId | ErrorCode::InconsistentTopicId));
        }
        let since =
            self.storage_retries.entry(partition.partition_index).or_insert_with(std::time::Instant::now);
        since.elapsed() < self.client.options().request_timeout
    }

    /// Visits the records of one partition of a response, and advances its position.
    async fn visit(
        &mut self,
        partition: PartitionData,
        mut visit: impl FnMut(&str, i32, &Record<'_>) -> bool,
    ) -> Result<(), ClientError> {
        let index = partition.partition_index;
        let position = self.positions.get(&index).copied().unwrap_or_default();
        let why = read_failure_cause(partition.error_code);
        ClientError::check(partition.error_code, why, || {
            format!("{}-{index} at offset {position}", self.topic)
        })?;
        let fetched = FetchedPartition::of(&self.topic, position, partition, self.options.read_committed);
        self.ends.insert(index, fetched.end);
        let stop_offset = self.stop_offsets.get(&index).copied().unwrap_or(i64::MAX);
        let (mut next, mut stopped_at) = (position, None);
        let read = fetched
            .visit_in_turn(&mut next, |record| {
                if record.offset >= stop_offset || self.stop_time.is_some_and(|time| record.timestamp >= time)
                {
                    stopped_at = Some(record.offset);
                    return false;
                }
                visit(&self.topic, index, record)
            })
            .await;
        // A fetch without records may only have timed out before the store failed.
        if next > position {
            self.storage_retries.remove(&index);
        }
        self.stop_offsets.extend(stopped_at.map(|offset| (index, offset)));
        self.positions.insert(index, stopped_at.unwrap_or(next));
        read
    }

    /// Sends one request per leader, and returns the partitions of the responses by topic.
    async fn fetch(readers: &[Self]) -> Result<HashMap<String, Vec<PartitionData>>, ClientError> {
        let mut fetched: HashMap<String, Vec<PartitionData>> = HashMap::new();
        let Some(first) = readers.first() else { return Ok(fetched) };
        let mut by_leader: BTreeMap<NodeId, Vec<FetchTopic>> = BTreeMap::new();
        for reader in readers {
            for (leader, partitions) in reader.by_leader().await? {
                let topic =
                    FetchTopic { topic_id: reader.topic_id, ..fetch_topic(&reader.topic, partitions) };
                by_leader.entry(leader).or_default().push(topic);
            }
        }
        let names: HashMap<TopicId, &str> =
            readers.iter().map(|reader| (reader.topic_id, reader.topic())).collect();
        let mut requests = JoinSet::new();
        for (leader, topics) in by_leader {
            requests.spawn(first.client.fetch_from(leader, topics, &first.options));
        }
        while let Some(response) = requests.join_next().await {
            // The task cannot panic and is never aborted.
            let Ok(response) = response else { continue };
            let response: FetchResponse = response?;
            ClientError::check(response.error_code, None, || format!("fetch of {}", first.topic))?;
            for topic in response.responses {
                let name = match names.get(&topic.topic_id) {
                    Some(name) if topic.topic.is_empty() => (*name).to_owned(),
                    _ => topic.topic.to_string(),
                };
                fetched.entry(name).or_default().extend(topic.partitions);
            }
        }
        Ok(fetched)
    }

    async fn by_leader(&self) -> Result<BTreeMap<NodeId, Vec<FetchPartition>>, ClientError> {
        let mut by_leader: BTreeMap<NodeId, Vec<FetchPartition>> = BTreeMap::new();
        let active: Vec<(i32, i64)> = self.active().collect();
        for (partition, fetch_offset) in active {
            let leader = self.client.leader(&self.topic, partition).await?;
            by_leader.entry(leader).or_default().push(FetchPartition {
                partition,
                fetch_offset,
                partition_max_bytes: self.options.partition_max_bytes,
                ..Default::default()
            });
        }
        Ok(by_leader)
    }
}
