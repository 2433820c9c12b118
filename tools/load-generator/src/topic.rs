//! The topic of a run: either created and deleted by the run, or an existing one that is kept.
//!
//! The tool never deletes a topic that it did not create, and writes to one only with `--use-existing`.

use crate::args::Target;
use crate::{interrupt, print, security};
use anyhow::{Context, Result, bail};
use rdkafka::ClientConfig;
use rdkafka::ClientContext;
use rdkafka::admin::{
    AdminClient, AdminOptions, NewPartitions, NewTopic, ResourceSpecifier, TopicReplication,
};
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::types::RDKafkaErrorCode;
use std::time::{Duration, Instant};

/// The timeout of an admin request.
pub const TIMEOUT: Duration = Duration::from_secs(30);
const AGAIN: Duration = Duration::from_millis(10);
/// The maximum number of partitions per request. Apache Kafka rejects a request that adds 10,000
/// (PolicyViolation).
const PARTITIONS_AT_ONCE: i32 = 5_000;

/// A client context that logs nothing. Connection errors show up in the results.
pub struct Silent;

impl ClientContext for Silent {
    fn error(&self, _error: KafkaError, _reason: &str) {}
    fn log(&self, _level: RDKafkaLogLevel, _facility: &str, _message: &str) {}
}

type Admin = AdminClient<Silent>;

/// Returns the settings shared by all clients.
pub fn client_config(target: &Target) -> Result<ClientConfig> {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", &target.bootstrap_server);
    config.set("client.id", "chronik-bench");
    config.set("reconnect.backoff.ms", "10").set("reconnect.backoff.max.ms", "100");
    config.set("socket.nagle.disable", "true");
    for (name, value) in security::translate(&security::for_librdkafka(target)?)? {
        config.set(name, value);
    }
    Ok(config)
}

/// Applies the `-X` settings. Call this last, so that they take precedence.
pub fn apply_settings(config: &mut ClientConfig, target: &Target) {
    for (key, value) in &target.settings {
        config.set(key, value);
    }
}

fn admin(target: &Target) -> Result<Admin> {
    let mut config = client_config(target)?;
    // librdkafka ignores settings for other client types.
    apply_settings(&mut config, target);
    config.create_with_context(Silent).context("creating the admin client")
}

fn options(timeout: Duration) -> AdminOptions {
    AdminOptions::new().request_timeout(Some(timeout)).operation_timeout(Some(timeout))
}

fn wait_for<T>(future: impl Future<Output = T>) -> Result<T> {
    Ok(tokio::runtime::Builder::new_current_thread().build()?.block_on(future))
}

/// The topic of a run. Dropping it deletes the topic, if the run created it.
pub struct Topic {
    admin: Admin,
    /// The topic name.
    pub name: String,
    /// The partition count.
    pub partitions: i32,
    /// True if this run created it.
    pub created: bool,
    removed: bool,
}

impl Topic {
    /// Creates the topic, or looks it up with `--use-existing`.
    pub fn prepare(target: &Target) -> Result<Self> {
        let admin = admin(target)?;
        if target.use_existing {
            let partitions = existing(&admin, target)?;
            let name = target.topic.clone();
            return Ok(Self { admin, name, partitions, created: false, removed: true });
        }
        create(&admin, target, TIMEOUT)?;
        let topic = Self {
            admin,
            name: target.topic.clone(),
            partitions: target.partitions,
            created: true,
            removed: target.keep_topic,
        };
        wait_for_leaders(&topic.admin, target)?;
        Ok(topic)
    }

    /// Returns the brokers of the cluster as HOST:PORT.
    pub fn brokers(&self) -> Result<Vec<String>> {
        let metadata = self.admin.inner().fetch_metadata(Some(&self.name), TIMEOUT)?;
        Ok(metadata.brokers().iter().map(|broker| format!("{}:{}", broker.host(), broker.port())).collect())
    }

    /// Returns the topic's maximum batch size, if the broker reports it.
    pub fn largest_batch(&self) -> Option<usize> {
        let resources = [ResourceSpecifier::Topic(&self.name)];
        let results = wait_for(self.admin.describe_configs(&resources, &options(TIMEOUT))).ok()?.ok()?;
        let config = results.into_iter().next()?.ok()?;
        config.get("max.message.bytes")?.value.as_ref()?.parse().ok()
    }

    /// Returns the start and end offset of a partition.
    pub fn watermarks(&self, partition: i32) -> Result<(i64, i64)> {
        with_retries(|| self.admin.inner().fetch_watermarks(&self.name, partition, TIMEOUT))
            .with_context(|| format!("listing the offsets of {}-{partition}", self.name))
    }

    /// Deletes a group of this run. A group that remains costs little and expires with its offsets.
    pub fn forget_group(&self, name: &str) {
        let _ = wait_for(self.admin.delete_groups(&[name], &options(TIMEOUT)));
    }

    /// Deletes the topic, if the run created it and `--keep-topic` is not set.
    pub fn remove(&mut self) -> Result<()> {
        if std::mem::replace(&mut self.removed, true) {
            return Ok(());
        }
        let deleted = wait_for(self.admin.delete_topics(&[&self.name], &options(TIMEOUT)))?;
        let results = deleted.with_context(|| format!("deleting topic {} of this run", self.name))?;
        for result in results {
            match result {
                Ok(_) | Err((_, RDKafkaErrorCode::UnknownTopicOrPartition)) => {}
                Err((topic, code)) => bail!("deleting topic {topic} of this run: {code}"),
            }
        }
        Ok(())
    }
}

impl Drop for Topic {
    fn drop(&mut self) {
        if let Err(error) = self.remove() {
            print::note(format_args!("chronik-bench: {error:#}"));
        }
    }
}

/// Returns a copy of the target whose topic is kept after the run.
pub fn to_keep(target: &Target) -> Target {
    Target { keep_topic: !target.use_existing, ..target.clone() }
}

/// Ensures that the topic exists on a cluster that is starting.
///
/// librdkafka looks up the controller once, and waits for minutes if there is none yet. This function polls
/// until there are as many nodes as replicas, and fails quickly so that the caller can retry with a new
/// client.
pub fn ensure_while_starting(target: &Target) -> Result<()> {
    const ATTEMPT: Duration = Duration::from_millis(500);
    let admin = admin(target)?;
    let metadata = admin.inner().fetch_metadata(None, ATTEMPT);
    let metadata = metadata.with_context(|| format!("fetching metadata from {}", target.bootstrap_server))?;
    let nodes = metadata.brokers().len();
    if nodes < target.replication_factor as usize {
        let factor = target.replication_factor;
        bail!("{nodes} nodes at {}, but --replication-factor is {factor}", target.bootstrap_server);
    }
    // The topic may exist from an earlier attempt, or because the user is timing its recovery.
    if !metadata.topics().iter().any(|topic| topic.name() == target.topic) {
        create(&admin, target, ATTEMPT)?;
    }
    wait_for_leaders(&admin, target)
}

fn create(admin: &Admin, target: &Target, timeout: Duration) -> Result<()> {
    let replication = TopicReplication::Fixed(target.replication_factor);
    let mut made = target.partitions.min(PARTITIONS_AT_ONCE);
    let mut topic = NewTopic::new(&target.topic, made, replication);
    for (key, value) in &target.topic_config {
        topic = topic.set(key, value);
    }
    let results = wait_for(admin.create_topics([&topic], &options(timeout)))?
        .with_context(|| format!("creating topic {} at {}", target.topic, target.bootstrap_server))?;
    for result in results {
        match result {
            Ok(_) => {}
            Err((topic, RDKafkaErrorCode::TopicAlreadyExists)) => bail!(
                "topic {topic} already exists, and this tool writes only to topics that it created: \
                 choose another (--topic), or allow it (--use-existing)"
            ),
            Err((topic, code)) => {
                bail!("creating topic {topic} at {}: {}", target.bootstrap_server, explain(target, code))
            }
        }
    }
    while made < target.partitions {
        made = target.partitions.min(made.saturating_add(PARTITIONS_AT_ONCE));
        widen(admin, target, made, timeout)?;
    }
    Ok(())
}

/// Increases the partition count to `count`. Deletes the topic if that fails.
fn widen(admin: &Admin, target: &Target, count: i32, timeout: Duration) -> Result<()> {
    let wanted = NewPartitions::new(&target.topic, count as usize);
    let results = wait_for(admin.create_partitions([&wanted], &options(timeout)))?;
    let refused = match results {
        Ok(results) => results.into_iter().find_map(Result::err).map(|(_, code)| explain(target, code)),
        Err(error) => Some(error.to_string()),
    };
    let Some(refused) = refused else { return Ok(()) };
    let _ = wait_for(admin.delete_topics(&[&target.topic], &options(timeout)));
    bail!("increasing topic {} at {} to {count} partitions: {refused}", target.topic, target.bootstrap_server)
}

fn explain(target: &Target, code: RDKafkaErrorCode) -> String {
    match code {
        RDKafkaErrorCode::InvalidReplicationFactor => {
            format!("{code}: there are fewer nodes than {} (--replication-factor)", target.replication_factor)
        }
        RDKafkaErrorCode::InvalidConfig => format!("{code} (--topic-config)"),
        RDKafkaErrorCode::PolicyViolation | RDKafkaErrorCode::InvalidPartitions => {
            format!("{code}: {} partitions (--partitions)", target.partitions)
        }
        code => code.to_string(),
    }
}

/// Returns the partition count of an existing topic. Lists all topics, because requesting one by name may
/// create it.
fn existing(admin: &Admin, target: &Target) -> Result<i32> {
    let metadata = admin
        .inner()
        .fetch_metadata(None, TIMEOUT)
        .with_context(|| format!("fetching metadata from {}", target.bootstrap_server))?;
    match metadata.topics().iter().find(|topic| topic.name() == target.topic) {
        Some(topic) if !topic.partitions().is_empty() => {
            i32::try_from(topic.partitions().len()).context("counting partitions")
        }
        _ => bail!(
            "topic {} does not exist at {}; omit --use-existing to create it",
            target.topic,
            target.bootstrap_server
        ),
    }
}

/// Retries on transient errors. A node may not yet know a topic that another node created, its leader, or a
/// group's coordinator.
pub fn with_retries<T>(mut request: impl FnMut() -> KafkaResult<T>) -> KafkaResult<T> {
    let began = Instant::now();
    loop {
        match request() {
            Err(error) if is_for_the_moment(&error) && began.elapsed() < TIMEOUT => {
                std::thread::sleep(AGAIN);
            }
            found => return found,
        }
    }
}

fn is_for_the_moment(error: &KafkaError) -> bool {
    matches!(
        error.rdkafka_error_code(),
        Some(
            RDKafkaErrorCode::UnknownTopicOrPartition
                | RDKafkaErrorCode::NotLeaderForPartition
                | RDKafkaErrorCode::LeaderNotAvailable
                | RDKafkaErrorCode::NotCoordinator
                | RDKafkaErrorCode::CoordinatorNotAvailable
                | RDKafkaErrorCode::CoordinatorLoadInProgress
        )
    )
}

fn wait_for_leaders(admin: &Admin, target: &Target) -> Result<()> {
    let started = Instant::now();
    loop {
        let metadata = admin
            .inner()
            .fetch_metadata(Some(&target.topic), TIMEOUT)
            .with_context(|| format!("fetching metadata from {}", target.bootstrap_server))?;
        let topic = metadata.topics().first();
        let led = topic.map_or(0, |t| t.partitions().iter().filter(|p| p.leader() >= 0).count());
        if led >= target.partitions as usize {
            return Ok(());
        }
        if started.elapsed() > TIMEOUT || interrupt::requested() {
            bail!(
                "topic {} has {led} partitions with a leader after {} s, expected {} (--partitions)",
                target.topic,
                started.elapsed().as_secs(),
                target.partitions
            );
        }
        std::thread::sleep(AGAIN);
    }
}
