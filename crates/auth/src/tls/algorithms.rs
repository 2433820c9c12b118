//! Signature algorithms for rustls: those of ring, and those of [`crate::ecdsa`].

use std::sync::{Arc, LazyLock};

use p521::ecdsa::Signature;
use p521::ecdsa::signature::Signer as _;
use p521::pkcs8::DecodePrivateKey;
use ring::digest::{self, SHA256, SHA384, SHA512};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm,
    SubjectPublicKeyInfoDer, alg_id,
};
use rustls::sign::{Signer, SigningKey, public_key_to_spki};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};

use crate::ecdsa::{Curve, SignatureFormat};

#[derive(Debug)]
struct Ecdsa {
    curve: Curve,
    hash: &'static digest::Algorithm,
    id: AlgorithmIdentifier,
}

static P521_SHA512: Ecdsa = Ecdsa { curve: Curve::P521, hash: &SHA512, id: alg_id::ECDSA_SHA512 };
static P521_SHA384: Ecdsa = Ecdsa { curve: Curve::P521, hash: &SHA384, id: alg_id::ECDSA_SHA384 };
static P521_SHA256: Ecdsa = Ecdsa { curve: Curve::P521, hash: &SHA256, id: alg_id::ECDSA_SHA256 };
static P384_SHA512: Ecdsa = Ecdsa { curve: Curve::P384, hash: &SHA512, id: alg_id::ECDSA_SHA512 };
static P256_SHA512: Ecdsa = Ecdsa { curve: Curve::P256, hash: &SHA512, id: alg_id::ECDSA_SHA512 };

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let is_valid = self.curve.verifies(key, self.hash, message, (SignatureFormat::Der, signature));
        is_valid.then_some(()).ok_or(InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        match self.curve {
            Curve::P256 => alg_id::ECDSA_P256,
            Curve::P384 => alg_id::ECDSA_P384,
            Curve::P521 => alg_id::ECDSA_P521,
        }
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.id
    }
}

/// Returns all algorithms used to verify certificates and handshakes.
///
/// A TLS 1.3 scheme fixes the curve, and rustls uses only the first algorithm of its list. In TLS 1.2 the same number
/// names just the hash, so the other curves follow.
pub(super) fn for_verification() -> WebPkiSupportedAlgorithms {
    type List = &'static [&'static dyn SignatureVerificationAlgorithm];
    static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
        let join = |first: List, more: &[&'static Ecdsa]| -> List {
            first.iter().copied().chain(more.iter().map(|one| *one as _)).collect::<Vec<_>>().leak()
        };
        #[expect(deprecated, reason = "ring has no post-quantum algorithms, and aws-lc is slow to compile")]
        let ring = rustls::crypto::ring::default_provider().signature_verification_algorithms;
        let extended = ring.mapping.iter().map(|&(scheme, list)| match scheme {
            SignatureScheme::ECDSA_NISTP256_SHA256 => (scheme, join(list, &[&P521_SHA256])),
            SignatureScheme::ECDSA_NISTP384_SHA384 => (scheme, join(list, &[&P521_SHA384])),
            _ => (scheme, list),
        });
        // Last, so that peers with a choice prefer what ring verifies.
        let sha512 = (P521Key::SCHEME, join(&[], &[&P521_SHA512, &P384_SHA512, &P256_SHA512]));
        WebPkiSupportedAlgorithms {
            all: join(ring.all, &[&P521_SHA512, &P521_SHA384, &P521_SHA256, &P384_SHA512, &P256_SHA512]),
            mapping: extended.chain([sha512]).collect::<Vec<_>>().leak(),
        }
    });
    *ALGORITHMS
}

/// Loads a private key of any supported type.
pub(super) fn signing_key(
    key: PrivateKeyDer<'static>,
    provider: &CryptoProvider,
) -> Option<Arc<dyn SigningKey>> {
    let p521 = match &key {
        PrivateKeyDer::Pkcs8(key) => p521::SecretKey::from_pkcs8_der(key.secret_pkcs8_der()).ok(),
        PrivateKeyDer::Sec1(key) => p521::SecretKey::from_sec1_der(key.secret_sec1_der()).ok(),
        _ => None,
    };
    match p521 {
        Some(key) => Some(Arc::new(P521Key(key.into()))),
        None => provider.key_provider.load_private_key(key).ok(),
    }
}

#[derive(Clone, Debug)]
struct P521Key(p521::ecdsa::SigningKey);

impl P521Key {
    const SCHEME: SignatureScheme = SignatureScheme::ECDSA_NISTP521_SHA512;
}

impl SigningKey for P521Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&Self::SCHEME).then(|| Box::new(self.clone()) as _)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(public_key_to_spki(&alg_id::ECDSA_P521, self.0.verifying_key().to_sec1_point(false)))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for P521Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signature: Signature =
            self.0.try_sign(message).map_err(|_| Error::General("P-521 signing failed".to_owned()))?;
        Ok(signature.to_der().as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        Self::SCHEME
    }
}
