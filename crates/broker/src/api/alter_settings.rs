//! Logic shared by AlterConfigs and IncrementalAlterConfigs: from a request's resources to their outcomes.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_access::{CLUSTER_NAME, Operation, ResourceKind};
use chronik_base::{ErrorCode, TopicId};
use chronik_config::{HIDDEN, ValueType, group_setting, subscription_setting, topic_setting};
use chronik_context::refusal::{RequestError, outcome_of};
use chronik_meta::{Command, Image, MetaError};
use chronik_protocol::{Encode, Str};
use chronik_security::access::RequestContext;
use chronik_security::audit::AuditEntry;

use crate::administration::{
    Administration, CLIENT_METRICS, ConfigTarget, GROUP, NO_TIMEOUT, TOPIC, limit_new_resources,
};
use crate::call::Call;
use crate::outcome::Outcome;

/// A resource in a request, with its config changes.
pub(super) trait ConfigAlteration: Send + Sync + 'static {
    /// Returns the resource type and name.
    fn resource(&self) -> (i8, &Str);

    /// Returns the name of each config to alter, and whether it lacks a required value.
    fn settings(&self) -> Vec<(&str, bool)>;

    /// Describes the changes for the audit log.
    fn describe_for_audit(&self) -> String;

    /// Returns the command that applies the changes, or `None` if nothing changes.
    fn plan(
        &self,
        administration: &Administration,
        image: &Image,
        resource: ConfigTarget<'_>,
    ) -> Result<Option<Command>, RequestError>;
}

/// The maximum number of attempts when concurrent changes conflict. It suffices for this many clients altering the same
/// configs at once.
const ROUNDS: usize = 1000;

/// The outcome for one resource.
pub(super) struct Altered {
    pub(super) error_code: i16,
    pub(super) error_message: Option<Str>,
    pub(super) resource_type: i8,
    pub(super) resource_name: Str,
}

/// Alters the configs of all resources in one submission. With `validate_only`, only reports the outcomes.
///
/// Clients may send the request to any node, even for a topic or a list value that was just changed through another
/// one. This node therefore catches up with the metadata first.
pub(super) fn alter<B: Encode + Send + 'static>(
    call: &Call<'_>,
    administration: &Arc<Administration>,
    requested: Vec<impl ConfigAlteration>,
    validate_only: bool,
    build_response: impl FnOnce(Vec<Altered>) -> B + Send + 'static,
) -> Outcome {
    let (administration, requester) = (administration.clone(), call.requester.later());
    call.spawn(async move {
        let to_compute: Result<(), RequestError> = Err(MetaError::SettingsChanged.into());
        let mut outcomes = vec![to_compute; requested.len()];
        for _ in 0..ROUNDS {
            administration.catch_up().await;
            let mut planned = plan_all(requester.now(), &administration, &requested);
            if validate_only {
                return build_response(altered(&requested, planned.into_iter().map(|plan| plan.map(|_| ()))));
            }
            for (plan, outcome) in planned.iter_mut().zip(&outcomes) {
                if !is_overtaken(outcome) {
                    *plan = Ok(None);
                }
            }
            let committed = commit(&administration, planned).await;
            for (outcome, committed) in outcomes.iter_mut().zip(committed) {
                if is_overtaken(outcome) {
                    *outcome = committed;
                }
            }
            if !outcomes.iter().any(is_overtaken) {
                break;
            }
        }
        build_response(altered(&requested, outcomes.into_iter()))
    })
}

/// Returns whether a change must be planned again because of a possible concurrent change to the same configs.
fn is_overtaken(outcome: &Result<(), RequestError>) -> bool {
    matches!(outcome, Err(refusal) if refusal.code == ErrorCode::InvalidUpdateVersion)
}

/// Returns the command or the error for each resource.
fn plan_all(
    requester: RequestContext<'_>,
    administration: &Administration,
    requested: &[impl ConfigAlteration],
) -> Vec<Result<Option<Command>, RequestError>> {
    let image = administration.image();
    let mut seen = BTreeSet::new();
    let repeated: BTreeSet<_> =
        requested.iter().map(ConfigAlteration::resource).filter(|resource| !seen.insert(*resource)).collect();
    let plans = requested.iter().map(|one| {
        let (kind, name) = one.resource();
        if repeated.contains(&(kind, name)) {
            let message = "Each resource must appear at most once.";
            return Err(RequestError::new(ErrorCode::InvalidRequest, message));
        }
        check_settings(&one.settings())?;
        may_configure(requester, Operation::AlterConfigs, kind, name)?;
        if kind == TOPIC && name.is_empty() {
            let message = "Default topic resources are not allowed.";
            return Err(RequestError::new(ErrorCode::InvalidRequest, message));
        }
        match ConfigTarget::find(administration, &image, kind, name) {
            // Other errors take precedence, as in Kafka.
            Err(missing) if missing.code == ErrorCode::UnknownTopicOrPartition => {
                one.plan(administration, &image, ConfigTarget::Topic(TopicId::ZERO)).and(Err(missing))
            }
            found => one.plan(administration, &image, found?),
        }
    });
    let mut plans: Vec<_> = plans.collect();
    limit_new_resources(&image, &mut plans);
    plans
}

/// Rejects duplicate configs and missing values.
fn check_settings(settings: &[(&str, bool)]) -> Result<(), RequestError> {
    let mut met = BTreeSet::new();
    let message = match settings.iter().find(|(name, _)| !met.insert(*name)) {
        Some((name, _)) => format!("Error due to duplicate config keys: {name}"),
        None => {
            let missing = settings.iter().filter(|(_, is_missing)| *is_missing).map(|(name, _)| *name);
            let missing: Vec<&str> = missing.collect();
            if missing.is_empty() {
                return Ok(());
            }
            format!("Null value not supported for : {}", missing.join(", "))
        }
    };
    Err(RequestError::new(ErrorCode::InvalidRequest, message))
}

/// Returns the audit entries for the resources, each with its error.
pub(super) fn changes(
    requested: &[impl ConfigAlteration],
    errors: impl Iterator<Item = i16>,
) -> Vec<AuditEntry> {
    let change = |(one, error): (_, i16)| {
        let (kind, name) = ConfigAlteration::resource(one);
        let what = ConfigAlteration::describe_for_audit(one);
        match kind {
            TOPIC => AuditEntry::new(Operation::AlterConfigs, ResourceKind::Topic, name, error, what),
            GROUP => AuditEntry::new(Operation::AlterConfigs, ResourceKind::Group, name, error, what),
            CLIENT_METRICS => AuditEntry::of_cluster(
                Operation::AlterConfigs,
                error,
                format!("client metrics {name}: {what}"),
            ),
            _ if name.is_empty() => {
                AuditEntry::of_cluster(Operation::AlterConfigs, error, format!("all brokers: {what}"))
            }
            _ => AuditEntry::of_cluster(Operation::AlterConfigs, error, format!("broker {name}: {what}")),
        }
    };
    requested.iter().zip(errors).map(change).collect()
}

/// Formats a config for the audit log. The value is included only if it is known not to be secret. A missing value
/// means a reset to the default.
pub(super) fn format_setting(name: &str, sign: &str, value: Option<&str>) -> String {
    let is_public = topic_setting(name).is_some()
        || group_setting(name).is_some()
        || subscription_setting(name).is_some()
        || chronik_config::setting(name).is_some_and(|setting| setting.kind != ValueType::Secret);
    match value {
        None => format!("{name} to its default"),
        Some(value) if is_public => format!("{name}{sign}{value}"),
        Some(_) => format!("{name}{sign}{HIDDEN}"),
    }
}

/// Authorizes describing or altering (`operation`) the configs of a resource.
pub(super) fn may_configure(
    requester: RequestContext<'_>,
    operation: Operation,
    kind: i8,
    name: &str,
) -> Result<(), RequestError> {
    let (resource, name, error) = match kind {
        TOPIC => (ResourceKind::Topic, name, ErrorCode::TopicAuthorizationFailed),
        GROUP => (ResourceKind::Group, name, ErrorCode::GroupAuthorizationFailed),
        _ => (ResourceKind::Cluster, CLUSTER_NAME, ErrorCode::ClusterAuthorizationFailed),
    };
    if requester.may(operation, resource, name) {
        Ok(())
    } else {
        Err(RequestError::new(error, error.name()))
    }
}

/// Commits the plans and returns one outcome per plan, in order. A plan without a command changes nothing.
async fn commit(
    administration: &Administration,
    planned: Vec<Result<Option<Command>, RequestError>>,
) -> Vec<Result<(), RequestError>> {
    let is_settled: Vec<bool> = planned.iter().map(|plan| matches!(plan, Ok(None))).collect();
    let commands = planned.into_iter().filter_map(Result::transpose).collect();
    let mut settled = administration.commit_planned(commands, NO_TIMEOUT).await.into_iter();
    is_settled
        .into_iter()
        .map(|is_settled| if is_settled { Ok(()) } else { settled.next().unwrap_or(Ok(())) })
        .collect()
}

fn altered(
    requested: &[impl ConfigAlteration],
    outcomes: impl Iterator<Item = Result<(), RequestError>>,
) -> Vec<Altered> {
    let all = requested.iter().zip(outcomes).map(|(one, outcome)| {
        let (resource_type, resource_name) = one.resource();
        let (error_code, error_message) = outcome_of(&outcome);
        Altered { error_code, error_message, resource_type, resource_name: resource_name.clone() }
    });
    all.collect()
}
