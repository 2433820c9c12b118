//! Faults that destroy fsynced data. Another replica always keeps an intact copy of each committed record.

use std::path::PathBuf;
use std::sync::Arc;

use chronik_base::random::uuid;
use chronik_files::Host;
use chronik_files::disk::{Disk, OpenMode};
use chronik_records::{Batches, HEADER_SIZE};
use chronik_simulated_disk::{Crash, SimulatedDisk};

use super::storm;
use crate::checks::contents::read_replica;
use crate::checks::health::wait_until_healthy;
use crate::host::time::{now_us, sleep_ms};
use crate::host::trace::{OrFail, note};
use crate::host::{chance, pick, random, within};
use crate::machine::Machine;
use crate::plan::{PartitionId, Topic};
use crate::world::World;

fn victim(world: &World) -> &Machine {
    world.machine(world.plan.victim.or_fail("the plan has no victim"))
}

fn others(world: &World) -> Vec<&Machine> {
    let mut others =
        Vec::from_iter(world.machines.iter().filter(|machine| Some(machine.id) != world.plan.victim));
    random(|random| random.shuffle(&mut others));
    others
}

/// Returns the files that are not empty, and have both texts in their paths.
fn files(machine: &Machine, directory: &str, suffix: &str) -> Vec<(SimulatedDisk, PathBuf, usize)> {
    let mut found = Vec::new();
    for disk in machine.volumes.iter().map(|volume| volume.contents()) {
        for (path, bytes) in disk.files() {
            if bytes > 0
                && path.to_str().is_some_and(|name| name.contains(directory) && name.ends_with(suffix))
            {
                found.push((disk.clone(), path, bytes));
            }
        }
    }
    found
}

fn directory_of(world: &World, partition: PartitionId) -> String {
    format!("partitions/{}-{}/", world.key_of(partition).topic_id.to_hex(), partition.index)
}

async fn stop_or_kill(machine: &Machine) {
    if chance(50) { machine.stop().await } else { machine.kill(Crash::Kill) }
}

pub async fn damage_file(world: &'static World) {
    let (machine, stops) = (victim(world), chance(70));
    sleep_ms(3_000).await;
    if stops {
        stop_or_kill(machine).await;
    }
    let mut has_lost_checkpoint = false;
    for _ in 0..within(1..4) {
        let candidates = match within(0..10) {
            0 if stops => files(machine, "/", pick(&[".journal", "/checkpoint", "/high-watermarks.txt"])),
            0..3 => files(machine, "/partitions/", ""),
            _ => files(machine, &directory_of(world, pick(&world.plan.partitions())), ".log"),
        };
        let Some((disk, path, bytes)) = random(|random| random.choose(&candidates)) else { continue };
        // The records in a journal file are at its start.
        let (position, bit) = (within(0..*bytes.min(&50_000) as u64), within(0..8) as u8);
        let (how, result) = match within(0..3) {
            0 => ("lost", disk.remove(path)),
            1 => ("emptied", disk.open(path, OpenMode::Write).and_then(|file| file.set_len(0))),
            _ => ("corrupt", Ok(_ = disk.flip(path, position as usize, bit))),
        };
        result.or_fail("cannot damage a file");
        has_lost_checkpoint |= path.ends_with("checkpoint");
        note(format_args!(
            "FAULT {} of node {} is {how} ({position} of {bytes})",
            path.display(),
            machine.id
        ));
    }
    machine.start().await;
    // Without the checkpoint, a log starts at its first segment. The contents show whether a value was lost.
    let may_start_later = |partition: &PartitionId| has_lost_checkpoint && partition.topic == Topic::Table;
    for partition in world.plan.partitions().into_iter().filter(may_start_later) {
        let start = world.inspect_log(machine.id, world.key_of(partition), |log| log.log_start_offset());
        let deleted_to = world.history.borrow_mut().partition(partition).deleted_to;
        world.history.borrow_mut().partition(partition).deleted_to = deleted_to.max(start.unwrap_or(0));
    }
    storm(world, within(0..4)).await;
}

/// Without its last segment a log goes offline, and is copied from the leader's log start offset.
pub async fn empty_last_segments(world: &'static World) {
    let machine = victim(world);
    super::operator::delete_some_records(world).await;
    stop_or_kill(machine).await;
    for partition in world.plan.partitions() {
        let segments = files(machine, &directory_of(world, partition), ".log");
        if let Some((disk, path, _)) = segments.iter().max_by_key(|(_, path, _)| path) {
            note(format_args!("FAULT {} of node {} is emptied", path.display(), machine.id));
            disk.open(path, OpenMode::Write).and_then(|file| file.set_len(0)).or_fail("cannot empty a file");
        }
    }
    machine.start().await;
    storm(world, within(0..4)).await;
}

/// Each replica gets a flipped bit in another batch, so only together do they have all records.
pub async fn damage_replicas(world: &'static World) {
    let partition = pick(&Topic::Events.partitions());
    let (replicas, mut damaged) = (world.state_of(partition).replicas, Vec::new());
    let read_all = async || {
        for &node in replicas.iter() {
            read_replica(world, partition, node).await;
        }
    };
    sleep_ms(3_000).await;
    read_all().await;
    for &node in replicas.iter().take(pick(&[2, 3, 3])) {
        let segments = files(world.machine(node), &directory_of(world, partition), ".log");
        let Some((disk, path, _)) = random(|random| random.choose(&segments)) else { continue };
        let bytes = Host::on(Arc::new(disk.clone())).read_raw(path).ok().flatten().unwrap_or_default();
        let batches = Batches::new(&bytes).map_while(Result::ok);
        let batches = Vec::from_iter(batches.filter(|batch| !damaged.contains(&batch.header().base_offset)));
        let Some(batch) = random(|random| random.choose(&batches)) else { continue };
        damaged.push(batch.header().base_offset);
        world.corrupted.borrow_mut().insert((partition, node));
        disk.flip(path, batch.bytes().as_ptr().addr() - bytes.as_ptr().addr() + HEADER_SIZE, 0);
        note(format_args!("FAULT {partition} on node {node} is corrupt at {}", batch.header().base_offset));
    }
    read_all().await;
}

pub async fn lose_disk(world: &'static World) {
    let machine = victim(world);
    stop_or_kill(machine).await;
    if let Some(volume) = machine.volumes.get(1).filter(|_| chance(50)) {
        note(format_args!("FAULT {} of node {} is not mounted", volume.root.display(), machine.id));
        let unmounted = std::mem::take(&mut *volume.state.lock());
        volume.wipe();
        machine.start().await;
        storm(world, within(2..8)).await;
        machine.kill(Crash::KillUnflushed);
        *volume.state.lock() = unmounted;
        return;
    }
    note(format_args!("FAULT node {} gets new disks", machine.id));
    machine.volumes.iter().for_each(|volume| volume.wipe());
    machine.directory_id.set(uuid());
    if machine.id <= world.plan.voters {
        machine.cluster_id.set(None);
    }
    sleep_ms(within(0..2_000)).await;
    machine.start().await;
    storm(world, within(0..6)).await;
}

/// Restores a file copy or a volume snapshot. If the whole cluster restarts, the restored node is first and another late.
pub async fn restore_disk(world: &'static World) {
    let machine = victim(world);
    if chance(30) {
        machine.stop().await;
    }
    let restored =
        if machine.volumes.len() > 1 && chance(30) { &machine.volumes[1..] } else { &machine.volumes };
    let backups = Vec::from_iter(restored.iter().map(|volume| volume.contents().copy(Crash::Kill)));
    note(format_args!("backing up {} volumes of node {}", backups.len(), machine.id));
    machine.start().await;
    sleep_ms(within(500..7_000)).await;
    // A restored voter and an outdated one would lose metadata, as the architecture page says.
    wait_until_healthy(world).await;
    let others = if chance(70) { others(world) } else { Vec::new() };
    others.iter().chain([&machine]).for_each(|machine| machine.kill(Crash::Kill));
    let is_file_copy = chance(30);
    note(format_args!("FAULT node {} is restored; from a file copy: {is_file_copy}", machine.id));
    for (volume, backup) in restored.iter().zip(backups) {
        let mut state = volume.state.lock();
        state.contents = backup;
        state.created_ns = if is_file_copy { now_us().into() } else { state.created_ns };
    }
    // A power loss may take this file, which is never fsynced.
    for other in others.iter().filter(|_| chance(50)) {
        for (disk, path, _) in files(other, "/", "/high-watermarks.txt") {
            note(format_args!("FAULT node {} has lost its high watermarks", other.id));
            disk.remove(&path).ok().or_fail("the file is listed");
        }
    }
    world.restored.set(Some(machine.id));
    machine.start().await;
    for (at, other) in others.iter().enumerate() {
        sleep_ms(within(if at + 1 == others.len() { 1_000..5_000 } else { 0..300 })).await;
        other.start().await;
    }
    wait_until_healthy(world).await;
    sleep_ms(2_000).await;
    world.restored.set(None);
}

pub async fn last_replica(world: &'static World) {
    let (machine, others) = (victim(world), others(world));
    for other in &others {
        other.stop().await;
    }
    machine.kill(Crash::PowerLoss);
    for next in [machine].iter().chain(&others) {
        next.start().await;
        sleep_ms(within(0..3_000)).await;
    }
}
