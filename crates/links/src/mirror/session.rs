//! The client's side of a fetch session (KIP-227): idle partitions are in neither requests nor responses.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use chronik_base::{ErrorCode, TopicId};
use chronik_log::PartitionKey;
use chronik_protocol::Str;
use chronik_protocol::messages::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, FetchableTopicResponse, ForgottenTopic,
};
use tokio::sync::OwnedSemaphorePermit;

use super::response::{MirrorFetch, MirrorTarget, invalid_response, records_of};
use crate::source::{SourceError, SourceErrorKind, SourceMetadata, SourceResult};

/// The last version of Fetch that has topic names.
pub(super) const BY_NAME_VERSION_MAX: i16 = 12;

const SESSION_ERRORS: [ErrorCode; 3] = [
    ErrorCode::FetchSessionIdNotFound,
    ErrorCode::InvalidFetchSessionEpoch,
    ErrorCode::FetchSessionTopicIdError,
];

/// The longest delay that a quota at the source can impose.
const THROTTLE_MS_MAX: u64 = 60_000;

struct MirrorSessionEntry {
    target: MirrorTarget,
    /// The log start offset and high watermark that the source sent last.
    bounds: Option<(i64, i64)>,
    /// The number of the last response with records.
    served: u64,
}

/// The partitions that a link fetches on one connection, by their local keys.
#[derive(Default)]
pub struct MirrorSession {
    id: i32,
    /// 0 while the next request must list all partitions.
    epoch: i32,
    responses: u64,
    entries: BTreeMap<PartitionKey, MirrorSessionEntry>,
    changed: BTreeSet<PartitionKey>,
    forgotten: Vec<(PartitionKey, MirrorTarget)>,
    by_name: BTreeMap<Arc<str>, TopicId>,
    by_source_id: BTreeMap<TopicId, TopicId>,
}

/// A checked fetch response.
#[derive(Debug, Default)]
pub struct MirrorResponse {
    /// The results, of requested partitions only.
    pub partitions: BTreeMap<PartitionKey, (MirrorTarget, SourceResult<MirrorFetch>)>,
    /// The size of all received records.
    pub(super) bytes: usize,
    pub(super) throttle_ms: u64,
    pub(super) is_by_name: bool,
    pub(super) has_lost_session: bool,
    /// The share of the source's memory budget, until the records are appended.
    pub(super) reservation: Option<OwnedSemaphorePermit>,
}

impl MirrorSession {
    /// Adds or updates a partition. Returns whether this is the first fetch of its generation.
    pub fn set(&mut self, key: PartitionKey, target: MirrorTarget) -> bool {
        if let Some(entry) = self.entries.get_mut(&key) {
            let is_first = entry.target.generation != target.generation;
            if entry.target != target {
                entry.target = target;
                self.changed.insert(key);
            }
            return is_first;
        }
        self.by_name.insert(target.topic.clone(), key.topic_id);
        self.by_source_id.insert(target.source_id, key.topic_id);
        self.entries.insert(key, MirrorSessionEntry { target, bounds: None, served: 0 });
        self.changed.insert(key);
        true
    }

    pub(super) fn remove(&mut self, key: PartitionKey) {
        let Some(MirrorSessionEntry { target, .. }) = self.entries.remove(&key) else { return };
        self.changed.remove(&key);
        let topic = PartitionKey { partition: 0, ..key }..=PartitionKey { partition: i32::MAX, ..key };
        if self.entries.range(topic).next().is_none() {
            // A new copy of the topic may have taken over its name and id.
            if self.by_name.get(&target.topic) == Some(&key.topic_id) {
                self.by_name.remove(&target.topic);
            }
            if self.by_source_id.get(&target.source_id) == Some(&key.topic_id) {
                self.by_source_id.remove(&target.source_id);
            }
        }
        self.forgotten.push((key, target));
        if self.is_empty() {
            self.reset();
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn generations(&self) -> Vec<(PartitionKey, u64)> {
        self.entries.iter().map(|(key, entry)| (*key, entry.target.generation)).collect()
    }

    /// Makes the next request replace the source's session.
    pub(super) fn reset(&mut self) {
        self.epoch = 0;
        self.forgotten.clear();
    }

    /// Builds the next request, without its wait and total size. Each call must have the same `partition_max_bytes`.
    pub fn request(&mut self, partition_max_bytes: i32) -> FetchRequest {
        // The source removes partitions after it adds them, so one request cannot do both.
        if self.forgotten.iter().any(|(key, target)| self.has_partition(&target.topic, key.partition)) {
            self.reset();
        }
        if self.epoch == 0 {
            self.forgotten.clear();
            self.changed.extend(self.entries.keys().copied());
            self.entries.values_mut().for_each(|entry| entry.bounds = None);
        }
        let forgotten = mem::take(&mut self.forgotten).into_iter().map(|(key, target)| ForgottenTopic {
            topic: Str::from(&*target.topic),
            topic_id: target.source_id,
            partitions: vec![key.partition],
        });
        FetchRequest {
            min_bytes: 1,
            session_id: self.id,
            session_epoch: self.epoch,
            topics: self.changed_topics(partition_max_bytes),
            forgotten_topics_data: forgotten.collect(),
            ..FetchRequest::default()
        }
    }

    fn has_partition(&self, topic: &str, partition: i32) -> bool {
        let key = self.by_name.get(topic).map(|&topic_id| PartitionKey { topic_id, partition });
        key.is_some_and(|key| self.entries.contains_key(&key))
    }

    fn changed_topics(&self, partition_max_bytes: i32) -> Vec<FetchTopic> {
        let mut changed =
            Vec::from_iter(self.changed.iter().filter_map(|key| self.entries.get_key_value(key)));
        // The source fills a response in this order, and rotates it only within a session.
        changed.sort_by_key(|(_, entry)| entry.served);
        let topics = changed.chunk_by(|one, next| one.0.topic_id == next.0.topic_id).filter_map(|entries| {
            let target = &entries.first()?.1.target;
            let partitions = entries.iter().map(|(key, entry)| FetchPartition {
                partition: key.partition,
                current_leader_epoch: entry.target.current_leader_epoch,
                fetch_offset: entry.target.offset,
                partition_max_bytes,
                ..FetchPartition::default()
            });
            Some(FetchTopic {
                topic: Str::from(&*target.topic),
                topic_id: target.source_id,
                partitions: partitions.collect(),
            })
        });
        topics.collect()
    }

    /// Checks the response to the last request. An unchanged partition gets a result only if it was in that request, or
    /// with `includes_idle`.
    ///
    /// # Errors
    /// The source rejected the whole request. The loss of the session is no error.
    pub fn read(
        &mut self,
        version: i16,
        response: &FetchResponse,
        includes_idle: bool,
    ) -> SourceResult<MirrorResponse> {
        let all = response.responses.iter().flat_map(|topic| &topic.partitions);
        let mut checked = MirrorResponse {
            bytes: all.map(|data| records_of(data).len()).sum(),
            throttle_ms: u64::try_from(response.throttle_time_ms).unwrap_or(0).min(THROTTLE_MS_MAX),
            is_by_name: version <= BY_NAME_VERSION_MAX,
            ..MirrorResponse::default()
        };
        if let Err(error) = SourceError::check(response.error_code, None, "fetch") {
            let is_lost = self.epoch != 0 && error.code().is_some_and(|code| SESSION_ERRORS.contains(&code));
            self.reset();
            return if is_lost {
                Ok(MirrorResponse { has_lost_session: true, ..checked })
            } else {
                Err(error)
            };
        }
        self.id = response.session_id;
        self.epoch = if self.id == 0 { 0 } else { self.epoch.checked_add(1).unwrap_or(1) };
        self.responses += 1;
        // Kafka's response to a throttled fetch is empty, whatever its partitions have.
        if checked.throttle_ms > 0 && response.responses.is_empty() {
            return Ok(checked);
        }
        for topic in &response.responses {
            self.read_topic(topic, &mut checked);
        }
        let changed = mem::take(&mut self.changed);
        if includes_idle {
            checked.add_unchanged(self.entries.iter());
        } else {
            checked.add_unchanged(changed.iter().filter_map(|key| self.entries.get_key_value(key)));
        }
        Ok(checked)
    }

    fn read_topic(&mut self, topic: &FetchableTopicResponse, checked: &mut MirrorResponse) {
        let local = match checked.is_by_name {
            true => self.by_name.get(topic.topic.as_str()),
            false => self.by_source_id.get(&topic.topic_id),
        };
        let Some(&topic_id) = local else { return };
        for data in &topic.partitions {
            let key = PartitionKey { topic_id, partition: data.partition_index };
            let Some(entry) = self.entries.get_mut(&key) else { continue };
            let fetched = MirrorFetch::read(&entry.target, data, checked.bytes);
            entry.bounds = fetched.as_ref().ok().map(|fetched| (fetched.start, fetched.end));
            if fetched.as_ref().is_ok_and(MirrorFetch::has_batches) {
                entry.served = self.responses;
            }
            checked.partitions.insert(key, (entry.target.clone(), fetched));
        }
    }
}

impl MirrorResponse {
    fn add_unchanged<'a>(
        &mut self,
        entries: impl Iterator<Item = (&'a PartitionKey, &'a MirrorSessionEntry)>,
    ) {
        for (key, entry) in entries {
            self.partitions.entry(*key).or_insert_with(|| {
                let bounds = entry.bounds.ok_or_else(|| invalid_response("omits the partition"));
                (
                    entry.target.clone(),
                    bounds.map(|bounds| MirrorFetch::without_records(&entry.target, bounds)),
                )
            });
        }
    }

    /// Returns the topics that have an id, but whose batches were fetched by name, as from Kafka 2.8 to 3.0.
    pub(super) fn unidentified_topics(&self) -> Vec<&str> {
        let results = self.partitions.values().filter(|(target, fetched)| {
            self.is_by_name
                && !target.source_id.is_zero()
                && fetched.as_ref().is_ok_and(MirrorFetch::has_batches)
        });
        let mut topics = Vec::from_iter(results.map(|(target, _)| &*target.topic));
        topics.dedup();
        topics
    }

    /// Discards the results of the topics that `metadata`, which was read after them, lacks or lists with another id.
    pub(super) fn check_topic_ids(&mut self, metadata: &SourceMetadata) {
        for (target, fetched) in self.partitions.values_mut() {
            match metadata.topics.get(&*target.topic) {
                Some(Err(error)) => *fetched = Err(error.clone()),
                Some(Ok(topic)) if !topic.id.is_zero() && topic.id != target.source_id => {
                    let kind = SourceErrorKind::Rejected(ErrorCode::InconsistentTopicId.code());
                    let message = "its leader at the source has another topic of this name; if the topic was \
                                   re-created, the partition stops";
                    *fetched = Err(SourceError::new(kind, message));
                }
                _ => {}
            }
        }
    }

    /// Returns whether there are no records, although no size limit, quota or error kept the source from sending any.
    pub(super) fn is_exhausted(&self) -> bool {
        self.bytes == 0
            && self.throttle_ms == 0
            && self.partitions.values().all(|(_, fetched)| fetched.is_ok())
    }
}
