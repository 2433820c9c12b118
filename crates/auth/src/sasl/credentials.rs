//! The credentials that a server authenticates clients against.

use std::sync::LazyLock;

use chronik_access::{Principal, ScramCredential, ScramMechanism};
use ring::hmac;

use crate::bearer::Bearers;
use crate::password::DEFAULT_ITERATIONS;
use crate::random::{random_bytes, text_of};

static OF_THIS_PROCESS: LazyLock<MockCredentials> =
    LazyLock::new(|| MockCredentials::new(&random_bytes(), DEFAULT_ITERATIONS));

/// The credential store that a server authenticates clients against.
pub trait Credentials {
    /// Returns the user's stored credential for this mechanism.
    fn credential(&self, user: &str, mechanism: ScramMechanism) -> Option<ScramCredential>;

    /// Returns the delegation token with this id (KIP-48).
    fn delegation_token(&self, _id: &str, _mechanism: ScramMechanism) -> Option<DelegationToken> {
        None
    }

    /// Returns the token validator, if OAUTHBEARER is enabled.
    fn bearers(&self) -> Option<&Bearers> {
        None
    }

    /// Returns the source of mock credentials for unknown users.
    fn mock_credentials(&self) -> &MockCredentials {
        &OF_THIS_PROCESS
    }
}

/// A delegation token, which authenticates as its owner.
#[derive(Clone, Debug)]
pub struct DelegationToken {
    /// The credential that verifies the token like a password.
    pub credential: ScramCredential,
    /// The token's owner.
    pub owner: Principal,
    /// The expiry, in milliseconds since the Unix epoch.
    pub expires_ms: i64,
}

/// Generates mock credentials for unknown users, to prevent user enumeration.
///
/// A real user has the same salt on every node. The nodes of a cluster should therefore share the secret; otherwise
/// differing salts would reveal that a user does not exist.
#[derive(Clone)]
pub struct MockCredentials {
    key: hmac::Key,
    iterations: u32,
}

impl MockCredentials {
    /// Creates a generator. `iterations` should be the count that most users have, because it determines the response
    /// time.
    pub fn new(secret: &[u8], iterations: u32) -> Self {
        Self { key: hmac::Key::new(hmac::HMAC_SHA256, secret), iterations: iterations.max(1) }
    }

    /// Returns the deterministic salt for a name. A real user with this salt is indistinguishable from an unknown one.
    pub fn salt(&self, user: &str, mechanism: ScramMechanism) -> Vec<u8> {
        let mut context = hmac::Context::with_key(&self.key);
        context.update(&mechanism.code().to_be_bytes());
        context.update(user.as_bytes());
        let mut bytes = [0; 32];
        bytes.copy_from_slice(context.sign().as_ref());
        text_of(&bytes).into_bytes()
    }

    /// Returns a deterministic credential for a name, which no password matches.
    pub(super) fn credential(&self, user: &str, mechanism: ScramMechanism) -> ScramCredential {
        ScramCredential {
            salt: self.salt(user, mechanism),
            iterations: self.iterations,
            stored_key: vec![0; mechanism.hash_bytes()],
            server_key: vec![0; mechanism.hash_bytes()],
        }
    }
}

impl Default for MockCredentials {
    /// Uses a secret that lasts for the lifetime of the process.
    fn default() -> Self {
        OF_THIS_PROCESS.clone()
    }
}
