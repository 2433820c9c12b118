//! Mirror topics have their source's records, and stop only with a cause.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};

use chronik_base::{NodeId, TopicId};
use chronik_meta::{MirrorState, MirrorStopCause};
use chronik_records::BatchOptions;

use crate::clients::connection::{SimulatedClient, message};
use crate::clients::consumer::{EARLIEST, LATEST, fetch_unchecked, list_offset};
use crate::clients::offsets::fetch_partition_offset;
use crate::clients::producer::PendingBatch;
use crate::clients::queue_progress::PartitionWorker;
use crate::history::LogEntry;
use crate::host::time::sleep_ms;
use crate::host::trace::{OrFail, ensure};
use crate::plan::PartitionId;
use crate::source::log::ModelLog;
use crate::source::{EVENTS, FOLLOWING_GROUP, IDEMPOTENT_PRODUCER, LOSSY, MOVED_GROUP, ModelSource, TABLE};
use crate::world::{World, eventually};

/// What the moved group commits here. The source never reaches it.
pub const LOCAL_COMMIT: i64 = 1 << 40;
/// The time for a healthy cluster to follow its source.
const FOLLOW_MS: u64 = 60_000;

/// The consequence of a loss of records at the source.
#[derive(Clone, Copy, Debug)]
pub struct ExpectedStop {
    pub topic: TopicId,
    pub cause: MirrorStopCause,
    /// The source's end offset before the loss.
    pub end_max: i64,
}

#[derive(Debug)]
struct MirroredEntry {
    entry: LogEntry,
    epoch: i32,
    is_visible: bool,
}

type MirroredEntries = BTreeMap<i64, MirroredEntry>;

/// No partition stops but the expected one, which mirrors nothing after the loss. This never returns.
pub async fn watch_stops(world: &World, expected: &Cell<Option<ExpectedStop>>) {
    loop {
        for (topic, linked) in world.image().linked_topics() {
            let (name, expected) = (&topic.name, expected.get().filter(|stop| stop.topic == topic.id));
            for (index, stop) in linked.stopped.iter() {
                let cause = expected.map(|stop| stop.cause);
                ensure!(
                    cause == Some(stop.cause),
                    "{name}-{index} has {stop:?}, but its cause to stop is {cause:?}"
                );
            }
            if let Some(stop) = expected {
                ensure!(world.high_watermark(LOSSY) <= stop.end_max, "{name} is mirrored past {stop:?}");
            }
        }
        sleep_ms(100).await;
    }
}

/// Returns the high watermark, once it has reached `end`.
pub async fn wait_for_mirror(world: &World, partition: PartitionId, end: i64) -> i64 {
    eventually(2 * FOLLOW_MS, async || match world.high_watermark(partition) {
        reached if reached >= end => Ok(reached),
        reached => Err(format!("{partition} is mirrored up to {reached} of {end}")),
    })
    .await
}

/// The lossy partition stops, and keeps the records that the source had `before` its loss.
pub async fn check_stopped(world: &'static World, before: &ModelLog) {
    eventually(FOLLOW_MS, async || {
        let is_stopped = world.linked_topic(LOSSY.topic).stopped.contains_key(&LOSSY.index);
        is_stopped.then_some(()).ok_or(format!("{LOSSY} does not stop"))
    })
    .await;
    let end = latest_offset(world, LOSSY).await;
    for node in world.state_of(LOSSY).replicas.iter().copied() {
        let found = read_mirror(world, (LOSSY, node), before.start..end).await;
        compare(world, (LOSSY, node), &found, before, end);
    }
}

/// The mirror reaches the source's start offset, and its end offset, which is returned.
pub async fn check_caught_up(source: &ModelSource, partition: PartitionId) -> i64 {
    let start = source.log(partition).start;
    let end = source.log(partition).end;
    wait_for_mirror(source.world, partition, end).await;
    eventually(FOLLOW_MS, async || {
        match list_offset(&mut SimulatedClient::new(source.world), partition, EARLIEST).await {
            Ok(found) if found == start => Ok(end),
            found => Err(format!("{partition} starts at {found:?}, but its source at {start}")),
        }
    })
    .await
}

/// The source's group gets an `expected` offset, and the moved group keeps its own.
pub async fn check_groups(world: &'static World, expected: RangeInclusive<i64>) {
    let client = &mut SimulatedClient::new(world);
    eventually(FOLLOW_MS, async || match fetch_partition_offset(client, FOLLOWING_GROUP, EVENTS).await {
        offset if expected.contains(&offset) => Ok(()),
        offset => Err(format!("the source's group has the offset {offset} here, instead of {expected:?}")),
    })
    .await;
    let offset = fetch_partition_offset(client, MOVED_GROUP, EVENTS).await;
    ensure!(offset == LOCAL_COMMIT, "the link has overwritten a local group's offset with {offset}");
}

/// The source's queue skips no job, nor a record that was written here. After a promotion, it repeats none.
pub async fn check_queue(source: &ModelSource) {
    let (world, linked) = (source.world, source.world.linked_topic(EVENTS.topic));
    let start = source.queue_start.get().min(linked.ends[&EVENTS.index].local_end);
    let first_kept = start.max(source.log(EVENTS).start);
    let offsets = first_kept..latest_offset(world, EVENTS).await;
    let mut jobs = read_mirror(world, (EVENTS, world.state_of(EVENTS).replicas[0]), offsets).await;
    jobs.retain(|_, one| matches!(one.entry, LogEntry::Record(_)));
    let mut worker = PartitionWorker::new(world, &source.queue, (EVENTS.topic.name(), EVENTS.index));
    let first = worker.drain(&jobs.into_keys().collect()).await.pop_first();
    let is_failover = matches!(linked.state, MirrorState::Promoted { is_failover: true, .. });
    ensure!(
        is_failover || first >= Some(start),
        "the queue starts at {start}, but gets the job at {first:?}"
    );
}

/// Every replica has a prefix of the source's log, and then only local writes. The prefix includes the `mirrored`
/// offsets, and after a promotion all that the source's producers wrote.
pub async fn check_cutover(source: &ModelSource, partition: PartitionId, mirrored: i64) {
    let (world, log) = (source.world, ModelLog::clone(&source.log(partition)));
    let (linked, log_end) = (world.linked_topic(partition.topic), latest_offset(world, partition).await);
    let is_failover = matches!(linked.state, MirrorState::Promoted { is_failover: true, .. });
    let end_min = if is_failover { mirrored } else { log.direct_end };
    for node in world.state_of(partition).replicas.iter().copied() {
        let found = read_mirror(world, (partition, node), log.start..log_end).await;
        // A failover's own report may be off by the abort markers of an earlier leader.
        let first_local = found.iter().find(|(offset, one)| !is_mirrored(&log, **offset, one));
        let end = first_local.map_or(log_end, |(offset, _)| *offset);
        compare(world, (partition, node), &found, &log, end.max(end_min));
        let reported = linked.ends.get(&partition.index).map(|end| end.local_end);
        ensure!(is_failover || reported == Some(end), "{partition} was promoted at {end}, not {reported:?}");
        check_local_writes(world, (partition, node), &found, log.start..end);
    }
    check_writable(world, partition, log_end).await;
}

fn is_mirrored(log: &ModelLog, offset: i64, found: &MirroredEntry) -> bool {
    log.written
        .get(&offset)
        .is_some_and(|written| (written.entry, written.epoch) == (found.entry, found.epoch))
}

/// Below `end`, a replica has the source's entries, epochs and outcomes. Only compaction may have removed any.
fn compare(
    world: &World,
    (partition, node): (PartitionId, NodeId),
    found: &MirroredEntries,
    log: &ModelLog,
    end: i64,
) {
    let (visible, history) = (log.visible_below(end), world.history.borrow());
    let sent = history.records.iter().enumerate().filter(|(_, record)| record.partition == partition);
    let latest: BTreeMap<u64, usize> = sent.map(|(id, record)| (record.key, id)).collect();
    for offset in log.start..end {
        let (found, written, is_visible) =
            (found.get(&offset), log.written.get(&offset), visible.contains(&offset));
        let is_right = match (found, written.map(|written| written.entry)) {
            (Some(found), _) => is_mirrored(log, offset, found) && found.is_visible == is_visible,
            (None, Some(LogEntry::Record(id))) => {
                partition == TABLE && (!is_visible || latest[&history.records[id].key] > id)
            }
            (None, _) => false,
        };
        ensure!(
            is_right,
            "{partition}: node {node} has {found:?} at {offset}, but the source {written:?} (visible: {is_visible})"
        );
    }
}

/// Each acknowledged record is stored once. Only those and abort markers follow `mirrored`, in a later epoch.
fn check_local_writes(
    world: &World,
    (partition, node): (PartitionId, NodeId),
    found: &MirroredEntries,
    mirrored: Range<i64>,
) {
    let mut history = world.history.borrow_mut();
    let source_epoch = found.range(..mirrored.end).map(|(_, one)| one.epoch).max();
    for (offset, one) in found.range(mirrored.end..) {
        let is_local = match one.entry {
            LogEntry::Record(id) => history.records[id].offset.is_some(),
            LogEntry::Marker { commits, .. } => !commits,
        };
        ensure!(
            is_local && Some(one.epoch) > source_epoch,
            "{partition}: node {node} has {one:?} at {offset}, after mirroring {mirrored:?}"
        );
    }
    found.iter().for_each(|(offset, one)| history.on_committed(partition, *offset, one.entry, node));
    let lost = history
        .partition(partition)
        .committed
        .range(mirrored.start..)
        .find(|(at, _)| !found.contains_key(*at));
    ensure!(lost.is_none() || partition == TABLE, "{partition}: node {node} lacks the committed {lost:?}");
}

/// The producer's id was also used at the source, whose sequences must be forgotten.
async fn check_writable(world: &'static World, partition: PartitionId, log_end: i64) {
    let options =
        message!(BatchOptions { producer_id: IDEMPOTENT_PRODUCER, producer_epoch: 0, base_sequence: 0 });
    let batch = PendingBatch::new(world, partition, options, None);
    let result = batch.deliver(&mut SimulatedClient::new(world), 12).await;
    result.or_fail(format_args!("the promoted {partition} rejects a write"));
    let offset = world.history.borrow().records[batch.records.start].offset;
    ensure!(offset == Some(log_end), "{partition} ends at {log_end}, but a write gets the offset {offset:?}");
}

async fn latest_offset(world: &'static World, partition: PartitionId) -> i64 {
    eventually(FOLLOW_MS, async || {
        let latest = list_offset(&mut SimulatedClient::new(world), partition, LATEST).await;
        latest.map_err(|error| format!("{partition} has no latest offset: {error:?}"))
    })
    .await
}

/// Reads a replica with `read_committed`, so no transaction may stay open.
async fn read_mirror(
    world: &'static World,
    (partition, node): (PartitionId, NodeId),
    offsets: Range<i64>,
) -> MirroredEntries {
    let (mut client, mut found, mut offset) =
        (SimulatedClient::new(world), MirroredEntries::new(), offsets.start);
    eventually(30_000, async || {
        while offset < offsets.end {
            let fetched =
                fetch_unchecked(&mut client, node, (partition.topic.name(), partition.index), offset, true)
                    .await
                    .map_err(|error| {
                        format!("{partition} is unreadable at {offset} on node {node}: {error:?}")
                    })?;
            if fetched.offsets.is_empty() {
                let stable = fetched.last_stable_offset;
                return Err(format!(
                    "{partition}: node {node} serves {offsets:?} up to {offset}, and is stable to {stable}"
                ));
            }
            offset = fetched.offsets.end;
            for ((at, entry, is_visible), epoch) in fetched.entries.into_iter().zip(fetched.epochs) {
                found.insert(at, MirroredEntry { entry, epoch, is_visible: is_visible == Some(true) });
            }
        }
        Ok(())
    })
    .await;
    found
}
