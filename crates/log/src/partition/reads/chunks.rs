//! Reads the chunks of a log read into memory.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use bytes::Bytes;
use chronik_base::Chunk;

/// Joins the chunks. Blocks while it reads those that are in files.
pub fn join_chunks(chunks: &[Chunk]) -> io::Result<Bytes> {
    if let [Chunk::Bytes(bytes)] = chunks {
        return Ok(bytes.clone());
    }
    let mut bytes = Vec::with_capacity(chunks.iter().map(Chunk::len).sum());
    for chunk in chunks {
        match chunk {
            Chunk::Bytes(more) => bytes.extend_from_slice(more),
            Chunk::File(range) => {
                let file = File::from(range.file.as_fd().try_clone_to_owned()?);
                let start = bytes.len();
                bytes.resize(start + chunk.len(), 0);
                file.read_exact_at(bytes.get_mut(start..).unwrap_or_default(), range.position)?;
            }
        }
    }
    Ok(bytes.into())
}
