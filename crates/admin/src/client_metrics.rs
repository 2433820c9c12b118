//! `chronik client-metrics`: lists, sets and deletes subscriptions to the metrics of clients (KIP-714).

use std::process::ExitCode;

use anyhow::ensure;
use chronik_client::{Client, ConfigOwner};
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use serde::Serialize;
use serde_json::json;

use crate::connect::{self, ConnectArgs};
use crate::{arg_parsers, output};

const EXAMPLES: &str = "Examples:
  chronik client-metrics set producers --metrics org.apache.kafka.producer. --interval 30s --match 'client_id=shop-.*'
  chronik client-metrics list
  chronik client-metrics delete producers";

/// The configs of a subscription.
const METRICS: &str = "metrics";
const INTERVAL: &str = "interval.ms";
const MATCH: &str = "match";

/// Arguments of `chronik client-metrics`.
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub struct ClientMetricsArgs {
    #[command(flatten)]
    cluster: ConnectArgs,
    #[command(subcommand)]
    action: ClientMetricsCommand,
}

#[derive(Subcommand)]
enum ClientMetricsCommand {
    /// List the subscriptions
    List,
    /// Create a subscription, or replace it as a whole
    Set {
        /// The subscription's name
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        name: String,
        /// Prefixes of metric names, or * for all metrics
        #[arg(long, required = true, value_name = "PREFIX", value_delimiter = ',', value_parser = prefix)]
        metrics: Vec<String>,
        /// How often clients push, from 100ms to 1h
        #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = arg_parsers::period_ms)]
        interval: i64,
        /// Only clients that match all of these, such as 'client_id=shop-.*' [default: all clients]
        #[arg(long = "match", value_name = "SELECTOR=REGEX", value_parser = pattern)]
        patterns: Vec<String>,
    },
    /// Delete a subscription
    Delete {
        /// The subscription's name
        name: String,
    },
}

#[derive(Default, Serialize)]
struct MetricsSubscription {
    name: String,
    metrics: Vec<String>,
    interval_ms: i64,
    #[serde(rename = "match")]
    patterns: Vec<String>,
}

fn prefix(text: &str) -> Result<String, &'static str> {
    match text.trim() {
        "" => Err("expected a prefix such as org.apache.kafka.producer., or * for all metrics"),
        prefix if prefix != "*" && prefix.contains('*') => Err("a prefix has no wildcard: omit the *"),
        prefix => Ok(prefix.to_owned()),
    }
}

fn pattern(text: &str) -> Result<String, &'static str> {
    match text.contains(',') {
        true => Err(
            "a pattern cannot contain a comma: repeat --match for each selector, and write a literal comma as \\x2c",
        ),
        false => Ok(text.trim().to_owned()),
    }
}

/// Runs the command.
pub fn run(args: &ClientMetricsArgs) -> ExitCode {
    let cluster = &args.cluster;
    connect::run(async {
        match &args.action {
            ClientMetricsCommand::List => print(cluster, &list(&cluster.connect().await?).await?),
            ClientMetricsCommand::Set { name, metrics, interval, patterns } => {
                let (name, metrics, patterns) = (name.clone(), metrics.clone(), patterns.clone());
                set(cluster, MetricsSubscription { name, metrics, interval_ms: *interval, patterns }).await?;
            }
            ClientMetricsCommand::Delete { name } => delete(cluster, name).await?,
        }
        Ok(ExitCode::SUCCESS)
    })
}

async fn list(client: &Client) -> anyhow::Result<Vec<MetricsSubscription>> {
    let (mut names, mut all) = (client.metrics_subscriptions().await?, Vec::new());
    names.sort();
    for name in names {
        let configs = client.configs(ConfigOwner::Subscription(&name), None).await?;
        let value = |key| {
            configs
                .iter()
                .find(|config| config.name == key)
                .and_then(|config| config.value.as_deref())
                .unwrap_or_default()
        };
        let items = |key| {
            value(key).split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
        };
        let interval_ms = value(INTERVAL).trim().parse()?;
        all.push(MetricsSubscription { metrics: items(METRICS), interval_ms, patterns: items(MATCH), name });
    }
    Ok(all)
}

async fn set(cluster: &ConnectArgs, subscription: MetricsSubscription) -> anyhow::Result<()> {
    let mut set = vec![
        (METRICS.to_owned(), subscription.metrics.join(",")),
        (INTERVAL.to_owned(), subscription.interval_ms.to_string()),
    ];
    let mut unset = Vec::new();
    match subscription.patterns.is_empty() {
        true => unset.push(MATCH.to_owned()),
        false => set.push((MATCH.to_owned(), subscription.patterns.join(","))),
    }
    let client = cluster.connect_to_change().await?;
    client.alter_configs(ConfigOwner::Subscription(&subscription.name), &set, &unset, false).await?;
    match cluster.json {
        true => output::json(&subscription),
        false => print(cluster, &[subscription]),
    }
    Ok(())
}

async fn delete(cluster: &ConnectArgs, name: &str) -> anyhow::Result<()> {
    let client = cluster.connect_to_change().await?;
    ensure!(
        client.metrics_subscriptions().await?.iter().any(|other| other == name),
        "subscription {name} does not exist; `chronik client-metrics list` shows all"
    );
    let unset = [METRICS, INTERVAL, MATCH].map(str::to_owned);
    client.alter_configs(ConfigOwner::Subscription(name), &[], &unset, false).await?;
    match cluster.json {
        true => output::json(&json!({ "deleted": name })),
        false => output::line(&format!("deleted subscription {name}")),
    }
    Ok(())
}

fn print(cluster: &ConnectArgs, subscriptions: &[MetricsSubscription]) {
    if cluster.json {
        return output::json(&subscriptions);
    }
    let joined = |items: &[String]| output::or_dash((!items.is_empty()).then(|| items.join(",")));
    let row = |one: &MetricsSubscription| {
        [one.name.clone(), joined(&one.metrics), one.interval_ms.to_string(), joined(&one.patterns)]
    };
    output::table(["NAME", "METRICS", "INTERVAL-MS", "MATCH"], subscriptions.iter().map(row));
}
