//! `/subjects`: subjects by name.

use std::sync::Arc;

use chronik_access::Operation as Right;
use chronik_http::axum::extract::State as Shared;
use chronik_http::axum::response::Response;
use chronik_http::{Json, Operation, Query, Routes};

use super::options::{
    DELETED, DELETED_ONLY, FORMAT, SubjectQuery, common, deletes, of_subject, paged, with_response,
    with_schema,
};
use super::request::RegistryRequest;
use super::response::SchemaResponse;
use super::schemas::shown;
use crate::decide::{self, SchemaRequest};
use crate::error::RegistryError;
use crate::names::Prefix;
use crate::parser::CachingParser;
use crate::registry::Registry;
use crate::state::{DeletedFilter, RegistryState, SchemaVersion, aliased};

/// Adds the routes.
pub(super) fn add(routes: Routes<Arc<Registry>>) -> Routes<Arc<Registry>> {
    let lookup_about = "Looks up a schema under a subject";
    let metadata_about = "Gets the latest version with the given metadata";
    routes
        .add(
            with_response::<Vec<String>>(
                paged(common(Operation::get("/subjects", "subjects_list", "Lists subjects")))
                    .query::<bool>("deleted", DELETED)
                    .query::<bool>("deletedOnly", DELETED_ONLY)
                    .query::<String>(
                        "subjectPrefix",
                        "Filter by subject prefix; `:*:` matches every context",
                    ),
                "The subject names",
            ),
            list,
        )
        .add(
            with_response::<SchemaResponse>(
                with_schema(of_subject(Operation::post(
                    "/subjects/{subject}",
                    "subjects_lookup",
                    lookup_about,
                )))
                .query::<bool>("deleted", DELETED)
                .query::<String>("format", FORMAT),
                "The matching version",
            ),
            lookup,
        )
        .add(
            with_response::<Vec<i32>>(
                of_subject(deletes("/subjects/{subject}", "subjects_delete", "Deletes a subject")),
                "The deleted versions",
            ),
            delete,
        )
        .add(
            with_response::<SchemaResponse>(
                of_subject(Operation::get(
                    "/subjects/{subject}/metadata",
                    "subjects_by_metadata",
                    metadata_about,
                ))
                .query::<Vec<String>>("key", "A metadata property name; repeatable")
                .query::<Vec<String>>("value", "The property value; one for each key")
                .query::<bool>("deleted", DELETED)
                .query::<String>("format", FORMAT),
                "The version",
            ),
            by_metadata,
        )
}

async fn list(
    Shared(registry): Shared<Arc<Registry>>,
    incoming: RegistryRequest,
    Query(options): Query<SubjectQuery>,
) -> Response {
    let everywhere = if incoming.path_params.context.is_some() { "" } else { ":*:" };
    let prefix = incoming.named(options.subject_prefix.as_deref().unwrap_or(everywhere));
    let rights = incoming.rights.clone();
    let look = move |state: &RegistryState, _: &CachingParser| {
        let prefix = Prefix::of(&prefix);
        let deleted = options.deleted();
        // A subject is deleted when all of its versions are.
        let shown =
            state.subjects(&prefix).filter(|(_, all)| deleted.admits(all.iter().all(|one| one.deleted)));
        let shown = shown.filter(|(name, _)| rights.sees(name));
        Ok(options.page().of(shown.map(|(name, _)| name.to_owned()), usize::MAX))
    };
    incoming.respond(registry.read(look).await)
}

async fn lookup(
    Shared(registry): Shared<Arc<Registry>>,
    incoming: RegistryRequest,
    Query(options): Query<SubjectQuery>,
    Json(request): Json<SchemaRequest>,
) -> Response {
    let (name, rights) = (incoming.name(), incoming.rights.clone());
    let look = move |state: &RegistryState, parser: &CachingParser| {
        let name = aliased(state, name);
        rights.check_schema(Right::Describe, &name, &request.references)?;
        let deleted = DeletedFilter::shown(options.deleted);
        let (subject, version) = decide::lookup(state, parser, &name, &request, options.normalize, deleted)?;
        shown(state, parser, &subject, version, &options)
    };
    incoming.respond(registry.read(look).await)
}

async fn delete(
    Shared(registry): Shared<Arc<Registry>>,
    incoming: RegistryRequest,
    Query(SubjectQuery { permanent, .. }): Query<SubjectQuery>,
) -> Response {
    let (name, rights) = (incoming.name(), incoming.rights.clone());
    let what = format!("deleted subject {name}, permanent={permanent}");
    let done = registry.write(move |state, _| {
        let name = aliased(state, name.clone());
        rights.check(Right::Alter, &name)?;
        decide::delete_subject(state, &name, permanent)
    });
    incoming.changed(done.await.map(|versions| (versions, what)))
}

async fn by_metadata(
    Shared(registry): Shared<Arc<Registry>>,
    incoming: RegistryRequest,
    Query(pairs): Query<Vec<(String, String)>>,
    Query(options): Query<SubjectQuery>,
) -> Response {
    let (name, rights) = (incoming.name(), incoming.rights.clone());
    let requested = properties(&pairs);
    let look = move |state: &RegistryState, parser: &CachingParser| {
        let name = aliased(state, name);
        rights.check(Right::Describe, &name)?;
        let deleted = DeletedFilter::shown(options.deleted);
        let has = |version: &&SchemaVersion| {
            let metadata = version.schema.metadata.as_ref();
            metadata.is_some_and(|found| {
                requested.iter().all(|(key, value)| found.properties.get(key) == Some(value))
            })
        };
        let versions = state.versions(&name).iter().rev().filter(|version| deleted.admits(version.deleted));
        match versions.clone().find(has) {
            Some(version) => shown(state, parser, &name, version, &options),
            None if versions.count() == 0 => Err(RegistryError::no_subject(&name)),
            None => Err(RegistryError::no_schema()),
        }
    };
    incoming.respond(registry.read(look).await)
}

/// Pairs each `key` parameter with the `value` at the same position.
fn properties(pairs: &[(String, String)]) -> Vec<(String, String)> {
    let all =
        |name: &'static str| pairs.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.clone());
    all("key").zip(all("value")).collect()
}
