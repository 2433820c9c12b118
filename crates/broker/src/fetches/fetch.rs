//! One fetch: reads its partitions in order until the response is full.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use chronik_access::{Operation, ResourceKind};
use chronik_base::sync::Mutex;
use chronik_base::{Chunk, ErrorCode, NodeId, Uuid};
use chronik_config::ReplicaSelector;
use chronik_log::{PartitionKey, ReadError, ReadRequest};
use chronik_meta::{Image, Topic};
use chronik_partitions::{FetchWait, KEPT_READS_MAX, Partition, PartitionReader, WriteSource};
use chronik_protocol::messages::fetch::{
    AbortedTransaction, EpochEndOffset, FetchResponse, FetchableTopicResponse, LeaderIdAndEpoch,
    NodeEndpoint, PartitionData,
};
use chronik_protocol::{ApiKey, Str};
use chronik_replica::{FollowerLagReport, MemberState};
use chronik_security::access::{ClientListener, OwnedRequestContext};

use super::Fetches;
use super::session::{
    FetchParams, FetchSession, PartitionRef, SentPartitionState, SessionPartition, TopicRef,
};
use crate::cluster::{Address, LeaderHints, is_shown};
use crate::old_errors::code_in;
use crate::traffic::ConnectionTraffic;

/// The limits of one fetch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FetchLimits {
    /// The bytes needed to respond before the wait expires. With 0 there is no wait.
    pub(crate) min_bytes: usize,
    /// The maximum record bytes in the response. The first batch may exceed it.
    pub(crate) max_bytes: usize,
    /// Whether to read only below the last stable offset.
    pub(crate) read_committed: bool,
}

/// What a fetch may still wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FetchPhase {
    /// For `min_bytes`.
    Waiting,
    /// The client's maximum wait is over. A fetch without records still waits for those that are being loaded.
    Expired,
    /// For nothing but a leadership check.
    Final,
}

/// The reads of one attempt that wait for the disk.
struct ColdReads<'a> {
    /// Notified when one of them is loaded.
    wait: Option<&'a Arc<FetchWait>>,
    count: usize,
    /// Their estimated size.
    bytes: usize,
}

/// The topic of the previous partition in a pass over the session, which spares its lookup and authorization.
type LastTopic<'a> = Option<(&'a TopicRef, Arc<chronik_partitions::Topic>)>;

/// The first version that supports fetching from followers (KIP-392).
const FOLLOWERS_FROM: i16 = 11;
/// The first version whose response names the current leader (KIP-951).
const LEADERS_FROM: i16 = 16;

/// The client of a fetch.
pub(crate) struct FetchClient {
    /// The request version.
    pub(crate) version: i16,
    /// The client's rack (`client.rack`), possibly empty.
    pub(crate) rack: Str,
    /// The principal and its permissions.
    pub(crate) requester: OwnedRequestContext,
    /// The counters of its connection.
    pub(crate) traffic: Arc<ConnectionTraffic>,
}

/// A fetch in progress.
pub(crate) struct Fetch {
    shared: Arc<Fetches>,
    consumer: FetchClient,
    session: Arc<Mutex<FetchSession>>,
    session_id: i32,
    incremental: bool,
    limits: FetchLimits,
    /// Whether batches from the page cache are verified.
    verifies: bool,
    /// Partitions that lack the requested offset, with their leader epoch. The value is whether this node still leads
    /// the partition, once that has been checked.
    beyond: Mutex<BTreeMap<(PartitionKey, i32), Option<bool>>>,
    /// The partitions of the last attempt, without their records.
    attempted: Vec<FetchedPartition>,
}

/// The result of reading one partition.
struct PartitionRead {
    data: PartitionData,
    /// The size of the records.
    bytes: usize,
    /// The number of offsets that they cover, from the requested one.
    records: u64,
    /// Whether more records are available than fit in this response, so that waiting is pointless.
    more: bool,
    /// Whether the result depends on a pending leadership check: see [`Fetch::confirm_leadership`].
    is_open: bool,
    /// Whether the consumer has read everything that is committed here.
    is_drained: bool,
}

impl From<PartitionData> for PartitionRead {
    /// Creates a result without records.
    fn from(data: PartitionData) -> Self {
        Self { data, bytes: 0, records: 0, more: false, is_open: false, is_drained: false }
    }
}

/// One partition's part of the response.
struct FetchedPartition {
    reference: PartitionRef,
    data: PartitionData,
    bytes: usize,
    records: u64,
    unchanged: bool,
    is_drained: bool,
    /// `None` if the partition was not found, or access was denied.
    source: Option<PartitionSource>,
}

/// The partition that was read, and its state at that time.
struct PartitionSource {
    partition: Arc<Partition>,
    params: FetchParams,
    /// The generation of its watchers before the read.
    generation: u64,
    /// Whether the fetch has been one of those watchers since.
    is_watched: bool,
}

impl FetchedPartition {
    /// Returns the source if it was drained, and reading `known` would find the same.
    fn idle_source(&mut self, known: &SessionPartition) -> Option<&mut PartitionSource> {
        // Another request may have changed the session.
        let is_same = self.is_drained && self.reference == known.partition;
        self.source.as_mut().filter(|source| {
            is_same
                && source.params == known.params
                && source.generation == source.partition.watchers.generation()
        })
    }

    fn partition(&self) -> Option<&Partition> {
        self.source.as_ref().map(|source| &*source.partition)
    }
}

impl Fetch {
    /// Creates a fetch of every partition in `session`. An incremental fetch omits unchanged partitions.
    pub(crate) fn new(
        shared: &Arc<Fetches>,
        consumer: FetchClient,
        session: Arc<Mutex<FetchSession>>,
        session_id: i32,
        incremental: bool,
        limits: FetchLimits,
    ) -> Self {
        let (beyond, attempted) = (Mutex::default(), Vec::new());
        let verifies =
            shared.settings.fixed.fetch_verify_crcs || consumer.requester.now().connection().copies_records();
        Self {
            shared: shared.clone(),
            consumer,
            verifies,
            session,
            session_id,
            incremental,
            limits,
            beyond,
            attempted,
        }
    }

    /// Registers `wait` with every partition that does not have it. Each call must pass the same one.
    pub(crate) fn watch(&mut self, wait: &Arc<FetchWait>) {
        let mut attempted = std::mem::take(&mut self.attempted);
        let (session, mut last) = (self.session.lock(), None);
        for (at, known) in session.partitions().iter().enumerate() {
            match attempted.get_mut(at).and_then(|part| part.idle_source(known)) {
                Some(source) if source.is_watched => {}
                Some(source) => {
                    source.partition.watchers.add(wait);
                    source.is_watched = true;
                }
                None => self
                    .find(&known.partition, &mut last)
                    .iter()
                    .for_each(|partition| partition.watchers.add(wait)),
            }
        }
        self.attempted = attempted;
    }

    /// Returns whether the last attempt needed records that are only in the object store.
    pub(crate) fn reads_remote(&self) -> bool {
        let mut sources = self.attempted.iter().filter_map(|part| part.source.as_ref());
        sources.any(|source| source.params.fetch_offset < source.partition.local_start())
    }

    /// Requests an fsync, here and on the other replicas, if the last attempt found records that lack only that.
    pub(crate) fn request_flush(&self) {
        self.request_flush_of(&self.attempted);
    }

    fn request_flush_of(&self, parts: &[FetchedPartition]) {
        let mut unflushed = false;
        for partition in parts.iter().filter_map(FetchedPartition::partition) {
            if !partition.has_unflushed() {
                continue;
            }
            if partition.is_leader() {
                unflushed = true;
                partition.request_follower_flush();
            } else {
                self.shared.replicas.request_leader_flush(partition);
            }
        }
        if unflushed {
            self.shared.replicas.storage().request_flush();
            self.shared.replicas.storage().write();
        }
    }

    /// Runs the pending leadership checks. Returns false if there are none.
    ///
    /// A consumer that gets `OFFSET_OUT_OF_RANGE` resets and reads everything twice. A leader that was replaced without
    /// knowing lacks the offsets that its successor assigned, so it first confirms its leadership.
    pub(crate) async fn confirm_leadership(&self) -> bool {
        let is_open =
            |(about, response): (&(PartitionKey, i32), &Option<bool>)| response.is_none().then_some(*about);
        let open: Vec<_> = self.beyond.lock().iter().filter_map(is_open).collect();
        if open.is_empty() {
            return false;
        }
        let led = self.shared.cluster.still_led(&open).await;
        self.beyond.lock().extend(open.into_iter().map(|about| (about, Some(led.contains(&about)))));
        true
    }

    /// Returns the response if there is nothing to wait for in this `phase`, and no leadership check is pending
    /// ([`Fetch::confirm_leadership`]). A partition whose records are not cached contributes none, and `wait` is
    /// notified once they are loaded.
    ///
    /// While the fetch waits, a drained partition is neither looked up nor read again until it advances.
    pub(crate) fn attempt(
        &mut self,
        phase: FetchPhase,
        wait: Option<&Arc<FetchWait>>,
    ) -> Option<FetchResponse> {
        let mut cold = ColdReads { wait, count: 0, bytes: 0 };
        let mut attempted = std::mem::take(&mut self.attempted).into_iter();
        let mut session = self.session.lock();
        let mut parts = Vec::with_capacity(session.partitions().len());
        let (mut bytes, mut last) = (0, None);
        let (mut failed, mut more, mut is_open) = (false, false, false);
        for known in session.partitions() {
            let (found, source) = if let Some(mut part) = attempted.next()
                && phase == FetchPhase::Waiting
                && part.idle_source(known).is_some()
            {
                (PartitionRead { is_drained: true, ..part.data.into() }, part.source)
            } else {
                self.find_and_read(known, &mut last, bytes, &mut cold)
            };
            let (data, size, records, is_drained) =
                (found.data, found.bytes, found.records, found.is_drained);
            bytes += size;
            more |= found.more;
            is_open |= found.is_open;
            let elsewhere = data.preferred_read_replica >= 0;
            failed |= data.error_code != 0 || data.diverging_epoch.epoch >= 0 || elsewhere;
            let now = sent_state(&data);
            let unchanged = self.incremental
                && size == 0
                && data.error_code == 0
                && data.diverging_epoch.epoch < 0
                && !elsewhere
                && known.sent == Some(now);
            let reference = known.partition.clone();
            parts.push(FetchedPartition {
                reference,
                data,
                bytes: size,
                records,
                unchanged,
                is_drained,
                source,
            });
        }
        let is_short =
            phase == FetchPhase::Waiting && (!more || cold.count > 0) && bytes < self.limits.min_bytes;
        let is_loading = phase != FetchPhase::Final && cold.count > 0 && bytes == 0;
        if is_open || ((is_short || is_loading) && !failed && !parts.is_empty()) {
            // A waiting fetch holds no records in memory, and no files open.
            parts
                .iter_mut()
                .filter(|part| !part.is_drained)
                .for_each(|part| part.data = PartitionData::default());
            self.attempted = parts;
            return None;
        }
        if parts.iter().any(|part| part.is_drained) && self.shared.cluster.is_isolated() {
            self.disclaim_leadership(&mut parts);
        }
        session.record_sent(parts.iter().map(|part| (sent_state(&part.data), part.bytes > 0)));
        drop(session);
        if bytes == 0 && !failed {
            // A consumer that polls instead of waiting will then find these records on its next fetch.
            self.request_flush_of(&parts);
        }
        self.count(&parts, bytes);
        Some(self.respond(parts))
    }

    /// Counts the traffic of a response that has `bytes` of records.
    fn count(&self, parts: &[FetchedPartition], bytes: usize) {
        self.shared.replicas.counters().fetched_bytes.inc_by(bytes as u64);
        let is_balanced = self.shared.replicas.balancing().counts_fetches();
        let mut records = 0;
        for part in parts {
            if part.data.error_code != 0 {
                self.count_error(&part.reference);
            } else if part.bytes > 0
                && let Some(partition) = part.partition()
            {
                partition.traffic.add_out(part.bytes as u64, part.records);
                records = part.records.saturating_add(records);
                if is_balanced {
                    partition.fetched_bytes.fetch_add(part.bytes as u64, Ordering::Relaxed);
                }
            }
        }
        if bytes > 0 {
            self.consumer.traffic.counters.add_out(bytes as u64, records);
        }
    }

    #[cold]
    fn count_error(&self, reference: &PartitionRef) {
        self.consumer.traffic.counters.add_fetch_error();
        let topic = match &reference.topic {
            TopicRef::Name(name) => self.shared.replicas.topics().by_name(name),
            TopicRef::Id(id) => self.shared.replicas.topics().by_id(*id),
        };
        if let Some(topic) = topic {
            topic.traffic.of(reference.partition).add_fetch_error();
        }
    }

    /// Makes a caught-up consumer refresh its metadata while this node is isolated from the quorum. Otherwise it would
    /// wait here while a new leader receives the records.
    #[cold]
    fn disclaim_leadership(&self, parts: &mut [FetchedPartition]) {
        let now_ms = self.shared.node.now_ms();
        for part in parts.iter_mut().filter(|part| part.is_drained) {
            if part.partition().is_some_and(|found| found.is_leader() && found.is_stalled(now_ms)) {
                part.data = failed(part.reference.partition, ErrorCode::NotLeaderOrFollower);
                part.unchanged = false;
            }
        }
    }

    fn respond(&self, mut parts: Vec<FetchedPartition>) -> FetchResponse {
        let node_endpoints = self.name_leaders(&mut parts);
        for part in &mut parts {
            part.data.error_code = code_in(ApiKey::Fetch, self.consumer.version, part.data.error_code);
        }
        let mut responses: Vec<FetchableTopicResponse> = Vec::new();
        for part in parts.into_iter().filter(|part| !part.unchanged) {
            let (name, id) = match part.reference.topic {
                TopicRef::Name(name) => (name, Uuid::ZERO),
                TopicRef::Id(id) => (Str::default(), id),
            };
            match responses.last_mut() {
                Some(topic) if topic.topic == name && topic.topic_id == id => {
                    topic.partitions.push(part.data)
                }
                _ => responses.push(FetchableTopicResponse {
                    topic: name,
                    topic_id: id,
                    partitions: vec![part.data],
                }),
            }
        }
        FetchResponse { session_id: self.session_id, responses, node_endpoints, ..FetchResponse::default() }
    }

    /// Adds the current leader for each partition that this node does not lead in the consumer's epoch. Returns the
    /// leaders' addresses.
    fn name_leaders(&self, parts: &mut [FetchedPartition]) -> Vec<NodeEndpoint> {
        let misled = |part: &&mut FetchedPartition| {
            let code = part.data.error_code;
            code == ErrorCode::NotLeaderOrFollower.code() || code == ErrorCode::FencedLeaderEpoch.code()
        };
        let mut misled = parts.iter_mut().filter(misled).peekable();
        if misled.peek().is_none() {
            return Vec::new();
        }
        if self.shared.cluster.is_isolated() {
            self.consumer.requester.now().connection().note_stale_leadership();
            return Vec::new();
        }
        if self.consumer.version < LEADERS_FROM {
            return Vec::new();
        }
        let image = self.shared.cluster.image();
        let mut hints = LeaderHints::new(self.shared.cluster.gone_nodes(&image));
        for part in misled {
            let topic = topic_of(&image, &part.reference);
            if let Some((leader_id, leader_epoch)) = hints.leader(&image, topic, part.reference.partition) {
                part.data.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
            }
        }
        let addresses = hints
            .addresses(&self.shared.cluster, &image, self.consumer.requester.now().connection())
            .into_iter();
        let endpoint = |Address { id, host, port, rack, .. }| NodeEndpoint {
            node_id: id,
            host: Str::from(host),
            port,
            rack: rack.map(Str::from),
        };
        addresses.map(endpoint).collect()
    }

    fn find_topic(&self, topic: &TopicRef) -> Result<Arc<chronik_partitions::Topic>, ErrorCode> {
        let topics = &self.shared.replicas.topics();
        let may_read = |name: &str| {
            let is_allowed = self.consumer.requester.now().may(Operation::Read, ResourceKind::Topic, name);
            if is_allowed { Ok(()) } else { Err(ErrorCode::TopicAuthorizationFailed) }
        };
        Ok(match topic {
            TopicRef::Name(name) => {
                may_read(name)?;
                topics.by_name(name).ok_or(ErrorCode::UnknownTopicOrPartition)?
            }
            TopicRef::Id(id) => {
                let topic = topics.by_id(*id).ok_or(ErrorCode::UnknownTopicId)?;
                may_read(&topic.name)?;
                topic
            }
        })
    }

    fn find<'a>(
        &self,
        reference: &'a PartitionRef,
        last: &mut LastTopic<'a>,
    ) -> Result<Arc<Partition>, ErrorCode> {
        let (_, topic) = match last {
            Some(same) if *same.0 == reference.topic => same,
            _ => last.insert((&reference.topic, self.find_topic(&reference.topic)?)),
        };
        let found = if self.consumer.version >= FOLLOWERS_FROM {
            topic.replica(reference.partition)
        } else {
            topic.led(reference.partition)
        };
        found.cloned()
    }

    /// Returns the most advanced in-sync follower in the consumer's rack, if it has the requested offset (KIP-392).
    fn preferred_replica(&self, partition: &Partition, fetch_offset: i64) -> Option<NodeId> {
        let (node, config) = (&self.shared.node, &self.shared.settings.fixed);
        let rack = &*self.consumer.rack;
        if rack.is_empty()
            || config.replica_selector_class != ReplicaSelector::Rack
            || config.broker_rack.as_deref() == Some(rack)
            || !partition.is_leader()
        {
            return None;
        }
        let image = self.shared.cluster.image();
        let near = near(&image, partition, rack, self.consumer.requester.now().connection().listener());
        if near.is_empty() {
            return None;
        }
        furthest(&partition.lag(node.now_ms()), &near, fetch_offset)
    }

    /// Authorizes and reads one partition, for a response that already has `bytes`.
    fn find_and_read<'a>(
        &self,
        known: &'a SessionPartition,
        last: &mut LastTopic<'a>,
        bytes: usize,
        cold: &mut ColdReads<'_>,
    ) -> (PartitionRead, Option<PartitionSource>) {
        let partition = match self.find(&known.partition, last) {
            Ok(partition) => partition,
            Err(error) => return (failed(known.partition.partition, error).into(), None),
        };
        let generation = partition.watchers.generation();
        let read =
            self.read(&partition, known, self.limits.max_bytes.saturating_sub(bytes), bytes == 0, cold);
        (read, Some(PartitionSource { partition, params: known.params, generation, is_watched: false }))
    }

    fn read(
        &self,
        partition: &Arc<Partition>,
        known: &SessionPartition,
        room: usize,
        first: bool,
        cold: &mut ColdReads<'_>,
    ) -> PartitionRead {
        let (index, params) = (known.partition.partition, &known.params);
        let start = partition.log_start();
        let error = partition.check_leader_epoch(params.current_leader_epoch);
        if !error.is_ok() {
            return failed(index, error).into();
        }
        if params.fetch_offset < start {
            return failed(index, ErrorCode::OffsetOutOfRange).into();
        }
        let high_watermark = partition.high_watermark();
        let last_stable_offset = partition.last_stable_offset();
        let mut data = PartitionData {
            partition_index: index,
            high_watermark,
            last_stable_offset,
            log_start_offset: start,
            aborted_transactions: self.limits.read_committed.then(Vec::new),
            records: Some(Vec::new()),
            ..PartitionData::default()
        };
        // A consumer that comes from a link's source may be ahead of the mirror, and must not reset its position.
        let is_mirroring = || partition.write_source() == WriteSource::Link;
        if params.last_fetched_epoch >= 0
            && !is_mirroring()
            && let Some(diverging) = diverging(partition, params)
        {
            data.diverging_epoch = diverging;
            return data.into();
        }
        let beyond = params.fetch_offset > partition.log_end();
        if beyond && (!partition.is_leader() || is_mirroring()) {
            // The leader may have the offset. Either this replica gets it soon, or the consumer switches to the leader.
            return failed(index, ErrorCode::OffsetNotAvailable).into();
        }
        if beyond {
            let about = (partition.key(), partition.leader_epoch());
            return match self.beyond.lock().entry(about).or_default() {
                Some(true) => failed(index, ErrorCode::OffsetOutOfRange).into(),
                Some(false) => failed(index, ErrorCode::NotLeaderOrFollower).into(),
                None => PartitionRead { is_open: true, ..data.into() },
            };
        }
        if let Some(replica) = self.preferred_replica(partition, params.fetch_offset) {
            data.preferred_read_replica = replica;
            return data.into();
        }
        let bound = if self.limits.read_committed { last_stable_offset } else { high_watermark };
        if params.fetch_offset >= bound
            && !partition.is_leader()
            && self.shared.replicas.is_left_behind(partition)
        {
            // This may persist, for example with a full disk. The consumer switches back to the leader.
            return failed(index, ErrorCode::OffsetNotAvailable).into();
        }
        if params.fetch_offset >= bound || (room == 0 && !first) {
            return PartitionRead { is_drained: params.fetch_offset >= bound, ..data.into() };
        }
        let most = usize::try_from(params.max_bytes).unwrap_or(0).min(room);
        let request = ReadRequest {
            offset: params.fetch_offset,
            max_bytes: most,
            upper_bound: bound,
            at_least_one: first,
            is_committed: self.limits.read_committed,
            verifies: self.verifies,
        };
        let reader = self.shared.replicas.reader();
        // Load no more than the response can take.
        let read = if cold.count == 0 || (cold.bytes < room && cold.count < KEPT_READS_MAX) {
            reader.read(partition, &request, cold.wait)
        } else {
            // A later fetch finds out whether the offset is remote or deleted.
            reader
                .read_cached(partition, &request)
                .filter(|read| !matches!(read, Err(ReadError::OutOfRange(_))))
        };
        let Some(read) = read else {
            cold.count += 1;
            let size = partition
                .local_log()
                .size()
                .saturating_add(partition.remote().map_or(0, |remote| remote.bytes));
            cold.bytes = cold.bytes.saturating_add(size.min(most as u64) as usize);
            return data.into();
        };
        match read {
            Ok((plan, aborted)) => {
                let bytes: usize = plan.chunks.iter().map(Chunk::len).sum();
                let more = match bytes {
                    // A batch that exceeds the remaining space goes first in the next response.
                    0 => !first && has_batch(reader, partition, params.fetch_offset, bound),
                    _ => plan.next_offset < bound,
                };
                data.records = Some(plan.chunks);
                if bytes == 0 && more && most > 0 {
                    // Kafka does the same when the next batch does not fit.
                    data.aborted_transactions = None;
                } else if !aborted.is_empty() {
                    data.aborted_transactions = Some(aborted.into_iter().map(named).collect());
                }
                let records = plan.next_offset.abs_diff(params.fetch_offset);
                PartitionRead { data, bytes, records, more, is_open: false, is_drained: false }
            }
            Err(error) => {
                if let ReadError::Log(error) = &error
                    && let Some(suppressed) = self.shared.failures.allow(self.shared.node.now_ms())
                {
                    tracing::warn!(suppressed, topic = %partition.topic, partition = index, %error, "fetch failed");
                }
                failed(index, error.error_code()).into()
            }
        }
    }
}

/// Returns whether a batch of any size at or after `offset` ends below `bound`. True if that is not cached.
fn has_batch(reader: &PartitionReader, partition: &Partition, offset: i64, bound: i64) -> bool {
    let request = ReadRequest {
        offset,
        max_bytes: 0,
        upper_bound: bound,
        at_least_one: true,
        is_committed: false,
        verifies: false,
    };
    reader
        .read_cached(partition, &request)
        .is_none_or(|read| read.is_ok_and(|(plan, _)| !plan.chunks.is_empty()))
}

fn topic_of<'a>(image: &'a Image, reference: &PartitionRef) -> Option<&'a Topic> {
    let topic = match &reference.topic {
        TopicRef::Name(name) => image.topic(name),
        TopicRef::Id(id) => image.topic_by_id(id),
    };
    topic.map(|topic| &**topic)
}

/// Returns the in-sync followers in `rack` that are available to clients of `listener`.
fn near(image: &Image, partition: &Partition, rack: &str, listener: Option<&ClientListener>) -> Vec<NodeId> {
    let state = image.topic_by_id(&partition.key().topic_id);
    let Some(state) = state.and_then(|topic| topic.partitions.get(partition.index)) else {
        return Vec::new();
    };
    let followers = state.isr.iter().copied().filter(|id| *id != state.leader);
    let here = |id: &NodeId| image.broker(*id).is_some_and(|other| other.rack.as_deref() == Some(rack));
    followers.filter(|id| is_shown(image, *id, listener) && here(id)).collect()
}

/// Returns the follower in `near` with the highest durable offset, if it is connected and has reached `fetch_offset`.
fn furthest(lag: &[FollowerLagReport], near: &[NodeId], fetch_offset: i64) -> Option<NodeId> {
    let is_up =
        |one: &FollowerLagReport| matches!(one.state, MemberState::CatchingUp | MemberState::CaughtUp);
    let able =
        lag.iter().filter(|one| near.contains(&one.node) && is_up(one) && one.flushed_end >= fetch_offset);
    able.max_by_key(|one| (one.flushed_end, std::cmp::Reverse(one.behind_ms))).map(|one| one.node)
}

/// Returns the divergence point, if the consumer's last record (of `last_fetched_epoch`) is not in this log.
fn diverging(partition: &Partition, params: &FetchParams) -> Option<EpochEndOffset> {
    let last_epoch = params.last_fetched_epoch;
    let (epoch, end_offset) = if last_epoch == partition.leader_epoch() {
        // A follower's log records an epoch only with its first record. Some clients send the leader's epoch regardless
        // of their last record's.
        (last_epoch, partition.log_end())
    } else {
        partition.local_log().end_offset_for_epoch(last_epoch)?
    };
    (epoch < last_epoch || end_offset < params.fetch_offset).then_some(EpochEndOffset { epoch, end_offset })
}

fn sent_state(data: &PartitionData) -> SentPartitionState {
    SentPartitionState { high_watermark: data.high_watermark, log_start_offset: data.log_start_offset }
}

/// Converts an aborted transaction, whose records the consumer skips, for the response.
fn named(aborted: chronik_log::AbortedTransaction) -> AbortedTransaction {
    AbortedTransaction { producer_id: aborted.producer_id, first_offset: aborted.first_offset }
}

/// Builds the result of a failed read. As in Kafka, it has no offsets and, if the partition is known, a null list of
/// aborted transactions.
fn failed(index: i32, error: ErrorCode) -> PartitionData {
    let is_known = !matches!(
        error,
        ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId | ErrorCode::TopicAuthorizationFailed
    );
    PartitionData {
        partition_index: index,
        error_code: error.code(),
        high_watermark: -1,
        last_stable_offset: -1,
        log_start_offset: -1,
        aborted_transactions: (!is_known).then(Vec::new),
        records: Some(Vec::new()),
        ..PartitionData::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_near_replica_that_has_most_is_preferred() {
        let lag = |node, flushed_end, behind_ms| FollowerLagReport {
            node,
            in_isr: true,
            state: MemberState::CaughtUp,
            flushed_end,
            records: 0,
            behind_ms,
            acked_ago_ms: None,
            link_ms: 0,
        };
        let all = [lag(2, 100, 0), lag(3, 90, 50), lag(4, 90, 10)];
        assert_eq!(furthest(&all, &[3, 4], 80), Some(4));
        assert_eq!(furthest(&all, &[3, 4], 91), None);
        assert_eq!(furthest(&all, &[2, 3], 91), Some(2));
        assert_eq!(furthest(&all, &[], 0), None);
        let gone = [FollowerLagReport { state: MemberState::Disconnected, ..lag(2, 100, 0) }];
        assert_eq!(furthest(&gone, &[2], 0), None);
    }
}
