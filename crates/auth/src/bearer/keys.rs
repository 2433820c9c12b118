//! The keys of an identity provider: a JSON Web Key Set (RFC 7517).
//!
//! Providers depart from the RFC in ways that Kafka tolerates, and so does this: padded or standard base64,
//! numbers with extra or missing leading zeros, and `null` members. A key that can't be used is skipped.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::RsaPublicKeyComponents;
use serde_json::Value;
use x509_parser::prelude::{FromDer, X509Certificate};
use x509_parser::public_key::PublicKey as X509Key;

use super::jws::{Algorithm, PublicKey, Token};
use crate::ecdsa::Curve;
use crate::sanitize::shown;

/// The maximum number of keys in a set. A token without a key id is verified against each of them.
const MAX_KEYS: usize = 1000;

/// Why a document yields no usable keys.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeysProblem {
    /// Not a key set.
    #[error("is not a JSON Web Key Set (JWKS): {0}")]
    NoSet(String),
    /// The provider's discovery document, which names the URL of the keys.
    #[error("is an OpenID discovery document, not a JWKS: use the URL in its jwks_uri, {0}")]
    Discovery(String),
    /// A set with too many keys.
    #[error("has {0} keys, which exceeds the limit of {MAX_KEYS}")]
    TooMany(usize),
    /// A set without a usable key: the number of keys, and why the first ones were skipped.
    #[error("has {0} keys, but none can verify signatures: {1}")]
    NoneFits(usize, String),
}

/// Signature verification keys.
#[derive(Debug, Default)]
pub(super) struct KeySet(Vec<KeySetEntry>);

#[derive(Debug)]
struct KeySetEntry {
    id: Option<String>,
    /// The key, or why it can't be used.
    key: Result<JsonWebKey, String>,
}

#[derive(Debug)]
struct JsonWebKey {
    public: PublicKey,
    /// The only algorithm that the provider allows for it.
    algorithm: Option<Algorithm>,
}

impl KeySet {
    pub(super) fn parse(jwks: &str) -> Result<Self, KeysProblem> {
        let set: Value = serde_json::from_str(jwks).map_err(|error| KeysProblem::NoSet(error.to_string()))?;
        let Some(keys) = set.get("keys").and_then(Value::as_array) else {
            return Err(match text(&set, "jwks_uri") {
                Some(url) => KeysProblem::Discovery(shown(url)),
                None => KeysProblem::NoSet("it has no array \"keys\"".to_owned()),
            });
        };
        if keys.len() > MAX_KEYS {
            return Err(KeysProblem::TooMany(keys.len()));
        }
        let entry =
            |jwk| KeySetEntry { id: text(jwk, "kid").map(str::to_owned), key: JsonWebKey::parse(jwk) };
        let entries: Vec<KeySetEntry> = keys.iter().map(entry).collect();
        if entries.iter().all(|entry| entry.key.is_err()) {
            let mut reasons: Vec<String> = entries.iter().take(5).filter_map(KeySetEntry::problem).collect();
            reasons.push("publish an RSA, P-256, P-384, P-521 or Ed25519 signing key".to_owned());
            return Err(KeysProblem::NoneFits(entries.len(), reasons.join("; ")));
        }
        Ok(Self(entries))
    }

    /// Returns the keys that may have signed `token`.
    pub(super) fn candidates(&self, token: &Token<'_>) -> impl Iterator<Item = &PublicKey> {
        let named = self.0.iter().filter(|entry| token.key_id.is_none() || token.key_id == entry.id);
        let usable = named.filter_map(|entry| entry.key.as_ref().ok());
        let allowed = usable.filter(|key| key.algorithm.is_none_or(|only| only == token.algorithm));
        allowed.map(|key| &key.public).filter(|key| key.supports(token.algorithm))
    }

    /// Returns why the key with this id was skipped, if it was.
    pub(super) fn problem_of(&self, id: &str) -> Option<String> {
        self.0.iter().filter(|entry| entry.id.as_deref() == Some(id)).find_map(KeySetEntry::problem)
    }
}

impl KeySetEntry {
    fn problem(&self) -> Option<String> {
        let reason = self.key.as_ref().err()?;
        Some(format!("key {} {reason}", shown(self.id.as_deref().unwrap_or_default())))
    }
}

impl JsonWebKey {
    fn parse(jwk: &Value) -> Result<Self, String> {
        let name = text(jwk, "alg").unwrap_or_default();
        let operations = jwk.get("key_ops").and_then(Value::as_array).filter(|list| !list.is_empty());
        if text(jwk, "use") == Some("enc")
            || ["RSA-OAEP", "RSA1_5", "ECDH-"].iter().any(|prefix| name.starts_with(prefix))
            || operations.is_some_and(|list| !list.iter().any(|one| one == "verify" || one == "sign"))
        {
            return Err("is for encryption, not for signatures".to_owned());
        }
        let public = public_key(jwk)?;
        // Some providers write the key type or another non-standard name here, which restricts nothing.
        let algorithm = Algorithm::from_name(name);
        if algorithm.is_some_and(|algorithm| !public.supports(algorithm)) {
            return Err(format!("has the algorithm {name}, which is for another type of key"));
        }
        Ok(Self { public, algorithm })
    }
}

fn public_key(jwk: &Value) -> Result<PublicKey, String> {
    let bytes = |name: &str| {
        let value = text(jwk, name).ok_or_else(|| format!("has no \"{name}\""))?;
        decode(value).ok_or_else(|| format!("has invalid base64 in \"{name}\""))
    };
    match (text(jwk, "kty").unwrap_or_default(), text(jwk, "crv").unwrap_or_default()) {
        ("RSA", _) => match jwk.pointer("/x5c/0").and_then(Value::as_str) {
            Some(certificate) if text(jwk, "n").is_none() => rsa_key_in(certificate),
            _ => rsa_key(&bytes("n")?, &bytes("e")?),
        },
        ("EC", "P-256") => ec_key(Curve::P256, [&bytes("x")?, &bytes("y")?]),
        ("EC", "P-384") => ec_key(Curve::P384, [&bytes("x")?, &bytes("y")?]),
        ("EC", "P-521") => ec_key(Curve::P521, [&bytes("x")?, &bytes("y")?]),
        ("OKP", "Ed25519") => Ok(PublicKey::Ed25519(bytes("x")?)),
        ("EC" | "OKP", curve) => Err(format!("has the unsupported curve {}", shown(curve))),
        (other, _) => Err(format!("has the unsupported type {}", shown(other))),
    }
}

fn rsa_key(n: &[u8], e: &[u8]) -> Result<PublicKey, String> {
    let n = without_leading_zeros(n);
    // Whole bytes, as ring counts: some generators produce a modulus that is one bit short.
    let bits = n.len() * 8;
    if !(2048..=8192).contains(&bits) {
        return Err(format!("is RSA with {bits} bits, and 2048 to 8192 are supported"));
    }
    Ok(PublicKey::Rsa(RsaPublicKeyComponents { n: n.to_vec(), e: without_leading_zeros(e).to_vec() }))
}

/// Extracts the key of a base64 certificate. The certificate is only a container: the set itself is trusted.
fn rsa_key_in(certificate: &str) -> Result<PublicKey, String> {
    let der = decode(certificate).unwrap_or_default();
    let certificate = X509Certificate::from_der(&der).ok();
    match certificate.as_ref().and_then(|(_, parsed)| parsed.public_key().parsed().ok()) {
        Some(X509Key::RSA(key)) => rsa_key(key.modulus, key.exponent),
        _ => Err("has no \"n\", and no RSA certificate in \"x5c\"".to_owned()),
    }
}

fn ec_key(curve: Curve, coordinates: [&[u8]; 2]) -> Result<PublicKey, String> {
    const UNCOMPRESSED: u8 = 4;
    let mut point = vec![UNCOMPRESSED];
    for coordinate in coordinates.map(without_leading_zeros) {
        let padding = curve.coordinate_len().checked_sub(coordinate.len());
        point.extend(std::iter::repeat_n(
            0,
            padding.ok_or("has a coordinate that is too long for its curve")?,
        ));
        point.extend(coordinate);
    }
    Ok(PublicKey::Ecdsa(curve, point))
}

fn without_leading_zeros(mut number: &[u8]) -> &[u8] {
    while let [0, rest @ ..] = number {
        number = rest;
    }
    number
}

/// Decodes base64 in either alphabet, with or without padding and line breaks.
fn decode(text: &str) -> Option<Vec<u8>> {
    let digits = text.bytes().filter(|byte| *byte != b'=' && !byte.is_ascii_whitespace());
    let url_safe = digits.map(|byte| match byte {
        b'+' => b'-',
        b'/' => b'_',
        other => other,
    });
    URL_SAFE_NO_PAD.decode(url_safe.collect::<Vec<u8>>()).ok()
}

fn text<'a>(object: &'a Value, name: &str) -> Option<&'a str> {
    object.get(name).and_then(Value::as_str)
}
