//! Sends file ranges to a stream that transforms the bytes, such as TLS.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use chronik_base::FileRange;
use tokio::io::AsyncWrite;

use crate::file_sender::FileSender;

/// The read size: four TLS records.
const PIECE_BYTES: usize = 64 << 10;

/// Sends file ranges to one stream by copying them through memory. For plaintext sockets, [`FileSender`] is faster.
#[derive(Debug, Default)]
pub struct FileCopier {
    files: FileSender,
    piece: Option<ReadPiece>,
}

/// File bytes that were read but not yet written to the stream.
#[derive(Debug)]
struct ReadPiece {
    range: FileRange,
    bytes: Vec<u8>,
}

impl ReadPiece {
    /// Returns the buffered bytes at the start of `range`, if the buffer continues there.
    fn at(&self, range: &FileRange) -> Option<&[u8]> {
        let skipped = range.position.checked_sub(self.range.position)?;
        let rest = self.bytes.get(usize::try_from(skipped).ok()?..)?;
        (Arc::ptr_eq(&self.range.file, &range.file) && !rest.is_empty()).then_some(rest)
    }
}

impl FileCopier {
    /// Sends as much of the start of `range` as the stream takes now, and returns the number of bytes.
    ///
    /// # Errors
    /// The stream's; `UnexpectedEof` if the file ends before the range does.
    pub fn poll_send(
        &mut self,
        stream: &mut (impl AsyncWrite + Unpin),
        cx: &mut Context<'_>,
        range: &FileRange,
    ) -> Poll<io::Result<u64>> {
        if self.piece.as_ref().and_then(|piece| piece.at(range)).is_none() {
            let mut bytes = self.piece.take().map(|piece| piece.bytes).unwrap_or_default();
            bytes.resize(PIECE_BYTES, 0);
            let read = ready!(self.files.poll_read(cx, range, &mut bytes))?;
            bytes.truncate(read);
            self.piece = Some(ReadPiece { range: range.clone(), bytes });
        }
        let Some(rest) = self.piece.as_ref().and_then(|piece| piece.at(range)) else {
            return Poll::Ready(Ok(0));
        };
        let length = usize::try_from(range.length).unwrap_or(usize::MAX);
        let rest = rest.get(..length).unwrap_or(rest);
        let written = ready!(Pin::new(stream).poll_write(cx, rest))? as u64;
        if written == range.length {
            // Idle connections do not keep the buffer.
            self.piece = None;
        }
        Poll::Ready(Ok(written))
    }
}
