//! Serving under a path prefix, behind a reverse proxy.
//!
//! Handlers know only the node's own paths. A request loses its prefix before it is routed, and the links and redirects
//! of a web page get it back afterwards.

use std::convert::Infallible;
use std::fmt;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{FromRequestParts, Request};
use axum::http::request::Parts;
use axum::http::{Extensions, HeaderMap, HeaderValue, StatusCode, Uri, header};
use axum::middleware::map_request;
use axum::response::{IntoResponse, Response};

use crate::error::{ApiError, failed};

/// The header in which a proxy names the prefix that it stripped.
const FORWARDED_PREFIX: &str = "x-forwarded-prefix";

/// The longest prefix. Every link of a page repeats it.
const PREFIX_BYTES_MAX: usize = 128;

/// The attributes whose value is a URL: those of HTML, and those that the console's scripts request.
const URL_ATTRIBUTES: [&str; 7] =
    ["href", "src", "action", "formaction", "data-check", "data-copy", "data-live"];

/// The path under which a client reaches the node's routes, such as `/kafka`. It is empty for direct access, and needs
/// no escaping in URLs, HTML or cookies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PathPrefix(String);

impl PathPrefix {
    /// Parses a path, with or without slashes at its ends.
    ///
    /// # Errors
    /// What a prefix must look like.
    pub fn parse(text: &str) -> Result<Self, String> {
        let path = text.trim().trim_matches('/');
        if path.is_empty() {
            return Ok(Self::default());
        }
        let is_segment = |segment: &str| {
            !matches!(segment, "" | "." | "..")
                && segment.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._~:@".contains(&byte))
        };
        if path.len() < PREFIX_BYTES_MAX && path.split('/').all(is_segment) {
            return Ok(Self(format!("/{path}")));
        }
        Err(format!(
            "expected a path such as /kafka, with at most {PREFIX_BYTES_MAX} letters, digits and the characters /-._~:@"
        ))
    }

    /// Returns the prefix, without a trailing slash.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns a request's prefix: the one that proxies name, or else the one that [`Self::strip_before`] removed.
    /// Any client may send the header, because it affects only the response to that client.
    pub(crate) fn of(headers: &HeaderMap, extensions: &Extensions) -> Result<Self, ApiError> {
        if !headers.contains_key(FORWARDED_PREFIX) {
            return Ok(extensions.get::<Self>().cloned().unwrap_or_default());
        }
        // Each proxy of a chain adds its own.
        let values = headers.get_all(FORWARDED_PREFIX).iter().map(HeaderValue::as_bytes);
        let parts = values.flat_map(|value| value.split(|byte| *byte == b','));
        let parts = parts.map(|part| String::from_utf8_lossy(part).trim().trim_matches('/').to_owned());
        let path = parts.filter(|part| !part.is_empty()).collect::<Vec<_>>().join("/");
        Self::parse(&path).map_err(|expected| {
            let shown: String = path.chars().take(PREFIX_BYTES_MAX).collect();
            let message = format!("the header X-Forwarded-Prefix is {shown:?}: {expected}");
            ApiError::new(StatusCode::BAD_REQUEST, "bad_prefix", message)
                .hint("correct it in the reverse proxy")
        })
    }

    /// Serves `routes` under this prefix too. Only the node's setting chooses it: if a header could, a client would
    /// reach every route through a proxy that exposes a single path.
    pub(crate) fn strip_before(self, routes: Router) -> Router {
        if self.0.is_empty() {
            return routes;
        }
        Router::new().fallback_service(routes).layer(map_request(move |mut request: Request| {
            if let Some(uri) = self.strip(request.uri()) {
                *request.uri_mut() = uri;
                request.extensions_mut().insert(self.clone());
            }
            std::future::ready(request)
        }))
    }

    fn strip(&self, uri: &Uri) -> Option<Uri> {
        let rest = uri.path_and_query()?.as_str().strip_prefix(&self.0)?;
        let rest = match rest.chars().next() {
            Some('/') => rest.parse(),
            Some('?') | None => format!("/{rest}").parse(),
            Some(_) => return None,
        };
        let mut parts = uri.clone().into_parts();
        parts.path_and_query = Some(rest.ok()?);
        Uri::from_parts(parts).ok()
    }

    /// Adds the prefix to the redirects and links of a web page's response. Downloads and streams stay as they are.
    pub(crate) async fn add_to(&self, response: Response) -> Response {
        if self.0.is_empty() {
            return response;
        }
        let (mut parts, body) = response.into_parts();
        for (name, before) in [(header::LOCATION, ""), (header::REFRESH, "0; url=")] {
            let url = parts.headers.get(&name).and_then(|url| std::str::from_utf8(url.as_bytes()).ok());
            if let Some(path) = url.and_then(|url| url.strip_prefix(before)).filter(|url| is_own_path(url))
                && let Ok(value) = HeaderValue::try_from(format!("{before}{self}{path}"))
            {
                parts.headers.insert(name, value);
            }
        }
        if !is_html(&parts.headers) || parts.headers.contains_key(header::CONTENT_DISPOSITION) {
            return Response::from_parts(parts, body);
        }
        // A page is already in memory.
        let Ok(page) = to_bytes(body, usize::MAX).await else { return failed().into_response() };
        parts.headers.remove(header::CONTENT_LENGTH);
        Response::from_parts(parts, Body::from(self.add_to_links(&String::from_utf8_lossy(&page))))
    }

    /// The templates quote every attribute with `"`, and escape that character wherever else it occurs. So each quote
    /// is next to an attribute's value, and users' text is never taken for a link.
    fn add_to_links(&self, page: &str) -> String {
        let mut linked = String::with_capacity(page.len());
        let mut is_url = false;
        for (at, piece) in page.split_inclusive('"').enumerate() {
            if is_url && is_own_path(piece) {
                linked.push_str(&self.0);
            }
            linked.push_str(piece);
            let attribute = piece.strip_suffix("=\"").and_then(|markup| markup.rsplit(' ').next());
            is_url = at.is_multiple_of(2) && attribute.is_some_and(|name| URL_ATTRIBUTES.contains(&name));
        }
        linked
    }
}

fn is_own_path(url: &str) -> bool {
    url.starts_with('/') && !url.starts_with("//")
}

pub(crate) fn is_html(headers: &HeaderMap) -> bool {
    headers.get(header::CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"text/html"))
}

impl fmt::Display for PathPrefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Only web pages reject an invalid header. The other routes work without their prefix.
impl<S: Send + Sync> FromRequestParts<S> for PathPrefix {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(Self::of(&parts.headers, &parts.extensions).unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kafka() -> PathPrefix {
        PathPrefix::parse("/kafka").unwrap()
    }

    #[test]
    fn a_prefix_is_a_plain_path() {
        for (text, prefix) in [("kafka/", "/kafka"), (" /a/b.c ", "/a/b.c"), ("/", ""), ("//host", "/host")] {
            assert_eq!(PathPrefix::parse(text).unwrap().as_str(), prefix);
        }
        for wrong in ["/a//b", "/..", "/a\"b", "/a;b", "/\\host", "/a?b", "https://host/a", &"a".repeat(128)]
        {
            assert!(PathPrefix::parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn the_prefixes_of_several_proxies_are_joined() {
        let mut headers = HeaderMap::new();
        for value in ["/a/, /b", "/", "/c"] {
            headers.append(FORWARDED_PREFIX, HeaderValue::from_static(value));
        }
        assert_eq!(PathPrefix::of(&headers, &Extensions::new()).unwrap().as_str(), "/a/b/c");
    }

    #[test]
    fn only_whole_segments_are_stripped() {
        for (uri, stripped) in [
            ("/kafka/console/a%2Fb?c=/kafka", Some("/console/a%2Fb?c=/kafka")),
            ("http://host/kafka", Some("http://host/")),
            ("/kafka?a", Some("/?a")),
            ("/kafkaesque", None),
            ("/console", None),
        ] {
            let found = kafka().strip(&Uri::from_static(uri)).map(|uri| uri.to_string());
            assert_eq!(found.as_deref(), stripped);
        }
    }

    #[test]
    fn links_get_the_prefix_and_text_does_not() {
        assert_eq!(
            kafka().add_to_links(r#"<form action="/a"><a class="" href="/b">/b</a>"#),
            r#"<form action="/kafka/a"><a class="" href="/kafka/b">/b</a>"#
        );
        for same in [
            r##"<a href="?a=/b"><a href="#c"><a href="https://host/d"><a href="//host/e"><a href="">"##,
            r#"<input value="/console" data-name="/console" data-href="/console" title="a href=" id="/a">"#,
            "<pre>&lt;a href=&quot;/console&quot;&gt; href='/console' href=/console</pre>",
        ] {
            assert_eq!(kafka().add_to_links(same), same);
        }
    }
}
