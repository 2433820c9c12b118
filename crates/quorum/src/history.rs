//! The most recently applied commands. Observers that lag only slightly get these instead of a snapshot, and a node
//! looks for its own commands here after a lost response.

use std::collections::VecDeque;

use bytes::Bytes;
use chronik_meta::{Command, MetaOffset};

/// The last commands in encoded form, up to a number of bytes.
#[derive(Debug)]
pub(crate) struct CommandHistory {
    /// The offset of the first retained command, or of the next one if there are none.
    first: MetaOffset,
    commands: VecDeque<Bytes>,
    bytes: usize,
    limit: usize,
}

/// The approximate memory overhead per command.
const OVERHEAD: usize = 64;

impl CommandHistory {
    /// Creates a history that starts after offset `applied` and retains about `limit` bytes.
    pub(crate) fn new(applied: MetaOffset, limit: usize) -> Self {
        Self { first: applied + 1, commands: VecDeque::new(), bytes: 0, limit }
    }

    /// Appends commands, the last of which has offset `after`. If a snapshot came in between, the history restarts with
    /// them.
    pub(crate) fn push(&mut self, before: MetaOffset, after: MetaOffset, commands: &[Command]) {
        let next = self.first + self.commands.len() as u64;
        // A snapshot may end at the same offset as the commands fetched from another voter.
        if commands.is_empty() || before + 1 != next || before + commands.len() as u64 != after {
            self.restart(after);
            return;
        }
        for command in commands {
            let encoded = Bytes::from(command.encode());
            self.bytes += encoded.len() + OVERHEAD;
            self.commands.push_back(encoded);
        }
        while self.bytes > self.limit
            && let Some(oldest) = self.commands.pop_front()
        {
            self.bytes -= oldest.len() + OVERHEAD;
            self.first += 1;
        }
    }

    /// Clears the history. The image now includes everything up to `applied`.
    pub(crate) fn restart(&mut self, applied: MetaOffset) {
        *self = Self::new(applied, self.limit);
    }

    /// Returns about `max_bytes` of the commands after `offset`, and at least one. Returns `None` if the next command
    /// was evicted or is not known yet.
    pub(crate) fn after(&self, offset: MetaOffset, max_bytes: usize) -> Option<Vec<Bytes>> {
        let skip = usize::try_from((offset + 1).checked_sub(self.first)?).ok()?;
        if skip > self.commands.len() {
            return None;
        }
        let mut taken = 0;
        let fits = |command: &&Bytes| {
            let first = taken == 0;
            taken += command.len() + OVERHEAD;
            first || taken <= max_bytes
        };
        Some(self.commands.iter().skip(skip).take_while(fits).cloned().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(count: u32) -> Command {
        Command::AllocateProducerIds { count }
    }

    #[test]
    fn keeps_recent_commands_and_reports_evicted_ones() {
        let mut history = CommandHistory::new(10, 10 * (OVERHEAD + 4));
        assert_eq!(history.after(10, 1000), Some(Vec::new()));
        assert_eq!(history.after(9, 1000), None);
        assert_eq!(history.after(11, 1000), None);
        for offset in 10..40 {
            history.push(offset, offset + 1, &[command(1)]);
        }
        assert_eq!(history.after(12, 1000), None);
        let all = history.after(38, 1000).unwrap();
        assert_eq!(all, vec![Bytes::from(command(1).encode()); 2]);
        assert_eq!(history.after(35, 1).unwrap().len(), 1);
        assert!(history.bytes <= history.limit);
    }

    #[test]
    fn restarts_after_a_snapshot() {
        let mut history = CommandHistory::new(0, 1 << 20);
        history.push(0, 2, &[command(1), command(2)]);
        history.push(7, 8, &[command(3)]);
        assert_eq!(history.after(1, 1000), None);
        assert_eq!(history.after(8, 1000), Some(Vec::new()));
        history.push(8, 20, &[]);
        assert_eq!(history.after(20, 1000), Some(Vec::new()));
        history.push(20, 21, &[command(4)]);
        history.push(21, 21, &[]);
        assert_eq!(history.after(20, 1000), None);
    }
}
