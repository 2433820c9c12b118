//! A partition leader's part in a recovery point: its cuts and its bundles.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use chronik_base::Uuid;
use chronik_log::PartitionKey;
use chronik_partitions::{Partition, read_for_upload};
use chronik_remote::{BundleBuilder, LocalBatches, PartitionCut, upload_start};

use super::led::{BUNDLED_PART, PendingCut};
use super::uploader::Uploader;
use crate::calls::{BundledTails, CutOptions, LeaderCut, PartitionOffsets};
use crate::error::TieringError;

/// The most that is bundled of a partition with an open transaction, in `remote.segment.bytes`. It is held in memory.
const UNSTABLE_SEGMENTS_MAX: u64 = 2;

/// Returns a partition's state for a recovery point. No upload crosses it.
pub(crate) fn cut(
    uploader: &Uploader,
    partition: &Partition,
    epoch: i32,
    attempt: u64,
    options: CutOptions,
) -> LeaderCut {
    let (context, settings, remote) = (&uploader.context, partition.settings(), partition.remote());
    let bounds = || (partition.log_start(), partition.high_watermark());
    let is_delayed = settings.copy_lag.0 != 0 && settings.copy_lag.1 != 0;
    // A read replica looks for bundles in the cluster that has the manifest.
    let is_own = remote.is_none_or(|remote| {
        remote.cluster.is_zero() || remote.cluster == context.metadata.image().cluster_id()
    });
    let ((start, end), upload_end, is_bundled) = match settings.tiering.is_enabled {
        // Under this lock, no upload is planned beyond the high watermark that is read here.
        true => uploader.with_leadership(partition, epoch, |led| {
            let (start, end) = bounds();
            let (from, stable) = (
                upload_start(remote.as_ref(), partition.local_start()),
                partition.last_stable_offset().min(end),
            );
            let upload_end = Some(if options.has_stuck_transactions { stable } else { end });
            let upload_end = upload_end.filter(|end| settings.tiering.copies && !is_delayed && from < *end);
            led.observe(partition, remote.as_ref(), uploader.bundles(), context.node.now_ms());
            let is_bundled = options.bundles
                && uploader.bundles()
                && led.fits_bundle
                && is_own
                && upload_end.is_some()
                && stable == end;
            let awaited = upload_end.filter(|_| !is_bundled).unwrap_or(0);
            led.cut =
                Some(PendingCut { attempt, from, end, stable, awaited, is_bundled, has_deletions: false });
            ((start, end), upload_end, is_bundled)
        }),
        false => (bounds(), None, false),
    };
    let log = partition.local_log();
    let producers = if log.first_unstable_offset() < end { log.producers() } else { Vec::new() };
    let open = producers.iter().map(|producer| (producer.producer_id, producer.current_txn_start_offset));
    let mut open: Vec<_> = open.filter(|(_, first)| (0..end).contains(first)).collect();
    open.sort();
    // Other partitions may have the commit marker.
    let incomplete =
        options.has_stuck_transactions && partition.last_stable_offset().min(upload_end.unwrap_or(end)) < end;
    LeaderCut {
        topic: partition.key().topic_id.0,
        partition: partition.index,
        epoch,
        cut: PartitionCut { start: start.min(end), end, open, incomplete, ..PartitionCut::default() },
        is_awaited: upload_end.is_some(),
        upload_end,
        is_bundled,
    }
}

/// The records of a led partition that go into a bundle.
struct TailRange {
    partition: Arc<Partition>,
    epoch: i32,
    offsets: Range<i64>,
}

/// Writes the bundles of an attempt, for the recovery point with this number.
pub(crate) async fn write_bundles(
    uploader: &Uploader,
    attempt: u64,
    number: u64,
) -> Result<BundledTails, TieringError> {
    let ranges = tail_ranges(uploader, attempt, |_, cut| cut.is_bundled.then_some(cut.from));
    // The size was an estimate.
    let bytes_max = 2 * uploader.context.settings.fixed.remote_segment_bytes / BUNDLED_PART;
    let mut omitted =
        BTreeMap::from_iter(ranges.iter().map(|range| (range.partition.key(), range.offsets.end)));
    let mut tails = bundle(uploader, number, ranges, bytes_max).await?;
    tails.retain(|&(topic, partition, tail)| {
        let key = PartitionKey { topic_id: Uuid(topic), partition };
        omitted.get(&key) == Some(&tail.end()) && omitted.remove(&key).is_some()
    });
    let mut all = uploader.led.lock();
    for key in omitted.into_keys() {
        if let Some(cut) =
            all.get_mut(&key).and_then(|led| led.cut.as_mut()).filter(|cut| cut.attempt == attempt)
        {
            (cut.awaited, cut.is_bundled) = (cut.end, false);
        }
    }
    Ok(tails)
}

/// Bundles the records from `starts` up to the cuts of an attempt, which no upload reaches while a transaction is open.
pub(crate) async fn bundle_unstable(
    uploader: &Uploader,
    attempt: u64,
    number: u64,
    starts: &PartitionOffsets,
) -> Result<BundledTails, TieringError> {
    let key = |&(topic, partition, start)| (PartitionKey { topic_id: Uuid(topic), partition }, start);
    let starts = BTreeMap::from_iter(starts.iter().map(key));
    let ranges = tail_ranges(uploader, attempt, |key, _| starts.get(key).copied());
    let bytes_max = UNSTABLE_SEGMENTS_MAX * uploader.context.settings.fixed.remote_segment_bytes;
    bundle(uploader, number, ranges, bytes_max).await
}

/// Returns the partitions of an attempt for which `start` returns an offset.
fn tail_ranges(
    uploader: &Uploader,
    attempt: u64,
    start: impl Fn(&PartitionKey, &PendingCut) -> Option<i64>,
) -> Vec<TailRange> {
    let all = uploader.led.lock();
    let found = all.iter().filter_map(|(key, led)| {
        let cut = led.cut.filter(|cut| cut.attempt == attempt)?;
        let offsets = start(key, &cut)?..cut.end;
        Some(TailRange { partition: uploader.context.hosted(*key)?, epoch: led.epoch, offsets })
    });
    found.collect()
}

/// Stores about `bytes_max` of each range at most. An unreadable one gets no tail.
async fn bundle(
    uploader: &Uploader,
    number: u64,
    ranges: Vec<TailRange>,
    bytes_max: u64,
) -> Result<BundledTails, TieringError> {
    let (context, store) = (&uploader.context, uploader.store.objects());
    let mut bundle = BundleBuilder::new(context.metadata.image().cluster_id(), number);
    let mut tails = Vec::new();
    for TailRange { partition, epoch, offsets: Range { start, end } } in ranges {
        // Compaction may have removed the tombstones of keys that are in the remote log.
        let continues = |batches: &LocalBatches| {
            batches.compaction.0 <= start || start <= partition.local_log().log_start_offset()
        };
        let tail = match read_for_upload(partition.clone(), epoch, start, end, bytes_max).await {
            Ok(batches) if continues(&batches) => {
                bundle.add(start, batches, context.node.wall_ms()).await.ok()
            }
            _ => None,
        };
        tails.extend(tail.map(|tail| (partition.key().topic_id.0, partition.index, tail)));
        if bundle.bytes() >= context.settings.fixed.remote_segment_bytes {
            bundle.flush(&*store).await?;
        }
    }
    bundle.flush(&*store).await?;
    Ok(tails)
}

/// Returns the partitions that have had no DeleteRecords request since the cut of an attempt.
pub(crate) fn undeleted(uploader: &Uploader, attempt: u64) -> Vec<([u8; 16], i32)> {
    let all = uploader.led.lock();
    let found =
        all.iter().filter(|(_, led)| led.cut.is_some_and(|cut| cut.attempt == attempt && !cut.has_deletions));
    found.map(|(key, _)| (key.topic_id.0, key.partition)).collect()
}

pub(crate) fn note_deletion(uploader: &Uploader, partition: &Partition) {
    if let Some(cut) = uploader.led.lock().get_mut(&partition.key()).and_then(|led| led.cut.as_mut()) {
        cut.has_deletions = true;
    }
}

/// Lets compaction proceed up to the cuts of a recovery point that is now in the store.
pub(crate) fn on_published(uploader: &Uploader, attempt: u64) {
    for led in uploader.led.lock().values_mut() {
        let Some(cut) = led.cut.filter(|cut| cut.attempt == attempt) else { continue };
        led.recovery_offset = cut.stable;
        if cut.is_bundled {
            (led.bundled_end, led.pending_since_ms, led.cut) = (cut.end, None, None);
        }
    }
}
