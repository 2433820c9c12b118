//! Signed tokens in the compact serialization of RFC 7515, and their algorithms (RFC 7518).

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::digest::SHA512;
use ring::signature::{self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey};
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::claims::Claims;
use super::problem::BearerProblem;
use crate::ecdsa::{Curve, SignatureFormat};
use crate::sanitize::shown;

/// An asymmetric signature algorithm. `none` and the HMAC algorithms are never accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Algorithm {
    Rs256,
    Rs384,
    Rs512,
    Ps256,
    Ps384,
    Ps512,
    Ecdsa(Curve),
    Ed25519,
}

impl Algorithm {
    pub(super) fn from_name(name: &str) -> Option<Self> {
        Some(match name {
            "RS256" => Self::Rs256,
            "RS384" => Self::Rs384,
            "RS512" => Self::Rs512,
            "PS256" => Self::Ps256,
            "PS384" => Self::Ps384,
            "PS512" => Self::Ps512,
            "ES256" => Self::Ecdsa(Curve::P256),
            "ES384" => Self::Ecdsa(Curve::P384),
            "ES512" => Self::Ecdsa(Curve::P521),
            "EdDSA" | "Ed25519" => Self::Ed25519,
            _ => return None,
        })
    }

    fn rsa_parameters(self) -> Option<&'static RsaParameters> {
        Some(match self {
            Self::Rs256 => &signature::RSA_PKCS1_2048_8192_SHA256,
            Self::Rs384 => &signature::RSA_PKCS1_2048_8192_SHA384,
            Self::Rs512 => &signature::RSA_PKCS1_2048_8192_SHA512,
            Self::Ps256 => &signature::RSA_PSS_2048_8192_SHA256,
            Self::Ps384 => &signature::RSA_PSS_2048_8192_SHA384,
            Self::Ps512 => &signature::RSA_PSS_2048_8192_SHA512,
            Self::Ecdsa(_) | Self::Ed25519 => return None,
        })
    }
}

/// A public key of the identity provider.
#[derive(Debug)]
pub(super) enum PublicKey {
    /// Big-endian numbers without leading zeros.
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    /// An uncompressed point.
    Ecdsa(Curve, Vec<u8>),
    Ed25519(Vec<u8>),
}

impl PublicKey {
    /// Returns whether `algorithm` can be used with this key type.
    pub(super) fn supports(&self, algorithm: Algorithm) -> bool {
        match self {
            Self::Rsa(_) => algorithm.rsa_parameters().is_some(),
            Self::Ecdsa(curve, _) => algorithm == Algorithm::Ecdsa(*curve),
            Self::Ed25519(_) => algorithm == Algorithm::Ed25519,
        }
    }
}

/// A token whose signature has not been verified.
pub(super) struct Token<'a> {
    pub(super) key_id: Option<String>,
    pub(super) algorithm: Algorithm,
    pub(super) algorithm_name: String,
    /// The header's `typ`.
    pub(super) media_type: Option<String>,
    /// Header and payload, as they were signed.
    signed: &'a str,
    payload: &'a str,
    signature: Vec<u8>,
}

impl<'a> Token<'a> {
    pub(super) fn parse(token: &'a str) -> Result<Self, BearerProblem> {
        /// Other fields are ignored. In particular, a key that a token embeds or references is never used.
        #[derive(Deserialize)]
        struct Header {
            alg: String,
            kid: Option<String>,
            typ: Option<String>,
            crit: Option<IgnoredAny>,
        }
        let parts = || {
            let (signed, signature) = token.rsplit_once('.')?;
            let (header, payload) = signed.split_once('.')?;
            let header: Header = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(header).ok()?).ok()?;
            Some((header, signed, payload, URL_SAFE_NO_PAD.decode(signature).ok()?))
        };
        let (header, signed, payload, signature) =
            parts().ok_or_else(|| BearerProblem::new("the token is not a signed JWT"))?;
        let algorithm = Algorithm::from_name(&header.alg).ok_or_else(|| {
            BearerProblem::new(format!(
                "the token's algorithm {} is not supported: configure the identity provider to sign with RS256, PS256, ES256, their 384 and 512 variants, or EdDSA",
                shown(&header.alg)
            ))
        })?;
        if header.crit.is_some() {
            return Err(BearerProblem::new(
                "the token requires header extensions (crit), which are not supported",
            ));
        }
        Ok(Self {
            key_id: header.kid,
            algorithm,
            algorithm_name: header.alg,
            media_type: header.typ,
            signed,
            payload,
            signature,
        })
    }

    /// Returns the claims if one of `keys` signed them.
    pub(super) fn verify<'k>(
        &self,
        mut keys: impl Iterator<Item = &'k PublicKey>,
    ) -> Result<Claims, BearerProblem> {
        if !keys.any(|key| key.supports(self.algorithm) && self.is_signed_by(key)) {
            return Err(BearerProblem::new("the token's signature is invalid"));
        }
        let payload = URL_SAFE_NO_PAD.decode(self.payload).ok();
        let claims = payload.and_then(|payload| serde_json::from_slice(&payload).ok());
        claims.ok_or_else(|| BearerProblem::new("the token's payload is not a JSON object"))
    }

    fn is_signed_by(&self, key: &PublicKey) -> bool {
        let (message, signature) = (self.signed.as_bytes(), self.signature.as_slice());
        let with_ring = |algorithm: &'static dyn signature::VerificationAlgorithm, key: &[u8]| {
            UnparsedPublicKey::new(algorithm, key).verify(message, signature).is_ok()
        };
        match key {
            PublicKey::Rsa(key) => {
                let parameters = self.algorithm.rsa_parameters();
                parameters.is_some_and(|parameters| key.verify(parameters, message, signature).is_ok())
            }
            PublicKey::Ecdsa(Curve::P256, point) => with_ring(&signature::ECDSA_P256_SHA256_FIXED, point),
            PublicKey::Ecdsa(Curve::P384, point) => with_ring(&signature::ECDSA_P384_SHA384_FIXED, point),
            PublicKey::Ecdsa(Curve::P521, point) => {
                Curve::P521.verifies(point, &SHA512, message, (SignatureFormat::Fixed, signature))
            }
            PublicKey::Ed25519(key) => with_ring(&signature::ED25519, key),
        }
    }
}
