//! Keeps a connection that SCRAM has authenticated, so that a series of HTTP requests needs one login.

use std::time::Duration;

use chronik_base::sync::Mutex;
use tokio::time::Instant;

/// How long an unused connection is kept. A request to one that the server is closing would have no known outcome.
const IDLE_MAX: Duration = Duration::from_secs(1);

/// An authenticated connection.
pub(crate) struct ScramSession {
    /// The client that holds the connection, and opens no other.
    pub(crate) client: reqwest::Client,
    /// The `Authorization` of further requests.
    pub(crate) authorization: String,
}

/// Holds the session with one server between requests. Concurrent requests log in by themselves.
#[derive(Default)]
pub(crate) struct IdleSession(Mutex<Option<(Instant, ScramSession)>>);

impl IdleSession {
    pub(crate) fn take(&self) -> Option<ScramSession> {
        self.0.lock().take().filter(|(since, _)| since.elapsed() < IDLE_MAX).map(|(_, session)| session)
    }

    pub(crate) fn put(&self, session: ScramSession) {
        *self.0.lock() = Some((Instant::now(), session));
    }
}
