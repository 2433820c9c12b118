//! Limits for reading and writing values, whose counts and nesting come from somebody else.

use crate::fault::Fault;

/// How deep values may nest. JSON that nests deeper can't be read again.
const MAX_DEPTH: usize = 100;

/// The most memory for one record, in bytes. A record can decompress to far more than its size in the log.
const MAX_MEMORY: usize = 256 << 20;

/// What a value costs, in bytes of memory.
pub(super) const VALUE: usize = 64;

/// What may still be used for one record.
pub(super) struct Limits {
    left: usize,
    depth: usize,
}

impl Limits {
    /// Limits for a record of this size: far more than real values need, and little enough that a small
    /// record can't fill the memory.
    pub(super) fn of(bytes: usize) -> Self {
        Limits { left: bytes.saturating_mul(256).saturating_add(1024 * 1024).min(MAX_MEMORY), depth: 0 }
    }

    /// Accounts for memory.
    pub(super) fn spend(&mut self, bytes: usize) -> Result<(), Fault> {
        match self.left.checked_sub(bytes) {
            Some(left) => {
                self.left = left;
                Ok(())
            }
            None => {
                self.left = 0;
                Err(Fault::new("there are more values than the size of the record allows"))
            }
        }
    }

    pub(super) fn enter(&mut self) -> Result<(), Fault> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err(Fault::new(format!("values nest deeper than {MAX_DEPTH} levels")));
        }
        Ok(())
    }

    pub(super) fn leave(&mut self) {
        self.depth = self.depth.saturating_sub(1);
    }

    /// The depth, for those who try something that may end early.
    pub(super) fn depth(&mut self) -> &mut usize {
        &mut self.depth
    }
}
