//! Password hashing and stored credentials (RFC 5802).

use std::num::NonZeroU32;

use chronik_access::{ScramCredential, ScramMechanism};
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use crate::scram_hashes;

/// Lower iteration counts are rejected, as in Kafka.
pub const MIN_ITERATIONS: u32 = 4096;
/// Higher iteration counts would let a client exhaust a node's CPU (KIP-554).
pub const MAX_ITERATIONS: u32 = 16384;
/// The default of Kafka's tools.
pub const DEFAULT_ITERATIONS: u32 = 4096;

/// Why a password is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PasswordProblem {
    /// The iteration count is out of range.
    #[error("invalid iteration count {0}: use {MIN_ITERATIONS} to {MAX_ITERATIONS}")]
    Iterations(u32),
    /// The password is empty.
    #[error("the password is empty")]
    Empty,
    /// The salt is empty, so equal passwords would have equal hashes.
    #[error("the salt is empty")]
    NoSalt,
    /// The hash has the wrong length for the mechanism.
    #[error("a salted password for {mechanism} must be {} bytes, but is {found}", mechanism.hash_bytes())]
    Length {
        /// The requested mechanism.
        mechanism: ScramMechanism,
        /// The actual length in bytes.
        found: usize,
    },
}

/// Derives the stored credential from a password. Like Kafka, and unlike the RFC, this uses the raw bytes without
/// normalization. Takes milliseconds.
pub fn credential_of(
    password: &str,
    mechanism: ScramMechanism,
    iterations: u32,
    salt: &[u8],
) -> Result<ScramCredential, PasswordProblem> {
    let salted = salted_password(password, mechanism, iterations, salt)?;
    credential_of_salted(salted.expose(), mechanism, iterations, salt)
}

/// Hashes a password as clients do for `AlterUserScramCredentials`. Takes milliseconds.
pub fn salted_password(
    password: &str,
    mechanism: ScramMechanism,
    iterations: u32,
    salt: &[u8],
) -> Result<SaltedPassword, PasswordProblem> {
    if password.is_empty() {
        return Err(PasswordProblem::Empty);
    }
    let rounds = checked(iterations, salt)?;
    Ok(SaltedPassword(scram_hashes::salted_password(mechanism, password, salt, rounds)))
}

/// A hashed password. It is sufficient to authenticate, so it is never printed, and is zeroed on drop.
pub struct SaltedPassword(Zeroizing<Vec<u8>>);

impl SaltedPassword {
    /// Returns the raw bytes. Use only where they are required.
    pub fn expose(&self) -> &[u8] {
        &self.0
    }
}

/// Derives the stored credential from a password that the client has hashed, as in `AlterUserScramCredentials`.
pub fn credential_of_salted(
    salted_password: &[u8],
    mechanism: ScramMechanism,
    iterations: u32,
    salt: &[u8],
) -> Result<ScramCredential, PasswordProblem> {
    checked(iterations, salt)?;
    if salted_password.len() != mechanism.hash_bytes() {
        return Err(PasswordProblem::Length { mechanism, found: salted_password.len() });
    }
    let client_key = scram_hashes::client_key(mechanism, salted_password);
    Ok(ScramCredential {
        salt: salt.to_vec(),
        iterations,
        stored_key: scram_hashes::hash(mechanism, client_key.as_ref()),
        server_key: scram_hashes::server_key(mechanism, salted_password).as_ref().to_vec(),
    })
}

/// Verifies a password against a credential. Takes milliseconds.
pub fn is_password_of(password: &str, credential: &ScramCredential, mechanism: ScramMechanism) -> bool {
    let Some(rounds) = NonZeroU32::new(credential.iterations) else { return false };
    let salted = scram_hashes::salted_password(mechanism, password, &credential.salt, rounds);
    let client_key = scram_hashes::client_key(mechanism, &salted);
    is_stored_key_of(&scram_hashes::hash(mechanism, client_key.as_ref()), credential)
}

/// Compares a stored key with a credential's, in constant time.
pub fn is_stored_key_of(stored_key: &[u8], credential: &ScramCredential) -> bool {
    stored_key.ct_eq(&credential.stored_key).into()
}

fn checked(iterations: u32, salt: &[u8]) -> Result<NonZeroU32, PasswordProblem> {
    if salt.is_empty() {
        return Err(PasswordProblem::NoSalt);
    }
    NonZeroU32::new(iterations)
        .filter(|rounds| (MIN_ITERATIONS..=MAX_ITERATIONS).contains(&rounds.get()))
        .ok_or(PasswordProblem::Iterations(iterations))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random_salt;

    #[test]
    fn a_credential_verifies_only_its_own_password() {
        for mechanism in ScramMechanism::ALL {
            let credential = credential_of("pässwörd", mechanism, 4096, &random_salt()).unwrap();
            assert!(is_password_of("pässwörd", &credential, mechanism));
            assert!(!is_password_of("passwörd", &credential, mechanism));
            assert!(!is_password_of("", &credential, mechanism));
        }
    }

    #[test]
    fn weak_parameters_are_rejected() {
        let of = |password, iterations, salt: &[u8]| {
            credential_of(password, ScramMechanism::Sha256, iterations, salt).unwrap_err().to_string()
        };
        assert_eq!(of("a", 4095, b"salt"), "invalid iteration count 4095: use 4096 to 16384");
        assert_eq!(of("a", 16385, b"salt"), "invalid iteration count 16385: use 4096 to 16384");
        assert_eq!(of("", 4096, b"salt"), "the password is empty");
        assert_eq!(of("a", 4096, b""), "the salt is empty");
        assert_eq!(
            credential_of_salted(&[0; 32], ScramMechanism::Sha512, 4096, b"salt").unwrap_err().to_string(),
            "a salted password for SCRAM-SHA-512 must be 64 bytes, but is 32"
        );
    }
}
