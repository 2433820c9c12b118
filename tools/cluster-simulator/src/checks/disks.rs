//! What the disks would keep after a power loss. The real recovery runs on a copy that has only the fsynced data.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_broker::Broker;
use chronik_log::offline::OfflineLogs;
use chronik_log::{LogDir, PartitionKey};

use super::replicas::is_trusted;
use crate::host::executor::Process;
use crate::host::trace::{OrFail, ensure, muted, note};
use crate::host::{reach, system};
use crate::machine::Machine;
use crate::plan::Topic;
use crate::world::World;

type LogEnds = BTreeMap<PartitionKey, i64>;

thread_local! {
    /// It is never scheduled: the recovery runs its threads inline.
    static RECOVERING: &'static Process = {
        let process = Process::start(0);
        process.kill();
        process
    };
}

fn ends_after_power_loss(machine: &Machine) -> LogEnds {
    let (mut ends, mut offline) = (LogEnds::new(), Vec::new());
    for volume in &machine.volumes {
        let mut recover = || {
            let logs = OfflineLogs::recover_on(Arc::new(volume.contents().flushed_copy()), &volume.root);
            let logs = logs.or_fail(format_args!("node {} would not recover from a power loss", machine.id));
            for log in logs.partitions().iter().filter_map(|key| logs.log(key).ok()) {
                offline.extend(log.offline());
                let end = if log.offline().is_some() { 0 } else { log.log_end_offset() };
                ends.entry(log.key()).and_modify(|known| *known = end.max(*known)).or_insert(end);
            }
        };
        muted(|| RECOVERING.with(|process| process.enter(|| system::counting(false, &mut recover))));
    }
    for why in offline {
        note(format_args!("a power loss would take a log of node {} offline: {why}", machine.id));
    }
    ends
}

/// Returns how far a node claims to have fsynced each log with records.
pub fn fsynced_offsets(broker: &Broker) -> LogEnds {
    let logs = broker
        .replicas()
        .storage()
        .log_dirs()
        .iter()
        .filter_map(LogDir::manager)
        .flat_map(|dir| dir.partitions());
    let logs = logs.filter(|log| log.offline().is_none() && log.flushed_offset() > log.log_start_offset());
    logs.map(|log| (log.key(), log.flushed_offset())).collect()
}

/// A node that has just started has fsynced what it recovered from the page cache.
pub fn check_recovered_logs(machine: &Machine, claimed: LogEnds) {
    if claimed.is_empty() {
        return;
    }
    let ends = ends_after_power_loss(machine);
    // The node may have deleted a log meanwhile.
    for (key, end) in ends {
        let claimed = claimed.get(&key).copied().unwrap_or(0);
        ensure!(
            end >= claimed,
            "node {} starts with {claimed} fsynced records of {key}, but its disk has {end}",
            machine.id
        );
    }
    reach("the disks of a restarted node are checked");
}

/// The disks of an electable replica have all committed records.
pub fn check_committed_records(world: &World, machine: &Machine) {
    let node = machine.id;
    if !world.plan.fsyncs || world.plan.victim == Some(node) || !is_trusted(world, &world.image(), node) {
        return;
    }
    let ends = ends_after_power_loss(machine);
    for partition in world.plan.partitions().into_iter().filter(|partition| partition.topic != Topic::Lossy) {
        let (key, committed) =
            (world.key_of(partition), world.history.borrow_mut().partition(partition).end());
        let end = ends.get(&key).copied().unwrap_or(0);
        // Recovery takes a log offline if it reads a corrupt batch.
        let is_usable = world.inspect_log(node, key, |log| log.offline().is_none()) == Some(true)
            && !world.corrupted.borrow().contains(&(partition, node));
        ensure!(
            end >= committed || !is_usable || !world.state_of(partition).is_electable(node),
            "{partition}: a power loss would leave the electable node {node} with {end} of {committed} committed records"
        );
    }
}
