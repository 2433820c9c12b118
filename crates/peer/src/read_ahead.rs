//! A stream adapter that reads in large chunks, whatever size its reader requests.

use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

/// The read size under sustained load: 64 KiB.
const PIECE_BYTES: usize = 64 << 10;

/// Reads into a buffer of at least this size bypass the read-ahead buffer: 8 KiB.
const DIRECT_BYTES_MIN: usize = 8 << 10;

/// Reads ahead for rustls, which reads 4 KiB at a time: under load, that would be four system calls per TLS record. An
/// idle or slow stream allocates no buffer.
#[derive(Debug)]
pub struct ReadAhead<S> {
    stream: S,
    ahead: BytesMut,
    /// Whether the last read filled its buffer, so that more data may be pending.
    is_filled: bool,
}

impl<S> ReadAhead<S> {
    /// Creates a stream that yields `read` first, and then the data from `stream`.
    pub fn new(read: Bytes, stream: S) -> Self {
        Self { stream, ahead: read.into(), is_filled: false }
    }

    /// Returns the underlying stream.
    pub fn get_ref(&self) -> &S {
        &self.stream
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ReadAhead<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        target: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.ahead.is_empty() {
            if !this.is_filled || target.remaining() >= DIRECT_BYTES_MIN {
                this.ahead = BytesMut::new();
                let read = Pin::new(&mut this.stream).poll_read(cx, target);
                this.is_filled = read.is_ready() && target.remaining() == 0;
                return read;
            }
            this.ahead.reserve(PIECE_BYTES);
            let read = pin!(this.stream.read_buf(&mut this.ahead)).poll(cx);
            this.is_filled = matches!(read, Poll::Ready(Ok(count)) if count >= DIRECT_BYTES_MIN);
            if !matches!(read, Poll::Ready(Ok(1..))) {
                this.ahead = BytesMut::new();
            }
            ready!(read)?;
        }
        let count = this.ahead.len().min(target.remaining());
        target.put_slice(this.ahead.get(..count).unwrap_or_default());
        this.ahead.advance(count);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ReadAhead<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns as many bytes as requested, and counts the reads.
    struct Source {
        left: usize,
        reads: usize,
    }

    impl AsyncRead for Source {
        fn poll_read(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
            target: &mut ReadBuf<'_>,
        ) -> Poll<io::Result<()>> {
            self.reads += 1;
            let count = self.left.min(target.remaining());
            let first = self.left;
            // The lowest byte identifies a chunk's position.
            let piece: Vec<u8> = (0..count).map(|at| (first - at) as u8).collect();
            target.put_slice(&piece);
            self.left -= count;
            Poll::Ready(Ok(()))
        }
    }

    #[tokio::test]
    async fn everything_comes_once_and_in_order_with_few_reads() {
        const TOTAL: usize = 1 << 20;
        let mut stream = ReadAhead::new(Bytes::from_static(b"first"), Source { left: TOTAL, reads: 0 });
        let mut read = Vec::new();
        let mut piece = [0; 4096];
        loop {
            match stream.read(&mut piece).await.unwrap() {
                0 => break,
                count => read.extend_from_slice(&piece[..count]),
            }
        }
        assert_eq!(read.len(), 5 + TOTAL);
        assert!(read.starts_with(b"first"));
        assert!(read[5..].iter().enumerate().all(|(at, byte)| *byte == (TOTAL - at) as u8));
        assert!(stream.get_ref().reads <= TOTAL / PIECE_BYTES + 3, "{}", stream.get_ref().reads);
        assert_eq!(stream.ahead.capacity(), 0);
    }

    #[tokio::test]
    async fn small_pieces_need_no_memory() {
        let (mut client, server) = tokio::io::duplex(1 << 20);
        let mut stream = ReadAhead::new(Bytes::new(), server);
        for _ in 0..3 {
            tokio::io::AsyncWriteExt::write_all(&mut client, &[7; 100]).await.unwrap();
            let mut piece = [0; 4096];
            assert_eq!(stream.read(&mut piece).await.unwrap(), 100);
            assert_eq!(stream.ahead.capacity(), 0);
        }
    }
}
