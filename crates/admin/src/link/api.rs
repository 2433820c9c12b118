//! Requests to the routes under `/v1/links`.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, anyhow};
use chronik_client::{HttpError, HttpMethod, Security, get_json, request_json};
use chronik_status::{LinkList, LinkStatus};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::connect::ConnectArgs;
use crate::output;

const LINKS_PATH: &str = "/v1/links";

/// The default timeout of a request that waits for the source. It exceeds the node's.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(190);

/// The node that a command sends its requests to.
pub struct LinkApi<'a> {
    pub connect: &'a ConnectArgs,
    security: Security,
    server: String,
}

impl<'a> LinkApi<'a> {
    /// Selects the first bootstrap server that responds, or else the last one. A change is thus sent only once.
    pub async fn select(connect: &'a ConnectArgs) -> anyhow::Result<Self> {
        let (security, mut servers) = (connect.security()?, connect.servers()?);
        let last = servers.pop().context("no bootstrap server is given")?;
        for server in servers {
            let probe = get_json::<LinkList>(&security, &server, LINKS_PATH, connect.http_limit()).await;
            if probe.err().is_none_or(|error| error.is_denial()) {
                return Ok(Self { connect, security, server });
            }
        }
        Ok(Self { connect, security, server: last })
    }

    pub async fn list(&self) -> Result<LinkList, HttpError> {
        get_json(&self.security, &self.server, LINKS_PATH, self.connect.timeout()).await
    }

    /// Valid names and topic patterns need no escaping in a URL.
    pub async fn status(
        &self,
        name: &str,
        topics: &[String],
        partitions: bool,
    ) -> Result<LinkStatus, HttpError> {
        let path = format!("{LINKS_PATH}/{name}?topics={}&partitions={partitions}", topics.join(","));
        get_json(&self.security, &self.server, &path, self.connect.timeout()).await
    }

    /// Sends a change that may wait for the source. `path` follows `/v1/links`.
    pub async fn change<T: DeserializeOwned>(
        &self,
        method: HttpMethod,
        path: &str,
        body: &impl Serialize,
    ) -> anyhow::Result<T> {
        self.change_within(method, path, body, self.connect.long_timeout(SOURCE_TIMEOUT)).await
    }

    /// Like [`Self::change`], with another timeout.
    pub async fn change_within<T: DeserializeOwned>(
        &self,
        method: HttpMethod,
        path: &str,
        body: &impl Serialize,
        limit: Duration,
    ) -> anyhow::Result<T> {
        self.connect.name_cluster(None)?;
        output::progress("waiting for the cluster");
        let path = format!("{LINKS_PATH}{path}");
        let response = request_json(&self.security, &self.server, method, &path, body, limit).await;
        output::progress("");
        response.map_err(|error| match error {
            HttpError::TimedOut { .. } | HttpError::NotHttp { .. } | HttpError::Unreadable { .. } => {
                anyhow!("{error}\na change that has reached the node continues: see `chronik link status`")
            }
            error => error.into(),
        })
    }

    /// Returns whether requests leave this machine without TLS.
    pub fn is_unencrypted(&self) -> bool {
        let is_local = self.server.starts_with("localhost:")
            || self.server.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback());
        !is_local && self.connect.settings().is_ok_and(|settings| settings.security.tls.is_none())
    }

    /// Prints a response as JSON with `--json`, and otherwise `text`.
    pub fn print(&self, response: &impl Serialize, text: &str) {
        if self.connect.json {
            output::json(response);
        } else {
            output::print(text);
        }
    }
}
