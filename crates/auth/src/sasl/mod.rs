//! The client and server sides of SASL authentication, without I/O.

mod aws_msk;
mod binding;
mod client;
mod credentials;
mod error;
mod gssapi;
mod identity;
mod mechanism;
mod oauthbearer;
mod plain;
mod scram;
mod server;

pub use aws_msk::MskSigner;
pub use binding::Binding;
pub use client::SaslClient;
pub use credentials::{Credentials, DelegationToken, MockCredentials};
pub use error::{AuthError, SaslClientError};
pub use mechanism::{Mechanism, UnknownMechanism};
pub use oauthbearer::bearer_token_in;
pub use plain::check_password;
pub use server::{SaslServer, SaslStep, SaslSuccess};

/// Longer messages are rejected without being parsed; Kafka's `sasl.server.max.receive.size`.
const MAX_MESSAGE_BYTES: usize = 512 * 1024;
