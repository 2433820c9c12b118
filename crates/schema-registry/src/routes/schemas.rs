//! `/schemas`: schemas by id.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::SchemaGuid;
use chronik_http::axum::extract::State as Shared;
use chronik_http::axum::response::Response;
use chronik_http::{Operation, Path, Query, Routes};

use serde::Deserialize;

use super::options::{DELETED, FORMAT, Pagination, SubjectQuery, common, flag, paged, text, with_response};
use super::request::RegistryRequest;
use super::response::{ContextId, SchemaResponse, SubjectVersionPair};
use crate::error::RegistryError;
use crate::names::{Prefix, seen_from, split};
use crate::parser::{CachingParser, ParseStrictness};
use crate::registry::Registry;
use crate::schema::Schema;
use crate::state::{DeletedFilter, RegistryState, SchemaVersion, aliased};

/// The maximum number of schemas in one list.
const SCHEMAS_MAX: usize = 1_000;
/// The maximum total size of the schemas in one list, in bytes.
const LIST_BYTES_MAX: usize = 64 << 20;

const ID: &str = "The schema id, as stored in records";
const SUBJECT: &str = "The subject that the schema is registered under, which determines the context";

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct IdPath {
    id: i32,
}

#[derive(Deserialize)]
struct GuidPath {
    guid: String,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
struct SchemaByIdQuery {
    #[serde(default)]
    subject: String,
    #[serde(default)]
    format: String,
    #[serde(default)]
    reference_format: String,
    #[serde(default, deserialize_with = "flag")]
    fetch_max_id: bool,
}

#[derive(Clone, Deserialize)]
struct SchemaUsesQuery {
    #[serde(default)]
    subject: String,
    #[serde(default, deserialize_with = "flag")]
    deleted: bool,
    // Not flattened, because flattened fields would have to be strings.
    #[serde(default)]
    offset: i64,
    limit: Option<i64>,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
struct SchemaListQuery {
    #[serde(default)]
    subject_prefix: String,
    #[serde(default, deserialize_with = "flag")]
    deleted: bool,
    #[serde(default, deserialize_with = "flag")]
    latest_only: bool,
    #[serde(default, deserialize_with = "flag")]
    aliases: bool,
    #[serde(default)]
    rule_type: String,
    #[serde(default)]
    offset: i64,
    limit: Option<i64>,
}

/// Adds the routes.
pub(super) fn add(routes: Routes<Arc<Registry>>) -> Routes<Arc<Registry>> {
    let get = |path, id, about| common(Operation::get(path, id, about));
    let by_id = |path, id, about| {
        let operation = get(path, id, about).path::<i32>("id", ID).query::<String>("subject", SUBJECT);
        operation.refuses(404, "Schema not found (40403)")
    };
    let listed = |operation: Operation| paged(operation).query::<bool>("deleted", DELETED);
    let by_guid = |path, id, about| get(path, id, about).path::<String>("guid", "The schema GUID");
    routes
        .add(
            with_response::<Vec<SchemaResponse>>(
                listed(get("/schemas", "schemas_list", "Lists schemas"))
                    .query::<String>("subjectPrefix", "Filter by subject prefix")
                    .query::<bool>(
                        "aliases",
                        "Also match the prefix against aliases, and list them with each schema",
                    )
                    .query::<bool>("latestOnly", "Return only the latest version of each subject")
                    .query::<String>("ruleType", "Return only schemas that have a rule of this type"),
                "The schemas, by subject and version",
            ),
            list,
        )
        .add(
            with_response::<Vec<String>>(
                get("/schemas/types", "schemas_types", "Lists the supported schema types"),
                "The schema types",
            ),
            types,
        )
        .add(
            with_response::<i32>(
                get("/schemas/maxId", "schemas_max_id", "Returns the highest id that a schema has ever had")
                    .query::<String>("subject", "A subject, which determines the context"),
                "The id; 0 if there has been none",
            ),
            max_id,
        )
        .add(
            with_response::<SchemaResponse>(
                by_id("/schemas/ids/{id}", "schemas_get", "Gets a schema by id")
                    .query::<String>("format", FORMAT)
                    .query::<String>("referenceFormat", "`qualified`: qualify references with their contexts")
                    .query::<bool>("fetchMaxId", "Include the highest assigned id"),
                "The schema",
            ),
            get_by_id,
        )
        .add(
            text(
                by_id("/schemas/ids/{id}/schema", "schemas_get_text", "Gets the text of a schema by id")
                    .query::<String>("format", FORMAT),
            ),
            get_text,
        )
        .add(
            with_response::<Vec<String>>(
                listed(by_id(
                    "/schemas/ids/{id}/subjects",
                    "schemas_subjects",
                    "Lists the subjects that use a schema",
                )),
                "The subject names",
            ),
            subjects,
        )
        .add(
            with_response::<Vec<SubjectVersionPair>>(
                listed(by_id(
                    "/schemas/ids/{id}/versions",
                    "schemas_versions",
                    "Lists the subject versions that use a schema",
                )),
                "The subject and version pairs",
            ),
            versions,
        )
        .add(
            with_response::<SchemaResponse>(
                by_guid("/schemas/guids/{guid}", "schemas_get_by_guid", "Gets a schema by GUID")
                    .query::<String>("format", FORMAT)
                    .refuses(404, "Schema not found (40403)"),
                "The schema",
            ),
            get_by_guid,
        )
        .add(
            with_response::<Vec<ContextId>>(
                by_guid("/schemas/guids/{guid}/ids", "schemas_ids", "Gets the ids of a schema by GUID"),
                "The id in each context",
            ),
            ids,
        )
}

/// Returns the text of a subject's schema in the requested format.
pub(super) fn formatted(
    state: &RegistryState,
    parser: &CachingParser,
    subject: &str,
    schema: &Schema,
    format: &str,
) -> Result<String, RegistryError> {
    if format.is_empty() {
        return Ok(schema.text.to_string());
    }
    Ok(parser.parse(state, subject, schema, ParseStrictness::Stored)?.formatted(format))
}

/// Qualifies references with their contexts, if requested.
fn qualify(response: &mut SchemaResponse, subject: &str, format: &str) {
    if format == "qualified" {
        for reference in &mut response.references {
            reference.subject = seen_from(subject, &reference.subject);
        }
    }
}

/// Renders a version of a subject in the requested format.
pub(super) fn shown(
    state: &RegistryState,
    parser: &CachingParser,
    subject: &str,
    version: &SchemaVersion,
    options: &SubjectQuery,
) -> Result<SchemaResponse, RegistryError> {
    let mut response = SchemaResponse::of_version(subject, version);
    response.schema = formatted(state, parser, subject, &version.schema, &options.format)?;
    qualify(&mut response, subject, &options.reference_format);
    Ok(response)
}

async fn list(
    Shared(registry): Shared<Arc<Registry>>,
    incoming: RegistryRequest,
    Query(query): Query<SchemaListQuery>,
) -> Response {
    let rights = incoming.rights.clone();
    let prefix = incoming.named(&query.subject_prefix);
    let found = registry.read(move |state, _| {
        let deleted = DeletedFilter::shown(query.deleted);
        let prefix = Prefix::of(&prefix);
        let mut aliases: BTreeMap<String, Vec<String>> = BTreeMap::new();
        if query.aliases {
            for (alias, target) in
                state.aliases().filter(|(alias, _)| prefix.selects(alias) && rights.sees(alias))
            {
                aliases.entry(seen_from(alias, target)).or_default().push(alias.to_owned());
            }
        }
        let targets = aliases.keys().filter(|target| !prefix.selects(target));
        let mut subjects: Vec<_> = targets.map(|target| (target.as_str(), state.versions(target))).collect();
        subjects.extend(state.subjects(&prefix));
        subjects.sort_by_key(|(subject, _)| split(subject));
        let seen = subjects.into_iter().filter(|(subject, _)| rights.sees(subject));
        let all = seen.flat_map(|(subject, versions)| {
            let shown = versions.iter().filter(move |version| deleted.admits(version.deleted));
            let count = if query.latest_only { 1 } else { usize::MAX };
            let mut shown: Vec<&SchemaVersion> = shown.rev().take(count).collect();
            shown.reverse();
            shown.into_iter().map(move |version| (subject, version))
        });
        let has_rule = |version: &SchemaVersion| {
            query.rule_type.is_empty()
                || version.schema.rules.as_ref().is_some_and(|rules| rules.has_engine(&query.rule_type))
        };
        let all = all.filter(|(_, version)| has_rule(version));
        let page = Pagination { offset: query.offset, limit: query.limit };
        let schemas = page.of(all, SCHEMAS_MAX).into_iter();
        let bytes: usize = schemas
            .clone()
            .map(|(subject, version)| {
                version.schema.size
                    + aliases.get(subject).into_iter().flatten().map(String::len).sum::<usize>()
            })
            .sum();
        if bytes > LIST_BYTES_MAX {
            return Err(RegistryError::too_large(format!(
                "the schemas total {bytes} bytes, which exceeds the list limit of {LIST_BYTES_MAX}: \
                 page through them with offset and limit"
            )));
        }
        let response = |(subject, version): (&str, _)| {
            let mut response = SchemaResponse::of_version(subject, version);
            response.aliases = aliases.get(subject).cloned();
            response
        };
        Ok(schemas.map(response).collect::<Vec<_>>())
    });
    incoming.respond(found.await)
}

async fn types(incoming: RegistryRequest) -> Response {
    incoming.respond(Ok(["JSON", "PROTOBUF", "AVRO"]))
}

async fn max_id(
    Shared(registry): Shared<Arc<Registry>>,
    incoming: RegistryRequest,
    Query(query): Query<SchemaByIdQuery>,
) -> Response {
    let (name, rights) = (incoming.named(&query.subject), incoming.rights.clone());
    let look = move |state: &RegistryState, _: &CachingParser| {
        rights.check(chronik_access::Operation::Describe, &name).map(|()| state.last_id(split(&name).0))
    };
    incoming.respond(registry.read(look).await)
}

async fn get_by_id(
    Shared(registry): Shared<Arc<Registry>>,
    incoming: RegistryRequest,
    Path(IdPath { id }): Path<IdPath>,
    Query(query): Query<SchemaByIdQuery>,
) -> Response {
    let (name, rights) = (incoming.named(&query.subject), incoming.rights.clone());
    let look = move |state: &RegistryState, parser: &CachingParser| {
        let name = aliased(state, name.clone());
        let (subject, version) =
            rights.check_id(state, state.by_id(id, &name).ok_or_else(RegistryError::no_schema)?)?;
        let mut response = SchemaResponse::of_id(version);
        response.schema = formatted(state, parser, subject, &version.schema, &query.format)?;
        if !query.subject.is_empty() {
            (response.subject, response.version) = (Some(subject.to_owned()), Some(version.version));
        }
        response.max_id = query.fetch_max_id.then(|| state.last_id(split(subject).0));
        qualify(&mut response, subject, &query.reference_format);
        Ok(response)
    };
    incoming.respond(registry.read_immutable(look).await)
}

async fn get_text(
    Shared(registry): Shared<Arc<Registry>>,
    incoming: RegistryRequest,
    Path(IdPath { id }): Path<IdPath>,
    Query(query): Query<SchemaByIdQuery>,
) -> Response {
    let (name, rights) = (incoming.named(&query.subject), incoming.rights.clone());
    let look = move |state: &RegistryState, parser: &CachingParser| {
        let (subject, version) =
            rights.check_id(state, state.by_id(id, &name).ok_or_else(RegistryError::no_schema)?)?;
        Ok((version.schema.kind, formatted(state, parser, subject, &version.schema, &query.format)?))
    };
    incoming.text(registry.read_immutable(look).await)
}

async fn uses<T: Send + 'static>(
    registry: &Registry,
    incoming: &RegistryRequest,
    id: i32,
    query: SchemaUsesQuery,
    shown: impl Fn(&str, &SchemaVersion) -> T + Send + 'static,
) -> Result<Vec<T>, RegistryError> {
    let (name, rights) = (incoming.named(&query.subject), incoming.rights.clone());
    let look = move |state: &RegistryState, _: &CachingParser| {
        let name = aliased(state, name);
        let (subject, _) =
            rights.check_id(state, state.by_id(id, &name).ok_or_else(RegistryError::no_schema)?)?;
        let deleted = DeletedFilter::shown(query.deleted);
        let uses = state.uses(id, split(subject).0);
        let uses = uses.filter(|(subject, version)| deleted.admits(version.deleted) && rights.sees(subject));
        let page = Pagination { offset: query.offset, limit: query.limit };
        Ok(page.of(uses.map(|(subject, version)| shown(subject, version)), usize::MAX))
    };
    registry.read(look).await
}

async fn subjects(
    Shared(registry): Shared<Arc<Registry>>,
    incoming: RegistryRequest,
    Path(IdPath { id }): Path<IdPath>,
    Query(query): Query<SchemaUsesQuery>,
) -> Response {
    let found = uses(&registry, &incoming, id, query, |subject, _| subject.to_owned()).await;
    incoming.respond(found.map(|mut subjects| {
        subjects.dedup();
        subjects
    }))
}

async fn versions(
    Shared(registry): Shared<Arc<Registry>>,
    incoming: RegistryRequest,
    Path(IdPath { id }): Path<IdPath>,
    Query(query): Query<SchemaUsesQuery>,
) -> Response {
    let shown = |subject: &str, version: &SchemaVersion| SubjectVersionPair {
        subject: subject.to_owned(),
        version: version.version,
    };
    incoming.respond(uses(&registry, &incoming, id, query, shown).await)
}

/// Finds a schema by GUID in each context.
fn by_guid<'s>(state: &'s RegistryState, guid: &str) -> impl Iterator<Item = (&'s str, &'s SchemaVersion)> {
    let ids = SchemaGuid::parse(guid).into_iter().flat_map(move |guid| state.ids_of_guid(guid));
    ids.filter_map(move |(context, id)| state.uses(id, context).next())
}

async fn get_by_guid(
    Shared(registry): Shared<Arc<Registry>>,
    incoming: RegistryRequest,
    Path(GuidPath { guid }): Path<GuidPath>,
    Query(query): Query<SchemaByIdQuery>,
) -> Response {
    let rights = incoming.rights.clone();
    let look = move |state: &RegistryState, parser: &CachingParser| {
        let visible = by_guid(state, &guid).find_map(|found| rights.visible(state, found));
        let found = visible.or_else(|| by_guid(state, &guid).next()).ok_or_else(RegistryError::no_schema)?;
        let (subject, version) = rights.check_id(state, found)?;
        let mut response = SchemaResponse::of_id(version);
        response.schema = formatted(state, parser, subject, &version.schema, &query.format)?;
        Ok(response)
    };
    incoming.respond(registry.read_immutable(look).await)
}

async fn ids(
    Shared(registry): Shared<Arc<Registry>>,
    incoming: RegistryRequest,
    Path(GuidPath { guid }): Path<GuidPath>,
) -> Response {
    let rights = incoming.rights.clone();
    let look = move |state: &RegistryState, _: &CachingParser| {
        let seen = by_guid(state, &guid).filter_map(|found| rights.visible(state, found));
        let id = |(subject, version): (&str, &SchemaVersion)| ContextId {
            context: split(subject).0.to_owned(),
            id: version.id,
        };
        Ok(seen.map(id).collect::<Vec<_>>())
    };
    incoming.respond(registry.read(look).await)
}
