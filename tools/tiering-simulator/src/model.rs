//! The expected state of a partition, and the invariants of its commits and objects.

use super::*;

pub struct ModelBatch {
    pub base: i64,
    pub end: i64,
    pub leader_epoch: i32,
    pub timestamps: Vec<i64>,
    pub bytes: Bytes,
}

/// The state of the store, the metadata and the partition.
#[derive(Default)]
pub struct Model {
    pub random: Random,
    /// The percentage of requests that fail or hang.
    pub fault_percent: u64,
    pub is_store_down: bool,
    pub objects: BTreeMap<String, Bytes>,
    /// The objects that have been deleted.
    pub deleted: BTreeMap<String, Bytes>,
    pub largest_object: u64,
    pub store_requests: usize,
    pub remote: Option<RemoteLog>,
    /// The manifest that was committed before the current one.
    pub previous_manifest: u64,
    /// The highest offset that the remote log has reached.
    pub highest_uploaded: i64,
    pub leader_epoch: i32,
    /// The log, including its deleted batches.
    pub batches: Vec<ModelBatch>,
    pub aborted: Vec<AbortedRange>,
    pub local_start: i64,
    /// The offset below which retention, DeleteRecords or disabling has allowed records to be deleted.
    pub deletable: i64,
}

impl Model {
    pub fn committed(&self) -> RemoteLog {
        self.remote.unwrap_or_default()
    }

    pub fn end(&self) -> i64 {
        self.batches.last().map_or(0, |batch| batch.end)
    }

    /// Returns the batches from the one that contains `offset`.
    pub fn batches_from(&self, offset: i64) -> &[ModelBatch] {
        &self.batches[self.batches.partition_point(|batch| batch.end <= offset)..]
    }

    pub fn bytes_from(&self, offset: i64) -> u64 {
        self.batches_from(offset).iter().map(|batch| batch.bytes.len() as u64).sum()
    }

    pub fn aborted_in(&self, from: i64, to: i64) -> Vec<AbortedRange> {
        self.aborted.iter().filter(|one| one.marker >= from && one.first < to).copied().collect()
    }

    /// Appends batches with unordered timestamps. Some calls are an aborted transaction.
    pub fn produce(&mut self, batches: u64, wall_ms: i64) {
        let first = self.end();
        for _ in 0..batches {
            let (base, leader_epoch) = (self.end(), self.leader_epoch);
            let options = BatchOptions {
                base_offset: base,
                partition_leader_epoch: leader_epoch,
                ..Default::default()
            };
            let mut builder = BatchBuilder::new(options);
            let count = self.random.within_signed(1..4);
            let timestamps: Vec<_> =
                (0..count).map(|_| wall_ms + self.random.within_signed(-900..300)).collect();
            for timestamp in &timestamps {
                let value = vec![self.random.below(256) as u8; self.random.below(40) as usize];
                builder.append(*timestamp, None, Some(&value), &[]).unwrap();
            }
            let bytes = builder.finish().unwrap();
            self.batches.push(ModelBatch { base, end: base + count, leader_epoch, timestamps, bytes });
        }
        if self.random.chance(30) {
            self.aborted.push(AbortedRange { producer_id: first % 3, first, marker: self.end() - 1 });
        }
    }

    /// Loses the records that are not uploaded, as an unclean election does.
    pub fn truncate(&mut self) {
        let kept = self.highest_uploaded.max(self.local_start).max(self.deletable);
        let end =
            self.aborted.iter().filter(|one| one.first < kept).fold(kept, |end, one| end.max(one.marker + 1));
        self.batches.retain(|batch| batch.base < end);
        self.aborted.retain(|one| one.first < end);
    }

    /// Raises `deletable` over the oldest batches that are outside retention.
    pub fn expire(&mut self, policy: &TieringPolicy, wall_ms: i64) {
        let (mut later_bytes, mut deletable) = (self.bytes_from(self.deletable) as i64, self.deletable);
        for batch in self.batches_from(deletable) {
            later_bytes -= batch.bytes.len() as i64;
            let age = wall_ms - batch.timestamps.iter().max().unwrap();
            if !(0..age).contains(&policy.retention_ms)
                && !(0..=later_bytes).contains(&policy.retention_bytes)
            {
                break;
            }
            deletable = batch.end;
        }
        self.deletable = deletable;
    }

    /// Applies a commit as the metadata does, and checks that it loses no records.
    pub fn commit(&mut self, leader_epoch: i32, next: RemoteLog, is_enabled: bool) -> Result<(), String> {
        let stored = self.committed();
        if leader_epoch != self.leader_epoch {
            return Err("the leader epoch is stale".to_owned());
        }
        if next.version != stored.version + 1 || next.manifest < stored.manifest {
            return Err("the version is stale".to_owned());
        }
        if !is_enabled {
            self.deletable = self.deletable.max(self.local_start);
        }
        if next.manifest != stored.manifest {
            self.previous_manifest = stored.manifest;
        }
        self.remote = Some(next);
        self.highest_uploaded = self.highest_uploaded.max(next.uploaded_end());
        assert!(next.start >= stored.start, "the start moved back from {stored:?} to {next:?}");
        let start = log_start(&next, self.local_start);
        assert!(start <= self.deletable, "{next:?} deletes records at or above {}", self.deletable);
        assert!(self.local_start <= next.end.max(start), "{next:?} ends below the local log");
        self.check_listed_objects_exist();
        Ok(())
    }

    pub fn document(&self, key: &str) -> Value {
        let bytes = self.objects.get(key).unwrap_or_else(|| panic!("{key} is committed but missing"));
        serde_json::from_str(str::from_utf8(bytes).unwrap().split_once('\n').unwrap().1).unwrap()
    }

    fn listed(&self) -> BTreeSet<String> {
        self.listed_by(&directory(), self.committed().manifest)
    }

    /// Returns the keys of a manifest, and of the pages and segments that its cluster has written, by the documented format.
    pub fn listed_by(&self, directory: &str, number: u64) -> BTreeSet<String> {
        if number == 0 {
            return BTreeSet::new();
        }
        let manifest = format!("{directory}/{number:020}.manifest");
        let mut unvisited = vec![self.document(&manifest)["extents"].take()];
        let mut keys = BTreeSet::from([manifest]);
        while let Some(extents) = unvisited.pop() {
            for extent in extents.as_array().into_iter().flatten().filter(|extent| extent["origin"].is_null())
            {
                let [level, manifest, epoch, base, end, crc] =
                    ["level", "manifest", "leader_epoch", "base", "end", "crc"]
                        .map(|field| extent[field].as_u64().unwrap());
                let suffix = if level > 0 { "page" } else { "segment" };
                let key = format!("{directory}/{manifest:020}-{epoch}-{base}-{end}-{crc:08x}.{suffix}");
                if level > 0 {
                    unvisited.push(self.document(&key));
                }
                keys.insert(key);
            }
        }
        keys
    }

    pub fn check_listed_objects_exist(&self) {
        for key in self.listed() {
            assert!(self.objects.contains_key(&key), "{key} is committed but missing");
        }
    }

    pub fn check_no_orphans(&self) {
        let mut expected = self.listed();
        expected.extend((self.previous_manifest > 0).then(|| manifest_key(self.previous_manifest)));
        let stored: BTreeSet<_> = self.objects.keys().cloned().collect();
        let different: Vec<_> = stored.symmetric_difference(&expected).collect();
        assert!(different.is_empty(), "orphaned or missing objects: {different:#?}");
    }

    #[cfg(test)]
    pub fn count(&self, suffix: &str) -> usize {
        self.objects.keys().filter(|key| key.ends_with(suffix)).count()
    }

    pub fn first_at_time(&self, remote: &RemoteLog, timestamp: i64) -> Option<FoundRecord> {
        let mut records = self.batches_from(remote.start).iter().flat_map(|batch| {
            let leader_epoch = batch.leader_epoch;
            let records = (batch.base..).zip(&batch.timestamps);
            records.map(move |(offset, &timestamp)| FoundRecord { timestamp, offset, leader_epoch })
        });
        records.find(|one| (remote.start..remote.end).contains(&one.offset) && one.timestamp >= timestamp)
    }
}
