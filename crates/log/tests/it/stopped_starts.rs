//! Recoveries that are interrupted, fail, or are soon followed by a power loss: one regression test for each way in
//! which that lost records. `start_model.rs` searches for more.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::channel;

use bytes::Bytes;
use chronik_log::disk::{Disk, read_file, replace_file};
use chronik_log::{CleanupPolicy, PartitionOptions};
use chronik_simulated_disk::{Crash, SimulatedDisk};

use crate::common::node::{LARGE, Node, SMALL};
use crate::common::*;

/// Number of attempts, because a power loss drops data at random.
const POWER_LOSSES: usize = 12;

fn new_disk() -> SimulatedDisk {
    let disk = SimulatedDisk::new(1);
    disk.reserve_nothing();
    disk
}

/// A successful recovery with one log.
fn start(disk: &SimulatedDisk) -> Node {
    let (mut node, summary) = Node::start(disk).unwrap();
    assert!(summary.offline.is_empty(), "{summary:?}");
    let options = PartitionOptions { retention_ms: -1, ..PartitionOptions::default() };
    node.logs.push(node.manager.create_partition(key(0), Arc::new(options)).unwrap());
    node
}

/// Appends batches of one record, each with a key of its own, and waits until they are written.
fn append(node: &Node, count: usize, size: usize) {
    for _ in 0..count {
        let log = &node.logs[0];
        let tag = size as u64 * 1_000 + log.log_end_offset() as u64;
        log.append_leader(batch(1, size, tag), 0, 0).unwrap();
    }
    node.write();
}

fn batches(node: &Node) -> Vec<Bytes> {
    read_all(&node.logs[0], 1 << 20)
}

/// Flushes, and checks that no power loss changes the log.
fn outlives_power_losses(disk: &SimulatedDisk, node: &Node) {
    node.flush();
    let expected = batches(node);
    for _ in 0..POWER_LOSSES {
        let found = batches(&start(&disk.crash(Crash::PowerLoss)));
        assert!(found == expected, "{} batches are not the {} that were there", found.len(), expected.len());
    }
}

#[test]
fn no_segment_is_truncated_for_an_unflushed_entry() {
    for (cut_ends, start_ends) in (3..6).flat_map(|cut| (1..6).map(move |start| (cut, start))) {
        let disk = new_disk();
        let node = start(&disk);
        append(&node, 6, 100);
        node.manager.checkpoint().unwrap();
        let all = batches(&node);
        disk.stop_after(cut_ends);
        assert!(node.logs[0].truncate_to(2).is_err());
        let disk = disk.crash(Crash::KillUnflushed);
        disk.stop_after(start_ends);
        drop(Node::start(&disk));
        for _ in 0..POWER_LOSSES {
            let found = batches(&start(&disk.crash(Crash::PowerLoss)));
            assert!(found == all || found == all[..2], "{cut_ends}, {start_ends}: {} batches", found.len());
        }
    }
}

#[test]
fn nothing_is_built_on_a_checkpoint_that_a_power_loss_may_take() {
    // The first checkpoint after startup replaces the file, and later ones append to it.
    for is_first in [false, true] {
        for cut_ends in 1.. {
            let mut disk = new_disk();
            let mut node = start(&disk);
            append(&node, 9, SMALL);
            node.flush();
            if is_first {
                disk = disk.crash(Crash::Kill);
                node = start(&disk);
            }
            disk.stop_after(cut_ends);
            if node.logs[0].truncate_to(1).is_ok() {
                break;
            }
            let disk = disk.crash(Crash::KillUnflushed);
            let node = start(&disk);
            // At the positions of the journal's old batches.
            append(&node, 2, LARGE);
            outlives_power_losses(&disk, &node);
        }
    }
}

#[test]
fn no_segment_goes_for_a_compacted_one_whose_name_a_power_loss_may_take() {
    for read_ends in 1..=4 {
        let disk = new_disk();
        let node = start(&disk);
        node.logs[0].set_options(topic(PartitionOptions { segment_bytes: 12_000, ..Default::default() }));
        append(&node, 3, SMALL);
        node.manager.checkpoint().unwrap();
        let all = batches(&node);
        // A swap as the cleaner does it, with nothing removed.
        let first = first_segment(&disk);
        let (cleaned, swap) = (first.with_extension("cleaned"), format!("{0:020}-{0:020}.swap", 0));
        replace_file(&disk, &cleaned, &read_file(&disk, &first, 1 << 20).unwrap(), true).unwrap();
        disk.rename(&cleaned, &first.with_file_name(swap)).unwrap();
        let disk = disk.crash(Crash::KillUnflushed);
        let node = start(&disk);
        node.flush();
        disk.stop_after(read_ends);
        assert!(try_read_all(&node.logs[0], 1 << 20).is_err());
        for _ in 0..POWER_LOSSES {
            assert!(batches(&start(&disk.crash(Crash::PowerLoss))) == all, "{read_ends}");
        }
    }
}

fn first_segment(disk: &SimulatedDisk) -> PathBuf {
    let mut files = disk.files().into_iter().map(|(path, _)| path);
    files.find(|path| path.extension().is_some_and(|e| e == "log")).unwrap()
}

#[test]
fn the_name_of_a_segment_that_a_killed_run_made_is_flushed() {
    for (size, ends) in [SMALL, LARGE].into_iter().flat_map(|size| (1..10).map(move |ends| (size, ends))) {
        let disk = new_disk();
        let node = start(&disk);
        node.manager.checkpoint().unwrap();
        disk.stop_after(ends);
        append(&node, 1, size);
        let _ = node.manager.checkpoint();
        let disk = disk.crash(Crash::KillUnflushed);
        let node = start(&disk);
        append(&node, 1, size);
        if size == SMALL {
            node.manager.checkpoint().unwrap();
        }
        outlives_power_losses(&disk, &node);
    }
}

#[test]
fn a_large_batch_that_a_start_shows_keeps_its_folder() {
    let disk = new_disk();
    let node = start(&disk);
    append(&node, 1, LARGE);
    let disk = disk.crash(Crash::KillUnflushed);
    outlives_power_losses(&disk, &start(&disk));
}

#[test]
fn a_truncated_segment_does_not_reappear_after_the_cleaner_rolls() {
    let disk = new_disk();
    let node = start(&disk);
    node.logs[0].set_options(topic(PartitionOptions {
        segment_bytes: 12_000,
        cleanup: CleanupPolicy { delete: false, compact: true },
        max_compaction_lag_ms: 1,
        ..PartitionOptions::default()
    }));
    append(&node, 3, SMALL);
    node.manager.checkpoint().unwrap();
    node.logs[0].truncate_to(1).unwrap();
    // Past the offset at which the second segment began.
    append(&node, 4, 100);
    node.flush();
    node.manager.clean(1 << 40);
    node.manager.checkpoint().unwrap();
    let size = node.logs[0].size();
    for _ in 0..POWER_LOSSES {
        let node = start(&disk.crash(Crash::PowerLoss));
        assert_eq!((batches(&node).len(), node.logs[0].size()), (5, size));
    }
}

#[test]
fn a_large_batch_that_a_start_fails_to_read_is_not_taken_for_lost() {
    let disk = new_disk();
    let node = start(&disk);
    for _ in 0..2 {
        append(&node, 1, LARGE);
        node.flush();
    }
    let all = batches(&node);
    for uses in 0..30 {
        let disk = disk.crash(Crash::Kill);
        disk.fail_after(uses);
        drop(Node::start(&disk));
        assert!(batches(&start(&disk.crash(Crash::Kill))) == all, "{uses}");
    }
}

#[test]
fn nothing_is_appended_behind_a_torn_end_that_no_checkpoint_covers() {
    let disk = new_disk();
    let node = start(&disk);
    append(&node, 1, LARGE);
    append(&node, 9, SMALL);
    // A power loss drops only the large batch.
    let disk = disk.crash(Crash::Kill);
    disk.remove(&first_segment(&disk)).unwrap();
    let failing = disk.clone();
    disk.before_open("checkpoint.new", move || failing.fail_after(0));
    let node = start(&disk);
    let log = &node.logs[0];
    // The second batch would reuse the positions of the small ones in the journal.
    let taken = (0..2).filter(|tag| log.append_leader(batch(1, LARGE, *tag), 0, 0).is_ok()).count();
    node.flush();
    assert_eq!(batches(&start(&disk.crash(Crash::Kill))).len(), taken);
}

#[test]
fn a_new_log_whose_first_journal_file_is_lost_claims_no_records() {
    let disk = new_disk();
    let node = start(&disk);
    // More than one file.
    append(&node, 60, SMALL);
    let disk = disk.crash(Crash::Kill);
    let mut files = disk.files().into_iter().map(|(path, _)| path);
    disk.remove(&files.find(|path| path.extension().is_some_and(|e| e == "journal")).unwrap()).unwrap();
    let node = start(&disk);
    assert_eq!(node.logs[0].log_end_offset(), 0);
    append(&node, 1, SMALL);
    outlives_power_losses(&disk, &node);
}

#[test]
fn no_journal_file_gets_the_number_of_a_lost_one_that_the_checkpoint_covers() {
    let disk = new_disk();
    let node = start(&disk);
    // It is stored after the first log.
    let busy = node.manager.create_partition(key(1), Arc::default()).unwrap();
    append(&node, 1, 100);
    let (manager, log) = (node.manager.clone(), busy.clone());
    disk.meanwhile(".log", move || {
        // More than one file.
        for tag in 0..60 {
            log.append_leader(batch(1, SMALL, tag), 0, 0).unwrap();
        }
        manager.kick();
        until("written", || log.written_offset() == 60);
    });
    node.manager.checkpoint().unwrap();
    // They were never flushed.
    let disk = disk.crash(Crash::Kill);
    for (path, _) in disk.files().iter().filter(|(path, _)| path.starts_with("/data/journal")) {
        disk.remove(path).unwrap();
    }
    let mut node = start(&disk);
    node.logs = vec![node.manager.partition(&key(1)).unwrap()];
    append(&node, 1, 100);
    node.flush();
    let node = start(&disk.crash(Crash::Kill));
    assert_eq!(node.manager.partition(&key(1)).unwrap().log_end_offset(), 61);
}

/// The disk after a kill, without its checkpoint.
fn without_checkpoint(disk: &SimulatedDisk) -> SimulatedDisk {
    let disk = disk.crash(Crash::Kill);
    disk.remove("/data/checkpoint".as_ref()).unwrap();
    disk
}

#[test]
fn without_a_checkpoint_truncated_batches_do_not_overwrite_later_ones() {
    for anew in [false, true] {
        let disk = new_disk();
        let node = start(&disk);
        append(&node, 9, SMALL);
        if anew { node.logs[0].reset_to(0) } else { node.logs[0].truncate_to(1) }.unwrap();
        append(&node, 2, LARGE);
        node.flush();
        let all = batches(&node);
        assert!(batches(&start(&without_checkpoint(&disk))) == all);
    }
}

#[test]
fn without_a_checkpoint_a_log_that_retention_has_emptied_goes_on() {
    // In one segment, and in two.
    for segment_bytes in [1 << 20, 12_000] {
        let disk = new_disk();
        let node = start(&disk);
        node.logs[0].set_options(topic(PartitionOptions { segment_bytes, ..Default::default() }));
        append(&node, 1, SMALL);
        node.manager.checkpoint().unwrap();
        append(&node, 3, SMALL);
        node.expire(0);
        let disk = without_checkpoint(&disk);
        drop(start(&disk));
        let disk = disk.crash(Crash::Kill);
        let node = start(&disk);
        assert_eq!((node.logs[0].log_start_offset(), node.logs[0].log_end_offset()), (4, 4));
        append(&node, 1, 100);
        outlives_power_losses(&disk, &node);
    }
}

#[test]
fn without_a_checkpoint_a_batch_that_was_lost_below_the_logs_start_is_no_damage() {
    let disk = new_disk();
    let node = start(&disk);
    append(&node, 1, LARGE);
    append(&node, 2, 100);
    node.logs[0].delete_records(1).unwrap();
    append(&node, 1, 100);
    let all = batches(&node);
    let disk = without_checkpoint(&disk);
    disk.remove(&first_segment(&disk)).unwrap();
    assert!(batches(&start(&disk)) == all);
}

#[test]
fn truncation_before_the_first_segment_refers_to_no_removed_segment() {
    let disk = new_disk();
    let node = start(&disk);
    append(&node, 4, 100);
    node.manager.checkpoint().unwrap();
    node.expire(0);
    // Memory still has the batches.
    let cut = node.logs[0].truncate_to(2);
    let disk = disk.crash(Crash::Kill);
    let node = start(&disk);
    cut.unwrap();
    assert_eq!((node.logs[0].log_start_offset(), node.logs[0].log_end_offset()), (2, 2));
    append(&node, 1, 100);
    outlives_power_losses(&disk, &node);
}

#[test]
fn no_log_goes_on_in_a_segment_that_retention_removed_and_a_start_made_again() {
    for is_truncated in [false, true] {
        let disk = new_disk();
        let node = start(&disk);
        append(&node, 2, 100);
        node.manager.checkpoint().unwrap();
        append(&node, 9, SMALL);
        if is_truncated {
            node.logs[0].truncate_quickly(4).unwrap();
        }
        node.expire(0);
        for start_ends in 1..14 {
            let disk = disk.crash(Crash::Kill);
            disk.stop_after(start_ends);
            drop(Node::start(&disk));
            let disk = disk.crash(Crash::Kill);
            let node = start(&disk);
            append(&node, 1, 100);
            node.manager.checkpoint().unwrap();
            // Without an index, a read scans the segment from its start.
            for (path, _) in disk.files() {
                if path.extension().is_some_and(|e| e == "index") {
                    disk.remove(&path).unwrap();
                }
            }
            assert_eq!(batches(&start(&disk.crash(Crash::Kill))).len(), 1, "{start_ends}");
        }
    }
}

#[test]
fn retention_may_remove_the_segment_that_a_replayed_truncation_ends_in() {
    let mut expired = 0;
    for (cut_ends, fills) in (3..8).flat_map(|cut| (0..16).map(move |fills| (cut, fills))) {
        let disk = new_disk();
        let node = start(&disk);
        node.logs[0].set_options(topic(PartitionOptions { segment_bytes: 12_000, ..Default::default() }));
        append(&node, 5, SMALL);
        node.manager.checkpoint().unwrap();
        // The truncation ends in an earlier segment than the checkpoint does.
        disk.stop_after(cut_ends);
        assert!(node.logs[0].truncate_to(3).is_err());
        // A full disk prevents the checkpoint after recovery, so the next recovery replays the truncation too.
        let disk = disk.crash(Crash::Kill);
        disk.fill_after(fills);
        let Ok((mut node, _)) = Node::start(&disk) else { continue };
        disk.set_capacity(None);
        node.logs.extend(node.manager.partition(&key(0)));
        node.expire(0);
        expired += usize::from(node.logs[0].log_start_offset() == 3);
        let disk = disk.crash(Crash::Kill);
        let node = start(&disk);
        append(&node, 1, 100);
        node.manager.checkpoint().unwrap();
        assert!(!batches(&node).is_empty());
        outlives_power_losses(&disk, &node);
    }
    assert!(expired > 0);
}

#[test]
fn what_a_full_disk_refused_does_not_come_back_with_a_power_loss() {
    let disk = new_disk();
    let node = start(&disk);
    append(&node, 1, 100);
    node.flush();
    // The next two are written together, and there is room for one of them.
    let ((came, has_come), (held, let_go)) = (channel(), channel::<()>());
    disk.meanwhile(".journal", move || {
        came.send(()).unwrap();
        let _ = let_go.recv();
    });
    let add = |size| node.logs[0].append_leader(batch(1, size, 0), 0, 0).unwrap();
    add(100);
    node.manager.kick();
    has_come.recv().unwrap();
    add(2_000);
    add(2_000);
    disk.set_capacity(Some(disk.files().iter().map(|f| f.1).sum::<usize>() + 3_000));
    drop(held);
    until("rejected", || node.logs[0].log_end_offset() == 2);
    disk.set_capacity(None);
    for _ in 0..3 * POWER_LOSSES {
        assert!(start(&disk.crash(Crash::PowerLoss)).logs[0].log_end_offset() <= 2);
    }
}

#[test]
fn without_a_checkpoint_no_journal_file_is_read_that_a_power_loss_had_brought_back() {
    let disk = new_disk();
    let node = start(&disk);
    append(&node, 1, 100);
    let (path, _) = disk.files().into_iter().find(|f| f.0.starts_with("/data/journal")).unwrap();
    let bytes = read_file(&disk, &path, 1 << 20).unwrap();
    node.manager.checkpoint().unwrap();
    append(&node, 1, 100);
    node.manager.checkpoint().unwrap();
    // The first file is back, and the second one is not.
    let disk = disk.crash(Crash::Kill);
    replace_file(&disk, &path, &bytes, true).unwrap();
    let node = start(&disk);
    append(&node, 1, 100);
    node.flush();
    assert_eq!(batches(&start(&without_checkpoint(&disk))).len(), 3);
}

/// Indexes are not fsynced, so a power loss may restore the entries of truncated batches.
#[test]
fn stale_index_entries_past_the_end_of_a_segment_hide_no_records() {
    let disk = new_disk();
    let node = start(&disk);
    append(&node, 30, 200_000);
    node.manager.checkpoint().unwrap();
    let stale = read_file(&disk, &first_segment(&disk).with_extension("index"), 1 << 20).unwrap();
    node.logs[0].truncate_to(0).unwrap();
    append(&node, 30, SMALL);
    node.manager.checkpoint().unwrap();
    let expected = batches(&node);
    let disk = disk.crash(Crash::Kill);
    replace_file(&disk, &first_segment(&disk).with_extension("index"), &stale, true).unwrap();
    let node = start(&disk);
    for offset in (0..30).rev() {
        let plan = node.logs[0].read(offset, 1, 30, true).unwrap();
        assert!(concatenate(&plan.chunks) == expected[offset as usize], "offset {offset}");
    }
}

/// Retention does not fsync its removals, and drops the batches that a segment has not received yet.
#[test]
fn a_truncation_does_not_read_an_expired_segment_that_a_power_loss_restored() {
    let disk = new_disk();
    let node = start(&disk);
    append(&node, 4, 300_000);
    node.logs[0].set_options(topic(PartitionOptions {
        segment_bytes: 1 << 20,
        retention_ms: -1,
        ..PartitionOptions::default()
    }));
    append(&node, 1, SMALL);
    node.logs[0].delete_records(4).unwrap();
    node.manager.checkpoint().unwrap();
    let disk = disk.crash(Crash::Kill);
    replace_file(&disk, &first_segment(&disk), &[0; 1_000], true).unwrap();
    let node = start(&disk);
    node.logs[0].truncate_to(3).unwrap();
    assert_eq!((node.logs[0].log_start_offset(), node.logs[0].log_end_offset()), (3, 3));
    append(&node, 1, SMALL);
    outlives_power_losses(&disk, &node);
}
