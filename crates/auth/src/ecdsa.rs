//! The ECDSA variants that ring lacks, from RustCrypto: the curve P-521, and SHA-512 with any curve.

use p521::ecdsa::signature::hazmat::PrehashVerifier;
use ring::digest;

/// A NIST curve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Curve {
    P256,
    P384,
    P521,
}

/// How a signature is encoded.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SignatureFormat {
    /// An ASN.1 sequence, as in X.509 and TLS.
    Der,
    /// `r` and `s` at their full length, as in a JWT.
    Fixed,
}

impl Curve {
    /// Returns the length of a coordinate in bytes.
    pub(crate) fn coordinate_len(self) -> usize {
        match self {
            Self::P256 => 32,
            Self::P384 => 48,
            Self::P521 => 66,
        }
    }

    /// Verifies a signature of `message` with `point`, a public key in SEC 1 encoding.
    pub(crate) fn verifies(
        self,
        point: &[u8],
        hash: &'static digest::Algorithm,
        message: &[u8],
        (encoding, signature): (SignatureFormat, &[u8]),
    ) -> bool {
        let digest = digest::digest(hash, message);
        macro_rules! verify {
            ($curve:ident) => {{
                use $curve::ecdsa::{Signature, VerifyingKey};
                let signature = match encoding {
                    SignatureFormat::Der => Signature::from_der(signature),
                    SignatureFormat::Fixed => Signature::from_slice(signature),
                };
                let key = VerifyingKey::from_sec1_bytes(point);
                key.and_then(|key| key.verify_prehash(digest.as_ref(), &signature?)).is_ok()
            }};
        }
        match self {
            Self::P256 => verify!(p256),
            Self::P384 => verify!(p384),
            Self::P521 => verify!(p521),
        }
    }
}
