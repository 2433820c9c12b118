//! A server under comparison.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use chronik_client::{Client, ClientOptions, To};
use chronik_kafka_comparison::Versions;
use chronik_protocol::Str;
use chronik_protocol::messages::describe_transactions::DescribeTransactionsRequest;
use chronik_protocol::messages::init_producer_id::InitProducerIdRequest;

use crate::lines::Line;
use crate::namespace::Namespace;
use crate::requests::{TOPICS, TRANSACTIONS};
use crate::template::{Exchange, RequestTemplate};

/// How long a server may take to finish work after responding.
const TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Transient errors, on which a request is retried.
const TRANSIENT_ERRORS: [&str; 6] = [
    "COORDINATOR_LOAD_IN_PROGRESS",
    "COORDINATOR_NOT_AVAILABLE",
    "NOT_COORDINATOR",
    "CONCURRENT_TRANSACTIONS",
    "LEADER_NOT_AVAILABLE",
    "REQUEST_TIMED_OUT",
];
/// The maximum number of attempts per request.
const MAX_ATTEMPTS: usize = 60;

pub struct Server {
    name: &'static str,
    client: Client,
    pub versions: Versions,
    pub namespace: Namespace,
}

impl Server {
    pub async fn open(name: &'static str, address: &str) -> Result<Self> {
        let options = ClientOptions {
            bootstrap: address.to_owned(),
            request_timeout: Duration::from_secs(10),
            ..ClientOptions::default()
        };
        let client = Client::connect(options).await.with_context(|| format!("connecting to {name}"))?;
        let versions = Versions::send(name, &client).await?;
        let server = Self { name, client, versions, namespace: Namespace::new("none.".to_owned()) };
        server.begin().await?;
        Ok(server)
    }

    /// Makes the server create its internal topics for groups and transactions.
    async fn begin(&self) -> Result<()> {
        let request = InitProducerIdRequest {
            transactional_id: Some(Str::from_static("first")),
            transaction_timeout_ms: 1_000,
            ..Default::default()
        };
        let started = Instant::now();
        loop {
            self.client.coordinator("first").await?;
            if self.client.send(To::Transaction("first"), &request).await?.error_code == 0 {
                return Ok(());
            }
            ensure!(started.elapsed() < TIMEOUT, "timed out waiting for the coordinators of {}", self.name);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Sends a request, and retries it on transient errors.
    pub async fn send(&mut self, template: &RequestTemplate, version: i16) -> Exchange {
        let mut tries = 1;
        loop {
            let exchange = template.send(&self.client, &mut self.namespace, version).await;
            let is_transient = |line: &Line| TRANSIENT_ERRORS.contains(&line.value.as_str());
            if tries >= MAX_ATTEMPTS || !exchange.response.iter().any(is_transient) {
                return exchange;
            }
            tries += 1;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the existing topics, each with its number of partitions that have a leader.
    pub async fn topics(&mut self) -> Result<Vec<(String, usize)>> {
        let names: Vec<Str> = TOPICS.iter().map(|name| self.namespace.name(name)).collect();
        let names: Vec<&str> = names.iter().map(|name| &**name).collect();
        let response = self.client.metadata(Some(&names), false).await?;
        let mut there = Vec::new();
        for topic in response.topics.iter().filter(|topic| topic.error_code == 0) {
            let name = topic.name.as_deref().unwrap_or_default();
            self.namespace.learn_topic(name, topic.topic_id);
            let led = topic.partitions.iter().filter(|partition| partition.leader_id >= 0).count();
            there.push((self.namespace.without_own_names(name), led));
        }
        there.sort();
        Ok(there)
    }

    /// Waits until no transaction is being completed.
    pub async fn end_transactions(&self) -> Result<()> {
        let request = DescribeTransactionsRequest {
            transactional_ids: TRANSACTIONS.iter().map(|id| self.namespace.name(id)).collect(),
        };
        let started = Instant::now();
        loop {
            let states = self.client.send(To::Any, &request).await?.transaction_states;
            if !states.iter().any(|state| state.transaction_state.starts_with("Prepare")) {
                return Ok(());
            }
            ensure!(
                started.elapsed() < TIMEOUT,
                "timed out waiting for {} to complete a transaction",
                self.name
            );
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
