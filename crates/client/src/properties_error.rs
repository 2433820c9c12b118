//! The error for unusable client properties.

use chronik_auth::TlsError;

/// Why a client properties file is unusable.
#[derive(Debug, thiserror::Error)]
pub enum PropertiesError {
    /// The file is not in properties format.
    #[error("invalid properties file: {0}")]
    Form(String),
    /// A property has an unsupported value.
    #[error("{name} = {value}: {problem}")]
    Value {
        /// The property.
        name: &'static str,
        /// The value, which is never a secret.
        value: String,
        /// The remedy.
        problem: String,
    },
    /// A required property is missing.
    #[error("{0}")]
    Missing(&'static str),
    /// A property appears to name the cluster, but `bootstrap.servers` has no value.
    #[error("{0} names no usable brokers: set bootstrap.servers=HOST:PORT, or pass --bootstrap-server")]
    NoServers(String),
    /// A property is unusable, and its value may be a secret.
    #[error("{name}: {problem}")]
    Invalid {
        /// The property.
        name: String,
        /// The cause and the remedy.
        problem: String,
    },
    /// A certificate, key or store is unusable.
    #[error(transparent)]
    Tls(#[from] TlsError),
}

impl PropertiesError {
    pub(crate) fn invalid(name: &str, problem: &str) -> Self {
        Self::Invalid { name: name.to_owned(), problem: problem.to_owned() }
    }
}
