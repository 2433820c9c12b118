//! Authenticated browser sessions. A session is local to this node, and ends when the node stops or the user's password
//! changes.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use chronik_access::Principal;
use chronik_base::sync::Mutex;
use chronik_broker::Passwords;
use chronik_http::Slots;

use crate::http_guard::PendingExchanges;

/// Beyond this number, the principal with the most sessions loses its least recently used one.
const SESSIONS_MAX: usize = 10_000;

/// The authenticated HTTP sessions.
pub(crate) struct HttpSessions {
    /// The idle timeout of a session (`http.session.timeout.ms`).
    timeout: Duration,
    by_id: Mutex<HashMap<String, HttpSession>>,
    /// Clients that are in the middle of authenticating with SCRAM.
    pub(crate) scram: PendingExchanges,
    /// HTTP requests in progress, over all listeners.
    pub(crate) requests: Arc<Slots>,
    /// REST consumer instances, over all listeners.
    pub(crate) consumers: Arc<Slots>,
}

struct HttpSession {
    principal: Arc<Principal>,
    /// The user's passwords when the session was created.
    passwords: Passwords,
    used: Instant,
}

impl HttpSessions {
    pub(crate) fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            by_id: Mutex::default(),
            scram: PendingExchanges::default(),
            requests: Arc::default(),
            consumers: Arc::default(),
        }
    }

    /// Creates a session for a user with these passwords, and returns its secret id.
    pub(crate) fn begin(&self, principal: Arc<Principal>, passwords: Passwords) -> String {
        let id = chronik_auth::random_id();
        let mut sessions = self.by_id.lock();
        sessions.retain(|_, session| session.used.elapsed() < self.timeout);
        if sessions.len() >= SESSIONS_MAX {
            let mut counts = HashMap::<&Principal, usize>::new();
            sessions.values().for_each(|session| *counts.entry(&session.principal).or_default() += 1);
            let rank =
                |session: &HttpSession| (counts.get(&*session.principal).copied(), Reverse(session.used));
            let oldest = sessions.iter().max_by_key(|(_, session)| rank(session)).map(|(id, _)| id.clone());
            oldest.map(|id| sessions.remove(&id));
        }
        sessions.insert(id.clone(), HttpSession { principal, passwords, used: Instant::now() });
        id
    }

    /// Returns the session's principal, if the session is still valid. It becomes invalid when the user is deleted or
    /// its password changes; `passwords_of` returns a user's current passwords.
    pub(crate) fn principal(
        &self,
        id: &str,
        passwords_of: impl FnOnce(&str) -> Passwords,
    ) -> Option<Arc<Principal>> {
        let (principal, passwords) = self.used(id)?;
        if passwords_of(principal.name()) != passwords {
            self.end(id);
            return None;
        }
        Some(principal)
    }

    fn used(&self, id: &str) -> Option<(Arc<Principal>, Passwords)> {
        let mut sessions = self.by_id.lock();
        let session = sessions.get_mut(id).filter(|session| session.used.elapsed() < self.timeout)?;
        session.used = Instant::now();
        Some((session.principal.clone(), session.passwords.clone()))
    }

    pub(crate) fn end(&self, id: &str) {
        self.by_id.lock().remove(id);
    }
}

#[cfg(test)]
mod tests {
    use chronik_access::ScramCredential;

    use super::*;

    fn passwords(salt: &[u8]) -> Passwords {
        let (stored_key, server_key) = (Vec::new(), Vec::new());
        [Some(ScramCredential { salt: salt.to_vec(), iterations: 1, stored_key, server_key }), None]
    }

    #[test]
    fn a_session_ends_with_the_user_and_with_the_password() {
        let alice = Arc::new(Principal::user("alice"));
        let sessions = HttpSessions::new(Duration::from_secs(60));
        for now in [passwords(b"new"), [None, None]] {
            let id = sessions.begin(alice.clone(), passwords(b"old"));
            let of = |found: Passwords| {
                sessions.principal(&id, |user| {
                    assert_eq!(user, "alice");
                    found
                })
            };
            assert_eq!(of(passwords(b"old")), Some(alice.clone()));
            assert_eq!(of(now), None);
            assert_eq!(of(passwords(b"old")), None, "it has ended permanently");
        }
    }

    #[test]
    fn a_session_ends_on_logout_and_when_idle() {
        let alice = Arc::new(Principal::user("alice"));
        let sessions = HttpSessions::new(Duration::from_secs(60));
        let begin = |sessions: &HttpSessions| sessions.begin(alice.clone(), passwords(b"salt"));
        let principal = |sessions: &HttpSessions, id: &str| sessions.principal(id, |_| passwords(b"salt"));
        let (one, other) = (begin(&sessions), begin(&sessions));
        assert!(one != other && one.len() >= 25, "{one}");
        assert_eq!(principal(&sessions, &one), Some(alice.clone()));
        sessions.end(&one);
        assert_eq!((principal(&sessions, &one), principal(&sessions, "")), (None, None));
        assert_eq!(principal(&sessions, &other), Some(alice.clone()));
        let sessions = HttpSessions::new(Duration::ZERO);
        assert_eq!(principal(&sessions, &begin(&sessions)), None);
    }

    #[test]
    fn one_principal_can_not_end_the_sessions_of_others() {
        let sessions = HttpSessions::new(Duration::from_secs(3_600));
        let begin = |user: &str| sessions.begin(Arc::new(Principal::user(user)), passwords(b"salt"));
        let (of_admin, first) = (begin("admin"), begin("alice"));
        let alice = Arc::new(Principal::user("alice"));
        let session =
            || HttpSession { principal: alice.clone(), passwords: [None, None], used: Instant::now() };
        sessions.by_id.lock().extend((2..SESSIONS_MAX).map(|id| (id.to_string(), session())));
        begin("alice");
        assert!(sessions.used(&of_admin).is_some() && sessions.used(&first).is_none());
    }
}
