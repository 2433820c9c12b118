//! Sends file ranges from the page cache to a socket with zero copies, where the system supports it.

use std::io;
use std::os::fd::AsFd;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use chronik_base::FileRange;
use chronik_platform::{read_cached, send_file};
use rustix::io::{Errno, pread};
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::task::JoinHandle;

/// The maximum bytes per system call, so that one connection cannot monopolize a worker: 512 KiB.
const PIECE_BYTES_MAX: u64 = 512 << 10;

/// The read size for warming the page cache: 64 KiB.
const WARMING_READ_BYTES: usize = 64 << 10;

/// Sends file ranges to one socket.
///
/// Uncached data is read first, on a thread that may block on the disk. `sendfile` itself would block a thread that
/// other connections share. The log hands out only cached ranges, but they may be evicted while they wait to be sent.
#[derive(Debug, Default)]
pub struct FileSender {
    /// The span that is known to be cached.
    warm: FileSpan,
    /// The span that is being read into the cache.
    warming: Option<(FileSpan, JoinHandle<()>)>,
}

#[derive(Debug, Clone, Copy, Default)]
struct FileSpan {
    start: u64,
    end: u64,
}

impl FileSender {
    /// Sends as much of the start of `range` as the other side takes now, and returns the number of bytes.
    ///
    /// # Errors
    /// The socket's; `UnexpectedEof` if the file ends before the range does.
    pub fn poll_send(
        &mut self,
        stream: &TcpStream,
        cx: &mut Context<'_>,
        range: &FileRange,
    ) -> Poll<io::Result<u64>> {
        let count = usize::try_from(ready!(self.poll_warm(cx, range))).unwrap_or(usize::MAX);
        loop {
            ready!(stream.poll_write_ready(cx))?;
            let sent = stream.try_io(Interest::WRITABLE, || {
                send_file(stream.as_fd(), range.file.as_fd(), range.position, count)
            });
            match sent {
                Ok(0) if count > 0 => return Poll::Ready(Err(file_too_short(range))),
                Ok(sent) => {
                    let sent = sent as u64;
                    if sent >= self.warm.end.saturating_sub(range.position) {
                        // The next piece may be of another file.
                        self.warm = FileSpan::default();
                    }
                    return Poll::Ready(Ok(sent));
                }
                // try_io has cleared the readiness, so that the next round waits for the socket.
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Poll::Ready(Err(error)),
            }
        }
    }

    /// Reads as much of the start of `range` as fits into `target`. Used for sockets that transform the bytes.
    ///
    /// # Errors
    /// The file's; `UnexpectedEof` if it ends before the range does.
    pub(crate) fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        range: &FileRange,
        target: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let count = usize::try_from(range.length).unwrap_or(usize::MAX).min(target.len());
        let (file, target) = (range.file.as_fd(), &mut target[..count]);
        let cached = self.warming.is_none().then(|| read_cached(file, target, range.position));
        let read = match cached {
            Some(Ok(read)) => read,
            Some(Err(error)) if error.kind() != io::ErrorKind::WouldBlock => return Poll::Ready(Err(error)),
            _ => {
                if self.warming.is_some() || !(self.warm.start..self.warm.end).contains(&range.position) {
                    let (piece, task) = self.warming.get_or_insert_with(|| warm(range, first_piece(range)));
                    let _ = ready!(Pin::new(task).poll(cx));
                    (self.warm, self.warming) = (*piece, None);
                }
                pread(file, target, range.position)?
            }
        };
        if read as u64 >= self.warm.end.saturating_sub(range.position) {
            self.warm = FileSpan::default();
        }
        Poll::Ready(if read == 0 && count > 0 { Err(file_too_short(range)) } else { Ok(read) })
    }

    /// Ready with the number of bytes from the start of `range` that are in the cache.
    fn poll_warm(&mut self, cx: &mut Context<'_>, range: &FileRange) -> Poll<u64> {
        if let Some((piece, task)) = &mut self.warming {
            // If the read failed, sendfile gets the same error and returns it.
            let _ = ready!(Pin::new(task).poll(cx));
            self.warm = *piece;
            self.warming = None;
        }
        if !(self.warm.start..self.warm.end).contains(&range.position) {
            let piece = first_piece(range);
            if !is_cached(range, piece) {
                self.warming = Some(warm(range, piece));
                return self.poll_warm(cx, range);
            }
            self.warm = piece;
        }
        Poll::Ready(range.length.min(self.warm.end.saturating_sub(range.position)))
    }
}

fn first_piece(range: &FileRange) -> FileSpan {
    FileSpan { start: range.position, end: range.position.saturating_add(range.length.min(PIECE_BYTES_MAX)) }
}

/// Starts reading a span into the cache.
fn warm(range: &FileRange, piece: FileSpan) -> (FileSpan, JoinHandle<()>) {
    let range = range.clone();
    (piece, tokio::task::spawn_blocking(move || read_through(&range, piece)))
}

/// Whether both ends of a span can be read without blocking on the disk.
fn is_cached(range: &FileRange, piece: FileSpan) -> bool {
    let is_there = |position| chronik_platform::is_cached(range.file.as_fd(), position);
    is_there(piece.start) && is_there(piece.end.saturating_sub(1))
}

fn read_through(range: &FileRange, piece: FileSpan) {
    let mut bytes = vec![0; WARMING_READ_BYTES];
    let mut position = piece.start;
    while position < piece.end {
        match pread(range.file.as_fd(), &mut bytes[..], position) {
            Ok(0) => return,
            Ok(read) => position += read as u64,
            Err(Errno::INTR) => {}
            Err(_) => return,
        }
    }
}

/// The error of a file that ends inside a range.
fn file_too_short(range: &FileRange) -> io::Error {
    io::Error::new(
        io::ErrorKind::UnexpectedEof,
        format!("the file to send ends before byte {}", range.position.saturating_add(range.length)),
    )
}
