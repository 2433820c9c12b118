//! Host header validation, against DNS rebinding. Another site can make its own name resolve to this node's address,
//! and could then read responses as same-origin. The host name in its requests reveals that.

use std::net::IpAddr;

use axum::extract::Request;
use axum::http::{HeaderMap, StatusCode, Uri, header};

use crate::error::ApiError;
use crate::peer::HttpPeer;

/// The allowed host names, in addition to IP addresses and `localhost`.
#[derive(Clone, Debug, Default)]
pub struct Hosts {
    names: Vec<String>,
}

impl Hosts {
    /// Allows these names, given without ports; `*` allows all.
    pub fn new(names: impl IntoIterator<Item = String>) -> Self {
        Self {
            names: names.into_iter().map(|name| name.trim_end_matches('.').to_ascii_lowercase()).collect(),
        }
    }

    /// Rejects a request for a host name that is not allowed.
    ///
    /// On a non-loopback listener, private names are allowed too, since containers use them. Two kinds of requests
    /// always pass:
    ///
    /// - Requests without a host name, because browsers always send one.
    /// - Health and metrics requests: orchestrators and Prometheus use arbitrary names, and these responses contain no
    ///   data.
    pub(crate) fn check(&self, request: &Request) -> Result<(), ApiError> {
        let path = request.uri().path();
        if path == "/metrics" || path.starts_with("/health/") {
            return Ok(());
        }
        let Some(host) = host_of(request.uri(), request.headers())? else { return Ok(()) };
        let name = without_port(host);
        let caller = request.extensions().get::<HttpPeer>();
        let is_on_a_network = caller.is_some_and(|caller| !caller.is_local);
        if self.knows(name) || is_on_a_network && is_private(name) {
            return Ok(());
        }
        let message = format!("the host name {name:?} is not allowed for this node");
        Err(ApiError::new(StatusCode::MISDIRECTED_REQUEST, "unknown_host", message)
            .hint("use the node's IP address, or start it with that name in http.hosts"))
    }

    fn knows(&self, name: &str) -> bool {
        let bare =
            name.trim_start_matches('[').trim_end_matches(']').trim_end_matches('.').to_ascii_lowercase();
        bare.parse::<IpAddr>().is_ok()
            || bare == "localhost"
            || bare.ends_with(".localhost")
            || self.names.iter().any(|known| *known == "*" || *known == bare)
    }
}

/// Returns whether a name cannot exist in the public DNS, where other sites get theirs: a machine name, or a Docker
/// Compose or Kubernetes service.
fn is_private(name: &str) -> bool {
    const OWN: [&str; 3] = ["svc", "local", "internal"];
    let name = name.trim_end_matches('.').to_ascii_lowercase();
    let is_name = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    let last = name.rsplit_once('.').map(|(_, last)| last);
    is_name && !name.is_empty() && last.is_none_or(|last| OWN.contains(&last))
}

/// Returns the request's authority: HOST or HOST:PORT.
pub(crate) fn host_of<'a>(uri: &'a Uri, headers: &'a HeaderMap) -> Result<Option<&'a str>, ApiError> {
    let bad = |message: &str| ApiError::new(StatusCode::BAD_REQUEST, "bad_host", message);
    if let Some(authority) = uri.authority() {
        return Ok(Some(authority.as_str()));
    }
    let mut values = headers.get_all(header::HOST).iter();
    let Some(value) = values.next() else { return Ok(None) };
    if values.next().is_some() {
        return Err(bad("the request has multiple Host headers"));
    }
    value.to_str().map(Some).map_err(|_| bad("the Host header is not valid text"))
}

fn without_port(host: &str) -> &str {
    match host.rsplit_once(':') {
        // In [::1], the last colon is part of the address.
        Some((name, port)) if !port.contains(']') => name,
        _ => host,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_names_are_validated() {
        let hosts = Hosts::new(["Node-1.Example.com".to_owned()]);
        for known in [
            "127.0.0.1",
            "127.0.0.1:9092",
            "[::1]:9092",
            "[::1]",
            "10.1.2.3",
            "localhost",
            "LOCALHOST:1",
            "a.localhost",
            "node-1.example.com:9092",
            "node-1.example.com.",
        ] {
            assert!(hosts.knows(without_port(known)), "{known}");
        }
        for unknown in
            ["evil.com", "evil.com:9092", "127.0.0.1.evil.com", "localhost.evil.com", "", "example.com"]
        {
            assert!(!hosts.knows(without_port(unknown)), "{unknown}");
        }
        assert!(Hosts::new(["*".to_owned()]).knows("evil.com"));
    }

    #[test]
    fn names_of_services_are_served_on_a_network() {
        let peer = ([10, 0, 0, 2], 1).into();
        let call = |host: &str, is_local| {
            let mut request = Request::new(axum::body::Body::empty());
            request.headers_mut().insert(header::HOST, host.parse().unwrap());
            request.extensions_mut().insert(HttpPeer { peer, is_local, is_over_tls: false, certified: None });
            Hosts::default().check(&request).is_ok()
        };
        for name in ["kafka:9092", "Chronik_1", "chronik.shop.svc:9092", "node-0.shop.svc.cluster.local."] {
            assert!(call(name, false), "{name}");
            assert!(!call(name, true), "{name}");
        }
        for name in ["evil.example", "kafka.dev:9092", "svc.example", "local.evil.com", ""] {
            assert!(!call(name, false), "{name}");
        }
    }
}
