//! The client side of a SASL exchange.

use std::collections::BTreeMap;

use super::error::SaslClientError;
use super::gssapi::GssapiClient;
use super::scram::ScramClient;
use super::{Binding, MAX_MESSAGE_BYTES, Mechanism, oauthbearer, plain};
use crate::kerberos::KerberosLogin;
use crate::{KerberosError, PendingContext, Secret};

/// The client side of one SASL exchange, after its first message.
#[derive(Debug)]
pub struct SaslClient(SaslClientState);

#[derive(Debug)]
enum SaslClientState {
    Plain,
    Scram(ScramClient),
    Bearer,
    Gssapi(GssapiClient),
    Refused(String),
    Over,
}

impl SaslClient {
    /// Starts password authentication and returns the first message. OAUTHBEARER has no passwords: see
    /// [`SaslClient::with_bearer_token`].
    pub fn with_password(
        mechanism: Mechanism,
        user: &str,
        password: &Secret,
    ) -> Result<(Self, Vec<u8>), SaslClientError> {
        check(user, password)?;
        Ok(match mechanism {
            Mechanism::Plain => (Self(SaslClientState::Plain), plain::message(user, password)),
            Mechanism::Scram(mechanism) => {
                return Self::with_bound_password(mechanism, user, password, Binding::Unsupported);
            }
            Mechanism::OauthBearer => {
                return Err(SaslClientError::Unsendable(
                    "OAUTHBEARER requires a token, not a user name and password",
                ));
            }
            Mechanism::Gssapi => {
                return Err(SaslClientError::Unsendable(
                    "GSSAPI requires a Kerberos ticket, not a user name and password",
                ));
            }
        })
    }

    /// Starts password authentication with channel binding.
    pub fn with_bound_password(
        mechanism: chronik_access::ScramMechanism,
        user: &str,
        password: &Secret,
        binding: Binding,
    ) -> Result<(Self, Vec<u8>), SaslClientError> {
        check(user, password)?;
        let (client, message) = ScramClient::begin(mechanism, user, password, false, binding);
        Ok((Self(SaslClientState::Scram(client)), message))
    }

    /// Starts authentication with a token from an identity provider (OAUTHBEARER).
    pub fn with_bearer_token(token: &Secret) -> Result<(Self, Vec<u8>), SaslClientError> {
        Self::with_bearer_extensions(token, &BTreeMap::new())
    }

    /// Like [`SaslClient::with_bearer_token`], with SASL extensions (KIP-342).
    pub fn with_bearer_extensions(
        token: &Secret,
        extensions: &BTreeMap<String, String>,
    ) -> Result<(Self, Vec<u8>), SaslClientError> {
        Ok((Self(SaslClientState::Bearer), oauthbearer::message(token, extensions)?))
    }

    /// Continues a GSSAPI exchange whose first message is the token of `context`.
    pub fn with_kerberos(context: Box<dyn PendingContext>) -> Self {
        Self(SaslClientState::Gssapi(GssapiClient::SentTicket(context)))
    }

    /// Returns whether a SASL extension can be sent (RFC 7628, 3.1).
    pub fn is_valid_extension(name: &str, value: &str) -> bool {
        oauthbearer::is_extension(name, value)
    }

    /// Starts authentication with a delegation token: its id, and its HMAC in Base64 (KIP-48).
    pub fn with_delegation_token(
        mechanism: chronik_access::ScramMechanism,
        id: &str,
        hmac: &Secret,
    ) -> Result<(Self, Vec<u8>), SaslClientError> {
        check(id, hmac)?;
        let (client, message) = ScramClient::begin(mechanism, id, hmac, true, Binding::Unsupported);
        Ok((Self(SaslClientState::Scram(client)), message))
    }

    /// Processes the server's response. Returns the next message, or `None` when the exchange is complete. The server
    /// is not authenticated until then.
    pub fn step(&mut self, response: &[u8]) -> Result<Option<Vec<u8>>, SaslClientError> {
        if response.len() > MAX_MESSAGE_BYTES {
            return Err(SaslClientError::Malformed("too long"));
        }
        let text = || str::from_utf8(response).map_err(|_| SaslClientError::Malformed("invalid UTF-8"));
        match std::mem::replace(&mut self.0, SaslClientState::Over) {
            SaslClientState::Plain | SaslClientState::Bearer if response.is_empty() => Ok(None),
            SaslClientState::Plain => Err(SaslClientError::Malformed("PLAIN expects an empty response")),
            SaslClientState::Scram(client) => Ok(client.step(text()?)?.map(|(client, message)| {
                self.0 = SaslClientState::Scram(client);
                message
            })),
            SaslClientState::Gssapi(client) => Ok(client.step(response)?.map(|(client, message)| {
                self.0 = SaslClientState::Gssapi(client);
                message
            })),
            SaslClientState::Bearer => {
                self.0 = SaslClientState::Refused(text()?.to_owned());
                Ok(Some(oauthbearer::END.as_bytes().to_vec()))
            }
            SaslClientState::Refused(reason) => Err(SaslClientError::Refused(reason)),
            SaslClientState::Over => Err(SaslClientError::Over),
        }
    }
}

impl KerberosLogin {
    /// Starts a SASL exchange with the broker on `host`, and returns the first message.
    pub fn start_sasl(&self, host: &str) -> Result<(SaslClient, Vec<u8>), KerberosError> {
        let (initiator, token) = self.initiate(host, true)?;
        Ok((SaslClient::with_kerberos(Box::new(initiator)), token))
    }
}

fn check(user: &str, password: &Secret) -> Result<(), SaslClientError> {
    if user.is_empty() || password.expose().is_empty() {
        return Err(SaslClientError::Unsendable("the user name or the password is empty"));
    }
    if user.contains('\0') || password.expose().contains('\0') {
        return Err(SaslClientError::Unsendable("the user name or the password contains a NUL character"));
    }
    Ok(())
}
