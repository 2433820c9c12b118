//! ListOffsets (2), versions 1 to 11: looks up offsets by timestamp or by a special value.
//!
//! "Latest" is the high watermark, or the last stable offset with `read_committed`. Records that only await an fsync
//! are synced first, so that a recent `acks=1` write is included.
//!
//! | timestamp | result |
//! |---|---|
//! | -1 | latest |
//! | -2 | earliest |
//! | -3 | the offset of the largest timestamp (KIP-734) |
//! | -4 | earliest local (KIP-405) |
//! | -5, -6 | latest tiered (KIP-1005), and earliest pending upload (KIP-1023); none without tiered storage |
//!
//! - A special value below its first version, or any other negative value, gets `UNSUPPORTED_VERSION`.
//! - A duplicate partition gets `INVALID_REQUEST` and is listed once, as in Kafka.
//! - Only the leader responds. Until a new leader knows its followers' positions, "latest" and timestamps beyond its
//!   high watermark get `OFFSET_NOT_AVAILABLE`, or `LEADER_NOT_AVAILABLE` below version 5 (KIP-207).
//! - A leader that may have been replaced confirms its leadership before it reports the end, and otherwise responds with
//!   `NOT_LEADER_OR_FOLLOWER`. Kafka Streams would restore its state only up to an outdated end.
//! - Lookups by timestamp in tiered partitions get `REQUEST_TIMED_OUT` after `timeout_ms` (KIP-1075), or 30 s.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_access::{Operation, ResourceKind};
use chronik_base::ErrorCode;
use chronik_context::node_calls::KafkaCall;
use chronik_log::{PartitionKey, TimestampAndOffset};
use chronik_partitions::{Partition, RemoteEpochs, Replicas, WriteSource};
use chronik_protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse,
    ListOffsetsTopicResponse,
};
use chronik_protocol::{ApiKey, Str, encode_payload};
use chronik_security::access::RequestContext;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::call::Call;
use crate::cluster::Cluster;
use crate::old_errors::code_in;
use crate::outcome::Outcome;

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// Returns whether this version supports the timestamp value.
fn is_known(timestamp: i64, version: i16) -> bool {
    let first = match timestamp {
        0.. | LATEST | EARLIEST => 1,
        MAX_TIMESTAMP => 7,
        EARLIEST_LOCAL => 8,
        LATEST_TIERED => 9,
        EARLIEST_PENDING_UPLOAD => 11,
        _ => return false,
    };
    version >= first
}

/// Returns whether the lookup must read records.
fn is_by_time(timestamp: i64) -> bool {
    timestamp >= 0 || timestamp == MAX_TIMESTAMP
}

/// Returns whether the result depends on the end of the log.
fn needs_end(timestamp: i64) -> bool {
    timestamp == LATEST || is_by_time(timestamp)
}

/// How long fsyncs, here and on followers, may delay the response. After that, the current offset is returned.
const FLUSH_WAIT: Duration = Duration::from_secs(2);

/// The timeout for the object store if the request has none, as Kafka's `remote.list.offsets.request.timeout.ms`.
const REMOTE_TIMEOUT_MS: u64 = 30_000;

/// The number of lookups in tiered partitions that a request runs at once.
const REMOTE_LOOKUPS_MAX: usize = 64;

type TimeLookups = BTreeMap<PartitionKey, Result<Option<TimestampAndOffset>, ErrorCode>>;

/// What a response needs from the disk, the object store and the quorum.
#[derive(Default)]
struct OffsetLookups {
    epochs: RemoteEpochs,
    by_time: TimeLookups,
    /// The partitions whose leadership is not confirmed.
    replaced: BTreeSet<PartitionKey>,
}

pub(crate) fn handle(
    call: &Call<'_>,
    request: ListOffsetsRequest,
    replicas: &Arc<Replicas>,
    cluster: &Arc<Cluster>,
) -> Outcome {
    let replicas = replicas.clone();
    let version = call.version;
    let hidden = hidden(call.requester, &request);
    // Lookups by timestamp may read from disk, so they run off the connection's task.
    let by_time = request
        .topics
        .iter()
        .flat_map(|topic| &topic.partitions)
        .any(|requested| is_by_time(requested.timestamp));
    let ends = requested_ends(&replicas, &request);
    let unflushed = ends.iter().filter(|partition| partition.has_unflushed());
    let unflushed = Vec::from_iter(
        unflushed.map(|partition| (partition.clone(), partition.local_log().written_offset())),
    );
    let doubtful = ends.iter().filter(|partition| cluster.doubts_leadership(partition));
    let doubtful = Vec::from_iter(doubtful.map(|partition| (partition.key(), partition.leader_epoch())));
    let remote = remote_starts(&replicas, &request, version, &hidden);
    if !by_time && unflushed.is_empty() && doubtful.is_empty() && remote.is_empty() {
        return call.ready(&build_response(&replicas, &request, version, &hidden, &OffsetLookups::default()));
    }
    let (requester, cluster) = (call.requester.later(), cluster.clone());
    call.spawn(async move {
        let led = cluster.still_led(&doubtful).await;
        let replaced =
            BTreeSet::from_iter(doubtful.iter().filter(|one| !led.contains(one)).map(|(key, _)| *key));
        if !replaced.is_empty() && cluster.is_isolated() {
            requester.now().connection().note_stale_leadership();
        }
        replicas.storage().wait_until_flushed(&unflushed, FLUSH_WAIT).await;
        let epochs = replicas.reader().remote_epochs(remote).await;
        let by_time = look_up_times(&replicas, &request, &hidden).await;
        let lookups = OffsetLookups { epochs, by_time, replaced };
        let work = move || build_response(&replicas, &request, version, &hidden, &lookups);
        chronik_tasks::spawn_blocking(work).await.unwrap_or_default()
    })
}

/// Runs the request's lookups by timestamp, one for each partition at most.
async fn look_up_times(
    replicas: &Arc<Replicas>,
    request: &ListOffsetsRequest,
    hidden: &BTreeSet<Str>,
) -> TimeLookups {
    let timeout_ms = u64::try_from(request.timeout_ms).ok().filter(|ms| *ms > 0);
    let deadline = Instant::now() + Duration::from_millis(timeout_ms.unwrap_or(REMOTE_TIMEOUT_MS));
    let (mut results, mut remote) = (TimeLookups::new(), JoinSet::new());
    for topic in &request.topics {
        let known = replicas.topics().by_name(&topic.name).filter(|_| !hidden.contains(&topic.name));
        let Some(known) = known else { continue };
        for requested in &topic.partitions {
            let Ok(partition) = known.led(requested.partition_index) else { continue };
            if !is_by_time(requested.timestamp) || results.contains_key(&partition.key()) {
                continue;
            }
            let (key, timestamp, timed_out) =
                (partition.key(), requested.timestamp, Err(ErrorCode::RequestTimedOut));
            if partition.remote().is_none() {
                results.insert(key, look_up_time(replicas, partition, timestamp).await);
                continue;
            }
            results.insert(key, timed_out);
            if remote.len() >= REMOTE_LOOKUPS_MAX {
                results.extend(remote.join_next().await.and_then(Result::ok));
            }
            if Instant::now() < deadline {
                let (replicas, partition) = (replicas.clone(), partition.clone());
                remote.spawn(async move {
                    (
                        key,
                        timeout_at(deadline, look_up_time(&replicas, &partition, timestamp))
                            .await
                            .unwrap_or(timed_out),
                    )
                });
            }
        }
    }
    while let Some(done) = remote.join_next().await {
        results.extend(done.ok());
    }
    results
}

async fn look_up_time(
    replicas: &Replicas,
    partition: &Partition,
    timestamp: i64,
) -> Result<Option<TimestampAndOffset>, ErrorCode> {
    let found = match timestamp {
        MAX_TIMESTAMP => replicas.reader().max_timestamp(partition).await,
        _ => replicas.reader().offset_for_timestamp(partition, timestamp).await,
    };
    found.map_err(|error| {
        tracing::warn!(topic = %partition.topic, partition = partition.index, %error, "offset lookup by timestamp failed");
        ErrorCode::KafkaStorageError
    })
}

/// Returns the partitions whose earliest offset needs a leader epoch from the object store.
fn remote_starts(
    replicas: &Replicas,
    request: &ListOffsetsRequest,
    version: i16,
    hidden: &BTreeSet<Str>,
) -> Vec<Arc<Partition>> {
    /// The first version whose response has leader epochs.
    const EPOCH_VERSION: i16 = 4;
    let mut found = Vec::new();
    for topic in
        request.topics.iter().filter(|topic| version >= EPOCH_VERSION && !hidden.contains(&topic.name))
    {
        let Some(known) = replicas.topics().by_name(&topic.name) else { continue };
        let earliest = topic.partitions.iter().filter(|requested| requested.timestamp == EARLIEST);
        let led = earliest.filter_map(|requested| known.led(requested.partition_index).ok());
        found.extend(led.filter(|partition| RemoteEpochs::are_needed(partition)).cloned());
    }
    found
}

/// Returns the led partitions whose end the request needs.
fn requested_ends(replicas: &Replicas, request: &ListOffsetsRequest) -> Vec<Arc<Partition>> {
    let mut ends = Vec::new();
    for topic in &request.topics {
        let Some(found) = replicas.topics().by_name(&topic.name) else { continue };
        let partitions = topic.partitions.iter().filter(|requested| needs_end(requested.timestamp));
        ends.extend(partitions.filter_map(|requested| found.led(requested.partition_index).ok()).cloned());
    }
    ends
}

/// Handles another node's [`GET_END_OFFSETS`](chronik_context::node_calls::GET_END_OFFSETS) call.
///
/// # Errors
/// The payload is malformed.
pub(crate) fn handle_peer_call(replicas: &Replicas, payload: Bytes) -> Result<Bytes, String> {
    let (version, request) = ListOffsetsRequest::receive(payload)?;
    if request
        .topics
        .iter()
        .flat_map(|topic| &topic.partitions)
        .any(|requested| is_by_time(requested.timestamp))
    {
        return Err("offset lookup by timestamp is not supported between nodes".to_owned());
    }
    let response = build_response(replicas, &request, version, &BTreeSet::new(), &OffsetLookups::default());
    Ok(encode_payload(&response, version))
}

/// Returns the topics that the client is not authorized to describe.
fn hidden(requester: RequestContext<'_>, request: &ListOffsetsRequest) -> BTreeSet<Str> {
    let names = request.topics.iter().map(|topic| &topic.name);
    names.filter(|name| !requester.may(Operation::Describe, ResourceKind::Topic, name)).cloned().collect()
}

fn build_response(
    replicas: &Replicas,
    request: &ListOffsetsRequest,
    version: i16,
    hidden: &BTreeSet<Str>,
    lookups: &OffsetLookups,
) -> ListOffsetsResponse {
    let read_committed = request.isolation_level == 1;
    // How often each partition is named, or 0 once it has been reported.
    let mut named: BTreeMap<(&str, i32), usize> = BTreeMap::new();
    for (topic, requested) in
        request.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |p| (topic, p)))
    {
        *named.entry((&topic.name, requested.partition_index)).or_default() += 1;
    }
    let topics = request.topics.iter().map(|topic| {
        let found = replicas.topics().by_name(&topic.name);
        let partitions = topic.partitions.iter().filter_map(|requested| {
            let times = std::mem::take(named.get_mut(&(&*topic.name, requested.partition_index))?);
            let partition = match times {
                _ if hidden.contains(&topic.name) => Err(ErrorCode::TopicAuthorizationFailed),
                0 => return None,
                1 if !is_known(requested.timestamp, version) => Err(ErrorCode::UnsupportedVersion),
                1 => found.as_ref().ok_or(ErrorCode::UnknownTopicOrPartition),
                _ => Err(ErrorCode::InvalidRequest),
            };
            let partition = partition
                .and_then(|found| found.led_for(requested.partition_index, requested.current_leader_epoch));
            let response =
                partition.and_then(|partition| look_up(partition, requested, read_committed, lookups));
            Some(match response {
                Ok(place) => ListOffsetsPartitionResponse {
                    partition_index: requested.partition_index,
                    timestamp: place.timestamp,
                    offset: place.offset,
                    leader_epoch: place.leader_epoch,
                    ..ListOffsetsPartitionResponse::default()
                },
                Err(error) => ListOffsetsPartitionResponse {
                    partition_index: requested.partition_index,
                    error_code: code_in(ApiKey::ListOffsets, version, error.code()),
                    ..ListOffsetsPartitionResponse::default()
                },
            })
        });
        ListOffsetsTopicResponse { name: topic.name.clone(), partitions: partitions.collect() }
    });
    // All partitions of a topic may have been reported under an earlier entry.
    let topics = topics.filter(|topic| !topic.partitions.is_empty());
    ListOffsetsResponse { topics: topics.collect(), ..ListOffsetsResponse::default() }
}

fn look_up(
    partition: &Partition,
    requested: &ListOffsetsPartition,
    read_committed: bool,
    lookups: &OffsetLookups,
) -> Result<TimestampAndOffset, ErrorCode> {
    let error = partition.check_leader_epoch(requested.current_leader_epoch);
    if !error.is_ok() {
        return Err(error);
    }
    if needs_end(requested.timestamp) && lookups.replaced.contains(&partition.key()) {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    let latest = partition.latest();
    let end = if read_committed { partition.last_stable_offset() } else { partition.high_watermark() };
    let at = |offset, leader_epoch| TimestampAndOffset { timestamp: -1, offset, leader_epoch };
    let nothing = TimestampAndOffset { timestamp: -1, offset: -1, leader_epoch: -1 };
    // A timestamp that is not found below the end may lie between it and the previous leader's high watermark.
    let below_end = |place: Option<TimestampAndOffset>| match place.filter(|place| place.offset < end) {
        Some(place) => Ok(place),
        None => latest.map(|_| nothing),
    };
    match requested.timestamp {
        // A mirror's next records have the source's epoch, and clients order their positions by epoch first.
        LATEST if partition.write_source() == WriteSource::Link => {
            latest.map(|_| at(end, partition.local_log().epoch_at(end).unwrap_or(-1)))
        }
        LATEST => latest.map(|_| at(end, partition.leader_epoch())),
        EARLIEST | EARLIEST_LOCAL => {
            let (local, epoch) = partition.local_log().log_start();
            let first = partition.log_start();
            let start =
                if requested.timestamp == EARLIEST { first } else { first.max(partition.local_start()) };
            let epoch = match start < partition.local_start() {
                true => lookups.epochs.epoch_at(partition, start),
                false => epoch.filter(|_| start == local),
            };
            Ok(at(start, epoch.unwrap_or(-1)))
        }
        LATEST_TIERED => {
            let remote = partition.remote().filter(|remote| remote.start < remote.end);
            Ok(remote.map_or(nothing, |remote| at(remote.end - 1, remote.end_epoch)))
        }
        EARLIEST_PENDING_UPLOAD if partition.settings().tiering.is_enabled => {
            let from = chronik_remote::upload_start(partition.remote().as_ref(), partition.local_start());
            Ok(at(from, partition.local_log().epoch_at(from).unwrap_or(-1)))
        }
        EARLIEST_PENDING_UPLOAD => Ok(nothing),
        // Without a result, this node was elected during the request.
        _ => below_end((*lookups.by_time.get(&partition.key()).ok_or(ErrorCode::NotLeaderOrFollower)?)?),
    }
}
