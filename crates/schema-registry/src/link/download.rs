//! Reads the registry of a link's source. Its responses are untrusted, and errors never quote them.

use std::collections::{BTreeMap, BTreeSet};

use chronik_client::{HttpError, SchemaRegistry};
use tokio::task::JoinSet;

use crate::error::RegistryError;
use crate::record::SchemaValue;
use crate::settings::Config;

/// The number of versions in one request.
const PAGE: usize = 200;

/// Returns a version's approximate cost towards `schema.registry.max.bytes`.
pub(super) fn size(version: &SchemaValue) -> usize {
    512 + serde_json::to_vec(version).map_or(0, |json| json.len())
}

/// Returns the versions of all contexts, including soft-deleted ones.
pub(super) async fn versions(
    source: &SchemaRegistry,
    bytes_max: usize,
) -> Result<Vec<SchemaValue>, RegistryError> {
    // A registry without contexts takes their wildcard for a part of a name.
    for prefix in [":*:", ""] {
        let mut all = list(source, prefix, true, bytes_max).await?;
        if all.is_empty() {
            continue;
        }
        // Most registries do not flag the deleted versions in a list.
        let live: BTreeSet<_> = list(source, prefix, false, bytes_max).await?.into_keys().collect();
        for (name, version) in &mut all {
            version.deleted = !live.contains(name);
        }
        return Ok(all.into_values().collect());
    }
    Ok(Vec::new())
}

async fn list(
    source: &SchemaRegistry,
    prefix: &str,
    with_deleted: bool,
    bytes_max: usize,
) -> Result<BTreeMap<(String, i32), SchemaValue>, RegistryError> {
    let mut all = BTreeMap::new();
    let (mut offset, mut bytes) = (0, 0);
    loop {
        let page: Vec<SchemaValue> =
            source.schemas_page(prefix, with_deleted, offset, PAGE).await.map_err(failure)?;
        let known = all.len();
        offset += page.len();
        for version in page {
            all.entry((version.subject.clone(), version.version)).or_insert_with(|| {
                bytes += size(&version);
                version
            });
        }
        if bytes > bytes_max {
            return Err(RegistryError::too_large(format!(
                "the source's schemas exceed {bytes_max} bytes: raise schema.registry.max.bytes"
            )));
        }
        // A registry may shorten its pages, or ignore the offset.
        if all.len() == known {
            return Ok(all);
        }
    }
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
        HttpError::Unreadable { .. } | HttpError::NotHttp { .. } => "its response is invalid".to_owned(),
        other => other.to_string(),
    };
    RegistryError::store(format!(
        "failed to read the source's schema registry ({cause}): check schema.registry.url and its credentials in the \
         link's --source-config"
    ))
}
