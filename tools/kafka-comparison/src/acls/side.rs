//! A server that takes part: its users, topics and groups, and how it is asked.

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
use chronik_protocol::messages::delete_topics::{DeleteTopicState, DeleteTopicsRequest};
use chronik_protocol::messages::describe_transactions::DescribeTransactionsRequest;
use chronik_protocol::messages::find_coordinator::FindCoordinatorRequest;
use chronik_protocol::messages::metadata::MetadataResponseTopic;
use chronik_protocol::{ApiKey, Str};

use crate::case::{Case, Seen};
use crate::cases::{ASKED, NEW, THERE, VICTIM, commit, init_producer_id};
use crate::lists::{self, Lists};

/// Who may do everything.
pub const ADMIN: &str = "admin";
/// Who may do what the lists say.
pub const USERS: [&str; 2] = ["alice", "bob"];
/// How long a change may take to reach the whole server.
const PATIENCE: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(1);
/// Partitions of each topic. The groups have offsets of the first one only.
const PARTITIONS: i32 = 2;

pub struct Side {
    pub name: &'static str,
    admin: Client,
    users: Vec<(&'static str, Client)>,
    pub versions: Versions,
    topics: Topics,
}

/// Where a server is and how to get in.
pub struct Door<'a> {
    pub address: &'a str,
    pub mechanism: Mechanism,
    pub password: &'a Secret,
}

impl Door<'_> {
    async fn enter(&self, user: &str) -> Result<Client> {
        let login = Login::new(self.mechanism, user, self.password.clone());
        let security = Security::new(None, Some(login))?;
        let options =
            ClientOptions { bootstrap: self.address.to_owned(), security, ..ClientOptions::default() };
        Client::connect(options).await.with_context(|| format!("connecting to {} as {user}", self.address))
    }
}

impl Side {
    /// Connects as every user, and makes the topics and groups that are asked for. With `makes_users`, it
    /// makes the users as well.
    pub async fn open(name: &'static str, door: Door<'_>, makes_users: bool) -> Result<Self> {
        let admin = door.enter(ADMIN).await?;
        if makes_users {
            for user in USERS {
                make_user(&admin, user, door.password).await?;
            }
        }
        let mut users = Vec::new();
        for user in USERS {
            users.push((user, door.enter(user).await?));
        }
        let versions = Versions::ask(name, &admin).await?;
        let mut side = Self { name, admin, users, versions, topics: Topics::default() };
        side.make_topics(None).await?;
        side.make_groups().await?;
        side.begin_producer_ids().await?;
        side.begin_transactions().await?;
        Ok(side)
    }

    /// The first producer has to wait for the server's first block of ids.
    async fn begin_producer_ids(&self) -> Result<()> {
        let started = Instant::now();
        while self.admin.send(To::Any, &init_producer_id()).await?.error_code != 0 {
            ensure!(started.elapsed() < PATIENCE, "{} has no ids for producers", self.name);
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }

    /// The first question for a coordinator of transactions makes their topic.
    async fn begin_transactions(&self) -> Result<()> {
        const OF_TRANSACTIONS: i8 = 1;
        let ids: Vec<Str> = ASKED.map(Str::from_static).into();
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
            ensure!(started.elapsed() < PATIENCE, "{} has no coordinators of transactions", self.name);
            tokio::time::sleep(POLL).await;
        }
    }

    /// Makes the topics that are missing, and learns the ids of all. `deleted` is the id of one that is gone,
    /// which parts of the server may not know yet.
    async fn make_topics(&mut self, deleted: Option<Uuid>) -> Result<()> {
        let names: Vec<&str> = THERE.into_iter().chain([VICTIM]).collect();
        // The records are old, and should stay.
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

    /// Waits until Metadata shows all of these topics as they are wanted.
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
            ensure!(started.elapsed() < PATIENCE, "{} still has {topics:?}", self.name);
            tokio::time::sleep(POLL).await;
        }
    }

    /// Deletes the topic that a question has created.
    async fn delete_new(&self) -> Result<()> {
        self.wait_for_topics(&[NEW], |topic| topic.error_code == 0).await?;
        let named = DeleteTopicState { name: Some(Str::from_static(NEW)), ..Default::default() };
        let request = DeleteTopicsRequest { topics: vec![named], timeout_ms: 5_000, ..Default::default() };
        self.admin.send(To::Any, &request).await?;
        let missing = ErrorCode::UnknownTopicOrPartition.code();
        self.wait_for_topics(&[NEW], |topic| topic.error_code == missing).await.map(drop)
    }

    /// Gives each group offsets of every topic.
    async fn make_groups(&self) -> Result<()> {
        for group in THERE {
            let started = Instant::now();
            loop {
                self.admin.coordinator(group).await?;
                let answer = self.admin.send(To::Any, &commit(group, &self.topics)).await?;
                let done = answer.topics.iter().flat_map(|topic| &topic.partitions);
                if done.filter(|partition| partition.error_code == 0).count() == THERE.len() {
                    break;
                }
                ensure!(started.elapsed() < PATIENCE, "{} commits no offsets: {answer:?}", self.name);
                tokio::time::sleep(POLL).await;
            }
        }
        Ok(())
    }

    /// Replaces all access control lists, and waits until they hold.
    pub async fn apply(&self, lists: &Lists) -> Result<()> {
        self.admin.send(To::Any, &lists::deletion()).await?;
        let created = self.admin.send(To::Any, &lists.creation()).await?;
        if let Some(refused) = created.results.iter().find(|result| result.error_code != 0) {
            bail!("{} refuses a list of {lists}: {refused:?}", self.name);
        }
        let started = Instant::now();
        loop {
            let there = lists::shown(&self.admin.send(To::Any, &lists::everything()).await?);
            if there == lists.shown() {
                return Ok(());
            }
            ensure!(started.elapsed() < PATIENCE, "{} has {there:?} instead of {lists}", self.name);
            tokio::time::sleep(POLL).await;
        }
    }

    /// Asks as `user`, and puts right what the question changed.
    pub async fn ask(&mut self, user: &str, case: &Case, version: i16) -> Result<Seen> {
        let own = self.users.iter().find(|(name, _)| *name == user);
        let client = own.map_or(&self.admin, |(_, client)| client);
        let seen = case.ask(client, &self.topics, version).await;
        let says = |line: &str| seen.0.iter().any(|seen| seen == line);
        match case.key {
            ApiKey::DeleteTopics
                if says(&format!("{VICTIM}: NONE")) || says(&format!("id of {VICTIM}: NONE")) =>
            {
                self.make_topics(Some(self.topics.id(VICTIM))).await?;
            }
            ApiKey::Metadata if says(&format!("{NEW}: not denied")) => self.delete_new().await?,
            _ => {}
        }
        Ok(seen)
    }
}

async fn make_user(admin: &Client, user: &'static str, password: &Secret) -> Result<()> {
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
    let answer = admin.send(To::Any, &request).await?;
    ensure!(answer.results.iter().all(|result| result.error_code == 0), "no user {user}: {answer:?}");
    Ok(())
}
