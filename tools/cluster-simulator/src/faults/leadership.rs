//! Sequences of faults around one partition, which a storm would rarely produce.

use crate::host::tasks::{join_all, spawn};
use chronik_base::NodeId;

use super::node::NodeFault;
use super::operator::any_partition;
use crate::clients::admin::{BROKER_RESOURCE, elect, set_config};
use crate::clients::connection::SimulatedClient;
use crate::host::time::sleep_ms;
use crate::host::trace::note;
use crate::host::{chance, network, pick, random, within};
use crate::late_calls::{self, METADATA, TRANSACTIONS};
use crate::plan::{PartitionId, Topic};
use crate::world::World;

/// Returns the leader, and then the followers in random order.
fn roles(world: &World, partition: PartitionId) -> Vec<NodeId> {
    let state = world.state_of(partition);
    let mut replicas = state.replicas.to_vec();
    random(|random| random.shuffle(&mut replicas));
    replicas.sort_by_key(|node| *node != state.leader);
    replicas
}

async fn inject(world: &'static World, fault: NodeFault, node: NodeId, ms: u64) {
    fault.inject(world, world.machine(node), pick(&world.machine(node).volumes), ms).await;
}

/// The old leader gets no metadata, but keeps its connections. A follower may learn of its successors late.
pub async fn depose(world: &'static World) {
    for _ in 0..2 {
        let (topic, index, replicas) = any_partition(world);
        let Some(leader) = world.image().partition(&topic, index).map(|state| state.leader) else { continue };
        let ms = within(2_500..5_000);
        note(format_args!("FAULT node {leader} gets no metadata for {ms} ms"));
        late_calls::delay(leader, METADATA, ms..ms, ms);
        let election = async {
            let _ = elect(&mut SimulatedClient::new(world), (&topic, index), replicas.clone()).await;
            sleep_ms(within(0..2_000)).await;
            let fault = pick(&[NodeFault::SlowRoute, NodeFault::LateMetadata, NodeFault::PowerLoss]);
            inject(world, fault, pick(&replicas), within(100..1_500)).await;
        };
        tokio::join!(election, sleep_ms(ms + 500));
    }
}

/// Messages and metadata are delayed, but not for long enough to end a connection or a session.
pub async fn elections(world: &'static World) {
    let (partition, mut client) = (pick(&Topic::Events.partitions()), SimulatedClient::new(world));
    let name = (partition.topic.name(), partition.index);
    for _ in 0..6 {
        let [leader, other, follower] = roles(world, partition)[..] else { return };
        let (ms, (from, to)) = (within(400..1_100), pick(&[(follower, leader), (leader, follower)]));
        note(format_args!("FAULT the route from {from} to {to} is blocked for {ms} ms"));
        network::block(from, to, ms);
        if chance(60) {
            network::slow_down(leader, other, ms / 2);
        }
        let is_straggling = chance(30);
        if is_straggling {
            late_calls::delay(follower, METADATA, 2 * ms..2 * ms, ms + 500);
        }
        sleep_ms(within(50..ms / 2)).await;
        let _ = elect(&mut client, name, vec![other, leader, follower]).await;
        if chance(60) {
            sleep_ms(within(10..200)).await;
            let _ = elect(&mut client, name, vec![leader, follower, other]).await;
        }
        if is_straggling {
            network::reset(leader, follower);
        }
        sleep_ms(ms).await;
    }
}

pub async fn lagging_follower(world: &'static World) {
    let (replicas, mut client) = (roles(world, Topic::Table.partitions()[0]), SimulatedClient::new(world));
    let mut throttle = async |rate| {
        while set_config(&mut client, (BROKER_RESOURCE, ""), ("replication.throttle.bytes.per.sec", rate))
            .await
            .is_err()
        {}
    };
    throttle(pick(&["0", "3000", "10000"])).await;
    let absence = inject(
        world,
        pick(&[NodeFault::Kill, NodeFault::Shutdown]),
        replicas[1],
        pick(&[1_000, 4_000, 8_000]),
    );
    // A new leader does not retain tombstones for a follower that it has never seen.
    let election = async {
        if chance(50) {
            sleep_ms(500).await;
            let order = Vec::from_iter(replicas.iter().copied().rev());
            let _ = elect(&mut SimulatedClient::new(world), (Topic::Table.name(), 0), order).await;
        }
    };
    tokio::join!(absence, election);
    let slow = pick(&replicas);
    note(format_args!("FAULT node {} gets its metadata late", replicas[0]));
    late_calls::delay(replicas[0], METADATA, 0..400, 5_000);
    inject(world, NodeFault::SlowDisk, slow, 5_000).await;
    throttle("0").await;
}

/// The coordinator moves while its markers are under way, so its successor sends them again.
pub async fn late_markers(world: &'static World) {
    let mut client = SimulatedClient::new(world);
    for _ in 0..5 {
        let topic = pick(&["__transaction_state", "__transaction_state", Topic::Ledger.name()]);
        let Some(state) = world.image().partition(topic, 0).cloned() else { continue };
        let (ms, mut replicas) = (within(500..3_000), Vec::from_iter(state.target()));
        let kinds = pick(&[TRANSACTIONS, TRANSACTIONS, METADATA]);
        note(format_args!("FAULT calls {kinds:?} of node {} are late for {ms} ms", state.leader));
        late_calls::delay(state.leader, kinds, 0..pick(&[300, 2 * ms]), ms);
        sleep_ms(within(0..ms / 2)).await;
        replicas.rotate_left(1);
        let _ = elect(&mut client, (topic, 0), replicas).await;
        sleep_ms(ms / 2).await;
    }
}

/// One node is the transaction coordinator and leads the ledger, and then loses either role without noticing.
pub async fn stale_coordinator(world: &'static World) {
    let [coordinator, first, second] =
        [("__transaction_state", 0), (Topic::Ledger.name(), 0), (Topic::Ledger.name(), 1)];
    let elect_all = async |partitions: Vec<(&'static str, i32)>, replicas: &[NodeId]| {
        let elections = partitions.into_iter().map(|partition| {
            let replicas = replicas.to_vec();
            spawn(async move {
                let mut client = SimulatedClient::new(world);
                client.bootstrap = Some(replicas[0]);
                let _ = elect(&mut client, partition, replicas).await;
            })
        });
        join_all(elections).await;
    };
    for _ in 0..4 {
        let Some(state) = world.image().partition(coordinator.0, 0).cloned() else { continue };
        let controller = world.machine(1).inspect(|broker| broker.quorum().leader()).flatten();
        let mut replicas = Vec::from_iter(state.target());
        replicas.sort_by_key(|node| Some(*node) == controller);
        elect_all(vec![coordinator, first, second], &replicas).await;
        sleep_ms(500).await;
        let ms = within(800..2_000);
        note(format_args!("FAULT node {} gets no metadata for {ms} ms", replicas[0]));
        late_calls::delay(replicas[0], METADATA, ms..ms, ms);
        replicas.rotate_left(1);
        tokio::join!(
            elect_all(pick(&[vec![coordinator], vec![first, second]]), &replicas),
            sleep_ms(ms + 500)
        );
    }
}
