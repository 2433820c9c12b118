//! A partition leader's part in a recovery point: its cuts and its bundles.

use std::sync::Arc;

use chronik_partitions::{Partition, read_for_upload};
use chronik_remote::{BundleBuilder, PartitionCut, upload_start};

use super::led::{BUNDLED_PART, PendingCut};
use super::uploader::Uploader;
use crate::calls::{BundledTails, CutOptions, LeaderCut};
use crate::error::TieringError;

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

/// Writes the bundles of an attempt, for the recovery point with this number.
pub(crate) async fn write_bundles(
    uploader: &Uploader,
    attempt: u64,
    number: u64,
) -> Result<BundledTails, TieringError> {
    let (context, store) = (&uploader.context, uploader.store.objects());
    let (mut bundle, mut tails) =
        (BundleBuilder::new(context.metadata.image().cluster_id(), number), Vec::new());
    let segment_bytes = context.settings.fixed.remote_segment_bytes;
    for (partition, epoch, cut) in bundled(uploader, attempt) {
        // The size was an estimate.
        let tail = match read_for_upload(
            partition.clone(),
            epoch,
            cut.from,
            cut.end,
            2 * segment_bytes / BUNDLED_PART,
        )
        .await
        {
            Ok(batches) => bundle.add(cut.from, batches, context.node.wall_ms()).await.ok(),
            Err(_) => None,
        };
        match tail.filter(|tail| tail.end() == cut.end) {
            Some(tail) => tails.push((partition.key().topic_id.0, partition.index, tail)),
            None => {
                let mut all = uploader.led.lock();
                if let Some(cut) = all
                    .get_mut(&partition.key())
                    .and_then(|led| led.cut.as_mut())
                    .filter(|cut| cut.attempt == attempt)
                {
                    (cut.awaited, cut.is_bundled) = (cut.end, false);
                }
            }
        }
        if bundle.bytes() >= segment_bytes {
            bundle.flush(&*store).await?;
        }
    }
    bundle.flush(&*store).await?;
    Ok(tails)
}

fn bundled(uploader: &Uploader, attempt: u64) -> Vec<(Arc<Partition>, i32, PendingCut)> {
    let all = uploader.led.lock();
    let found = all.iter().filter_map(|(key, led)| {
        let cut = led.cut.filter(|cut| cut.attempt == attempt && cut.is_bundled)?;
        Some((uploader.context.hosted(*key)?, led.epoch, cut))
    });
    found.collect()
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
