//! GSSAPI: the calls that may wait for the KDC.

use std::sync::Arc;

use chronik_auth::{KerberosError, KerberosLogin};
use tokio::sync::Mutex;

/// A client's Kerberos credentials, shared by its connections.
#[derive(Debug)]
pub struct KerberosTickets {
    pub(crate) login: KerberosLogin,
    /// Connections reuse the tickets of the first one, and an unreachable KDC blocks only one thread.
    turn: Arc<Mutex<()>>,
}

impl KerberosTickets {
    pub(crate) fn new(login: KerberosLogin) -> Self {
        Self { login, turn: Arc::default() }
    }

    /// Runs `work` for the host of `HOST:PORT` on a blocking thread.
    pub(crate) async fn for_broker<T: Send + 'static>(
        self: &Arc<Self>,
        address: &str,
        work: fn(&KerberosLogin, &str) -> Result<T, KerberosError>,
    ) -> Result<T, String> {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let (host, tickets) = (host.trim_matches(['[', ']']).to_owned(), self.clone());
        let turn = self.turn.clone().lock_owned().await;
        let result = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            work(&tickets.login, &host)
        });
        result.await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
    }
}
