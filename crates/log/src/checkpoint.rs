//! The checkpoint file: the state of each partition, so that recovery reads neither segments nor older journal files.
//!
//! The file is a sequence of blocks, each holding the changes since the previous one. Incomplete blocks are ignored.
//! When the file has doubled in size, it is rewritten and replaced atomically.

use std::cell::Cell;
use std::collections::HashMap;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronik_base::{ByteReader, Capacity, CodecError, LittleEndian};
use chronik_files::Steps;

use crate::disk::{Disk, DiskFile, OpenMode};
use crate::entry::JournalPosition;
use crate::error::LogError;
use crate::ids::PartitionKey;
use crate::index::IndexCursor;
use crate::producers::TransactionRange;
use crate::producers::aborted::{Aborted, AbortedFile, AbortedIndex};
use crate::producers::snapshot::ProducerSnapshot;
use crate::producers::transactions::{CompletedTransaction, PartitionTransactions};

const MAGIC: [u8; 8] = *b"CHRCKPT1";
const BLOCK_MAGIC: u32 = 0x4b4c_4243;
/// Size of a block header: magic, length, CRC.
const BLOCK_HEADER: usize = 12;
/// A block takes no further records at this size, because its length field has 32 bits.
const BLOCK_BYTES: Capacity = Capacity::new(1 << 30, 1);
/// Record tags: the partition is deleted, present, or present with transaction state.
const DELETED: u8 = 0;
const PRESENT: u8 = 1;
const HAS_TRANSACTIONS: u8 = 2;
/// The file is rewritten once it has grown by its initial size plus this many bytes.
const SLACK: Capacity<u64> = Capacity::new(1 << 20, 500);
/// A block is written in pieces of about this many bytes.
const WRITE_BYTES: Capacity = Capacity::new(256 << 10, 100);

/// The checkpointed state of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PartitionCheckpoint {
    pub(crate) log_start: i64,
    pub(crate) end: i64,
    pub(crate) segment: i64,
    pub(crate) position: u64,
    pub(crate) created_ms: i64,
    pub(crate) index: IndexCursor,
    pub(crate) sealed_bytes: u64,
    pub(crate) applied: JournalPosition,
    pub(crate) cleaned_to: i64,
    pub(crate) cleaned_horizon_ms: i64,
    pub(crate) epochs: Vec<(i32, i64)>,
    pub(crate) producers: ProducerSnapshot,
    pub(crate) transactions: PartitionTransactions,
    /// Why the partition is offline, if it is.
    pub(crate) offline: Option<String>,
}

/// One block of the checkpoint file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Block {
    /// The first journal file that recovery must replay.
    pub(crate) replay_from: u64,
    /// Whether the block was written by a clean shutdown.
    pub(crate) clean: bool,
    /// The state of each partition; `None` if it was deleted.
    pub(crate) records: Vec<(PartitionKey, Option<PartitionCheckpoint>)>,
}

/// Receives encoded bytes incrementally.
type Sink<'a> = &'a mut dyn FnMut(&[u8]);

fn write_record(sink: Sink<'_>, key: &PartitionKey, record: Option<&PartitionCheckpoint>) {
    let mut out = Vec::new();
    put_record(&mut out, key, record);
    sink(&out);
    let Some(record) = record else { return };
    record.producers.write(record.has_transactions(), sink);
    if record.has_transactions() {
        out.clear();
        put_transactions(&mut out, record);
        sink(&out);
    }
}

/// Encodes the part of a record that precedes its producers.
fn put_record(out: &mut Vec<u8>, key: &PartitionKey, record: Option<&PartitionCheckpoint>) {
    out.push(match record {
        None => DELETED,
        Some(r) if r.has_transactions() => HAS_TRANSACTIONS,
        Some(_) => PRESENT,
    });
    out.extend_from_slice(&key.topic_id.0);
    out.extend_from_slice(&key.partition.to_le_bytes());
    let Some(r) = record else { return };
    for n in [
        r.log_start,
        r.end,
        r.segment,
        r.created_ms,
        r.index.max_timestamp,
        r.cleaned_to,
        r.cleaned_horizon_ms,
    ] {
        out.extend_from_slice(&n.to_le_bytes());
    }
    let (index, at) = (r.index, r.applied);
    for n in [r.position, index.count, index.last_position, r.sealed_bytes, at.file, at.position] {
        out.extend_from_slice(&n.to_le_bytes());
    }
    let offline = r.offline.as_deref().unwrap_or_default().as_bytes();
    out.extend_from_slice(&(offline.len() as u32).to_le_bytes());
    out.extend_from_slice(offline);
    out.extend_from_slice(&(r.epochs.len() as u32).to_le_bytes());
    for (epoch, start) in &r.epochs {
        out.extend_from_slice(&epoch.to_le_bytes());
        out.extend_from_slice(&start.to_le_bytes());
    }
}

fn put_transactions(out: &mut Vec<u8>, r: &PartitionCheckpoint) {
    out.extend_from_slice(&r.transactions.forgotten_to().to_le_bytes());
    out.extend_from_slice(&(r.transactions.ended().len() as u32).to_le_bytes());
    for ended in r.transactions.ended() {
        out.extend_from_slice(&ended.producer_id.to_le_bytes());
        out.extend_from_slice(&ended.epoch.to_le_bytes());
        for n in [ended.records.first, ended.records.last, ended.marker] {
            out.extend_from_slice(&n.to_le_bytes());
        }
    }
    let AbortedIndex { files, recent } = &r.transactions.aborted;
    out.extend_from_slice(&(files.len() as u32).to_le_bytes());
    for file in files {
        for n in [file.first_marker, file.last_marker, file.first] {
            out.extend_from_slice(&n.to_le_bytes());
        }
    }
    out.extend_from_slice(&(recent.len() as u32).to_le_bytes());
    for aborted in recent {
        for n in [aborted.producer_id, aborted.first, aborted.marker] {
            out.extend_from_slice(&n.to_le_bytes());
        }
    }
}

impl PartitionCheckpoint {
    fn has_transactions(&self) -> bool {
        !self.transactions.is_empty() || self.producers.has_transactions()
    }
}

type CheckpointReader<'a> = ByteReader<&'a [u8], LittleEndian>;

fn read_record(
    input: &mut CheckpointReader<'_>,
) -> Result<(PartitionKey, Option<PartitionCheckpoint>), CodecError> {
    let kind = input.u8("a record's kind")?;
    let key = PartitionKey { topic_id: input.uuid("topic_id")?, partition: input.i32("partition")? };
    match kind {
        DELETED => return Ok((key, None)),
        PRESENT | HAS_TRANSACTIONS => {}
        kind => return Err(CodecError::UnknownKind { what: "the record", kind }),
    }
    // The fields are in their stored order.
    let (log_start, end) = (input.i64("log_start")?, input.i64("end")?);
    let (segment, created_ms) = (input.i64("segment")?, input.i64("created_ms")?);
    let max_timestamp = input.i64("max_timestamp")?;
    let record = PartitionCheckpoint {
        log_start,
        end,
        segment,
        created_ms,
        cleaned_to: input.i64("cleaned_to")?,
        cleaned_horizon_ms: input.i64("cleaned_horizon_ms")?,
        position: input.u64("position")?,
        index: IndexCursor {
            count: input.u64("count")?,
            last_position: input.u64("last_position")?,
            max_timestamp,
        },
        sealed_bytes: input.u64("sealed_bytes")?,
        applied: JournalPosition { file: input.u64("applied")?, position: input.u64("applied")? },
        offline: Some(String::from_utf8_lossy(input.blob("offline")?).into_owned())
            .filter(|why| !why.is_empty()),
        epochs: input.list("epochs", |input| Ok((input.i32("an epoch")?, input.i64("an epoch's start")?)))?,
        producers: ProducerSnapshot::read(input.unread(), kind == HAS_TRANSACTIONS)
            .ok_or(CodecError::Malformed("producers"))?,
        transactions: match kind {
            HAS_TRANSACTIONS => read_transactions(input)?,
            _ => PartitionTransactions::default(),
        },
    };
    Ok((key, Some(record)))
}

fn read_transactions(input: &mut CheckpointReader<'_>) -> Result<PartitionTransactions, CodecError> {
    let forgotten_to = input.i64("forgotten_to")?;
    let ended = input.list("completed transactions", |input| {
        let (producer_id, epoch) = (input.i64("producer_id")?, input.i16("epoch")?);
        let records = TransactionRange { first: input.i64("first")?, last: input.i64("last")? };
        Ok(CompletedTransaction { producer_id, epoch, records, marker: input.i64("marker")? })
    })?;
    let mut aborted = AbortedIndex::default();
    for _ in 0..input.count("files of aborted transactions")? {
        let (first_marker, last_marker) = (input.i64("first_marker")?, input.i64("last_marker")?);
        aborted.files.push(AbortedFile { first_marker, last_marker, first: input.i64("first")? });
    }
    for _ in 0..input.count("aborted transactions")? {
        let (producer_id, first) = (input.i64("producer_id")?, input.i64("first")?);
        aborted.recent.push_back(Aborted { producer_id, first, marker: input.i64("marker")? });
    }
    Ok(PartitionTransactions::restore(forgotten_to, ended, aborted))
}

fn read_block(payload: &[u8]) -> Result<Block, CodecError> {
    let mut input = CheckpointReader::new(payload);
    let (replay_from, clean) = (input.u64("replay_from")?, input.u8("clean")? != 0);
    let records = input.list("records", read_record)?;
    input.finish().map(|()| Block { replay_from, clean, records })
}

impl Block {
    /// Encodes the block, splitting it into several if the records exceed `most` bytes.
    ///
    /// All but the last of these keep the previous block's replay position, `replay_before`. If a crash tears the last
    /// one, recovery finds its changes in the journal.
    fn encode(&self, replay_before: u64, most: usize, sink: Sink<'_>) {
        let mut rest = &self.records[..];
        loop {
            // The header needs the length and the CRC. Encoding twice saves holding the block in memory.
            let (mut count, mut size, mut records_crc) = (0, 0, 0);
            while let Some((key, record)) = rest.get(count).filter(|_| size < most) {
                let mut measure = |bytes: &[u8]| {
                    size += bytes.len();
                    records_crc = crc32c::crc32c_append(records_crc, bytes);
                };
                write_record(&mut measure, key, record.as_ref());
                count += 1;
            }
            let records = rest.split_off(..count).unwrap_or_default();
            let (replay_from, clean) =
                if rest.is_empty() { (self.replay_from, self.clean) } else { (replay_before, false) };
            let head =
                [&replay_from.to_le_bytes()[..], &[u8::from(clean)], &(count as u32).to_le_bytes()].concat();
            let length = ((head.len() + size) as u32).to_le_bytes();
            let head_crc = crc32c::crc32c_append(crc32c::crc32c(&length), &head);
            let crc = crc32c::crc32c_combine(head_crc, records_crc, size);
            sink(&[&BLOCK_MAGIC.to_le_bytes()[..], &length, &crc.to_le_bytes(), &head].concat());
            for (key, record) in records {
                write_record(sink, key, record.as_ref());
            }
            if rest.is_empty() {
                return;
            }
        }
    }

    /// Writes `first` and then the block at `position`. Returns the position after it.
    fn write_at(
        &self,
        file: &dyn DiskFile,
        position: u64,
        first: &[u8],
        replay_before: u64,
    ) -> io::Result<u64> {
        let write = |position: u64, bytes: &[u8]| {
            file.write_at(&mut [IoSlice::new(bytes)], position).map(|()| position + bytes.len() as u64)
        };
        let (mut written, mut buffer) = (Ok(position), first.to_vec());
        self.encode(replay_before, BLOCK_BYTES.get(), &mut |bytes| {
            if buffer.len() >= WRITE_BYTES.get() {
                if let Ok(position) = written {
                    written = write(position, &buffer);
                }
                buffer.clear();
            }
            buffer.extend_from_slice(bytes);
        });
        write(written?, &buffer)
    }
}

/// Reads a checkpoint file one block at a time, so that superseded blocks do not accumulate in memory.
trait CheckpointSource {
    /// Reads `count` bytes at `position`, or fewer at the end of the file.
    fn read(&self, position: u64, count: usize) -> io::Result<Vec<u8>>;

    /// Returns the payload of the block at `position`, if the block is valid.
    fn payload(&self, position: u64) -> io::Result<Option<Vec<u8>>> {
        let header = self.read(position, BLOCK_HEADER)?;
        let mut header = CheckpointReader::new(&header);
        let (Ok(BLOCK_MAGIC), Ok(length), Ok(crc)) =
            (header.u32("magic"), header.u32("length"), header.u32("crc"))
        else {
            return Ok(None);
        };
        let payload = self.read(position + BLOCK_HEADER as u64, length as usize)?;
        let is_whole = payload.len() == length as usize
            && crc32c::crc32c_append(crc32c::crc32c(&length.to_le_bytes()), &payload) == crc;
        Ok(is_whole.then_some(payload))
    }
}

/// A file with its length.
impl CheckpointSource for (Arc<dyn DiskFile>, u64) {
    fn read(&self, position: u64, count: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; (count as u64).min(self.1.saturating_sub(position)) as usize];
        let read = self.0.read_at(&mut bytes, position)?;
        bytes.truncate(read);
        Ok(bytes)
    }
}

/// Replaces a file with the given first bytes, followed by a block.
struct WithBlock<'a> {
    disk: &'a dyn Disk,
    block: &'a Block,
    replay_before: u64,
    /// The length of the new file.
    length: Cell<u64>,
}

impl Steps for WithBlock<'_> {
    fn write(&self, path: &Path, first: &[u8], flush: bool) -> io::Result<()> {
        // An earlier attempt may have left a longer file.
        self.disk.remove(path)?;
        let file = self.disk.open(path, OpenMode::Create)?;
        self.length.set(self.block.write_at(&*file, 0, first, self.replay_before)?);
        if flush { file.sync_data() } else { Ok(()) }
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn flush_folder(&self, folder: &Path) -> io::Result<()> {
        self.disk.sync_dir(folder)
    }
}

/// The contents of a checkpoint file.
#[derive(Debug, Default)]
pub(crate) struct LoadedCheckpoint {
    pub(crate) records: HashMap<PartitionKey, PartitionCheckpoint>,
    pub(crate) replay_from: u64,
    pub(crate) clean: bool,
    /// Whether bytes follow the last valid block.
    pub(crate) broken: bool,
    /// Whether there is at least one valid block.
    pub(crate) found: bool,
}

/// The checkpoint file, open for appending blocks.
pub(crate) struct CheckpointFile {
    path: PathBuf,
    file: Option<Arc<dyn DiskFile>>,
    length: u64,
    /// The file's length when it was last rewritten.
    first_length: u64,
    /// The replay position in the last block.
    replay_from: u64,
}

impl CheckpointFile {
    /// Loads the checkpoint. The first block written afterwards replaces the file, so that nothing follows an invalid
    /// block.
    ///
    /// # Errors
    /// An I/O error occurred, or a newer version wrote the file.
    pub(crate) fn load(disk: &dyn Disk, root: &Path) -> Result<(Self, LoadedCheckpoint), LogError> {
        let path = root.join("checkpoint");
        let mut loaded = LoadedCheckpoint::default();
        let read = disk.open(&path, OpenMode::Read).and_then(|file| {
            let length = file.len()?;
            loaded.read(&(file, length))
        });
        match read {
            Ok(known) => known.map_err(|NewerFormat(at)| {
                LogError::newer(&path, at as u64, "unsupported checkpoint format")
            })?,
            Err(e) if e.kind() == io::ErrorKind::NotFound => {}
            Err(e) => return Err(LogError::io("read", path)(e)),
        }
        let replay_from = loaded.replay_from;
        Ok((Self { path, file: None, length: 0, first_length: 0, replay_from }, loaded))
    }

    /// Returns whether the next block rewrites the file, and so must contain all partitions.
    pub(crate) fn wants_all(&self) -> bool {
        self.file.is_none() || self.length > 2 * self.first_length + SLACK.get()
    }

    /// Returns the first journal file that recovery must replay, according to the last block.
    pub(crate) fn replay_from(&self) -> u64 {
        self.replay_from
    }

    /// Writes and fsyncs a block. Returns its size in bytes.
    pub(crate) fn write(&mut self, disk: &dyn Disk, block: &Block, all: bool) -> io::Result<u64> {
        if all {
            self.file = None;
            let new = WithBlock { disk, block, replay_before: self.replay_from, length: Cell::new(0) };
            chronik_files::replace_on(&new, &self.path, &MAGIC, true).map_err(|error| error.source)?;
            self.file = Some(disk.open(&self.path, OpenMode::Write)?);
            self.length = new.length.get();
            self.first_length = self.length;
            self.replay_from = block.replay_from;
            return Ok(self.length);
        }
        let Some(file) = &self.file else { return Ok(0) };
        // After an error the file is rewritten, so a partial block does no harm.
        let written = block.write_at(&**file, self.length, &[], self.replay_from);
        let end = written.and_then(|end| file.sync_data().map(|()| end)).inspect_err(|_| self.file = None)?;
        let length = end - self.length;
        self.length += length;
        self.replay_from = block.replay_from;
        Ok(length)
    }
}

/// The position of valid data in a newer format.
#[derive(Debug, PartialEq, Eq)]
struct NewerFormat(usize);

impl LoadedCheckpoint {
    fn read(&mut self, source: &impl CheckpointSource) -> io::Result<Result<(), NewerFormat>> {
        let magic = source.read(0, MAGIC.len())?;
        if magic[..] != MAGIC {
            self.broken = true;
            let name = MAGIC.split_last().map_or(&[][..], |(_, name)| name);
            // A power loss leaves zeros, never another version number.
            let version = magic.strip_prefix(name).and_then(<[u8]>::first);
            return Ok(if version.is_some_and(u8::is_ascii_digit) { Err(NewerFormat(0)) } else { Ok(()) });
        }
        let mut position = MAGIC.len();
        while let Some(payload) = source.payload(position as u64)? {
            let length = BLOCK_HEADER + payload.len();
            let Ok(block) = read_block(&payload) else {
                return Ok(Err(NewerFormat(position)));
            };
            position += length;
            self.found = true;
            self.replay_from = block.replay_from;
            self.clean = block.clean;
            for (key, record) in block.records {
                match record {
                    Some(record) => self.records.insert(key, record),
                    None => self.records.remove(&key),
                };
            }
        }
        self.broken = !source.read(position as u64, 1)?.is_empty();
        Ok(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use std::borrow::Cow;

    use super::*;
    use crate::producers::{BatchMark, ProducerEntry};

    impl CheckpointSource for &[u8] {
        fn read(&self, position: u64, count: usize) -> io::Result<Vec<u8>> {
            Ok(self.iter().skip(position as usize).take(count).copied().collect())
        }
    }

    impl Block {
        fn bytes(&self, replay_before: u64, most: usize) -> Vec<u8> {
            let mut all = Vec::new();
            self.encode(replay_before, most, &mut |bytes| all.extend_from_slice(bytes));
            all
        }
    }

    impl LoadedCheckpoint {
        fn parse(&mut self, bytes: &[u8]) -> Result<(), NewerFormat> {
            self.read(&bytes).unwrap()
        }
    }

    fn producer() -> ProducerEntry {
        let batch = BatchMark { first_sequence: 1, last_sequence: 2, base_offset: 3, last_offset: 4 };
        ProducerEntry::new(6, 7, vec![batch])
    }

    fn snapshot(ids: std::ops::Range<i64>, producer: &ProducerEntry) -> ProducerSnapshot {
        ProducerSnapshot::new(ids.map(|id| (id, Cow::Borrowed(producer))))
    }

    fn record(end: i64) -> PartitionCheckpoint {
        PartitionCheckpoint {
            log_start: 1,
            end,
            segment: 3,
            position: 4,
            created_ms: 5,
            index: IndexCursor { count: 6, last_position: 7, max_timestamp: 8 },
            sealed_bytes: 9,
            applied: JournalPosition { file: 10, position: 11 },
            cleaned_to: 12,
            cleaned_horizon_ms: 13,
            epochs: vec![(1, 2), (3, 4)],
            producers: snapshot(5..6, &producer()),
            transactions: PartitionTransactions::default(),
            offline: Some("damaged".to_owned()),
        }
    }

    fn key(n: i32) -> PartitionKey {
        PartitionKey { topic_id: chronik_base::Uuid([9; 16]), partition: n }
    }

    fn with_transactions() -> PartitionCheckpoint {
        let mut record = record(200);
        let mut producer = producer();
        producer.transaction = Some(TransactionRange { first: 14, last: 15 });
        producer.coordinator_epoch = 16;
        producer.from_zero = true;
        record.producers = snapshot(5..6, &producer);
        let ended = CompletedTransaction {
            producer_id: 17,
            epoch: 18,
            records: TransactionRange { first: 19, last: 20 },
            marker: 21,
        };
        let aborted = AbortedIndex {
            files: vec![AbortedFile { first_marker: 22, last_marker: 23, first: 24 }],
            recent: [Aborted { producer_id: 25, first: 26, marker: 27 }].into(),
        };
        record.transactions = PartitionTransactions::restore(28, vec![ended], aborted);
        record
    }

    #[test]
    fn later_blocks_count_and_broken_ones_do_not() {
        let first = Block {
            replay_from: 1,
            clean: false,
            records: vec![(key(0), Some(record(2))), (key(1), Some(record(3)))],
        };
        let last = with_transactions();
        let second = Block {
            replay_from: 5,
            clean: true,
            records: vec![(key(0), None), (key(1), Some(last.clone()))],
        };
        let mut bytes = MAGIC.to_vec();
        bytes.extend(first.bytes(1, usize::MAX));
        let end_of_first = bytes.len();
        bytes.extend(second.bytes(1, usize::MAX));

        let mut loaded = LoadedCheckpoint::default();
        loaded.parse(&bytes).unwrap();
        assert!(loaded.clean && !loaded.broken && loaded.found);
        assert_eq!(loaded.replay_from, 5);
        assert_eq!(loaded.records.get(&key(1)), Some(&last));
        assert_eq!(loaded.records.len(), 1);

        for cut in end_of_first + 1..bytes.len() {
            let mut loaded = LoadedCheckpoint::default();
            loaded.parse(&bytes[..cut]).unwrap();
            assert!(loaded.broken && !loaded.clean);
            assert_eq!(loaded.replay_from, 1);
            assert_eq!(loaded.records.len(), 2);
        }
        for flip in end_of_first..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[flip] ^= 1;
            let mut loaded = LoadedCheckpoint::default();
            loaded.parse(&flipped).unwrap();
            assert!(loaded.broken, "byte {flip}");
        }
    }

    #[test]
    fn a_block_that_takes_several_writes_is_read_back() {
        let (folder, disk) = (tempfile::tempdir().unwrap(), crate::disk::OsDisk);
        let large =
            PartitionCheckpoint { producers: snapshot(0..10_000, &producer()), ..with_transactions() };
        let block = |n| Block { replay_from: 1, clean: true, records: vec![(key(n), Some(large.clone()))] };
        let (mut file, _) = CheckpointFile::load(&disk, folder.path()).unwrap();
        let written =
            file.write(&disk, &block(0), true).unwrap() + file.write(&disk, &block(1), false).unwrap();
        assert_eq!(written, disk.file_len(&folder.path().join("checkpoint")).unwrap());
        let (_, loaded) = CheckpointFile::load(&disk, folder.path()).unwrap();
        assert!(!loaded.broken);
        assert_eq!(loaded.records, [(key(0), large.clone()), (key(1), large)].into());
    }

    #[test]
    fn what_is_too_much_for_a_block_goes_into_several() {
        let records = (0..5).map(|n| (key(n), Some(record(i64::from(n)))));
        let block = Block { replay_from: 9, clean: true, records: records.collect() };
        // A single record exceeds the limit.
        let bytes = [&MAGIC[..], &block.bytes(7, 10)].concat();
        assert!(bytes.len() > MAGIC.len() + block.bytes(7, usize::MAX).len());
        let mut known = 0;
        for end in MAGIC.len()..=bytes.len() {
            let mut loaded = LoadedCheckpoint::default();
            loaded.parse(&bytes[..end]).unwrap();
            assert!(loaded.records.len() == known || loaded.records.len() == known + 1);
            known = loaded.records.len();
            let (replay_from, clean) = if known == 5 { (9, true) } else { (7, false) };
            if known > 0 {
                assert_eq!((loaded.replay_from, loaded.clean), (replay_from, clean), "{end}");
            }
        }
        assert_eq!(known, 5);
    }

    #[test]
    fn another_form_takes_a_new_format() {
        let sorts =
            [("checkpoint block", record(2)), ("checkpoint block with transactions", with_transactions())];
        for (sort, first) in sorts {
            let records = vec![(key(0), Some(first)), (key(1), None)];
            let block = Block { replay_from: 1, clean: true, records }.bytes(1, usize::MAX);
            let today = format!("CRC-32C {:08x}", crc32c::crc32c(&block));
            assert_eq!(crate::formats::brought(sort).last(), Some(&today), "{}", crate::formats::HOW);
        }
    }

    #[test]
    fn what_a_later_version_wrote_is_not_taken_for_a_torn_end() {
        let whole = |payload: &[u8]| {
            let length = (payload.len() as u32).to_le_bytes();
            let crc = crc32c::crc32c_append(crc32c::crc32c(&length), payload);
            [&BLOCK_MAGIC.to_le_bytes()[..], &length, &crc.to_le_bytes(), payload].concat()
        };
        let block = Block { replay_from: 1, clean: true, records: vec![(key(0), Some(record(2)))] };
        let block = block.bytes(1, usize::MAX);
        let first = [&MAGIC[..], &block].concat();
        // An extra field at the end of the block.
        let longer = whole(&[&block[BLOCK_HEADER..], &[7]].concat());
        let read = |bytes: &[u8]| LoadedCheckpoint::default().parse(bytes);
        assert_eq!(read(&[&first[..], &longer].concat()), Err(NewerFormat(first.len())));
        assert_eq!(read(b"CHRCKPT2 and more"), Err(NewerFormat(0)));
        assert_eq!(read(b"CHRCKPT\0\0\0"), Ok(()));
        assert_eq!(read(&[0; 100]), Ok(()));
    }
}
