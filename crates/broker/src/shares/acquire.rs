//! Reads the log for an acquisition.

use bytes::Bytes;
use chronik_base::{Capacity, Chunk, ErrorCode};
use chronik_coordinator::share_partition::{RecordAcquisition, SharePartition};
use chronik_log::{PartitionLog, ReadError};
use chronik_records::Batches;

use crate::replicas::{Partition, without_aborted};
use crate::util::chunks::join_chunks;

/// The size of one read.
const READ_BYTES: Capacity = Capacity::new(1 << 20, 100);
/// The maximum number of reads in one attempt, which holds the partition's lock.
const READS_MAX: usize = 64;

/// The batches that contain acquired records.
#[derive(Default)]
pub(super) struct AcquiredBatches {
    pub(super) chunks: Vec<Chunk>,
    pub(super) bytes: usize,
    /// Whether the attempt stopped at its work limit, for example in a long aborted transaction.
    pub(super) is_unfinished: bool,
}

/// Returns whole batches from `from`, without those of aborted transactions if `is_committed`, and the next offset.
pub(super) fn read_batches(
    log: &PartitionLog,
    (from, bound): (i64, i64),
    max_bytes: usize,
    at_least_one: bool,
    is_committed: bool,
) -> Result<(Bytes, i64), ErrorCode> {
    let read = match is_committed {
        true => log.read_committed(from, max_bytes, bound, at_least_one),
        false => log.read(from, max_bytes, bound, at_least_one).map(|plan| (plan, Vec::new())),
    };
    let (plan, aborted) = read.map_err(|error: ReadError| error.error_code())?;
    let bytes = join_chunks(&plan.chunks).map_err(|_| ErrorCode::KafkaStorageError)?;
    Ok((if aborted.is_empty() { bytes } else { without_aborted(&bytes, aborted).into() }, plan.next_offset))
}

/// Acquires records whose batches fit into `room` bytes. With `is_first`, the first batch may exceed that.
pub(super) fn acquire(
    partition: &Partition,
    machine: &mut SharePartition,
    acquisition: &mut RecordAcquisition,
    (room, is_first): (usize, bool),
    is_committed: bool,
) -> Result<AcquiredBatches, ErrorCode> {
    let log = &partition.log;
    let bound = if is_committed { partition.last_stable_offset() } else { partition.high_watermark() };
    let mut taken = AcquiredBatches::default();
    for _ in 0..READS_MAX {
        machine.skip(acquisition, log.log_start_offset() - 1);
        let Some(from) = machine.next_offset(acquisition).filter(|from| *from < bound) else {
            return Ok(taken);
        };
        let left = room.saturating_sub(taken.bytes);
        // Read only as far as the member wants records, or else one batch that reaches beyond that.
        let near = bound.min(from.saturating_add(acquisition.wanted));
        let read = read_batches(log, (from, near), left.min(READ_BYTES.get()), false, is_committed).and_then(
            |read| {
                if read.1 > from { Ok(read) } else { read_batches(log, (from, bound), 0, true, is_committed) }
            },
        );
        let (bytes, next_offset) = match read {
            Ok(read) => read,
            // Retention has just deleted the offset.
            Err(ErrorCode::OffsetOutOfRange) if from < log.log_start_offset() => continue,
            Err(_) if taken.bytes > 0 => return Ok(taken),
            Err(error) => return Err(error),
        };
        if next_offset <= from || (bytes.len() > left && !(is_first && taken.bytes == 0)) {
            return Ok(taken);
        }
        for batch in Batches::new(&bytes) {
            let Ok(batch) = batch else {
                return if taken.bytes > 0 { Ok(taken) } else { Err(ErrorCode::CorruptMessage) };
            };
            let header = batch.header();
            if header.attributes.is_control() {
                machine.skip(acquisition, header.last_offset());
            } else if machine.offer(acquisition, header.base_offset, header.last_offset()) {
                taken.bytes += batch.bytes().len();
                taken.chunks.push(Chunk::Bytes(bytes.slice_ref(batch.bytes())));
            }
        }
        machine.skip(acquisition, next_offset - 1);
    }
    taken.is_unfinished = true;
    Ok(taken)
}
