//! The life of a cluster link, with faults on both sides: mirroring, a loss at the source, and the cutover.

use std::cell::Cell;
use std::sync::Arc;

use chronik_broker::{LinkError, Links};
use chronik_meta::{FIRST_COPY_LEVEL, Image, MirrorState, MirrorStopCause};
use chronik_status::{CutoverRequest, LinkChanges, LinkCreateRequest, LinkRecopyRequest};

use super::link_delays::{SLOW_BYTES_PER_SECOND, delay_forwarded_writes, overtake_first_copy};
use super::node::NodeFault;
use super::storm;
use crate::checks::health::wait_until_healthy;
use crate::checks::links::*;
use crate::clients::admin::{TOPIC_RESOURCE, delete_topic, elect, set_config};
use crate::clients::connection::{SimulatedClient, message};
use crate::clients::forwarding;
use crate::clients::offsets::commit_offset;
use crate::clients::producer::new_producer_id;
use crate::host::network::{CLIENTS, address_of};
use crate::host::time::{after_ms, now_us, sleep_ms, timeout};
use crate::host::trace::note;
use crate::host::{chance, pick, reach, within};
use crate::plan::PartitionId;
use crate::source::log::ModelLog;
use crate::source::{
    DELAYED, EVENTS, IDEMPOTENT_PRODUCER, LOSSY, MOVED_GROUP, ModelSource, PARTITIONS, SLOW_PRODUCER, TOPICS,
    transport,
};
use crate::world::{World, eventually};

pub(super) const LINK: &str = "old";

/// The link's load replaces that of the usual producers.
pub async fn run(world: &'static World) {
    world.is_idle.set(true);
    let (source, expected) = (ModelSource::new(world), Cell::new(None));
    transport::listen(source);
    let records_copies = world.image().level() >= FIRST_COPY_LEVEL;
    if records_copies && chance(35) {
        (0..60).for_each(|_| source.write(DELAYED));
        create(world, Some(SLOW_BYTES_PER_SECOND)).await;
        overtake_first_copy(source).await;
    } else {
        create(world, chance(20).then_some(50_000)).await;
    }
    let migration = async {
        beside(use_source(source), mirror(source, &expected)).await;
        if chance(60) {
            Box::pin(delay_forwarded_writes(source)).await;
        }
        cut_over(source).await
    };
    let both = async { tokio::join!(migration, forwarding::run(world, EVENTS)).0 };
    let mirrored = beside(watch_stops(world, &expected), Box::pin(both)).await;
    for (partition, end) in PARTITIONS.into_iter().zip(mirrored) {
        check_cutover(source, partition, end).await;
    }
    check_queue(source).await;
    delete(world).await;
    world.is_idle.set(false);
}

/// Runs `background` for as long as `work` takes.
async fn beside<T>(background: impl Future<Output = ()>, work: impl Future<Output = T>) -> T {
    tokio::select! {
        biased;
        result = work => result,
        never = async {
            background.await;
            std::future::pending::<T>().await
        } => never,
    }
}

/// Repeats an operator's request, at any node, until the metadata shows its effect.
pub(super) async fn operate<T: Send + 'static, F: Future<Output = Result<T, LinkError>> + Send + 'static>(
    world: &World,
    what: &str,
    request: impl Fn(Arc<Links>) -> F,
    is_done: impl Fn(&Image) -> bool,
) {
    eventually(150_000, async || {
        let (run, broker) = world.machine(world.any_node()).serving().ok_or("no node is serving")?;
        note(format_args!("{what} is requested"));
        let result = run.call(what, request(broker.links().clone())).await.map(|result| result.map(drop));
        note(format_args!("{what} returns {result:?}"));
        if is_done(&world.image()) { Ok(()) } else { Err(format!("{what} has no effect: {result:?}")) }
    })
    .await;
}

async fn create(world: &'static World, throttle_bytes_per_second: Option<u64>) {
    let client = &mut SimulatedClient::new(world);
    // This cluster has then issued the source's producer ids too.
    new_producer_id(client).await;
    let request = |links: Arc<Links>| {
        let settings = message!(LinkChanges {
            bootstrap_servers: Some(address_of(CLIENTS).to_string()),
            topics: Some(vec!["*".to_owned()]),
            forward_writes: Some(true),
            throttle_bytes_per_second,
            sync_interval_ms: Some(pick(&[500, 1_000])),
            replication_factor: Some(3)
        });
        async move { links.create(message!(LinkCreateRequest { name: LINK.to_owned(), settings })).await }
    };
    operate(world, "link create", request, |image| image.linked_topics().count() == TOPICS.len()).await;
    for topic in TOPICS {
        for (name, value) in world.plan.pick_topic_configs(topic) {
            eventually(30_000, async || {
                let result = set_config(client, (TOPIC_RESOURCE, topic.name()), (name, &value)).await;
                result.map_err(|error| format!("a mirror topic rejects {name}: {error:?}"))
            })
            .await;
        }
    }
    // A node that does not know the link yet issues producer ids that cannot be forwarded.
    eventually(30_000, async || {
        let mut known =
            world.machines.iter().filter_map(|machine| machine.inspect(|broker| broker.quorum().image()));
        known.all(|image| image.link(LINK).is_some()).then_some(()).ok_or("a node lacks the link".to_owned())
    })
    .await;
}

/// The source's producers, groups and cleaners. Retention stays behind the mirror.
async fn use_source(source: &ModelSource) {
    loop {
        let partition = pick(&PARTITIONS);
        match within(0..20) {
            0..2 if partition != LOSSY => source.clean(partition, source.world.high_watermark(partition) / 3),
            2..4 => source.commit_offsets(),
            _ => source.write(partition),
        }
        sleep_ms(within(0..100)).await;
    }
}

/// Ends with a healthy cluster, in which no partition is stopped.
async fn mirror(source: &ModelSource, expected: &Cell<Option<ExpectedStop>>) {
    let world = source.world;
    let faults = async {
        let aimed = async {
            sleep_ms(within(0..2_000)).await;
            hit_leader(world).await;
        };
        tokio::join!(storm(world, within(0..8)), aimed, source.disturb(within(2..10), pick(&[1, 25])));
        wait_until_healthy(world).await;
    };
    let move_group = async {
        sleep_ms(within(0..2_000)).await;
        commit_offset(&mut SimulatedClient::new(world), MOVED_GROUP, EVENTS, LOCAL_COMMIT).await;
    };
    let (before, ..) = tokio::join!(lose_records(source, expected), faults, move_group);
    check_stopped(world, &before).await;
    let stopped = world.key_of(LOSSY).topic_id;
    let is_overtaken = expected.get().is_some_and(|stop| stop.cause == MirrorStopCause::RetentionOvertook);
    let is_partial = is_overtaken && world.image().level() >= FIRST_COPY_LEVEL && chance(60);
    let recopy = |links: Arc<Links>| async move {
        let (topics, partitions) =
            (vec![LOSSY.topic.name().to_owned()], is_partial.then(|| vec![LOSSY.index]));
        links.recopy(LINK, message!(LinkRecopyRequest { topics, partitions })).await
    };
    if is_partial {
        expected.update(|stop| stop.map(|stop| ExpectedStop { end_max: i64::MAX, ..stop }));
    }
    let is_done = |image: &Image| image.linked_topic(&stopped).is_none_or(|linked| linked.stopped.is_empty());
    let fault = async {
        if is_partial {
            sleep_ms(within(0..300)).await;
            hit_leader_of(world, LOSSY).await;
        }
    };
    tokio::join!(operate(world, "link recopy", recopy, is_done), fault);
    wait_until_healthy(world).await;
}

/// The source loses records that are mirrored, or deletes some that are not. Returns its log before that.
async fn lose_records(source: &ModelSource, expected: &Cell<Option<ExpectedStop>>) -> ModelLog {
    let first = source.log(LOSSY).end;
    source.write(LOSSY);
    sleep_ms(within(0..3_000)).await;
    let mirrored = wait_for_mirror(source.world, LOSSY, first + 1).await;
    eventually(120_000, async || {
        let (level, copy) =
            (source.world.image().level(), source.world.linked_topic(LOSSY.topic).first_copy(LOSSY.index));
        (level < FIRST_COPY_LEVEL || copy.has_caught_up)
            .then_some(())
            .ok_or(format!("{LOSSY} is still in its first copy"))
    })
    .await;
    let before = ModelLog::clone(&source.log(LOSSY));
    let cause = pick(&[MirrorStopCause::Truncated, MirrorStopCause::RetentionOvertook]);
    note(format_args!("FAULT the source's {LOSSY}, mirrored up to {mirrored} of {}: {cause:?}", before.end));
    expected.set(Some(ExpectedStop {
        topic: source.world.key_of(LOSSY).topic_id,
        cause,
        end_max: before.end,
    }));
    if cause == MirrorStopCause::Truncated {
        let lost = source.log(LOSSY).truncate(within(first as u64..mirrored as u64) as i64);
        source.elect(LOSSY, 2);
        if chance(70) {
            // The log gets its old length back, so that only the epochs reveal the loss.
            for batch in lost.iter().rev() {
                source.log(LOSSY).append(batch.bytes());
            }
        }
    } else {
        (0..3).for_each(|_| source.write(LOSSY));
        source.clean(LOSSY, before.end + within(1..10) as i64);
    }
    before
}

/// Replaces or disturbs the leader of a mirror partition, or disturbs the metadata leader.
async fn hit_leader(world: &'static World) {
    hit_leader_of(world, if chance(50) { EVENTS } else { pick(&PARTITIONS) }).await;
}

async fn hit_leader_of(world: &'static World, partition: PartitionId) {
    use NodeFault::*;
    let state = world.state_of(partition);
    if chance(30) {
        let mut replicas = Vec::from_iter(state.target());
        replicas.sort_by_key(|node| *node == state.leader);
        let _ = elect(&mut SimulatedClient::new(world), (partition.topic.name(), partition.index), replicas)
            .await;
        return;
    }
    let controller = world.machine(world.any_node()).inspect(|broker| broker.quorum().leader()).flatten();
    let machine = world.machine(controller.filter(|_| chance(35)).unwrap_or(state.leader.max(1)));
    let fault = pick(&[Kill, PowerLoss, Pause, Isolation, LateMetadata, HungDisk, FullDisk]);
    fault.inject(world, machine, pick(&machine.volumes), within(100..3_500)).await;
}

/// Promotes or fails over, while the mirror lags and has an open transaction. Returns the offsets that it had before.
async fn cut_over(source: &ModelSource) -> Vec<i64> {
    let (world, is_failover, mirrored) = (source.world, chance(25), catch_up(source).await);
    (0..within(0..30)).for_each(|_| source.write(pick(&PARTITIONS)));
    let last_commit = source.log(EVENTS).end;
    let synced_commit = source.group_offset.replace(last_commit);
    source.queue_start.update(|start| pick(&[start, start.midpoint(last_commit), last_commit]));
    let request = |links: Arc<Links>| {
        // The short timeout rolls a promotion back.
        let timeout_ms = Some(pick(&[1_000, 20_000, 20_000]));
        // Otherwise the last commit delays the promotion, and most faults miss it.
        let allow_active_groups = last_commit % 4 != 0;
        // The source's producers never pause for long, so this only shortens the wait for them.
        let allow_active_producers = last_commit % 5 != 0;
        let request = message!(CutoverRequest {
            topics: vec!["*".to_owned()],
            timeout_ms,
            allow_active_groups,
            allow_active_producers
        });
        async move {
            if is_failover { links.failover(LINK, request).await } else { links.promote(LINK, request).await }
        }
    };
    let operator = async {
        sleep_ms(within(0..500)).await;
        let what = if is_failover { "link failover" } else { "link promote" };
        operate(world, what, request, |image| {
            image.linked_topics().all(|(_, linked)| linked.state.is_promoted())
        })
        .await;
    };
    tokio::join!(operator, leave_source(source, is_failover), disturb_cutover(source));
    wait_until_healthy(world).await;
    let commits = match is_failover {
        true => {
            synced_commit..=last_commit.min(world.linked_topic(EVENTS.topic).ends[&EVENTS.index].local_end)
        }
        false => last_commit..=last_commit,
    };
    check_groups(world, commits).await;
    mirrored
}

/// Opens a transaction, and returns the source's end offsets once they and the groups' offsets have arrived.
async fn catch_up(source: &ModelSource) -> Vec<i64> {
    PARTITIONS.into_iter().for_each(|partition| source.write(partition));
    source.write_as(EVENTS, SLOW_PRODUCER);
    source.commit_offsets();
    let (mut ends, commit) = (Vec::new(), source.group_offset.get());
    for partition in PARTITIONS {
        ends.push(check_caught_up(source, partition).await);
    }
    check_groups(source.world, commit..=commit).await;
    ends
}

/// A promotion must wait for the source's transactions, and for producers that have not stopped. In a failover, the source is lost or still written.
async fn leave_source(source: &ModelSource, is_failover: bool) {
    if !is_failover {
        let (keeps_writing, pause_ms) = (chance(80), pick(&[200, 1_200]));
        sleep_ms(if keeps_writing { 0 } else { within(0..2_500) }).await;
        source.end_transactions();
        let end_us = after_ms(within(1_000..6_000));
        while keeps_writing && now_us() < end_us {
            reach("a source is written during its promotion");
            source.write_as(pick(&PARTITIONS), IDEMPOTENT_PRODUCER);
            sleep_ms(within(0..pause_ms)).await;
        }
    } else if chance(50) {
        sleep_ms(within(0..50)).await;
        source.stop_all(3_600_000);
    } else {
        for _ in 0..60 {
            source.write(pick(&PARTITIONS));
            sleep_ms(within(0..30)).await;
        }
    }
}

/// One fault is aimed at the start of draining or sealing, which a storm would rarely hit.
async fn disturb_cutover(source: &ModelSource) {
    let (world, awaits_seal) = (source.world, chance(60));
    let is_early = |state: MirrorState| {
        if awaits_seal { state.follows_source() } else { state == MirrorState::Mirroring }
    };
    let aimed = async {
        timeout(20_000, async {
            while is_early(world.linked_topic(EVENTS.topic).state) {
                sleep_ms(10).await;
            }
        })
        .await;
        hit_leader(world).await;
    };
    // The source's epochs stay below those of the sealed partitions, so that an epoch identifies its cluster.
    tokio::join!(aimed, storm(world, within(0..4)), source.disturb(within(0..4), 1));
    wait_until_healthy(world).await;
}

async fn delete(world: &'static World) {
    let request = |links: Arc<Links>| async move { links.delete(LINK).await };
    operate(world, "link delete", request, |image| image.link(LINK).is_none()).await;
    for name in TOPICS.map(|topic| topic.name()) {
        eventually(60_000, async || {
            let result = delete_topic(&mut SimulatedClient::new(world), name).await;
            world.image().topic(name).map_or(Ok(()), |_| Err(format!("{name} is not deleted: {result:?}")))
        })
        .await;
    }
}
