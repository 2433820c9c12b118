//! System calls that differ between operating systems. Other crates use only what every Unix system has.
//!
//! Most functions have two implementations with one signature: `linux`, and `portable` for macOS and other Unix
//! systems. A release build for Linux calls the first directly.
//!
//! A debug build that runs with the environment variable `PORTABLE_FALLBACKS` uses the fallbacks on Linux too. If the
//! value is a directory, a process creates the file `PROGRAM.FUNCTION` there when it first uses a fallback.

mod cgroup;
#[cfg(target_os = "linux")]
mod forced;
pub mod gssapi;
#[cfg(target_os = "linux")]
mod linux;
mod portable;
#[cfg(test)]
mod tests;

use std::fs::File;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::os::fd::BorrowedFd;

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;

pub use cgroup::MemoryLimit;

/// Calls the implementation for this system.
macro_rules! dispatch {
    ($function:ident($($argument:expr),*)) => {{
        #[cfg(target_os = "linux")]
        {
            static FIRST_USE: std::sync::Once = std::sync::Once::new();
            if !forced::is_forced() {
                return linux::$function($($argument),*);
            }
            FIRST_USE.call_once(|| forced::record_use(stringify!($function)));
        }
        portable::$function($($argument),*)
    }};
}

/// Returns the address of a Unix socket in the abstract namespace.
///
/// # Errors
/// The name is too long, or the system is not Linux.
pub fn abstract_socket_address(name: &[u8]) -> io::Result<std::os::unix::net::SocketAddr> {
    #[cfg(target_os = "linux")]
    return <std::os::unix::net::SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(name);
    #[cfg(not(target_os = "linux"))]
    Err(io::Error::new(io::ErrorKind::Unsupported, format!("@{} is an abstract socket", name.escape_ascii())))
}

/// Returns a file that is on no disk, and a path that opens it in this process while the file is open.
///
/// # Errors
/// The process has too many open files, or the system is not Linux.
pub fn memory_file(content: &[u8]) -> io::Result<(File, String)> {
    #[cfg(target_os = "linux")]
    {
        let mut file = File::from(rustix::fs::memfd_create("chronik", rustix::fs::MemfdFlags::CLOEXEC)?);
        io::Write::write_all(&mut file, content)?;
        let path = format!("/proc/self/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&file));
        Ok((file, path))
    }
    #[cfg(not(target_os = "linux"))]
    Err(io::Error::new(
        io::ErrorKind::Unsupported,
        format!("a file of {} bytes in memory needs Linux", content.len()),
    ))
}

/// Returns a text that differs between machines, and after a reboot. It is empty except on Linux.
pub fn boot_id() -> String {
    std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default().trim().to_owned()
}

/// Blocks until the data of `file` is durable (`fdatasync`). The fallback is that of [`sync_all`].
///
/// # Errors
/// The fsync failed, and must not be retried.
#[inline]
pub fn sync_data(file: &File) -> io::Result<()> {
    dispatch!(sync_data(file))
}

/// Blocks until a file or a directory is durable, including its metadata (`fsync`).
///
/// On macOS `fsync` leaves the data in the drive's cache, so this uses `F_FULLFSYNC` if the file system supports it.
///
/// # Errors
/// The fsync failed, and must not be retried.
#[inline]
pub fn sync_all(file: &File) -> io::Result<()> {
    dispatch!(sync_all(file))
}

/// Starts writing the changed pages of `file` below `end`, which is not 0, and waits only for room in the disk's queue
/// (`sync_file_range`). Nothing becomes durable, and the next fsync reports any failure. The fallback does nothing.
#[inline]
pub fn start_writeback(file: &File, end: u64) {
    dispatch!(start_writeback(file, end))
}

/// Writes the start of at most 1,024 `slices` at `position`, and returns the number of bytes (`pwritev`). The fallback
/// copies small slices into one buffer.
///
/// # Errors
/// Any I/O error.
#[inline]
pub fn write_vectored_at(file: &File, slices: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
    dispatch!(write_vectored_at(file, slices, position))
}

/// Reserves disk space for `length` bytes at `position`, and extends the file with zeros (`fallocate`).
///
/// # Errors
/// Any I/O error; `Unsupported` from the fallback, and from some file systems. The caller must then write the bytes.
#[inline]
pub fn allocate(file: &File, position: u64, length: u64) -> io::Result<()> {
    dispatch!(allocate(file, position, length))
}

/// Returns whether the byte at `position` can be read without waiting for the disk (`RWF_NOWAIT`). Always false on a file
/// system without that flag, except tmpfs. Always true in the fallback.
#[inline]
pub fn is_cached(file: BorrowedFd<'_>, position: u64) -> bool {
    dispatch!(is_cached(file, position))
}

/// Returns whether `length` bytes at `position` appear to be in the page cache, like [`is_cached`]. An exact check
/// would have to copy them, so this samples both ends, and one byte between them that varies from call to call.
#[inline]
pub fn is_range_cached(file: BorrowedFd<'_>, position: u64, length: u64) -> bool {
    dispatch!(is_range_cached(file, position, length))
}

/// Reads at `position` as far as the bytes are in the page cache, and returns their number (`RWF_NOWAIT`). The fallback
/// is a plain read, which is also used on tmpfs. On other file systems without that flag, nothing counts as cached.
///
/// # Errors
/// Any I/O error; `WouldBlock` if the first byte is not cached.
#[inline]
pub fn read_cached(file: BorrowedFd<'_>, target: &mut [u8], position: u64) -> io::Result<usize> {
    dispatch!(read_cached(file, target, position))
}

/// Keeps reads of `file` from updating its access time, if permitted (`O_NOATIME`). That update waits for the file system's
/// journal, even in a read from the page cache. The fallback does nothing.
pub fn skip_access_time(file: &File) {
    dispatch!(skip_access_time(file))
}

/// Evicts the clean pages of `file` from the page cache, if possible (`fadvise`). The fallback does nothing.
pub fn evict_from_cache(file: &File) {
    dispatch!(evict_from_cache(file))
}

/// Sends up to `count` bytes of `file` from `position`, and returns the number of bytes, which is 0 at the end of the
/// file (`sendfile`). The fallback copies them through memory.
///
/// # Errors
/// The file's or the socket's, including `WouldBlock`.
#[inline]
pub fn send_file(
    socket: BorrowedFd<'_>,
    file: BorrowedFd<'_>,
    position: u64,
    count: usize,
) -> io::Result<usize> {
    dispatch!(send_file(socket, file, position, count))
}

/// Makes a socket readable only once `bytes` have arrived (`SO_RCVLOWAT`).
///
/// # Errors
/// The socket's; `Unsupported` from the fallback.
#[inline]
pub fn set_receive_low_water(socket: BorrowedFd<'_>, bytes: usize) -> io::Result<()> {
    dispatch!(set_receive_low_water(socket, bytes))
}

/// Limits the unsent bytes that the kernel holds for a TCP socket (`TCP_NOTSENT_LOWAT`).
///
/// # Errors
/// The socket's; `Unsupported` from the fallback.
pub fn limit_unsent_bytes(socket: BorrowedFd<'_>, bytes: usize) -> io::Result<()> {
    dispatch!(limit_unsent_bytes(socket, bytes))
}

/// Describes the process that listens on `address`, if the system exposes it to this user. The fallback finds none.
pub fn port_owner(address: SocketAddr) -> Option<String> {
    dispatch!(port_owner(address))
}

/// Sets the niceness of the calling thread, from -20 to 19.
///
/// # Errors
/// The system does not permit it; `Unsupported` from the fallback, because POSIX has only one value per process.
pub fn set_thread_niceness(niceness: i32) -> io::Result<()> {
    dispatch!(set_thread_niceness(niceness))
}

/// Raises the soft limit on open files to the hard one, and returns the new limit. The fallback raises it to at most
/// 10,240, and keeps a higher one.
pub fn raise_open_file_limit() -> u64 {
    dispatch!(raise_open_file_limit())
}

/// Returns the number of open file descriptors of this process.
pub fn open_file_count() -> Option<usize> {
    dispatch!(open_file_count())
}

/// Returns the resident memory of this process. The fallback has no value: POSIX reports only the peak.
pub fn resident_bytes() -> Option<u64> {
    dispatch!(resident_bytes())
}

/// Returns the user and system CPU time of this process.
pub fn cpu_seconds() -> Option<f64> {
    let usage = getrusage(UsageWho::RUSAGE_SELF).ok()?;
    Some((usage.user_time() + usage.system_time()).num_microseconds() as f64 / 1e6)
}

/// Returns the name of this machine, if it has one.
pub fn host_name() -> Option<String> {
    nix::unistd::gethostname().ok()?.into_string().ok().filter(|name| !name.is_empty())
}
