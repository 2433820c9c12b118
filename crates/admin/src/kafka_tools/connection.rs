//! Connects as Kafka's scripts do: with their flags, their retries and their wording of errors.

use std::time::{Duration, Instant};

use chronik_client::{Client, ClientError};
use clap::Args;

use crate::connect::{self, ConnectArgs};
use crate::output;

/// The hints that name flags of `chronik`, and their wording for the scripts.
const HINTS: [(&str, &str); 6] = [
    (", or pass --ca and --user", ""),
    (
        "TLS (--ca) or authentication (--user)",
        "TLS or authentication (security.protocol in --command-config)",
    ),
    ("pass --ca or a client", "pass a client"),
    ("(--compression zstd)", "(compression.type=zstd in --command-config)"),
    ("; --raw sends", "; `chronik produce --raw` sends"),
    ("pass --raw to", "use `chronik produce --raw` to"),
];

/// The pause between attempts to reach a cluster that may be starting.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// Kafka's connection flags. Their names differ between scripts and versions.
#[derive(Args)]
pub(super) struct ToolConnection {
    /// Bootstrap servers
    #[arg(long, short, value_name = "HOST:PORT[,...]", aliases = ["broker-list", "bootstrap-controller"])]
    bootstrap_server: String,
    /// Client properties file
    #[arg(long, short, value_name = "FILE", aliases = ["producer.config", "consumer.config"])]
    command_config: Option<String>,
}

/// Parses the arguments of a command of `chronik`.
pub(super) fn parse_flags<T: Args>(flags: Vec<String>) -> anyhow::Result<T> {
    let command = T::augment_args(clap::Command::new("chronik").no_binary_name(true));
    Ok(T::from_arg_matches(&command.try_get_matches_from(flags)?)?)
}

pub(super) fn error_text(error: &anyhow::Error) -> String {
    HINTS.iter().fold(connect::error_text(error), |text, (hint, reworded)| text.replace(hint, reworded))
}

impl ToolConnection {
    /// Returns the equivalent flags of `chronik`.
    pub(super) fn flags(&self) -> Vec<String> {
        // Java resolves an empty host to loopback.
        let with_host = |server: &str| match server.trim().rsplit_once(':') {
            Some((scheme, port)) if scheme.is_empty() || scheme.ends_with("://") => {
                format!("{scheme}localhost:{port}")
            }
            _ => server.to_owned(),
        };
        let servers: Vec<_> = self.bootstrap_server.split(',').map(with_host).collect();
        let mut flags = vec![format!("--bootstrap-server={}", servers.join(","))];
        flags.extend(self.command_config.iter().map(|path| format!("--command-config={path}")));
        flags
    }

    pub(super) fn cluster(&self) -> anyhow::Result<ConnectArgs> {
        let mut cluster: ConnectArgs = parse_flags(self.flags())?;
        cluster.is_kafka_script = true;
        Ok(cluster)
    }

    /// Retries until the timeout, like Kafka's admin client. Init containers rely on that to wait for the broker.
    pub(super) async fn connect(&self) -> anyhow::Result<Client> {
        let cluster = self.cluster()?;
        wait_for_brokers(&cluster, 1, cluster.timeout()).await
    }
}

/// Connects as soon as the cluster has `count` brokers.
pub(super) async fn wait_for_brokers(
    cluster: &ConnectArgs,
    count: usize,
    timeout: Duration,
) -> anyhow::Result<Client> {
    // Invalid settings are not retried.
    cluster.security()?;
    let attempt = async || -> anyhow::Result<Client> {
        let client = cluster.connect().await?;
        let found = client.metadata(Some(&[]), false).await?.brokers.len();
        anyhow::ensure!(found >= count, "{found} of {count} brokers are running");
        Ok(client)
    };
    let is_rejected =
        |error: &anyhow::Error| matches!(error.downcast_ref(), Some(ClientError::Authentication { .. }));
    let (started, mut is_first) = (Instant::now(), true);
    loop {
        match attempt().await {
            Err(error) if !is_rejected(&error) && started.elapsed() < timeout => {
                if std::mem::take(&mut is_first) {
                    output::warning(&format!("retrying for {timeout:?}: {}", error_text(&error)));
                }
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            outcome => return outcome,
        }
    }
}
