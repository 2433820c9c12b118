//! Members of a share group. Like Java's share consumer in implicit mode, each accepts the records of one fetch with its
//! next fetch from that broker.

use super::{
    GroupRun, LEAVE_EPOCH, POLL_INTERVAL, check_members, is_coordinator_error, pause, report, usage,
};
use crate::procfs::Watch;
use anyhow::{Context, Result};
use chronik_base::NodeId;
use chronik_client::protocol::Str;
use chronik_client::protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use chronik_client::protocol::messages::share_fetch::{
    AcknowledgementBatch, FetchPartition, FetchTopic, ShareFetchRequest,
};
use chronik_client::protocol::messages::share_group_heartbeat::ShareGroupHeartbeatRequest;
use chronik_client::{Client, ClientError, To};
use parking_lot::Mutex;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// The config resource type of groups.
const GROUP: i8 = 32;
const ACCEPT: i8 = 1;
const CLOSE_SESSION: i32 = -1;
/// A fetch's response confirms its acknowledgements, so the last confirmation may be this late.
const MAX_WAIT_MS: i32 = 50;
/// The default of `fetch.max.bytes`.
const MAX_BYTES: i32 = 50 << 20;

/// What the members have received.
#[derive(Default)]
struct ShareProgress {
    /// Each member's epoch and partitions.
    assignments: BTreeMap<u32, (i32, Vec<i32>)>,
    fetches: u64,
    acknowledged: u64,
    redelivered: u64,
    acknowledged_at: Option<Instant>,
}

impl ShareProgress {
    /// Returns whether all members have partitions and the same epoch, and every partition has a member.
    fn is_settled(&self, members: u32, partitions: usize) -> bool {
        let epochs: BTreeSet<_> = self.assignments.values().map(|(epoch, _)| epoch).collect();
        let assigned: BTreeSet<_> =
            self.assignments.values().flat_map(|(_, partitions)| partitions).collect();
        let busy = self.assignments.values().filter(|(_, partitions)| !partitions.is_empty());
        (busy.count(), epochs.len(), assigned.len()) == (members as usize, 1, partitions)
    }
}

#[derive(Serialize)]
struct ShareFigures {
    members: u32,
    max_records: i32,
    /// Records whose acknowledgement the broker has confirmed.
    records: u64,
    /// Records that were acquired with a delivery count above 1.
    redelivered: u64,
    fetches: u64,
    seconds: f64,
    records_per_second: f64,
    server_cpu_us_per_record: Option<f64>,
}

/// Reads a topic of `records` records from its start. Returns false unless each was delivered exactly once.
pub async fn drain(run: &GroupRun, members: u32, max_records: i32, records: u64) -> Result<bool> {
    let (group_id, admin) = (run.group_id(0), Client::connect(run.options.clone()).await?);
    set_offset_reset(&admin, &group_id, Some("earliest")).await?;
    let progress = Arc::<Mutex<ShareProgress>>::default();
    let (stays, staying) = watch::channel(());
    let mut tasks = JoinSet::new();
    let member_id = |index: u32| Str::from(format!("member-{index}"));
    for index in 0..members {
        let join = ShareGroupHeartbeatRequest {
            group_id: group_id.clone(),
            member_id: member_id(index),
            subscribed_topic_names: Some(vec![run.topic.clone()]),
            ..Default::default()
        };
        let client = Client::connect(run.options.clone()).await?;
        tasks.spawn(heartbeat(client, join, index, progress.clone(), staying.clone()));
    }
    let joined_at = Instant::now();
    while !progress.lock().is_settled(members, run.partitions) {
        check_members(&mut tasks)?;
        pause(joined_at, "the share group to settle").await?;
    }

    // Each member has a session with the leader of each of its partitions.
    let (topic, assignments) = (admin.topic(&run.topic, false).await?, progress.lock().assignments.clone());
    let mut sessions = Vec::new();
    for (index, (_, partitions)) in assignments {
        let mut by_leader: BTreeMap<NodeId, Vec<FetchPartition>> = BTreeMap::new();
        for partition_index in partitions {
            let leader = topic.partitions.get(&partition_index).and_then(|partition| partition.leader);
            let leader = leader.with_context(|| format!("{}-{partition_index} has no leader", run.topic))?;
            by_leader
                .entry(leader)
                .or_default()
                .push(FetchPartition { partition_index, ..Default::default() });
        }
        let client = Client::connect(run.options.clone()).await?;
        for (leader, partitions) in by_leader {
            let opening = ShareFetchRequest {
                group_id: Some(group_id.clone()),
                member_id: Some(member_id(index)),
                max_wait_ms: MAX_WAIT_MS,
                min_bytes: 1,
                max_bytes: MAX_BYTES,
                max_records,
                batch_size: max_records,
                topics: vec![FetchTopic { topic_id: topic.id, partitions }],
                ..Default::default()
            };
            sessions.push(fetch(client.clone(), leader, opening, progress.clone(), staying.clone()));
        }
    }
    let (watch, started) = (Watch::start(&run.server_pids)?, Instant::now());
    for session in sessions {
        tasks.spawn(session);
    }
    let acknowledged_at = || progress.lock().acknowledged_at.unwrap_or(started);
    while progress.lock().acknowledged < records {
        check_members(&mut tasks)?;
        pause(acknowledged_at(), "the remaining records; are some compacted or transactional?").await?;
    }
    let (servers, seconds) = (usage(&watch)?, acknowledged_at().duration_since(started).as_secs_f64());
    drop(stays);
    while let Some(ended) = tasks.join_next().await {
        ended??;
    }
    let ShareProgress { fetches, acknowledged, redelivered, .. } = *progress.lock();
    let cpu_seconds = servers.iter().map(|server| server.cpu_seconds).reduce(|sum, one| sum + one);
    let figures = ShareFigures {
        members,
        max_records,
        records: acknowledged,
        redelivered,
        fetches,
        seconds,
        records_per_second: records as f64 / seconds,
        server_cpu_us_per_record: cpu_seconds.map(|seconds| seconds * 1e6 / records as f64),
    };
    report(run, "share group", figures, servers)?;
    run.delete_groups(1).await?;
    set_offset_reset(&admin, &group_id, None).await?;
    Ok(acknowledged == records && redelivered == 0)
}

/// Sets or deletes the group's `share.auto.offset.reset`.
async fn set_offset_reset(admin: &Client, group_id: &Str, value: Option<&'static str>) -> Result<()> {
    let config = AlterableConfig {
        name: Str::from_static("share.auto.offset.reset"),
        config_operation: value.is_none().into(),
        value: value.map(Str::from_static),
    };
    let resource =
        AlterConfigsResource { resource_type: GROUP, resource_name: group_id.clone(), configs: vec![config] };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
    for result in admin.send(To::Controller, &request).await?.responses {
        let what = || format!("config of group {group_id}");
        ClientError::check(result.error_code, result.error_message.as_deref(), what)?;
    }
    Ok(())
}

/// Keeps a member in the group until the sender of `staying` is dropped.
async fn heartbeat(
    client: Client,
    mut request: ShareGroupHeartbeatRequest,
    index: u32,
    progress: Arc<Mutex<ShareProgress>>,
    mut staying: watch::Receiver<()>,
) -> Result<()> {
    let group_id = request.group_id.clone();
    let mut coordinator = To::Broker(client.coordinator(&group_id).await?);
    loop {
        let response = client.send(coordinator, &request).await?;
        let mut wait = POLL_INTERVAL;
        if is_coordinator_error(response.error_code) {
            coordinator = To::Broker(client.coordinator(&group_id).await?);
        } else {
            let what = || format!("heartbeat of member {index} in group {group_id}");
            ClientError::check(response.error_code, response.error_message.as_deref(), what)?;
            (request.member_epoch, request.subscribed_topic_names) = (response.member_epoch, None);
            wait = Duration::from_millis(response.heartbeat_interval_ms.unsigned_abs().into());
            let mut progress = progress.lock();
            let (epoch, partitions) = progress.assignments.entry(index).or_default();
            *epoch = response.member_epoch;
            if let Some(assignment) = response.assignment {
                *partitions =
                    assignment.topic_partitions.into_iter().flat_map(|topic| topic.partitions).collect();
            }
        }
        if tokio::time::timeout(wait, staying.changed()).await.is_ok() {
            client
                .send(coordinator, &ShareGroupHeartbeatRequest { member_epoch: LEAVE_EPOCH, ..request })
                .await?;
            return Ok(());
        }
    }
}

/// Fetches and accepts records in one share session, until the sender of `staying` is dropped.
async fn fetch(
    client: Client,
    leader: NodeId,
    mut request: ShareFetchRequest,
    progress: Arc<Mutex<ShareProgress>>,
    staying: watch::Receiver<()>,
) -> Result<()> {
    let mut unconfirmed = 0;
    while staying.has_changed().is_ok() {
        let response = client.send(To::Broker(leader), &request).await?;
        let what = || format!("share fetch from broker {leader}");
        ClientError::check(response.error_code, response.error_message.as_deref(), what)?;
        request.share_session_epoch += 1;
        request.topics.clear();
        let (confirmed, mut redelivered) = (std::mem::take(&mut unconfirmed), 0);
        for topic in response.responses {
            let mut partitions = Vec::new();
            for partition in topic.partitions {
                ClientError::check(partition.error_code, partition.error_message.as_deref(), what)?;
                let message = partition.acknowledge_error_message.as_deref();
                ClientError::check(partition.acknowledge_error_code, message, what)?;
                let mut acknowledgement_batches = Vec::new();
                for range in partition.acquired_records {
                    let (first_offset, last_offset) = (range.first_offset, range.last_offset);
                    let count = last_offset.abs_diff(first_offset) + 1;
                    unconfirmed += count;
                    redelivered += if range.delivery_count > 1 { count } else { 0 };
                    let acknowledge_types = vec![ACCEPT];
                    acknowledgement_batches.push(AcknowledgementBatch {
                        first_offset,
                        last_offset,
                        acknowledge_types,
                    });
                }
                if !acknowledgement_batches.is_empty() {
                    partitions.push(FetchPartition {
                        partition_index: partition.partition_index,
                        acknowledgement_batches,
                    });
                }
            }
            request.topics.extend(
                (!partitions.is_empty()).then_some(FetchTopic { topic_id: topic.topic_id, partitions }),
            );
        }
        let mut progress = progress.lock();
        progress.fetches += 1;
        progress.acknowledged += confirmed;
        progress.redelivered += redelivered;
        if confirmed > 0 {
            progress.acknowledged_at = Some(Instant::now());
        }
    }
    client
        .send(To::Broker(leader), &ShareFetchRequest { share_session_epoch: CLOSE_SESSION, ..request })
        .await?;
    Ok(())
}
