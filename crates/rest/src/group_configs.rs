//! `/v1/groups/{group}/configs`: the overrides of a group, which need not exist yet.

use std::collections::BTreeMap;

use chronik_client::ConfigOwner;
use chronik_http::axum::http::{Method, StatusCode};
use chronik_http::schemars::JsonSchema;
use chronik_http::{ApiError, Json, Operation, Path, Query, Requester, Routes};
use serde::{Deserialize, Serialize};

use crate::client::{client_of, refusal};
use crate::state::SharedRestState;

#[derive(Serialize, JsonSchema)]
struct GroupOverrides {
    /// The configs that are set for the group, by name.
    settings: BTreeMap<String, Option<String>>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct GroupConfigChanges {
    /// Configs and their new values; `null` resets a config to its default.
    settings: BTreeMap<String, Option<String>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct GroupConfigQuery {
    #[serde(default)]
    validate_only: bool,
}

#[derive(Serialize, JsonSchema)]
struct AlteredGroupConfigs {
    /// The group whose configs were changed, or would be.
    altered: String,
    /// Why the dead-letter topic that was set cannot be written.
    warning: Option<String>,
}

pub(crate) fn add(routes: Routes<SharedRestState>) -> Routes<SharedRestState> {
    let of_group = |method, id, about| {
        Operation::new(method, "/v1/groups/{group}/configs", id, about).path::<String>("group", "The group")
    };
    routes
        .add(
            of_group(Method::GET, "describe_group_configs", "Returns the configs that are set for a group")
                .for_authenticated()
                .responds::<GroupOverrides>("The overrides"),
            describe,
        )
        .add(
            of_group(Method::PATCH, "alter_group_configs", "Sets and resets configs of a group")
                .writes_on_behalf()
                .query::<bool>("validate_only", "Only validate the changes")
                .body::<GroupConfigChanges>("The changes, which are made together or not at all")
                .responds::<AlteredGroupConfigs>("The configs were changed"),
            alter,
        )
}

async fn describe(requester: Requester, Path(group): Path<String>) -> Result<Json<GroupOverrides>, ApiError> {
    let owner = ConfigOwner::Group(&group);
    let configs = client_of(&requester).configs(owner, None).await.map_err(refusal)?;
    let own = configs.iter().filter(|config| owner.overrides(config));
    let settings =
        own.map(|config| (config.name.to_string(), config.value.as_ref().map(ToString::to_string)));
    Ok(Json(GroupOverrides { settings: settings.collect() }))
}

async fn alter(
    requester: Requester,
    Path(group): Path<String>,
    Query(GroupConfigQuery { validate_only }): Query<GroupConfigQuery>,
    Json(GroupConfigChanges { settings }): Json<GroupConfigChanges>,
) -> Result<Json<AlteredGroupConfigs>, ApiError> {
    if settings.is_empty() {
        return Err(ApiError::new(StatusCode::BAD_REQUEST, "bad_body", "the request contains no changes")
            .hint("name a config in settings"));
    }
    let (mut set, mut unset) = (Vec::new(), Vec::new());
    for (name, value) in settings {
        match value {
            Some(value) => set.push((name, value)),
            None => unset.push(name),
        }
    }
    let client = client_of(&requester);
    client.alter_configs(ConfigOwner::Group(&group), &set, &unset, validate_only).await.map_err(refusal)?;
    Ok(Json(AlteredGroupConfigs { altered: group, warning: client.dead_letter_warning(&set).await }))
}
