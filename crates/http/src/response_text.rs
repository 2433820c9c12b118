//! Response bodies with records. As JSON, a control character takes six bytes, so it is escaped only as it is sent.

use std::convert::Infallible;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use http_body::{Frame, SizeHint};
use serde::Serialize;
use serde_json::ser::{CharEscape, CompactFormatter, Formatter, Serializer};

use crate::operation::JSON;
use crate::response_memory::MemoryLease;

/// The size of a chunk before it is escaped.
const CHUNK_BYTES: usize = 16 << 10;

/// Text to be sent. Iterating yields it in chunks.
#[derive(Default)]
pub struct ResponseText {
    bytes: Vec<u8>,
    sent: usize,
    /// The number of unsent control characters that are still to be escaped.
    deferred: usize,
}

/// Writes the characters that JSON escapes as `\u00XX` unescaped, and counts them.
struct DeferredEscapes<'a>(&'a mut usize);

impl Formatter for DeferredEscapes<'_> {
    fn write_char_escape<W: ?Sized + io::Write>(
        &mut self,
        writer: &mut W,
        escape: CharEscape,
    ) -> io::Result<()> {
        let CharEscape::AsciiControl(byte) = escape else {
            return CompactFormatter.write_char_escape(writer, escape);
        };
        *self.0 += 1;
        writer.write_all(&[byte])
    }
}

impl ResponseText {
    /// Appends a value as JSON. The keys of its maps must be strings.
    pub fn push_json(&mut self, value: &impl Serialize) {
        let formatter = DeferredEscapes(&mut self.deferred);
        let written = value.serialize(&mut Serializer::with_formatter(&mut self.bytes, formatter));
        debug_assert!(written.is_ok(), "{written:?}");
    }

    /// Appends text whose only control characters are line breaks.
    pub fn push_str(&mut self, text: &str) {
        self.bytes.extend_from_slice(text.as_bytes());
    }

    /// Returns the size in memory.
    pub fn held_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the size of the remaining chunks.
    pub fn unsent_bytes(&self) -> usize {
        self.bytes.len() - self.sent + 5 * self.deferred
    }

    /// Streams the text. Until it is sent, it is the only charge of `memory`.
    pub fn respond(self, media_type: &'static str, memory: &MemoryLease) -> Response {
        memory.settle(self.held_bytes());
        let body = LeasedBody { text: self, _memory: memory.clone() };
        ([(header::CONTENT_TYPE, media_type)], Body::new(body)).into_response()
    }
}

/// Streams a value that contains records as JSON.
pub fn stream_json(value: impl Serialize, memory: &MemoryLease) -> Response {
    let mut text = ResponseText::default();
    text.push_json(&value);
    drop(value);
    text.respond(JSON, memory)
}

impl From<Vec<u8>> for ResponseText {
    /// Wraps a complete body, which is sent unchanged.
    fn from(bytes: Vec<u8>) -> Self {
        Self { bytes, ..Self::default() }
    }
}

impl Iterator for ResponseText {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        let piece = self.bytes.get(self.sent..)?.chunks(CHUNK_BYTES).next()?;
        self.sent += piece.len();
        if self.deferred == 0 {
            // A slice would keep the whole text in memory after its lease has ended.
            return Some(Bytes::copy_from_slice(piece));
        }
        let mut chunk = Vec::with_capacity(piece.len() + 5 * self.deferred.min(piece.len()));
        for &byte in piece {
            if byte >= b' ' || matches!(byte, b'\n' | b'\r' | b'\t') {
                chunk.push(byte);
            } else {
                let low = byte % 16 + if byte % 16 < 10 { b'0' } else { b'a' - 10 };
                chunk.extend_from_slice(&[b'\\', b'u', b'0', b'0', b'0' + byte / 16, low]);
                self.deferred = self.deferred.saturating_sub(1);
            }
        }
        Some(chunk.into())
    }
}

struct LeasedBody {
    text: ResponseText,
    _memory: MemoryLease,
}

impl http_body::Body for LeasedBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        Poll::Ready(self.text.next().map(|chunk| Ok(Frame::data(chunk))))
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.text.unsent_bytes() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_chunks_are_the_json_that_serde_writes() {
        let all = String::from_iter('\0'..'\u{100}');
        let value = serde_json::json!({ &all: [all.repeat(100), "\0".repeat(100_000)] });
        let (mut text, expected) = (ResponseText::default(), format!("\n{value}"));
        text.push_str("\n");
        text.push_json(&value);
        assert_eq!(text.unsent_bytes(), expected.len());
        assert!(text.held_bytes() < expected.len() / 4);
        assert!(text.flatten().eq(expected.bytes()));
        assert!(ResponseText::from(all.clone().into_bytes()).flatten().eq(all.bytes()));
    }
}
