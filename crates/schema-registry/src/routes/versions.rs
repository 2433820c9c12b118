//! `/subjects/SUBJECT/versions`.

use std::sync::Arc;

use chronik_access::Operation as Right;
use chronik_http::axum::extract::State as Shared;
use chronik_http::axum::response::Response;
use chronik_http::{Json, Operation, Query, Routes};

use super::options::{
    DELETED, DELETED_ONLY, FORMAT, SubjectQuery, deletes, of_subject, of_version, paged, text, with_response,
    with_schema,
};
use super::request::RegistryRequest;
use super::response::SchemaResponse;
use super::schemas::{formatted, shown};
use crate::authorization::SubjectAuthorizer;
use crate::decide::{self, RegisterOptions, RegistryDecision, SchemaRequest};
use crate::error::RegistryError;
use crate::parser::CachingParser;
use crate::registry::Registry;
use crate::state::{DeletedFilter, RegistryState, SchemaVersion, aliased};

/// The maximum number of referencing schema ids in one response.
const REFERRERS_MAX: usize = 1_000;

/// Adds the routes.
pub(super) fn add(routes: Routes<Arc<Registry>>) -> Routes<Arc<Registry>> {
    const ALL: &str = "/subjects/{subject}/versions";
    const ONE: &str = "/subjects/{subject}/versions/{version}";
    const TEXT: &str = "/subjects/{subject}/versions/{version}/schema";
    const REFERRERS: &str = "/subjects/{subject}/versions/{version}/referencedby";
    let get = |path, id, about| of_version(Operation::get(path, id, about)).query::<bool>("deleted", DELETED);
    routes
        .add(
            with_response::<Vec<i32>>(
                paged(of_subject(Operation::get(ALL, "versions_list", "Lists the versions of a subject")))
                    .query::<bool>("deleted", DELETED)
                    .query::<bool>("deletedOnly", DELETED_ONLY)
                    .query::<bool>(
                        "deletedAsNegative",
                        "Include soft-deleted versions as negative numbers",
                    ),
                "The version numbers",
            ),
            list,
        )
        .add(
            with_response::<SchemaResponse>(
                with_schema(of_subject(Operation::post(ALL, "versions_register", "Registers a schema")))
                    .query::<String>("format", FORMAT)
                    .query::<bool>("force", "Skip the compatibility check; requires Alter on the topic")
                    .query::<bool>("keepId", "Use the body's `id` without IMPORT mode; requires Alter on the topic")
                    .writes_data()
                    .refuses(409, "The schema is incompatible with earlier versions (40901)"),
                "The id and version of the new or existing schema",
            ),
            register,
        )
        .add(
            with_response::<SchemaResponse>(
                get(ONE, "versions_get", "Gets a version of a subject")
                    .query::<String>("format", FORMAT)
                    .query::<String>("referenceFormat", "`qualified`: qualify references with their contexts"),
                "The version",
            ),
            get_one,
        )
        .add(
            text(
                get(TEXT, "versions_get_text", "Gets the schema text of a version")
                    .query::<String>("format", FORMAT),
            ),
            get_text,
        )
        .add(
            with_response::<Vec<i32>>(
                paged(get(REFERRERS, "versions_referrers", "Lists the schemas that reference a version")),
                "The schema ids",
            ),
            referrers,
        )
        .add(
            with_response::<i32>(of_version(deletes(ONE, "versions_delete", "Deletes a version")), "The deleted version number"),
            delete,
        )
}

async fn list(
    Shared(registry): Shared<Arc<Registry>>,
    incoming: RegistryRequest,
    Query(options): Query<SubjectQuery>,
) -> Response {
    let (name, rights) = (incoming.name(), incoming.rights.clone());
    let look = move |state: &RegistryState, _: &CachingParser| {
        let name = aliased(state, name);
        rights.check(Right::Describe, &name)?;
        let deleted = if options.deleted_as_negative { DeletedFilter::Shown } else { options.deleted() };
        if !state.has_any(&name, DeletedFilter::shown(options.deleted || options.deleted_only)) {
            return Err(RegistryError::no_subject(&name));
        }
        let versions = state.versions(&name).iter().filter(|version| deleted.admits(version.deleted));
        let number = |one: &SchemaVersion| {
            if one.deleted && options.deleted_as_negative { -one.version } else { one.version }
        };
        Ok(options.page().of(versions.map(number), usize::MAX))
    };
    incoming.respond(registry.read(look).await)
}

async fn register(
    Shared(registry): Shared<Arc<Registry>>,
    incoming: RegistryRequest,
    Query(options): Query<SubjectQuery>,
    Json(request): Json<SchemaRequest>,
) -> Response {
    let (name, rights) = (incoming.name(), incoming.rights.clone());
    let what = name.clone();
    let done = registry.write(move |state, parser| {
        let name = aliased(state, name.clone());
        rights.check_schema(Right::Write, &name, &request.references)?;
        let SubjectQuery { normalize, force, keep_id, .. } = options;
        if force || keep_id {
            // These require the same permission as disabling the check, and as IMPORT mode.
            rights.check(Right::Alter, &name)?;
        }
        let RegistryDecision { response, records } =
            decide::register(state, parser, &name, &request, RegisterOptions { normalize, force, keep_id })?;
        let is_new = !records.is_empty();
        let mut shown = SchemaResponse::of_registered(&response);
        shown.schema = formatted(state, parser, &name, &response.schema, &options.format)?;
        Ok(RegistryDecision { response: (shown, is_new), records })
    });
    incoming.changed(done.await.map(|(response, is_new)| {
        let (version, id) = (response.version.unwrap_or_default(), response.id.unwrap_or_default());
        let what = if is_new {
            format!("registered version {version} of {what} as schema {id}")
        } else {
            String::new()
        };
        (response, what)
    }))
}

/// The subject and version that a request names.
struct RequestedVersion {
    name: String,
    version: Result<i32, RegistryError>,
    rights: SubjectAuthorizer,
}

impl RequestedVersion {
    fn of(incoming: &RegistryRequest) -> Self {
        Self { name: incoming.name(), version: incoming.version(), rights: incoming.rights.clone() }
    }
}

/// Finds the requested version in the subject, or in the same subject of another context.
fn find(
    state: &RegistryState,
    requested: &RequestedVersion,
    deleted: bool,
) -> Result<(String, SchemaVersion), RegistryError> {
    let (name, deleted) = (&*aliased(state, requested.name.clone()), DeletedFilter::shown(deleted));
    requested.rights.check(Right::Describe, name)?;
    let version = requested.version.clone()?;
    let found = state.in_any_context(name, |name| {
        state.version(name, version, deleted).map(|version| (name.to_owned(), version.clone()))
    });
    found.ok_or_else(|| {
        let is_known = state.has_any(name, deleted);
        if is_known { RegistryError::no_version(version) } else { RegistryError::no_subject(name) }
    })
}

async fn get_one(
    Shared(registry): Shared<Arc<Registry>>,
    incoming: RegistryRequest,
    Query(options): Query<SubjectQuery>,
) -> Response {
    let requested = RequestedVersion::of(&incoming);
    let look = move |state: &RegistryState, parser: &CachingParser| {
        let (subject, version) = find(state, &requested, options.deleted)?;
        shown(state, parser, &subject, &version, &options)
    };
    incoming.respond(registry.read(look).await)
}

async fn get_text(
    Shared(registry): Shared<Arc<Registry>>,
    incoming: RegistryRequest,
    Query(options): Query<SubjectQuery>,
) -> Response {
    let requested = RequestedVersion::of(&incoming);
    let look = move |state: &RegistryState, parser: &CachingParser| {
        let (subject, version) = find(state, &requested, options.deleted)?;
        Ok((version.schema.kind, formatted(state, parser, &subject, &version.schema, &options.format)?))
    };
    incoming.text(registry.read(look).await)
}

async fn referrers(
    Shared(registry): Shared<Arc<Registry>>,
    incoming: RegistryRequest,
    Query(options): Query<SubjectQuery>,
) -> Response {
    let requested = RequestedVersion::of(&incoming);
    let look = move |state: &RegistryState, _: &CachingParser| {
        let (subject, version) = find(state, &requested, true)?;
        let ids = state.referrers(&subject, version.version, DeletedFilter::shown(options.deleted));
        Ok(options.page().of(ids.into_iter().map(|(_, id)| id), REFERRERS_MAX))
    };
    incoming.respond(registry.read(look).await)
}

async fn delete(
    Shared(registry): Shared<Arc<Registry>>,
    incoming: RegistryRequest,
    Query(SubjectQuery { permanent, .. }): Query<SubjectQuery>,
) -> Response {
    let (name, version, rights) = (incoming.name(), incoming.version(), incoming.rights.clone());
    let what = format!("of {name}, permanent={permanent}");
    let done = registry.write(move |state, _| {
        let name = aliased(state, name.clone());
        rights.check(Right::Alter, &name)?;
        decide::delete_version(state, &name, version.clone()?, permanent)
    });
    incoming.changed(done.await.map(|version| (version, format!("deleted version {version} {what}"))))
}
