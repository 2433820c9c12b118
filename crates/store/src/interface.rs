//! What tiered storage needs from an object store.

use std::ops::Range;

use bytes::Bytes;
use chronik_base::BoxFuture;

use crate::{StoreDirectory, StoreError};

/// Keys, each with its object's size if that is known.
pub type SizedKeys = Vec<(String, Option<u64>)>;

/// Immutable objects, by keys of `/`-separated parts below the configured prefix. Every request ends in bounded time.
pub trait ObjectStore: Send + Sync {
    /// Durably creates an object from `parts`, and never overwrites one. Succeeds if it exists with the same content.
    fn create(&self, key: String, parts: Vec<Bytes>) -> BoxFuture<Result<(), StoreError>>;

    /// Durably copies an object within the store. If `to` exists, it must have the same content.
    fn copy(&self, from: String, to: String) -> BoxFuture<Result<(), StoreError>>;

    /// Reads exactly `range` of an object, or all of an object of at most 256 MiB.
    fn get(&self, key: String, range: Option<Range<u64>>) -> BoxFuture<Result<Bytes, StoreError>>;

    /// Deletes objects. Missing ones are ignored.
    fn delete(&self, keys: Vec<String>) -> BoxFuture<Result<(), StoreError>>;

    /// Returns the first `limit` keys at any depth below `directory`, which has no trailing `/`, in ascending order.
    /// With `after`, only keys that sort after that one are listed.
    fn list(
        &self,
        directory: String,
        after: Option<String>,
        limit: usize,
    ) -> BoxFuture<Result<Vec<String>, StoreError>>;

    /// Returns all keys below `directory`, each with its object's size if the store reports that.
    fn list_sizes(&self, directory: String) -> BoxFuture<Result<SizedKeys, StoreError>> {
        let keys = self.list(directory, None, usize::MAX);
        Box::pin(async { Ok(keys.await?.into_iter().map(|key| (key, None)).collect()) })
    }

    /// Returns whether a listing costs only the keys that it returns. A `file://` store reads the whole directory.
    fn lists_in_pages(&self) -> bool {
        true
    }

    /// Returns the directory of a `file://` store.
    fn directory(&self) -> Option<&StoreDirectory> {
        None
    }
}
