//! The settings that locate the object store, and their syntax.

pub(crate) const URL: &str = "remote.storage.url";

pub(crate) const FOLLOW: &str = "remote.storage.follow";

pub(crate) const PROXY: &str = "remote.storage.proxy";

pub(crate) const ENDPOINT: &str = "remote.storage.endpoint";

/// Validates `remote.storage.follow`.
pub(crate) fn check_follow(source: &str) -> Result<(), String> {
    match source == "auto" || source.parse::<chronik_base::Uuid>().is_ok() {
        true => Ok(()),
        false => Err("expected auto, or a cluster id as `chronik cluster status` shows it".to_owned()),
    }
}

/// Validates `remote.storage.url`. The error contains no part of it.
pub(crate) fn check_url(url: &str) -> Result<(), String> {
    let is_bucket = |name: &str| {
        !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
    };
    match split_url(url)? {
        ("file", "", path) if !path.is_empty() => Ok(()),
        ("s3" | "gs" | "az", bucket, _) if is_bucket(bucket) => Ok(()),
        _ => Err("expected file:///PATH, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX"
            .to_owned()),
    }
}

/// Validates `remote.storage.endpoint`. The error contains no part of it.
pub(crate) fn check_endpoint(url: &str) -> Result<(), String> {
    match split_url(url)? {
        ("http" | "https", host, _) if !host.is_empty() && !url.contains(char::is_whitespace) => Ok(()),
        _ => Err("expected https://HOST[:PORT] or http://HOST[:PORT]".to_owned()),
    }
}

/// Validates `remote.storage.proxy`. The error contains no part of it.
pub(crate) fn check_proxy(url: &str) -> Result<(), String> {
    match url == "environment" || check_endpoint(url).is_ok() {
        true => Ok(()),
        false => {
            Err("expected http://HOST:PORT or environment; a URL with a password belongs in HTTPS_PROXY"
                .to_owned())
        }
    }
}

/// Returns a URL's scheme, authority and path, each empty if absent. Parts that may hold credentials are rejected,
/// because DescribeConfigs shows the value.
fn split_url(url: &str) -> Result<(&str, &str, &str), String> {
    let (scheme, rest) = url.split_once("://").unwrap_or(("", url));
    // A password may contain a slash, so an @ after the first slash can still end the userinfo.
    if url.contains(['?', '#']) || (scheme != "file" && rest.contains('@')) {
        return Err("the URL must not have a user, a password, a query or a fragment: put credentials in \
                    remote.storage.credentials.file"
            .to_owned());
    }
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    Ok((scheme, authority, path))
}
