//! A queue whose workers crash, vanish during polls and choke on poison. Every job must be accepted, dead-lettered or
//! counted as dropped. While the nodes have no faults, no good job may be archived, and no delivery go missing.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use chronik_base::{NodeId, Timestamp, Uuid};
use chronik_protocol::messages::describe_share_group_offsets::*;
use chronik_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use chronik_protocol::messages::share_fetch::*;
use chronik_records::{BatchBuilder, BatchOptions};

use super::admin::{GROUP_RESOURCE, create_topic, delete_topic, set_config};
use super::connection::{Destination, SimulatedClient, check, message};
use crate::checks::health::wait_until_healthy;
use crate::host::tasks::{join_all, spawn};
use crate::host::time::{now_ms, sleep_ms, wall_ms};
use crate::host::trace::{OrFail, ensure, note};
use crate::host::{chance, pick, within};
use crate::world::{World, eventually};

const PARTITIONS: i32 = 5;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;

/// A partition and an offset.
type JobId = (i32, i64);

#[derive(Debug, Default)]
struct QueueJob {
    /// It crashes every worker that gets it.
    is_poison: bool,
    due_ms: Timestamp,
    deliveries: i16,
    /// The size of the last response that had it.
    response: usize,
    /// Whether a worker has tried to accept it, and whether that was confirmed.
    is_processed: bool,
    is_accepted: bool,
    /// Whether it was rejected, or has failed alone on its last delivery.
    has_failed: bool,
}

struct SimulatedQueue {
    world: &'static World,
    /// The name of the topic and of the group.
    name: &'static str,
    topic_id: Uuid,
    delivery_limit: i16,
    backoff_ms: i64,
    has_faults: bool,
    jobs: RefCell<BTreeMap<JobId, QueueJob>>,
    is_drained: Cell<bool>,
}

/// A member's session on one node.
struct WorkerSession {
    client: SimulatedClient,
    member: String,
    node: NodeId,
    epoch: i32,
    held: Vec<JobId>,
}

/// Fills a new queue, and drains it during `faults`.
pub async fn run(world: &'static World, faults: Option<impl Future<Output = ()>>) {
    let (mut client, name) = (SimulatedClient::new(world), &*format!("jobs-{}", now_ms()).leak());
    let (letters, has_letters) = (format!("dlq.{name}"), chance(50));
    create_topic(&mut client, name, PARTITIONS as usize, Vec::new()).await.or_fail("CreateTopics fails");
    let enabled = vec![("errors.deadletterqueue.group.enable", "true".to_owned())];
    create_topic(&mut client, &letters, 1, enabled).await.or_fail("CreateTopics fails");
    let (delivery_limit, backoff_ms, has_due_times) = (pick(&[2, 3, 5]), pick(&[0, 0, 150]), chance(60));
    for config in [
        ("share.auto.offset.reset", "earliest"),
        ("share.record.lock.duration.ms", "8000"),
        ("share.delivery.count.limit", &delivery_limit.to_string()),
        ("share.retry.backoff.ms", &backoff_ms.to_string()),
        ("share.delay.header", if has_due_times { "due" } else { "" }),
        ("errors.deadletterqueue.topic.name", if has_letters { &letters } else { "" }),
    ] {
        set_config(&mut client, (GROUP_RESOURCE, name), config).await.or_fail("a group config is rejected");
    }
    wait_until_healthy(world).await;
    let (topic_id, (jobs, is_drained)) =
        (world.image().topic(name).or_fail("no queue").id, Default::default());
    let queue = &*Box::leak(Box::new(SimulatedQueue {
        world,
        name,
        topic_id,
        delivery_limit,
        backoff_ms,
        has_faults: faults.is_some(),
        jobs,
        is_drained,
    }));
    for partition in (0..PARTITIONS).chain(0..PARTITIONS) {
        queue.produce(&mut client, partition, has_due_times).await;
    }
    let workers =
        Vec::from_iter((0..within(1..4)).map(|_| spawn(queue.work())).chain([spawn(queue.vanish())]));
    if let Some(faults) = faults {
        faults.await;
        wait_until_healthy(world).await;
    }
    let (dead, dropped) = eventually(300_000, async || queue.final_counts(&mut client).await).await;
    queue.is_drained.set(true);
    join_all(workers).await;
    queue.check_outcomes(dead + dropped);
    ensure!(if has_letters { dropped } else { dead } == 0, "{dead} dead and {dropped} dropped jobs");
    for topic in [name, &letters] {
        delete_topic(&mut client, topic).await.or_fail("DeleteTopics fails");
    }
}

impl SimulatedQueue {
    fn leader(&self, partition: i32) -> NodeId {
        self.world.image().partition(self.name, partition).map_or(-1, |state| state.leader)
    }

    async fn produce(&self, client: &mut SimulatedClient, index: i32, has_due_times: bool) {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        let jobs = Vec::from_iter((0..within(1..12)).map(|_| {
            let due_ms =
                if has_due_times && chance(50) { wall_ms() + within(0..9_000).cast_signed() } else { 0 };
            batch
                .append(wall_ms(), None, Some(b"job"), &[(b"due", Some(due_ms.to_string().as_bytes()))])
                .or_fail("no batch");
            QueueJob { is_poison: chance(5), due_ms, ..QueueJob::default() }
        }));
        let partition_data = vec![PartitionProduceData { index, records: batch.finish().ok() }];
        let topic_data = vec![message!(TopicProduceData { name: self.name.into(), partition_data })];
        let request = message!(ProduceRequest { acks: -1, timeout_ms: 2_000, topic_data });
        let first = client.send(Destination::Node(self.leader(index)), (9, &request), |got| {
            let result = &got.responses[0].partition_responses[0];
            check(result.error_code).map(|()| result.base_offset)
        });
        let ids = (first.await.or_fail("jobs cannot be produced")..).map(|offset| (index, offset));
        self.jobs.borrow_mut().extend(ids.zip(jobs));
    }

    fn session(&self, member: u64, node: NodeId) -> WorkerSession {
        WorkerSession {
            client: SimulatedClient::new(self.world),
            member: member.to_string(),
            node,
            epoch: 0,
            held: Vec::new(),
        }
    }

    /// Like a real client, a worker fetches from all nodes at once, and processes their records together.
    async fn work(&'static self) {
        let mut sessions = Vec::new();
        while !self.is_drained.get() {
            if sessions.is_empty() {
                let member = within(0..u64::MAX);
                sessions.extend(self.world.nodes().into_iter().map(|node| self.session(member, node)));
            }
            let polls = std::mem::take(&mut sessions).into_iter().map(|mut session| {
                spawn(async move {
                    self.poll(&mut session).await;
                    session
                })
            });
            for poll in Vec::from_iter(polls) {
                sessions.extend(poll.await);
            }
            sleep_ms(within(0..50)).await;
            let held = Vec::from_iter(sessions.iter().flat_map(|session| session.held.clone()));
            if chance(5) || held.iter().any(|id| self.jobs.borrow()[id].is_poison) {
                note(format_args!("worker {} crashes with {held:?}", sessions[0].member));
                self.fail(&held);
                sessions.clear();
            }
        }
    }

    /// Starts polls whose connections close. One that has got its records before is a crash.
    async fn vanish(&self) {
        while !self.is_drained.get() {
            let mut session = self.session(within(0..u64::MAX), self.world.any_node());
            let (connection, open_ms) = (session.client.connect(session.node), pick(&[0, 2, 5, 100]));
            if open_ms == 0 {
                connection.note_closed();
            }
            tokio::join!(self.poll(&mut session), async {
                sleep_ms(open_ms).await;
                connection.note_closed();
            });
            ensure!(open_ms > 0 || session.held.is_empty(), "a closed connection gets {:?}", session.held);
            self.fail(&session.held);
            drop((session, connection));
            sleep_ms(within(0..600)).await;
        }
    }

    fn fail(&self, held: &[JobId]) {
        for (_, job) in self.jobs.borrow_mut().iter_mut().filter(|(id, _)| held.contains(id)) {
            job.has_failed |= job.deliveries == self.delivery_limit && (held.len() == 1 || job.is_poison);
            // A new leader delivers it at once.
            if !self.has_faults {
                job.due_ms = wall_ms() + (self.backoff_ms << (job.deliveries - 1));
            }
        }
    }

    /// Acknowledges the held jobs, and fetches more.
    async fn poll(&self, session: &mut WorkerSession) {
        let led = (0..PARTITIONS).filter(|partition| self.leader(*partition) == session.node);
        let (mut batches, mut accepted) =
            (BTreeMap::from_iter(led.map(|partition| (partition, Vec::new()))), Vec::new());
        for id @ (partition, offset) in std::mem::take(&mut session.held) {
            let verdict = if chance(90) { ACCEPT } else { pick(&[RELEASE, REJECT]) };
            match verdict {
                ACCEPT => accepted.push(id),
                _ => self.fail(&[id]),
            }
            self.jobs.borrow_mut().entry(id).and_modify(|job| {
                job.is_processed |= verdict == ACCEPT;
                job.has_failed |= verdict == REJECT;
            });
            batches.entry(partition).or_default().push(AcknowledgementBatch {
                first_offset: offset,
                last_offset: offset,
                acknowledge_types: vec![verdict],
            });
        }
        let partitions = batches.into_iter().map(|(partition_index, acknowledgement_batches)| {
            FetchPartition { partition_index, acknowledgement_batches }
        });
        let request = ShareFetchRequest {
            group_id: Some(self.name.into()),
            member_id: Some(session.member.as_str().into()),
            share_session_epoch: std::mem::take(&mut session.epoch),
            max_wait_ms: 200,
            min_bytes: 1,
            max_records: pick(&[1, 8, 500]),
            share_acquire_mode: pick(&[0, 1]),
            topics: vec![FetchTopic { topic_id: self.topic_id, partitions: partitions.collect() }],
            ..Default::default()
        };
        let done_before =
            Vec::from_iter(self.jobs.borrow().iter().filter(|(_, job)| job.is_accepted).map(|(id, _)| *id));
        let response = session.client.send(Destination::Node(session.node), (2, &request), |got| {
            check(got.error_code).map(|()| got.responses)
        });
        let Ok(topics) = response.await else { return };
        let (mut delivered, mut jobs, mut has_errors) = (Vec::new(), self.jobs.borrow_mut(), false);
        for data in topics.into_iter().flat_map(|topic| topic.partitions) {
            has_errors |= data.error_code != 0;
            for id in
                accepted.iter().filter(|id| id.0 == data.partition_index && data.acknowledge_error_code == 0)
            {
                jobs.entry(*id).and_modify(|job| job.is_accepted = true);
            }
            for range in data.acquired_records {
                delivered.extend(
                    (range.first_offset..=range.last_offset)
                        .map(|offset| ((data.partition_index, offset), range.delivery_count)),
                );
            }
        }
        // A new session forgets the partitions that have moved.
        session.epoch = if has_errors && delivered.is_empty() { 0 } else { request.share_session_epoch + 1 };
        for &(id, count) in &delivered {
            let job = jobs.get_mut(&id).or_fail("an offset without a job is delivered");
            ensure!(!done_before.contains(&id), "job {id:?} is delivered after it was accepted");
            ensure!(
                job.due_ms <= wall_ms() || self.world.has_clock_jumped.get(),
                "job {id:?} is early: {job:?}"
            );
            ensure!(
                count < self.delivery_limit || delivered.len() == 1,
                "a last delivery is among {delivered:?}"
            );
            let follows =
                count == job.deliveries + 1 && (count == 1 || delivered.len() <= job.response.div_ceil(2));
            ensure!(follows || self.has_faults, "job {id:?} was {job:?}, and is now among {delivered:?}");
            (job.deliveries, job.response) = (count, delivered.len());
            session.held.push(id);
        }
    }

    /// Returns the numbers of dead and dropped jobs, once all are complete.
    async fn final_counts(&self, client: &mut SimulatedClient) -> Result<(i64, i64), String> {
        sleep_ms(500).await;
        let groups = vec![DescribeShareGroupOffsetsRequestGroup { group_id: self.name.into(), topics: None }];
        let request = DescribeShareGroupOffsetsRequest { groups, include_queues: true };
        let reports = client.send(Destination::Group(self.name), (1, &request), |mut got| {
            check(got.groups[0].error_code).map(|()| got.groups.remove(0).queues)
        });
        let reports = reports.await.map_err(|error| format!("{error:?}"))?;
        let sum = |part: fn(&QueueReport) -> i64| reports.iter().map(part).sum::<i64>();
        match sum(|one| one.position) == self.jobs.borrow().len() as i64 {
            true => Ok((sum(|one| one.dead_lettered), sum(|one| one.dropped.iter().sum()))),
            false => Err(format!("the queue is not drained: {reports:?}")),
        }
    }

    fn check_outcomes(&self, archived: i64) {
        let jobs = self.jobs.borrow();
        let open = Vec::from_iter(jobs.iter().filter(|(_, job)| !job.is_processed));
        // A fault can lose an acknowledgement, or a last delivery.
        let is_counted = archived == open.len() as i64 || (self.has_faults && archived > open.len() as i64);
        ensure!(is_counted, "{archived} jobs are counted as archived, but these are not processed: {open:?}");
        for (id, job) in open {
            ensure!(job.has_failed || self.has_faults, "job {id:?} is archived for another's fault: {job:?}");
        }
    }
}
