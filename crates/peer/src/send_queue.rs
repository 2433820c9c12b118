//! A send queue for a socket with partial writes. Small chunks are coalesced by copying, large ones are sent in place,
//! and files by `sendfile`.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use chronik_base::{Chunk, FileRange};
use tokio::io::AsyncWrite;

/// Chunks up to this size are coalesced by copying; larger ones are sent in place: 2 KiB.
const COPIED_BYTES_MAX: usize = 2 << 10;

/// The maximum number of chunks per `writev`.
const SLICES_MAX: usize = 64;

/// An empty queue keeps the memory for this many pieces, and frees more than that.
const PIECES_KEPT: usize = 2 * SLICES_MAX;

/// A shared buffer that grew beyond this is given back to the allocator: 256 KiB.
const SHARED_BYTES_MAX: usize = 256 << 10;

thread_local! {
    // Lent to a connection while its task runs. A connection keeps the buffer only while it has unsent bytes.
    static SHARED: RefCell<BytesMut> = RefCell::new(BytesMut::new());
}

/// Bytes that wait for a socket, in order.
#[derive(Debug, Default)]
pub struct SendQueue {
    /// Before `tail`; none is empty.
    pieces: VecDeque<Chunk>,
    /// Small pieces, copied one after the other.
    tail: BytesMut,
    /// Bytes in `pieces` that are in memory.
    piece_bytes: usize,
    /// Bytes in `pieces` that are in files.
    file_bytes: usize,
}

impl SendQueue {
    /// True if everything was sent.
    pub fn is_empty(&self) -> bool {
        self.pieces.is_empty() && self.tail.is_empty()
    }

    /// Bytes in memory that are not sent yet.
    pub fn memory_bytes(&self) -> usize {
        self.piece_bytes + self.tail.len()
    }

    /// Returns the unsent bytes, including file ranges.
    pub fn unsent_bytes(&self) -> usize {
        self.memory_bytes().saturating_add(self.file_bytes)
    }

    /// Bytes that were copied one after the other since the last large piece.
    pub fn copied_bytes(&self) -> usize {
        self.tail.len()
    }

    /// Adds bytes by copying them.
    #[inline]
    pub fn copy(&mut self, bytes: &[u8]) {
        if self.tail.capacity() == 0 {
            self.tail = SHARED.with_borrow_mut(std::mem::take);
            self.tail.clear();
        }
        self.tail.extend_from_slice(bytes);
    }

    /// Adds a chunk, copying it only if it is small.
    #[inline]
    pub fn push(&mut self, chunk: Chunk) {
        match &chunk {
            Chunk::Bytes(bytes) if bytes.len() <= COPIED_BYTES_MAX => return self.copy(bytes),
            Chunk::File(range) if range.length == 0 => return,
            Chunk::Bytes(_) | Chunk::File(_) => self.seal(),
        }
        *self.bytes_of_kind(&chunk) += chunk.len();
        self.pieces.push_back(chunk);
    }

    /// Seals the copied bytes into their own chunk. Further copies go into another buffer.
    pub fn seal(&mut self) {
        if !self.tail.is_empty() {
            self.piece_bytes += self.tail.len();
            self.pieces.push_back(Chunk::Bytes(self.tail.split().freeze()));
        }
    }

    /// Sends until the queue is empty or the socket is full. Adds the sent bytes to `sent_bytes`. `send_file`
    /// sends as much of the start of a file range as the socket takes now, and returns the number of bytes.
    ///
    /// # Errors
    /// The socket's and those of `send_file`; `WriteZero` if the socket takes nothing although it is
    /// writable.
    pub fn poll_send<S: AsyncWrite + Unpin>(
        &mut self,
        socket: &mut S,
        cx: &mut Context<'_>,
        mut send_file: impl FnMut(&mut S, &mut Context<'_>, &FileRange) -> Poll<io::Result<u64>>,
        sent_bytes: &mut u64,
    ) -> Poll<io::Result<()>> {
        loop {
            let sent = match self.pieces.front_mut() {
                None if self.tail.is_empty() => return Poll::Ready(Ok(())),
                None => {
                    let sent = checked(ready!(Pin::new(&mut *socket).poll_write(cx, &self.tail))?)?;
                    self.advance_tail(sent);
                    sent as u64
                }
                Some(Chunk::File(range)) => {
                    let sent = ready!(send_file(socket, cx, range))?;
                    range.position += sent;
                    range.length = range.length.saturating_sub(sent);
                    if range.length == 0 {
                        self.pieces.pop_front();
                    }
                    let bytes = usize::try_from(sent).unwrap_or(usize::MAX);
                    self.file_bytes = self.file_bytes.saturating_sub(bytes);
                    sent
                }
                Some(Chunk::Bytes(_)) => {
                    let sent = checked(ready!(self.poll_send_gathered(socket, cx))?)?;
                    self.advance(sent);
                    sent as u64
                }
            };
            *sent_bytes += sent;
        }
    }

    /// Returns the shared buffer if it is empty, and frees what a burst left over.
    pub fn settle(&mut self) {
        if self.tail.is_empty() && self.tail.capacity() > 0 {
            let tail = std::mem::take(&mut self.tail);
            if tail.capacity() <= SHARED_BYTES_MAX {
                SHARED.set(tail);
            }
        }
        if self.pieces.is_empty() && self.pieces.capacity() > PIECES_KEPT {
            self.pieces = VecDeque::new();
        }
    }

    fn bytes_of_kind(&mut self, chunk: &Chunk) -> &mut usize {
        match chunk {
            Chunk::Bytes(_) => &mut self.piece_bytes,
            Chunk::File(_) => &mut self.file_bytes,
        }
    }

    /// One `writev` of the pieces in memory up to the first file.
    fn poll_send_gathered<S: AsyncWrite + Unpin>(
        &mut self,
        socket: &mut S,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        let mut slices = [IoSlice::new(&[]); SLICES_MAX];
        let mut count = 0;
        let in_memory = self.pieces.iter().map_while(|piece| match piece {
            Chunk::Bytes(bytes) => Some(&bytes[..]),
            Chunk::File(_) => None,
        });
        for (slice, bytes) in slices.iter_mut().zip(in_memory) {
            *slice = IoSlice::new(bytes);
            count += 1;
        }
        let tail_follows = count == self.pieces.len() && !self.tail.is_empty();
        if let (true, Some(slice)) = (tail_follows, slices.get_mut(count)) {
            *slice = IoSlice::new(&self.tail);
            count += 1;
        }
        Pin::new(socket).poll_write_vectored(cx, slices.get(..count).unwrap_or_default())
    }

    /// Takes `sent` bytes in memory off the front.
    fn advance(&mut self, mut sent: usize) {
        while sent > 0 {
            match self.pieces.front_mut() {
                Some(Chunk::Bytes(bytes)) if sent < bytes.len() => {
                    bytes.advance(sent);
                    self.piece_bytes -= sent;
                    return;
                }
                Some(Chunk::Bytes(bytes)) => {
                    sent -= bytes.len();
                    self.piece_bytes -= bytes.len();
                    self.pieces.pop_front();
                }
                Some(Chunk::File(_)) | None => return self.advance_tail(sent),
            }
        }
    }

    fn advance_tail(&mut self, sent: usize) {
        if sent >= self.tail.len() {
            // Unlike advancing to the end, this keeps all of the buffer.
            self.tail.clear();
        } else {
            self.tail.advance(sent);
        }
    }
}

/// Fails on a zero-length write: a writable socket that accepts nothing never will.
fn checked(sent: usize) -> io::Result<usize> {
    if sent == 0 { Err(io::ErrorKind::WriteZero.into()) } else { Ok(sent) }
}

#[cfg(test)]
mod tests {
    use std::os::fd::AsFd;
    use std::sync::Arc;
    use std::task::Waker;

    use bytes::Bytes;
    use proptest::prelude::*;

    use super::*;

    /// A socket that accepts these byte counts, one per call, cyclically. A count of 0 means that it is full.
    struct Portions {
        taken: Vec<u8>,
        sizes: std::iter::Cycle<std::vec::IntoIter<usize>>,
    }

    impl Portions {
        fn new(sizes: Vec<usize>) -> Self {
            Self { taken: Vec::new(), sizes: sizes.into_iter().cycle() }
        }

        fn next(&mut self) -> Poll<usize> {
            match self.sizes.next() {
                None | Some(0) => Poll::Pending,
                Some(size) => Poll::Ready(size),
            }
        }

        fn send_file(&mut self, _: &mut Context<'_>, range: &FileRange) -> Poll<io::Result<u64>> {
            let size = ready!(self.next()).min(range.length as usize);
            let mut piece = vec![0; size];
            let read = rustix::io::pread(range.file.as_fd(), &mut piece[..], range.position)?;
            self.taken.extend_from_slice(&piece[..read]);
            Poll::Ready(Ok(read as u64))
        }
    }

    impl AsyncWrite for Portions {
        fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
            self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
        }

        fn poll_write_vectored(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
            slices: &[IoSlice<'_>],
        ) -> Poll<io::Result<usize>> {
            let size = ready!(self.next());
            let before = self.taken.len();
            self.taken.extend(slices.iter().flat_map(|slice| slice.iter()).take(size));
            Poll::Ready(Ok(self.taken.len() - before))
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    fn file(bytes: &[u8]) -> Chunk {
        let file = tempfile::tempfile().unwrap();
        rustix::io::pwrite(&file, &[b"before", bytes, b"behind"].concat(), 0).unwrap();
        Chunk::File(FileRange { file: Arc::new(file), position: 6, length: bytes.len() as u64 })
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn whatever_the_socket_takes_all_arrives_in_order(
            pieces in prop::collection::vec((any::<bool>(), any::<bool>(), 0usize..6000), 0..90),
            mut sizes in prop::collection::vec(prop_oneof![Just(0), 1usize..40_000], 1..12),
        ) {
            sizes.push(5000);
            let (mut socket, mut queue) = (Portions::new(sizes), SendQueue::default());
            let mut cx = Context::from_waker(Waker::noop());
            let (mut expected, mut sent_bytes) = (Vec::new(), 0);
            for (number, (is_file, is_sent, size)) in pieces.into_iter().enumerate() {
                let bytes = vec![number as u8; size];
                expected.extend_from_slice(&bytes);
                queue.push(if is_file { file(&bytes) } else { Chunk::Bytes(Bytes::from(bytes)) });
                if is_sent {
                    let _ = queue.poll_send(&mut socket, &mut cx, Portions::send_file, &mut sent_bytes);
                    queue.settle();
                }
                prop_assert_eq!(queue.unsent_bytes(), expected.len() - socket.taken.len());
            }
            while queue.poll_send(&mut socket, &mut cx, Portions::send_file, &mut sent_bytes).is_pending() {}
            prop_assert!(socket.taken == expected);
            prop_assert!(queue.is_empty());
            prop_assert_eq!((queue.memory_bytes(), queue.unsent_bytes()), (0, 0));
            prop_assert_eq!(sent_bytes, expected.len() as u64);
        }
    }
}
