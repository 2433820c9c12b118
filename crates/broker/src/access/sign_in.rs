//! How clients sign in: one SASL exchange at a time for each connection, and again when the session ends
//! (KIP-368).

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use chronik_access::{Principal, ScramCredential, ScramMechanism};
use chronik_auth::{
    AuthError, Bearers, Credentials, DEFAULT_ITERATIONS, DelegationToken, Mechanism, PasswordProblem,
    SaslServer, Secret, Step, Strangers, check_password, credential_of,
};
use chronik_base::ErrorCode;
use chronik_config::{NodeConfig, Security};
use chronik_meta::Image;
use chronik_metrics::Page;
use chronik_peer::{ClusterSecret, Peers};
use prometheus_client::metrics::counter::Counter;
use tokio::sync::Semaphore;

use super::Listener;
use super::connection::{ConnectionContext, Exchange};
use crate::metadata::Metadata;
use crate::metric_families as families;
use crate::node::Node;
use crate::settings::NodeSettings;
use crate::tokens::Tokens;
use crate::util::rate_limit::BurstLimit;

/// The answer of a node that is ending.
const UNCHECKED: &str = "Authentication failed: it could not be checked. Try again";

/// How long after its start a node has clients wait while it has not heard of the cluster's users.
const USERS_WAIT: Duration = Duration::from_secs(10);

/// How long a client waits for the first keys of the identity provider, and how often it looks for them.
const KEYS_WAIT: Duration = Duration::from_secs(10);
const KEYS_LOOK: Duration = Duration::from_millis(20);

/// Log lines of clients that were not let in that may come at a time.
const REFUSED_LINES: u64 = 20;

/// How users are answered who don't exist. Nodes must do it alike, or comparing two of them would tell who
/// exists. So it follows from a secret that they share: the cluster's, else that of delegation tokens.
pub fn strangers(secret: &ClusterSecret, config: &NodeConfig) -> Strangers {
    let purpose = "users who do not exist";
    let of_tokens =
        || Some(Secret::from(config.delegation_token_secret_key.as_ref()?.expose()).key_for(purpose));
    let key = secret.key_for(purpose).or_else(of_tokens);
    key.map_or_else(Strangers::default, |key| Strangers::new(&key, DEFAULT_ITERATIONS))
}

/// The user who exists as long as the node's settings say so, and may do everything.
#[derive(Debug)]
pub struct Administrator {
    credentials: [(ScramMechanism, ScramCredential); 2],
}

impl Administrator {
    /// The user's name.
    pub const NAME: &'static str = "admin";

    /// The administrator with this password, whose salts are those of a stranger: nobody can tell whether
    /// there is one. Takes milliseconds.
    ///
    /// # Errors
    /// The password can't be used.
    pub fn with_password(password: &Secret, strangers: &Strangers) -> Result<Self, PasswordProblem> {
        let of = |mechanism| {
            let salt = strangers.salt(Self::NAME, mechanism);
            let made = credential_of(password.expose(), mechanism, DEFAULT_ITERATIONS, &salt);
            made.map(|credential| (mechanism, credential))
        };
        Ok(Self { credentials: [of(ScramMechanism::Sha256)?, of(ScramMechanism::Sha512)?] })
    }

    /// The principal that only the administrator's password authenticates, on a node that has an administrator.
    /// Identity providers and certificate authorities choose their own names, and their `admin` is somebody
    /// else. `None` if `super.users` lists the name: that applies to every authentication method, as in Kafka.
    pub fn reserved_principal(config: &NodeConfig) -> Option<Principal> {
        Some(Principal::user(Self::NAME)).filter(|principal| !config.super_users.0.contains(principal))
    }

    fn credential(&self, mechanism: ScramMechanism) -> Option<ScramCredential> {
        let found = self.credentials.iter().find(|(of, _)| *of == mechanism);
        found.map(|(_, credential)| credential.clone())
    }
}

/// Lets clients prove who they are.
pub(crate) struct SignIn {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    started: Instant,
    is_offered: bool,
    mechanisms: Vec<Mechanism>,
    session_max_ms: u64,
    refusal_delay: Duration,
    /// See [`Administrator::reserved_principal`].
    reserved: Option<Principal>,
    administrator: Option<Arc<Administrator>>,
    bearers: Option<Arc<Bearers>>,
    tokens: Arc<Tokens>,
    settings: Arc<NodeSettings>,
    peers: Peers,
    /// To check a password takes milliseconds of computing. This leaves processors for everybody else.
    checks: Arc<Semaphore>,
    refused_line: BurstLimit,
    accepted: Counter,
    refused: Counter,
}

/// What the client is told next.
pub(crate) struct Answer {
    pub(crate) bytes: Vec<u8>,
    /// How long the session lasts, in milliseconds; 0 for ever.
    pub(crate) session_ms: i64,
}

/// What clients can prove who they are with, beside the passwords in the metadata.
pub(crate) struct Proofs {
    pub(crate) administrator: Option<Administrator>,
    pub(crate) bearers: Option<Arc<Bearers>>,
    pub(crate) tokens: Arc<Tokens>,
    /// They know the cluster's secret, by which all nodes answer strangers alike.
    pub(crate) peers: Peers,
}

/// What is kept of a user's password, for each mechanism that it was set for.
pub type Passwords = [Option<ScramCredential>; ScramMechanism::ALL.len()];

/// What this node knows of passwords.
struct Users {
    image: Arc<Image>,
    reserved: Option<Principal>,
    administrator: Option<Arc<Administrator>>,
    bearers: Option<Arc<Bearers>>,
    tokens: Arc<Tokens>,
    strangers: Strangers,
}

impl Credentials for Users {
    fn credential(&self, user: &str, mechanism: ScramMechanism) -> Option<ScramCredential> {
        match &self.administrator {
            Some(administrator) if user == Administrator::NAME => administrator.credential(mechanism),
            _ => self.image.security().credential(user, mechanism).cloned(),
        }
    }

    fn delegation_token(&self, id: &str, mechanism: ScramMechanism) -> Option<DelegationToken> {
        // Another principal may have created it for the administrator before, or on a node that has none.
        let token = self.image.token(&id.parse().ok()?)?;
        if self.reserved.as_ref() == Some(&token.owner) && token.requester != token.owner {
            return None;
        }
        self.tokens.signing_in(&self.image, &self.strangers, id, mechanism)
    }

    fn bearers(&self) -> Option<&Bearers> {
        self.bearers.as_deref()
    }

    fn strangers(&self) -> &Strangers {
        &self.strangers
    }
}

/// The passwords that a client could also use with one of a listener's mechanisms.
struct EnabledUsers<'a> {
    users: &'a Users,
    mechanisms: Vec<Mechanism>,
}

impl Credentials for EnabledUsers<'_> {
    fn credential(&self, user: &str, mechanism: ScramMechanism) -> Option<ScramCredential> {
        let is_enabled =
            [Mechanism::Plain, Mechanism::Scram(mechanism)].iter().any(|one| self.mechanisms.contains(one));
        self.users.credential(user, mechanism).filter(|_| is_enabled)
    }

    fn strangers(&self) -> &Strangers {
        self.users.strangers()
    }
}

impl SignIn {
    pub(super) fn new(
        node: Arc<Node>,
        metadata: Arc<Metadata>,
        settings: &Arc<NodeSettings>,
        proofs: Proofs,
    ) -> Self {
        let config = &settings.fixed;
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        let mechanisms = config.sasl_enabled_mechanisms.iter().filter_map(|name| name.parse().ok());
        Self {
            node,
            metadata,
            started: Instant::now(),
            is_offered: config.security != Security::Open,
            mechanisms: mechanisms.collect(),
            session_max_ms: config.connections_max_reauth_ms,
            refusal_delay: Duration::from_millis(config.connection_failed_authentication_delay_ms),
            reserved: proofs.administrator.as_ref().and(Administrator::reserved_principal(config)),
            administrator: proofs.administrator.map(Arc::new),
            bearers: proofs.bearers,
            tokens: proofs.tokens,
            settings: settings.clone(),
            peers: proofs.peers,
            checks: Arc::new(Semaphore::new((processors / 2).max(1))),
            refused_line: BurstLimit::new(REFUSED_LINES),
            accepted: Counter::default(),
            refused: Counter::default(),
        }
    }

    /// The ways to sign in that are offered to a client.
    pub(crate) fn mechanisms<'a>(&'a self, connection: &'a ConnectionContext) -> &'a [Mechanism] {
        let listener = connection.listener();
        match listener.and_then(|listener| listener.signs_in).unwrap_or(self.is_offered) {
            true => self.enabled(listener),
            false => &[],
        }
    }

    /// A listener's `sasl.enabled.mechanisms`.
    pub(crate) fn enabled<'a>(&'a self, listener: Option<&'a Listener>) -> &'a [Mechanism] {
        listener.map_or(&self.mechanisms, |listener| &listener.mechanisms)
    }

    /// A client has chosen how to sign in. Its next messages are SASL's own: without a request around them if
    /// they are `bare`, which is what SaslHandshake version 0 means.
    pub(crate) fn begin(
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
        if let Some(before) = connection.signed_in() {
            server = server.again(before.mechanism, before.principal.as_ref().clone());
        }
        connection.begin(Exchange { server, mechanism, is_bare });
        Ok(())
    }

    /// Takes the client's next message. The error is for the client, after which its connection ends; it
    /// comes late, so that passwords can't be tried fast.
    pub(crate) async fn step(
        &self,
        connection: &ConnectionContext,
        exchange: Exchange,
        message: Bytes,
    ) -> Result<Answer, String> {
        let (mechanism, is_bare) = (exchange.mechanism, exchange.is_bare);
        self.wait_for_users().await;
        if mechanism == Mechanism::OauthBearer {
            self.wait_for_keys().await;
        }
        let now_ms = self.node.wall_ms();
        let (server, step) = self.check(exchange.server, message, now_ms).await?;
        match step {
            Ok(Step::Challenge(bytes)) => {
                connection.begin(Exchange { server, mechanism, is_bare });
                Ok(Answer { bytes, session_ms: 0 })
            }
            Ok(Step::Done(done)) => {
                if mechanism == Mechanism::OauthBearer
                    && let Err(reason) = self.check_subject(&done.principal)
                {
                    self.refuse(connection.peer.ip(), mechanism, reason).await;
                    return Err(format!("Authentication failed: {reason}"));
                }
                self.accepted.inc();
                let session_ms = done.lifetime_ms(now_ms);
                tracing::debug!(principal = ?done.principal.to_string(), %mechanism, "{} signed in", connection.peer);
                let bytes = done.answer.clone();
                connection.sign_in(mechanism, done);
                Ok(Answer { bytes, session_ms })
            }
            Err(error) => {
                self.refuse(connection.peer.ip(), mechanism, &error.to_string()).await;
                Err(error.to_client)
            }
        }
    }

    /// Checks one message of an exchange. The outer error is for the client.
    async fn check(
        &self,
        mut server: SaslServer,
        message: Bytes,
        now_ms: i64,
    ) -> Result<(SaslServer, Result<Step, AuthError>), String> {
        let mechanism = server.mechanism();
        let step = move |users: &Users| {
            let step = server.step(&message, users, now_ms);
            (server, step)
        };
        let checked = match mechanism {
            Mechanism::Plain => self.compute(step).await,
            // The first use of a delegation token takes milliseconds.
            Mechanism::Scram(_) if self.metadata.image().tokens().next().is_some() => {
                let users = self.users();
                tokio::task::spawn_blocking(move || step(&users)).await.ok()
            }
            // Quick to check: nobody waits behind those who try passwords.
            Mechanism::Scram(_) | Mechanism::OauthBearer => Some(step(&self.users())),
        };
        checked.ok_or_else(|| UNCHECKED.to_owned())
    }

    /// [`SignIn::step`] for SCRAM over HTTP, where the caller keeps the exchange.
    pub(crate) async fn scram_step(
        &self,
        peer: IpAddr,
        server: SaslServer,
        message: Bytes,
    ) -> Result<(SaslServer, Step), String> {
        let (server, step) = self.check(server, message, self.node.wall_ms()).await?;
        match step {
            Ok(step) => {
                self.accepted.inc_by(u64::from(matches!(step, Step::Done(_))));
                Ok((server, step))
            }
            Err(error) => {
                self.refuse(peer, server.mechanism(), &error.to_string()).await;
                Err(error.to_client)
            }
        }
    }

    /// Whose password this is, for requests over HTTP. The error is for the client.
    pub(super) async fn check_password(
        &self,
        peer: IpAddr,
        listener: Option<&Listener>,
        user: String,
        password: Secret,
    ) -> Result<Principal, String> {
        self.wait_for_user(&user).await;
        let mechanisms = self.enabled(listener).to_vec();
        let check = move |users: &Users| {
            check_password(&user, password.expose(), &EnabledUsers { users, mechanisms })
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

    /// A node that has just started may know no users yet, or old passwords. Java's clients give up for good
    /// when they hear that theirs is wrong.
    async fn wait_for_users(&self) {
        if self.metadata.broker_epoch().is_none() {
            let left = USERS_WAIT.saturating_sub(self.started.elapsed());
            // After that, it answers by what it has.
            let _ = self.metadata.quorum().wait_ready(left).await;
        }
    }

    /// The same for one user over HTTP. The administrator is known from the start, and may want to see why a
    /// node can't join its cluster.
    pub(super) async fn wait_for_user(&self, user: &str) {
        if self.administrator.is_none() || user != Administrator::NAME {
            self.wait_for_users().await;
        }
    }

    /// What the user's passwords are checked with. It changes with the password, and is empty without the user.
    pub(super) fn passwords_of(&self, user: &str) -> Passwords {
        let users = self.users();
        ScramMechanism::ALL.map(|mechanism| users.credential(user, mechanism))
    }

    /// Whose token this is, for requests over HTTP. The error is for the client.
    pub(super) async fn check_token(&self, peer: IpAddr, token: &Secret) -> Result<Principal, String> {
        self.wait_for_keys().await;
        let checked = self.bearers.as_ref().map(|bearers| bearers.check(token.expose(), self.node.wall_ms()));
        let reason = match checked {
            Some(Ok(bearer)) => {
                if let Err(reason) = self.check_subject(&bearer.principal) {
                    self.refuse(peer, Mechanism::OauthBearer, reason).await;
                    return Err(reason.to_owned());
                }
                self.accepted.inc();
                return Ok(bearer.principal);
            }
            Some(Err(problem)) => problem.to_string(),
            None => "no keys are set to check tokens with".to_owned(),
        };
        self.refuse(peer, Mechanism::OauthBearer, &reason).await;
        Err("the token is not valid".to_owned())
    }

    /// See [`Administrator::reserved_principal`].
    pub(super) fn is_reserved(&self, principal: &Principal) -> bool {
        self.reserved.as_ref() == Some(principal)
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

    /// Whether a token is still valid, for those who keep for long that somebody had it.
    pub(super) fn is_valid(&self, token: &Secret) -> bool {
        let bearers = self.bearers.as_ref();
        bearers.is_some_and(|bearers| bearers.check(token.expose(), self.node.wall_ms()).is_ok())
    }

    /// A node that has just started fetches the keys that tokens are checked with, and clients come back meanwhile.
    /// Java's give up for good when they hear that theirs is not valid.
    async fn wait_for_keys(&self) {
        let Some(bearers) = &self.bearers else { return };
        let began = Instant::now();
        // After that, it answers by what it has.
        while !bearers.has_keys() && began.elapsed() < KEYS_WAIT {
            tokio::time::sleep(KEYS_LOOK).await;
        }
    }

    /// Counts and logs that somebody was not let in. Ends after a while.
    async fn refuse(&self, peer: IpAddr, mechanism: Mechanism, reason: &str) {
        self.refused.inc();
        if let Some(suppressed) = self.refused_line.allow(self.node.now_ms()) {
            // The reason may have texts of the client: as a literal, so that they can't look like a line of
            // the log.
            tracing::warn!(suppressed, ?reason, %mechanism, "{peer} could not sign in");
        }
        tokio::time::sleep(self.refusal_delay).await;
    }

    fn users(&self) -> Users {
        Users {
            image: self.metadata.image(),
            reserved: self.reserved.clone(),
            administrator: self.administrator.clone(),
            bearers: self.bearers.clone(),
            tokens: self.tokens.clone(),
            strangers: strangers(&self.peers.secret(), &self.settings.fixed),
        }
    }

    /// Computes on a thread that may do so for a while. `None` if the node is ending.
    async fn compute<T: Send + 'static>(&self, work: impl FnOnce(&Users) -> T + Send + 'static) -> Option<T> {
        let users = self.users();
        in_place(&self.checks, move || work(&users)).await
    }

    /// The administrator that the settings name, if they do.
    pub(super) fn administrator(&self) -> Option<Principal> {
        self.administrator.as_ref().map(|_| Principal::user(Administrator::NAME))
    }

    pub(super) fn write_metrics(&self, page: &mut Page) {
        let outcomes = [("accepted", &self.accepted), ("refused", &self.refused)];
        let lines = outcomes.map(|(outcome, counter)| ([outcome], counter.get() as f64));
        page.lines(&families::SIGN_INS, lines);
    }
}

/// Does work on a thread that may compute for a while, as soon as there is a place for it. It keeps the place until it
/// is done: who leaves before that must not make room for more.
async fn in_place<T: Send + 'static>(
    places: &Arc<Semaphore>,
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    let place = places.clone().acquire_owned().await.ok()?;
    let work = move || {
        let _place = place;
        work()
    };
    tokio::task::spawn_blocking(work).await.ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_check_keeps_its_place_when_its_client_leaves() {
        let places = Arc::new(Semaphore::new(1));
        let (end, ended) = std::sync::mpsc::channel::<()>();
        let check = in_place(&places, move || ended.recv());
        assert!(tokio::time::timeout(Duration::from_millis(50), check).await.is_err());
        assert_eq!(places.available_permits(), 0);
        end.send(()).unwrap();
        let next = tokio::time::timeout(Duration::from_secs(30), places.acquire()).await;
        assert!(next.unwrap().is_ok());
    }
}
