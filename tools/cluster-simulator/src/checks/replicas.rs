//! What must hold for the replicas and the metadata at every moment.

use std::collections::BTreeMap;

use super::disks::check_committed_records;
use crate::host::{chance, pick, reach};
use chronik_base::NodeId;
use chronik_log::{PartitionKey, PartitionLog};
use chronik_meta::Image;

use crate::host::time::sleep_ms;
use crate::host::trace::{ensure, note};
use crate::plan::{PartitionId, Topic};
use crate::world::{World, eventually};

/// Every replica that could be elected has fsynced all committed records. A bug thus shows without the crash that would
/// turn it into a loss.
pub fn check_durability(world: &World, partition: PartitionId) {
    let (image, key) = (world.image(), world.key_of(partition));
    let Some(state) = image.partition(partition.topic.name(), partition.index) else { return };
    let end = world.history.borrow_mut().partition(partition).end();
    for &node in state
        .isr
        .iter()
        .chain(&state.eligible_leaders)
        .filter(|node| end > 0 && is_trusted(world, &image, **node))
    {
        let flushed =
            world.inspect_log(node, key, |log| log.offline().is_none().then(|| log.flushed_offset()));
        let epoch = world.inspect_log(node, key, PartitionLog::latest_epoch).flatten();
        let known = world.machine(node).inspect(|broker| broker.quorum().image());
        let known = known
            .and_then(|image| Some(image.partition(partition.topic.name(), partition.index)?.leader_epoch));
        ensure!(
            epoch <= known,
            "{partition}: node {node} has records of epoch {epoch:?}, and could still follow the leaders since {known:?}"
        );
        let flushed = flushed.flatten().unwrap_or(end);
        ensure!(
            flushed >= end || !world.state_of(partition).is_electable(node),
            "{partition}: node {node} is electable with {flushed} durable records, but {end} are committed"
        );
    }
}

/// Without further writes, the high watermark reaches the end of every in-sync replica.
pub async fn check_all_committed(world: &World, partition: PartitionId) {
    eventually(5_000, async || {
        for &node in world.state_of(partition).isr.iter() {
            let offsets = world
                .inspect_log(node, world.key_of(partition), |log| log.high_watermark()..log.log_end_offset());
            if let Some(offsets) = offsets.filter(|offsets| !offsets.is_empty()) {
                return Err(format!("{partition} is idle, but {offsets:?} stay uncommitted on node {node}"));
            }
        }
        Ok(())
    })
    .await;
}

/// A restarted node checks its disks before it is unfenced.
pub fn is_trusted(world: &World, image: &Image, node: NodeId) -> bool {
    let running = world.machine(node).serving().zip(image.broker(node));
    running.is_some_and(|((run, _), broker)| run.incarnation == broker.incarnation && !broker.fenced)
        && world.restored.get() != Some(node)
}

/// Runs until the clients stop.
pub async fn watch(world: &'static World) {
    let (mut before, mut leaders) = (std::sync::Arc::<Image>::default(), BTreeMap::new());
    while !world.is_ending.get() {
        sleep_ms(20).await;
        check_durability(world, pick(&Topic::Events.partitions()));
        if chance(1) {
            check_committed_records(world, world.machine(world.any_node()));
        }
        for partition in
            Topic::Ledger.partitions().into_iter().filter(|_| world.plan.topics.contains(&Topic::Ledger))
        {
            note_high_watermark(world, partition);
        }
        let image = world.image();
        if image.offset() == before.offset() {
            continue;
        }
        for topic in image.topics() {
            for (index, state) in topic
                .partitions
                .iter()
                .filter(|(index, state)| before.partition(&topic.name, *index) != Some(state))
            {
                let chronik_meta::Partition { leader, leader_epoch, replicas, isr, eligible_leaders, .. } =
                    state;
                let name = format!("{}-{index}", topic.name);
                note(format_args!(
                    "{name}: leader {leader} in {leader_epoch}, ISR {isr:?} {eligible_leaders:?} of {replicas:?}"
                ));
                let old = before.partition(&topic.name, index);
                if old.is_some_and(|old| old.eligible_leaders.contains(leader)) {
                    reach("an eligible leader is elected");
                }
                let key = PartitionKey { topic_id: topic.id, partition: index };
                let first = *leaders.entry((key, *leader_epoch)).or_insert(*leader);
                ensure!(first == *leader, "{name}: nodes {first} and {leader} lead in epoch {leader_epoch}");
            }
        }
        ensure!(
            !world.is_unfinalized.get() || image.data_format() <= 3,
            "the data format rose before the upgrade was finalized"
        );
        for level in world.machines.iter().filter_map(|machine| machine.old_level.get()) {
            ensure!(image.data_format() <= level.into(), "the data format rose above a node's level {level}");
        }
        let partitions =
            world.plan.partitions().into_iter().filter(|partition| partition.topic != Topic::Lossy);
        partitions.for_each(|partition| check_durability(world, partition));
        before = image;
    }
}

fn note_high_watermark(world: &World, partition: PartitionId) {
    let highest =
        world.high_watermark(partition).max(world.history.borrow_mut().partition(partition).high_watermark);
    world.history.borrow_mut().partition(partition).high_watermark = highest;
}
