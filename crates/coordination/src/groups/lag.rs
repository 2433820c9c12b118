//! Consumer group metrics: group counts, departed members and consumer lag.
//!
//! A group's coordinator reports all of its committed offsets. It requests the end offsets of partitions without a
//! local replica from their leaders.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::{NodeId, consumer_lag};
use chronik_context::metric_families as families;
use chronik_context::node_calls::KafkaCall;
use chronik_coordinator::{GroupCoordinator, GroupState, GroupType};
use chronik_metrics::MetricsPage;
use chronik_protocol::Str;
use chronik_protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use tokio::time::Instant;

use super::Groups;

/// How long a metrics scrape waits for other nodes. Partitions whose leader does not respond in time are omitted.
const LEADER_WAIT: Duration = Duration::from_secs(1);

/// The ListOffsets version used between nodes.
const VERSION: i16 = 11;
/// The timestamp that requests the latest offset.
const LATEST: i64 = -1;

/// A map keyed by topic and partition.
type ByPartition<T> = BTreeMap<(Arc<str>, i32), T>;

impl Groups {
    /// Writes the metrics. It blocks while waiting for other nodes, so do not call it from an async task.
    pub fn write_metrics(&self, page: &mut MetricsPage) {
        let most = self.settings.now().config.metrics_groups_max;
        let shards = self.shards();
        let mut states = GroupState::ALL.map(|state| (state, 0usize));
        let mut types = GroupType::ALL.map(|kind| (kind, 0usize));
        let mut committed = Vec::new();
        let mut omitted = 0usize;
        for shard in shards.iter() {
            shard.inspect(|coordinator| {
                for (kind, state) in coordinator.group_states() {
                    states.iter_mut().filter(|total| total.0 == state).for_each(|total| total.1 += 1);
                    types.iter_mut().filter(|total| total.0 == kind).for_each(|total| total.1 += 1);
                }
                for position in positions(coordinator) {
                    if committed.len() < most {
                        committed.push(position);
                    } else {
                        omitted += 1;
                    }
                }
            });
        }
        self.kind.departures.write_metrics(page);
        self.kind.limits.configure(&self.settings.now().config);
        self.kind.limits.write_metrics(page);
        page.lines(&families::GROUPS, states.map(|(state, count)| ([state.to_string()], count as f64)));
        page.lines(&families::GROUPS_BY_TYPE, types.map(|(kind, count)| ([kind.name()], count as f64)));
        let ends = self.ends(committed.iter().map(|(_, place, _)| place));
        let lags = committed.into_iter().filter_map(|(group, place, offset)| {
            let lag = consumer_lag(offset, *ends.get(&place)?);
            Some(([group.to_string(), place.0.to_string(), place.1.to_string()], lag as f64))
        });
        page.lines(&families::CONSUMER_LAG, lags);
        page.value(&families::CONSUMER_LAG_OMITTED, omitted);
    }

    /// Returns the high watermarks of these partitions that are known locally or that their leaders report in time.
    pub fn ends<'a>(&self, keys: impl Iterator<Item = &'a (Arc<str>, i32)>) -> ByPartition<i64> {
        let image = self.metadata.image();
        let mut ends = ByPartition::new();
        let mut elsewhere: BTreeMap<NodeId, ByPartition<()>> = BTreeMap::new();
        for place in keys {
            if let Some(partition) = self.replicas.topics().partition(&place.0, place.1) {
                ends.insert(place.clone(), partition.high_watermark());
            } else if let Some(partition) =
                image.partition(&place.0, place.1).filter(|found| found.leader >= 0)
            {
                elsewhere.entry(partition.leader).or_default().insert(place.clone(), ());
            }
        }
        let deadline = Instant::now() + LEADER_WAIT;
        let (responses, receiver) = chronik_base::sync::channel();
        for (leader, keys) in elsewhere {
            let (peers, responses) = (self.kind.peers.clone(), responses.clone());
            self.runtime.spawn(async move {
                match list_offsets_request(&keys).send(VERSION, &peers, leader, LEADER_WAIT).await {
                    // The caller may have timed out.
                    Ok(response) => drop(responses.send(response)),
                    Err(error) => {
                        tracing::debug!(leader, %error, "failed to request end offsets for consumer lag")
                    }
                }
            });
        }
        drop(responses);
        while let Ok(response) = receiver.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
            ends.extend(ends_of(&response));
        }
        ends
    }
}

/// Returns each group's position in each partition, which is the end offset minus its lag. A group's entries are
/// adjacent.
pub(super) fn positions(
    coordinator: &GroupCoordinator,
) -> impl Iterator<Item = (Arc<str>, (Arc<str>, i32), i64)> {
    let committed = coordinator.committed_offsets();
    let committed = committed
        .map(|(group, topic, partition, commit)| (group.clone(), (topic.clone(), partition), commit.offset));
    let shared = coordinator.share_progress().filter(|(_, one)| one.start_offset >= 0);
    committed.chain(shared.map(|(group, one)| {
        (group.clone(), (one.topic.name, one.partition), one.start_offset + one.completed)
    }))
}

fn list_offsets_request(keys: &ByPartition<()>) -> ListOffsetsRequest {
    let mut topics: Vec<ListOffsetsTopic> = Vec::new();
    for (topic, partition) in keys.keys() {
        let requested = ListOffsetsPartition {
            partition_index: *partition,
            timestamp: LATEST,
            ..ListOffsetsPartition::default()
        };
        match topics.last_mut() {
            Some(last) if *last.name == **topic => last.partitions.push(requested),
            _ => topics.push(ListOffsetsTopic { name: Str::from(&**topic), partitions: vec![requested] }),
        }
    }
    ListOffsetsRequest { topics, ..ListOffsetsRequest::default() }
}

fn ends_of(response: &ListOffsetsResponse) -> impl Iterator<Item = ((Arc<str>, i32), i64)> + '_ {
    response.topics.iter().flat_map(|topic| {
        let known = topic.partitions.iter().filter(|partition| partition.error_code == 0);
        known.map(|partition| ((Arc::from(&*topic.name), partition.partition_index), partition.offset))
    })
}
