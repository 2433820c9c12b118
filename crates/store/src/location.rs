//! Validates `remote.storage.url` and `remote.storage.endpoint`.

use std::path::PathBuf;

use http::Uri;
use object_store::path::Path;

#[derive(Clone, Copy)]
pub(crate) enum Cloud {
    S3,
    Google,
    Azure,
}

pub(crate) enum Location {
    Directory(PathBuf),
    Bucket { cloud: Cloud, name: String, prefix: Path },
}

impl Location {
    pub(crate) fn parse(url: &str) -> Result<Self, String> {
        const SETTING: &str = "remote.storage.url";
        reject_credentials(SETTING, url)?;
        let invalid = |problem: &str| {
            format!(
                "{SETTING} \"{url}\" {problem}: use file:///path, s3://bucket/prefix, gs://bucket/prefix or \
                 az://container/prefix"
            )
        };
        let (scheme, rest) = url.split_once("://").ok_or_else(|| invalid("has no scheme"))?;
        let cloud = match scheme.to_ascii_lowercase().as_str() {
            "file" if rest.starts_with('/') => return Ok(Self::Directory(rest.into())),
            "file" => return Err(invalid("has no absolute path")),
            "s3" => Cloud::S3,
            "gs" => Cloud::Google,
            "az" => Cloud::Azure,
            _ => return Err(invalid("has an unsupported scheme")),
        };
        let (name, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        if !is_name(name) {
            return Err(invalid("has no valid bucket name (a host belongs in remote.storage.endpoint)"));
        }
        let prefix = Path::parse(prefix).map_err(|_| {
            invalid("has a control character or an empty, \".\" or \"..\" part in its prefix")
        })?;
        Ok(Self::Bucket { cloud, name: name.to_owned(), prefix })
    }
}

/// Whether `text` is safe as part of a host name or a path.
pub(crate) fn is_name(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
}

/// Returns the endpoint without a trailing `/`.
pub(crate) fn parse_endpoint(endpoint: &str) -> Result<&str, String> {
    const SETTING: &str = "remote.storage.endpoint";
    reject_credentials(SETTING, endpoint)?;
    let is_valid = (endpoint.starts_with("http://") || endpoint.starts_with("https://"))
        && endpoint.parse::<Uri>().is_ok_and(|uri| uri.host().is_some_and(|host| !host.is_empty()))
        && url::Url::parse(endpoint).is_ok();
    if !is_valid {
        return Err(format!(
            "{SETTING} \"{endpoint}\" is not an HTTP URL: use https://host:port or http://host:port"
        ));
    }
    Ok(endpoint.trim_end_matches('/'))
}

/// A secret key may contain `/`, so an `@` anywhere counts as user information, except in a local path.
fn reject_credentials(setting: &str, url: &str) -> Result<(), String> {
    if url.contains(['?', '#']) || (url.contains('@') && !url.starts_with("file:///")) {
        return Err(format!(
            "{setting} contains \"@\", \"?\" or \"#\" (the value is not shown, since it may contain credentials): \
             remove the user information or query, and put credentials in remote.storage.credentials.file"
        ));
    }
    Ok(())
}
