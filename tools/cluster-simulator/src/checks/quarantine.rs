//! A node quarantines a log only if it cannot know that the log was deleted.

use chronik_log::{QuarantineEntry, QuarantineReason};
use chronik_simulated_disk::SimulatedDisk;

use crate::host::trace::{OrFail, ensure, note};
use crate::machine::Machine;
use crate::world::World;

/// Returns a node's entries with one reason, and their disks.
pub fn entries(machine: &Machine, reason: QuarantineReason) -> Vec<(SimulatedDisk, QuarantineEntry)> {
    let mut found = Vec::new();
    for volume in &machine.volumes {
        let disk = volume.contents();
        let entries = QuarantineEntry::list(&disk, &volume.root).or_fail("cannot list the quarantine");
        found.extend(
            entries.into_iter().filter(|entry| entry.reason == reason).map(|entry| (disk.clone(), entry)),
        );
    }
    found
}

/// Discards a node's quarantined logs as an operator would. The metadata has lost nothing, so each needs another cause.
pub fn discard_strays(world: &World, machine: &Machine) {
    let truncated = entries(machine, QuarantineReason::Committed).pop().map(|(_, entry)| entry);
    ensure!(truncated.is_none(), "node {} has truncated committed records: {truncated:?}", machine.id);
    // A corrupt batch in a log whose checkpoint is lost too. Other replicas have its records.
    for (disk, entry) in entries(machine, QuarantineReason::Corrupt) {
        ensure!(
            world.plan.victim == Some(machine.id),
            "node {} has quarantined an intact log: {entry:?}",
            machine.id
        );
        note(format_args!("discarding {entry:?} on node {}", machine.id));
        let _ = entry.discard(&disk);
    }
    for (disk, entry) in entries(machine, QuarantineReason::Stray) {
        let (topic, index) = (entry.key.topic_id.to_string(), entry.key.partition.to_string());
        let is_recorded =
            |line: &str| line.starts_with(&topic) && line.split(' ').skip(6).any(|one| one == index);
        ensure!(
            world.plan.victim == Some(machine.id)
                || world.plan.is_unfinalized
                || !machine.assignments_at_start.borrow().lines().any(is_recorded),
            "node {} has quarantined a log whose deletion it could prove: {entry:?}",
            machine.id
        );
        note(format_args!("discarding {entry:?} on node {}", machine.id));
        // A full disk may have no room for that yet.
        let _ = entry.discard(&disk);
    }
}
