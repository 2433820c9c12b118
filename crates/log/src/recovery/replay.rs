//! Journal replay: applies every entry written after the last checkpoint, in order.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use chronik_records::{Batch, BatchHeader};

use super::reader::JournalReader;
use crate::decision::{LogCoverage, RecoveryAction, RecoveryFinding, decide};
use crate::entry::{
    DecodedEntry, ENTRY_HEADER, EntryHeader, FILE_HEADER, JournalEntryKind, JournalFileHeader,
    JournalPosition, PartitionDefinition, TruncationPoint, decode_file_header,
};
use crate::error::LogError;
use crate::fault::StorageFault;
use crate::housekeeping::Housekeeping;
use crate::ids::PartitionKey;
use crate::options::PartitionOptions;
use crate::partition::replay::{
    check_direct, defined_log, replay_batch, replay_location, replay_log_start, write_placeholder,
};
use crate::partition::{PartitionLog, truncation};
use crate::summary::RecoverySummary;

/// Interval between progress log lines, in bytes.
const PROGRESS: u64 = 256 << 20;

/// An unreadable or inconsistent journal entry.
struct ReplayFault {
    flaw: RecoveryFinding,
    at: JournalPosition,
    /// The affected partition, if known.
    partition: Option<Arc<PartitionLog>>,
    /// For an entry that does not continue its log, the end of the log's previous entry. The missing data was in
    /// between.
    since: Option<JournalPosition>,
    what: String,
}

/// The result of a replay.
pub(crate) struct JournalReplayOutcome {
    pub(crate) partitions: HashMap<PartitionKey, Arc<PartitionLog>>,
    /// Whether any entry was unreadable.
    pub(crate) faults: bool,
    /// Journal files with corruption in their fsynced part.
    pub(crate) damaged: Vec<u64>,
    /// Whether a log was truncated, so that new appends may reuse the positions of batches in the journal.
    pub(crate) rolled_back: bool,
    /// The segments in which truncations ended. Retention may have removed them since.
    pub(crate) truncated_segments: Vec<(PartitionKey, i64)>,
    /// The end of the last entry.
    pub(crate) end: JournalPosition,
    /// The files that flush marks refer to.
    pub(crate) fsynced_files: BTreeSet<u64>,
}

/// A direct batch that is missing from its segment. This is corruption unless a later entry explains it.
struct MissingBatch {
    fault: ReplayFault,
    /// The batch's location, which is the log end without it.
    truncation: TruncationPoint,
    header: BatchHeader,
}

/// The state of a replay.
pub(crate) struct Replay<'a> {
    house: &'a Housekeeping,
    options: Arc<PartitionOptions>,
    partitions: HashMap<PartitionKey, Arc<PartitionLog>>,
    /// Whether the checkpoint is lost, so that a partition in the journal may have earlier data.
    is_lost: bool,
    /// With a lost checkpoint, the position of each log's last truncation. Earlier batches must not be spilled until it
    /// is replayed, because other batches may have replaced them.
    last_truncations: HashMap<PartitionKey, JournalPosition>,
    /// Partitions with an unusable entry, whose later entries in this file are skipped.
    abandoned: HashMap<PartitionKey, JournalPosition>,
    /// Whether entries are missing before the current position.
    gap: bool,
    faults: Vec<ReplayFault>,
    suspects: HashMap<PartitionKey, Vec<MissingBatch>>,
    rolled_back: bool,
    /// Logs that were truncated and have had no appends since.
    shortened: HashSet<PartitionKey>,
    truncated_segments: Vec<(PartitionKey, i64)>,
    /// The position up to which the journal had been fsynced.
    flushed: JournalPosition,
    fsynced_files: BTreeSet<u64>,
    end: JournalPosition,
    summary: &'a mut RecoverySummary,
    next_progress: u64,
    /// Batches are spilled once memory usage reaches both this size and the configured limit.
    relieve_at: u64,
}

impl<'a> Replay<'a> {
    pub(crate) fn new(
        house: &'a Housekeeping,
        partitions: HashMap<PartitionKey, Arc<PartitionLog>>,
        is_lost: bool,
        summary: &'a mut RecoverySummary,
    ) -> Self {
        Self {
            house,
            options: Arc::default(),
            partitions,
            is_lost,
            last_truncations: HashMap::new(),
            abandoned: HashMap::new(),
            gap: false,
            faults: Vec::new(),
            suspects: HashMap::new(),
            rolled_back: false,
            shortened: HashSet::new(),
            truncated_segments: Vec::new(),
            flushed: JournalPosition::default(),
            fsynced_files: BTreeSet::new(),
            end: JournalPosition::default(),
            summary,
            next_progress: PROGRESS,
            relieve_at: 0,
        }
    }

    /// Replays these files, which must be in order.
    pub(crate) fn run(mut self, files: &[u64]) -> Result<JournalReplayOutcome, LogError> {
        // Otherwise a checkpoint followed each truncation before its positions were reused.
        if self.is_lost {
            for file in files {
                let path = self.house.journal.path(*file);
                JournalReader::open(&*self.house.shared.disk, &path)
                    .and_then(|reader| reader.find_truncations(*file, &mut self.last_truncations))
                    .map_err(LogError::io("read", &path))?;
            }
        }
        for file in files {
            self.file(*file)?;
        }
        self.judge_suspects()?;
        let faults = !self.faults.is_empty();
        let damaged = self.judge();
        let rolled_back = self.rolled_back || !self.shortened.is_empty();
        let Self { partitions, truncated_segments, end, fsynced_files, .. } = self;
        Ok(JournalReplayOutcome {
            partitions,
            faults,
            damaged,
            rolled_back,
            truncated_segments,
            end,
            fsynced_files,
        })
    }

    fn truncate(&mut self, partition: &PartitionLog, point: TruncationPoint) -> Result<(), LogError> {
        truncation::apply_truncation(partition, point)?;
        let state = partition.lock();
        if state.segments.were_truncated() && state.segments.stored().position > 0 {
            self.truncated_segments.push((partition.key(), state.segments.stored().segment));
        }
        Ok(())
    }

    fn file(&mut self, number: u64) -> Result<(), LogError> {
        let path = self.house.journal.path(number);
        let io = |e| LogError::io("read", &path)(e);
        let mut reader = JournalReader::open(&*self.house.shared.disk, &path).map_err(io)?;
        let length = reader.length;
        let mut slots: HashMap<u32, Arc<PartitionLog>> = HashMap::new();
        reader.need(FILE_HEADER).map_err(io)?;
        let found = decode_file_header(&reader.window);
        if matches!(found, JournalFileHeader::Number(former) if former < number) {
            // A recycled file whose old contents a power loss has restored.
            return Ok(());
        }
        if found == JournalFileHeader::Newer {
            return Err(LogError::newer(&path, 0, "unsupported journal file format"));
        }
        if found != JournalFileHeader::Number(number) {
            if length > 0 {
                self.fault(number, 0, None, "unreadable file header");
                self.gap = true;
            }
            // With another file's header, no entry belongs to this file. With a torn header, the file is empty.
            if reader.window.len() < FILE_HEADER {
                return Ok(());
            }
        }
        reader.skip(FILE_HEADER);
        while !reader.exhausted() {
            let EntryHeader { kind, slot, length } = match reader.entry(number).map_err(io)? {
                DecodedEntry::Entry(entry) => entry,
                // A valid entry of an unknown kind. Skipping it would lose its effect and truncate what follows.
                DecodedEntry::Newer(kind) => {
                    return Err(LogError::newer(
                        &path,
                        reader.at,
                        format!("unsupported journal entry kind {kind}"),
                    ));
                }
                DecodedEntry::Need(_) | DecodedEntry::Nothing => {
                    let from = reader.at;
                    if !self.resync(&mut reader, number).map_err(io)? {
                        break;
                    }
                    let what = format!("{} invalid bytes", reader.at - from);
                    self.fault(number, from, None, &what);
                    self.gap = true;
                    continue;
                }
            };
            if !reader.need(ENTRY_HEADER + length).map_err(io)? {
                let partition = slots.get(&slot).cloned();
                self.fault(number, reader.at, partition, "the file ends in the middle of an entry");
                break;
            }
            if kind == JournalEntryKind::End {
                break;
            }
            let at = JournalPosition { file: number, position: reader.at };
            reader.skip(ENTRY_HEADER);
            let payload = reader.skip(length);
            let end = JournalPosition { file: number, position: reader.at };
            self.entry(&mut slots, kind, slot, payload, at, end)?;
            self.relieve(end)?;
            self.end = end;
        }
        self.summary.journal_bytes += length;
        Ok(())
    }

    /// Skips invalid bytes up to the next entry. Returns false, and records a fault, if there is none.
    fn resync(&mut self, reader: &mut JournalReader, number: u64) -> io::Result<bool> {
        let from = reader.at;
        let (is_found, zeros) = reader.find_entry(number)?;
        if is_found {
            return Ok(true);
        }
        // Zeros are preallocated space, or the remains of an unacknowledged write after a power loss.
        if !zeros {
            let what = format!("{} invalid bytes at the end of the file", reader.at - from);
            self.fault(number, from, None, &what);
        }
        Ok(false)
    }

    fn fault(&mut self, file: u64, position: u64, partition: Option<Arc<PartitionLog>>, what: &str) {
        let at = JournalPosition { file, position };
        self.faults.push(ReplayFault {
            flaw: RecoveryFinding::Entry,
            at,
            partition,
            since: None,
            what: what.to_owned(),
        });
    }

    fn entry(
        &mut self,
        slots: &mut HashMap<u32, Arc<PartitionLog>>,
        kind: JournalEntryKind,
        slot: u32,
        payload: Bytes,
        at: JournalPosition,
        end: JournalPosition,
    ) -> Result<(), LogError> {
        let number = || payload.first_chunk::<8>().map(|b| i64::from_le_bytes(*b));
        match kind {
            JournalEntryKind::Define => {
                if let Some(definition) = PartitionDefinition::decode(&payload) {
                    let partition = self.define(&definition, at)?;
                    slots.insert(slot, partition);
                }
                return Ok(());
            }
            JournalEntryKind::Flushed => {
                let position = number().map_or(0, |n| n.max(0) as u64);
                let file = end.file.saturating_sub(u64::from(slot));
                self.flushed = self.flushed.max(JournalPosition { file, position });
                self.fsynced_files.insert(file);
                return Ok(());
            }
            _ => {}
        }
        let Some(partition) = slots.get(&slot).cloned() else {
            self.fault(at.file, at.position, None, "entry for an undefined partition");
            return Ok(());
        };
        let key = partition.key();
        if end <= partition.lock().segments.stored().applied {
            return Ok(());
        }
        let truncation = TruncationPoint::decode(&payload).filter(|_| kind == JournalEntryKind::Truncate);
        if let Some(truncation) = truncation {
            self.truncated(&partition, truncation.end);
        }
        if matches!(kind, JournalEntryKind::Reset | JournalEntryKind::Delete) {
            self.on_reset(&key);
        }
        if self.abandoned.contains_key(&key) {
            return Ok(());
        }
        match kind {
            JournalEntryKind::LogStart => {
                if let Some(start) = number() {
                    let log_end = partition.log_end_offset();
                    replay_log_start(&partition, start.min(log_end));
                    if start > log_end {
                        let what = format!("log start offset {start} exceeds log end offset {log_end}");
                        self.misses(&partition, at, &what);
                        return Ok(());
                    }
                }
            }
            JournalEntryKind::Truncate => {
                if let Some(truncation) = truncation {
                    let log_end = partition.log_end_offset();
                    if truncation.end > log_end {
                        // The batches that the truncation retained were lost. The log ends earlier, and must not be
                        // extended to this offset.
                        let what =
                            format!("truncation offset {} exceeds log end offset {log_end}", truncation.end);
                        self.misses(&partition, at, &what);
                        return Ok(());
                    }
                    self.truncate(&partition, truncation)?;
                    self.shortened.insert(key);
                }
            }
            JournalEntryKind::Reset => {
                if let Some(offset) = number() {
                    truncation::wipe(&partition, offset.max(0));
                    self.rolled_back = true;
                }
            }
            JournalEntryKind::Delete => {
                partition.lock().deleted = true;
                partition.count_producers(&mut partition.lock());
                self.partitions.remove(&key);
                self.house.partitions.note_deleted(key);
            }
            JournalEntryKind::Batch | JournalEntryKind::BatchRoll => {
                self.batch(&partition, kind == JournalEntryKind::BatchRoll, payload, at, end)
            }
            JournalEntryKind::Marker | JournalEntryKind::MarkerRoll => {
                self.marker(&partition, kind == JournalEntryKind::MarkerRoll, &payload, at, end)?;
            }
            JournalEntryKind::Define | JournalEntryKind::Flushed | JournalEntryKind::End => {}
        }
        if kind != JournalEntryKind::Delete {
            let mut state = partition.lock();
            state.journal.set_applied(end);
            partition.mark_dirty(&mut state);
        }
        Ok(())
    }

    /// Applies a partition definition. Returns the log, creating it if necessary.
    fn define(
        &mut self,
        d: &PartitionDefinition,
        at: JournalPosition,
    ) -> Result<Arc<PartitionLog>, LogError> {
        // A partition that is not in the checkpoint started empty. If its definition has data, earlier entries are
        // missing.
        let empty = PartitionDefinition {
            log_start: 0,
            end_offset: 0,
            active_base: 0,
            active_position: 0,
            sealed_bytes: 0,
            ..*d
        };
        let first = if self.is_lost { d } else { &empty };
        let new = || defined_log(&self.house.shared, first, at, self.options.clone());
        let partition = self.partitions.entry(d.key).or_insert_with(new).clone();
        if at < partition.lock().segments.stored().applied {
            return Ok(partition);
        }
        let end = partition.log_end_offset();
        // A later run's definition takes precedence, because that run appended from there.
        if d.end_offset < end {
            let (segment, position) = (d.active_base, d.active_position);
            self.truncated(&partition, d.end_offset);
            self.truncate(&partition, TruncationPoint { end: d.end_offset, segment, position })?;
            self.rolled_back = true;
        }
        if d.end_offset == end && self.shortened.contains(&d.key) {
            // A truncation of a whole unspilled segment names that segment, but its checkpoint ends in the one before.
            let mut state = partition.lock();
            if state.head.active().position == 0 && state.segments.stored().segment <= d.active_base {
                state.head.continue_at(d.active_base, d.active_position);
            }
        }
        if d.end_offset > end {
            let what = format!("the log continues at offset {} but ended at {end}", d.end_offset);
            self.misses(&partition, at, &what);
        } else {
            self.abandoned.remove(&d.key);
            replay_log_start(&partition, d.log_start);
        }
        Ok(partition)
    }

    /// Records a fault and skips the partition's further entries.
    fn give_up(&mut self, partition: &Arc<PartitionLog>, at: JournalPosition, what: &str) {
        self.abandoned.insert(partition.key(), at);
        self.fault(at.file, at.position, Some(partition.clone()), what);
    }

    /// Handles an entry that does not continue its log because an earlier one is missing.
    fn misses(&mut self, partition: &Arc<PartitionLog>, at: JournalPosition, what: &str) {
        self.give_up(partition, at, what);
        let applied = partition.lock().journal.applied();
        if let Some(fault) = self.faults.last_mut() {
            fault.since = Some(applied);
        }
    }

    /// Returns whether a batch at `offset` continues the log.
    fn continues(&mut self, partition: &Arc<PartitionLog>, offset: i64, at: JournalPosition) -> bool {
        let end = partition.log_end_offset();
        // A follower's log may have compaction gaps. After a gap in the journal, they are indistinguishable from lost
        // batches.
        if offset == end || (offset > end && !self.gap) {
            return true;
        }
        let what = format!("batch base offset {offset} does not follow log end offset {end}");
        self.misses(partition, at, &what);
        false
    }

    /// Records that the log gets a batch. If it starts a segment after a truncation, the positions of the truncated
    /// batches are not reused.
    fn goes_on(&mut self, partition: &PartitionLog, roll: bool) {
        self.rolled_back |= self.shortened.remove(&partition.key()) && !roll;
    }

    fn batch(
        &mut self,
        partition: &Arc<PartitionLog>,
        roll: bool,
        payload: Bytes,
        at: JournalPosition,
        end: JournalPosition,
    ) {
        let checked = Batch::parse(&payload).and_then(|b| b.verify_crc().map(|()| *b.header()));
        let header = match checked {
            Ok(header) if header.total_size() == payload.len() => header,
            Ok(_) => return self.give_up(partition, at, "batch length differs from the length of its entry"),
            Err(e) => return self.give_up(partition, at, &e.to_string()),
        };
        if self.continues(partition, header.base_offset, at) {
            self.goes_on(partition, roll);
            replay_batch(partition, &header, payload, roll, end);
            self.summary.batches += 1;
        }
    }

    /// Replays a marker, verifying that its direct batch is in the segment.
    fn marker(
        &mut self,
        partition: &Arc<PartitionLog>,
        roll: bool,
        payload: &Bytes,
        at: JournalPosition,
        end: JournalPosition,
    ) -> Result<(), LogError> {
        let header = match BatchHeader::parse(payload) {
            Ok(header) => header,
            Err(e) => {
                self.give_up(partition, at, &e.to_string());
                return Ok(());
            }
        };
        if !self.continues(partition, header.base_offset, at) {
            return Ok(());
        }
        if let Some(what) = check_direct(partition, &header, payload, roll)? {
            let whose = Some(partition.clone());
            let fault =
                ReplayFault { flaw: RecoveryFinding::MarkedBatch, at, partition: whose, since: None, what };
            let (segment, position) = replay_location(partition, &header, roll);
            // A log that ended in a gap before the batch could not be replicated to its end.
            let truncation = TruncationPoint { end: partition.log_end_offset(), segment, position };
            let suspects = self.suspects.entry(partition.key()).or_default();
            suspects.push(MissingBatch { fault, truncation, header });
        }
        self.goes_on(partition, roll);
        replay_batch(partition, &header, Bytes::new(), roll, end);
        self.summary.batches += 1;
        Ok(())
    }

    /// Discards the faults above offset `to`, to which the log was truncated.
    fn truncated(&mut self, partition: &Arc<PartitionLog>, to: i64) {
        let key = partition.key();
        if let Some(suspects) = self.suspects.get_mut(&key) {
            suspects.retain(|s| s.header.last_offset() < to);
        }
        if self.abandoned.contains_key(&key) && to <= partition.log_end_offset() {
            self.abandoned.remove(&key);
            self.faults.retain(|f| f.partition.as_ref().is_none_or(|p| p.key() != key));
        }
    }

    /// Discards all faults of a log that was reset.
    fn on_reset(&mut self, key: &PartitionKey) {
        self.suspects.remove(key);
        self.abandoned.remove(key);
        self.faults.retain(|f| f.partition.as_ref().is_none_or(|p| p.key() != *key));
    }

    /// Decides how to handle the missing direct batches.
    fn judge_suspects(&mut self) -> Result<(), LogError> {
        for (key, suspects) in std::mem::take(&mut self.suspects) {
            let Some(partition) = self.partitions.get(&key).cloned() else { continue };
            let log_start = partition.log_start_offset();
            for MissingBatch { fault, truncation, header } in suspects {
                let is_below = header.last_offset() < log_start;
                let extent = if is_below { LogCoverage::Outside } else { LogCoverage::Inside };
                match decide(fault.flaw, extent, fault.at < self.flushed) {
                    RecoveryAction::Keep => {
                        write_placeholder(&partition, truncation.segment, truncation.position, &header)?;
                        continue;
                    }
                    RecoveryAction::Truncate => self.truncate(&partition, truncation.before_gap())?,
                    RecoveryAction::Offline => {}
                }
                // Further missing batches after the first add no information.
                self.faults.push(fault);
                break;
            }
        }
        Ok(())
    }

    /// Keeps the replay's memory within its limit, and logs progress.
    fn relieve(&mut self, read_to: JournalPosition) -> Result<(), LogError> {
        use std::sync::atomic::Ordering::Relaxed;
        let house = self.house;
        let unspilled = || house.shared.counters.unspilled.load(Relaxed);
        if unspilled() > self.relieve_at.max(house.journal.memory_limit() / 2) {
            house.spill_those(|log| {
                self.last_truncations.get(&log.key()).is_none_or(|truncation| *truncation < read_to)
            });
            // There are no readers yet, so keep no cache.
            for partition in house.partitions.changed() {
                partition.evict(i64::MAX);
            }
            if house.storage.is_poisoned() {
                return Err(StorageFault::Failed("failed to write segments".into()).into());
            }
            // A full disk may have accepted nothing, and retrying at each entry would be very slow.
            self.relieve_at = 2 * unspilled();
        }
        let done = self.summary.journal_bytes + read_to.position;
        if done >= self.next_progress {
            self.next_progress = done + PROGRESS;
            tracing::info!(
                mib = done >> 20,
                batches = self.summary.batches,
                "recovery is replaying the journal"
            );
        }
        Ok(())
    }

    /// Classifies each fault as a torn tail or, if it had been fsynced, as corruption. Returns the corrupt files.
    fn judge(&mut self) -> Vec<u64> {
        let mut damaged = Vec::new();
        let mut faults = std::mem::take(&mut self.faults);
        faults.sort_by_key(|f| f.at);
        // Fsynced positions that cannot be attributed to a partition.
        let unclaimed: Vec<JournalPosition> =
            faults.iter().filter(|f| f.partition.is_none() && f.at < self.flushed).map(|f| f.at).collect();
        for fault in faults {
            let missing = fault
                .since
                .and_then(|since| unclaimed.iter().find(|at| since <= **at && **at < fault.at).copied());
            let at = missing.unwrap_or(fault.at);
            let location = format!("{} at byte {}", self.house.journal.path(at.file).display(), at.position);
            let decision = decide(fault.flaw, LogCoverage::Inside, at < self.flushed);
            let is_damage = decision == RecoveryAction::Offline;
            if is_damage && !damaged.contains(&at.file) {
                damaged.push(at.file);
            }
            match fault.partition {
                Some(partition) if is_damage => {
                    let why = format!(
                        "fsynced records are corrupt, according to {location}: {}; the partition \
                         ends at offset {} until it is restored from a replica or a backup, or the \
                         topic is deleted",
                        fault.what,
                        partition.log_end_offset()
                    );
                    partition.take_offline(&why);
                }
                Some(partition) => self.summary.cut.push(format!(
                    "partition {} was truncated at offset {}: {location}: {}",
                    partition.key(),
                    partition.log_end_offset(),
                    fault.what
                )),
                None if is_damage => {
                    self.summary
                        .cut
                        .push(format!("corruption in {location}, which had been fsynced: {}", fault.what));
                }
                None => {
                    self.summary.cut.push(format!("the journal was truncated in {location}: {}", fault.what))
                }
            }
        }
        damaged
    }
}
