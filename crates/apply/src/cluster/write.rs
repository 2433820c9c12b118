//! Validates and executes the changes of a plan.

use std::collections::BTreeSet;
use std::mem::discriminant;
use std::slice;

use chronik_access::{Acl, Operation};
use chronik_base::ErrorCode;
use chronik_client::protocol::Str;
use chronik_client::protocol::messages::create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic};
use chronik_client::protocol::messages::describe_cluster::DescribeClusterRequest;
use chronik_client::protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use chronik_client::{AclBinding, ClientError, ConfigOwner, HttpError, NewTopic, RegistrySetting, To};
use chronik_status::UserGroupChanges;
use serde::Serialize;

use super::TargetCluster;
use crate::change::{ResourceChange, ValueEdit};
use crate::plan::{ApplyPlan, PlannedChange, WITHOUT_IDS};

/// The maximum number of new topics or of ACLs in one request.
const BATCH_MAX: usize = 50;
/// The authorized operations of a broker that does not report them (KIP-430).
const NOT_REPORTED: i32 = i32::MIN;

/// What became of a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "status", content = "error", rename_all = "snake_case")]
pub enum ChangeOutcome {
    /// The cluster made the change.
    Applied,
    /// The cluster rejected the change.
    Failed(String),
    /// The request got no definite response, so the change may have been made.
    Unknown(String),
    /// The change was not attempted.
    Pending,
}

impl ChangeOutcome {
    /// Returns why an attempted change did not succeed.
    pub fn error(&self) -> Option<&str> {
        match self {
            Self::Failed(error) | Self::Unknown(error) => Some(error),
            Self::Applied | Self::Pending => None,
        }
    }

    fn of_broker(error: &ClientError) -> Self {
        match error.code() {
            None | Some(ErrorCode::RequestTimedOut) => Self::Unknown(error.to_string()),
            Some(_) => Self::Failed(error.to_string()),
        }
    }

    fn of_http<T>(result: Result<T, HttpError>) -> Self {
        match result {
            Ok(_) => Self::Applied,
            Err(error @ HttpError::Refused { status: ..500, .. }) => Self::Failed(error.to_string()),
            Err(error) => Self::Unknown(error.to_string()),
        }
    }
}

/// The result of validating a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValidationOutcome {
    /// The plan has no problems.
    Valid,
    /// The planner or the cluster rejected a change.
    Rejected,
    /// Nothing was rejected, but a request got no definite response.
    Unknown,
}

impl TargetCluster {
    /// Has the brokers check the changes without making them, and adds each failure to the plan's problems.
    pub async fn validate(&self, plan: &mut ApplyPlan) -> ValidationOutcome {
        let mut is_rejected = !plan.problems.is_empty();
        let mut changes = plan.changes.clone();
        for planned in &mut changes {
            if let Some(change) = planned.validated_as.take() {
                planned.change = change;
            }
        }
        for batch in batches(&changes) {
            let outcomes = self.send(batch, true).await;
            plan.problems.extend(outcomes.iter().filter_map(ChangeOutcome::error).map(str::to_owned));
            is_rejected |= outcomes.iter().any(|outcome| matches!(outcome, ChangeOutcome::Failed(_)));
            // Each further request would wait for the timeout too.
            if matches!(outcomes.first(), Some(ChangeOutcome::Unknown(_))) {
                break;
            }
        }
        plan.problems.dedup();
        if is_rejected {
            ValidationOutcome::Rejected
        } else if plan.problems.is_empty() {
            ValidationOutcome::Valid
        } else {
            ValidationOutcome::Unknown
        }
    }

    /// Makes the changes, and returns the outcome of each. It stops at the first failure, because a change may be safe
    /// only after the earlier ones. Only suspended compatibility checks are still restored.
    pub async fn execute(&self, changes: &[PlannedChange]) -> Vec<ChangeOutcome> {
        let mut outcomes = Vec::new();
        for batch in batches(changes) {
            let of_batch = self.send(batch, false).await;
            let has_failed = of_batch.iter().any(|outcome| outcome.error().is_some());
            outcomes.extend(of_batch);
            if has_failed {
                break;
            }
        }
        outcomes.resize(changes.len(), ChangeOutcome::Pending);
        self.restore_compatibility(changes, &mut outcomes).await;
        outcomes
    }

    /// A plan changes a subject's level twice only to register its history unchecked, in an external registry. If the first change may have been
    /// made, this makes the second.
    async fn restore_compatibility(&self, changes: &[PlannedChange], outcomes: &mut [ChangeOutcome]) {
        use ResourceChange::{SetCompatibility, UnsetCompatibility};
        let mut changed = BTreeSet::new();
        for (planned, outcome) in changes.iter().zip(outcomes) {
            let (SetCompatibility(Some(subject), ..) | UnsetCompatibility(subject, _)) = &planned.change
            else {
                continue;
            };
            if matches!(outcome, ChangeOutcome::Applied | ChangeOutcome::Unknown(_)) {
                changed.insert(subject);
            } else if *outcome == ChangeOutcome::Pending
                && changed.contains(subject)
                && let Some(restored) = self.send(slice::from_ref(planned), false).await.pop()
            {
                *outcome = restored;
            }
        }
    }

    async fn send(&self, batch: &[PlannedChange], validate_only: bool) -> Vec<ChangeOutcome> {
        let outcomes = self.try_send(batch, validate_only).await;
        outcomes.unwrap_or_else(|error| vec![ChangeOutcome::of_broker(&error); batch.len()])
    }

    async fn try_send(
        &self,
        batch: &[PlannedChange],
        validate_only: bool,
    ) -> Result<Vec<ChangeOutcome>, ClientError> {
        use ResourceChange as Change;
        let Some(PlannedChange { change, .. }) = batch.first() else { return Ok(Vec::new()) };
        match change {
            Change::CreateTopic(..) => return self.create_topics(batch, validate_only).await,
            Change::AddPartitions(name, _, count) => self.add_partitions(name, *count, validate_only).await?,
            Change::AlterConfigs(topic, edits) => {
                let owner = topic.as_deref().map_or(ConfigOwner::AllBrokers, ConfigOwner::Topic);
                self.alter_configs(owner, edits, validate_only).await?
            }
            Change::AlterGroup(name, edits) => {
                self.alter_configs(ConfigOwner::Group(name), edits, validate_only).await?
            }
            Change::AlterQuotas(entity, edits) => {
                let limits: Vec<_> = edits.iter().map(|edit| (edit.name, edit.new.map(f64::from))).collect();
                self.client.alter_quotas(entity, &limits, validate_only).await?;
            }
            Change::DeleteTopic(name) if validate_only => self.check_may_delete(name).await?,
            Change::DeleteTopic(name) => {
                self.client
                    .delete_topics(slice::from_ref(name))
                    .await?
                    .into_iter()
                    .try_for_each(|(_, result)| result)?;
            }
            Change::CreateAcl(_) | Change::DeleteAcl(_) if validate_only => {
                self.check_may_alter("the cluster's ACLs").await?
            }
            Change::CreateUser(..) | Change::SetPassword(..) | Change::DeleteUser(..) if validate_only => {
                self.check_may_alter("the cluster's users").await?
            }
            Change::CreateUser(name, password) | Change::SetPassword(name, password) => {
                self.client.set_password(name, password).await?
            }
            Change::DeleteUser(name, mechanisms) => self.client.delete_user(name, mechanisms.clone()).await?,
            Change::CreateAcl(_) => return self.alter_acls(batch, true).await,
            Change::DeleteAcl(_) => return self.alter_acls(batch, false).await,
            Change::AddMembers(group, users) | Change::RemoveMembers(group, users) => {
                let users = users.iter().map(ToString::to_string).collect();
                let mut changes = UserGroupChanges { dry_run: validate_only, ..UserGroupChanges::default() };
                match change {
                    Change::AddMembers(..) => changes.add = users,
                    _ => changes.remove = users,
                }
                return Ok(vec![ChangeOutcome::of_http(self.access.alter_user_group(group, &changes).await)]);
            }
            // The planner has checked these.
            Change::SetCompatibility(..)
            | Change::UnsetCompatibility(..)
            | Change::RegisterSchema(..)
            | Change::DeleteSubject(_)
                if validate_only => {}
            Change::SetCompatibility(subject, _, level) => {
                let set = self.registry.set_setting(
                    RegistrySetting::Compatibility,
                    subject.as_deref(),
                    level,
                    false,
                );
                return Ok(vec![ChangeOutcome::of_http(set.await)]);
            }
            Change::UnsetCompatibility(subject, _) => {
                return Ok(vec![self.unset_compatibility(subject).await]);
            }
            Change::RegisterSchema(subject, _, schema, import) => {
                let outcome = match ChangeOutcome::of_http(
                    self.registry.import_version(subject, schema, *import).await,
                ) {
                    ChangeOutcome::Failed(error) if import.id.is_some() => {
                        ChangeOutcome::Failed(format!("{error}; if the id is the cause, {WITHOUT_IDS}"))
                    }
                    outcome => outcome,
                };
                return Ok(vec![outcome]);
            }
            Change::DeleteSubject(subject) => {
                return Ok(vec![ChangeOutcome::of_http(self.registry.delete(subject, None, false).await)]);
            }
        }
        Ok(vec![ChangeOutcome::Applied; batch.len()])
    }

    async fn unset_compatibility(&self, subject: &str) -> ChangeOutcome {
        match self.registry.unset_setting(RegistrySetting::Compatibility, subject).await {
            Ok(others) if !others.is_empty() => ChangeOutcome::Failed(format!(
                "subject {subject} cannot inherit its level without losing {}: declare its `compatibility`",
                others.join(", ")
            )),
            result => ChangeOutcome::of_http(result),
        }
    }

    async fn create_topics(
        &self,
        batch: &[PlannedChange],
        validate_only: bool,
    ) -> Result<Vec<ChangeOutcome>, ClientError> {
        let topics: Vec<NewTopic> = batch.iter().filter_map(new_topic).collect();
        let results = self.client.create_topics(&topics, validate_only).await?;
        let outcome = |topic: &NewTopic| match results.iter().find(|(name, _)| *name == topic.name) {
            Some((_, Ok(()))) => ChangeOutcome::Applied,
            Some((_, Err(error))) if error.code() == Some(ErrorCode::InvalidReplicationFactor) => {
                ChangeOutcome::Failed(format!(
                    "{error} (`chronik apply --max-replication-factor N` lowers it)"
                ))
            }
            Some((_, Err(error))) => ChangeOutcome::of_broker(error),
            None => ChangeOutcome::Unknown(format!("the response does not mention topic {}", topic.name)),
        };
        Ok(topics.iter().map(outcome).collect())
    }

    async fn add_partitions(&self, name: &str, count: i32, validate_only: bool) -> Result<(), ClientError> {
        let topics = vec![CreatePartitionsTopic { name: Str::from(name), count, assignments: None }];
        let timeout_ms = i32::try_from(self.client.options().request_timeout.as_millis()).unwrap_or(i32::MAX);
        let response = self
            .client
            .send(To::Controller, &CreatePartitionsRequest { topics, timeout_ms, validate_only })
            .await?;
        response.results.iter().try_for_each(|result| {
            ClientError::check(result.error_code, result.error_message.as_deref(), || format!("topic {name}"))
        })
    }

    async fn alter_configs(
        &self,
        owner: ConfigOwner<'_>,
        edits: &[ValueEdit],
        validate_only: bool,
    ) -> Result<(), ClientError> {
        let set: Vec<_> =
            edits.iter().filter_map(|edit| Some((edit.name.clone(), edit.new.clone()?))).collect();
        let unset: Vec<_> =
            edits.iter().filter(|edit| edit.new.is_none()).map(|edit| edit.name.clone()).collect();
        self.client.alter_configs(owner, &set, &unset, validate_only).await
    }

    async fn alter_acls(
        &self,
        batch: &[PlannedChange],
        creates: bool,
    ) -> Result<Vec<ChangeOutcome>, ClientError> {
        let acls: Vec<AclBinding> = batch.iter().filter_map(binding).collect();
        let result = if creates {
            self.client.create_acls(acls.clone()).await?
        } else {
            let filters: Vec<_> = acls.iter().map(AclBinding::as_filter).collect();
            self.client.delete_acls(&filters).await?
        };
        let mut rejections = result.rejections.iter();
        let outcomes = acls.iter().map(|acl| match result.done.contains(acl) {
            true => ChangeOutcome::Applied,
            false => rejections.next().map_or(ChangeOutcome::Applied, ChangeOutcome::of_broker),
        });
        Ok(outcomes.collect())
    }

    async fn check_may_delete(&self, name: &str) -> Result<(), ClientError> {
        let request = MetadataRequest {
            topics: Some(vec![MetadataRequestTopic { name: Some(Str::from(name)), ..Default::default() }]),
            allow_auto_topic_creation: false,
            include_topic_authorized_operations: true,
            ..Default::default()
        };
        let response = self.client.send(To::Any, &request).await?;
        let authorized =
            response.topics.first().map_or(NOT_REPORTED, |topic| topic.topic_authorized_operations);
        check_authorized(
            authorized,
            Operation::Delete,
            ErrorCode::TopicAuthorizationFailed,
            &format!("topic {name}"),
        )
    }

    async fn check_may_alter(&self, what: &str) -> Result<(), ClientError> {
        let request =
            DescribeClusterRequest { include_cluster_authorized_operations: true, ..Default::default() };
        let authorized = self.client.send(To::Any, &request).await?.cluster_authorized_operations;
        check_authorized(authorized, Operation::Alter, ErrorCode::ClusterAuthorizationFailed, what)
    }
}

fn check_authorized(
    authorized: i32,
    operation: Operation,
    denial: ErrorCode,
    what: &str,
) -> Result<(), ClientError> {
    if authorized == NOT_REPORTED || authorized & (1 << operation.code()) != 0 {
        return Ok(());
    }
    ClientError::check(denial.code(), Some(&format!("this needs the {operation} operation")), || {
        what.to_owned()
    })
}

/// Groups adjacent changes that share a request.
fn batches(changes: &[PlannedChange]) -> Vec<&[PlannedChange]> {
    use ResourceChange::{CreateAcl, CreateTopic, DeleteAcl};
    let runs = changes.chunk_by(|a, b| {
        matches!(a.change, CreateTopic(..) | CreateAcl(_) | DeleteAcl(_))
            && discriminant(&a.change) == discriminant(&b.change)
    });
    runs.flat_map(|run| run.chunks(BATCH_MAX)).collect()
}

fn new_topic(planned: &PlannedChange) -> Option<NewTopic> {
    let ResourceChange::CreateTopic(name, topic) = &planned.change else { return None };
    Some(NewTopic {
        name: name.clone(),
        partitions: topic.partitions,
        replicas: topic.replication_factor,
        configs: topic.configs.clone().into_iter().collect(),
        ..NewTopic::default()
    })
}

fn binding(planned: &PlannedChange) -> Option<AclBinding> {
    let (ResourceChange::CreateAcl(acl) | ResourceChange::DeleteAcl(acl)) = &planned.change else {
        return None;
    };
    let Acl { kind, pattern, principal, host, operation, permission } = acl.clone();
    Some(AclBinding { permission, principal: principal.to_string(), operation, kind, pattern, host })
}
