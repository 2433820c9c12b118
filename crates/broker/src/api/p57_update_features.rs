//! UpdateFeatures (57), versions 0 to 2: atomically updates the cluster's finalized feature levels (KIP-584).
//!
//! Any node accepts it. `chronik_meta::FEATURES` lists the features. The metadata level can never be downgraded.

use std::sync::Arc;

use chronik_access::Operation;
use chronik_base::ErrorCode;
use chronik_context::refusal::{RequestError, outcome_of};
use chronik_protocol::Str;
use chronik_protocol::messages::update_features::{
    FeatureUpdate, UpdateFeaturesRequest, UpdateFeaturesResponse, UpdatedFeature,
};
use chronik_security::audit::AuditEntry;

use super::recorded::{AuditExtractor, unless_checked_only};
use crate::administration::{Administration, Direction, FeatureLevelUpdate, plan_features};
use crate::call::Call;
use crate::outcome::Outcome;

/// Builds the response for an unauthorized client.
pub(crate) fn refused(_request: &UpdateFeaturesRequest, error: ErrorCode) -> UpdateFeaturesResponse {
    UpdateFeaturesResponse { error_code: error.code(), ..UpdateFeaturesResponse::default() }
}

/// Returns the audit entries.
pub(crate) fn changes(request: &UpdateFeaturesRequest) -> Option<AuditExtractor<UpdateFeaturesResponse>> {
    let level = |update: &FeatureUpdate| format!("{} to level {}", update.feature, update.max_version_level);
    let what = request.feature_updates.iter().map(level).collect::<Vec<_>>().join(", ");
    let is_checked_only = request.validate_only;
    Some(Box::new(move |response| {
        let change = AuditEntry::of_cluster(Operation::Alter, response.error_code, what);
        unless_checked_only(is_checked_only, vec![change])
    }))
}

pub(crate) fn handle(
    call: &Call<'_>,
    request: UpdateFeaturesRequest,
    administration: &Arc<Administration>,
) -> Outcome {
    let version = call.version;
    let updates: Vec<FeatureLevelUpdate> =
        request.feature_updates.iter().map(|update| level_update(update, version)).collect();
    let planned = plan_features(&updates, &administration.image());
    let command = match planned {
        Ok(Some(command)) if !request.validate_only => command,
        Ok(_) => return call.ready(&build_response(&request, &Ok(()))),
        Err(refusal) => return call.ready(&build_response(&request, &Err(refusal))),
    };
    let administration = administration.clone();
    call.spawn(async move {
        let done = administration.commit_planned(vec![Ok(command)], request.timeout_ms).await.pop();
        build_response(&request, &done.unwrap_or(Ok(())))
    })
}

fn level_update(update: &FeatureUpdate, version: i16) -> FeatureLevelUpdate {
    let direction = match (version, update.upgrade_type) {
        (0, _) if update.allow_downgrade => Some(Direction::SafelyDown),
        (0, _) | (_, 1) => Some(Direction::Up),
        (_, 2) => Some(Direction::SafelyDown),
        (_, 3) => Some(Direction::Down),
        _ => None,
    };
    FeatureLevelUpdate { feature: update.feature.to_string(), level: update.max_version_level, direction }
}

fn build_response(
    request: &UpdateFeaturesRequest,
    outcome: &Result<(), RequestError>,
) -> UpdateFeaturesResponse {
    let (error_code, error_message) = outcome_of(outcome);
    let all = "The update failed for all features since the following feature had an error: ";
    let error_message = error_message.map(|message| Str::from(format!("{all}{message}").as_str()));
    let done = request.feature_updates.iter().filter(|_| outcome.is_ok());
    let results = done.map(|update| UpdatedFeature { feature: update.feature.clone(), ..Default::default() });
    UpdateFeaturesResponse { error_code, error_message, results: results.collect(), ..Default::default() }
}
