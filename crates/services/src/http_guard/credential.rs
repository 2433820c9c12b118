//! The outcome of authenticating an HTTP request.

use std::sync::Arc;

use chronik_access::Principal;
use chronik_auth::Secret;
use chronik_broker::Passwords;

use crate::sessions::SessionWatch;

/// The result of a completed SCRAM exchange, or of a Kerberos ticket.
pub(super) struct Authenticated {
    pub(super) principal: Arc<Principal>,
    pub(super) credential: VerifiedCredential,
    /// The value of `Authentication-Info`, or empty.
    pub(super) info: String,
}

/// The credential with which a client authenticated.
pub(super) enum VerifiedCredential {
    /// A user's password, which matched one of these.
    Password(String, Passwords),
    Token(Secret),
    Session(SessionWatch),
    /// A delegation token or a Kerberos ticket that expires at this time, in milliseconds since the Unix epoch.
    Until(i64),
    /// The connection's certificate, or no credential. Never expires.
    Permanent,
}
