//! The aborted transactions of a log, for readers and for compaction.

use std::collections::HashMap;
use std::io;
use std::path::PathBuf;

use chronik_records::BatchHeader;

use super::files::segment_file;
use super::read_file::{ReadMode, would_block};
use crate::disk;
use crate::disk::OpenMode;
use crate::error::LogError;
use crate::partition::faults::{ATTEMPTS, on_read_error};
use crate::partition::log::PartitionLog;
use crate::producers::PartitionProducers;
use crate::producers::aborted::{Aborted, AbortedFile};
use crate::segment::Scanner;

/// Magic number and suffix of aborted transaction files.
const MAGIC: [u8; 8] = *b"CHRABRT1";

const ABORTED: &str = ".aborted";

/// Maximum file size.
const MOST_BYTES: u64 = 1 << 30;

/// An aborted transaction, as listed in a `read_committed` fetch response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    /// The producer's id.
    pub producer_id: i64,
    /// Offset of the transaction's first record in the partition.
    pub first_offset: i64,
}

/// The offset ranges of each producer's aborted transactions, in log order.
#[derive(Default)]
pub(crate) struct AbortedRanges(HashMap<i64, Vec<(i64, i64)>>);

impl AbortedRanges {
    /// Returns whether a batch belongs to an aborted transaction.
    pub(crate) fn contain(&self, batch: &BatchHeader) -> bool {
        if !batch.attributes.is_transactional() {
            return false;
        }
        let Some(ranges) = self.0.get(&batch.producer_id) else { return false };
        let after = ranges.partition_point(|(first, _)| *first <= batch.base_offset);
        let range = after.checked_sub(1).and_then(|i| ranges.get(i));
        range.is_some_and(|(_, marker)| batch.base_offset < *marker)
    }
}

pub(crate) fn aborted_transactions_in(
    log: &PartitionLog,
    mode: ReadMode,
    from: i64,
    to: i64,
) -> Result<Vec<AbortedTransaction>, LogError> {
    let aborted = aborted_between(log, mode, from, to)?;
    let named = aborted.iter();
    let named = named.map(|a| AbortedTransaction { producer_id: a.producer_id, first_offset: a.first });
    Ok(named.collect())
}

/// Returns the aborted ranges in `from..to`, for compaction.
pub(crate) fn aborted_ranges(log: &PartitionLog, from: i64, to: i64) -> Result<AbortedRanges, LogError> {
    let mut ranges = AbortedRanges::default();
    for aborted in aborted_between(log, ReadMode::Blocking, from, to)? {
        ranges.0.entry(aborted.producer_id).or_default().push((aborted.first, aborted.marker));
    }
    Ok(ranges)
}

/// Returns the aborted transactions in marker order.
pub(crate) fn aborted_between(
    log: &PartitionLog,
    mode: ReadMode,
    from: i64,
    to: i64,
) -> Result<Vec<Aborted>, LogError> {
    let mut attempts = 0;
    loop {
        let (files, recent) = {
            let state = log.lock();
            let known = &state.head.producers.transactions.aborted;
            let files = known.files.iter().filter(|file| file.concerns(from, to)).copied();
            (files.collect::<Vec<_>>(), known.between(from, to).copied().collect::<Vec<_>>())
        };
        if files.is_empty() {
            return Ok(recent);
        }
        if mode.is_cached() {
            return Err(would_block());
        }
        let stored = files.iter().map(|file| read_aborted(log, file)).collect::<Result<Vec<_>, _>>();
        match stored {
            Ok(stored) => {
                let stored = stored.into_iter().flatten();
                let mut all: Vec<_> = stored.filter(|a| a.marker >= from && a.first < to).collect();
                all.extend(recent);
                return Ok(all);
            }
            Err(error) if attempts == ATTEMPTS || is_system_error(&error) => {
                return Err(LogError::io("read the aborted transaction index in", log.dir())(error));
            }
            // Retention or compaction removed a file concurrently, or it is corrupt.
            Err(_) => rebuild_aborted(log, &files)?,
        }
        attempts += 1;
    }
}

fn aborted_path(log: &PartitionLog, file: &AbortedFile) -> PathBuf {
    log.dir().join(format!("{:020}{ABORTED}", file.first_marker))
}

fn read_aborted(log: &PartitionLog, file: &AbortedFile) -> io::Result<Vec<Aborted>> {
    let bytes = disk::read_file(&*log.shared.disk, &aborted_path(log, file), MOST_BYTES)?;
    decode(&bytes).ok_or_else(|| io::Error::from(io::ErrorKind::InvalidData))
}

fn write_aborted(log: &PartitionLog, file: &AbortedFile, aborted: &[Aborted]) -> Result<(), LogError> {
    let path = aborted_path(log, file);
    disk::replace_file(&*log.shared.disk, &path, &encode(aborted), true).map_err(LogError::io("write", path))
}

/// Rebuilds unreadable files that still belong to the log.
fn rebuild_aborted(log: &PartitionLog, files: &[AbortedFile]) -> Result<(), LogError> {
    let _io = log.lock_io();
    let known = log.lock().head.producers.transactions.aborted.files.clone();
    let is_bad = |file: &&AbortedFile| known.contains(file) && read_aborted(log, file).is_err();
    let bad: Vec<_> = files.iter().filter(is_bad).collect();
    if bad.is_empty() {
        return Ok(());
    }
    tracing::warn!(partition = %log.key(), "rebuilding the aborted transaction index from the segments");
    let learned = read_transactions(log).map_err(|e| on_read_error(log, e))?;
    for file in bad {
        let markers = file.first_marker..=file.last_marker;
        let recent = learned.transactions.aborted.recent.iter();
        let aborted: Vec<_> = recent.filter(|a| markers.contains(&a.marker)).copied().collect();
        write_aborted(log, file, &aborted)?;
    }
    Ok(())
}

/// Spills aborted transactions to a file if too many are in memory. The caller holds the I/O lock.
pub(crate) fn spill_aborted(log: &PartitionLog) -> Result<(), LogError> {
    let most = log.shared.options.aborted_in_memory;
    let over = {
        let state = log.lock();
        let transactions = &state.head.producers.transactions;
        // A truncation below this offset rebuilds all transaction state.
        let settled = transactions.forgotten_to().min(state.segments.stored().end);
        if transactions.is_unsure() { Vec::new() } else { transactions.aborted.too_many(most, settled) }
    };
    let Some(file) = AbortedFile::of(&over).filter(|_| over.len() > most / 4) else { return Ok(()) };
    write_aborted(log, &file, &over)?;
    log.lock().head.producers.transactions.aborted.moved(file);
    Ok(())
}

/// Forgets the transactions with these sorted markers, whose records compaction has removed.
pub(crate) fn forget_aborted(log: &PartitionLog, markers: &[i64]) -> Result<(), LogError> {
    let (Some(first), Some(last)) = (markers.first(), markers.last()) else { return Ok(()) };
    let is_left = |aborted: &Aborted| markers.binary_search(&aborted.marker).is_err();
    let _io = log.lock_io();
    let files = {
        let mut state = log.lock();
        let aborted = &mut state.head.producers.transactions.aborted;
        aborted.recent.retain(is_left);
        aborted.files.clone()
    };
    for file in files.iter().filter(|file| file.first_marker <= *last && file.last_marker >= *first) {
        let mut aborted = match read_aborted(log, file) {
            Ok(aborted) => aborted,
            // The file may be intact, and would keep listing these transactions.
            Err(error) if is_system_error(&error) => {
                return Err(LogError::io("read", aborted_path(log, file))(error));
            }
            // The file is rebuilt on demand, without the removed transactions.
            Err(_) => continue,
        };
        let before = aborted.len();
        aborted.retain(is_left);
        if aborted.is_empty() {
            log.lock().head.producers.transactions.aborted.files.retain(|known| known != file);
            remove_files(log, &[*file])?;
        } else if aborted.len() < before {
            write_aborted(log, file, &aborted)?;
        }
    }
    Ok(())
}

/// Removes files that only cover offsets below `start`. The caller holds the I/O lock.
pub(super) fn remove_old_aborted_files(log: &PartitionLog, start: i64) -> Result<(), LogError> {
    let old = log.lock().head.producers.transactions.aborted.take_old_files(start);
    remove_files(log, &old)
}

fn remove_files(log: &PartitionLog, files: &[AbortedFile]) -> Result<(), LogError> {
    for path in files.iter().map(|file| aborted_path(log, file)) {
        log.shared.disk.remove(&path).map_err(LogError::io("remove", path))?;
    }
    Ok(())
}

/// Removes all aborted transaction files, once their contents are in memory.
pub(crate) fn remove_aborted_files(log: &PartitionLog) -> io::Result<()> {
    let (disk, dir) = (&*log.shared.disk, log.dir());
    for name in disk.list(&dir)?.iter().filter(|name| name.ends_with(ABORTED)) {
        disk.remove(&dir.join(name))?;
    }
    Ok(())
}

/// Returns whether the error is a lack of file descriptors or a disk failure, so that the file itself may be intact.
fn is_system_error(error: &io::Error) -> bool {
    !matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::InvalidData)
}

fn encode(aborted: &[Aborted]) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    for one in aborted {
        for n in [one.producer_id, one.first, one.marker] {
            bytes.extend_from_slice(&n.to_le_bytes());
        }
    }
    let crc = crc32c::crc32c(&bytes);
    bytes.extend_from_slice(&crc.to_le_bytes());
    bytes
}

fn decode(bytes: &[u8]) -> Option<Vec<Aborted>> {
    let (bytes, crc) = bytes.split_last_chunk::<4>()?;
    if crc32c::crc32c(bytes) != u32::from_le_bytes(*crc) {
        return None;
    }
    let (entries, rest) = bytes.strip_prefix(&MAGIC)?.as_chunks::<24>();
    let number = |entry: &[u8; 24], at| Some(i64::from_le_bytes(*entry.get(at..)?.first_chunk()?));
    let aborted = entries.iter().map(|entry| {
        let (producer_id, first, marker) = (number(entry, 0)?, number(entry, 8)?, number(entry, 16)?);
        Some(Aborted { producer_id, first, marker })
    });
    if rest.is_empty() { aborted.collect() } else { None }
}

/// Rebuilds producer state from the stored batches. The caller holds the I/O lock.
pub(crate) fn read_transactions(log: &PartitionLog) -> Result<PartitionProducers, LogError> {
    let segments: Vec<_> = log.lock().segments.all().collect();
    let (log_start, now_ms) = (log.log_start_offset(), log.shared.clock.wall_ms());
    let mut learned = PartitionProducers::default();
    for segment in segments {
        let path = log.segment_path(segment.base);
        let file = segment_file(log, segment.base, OpenMode::Read).map_err(LogError::io("open", &path))?;
        let mut scanner = Scanner::new(&*file, 0, segment.size);
        while let Some((position, header)) = scanner.next_header().map_err(|f| f.into_error(&path))? {
            if header.last_offset() < log_start {
                // A power loss may have corrupted this batch.
            } else if header.attributes.is_control() {
                scanner.back_to(position);
                if let Some((_, batch)) = scanner.next_batch().map_err(|f| f.into_error(&path))? {
                    learned.note_batch(&batch, now_ms);
                }
            } else {
                learned.note(&header, now_ms);
            }
        }
    }
    learned.transactions.shorten_history();
    Ok(learned)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manager::tests::a_log;

    /// As when too many files are open.
    #[test]
    fn a_file_that_can_not_be_read_now_is_not_left_as_it_is() {
        let (_folder, _manager, log) = a_log();
        let file = AbortedFile::of(&[Aborted { producer_id: 1, first: 2, marker: 5 }]).unwrap();
        log.lock().head.producers.transactions.aborted.files.push(file);
        // Reading a directory fails.
        std::fs::create_dir_all(aborted_path(&log, &file).join("folder")).unwrap();
        assert!(forget_aborted(&log, &[5]).is_err());
    }

    #[test]
    fn what_is_written_is_read_and_damage_is_seen() {
        let aborted = |n| Aborted { producer_id: n, first: 10 * n, marker: 10 * n + 5 };
        let all: Vec<Aborted> = (1..=3).map(aborted).collect();
        let bytes = encode(&all);
        let today = format!("CRC-32C {:08x}", crc32c::crc32c(&bytes));
        let known = crate::formats::brought("aborted transactions");
        assert_eq!(known.last(), Some(&today), "{}", crate::formats::HOW);
        assert_eq!(decode(&bytes), Some(all));
        assert_eq!(decode(&encode(&[])), Some(Vec::new()));
        for cut in 0..bytes.len() {
            assert_eq!(decode(&bytes[..cut]), None);
            let mut flipped = bytes.clone();
            flipped[cut] ^= 4;
            assert_eq!(decode(&flipped), None);
        }
    }
}
