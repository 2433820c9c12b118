//! The trace of a simulation, which is byte-identical for the same seed.

use std::fmt::Write as _;

/// The lines of a simulation, if they are requested.
#[derive(Debug, Default)]
pub struct Trace {
    on: bool,
    text: String,
}

impl Trace {
    /// Creates a trace that keeps lines if `on`.
    pub fn new(on: bool) -> Self {
        Self { on, text: String::new() }
    }

    /// Adds a line at time `now_us`. `line` is only called if the trace is kept.
    pub fn line(&mut self, now_us: u64, line: impl FnOnce() -> String) {
        if self.on {
            let _ = writeln!(self.text, "{:>6}.{:03} {}", now_us / 1000, now_us % 1000, line());
        }
    }

    /// Returns all lines.
    pub fn text(&self) -> &str {
        &self.text
    }
}
