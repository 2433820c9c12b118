//! A group consumer that uses the classic protocol (`group.protocol=classic`).

mod assignors;
mod membership;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chronik_base::{ErrorCode, Timestamp, TopicId};
use chronik_protocol::Str;
use chronik_protocol::messages::offset_fetch::OffsetFetchRequest;
use chronik_records::Record;
use tokio::time::Instant;

pub use self::membership::GroupMembership;
pub(crate) use self::membership::{assigned, subscribed};
use crate::read::{EARLIEST, LATEST, ReadOptions};
use crate::{Client, ClientError, To, TopicPartition};

/// The last OffsetFetch version that names a single group.
const OFFSET_FETCH_OF_ONE_GROUP: i16 = 7;

/// A consumer group member.
pub struct Consumer {
    client: Client,
    group: String,
    /// The start position for partitions without a committed offset.
    begin: Timestamp,
    topics: Vec<String>,
    membership: GroupMembership,
    /// Whether `positions` belong to the current subscription and the last join.
    has_joined: bool,
    /// The next offset of each assigned partition.
    positions: BTreeMap<TopicPartition, i64>,
    /// The ids of the topics that `positions` belong to.
    topic_ids: BTreeMap<String, TopicId>,
    /// Whether partitions are assigned by the group rather than manually.
    is_subscribed: bool,
}

impl Consumer {
    /// Creates a consumer in `group`, without a subscription. `from_start` selects the start position for partitions
    /// without a committed offset.
    pub fn new(client: Client, group: &str, from_start: bool) -> Self {
        Self {
            membership: GroupMembership::new(client.clone(), group),
            client,
            group: group.to_owned(),
            begin: if from_start { EARLIEST } else { LATEST },
            topics: Vec::new(),
            has_joined: false,
            positions: BTreeMap::new(),
            topic_ids: BTreeMap::new(),
            is_subscribed: false,
        }
    }

    /// Returns the subscribed topics.
    pub fn subscription(&self) -> &[String] {
        &self.topics
    }

    /// Returns the next offset of each assigned partition.
    pub fn positions(&self) -> &BTreeMap<TopicPartition, i64> {
        &self.positions
    }

    /// Subscribes to these topics, effective from the next [`Consumer::poll`].
    pub fn subscribe(&mut self, topics: Vec<String>) {
        (self.topics, self.is_subscribed, self.has_joined) = (topics, true, false);
        self.positions.clear();
        self.topic_ids.clear();
    }

    /// Assigns these partitions manually, regardless of other members. Those that were already assigned manually keep
    /// their positions.
    ///
    /// # Errors
    /// Fails if the start offsets cannot be fetched.
    pub async fn assign(&mut self, partitions: Vec<TopicPartition>) -> Result<(), ClientError> {
        if self.is_subscribed {
            self.leave().await;
        }
        let topic_ids = self.current_ids(&partitions).await?;
        let mut positions = self.beginnings(&partitions).await?;
        self.positions.retain(|(topic, _), _| self.topic_ids.get(topic) == topic_ids.get(topic));
        for (partition, position) in &mut positions {
            *position = self.positions.get(partition).copied().unwrap_or(*position);
        }
        (self.positions, self.topic_ids) = (positions, topic_ids);
        Ok(())
    }

    /// Sets the position in a partition. Returns false if the partition is not assigned.
    pub fn seek(&mut self, partition: &TopicPartition, offset: i64) -> bool {
        self.positions.get_mut(partition).map(|position| *position = offset).is_some()
    }

    /// Reads the available records, and waits up to `timeout` if there are none. Joins the group first if necessary.
    /// Each fetch requests at most `fetch_bytes`. Stops when `visit` returns false; that record counts as consumed, and
    /// later ones do not.
    ///
    /// # Errors
    /// Fails if the cluster is unreachable or rejects a request.
    pub async fn poll(
        &mut self,
        timeout: Duration,
        fetch_bytes: usize,
        mut visit: impl FnMut(&str, i32, &Record<'_>) -> bool,
    ) -> Result<usize, ClientError> {
        let deadline = Instant::now() + timeout;
        let must_join = !self.has_joined || self.membership.must_join();
        if self.is_subscribed && must_join {
            // A slower join continues in the next poll.
            let joined = tokio::time::timeout_at(deadline.max(Instant::now() + PAUSE), self.join()).await;
            if let Ok(joined) = joined { joined? } else { return Ok(0) }
        }
        let topics: BTreeSet<String> = self.positions.keys().map(|(topic, _)| topic.clone()).collect();
        let mut visited = 0;
        loop {
            for topic in &topics {
                let mut goes_on = true;
                let read = self
                    .read_topic(topic, fetch_bytes, |partition, record| {
                        visited += 1;
                        goes_on = visit(topic, partition, record);
                        goes_on
                    })
                    .await;
                // The position has advanced past the visited records, so they must not be lost. The next poll hits the
                // error again.
                if let Err(error) = read
                    && visited == 0
                {
                    return Err(error);
                }
                if !goes_on {
                    return Ok(visited);
                }
            }
            if visited > 0 || Instant::now() + PAUSE >= deadline {
                return Ok(visited);
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Fetches once from the assigned partitions of a topic.
    async fn read_topic(
        &mut self,
        topic: &str,
        fetch_bytes: usize,
        visit: impl FnMut(i32, &Record<'_>) -> bool,
    ) -> Result<(), ClientError> {
        // A fetch with the old id of a recreated topic returns nothing, and invalidates the cached metadata.
        let id = self.restart_if_recreated(topic).await?;
        let mut options = ReadOptions { max_wait: Duration::ZERO, ..ReadOptions::default() };
        options.max_bytes = options.max_bytes.min(i32::try_from(fetch_bytes).unwrap_or(i32::MAX));
        let mut reader = self.client.read(topic, self.positions_in(topic), options);
        reader.set_topic_id(id);
        let read = reader.poll(visit).await;
        for (partition, position) in reader.positions() {
            self.positions.insert((topic.to_owned(), *partition), *position);
        }
        match read {
            Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => {
                self.reset_positions(topic).await
            }
            read => read.map(|_| ()),
        }
    }

    fn positions_in(&self, topic: &str) -> BTreeMap<i32, i64> {
        let partitions = (topic.to_owned(), i32::MIN)..=(topic.to_owned(), i32::MAX);
        self.positions.range(partitions).map(|((_, index), position)| (*index, *position)).collect()
    }

    /// Moves to the start offsets of the topics that were recreated. Otherwise the next poll does that, and undoes a
    /// seek in the new topic.
    ///
    /// # Errors
    /// Fails if the metadata or the start offsets cannot be fetched.
    pub async fn refresh_topics(&mut self) -> Result<(), ClientError> {
        let partitions: Vec<TopicPartition> = self.positions.keys().cloned().collect();
        for topic in self.current_ids(&partitions).await?.keys() {
            self.restart_if_recreated(topic).await?;
        }
        Ok(())
    }

    /// Replaces the positions in a topic if the cached metadata has another id for it. Returns the id.
    async fn restart_if_recreated(&mut self, topic: &str) -> Result<TopicId, ClientError> {
        let current = self.client.topic(topic, false).await?;
        if self.topic_ids.get(topic) == Some(&current.id) {
            return Ok(current.id);
        }
        let committed = self.client.committed_offsets(&self.group).await?;
        let (mut assigned, mut starts) = (self.positions_in(topic), Vec::new());
        assigned.retain(|index, _| current.partitions.contains_key(index));
        for index in assigned.into_keys() {
            let partition = (topic.to_owned(), index);
            let start = match committed.get(&partition) {
                Some(offset) => *offset,
                // Unlike the batched lookup, this waits for the leader of a new partition.
                None => self.client.stable_offset_at(topic, index, self.begin).await?.unwrap_or_default(),
            };
            starts.push((partition, start));
        }
        self.positions.retain(|(name, _), _| name != topic);
        self.positions.extend(starts);
        self.topic_ids.insert(current.name, current.id);
        Ok(current.id)
    }

    /// Fetches the ids of these partitions' topics. Offsets that are looked up afterwards cannot be of an older topic.
    async fn current_ids(
        &self,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<String, TopicId>, ClientError> {
        let names: BTreeSet<&str> = partitions.iter().map(|(topic, _)| topic.as_str()).collect();
        let metadata = self.client.metadata(Some(&Vec::from_iter(names)), false).await?;
        let existing = metadata.topics.into_iter().filter(|topic| topic.error_code == 0);
        Ok(existing.filter_map(|topic| Some((topic.name?.to_string(), topic.topic_id))).collect())
    }

    /// Applies the offset reset policy to partitions whose position is out of range, because of retention or because
    /// the topic was emptied.
    async fn reset_positions(&mut self, topic: &str) -> Result<(), ClientError> {
        let partitions: Vec<TopicPartition> =
            self.positions_in(topic).keys().map(|partition| (topic.to_owned(), *partition)).collect();
        let starts = self.client.offsets_at(&partitions, EARLIEST).await?;
        let ends = self.client.offsets_at(&partitions, LATEST).await?;
        let resets = self.client.stable_offsets_at(&partitions, self.begin).await?;
        for partition in partitions {
            let (Some(&start), Some(&end)) = (starts.get(&partition), ends.get(&partition)) else { continue };
            let Some(position) = self.positions.get_mut(&partition) else { continue };
            let Some(&reset) = resets.get(&partition) else { continue };
            if *position < start || *position > end {
                *position = reset;
            }
        }
        Ok(())
    }

    /// Commits offsets for the group, each with its metadata.
    ///
    /// # Errors
    /// [`ClientError::Refused`], including when the group has rebalanced without this member.
    pub async fn commit(&self, offsets: &BTreeMap<TopicPartition, (i64, String)>) -> Result<(), ClientError> {
        self.membership.commit(offsets, &self.topic_ids).await
    }

    /// Fetches the group's committed offsets, each with its metadata.
    ///
    /// # Errors
    /// Fails if the request fails or is rejected.
    pub async fn committed(&self) -> Result<BTreeMap<TopicPartition, (i64, String)>, ClientError> {
        let make =
            |_| OffsetFetchRequest { group_id: Str::from(&self.group), topics: None, ..Default::default() };
        let response =
            self.client.send_to_coordinator(To::Group(&self.group), OFFSET_FETCH_OF_ONE_GROUP, make).await?;
        ClientError::check(response.error_code, None, || format!("group {}", self.group))?;
        let mut committed = BTreeMap::new();
        for topic in &response.topics {
            for one in topic.partitions.iter().filter(|one| one.committed_offset >= 0) {
                let metadata = one.metadata.as_deref().unwrap_or_default().to_owned();
                committed
                    .insert((topic.name.to_string(), one.partition_index), (one.committed_offset, metadata));
            }
        }
        Ok(committed)
    }

    /// Leaves the group, so that its partitions are reassigned immediately instead of after the session timeout.
    pub async fn leave(&mut self) {
        self.is_subscribed = false;
        self.positions.clear();
        self.topic_ids.clear();
        self.topics.clear();
        self.membership.leave().await;
    }

    async fn join(&mut self) -> Result<(), ClientError> {
        self.has_joined = false;
        let partitions = self.membership.join(&self.topics).await?;
        let topic_ids = self.current_ids(&partitions).await?;
        (self.positions, self.topic_ids) = (self.beginnings(&partitions).await?, topic_ids);
        self.has_joined = true;
        Ok(())
    }

    /// Returns the start offsets: the committed offsets, or else those of the reset policy.
    async fn beginnings(
        &self,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, i64>, ClientError> {
        let committed = self.client.committed_offsets(&self.group).await?;
        let mut positions = self.client.stable_offsets_at(partitions, self.begin).await?;
        for (partition, position) in &mut positions {
            *position = committed.get(partition).copied().unwrap_or(*position);
        }
        Ok(positions)
    }
}

/// The delay between two polls for records.
const PAUSE: Duration = Duration::from_millis(50);
