//! Stored SCRAM credentials, which can verify a password but do not reveal it (RFC 5802).

use std::fmt;
use std::str::FromStr;

/// A SCRAM mechanism, with Kafka's wire code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(i8)]
pub enum ScramMechanism {
    /// `SCRAM-SHA-256`
    Sha256 = 1,
    /// `SCRAM-SHA-512`
    Sha512 = 2,
}

impl ScramMechanism {
    /// Both mechanisms, ordered by code.
    pub const ALL: [ScramMechanism; 2] = [ScramMechanism::Sha256, ScramMechanism::Sha512];

    /// Parses a wire code. Returns `None` for invalid codes, including 0 ("unknown").
    pub fn from_code(code: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|mechanism| mechanism.code() == code)
    }

    /// Returns the wire code.
    pub fn code(self) -> i8 {
        self as i8
    }

    /// Returns the SASL mechanism name.
    pub fn name(self) -> &'static str {
        match self {
            ScramMechanism::Sha256 => "SCRAM-SHA-256",
            ScramMechanism::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// Returns the hash length in bytes.
    pub fn hash_bytes(self) -> usize {
        match self {
            ScramMechanism::Sha256 => 32,
            ScramMechanism::Sha512 => 64,
        }
    }
}

impl fmt::Display for ScramMechanism {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for ScramMechanism {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        Self::ALL.into_iter().find(|mechanism| mechanism.name().eq_ignore_ascii_case(text)).ok_or(())
    }
}

/// A password verifier. It permits offline password guessing, so it is never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct ScramCredential {
    /// The random salt.
    pub salt: Vec<u8>,
    /// The iteration count.
    pub iterations: u32,
    /// Verifies the client's proof.
    pub stored_key: Vec<u8>,
    /// Computes the server's signature.
    pub server_key: Vec<u8>,
}

impl fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ScramCredential {{ iterations: {}, .. }}", self.iterations)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_credential_is_never_shown() {
        let credential = ScramCredential {
            salt: vec![171],
            iterations: 4096,
            stored_key: vec![171],
            server_key: vec![171],
        };
        assert_eq!(format!("{credential:?}"), "ScramCredential { iterations: 4096, .. }");
    }

    #[test]
    fn mechanisms_have_names_and_codes() {
        assert_eq!("scram-sha-512".parse(), Ok(ScramMechanism::Sha512));
        assert_eq!("SCRAM-SHA-1".parse::<ScramMechanism>(), Err(()));
        assert_eq!(ScramMechanism::from_code(0), None);
        for mechanism in ScramMechanism::ALL {
            assert_eq!(ScramMechanism::from_code(mechanism.code()), Some(mechanism));
        }
    }
}
