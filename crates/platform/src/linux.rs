//! The implementations for Linux. The crate root documents each function.

mod port_owner;

use std::cell::Cell;
use std::fs::{self, File};
use std::io::{self, IoSlice, IoSliceMut};
use std::os::fd::{AsRawFd, BorrowedFd};

use nix::sys::socket::setsockopt;
use nix::{setsockopt_impl, sockopt_impl};
use rustix::fs::{Advice, FallocateFlags, OFlags, fadvise, fallocate, fcntl_setfl, sendfile};
use rustix::io::{Errno, ReadWriteFlags, preadv2, pwritev};
use rustix::process::{Resource, Rlimit, getrlimit, setpriority_process, setrlimit};

pub(crate) use port_owner::port_owner;

/// The distance between the inner probes of successive checks: more than the kernel reads ahead by default, and prime.
const PHASE_STEP: u64 = 400_009;

sockopt_impl!(
    /// The number of bytes that make a socket readable.
    ReceiveLowWater,
    SetOnly,
    libc::SOL_SOCKET,
    libc::SO_RCVLOWAT,
    usize
);

sockopt_impl!(
    /// The number of unsent bytes from which a socket is not writable.
    NotSentLowWater,
    SetOnly,
    libc::IPPROTO_TCP,
    libc::TCP_NOTSENT_LOWAT,
    usize
);

#[inline]
pub(crate) fn sync_data(file: &File) -> io::Result<()> {
    file.sync_data()
}

#[inline]
pub(crate) fn sync_all(file: &File) -> io::Result<()> {
    file.sync_all()
}

#[inline]
#[allow(unsafe_code, reason = "neither rustix nor nix has this call")]
pub(crate) fn start_writeback(file: &File, end: u64) {
    // A flag that waits would consume the error that the next fsync must report.
    // SAFETY: the call takes no pointer, and `file` keeps the descriptor open.
    unsafe { libc::sync_file_range(file.as_raw_fd(), 0, end.cast_signed(), libc::SYNC_FILE_RANGE_WRITE) };
}

#[inline]
pub(crate) fn write_vectored_at(file: &File, slices: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
    Ok(pwritev(file, slices, position)?)
}

#[inline]
pub(crate) fn allocate(file: &File, position: u64, length: u64) -> io::Result<()> {
    Ok(fallocate(file, FallocateFlags::empty(), position, length)?)
}

#[inline]
pub(crate) fn is_cached(file: BorrowedFd<'_>, position: u64) -> bool {
    match preadv2(file, &mut [IoSliceMut::new(&mut [0])], position, ReadWriteFlags::NOWAIT) {
        Ok(_) => true,
        Err(Errno::AGAIN) => false,
        Err(_) => is_in_memory(file),
    }
}

/// Returns whether a file is on tmpfs, which lacks `RWF_NOWAIT` but has no disk to wait for.
#[cold]
fn is_in_memory(file: BorrowedFd<'_>) -> bool {
    // Only tmpfs supports seals. Unlike `fstatfs`, this call never reaches a file system that may hang.
    rustix::fs::fcntl_get_seals(file).is_ok()
}

pub(crate) fn is_range_cached(file: BorrowedFd<'_>, position: u64, length: u64) -> bool {
    thread_local!(static PHASE: Cell<u64> = const { Cell::new(0) });
    // A failed probe makes the kernel read its pages, so the next check must not sample the same ones.
    let phase = PHASE.replace(PHASE.get().wrapping_add(PHASE_STEP));
    length == 0 || probes(position, length, phase).into_iter().all(|at| is_cached(file, at))
}

/// Returns the positions that sample a range, which is not empty: one that depends on `phase`, and both ends.
fn probes(position: u64, length: u64, phase: u64) -> [u64; 3] {
    [phase % length, length - 1, 0].map(|within| position.saturating_add(within))
}

#[inline]
pub(crate) fn read_cached(file: BorrowedFd<'_>, target: &mut [u8], position: u64) -> io::Result<usize> {
    match preadv2(file, &mut [IoSliceMut::new(target)], position, ReadWriteFlags::NOWAIT) {
        Ok(read) if read > 0 => Ok(read),
        Err(Errno::AGAIN) => Err(io::ErrorKind::WouldBlock.into()),
        Err(_) if !is_in_memory(file) => Err(io::ErrorKind::WouldBlock.into()),
        // The flag is not supported, or the result needs confirming: Linux 5.9 and 5.10 may return 0 before the end.
        _ => crate::portable::read_cached(file, target, position),
    }
}

pub(crate) fn skip_access_time(file: &File) {
    // Only the file's owner may set this flag.
    let _ = fcntl_setfl(file, OFlags::NOATIME);
}

pub(crate) fn evict_from_cache(file: &File) {
    let _ = fadvise(file, 0, None, Advice::DontNeed);
}

#[inline]
pub(crate) fn send_file(
    socket: BorrowedFd<'_>,
    file: BorrowedFd<'_>,
    mut position: u64,
    count: usize,
) -> io::Result<usize> {
    Ok(sendfile(socket, file, Some(&mut position), count)?)
}

#[inline]
pub(crate) fn set_receive_low_water(socket: BorrowedFd<'_>, bytes: usize) -> io::Result<()> {
    Ok(setsockopt(&socket, ReceiveLowWater, &bytes)?)
}

pub(crate) fn limit_unsent_bytes(socket: BorrowedFd<'_>, bytes: usize) -> io::Result<()> {
    Ok(setsockopt(&socket, NotSentLowWater, &bytes)?)
}

pub(crate) fn set_thread_niceness(niceness: i32) -> io::Result<()> {
    Ok(setpriority_process(Some(rustix::thread::gettid()), niceness)?)
}

pub(crate) fn raise_open_file_limit() -> u64 {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let hard = maximum.unwrap_or(u64::MAX);
    let soft = current.unwrap_or(u64::MAX);
    if soft < hard && setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).is_ok() {
        return hard;
    }
    soft
}

pub(crate) fn open_file_count() -> Option<usize> {
    Some(fs::read_dir("/proc/self/fd").ok()?.count())
}

pub(crate) fn resident_bytes() -> Option<u64> {
    parse_resident_bytes(&fs::read_to_string("/proc/self/status").ok()?)
}

/// `VmRSS:    1234 kB` of `/proc/PID/status`.
fn parse_resident_bytes(status: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    line.split_ascii_whitespace().next()?.parse::<u64>().ok().map(|kib| kib << 10)
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::{TcpListener, TcpStream};
    use std::os::fd::AsFd;
    use std::os::unix::fs::MetadataExt;

    use nix::getsockopt_impl;
    use nix::sys::socket::getsockopt;
    use rustix::process::getpriority_process;

    use super::*;

    sockopt_impl!(
        /// Reads [`ReceiveLowWater`].
        CurrentReceiveLowWater,
        GetOnly,
        libc::SOL_SOCKET,
        libc::SO_RCVLOWAT,
        usize
    );

    sockopt_impl!(
        /// Reads [`NotSentLowWater`].
        CurrentNotSentLowWater,
        GetOnly,
        libc::IPPROTO_TCP,
        libc::TCP_NOTSENT_LOWAT,
        usize
    );

    #[test]
    fn socket_options_take_effect() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let socket = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        set_receive_low_water(socket.as_fd(), 300).unwrap();
        limit_unsent_bytes(socket.as_fd(), 5_000).unwrap();
        assert_eq!(getsockopt(&socket, CurrentReceiveLowWater), Ok(300));
        assert_eq!(getsockopt(&socket, CurrentNotSentLowWater), Ok(5_000));
    }

    #[test]
    fn allocated_space_is_not_sparse() {
        let file = tempfile::tempfile().unwrap();
        allocate(&file, 0, 1 << 20).unwrap();
        let metadata = file.metadata().unwrap();
        assert_eq!(metadata.len(), 1 << 20);
        assert!(metadata.blocks() * 512 >= 1 << 20);
    }

    #[test]
    fn an_evicted_file_is_not_cached() {
        // A fast disk may serve the read in time.
        let ever_misses = |misses: &dyn Fn(&File) -> bool| {
            (0..20).any(|_| {
                let mut file = tempfile::tempfile().unwrap();
                file.write_all(&[7; 256 << 10]).unwrap();
                file.sync_data().unwrap();
                assert!(is_cached(file.as_fd(), 0));
                misses(&file)
            })
        };
        // Eviction is not observable if temporary files live in memory.
        let is_observable = ever_misses(&|file| {
            fadvise(file, 0, None, Advice::DontNeed).unwrap();
            preadv2(file, &mut [IoSliceMut::new(&mut [0])], 0, ReadWriteFlags::NOWAIT) == Err(Errno::AGAIN)
        });
        let is_evicted = ever_misses(&|file| {
            evict_from_cache(file);
            !is_cached(file.as_fd(), 0)
        });
        assert_eq!(is_evicted, is_observable);
    }

    #[test]
    fn probes_stay_in_their_range_and_successive_checks_sample_other_pages() {
        for (position, length) in [(0, 1 << 20), (4_095, 300_000), (70_001, 65_536), (9, 1)] {
            let checks: Vec<_> = (0..100).map(|check| probes(position, length, check * PHASE_STEP)).collect();
            assert!(checks.as_flattened().iter().all(|at| (position..position + length).contains(at)));
            assert!(length == 1 || checks.windows(2).all(|pair| pair[0][0].abs_diff(pair[1][0]) > 4_096));
        }
    }

    #[test]
    fn cached_bytes_are_read_with_and_without_the_flag() {
        // A memory file, like any other on tmpfs, rejects `RWF_NOWAIT`.
        let in_memory = rustix::fs::memfd_create("test", rustix::fs::MemfdFlags::CLOEXEC).unwrap();
        for mut file in [tempfile::tempfile().unwrap(), File::from(in_memory)] {
            file.write_all(&[7; 200_000]).unwrap();
            assert!(is_range_cached(file.as_fd(), 5, 199_995));
            let mut target = [0; 10];
            assert_eq!(read_cached(file.as_fd(), &mut target, 199_997).unwrap(), 3);
            assert_eq!(target[..4], [7, 7, 7, 0]);
            assert_eq!(read_cached(file.as_fd(), &mut target, 200_000).unwrap(), 0);
        }
    }

    #[test]
    fn niceness_applies_to_one_thread() {
        let own = || getpriority_process(Some(rustix::thread::gettid())).unwrap();
        let before = own();
        let other = std::thread::spawn(move || set_thread_niceness(19).map(|()| own()));
        assert_eq!(other.join().unwrap().unwrap(), 19);
        assert_eq!(own(), before);
    }

    #[test]
    fn resident_memory_is_parsed() {
        assert_eq!(parse_resident_bytes("Name:\tx\nVmRSS:\t    1024 kB\n"), Some(1 << 20));
        assert_eq!(parse_resident_bytes("Name:\tx\n"), None);
        assert!(resident_bytes().unwrap() > 0);
    }

    #[test]
    fn a_read_does_not_write_the_access_time() {
        let (mut file, epoch) = (tempfile::tempfile().unwrap(), std::time::UNIX_EPOCH);
        io::Write::write_all(&mut file, b"x").unwrap();
        file.set_times(fs::FileTimes::new().set_accessed(epoch)).unwrap();
        skip_access_time(&file);
        assert_eq!(rustix::io::pread(&file, &mut [0], 0), Ok(1));
        assert_eq!(file.metadata().unwrap().accessed().unwrap(), epoch);
    }
}
