//! Turns a socket's bytes into request frames.

use std::cell::RefCell;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, ReadBuf};

/// The size of the read buffer that the connections of a thread share.
const SHARED_BYTES: usize = 64 << 10;

/// If a frame lacks more than this, the rest is read directly into its own buffer.
const DIRECT_BYTES_MIN: usize = 16 << 10;

/// A buffer grows with the bytes that have arrived, never with the length that a frame claims: sixteenfold up to
/// this size, 1 MiB, and twofold beyond it.
const QUICK_GROWTH_BYTES_MAX: usize = 1 << 20;

thread_local! {
    // A connection owns a buffer only while it holds a partial frame, so ten thousand idle connections own none. A
    // frame's buffer is only as large as needed.
    static SHARED: RefCell<Box<[u8]>> = RefCell::new(vec![0; SHARED_BYTES].into_boxed_slice());
}

/// Splits the bytes into frames: a length of four bytes, big-endian, then that many bytes.
#[derive(Debug)]
pub(crate) struct FrameReader {
    buffer: BytesMut,
    /// Whether `buffer` is the rest of an allocation that frames were split from.
    is_remainder: bool,
    frame_bytes_max: usize,
}

/// A frame that is rejected because of its length.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BadLength {
    /// The length that the frame claims.
    pub(crate) length: i32,
    /// The largest allowed length.
    pub(crate) limit: usize,
}

/// The result of one read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FillResult {
    /// End of stream.
    End,
    /// This many bytes, at least one.
    Bytes(usize),
}

impl FrameReader {
    /// Creates a reader that rejects frames larger than `frame_bytes_max` bytes.
    pub(crate) fn new(frame_bytes_max: usize) -> Self {
        Self { buffer: BytesMut::new(), is_remainder: false, frame_bytes_max }
    }

    /// Rejects frames larger than `frame_bytes_max` bytes from now on.
    pub(crate) fn set_limit(&mut self, frame_bytes_max: usize) {
        self.frame_bytes_max = frame_bytes_max;
    }

    /// Returns the received bytes that have not been consumed yet.
    pub(crate) fn buffered(&self) -> &[u8] {
        &self.buffer
    }

    /// Consumes all buffered bytes.
    pub(crate) fn take_buffered(&mut self) -> Bytes {
        std::mem::take(&mut self.buffer).freeze()
    }

    /// Moves a short remainder into an allocation of its own, so that it doesn't keep earlier frames in memory
    /// while the connection sleeps.
    pub(crate) fn release_slack(&mut self) {
        if std::mem::take(&mut self.is_remainder) && self.buffer.len() < DIRECT_BYTES_MIN {
            self.buffer = BytesMut::from(&self.buffer[..]);
        }
    }

    /// Returns the next complete frame without its length prefix, or `None` if it has not arrived yet.
    pub(crate) fn next_frame(&mut self) -> Result<Option<Bytes>, BadLength> {
        let Some(length) = self.frame_length()? else { return Ok(None) };
        if self.buffer.len() - 4 < length {
            return Ok(None);
        }
        self.buffer.advance(4);
        let frame = self.buffer.split_to(length).freeze();
        self.is_remainder = !self.buffer.is_empty();
        if !self.is_remainder {
            // The frames share this memory. It is freed with the last of them.
            self.buffer = BytesMut::new();
        }
        Ok(Some(frame))
    }

    /// The length of the frame at the start of the buffer, if it has arrived.
    fn frame_length(&self) -> Result<Option<usize>, BadLength> {
        let Some(prefix) = self.buffer.first_chunk::<4>() else { return Ok(None) };
        let length = i32::from_be_bytes(*prefix);
        match usize::try_from(length) {
            Ok(bytes) if bytes <= self.frame_bytes_max => Ok(Some(bytes)),
            _ => Err(BadLength { length, limit: self.frame_bytes_max }),
        }
    }

    /// Returns how many bytes the frame at the start of the buffer still lacks, if known.
    pub(crate) fn missing(&self) -> usize {
        match self.frame_length() {
            Ok(Some(length)) => (4 + length).saturating_sub(self.buffer.len()),
            _ => 0,
        }
    }

    /// Reads once, at most `room` bytes.
    pub(crate) fn poll_fill<T: AsyncRead + Unpin>(
        &mut self,
        socket: &mut T,
        room: usize,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<FillResult>> {
        let (received, missing) = (self.buffer.len(), self.missing());
        // A read into the shared buffer may include the start of the next frame, for which a large buffer would have to
        // grow.
        let is_direct = received >= DIRECT_BYTES_MIN && missing > DIRECT_BYTES_MIN
            || received > 2 * SHARED_BYTES && missing > 0;
        let read = if is_direct {
            if self.buffer.capacity() - received < missing.min(DIRECT_BYTES_MIN) {
                self.grow(missing);
            }
            let mut target = (&mut self.buffer).limit(room.min(missing).min(QUICK_GROWTH_BYTES_MAX));
            ready!(pin!(socket.read_buf(&mut target)).poll(cx))?
        } else {
            ready!(self.poll_fill_shared(socket, room, cx))?
        };
        Poll::Ready(Ok(if read == 0 { FillResult::End } else { FillResult::Bytes(read) }))
    }

    fn grow(&mut self, missing: usize) {
        let received = self.buffer.len();
        if received < QUICK_GROWTH_BYTES_MAX {
            return self.buffer.reserve(missing.min(QUICK_GROWTH_BYTES_MAX).min(15 * received));
        }
        // `BytesMut::reserve` would double the capacity beyond the frame's end. These conversions don't copy.
        let mut bytes = Vec::from(std::mem::take(&mut self.buffer));
        bytes.reserve_exact(missing.min(received));
        self.buffer = BytesMut::from(Bytes::from(bytes));
    }

    fn poll_fill_shared<T: AsyncRead + Unpin>(
        &mut self,
        socket: &mut T,
        room: usize,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        SHARED.with_borrow_mut(|shared| {
            let mut target = ReadBuf::new(shared.get_mut(..room.min(SHARED_BYTES)).unwrap_or_default());
            ready!(Pin::new(socket).poll_read(cx, &mut target))?;
            self.buffer.extend_from_slice(target.filled());
            Poll::Ready(Ok(target.filled().len()))
        })
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    fn reader_of(bytes: &[u8], frame_bytes_max: usize) -> FrameReader {
        FrameReader { buffer: BytesMut::from(bytes), ..FrameReader::new(frame_bytes_max) }
    }

    #[test]
    fn lengths_beyond_the_limit_and_below_zero_are_refused() {
        let mut reader = reader_of(&i32::MAX.to_be_bytes(), 100);
        assert_eq!(reader.next_frame(), Err(BadLength { length: i32::MAX, limit: 100 }));
        let mut reader = reader_of(&(-1i32).to_be_bytes(), 100);
        assert_eq!(reader.next_frame(), Err(BadLength { length: -1, limit: 100 }));
        let mut reader = reader_of(&101i32.to_be_bytes(), 100);
        assert!(reader.next_frame().is_err());
    }

    #[test]
    fn an_empty_frame_is_a_frame() {
        let mut reader = reader_of(&[0, 0, 0, 0, 0, 0, 0, 1, 9], 100);
        assert_eq!(reader.next_frame(), Ok(Some(Bytes::new())));
        assert_eq!(reader.next_frame(), Ok(Some(Bytes::from_static(&[9]))));
        assert_eq!(reader.next_frame(), Ok(None));
        assert_eq!(reader.buffer.capacity(), 0);
    }

    #[tokio::test]
    async fn a_claimed_length_does_not_reserve_memory() {
        let limit = 100 << 20;
        let (mut client, mut server) = tokio::io::duplex(1 << 20);
        client.write_all(&(limit as i32).to_be_bytes()).await.unwrap();
        client.write_all(&[7; 10]).await.unwrap();
        let mut reader = FrameReader::new(limit);
        for _ in 0..2 {
            client.write_all(&[7]).await.unwrap();
            std::future::poll_fn(|cx| reader.poll_fill(&mut server, usize::MAX, cx)).await.unwrap();
        }
        assert!(reader.buffer.capacity() <= 64, "{}", reader.buffer.capacity());
    }

    #[tokio::test]
    async fn a_large_frame_arrives_whole() {
        let body: Vec<u8> = (0..5_000_000u32).map(|i| i as u8).collect();
        let (mut client, mut server) = tokio::io::duplex(50_000);
        let sent = body.clone();
        let writer = tokio::spawn(async move {
            for _ in 0..2 {
                client.write_all(&(sent.len() as u32).to_be_bytes()).await.unwrap();
                client.write_all(&sent).await.unwrap();
            }
        });
        let mut reader = FrameReader::new(6_000_000);
        for _ in 0..2 {
            let frame = loop {
                if let Some(frame) = reader.next_frame().unwrap() {
                    break frame;
                }
                assert!(reader.buffer.capacity() <= 4 + body.len(), "{}", reader.buffer.capacity());
                std::future::poll_fn(|cx| reader.poll_fill(&mut server, usize::MAX, cx)).await.unwrap();
            };
            assert!(frame == body);
        }
        writer.await.unwrap();
    }
}
