//! SASL authentication: one exchange at a time per connection, with re-authentication when the session expires
//! (KIP-368).

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_access::{GroupNames, Principal, ScramCredential, ScramMechanism};
use chronik_auth::{
    AuthError, Bearer, Bearers, Credentials, DEFAULT_ITERATIONS, DelegationToken, KerberosService, Mechanism,
    MockCredentials, PasswordProblem, SSO_PREFIX, SaslServer, SaslStep, Secret, bearer_token_in,
    check_password, credential_of,
};
use chronik_base::{ErrorCode, LogLimiter};
use chronik_config::{NodeConfig, SecurityMode};
use chronik_context::{BorrowingFuture, Metadata, Node, NodeSettings, metric_families as families};
use chronik_meta::Image;
use chronik_metrics::MetricsPage;
use chronik_peer::{ClusterSecret, Peers};
use prometheus_client::metrics::counter::Counter;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::ClientListener;
use super::configured_users::{ListenerUsers, UserCredentials};
use super::connection::{ConnectionContext, Exchange};
use super::kerberos::served_mechanisms;
use crate::tokens::Tokens;

/// The error from a node that is shutting down.
const UNCHECKED: &str = "Authentication failed: the credentials could not be verified. Retry";

/// How long after startup a node delays authentication while it has not loaded the cluster's users.
const USERS_WAIT: Duration = Duration::from_secs(10);

/// How long a client waits for the identity provider's keys, and the polling interval.
const KEYS_WAIT: Duration = Duration::from_secs(10);
const KEYS_LOOK: Duration = Duration::from_millis(20);

/// Burst limit for log lines about failed authentications.
const REFUSED_LINES: u64 = 20;

/// Returns the mock credentials for users that do not exist. All nodes must produce the same ones, or comparing two
/// nodes would reveal which users exist. They are therefore derived from a shared secret: the cluster secret, else the
/// delegation token secret.
pub fn mock_credentials(secret: &ClusterSecret, config: &NodeConfig) -> MockCredentials {
    let purpose = "users who do not exist";
    let of_tokens =
        || Some(Secret::from(config.delegation_token_secret_key.as_ref()?.expose()).key_for(purpose));
    let key = secret.key_for(purpose).or_else(of_tokens);
    key.map_or_else(MockCredentials::default, |key| MockCredentials::new(&key, DEFAULT_ITERATIONS))
}

/// The built-in super user, which exists as long as the node's settings define it.
#[derive(Debug)]
pub struct Administrator {
    credentials: [(ScramMechanism, ScramCredential); 2],
}

impl Administrator {
    /// The user's name.
    pub const NAME: &'static str = "admin";

    /// Creates the administrator. Its salts equal those of the mock credentials, so clients cannot detect whether it
    /// exists. Takes milliseconds.
    ///
    /// # Errors
    /// The password is invalid.
    pub fn with_password(
        password: &Secret,
        mock_credentials: &MockCredentials,
    ) -> Result<Self, PasswordProblem> {
        let of = |mechanism| {
            let salt = mock_credentials.salt(Self::NAME, mechanism);
            let made = credential_of(password.expose(), mechanism, DEFAULT_ITERATIONS, &salt);
            made.map(|credential| (mechanism, credential))
        };
        Ok(Self { credentials: [of(ScramMechanism::Sha256)?, of(ScramMechanism::Sha512)?] })
    }

    /// Returns the principal that only the administrator's password authenticates, on a node that has an administrator.
    /// Identity providers and certificate authorities choose their own names, so their `admin` is a different user.
    /// Returns `None` if `super.users` lists the name: that applies to every authentication method, as in Kafka.
    pub fn reserved_principal(config: &NodeConfig) -> Option<Principal> {
        Some(Principal::user(Self::NAME)).filter(|principal| !config.super_users.0.contains(principal))
    }

    fn credential(&self, mechanism: ScramMechanism) -> Option<ScramCredential> {
        let found = self.credentials.iter().find(|(of, _)| *of == mechanism);
        found.map(|(_, credential)| credential.clone())
    }
}

/// Authenticates clients.
pub struct Authenticator {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    started: Instant,
    is_offered: bool,
    mechanisms: Vec<Mechanism>,
    kerberos: Option<Arc<KerberosService>>,
    session_max_ms: u64,
    refusal_delay: Duration,
    /// See [`Administrator::reserved_principal`].
    reserved: Option<Principal>,
    administrator: Option<Arc<Administrator>>,
    configured: ListenerUsers,
    bearers: Option<Arc<Bearers>>,
    tokens: Arc<Tokens>,
    settings: Arc<NodeSettings>,
    peers: Peers,
    /// Limits concurrent password checks, which take milliseconds of CPU each, so that other work is not starved.
    checks: Arc<Semaphore>,
    /// The same for Kerberos tickets, which thus do not queue behind password guessing.
    ticket_checks: Arc<Semaphore>,
    refused_line: LogLimiter,
    unknown_groups_line: LogLimiter,
    accepted: Counter,
    refused: Counter,
}

/// The server's next SASL message.
pub struct SaslChallenge {
    /// The SASL message for the client.
    pub bytes: Vec<u8>,
    /// The session lifetime in milliseconds, or 0 for unlimited.
    pub session_ms: i64,
}

/// Credential sources other than the passwords in the metadata.
pub struct CredentialSources {
    /// The user of `admin.password.file`.
    pub administrator: Option<Administrator>,
    /// The OAUTHBEARER token validator, if that mechanism is enabled.
    pub bearers: Option<Arc<Bearers>>,
    /// The delegation tokens, which SCRAM also accepts.
    pub tokens: Arc<Tokens>,
    /// Holds the cluster secret, from which all nodes derive the same mock credentials.
    pub peers: Peers,
}

/// A user's stored credentials, one per SCRAM mechanism that has a password.
pub type Passwords = [Option<ScramCredential>; ScramMechanism::ALL.len()];

/// This node's view of the credentials.
struct CredentialView {
    image: Arc<Image>,
    reserved: Option<Principal>,
    administrator: Option<Arc<Administrator>>,
    /// The users of the listener's `sasl.users`.
    configured: Option<Arc<UserCredentials>>,
    bearers: Option<Arc<Bearers>>,
    tokens: Arc<Tokens>,
    mock_credentials: MockCredentials,
}

impl Credentials for CredentialView {
    fn credential(&self, user: &str, mechanism: ScramMechanism) -> Option<ScramCredential> {
        let stored = |mechanism| self.image.security().credential(user, mechanism);
        match (&self.administrator, &self.configured) {
            (Some(administrator), _) if user == Administrator::NAME => administrator.credential(mechanism),
            (_, Some(configured)) if ScramMechanism::ALL.into_iter().all(|any| stored(any).is_none()) => {
                configured.credential(user, mechanism)
            }
            _ => stored(mechanism).cloned(),
        }
    }

    fn delegation_token(&self, id: &str, mechanism: ScramMechanism) -> Option<DelegationToken> {
        // Another principal may have created it for the administrator before, or on a node that has none.
        let token = self.image.token(&id.parse().ok()?)?;
        if self.reserved.as_ref() == Some(&token.owner) && token.requester != token.owner {
            return None;
        }
        self.tokens.credential_for(&self.image, &self.mock_credentials, id, mechanism)
    }

    fn bearers(&self) -> Option<&Bearers> {
        self.bearers.as_deref()
    }

    fn mock_credentials(&self) -> &MockCredentials {
        &self.mock_credentials
    }
}

/// The passwords that a client could also use with one of a listener's mechanisms.
struct EnabledUsers<'a> {
    users: &'a CredentialView,
    mechanisms: Vec<Mechanism>,
}

impl Credentials for EnabledUsers<'_> {
    fn credential(&self, user: &str, mechanism: ScramMechanism) -> Option<ScramCredential> {
        let is_enabled =
            [Mechanism::Plain, Mechanism::Scram(mechanism)].iter().any(|one| self.mechanisms.contains(one));
        self.users.credential(user, mechanism).filter(|_| is_enabled)
    }

    fn mock_credentials(&self) -> &MockCredentials {
        self.users.mock_credentials()
    }
}

impl Authenticator {
    pub(super) fn new(
        node: Arc<Node>,
        metadata: Arc<Metadata>,
        settings: &Arc<NodeSettings>,
        proofs: CredentialSources,
    ) -> Self {
        let config = &settings.fixed;
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        let (mechanisms, kerberos) = served_mechanisms(config);
        let configured =
            ListenerUsers::new(&settings.now().settings, || mock_credentials(&proofs.peers.secret(), config));
        Self {
            configured,
            node,
            metadata,
            started: Instant::now(),
            is_offered: config.security != SecurityMode::Open,
            mechanisms,
            kerberos,
            session_max_ms: config.connections_max_reauth_ms,
            refusal_delay: Duration::from_millis(config.connection_failed_authentication_delay_ms),
            reserved: proofs.administrator.as_ref().and(Administrator::reserved_principal(config)),
            administrator: proofs.administrator.map(Arc::new),
            bearers: proofs.bearers,
            tokens: proofs.tokens,
            settings: settings.clone(),
            peers: proofs.peers,
            checks: Arc::new(Semaphore::new((processors / 2).max(1))),
            ticket_checks: Arc::new(Semaphore::new((processors / 2).max(1))),
            refused_line: LogLimiter::with_burst(REFUSED_LINES),
            unknown_groups_line: LogLimiter::with_burst(1),
            accepted: Counter::default(),
            refused: Counter::default(),
        }
    }

    /// Returns the SASL mechanisms offered to a client.
    pub fn mechanisms<'a>(&'a self, connection: &'a ConnectionContext) -> &'a [Mechanism] {
        let listener = connection.listener();
        match listener.and_then(|listener| listener.uses_sasl).unwrap_or(self.is_offered) {
            true => self.enabled(listener),
            false => &[],
        }
    }

    /// Returns a listener's `sasl.enabled.mechanisms`.
    pub fn enabled<'a>(&'a self, listener: Option<&'a ClientListener>) -> &'a [Mechanism] {
        listener.map_or(&self.mechanisms, |listener| &listener.mechanisms)
    }

    fn kerberos(&self, listener: Option<&ClientListener>) -> Option<Arc<KerberosService>> {
        listener.map_or(&self.kerberos, |listener| &listener.kerberos).clone()
    }

    /// Starts an exchange with the mechanism that the client chose. If `bare` is set (SaslHandshake version 0), the
    /// following SASL messages have no Kafka request framing.
    pub fn begin(
        &self,
        connection: &ConnectionContext,
        mechanism: &str,
        is_bare: bool,
    ) -> Result<(), ErrorCode> {
        let offered = self.mechanisms(connection);
        if offered.is_empty() {
            return Err(ErrorCode::IllegalSaslState);
        }
        let known = mechanism.parse().ok().filter(|mechanism| offered.contains(mechanism));
        let mechanism = known.ok_or(ErrorCode::UnsupportedSaslMechanism)?;
        let session_max_ms = connection.listener().map_or(self.session_max_ms, |own| own.session_max_ms);
        let mut server = SaslServer::new(mechanism).session_max_ms(session_max_ms);
        if let Some(service) = self.kerberos(connection.listener()) {
            server = server.with_acceptor(service);
        }
        if let Some(before) = connection.sasl_session() {
            server = server.again(before.mechanism, before.principal.as_ref().clone());
        }
        connection.begin(Exchange { server, mechanism, is_bare });
        Ok(())
    }

    /// Processes the client's next message. An error is sent to the client, and the connection is then closed. Errors
    /// are delayed to slow down password guessing.
    pub fn step<'a>(
        &'a self,
        connection: &'a ConnectionContext,
        exchange: Exchange,
        message: Bytes,
    ) -> BorrowingFuture<'a, Result<SaslChallenge, String>> {
        Box::pin(async move {
            let (mechanism, is_bare) = (exchange.mechanism, exchange.is_bare);
            self.wait_for_users().await;
            if mechanism == Mechanism::OauthBearer
                && let Some(token) = bearer_token_in(&message)
            {
                self.wait_for_key(token).await;
            }
            let now_ms = self.node.wall_ms();
            let (server, step) = self
                .check(exchange.server, message, now_ms, self.configured.of(connection.listener()))
                .await?;
            match step {
                Ok(SaslStep::Challenge(bytes)) => {
                    connection.begin(Exchange { server, mechanism, is_bare });
                    Ok(SaslChallenge { bytes, session_ms: 0 })
                }
                Ok(SaslStep::Done(done)) => {
                    let checked = match mechanism {
                        Mechanism::OauthBearer => self.check_claims(&done.principal, &done.groups),
                        Mechanism::Gssapi => self.check_kerberos_name(&done.principal),
                        Mechanism::Plain | Mechanism::Scram(_) => Ok(()),
                    };
                    if let Err(reason) = checked {
                        self.refuse(connection.peer.ip(), mechanism, reason).await;
                        return Err(format!("Authentication failed: {reason}"));
                    }
                    self.accepted.inc();
                    let session_ms = done.lifetime_ms(now_ms);
                    tracing::debug!(principal = ?done.principal.to_string(), %mechanism, peer = %connection.peer, "client authenticated");
                    let bytes = done.reply.clone();
                    connection.set_authenticated(mechanism, done);
                    Ok(SaslChallenge { bytes, session_ms })
                }
                Err(error) => {
                    self.refuse(connection.peer.ip(), mechanism, &error.to_string()).await;
                    Err(error.to_client)
                }
            }
        })
    }

    /// Verifies one message of an exchange. The outer error is sent to the client.
    async fn check(
        &self,
        mut server: SaslServer,
        message: Bytes,
        now_ms: i64,
        configured: Option<Arc<UserCredentials>>,
    ) -> Result<(SaslServer, Result<SaslStep, AuthError>), String> {
        let mechanism = server.mechanism();
        let step = move |users: CredentialView| {
            let step = server.step(&message, &CredentialView { configured, ..users }, now_ms);
            (server, step)
        };
        let checked = match mechanism {
            Mechanism::Plain => self.compute(step).await,
            Mechanism::Gssapi => {
                let users = self.users();
                run_with_permit(&self.ticket_checks, move || step(users)).await
            }
            // The first use of a delegation token takes milliseconds.
            Mechanism::Scram(_) if self.metadata.image().tokens().next().is_some() => {
                let users = self.users();
                chronik_tasks::spawn_blocking(move || step(users)).await.ok()
            }
            // Cheap to verify, so these do not queue behind password guessing.
            Mechanism::Scram(_) | Mechanism::OauthBearer => Some(step(self.users())),
        };
        checked.ok_or_else(|| UNCHECKED.to_owned())
    }

    /// [`Authenticator::step`] for SCRAM over HTTP, where the caller holds the exchange.
    pub fn scram_step<'a>(
        &'a self,
        peer: IpAddr,
        listener: Option<&'a ClientListener>,
        server: SaslServer,
        message: Bytes,
    ) -> BorrowingFuture<'a, Result<(SaslServer, SaslStep), String>> {
        Box::pin(async move {
            let (server, step) =
                self.check(server, message, self.node.wall_ms(), self.configured.of(listener)).await?;
            match step {
                Ok(step) => {
                    self.accepted.inc_by(u64::from(matches!(step, SaslStep::Done(_))));
                    Ok((server, step))
                }
                Err(error) => {
                    self.refuse(peer, server.mechanism(), &error.to_string()).await;
                    Err(error.to_client)
                }
            }
        })
    }

    /// Authenticates an HTTP request by password. The error is sent to the client.
    pub(super) async fn check_password(
        &self,
        peer: IpAddr,
        listener: Option<&ClientListener>,
        user: String,
        password: Secret,
    ) -> Result<Principal, String> {
        self.wait_for_user(&user).await;
        let mechanisms = self.enabled(listener).to_vec();
        let configured = self.configured.of(listener);
        let check = move |users: CredentialView| {
            let users = CredentialView { configured, ..users };
            check_password(&user, password.expose(), &EnabledUsers { users: &users, mechanisms })
        };
        let checked = self.compute(check).await;
        match checked {
            Some(Ok(principal)) => {
                self.accepted.inc();
                Ok(principal)
            }
            Some(Err(error)) => {
                self.refuse(peer, Mechanism::Plain, &error.to_string()).await;
                Err(error.to_client)
            }
            None => Err(UNCHECKED.to_owned()),
        }
    }

    /// Returns false while a user that this node does not know may exist.
    pub fn has_loaded_users(&self) -> bool {
        self.metadata.is_loaded()
    }

    /// Waits for current metadata. A node that has just started may have no users or stale passwords, and Java clients
    /// treat an authentication failure as fatal.
    async fn wait_for_users(&self) {
        if self.metadata.broker_epoch().is_none() {
            let left = USERS_WAIT.saturating_sub(self.started.elapsed());
            // After the timeout, use the metadata that the node has.
            let _ = self.metadata.quorum().wait_ready(left).await;
        }
    }

    /// Waits for current metadata on behalf of one HTTP user. The administrator does not wait: it is known from
    /// startup, and may need to diagnose why a node cannot join its cluster.
    pub(super) async fn wait_for_user(&self, user: &str) {
        if self.administrator.is_none() || user != Administrator::NAME {
            self.wait_for_users().await;
        }
    }

    /// Returns the user's credentials on a listener. They change with the password, and are empty for an unknown user.
    pub(super) fn passwords_of(&self, listener: Option<&ClientListener>, user: &str) -> Passwords {
        let users = CredentialView { configured: self.configured.of(listener), ..self.users() };
        ScramMechanism::ALL.map(|mechanism| users.credential(user, mechanism))
    }

    /// Authenticates an HTTP request by bearer token. The error is sent to the client.
    pub(super) async fn check_token(&self, peer: IpAddr, token: &Secret) -> Result<Bearer, String> {
        self.wait_for_key(token.expose()).await;
        let checked = self.bearers.as_ref().map(|bearers| bearers.check(token.expose(), self.node.wall_ms()));
        let reason = match checked {
            Some(Ok(bearer)) => {
                if let Err(reason) = self.check_claims(&bearer.principal, &bearer.groups) {
                    self.refuse(peer, Mechanism::OauthBearer, reason).await;
                    return Err(reason.to_owned());
                }
                self.accepted.inc();
                return Ok(bearer);
            }
            Some(Err(problem)) => problem.to_string(),
            None => "no token verification keys are configured".to_owned(),
        };
        self.refuse(peer, Mechanism::OauthBearer, &reason).await;
        Err("the token is not valid".to_owned())
    }

    /// Authenticates an HTTP request by Kerberos ticket. Returns the principal and the ticket's expiry. The error is
    /// sent to the client.
    pub fn check_ticket<'a>(
        &'a self,
        peer: IpAddr,
        listener: Option<&'a ClientListener>,
        token: Vec<u8>,
    ) -> BorrowingFuture<'a, Result<(Principal, i64), String>> {
        Box::pin(async move {
            self.wait_for_users().await;
            let service = self.kerberos(listener).ok_or("GSSAPI is not enabled")?;
            match run_with_permit(&self.ticket_checks, move || service.negotiate(&token))
                .await
                .ok_or(UNCHECKED)?
            {
                Ok(ticket) => {
                    if let Err(reason) = self.check_kerberos_name(&ticket.principal) {
                        self.refuse(peer, Mechanism::Gssapi, reason).await;
                        return Err(reason.to_owned());
                    }
                    self.accepted.inc();
                    Ok((ticket.principal, self.node.wall_ms().saturating_add(ticket.lifetime_ms)))
                }
                Err(error) => {
                    self.refuse(peer, Mechanism::Gssapi, &error.to_string()).await;
                    Err("the Kerberos ticket is not valid; the node's log has the cause".to_owned())
                }
            }
        })
    }

    /// Rejects a Kerberos principal that would get the permissions of a built-in principal.
    fn check_kerberos_name(&self, principal: &Principal) -> Result<(), &'static str> {
        if self.is_reserved(principal) {
            return Err(
                "the Kerberos principal maps to admin, which is reserved for the password in admin.password.file: \
                 change sasl.kerberos.principal.to.local.rules, or add User:admin to super.users to make this one a \
                 super user",
            );
        }
        if *principal == Principal::anonymous() {
            return Err(
                "the Kerberos principal maps to ANONYMOUS, which is reserved for unauthenticated clients: change \
                 sasl.kerberos.principal.to.local.rules",
            );
        }
        Ok(())
    }

    /// See [`Administrator::reserved_principal`].
    pub(super) fn is_reserved(&self, principal: &Principal) -> bool {
        self.reserved.as_ref() == Some(principal)
    }

    /// Checks the user and the groups of a verified JWT. The error is sent to the client.
    ///
    /// With unknown groups, every Deny for a group applies. A person is rejected instead, which shows the cause. An
    /// application is not, or a cluster's first such Deny would disconnect all that have no groups.
    pub fn check_claims(&self, principal: &Principal, groups: &GroupNames) -> Result<(), &'static str> {
        self.check_subject(principal)?;
        if !groups.are_unknown() || !self.metadata.image().security().acls().deny_any_group() {
            return Ok(());
        }
        if principal.name().starts_with(SSO_PREFIX) {
            return Err(
                "the token lacks the claim of sso.groups.claim, so a Deny for a group could be missed: have the provider \
                 send it as an array, or set sso.allow.missing.groups = true if it is omitted only for users without groups",
            );
        }
        if let Some(suppressed) = self.unknown_groups_line.allow(self.node.now_ms()) {
            tracing::warn!(
                suppressed,
                principal = ?principal.to_string(),
                remedy = "have the provider send the claim as an array, or set sasl.oauthbearer.allow.missing.groups = true",
                "a token lacks its groups claim, so every Deny for a group applies"
            );
        }
        Ok(())
    }

    /// Rejects a JWT whose subject would get the permissions of a built-in principal.
    fn check_subject(&self, principal: &Principal) -> Result<(), &'static str> {
        if self.is_reserved(principal) {
            return Err(
                "the token's subject is admin, which is reserved for the password in admin.password.file: \
                        use another subject, or add User:admin to super.users to make this one a super user",
            );
        }
        if *principal == Principal::anonymous() {
            return Err(
                "the token's subject is ANONYMOUS, which is reserved for unauthenticated clients: use \
                        another subject",
            );
        }
        Ok(())
    }

    /// Returns whether a token is still valid, for long-lived sessions.
    pub(super) fn is_valid(&self, token: &Secret) -> bool {
        let bearers = self.bearers.as_ref();
        bearers.is_some_and(|bearers| bearers.check(token.expose(), self.node.wall_ms()).is_ok())
    }

    /// Waits for the key that signed a token: the node may have just started, or the provider rotated its keys. Java
    /// clients treat an invalid token as fatal.
    async fn wait_for_key(&self, token: &str) {
        let Some(key) = self.bearers.as_ref().and_then(|bearers| bearers.request_key(token)) else { return };
        let began = Instant::now();
        // After the timeout, use the keys that the node has.
        while !key.is_settled() && began.elapsed() < KEYS_WAIT {
            tokio::time::sleep(KEYS_LOOK).await;
        }
    }

    /// Counts an authentication that an identity provider verified.
    pub fn count(&self, is_accepted: bool) {
        if is_accepted { &self.accepted } else { &self.refused }.inc();
    }

    /// Counts and logs a failed authentication, and returns after a delay.
    async fn refuse(&self, peer: IpAddr, mechanism: Mechanism, reason: &str) {
        self.refused.inc();
        if let Some(suppressed) = self.refused_line.allow(self.node.now_ms()) {
            // The reason may contain text from the client. Quote it to prevent log injection.
            tracing::warn!(suppressed, ?reason, %mechanism, %peer, "authentication failed");
        }
        tokio::time::sleep(self.refusal_delay).await;
    }

    fn users(&self) -> CredentialView {
        CredentialView {
            image: self.metadata.image(),
            reserved: self.reserved.clone(),
            administrator: self.administrator.clone(),
            configured: None,
            bearers: self.bearers.clone(),
            tokens: self.tokens.clone(),
            mock_credentials: mock_credentials(&self.peers.secret(), &self.settings.fixed),
        }
    }

    /// Runs `work` on a blocking thread. Returns `None` if the node is shutting down.
    async fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce(CredentialView) -> T + Send + 'static,
    ) -> Option<T> {
        let users = self.users();
        run_with_permit(&self.checks, move || work(users)).await
    }

    /// Returns the administrator's principal, if one is configured.
    pub(super) fn administrator(&self) -> Option<Principal> {
        self.administrator.as_ref().map(|_| Principal::user(Administrator::NAME))
    }

    pub(super) fn write_metrics(&self, page: &mut MetricsPage) {
        let outcomes = [("accepted", &self.accepted), ("refused", &self.refused)];
        let lines = outcomes.map(|(outcome, counter)| ([outcome], counter.get() as f64));
        page.lines(&families::AUTHENTICATIONS, lines);
    }
}

/// Runs work on a blocking thread once a permit is available. The work holds the permit until it finishes, so that a
/// client cannot free it early by disconnecting.
async fn run_with_permit<T: Send + 'static>(
    places: &Arc<Semaphore>,
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    let place = places.clone().acquire_owned().await.ok()?;
    let work = move || {
        let _place = place;
        work()
    };
    chronik_tasks::spawn_blocking(work).await.ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_password_check_keeps_its_permit_when_its_client_disconnects() {
        let places = Arc::new(Semaphore::new(1));
        let (end, ended) = std::sync::mpsc::channel::<()>();
        let check = run_with_permit(&places, move || ended.recv());
        assert!(tokio::time::timeout(Duration::from_millis(50), check).await.is_err());
        assert_eq!(places.available_permits(), 0);
        end.send(()).unwrap();
        let next = tokio::time::timeout(Duration::from_secs(30), places.acquire()).await;
        assert!(next.unwrap().is_ok());
    }
}
