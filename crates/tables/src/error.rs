//! Why an operation on a table failed.

/// A failure, as a line for an operator.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, serde::Serialize, serde::Deserialize)]
pub enum TableError {
    /// The topic does not exist, or has no table.
    #[error("{0}")]
    NotFound(String),
    /// The table's state does not allow the operation. Retrying does not help.
    #[error("{0}")]
    Conflict(String),
    /// A node, the bucket or the catalog failed. A change may still have taken effect.
    #[error("{0}")]
    Failed(String),
}

pub(crate) type Result<T, E = TableError> = std::result::Result<T, E>;

impl From<String> for TableError {
    fn from(message: String) -> Self {
        Self::Failed(message)
    }
}

macro_rules! from_library {
    ($($error:ty: $subject:literal,)+) => {$(
        impl From<$error> for TableError {
            fn from(error: $error) -> Self {
                Self::Failed(format!(concat!($subject, ": {:.1000}"), error.to_string()))
            }
        }
    )+};
}

from_library! {
    arrow_schema::ArrowError: "failed to build a batch of rows",
    iceberg::Error: "invalid Iceberg metadata",
    parquet::errors::ParquetError: "invalid Parquet file",
    serde_json::Error: "invalid JSON in the table's metadata",
}

/// Returns the error for a table that cannot be continued.
pub(crate) fn unusable(topic: &str, problem: impl std::fmt::Display) -> TableError {
    TableError::Conflict(format!(
        "{problem}; undo that, or run `chronik table drop {topic}` to start again from the topic's first record"
    ))
}
