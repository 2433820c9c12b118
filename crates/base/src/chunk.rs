//! Response chunks: bytes in memory, or a file range that can be sent to a socket with zero-copy I/O.

use std::fmt;
use std::os::fd::AsFd;
use std::sync::Arc;

use bytes::Bytes;

/// A chunk of a response.
#[derive(Clone, Debug)]
pub enum Chunk {
    /// Bytes in memory.
    Bytes(Bytes),
    /// Bytes of a file.
    File(FileRange),
}

/// `length` bytes of `file`, starting at `position`. While this value is held, the file stays open and its bytes do not
/// change.
#[derive(Clone)]
pub struct FileRange {
    /// The open file.
    pub file: Arc<dyn AsFd + Send + Sync>,
    /// Start of the range, in bytes from the start of the file.
    pub position: u64,
    /// Bytes in the range.
    pub length: u64,
}

impl Chunk {
    /// Returns the size of the chunk in bytes.
    pub fn len(&self) -> usize {
        match self {
            Chunk::Bytes(bytes) => bytes.len(),
            Chunk::File(range) => usize::try_from(range.length).unwrap_or(usize::MAX),
        }
    }

    /// Returns true if the chunk has no bytes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl From<Bytes> for Chunk {
    fn from(bytes: Bytes) -> Self {
        Chunk::Bytes(bytes)
    }
}

impl fmt::Debug for FileRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FileRange({}+{})", self.position, self.length)
    }
}
