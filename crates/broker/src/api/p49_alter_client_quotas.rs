//! AlterClientQuotas (49), versions 0 and 1: sets and removes the quotas of users, client ids and IP addresses
//! (KIP-546).
//!
//! - Each entity has its own outcome, and may be named only once.
//! - The checks and messages are Kafka's, plus `max.quotas` and the length of new names. `validate_only` stops after them.
//! - Unlike in Kafka, an address must be an IP literal. Host names are not resolved.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use chronik_access::{EntityKind, Limit, Operation, QuotaEntity, QuotaKey};
use chronik_base::ErrorCode;
use chronik_context::refusal::{RequestError, outcome_of};
use chronik_meta::Command;
use chronik_protocol::Str;
use chronik_protocol::messages::alter_client_quotas::{
    self as wire, AlterClientQuotasRequest, AlterClientQuotasResponse, QuotaChange, QuotaChanges,
    QuotasChanged,
};
use chronik_security::audit::AuditEntry;

use super::recorded::{AuditExtractor, unless_checked_only};
use crate::administration::Administration;
use crate::call::Call;
use crate::outcome::Outcome;

/// Kafka's limits for integer quotas.
const LONG_MAX: f64 = i64::MAX as f64;
const INT_MAX: f64 = i32::MAX as f64;

/// An entity as the request names it, in canonical order.
type EntityComponents = BTreeMap<Str, Option<Str>>;

/// Builds the response for an unauthorized client.
pub(crate) fn refused(request: &AlterClientQuotasRequest, error: ErrorCode) -> AlterClientQuotasResponse {
    let refusal = || Err(RequestError::new(error, error.name()));
    build_response(request.entries.iter().map(|entry| (named(&entry.entity), refusal())))
}

/// Returns the audit entries.
pub(crate) fn changes(
    request: &AlterClientQuotasRequest,
) -> Option<AuditExtractor<AlterClientQuotasResponse>> {
    let (entries, is_checked_only) = (request.entries.clone(), request.validate_only);
    Some(Box::new(move |response| {
        let requested: BTreeMap<EntityComponents, &QuotaChanges> =
            entries.iter().map(|entry| (named(&entry.entity), entry)).collect();
        let changes = response.entries.iter().map(|changed| {
            let entity = named(&changed.entity);
            let limit = |change: &QuotaChange| match change.remove {
                true => format!("{} removed", change.key),
                false => format!("{}={}", change.key, change.value),
            };
            let limits = requested.get(&entity).into_iter().flat_map(|entry| entry.ops.iter().map(limit));
            let parts = entity
                .iter()
                .map(|(kind, name)| format!("{kind} {}", name.as_deref().unwrap_or("(default)")));
            let (parts, limits): (Vec<_>, Vec<_>) = (parts.collect(), limits.collect());
            let what = format!("{}: {}", parts.join(", "), limits.join(", "));
            AuditEntry::of_cluster(Operation::AlterConfigs, changed.error_code, what)
        });
        unless_checked_only(is_checked_only, changes.collect())
    }))
}

pub(crate) fn handle(
    call: &Call<'_>,
    request: AlterClientQuotasRequest,
    administration: &Arc<Administration>,
) -> Outcome {
    let mut planned: BTreeMap<EntityComponents, Result<Command, RequestError>> = BTreeMap::new();
    for entry in &request.entries {
        let named = named(&entry.entity);
        let plan = match planned.contains_key(&named) || has_duplicates(&entry.ops) {
            true => Err(invalid(format!("Ignoring duplicate entity {}", format_entity(&named)))),
            false => plan(&named, &entry.ops),
        };
        planned.insert(named, plan);
    }
    let (administration, validate_only) = (administration.clone(), request.validate_only);
    call.spawn(async move {
        let (entities, plans): (Vec<_>, Vec<_>) = planned.into_iter().unzip();
        let outcomes = if validate_only {
            administration
                .limit_security_changes(plans)
                .await
                .into_iter()
                .map(|plan| plan.map(drop))
                .collect()
        } else {
            administration.commit_security_changes(plans).await
        };
        build_response(entities.into_iter().zip(outcomes))
    })
}

fn named(entity: &[wire::QuotaEntity]) -> EntityComponents {
    entity.iter().map(|part| (part.entity_type.clone(), part.entity_name.clone())).collect()
}

fn has_duplicates(changes: &[QuotaChange]) -> bool {
    let mut keys = BTreeSet::new();
    !changes.iter().all(|change| keys.insert(&change.key))
}

/// Formats an entity as Kafka's messages do.
fn format_entity(named: &EntityComponents) -> String {
    let part = |(kind, name): (&Str, &Option<Str>)| format!("{kind}={}", name.as_deref().unwrap_or("null"));
    format!("ClientQuotaEntity(entries={{{}}})", named.iter().map(part).collect::<Vec<_>>().join(", "))
}

fn invalid(message: impl Into<String>) -> RequestError {
    RequestError::new(ErrorCode::InvalidRequest, message)
}

fn plan(named: &EntityComponents, changes: &[QuotaChange]) -> Result<Command, RequestError> {
    let entity = entity(named)?;
    let changes = changes.iter().map(|one| change(&entity, one)).collect::<Result<_, _>>()?;
    Ok(Command::AlterQuotas { entity, changes })
}

fn entity(named: &EntityComponents) -> Result<QuotaEntity, RequestError> {
    let mut entity = QuotaEntity::new();
    for (kind, name) in named {
        let known = EntityKind::from_name(kind)
            .ok_or_else(|| invalid(format!("Unhandled client quota entity type: {kind}")))?;
        if name.as_ref().is_some_and(|name| name.is_empty()) {
            return Err(invalid(format!("Empty {kind} not supported")));
        }
        entity.insert(known, name.as_ref().map(ToString::to_string));
    }
    match entity.get(&EntityKind::Ip) {
        None if entity.is_empty() => Err(invalid("Invalid empty client quota entity")),
        None => Ok(entity),
        Some(_) if entity.len() > 1 => Err(invalid(
            "Invalid quota entity combination, IP entity should not be combined with User or ClientId",
        )),
        Some(Some(address)) if address.parse::<IpAddr>().is_err() => {
            Err(invalid(format!("{address} is not a valid IP or resolvable host.")))
        }
        Some(_) => Ok(entity),
    }
}

fn change(entity: &QuotaEntity, change: &QuotaChange) -> Result<(QuotaKey, Option<Limit>), RequestError> {
    let QuotaChange { key: name, value, remove } = change;
    let is_of_address = |key: &QuotaKey| *key == QuotaKey::ConnectionCreationRate;
    let key = QuotaKey::from_name(name)
        .filter(|key| is_of_address(key) == entity.contains_key(&EntityKind::Ip))
        .ok_or_else(|| invalid(format!("Invalid configuration key {name}")))?;
    if *remove {
        return Ok((key, None));
    }
    if value.is_nan() || *value <= 0.0 {
        return Err(invalid(format!("Quota {name} must be greater than 0")));
    }
    let whole = match key {
        QuotaKey::ProducerByteRate | QuotaKey::ConsumerByteRate => Some((LONG_MAX, "a LONG")),
        QuotaKey::ConnectionCreationRate => Some((INT_MAX, "an INT")),
        QuotaKey::RequestPercentage | QuotaKey::ControllerMutationRate => None,
    };
    if let Some((most, kind)) = whole {
        if *value > most {
            return Err(invalid(format!("Proposed value for {name} is too large for {kind}.")));
        }
        if value % 1.0 > 1e-6 {
            return Err(invalid(format!("{name} cannot be a fractional value.")));
        }
    }
    Ok((key, Some(Limit::from(*value))))
}

fn build_response(
    outcomes: impl Iterator<Item = (EntityComponents, Result<(), RequestError>)>,
) -> AlterClientQuotasResponse {
    let entries = outcomes.map(|(named, outcome)| {
        let (error_code, error_message) = outcome_of(&outcome);
        let part = |(entity_type, entity_name)| wire::QuotaEntity { entity_type, entity_name };
        QuotasChanged { error_code, error_message, entity: named.into_iter().map(part).collect() }
    });
    AlterClientQuotasResponse { entries: entries.collect(), ..AlterClientQuotasResponse::default() }
}
