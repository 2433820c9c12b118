//! The episodes of faults. Each begins with a healthy cluster, and ends its faults before it returns.

mod backups;
mod data_loss;
mod disks;
mod idle;
mod leadership;
mod link;
mod link_delays;
mod lost_metadata;
mod node;
mod operator;
mod queue_outage;
mod queue_restore;
pub mod upgrade;

use chronik_simulated_disk::Crash;

use crate::checks::health::{ISOLATION_MS, check_isolation, check_reporting};
use crate::clients::queue;
use crate::host::tasks::{join_all, spawn};
use crate::host::time::{after_ms, sleep_ms};
use crate::host::{chance, pick, within};
use crate::plan::{Episode, Topic};
use crate::world::{World, eventually};
use node::NodeFault;

pub async fn run(world: &'static World, episode: Episode) {
    use NodeFault::*;
    if chance(20) {
        operator::delete_some_records(world).await;
    }
    match episode {
        Episode::Storm => storm(world, within(6..25)).await,
        Episode::FaultyNode => single(world, pick(&[Kill, PowerLoss, Shutdown, Pause, Isolation])).await,
        Episode::FaultyDisk => single(world, pick(&[FullDisk, FailingReads, FailingWrites])).await,
        Episode::HungDisk => single(world, HungDisk).await,
        Episode::PausingDisk => disks::pause_repeatedly(world).await,
        Episode::UnreadableLeader => disks::fail_preferred_leader(world).await,
        Episode::Upgrade => upgrade::run(world).await,
        Episode::DeposedLeader => disturbed(world, leadership::depose(world)).await,
        Episode::StaleCoordinator => disturbed(world, leadership::stale_coordinator(world)).await,
        Episode::Elections => disturbed(world, leadership::elections(world)).await,
        Episode::LaggingFollower => disturbed(world, leadership::lagging_follower(world)).await,
        Episode::LateMarkers => disturbed(world, leadership::late_markers(world)).await,
        Episode::Idle if chance(40) => idle::lower_min_isr(world).await,
        Episode::Idle => idle::pause_during(world, storm(world, within(3..12))).await,
        Episode::FullAfterElection => idle::fill_after_election(world).await,
        Episode::Blackout
            if world.plan.voters == 3 && world.plan.nodes == 3 && world.plan.fsyncs && chance(40) =>
        {
            partial_return(world).await
        }
        Episode::Blackout => blackout(world).await,
        Episode::DamagedFile if chance(25) => data_loss::empty_last_segments(world).await,
        Episode::DamagedFile => data_loss::damage_file(world).await,
        Episode::DamagedReplicas => data_loss::damage_replicas(world).await,
        Episode::LostDisk => data_loss::lose_disk(world).await,
        Episode::RestoredDisk => data_loss::restore_disk(world).await,
        Episode::LostMetadata => lost_metadata::run(world).await,
        Episode::Restore if chance(25) => backups::follow(world).await,
        Episode::Restore => backups::restore(world).await,
        Episode::QueueRestore => {
            Box::pin(queue_restore::run(world)).await;
            Box::pin(queue_outage::run(world)).await;
        }
        Episode::Ownership => backups::ownership(world).await,
        Episode::Queue => queue::run(world, chance(50).then(|| storm(world, within(6..20)))).await,
        Episode::Link => Box::pin(link::run(world)).await,
        Episode::TurnOff => backups::turn_off(world).await,
        Episode::LastReplica => data_loss::last_replica(world).await,
    }
}

/// Sometimes adds a storm to an episode.
async fn disturbed(world: &'static World, episode: impl Future<Output = ()>) {
    tokio::join!(episode, storm(world, if chance(30) { within(4..16) } else { 0 }));
}

async fn storm(world: &'static World, events: u64) {
    let mut running = Vec::new();
    for _ in 0..events {
        sleep_ms(within(if chance(30) { 0..20 } else { 0..800 })).await;
        let (machine, ms) =
            (world.machine(world.any_node()), within(if chance(50) { 10..600 } else { 600..5_000 }));
        match within(0..20) {
            0 => world.bucket.state.lock().failing_until_us = after_ms(2 * ms),
            1..8 => running.push(spawn(operator::act(world))),
            _ => {
                running.push(spawn(pick(&NodeFault::ALL).inject(world, machine, pick(&machine.volumes), ms)))
            }
        }
    }
    join_all(running).await;
}

/// Meanwhile a topic is deleted and another created, which makes the faulty node apply metadata to its disks.
async fn single(world: &'static World, fault: NodeFault) {
    let controller = world.machine(1).inspect(|broker| broker.quorum().leader()).flatten();
    let controller = controller.filter(|_| chance(40) && !world.plan.is_standalone);
    let machine = world.machine(controller.unwrap_or_else(|| world.dispensable_node()));
    let volume = pick(&machine.volumes);
    operator::replace_scratch_topic(world).await;
    sleep_ms(300).await;
    let span_ms = pick(&[300, 3_000]);
    let change_topics = async || {
        sleep_ms(within(0..span_ms)).await;
        operator::replace_scratch_topic(world).await;
    };
    tokio::join!(
        check_reporting(world, machine.id, &volume),
        fault.inject(world, machine, volume.clone(), ISOLATION_MS),
        check_isolation(world, machine.id),
        change_topics(),
        change_topics(),
    );
}

/// Some nodes crash again while they recover.
async fn blackout(world: &'static World) {
    let preparation = spawn(storm(world, within(0..4)));
    sleep_ms(within(0..1_000)).await;
    let crashes: &[Crash] = match world.plan.fsyncs {
        true if chance(50) => &[Crash::PowerLoss],
        true => &[Crash::PowerLoss, Crash::KillUnflushed],
        false => &[Crash::KillUnflushed],
    };
    let restarts = world.machines.iter().map(|machine| {
        machine.kill(pick(crashes));
        spawn(async move {
            for _ in 0..within(0..3) {
                machine.start().await;
                sleep_ms(within(0..500)).await;
                machine.kill(pick(crashes));
            }
            sleep_ms(within(0..2_000)).await;
            machine.start().await;
        })
    });
    join_all(restarts.chain([preparation])).await;
}

/// All nodes lose power, and the cluster must serve without one of them.
async fn partial_return(world: &'static World) {
    let absent = world.dispensable_node();
    world.machines.iter().for_each(|machine| machine.kill(Crash::PowerLoss));
    let returning = world.machines.iter().filter(|machine| machine.id != absent);
    join_all(returning.map(|machine| spawn(machine.start()))).await;
    eventually(20_000, async || {
        let mut states = Topic::Events.partitions().into_iter().map(|partition| world.state_of(partition));
        let waiting = states.find(|state| state.leader < 0 || state.isr.contains(&absent));
        waiting.map_or(Ok(()), |state| Err(format!("a partition waits for node {absent}: {state:?}")))
    })
    .await;
}
