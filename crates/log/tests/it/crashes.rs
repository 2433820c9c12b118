//! Crash tests: a run ends at any disk operation, by a kill or a power loss. Recovery must find everything that was
//! acknowledged, nothing that was not sent, and nothing out of order. A failing case prints its seed.
//!
//! A normal run uses fixed seeds, so that it is the same everywhere. New seeds are explored manually, and may need
//! several runs because thread interleaving varies:
//!
//! - `CHRONIK_RANDOM_SEEDS=500 cargo test -p chronik-log --test it -- --ignored every_promise` runs random seeds.
//! - `SEEDS=1..3000 cargo test -p chronik-log --test it -- --ignored many_seeds` runs a range, and `SEEDS=17` one seed.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use crate::common::*;
use bytes::Bytes;
use chronik_log::{BatchOrigin, LogOptions, PartitionOptions};
use chronik_simulated_disk::{Crash, SimulatedDisk};
use proptest::prelude::*;

/// The expected contents of one partition.
#[derive(Default, Clone)]
struct Model {
    /// The history, for failure messages.
    story: Vec<String>,
    /// Batches as they were sent, by base offset.
    sent: BTreeMap<i64, Bytes>,
    end: i64,
    log_start: i64,
    /// The offsets guaranteed to survive a kill, and a power loss.
    written: i64,
    flushed: i64,
    /// A truncation to this offset may have taken effect.
    doubt: Option<i64>,
}

const PARTITIONS: i32 = 3;

fn options() -> LogOptions {
    LogOptions {
        direct_bytes: 1_500,
        without: BY_SIZE,
        journal_segment_bytes: 300 << 10,
        journal_memory_bytes: 128 << 10,
        checkpoint_interval_ms: 60_000,
        flush_ms: 60_000,
        ..LogOptions::default()
    }
}

fn partition_options() -> Arc<PartitionOptions> {
    topic(PartitionOptions {
        segment_bytes: 40 << 10,
        index_interval_bytes: 700,
        ..PartitionOptions::default()
    })
}

/// One run of the node on `disk`: random work until the disk stops or the work is done. With `copies`, most batches
/// arrive as on a lagging replica.
fn run(disk: &SimulatedDisk, models: &mut [Model], random: &mut Random, steps: u64, copies: bool) {
    // Deciding by volume makes most of these batches direct, so only a third of the runs do.
    let options = LogOptions { without: BY_SIZE.filter(|_| !steps.is_multiple_of(3)), ..options() };
    let (manager, _, _) = match try_open_on(Arc::new(disk.clone()), Path::new("/data"), options) {
        Ok(opened) => opened,
        Err(e) => {
            assert!(disk.is_stopped(), "{e}");
            return;
        }
    };
    let mut logs = Vec::new();
    for p in 0..PARTITIONS {
        match manager.create_partition(key(p), partition_options()) {
            Ok(log) => logs.push(log),
            Err(_) => return,
        }
    }
    let mut tag = random.below(1 << 40);
    'steps: for _ in 0..steps {
        if disk.is_stopped() {
            break;
        }
        let p = random.below(PARTITIONS as u64) as usize;
        match random.below(100) {
            0..=79 => {
                logs[p].expect_fsync(!tag.is_multiple_of(3));
                for _ in 0..1 + random.below(6) {
                    tag += 1;
                    let size =
                        if random.below(12) == 0 { 3_000 + random.below(9_000) } else { random.below(900) };
                    let bytes = batch(1 + random.below(3) as i32, size as usize, tag);
                    let appended = if copies && !tag.is_multiple_of(4) {
                        let sent = [&models[p].end.to_be_bytes()[..], &bytes[8..]].concat();
                        logs[p].append(sent.into(), BatchOrigin::Leader { epoch: 0, is_history: true })
                    } else {
                        logs[p].append_leader(bytes.clone(), 0, 0)
                    };
                    let Ok(a) = appended else { break 'steps };
                    let stopped = disk.is_stopped();
                    assert_eq!(a.base_offset, models[p].end, "partition {p}; the disk is stopped: {stopped}");
                    models[p].sent.insert(a.base_offset, bytes);
                    models[p].end = a.last_offset + 1;
                    let story = format!("append {}..{} ({} bytes)", a.base_offset, a.last_offset + 1, size);
                    models[p].story.push(story);
                }
                match random.below(4) {
                    0 => manager.kick(),
                    1 => manager.kick(),
                    _ => {}
                }
            }
            80..=91 => {
                manager.request_flush();
                manager.kick();
                let end = models[p].end;
                while logs[p].flushed_offset() < end && !disk.is_stopped() {
                    std::thread::sleep(std::time::Duration::from_micros(200));
                }
            }
            92..=94 => {
                let done = manager.checkpoint().is_ok();
                models[p].story.push(format!("checkpoint {done}"));
            }
            95..=96 => {
                let m = &mut models[p];
                let to = m.log_start + random.below((m.end - m.log_start + 1) as u64) as i64;
                if logs[p].delete_records(to).is_err() {
                    break;
                }
                m.log_start = m.log_start.max(to);
                m.story.push(format!("delete below {to}"));
            }
            97 => {
                manager.maintain(0);
            }
            98 => {
                let m = &mut models[p];
                let back = random.below(10) as i64;
                let to = (m.end - back).max(m.log_start);
                m.story.push(format!("truncate to {to}"));
                if logs[p].truncate_to(to).is_err() {
                    // The operation may or may not have taken effect.
                    m.doubt = Some(to);
                    break;
                }
                m.end = logs[p].log_end_offset();
                assert!(m.end <= to);
                m.sent.split_off(&m.end);
                m.log_start = m.log_start.min(m.end);
            }
            _ => match try_read_all(&logs[p], 5_000) {
                Ok(all) => assert!(all.len() <= models[p].sent.len()),
                Err(e) => assert!(disk.is_stopped(), "{e}"),
            },
        }
    }
    for (p, m) in models.iter_mut().enumerate() {
        m.written = logs[p].written_offset().min(m.end);
        m.flushed = logs[p].flushed_offset().min(m.end);
        m.story.push(format!("end of the run: written {}, flushed {}", m.written, m.flushed));
    }
    if !disk.is_stopped() && random.below(2) == 0 {
        match manager.close() {
            Ok(()) => {
                for m in models.iter_mut() {
                    m.written = m.end;
                    m.flushed = m.end;
                }
            }
            Err(e) => assert!(disk.is_stopped(), "{e}"),
        }
    }
}

/// Checks that recovery finds what was guaranteed, and nothing else.
fn check(disk: &SimulatedDisk, models: &mut [Model], how: Crash) -> Result<(), TestCaseError> {
    let (manager, summary, _) = open_on(Arc::new(disk.clone()), Path::new("/data"), options());
    prop_assert!(summary.offline.is_empty(), "{:?}", summary);
    for (p, m) in models.iter_mut().enumerate() {
        let promised = if how == Crash::Kill { m.written } else { m.flushed };
        // A batch that spans a truncation is removed entirely.
        let doubt = m.doubt.take().map(|to| m.sent.range(..to).next_back().map_or(0, |b| *b.0));
        let promised = doubt.unwrap_or(promised).min(promised);
        let Some(log) = manager.partition(&key(p as i32)) else {
            prop_assert_eq!(promised, 0, "partition {} is gone: {:?}", p, summary);
            *m = Model::default();
            continue;
        };
        let end = log.log_end_offset();
        prop_assert!(
            end >= promised,
            "partition {} ends at {} of {} promised: {:?}",
            p,
            end,
            promised,
            summary
        );
        prop_assert!(end <= m.end, "partition {} ends at {}, {} were sent: {:?}", p, end, m.end, summary);
        let start = log.log_start_offset();
        prop_assert!(start <= end && start <= m.log_start, "start {} of {}", start, m.log_start);
        // Nothing was compacted, so the log ends where its last batch does.
        let mut read_to = start;
        for batch in read_all(&log, 7_000) {
            let base = i64::from_be_bytes(batch[..8].try_into().unwrap());
            read_to = base + i64::from(i32::from_be_bytes(batch[23..27].try_into().unwrap())) + 1;
            let Some(sent) = m.sent.get(&base) else {
                return Err(TestCaseError::fail(format!(
                    "partition {p} has a batch at {base} that was not sent"
                )));
            };
            prop_assert!(batch[16..] == sent[16..], "partition {} has other bytes at offset {}", p, base);
        }
        prop_assert_eq!(read_to, end, "partition {} has less than its end says: {:?}", p, summary);
        // The next run continues from here.
        m.sent.split_off(&end);
        m.end = end;
        m.log_start = start;
        m.written = end;
        m.flushed = end;
        m.story.push(format!("{how:?}: the log is {start}..{end}"));
    }
    Ok(())
}

/// Prints the history if a test panics.
struct Stories<'a>(u64, &'a mut Vec<Model>);

impl Drop for Stories<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("seed {}", self.0);
            for (p, m) in self.1.iter().enumerate() {
                println!(
                    "partition {p}: {}",
                    m.story.iter().rev().take(25).rev().cloned().collect::<Vec<_>>().join("; ")
                );
            }
        }
    }
}

fn case(seed: u64) -> Result<(), TestCaseError> {
    let mut random = Random::new(seed);
    let mut disk = SimulatedDisk::new(seed);
    let mut models = vec![Model::default(); PARTITIONS as usize];
    let stories = Stories(seed, &mut models);
    let models = &mut *stories.1;
    // True while no log was ever truncated. Only the checkpoint separates truncated data in the files from the log, so
    // losing it may restore that data (see docs/internals/storage-format.md).
    let mut uncut = true;
    for _ in 0..4 {
        let stop = random.below(400);
        // Some runs end without a fault.
        disk.stop_after(if random.below(4) == 0 { 1_000_000 } else { 20 + stop });
        let steps = 20 + random.below(250);
        run(&disk, models, &mut random, steps, seed.is_multiple_of(2));
        let calm = !disk.is_stopped();
        uncut &= calm && !models.iter().any(|m| m.story.iter().any(|step| step.starts_with("truncate")));
        let how = if random.below(2) == 0 { Crash::Kill } else { Crash::PowerLoss };
        disk = disk.crash(how);
        if random.below(4) == 0 {
            // A crash in the recovery itself.
            disk.stop_after(1 + random.below(6));
            drop(try_open_on(Arc::new(disk.clone()), Path::new("/data"), options()));
            disk = disk.crash(how);
        }
        uncut &= how == Crash::Kill;
        // If a write was in progress too, its remains look like corruption and the partition goes offline.
        if calm && uncut && random.below(2) == 0 {
            for m in models.iter_mut() {
                m.story.push("the checkpoint is lost".to_owned());
                // The effects of DeleteRecords and retention are partly lost with the checkpoint.
                m.log_start = i64::MAX;
            }
            chronik_log::disk::Disk::remove(&disk, Path::new("/data/checkpoint")).unwrap();
        }
        if let Err(e) = check(&disk, models, how) {
            for (p, m) in models.iter().enumerate() {
                println!(
                    "partition {p}: {}",
                    m.story.iter().rev().take(25).rev().cloned().collect::<Vec<_>>().join("; ")
                );
            }
            return Err(TestCaseError::fail(format!("seed {seed}, {how:?}: {e}")));
        }
        // The check was a run of its own, which was not closed.
        disk = disk.crash(Crash::Kill);
    }
    Ok(())
}

/// Default number of random seeds.
const RANDOM_SEEDS: u32 = 40;

fn random_seeds() -> u32 {
    std::env::var("CHRONIK_RANDOM_SEEDS").map_or(RANDOM_SEEDS, |count| count.parse().unwrap())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: random_seeds(), max_shrink_iters: 0, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    #[ignore = "random seeds: CHRONIK_RANDOM_SEEDS=count"]
    fn every_promise_is_kept(seed in any::<u64>()) {
        case(seed)?;
    }
}

#[test]
#[ignore = "for exploring: SEEDS=from..to, or SEEDS=n"]
fn many_seeds() {
    for seed in seeds() {
        case(seed).unwrap();
    }
}

#[test]
fn known_seeds() {
    // The two large seeds found bugs: records after a truncation, and an unflushed tail treated as corruption.
    for seed in (1..=24).chain([11_752_528_260_507_200_639, 13_594_761_977_892_161_961]) {
        case(seed).unwrap();
    }
}
