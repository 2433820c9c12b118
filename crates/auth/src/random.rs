//! Random strings for salts and nonces.

use std::thread;

use ring::rand::{SecureRandom, SystemRandom};

/// Java's base-36 digits, which Kafka uses for salts and nonces.
const DIGITS: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";

/// 129 random bits in base 36.
pub(crate) const TEXT_BYTES: usize = 25;

/// Generates a password salt in the format that Kafka's tools use.
pub fn random_salt() -> Vec<u8> {
    text_of(&random_bytes()).into_bytes()
}

/// Generates an unguessable identifier.
pub fn random_id() -> String {
    text_of(&random_bytes())
}

pub(crate) fn random_nonce() -> String {
    text_of(&random_bytes())
}

/// Returns random bytes from the operating system.
pub(crate) fn random_bytes() -> [u8; 32] {
    let mut bytes = [0; 32];
    // This can fail only on old systems, while too many files are open. Continuing without random bytes would make
    // secrets predictable.
    while SystemRandom::new().fill(&mut bytes).is_err() {
        thread::yield_now();
    }
    bytes
}

/// Formats random bytes as a base-36 number without a leading zero.
pub(crate) fn text_of(bytes: &[u8; 32]) -> String {
    let digit = |byte: u8, from: u8| char::from(DIGITS[usize::from(from + byte % (36 - from))]);
    let first = bytes.first().map(|byte| digit(*byte, 1));
    first.into_iter().chain(bytes[1..TEXT_BYTES].iter().map(|byte| digit(*byte, 0))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_salt_looks_like_kafkas() {
        let salt = random_salt();
        assert_eq!(salt.len(), TEXT_BYTES);
        assert!(salt.iter().all(|byte| DIGITS.contains(byte)) && salt[0] != b'0');
        assert_ne!(salt, random_salt());
    }
}
