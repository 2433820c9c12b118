//! Extracts the credentials of a request from its headers.

use axum::http::{HeaderMap, HeaderValue, Uri, header};

use crate::hosts::host_of;

/// The credentials in a request.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    /// The `Authorization` header, with a user name and password, or a token.
    pub authorization: Option<HeaderValue>,
    /// The session id from the cookie.
    pub session: Option<String>,
}

impl Credentials {
    pub(crate) fn of(uri: &Uri, headers: &HeaderMap) -> Self {
        Self {
            authorization: headers.get(header::AUTHORIZATION).cloned(),
            session: cookie(headers, &cookie_name(uri, headers)),
        }
    }
}

pub(crate) fn cookie(headers: &HeaderMap, name: &str) -> Option<String> {
    let values = headers.get_all(header::COOKIE).iter().filter_map(|value| value.to_str().ok());
    let mut pairs = values.flat_map(|value| value.split(';'));
    pairs.find_map(|pair| pair.trim().strip_prefix(name)?.strip_prefix('=')).map(str::to_owned)
}

/// Includes the port in the name, because cookies are not isolated by port and several nodes may share a machine.
pub(crate) fn cookie_name(uri: &Uri, headers: &HeaderMap) -> String {
    let host = host_of(uri, headers).ok().flatten().unwrap_or_default();
    let port = host.rsplit_once(':').map_or("", |(_, port)| port);
    let is_port = !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit());
    if is_port { format!("chronik-session-{port}") } else { "chronik-session".to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_node_of_a_machine_has_a_session_of_its_own() {
        let mut headers = HeaderMap::new();
        headers.insert(
            header::COOKIE,
            HeaderValue::from_static("a=b; chronik-session-9093=two; chronik-session=one"),
        );
        let session = |host: &'static str| {
            let mut headers = headers.clone();
            headers.insert(header::HOST, HeaderValue::from_static(host));
            Credentials::of(&Uri::from_static("/"), &headers).session
        };
        assert_eq!(session("localhost:9093").as_deref(), Some("two"));
        assert_eq!(session("kafka.example").as_deref(), Some("one"));
        assert_eq!(session("[::1]").as_deref(), Some("one"));
        assert_eq!(session("localhost:9092"), None);
    }
}
