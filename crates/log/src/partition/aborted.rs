//! The aborted transactions of a log, for readers and for compaction.

use std::collections::HashMap;
use std::io;
use std::path::PathBuf;

use chronik_records::BatchHeader;

use super::PartitionLog;
use super::cached::{ReadMode, ReadOutcome, would_block};
use super::read::ATTEMPTS;
use crate::disk;
use crate::error::LogError;
use crate::producers::aborted::{Aborted, AbortedFile};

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

impl PartitionLog {
    /// Reads for a `read_committed` consumer: like [`PartitionLog::read`], but only up to the last stable offset, and
    /// with the aborted transactions that may overlap the result.
    ///
    /// # Errors
    /// As [`PartitionLog::read`].
    pub fn read_committed(
        &self,
        offset: i64,
        max_bytes: usize,
        upper_bound: i64,
        at_least_one: bool,
    ) -> ReadOutcome {
        self.read_committed_in(ReadMode::Blocking, offset, max_bytes, upper_bound, at_least_one)
    }

    pub(super) fn read_committed_in(
        &self,
        mode: ReadMode,
        offset: i64,
        max_bytes: usize,
        upper_bound: i64,
        at_least_one: bool,
    ) -> ReadOutcome {
        loop {
            let version = self.lock().reads.version();
            let stable = self.last_stable_offset().min(upper_bound);
            let plan = self.read_in(mode, offset, max_bytes, stable, at_least_one)?;
            let aborted = self.aborted_transactions_in(mode, offset, plan.next_offset)?;
            // Compaction and DeleteRecords forget a transaction after removing its records, and the records just read
            // may predate that removal.
            if self.lock().reads.version() == version && self.log_start_offset() <= offset {
                return Ok((plan, aborted));
            }
        }
    }

    /// Returns the aborted transactions with records or a marker in `from..to`, a range without open transactions. Call
    /// this after reading the records; [`PartitionLog::read_committed`] does both.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub fn aborted_transactions(&self, from: i64, to: i64) -> Result<Vec<AbortedTransaction>, LogError> {
        self.aborted_transactions_in(ReadMode::Blocking, from, to)
    }

    /// Like [`PartitionLog::aborted_transactions`], with the offset of each one's marker.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub fn aborted_with_markers(
        &self,
        from: i64,
        to: i64,
    ) -> Result<Vec<(AbortedTransaction, i64)>, LogError> {
        let aborted = self.aborted_between(ReadMode::Blocking, from, to)?.into_iter();
        Ok(aborted
            .map(|a| (AbortedTransaction { producer_id: a.producer_id, first_offset: a.first }, a.marker))
            .collect())
    }

    fn aborted_transactions_in(
        &self,
        mode: ReadMode,
        from: i64,
        to: i64,
    ) -> Result<Vec<AbortedTransaction>, LogError> {
        let aborted = self.aborted_between(mode, from, to)?;
        let named = aborted.iter();
        let named = named.map(|a| AbortedTransaction { producer_id: a.producer_id, first_offset: a.first });
        Ok(named.collect())
    }

    /// Returns the aborted ranges in `from..to`, for compaction.
    pub(crate) fn aborted_ranges(&self, from: i64, to: i64) -> Result<AbortedRanges, LogError> {
        let mut ranges = AbortedRanges::default();
        for aborted in self.aborted_between(ReadMode::Blocking, from, to)? {
            ranges.0.entry(aborted.producer_id).or_default().push((aborted.first, aborted.marker));
        }
        Ok(ranges)
    }

    /// Returns the aborted transactions in marker order.
    fn aborted_between(&self, mode: ReadMode, from: i64, to: i64) -> Result<Vec<Aborted>, LogError> {
        let mut attempts = 0;
        loop {
            let (files, recent) = {
                let state = self.lock();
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
            let stored = files.iter().map(|file| self.read_aborted(file)).collect::<Result<Vec<_>, _>>();
            match stored {
                Ok(stored) => {
                    let stored = stored.into_iter().flatten();
                    let mut all: Vec<_> = stored.filter(|a| a.marker >= from && a.first < to).collect();
                    all.extend(recent);
                    return Ok(all);
                }
                Err(error) if attempts == ATTEMPTS || is_system_error(&error) => {
                    return Err(LogError::io("read the aborted transaction index in", self.dir())(error));
                }
                // Retention or compaction removed a file concurrently, or it is corrupt.
                Err(_) => self.rebuild_aborted(&files)?,
            }
            attempts += 1;
        }
    }

    fn aborted_path(&self, file: &AbortedFile) -> PathBuf {
        self.dir().join(format!("{:020}{ABORTED}", file.first_marker))
    }

    fn read_aborted(&self, file: &AbortedFile) -> io::Result<Vec<Aborted>> {
        let bytes = disk::read_file(&*self.shared.disk, &self.aborted_path(file), MOST_BYTES)?;
        decode(&bytes).ok_or_else(|| io::Error::from(io::ErrorKind::InvalidData))
    }

    fn write_aborted(&self, file: &AbortedFile, aborted: &[Aborted]) -> Result<(), LogError> {
        let path = self.aborted_path(file);
        disk::replace_file(&*self.shared.disk, &path, &encode(aborted), true)
            .map_err(LogError::io("write", path))
    }

    /// Rebuilds unreadable files that still belong to the log.
    fn rebuild_aborted(&self, files: &[AbortedFile]) -> Result<(), LogError> {
        let _io = self.lock_io();
        let known = self.lock().head.producers.transactions.aborted.files.clone();
        let is_bad = |file: &&AbortedFile| known.contains(file) && self.read_aborted(file).is_err();
        let bad: Vec<_> = files.iter().filter(is_bad).collect();
        if bad.is_empty() {
            return Ok(());
        }
        tracing::warn!(partition = %self.key(), "rebuilding the aborted transaction index from the segments");
        let learned = self.read_transactions().map_err(|e| self.damage(e))?;
        for file in bad {
            let markers = file.first_marker..=file.last_marker;
            let recent = learned.transactions.aborted.recent.iter();
            let aborted: Vec<_> = recent.filter(|a| markers.contains(&a.marker)).copied().collect();
            self.write_aborted(file, &aborted)?;
        }
        Ok(())
    }

    /// Spills aborted transactions to a file if too many are in memory. The caller holds the I/O lock.
    pub(crate) fn spill_aborted(&self) -> Result<(), LogError> {
        let most = self.shared.options.aborted_in_memory;
        let over = {
            let state = self.lock();
            let transactions = &state.head.producers.transactions;
            // A truncation below this offset rebuilds all transaction state.
            let settled = transactions.forgotten_to().min(state.segments.stored().end);
            if transactions.is_unsure() { Vec::new() } else { transactions.aborted.too_many(most, settled) }
        };
        let Some(file) = AbortedFile::of(&over).filter(|_| over.len() > most / 4) else { return Ok(()) };
        self.write_aborted(&file, &over)?;
        self.lock().head.producers.transactions.aborted.moved(file);
        Ok(())
    }

    /// Forgets the transactions with these sorted markers, whose records compaction has removed.
    pub(crate) fn forget_aborted(&self, markers: &[i64]) -> Result<(), LogError> {
        let (Some(first), Some(last)) = (markers.first(), markers.last()) else { return Ok(()) };
        let is_left = |aborted: &Aborted| markers.binary_search(&aborted.marker).is_err();
        let _io = self.lock_io();
        let files = {
            let mut state = self.lock();
            let aborted = &mut state.head.producers.transactions.aborted;
            aborted.recent.retain(is_left);
            aborted.files.clone()
        };
        for file in files.iter().filter(|file| file.first_marker <= *last && file.last_marker >= *first) {
            let mut aborted = match self.read_aborted(file) {
                Ok(aborted) => aborted,
                // The file may be intact, and would keep listing these transactions.
                Err(error) if is_system_error(&error) => {
                    return Err(LogError::io("read", self.aborted_path(file))(error));
                }
                // The file is rebuilt on demand, without the removed transactions.
                Err(_) => continue,
            };
            let before = aborted.len();
            aborted.retain(is_left);
            if aborted.is_empty() {
                self.lock().head.producers.transactions.aborted.files.retain(|known| known != file);
                self.remove_files(&[*file])?;
            } else if aborted.len() < before {
                self.write_aborted(file, &aborted)?;
            }
        }
        Ok(())
    }

    /// Removes files that only cover offsets below `start`. The caller holds the I/O lock.
    pub(crate) fn remove_old_aborted_files(&self, start: i64) -> Result<(), LogError> {
        let old = self.lock().head.producers.transactions.aborted.take_old_files(start);
        self.remove_files(&old)
    }

    fn remove_files(&self, files: &[AbortedFile]) -> Result<(), LogError> {
        for path in files.iter().map(|file| self.aborted_path(file)) {
            self.shared.disk.remove(&path).map_err(LogError::io("remove", path))?;
        }
        Ok(())
    }

    /// Removes all aborted transaction files, once their contents are in memory.
    pub(crate) fn remove_aborted_files(&self) -> io::Result<()> {
        let (disk, dir) = (&*self.shared.disk, self.dir());
        for name in disk.list(&dir)?.iter().filter(|name| name.ends_with(ABORTED)) {
            disk.remove(&dir.join(name))?;
        }
        Ok(())
    }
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
        std::fs::create_dir_all(log.aborted_path(&file).join("folder")).unwrap();
        assert!(log.forget_aborted(&[5]).is_err());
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
