//! Tracks TLS record boundaries in a client's stream, to decide how long a connection can sleep.
//!
//! Some clients send a request as several records, each with its own system call. Waking a task for each of them costs
//! more than everything else that a small request needs. So while the rest of a request is in transit, the kernel wakes
//! the task only when that rest can have arrived (`SO_RCVLOWAT`).

use std::io;
use std::os::fd::AsFd;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use chronik_peer::ReadAhead;
use chronik_platform::set_receive_low_water;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// The type, the version and the length of a record.
const HEADER_BYTES: usize = 5;

/// The minimum overhead of a record besides its header and payload: the authentication tag.
const TAG_BYTES: usize = 16;

/// A task never waits for more bytes than this, so that it decrypts the first part of a large request while the next
/// part arrives.
const SLEEP_BYTES_MAX: usize = 64 << 10;

/// Tracks the record boundaries in a stream.
#[derive(Debug, Default, PartialEq, Eq)]
struct TlsRecordTracker {
    /// Bytes of the next header seen so far.
    header: usize,
    /// The length of the current record.
    length: usize,
    /// Bytes of the current record not seen yet.
    missing: usize,
}

impl TlsRecordTracker {
    /// Advances over these bytes.
    fn pass(&mut self, mut bytes: &[u8]) {
        while let Some((first, rest)) = bytes.split_first() {
            if self.missing > 0 {
                let count = self.missing.min(bytes.len());
                self.missing -= count;
                bytes = bytes.get(count..).unwrap_or_default();
                continue;
            }
            self.header += 1;
            match self.header {
                4 => self.length = usize::from(*first) << 8,
                HEADER_BYTES => {
                    self.length |= usize::from(*first);
                    (self.missing, self.header) = (self.length, 0);
                }
                _ => {}
            }
            bytes = rest;
        }
    }

    /// Returns a lower bound on the bytes that must arrive before the given number of plaintext bytes can be read.
    fn before(&self, wanted: usize) -> usize {
        if wanted == 0 {
            return 1;
        }
        let further = |wanted: usize| if wanted == 0 { 0 } else { HEADER_BYTES + wanted + TAG_BYTES };
        let bytes = match self {
            TlsRecordTracker { missing: 0, header: 0, .. } => further(wanted),
            TlsRecordTracker { missing: 0, header, .. } => further(wanted) - header,
            TlsRecordTracker { missing, length, .. } => missing + further(wanted.saturating_sub(*length)),
        };
        bytes.min(SLEEP_BYTES_MAX)
    }
}

/// A client's stream underneath TLS.
#[derive(Debug)]
pub(crate) struct RecordStream {
    stream: ReadAhead<TcpStream>,
    records: TlsRecordTracker,
    /// The number of bytes that wake the task.
    wakes_from: usize,
}

impl RecordStream {
    pub(crate) fn new(stream: ReadAhead<TcpStream>) -> Self {
        Self { stream, records: TlsRecordTracker::default(), wakes_from: 1 }
    }

    /// Signals that all available data was read, and that the task is about to wait for the given number of plaintext
    /// bytes. 0 means any number.
    pub(crate) fn sleep_for(&mut self, wanted: usize) {
        let bytes = self.records.before(wanted);
        // If this fails, the task is only woken more often than necessary.
        if bytes != self.wakes_from && set_receive_low_water(self.stream.get_ref().as_fd(), bytes).is_ok() {
            self.wakes_from = bytes;
        }
    }
}

impl AsyncRead for RecordStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        target: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = target.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, target))?;
        self.records.pass(target.filled().get(before..).unwrap_or_default());
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for RecordStream {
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
    use proptest::prelude::*;

    #[test]
    fn without_a_request_anything_wakes() {
        assert_eq!(TlsRecordTracker::default().before(0), 1);
        assert_eq!(TlsRecordTracker { header: 0, length: 100, missing: 50 }.before(0), 1);
    }

    proptest! {
        /// Waiting for more bytes than will arrive would hang; waiting for fewer wakes the task too often.
        #[test]
        fn the_bytes_before_the_rest_are_never_too_many(
            sizes in prop::collection::vec(1usize..2000, 1..6),
            read in 0usize..8000,
            overhead in TAG_BYTES..TAG_BYTES + 9,
        ) {
            let record = |size: &usize| {
                let length = size + overhead;
                [vec![23, 3, 3, (length >> 8) as u8, length as u8], vec![255; length]].concat()
            };
            let sent: Vec<u8> = sizes.iter().flat_map(record).collect();
            let read = read % sent.len();
            let mut records = TlsRecordTracker::default();
            // In two pieces, as the data may arrive.
            let (first, second) = sent[..read].split_at(read / 2);
            records.pass(first);
            records.pass(second);
            // The plaintext available to a reader at that point.
            let (mut at, mut readable) = (0, 0);
            for size in &sizes {
                at += HEADER_BYTES + size + overhead;
                readable += if at <= read { *size } else { 0 };
            }
            let wanted = sizes.iter().sum::<usize>() - readable;
            let before = records.before(wanted);
            prop_assert!(before <= sent.len() - read, "{before} of {}", sent.len() - read);
            if sizes.len() == 1 {
                prop_assert!(before + 9 + TAG_BYTES + HEADER_BYTES >= sent.len() - read);
            }
        }
    }
}
