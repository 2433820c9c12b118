//! What an operator may do at any time.

use std::sync::Arc;

use chronik_base::NodeId;

use crate::clients::admin::*;
use crate::clients::connection::SimulatedClient;
use crate::host::{chance, pick, random, within};
use crate::plan::Topic;
use crate::world::World;

const SCRATCH: &str = "scratch";

/// Returns a partition of any topic that has records, with its replicas in random order.
pub fn any_partition(world: &World) -> (Arc<str>, i32, Vec<NodeId>) {
    let image = world.image();
    let topic = pick(&Vec::from_iter(image.topics().filter(|topic| &*topic.name != SCRATCH)));
    let (index, state) = pick(&Vec::from_iter(topic.partitions.iter()));
    let mut replicas = Vec::from_iter(state.target());
    random(|random| random.shuffle(&mut replicas));
    (topic.name.clone(), index, replicas)
}

pub async fn act(world: &'static World) {
    let client = &mut SimulatedClient::new(world);
    let (topic, index, replicas) = any_partition(world);
    let _ = match within(0..14) {
        0..3 => elect(client, (&topic, index), replicas).await,
        3..6 => {
            let mut nodes = world.nodes();
            random(|random| random.shuffle(&mut nodes));
            // The checks of a single fault need a spare replica of the events.
            nodes.truncate(if &*topic != Topic::Events.name() && chance(25) { 2 } else { 3 });
            reassign(client, (&topic, index), chance(85).then_some(nodes)).await
        }
        6..10 => {
            let target = pick(&world.machine(replicas[0]).volumes).root.display().to_string();
            move_replica(client, replicas[0], (&topic, index), target).await
        }
        10 => return delete_some_records(world).await,
        11 if world.plan.victim.is_none() => {
            set_config(client, (TOPIC_RESOURCE, &topic), ("min.insync.replicas", pick(&["1", "2"]))).await
        }
        12 if world.is_unfinalized.get() => finalize_upgrade(client).await,
        _ => return replace_scratch_topic(world).await,
    };
}

/// The new log start offset is often in the middle of a batch.
pub async fn delete_some_records(world: &'static World) {
    for partition in Topic::Events.partitions() {
        let end = world.history.borrow_mut().partition(partition).end();
        let _ =
            delete_records(&mut SimulatedClient::new(world), partition, within(0..end as u64) as i64).await;
    }
}

pub async fn replace_scratch_topic(world: &'static World) {
    let client = &mut SimulatedClient::new(world);
    let _ = delete_topic(client, SCRATCH).await;
    let _ = create_topic(client, SCRATCH, 3, Vec::new()).await;
    if chance(30) {
        let _ = add_partitions(client, SCRATCH, 4).await;
    }
}
