//! SCRAM sessions: a client that requests one can authenticate further requests on its connection by the session's id.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use chronik_access::Principal;
use chronik_auth::Mechanism;
use chronik_base::sync::Mutex;
use chronik_broker::Passwords;

/// The maximum number of sessions. A new one evicts the oldest, whose client then logs in again.
const SESSIONS_MAX: usize = 1_024;
/// How long a session is valid, from its login.
const SESSION_LIFETIME: Duration = Duration::from_secs(60);

/// A completed login with a password.
#[derive(Clone)]
pub(super) struct ScramLogin {
    pub(super) connection: SocketAddr,
    pub(super) mechanism: Mechanism,
    pub(super) principal: Arc<Principal>,
    pub(super) user: String,
    /// The user's credentials at the login.
    pub(super) passwords: Passwords,
}

/// The sessions with their ids and start times, oldest first. Each connection has at most one.
#[derive(Default)]
pub(super) struct ScramSessions(Mutex<VecDeque<(String, Instant, ScramLogin)>>);

impl ScramSessions {
    /// Returns the new session's id.
    pub(super) fn begin(&self, login: ScramLogin, now: Instant) -> String {
        let (id, mut sessions) = (chronik_auth::random_id(), self.0.lock());
        sessions.retain(|(.., other)| other.connection != login.connection);
        if sessions.len() >= SESSIONS_MAX {
            sessions.pop_front();
        }
        sessions.push_back((id.clone(), now, login));
        id
    }

    /// A wrong id ends the connection's session, so that it cannot be guessed.
    pub(super) fn find(&self, connection: SocketAddr, id: &str, now: Instant) -> Option<ScramLogin> {
        let mut sessions = self.0.lock();
        let at = sessions.iter().rposition(|(.., login)| login.connection == connection)?;
        let (own_id, started, login) = sessions.get(at)?;
        if own_id == id && now.duration_since(*started) < SESSION_LIFETIME {
            return Some(login.clone());
        }
        sessions.remove(at);
        None
    }
}

#[cfg(test)]
mod tests {
    use chronik_access::ScramMechanism;

    use super::*;

    fn login(port: u16) -> ScramLogin {
        ScramLogin {
            connection: SocketAddr::from(([10, 0, 0, 1], port)),
            mechanism: Mechanism::Scram(ScramMechanism::Sha256),
            principal: Arc::new(Principal::user("al")),
            user: "al".to_owned(),
            passwords: Passwords::default(),
        }
    }

    #[test]
    fn a_session_is_valid_on_its_connection_until_it_expires_or_is_guessed_at() {
        let (sessions, now) = (ScramSessions::default(), Instant::now());
        let is_valid = |port, id: &str, at| sessions.find(login(port).connection, id, at).is_some();
        let id = sessions.begin(login(1), now);
        assert_eq!([1, 2, 1].map(|port| is_valid(port, &id, now)), [true, false, true]);
        assert!(!is_valid(1, "guess", now) && !is_valid(1, &id, now));
        let id = sessions.begin(login(1), now);
        assert!(!is_valid(1, &id, now + SESSION_LIFETIME));
        (0..2_000).for_each(|port| drop(sessions.begin(login(port), now)));
        assert_eq!(sessions.0.lock().len(), SESSIONS_MAX);
    }
}
