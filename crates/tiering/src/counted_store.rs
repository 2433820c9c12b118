//! Counts the requests to the object store, which cost money.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::BoxFuture;
use chronik_store::{ObjectStore, SizedKeys, StoreDirectory, StoreError};
use prometheus_client::metrics::counter::Counter;

pub(crate) struct CountedStore {
    store: Arc<dyn ObjectStore>,
    /// Whether the node is a read replica, which must never change the bucket.
    is_read_only: bool,
    creates: Counter,
    gets: Counter,
    deletes: Counter,
    lists: Counter,
}

impl CountedStore {
    pub(crate) fn new(store: Arc<dyn ObjectStore>, is_read_only: bool) -> Arc<Self> {
        let [creates, gets, deletes, lists] = Default::default();
        Arc::new(Self { store, is_read_only, creates, gets, deletes, lists })
    }

    pub(crate) fn counts(&self) -> [(&'static str, u64); 4] {
        [("create", &self.creates), ("get", &self.gets), ("delete", &self.deletes), ("list", &self.lists)]
            .map(|(operation, count)| (operation, count.get()))
    }
}

fn rejected() -> BoxFuture<Result<(), StoreError>> {
    let error = "this node is a read replica (remote.storage.follow), and does not write to the object store";
    Box::pin(std::future::ready(Err(StoreError::Failed(error.to_owned()))))
}

impl ObjectStore for CountedStore {
    fn create(&self, key: String, parts: Vec<Bytes>) -> BoxFuture<Result<(), StoreError>> {
        if self.is_read_only {
            return rejected();
        }
        self.creates.inc();
        self.store.create(key, parts)
    }

    fn copy(&self, from: String, to: String) -> BoxFuture<Result<(), StoreError>> {
        if self.is_read_only {
            return rejected();
        }
        self.creates.inc();
        self.store.copy(from, to)
    }

    fn lists_in_pages(&self) -> bool {
        self.store.lists_in_pages()
    }

    fn directory(&self) -> Option<&StoreDirectory> {
        self.store.directory()
    }

    fn get(&self, key: String, range: Option<Range<u64>>) -> BoxFuture<Result<Bytes, StoreError>> {
        self.gets.inc();
        self.store.get(key, range)
    }

    fn delete(&self, keys: Vec<String>) -> BoxFuture<Result<(), StoreError>> {
        if self.is_read_only {
            return rejected();
        }
        self.deletes.inc();
        self.store.delete(keys)
    }

    fn list_sizes(&self, directory: String) -> BoxFuture<Result<SizedKeys, StoreError>> {
        self.lists.inc();
        self.store.list_sizes(directory)
    }

    fn list(
        &self,
        directory: String,
        after: Option<String>,
        limit: usize,
    ) -> BoxFuture<Result<Vec<String>, StoreError>> {
        self.lists.inc();
        self.store.list(directory, after, limit)
    }
}
