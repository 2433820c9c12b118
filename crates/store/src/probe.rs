//! Checks that a store is reachable and never overwrites an object.

use bytes::Bytes;

use crate::{ObjectStore, StoreError};

const FIRST: Bytes = Bytes::from_static(b"chronik probe: first write");
const SECOND: Bytes = Bytes::from_static(b"chronik probe: later write");

/// A failed [`probe`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProbeError {
    /// A request failed. A later probe may succeed.
    #[error("{0}")]
    Unavailable(StoreError),
    /// The store responds, but could lose data.
    #[error("{0}")]
    Unsuitable(String),
}

/// Creates, tries to overwrite, reads and deletes the object `key`, which nothing else may use at the same time.
///
/// # Errors
/// [`ProbeError::Unsuitable`] if the store ignores conditional writes, and [`ProbeError::Unavailable`] if a request
/// fails.
pub async fn probe(store: &dyn ObjectStore, key: String) -> Result<(), ProbeError> {
    store.create(key.clone(), vec![FIRST]).await.map_err(ProbeError::Unavailable)?;
    let checked = check_immutable(store, &key).await;
    let deleted = store.delete(vec![key]).await.map_err(ProbeError::Unavailable);
    checked.and(deleted)
}

async fn check_immutable(store: &dyn ObjectStore, key: &str) -> Result<(), ProbeError> {
    let unsuitable = |finding| {
        ProbeError::Unsuitable(format!(
            "the object store ignores conditional writes (If-None-Match): {finding} object {key}. Upgrade the \
             object store, or set remote.storage.url to one that supports them"
        ))
    };
    match store.create(key.to_owned(), vec![SECOND]).await {
        Err(StoreError::Exists(_)) => {}
        Err(error) => return Err(ProbeError::Unavailable(error)),
        Ok(()) => return Err(unsuitable("it accepted a second write of")),
    }
    let content = store.get(key.to_owned(), None).await.map_err(ProbeError::Unavailable)?;
    if content == FIRST { Ok(()) } else { Err(unsuitable("a rejected write changed")) }
}
