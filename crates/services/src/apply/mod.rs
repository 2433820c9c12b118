//! Applies `apply.file` and `container.topics` once per process and after a restore, without deleting anything or losing
//! records.
//!
//! A node on its own does so before it serves. A node of a cluster has to serve its peers first, so it works in the
//! background. Every attempt plans anew, so nodes that race each other find nothing left to do.

mod clients;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use chronik_apply::{
    ApplyOptions, ApplyPlan, ChangeOutcome, ClusterResources, ClusterSpec, Operator, ReadResourcesError,
    SpecSection, TargetCluster, TopicSpec, ValidationOutcome, printable,
};
use chronik_base::Backoff;
use chronik_broker::Broker;
use chronik_config::NodeConfig;
use chronik_http::NodeStatus;
use chronik_node::{PendingApply, StartError};
use chronik_schema_registry::{Registry, TOPIC as SCHEMAS_TOPIC};
use chronik_status::RemoteNotice;
use tokio::time::{sleep, timeout};

use crate::link_schemas::syncing_link;

/// The delays between attempts.
const BACKOFF: Backoff = Backoff::from_millis(100, 30_000);
/// Once the backoff exceeds this, a failure is no longer a race: a node on its own exits, and others log it.
const TRANSIENT_BACKOFF_MAX: Duration = Duration::from_secs(4);
/// How long to wait for all nodes, so that each gets its share of the new partitions.
const NODES_TIMEOUT: Duration = Duration::from_secs(10);
/// The metadata leader's head start, which spares the audit log the duplicates of other nodes.
const LEADER_HEAD_START: Duration = Duration::from_secs(2);
/// The maximum length of an error in the cluster status. A file can have an error for each resource.
const SUMMARY_CHARS_MAX: usize = 1_000;

/// What the settings declare. It outlives an in-process restart.
pub(crate) struct StartupSpec {
    file: ClusterSpec,
    /// The settings, for messages.
    source: String,
    is_applied: AtomicBool,
}

/// The work of applying a [`StartupSpec`] to a started broker.
pub(crate) struct StartupApply {
    spec: Arc<StartupSpec>,
    broker: Arc<Broker>,
    cluster: TargetCluster,
}

/// Why an attempt failed.
#[derive(Debug, thiserror::Error)]
enum AttemptError {
    /// Validation failed, and the attempt changed nothing.
    #[error("{0}")]
    Rejected(String),
    /// A request was rejected, possibly only because another node made the change first.
    #[error("{0}")]
    Failed(String),
    /// A request got no definite response, which is not the file's fault.
    #[error("{0}")]
    Unavailable(String),
}

impl From<ReadResourcesError> for AttemptError {
    fn from(error: ReadResourcesError) -> Self {
        if error.is_unavailable() { unavailable(error) } else { failed(error) }
    }
}

impl AttemptError {
    fn is_persistent(&self, backoff: Duration) -> bool {
        matches!(self, Self::Rejected(_)) || backoff > TRANSIENT_BACKOFF_MAX
    }

    /// Returns the error with which a node on its own exits.
    fn into_start_error(self, source: &str) -> StartError {
        let problem = format!("cannot apply {source}: {self}");
        match self {
            Self::Rejected(_) | Self::Failed(_) => {
                StartError::Config(format!("{problem}; correct it, or start without the setting"))
            }
            Self::Unavailable(_) => {
                StartError::System(format!("{problem}; check the node's log, and start it again"))
            }
        }
    }

    fn summary(&self) -> String {
        let mut text = self.to_string();
        if let Some((end, _)) = text.char_indices().nth(SUMMARY_CHARS_MAX) {
            text.replace_range(end.., "… (the node's log has the rest)");
        }
        text
    }
}

impl StartupSpec {
    /// Returns whether this process has applied it.
    pub(crate) fn is_applied(&self) -> bool {
        self.is_applied.load(Ordering::Relaxed)
    }

    /// Reads and validates the file. Returns `None` if the settings declare nothing.
    pub(crate) fn load(config: &NodeConfig) -> Result<Option<Arc<Self>>, StartError> {
        let (mut file, mut sources) = (ClusterSpec::default(), Vec::new());
        if let Some(path) = config.apply_file.as_deref().filter(|path| !path.is_empty()) {
            file = ClusterSpec::load(Path::new(path))
                .map_err(|error| StartError::Config(format!("apply.file: {error}")))?;
            sources.push(format!("apply.file = {path}"));
        }
        for warning in &file.warnings {
            tracing::warn!(%warning, "check apply.file");
        }
        if !config.container_topics.is_empty() {
            sources.push("container.topics (KAFKA_CREATE_TOPICS)".to_owned());
        }
        let spec = Self { file, source: sources.join(" and "), is_applied: AtomicBool::new(false) };
        Ok((!sources.is_empty()).then(|| Arc::new(spec)))
    }
}

impl StartupApply {
    pub(crate) fn new(
        spec: Arc<StartupSpec>,
        broker: Arc<Broker>,
        status: Arc<dyn NodeStatus>,
        registry: Arc<Registry>,
    ) -> Self {
        Self { spec, cluster: clients::own_cluster(&broker, status, registry), broker }
    }

    /// Returns the topics that a restore may replace: the declared ones, and the registry's if it has only declared
    /// schemas.
    pub(crate) async fn before_restore(&self) -> Result<BTreeSet<String>, String> {
        if !self.spec.is_applied() {
            // Otherwise it could create a topic during the restore. A failure is reported afterwards.
            let _ = self.apply_with_retries().await;
        }
        let (file, config) = (&self.spec.file, self.broker.startup_config());
        let mut topics = BTreeSet::from_iter(file.topics.iter().flatten().map(|(name, _)| name.clone()));
        topics.extend(config.container_topics.iter().map(|topic| topic.name.clone()));
        topics.remove(SCHEMAS_TOPIC);
        if self.spec.is_applied() && self.broker.quorum().image().topic(SCHEMAS_TOPIC).is_some() {
            let mut resources = ClusterResources::default();
            let read = self.cluster.read_section(SpecSection::Schemas, &mut resources).await;
            read.map_err(|error| format!("failed to read this cluster's schemas: {error}"))?;
            if resources.schema_count() <= file.schemas.as_ref().map_or(0, Vec::len) {
                topics.insert(SCHEMAS_TOPIC.to_owned());
            }
        }
        Ok(topics)
    }

    /// Applies the declared resources to the restored ones. Returns what was not applied.
    pub(crate) async fn after_restore(&self) -> Vec<RemoteNotice> {
        let source = &self.spec.source;
        let notice = |what, action: &str| RemoteNotice { what, action: action.to_owned() };
        match self.apply_with_retries().await {
            Ok(skipped) => {
                let what = skipped.iter().map(|reason| format!("skipped a change of {source}: {reason}"));
                what.map(|what| {
                    notice(what, "compare the file with the restored resources, using `chronik diff`")
                })
                .collect()
            }
            Err(error) => vec![notice(
                format!("the restore is complete, but {source} was not applied to it: {}", error.summary()),
                "compare them with `chronik diff`, and correct the file before a node restarts",
            )],
        }
    }

    /// Returns the work: to be done at once if the node is on its own, otherwise in the background.
    pub(crate) async fn schedule(self, is_single: bool) -> PendingApply {
        if is_single && self.needs_no_listener().await {
            PendingApply::BeforeServing(Box::pin(self.before_serving()))
        } else {
            PendingApply::InBackground(Box::pin(self.in_background()))
        }
    }

    /// Returns whether a standalone node can finish before it serves. It cannot if it needs its followers, or if its disk
    /// is full, in which case the operator has to connect and delete data.
    async fn needs_no_listener(&self) -> bool {
        self.broker.startup_config().replication_followers.is_empty()
            && self.broker.quorum().image().brokers().count() <= 1
            && self.broker.quorum().wait_ready(NODES_TIMEOUT).await.is_ok()
            && self.broker.not_ready().is_none()
    }

    async fn before_serving(self) -> Result<(), StartError> {
        self.apply_with_retries().await.map(drop).map_err(|error| error.into_start_error(&self.spec.source))
    }

    async fn apply_with_retries(&self) -> Result<Vec<String>, AttemptError> {
        let mut backoff = BACKOFF;
        loop {
            match self.attempt().await {
                Err(error) if !error.is_persistent(backoff.delay()) => sleep(backoff.on_failure()).await,
                outcome => return outcome,
            }
        }
    }

    /// Retries until it succeeds: even a rejection may only mean that more nodes have to join.
    async fn in_background(self) {
        while self.broker.not_ready().is_some() {
            sleep(BACKOFF.delay()).await;
        }
        let (quorum, config) = (self.broker.quorum(), self.broker.startup_config());
        let nodes = config.peers.len().max(1 + config.replication_followers.len());
        let all_nodes =
            quorum.wait_for(|image| image.brokers().filter(|broker| !broker.fenced).count() >= nodes);
        // A node may stay down.
        let _ = timeout(NODES_TIMEOUT, all_nodes).await;
        if !quorum.is_leader() {
            sleep(LEADER_HEAD_START).await;
        }
        let mut backoff = BACKOFF;
        while let Err(error) = self.attempt().await {
            if error.is_persistent(backoff.delay()) {
                self.broker.set_apply_error(Some(format!("{}: {}", self.spec.source, error.summary())));
            }
            if backoff.delay() > TRANSIENT_BACKOFF_MAX {
                tracing::error!(source = self.spec.source, %error, "failed to apply the declared resources; retrying");
            }
            sleep(backoff.on_failure()).await;
        }
        self.broker.set_apply_error(None);
    }

    /// Returns the reasons of the changes that it skipped.
    async fn attempt(&self) -> Result<Vec<String>, AttemptError> {
        let plan = self.validated_plan().await?;
        let outcomes = self.cluster.execute(&plan.changes).await;
        let (source, changes) = (&self.spec.source, outcomes.len());
        if let Some(error) = outcomes.iter().find_map(ChangeOutcome::error) {
            let applied = outcomes.iter().filter(|outcome| **outcome == ChangeOutcome::Applied).count();
            let problem = format!(
                "{error} ({} changes remain; the audit log has those that were made)",
                changes - applied
            );
            let is_rejected = outcomes.iter().any(|outcome| matches!(outcome, ChangeOutcome::Failed(_)));
            return Err(if is_rejected { failed(problem) } else { unavailable(problem) });
        }
        for warning in &plan.warnings {
            tracing::warn!(%warning, "check apply.file");
        }
        for reason in &plan.skipped {
            tracing::warn!(source, reason, "skipped a declared change");
        }
        tracing::info!(source, changes, skipped = plan.skipped.len(), "applied the declared resources");
        self.spec.is_applied.store(true, Ordering::Relaxed);
        Ok(plan.skipped)
    }

    async fn validated_plan(&self) -> Result<ApplyPlan, AttemptError> {
        // With stale metadata, a change that shortens retention could look harmless.
        self.broker.quorum().catch_up().await.map_err(unavailable)?;
        let mut spec = self.with_container_topics();
        let skipped = self.leave_schemas_to_link(&mut spec);
        let resources = self.cluster.read(&spec, &[]).await?;
        let options = ApplyOptions { prune: Vec::new(), operator: Operator::Node };
        let planning =
            chronik_tasks::spawn_blocking(move || chronik_apply::plan(&spec, &resources, &options));
        let mut plan = planning.await.map_err(unavailable)?;
        plan.skipped.extend(skipped);
        validate(&self.cluster, plan).await
    }

    /// Removes the schemas from `spec` while the registry follows a link's source, and rejects changes. Returns why.
    fn leave_schemas_to_link(&self, spec: &mut ClusterSpec) -> Option<String> {
        let link = syncing_link(&self.broker.quorum().image())?;
        let count =
            spec.schemas.take().map_or(0, |all| all.len()) + std::mem::take(&mut spec.compatibility).len();
        (count > 0)
            .then(|| format!("the schemas and their compatibility levels follow the source of link {link}"))
    }

    /// Adds the topics of `container.topics` that neither exist nor are in the file.
    fn with_container_topics(&self) -> ClusterSpec {
        let (mut spec, image) = (self.spec.file.clone(), self.broker.quorum().image());
        let config = self.broker.startup_config();
        for topic in config.container_topics.iter().filter(|topic| image.topic(&topic.name).is_none()) {
            let policy = topic.cleanup_policy.clone().map(|policy| ("cleanup.policy".to_owned(), policy));
            spec.topics.get_or_insert_default().entry(topic.name.clone()).or_insert(TopicSpec {
                partitions: topic.partitions,
                replication_factor: topic.replication_factor,
                configs: policy.into_iter().collect(),
            });
        }
        spec
    }
}

async fn validate(cluster: &TargetCluster, mut plan: ApplyPlan) -> Result<ApplyPlan, AttemptError> {
    // Skipping the ACLs instead would leave the cluster more open than declared.
    let remedy = "allow an administrator to alter the cluster, or set super.users";
    let lockout = plan.lockout.as_ref().map(|lockout| format!("{lockout}: {remedy}"));
    match (cluster.validate(&mut plan).await, lockout) {
        (ValidationOutcome::Valid, None) => Ok(plan),
        (ValidationOutcome::Unknown, None) => Err(unavailable(plan.problems.join("; "))),
        (_, lockout) => {
            plan.problems.extend(lockout);
            Err(AttemptError::Rejected(printable(&plan.problems.join("; "))))
        }
    }
}

fn failed(error: impl ToString) -> AttemptError {
    AttemptError::Failed(printable(&error.to_string()))
}

fn unavailable(error: impl ToString) -> AttemptError {
    AttemptError::Unavailable(printable(&error.to_string()))
}
