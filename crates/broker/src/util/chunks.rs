//! Reads the chunks of a log read into memory.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use bytes::Bytes;
use chronik_base::Chunk;

/// Joins the chunks. Blocks while it reads those that are in files.
pub(crate) fn join_chunks(chunks: &[Chunk]) -> io::Result<Bytes> {
    if let [Chunk::Bytes(bytes)] = chunks {
        return Ok(bytes.clone());
    }
    // `resize` would write each byte separately where the code is optimised for size.
    let mut bytes = vec![0; chunks.iter().map(Chunk::len).sum()];
    let mut rest = bytes.as_mut_slice();
    for chunk in chunks {
        let target = rest.split_off_mut(..chunk.len()).ok_or(io::ErrorKind::UnexpectedEof)?;
        match chunk {
            Chunk::Bytes(more) => target.copy_from_slice(more),
            Chunk::File(range) => {
                File::from(range.file.as_fd().try_clone_to_owned()?).read_exact_at(target, range.position)?
            }
        }
    }
    Ok(bytes.into())
}
