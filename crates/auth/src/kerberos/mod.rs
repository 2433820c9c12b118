//! Kerberos, by the system's library: a node's service, a client's credentials, and the rules that map names.

mod client;
mod rules;
mod service;

use std::fmt;

use chronik_access::Principal;
use chronik_platform::gssapi::{GssContext, GssError};

pub use client::{KerberosLogin, Keytab, TicketSource};
pub use rules::KerberosRules;
pub use service::{KerberosService, KerberosSettings};

/// The service name, unless one is configured.
const DEFAULT_SERVICE: &str = "kafka";

/// Why a Kerberos operation failed: one line of limited length, although it may quote the peer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct KerberosError(String);

impl KerberosError {
    /// Creates an error.
    pub fn new(text: impl fmt::Display) -> Self {
        const CHARS_MAX: usize = 800;
        let text = text.to_string();
        Self(text.chars().take(CHARS_MAX).map(|c| if c.is_control() { ' ' } else { c }).collect())
    }
}

impl From<GssError> for KerberosError {
    fn from(error: GssError) -> Self {
        Self::new(error)
    }
}

/// Protects messages with the session key of a ticket.
pub trait SecurityContext: fmt::Debug + Send + Sync {
    /// Signs a message (`GSS_Wrap`).
    fn sign(&mut self, message: &[u8]) -> Result<Vec<u8>, KerberosError>;

    /// Verifies a signed message, and returns its content (`GSS_Unwrap`).
    fn verify(&mut self, token: &[u8]) -> Result<Vec<u8>, KerberosError>;
}

impl SecurityContext for GssContext {
    fn sign(&mut self, message: &[u8]) -> Result<Vec<u8>, KerberosError> {
        Ok(self.wrap_message(message)?)
    }

    fn verify(&mut self, token: &[u8]) -> Result<Vec<u8>, KerberosError> {
        Ok(self.unwrap_message(token)?)
    }
}

/// Verifies the tickets that clients present.
pub trait TicketAcceptor: fmt::Debug + Send + Sync {
    /// Verifies a client's first token.
    fn accept(&self, token: &[u8]) -> Result<AcceptedTicket, KerberosError>;
}

/// A valid ticket.
#[derive(Debug)]
pub struct AcceptedTicket {
    /// The principal that the client's Kerberos name maps to.
    pub principal: Principal,
    /// The token that authenticates the service. It is empty unless the client requests mutual authentication.
    pub reply: Vec<u8>,
    /// The ticket's remaining lifetime.
    pub lifetime_ms: i64,
    /// The established context.
    pub context: Box<dyn SecurityContext>,
}

/// A client's context after it has sent its ticket.
pub trait PendingContext: fmt::Debug + Send + Sync {
    /// Verifies the token that authenticates the service.
    fn establish(self: Box<Self>, reply: &[u8]) -> Result<Box<dyn SecurityContext>, KerberosError>;
}
