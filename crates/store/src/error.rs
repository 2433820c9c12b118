//! The errors of a store.

/// A failed request. Its text never contains credentials.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The object does not exist.
    #[error("object {0} does not exist")]
    NotFound(String),
    /// An object with this key and different content exists.
    #[error("object {0} already exists with different content")]
    Exists(String),
    /// The object ends before the requested range does.
    #[error("object {0} is truncated")]
    Truncated(String),
    /// The object is too large to be read whole. It has this many bytes.
    #[error("object {0} has {1} bytes, which is above the limit of 256 MiB")]
    TooLarge(String, u64),
    /// Any other failure. A write may still have taken effect.
    #[error("{0}")]
    Failed(String),
}
