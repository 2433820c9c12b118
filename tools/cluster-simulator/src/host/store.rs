//! The cluster's object store.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::BoxFuture;
use chronik_store::{ObjectStore, StoreError};
use parking_lot::Mutex;

use super::system::counting;
use super::time::{now_us, sleep_ms};
use super::{chance, trace, within};

type Objects = BTreeMap<String, Vec<u8>>;

#[derive(Clone, Default)]
pub struct Bucket {
    pub state: Arc<Mutex<BucketState>>,
    /// The id of a cluster whose objects must not be changed through this handle, in hex.
    pub protected: Option<String>,
}

#[derive(Default)]
pub struct BucketState {
    pub objects: Objects,
    /// Until then, most requests are slow or fail, before or after they take effect.
    pub failing_until_us: u64,
    /// Reads of the segments whose keys contain this text fail, after this many milliseconds.
    pub unreadable: Option<(String, u64)>,
}

impl Bucket {
    /// Returns another bucket with the same objects.
    pub fn duplicate(&self) -> Self {
        let other = Self::default();
        other.state.lock().objects = self.state.lock().objects.clone();
        other
    }

    fn check_change(&self, key: &str) {
        let is_protected = self
            .protected
            .as_ref()
            .is_some_and(|cluster| key.contains(cluster) && !key.starts_with("probe-"));
        trace::ensure!(!is_protected, "a node that does not own {key} changes it");
    }

    fn request<T: Send + 'static>(
        &self,
        execute: impl FnOnce(&mut Objects) -> Result<T, StoreError> + Send + 'static,
    ) -> BoxFuture<Result<T, StoreError>> {
        let bucket = self.clone();
        Box::pin(async move {
            bucket.transmit().await?;
            trace::record(b"store");
            let result = counting(false, || execute(&mut bucket.state.lock().objects));
            bucket.transmit().await.and(result)
        })
    }

    async fn transmit(&self) -> Result<(), StoreError> {
        let is_failing = now_us() < self.state.lock().failing_until_us;
        sleep_ms(within(if is_failing && chance(20) { 200..3_000 } else { 1..15 })).await;
        if is_failing && chance(50) { Err(StoreError::Failed("simulated outage".to_owned())) } else { Ok(()) }
    }
}

impl ObjectStore for Bucket {
    fn create(&self, key: String, parts: Vec<Bytes>) -> BoxFuture<Result<(), StoreError>> {
        self.check_change(&key);
        self.request(move |objects| {
            let bytes = parts.concat();
            let is_same = *objects.entry(key.clone()).or_insert_with(|| bytes.clone()) == bytes;
            if is_same { Ok(()) } else { Err(StoreError::Exists(key)) }
        })
    }

    fn get(&self, key: String, range: Option<Range<u64>>) -> BoxFuture<Result<Bytes, StoreError>> {
        if let Some((text, delay_ms)) = self.state.lock().unreadable.clone()
            && key.contains(&text)
            && key.ends_with(".segment")
        {
            return Box::pin(async move {
                sleep_ms(delay_ms).await;
                Err(StoreError::Failed("simulated outage".to_owned()))
            });
        }
        self.request(move |objects| {
            let Some(object) = objects.get(&key) else { return Err(StoreError::NotFound(key)) };
            let range = range.map_or(0..object.len(), |range| range.start as usize..range.end as usize);
            object.get(range).map(Bytes::copy_from_slice).ok_or(StoreError::Truncated(key))
        })
    }

    fn copy(&self, from: String, to: String) -> BoxFuture<Result<(), StoreError>> {
        self.check_change(&to);
        self.request(move |objects| {
            let bytes = objects.get(&from).cloned().ok_or(StoreError::NotFound(from))?;
            objects.insert(to, bytes);
            Ok(())
        })
    }

    fn delete(&self, keys: Vec<String>) -> BoxFuture<Result<(), StoreError>> {
        keys.iter().for_each(|key| self.check_change(key));
        self.request(move |objects| {
            keys.iter().for_each(|key| drop(objects.remove(key)));
            Ok(())
        })
    }

    fn list(
        &self,
        directory: String,
        after: Option<String>,
        limit: usize,
    ) -> BoxFuture<Result<Vec<String>, StoreError>> {
        self.request(move |objects| {
            let prefix = directory + "/";
            let keys = objects
                .range(prefix.clone()..)
                .map(|(key, _)| key)
                .take_while(|key| key.starts_with(&prefix));
            Ok(keys.filter(|key| Some(*key) > after.as_ref()).take(limit).cloned().collect())
        })
    }
}
