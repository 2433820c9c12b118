//! The timeouts and limits of inter-broker connections.

use std::time::Duration;

use crate::dial::DialTimes;
use crate::link::LinkTimeouts;

/// Timeouts and limits of inter-broker connections.
#[derive(Clone, Copy, Debug)]
pub struct PeerSettings {
    /// The maximum bytes of queued messages per link (16 MiB). Further messages are rejected, and so are calls while
    /// this much of any kind is queued. Bulk data from a [`BulkSource`](crate::BulkSource) is never queued here.
    pub queued_bytes_max: usize,
    /// A link that has sent nothing for this long sends a heartbeat (400 ms).
    pub heartbeat: Duration,
    /// A link that has received nothing for this long ends (1.5 s).
    pub silence_max: Duration,
    /// How long to wait for a connection, and before that for the lookup of the host's address (2 s each).
    pub connect_timeout: Duration,
    /// The timeout for the peer's hello (5 s).
    pub greeting_timeout: Duration,
    /// The backoff after the first failed dial (50 ms). It doubles with each further failure.
    pub backoff_min: Duration,
    /// The maximum backoff (2 s).
    pub backoff_max: Duration,
    /// The idle timeout of a transient connection (10 s).
    pub address_idle_max: Duration,
}

impl Default for PeerSettings {
    fn default() -> Self {
        Self {
            queued_bytes_max: 16 << 20,
            heartbeat: Duration::from_millis(400),
            silence_max: Duration::from_millis(1_500),
            connect_timeout: Duration::from_secs(2),
            greeting_timeout: Duration::from_secs(5),
            backoff_min: Duration::from_millis(50),
            backoff_max: Duration::from_secs(2),
            address_idle_max: Duration::from_secs(10),
        }
    }
}

impl PeerSettings {
    /// Returns the defaults for `broker.session.timeout.ms`. A broken link ends a session early, so a link must
    /// tolerate as much silence as the session does.
    pub fn for_session(session: Duration) -> Self {
        let defaults = Self::default();
        Self { silence_max: defaults.silence_max.max(session), ..defaults }
    }

    /// Returns how long after a hello the data of another process with that node id shows that it still runs. It does
    /// not grow with the session, because the decision must come within the dialler's `greeting_timeout`.
    pub(crate) fn admission_wait(&self) -> Duration {
        self.silence_max.min(Self::default().silence_max)
    }

    pub(crate) fn dial_times(&self) -> DialTimes {
        DialTimes { connect: self.connect_timeout, greeting: self.greeting_timeout }
    }

    pub(crate) fn link_settings(&self, idle_max: Option<Duration>) -> LinkTimeouts {
        LinkTimeouts { heartbeat: self.heartbeat, silence_max: self.silence_max, idle_max }
    }
}
