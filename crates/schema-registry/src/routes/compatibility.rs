//! `/compatibility`: compatibility checks.

use std::sync::Arc;

use chronik_access::Operation as Right;
use chronik_http::axum::extract::State as Shared;
use chronik_http::axum::response::Response;
use chronik_http::{Json, Operation, Query, Routes};

use super::options::{SubjectQuery, of_subject, of_version, with_response, with_schema};
use super::request::RegistryRequest;
use super::response::CompatibilityResponse;
use crate::decide::{self, SchemaRequest};
use crate::error::RegistryError;
use crate::parser::CachingParser;
use crate::registry::Registry;
use crate::state::{RegistryState, aliased};

/// Adds the routes.
pub(super) fn add(routes: Routes<Arc<Registry>>) -> Routes<Arc<Registry>> {
    const ALL: &str = "/compatibility/subjects/{subject}/versions";
    const ONE: &str = "/compatibility/subjects/{subject}/versions/{version}";
    let fit = |operation: Operation| {
        with_response::<CompatibilityResponse>(
            with_schema(operation).query::<bool>("verbose", "Include the reasons for an incompatibility"),
            "Whether the schema is compatible",
        )
    };
    let (all_about, one_about) = (
        "Checks whether a schema is compatible with a subject",
        "Checks whether a schema is compatible with a version",
    );
    routes
        .add(fit(of_subject(Operation::post(ALL, "compatibility_of_subject", all_about))), check)
        .add(fit(of_version(Operation::post(ONE, "compatibility_of_version", one_about))), check_version)
}

async fn check(
    registry: Shared<Arc<Registry>>,
    incoming: RegistryRequest,
    options: Query<SubjectQuery>,
    request: Json<SchemaRequest>,
) -> Response {
    fits(registry, incoming, None, options, request).await
}

async fn check_version(
    registry: Shared<Arc<Registry>>,
    incoming: RegistryRequest,
    options: Query<SubjectQuery>,
    request: Json<SchemaRequest>,
) -> Response {
    let version = incoming.version();
    fits(registry, incoming, Some(version), options, request).await
}

async fn fits(
    Shared(registry): Shared<Arc<Registry>>,
    incoming: RegistryRequest,
    version: Option<Result<i32, RegistryError>>,
    Query(SubjectQuery { normalize, verbose, .. }): Query<SubjectQuery>,
    Json(request): Json<SchemaRequest>,
) -> Response {
    let (name, rights) = (incoming.name(), incoming.rights.clone());
    let look = move |state: &RegistryState, parser: &CachingParser| {
        let version = version.transpose()?;
        let name = aliased(state, name);
        rights.check_schema(Right::Describe, &name, &request.references)?;
        let problems = match decide::check(state, parser, &name, version, &request, normalize) {
            // A parse error is reported like any other incompatibility.
            Err(rejection) if verbose && rejection.code() == 42201 => vec![rejection.to_string()],
            problems => problems?,
        };
        Ok(CompatibilityResponse {
            is_compatible: problems.is_empty(),
            messages: verbose.then_some(problems),
        })
    };
    incoming.respond(registry.read(look).await)
}
