//! The server side of SCRAM.

use chronik_access::{Principal, ScramCredential, ScramMechanism};
use chronik_base::Timestamp;
use subtle::ConstantTimeEq;

use super::messages::{BadMessage, ClientFinal, ClientFirst, ServerFinal, ServerFirst, signed};
use crate::password::MIN_ITERATIONS;
use crate::random::random_nonce;
use crate::sanitize::shown;
use crate::sasl::error::SaslRejection;
use crate::sasl::identity::VerifiedIdentity;
use crate::sasl::{Binding, Credentials};
use crate::scram_hashes;

/// A SCRAM exchange in which the client has sent its user name, but not yet its proof.
#[derive(Debug)]
pub(in crate::sasl) struct ScramServer {
    mechanism: ScramMechanism,
    credential: ScramCredential,
    /// `None` for unknown users, which fail only in the last step, like a wrong password.
    principal: Option<Principal>,
    user: String,
    token_expires_ms: Option<Timestamp>,
    /// The GS2 header and channel binding data that the client's final message must contain.
    header: Vec<u8>,
    nonce: String,
    client_first: String,
    server_first: String,
}

impl ScramServer {
    /// Processes the client-first message and returns the response.
    pub(in crate::sasl) fn begin(
        mechanism: ScramMechanism,
        message: &str,
        credentials: &impl Credentials,
        binding: Binding,
    ) -> Result<(Self, Vec<u8>), SaslRejection> {
        Self::with_nonce(mechanism, message, credentials, binding, &random_nonce())
    }

    pub(super) fn with_nonce(
        mechanism: ScramMechanism,
        message: &str,
        credentials: &impl Credentials,
        binding: Binding,
        own_nonce: &str,
    ) -> Result<(Self, Vec<u8>), SaslRejection> {
        let first = ClientFirst::parse(message)?;
        check_binding(first.binding, binding)?;
        // Checked before the user lookup, so that unknown users get the same response.
        if first.authorization.as_ref().is_some_and(|authorization| *authorization != first.user) {
            return Err(authorization_id_mismatch());
        }
        let mock = credentials.mock_credentials().credential(&first.user, mechanism);
        let (found, token_expires_ms) = if first.by_token {
            let token = credentials.delegation_token(&first.user, mechanism);
            let expires_ms = token.as_ref().map(|token| token.expires_ms);
            (token.map(|token| (token.credential, token.owner)), expires_ms)
        } else {
            let credential = credentials.credential(&first.user, mechanism);
            (credential.map(|credential| (credential, Principal::user(&*first.user))), None)
        };
        let (credential, principal) = match found {
            Some((credential, principal)) => (credential, Some(principal)),
            None => (mock, None),
        };
        if principal.is_some() && credential.iterations < MIN_ITERATIONS {
            return Err(SaslRejection::silent(format!(
                "the credential of {} has {} iterations, but {mechanism} requires at least \
                 {MIN_ITERATIONS}. Set the password again",
                shown(&first.user),
                credential.iterations
            )));
        }
        let nonce = format!("{}{own_nonce}", first.nonce);
        let server_first = ServerFirst::text(&nonce, &credential.salt, credential.iterations);
        let challenge = server_first.clone().into_bytes();
        let server = Self {
            mechanism,
            credential,
            principal,
            token_expires_ms,
            header: [first.header.as_bytes(), binding.data()].concat(),
            client_first: first.bare.to_owned(),
            user: first.user,
            nonce,
            server_first,
        };
        Ok((server, challenge))
    }

    /// Verifies the client's proof and returns the server's signature.
    pub(in crate::sasl) fn finish(
        self,
        message: &str,
        now_ms: Timestamp,
    ) -> Result<VerifiedIdentity, SaslRejection> {
        let last = ClientFinal::parse(message)?;
        if last.nonce != self.nonce {
            return Err(SaslRejection::silent(
                "the nonce in the client's final SCRAM message does not match",
            ));
        }
        if last.header != self.header {
            return Err(SaslRejection::silent(
                "channel binding mismatch between the client's SCRAM messages",
            ));
        }
        let signed = signed(&self.client_first, &self.server_first, last.without_proof);
        let signature = scram_hashes::sign(self.mechanism, &self.credential.stored_key, signed.as_bytes());
        let client_key = scram_hashes::xor(signature.as_ref(), &last.proof);
        let fits = scram_hashes::hash(self.mechanism, &client_key).ct_eq(&self.credential.stored_key);
        let Some(principal) = self.principal else {
            return Err(SaslRejection::silent(no_such_user(&self.user)));
        };
        if !bool::from(fits) {
            return Err(SaslRejection::silent(wrong_password(&self.user)));
        }
        if self.token_expires_ms.is_some_and(|expires| expires <= now_ms) {
            return Err(SaslRejection::silent(format!(
                "the delegation token {} has expired",
                shown(&self.user)
            )));
        }
        let own = scram_hashes::sign(self.mechanism, &self.credential.server_key, signed.as_bytes());
        Ok(VerifiedIdentity {
            groups: Default::default(),
            reply: ServerFinal::text(own.as_ref()).into_bytes(),
            principal,
            expires_ms: self.token_expires_ms,
            by_token: self.token_expires_ms.is_some(),
        })
    }
}

impl From<BadMessage> for SaslRejection {
    fn from(problem: BadMessage) -> Self {
        SaslRejection::silent(format!("the client's SCRAM message is malformed: {}", problem.0))
    }
}

/// Checks that the client's channel binding matches ours.
fn check_binding(theirs: &str, ours: Binding) -> Result<(), SaslRejection> {
    let problem = match (theirs, ours) {
        ("n" | "y", Binding::Unsupported)
        | ("n", Binding::Possible)
        | ("p=tls-exporter", Binding::Session(_)) => {
            return Ok(());
        }
        ("y", Binding::Possible) => {
            "channel binding downgrade: a man in the middle prevented TLS between client and server"
        }
        (_, Binding::Session(_)) => "the client does not use channel binding for this TLS session",
        _ => "the client's SCRAM message is malformed: channel binding is not supported",
    };
    Err(SaslRejection::silent(problem))
}

/// Only for the log, never for the client.
pub(in crate::sasl) fn wrong_password(user: &str) -> String {
    format!("wrong password for {}", shown(user))
}

/// Only for the log, never for the client.
pub(in crate::sasl) fn no_such_user(user: &str) -> String {
    format!("unknown user {}, or no credential for this mechanism", shown(user))
}

/// The client requested an authorization id other than its user name.
pub(in crate::sasl) fn authorization_id_mismatch() -> SaslRejection {
    SaslRejection::open(
        "Authentication failed: Client requested an authorization id that is different from username",
    )
}
