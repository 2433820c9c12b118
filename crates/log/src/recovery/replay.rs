//! Reading the journal at the start: every entry that was written after the last checkpoint, in order.

use std::collections::{HashMap, HashSet};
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
use crate::housekeeping::Housekeeping;
use crate::ids::PartitionKey;
use crate::options::PartitionOptions;
use crate::partition::PartitionLog;
use crate::summary::RecoverySummary;

/// Progress is logged every so many bytes.
const PROGRESS: u64 = 256 << 20;

/// Something that could not be read where an entry should be.
struct ReplayFault {
    flaw: RecoveryFinding,
    at: JournalPosition,
    /// The partition, if that is known; else whatever was there.
    partition: Option<Arc<PartitionLog>>,
    /// For an entry that doesn't continue its log: the end of the one before. What is missing was somewhere
    /// in between.
    since: Option<JournalPosition>,
    what: String,
}

/// What a replay found.
pub(crate) struct JournalReplayOutcome {
    pub(crate) partitions: HashMap<PartitionKey, Arc<PartitionLog>>,
    /// Something could not be read.
    pub(crate) faults: bool,
    /// Journal files with damage where they had been flushed.
    pub(crate) damaged: Vec<u64>,
    /// The end of a log was taken back: what is appended next may lie where the journal has other batches.
    pub(crate) rolled_back: bool,
}

/// A batch that ought to be in its segment and isn't: damage, unless it went for a reason that comes later.
struct MissingBatch {
    fault: ReplayFault,
    /// Where the log ends without it, which is also its place.
    truncation: TruncationPoint,
    header: BatchHeader,
}

/// Where a replay is.
pub(crate) struct Replay<'a> {
    house: &'a Housekeeping,
    options: Arc<PartitionOptions>,
    partitions: HashMap<PartitionKey, Arc<PartitionLog>>,
    /// The checkpoint is lost: a partition that the journal names may have had a life before.
    is_lost: bool,
    /// Then: where the journal cuts each log for the last time. What it has before must not go to the segments until
    /// the cut is read, because other batches may be there by now.
    last_truncations: HashMap<PartitionKey, JournalPosition>,
    /// Partitions that gave up an entry: what follows in this file is not theirs.
    abandoned: HashMap<PartitionKey, JournalPosition>,
    /// Something is missing between here and the entries before.
    gap: bool,
    faults: Vec<ReplayFault>,
    suspects: HashMap<PartitionKey, Vec<MissingBatch>>,
    rolled_back: bool,
    /// Logs that were cut and have got nothing since.
    shortened: HashSet<PartitionKey>,
    /// The journal had been flushed up to here.
    flushed: JournalPosition,
    summary: &'a mut RecoverySummary,
    next_progress: u64,
    /// With so many bytes in memory, what is there is moved to the segments; or with more, as the limit says.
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
            flushed: JournalPosition::default(),
            summary,
            next_progress: PROGRESS,
            relieve_at: 0,
        }
    }

    /// Reads these files, which are in order, and brings the logs up to date.
    pub(crate) fn run(mut self, files: &[u64]) -> Result<JournalReplayOutcome, LogError> {
        // Else a checkpoint has followed each cut before anything took the place of what went.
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
        Ok(JournalReplayOutcome { partitions: self.partitions, faults, damaged, rolled_back })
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
            // A file that was to be written over, and of which a power loss left what it was before.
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
            // With another number's header nothing in it is of this file; with a torn one there is nothing.
            if reader.window.len() < FILE_HEADER {
                return Ok(());
            }
        }
        reader.skip(FILE_HEADER);
        while !reader.exhausted() {
            let EntryHeader { kind, slot, length } = match reader.entry(number).map_err(io)? {
                DecodedEntry::Entry(entry) => entry,
                // Whole, and not to be understood: to pass it over would lose what it says, and cut what
                // follows.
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
        }
        self.summary.journal_bytes += length;
        Ok(())
    }

    /// Looks for the next entry behind bytes that are none. False, with a fault noted, if there is none.
    fn resync(&mut self, reader: &mut JournalReader, number: u64) -> io::Result<bool> {
        let from = reader.at;
        let (is_found, zeros) = reader.find_entry(number)?;
        if is_found {
            return Ok(true);
        }
        // Zeros are what space that was reserved holds, or what a power loss left of a write that nobody was
        // told of.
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
                return Ok(());
            }
            _ => {}
        }
        let Some(partition) = slots.get(&slot).cloned() else {
            self.fault(at.file, at.position, None, "entry for an undefined partition");
            return Ok(());
        };
        let key = partition.key();
        if end <= partition.lock().stored.applied {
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
                    partition.replay_log_start(start.min(log_end));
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
                        // What it left was lost: the log ends before it, and must not be said to reach up to
                        // there.
                        let what =
                            format!("truncation offset {} exceeds log end offset {log_end}", truncation.end);
                        self.misses(&partition, at, &what);
                        return Ok(());
                    }
                    partition.apply_truncation(truncation)?;
                    self.shortened.insert(key);
                }
            }
            JournalEntryKind::Reset => {
                if let Some(offset) = number() {
                    partition.wipe(offset.max(0));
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
            state.applied = end;
            partition.mark_dirty(&mut state);
        }
        Ok(())
    }

    /// A partition gets its number. Gives its log, made if it is new.
    fn define(
        &mut self,
        d: &PartitionDefinition,
        at: JournalPosition,
    ) -> Result<Arc<PartitionLog>, LogError> {
        // One that the checkpoint doesn't know began empty. If it has more here, entries before are missing.
        let empty = PartitionDefinition {
            log_start: 0,
            end_offset: 0,
            active_base: 0,
            active_position: 0,
            sealed_bytes: 0,
            ..*d
        };
        let first = if self.is_lost { d } else { &empty };
        let new = || PartitionLog::defined(&self.house.shared, first, at, self.options.clone());
        let partition = self.partitions.entry(d.key).or_insert_with(new).clone();
        if at < partition.lock().stored.applied {
            return Ok(partition);
        }
        let end = partition.log_end_offset();
        // What a later run of the node had found counts: it wrote on from there.
        if d.end_offset < end {
            let (segment, position) = (d.active_base, d.active_position);
            self.truncated(&partition, d.end_offset);
            partition.apply_truncation(TruncationPoint { end: d.end_offset, segment, position })?;
            self.rolled_back = true;
        }
        if d.end_offset > end {
            let what = format!("the log continues at offset {} but ended at {end}", d.end_offset);
            self.misses(&partition, at, &what);
        } else {
            self.abandoned.remove(&d.key);
            partition.replay_log_start(d.log_start);
        }
        Ok(partition)
    }

    /// What follows of a partition can't be used.
    fn give_up(&mut self, partition: &Arc<PartitionLog>, at: JournalPosition, what: &str) {
        self.abandoned.insert(partition.key(), at);
        self.fault(at.file, at.position, Some(partition.clone()), what);
    }

    /// An entry doesn't continue its log: one before it is missing.
    fn misses(&mut self, partition: &Arc<PartitionLog>, at: JournalPosition, what: &str) {
        self.give_up(partition, at, what);
        let applied = partition.lock().applied;
        if let Some(fault) = self.faults.last_mut() {
            fault.since = Some(applied);
        }
    }

    /// True if a batch at `offset` continues the log.
    fn continues(&mut self, partition: &Arc<PartitionLog>, offset: i64, at: JournalPosition) -> bool {
        let end = partition.log_end_offset();
        // A follower's log may have gaps that compaction left; where the journal has one, they can't be told
        // apart.
        if offset == end || (offset > end && !self.gap) {
            return true;
        }
        let what = format!("batch base offset {offset} does not follow log end offset {end}");
        self.misses(partition, at, &what);
        false
    }

    /// The log gets a batch. If that begins a segment after a cut, nothing comes to lie where the journal has what
    /// was cut off.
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
            partition.replay_batch(&header, payload, roll, end);
            self.summary.batches += 1;
        }
    }

    /// A batch that went straight to its segment: is it there?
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
        if let Some(what) = partition.check_direct(&header, payload, roll)? {
            let whose = Some(partition.clone());
            let fault =
                ReplayFault { flaw: RecoveryFinding::MarkedBatch, at, partition: whose, since: None, what };
            let (segment, position) = partition.replay_location(&header, roll);
            let truncation = TruncationPoint { end: header.base_offset, segment, position };
            let suspects = self.suspects.entry(partition.key()).or_default();
            suspects.push(MissingBatch { fault, truncation, header });
        }
        self.goes_on(partition, roll);
        partition.replay_batch(&header, Bytes::new(), roll, end);
        self.summary.batches += 1;
        Ok(())
    }

    /// The log was cut to `to`: what could not be read above it no longer matters.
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

    /// The log was thrown away: nothing that could not be read of it matters any more.
    fn on_reset(&mut self, key: &PartitionKey) {
        self.suspects.remove(key);
        self.abandoned.remove(key);
        self.faults.retain(|f| f.partition.as_ref().is_none_or(|p| p.key() != *key));
    }

    /// What ought to be in segments and isn't.
    fn judge_suspects(&mut self) -> Result<(), LogError> {
        for (key, suspects) in std::mem::take(&mut self.suspects) {
            let Some(partition) = self.partitions.get(&key).cloned() else { continue };
            let log_start = partition.log_start_offset();
            for MissingBatch { fault, truncation, header } in suspects {
                let is_below = header.last_offset() < log_start;
                let extent = if is_below { LogCoverage::Outside } else { LogCoverage::Inside };
                match decide(fault.flaw, extent, fault.at < self.flushed) {
                    RecoveryAction::Keep => {
                        partition.write_placeholder(truncation.segment, truncation.position, &header)?;
                        continue;
                    }
                    RecoveryAction::Truncate => drop(partition.apply_truncation(truncation)?),
                    RecoveryAction::Offline => {}
                }
                // Where the first one is missing, those behind it tell nothing new.
                self.faults.push(fault);
                break;
            }
        }
        Ok(())
    }

    /// Keeps the memory that the replay takes within its limit, and tells how far it is.
    fn relieve(&mut self, read_to: JournalPosition) -> Result<(), LogError> {
        use std::sync::atomic::Ordering::Relaxed;
        let house = self.house;
        let unspilled = || house.shared.counters.unspilled.load(Relaxed);
        if unspilled() > self.relieve_at.max(house.journal.memory_limit() / 2) {
            house.spill_those(|log| {
                self.last_truncations.get(&log.key()).is_none_or(|truncation| *truncation < read_to)
            });
            // Nobody reads yet: no cache is kept.
            for partition in house.partitions.changed() {
                partition.evict(i64::MAX);
            }
            if house.storage.is_poisoned() {
                return Err(LogError::Refused("failed to write segments".to_owned()));
            }
            // A full disk may have taken nothing. To try again with each entry would take very long.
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

    /// Tells what was torn from what is damaged: what had been flushed was there for good. Gives the damaged
    /// files.
    fn judge(&mut self) -> Vec<u64> {
        let mut damaged = Vec::new();
        let mut faults = std::mem::take(&mut self.faults);
        faults.sort_by_key(|f| f.at);
        // Places that had been flushed, and of which nobody can say whose they were.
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
                        "the journal is corrupt in {location}, which had been fsynced: {}; the partition \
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
