//! The options of a client and of its connections.

use std::time::Duration;

use crate::Security;

/// Connection options.
#[derive(Clone, Debug)]
pub struct ClientOptions {
    /// The bootstrap servers, `HOST:PORT[,HOST:PORT...]`.
    pub bootstrap: String,
    /// The client id.
    pub client_id: String,
    /// The timeout for connecting and for the first response.
    pub connect_timeout: Duration,
    /// The timeout for a response, and for retries after retriable errors (leader election, coordinator loading).
    pub request_timeout: Duration,
    /// TLS and SASL settings.
    pub security: Security,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self {
            bootstrap: "localhost:9092".into(),
            client_id: "chronik".into(),
            connect_timeout: Duration::from_secs(5),
            request_timeout: Duration::from_secs(30),
            security: Security::default(),
        }
    }
}
