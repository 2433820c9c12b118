//! A partition with ten million segments. Only the objects at its ends and around one offset exist, so an operation
//! whose cost grows with the number of segments fails.

#![allow(clippy::unwrap_used, reason = "a failed assumption fails the test")]

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::Uuid;
use chronik_base::sync::Mutex;
use chronik_meta::RemoteLog;
use chronik_records::{BatchBuilder, BatchOptions};
use chronik_store::ObjectStore;

use crate::format::{self, Extent, Manifest, RemoteIndex};
use crate::*;

const SEGMENTS: i64 = 10_000_000;
const MIDDLE: i64 = 4_321_987;
/// The stored segments. Each has one record, whose timestamp is its offset.
const STORED: [Range<i64>; 3] = [0..300, MIDDLE..MIDDLE + 1, SEGMENTS - 1..SEGMENTS];

fn batch(offset: i64) -> Bytes {
    let mut builder = BatchBuilder::new(BatchOptions { base_offset: offset, ..Default::default() });
    builder.append(offset, None, Some(b"value"), &[]).unwrap();
    builder.finish().unwrap()
}

/// Returns the extent at `base`, and adds its objects that are stored.
fn extent(base: i64, level: u8, objects: &mut Vec<(Extent, Vec<Bytes>)>) -> Extent {
    let count = 128i64.pow(level.into());
    let end = base + count;
    let mut result = Extent {
        level,
        manifest: end as u64,
        base,
        end,
        bytes: count as u64 * 100,
        max_timestamp: end - 1,
        retention_timestamp: end - 1,
        ..Extent::default()
    };
    if !STORED.iter().any(|stored| stored.start < end && base < stored.end) {
        return result;
    }
    let parts = if level == 0 {
        let blocks = format::divide(&[batch(base)], 1 << 20).unwrap().blocks;
        let (index, crc) = format::encode(&RemoteIndex { blocks, aborted: Vec::new() });
        (result.crc, result.bytes, result.index_bytes) = (crc, batch(base).len() as u64, index.len() as u64);
        vec![batch(base), index]
    } else {
        let listed: Vec<_> = (0..128).map(|at| extent(base + at * count / 128, level - 1, objects)).collect();
        let (page, crc) = format::encode(&listed);
        result.crc = crc;
        vec![page]
    };
    objects.push((result, parts));
    result
}

async fn create(store: &dyn ObjectStore, prefix: PartitionPrefix) -> RemoteLog {
    let (mut objects, mut end) = (Vec::new(), 1);
    let mut extents = vec![extent(0, 0, &mut objects)];
    while end < SEGMENTS {
        extents.push(extent(end, (SEGMENTS - end).ilog(128) as u8, &mut objects));
        end = extents.last().unwrap().end;
    }
    let number = SEGMENTS as u64;
    let manifest = Manifest { number, end, extents, segments: number, ..Manifest::default() };
    let document = format::encode(&manifest).0;
    assert!(document.len() < 100_000, "the manifest has {} bytes", document.len());
    store.create(prefix.manifest(number), vec![document]).await.unwrap();
    for (extent, parts) in objects {
        store.create(prefix.extent(&extent), parts).await.unwrap();
    }
    manifest.committed_after(&RemoteLog::default(), prefix.cluster)
}

struct Led(Mutex<RemoteLog>);

impl LedPartition for Led {
    fn remote(&self) -> Option<RemoteLog> {
        Some(*self.0.lock())
    }

    async fn commit(&self, remote: RemoteLog) -> Result<(), String> {
        *self.0.lock() = remote;
        Ok(())
    }

    async fn read(&self, from: i64, _: i64, _: u64) -> Result<LocalBatches, String> {
        Ok(LocalBatches { parts: vec![batch(from)], ..LocalBatches::default() })
    }
}

#[tokio::test]
async fn ten_million_segments_are_extended_swept_trimmed_and_read_through_few_objects() {
    let (store, prefix) = (chronik_store::memory(), PartitionPrefix::new(Uuid([1; 16]), Uuid([2; 16]), 0));
    let led = Led(Mutex::new(create(&*store, prefix).await));
    let orphan = prefix.extent(&Extent { manifest: 7, base: MIDDLE, end: MIDDLE + 1, ..Extent::default() });
    store.create(orphan.clone(), Vec::new()).await.unwrap();

    let policy = TieringPolicy {
        is_enabled: true,
        copies: true,
        is_compacted: false,
        retention_ms: SEGMENTS - 200,
        retention_bytes: -1,
        segment_bytes: 1,
        interval_ms: 0,
    };
    let local = LocalLog { start: SEGMENTS, stable: SEGMENTS + 1, ..LocalLog::default() };
    let writer = RemoteWriter::new(Arc::clone(&store), prefix, 1, String::new());
    while let Some(step) = next_step(&policy, led.remote().as_ref(), &local, SEGMENTS) {
        writer.execute(&led, (step, led.remote().unwrap()), (&policy, &local), SEGMENTS).await.unwrap();
    }
    let remote = led.remote().unwrap();
    crate::sweep(&*store, &prefix, None, &remote).await.unwrap();
    assert_eq!((remote.start, remote.end), (200, SEGMENTS + 1));
    let keys = store.list(prefix.directory(), None, usize::MAX).await.unwrap();
    assert!(!keys.contains(&orphan));
    assert_eq!(keys.iter().filter(|key| key.ends_with(".segment")).count(), 100 + 3);

    let reader = RemoteReader::new(store, 16 << 20, None);
    for offset in [200, MIDDLE, SEGMENTS - 1, SEGMENTS] {
        let read = RemoteRead { offset, upper_bound: i64::MAX, max_bytes: 1, at_least_one: true };
        assert_eq!(reader.read(&prefix, &remote, read).await.unwrap().bytes, batch(offset));
        let found = reader.offset_for_timestamp(&prefix, &remote, offset, 1 << 20).await.unwrap();
        assert_eq!(found.map(|found| found.offset), Some(offset));
    }
}
