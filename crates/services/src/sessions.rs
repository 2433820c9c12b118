//! Authenticated browser sessions.
//!
//! A session is in the memory of the node that began it, and its id starts with that node's id. Other nodes check with
//! that node for every request, so a load balancer needs no affinity and a logout takes effect everywhere at once.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use chronik_access::{GroupNames, Principal};
use chronik_base::sync::Mutex;
use chronik_base::{NodeId, Transport};
use chronik_broker::{BESIDE_BROKER, Broker};
use chronik_http::Slots;
use serde::{Deserialize, Serialize};

/// The first byte of a [`BESIDE_BROKER`] call about a session. A [`SessionCall`] follows as JSON.
pub(crate) const SESSION_CALL: u8 = 0xFE;

/// Beyond this number, the principal with the most sessions loses its least recently used one.
const SESSIONS_MAX: usize = 10_000;

/// How long the node that holds a session has to respond.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// How often a streaming response checks a session of another node.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The authenticated HTTP sessions.
pub(crate) struct HttpSessions {
    node: NodeId,
    /// The idle timeout of a session (`http.session.timeout.ms`).
    timeout: Duration,
    by_id: Mutex<HashMap<String, HttpSession>>,
    /// HTTP requests in progress, over all listeners.
    pub(crate) requests: Arc<Slots>,
    /// REST consumer instances, over all listeners.
    pub(crate) consumers: Arc<Slots>,
}

/// The user of a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SessionUser {
    pub(crate) principal: Principal,
    /// The groups in the ID token.
    pub(crate) groups: GroupNames,
    /// The listener that verified the password, because each may have its own users. `None` with single sign-on.
    pub(crate) password_listener: Option<String>,
}

/// Returns whether the credential that began a session is still valid.
pub(crate) type CredentialCheck = Arc<dyn Fn() -> bool + Send + Sync>;

struct HttpSession {
    user: SessionUser,
    is_valid: CredentialCheck,
    /// The URL that ends the session at the identity provider.
    logout_url: Option<String>,
    used: Instant,
}

#[derive(Serialize, Deserialize)]
struct SessionCall {
    id: String,
    /// Ends the session, instead of using it.
    ends: bool,
}

/// The response to a [`SessionCall`]. It is empty for an unknown session.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct SessionResponse {
    user: Option<String>,
    display_name: Option<String>,
    groups: Vec<String>,
    are_groups_unknown: bool,
    password_listener: Option<String>,
    logout_url: Option<String>,
}

impl HttpSessions {
    pub(crate) fn new(node: NodeId, timeout: Duration) -> Self {
        Self { node, timeout, by_id: Mutex::default(), requests: Arc::default(), consumers: Arc::default() }
    }

    /// Creates a session, and returns its secret id.
    pub(crate) fn begin(
        &self,
        user: SessionUser,
        is_valid: CredentialCheck,
        logout_url: Option<String>,
    ) -> String {
        let id = format!("{}.{}", self.node, chronik_auth::random_id());
        let mut sessions = self.by_id.lock();
        sessions.retain(|_, session| session.used.elapsed() < self.timeout);
        if sessions.len() >= SESSIONS_MAX {
            let mut counts = HashMap::<&Principal, usize>::new();
            sessions.values().for_each(|session| *counts.entry(&session.user.principal).or_default() += 1);
            let rank =
                |session: &HttpSession| (counts.get(&session.user.principal).copied(), Reverse(session.used));
            let oldest = sessions.iter().max_by_key(|(_, session)| rank(session)).map(|(id, _)| id.clone());
            oldest.map(|id| sessions.remove(&id));
        }
        sessions.insert(id.clone(), HttpSession { user, is_valid, logout_url, used: Instant::now() });
        id
    }

    /// Returns the user of a valid session. A session whose node does not respond is not valid.
    pub(crate) async fn user(&self, broker: &Broker, id: &str) -> Option<SessionUser> {
        let Some(node) = self.other_node(id) else { return self.own_user(id) };
        let SessionResponse { user, display_name, groups, are_groups_unknown, password_listener, .. } =
            call(broker, node, id, false).await.ok()?;
        Some(SessionUser {
            principal: Principal::user(user?).with_display_name(display_name.as_deref()),
            groups: if are_groups_unknown { GroupNames::UNKNOWN } else { groups.into_iter().collect() },
            password_listener,
        })
    }

    /// Ends a session, and returns the URL that ends it at the identity provider.
    ///
    /// # Errors
    /// The session's node did not respond.
    pub(crate) async fn end(&self, broker: &Broker, id: &str) -> Result<Option<String>, String> {
        match self.other_node(id) {
            Some(node) => Ok(call(broker, node, id, true).await?.logout_url),
            None => Ok(self.end_own(id)),
        }
    }

    /// Handles another node's call, after its first byte.
    pub(crate) fn handle_peer_call(&self, payload: &[u8]) -> Result<Bytes, String> {
        let SessionCall { id, ends } =
            serde_json::from_slice(payload).map_err(|_| "malformed session call")?;
        let response = match ends {
            true => SessionResponse { logout_url: self.end_own(&id), ..SessionResponse::default() },
            false => self.own_user(&id).map_or_else(SessionResponse::default, |user| SessionResponse {
                user: Some(user.principal.name().to_owned()),
                display_name: user.principal.display_name().map(str::to_owned),
                groups: user.groups.iter().map(str::to_owned).collect(),
                are_groups_unknown: user.groups.are_unknown(),
                password_listener: user.password_listener,
                logout_url: None,
            }),
        };
        serde_json::to_vec(&response).map(Bytes::from).map_err(|error| error.to_string())
    }

    /// Returns the node that holds a session, unless it is this one.
    fn other_node(&self, id: &str) -> Option<NodeId> {
        /// More than any id has.
        const ID_BYTES_MAX: usize = 64;
        id.split_once('.')?.0.parse().ok().filter(|node| *node != self.node && id.len() <= ID_BYTES_MAX)
    }

    fn own_user(&self, id: &str) -> Option<SessionUser> {
        let (user, is_valid) = {
            let mut sessions = self.by_id.lock();
            let session = sessions.get_mut(id).filter(|session| session.used.elapsed() < self.timeout)?;
            session.used = Instant::now();
            (session.user.clone(), session.is_valid.clone())
        };
        if !is_valid() {
            self.end_own(id);
            return None;
        }
        Some(user)
    }

    fn end_own(&self, id: &str) -> Option<String> {
        self.by_id.lock().remove(id)?.logout_url
    }
}

async fn call(broker: &Broker, node: NodeId, id: &str, ends: bool) -> Result<SessionResponse, String> {
    // The client chooses the node.
    if broker.quorum().image().broker(node).is_none() {
        return Ok(SessionResponse::default());
    }
    let mut payload = vec![SESSION_CALL];
    serde_json::to_writer(&mut payload, &SessionCall { id: id.to_owned(), ends })
        .map_err(|error| error.to_string())?;
    let response = broker.peers().call(node, BESIDE_BROKER, payload.into(), CALL_TIMEOUT).await;
    let response = response.map_err(|error| format!("node {node}: {error}"))?;
    serde_json::from_slice(&response).map_err(|_| format!("node {node} sent a malformed response"))
}

/// Shows a streaming response, which cannot wait for a call, whether its session has ended.
pub(crate) struct SessionWatch {
    id: String,
    /// When the latest call began, or `None` once the session has ended.
    checked: Arc<Mutex<Option<Instant>>>,
}

impl SessionWatch {
    /// Watches a session that was just found valid.
    pub(crate) fn new(id: String) -> Self {
        Self { id, checked: Arc::new(Mutex::new(Some(Instant::now()))) }
    }

    /// For a session of another node, this returns the result of an earlier call, and starts the next.
    pub(crate) fn has_ended(&self, sessions: &Arc<HttpSessions>, broker: &Arc<Broker>) -> bool {
        if sessions.other_node(&self.id).is_none() {
            return sessions.own_user(&self.id).is_none();
        }
        let mut checked = self.checked.lock();
        if checked.is_some_and(|checked| checked.elapsed() >= RECHECK_INTERVAL) {
            *checked = Some(Instant::now());
            let (sessions, broker) = (sessions.clone(), broker.clone());
            let (id, checked) = (self.id.clone(), self.checked.clone());
            tokio::spawn(async move {
                if sessions.user(&broker, &id).await.is_none() {
                    *checked.lock() = None;
                }
            });
        }
        checked.is_none()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use serde_json::{Value, json};

    use super::*;

    fn user(name: &str) -> SessionUser {
        let groups = ["ops".to_owned()].into_iter().collect();
        SessionUser { principal: Principal::user(name), groups, password_listener: None }
    }

    fn begin(sessions: &HttpSessions, name: &str) -> String {
        sessions.begin(user(name), Arc::new(|| true), Some("https://id/logout".to_owned()))
    }

    #[test]
    fn a_session_ends_permanently_with_its_credential() {
        let sessions = HttpSessions::new(1, Duration::from_secs(60));
        let is_valid = Arc::new(AtomicBool::new(true));
        let check = is_valid.clone();
        let id = sessions.begin(user("alice"), Arc::new(move || check.load(Ordering::Relaxed)), None);
        assert_eq!(sessions.own_user(&id), Some(user("alice")));
        for now in [false, true] {
            is_valid.store(now, Ordering::Relaxed);
            assert_eq!(sessions.own_user(&id), None);
        }
    }

    #[test]
    fn a_session_ends_on_logout_and_when_idle() {
        let sessions = HttpSessions::new(1, Duration::from_secs(60));
        let (one, other) = (begin(&sessions, "alice"), begin(&sessions, "alice"));
        assert!(one != other && one.len() >= 25, "{one}");
        assert_eq!(sessions.end_own(&one).as_deref(), Some("https://id/logout"));
        assert_eq!((sessions.own_user(&one), sessions.own_user("")), (None, None));
        assert_eq!(sessions.own_user(&other), Some(user("alice")));
        let sessions = HttpSessions::new(1, Duration::ZERO);
        assert_eq!(sessions.own_user(&begin(&sessions, "alice")), None);
    }

    #[test]
    fn another_node_can_use_and_end_a_session() {
        let [own, other] = [1, 2].map(|node| HttpSessions::new(node, Duration::from_secs(60)));
        let id = begin(&own, "alice");
        assert_eq!((own.other_node(&id), other.other_node(&id)), (None, Some(1)));
        let call = |ends: bool| {
            let response = own.handle_peer_call(json!({"id": id, "ends": ends}).to_string().as_bytes());
            serde_json::from_slice::<Value>(&response.unwrap()).unwrap()
        };
        assert_eq!((&call(false)["user"], &call(false)["groups"]), (&json!("alice"), &json!(["ops"])));
        assert_eq!(call(true)["logout_url"], "https://id/logout");
        assert_eq!(call(false)["user"], Value::Null);
        assert!(own.handle_peer_call(b"{").is_err());
    }

    #[test]
    fn one_principal_can_not_end_the_sessions_of_others() {
        let sessions = HttpSessions::new(1, Duration::from_secs(3_600));
        let (of_admin, first) = (begin(&sessions, "admin"), begin(&sessions, "alice"));
        let session = || HttpSession {
            user: user("alice"),
            is_valid: Arc::new(|| true),
            logout_url: None,
            used: Instant::now(),
        };
        sessions.by_id.lock().extend((2..SESSIONS_MAX).map(|id| (id.to_string(), session())));
        begin(&sessions, "alice");
        assert!(sessions.own_user(&of_admin).is_some() && sessions.own_user(&first).is_none());
    }
}
