//! The task that forwards a link's batches. It has one request in flight per source broker, and ends when it is idle.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::{BoxFuture, LogLimiter, NodeId, Uuid};
use chronik_log::PartitionKey;
use chronik_meta::Link;
use chronik_partitions::{Partition, WriteSource};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::watch;

use super::backlog::{BatchConfirmation, ForwardBacklog, SharedBacklog, find_duplicate};
use super::policy::{ForwardPolicy, promoting};
use super::queue::{RETRY_BACKOFF_MS, SourceVerdict};
use super::request::{OutboundBatch, PRODUCE_VERSION_MAX, by_broker, extra_wait, produce_request, verdicts};
use super::result::ForwardError;
use super::window::ForwardWindow;
use crate::context::LinkContext;
use crate::mirror::{AwaitedPartitions, Mirrors};
use crate::source::{SourceConnection, SourceError, SourceMetadata, SourceResult};

/// The resolution of timeouts and backoffs.
const TICK_MS: u64 = 50;
/// How long the connections outlive the last batch.
const IDLE_MS: u64 = 60_000;

/// How long writes count as delayed after the mirror has held one back.
const DELAYED_MS: u64 = 15_000;
/// The longest delay that a source's quota can demand.
const QUOTA_MS_MAX: u64 = 300_000;

enum ForwardEvent {
    Metadata(SourceResult<SourceMetadata>),
    Produced(Box<ForwardResponse>),
    Confirmed { key: PartitionKey, id: u64, is_committed: bool, broker: Option<NodeId>, bytes: usize },
}

struct ForwardResponse {
    broker: NodeId,
    connection: Option<SourceConnection>,
    verdicts: Vec<(OutboundBatch, SourceVerdict)>,
    error: Option<SourceError>,
    throttle_ms: u64,
}

pub(super) struct ForwardSender {
    context: Arc<LinkContext>,
    mirrors: Arc<Mirrors>,
    link: Uuid,
    policy: Arc<ForwardPolicy>,
    running: FuturesUnordered<BoxFuture<ForwardEvent>>,
    metadata: SourceMetadata,
    /// The topics whose leaders must be looked up.
    stale_topics: BTreeSet<String>,
    /// `u64::MAX` during a lookup.
    lookup_at_ms: u64,
    tick_at_ms: u64,
    last_busy_ms: u64,
    idle_connections: BTreeMap<NodeId, SourceConnection>,
    busy_brokers: BTreeSet<NodeId>,
    windows: BTreeMap<NodeId, ForwardWindow>,
    /// What was last reported to the mirrors.
    awaited: AwaitedPartitions,
    log_line: LogLimiter,
}

impl ForwardSender {
    pub(super) fn new(context: &Arc<LinkContext>, mirrors: &Arc<Mirrors>, link: Uuid) -> Self {
        Self {
            context: context.clone(),
            mirrors: mirrors.clone(),
            link,
            policy: Arc::default(),
            running: FuturesUnordered::new(),
            metadata: SourceMetadata::default(),
            stale_topics: BTreeSet::new(),
            lookup_at_ms: 0,
            tick_at_ms: 0,
            last_busy_ms: 0,
            idle_connections: BTreeMap::new(),
            busy_brokers: BTreeSet::new(),
            windows: BTreeMap::new(),
            awaited: AwaitedPartitions::new(),
            log_line: LogLimiter::default(),
        }
    }

    pub(super) async fn run(
        mut self,
        shared: Arc<SharedBacklog>,
        mut policy: watch::Receiver<Arc<ForwardPolicy>>,
    ) {
        let (node, mut events) = (self.context.node.clone(), Vec::new());
        while let Some(wait_ms) = self.turn(&shared, &mut policy, std::mem::take(&mut events)) {
            tokio::select! {
                biased;
                () = node.closing() => {}
                Some(event) = self.running.next() => events.push(event),
                () = shared.added.notified() => {}
                Ok(()) = policy.changed() => {}
                () = tokio::time::sleep(Duration::from_millis(wait_ms)) => {}
            }
            events.extend(std::iter::from_fn(|| self.running.next().now_or_never().flatten()));
        }
    }

    /// Handles the events, and starts what is due. Returns how long to wait at most, or `None` if the task ends.
    fn turn(
        &mut self,
        shared: &SharedBacklog,
        policy: &mut watch::Receiver<Arc<ForwardPolicy>>,
        events: Vec<ForwardEvent>,
    ) -> Option<u64> {
        let backlog = &mut *shared.backlog.lock();
        let now_ms = self.context.node.now_ms();
        // Under the lock, it is at least as new as the policy that admitted any batch.
        let policy = policy.borrow_and_update().clone();
        self.follow(backlog, policy);
        events.into_iter().for_each(|event| self.handle(backlog, event, now_ms));
        if self.context.node.is_closing() {
            backlog.change_all(self.context.node.wall_ms(), |_, queue| {
                queue.fail(&ForwardError::not_leader(), |_| true)
            });
            *backlog = ForwardBacklog::default();
            return None;
        }
        if now_ms >= self.tick_at_ms {
            self.tick(backlog, now_ms);
        }
        for confirmation in backlog.confirmations.drain(..) {
            // After an error or a lost response, only the mirror has shown the batch's offsets.
            if let Some(direct) = backlog.direct_writes.get_mut(&confirmation.partition.key()) {
                let header = &confirmation.expected.header;
                direct.on_forwarded(header.base_offset..header.next_offset(), now_ms);
            }
            self.confirm(confirmation, now_ms);
        }
        let link = self.policy.image.link_by_id(&self.link).cloned();
        if let Some(link) = &link {
            self.send(backlog, link, now_ms);
            self.look_up_leaders(link, now_ms);
        }
        self.publish_awaited(backlog, link.as_deref());
        if !backlog.queues.is_empty() {
            self.last_busy_ms = now_ms;
            return Some(TICK_MS);
        }
        let left_ms = (self.last_busy_ms + IDLE_MS).saturating_sub(now_ms);
        backlog.has_task = left_ms > 0 && link.is_some();
        backlog.has_task.then_some(left_ms)
    }

    /// Has the mirror fetch what was sent, despite a throttle or a pause.
    fn publish_awaited(&mut self, backlog: &ForwardBacklog, link: Option<&Link>) {
        let mut awaited = AwaitedPartitions::new();
        if link.is_some_and(|link| link.settings.paused || link.settings.throttle_bytes_per_second.is_some())
        {
            awaited.extend(
                backlog.queues.iter().filter(|(_, (_, queue))| queue.awaits_mirror()).map(|(key, _)| *key),
            );
        }
        if awaited != self.awaited {
            self.awaited = awaited.clone();
            self.mirrors.set_awaited(self.link, awaited);
        }
    }

    fn follow(&mut self, backlog: &mut ForwardBacklog, policy: Arc<ForwardPolicy>) {
        if !Arc::ptr_eq(&self.policy, &policy) {
            backlog.direct_writes.retain(|key, _| policy.image.linked_topic(&key.topic_id).is_some());
            self.metadata.topics.retain(|name, _| policy.image.topic(name).is_some());
            (self.policy, self.tick_at_ms) = (policy, 0);
        }
    }

    fn handle(&mut self, backlog: &mut ForwardBacklog, event: ForwardEvent, now_ms: u64) {
        match event {
            ForwardEvent::Metadata(result) => {
                self.lookup_at_ms = now_ms + RETRY_BACKOFF_MS;
                match result {
                    Ok(metadata) => {
                        self.stale_topics.retain(|name| !metadata.topics.contains_key(name));
                        self.metadata.topics.extend(metadata.topics);
                    }
                    Err(error) => self.log(&error, now_ms),
                }
            }
            ForwardEvent::Produced(response) => self.on_response(backlog, *response, now_ms),
            ForwardEvent::Confirmed { key, id, is_committed, broker, bytes } => {
                if let Some(broker) = broker.filter(|_| is_committed) {
                    self.windows.entry(broker).or_default().on_confirmed(bytes, now_ms);
                }
                backlog.change(key, self.context.node.wall_ms(), |_, queue| {
                    queue.on_confirmed(id, is_committed)
                });
            }
        }
    }

    fn on_response(&mut self, backlog: &mut ForwardBacklog, response: ForwardResponse, now_ms: u64) {
        let ForwardResponse { broker, connection, verdicts, error, throttle_ms } = response;
        self.windows.entry(broker).or_default().resume_ms = now_ms + throttle_ms;
        self.busy_brokers.remove(&broker);
        self.idle_connections.extend(connection.map(|connection| (broker, connection)));
        if let Some(error) = error {
            self.log(&error, now_ms);
        }
        for (batch, verdict) in verdicts {
            if let SourceVerdict::Appended(ack) = &verdict {
                let offsets = ack.base_offset..ack.base_offset + i64::from(batch.count);
                backlog.direct_writes.entry(batch.key).or_default().on_forwarded(offsets, now_ms);
            } else {
                self.stale_topics.insert(batch.topic.to_string());
            }
            backlog.change(batch.key, self.context.node.wall_ms(), |_, queue| {
                queue.on_response(verdict, now_ms)
            });
        }
    }

    fn log(&self, error: &SourceError, now_ms: u64) {
        if let Some(link) = self.policy.image.link_by_id(&self.link)
            && let Some(suppressed) = self.log_line.allow(now_ms)
        {
            tracing::warn!(suppressed, link = %link.name, %error, "failed to forward writes to the source");
        }
    }

    /// Fails the batches that have timed out, or can no longer be sent or acknowledged.
    fn tick(&mut self, backlog: &mut ForwardBacklog, now_ms: u64) {
        self.tick_at_ms = now_ms + TICK_MS;
        let (is_isolated, wall_ms) =
            (self.context.metadata.quorum().is_isolated(now_ms), self.context.node.wall_ms());
        let mut is_delayed = self.windows.values().any(|window| now_ms < window.resume_ms);
        backlog.change_all(wall_ms, |partition, queue| {
            if partition.write_source() != WriteSource::Link {
                return queue.fail(&promoting(), |_| true);
            }
            if is_isolated && partition.is_stalled(now_ms) {
                return queue.fail(&ForwardError::not_leader(), |_| true);
            }
            let report = self.mirrors.report(partition);
            let caught_up_ms =
                report.as_ref().and_then(|report| now_ms.checked_sub(report.caught_up_age_ms?));
            let mut actions =
                queue.compare_with_log(caught_up_ms, |header| find_duplicate(partition, header, wall_ms));
            actions.extend(queue.expire(now_ms));
            queue.is_failing = report.as_ref().is_none_or(|report| report.problem.is_some());
            is_delayed |= queue.is_failing || queue.is_stalled(now_ms);
            match self.policy.may_send(partition.key(), report.as_ref()) {
                Ok(may_send) => is_delayed |= !may_send && report.is_some_and(|report| !report.is_busy),
                Err(error) => actions.extend(queue.fail_unsent(&error)),
            }
            actions
        });
        if is_delayed {
            backlog.delayed_until_ms = now_ms + DELAYED_MS;
        }
    }

    fn confirm(&self, confirmation: BatchConfirmation, now_ms: u64) {
        let BatchConfirmation { id, partition, expected, deadline_ms } = confirmation;
        let (context, limit) =
            (self.context.clone(), Duration::from_millis(deadline_ms.saturating_sub(now_ms)));
        let (broker, bytes) = (self.known_leader(&partition), expected.records.len());
        self.running.push(Box::pin(async move {
            let result = tokio::time::timeout(limit, expected.await_commit(&context, &partition)).await;
            ForwardEvent::Confirmed {
                key: partition.key(),
                id,
                is_committed: result.unwrap_or(false),
                broker,
                bytes,
            }
        }));
    }

    fn send(&mut self, backlog: &mut ForwardBacklog, link: &Arc<Link>, now_ms: u64) {
        let batches = self.sendable(backlog, now_ms);
        if batches.is_empty() {
            return;
        }
        let mut unconfirmed: BTreeMap<Option<NodeId>, usize> = BTreeMap::new();
        for (partition, queue) in backlog.queues.values().filter(|(_, queue)| !queue.is_failing) {
            *unconfirmed.entry(self.known_leader(partition)).or_default() += queue.unconfirmed_bytes();
        }
        let room = |broker: NodeId| {
            let window = self.windows.get(&broker).copied().unwrap_or_default();
            window.room(unconfirmed.get(&Some(broker)).copied().unwrap_or(0), now_ms)
        };
        for (broker, batches) in by_broker(batches, room) {
            for batch in &batches {
                backlog.queues.entry(batch.key).and_modify(|(_, queue)| queue.on_sent(batch.id));
            }
            self.busy_brokers.insert(broker);
            let connection = self.idle_connections.remove(&broker);
            self.running.push(Box::pin(produce(
                self.context.clone(),
                link.clone(),
                broker,
                connection,
                batches,
            )));
        }
    }

    /// Returns the next batch of each partition that is ready, and whose leader has no request in flight.
    fn sendable(&mut self, backlog: &mut ForwardBacklog, now_ms: u64) -> Vec<OutboundBatch> {
        let mut batches = Vec::new();
        for (&key, (partition, queue)) in &backlog.queues {
            if let Some(entry) = queue.sendable(now_ms)
                && let Some(broker) = self.leader(partition)
                && !self.busy_brokers.contains(&broker)
                && let Some(report) = self.mirrors.report(partition)
                && self.policy.may_send(key, Some(&report)) == Ok(true)
                && let Some(batch) = backlog.batches.get(&entry.id)
            {
                if !entry.is_uncertain {
                    backlog.direct_writes.entry(key).or_default().before_send(&report, now_ms);
                }
                let (topic, records, count) =
                    (partition.topic.clone(), batch.records.clone(), batch.header.record_count);
                let (id, response_timeout_ms) = (entry.id, entry.response_timeout_ms(now_ms));
                batches.push(OutboundBatch { id, key, topic, broker, records, count, response_timeout_ms });
            }
        }
        batches
    }

    fn known_leader(&self, partition: &Partition) -> Option<NodeId> {
        self.metadata.partition(&partition.topic, partition.index).ok()?.leader
    }

    /// Returns a partition's leader at the source, or schedules a lookup.
    fn leader(&mut self, partition: &Partition) -> Option<NodeId> {
        let leader = self.known_leader(partition);
        if leader.is_none() {
            self.stale_topics.insert(partition.topic.to_string());
        }
        leader
    }

    fn look_up_leaders(&mut self, link: &Arc<Link>, now_ms: u64) {
        if self.stale_topics.is_empty() || now_ms < self.lookup_at_ms {
            return;
        }
        self.lookup_at_ms = u64::MAX;
        let (context, link, names) =
            (self.context.clone(), link.clone(), std::mem::take(&mut self.stale_topics));
        self.running
            .push(Box::pin(async move { ForwardEvent::Metadata(metadata(&context, &link, &names).await) }));
    }
}

async fn metadata(
    context: &LinkContext,
    link: &Link,
    names: &BTreeSet<String>,
) -> SourceResult<SourceMetadata> {
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    context.sources.of(link)?.metadata(Some(names.as_slice())).await
}

async fn connect(
    context: &LinkContext,
    link: &Link,
    broker: NodeId,
    idle: Option<SourceConnection>,
) -> SourceResult<SourceConnection> {
    let source = context.sources.of(link)?;
    if let Some(mut connection) = idle
        && source.can_reuse(&mut connection)
    {
        return Ok(connection);
    }
    source.connect(broker).await
}

async fn produce(
    context: Arc<LinkContext>,
    link: Arc<Link>,
    broker: NodeId,
    idle: Option<SourceConnection>,
    batches: Vec<OutboundBatch>,
) -> ForwardEvent {
    let mut throttle_ms = 0;
    let (connection, (verdicts, error)) = match connect(&context, &link, broker, idle).await {
        Ok(mut connection) => {
            let (request, wait) = (produce_request(&batches), extra_wait(&batches));
            let outcome = match connection.call(PRODUCE_VERSION_MAX, wait, move |_| request).await {
                Ok(response) => {
                    throttle_ms = u64::try_from(response.throttle_time_ms).unwrap_or(0).min(QUOTA_MS_MAX);
                    verdicts(&batches, &response)
                }
                Err(error) => (vec![SourceVerdict::of(&error, -1); batches.len()], Some(error)),
            };
            (Some(connection), outcome)
        }
        Err(error) => {
            // The broker stays busy, so that its other partitions do not dial it in turn.
            tokio::time::sleep(Duration::from_millis(RETRY_BACKOFF_MS)).await;
            (None, (vec![SourceVerdict::Unavailable; batches.len()], Some(error)))
        }
    };
    let verdicts = batches.into_iter().zip(verdicts).collect();
    ForwardEvent::Produced(Box::new(ForwardResponse { broker, connection, verdicts, error, throttle_ms }))
}
