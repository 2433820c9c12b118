//! The history of a seed: its digest, its log, and its first violation.

use std::cell::Cell;
use std::fmt::{Debug, Display};
use std::io::{self, Write};

use tracing::Level;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::prelude::*;

use crate::reach::LogMarks;
use crate::{executor, time};

/// Starts the line of a violation.
pub(crate) const VIOLATION: &str = "violation: ";

thread_local! {
    static DIGEST: Cell<u32> = const { Cell::new(0) };
    static IS_MUTED: Cell<bool> = const { Cell::new(false) };
    static IS_PRINTED: Cell<bool> = const { Cell::new(false) };
}

/// Adds an event and its time to the digest.
pub fn record(event: &[u8]) {
    let digest = crc32c::crc32c_append(DIGEST.get(), &time::now_us().to_le_bytes());
    DIGEST.set(crc32c::crc32c_append(digest, event));
}

pub(crate) fn digest() -> u32 {
    DIGEST.get()
}

/// Collects the nodes' logs even if they are not printed, because evaluating a field can take a lock.
pub(crate) fn start(is_printed: bool) {
    IS_PRINTED.set(is_printed);
    let lines = tracing_subscriber::fmt::layer().without_time().with_ansi(false).with_target(false);
    let filter = Targets::new().with_target("chronik", Level::INFO);
    let unmuted = tracing_subscriber::filter::dynamic_filter_fn(|_, _| !IS_MUTED.get());
    let layers = lines.with_writer(|| NodeLog).and_then(LogMarks).with_filter(unmuted);
    tracing_subscriber::registry().with(layers).with(filter).init();
    std::panic::set_hook(Box::new(|panic| fail_here(panic)));
}

/// Runs product code whose logs are not part of the history.
pub fn muted<T>(work: impl FnOnce() -> T) -> T {
    IS_MUTED.set(true);
    let result = work();
    IS_MUTED.set(false);
    result
}

struct NodeLog;

impl Write for NodeLog {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        record(line);
        note(format_args!("n{} {}", executor::current_node(), String::from_utf8_lossy(line).trim()));
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns whether the trace is printed.
pub fn is_printed() -> bool {
    IS_PRINTED.get()
}

/// Prints a line of the trace.
pub fn note(line: impl Display) {
    if IS_PRINTED.get() {
        let _ = writeln!(io::stdout(), "{:9.4} {line}", time::now_us() as f64 / 1e6);
    }
}

/// Ends the seed with a violation.
pub fn fail(violation: impl Display) -> ! {
    let violation = violation.to_string().replace('\n', " ");
    let _ = writeln!(io::stdout(), "{VIOLATION}{violation} (at {} ms)", time::now_ms());
    std::process::exit(1)
}

/// Like [`fail`], with the call stack in the trace.
pub fn fail_here(violation: impl Display) -> ! {
    note(std::backtrace::Backtrace::force_capture());
    fail(violation)
}

/// Ends the seed with a violation unless the condition holds.
#[macro_export]
macro_rules! ensure {
    ($holds:expr, $($violation:tt)+) => {
        match $holds {
            true => {}
            false => $crate::trace::fail(format_args!($($violation)+)),
        }
    };
}
pub use ensure;

/// Unwraps a value that the simulation relies on.
pub trait OrFail<T> {
    /// Returns the value, or ends the seed with a violation.
    fn or_fail(self, violation: impl Display) -> T;
}

impl<T> OrFail<T> for Option<T> {
    fn or_fail(self, violation: impl Display) -> T {
        self.unwrap_or_else(|| fail(violation))
    }
}

impl<T, E: Debug> OrFail<T> for Result<T, E> {
    fn or_fail(self, violation: impl Display) -> T {
        self.unwrap_or_else(|error| fail(format_args!("{violation}: {error:?}")))
    }
}
