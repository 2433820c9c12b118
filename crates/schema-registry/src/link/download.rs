//! Reads the registry of a link's source. Its responses are untrusted, and errors never quote them.

use std::collections::{BTreeMap, BTreeSet};

use chronik_client::{HttpError, SchemaRegistry};
use serde_json::json;
use tokio::task::JoinSet;

use crate::error::RegistryError;
use crate::names::truncated_name;
use crate::record::SchemaValue;
use crate::settings::Config;

/// The number of versions in one request.
const PAGE: usize = 200;
/// What a version costs besides its text.
const VERSION_BYTES: usize = 512;
/// The number of concurrent requests for single versions.
const VERSION_REQUESTS: usize = 16;
/// By default, Apicurio Registry silently omits further subjects.
const APICURIO_SUBJECTS_MAX: usize = 1_000;
/// The search for an id ends after this many unused ones in a row, or at this id.
const UNUSED_IDS_MAX: i32 = 1_000;
const SEARCHED_ID_MAX: i32 = 1_000_000;
const INVALID: &str = "its response is invalid";

type VersionsByName = BTreeMap<(String, i32), SchemaValue>;

/// Returns a version's approximate cost towards `schema.registry.max.bytes`.
pub(super) fn size(version: &SchemaValue) -> usize {
    VERSION_BYTES + serde_json::to_vec(version).map_or(0, |json| json.len())
}

/// Returns the versions of all contexts, including soft-deleted ones.
pub(super) async fn versions(
    source: &SchemaRegistry,
    bytes_max: usize,
) -> Result<Vec<SchemaValue>, RegistryError> {
    // A registry without contexts takes their wildcard for a part of a name.
    for prefix in [":*:", ""] {
        let Some(mut all) = list(source, prefix, true, bytes_max).await? else {
            return versions_by_subject(source, bytes_max).await;
        };
        if all.is_empty() {
            continue;
        }
        // Most registries do not flag the deleted versions in a list.
        let live = list(source, prefix, false, bytes_max).await?.ok_or_else(|| failed(INVALID))?;
        for (name, version) in &mut all {
            version.deleted = !live.contains_key(name);
        }
        return Ok(all.into_values().collect());
    }
    Ok(Vec::new())
}

/// Returns `None` if the registry has no usable list. That of Apicurio Registry lacks the subjects and ids.
async fn list(
    source: &SchemaRegistry,
    prefix: &str,
    with_deleted: bool,
    bytes_max: usize,
) -> Result<Option<VersionsByName>, RegistryError> {
    let mut all = BTreeMap::new();
    let (mut offset, mut bytes) = (0, 0);
    loop {
        let page: Vec<SchemaValue> = match source.schemas_page(prefix, with_deleted, offset, PAGE).await {
            Err(HttpError::Unreadable { .. }) => return Ok(None),
            page => page.map_err(failure)?,
        };
        let known = all.len();
        offset += page.len();
        for version in page {
            all.entry((version.subject.clone(), version.version)).or_insert_with(|| {
                bytes += size(&version);
                version
            });
        }
        check_size(bytes, bytes_max)?;
        // A registry may shorten its pages, or ignore the offset.
        if all.len() == known {
            return Ok(Some(all));
        }
    }
}

/// Makes two requests for each subject, and one for each version.
async fn versions_by_subject(
    source: &SchemaRegistry,
    bytes_max: usize,
) -> Result<Vec<SchemaValue>, RegistryError> {
    let subjects = match source.subjects(true).await {
        // The list of schemas is then the only one.
        Err(HttpError::NotFound { .. } | HttpError::Refused { status: 404, .. }) => {
            return Err(failed(INVALID));
        }
        subjects => BTreeSet::from_iter(subjects.map_err(failure)?),
    };
    if subjects.len() == APICURIO_SUBJECTS_MAX {
        return Err(RegistryError::store(format!(
            "the source's schema registry may have cut its list at {APICURIO_SUBJECTS_MAX} subjects: raise its \
             apicurio.ccompat.max-subjects"
        )));
    }
    let (mut all, mut hidden, mut bytes) = (VersionsByName::new(), BTreeSet::new(), 0);
    for subject in subjects {
        let (numbers, live) = tokio::join!(source.versions(&subject, true), source.versions(&subject, false));
        let numbers = Vec::from_iter(BTreeSet::from_iter(numbers.map_err(failure)?));
        let live = BTreeSet::from_iter(live.map_err(failure)?);
        for chunk in numbers.chunks(VERSION_REQUESTS) {
            let mut requests = JoinSet::new();
            for &number in chunk {
                let (source, subject) = (source.clone(), subject.clone());
                requests.spawn(async move {
                    (number, source.whole_version::<SchemaValue>(&subject, number).await)
                });
            }
            while let Some(response) = requests.join_next().await {
                let (number, found) = response.map_err(RegistryError::store)?;
                let (name, found) = ((subject.clone(), number), found.map_err(failure)?);
                bytes += found.as_ref().map_or(VERSION_BYTES + subject.len(), size);
                match found {
                    Some(version) if (&version.subject, version.version) == (&subject, number) => {
                        all.insert(name, SchemaValue { deleted: !live.contains(&number), ..version });
                    }
                    None if !live.contains(&number) => drop(hidden.insert(name)),
                    _ => return Err(failed("it does not return a version that it lists")),
                }
            }
            check_size(bytes, bytes_max)?;
        }
    }
    let (mut id, mut used_id) = (0, 0);
    // Only its id leads to a version of a soft-deleted subject, which records may still name.
    while let Some((subject, _)) = hidden.first() {
        id += 1;
        if id > SEARCHED_ID_MAX.min(used_id + UNUSED_IDS_MAX) {
            return Err(RegistryError::store(format!(
                "the source's schema registry does not return the soft-deleted subject {:?}: if no record needs its \
                 schemas, delete it permanently there",
                truncated_name(subject)
            )));
        }
        for name in source.uses_of(id).await.map_err(failure)? {
            used_id = id;
            if hidden.remove(&name) {
                let version = deleted_version(source, &name, id).await?;
                bytes += size(&version);
                check_size(bytes, bytes_max)?;
                all.insert(name, version);
            }
        }
    }
    Ok(all.into_values().collect())
}

async fn deleted_version(
    source: &SchemaRegistry,
    (subject, number): &(String, i32),
    id: i32,
) -> Result<SchemaValue, RegistryError> {
    let mut fields = source.whole_schema(id).await.map_err(failure)?;
    let names = [
        ("subject", json!(subject)),
        ("version", json!(number)),
        ("id", json!(id)),
        ("deleted", json!(true)),
    ];
    fields.extend(names.map(|(name, value)| (name.to_owned(), value)));
    serde_json::from_value(fields.into()).map_err(|_| failed(INVALID))
}

fn check_size(bytes: usize, bytes_max: usize) -> Result<(), RegistryError> {
    if bytes > bytes_max {
        return Err(RegistryError::too_large(format!(
            "the source's schemas exceed {bytes_max} bytes: raise schema.registry.max.bytes"
        )));
    }
    Ok(())
}

/// Requests the configs of these names concurrently. The empty name is the registry itself.
pub(super) async fn configs(
    source: &SchemaRegistry,
    names: &[String],
) -> Result<Vec<(String, Option<Config>)>, RegistryError> {
    let mut requests = JoinSet::new();
    for name in names {
        let (source, name) = (source.clone(), name.clone());
        requests.spawn(async move {
            let config = source.own_config::<Config>((!name.is_empty()).then_some(name.as_str())).await;
            (name, config)
        });
    }
    let mut configs = Vec::new();
    while let Some(response) = requests.join_next().await {
        match response.map_err(RegistryError::store)? {
            // No URL can name this subject.
            (_, Err(HttpError::DotSegment { .. })) => {}
            (name, config) => configs.push((name, config.map_err(failure)?)),
        }
    }
    Ok(configs)
}

fn failure(error: HttpError) -> RegistryError {
    let cause = match error {
        HttpError::Refused { status, .. } => format!("HTTP status {status}"),
        HttpError::NotFound { .. } => "it does not serve GET /schemas and GET /config".to_owned(),
        HttpError::Unreadable { .. } | HttpError::NotHttp { .. } => INVALID.to_owned(),
        other => other.to_string(),
    };
    failed(&cause)
}

fn failed(cause: &str) -> RegistryError {
    RegistryError::store(format!(
        "failed to read the source's schema registry ({cause}): check schema.registry.url and its credentials in the \
         link's --source-config"
    ))
}
