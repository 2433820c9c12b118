//! SCRAM over HTTP (RFC 7804). The first request gets a challenge with status 401. The second request, on the same
//! connection, carries the client's proof and is served. An exchange authenticates one request, unless
//! the client requests a session.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use chronik_auth::{Mechanism, SaslServer, SaslStep};
use chronik_base::sync::Mutex;
use chronik_broker::{Broker, ClientListener};
use chronik_client::ScramParameters;
use chronik_http::ApiError;
use chronik_http::axum::http::StatusCode;

use super::credential::{Authenticated, VerifiedCredential};
use super::scram_sessions::{ScramLogin, ScramSessions};

/// The maximum number of exchanges that await their second request. A new one evicts the oldest.
const PENDING_MAX: usize = 2_048;

/// The longest SCRAM message, in bytes.
const MESSAGE_BYTES_MAX: usize = 1_024;

/// How long a challenge is valid.
const CHALLENGE_LIFETIME: Duration = Duration::from_secs(30);

/// The exchanges that are under way, and the sessions that completed ones have left.
#[derive(Default)]
pub(crate) struct ScramExchanges {
    /// Those that wait for their second request, oldest first. Each connection has at most one, so one connection can't
    /// evict those of others.
    pending: Mutex<VecDeque<PendingExchange>>,
    sessions: ScramSessions,
}

/// The `Authorization` of a request, after the mechanism's name.
pub(super) enum ScramRequest {
    /// A message of an exchange.
    Message { parameters: ScramParameters, wants_session: bool },
    /// The id of a session.
    Session(String),
}

impl ScramRequest {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let session = ScramParameters::value(text, ScramParameters::SESSION);
        match ScramParameters::parse(text) {
            Some(parameters) => Some(Self::Message { parameters, wants_session: session.is_some() }),
            None => session.map(|id| Self::Session(id.to_owned())),
        }
    }
}

struct PendingExchange {
    connection: SocketAddr,
    sid: String,
    started: Instant,
    server: SaslServer,
    /// The user's credentials when the challenge was made.
    credential: VerifiedCredential,
}

impl ScramExchanges {
    fn insert(&self, new: PendingExchange) {
        let mut pending = self.pending.lock();
        pending.retain(|other| other.connection != new.connection);
        if pending.len() >= PENDING_MAX {
            pending.pop_front();
        }
        pending.push_back(new);
    }

    /// Removes the connection's exchange, so that a proof can't be replayed.
    fn take(&self, connection: SocketAddr, sid: &str, now: Instant) -> Option<PendingExchange> {
        let mut pending = self.pending.lock();
        let at = pending.iter().rposition(|one| one.connection == connection)?;
        pending
            .remove(at)
            .filter(|one| one.sid == sid && now.duration_since(one.started) < CHALLENGE_LIFETIME)
    }

    /// Authenticates a request. The error is the challenge, or why authentication failed.
    pub(super) async fn authenticate(
        &self,
        broker: &Broker,
        listener: Option<&ClientListener>,
        connection: SocketAddr,
        mechanism: Mechanism,
        request: ScramRequest,
    ) -> Result<Authenticated, ApiError> {
        match request {
            ScramRequest::Message { parameters, wants_session } => {
                let mut done = self.step(broker, listener, connection, mechanism, parameters).await?;
                if wants_session && let VerifiedCredential::Password(user, passwords) = &done.credential {
                    let (principal, user, passwords) =
                        (done.principal.clone(), user.clone(), passwords.clone());
                    let login = ScramLogin { connection, mechanism, principal, user, passwords };
                    let id = self.sessions.begin(login, Instant::now());
                    done.info = format!("{}, {}={id}", done.info, ScramParameters::SESSION);
                }
                Ok(done)
            }
            ScramRequest::Session(id) => {
                let is_current = |login: &ScramLogin| {
                    login.mechanism == mechanism
                        && broker.passwords_of(listener, &login.user) == login.passwords
                };
                let login = self.sessions.find(connection, &id, Instant::now()).filter(is_current);
                let ScramLogin { principal, user, passwords, .. } = login.ok_or_else(|| {
                    failed("the SCRAM session is unknown or has expired").hint("start a new exchange")
                })?;
                let credential = VerifiedCredential::Password(user, passwords);
                Ok(Authenticated { principal, credential, info: String::new() })
            }
        }
    }

    /// Handles one message of an exchange.
    async fn step(
        &self,
        broker: &Broker,
        listener: Option<&ClientListener>,
        connection: SocketAddr,
        mechanism: Mechanism,
        ScramParameters { sid, data }: ScramParameters,
    ) -> Result<Authenticated, ApiError> {
        if data.len() > MESSAGE_BYTES_MAX {
            return Err(failed(format!(
                "the SCRAM message has {} bytes; the limit is {MESSAGE_BYTES_MAX}",
                data.len()
            )));
        }
        // The same client address may have begun the exchange on another listener, which has other users.
        let is_current = |pending: &PendingExchange| {
            matches!(&pending.credential, VerifiedCredential::Password(user, passwords)
                if broker.passwords_of(listener, user) == *passwords)
        };
        let PendingExchange { sid, started, server, credential, .. } = match sid {
            Some(sid) => self.take(connection, &sid, Instant::now()).filter(is_current).ok_or_else(|| {
                failed("the SCRAM exchange is unknown or has expired")
                    .hint("start again, and send both requests on the same connection")
            })?,
            None => {
                let user = SaslServer::scram_user(&data).unwrap_or_default();
                broker.wait_for_user(&user).await;
                let passwords = broker.passwords_of(listener, &user);
                PendingExchange {
                    connection,
                    sid: chronik_auth::random_id(),
                    started: Instant::now(),
                    server: SaslServer::new(mechanism),
                    credential: VerifiedCredential::Password(user, passwords),
                }
            }
        };
        let (server, step) =
            broker.scram_step(connection.ip(), listener, server, data.into()).await.map_err(failed)?;
        match step {
            SaslStep::Challenge(data) => {
                self.insert(PendingExchange { connection, sid: sid.clone(), started, server, credential });
                Err(ApiError::new(
                    StatusCode::UNAUTHORIZED,
                    "scram_challenge",
                    "send the final SCRAM message",
                )
                .challenges([format!("{mechanism} {}", ScramParameters { sid: Some(sid), data })]))
            }
            SaslStep::Done(done) => Ok(Authenticated {
                principal: done.principal.into(),
                // Only a delegation token has an expiry.
                credential: done.expires_ms.map_or(credential, VerifiedCredential::Until),
                info: ScramParameters { sid: Some(sid), data: done.reply }.to_string(),
            }),
        }
    }
}

fn failed(message: impl Into<String>) -> ApiError {
    ApiError::new(StatusCode::UNAUTHORIZED, "scram_failed", message)
}

#[cfg(test)]
mod tests {
    use chronik_access::ScramMechanism;

    use super::*;

    fn connection(port: usize) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, 1], u16::try_from(port).unwrap()))
    }

    fn start(exchanges: &ScramExchanges, port: usize, started: Instant) {
        let server = SaslServer::new(Mechanism::Scram(ScramMechanism::Sha256));
        let (connection, sid) = (connection(port), "id".to_owned());
        exchanges.insert(PendingExchange {
            connection,
            sid,
            started,
            server,
            credential: VerifiedCredential::Permanent,
        });
    }

    #[test]
    fn a_challenge_is_valid_once_on_its_connection_until_it_expires() {
        let (exchanges, now) = (ScramExchanges::default(), Instant::now());
        start(&exchanges, 1, now);
        assert!(exchanges.take(connection(2), "id", now).is_none());
        assert!(exchanges.take(connection(1), "id", now).is_some());
        assert!(exchanges.take(connection(1), "id", now).is_none());
        start(&exchanges, 1, now);
        assert!(exchanges.take(connection(1), "other", now).is_none());
        start(&exchanges, 1, now);
        assert!(exchanges.take(connection(1), "id", now + CHALLENGE_LIFETIME).is_none());
    }

    #[test]
    fn pending_exchanges_are_bounded_and_one_connection_evicts_no_other() {
        let (exchanges, now) = (ScramExchanges::default(), Instant::now());
        start(&exchanges, 1, now);
        (0..2 * PENDING_MAX).for_each(|_| start(&exchanges, 2, now));
        assert!(exchanges.take(connection(1), "id", now).is_some());
        (0..PENDING_MAX + 10).for_each(|port| start(&exchanges, port, now));
        assert_eq!(exchanges.pending.lock().len(), PENDING_MAX);
    }
}
