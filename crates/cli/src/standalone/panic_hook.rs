//! Logs panics, and aborts the process unless they are [contained](chronik_tasks::panics).

use std::backtrace::{Backtrace, BacktraceStatus};
use std::fmt::Debug;
use std::panic::PanicHookInfo;

use tracing::field::Field;
use tracing::{Event, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

/// Name prefixes of the threads whose panics reach their owners as errors: the JSON Schema compiler, and tantivy's.
const SUPERVISED_THREADS: [&str; 4] =
    ["json-schema", "thrd-tantivy-index", "merge_thread_", "docstore-compressor"];

/// Installs the hook. Unwinding without a panic, as JSON Schema validation does, never reaches it.
pub(super) fn install() {
    std::panic::set_hook(Box::new(on_panic));
}

/// Ignores later panics: a thread that still uses the runtime after its shutdown must not change the exit code.
pub(super) fn disable() {
    std::panic::set_hook(Box::new(|_| {}));
}

fn on_panic(panic: &PanicHookInfo<'_>) {
    let current = std::thread::current();
    let thread = current.name().unwrap_or("unnamed");
    let (cause, location) = (panic.payload_as_str(), panic.location().map(ToString::to_string));
    let backtrace = Backtrace::capture();
    let backtrace = (backtrace.status() == BacktraceStatus::Captured).then(|| backtrace.to_string());
    if chronik_tasks::panics::is_contained() || SUPERVISED_THREADS.iter().any(|name| thread.starts_with(name))
    {
        tracing::error!(
            thread,
            cause,
            location,
            backtrace,
            "an operation panicked; the node continues. Please report this bug"
        );
        return;
    }
    tracing::error!(
        thread,
        cause,
        location,
        backtrace,
        "a thread panicked; aborting the process. Please report this bug"
    );
    // A graceful shutdown could wait for this thread, or checkpoint what it left inconsistent.
    std::process::abort();
}

/// For tests: in a debug build, the code that logs the message in `PANIC_ON_LOG` panics.
pub(super) struct PanicInjector(String);

impl PanicInjector {
    pub(super) fn from_environment() -> Option<Self> {
        cfg!(debug_assertions).then(|| std::env::var("PANIC_ON_LOG").ok()).flatten().map(Self)
    }
}

impl<S: Subscriber> Layer<S> for PanicInjector {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        event.record(&mut |field: &Field, value: &dyn Debug| {
            assert!(field.name() != "message" || format!("{value:?}") != self.0, "injected by PANIC_ON_LOG");
        });
    }
}
