//! Compares what the reader returns with the model.

use super::*;

impl Simulation {
    /// Reads once, compares the result with the model, and returns the next offset.
    pub async fn check_read(
        &self,
        reader: &RemoteReader,
        remote: &RemoteLog,
        read: RemoteRead,
    ) -> Result<i64, RemoteError> {
        let result = reader.read(&prefix(), remote, read).await?;
        let model = self.model.lock();
        let all = model.batches_from(read.offset);
        let batches = &all[..all.partition_point(|batch| batch.base.max(read.offset) < result.next_offset)];
        let expected: Vec<&[u8]> = batches.iter().map(|batch| &batch.bytes[..]).collect();
        assert!(result.bytes == expected.concat(), "{read:?} of {remote:?} returns other bytes");
        assert_eq!(result.next_offset, batches.last().map_or(read.offset, |batch| batch.end));
        assert!(result.next_offset <= read.upper_bound.min(remote.end), "{read:?} passes its bound");
        let is_readable = all[0].end <= read.upper_bound;
        let fits = read.at_least_one || all[0].bytes.len() <= read.max_bytes;
        assert_eq!(!batches.is_empty(), is_readable && fits, "{read:?}");
        assert!(result.bytes.len() <= read.max_bytes || batches.len() == 1, "{read:?} returns too much");
        assert_eq!(result.aborted, model.aborted_in(read.offset, result.next_offset), "{read:?}");
        // The latest entry stays even if it exceeds the budget.
        let (cached, budget) =
            (reader.cached_bytes().0, CACHE_BYTES.max(model.largest_object + CACHE_BYTES / 4));
        assert!(cached <= budget, "the cache holds {cached} bytes");
        Ok(result.next_offset)
    }

    /// Looks up a time near that of a random record, which may be deleted.
    async fn check_lookup(&self, reader: &RemoteReader, remote: &RemoteLog) -> Result<(), RemoteError> {
        let timestamp = {
            let model = &mut *self.model.lock();
            let offset = model.random.within_signed(remote.start.min(remote.end) - 10..remote.end + 1);
            let near = model.batches_from(offset).first().map_or(0, |batch| batch.timestamps[0]);
            near + model.random.within_signed(-1..2)
        };
        let found = reader.offset_for_timestamp(&prefix(), remote, timestamp, 1 << 20).await?;
        assert_eq!(
            found,
            self.model.lock().first_at_time(remote, timestamp),
            "time {timestamp} in {remote:?}"
        );
        Ok(())
    }

    /// Reads the whole remote log with an empty cache and without faults.
    pub async fn check_remote_log(&self) {
        let (remote, objects) = (self.committed(), self.model.lock().objects.clone());
        let reader = RemoteReader::new(Arc::new(StoreSnapshot(objects)), CACHE_BYTES, None);
        let mut offset = remote.start;
        while offset < remote.end {
            offset = self.check_read(&reader, &remote, read_from(offset)).await.unwrap();
        }
        for _ in 0..4 {
            self.check_lookup(&reader, &remote).await.unwrap();
        }
        let largest = reader.max_timestamp(&prefix(), &remote).await.unwrap();
        assert_eq!(self.model.lock().first_at_time(&remote, largest + 1), None);
    }

    /// Reads at random through the faulty store while the log changes. A read may fail, but must not be wrong.
    pub async fn consume(self) {
        let reader = self.reader();
        loop {
            self.sleep(10, 0).await;
            let remote = self.committed();
            if remote.start >= remote.end {
                continue;
            }
            let read = {
                let random = &mut self.model.lock().random;
                let offset = random.within_signed(remote.start..remote.end);
                let (upper_bound, max_bytes) =
                    (offset + random.within_signed(1..20), random.below(600) as usize);
                RemoteRead { offset, upper_bound, max_bytes, at_least_one: random.chance(50) }
            };
            let read = self.check_read(&reader, &remote, read).await.map(drop);
            for outcome in [read, self.check_lookup(&reader, &remote).await] {
                match outcome {
                    Ok(()) | Err(RemoteError::Store(StoreError::Failed(_))) => {}
                    Err(RemoteError::Store(StoreError::NotFound(_))) if self.committed() != remote => {}
                    Err(error) => panic!("{error}"),
                }
            }
        }
    }
}
