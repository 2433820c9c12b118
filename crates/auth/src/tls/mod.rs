//! TLS: builds rustls configurations from settings, and maps certificates to principals.

mod algorithms;
mod certificate;
mod config;
mod contents;
mod der;
mod dev;
mod ec_key;
mod error;
mod export;
mod groups;
mod identity;
mod jks;
mod link;
mod live;
mod names;
mod pem;
mod pkcs12;
mod principal;
mod settings;
mod source;
mod store;
mod trust;
mod verifier;
mod version1;

pub use certificate::CertificateDates;
pub use dev::{DevFiles, make_dev_certificates};
pub use error::TlsError;
pub use groups::ServerConfigs;
pub use link::{LinkTls, LinkTlsSettings};
pub use live::{LoadedTls, ReloadableTls, TlsSettings};
pub use principal::{PrincipalRules, RuleProblem};
pub use settings::{ClientAuth, ClientTls, Protocols, ServerTls, TlsIdentity, TrustStore, UnknownClientAuth};
pub use source::TlsSource;
