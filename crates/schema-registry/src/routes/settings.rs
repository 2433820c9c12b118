//! `/config` and `/mode`, global or per subject.

use std::sync::Arc;

use chronik_access::Operation as Right;
use chronik_http::axum::extract::State as Shared;
use chronik_http::axum::http::Method;
use chronik_http::axum::response::Response;
use chronik_http::schemars::{self, JsonSchema};
use chronik_http::{Json, Operation, Query, Routes};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::options::{common, flag, takes, with_response};
use super::request::RegistryRequest;
use crate::authorization::SubjectAuthorizer;
use crate::decide;
use crate::error::RegistryError;
use crate::names::topic;
use crate::parser::CachingParser;
use crate::registry::Registry;
use crate::settings::{Config, Mode};
use crate::state::RegistryState;

const SUBJECT: &str = "A subject, or a context such as `:.lab:`";
const OR_GLOBAL: &str = "Return the effective value if none is set at this level";
const NOT_SET: &str = "Not set at this level";
const NOT_ALLOWED: &str = "The value is invalid, or the change is not currently permitted";

#[derive(Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct ConfigQuery {
    #[serde(deserialize_with = "flag")]
    default_to_global: bool,
    #[serde(deserialize_with = "flag")]
    force: bool,
    #[serde(deserialize_with = "flag")]
    recursive: bool,
}

/// A config update. Omitted settings are unchanged, and null clears a setting.
#[derive(Clone, Deserialize, Serialize, JsonSchema)]
#[serde(transparent)]
struct ConfigRequest(Map<String, Value>);

/// A mode, or null.
#[derive(Clone, Deserialize, Serialize, JsonSchema)]
struct ModeBody {
    #[serde(default)]
    mode: Option<String>,
}

/// A mode in a response.
#[derive(Clone, Serialize, JsonSchema)]
struct ModeResponse {
    #[serde(skip_serializing_if = "Option::is_none")]
    mode: Option<Mode>,
}

/// Adds the routes.
pub(super) fn add(mut routes: Routes<Arc<Registry>>) -> Routes<Arc<Registry>> {
    // Each route has a global and a per-subject form.
    for [config, mode, ids] in [["/config", "/mode", ""], ["/config/{subject}", "/mode/{subject}", "subject"]]
    {
        let of = |method, path, id: [&'static str; 2], about| {
            let [of_all, of_one] = id;
            let operation =
                common(Operation::new(method, path, if ids.is_empty() { of_all } else { of_one }, about));
            let operation = operation.refuses(404, NOT_SET).refuses(422, NOT_ALLOWED);
            if ids.is_empty() { operation } else { operation.path::<String>("subject", SUBJECT) }
        };
        routes = routes
            .add(
                with_response::<Config>(
                    of(Method::GET, config, ["config_get", "config_get_subject"], "Gets the schema config")
                        .query::<bool>("defaultToGlobal", OR_GLOBAL),
                    "The config",
                ),
                get_config,
            )
            .add(
                with_response::<ConfigRequest>(
                    takes::<ConfigRequest>(
                        of(
                            Method::PUT,
                            config,
                            ["config_set", "config_set_subject"],
                            "Updates the schema config",
                        ),
                        "The settings to change, such as `compatibility`",
                    )
                    .writes_data(),
                    "The config",
                ),
                set_config,
            )
            .add(
                with_response::<Config>(
                    of(
                        Method::DELETE,
                        config,
                        ["config_delete", "config_delete_subject"],
                        "Deletes the schema config",
                    )
                    .writes_data(),
                    "The previous config",
                ),
                delete_config,
            )
            .add(
                with_response::<ModeResponse>(
                    of(Method::GET, mode, ["mode_get", "mode_get_subject"], "Gets the registry mode")
                        .query::<bool>("defaultToGlobal", OR_GLOBAL),
                    "The mode",
                ),
                get_mode,
            )
            .add(
                with_response::<ModeBody>(
                    takes::<ModeBody>(
                        of(Method::PUT, mode, ["mode_set", "mode_set_subject"], "Sets the registry mode")
                            .query::<bool>("force", "Enter IMPORT mode even if subjects exist"),
                        "READWRITE, READONLY or IMPORT",
                    )
                    .writes_data(),
                    "The mode",
                ),
                set_mode,
            )
            .add(
                with_response::<ModeResponse>(
                    of(
                        Method::DELETE,
                        mode,
                        ["mode_delete", "mode_delete_subject"],
                        "Deletes the registry mode",
                    )
                    .query::<bool>("recursive", "Also delete the modes of the context's subjects")
                    .writes_data(),
                    "The previous mode",
                ),
                delete_mode,
            );
    }
    routes
}

/// Authorizes reading a config or mode. Any principal may read the global ones.
fn check_visible(rights: &SubjectAuthorizer, name: &str) -> Result<(), RegistryError> {
    if topic(name).is_empty() { Ok(()) } else { rights.check(Right::Describe, name) }
}

async fn get_config(
    Shared(registry): Shared<Arc<Registry>>,
    incoming: RegistryRequest,
    Query(options): Query<ConfigQuery>,
) -> Response {
    let (name, rights) = (incoming.name(), incoming.rights.clone());
    let look = move |state: &RegistryState, _: &CachingParser| {
        check_visible(&rights, &name)?;
        match options.default_to_global {
            true => Ok(state.config_in_scope(&name)),
            false => state.config(&name).ok_or_else(|| RegistryError::no_config(&name)),
        }
    };
    incoming.respond(registry.read(look).await)
}

async fn set_config(
    Shared(registry): Shared<Arc<Registry>>,
    incoming: RegistryRequest,
    Json(ConfigRequest(request)): Json<ConfigRequest>,
) -> Response {
    let (name, rights) = (incoming.name(), incoming.rights.clone());
    let what = format!("set schema config of '{name}': {}", Value::Object(request.clone()));
    let done = registry.write(move |state, _| {
        rights.check(Right::Alter, &name)?;
        decide::set_config(state, &name, request.clone())
    });
    incoming.changed(done.await.map(|config| (config.as_request(), what)))
}

async fn delete_config(Shared(registry): Shared<Arc<Registry>>, incoming: RegistryRequest) -> Response {
    let (name, rights) = (incoming.name(), incoming.rights.clone());
    let what = format!("deleted schema config of '{name}'");
    let done = registry.write(move |state, _| {
        rights.check(Right::Alter, &name)?;
        decide::delete_config(state, &name)
    });
    incoming.changed(done.await.map(|config| (config, what)))
}

async fn get_mode(
    Shared(registry): Shared<Arc<Registry>>,
    incoming: RegistryRequest,
    Query(options): Query<ConfigQuery>,
) -> Response {
    let (name, rights) = (incoming.name(), incoming.rights.clone());
    let look = move |state: &RegistryState, _: &CachingParser| {
        check_visible(&rights, &name)?;
        let mode =
            if options.default_to_global { Some(state.mode_in_scope(&name)) } else { state.mode(&name) };
        mode.map(|mode| ModeResponse { mode: Some(mode) }).ok_or_else(|| RegistryError::no_mode(&name))
    };
    incoming.respond(registry.read(look).await)
}

async fn set_mode(
    Shared(registry): Shared<Arc<Registry>>,
    incoming: RegistryRequest,
    Query(options): Query<ConfigQuery>,
    Json(request): Json<ModeBody>,
) -> Response {
    let (name, rights) = (incoming.name(), incoming.rights.clone());
    let mode = match request.mode.as_deref().filter(|mode| !mode.is_empty()) {
        None => Ok(None),
        Some(written) => {
            Mode::from_name(written, &name).map(Some).ok_or_else(|| RegistryError::mode(written))
        }
    };
    let what = format!("set schema mode of '{name}': {}", request.mode.as_deref().unwrap_or("none"));
    let done = registry.write(move |state, _| {
        rights.check(Right::Alter, &name)?;
        decide::set_mode(state, &name, mode.clone()?, options.force)
    });
    incoming.changed(done.await.map(|()| (request, what)))
}

async fn delete_mode(
    Shared(registry): Shared<Arc<Registry>>,
    incoming: RegistryRequest,
    Query(options): Query<ConfigQuery>,
) -> Response {
    let (name, rights) = (incoming.name(), incoming.rights.clone());
    let what = format!("deleted schema mode of '{name}', recursive={}", options.recursive);
    let done = registry.write(move |state, _| {
        rights.check(Right::Alter, &name)?;
        decide::delete_mode(state, &name, options.recursive)
    });
    incoming.changed(done.await.map(|mode| (ModeResponse { mode }, what)))
}
