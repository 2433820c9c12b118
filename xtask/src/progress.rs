//! Shows what a long run is doing: on a terminal in a line that is overwritten, and otherwise once a minute.

use crate::shell;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{LazyLock, Once};
use std::time::{Duration, Instant};

const TERMINAL_INTERVAL: Duration = Duration::from_millis(250);
const PIPE_INTERVAL: Duration = Duration::from_secs(60);
/// A line that wraps cannot be overwritten.
const TERMINAL_COLUMNS: usize = 79;

static STARTED: LazyLock<Instant> = LazyLock::new(Instant::now);
/// The text of each activity, oldest first.
static ACTIVITIES: Mutex<BTreeMap<u64, String>> = Mutex::new(BTreeMap::new());

/// Work that is shown until this is dropped.
pub struct Activity(u64);

impl Activity {
    pub fn start(text: &str) -> Self {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        static DISPLAY: Once = Once::new();
        LazyLock::force(&STARTED);
        DISPLAY.call_once(|| drop(std::thread::spawn(display)));
        let activity = Self(NEXT_ID.fetch_add(1, Ordering::Relaxed));
        activity.set(text.to_owned());
        activity
    }

    /// Replaces the text.
    pub fn set(&self, text: String) {
        ACTIVITIES.lock().insert(self.0, text);
    }
}

impl Drop for Activity {
    fn drop(&mut self) {
        ACTIVITIES.lock().remove(&self.0);
    }
}

/// Returns the time since the first activity, as minutes and seconds.
pub fn clock() -> String {
    let seconds = STARTED.elapsed().as_secs();
    format!("{:3}:{:02}", seconds / 60, seconds % 60)
}

fn display() {
    let is_terminal = shell::on_a_terminal();
    loop {
        std::thread::sleep(if is_terminal { TERMINAL_INTERVAL } else { PIPE_INTERVAL });
        // The lock is held while printing, so that nothing is drawn after the last activity has ended.
        let activities = ACTIVITIES.lock();
        let line = format!("{} ...  {}", clock(), Vec::from_iter(activities.values().cloned()).join("; "));
        match (activities.is_empty(), is_terminal) {
            (true, _) => {}
            (false, true) => shell::draw(format_args!("{line:.TERMINAL_COLUMNS$}")),
            (false, false) => shell::note(line),
        }
    }
}
