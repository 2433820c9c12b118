//! Outgoing frames.

use bytes::{Bytes, BytesMut};
use chronik_base::Chunk;

use crate::frame::{FrameType, HEADER_BYTES, PAYLOAD_BYTES_MAX, PeerFrameHeader};

/// The maximum payload of a small frame: 16 KiB.
const SMALL_BYTES_MAX: usize = 16 << 10;

/// A message from a [`BulkSource`](crate::BulkSource).
#[derive(Clone, Debug)]
pub struct OutFrame {
    kind: u8,
    chunks: Vec<Chunk>,
    checked_bytes: usize,
}

impl OutFrame {
    /// A message of `kind`. The frame's checksum covers `chunks` up to the first file. Everything from there
    /// on must have its own checksums, as record batches do.
    pub fn new(kind: u8, chunks: Vec<Chunk>) -> Self {
        Self { kind, checked_bytes: bytes_before_files(&chunks), chunks }
    }

    /// A message of `kind`. The frame's checksum covers only the first `checked_bytes` (fewer, if a file
    /// begins earlier). The rest has checksums of its own, so both sides save checking it twice.
    pub fn partly_checked(kind: u8, chunks: Vec<Chunk>, checked_bytes: usize) -> Self {
        Self { kind, checked_bytes: checked_bytes.min(bytes_before_files(&chunks)), chunks }
    }

    /// Bytes of the payload.
    pub fn payload_bytes(&self) -> usize {
        total(&self.chunks)
    }

    pub(crate) fn into_outgoing(self) -> Outgoing {
        Outgoing {
            frame_type: FrameType::Message,
            kind: self.kind,
            request: 0,
            checked_bytes: self.checked_bytes,
            payload: FramePayload::Many(self.chunks),
        }
    }
}

/// A payload. Most have one piece, and need no list.
#[derive(Debug)]
pub(crate) enum FramePayload {
    One(Bytes),
    Many(Vec<Chunk>),
}

/// Any frame that waits to be sent.
#[derive(Debug)]
pub(crate) struct Outgoing {
    pub(crate) frame_type: FrameType,
    pub(crate) kind: u8,
    pub(crate) request: u64,
    pub(crate) checked_bytes: usize,
    pub(crate) payload: FramePayload,
}

impl Outgoing {
    /// A frame with one piece of memory, all of it checked.
    pub(crate) fn new(frame_type: FrameType, kind: u8, request: u64, payload: Bytes) -> Self {
        Self { frame_type, kind, request, checked_bytes: payload.len(), payload: FramePayload::One(payload) }
    }

    /// A frame without a payload.
    pub(crate) fn empty(frame_type: FrameType) -> Self {
        Self::new(frame_type, 0, 0, Bytes::new())
    }

    /// Bytes of the payload.
    pub(crate) fn payload_bytes(&self) -> usize {
        match &self.payload {
            FramePayload::One(bytes) => bytes.len(),
            FramePayload::Many(chunks) => total(chunks),
        }
    }

    /// Bytes that a queue counts for the frame.
    pub(crate) fn queued_bytes(&self) -> usize {
        HEADER_BYTES + self.payload_bytes()
    }

    /// Whether the payload is larger than the other side accepts.
    pub(crate) fn is_too_large(&self) -> bool {
        self.payload_bytes() > PAYLOAD_BYTES_MAX
    }

    /// Whether the frame is cheap to copy: it is small and contains no file range.
    pub(crate) fn is_small(&self) -> bool {
        let is_in_memory = match &self.payload {
            FramePayload::One(_) => true,
            FramePayload::Many(chunks) => chunks.iter().all(|chunk| matches!(chunk, Chunk::Bytes(_))),
        };
        is_in_memory && self.payload_bytes() <= SMALL_BYTES_MAX
    }

    /// The whole frame in one piece, if it is small (see [`Outgoing::is_small`]).
    pub(crate) fn copied(&self) -> Bytes {
        let mut frame = BytesMut::with_capacity(self.queued_bytes());
        frame.extend_from_slice(&self.header());
        match &self.payload {
            FramePayload::One(bytes) => frame.extend_from_slice(bytes),
            FramePayload::Many(chunks) => chunks.iter().for_each(|chunk| {
                if let Chunk::Bytes(bytes) = chunk {
                    frame.extend_from_slice(bytes);
                }
            }),
        }
        frame.freeze()
    }

    /// The header, with its checksums.
    pub(crate) fn header(&self) -> [u8; HEADER_BYTES] {
        let mut left = self.checked_bytes;
        let mut crc = 0;
        let mut check = |bytes: &[u8]| {
            let count = left.min(bytes.len());
            crc = crc32c::crc32c_append(crc, bytes.get(..count).unwrap_or_default());
            left -= count;
        };
        match &self.payload {
            FramePayload::One(bytes) => check(bytes),
            FramePayload::Many(chunks) => chunks.iter().for_each(|chunk| {
                if let Chunk::Bytes(bytes) = chunk {
                    check(bytes);
                }
            }),
        }
        PeerFrameHeader {
            frame_type: self.frame_type,
            kind: self.kind,
            request: self.request,
            length: u32::try_from(self.payload_bytes()).unwrap_or(u32::MAX),
            checked: u32::try_from(self.checked_bytes).unwrap_or(u32::MAX),
            payload_crc: crc,
        }
        .encode()
    }
}

fn total(chunks: &[Chunk]) -> usize {
    chunks.iter().fold(0, |sum, chunk| sum.saturating_add(chunk.len()))
}

fn bytes_before_files(chunks: &[Chunk]) -> usize {
    chunks
        .iter()
        .map_while(|chunk| if let Chunk::Bytes(bytes) = chunk { Some(bytes.len()) } else { None })
        .sum()
}
