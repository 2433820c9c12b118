//! The counters of a quorum's activity, for metrics.

use std::sync::atomic::{AtomicU64, Ordering};

/// Counters since process start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QuorumCounters {
    /// Commands submitted on this node.
    pub submitted: u64,
    /// How often a submission was sent to another node.
    pub forwarded: u64,
    /// Submissions rejected because there was no quorum.
    pub no_quorum: u64,
    /// Submissions without a known result at their deadline.
    pub timed_out: u64,
    /// Brokers that this node fenced while it was leader.
    pub fenced: u64,
    /// Snapshots made for observers.
    pub snapshots_made: u64,
    /// Snapshots installed as an observer.
    pub snapshots_taken: u64,
}

#[derive(Default)]
pub(crate) struct Counts {
    submitted: AtomicU64,
    forwarded: AtomicU64,
    no_quorum: AtomicU64,
    timed_out: AtomicU64,
    fenced: AtomicU64,
    snapshots_taken: AtomicU64,
}

impl Counts {
    pub(crate) fn submitted(&self, commands: usize) {
        self.submitted.fetch_add(commands as u64, Ordering::Relaxed);
    }

    pub(crate) fn forwarded(&self) {
        self.forwarded.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn no_quorum(&self) {
        self.no_quorum.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn timed_out(&self) {
        self.timed_out.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn fenced(&self) {
        self.fenced.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn snapshot_taken(&self) {
        self.snapshots_taken.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn read(&self, snapshots_made: u64) -> QuorumCounters {
        let read = |count: &AtomicU64| count.load(Ordering::Relaxed);
        QuorumCounters {
            submitted: read(&self.submitted),
            forwarded: read(&self.forwarded),
            no_quorum: read(&self.no_quorum),
            timed_out: read(&self.timed_out),
            fenced: read(&self.fenced),
            snapshots_made,
            snapshots_taken: read(&self.snapshots_taken),
        }
    }
}
