//! The clients. They send encoded requests to the brokers' handlers, and report what they learn to the history.

pub mod admin;
pub mod connection;
pub mod consumer;
pub mod forwarding;
mod group_member;
mod inspector;
pub mod offsets;
mod pipelining;
pub mod producer;
pub mod queue;
pub mod queue_progress;
mod session_consumer;
mod share_consumer;
mod transactions;

use std::rc::Rc;

use crate::host::chance;
use crate::host::tasks::{Spawned, spawn};
use crate::plan::{GroupKind, Topic};
use crate::world::World;

/// Starts the plan's clients. Each stops after [`World::is_ending`], once it has completed its work.
pub fn start(world: &'static World) -> Vec<Spawned> {
    let mut clients = vec![spawn(offsets::run(world))];
    clients.extend(chance(50).then(|| spawn(session_consumer::run(world))));
    clients.extend(chance(50).then(|| spawn(inspector::run(world))));
    let mut pipelined = world.plan.partitions();
    pipelined.retain(|partition| {
        world.plan.is_pipelined && matches!(partition.topic, Topic::Events | Topic::Table)
    });
    clients.extend(world.plan.is_pipelined.then(|| spawn(pipelining::run(world, pipelined.clone()))));
    for partition in world.plan.partitions() {
        clients.push(spawn(consumer::run(world, partition)));
        if partition.topic != Topic::Ledger && !pipelined.contains(&partition) {
            clients.push(spawn(producer::run_idempotent(world, partition)));
        }
        if partition.topic == Topic::Events {
            clients.push(spawn(producer::run_plain(world, partition)));
        }
    }
    for number in (0..2).filter(|_| world.plan.topics.contains(&Topic::Ledger)) {
        let id = Rc::new(transactions::TransactionalId::new(number));
        clients.extend(chance(30).then(|| spawn(transactions::run(world, id.clone()))));
        clients.push(spawn(transactions::run(world, id)));
    }
    for &kind in &world.plan.groups {
        clients.push(match kind {
            GroupKind::Share if world.plan.topics.contains(&Topic::Ledger) && chance(60) => {
                spawn(share_consumer::run(world, Topic::Ledger))
            }
            GroupKind::Share => spawn(share_consumer::run(world, Topic::Events)),
            _ => spawn(group_member::run(world, kind)),
        });
    }
    clients
}
