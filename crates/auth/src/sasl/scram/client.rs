//! The client side of SCRAM.

use std::fmt;
use std::num::NonZeroU32;

use chronik_access::ScramMechanism;
use subtle::ConstantTimeEq;

use super::messages::{ClientFinal, ClientFirst, ServerFinal, ServerFirst, signed};
use crate::Secret;
use crate::password::MIN_ITERATIONS;
use crate::random::random_nonce;
use crate::sasl::Binding;
use crate::sasl::error::SaslClientError;
use crate::scram_hashes;

/// Higher counts are treated as a denial of service: this is about one second of CPU time.
const MAX_ITERATIONS: u32 = 2_000_000;

/// A SCRAM exchange that is waiting for the server's response.
pub(in crate::sasl) enum ScramClient {
    /// Waiting for the server-first message.
    First { mechanism: ScramMechanism, password: Secret, binding: Binding, nonce: String, bare: String },
    /// Waiting for the server's signature, which must equal `expected`.
    Proof { expected: Vec<u8> },
}

impl fmt::Debug for ScramClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramClient").finish_non_exhaustive()
    }
}

impl ScramClient {
    /// Starts an exchange and returns the first message.
    pub(in crate::sasl) fn begin(
        mechanism: ScramMechanism,
        user: &str,
        password: &Secret,
        by_token: bool,
        binding: Binding,
    ) -> (Self, Vec<u8>) {
        Self::with_nonce(mechanism, user, password, by_token, binding, random_nonce())
    }

    pub(super) fn with_nonce(
        mechanism: ScramMechanism,
        user: &str,
        password: &Secret,
        by_token: bool,
        binding: Binding,
        nonce: String,
    ) -> (Self, Vec<u8>) {
        let bare = ClientFirst::bare(user, &nonce, by_token);
        let message = format!("{}{bare}", binding.header()).into_bytes();
        (Self::First { mechanism, password: password.clone(), binding, nonce, bare }, message)
    }

    /// Processes the server's response. Returns the next message, or `None` once both sides are authenticated.
    pub(in crate::sasl) fn step(self, response: &str) -> Result<Option<(Self, Vec<u8>)>, SaslClientError> {
        match self {
            Self::First { mechanism, password, binding, nonce, bare } => {
                let first =
                    ServerFirst::parse(response).map_err(|problem| SaslClientError::Malformed(problem.0))?;
                if !first.nonce.starts_with(&nonce) || first.nonce.len() == nonce.len() {
                    return Err(SaslClientError::Malformed("the nonce does not match"));
                }
                let iterations = NonZeroU32::new(first.iterations)
                    .filter(|iterations| (MIN_ITERATIONS..=MAX_ITERATIONS).contains(&iterations.get()))
                    .ok_or(SaslClientError::Iterations(first.iterations))?;
                let salted =
                    scram_hashes::salted_password(mechanism, password.expose(), &first.salt, iterations);
                let client_key = scram_hashes::client_key(mechanism, &salted);
                let stored_key = scram_hashes::hash(mechanism, client_key.as_ref());
                let header = [binding.header().as_bytes(), binding.data()].concat();
                let without_proof = ClientFinal::without_proof(&header, first.nonce);
                let signed = signed(&bare, response, &without_proof);
                let signature = scram_hashes::sign(mechanism, &stored_key, signed.as_bytes());
                let proof = scram_hashes::xor(client_key.as_ref(), signature.as_ref());
                let server_key = scram_hashes::server_key(mechanism, &salted);
                let expected = scram_hashes::sign(mechanism, server_key.as_ref(), signed.as_bytes());
                let message = ClientFinal::text(&without_proof, &proof).into_bytes();
                Ok(Some((Self::Proof { expected: expected.as_ref().to_vec() }, message)))
            }
            Self::Proof { expected } => {
                match ServerFinal::parse(response).map_err(|problem| SaslClientError::Malformed(problem.0))? {
                    ServerFinal::Error(error) => Err(SaslClientError::Refused(error.to_owned())),
                    ServerFinal::Signature(signature) if signature.ct_eq(&expected).into() => Ok(None),
                    ServerFinal::Signature(_) => Err(SaslClientError::WrongServer),
                }
            }
        }
    }
}
