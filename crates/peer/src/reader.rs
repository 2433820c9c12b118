//! Turns a socket's bytes into frames. Memory grows with the bytes that arrive, and never with the length
//! that a header claims.

use std::cell::RefCell;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, ReadBuf};

use crate::frame::{FrameError, HEADER_BYTES, PeerFrame, PeerFrameHeader};

/// The size of the read buffer that the links of a thread share: 64 KiB.
const SHARED_BYTES: usize = 64 << 10;

/// If a payload lacks more than this, the rest is read directly into its own buffer: 16 KiB.
const DIRECT_BYTES_MIN: usize = 16 << 10;

/// A buffer grows to the full size of its payload, but by no more than this or what has arrived, whichever is
/// larger: 1 MiB.
const GROWTH_BYTES_MIN: usize = 1 << 20;

thread_local! {
    // Bytes are copied from here into the payload's own buffer, which is then only as large as needed.
    static SHARED: RefCell<Box<[u8]>> = RefCell::new(vec![0; SHARED_BYTES].into_boxed_slice());
}

/// Splits the received bytes into frames.
#[derive(Debug)]
pub(crate) struct PeerFrameReader {
    buffer: BytesMut,
    /// The header of the frame whose payload is arriving.
    header: Option<PeerFrameHeader>,
    payload_bytes_max: usize,
}

/// The result of one read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FillResult {
    /// End of stream.
    End,
    /// This many bytes, at least one.
    Bytes(usize),
}

impl PeerFrameReader {
    /// Creates a reader that rejects payloads above `payload_bytes_max` bytes. `read` holds bytes already read from the
    /// socket.
    pub(crate) fn new(payload_bytes_max: usize, read: &[u8]) -> Self {
        Self { buffer: BytesMut::from(read), header: None, payload_bytes_max }
    }

    /// Accepts payloads of up to `payload_bytes_max` bytes from now on.
    pub(crate) fn set_limit(&mut self, payload_bytes_max: usize) {
        self.payload_bytes_max = payload_bytes_max;
    }

    /// Received bytes that were not returned as a frame yet.
    pub(crate) fn buffered(&self) -> &[u8] {
        &self.buffer
    }

    /// Bytes of memory that an incomplete frame holds.
    #[cfg(test)]
    pub(crate) fn held_bytes(&self) -> usize {
        self.buffer.capacity()
    }

    /// The next whole frame; `None` if it has not arrived yet.
    pub(crate) fn next_frame(&mut self) -> Result<Option<PeerFrame>, FrameError> {
        let header = match self.header {
            Some(header) => header,
            None => {
                let Some(bytes) = self.buffer.first_chunk::<HEADER_BYTES>() else {
                    PeerFrameHeader::check_start(&self.buffer)?;
                    return Ok(None);
                };
                let header = PeerFrameHeader::decode(bytes, self.payload_bytes_max)?;
                self.buffer.advance(HEADER_BYTES);
                *self.header.insert(header)
            }
        };
        let length = header.length as usize;
        if self.buffer.len() < length {
            return Ok(None);
        }
        self.header = None;
        let payload = self.buffer.split_to(length).freeze();
        if self.buffer.is_empty() {
            // The payloads share this memory. It is freed with the last of them.
            self.buffer = BytesMut::new();
        }
        let checked = payload.get(..header.checked as usize).unwrap_or_default();
        if crc32c::crc32c(checked) != header.payload_crc {
            return Err(FrameError::PayloadChecksum);
        }
        let PeerFrameHeader { frame_type, kind, request, .. } = header;
        Ok(Some(PeerFrame { frame_type, kind, request, payload }))
    }

    /// Reads once.
    pub(crate) fn poll_fill<T: AsyncRead + Unpin>(
        &mut self,
        source: &mut T,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<FillResult>> {
        let missing =
            self.header.map_or(0, |header| (header.length as usize).saturating_sub(self.buffer.len()));
        let read = if missing > DIRECT_BYTES_MIN {
            // Reads the next header too, so that the next payload can also be read directly.
            let read_size = missing + HEADER_BYTES;
            if self.buffer.capacity() - self.buffer.len() < read_size.min(DIRECT_BYTES_MIN) {
                self.buffer.reserve(read_size.min(self.buffer.len().max(GROWTH_BYTES_MIN)));
            }
            let mut target = (&mut self.buffer).limit(read_size);
            ready!(pin!(source.read_buf(&mut target)).poll(cx))?
        } else {
            ready!(self.poll_fill_shared(source, cx))?
        };
        Poll::Ready(Ok(if read == 0 { FillResult::End } else { FillResult::Bytes(read) }))
    }

    fn poll_fill_shared<T: AsyncRead + Unpin>(
        &mut self,
        source: &mut T,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        SHARED.with_borrow_mut(|shared| {
            let mut target = ReadBuf::new(shared);
            ready!(Pin::new(source).poll_read(cx, &mut target))?;
            self.buffer.extend_from_slice(target.filled());
            Poll::Ready(Ok(target.filled().len()))
        })
    }

    /// Reads until a frame is complete. `None` if the other side ends before that.
    pub(crate) async fn read_frame<T: AsyncRead + Unpin>(
        &mut self,
        source: &mut T,
    ) -> Result<Option<PeerFrame>, FrameReadError> {
        loop {
            if let Some(frame) = self.next_frame()? {
                return Ok(Some(frame));
            }
            if std::future::poll_fn(|cx| self.poll_fill(source, cx)).await? == FillResult::End {
                return Ok(None);
            }
        }
    }
}

/// An error in reading a frame.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FrameReadError {
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error(transparent)]
    Socket(#[from] io::Error),
}

/// Splits `bytes` into frames as a link would, for the fuzzer: this must never panic, whatever the bytes are.
/// Returns the number of frames and their payload bytes.
pub fn count_frames(bytes: &Bytes, payload_bytes_max: usize) -> Result<(usize, usize), FrameError> {
    let mut reader = PeerFrameReader::new(payload_bytes_max, bytes);
    let (mut frames, mut payload_bytes) = (0, 0);
    while let Some(frame) = reader.next_frame()? {
        frames += 1;
        payload_bytes += frame.payload.len();
    }
    Ok((frames, payload_bytes))
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;
    use crate::frame::FrameType;
    use crate::out_frame::Outgoing;

    fn bytes_of(payload: &[u8]) -> Vec<u8> {
        let frame = Outgoing::new(FrameType::Message, 7, 0, Bytes::copy_from_slice(payload));
        let mut bytes = frame.header().to_vec();
        bytes.extend_from_slice(payload);
        bytes
    }

    #[test]
    fn frames_are_decoded_at_any_read_boundary() {
        let mut stream = bytes_of(b"one");
        stream.extend(bytes_of(b""));
        stream.extend(bytes_of(b"three"));
        for split in 0..=stream.len() {
            let mut reader = PeerFrameReader::new(100, &stream[..split]);
            let mut payloads = Vec::new();
            while let Some(frame) = reader.next_frame().unwrap() {
                payloads.push(frame.payload);
            }
            reader.buffer.extend_from_slice(&stream[split..]);
            while let Some(frame) = reader.next_frame().unwrap() {
                payloads.push(frame.payload);
            }
            assert_eq!(payloads, [&b"one"[..], b"", b"three"], "cut at {split}");
            assert_eq!(reader.held_bytes(), 0);
        }
    }

    #[test]
    fn a_damaged_payload_is_noticed() {
        let mut stream = bytes_of(b"payload");
        *stream.last_mut().unwrap() ^= 1;
        assert_eq!(PeerFrameReader::new(100, &stream).next_frame(), Err(FrameError::PayloadChecksum));
    }

    #[tokio::test]
    async fn a_claimed_length_does_not_reserve_memory() {
        let header = PeerFrameHeader {
            frame_type: FrameType::Message,
            kind: 0,
            request: 0,
            length: 100 << 20,
            checked: 0,
            payload_crc: 0,
        };
        let (mut client, mut server) = tokio::io::duplex(1 << 20);
        client.write_all(&header.encode()).await.unwrap();
        let mut reader = PeerFrameReader::new(128 << 20, &[]);
        for _ in 0..3 {
            client.write_all(&[7]).await.unwrap();
            std::future::poll_fn(|cx| reader.poll_fill(&mut server, cx)).await.unwrap();
            assert_eq!(reader.next_frame(), Ok(None));
        }
        assert!(reader.held_bytes() <= 2 * GROWTH_BYTES_MIN, "{}", reader.held_bytes());
    }

    #[tokio::test]
    async fn large_frames_arrive_whole() {
        let body: Vec<u8> = (0..3_000_000u32).map(|i| (i / 3) as u8).collect();
        let (mut client, mut server) = tokio::io::duplex(50_000);
        let sent = bytes_of(&body);
        let writer = tokio::spawn(async move {
            for _ in 0..3 {
                client.write_all(&sent).await.unwrap();
            }
        });
        let mut reader = PeerFrameReader::new(4_000_000, &[]);
        for _ in 0..3 {
            let frame = reader.read_frame(&mut server).await.unwrap().unwrap();
            assert!(frame.payload == body);
        }
        assert!(reader.read_frame(&mut server).await.unwrap().is_none());
        writer.await.unwrap();
    }
}
