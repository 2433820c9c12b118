//! Who somebody is: SASL for clients and servers, passwords, and TLS. Nothing here opens a socket.
//!
//! # A client signs in
//! ```
//! use chronik_access::{Principal, ScramCredential, ScramMechanism};
//! use chronik_auth::{Credentials, Mechanism, SaslClient, SaslServer, Secret, Step};
//! use chronik_auth::{credential_of, random_salt};
//!
//! /// What the metadata know of passwords.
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
//!         Step::Challenge(challenge) => message = client.step(&challenge)?.unwrap_or_default(),
//!         Step::Done(done) => {
//!             client.step(&done.answer)?;
//!             break done.principal;
//!         }
//!     }
//! };
//! assert_eq!(principal, Principal::user("alice"));
//! # Ok(())
//! # }
//! ```
//! - An [`AuthError`] has two texts: `to_client`, in Kafka's words, and its `Display` for the node's own log.
//! - [`SaslServer::session_max_ms`] and [`SaslServer::again`] are for sessions that end (KIP-368).
//! - [`check_password`] is for HTTP's Basic, and [`Bearers::check`] for its Bearer.
//! - For OAUTHBEARER, [`Credentials::bearers`] gives a [`Bearers`]. Whoever owns it fetches the provider's
//!   keys whenever [`Bearers::keys_due`] says so.
//!
//! # TLS
//! ```no_run
//! use chronik_auth::{ClientAuth, Identity, Live, PrincipalRules, Protocols, ServerTls};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let now_ms = 0;
//! let identity = Identity::files("certs/node.pem", Some("certs/node.key".into()));
//! let settings =
//!     ServerTls { identity, trust: None, client_auth: ClientAuth::None, protocols: Protocols::default() };
//! let tls = Live::new(settings, now_ms)?;
//!
//! // For each connection, `config.for_client` says what `tokio_rustls::LazyConfigAcceptor` goes on with.
//! let config = tls.current().config.clone();
//! // Every few seconds. An error is for the log: what was read before stays.
//! let _changed = tls.refresh(now_ms)?;
//! // Who a client is that showed a certificate (`ServerConnection::peer_certificates`).
//! let rules: PrincipalRules = "RULE:^CN=(.*?),.*$/$1/L,DEFAULT".parse()?;
//! # Ok(())
//! # }
//! ```
//! [`LinkTls`] is for both sides of a connection where either may begin. Certificates say who is there, or SCRAM
//! over it, with a [`Binding`].
//!
//! [`Loaded`] also has the dates of the certificates, and warnings for the log. [`ClientTls`] is the same for
//! those who connect.

mod bearer;
mod ecdsa;
mod password;
mod proven;
mod random;
mod sasl;
mod secret;
mod shown;
mod tls;
mod token;

pub use bearer::{Bearer, BearerProblem, BearerRules, Bearers, KeysProblem};
pub use password::{
    DEFAULT_ITERATIONS, MAX_ITERATIONS, MIN_ITERATIONS, PasswordProblem, SaltedPassword, credential_of,
    credential_of_salted, is_password_of, salted_password,
};
pub use random::{random_id, random_salt};
pub use sasl::{
    AuthError, Binding, ClientError, Credentials, DelegationToken, Done, Mechanism, SaslClient, SaslServer,
    Step, Strangers, UnknownMechanism, check_password,
};
pub use secret::Secret;
pub use tls::{
    CertificateDates, ClientAuth, ClientTls, DevFiles, Identity, LinkSettings, LinkTls, Live, Loaded,
    PrincipalRules, Protocols, RuleProblem, ServerConfigs, ServerTls, Source, TlsError, TlsSettings,
    TrustStore, UnknownClientAuth, make_dev_certificates,
};
pub use token::{TokenKey, credential_of_token};
