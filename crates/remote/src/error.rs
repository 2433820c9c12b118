//! The errors of remote logs.

use chronik_store::StoreError;

/// A failure to read or change a remote log. A later attempt may succeed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RemoteError {
    /// A request to the object store failed.
    #[error(transparent)]
    Store(StoreError),
    /// An object fails its checks.
    #[error("object {key} is unreadable: {what}")]
    Unreadable {
        /// The object's key.
        key: String,
        /// The cause.
        what: String,
    },
    /// The store has a manifest that no earlier leader of this cluster can have written.
    #[error(
        "manifest {0} is from another writer: unless leadership has just moved, this cluster was copied or \
         restored from an older state, and shares remote.storage.url with the original; stop it, and give it its own \
         id with `chronik cluster new-id`"
    )]
    OtherWriter(String),
    /// The local log cannot be read, or the metadata change was not committed.
    #[error("{0}")]
    Local(String),
}

impl From<StoreError> for RemoteError {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::TooLarge(key, bytes) => {
                Self::unreadable(&key, format!("it is far too large: {bytes} bytes"))
            }
            error => Self::Store(error),
        }
    }
}

impl RemoteError {
    /// Returns whether an object is missing or corrupt. Any other failure says nothing about the objects.
    pub fn is_damage(&self) -> bool {
        matches!(
            self,
            Self::Unreadable { .. } | Self::Store(StoreError::NotFound(_) | StoreError::Truncated(_))
        )
    }

    pub(crate) fn unreadable(key: &str, what: impl ToString) -> Self {
        Self::Unreadable { key: key.to_owned(), what: what.to_string() }
    }
}
