//! Parses the output of `strace -f -Y -y`, and counts its calls by kind.

/// The start of a system call.
#[derive(Debug, PartialEq)]
pub struct SystemCall<'a> {
    thread: &'a str,
    name: &'a str,
    target: CallTarget,
}

/// What a call's arguments refer to.
#[derive(Clone, Copy, Debug, PartialEq)]
enum CallTarget {
    Socket,
    Journal,
    Segment,
    Index,
    /// Anything else in the data directory.
    OtherFile,
    Unrelated,
}

impl<'a> SystemCall<'a> {
    /// Parses a line such as `7<log-flusher> fdatasync(9</data/journal/1.journal>) = 0`. Returns `None` for any other
    /// line, including the second part of a call that was printed in two.
    pub fn parse(line: &'a str) -> Option<Self> {
        let (id, rest) = line.split_once('<')?;
        let (thread, rest) = rest.split_once('>')?;
        let (name, arguments) = rest.trim_start().split_once('(')?;
        let is_name = name.chars().all(|character| character.is_ascii_alphanumeric() || character == '_');
        // A file system without `RWF_NOWAIT` rejects each such read, and the broker repeats it without the flag.
        if id.parse::<u32>().is_err() || !is_name || arguments.contains("EOPNOTSUPP") {
            return None;
        }
        let first = arguments.split_once('>').map_or("", |(first, _)| first);
        let target = match first.rsplit_once('.') {
            _ if first.contains("<socket:") => CallTarget::Socket,
            // strace prints only the number of a call that is newer than itself, such as `cachestat`.
            _ if name.starts_with("syscall_") => CallTarget::OtherFile,
            _ if !arguments.contains("/data/") => CallTarget::Unrelated,
            Some((_, "journal")) => CallTarget::Journal,
            Some((path, "log")) if path.contains("/partitions/") => CallTarget::Segment,
            Some((_, "index")) => CallTarget::Index,
            _ => CallTarget::OtherFile,
        };
        Some(Self { thread, name, target })
    }

    fn is_on_file(&self) -> bool {
        !matches!(self.target, CallTarget::Socket | CallTarget::Unrelated)
    }

    fn is_read(&self) -> bool {
        self.name.contains("read") || self.name.starts_with("recv")
    }

    fn is_write(&self) -> bool {
        self.name.contains("write") || self.name.starts_with("send")
    }

    fn is_sync(&self) -> bool {
        self.name.contains("sync")
    }
}

/// A kind of call that has a limit.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Counter {
    SocketReads,
    SocketWrites,
    JournalWrites,
    JournalFsyncs,
    SegmentWrites,
    SegmentFsyncs,
    /// All calls on files in the data directory, by any thread.
    FileCalls,
    /// The file writes of threads that serve requests, which a disk that hangs would block.
    WorkerFileWrites,
    /// Calls on segments, except by the log's own threads: reads, cache probes and `stat`. `sendfile` is not counted.
    SegmentCalls,
    /// The same on indexes.
    IndexCalls,
    /// The same on other files.
    OtherFileCalls,
    /// Not calls, but the KiB that the kernel read from the disk.
    DiskReadKib,
}

impl Counter {
    pub const OF_PRODUCE: [Self; 8] = [
        Self::SocketReads,
        Self::SocketWrites,
        Self::JournalWrites,
        Self::JournalFsyncs,
        Self::SegmentWrites,
        Self::SegmentFsyncs,
        Self::FileCalls,
        Self::WorkerFileWrites,
    ];
    /// The number of socket writes depends on how fast the client reads, and the log's threads may still be writing.
    pub const OF_FETCH: [Self; 4] =
        [Self::SegmentCalls, Self::IndexCalls, Self::OtherFileCalls, Self::DiskReadKib];

    /// Returns the name in the limits file.
    pub fn name(self) -> &'static str {
        match self {
            Self::SocketReads => "socket-reads",
            Self::SocketWrites => "socket-writes",
            Self::JournalWrites => "journal-writes",
            Self::JournalFsyncs => "journal-fsyncs",
            Self::SegmentWrites => "segment-writes",
            Self::SegmentFsyncs => "segment-fsyncs",
            Self::FileCalls => "file-calls",
            Self::WorkerFileWrites => "worker-file-writes",
            Self::SegmentCalls => "segment-calls",
            Self::IndexCalls => "index-calls",
            Self::OtherFileCalls => "other-file-calls",
            Self::DiskReadKib => "disk-read-kib",
        }
    }

    /// Returns what a new limit allows per round trip, in addition to its proportional headroom.
    pub fn margin(self) -> f64 {
        match self {
            // The kernel also reads file system metadata and pages of the binary.
            Self::DiskReadKib => 64.0,
            // A burst can arrive in two parts.
            Self::SocketReads => 1.0,
            _ => 0.2,
        }
    }

    /// Returns the total of a scenario.
    pub fn total(self, calls: &[SystemCall<'_>], disk_read_bytes: u64) -> f64 {
        match self {
            Self::DiskReadKib => disk_read_bytes as f64 / 1024.0,
            _ => calls.iter().filter(|call| self.includes(call)).count() as f64,
        }
    }

    fn includes(self, call: &SystemCall<'_>) -> bool {
        use CallTarget::{Index, Journal, OtherFile, Segment, Socket};
        let (target, serves_requests) = (call.target, !call.thread.starts_with("log-"));
        match self {
            Self::SocketReads => target == Socket && call.is_read(),
            Self::SocketWrites => target == Socket && call.is_write(),
            Self::JournalWrites => target == Journal && call.is_write(),
            Self::JournalFsyncs => target == Journal && call.is_sync(),
            Self::SegmentWrites => target == Segment && call.is_write(),
            Self::SegmentFsyncs => target == Segment && call.is_sync(),
            Self::FileCalls => call.is_on_file(),
            Self::WorkerFileWrites => serves_requests && call.is_on_file() && call.is_write(),
            Self::SegmentCalls => serves_requests && target == Segment,
            Self::IndexCalls => serves_requests && target == Index,
            Self::OtherFileCalls => serves_requests && matches!(target, Journal | OtherFile),
            Self::DiskReadKib => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_are_counted_once_by_thread_and_file() {
        let trace = r#"<socket:[5]>, ""..., 9, 0, NULL, NULL) = 9
7<chronik-worker> recvfrom(12<socket:[5]>,  <unfinished ...>
8<log-writer> pwritev(9</t/data/journal/0001.journal>, [...], 2, 64) = 40
7<chronik-worker> <... recvfrom resumed>0x7f, 65536, 0, NULL, NULL) = -1 EAGAIN (Resource temporarily unavailable)
7<chronik-worker> pwritev(10</t/data/partitions/a-0/0000.log>, [...], 2, 0) = 40
8<log-writer> mkdir("/t/data/partitions/a-1", 0777) = 0
9<log-flusher> fdatasync(9</t/data/journal/0001.journal>) = 0
7<chronik-worker> write(4<anon_inode:[eventfd]>, ""..., 8) = 8
7<chronik-worker> write(2</t/fetch.log>, ""..., 80) = 80
7<chronik-worker> preadv2(11</t/data/partitions/a-0/0000.index>, [...], 1, 0, RWF_NOWAIT) = 16
7<chronik-worker> statx(10</t/data/partitions/a-0/0000.log>, "", AT_EMPTY_PATH, STATX_ALL, {...}) = 0
7<chronik-worker> sendfile(12<socket:[5]>, 10</t/data/partitions/a-0/0000.log>, [0] => [40], 40) = 40
7<chronik-worker> --- SIGTERM {si_signo=SIGTERM} ---"#;
        let calls: Vec<SystemCall<'_>> = trace.lines().filter_map(SystemCall::parse).collect();
        let total = |counter: Counter| counter.total(&calls, 2048);
        assert_eq!(Counter::OF_PRODUCE.map(total), [1.0, 1.0, 1.0, 1.0, 1.0, 0.0, 6.0, 1.0]);
        assert_eq!(Counter::OF_FETCH.map(total), [2.0, 1.0, 0.0, 2.0]);
    }
}
