//! A server that takes part.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use chronik_client::{Client, ClientOptions, To};
use chronik_kafka_comparison::Versions;
use chronik_protocol::Str;
use chronik_protocol::messages::describe_transactions::DescribeTransactionsRequest;
use chronik_protocol::messages::init_producer_id::InitProducerIdRequest;

use crate::question::{Exchange, Question};
use crate::questions::{TOPICS, TRANSACTIONS};
use crate::shown::Line;
use crate::world::World;

/// How long a server may take for what it does after it has answered.
const PATIENCE: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(5);
/// What a server answers while it is about to do something.
const PASSES: [&str; 6] = [
    "COORDINATOR_LOAD_IN_PROGRESS",
    "COORDINATOR_NOT_AVAILABLE",
    "NOT_COORDINATOR",
    "CONCURRENT_TRANSACTIONS",
    "LEADER_NOT_AVAILABLE",
    "REQUEST_TIMED_OUT",
];
/// So often a question is asked again for that.
const TRIES: usize = 60;

pub struct Side {
    name: &'static str,
    client: Client,
    pub versions: Versions,
    pub world: World,
}

impl Side {
    pub async fn open(name: &'static str, address: &str) -> Result<Self> {
        let options = ClientOptions {
            bootstrap: address.to_owned(),
            request_timeout: Duration::from_secs(10),
            ..ClientOptions::default()
        };
        let client = Client::connect(options).await.with_context(|| format!("connecting to {name}"))?;
        let versions = Versions::ask(name, &client).await?;
        let side = Self { name, client, versions, world: World::new("none.".to_owned()) };
        side.begin().await?;
        Ok(side)
    }

    /// Has the server make what it makes for the first group and the first transaction.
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
            ensure!(started.elapsed() < PATIENCE, "{} has no coordinators", self.name);
            tokio::time::sleep(POLL).await;
        }
    }

    /// Asks, again and again while the server is about to do something.
    pub async fn ask(&mut self, question: &Question, version: i16) -> Exchange {
        let mut tries = 1;
        loop {
            let exchange = question.ask(&self.client, &mut self.world, version).await;
            let passes = |line: &Line| PASSES.contains(&line.value.as_str());
            if tries >= TRIES || !exchange.answer.iter().any(passes) {
                return exchange;
            }
            tries += 1;
            tokio::time::sleep(POLL).await;
        }
    }

    /// What there is by now: each topic's count of partitions that have a leader.
    pub async fn topics(&mut self) -> Result<Vec<(String, usize)>> {
        let names: Vec<Str> = TOPICS.iter().map(|name| self.world.name(name)).collect();
        let names: Vec<&str> = names.iter().map(|name| &**name).collect();
        let answer = self.client.metadata(Some(&names), false).await?;
        let mut there = Vec::new();
        for topic in answer.topics.iter().filter(|topic| topic.error_code == 0) {
            let name = topic.name.as_deref().unwrap_or_default();
            self.world.learn_topic(name, topic.topic_id);
            let led = topic.partitions.iter().filter(|partition| partition.leader_id >= 0).count();
            there.push((self.world.without_own_names(name), led));
        }
        there.sort();
        Ok(there)
    }

    /// Waits until no transaction is about to end.
    pub async fn end_transactions(&self) -> Result<()> {
        let request = DescribeTransactionsRequest {
            transactional_ids: TRANSACTIONS.iter().map(|id| self.world.name(id)).collect(),
        };
        let started = Instant::now();
        loop {
            let states = self.client.send(To::Any, &request).await?.transaction_states;
            if !states.iter().any(|state| state.transaction_state.starts_with("Prepare")) {
                return Ok(());
            }
            ensure!(started.elapsed() < PATIENCE, "a transaction of {} does not end", self.name);
            tokio::time::sleep(POLL).await;
        }
    }
}
