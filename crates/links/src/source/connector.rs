//! Turns a link's servers and properties into a client.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::KafkaApi;
use chronik_client::{ClientOptions, ClientProperties};

use super::cluster::Source;
use super::connection::{SourceDialer, SourceResolver};
use super::error::{SourceError, SourceErrorKind, SourceResult};

/// The timeout for each step of connecting.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// Creates the clients of sources. The default uses the network.
#[derive(Clone, Default)]
pub struct SourceConnector {
    resolver: Option<SourceResolver>,
}

impl SourceConnector {
    /// Reaches sources in this process. For each connection, `resolve` maps a bootstrap address to its cluster.
    pub fn within(resolve: impl Fn(&str) -> Option<Arc<dyn KafkaApi>> + Send + Sync + 'static) -> Self {
        Self { resolver: Some(Arc::new(resolve)) }
    }

    /// Creates the client of a link's source, without connecting. It accepts only the cluster `cluster_id`, or
    /// otherwise the first cluster that it reaches.
    ///
    /// # Errors
    /// [`SourceErrorKind::Settings`], also for a property that names a file, a class or a config provider.
    pub fn source(
        &self,
        link_name: &str,
        servers: &str,
        properties: impl IntoIterator<Item = (String, String)>,
        cluster_id: Option<&str>,
    ) -> SourceResult<Source> {
        // The parser's error would quote a password.
        if servers.contains('@') {
            return Err(invalid(
                "a server contains \"@\": use HOST:PORT, and put credentials in the properties",
            ));
        }
        let bootstrap = chronik_base::parse_servers(servers).map_err(invalid)?;
        let (settings, registry) =
            ClientProperties::from_pairs(properties).inline_settings().map_err(invalid)?;
        // This may read the operating system's trust store.
        let security = chronik_tasks::block_in_place(|| settings.load()).map_err(invalid)?;
        let options = ClientOptions {
            bootstrap: servers.to_owned(),
            client_id: format!("chronik-link-{link_name}"),
            connect_timeout: CONNECT_TIMEOUT,
            request_timeout: REQUEST_TIMEOUT,
            security,
        };
        Ok(Source::new(SourceDialer::new(options, bootstrap, self.resolver.clone(), cluster_id), registry))
    }
}

impl fmt::Debug for SourceConnector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SourceConnector").field("is_in_process", &self.resolver.is_some()).finish()
    }
}

fn invalid(problem: impl fmt::Display) -> SourceError {
    SourceError::new(SourceErrorKind::Settings, problem)
}
