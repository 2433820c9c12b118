//! Schemas: registry access, `chronik schema`, and encoding and decoding of keys and values.

mod command;
mod read;
mod register;
mod settings;
mod subjects;
mod write;

use std::future::Future;

use anyhow::{Context, anyhow};
use chronik_client::{HttpError, HttpUrl, RegisteredSchema, SchemaRegistry};
use chronik_schemas::{ParsedSchema, ReferencedSchema, SchemaType};

use crate::connect::ConnectArgs;
pub use command::{SchemaCommandArgs, run};
pub use read::{DecodedPart, SchemaReader, record_part};
pub use write::{SchemaArgs, SchemaWriter};

/// Parses a schema registry URL.
///
/// # Errors
/// A message that describes the expected form.
pub fn registry_url(text: &str) -> Result<HttpUrl, String> {
    let url = HttpUrl::parse(text).filter(|url| !url.address.starts_with(':'));
    let url = url.ok_or("expected http://HOST:PORT or https://HOST:PORT")?;
    // A password may contain a slash, which moves the `@` into the path.
    if text.contains('@') {
        return Err("remove the credentials from the URL: set basic.auth.user.info=USER:PASSWORD in \
             --command-config instead"
            .to_owned());
    }
    if text.contains(['?', '#']) {
        return Err("remove the query or fragment from the URL: request paths are appended to it".to_owned());
    }
    let host = url.address.rsplit_once(':').map_or("", |(host, _)| host);
    if host.contains(':') && !host.ends_with(']') {
        return Err("the port is invalid: expected http://HOST:PORT or https://HOST:PORT".to_owned());
    }
    Ok(url)
}

/// Returns these URLs, otherwise `schema.registry.url` of the client properties. None mean the built-in registry.
pub fn registry_urls(cluster: &ConnectArgs, urls: &[HttpUrl]) -> anyhow::Result<Vec<HttpUrl>> {
    match &cluster.settings()?.registry_url {
        Some(list) if urls.is_empty() => {
            let urls: Result<Vec<HttpUrl>, String> =
                list.split(',').map(|url| registry_url(url.trim())).collect();
            urls.map_err(|problem| anyhow!("schema.registry.url in the client properties: {problem}"))
        }
        _ => Ok(urls.to_vec()),
    }
}

/// Returns a client for the registry at these URLs, otherwise at `schema.registry.url` in the client properties,
/// otherwise for the cluster's built-in registry.
pub fn registry(cluster: &ConnectArgs, urls: &[HttpUrl]) -> anyhow::Result<SchemaRegistry> {
    let (settings, servers, limit) = (cluster.settings()?, cluster.servers()?, cluster.timeout());
    let urls = registry_urls(cluster, urls)?;
    if urls.is_empty() {
        return Ok(SchemaRegistry::of_cluster(servers, &cluster.security()?, limit));
    }
    let login = settings.registry_login.as_ref().map_err(|problem| anyhow!("{problem}"))?;
    // The cluster's credentials are sent only to its own bootstrap servers.
    let is_own =
        |url: &HttpUrl| servers.contains(&url.address) && url.is_tls == settings.security.tls.is_some();
    let of_cluster = settings.security.login.as_ref().filter(|_| urls.iter().all(is_own));
    // A profile's registry credentials are sent only to its own registry.
    let may_send = settings.profile.is_none() || {
        let own = registry_urls(cluster, &[])?;
        urls.iter().all(|url| own.contains(url))
    };
    let login = login.as_ref().filter(|_| may_send).or(of_cluster);
    Ok(SchemaRegistry::elsewhere(&urls, &settings.security, login, limit)?)
}

/// Adds a remedy to the error of a failed registry request.
pub fn registry_error(error: HttpError) -> anyhow::Error {
    let hint = match error {
        HttpError::NotHttp { .. } | HttpError::NotFound { .. } => {
            "; specify the schema registry with --schema-registry"
        }
        HttpError::Refused { status: 401, .. } => {
            "; for an external registry, set basic.auth.user.info in --command-config"
        }
        _ => "",
    };
    anyhow!("{error}{hint}")
}

fn parse(found: &RegisteredSchema) -> anyhow::Result<ParsedSchema> {
    let RegisteredSchema { id, kind, text, references } = found;
    let kind = SchemaType::from_name(kind)
        .with_context(|| format!("schema {id} has the unsupported type {kind}"))?;
    let referred = |one: &chronik_client::ReferredSchema| ReferencedSchema {
        name: one.name.clone(),
        text: one.text.clone(),
    };
    let references: Vec<ReferencedSchema> = references.iter().map(referred).collect();
    ParsedSchema::parse_stored(kind, text, &references).with_context(|| format!("schema {id} is invalid"))
}

/// Blocks on a registry request, on a separate thread. Records are printed in order, so there is no other work in the
/// meantime.
fn wait<T: Send>(response: impl Future<Output = T> + Send) -> anyhow::Result<T> {
    let run = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        Ok(runtime.block_on(response))
    };
    let ended = std::thread::scope(|scope| scope.spawn(run).join());
    ended.unwrap_or_else(|_| Err(anyhow!("the schema registry request failed")))
}

#[cfg(test)]
mod tests {
    use super::registry_url;

    #[test]
    fn urls_of_registries_are_checked() {
        assert_eq!(registry_url("https://registry.example/a/").unwrap().address, "registry.example:443");
        for (wrong, says) in [
            ("localhost:8081", "http://HOST"),
            ("http://", "http://HOST"),
            ("http://a:b@c:1", "basic.auth"),
            ("http://a/b?c=1", "query"),
            ("http://a#b", "fragment"),
        ] {
            let error = registry_url(wrong).unwrap_err();
            assert!(error.contains(says), "{wrong}: {error}");
        }
    }
}
