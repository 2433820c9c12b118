//! Authentication: client and server SASL, passwords, and TLS. This crate opens no sockets.
//!
//! # SASL
//! ```
//! use chronik_access::{Principal, ScramCredential, ScramMechanism};
//! use chronik_auth::{Credentials, Mechanism, SaslClient, SaslServer, SaslStep, Secret};
//! use chronik_auth::{credential_of, random_salt};
//!
//! /// A credential store with one user.
//! struct OnlyAlice(ScramCredential);
//!
//! impl Credentials for OnlyAlice {
//!     fn credential(&self, user: &str, mechanism: ScramMechanism) -> Option<ScramCredential> {
//!         (user == "alice" && mechanism == ScramMechanism::Sha256).then(|| self.0.clone())
//!     }
//! }
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let users = OnlyAlice(credential_of("secret", ScramMechanism::Sha256, 4096, &random_salt())?);
//!
//! // SaslHandshake names the mechanism. Each SaslAuthenticate is one step.
//! let mechanism: Mechanism = "SCRAM-SHA-256".parse()?;
//! let mut server = SaslServer::new(mechanism);
//! let (mut client, mut message) = SaslClient::with_password(mechanism, "alice", &Secret::from("secret"))?;
//! let now_ms = 1_700_000_000_000;
//! let principal = loop {
//!     match server.step(&message, &users, now_ms)? {
//!         SaslStep::Challenge(challenge) => message = client.step(&challenge)?.unwrap_or_default(),
//!         SaslStep::Done(done) => {
//!             client.step(&done.reply)?;
//!             break done.principal;
//!         }
//!     }
//! };
//! assert_eq!(principal, Principal::user("alice"));
//! # Ok(())
//! # }
//! ```
//! - An [`AuthError`] has two texts: `to_client`, which matches Kafka's, and its `Display` for the node's log.
//! - [`SaslServer::session_max_ms`] and [`SaslServer::again`] implement re-authentication (KIP-368).
//! - [`check_password`] is for HTTP Basic authentication, and [`Bearers::check`] for Bearer.
//! - For OAUTHBEARER, [`Credentials::bearers`] returns a [`Bearers`]. Its owner fetches the provider's
//!   keys whenever [`Bearers::keys_due`] returns true.
//! - For GSSAPI, [`SaslServer::with_acceptor`] takes a [`KerberosService`], and a client starts with
//!   [`KerberosLogin::start_sasl`]. Both block in the system's Kerberos library, which contacts the KDC for a client.
//!
//! # TLS
//! ```no_run
//! use chronik_auth::{ClientAuth, PrincipalRules, Protocols, ReloadableTls, ServerTls, TlsIdentity};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let now_ms = 0;
//! let identity = TlsIdentity::files("certs/node.pem", Some("certs/node.key".into()));
//! let settings =
//!     ServerTls { identity, trust: None, client_auth: ClientAuth::None, protocols: Protocols::default() };
//! let tls = ReloadableTls::new(settings, now_ms)?;
//!
//! // For each connection, `config.for_client` selects the configuration for `tokio_rustls::LazyConfigAcceptor`.
//! let config = tls.current().config.clone();
//! // Call this every few seconds. Log any error: the previous configuration stays in use.
//! let _changed = tls.refresh(now_ms)?;
//! // Maps a client certificate to a principal (`ServerConnection::peer_certificates`).
//! let rules: PrincipalRules = "RULE:^CN=(.*?),.*$/$1/L,DEFAULT".parse()?;
//! # Ok(())
//! # }
//! ```
//! [`LinkTls`] serves both ends of an inter-broker connection. Peers authenticate with certificates, or with
//! SCRAM and a channel [`Binding`].
//!
//! [`LoadedTls`] also holds the validity periods of the certificates, and warnings for the log. [`ClientTls`] is the
//! client-side equivalent.

mod bearer;
mod credential_cache;
mod ecdsa;
mod java_regex;
mod kerberos;
mod password;
mod random;
mod sanitize;
mod sasl;
mod scram_hashes;
mod secret;
mod tls;
mod token;

pub use bearer::{
    AwaitedKey, Bearer, BearerProblem, BearerRules, Bearers, Claims, KeysProblem, SSO_PREFIX,
    unverified_claims,
};
pub use kerberos::{
    AcceptedTicket, KerberosError, KerberosLogin, KerberosRules, KerberosService, KerberosSettings, Keytab,
    PendingContext, SecurityContext, TicketAcceptor, TicketSource,
};
pub use password::{
    DEFAULT_ITERATIONS, MAX_ITERATIONS, MIN_ITERATIONS, PasswordProblem, SaltedPassword, credential_of,
    credential_of_salted, is_password_of, is_stored_key_of, salted_password,
};
pub use random::{random_id, random_salt};
pub use sasl::{
    AuthError, Binding, Credentials, DelegationToken, Mechanism, MockCredentials, MskSigner, SaslClient,
    SaslClientError, SaslServer, SaslStep, SaslSuccess, UnknownMechanism, bearer_token_in, check_password,
};
pub use secret::Secret;
pub use tls::{
    CertificateDates, ClientAuth, ClientTls, DevFiles, LinkTls, LinkTlsSettings, LoadedTls, PrincipalRules,
    Protocols, ReloadableTls, RuleProblem, ServerConfigs, ServerTls, TlsError, TlsIdentity, TlsSettings,
    TlsSource, TrustStore, UnknownClientAuth, make_dev_certificates,
};
pub use token::{TokenKey, credential_of_token};
