//! A server under comparison, with its users, topics and groups.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use chronik_access::ScramMechanism;
use chronik_auth::{DEFAULT_ITERATIONS, Mechanism, Secret, random_salt, salted_password};
use chronik_base::{ErrorCode, Uuid};
use chronik_client::{Client, ClientOptions, Login, Security, To};
use chronik_kafka_comparison::{Topics, Versions};
use chronik_protocol::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, ScramCredentialUpsertion,
};
use chronik_protocol::messages::create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use chronik_protocol::messages::delete_groups::DeleteGroupsRequest;
use chronik_protocol::messages::delete_topics::{DeleteTopicState, DeleteTopicsRequest};
use chronik_protocol::messages::describe_transactions::DescribeTransactionsRequest;
use chronik_protocol::messages::find_coordinator::FindCoordinatorRequest;
use chronik_protocol::messages::metadata::MetadataResponseTopic;
use chronik_protocol::{ApiKey, Str};

use crate::acl_set::{self, AclSet};
use crate::case::{Case, Outcome};
use crate::cases::{
    EXISTING, NEW, REQUESTED, STATEFUL_GROUP, SUBSCRIBED, VICTIM, alter_share_offsets, commit, consumer_join,
    init_producer_id, share_join, streams_join,
};

/// The superuser.
pub const ADMIN: &str = "admin";
/// The users that are subject to ACLs.
pub const USERS: [&str; 2] = ["alice", "bob"];
/// How long a change may take to propagate within a server.
const TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// How often the groups' members rejoin, so that their sessions do not expire.
const REJOIN_INTERVAL: Duration = Duration::from_secs(10);
/// Partitions per topic. The groups have offsets only for the first.
const PARTITIONS: i32 = 2;

pub struct Server {
    pub name: &'static str,
    admin: Client,
    users: Vec<(&'static str, Client)>,
    pub versions: Versions,
    topics: Topics,
    joined_at: Instant,
}

/// A server's address and credentials.
pub struct Endpoint<'a> {
    pub address: &'a str,
    pub mechanism: Mechanism,
    pub password: &'a Secret,
}

impl Endpoint<'_> {
    async fn connect(&self, user: &str) -> Result<Client> {
        let login = Login::new(self.mechanism, user, self.password.clone());
        let security = Security::new(None, Some(login))?;
        let options =
            ClientOptions { bootstrap: self.address.to_owned(), security, ..ClientOptions::default() };
        Client::connect(options).await.with_context(|| format!("connecting to {} as {user}", self.address))
    }
}

impl Server {
    /// Connects as every user, and creates the topics and groups that the cases use. With `creates_users`, also creates
    /// the users.
    pub async fn open(name: &'static str, endpoint: Endpoint<'_>, creates_users: bool) -> Result<Self> {
        let admin = endpoint.connect(ADMIN).await?;
        if creates_users {
            for user in USERS {
                create_user(&admin, user, endpoint.password).await?;
            }
        }
        let mut users = Vec::new();
        for user in USERS {
            users.push((user, endpoint.connect(user).await?));
        }
        let versions = Versions::send(name, &admin).await?;
        let mut server =
            Self { name, admin, users, versions, topics: Topics::default(), joined_at: Instant::now() };
        server.create_topics(None).await?;
        server.create_groups().await?;
        server.join_groups().await?;
        server.begin_producer_ids().await?;
        server.begin_transactions().await?;
        Ok(server)
    }

    /// Waits until the server has allocated its first block of producer ids.
    async fn begin_producer_ids(&self) -> Result<()> {
        let started = Instant::now();
        while self.admin.send(To::Any, &init_producer_id()).await?.error_code != 0 {
            ensure!(
                started.elapsed() < TIMEOUT,
                "timed out waiting for {} to allocate producer ids",
                self.name
            );
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Waits for the transaction state topic, which the first coordinator lookup creates.
    async fn begin_transactions(&self) -> Result<()> {
        const OF_TRANSACTIONS: i8 = 1;
        let ids: Vec<Str> = REQUESTED.map(Str::from_static).into();
        let find = FindCoordinatorRequest {
            key_type: OF_TRANSACTIONS,
            coordinator_keys: ids.clone(),
            ..Default::default()
        };
        let describe = DescribeTransactionsRequest { transactional_ids: ids };
        let started = Instant::now();
        loop {
            let found = self.admin.send(To::Any, &find).await?.coordinators;
            let described = self.admin.send(To::Any, &describe).await?.transaction_states;
            let is_unknown = |code: i16| code == ErrorCode::TransactionalIdNotFound.code();
            if found.iter().all(|one| one.error_code == 0)
                && described.iter().all(|one| is_unknown(one.error_code))
            {
                return Ok(());
            }
            ensure!(
                started.elapsed() < TIMEOUT,
                "timed out waiting for the transaction coordinators of {}",
                self.name
            );
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Creates missing topics and records all topic ids. `deleted` is the id of a deleted topic that the server may
    /// still report.
    async fn create_topics(&mut self, deleted: Option<Uuid>) -> Result<()> {
        let names: Vec<&str> = EXISTING.into_iter().chain([VICTIM]).collect();
        // The records have old timestamps and must not expire.
        let retention = CreatableTopicConfig {
            name: Str::from_static("retention.ms"),
            value: Some(Str::from_static("-1")),
        };
        let topic = |name: &&str| CreatableTopic {
            name: Str::from(*name),
            num_partitions: PARTITIONS,
            replication_factor: 1,
            configs: vec![retention.clone()],
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: names.iter().map(topic).collect(), ..Default::default() };
        self.admin.send(To::Any, &request).await?;
        let is_ready = |topic: &MetadataResponseTopic| {
            let is_led = topic.partitions.iter().all(|partition| partition.leader_id >= 0);
            topic.error_code == 0 && is_led && Some(topic.topic_id) != deleted
        };
        let there = self.wait_for_topics(&names, is_ready).await?.into_iter();
        self.topics.0 = there.filter_map(|topic| Some((topic.name?.to_string(), topic.topic_id))).collect();
        Ok(())
    }

    /// Waits until `is_ready` holds for the metadata of all named topics.
    async fn wait_for_topics(
        &self,
        names: &[&str],
        is_ready: impl Fn(&MetadataResponseTopic) -> bool,
    ) -> Result<Vec<MetadataResponseTopic>> {
        let started = Instant::now();
        loop {
            let topics = self.admin.metadata(Some(names), false).await?.topics;
            if topics.iter().all(&is_ready) {
                return Ok(topics);
            }
            ensure!(started.elapsed() < TIMEOUT, "{} still has {topics:?}", self.name);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Deletes the topic that a case created.
    async fn delete_new(&self) -> Result<()> {
        self.wait_for_topics(&[NEW], |topic| topic.error_code == 0).await?;
        let named = DeleteTopicState { name: Some(Str::from_static(NEW)), ..Default::default() };
        let request = DeleteTopicsRequest { topics: vec![named], timeout_ms: 5_000, ..Default::default() };
        self.admin.send(To::Any, &request).await?;
        let missing = ErrorCode::UnknownTopicOrPartition.code();
        self.wait_for_topics(&[NEW], |topic| topic.error_code == missing).await.map(drop)
    }

    /// Commits offsets for every topic in each group.
    async fn create_groups(&self) -> Result<()> {
        for group in EXISTING {
            let started = Instant::now();
            loop {
                self.admin.coordinator(group).await?;
                let response = self.admin.send(To::Any, &commit(group, &self.topics)).await?;
                let done = response.topics.iter().flat_map(|topic| &topic.partitions);
                if done.filter(|partition| partition.error_code == 0).count() == EXISTING.len() {
                    break;
                }
                ensure!(started.elapsed() < TIMEOUT, "{} failed to commit offsets: {response:?}", self.name);
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// Joins a consumer, a share and a Streams group, and waits for the assignments. Also creates a share group without
    /// members.
    async fn join_groups(&mut self) -> Result<()> {
        self.joined_at = Instant::now();
        loop {
            let consumer = self.admin.send(To::Any, &consumer_join()).await?;
            let share = self.admin.send(To::Any, &share_join()).await?;
            let streams = self.admin.send(To::Any, &streams_join()).await?;
            let altered = self.admin.send(To::Any, &alter_share_offsets()).await?;
            let partitions = altered.responses.iter().flat_map(|topic| &topic.partitions);
            if consumer.assignment.as_ref().is_some_and(|all| all.topic_partitions.len() == SUBSCRIBED.len())
                && share.assignment.as_ref().is_some_and(|all| all.topic_partitions.len() == SUBSCRIBED.len())
                && streams.active_tasks.as_ref().is_some_and(|tasks| !tasks.is_empty())
                && partitions.filter(|partition| partition.error_code == 0).count() == EXISTING.len()
            {
                return Ok(());
            }
            ensure!(
                self.joined_at.elapsed() < TIMEOUT,
                "{} failed to set up the groups: {consumer:?}, {share:?}, {streams:?}, {altered:?}",
                self.name
            );
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Replaces all ACLs and waits until they take effect.
    pub async fn apply(&self, acls: &AclSet) -> Result<()> {
        self.admin.send(To::Any, &acl_set::delete_all()).await?;
        let created = self.admin.send(To::Any, &acls.creation()).await?;
        if let Some(refused) = created.results.iter().find(|result| result.error_code != 0) {
            bail!("{} rejected an ACL of {acls}: {refused:?}", self.name);
        }
        let started = Instant::now();
        loop {
            let there = acl_set::describe(&self.admin.send(To::Any, &acl_set::describe_all()).await?);
            if there == acls.describe() {
                return Ok(());
            }
            ensure!(started.elapsed() < TIMEOUT, "{} has {there:?} instead of {acls}", self.name);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Runs a case as `user`, and undoes its changes.
    pub async fn send(&mut self, user: &str, case: &Case, version: i16) -> Result<Outcome> {
        if self.joined_at.elapsed() > REJOIN_INTERVAL {
            self.join_groups().await?;
        }
        let own = self.users.iter().find(|(name, _)| *name == user);
        let client = own.map_or(&self.admin, |(_, client)| client);
        let outcome = case.send(client, &self.topics, version).await;
        let says = |line: &str| outcome.0.iter().any(|outcome| outcome == line);
        match case.key {
            ApiKey::DeleteTopics
                if says(&format!("{VICTIM}: NONE")) || says(&format!("id of {VICTIM}: NONE")) =>
            {
                self.create_topics(Some(self.topics.id(VICTIM))).await?;
            }
            ApiKey::Metadata if says(&format!("{NEW}: not denied")) => self.delete_new().await?,
            ApiKey::StreamsGroupHeartbeat if says(&format!("{NEW}: created")) => {
                // Kafka's empty group would not notice that the topic is gone.
                self.admin.send(To::Any, &DeleteGroupsRequest { groups_names: vec![STATEFUL_GROUP] }).await?;
                self.delete_new().await?;
            }
            _ => {}
        }
        Ok(outcome)
    }
}

async fn create_user(admin: &Client, user: &'static str, password: &Secret) -> Result<()> {
    let (mechanism, salt) = (ScramMechanism::Sha256, random_salt());
    let salted = salted_password(password.expose(), mechanism, DEFAULT_ITERATIONS, &salt)?;
    let upsertion = ScramCredentialUpsertion {
        name: Str::from_static(user),
        mechanism: mechanism.code(),
        iterations: i32::try_from(DEFAULT_ITERATIONS)?,
        salt: salt.into(),
        salted_password: salted.expose().to_vec().into(),
    };
    let request = AlterUserScramCredentialsRequest { deletions: Vec::new(), upsertions: vec![upsertion] };
    let response = admin.send(To::Any, &request).await?;
    ensure!(
        response.results.iter().all(|result| result.error_code == 0),
        "failed to create user {user}: {response:?}"
    );
    Ok(())
}
