//! Reads the log for an acquisition.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::{Capacity, Chunk, ErrorCode};
use chronik_coordinator::share_partition::RecordAcquisition;
use chronik_log::{ReadOutcome, ReadRequest, join_chunks};
use chronik_partitions::{FetchWait, Partition, PartitionReader, without_aborted};
use chronik_records::Batches;

use super::due_time;
use super::partition::LoadedShareState;
use super::suspension::{SLOW_READ, suspend};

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
    /// Whether the attempt stopped at records that are being loaded from disk, or must wait for a write of the state.
    pub(super) is_loading: bool,
    /// Whether records are due that cannot be read now.
    pub(super) has_unreadable: bool,
}

/// Returns the batches of a read without those of aborted transactions, and the next offset.
fn batches_of(read: ReadOutcome) -> Result<(Bytes, i64), ErrorCode> {
    let (plan, aborted) = read.map_err(|error| error.error_code())?;
    let bytes = join_chunks(&plan.chunks).map_err(|_| ErrorCode::KafkaStorageError)?;
    Ok((if aborted.is_empty() { bytes } else { without_aborted(&bytes, aborted).into() }, plan.next_offset))
}

/// Acquires records whose batches fit into `room` bytes. With `is_first`, the first batch may exceed that. If the
/// records are not cached, `wait` is notified once they are loaded.
pub(super) fn acquire(
    reader: (&PartitionReader, &Arc<FetchWait>),
    partition: &Arc<Partition>,
    loaded: &mut LoadedShareState,
    acquisition: &mut RecordAcquisition,
    room: (usize, bool),
    max_decompressed: usize,
) -> Result<AcquiredBatches, ErrorCode> {
    let mut taken = read_and_acquire(reader, partition, loaded, acquisition, room, max_decompressed)?;
    if loaded.machine.suspended_below() > 0 {
        taken.has_unreadable = true;
        // The first test may succeed.
        taken.is_loading |= loaded.read_error.is_none();
    }
    Ok(taken)
}

fn read_and_acquire(
    (reader, wait): (&PartitionReader, &Arc<FetchWait>),
    partition: &Arc<Partition>,
    loaded: &mut LoadedShareState,
    acquisition: &mut RecordAcquisition,
    (room, is_first): (usize, bool),
    max_decompressed: usize,
) -> Result<AcquiredBatches, ErrorCode> {
    let (bound, is_committed) = (loaded.readable_end(partition), loaded.is_read_committed());
    let (machine, due_header) = (&mut loaded.machine, &loaded.config.share_delay_header);
    let (mut taken, mut decoded) = (AcquiredBatches::default(), 0);
    'reads: for _ in 0..READS_MAX {
        machine.delete_before(partition.log_start());
        machine.activate_due(acquisition);
        let Some(from) = machine.next_offset(acquisition).filter(|from| *from < bound) else {
            taken.is_loading = machine.needs_write();
            return Ok(taken);
        };
        let left = room.saturating_sub(taken.bytes);
        // Read only as far as the member wants records, or else one batch that reaches beyond that.
        let near = bound.min(from.saturating_add(acquisition.wanted()));
        let read = |upper_bound, max_bytes, at_least_one| {
            let request = ReadRequest {
                offset: from,
                max_bytes,
                upper_bound,
                at_least_one,
                is_committed,
                verifies: true,
            };
            reader.read(partition, &request, Some(wait)).map(batches_of)
        };
        let read = match read(near, left.min(READ_BYTES.get()), false) {
            Some(Ok((_, next_offset))) if next_offset <= from => read(bound, 0, true),
            read => read,
        };
        // Only records that the group has read before can be passed over.
        let may_suspend = from < machine.end_offset();
        let earlier = loaded.remote_read.take().filter(|(offset, _)| *offset == from);
        let Some(read) = read else {
            if from < partition.local_start() {
                let (_, since_ms) = earlier.unwrap_or((from, loaded.used_ms));
                let is_slow = u128::from(loaded.used_ms.saturating_sub(since_ms)) >= SLOW_READ.as_millis();
                if is_slow && may_suspend {
                    suspend(machine, partition, from);
                    continue;
                }
                (loaded.remote_read, taken.has_unreadable) = (Some((from, since_ms)), is_slow);
            }
            taken.is_loading = true;
            return Ok(taken);
        };
        let (bytes, next_offset) = match read {
            Ok(read) => read,
            // Retention has just deleted the offset.
            Err(ErrorCode::OffsetOutOfRange) if from < partition.log_start() => continue,
            Err(_) if may_suspend => {
                suspend(machine, partition, from);
                continue;
            }
            Err(_) if taken.bytes > 0 => return Ok(taken),
            Err(error) => return Err(error),
        };
        if next_offset <= from || (bytes.len() > left && !(is_first && taken.bytes == 0)) {
            return Ok(taken);
        }
        for batch in Batches::new(&bytes) {
            let Ok(batch) = batch else {
                if let Some(from) =
                    machine.next_offset(acquisition).filter(|from| *from < machine.end_offset())
                {
                    suspend(machine, partition, from);
                    continue 'reads;
                }
                return if taken.bytes > 0 { Ok(taken) } else { Err(ErrorCode::CorruptMessage) };
            };
            let header = batch.header();
            if header.attributes.is_control() {
                machine.skip(acquisition, header.last_offset());
                continue;
            }
            machine.skip(acquisition, header.base_offset - 1);
            let has_gaps = header.lacks_records();
            let is_unread = machine.end_offset() <= header.last_offset() && machine.reads_new();
            if (has_gaps || !due_header.is_empty()) && is_unread && acquisition.wanted() > 0 {
                if decoded >= READ_BYTES.get() {
                    break 'reads;
                }
                decoded += due_time::admit(machine, &batch, due_header, max_decompressed);
                machine.activate_due(acquisition);
            }
            // The rest of such a batch must not be acquired without its due times.
            let is_partial = !due_header.is_empty() && machine.end_offset() <= header.last_offset();
            if is_partial {
                acquisition.exclude_unread();
            }
            if machine.offer(acquisition, header.base_offset, header.last_offset()) {
                taken.bytes += batch.bytes().len();
                taken.chunks.push(Chunk::Bytes(bytes.slice_ref(batch.bytes())));
            }
        }
        machine.skip(acquisition, next_offset - 1);
    }
    taken.is_unfinished = true;
    Ok(taken)
}
