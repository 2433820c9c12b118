//! The state that a group member shares with the thread that prints: the assigned partitions, and how far each is written.

use std::time::Duration;

use chronik_client::{TopicPartition, TopicReader};
use tokio::sync::watch;

use super::range::PartitionOffsets;

/// How long a revocation waits for a record that is being written. A full pipe must not stall the whole group.
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);

/// Clones share the state.
#[derive(Clone, Default)]
pub struct GroupProgress(watch::Sender<ProgressState>);

#[derive(Default)]
struct ProgressState {
    /// Counts the assignments.
    epoch: u64,
    /// False from a revocation to the next assignment.
    is_assigned: bool,
    is_writing: bool,
    is_stopped: bool,
    /// The offset after the last written record, for each partition of the last assignment.
    written: PartitionOffsets,
}

impl ProgressState {
    fn may_write(&self, epoch: u64) -> bool {
        self.epoch == epoch && self.is_assigned && !self.is_stopped
    }
}

impl GroupProgress {
    /// Starts an assignment. A partition that stays with this member continues after its last written record, even if
    /// that was too late for the commit.
    pub fn assign(&self, mut starts: PartitionOffsets) {
        self.0.send_modify(|state| {
            for (partition, start) in &mut starts {
                *start = state.written.get(partition).map_or(*start, |written| *written.max(start));
            }
            (state.written, state.is_assigned, state.epoch) = (starts, true, state.epoch + 1);
        });
    }

    /// Ends the assignment, so that no further record is started.
    pub async fn revoke(&self) {
        self.0.send_modify(|state| state.is_assigned = false);
        let _ = tokio::time::timeout(WRITE_TIMEOUT, self.wait_for(|state| !state.is_writing)).await;
    }

    /// Returns the offsets that are safe to commit.
    pub fn written(&self) -> PartitionOffsets {
        self.0.borrow().written.clone()
    }

    /// Ends printing for good.
    pub fn stop(&self) {
        self.0.send_modify(|state| state.is_stopped = true);
    }

    /// Runs `work`, or cancels it and returns `None` once printing has ended.
    pub async fn unless_stopped<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.wait_for(|state| state.is_stopped) => None,
            outcome = work => Some(outcome),
        }
    }

    /// Waits for an assignment, and returns it with its start positions.
    pub async fn assignment(&self) -> (HeldAssignment<'_>, PartitionOffsets) {
        self.wait_for(|state| state.may_write(state.epoch)).await;
        let state = self.0.borrow();
        (HeldAssignment { progress: self, epoch: state.epoch }, state.written.clone())
    }

    async fn wait_for(&self, condition: impl FnMut(&ProgressState) -> bool) {
        // It fails only without a sender, and `self` is one.
        let _ = self.0.subscribe().wait_for(condition).await;
    }
}

/// The printing thread's view of one assignment.
pub struct HeldAssignment<'a> {
    progress: &'a GroupProgress,
    epoch: u64,
}

impl HeldAssignment<'_> {
    /// Calls `write` for the record at `offset`, which may be committed once that succeeds. Returns false instead if the
    /// assignment has ended.
    pub fn write(
        &self,
        partition: &TopicPartition,
        offset: i64,
        write: impl FnOnce() -> anyhow::Result<()>,
    ) -> anyhow::Result<bool> {
        if !self.if_held(|state| state.is_writing = true) {
            return Ok(false);
        }
        let outcome = write();
        self.progress.0.send_if_modified(|state| {
            state.is_writing = false;
            if let (Ok(()), Some(written)) = (&outcome, state.written.get_mut(partition)) {
                *written = offset.saturating_add(1).max(*written);
            }
            // Only a revocation waits for this.
            !state.is_assigned
        });
        outcome.map(|()| true)
    }

    /// Adopts the readers' positions, which also pass transaction markers and aborted records. Every visited record must
    /// have been written. Returns false instead if the assignment has ended.
    pub fn advance(&self, readers: &[TopicReader]) -> bool {
        self.if_held(|state| {
            for reader in readers {
                for (index, position) in reader.positions() {
                    state.written.insert((reader.topic().to_owned(), *index), *position);
                }
            }
        })
    }

    /// Waits for the end of the assignment.
    pub async fn ended(&self) {
        self.progress.wait_for(|state| !state.may_write(self.epoch)).await;
    }

    /// Applies a change without waking the member, and returns false if the assignment has ended.
    fn if_held(&self, change: impl FnOnce(&mut ProgressState)) -> bool {
        let mut is_held = false;
        self.progress.0.send_if_modified(|state| {
            is_held = state.may_write(self.epoch);
            if is_held {
                change(state);
            }
            false
        });
        is_held
    }
}
