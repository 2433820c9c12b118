//! The server side of a SASL exchange.

use std::sync::Arc;

use chronik_access::{GroupNames, Principal};
use chronik_base::Timestamp;

use super::error::SaslRejection;
use super::gssapi::{GssapiServer, GssapiStep};
use super::identity::VerifiedIdentity;
use super::oauthbearer::{self, PendingRejection};
use super::scram::{self, ScramServer};
use super::{AuthError, Binding, Credentials, MAX_MESSAGE_BYTES, Mechanism, plain};
use crate::TicketAcceptor;

/// The server side of one SASL exchange. It ends with [`SaslStep::Done`] or an error, and cannot be reused.
#[derive(Debug)]
pub struct SaslServer {
    mechanism: Mechanism,
    binding: Binding,
    acceptor: Option<Arc<dyn TicketAcceptor>>,
    state: SaslServerState,
    session_max_ms: Option<i64>,
    before: Option<(Mechanism, Principal)>,
}

#[derive(Debug)]
enum SaslServerState {
    Begins,
    Scram(Box<ScramServer>),
    Gssapi(Box<GssapiServer>),
    Refused(PendingRejection),
    Over,
}

/// The result of one step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SaslStep {
    /// Send this challenge, and expect another message.
    Challenge(Vec<u8>),
    /// The client is authenticated.
    Done(SaslSuccess),
}

/// The result of a successful exchange.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SaslSuccess {
    /// The final message to send to the client.
    pub reply: Vec<u8>,
    /// The authenticated principal.
    pub principal: Principal,
    /// The groups in the client's token.
    pub groups: GroupNames,
    /// The re-authentication deadline, in milliseconds since the Unix epoch (KIP-368). After it, the connection accepts
    /// only re-authentication.
    pub expires_ms: Option<Timestamp>,
    /// The client used a delegation token, so it may not create other tokens.
    pub by_token: bool,
}

impl SaslSuccess {
    /// Returns `session_lifetime_ms` for the client; 0 means unlimited.
    pub fn lifetime_ms(&self, now_ms: Timestamp) -> i64 {
        self.expires_ms.map_or(0, |expires| expires.saturating_sub(now_ms).max(0))
    }
}

impl SaslServer {
    /// Starts an exchange with the mechanism that the client requested.
    pub fn new(mechanism: Mechanism) -> Self {
        Self {
            mechanism,
            binding: Binding::Unsupported,
            acceptor: None,
            state: SaslServerState::Begins,
            session_max_ms: None,
            before: None,
        }
    }

    /// Returns the mechanism of this exchange.
    pub fn mechanism(&self) -> Mechanism {
        self.mechanism
    }

    /// Returns the user name that a client claims in its first SCRAM message, or `None` if the message is malformed.
    pub fn scram_user(message: &[u8]) -> Option<String> {
        scram::user_of(str::from_utf8(message).ok()?)
    }

    /// Requires channel binding to this connection. Applies only to SCRAM.
    #[must_use]
    pub fn bound(mut self, binding: Binding) -> Self {
        self.binding = binding;
        self
    }

    /// Sets the verifier of Kerberos tickets. Applies only to GSSAPI.
    #[must_use]
    pub fn with_acceptor(mut self, acceptor: Arc<dyn TicketAcceptor>) -> Self {
        self.acceptor = Some(acceptor);
        self
    }

    /// Requires re-authentication after `ms` milliseconds (`connections.max.reauth.ms`); 0 disables it.
    #[must_use]
    pub fn session_max_ms(mut self, ms: u64) -> Self {
        self.session_max_ms = i64::try_from(ms).ok().filter(|ms| *ms > 0);
        self
    }

    /// Marks the exchange as a re-authentication, which must use the same principal and mechanism.
    #[must_use]
    pub fn again(mut self, mechanism: Mechanism, principal: Principal) -> Self {
        self.before = Some((mechanism, principal));
        self
    }

    /// Processes one client message. With PLAIN this can take milliseconds of CPU time, and GSSAPI reads files.
    pub fn step(
        &mut self,
        message: &[u8],
        credentials: &impl Credentials,
        now_ms: Timestamp,
    ) -> Result<SaslStep, AuthError> {
        let state = std::mem::replace(&mut self.state, SaslServerState::Over);
        let step = self.next(state, message, credentials, now_ms);
        step.map_err(|refusal| refusal.into_error(self.mechanism, self.before.is_some()))
    }

    fn next(
        &mut self,
        state: SaslServerState,
        message: &[u8],
        credentials: &impl Credentials,
        now_ms: Timestamp,
    ) -> Result<SaslStep, SaslRejection> {
        if let Some((mechanism, _)) = self.before.as_ref().filter(|(before, _)| *before != self.mechanism) {
            return Err(SaslRejection::open(format!(
                "SASL mechanism '{}' requested by client is not supported for re-authentication of mechanism '{mechanism}'",
                self.mechanism
            )));
        }
        if message.len() > MAX_MESSAGE_BYTES {
            let bytes = message.len();
            return Err(SaslRejection::silent(format!(
                "SASL message of {bytes} bytes exceeds the limit of {MAX_MESSAGE_BYTES}"
            )));
        }
        let text = match self.mechanism {
            Mechanism::Gssapi => "",
            _ => {
                str::from_utf8(message).map_err(|_| SaslRejection::silent("the SASL message is not UTF-8"))?
            }
        };
        let proof = match (state, self.mechanism) {
            (SaslServerState::Begins, Mechanism::Plain) => VerifiedIdentity {
                reply: Vec::new(),
                principal: plain::check(text, credentials)?,
                groups: GroupNames::default(),
                expires_ms: None,
                by_token: false,
            },
            (SaslServerState::Begins, Mechanism::Scram(mechanism)) => {
                let (server, challenge) = ScramServer::begin(mechanism, text, credentials, self.binding)?;
                self.state = SaslServerState::Scram(Box::new(server));
                return Ok(SaslStep::Challenge(challenge));
            }
            (SaslServerState::Scram(server), _) => server.finish(text, now_ms)?,
            (SaslServerState::Begins, Mechanism::OauthBearer) => {
                match oauthbearer::check(text, credentials, now_ms)? {
                    Ok(proof) => proof,
                    Err(refused) => {
                        let challenge = refused.to_client.clone().into_bytes();
                        self.state = SaslServerState::Refused(refused);
                        return Ok(SaslStep::Challenge(challenge));
                    }
                }
            }
            (SaslServerState::Begins, Mechanism::Gssapi) => {
                let acceptor = self.acceptor.as_deref();
                let acceptor =
                    acceptor.ok_or_else(|| SaslRejection::silent("no Kerberos keytab is configured"))?;
                let step = GssapiServer::begin(acceptor, message)?;
                return self.after_gssapi(step, now_ms);
            }
            (SaslServerState::Gssapi(server), _) => return self.after_gssapi(server.step(message)?, now_ms),
            (SaslServerState::Refused(refused), _) => {
                return Err(SaslRejection::with_message(refused.to_client, refused.reason));
            }
            (SaslServerState::Over, _) => {
                return Err(SaslRejection::silent("unexpected SASL message after the exchange completed"));
            }
        };
        self.done(proof, now_ms).map(SaslStep::Done)
    }

    fn after_gssapi(&mut self, step: GssapiStep, now_ms: Timestamp) -> Result<SaslStep, SaslRejection> {
        match step {
            GssapiStep::Challenge(server, challenge) => {
                self.state = SaslServerState::Gssapi(Box::new(server));
                Ok(SaslStep::Challenge(challenge))
            }
            // As in Kafka, the session outlasts the ticket.
            GssapiStep::Done(principal) => {
                let proof = VerifiedIdentity {
                    reply: Vec::new(),
                    principal,
                    groups: GroupNames::default(),
                    expires_ms: None,
                    by_token: false,
                };
                self.done(proof, now_ms).map(SaslStep::Done)
            }
        }
    }

    fn done(&self, proof: VerifiedIdentity, now_ms: Timestamp) -> Result<SaslSuccess, SaslRejection> {
        let VerifiedIdentity { reply, principal, groups, expires_ms, by_token } = proof;
        if let Some((_, before)) = self.before.as_ref().filter(|(_, before)| *before != principal) {
            return Err(SaslRejection::open(format!(
                "Cannot change principals during re-authentication from {}.{}: {}.{}",
                before.kind(),
                before.name(),
                principal.kind(),
                principal.name()
            )));
        }
        let session = self.session_max_ms.map(|ms| now_ms.saturating_add(ms));
        let expires_ms = [session, expires_ms].into_iter().flatten().min();
        Ok(SaslSuccess { reply, principal, groups, expires_ms, by_token })
    }
}
