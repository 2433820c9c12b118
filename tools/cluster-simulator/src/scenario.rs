//! One seed, from empty disks to empty disks.

use chronik_base::Capacity;

use crate::checks::health::wait_until_healthy;
use crate::checks::{contents, deletion, replicas};
use crate::clients::admin::create_topic;
use crate::clients::connection::SimulatedClient;
use crate::host::tasks::{join_all, spawn};
use crate::host::time::{now_ms, sleep_ms};
use crate::host::trace::{OrFail, note};
use crate::host::{chance, executor, reach, within};
use crate::plan::{Episode, Plan};
use crate::world::World;
use crate::{clients, faults};

/// Runs the seed, and returns its summary. A violation ends the process.
pub fn run(only: Option<Episode>) -> String {
    let world = World::new(Plan::pick(only));
    note(format_args!("{:?}", world.plan));
    if world.plan.is_standalone {
        reach(format_args!("standalone with {} followers", world.plan.nodes - 1));
    }
    executor::run(async move {
        form_cluster(world).await;
        spawn(replicas::watch(world));
        let clients = clients::start(world);
        for &episode in &world.plan.episodes {
            sleep_ms(within(500..2_000)).await;
            wait_until_healthy(world).await;
            note(format_args!("EPISODE {episode:?}"));
            faults::run(world, episode).await;
            wait_until_healthy(world).await;
        }
        faults::upgrade::complete(world).await;
        note("the clients stop");
        world.is_ending.set(true);
        join_all(clients).await;
        wait_until_healthy(world).await;
        contents::check(world).await;
        deletion::check(world).await;
        // With the usual capacities, the metadata log grows for thousands of topics before a snapshot truncates it.
        if Capacity::new(false, true).get() && chance(10) {
            deletion::check_churn(world).await;
        }
    });
    format!("{} records in {} s", world.history.borrow().committed_count(), now_ms() / 1_000,)
}

async fn form_cluster(world: &'static World) {
    world.form().await;
    wait_until_healthy(world).await;
    let mut client = SimulatedClient::new(world);
    for &topic in &world.plan.topics {
        let configs = world.plan.pick_topic_configs(topic);
        create_topic(&mut client, topic.name(), topic.partitions().len(), configs)
            .await
            .or_fail("CreateTopics fails");
    }
    wait_until_healthy(world).await;
}
