//! Reports committed records that a replica discards after a restore or an unclean election.
//!
//! A log does not store its high watermark, and a restored node has just started, so high watermarks are checkpointed
//! in a separate file. They determine what is reported, and what a restarted leader serves before it has enough in-sync
//! replicas. They can prevent a truncation (`follower/truncation.rs`), but never cause one.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use chronik_base::sync::Mutex;
use chronik_base::{LogLimiter, NodeId};
use chronik_log::disk::OpenMode;
use chronik_log::{PartitionKey, PartitionLog};
use chronik_quorum::Host;

use crate::context::{ReplicaContext, state_of};
use crate::partition::state::Partition;
use crate::partition::tiers::are_of_one_history;

const CHECKPOINT: &str = "high-watermarks.txt";
/// Enough for a million replicas.
const CHECKPOINT_BYTES: u64 = 64 << 20;
const REPORT: &str = "lost-records.txt";
/// The previous report, once it has reached [`REPORT_BYTES`].
const OLD_REPORT: &str = "lost-records.old.txt";
const REPORT_BYTES: u64 = 8 << 20;
/// The maximum number of log lines in five seconds. The report has every entry.
const LOGGED: u64 = 20;

/// Returns whether a metadata history was discarded between the log's latest epoch and `leader_epoch`.
pub(crate) fn is_across_histories(log: &PartitionLog, leader_epoch: i32) -> bool {
    log.latest_epoch().is_some_and(|own| !are_of_one_history(own, leader_epoch))
}

/// Returns whether an unclean election has accepted the loss of a log's last records.
pub(crate) fn was_given_up(state: &chronik_meta::Partition, log: &PartitionLog) -> bool {
    state.unclean_epoch > log.latest_epoch().unwrap_or(0)
}

/// The checkpointed state of a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct WatermarkEntry {
    high_watermark: i64,
    /// The log's latest epoch at that time. Records of later epochs have replaced those that were committed.
    epoch: i32,
    /// Whether the log may have records of a discarded history.
    is_suspect: bool,
    /// The cluster's count of unclean elections when the replica was last electable.
    unclean_elections: u64,
}

type WatermarkEntries = BTreeMap<PartitionKey, WatermarkEntry>;

/// The way in which a replica lost records.
#[derive(Clone, Copy)]
pub(crate) enum Loss {
    /// The leader does not have them.
    Truncated,
    /// The replica is copied again. The leader may have some of them.
    Dropped,
}

/// The checkpoint and the report.
pub(crate) struct LostRecords {
    host: Host,
    directory: PathBuf,
    entries: Mutex<WatermarkEntries>,
    /// The logs that were suspects until their latest election.
    trusted: Mutex<BTreeSet<PartitionKey>>,
    /// The current [`WatermarkEntry::unclean_elections`], where that is not 0.
    unclean_elections: Mutex<BTreeMap<PartitionKey, u64>>,
    /// The contents of the checkpoint. Locked while it is written.
    written: Mutex<WatermarkEntries>,
    /// Held while the report is written.
    report: Mutex<()>,
    /// Whether the report existed at the last check.
    has_report: AtomicBool,
    log_lines: LogLimiter,
}

impl LostRecords {
    /// Reads the checkpoint. Missing or corrupt entries only shorten the report.
    pub(crate) fn open(host: &Host, directory: &Path) -> Self {
        let (entries, damage) = read_checkpoint(host, directory);
        if let Some(error) = damage {
            let file = directory.join(CHECKPOINT);
            tracing::warn!(%error, path = %file.display(), "ignoring corrupt high watermark checkpoint; a report of lost records may be incomplete");
        }
        Self {
            host: host.clone(),
            directory: directory.to_owned(),
            unclean_elections: Mutex::new(unclean_elections_of(&entries)),
            written: Mutex::new(entries.clone()),
            entries: Mutex::new(entries),
            trusted: Mutex::default(),
            report: Mutex::default(),
            has_report: host.exists(&directory.join(REPORT)).unwrap_or(false).into(),
            log_lines: LogLimiter::with_burst(LOGGED),
        }
    }

    /// Returns the offset below which this node knows the log's records to be committed.
    pub(crate) fn committed(&self, log: &PartitionLog) -> i64 {
        let entry = self.entries.lock().get(&log.key()).copied();
        committed(log, entry)
    }

    /// Restores the checkpointed high watermark of a log that was just opened.
    pub(crate) fn restore_high_watermark(&self, log: &PartitionLog) {
        let stored = self.committed(log).min(log.flushed_offset());
        if stored > log.high_watermark() {
            log.set_high_watermark(stored);
        }
    }

    /// Returns the cluster's count of unclean elections when this replica was last known to be electable.
    pub(crate) fn unclean_elections(&self, key: PartitionKey) -> u64 {
        self.unclean_elections.lock().get(&key).copied().unwrap_or(0)
    }

    pub(crate) fn is_suspect(&self, key: PartitionKey) -> bool {
        self.entries.lock().get(&key).is_some_and(|entry| entry.is_suspect)
    }

    pub(crate) fn suspect(&self, key: PartitionKey) {
        self.entries.lock().entry(key).or_default().is_suspect = true;
    }

    /// Marks the log as authoritative, because this node now leads the partition.
    pub(crate) fn trust(&self, key: PartitionKey) {
        let was_suspect =
            self.entries.lock().get_mut(&key).is_some_and(|entry| std::mem::take(&mut entry.is_suspect));
        let mut trusted = self.trusted.lock();
        if was_suspect {
            trusted.insert(key)
        } else {
            trusted.remove(&key)
        };
    }

    /// Reverts [`LostRecords::trust`], because a follower's log replaces this leader's. Their leader epochs may be equal.
    pub(crate) fn on_handed_over(&self, key: PartitionKey) {
        if self.trusted.lock().remove(&key) {
            self.suspect(key);
        }
    }

    /// Records that the log was truncated to `offset`.
    pub(crate) fn on_truncated(&self, key: PartitionKey, offset: i64) {
        self.entries
            .lock()
            .entry(key)
            .and_modify(|entry| entry.high_watermark = entry.high_watermark.min(offset));
    }

    /// Records that the log was emptied.
    pub(crate) fn on_emptied(&self, key: PartitionKey) {
        self.entries.lock().remove(&key);
    }

    /// Notices whether an operator has deleted the report. Blocks on disk I/O.
    pub(crate) fn check_report(&self) {
        let _one_at_a_time = self.report.lock();
        self.has_report
            .fetch_and(self.host.exists(&self.directory.join(REPORT)).unwrap_or(false), Ordering::Relaxed);
    }

    fn append(&self, line: &str) -> std::io::Result<()> {
        let _one_at_a_time = self.report.lock();
        self.has_report.store(true, Ordering::Relaxed);
        let path = self.directory.join(REPORT);
        let disk = self.host.disk();
        if disk.file_len(&path).is_ok_and(|length| length >= REPORT_BYTES) {
            disk.rename(&path, &self.directory.join(OLD_REPORT))?;
        }
        let file = disk.open(&path, OpenMode::Create)?;
        file.write_all_at(line.as_bytes(), file.len()?)
    }

    /// Returns the path of the report of discarded records, if there is one.
    pub(crate) fn loss_report(&self) -> Option<PathBuf> {
        self.has_report.load(Ordering::Relaxed).then(|| self.directory.join(REPORT))
    }

    /// Reports that a replica discarded `offsets`, if any of them are below `committed`. Blocks on disk I/O.
    pub(crate) fn report_loss(
        &self,
        context: &ReplicaContext,
        partition: &Partition,
        loss: Loss,
        offsets: Range<i64>,
        committed: i64,
        leader: NodeId,
    ) {
        if committed <= offsets.start {
            return;
        }
        let (topic, partition) = (&partition.topic, partition.index);
        let (first_offset, last_committed_offset, last_offset) =
            (offsets.start, committed - 1, offsets.end - 1);
        let action = match loss {
            Loss::Truncated => "truncated",
            Loss::Dropped => "dropped",
        };
        let written = self.append(&format!(
            "time_ms={} action={action} topic={topic} partition={partition} first_offset={first_offset} \
             last_committed_offset={last_committed_offset} last_offset={last_offset} leader={leader}\n",
            context.node.wall_ms()
        ));
        let Some(suppressed) = self.log_lines.allow(context.node.now_ms()) else { return };
        let report = self.directory.join(REPORT);
        tracing::warn!(%topic, partition, first_offset, last_committed_offset, last_offset, %action, leader, suppressed, report = %report.display(), "discarded committed records to follow the leader");
        if let Err(error) = written {
            tracing::warn!(%error, report = %report.display(), "failed to write the report of lost records");
        }
    }

    /// Writes the checkpoint if it has changed. Blocks on disk I/O.
    pub(crate) fn checkpoint_high_watermarks(&self, context: &ReplicaContext) -> Result<(), String> {
        // A single node never follows another.
        if context.settings.fixed.ephemeral || context.metadata.image().brokers().nth(1).is_none() {
            return Ok(());
        }
        let mut written = self.written.lock();
        let (image, mut next) = (context.metadata.image(), WatermarkEntries::new());
        for log in context.storage.dirs.partitions() {
            let key = log.key();
            let old = self.entries.lock().get(&key).copied();
            let epoch = log.latest_epoch().unwrap_or(-1);
            let is_suspect = old.is_some_and(|entry| entry.is_suspect);
            let is_electable = state_of(&image, key).is_some_and(|state| state.is_electable(context.node.id));
            let unclean_elections =
                if is_electable { image.tally().unclean } else { self.unclean_elections(key) };
            let entry =
                WatermarkEntry { high_watermark: committed(&log, old), epoch, is_suspect, unclean_elections };
            if is_suspect || entry.high_watermark > log.log_start_offset() {
                next.insert(key, entry);
            }
        }
        for key in context.storage.dirs.absent() {
            next.extend(self.entries.lock().get(&key).map(|entry| (key, *entry)));
        }
        if next != *written {
            *self.unclean_elections.lock() = unclean_elections_of(&next);
            // An fsync would delay those of the log, and only a suspect must not be forgotten.
            let fsync = next.values().any(|entry| entry.is_suspect);
            let (path, text) = (self.directory.join(CHECKPOINT), next.iter().map(format).collect::<String>());
            context.node.host.replace(&path, text.as_bytes(), fsync).map_err(|error| error.to_string())?;
            *written = next;
        }
        Ok(())
    }
}

/// Returns the valid lines of the checkpoint, and the problem with the rest.
fn read_checkpoint(host: &Host, directory: &Path) -> (WatermarkEntries, Option<String>) {
    let mut bytes = Vec::new();
    let read = host.disk().open(&directory.join(CHECKPOINT), OpenMode::Read).and_then(|file| {
        bytes.resize(file.len()?.min(CHECKPOINT_BYTES) as usize, 0);
        file.read_at(&mut bytes, 0).map(|length| bytes.truncate(length))
    });
    let mut damage =
        read.err().filter(|error| error.kind() != ErrorKind::NotFound).map(|error| error.to_string());
    let mut entries = WatermarkEntries::new();
    for (at, line) in bytes.split(|byte| *byte == b'\n').enumerate().filter(|(_, line)| !line.is_empty()) {
        match str::from_utf8(line).ok().and_then(parse) {
            Some((key, entry)) => drop(entries.insert(key, entry)),
            None => drop(damage.get_or_insert_with(|| format!("line {} is invalid", at + 1))),
        }
    }
    (entries, damage)
}

/// Rejects a data directory that had committed records but has lost all of its log files. With its metadata it would
/// still count as in sync, lead with empty logs, and make the other replicas truncate theirs.
///
/// # Errors
/// The cause and the remedy.
pub fn check_log_exists(host: &Host, directory: &Path) -> Result<(), String> {
    let is_empty = |name| host.disk().list(&directory.join(name)).unwrap_or_default().is_empty();
    // With the log's checkpoint, recovery knows what is missing, and takes those replicas offline.
    let is_gone = !host.exists(&directory.join("checkpoint")).unwrap_or(false)
        && ["journal", "partitions"].into_iter().all(is_empty);
    if !is_gone || read_checkpoint(host, directory).0.is_empty() {
        return Ok(());
    }
    Err(format!(
        "{} had records (see {CHECKPOINT}), but `checkpoint`, `journal` and `partitions` are missing or empty: restore them, or \
         start the node with an empty data directory, so that it copies the other replicas (docs/guides/replace-a-node.md)",
        directory.display()
    ))
}

fn committed(log: &PartitionLog, entry: Option<WatermarkEntry>) -> i64 {
    let stored =
        entry.and_then(|entry| Some(entry.high_watermark.min(log.end_offset_for_epoch(entry.epoch)?.1)));
    log.high_watermark().max(stored.unwrap_or(0)).max(log.log_start_offset()).min(log.log_end_offset())
}

fn unclean_elections_of(entries: &WatermarkEntries) -> BTreeMap<PartitionKey, u64> {
    entries
        .iter()
        .map(|(key, entry)| (*key, entry.unclean_elections))
        .filter(|(_, count)| *count > 0)
        .collect()
}

fn parse(line: &str) -> Option<(PartitionKey, WatermarkEntry)> {
    let mut words = line.split(' ');
    let key = PartitionKey { topic_id: words.next()?.parse().ok()?, partition: words.next()?.parse().ok()? };
    let high_watermark = words.next()?.parse().ok().filter(|offset| *offset >= 0)?;
    let epoch = words.next()?.parse().ok()?;
    let is_suspect = words.clone().next() == Some("suspect");
    let unclean_elections = words.find_map(|word| word.strip_prefix("unclean=")?.parse().ok()).unwrap_or(0);
    Some((key, WatermarkEntry { high_watermark, epoch, is_suspect, unclean_elections }))
}

fn format((key, entry): (&PartitionKey, &WatermarkEntry)) -> String {
    let suspect = if entry.is_suspect { " suspect" } else { "" };
    let unclean = match entry.unclean_elections {
        0 => String::new(),
        count => format!(" unclean={count}"),
    };
    format!("{} {} {} {}{suspect}{unclean}\n", key.topic_id, key.partition, entry.high_watermark, entry.epoch)
}

#[cfg(test)]
mod tests {
    use chronik_base::Uuid;

    use super::*;

    #[test]
    fn the_checkpoint_is_read_up_to_its_damage() {
        let directory = tempfile::tempdir().unwrap();
        let key = |partition| PartitionKey { topic_id: Uuid([7; 16]), partition };
        let entries = WatermarkEntries::from([
            (
                key(0),
                WatermarkEntry { high_watermark: 12, epoch: 3, is_suspect: false, unclean_elections: 0 },
            ),
            (key(1), WatermarkEntry { high_watermark: 0, epoch: -1, is_suspect: true, unclean_elections: 2 }),
        ]);
        let text = entries.iter().map(format).collect::<String>() + "BwcH 2\0\0";
        std::fs::write(directory.path().join(CHECKPOINT), text).unwrap();
        assert_eq!(
            read_checkpoint(&Host::default(), directory.path()),
            (entries, Some("line 3 is invalid".to_owned()))
        );
    }

    #[test]
    fn a_full_report_is_rotated() {
        let directory = tempfile::tempdir().unwrap();
        let lost = LostRecords::open(&Host::default(), directory.path());
        let full = "x".repeat(usize::try_from(REPORT_BYTES).unwrap());
        for text in [&full, &full, "a\n", "b\n"] {
            lost.append(text).unwrap();
        }
        assert_eq!(std::fs::read_to_string(directory.path().join(REPORT)).unwrap(), "a\nb\n");
        assert_eq!(std::fs::metadata(directory.path().join(OLD_REPORT)).unwrap().len(), REPORT_BYTES);
    }
}
