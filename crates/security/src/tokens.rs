//! Delegation tokens (KIP-48): time-limited credentials with which many processes can act as a user without a password.
//!
//! The metadata lists the tokens. A token's HMAC is derived from its id and a key that is not in the metadata:
//! `delegation.token.secret.key`, else one derived from the cluster secret. A copy of a data directory therefore grants
//! no access, and changing the key invalidates all tokens.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_access::{Principal, ScramCredential, ScramMechanism};
use chronik_auth::{DelegationToken as TokenLogin, MockCredentials, TokenKey, credential_of_token};
use chronik_base::random;
use chronik_base::sync::Mutex;
use chronik_base::{ErrorCode, Timestamp, Uuid};
use chronik_config::NodeConfig;
use chronik_context::{BorrowingFuture, Metadata, Node};
use chronik_meta::{Command, DelegationToken, Image};
use chronik_peer::Peers;

/// The maximum number of tokens per requester. Any authenticated user may create tokens, and all nodes store them.
const TOKENS_MAX: usize = 10_000;
/// The maximum number of renewers per token.
const RENEWERS_MAX: usize = 1_000;
/// The memory limit for the names in one requester's tokens, in bytes: 16 MiB.
const NAMES_BYTES_MAX: usize = 16 << 20;
/// The approximate overhead of one name.
const NAME_OVERHEAD: usize = 64;
/// The size of the credential cache, so that only a token's first use takes milliseconds.
const KEPT: usize = 1_000;

/// Manages delegation tokens.
pub struct Tokens {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    peers: Peers,
    /// The key from `delegation.token.secret.key`.
    own_key: Option<TokenKey>,
    /// The maximum lifetime of a token.
    max_lifetime_ms: i64,
    /// The lifetime of a token that is not renewed.
    renewal_ms: i64,
    /// The credentials of recently used tokens, each with the HMAC that it was derived from.
    credentials: Mutex<BTreeMap<(Uuid, ScramMechanism), CachedTokenCredential>>,
}

/// A token's HMAC and the credential derived from it.
type CachedTokenCredential = (Vec<u8>, ScramCredential);

/// A token and its HMAC.
type TokenWithHmac = (Arc<DelegationToken>, Vec<u8>);

/// A request for a new token.
pub struct TokenRequest {
    /// The user that the token's holders act as.
    pub owner: Principal,
    /// The user that requests the token.
    pub requester: Principal,
    /// The other users that may renew or expire it.
    pub renewers: Vec<Principal>,
    /// 0 or less selects the maximum.
    pub max_lifetime_ms: i64,
}

impl Tokens {
    /// Creates the manager, with the key and the lifetimes in `config`.
    pub fn new(node: Arc<Node>, config: &NodeConfig, metadata: Arc<Metadata>, peers: Peers) -> Self {
        let own_secret = config.delegation_token_secret_key.as_ref();
        Self {
            node,
            metadata,
            peers,
            own_key: own_secret.map(|secret| TokenKey::new(secret.expose().as_bytes())),
            max_lifetime_ms: config.delegation_token_max_lifetime_ms,
            renewal_ms: config.delegation_token_expiry_time_ms,
            credentials: Mutex::default(),
        }
    }

    fn key(&self) -> Option<TokenKey> {
        let of_cluster = || self.peers.secret().key_for("delegation tokens").map(|key| TokenKey::new(&key));
        self.own_key.clone().or_else(of_cluster)
    }

    fn enabled_key(&self) -> Result<TokenKey, ErrorCode> {
        self.key().ok_or_else(|| {
            tracing::info!("rejected a delegation token request: set delegation.token.secret.key or cluster.secret.file to the same value on all nodes");
            ErrorCode::DelegationTokenAuthDisabled
        })
    }

    /// Creates a token, and returns it with its HMAC.
    pub fn create(
        &self,
        requested: TokenRequest,
    ) -> BorrowingFuture<'_, Result<(DelegationToken, Vec<u8>), ErrorCode>> {
        Box::pin(async move {
            let key = self.enabled_key()?;
            let (image, now_ms) = (self.metadata.image(), self.node.wall_ms());
            let own = image
                .tokens()
                .filter(|token| token.requester == requested.requester && is_alive(token, now_ms));
            let (mut count, mut bytes) = (0, names_bytes(&requested.owner, &requested.renewers));
            for token in own {
                count += 1;
                bytes += names_bytes(&token.owner, &token.renewers);
            }
            if count >= TOKENS_MAX || requested.renewers.len() > RENEWERS_MAX || bytes > NAMES_BYTES_MAX {
                tracing::info!(principal = ?requested.requester.to_string(), max_tokens = TOKENS_MAX, max_renewers = RENEWERS_MAX, max_name_bytes = NAMES_BYTES_MAX, "rejected a delegation token that exceeds the limit on tokens per user, renewers per token or total bytes of names");
                return Err(ErrorCode::PolicyViolation);
            }
            let max_ms = now_ms.saturating_add(shorter(self.max_lifetime_ms, requested.max_lifetime_ms));
            let token = DelegationToken {
                id: random::uuid(),
                owner: requested.owner,
                requester: requested.requester,
                renewers: requested.renewers,
                issued_ms: now_ms,
                expires_ms: max_ms.min(now_ms.saturating_add(self.renewal_ms)),
                max_ms,
            };
            let over: Vec<Uuid> =
                image.tokens().filter(|token| !is_alive(token, now_ms)).map(|token| token.id).collect();
            let mut commands = vec![Command::PutToken { token: token.clone() }];
            commands.extend((!over.is_empty()).then_some(Command::DeleteTokens { ids: over }));
            self.commit(commands).await?;
            let hmac = key.hmac(&token.id.to_string());
            Ok((token, hmac))
        })
    }

    /// Renews a token and returns its new expiry.
    pub fn renew<'a>(
        &'a self,
        requester: &'a Principal,
        hmac: &'a [u8],
        period_ms: i64,
    ) -> BorrowingFuture<'a, Result<Timestamp, ErrorCode>> {
        Box::pin(async move {
            let (token, now_ms) = (self.find(hmac).await?, self.node.wall_ms());
            if !is_alive(&token, now_ms) {
                return Err(ErrorCode::DelegationTokenExpired);
            }
            check_renewer(&token, requester)?;
            let expires_ms = token.max_ms.min(now_ms.saturating_add(shorter(self.renewal_ms, period_ms)));
            self.commit(vec![Command::RenewToken { id: token.id, expires_ms }]).await?;
            Ok(expires_ms)
        })
    }

    /// Expires a token after a period, or immediately if that is negative. Returns the expiry.
    pub fn expire<'a>(
        &'a self,
        requester: &'a Principal,
        hmac: &'a [u8],
        period_ms: i64,
    ) -> BorrowingFuture<'a, Result<Timestamp, ErrorCode>> {
        Box::pin(async move {
            let (token, now_ms) = (self.find(hmac).await?, self.node.wall_ms());
            check_renewer(&token, requester)?;
            if period_ms < 0 {
                self.commit(vec![Command::DeleteTokens { ids: vec![token.id] }]).await?;
                return Ok(now_ms);
            }
            if !is_alive(&token, now_ms) {
                return Err(ErrorCode::DelegationTokenExpired);
            }
            let expires_ms = token.max_ms.min(now_ms.saturating_add(period_ms));
            self.commit(vec![Command::RenewToken { id: token.id, expires_ms }]).await?;
            Ok(expires_ms)
        })
    }

    /// Returns the tokens for which `is_shown` is true, each with its HMAC.
    pub fn list(&self, is_shown: impl Fn(&DelegationToken) -> bool) -> Result<Vec<TokenWithHmac>, ErrorCode> {
        let key = self.enabled_key()?;
        let (image, now_ms) = (self.metadata.image(), self.node.wall_ms());
        let shown = image.tokens().filter(|token| is_alive(token, now_ms) && is_shown(token));
        Ok(shown.map(|token| (token.clone(), key.hmac(&token.id.to_string()))).collect())
    }

    /// Returns the credential for authenticating with a token id. The salt comes from the mock credentials, as if the
    /// token did not exist.
    pub(crate) fn credential_for(
        &self,
        image: &Image,
        mock_credentials: &MockCredentials,
        id: &str,
        mechanism: ScramMechanism,
    ) -> Option<TokenLogin> {
        let token = image.token(&id.parse().ok()?).filter(|token| token.id.to_string() == id)?;
        let hmac = self.key()?.hmac(id);
        let kept = self.credentials.lock().get(&(token.id, mechanism)).cloned();
        let credential = match kept.filter(|(of, _)| *of == hmac) {
            Some((_, credential)) => credential,
            None => {
                let made =
                    credential_of_token(&hmac, mechanism, &mock_credentials.salt(id, mechanism)).ok()?;
                let mut credentials = self.credentials.lock();
                if credentials.len() >= KEPT {
                    credentials.clear();
                }
                credentials.insert((token.id, mechanism), (hmac, made.clone()));
                made
            }
        };
        Some(TokenLogin { credential, owner: token.owner.clone(), expires_ms: token.expires_ms })
    }

    /// Finds the token with this HMAC, by computing each token's on a blocking thread.
    async fn find(&self, hmac: &[u8]) -> Result<Arc<DelegationToken>, ErrorCode> {
        let (key, image, hmac) = (self.enabled_key()?, self.metadata.image(), hmac.to_vec());
        let look = move || {
            let found = image.tokens().find(|token| key.is_hmac_of(&hmac, &token.id.to_string()));
            found.cloned()
        };
        let found = chronik_tasks::spawn_blocking(look).await.map_err(|_| ErrorCode::UnknownServerError)?;
        found.ok_or(ErrorCode::DelegationTokenNotFound)
    }

    async fn commit(&self, commands: Vec<Command>) -> Result<(), ErrorCode> {
        let results = self.metadata.commit(commands).await;
        let failed = results.into_iter().find_map(Result::err);
        failed.map_or(Ok(()), |error| {
            tracing::info!(%error, "failed to update delegation tokens");
            Err(error.code())
        })
    }
}

/// Returns the requested duration capped at the limit, or the limit if none was requested.
fn shorter(limit_ms: i64, requested_ms: i64) -> i64 {
    if requested_ms > 0 { limit_ms.min(requested_ms) } else { limit_ms }
}

/// Estimates the memory for the names of a token's owner and renewers.
fn names_bytes(owner: &Principal, renewers: &[Principal]) -> usize {
    let all = renewers.iter().chain([owner]);
    all.map(|one| one.kind().len() + one.name().len() + NAME_OVERHEAD).sum()
}

fn is_alive(token: &DelegationToken, now_ms: Timestamp) -> bool {
    token.expires_ms > now_ms && token.max_ms > now_ms
}

fn check_renewer(token: &DelegationToken, requester: &Principal) -> Result<(), ErrorCode> {
    let may = token.owner == *requester || token.renewers.contains(requester);
    if may { Ok(()) } else { Err(ErrorCode::DelegationTokenOwnerMismatch) }
}
