//! The fallbacks for macOS and other Unix systems. The crate root documents each function.

use std::fs::{self, File};
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::os::fd::BorrowedFd;
use std::os::unix::fs::FileExt;

#[cfg(target_vendor = "apple")]
use rustix::fs::fcntl_fullfsync as full_fsync;
use rustix::fs::fsync;
#[cfg(not(target_vendor = "apple"))]
use rustix::fs::fsync as full_fsync;
use rustix::io::{Errno, pread, retry_on_intr, write};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The maximum bytes that one call copies through memory: 128 KiB.
const COPY_BYTES_MAX: usize = 128 << 10;

/// `OPEN_MAX` of macOS. Its hard limit on open files is usually infinite, but a soft limit above `kern.maxfilesperproc`
/// is rejected or not honoured, depending on the version.
const OPEN_MAX: u64 = 10_240;

/// The errors of file systems without `F_FULLFSYNC`, such as SMB and WebDAV. macOS has two codes for "not supported".
const NO_FULL_FSYNC: [Errno; 4] = [Errno::NOTSUP, Errno::OPNOTSUPP, Errno::NOTTY, Errno::INVAL];

pub(crate) fn sync_data(file: &File) -> io::Result<()> {
    sync_all(file)
}

/// `File::sync_all` also uses `F_FULLFSYNC`, but fails if the file system lacks it.
pub(crate) fn sync_all(file: &File) -> io::Result<()> {
    Ok(full_or_plain_fsync(|| full_fsync(file), || fsync(file))?)
}

/// Calls `plain` only if `full` is not supported. After a real failure, a second fsync could succeed without the data.
fn full_or_plain_fsync(
    full: impl FnMut() -> Result<(), Errno>,
    plain: impl FnMut() -> Result<(), Errno>,
) -> Result<(), Errno> {
    match retry_on_intr(full) {
        Err(error) if NO_FULL_FSYNC.contains(&error) => retry_on_intr(plain),
        result => result,
    }
}

pub(crate) fn write_vectored_at(file: &File, slices: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
    let mut buffer = Vec::new();
    for slice in slices {
        if buffer.len() + slice.len() <= COPY_BYTES_MAX {
            buffer.extend_from_slice(slice);
        } else if buffer.is_empty() {
            return file.write_at(slice, position);
        } else {
            break;
        }
    }
    file.write_at(&buffer, position)
}

/// Extending the file would only make it sparse, and reserve nothing.
pub(crate) fn allocate(_file: &File, _position: u64, _length: u64) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(crate) fn is_cached(_file: BorrowedFd<'_>, _position: u64) -> bool {
    true
}

pub(crate) fn is_range_cached(_file: BorrowedFd<'_>, _position: u64, _length: u64) -> bool {
    true
}

pub(crate) fn read_cached(file: BorrowedFd<'_>, target: &mut [u8], position: u64) -> io::Result<usize> {
    Ok(retry_on_intr(|| pread(file, &mut *target, position))?)
}

pub(crate) fn start_writeback(_file: &File, _end: u64) {}

pub(crate) fn skip_access_time(_file: &File) {}

pub(crate) fn evict_from_cache(_file: &File) {}

/// Bytes that the socket does not accept are read again by the next call.
pub(crate) fn send_file(
    socket: BorrowedFd<'_>,
    file: BorrowedFd<'_>,
    position: u64,
    count: usize,
) -> io::Result<usize> {
    let mut buffer = vec![0; count.min(COPY_BYTES_MAX)];
    let read = pread(file, buffer.as_mut_slice(), position)?;
    buffer.truncate(read);
    if buffer.is_empty() { Ok(0) } else { Ok(write(socket, &buffer)?) }
}

/// Systems differ in whether a changed mark wakes a waiting reader, and a lost wakeup would stall the connection.
pub(crate) fn set_receive_low_water(_socket: BorrowedFd<'_>, _bytes: usize) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(crate) fn limit_unsent_bytes(_socket: BorrowedFd<'_>, _bytes: usize) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(crate) fn port_owner(_address: SocketAddr) -> Option<String> {
    None
}

pub(crate) fn set_thread_niceness(_niceness: i32) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(crate) fn raise_open_file_limit() -> u64 {
    raise_limit(getrlimit(Resource::Nofile), |limit| setrlimit(Resource::Nofile, limit))
}

fn raise_limit(limit: Rlimit, set: impl FnOnce(Rlimit) -> Result<(), Errno>) -> u64 {
    let soft = limit.current.unwrap_or(u64::MAX);
    let target = limit.maximum.unwrap_or(u64::MAX).min(OPEN_MAX);
    if soft < target && set(Rlimit { current: Some(target), ..limit }).is_ok() { target } else { soft }
}

pub(crate) fn open_file_count() -> Option<usize> {
    Some(fs::read_dir("/dev/fd").ok()?.count())
}

pub(crate) fn resident_bytes() -> Option<u64> {
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plain_fsync_replaces_only_an_unsupported_full_one() {
        for unsupported in [Errno::NOTSUP, Errno::NOTTY, Errno::INVAL] {
            assert_eq!(full_or_plain_fsync(|| Err(unsupported), || Ok(())), Ok(()));
            assert_eq!(full_or_plain_fsync(|| Err(unsupported), || Err(Errno::IO)), Err(Errno::IO));
        }
        for result in [Ok(()), Err(Errno::IO), Err(Errno::NOSPC), Err(Errno::DQUOT)] {
            assert_eq!(full_or_plain_fsync(|| result, || panic!("a second fsync")), result);
        }
        let mut results = [Err(Errno::INTR), Ok(())].into_iter();
        assert_eq!(full_or_plain_fsync(|| results.next().unwrap(), || panic!("a plain fsync")), Ok(()));
    }

    #[test]
    fn the_open_file_limit_is_raised_to_open_max_and_never_lowered() {
        let raised = |current, maximum| {
            let mut soft = current;
            let reported = raise_limit(Rlimit { current: Some(current), maximum }, |limit| {
                assert_eq!(limit.maximum, maximum);
                soft = limit.current.unwrap();
                Ok(())
            });
            assert_eq!(reported, soft);
            soft
        };
        // The defaults of macOS.
        assert_eq!(raised(256, None), 10_240);
        assert_eq!(raised(256, Some(4_096)), 4_096);
        assert_eq!(raised(50_000, None), 50_000);
        assert_eq!(raise_limit(Rlimit { current: Some(256), maximum: None }, |_| Err(Errno::INVAL)), 256);
    }

    #[test]
    fn a_failed_allocation_leaves_the_file_unchanged() {
        let file = tempfile::tempfile().unwrap();
        assert_eq!(allocate(&file, 0, 4_096).unwrap_err().kind(), io::ErrorKind::Unsupported);
        assert_eq!(file.metadata().unwrap().len(), 0);
    }
}
