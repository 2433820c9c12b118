//! The SCRAM functions (RFC 5802, section 2.2) that ring does not provide under those names.

use std::num::NonZeroU32;

use chronik_access::ScramMechanism;
use ring::{digest, hmac, pbkdf2};
use zeroize::Zeroizing;

/// `Hi`: the iterated password hash.
pub(crate) fn salted_password(
    mechanism: ScramMechanism,
    password: &str,
    salt: &[u8],
    iterations: NonZeroU32,
) -> Zeroizing<Vec<u8>> {
    let algorithm = match mechanism {
        ScramMechanism::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
        ScramMechanism::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
    };
    let mut salted = Zeroizing::new(vec![0; mechanism.hash_bytes()]);
    pbkdf2::derive(algorithm, iterations, salt, password.as_bytes(), &mut salted);
    salted
}

pub(crate) fn client_key(mechanism: ScramMechanism, salted_password: &[u8]) -> hmac::Tag {
    sign(mechanism, salted_password, b"Client Key")
}

pub(crate) fn server_key(mechanism: ScramMechanism, salted_password: &[u8]) -> hmac::Tag {
    sign(mechanism, salted_password, b"Server Key")
}

/// `HMAC`
pub(crate) fn sign(mechanism: ScramMechanism, key: &[u8], message: &[u8]) -> hmac::Tag {
    let algorithm = match mechanism {
        ScramMechanism::Sha256 => hmac::HMAC_SHA256,
        ScramMechanism::Sha512 => hmac::HMAC_SHA512,
    };
    hmac::sign(&hmac::Key::new(algorithm, key), message)
}

/// `H`
pub(crate) fn hash(mechanism: ScramMechanism, bytes: &[u8]) -> Vec<u8> {
    let algorithm = match mechanism {
        ScramMechanism::Sha256 => &digest::SHA256,
        ScramMechanism::Sha512 => &digest::SHA512,
    };
    digest::digest(algorithm, bytes).as_ref().to_vec()
}

/// `XOR`, truncated to the shorter input.
pub(crate) fn xor(one: &[u8], other: &[u8]) -> Vec<u8> {
    one.iter().zip(other).map(|(a, b)| a ^ b).collect()
}
