//! A server under comparison.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use chronik_client::{Client, ClientOptions, To};
use chronik_kafka_comparison::Versions;
use chronik_protocol::Str;
use chronik_protocol::messages::alter_client_quotas::{
    AlterClientQuotasRequest, QuotaChange, QuotaChanges, QuotaEntity,
};
use chronik_protocol::messages::consumer_group_describe::ConsumerGroupDescribeRequest;
use chronik_protocol::messages::delete_groups::DeleteGroupsRequest;
use chronik_protocol::messages::describe_client_quotas::{DescribeClientQuotasRequest, QuotaComponent};
use chronik_protocol::messages::describe_transactions::DescribeTransactionsRequest;
use chronik_protocol::messages::init_producer_id::InitProducerIdRequest;
use chronik_protocol::messages::streams_group_describe::StreamsGroupDescribeRequest;

use crate::assignments::TargetHistory;
use crate::lines::Line;
use crate::namespace::Namespace;
use crate::requests::{GROUPS, STREAMS_TOPIC, TOPICS, TRANSACTIONS};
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
const MAX_ATTEMPTS: usize = 200;

pub struct Server {
    name: &'static str,
    client: Client,
    pub versions: Versions,
    pub namespace: Namespace,
    pub targets: TargetHistory,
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
        let server = Self {
            name,
            client,
            versions,
            namespace: Namespace::new("none.".to_owned()),
            targets: TargetHistory::default(),
        };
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

    /// Starts a history. The group with the empty id cannot have a prefix, so it is deleted instead.
    pub async fn start_history(&mut self, prefix: String) -> Result<()> {
        (self.namespace, self.targets) = (Namespace::new(prefix), TargetHistory::default());
        self.client.send(To::Any, &DeleteGroupsRequest { groups_names: vec![Str::EMPTY] }).await?;
        Ok(())
    }

    /// Sends a request, and retries it on transient errors and until its response is final.
    pub async fn send(&mut self, template: &RequestTemplate, version: i16) -> Exchange {
        let mut tries = 1;
        loop {
            let exchange = template.send(&self.client, &mut self.namespace, version).await;
            let is_transient = |line: &Line| TRANSIENT_ERRORS.contains(&line.value.as_str());
            let is_final = !exchange.response.iter().any(is_transient) && (template.is_final)(&exchange);
            if is_final || tries >= MAX_ATTEMPTS {
                return exchange;
            }
            tries += 1;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until the broker has applied all metadata changes that it has acknowledged.
    ///
    /// Kafka publishes each metadata update on one thread: first to the cache that responses are built from, and
    /// then to logs and coordinators. So once two successive changes are visible, all earlier ones are in effect.
    pub async fn wait_for_metadata(&self) -> Result<()> {
        let (entity_type, name) = (Str::from_static("client-id"), self.namespace.name("barrier"));
        let entity = vec![QuotaEntity { entity_type: entity_type.clone(), entity_name: Some(name.clone()) }];
        let components = vec![QuotaComponent { entity_type, match_type: 0, match_name: Some(name) }];
        let describe = DescribeClientQuotasRequest { components, strict: true };
        let started = Instant::now();
        for remove in [false, true] {
            let ops = vec![QuotaChange { key: Str::from_static("producer_byte_rate"), value: 1e9, remove }];
            let entries = vec![QuotaChanges { entity: entity.clone(), ops }];
            self.client.send(To::Any, &AlterClientQuotasRequest { entries, validate_only: false }).await?;
            while self.client.send(To::Any, &describe).await?.entries.unwrap_or_default().is_empty() != remove
            {
                ensure!(started.elapsed() < TIMEOUT, "timed out waiting for {} to apply metadata", self.name);
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// Returns the existing topics, each with its number of partitions that have a leader.
    pub async fn topics(&mut self) -> Result<Vec<(String, usize)>> {
        let names: Vec<Str> =
            TOPICS.iter().chain(&[STREAMS_TOPIC]).map(|name| self.namespace.name(name)).collect();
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

    /// Records the current target assignments of the history's consumer and Streams groups.
    pub async fn record_targets(&mut self) -> Result<()> {
        let group_ids = self.namespace.names(&GROUPS);
        let consumer = ConsumerGroupDescribeRequest { group_ids: group_ids.clone(), ..Default::default() };
        let streams = StreamsGroupDescribeRequest { group_ids, ..Default::default() };
        let mut targets = Vec::new();
        let mut add = |group: &str, member: &str, source: &str, indexes: &[i32]| {
            let target = |index: &i32| ((group.to_owned(), source.to_owned(), *index), member.to_owned());
            targets.extend(indexes.iter().map(target));
        };
        for group in self.client.send(To::Any, &consumer).await?.groups {
            for member in group.members {
                for topic in member.target_assignment.topic_partitions {
                    add(&group.group_id, &member.member_id, &topic.topic_name, &topic.partitions);
                }
            }
        }
        for group in self.client.send(To::Any, &streams).await?.groups {
            for member in group.members {
                for tasks in member.target_assignment.active_tasks {
                    add(&group.group_id, &member.member_id, &tasks.subtopology_id, &tasks.partitions);
                }
            }
        }
        self.targets.record(targets);
        Ok(())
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
