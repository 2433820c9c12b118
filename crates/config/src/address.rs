//! Addresses of other nodes: HOST:PORT, and a voter's ID@HOST:PORT.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::fmt;

use crate::value::{FromValue, Value};

/// A node's address.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HostPort {
    /// A lowercase host name or IP address. An IPv6 address has no brackets.
    pub host: String,
    /// The port, never 0.
    pub port: u16,
}

/// A voter of the cluster: its id and address.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Peer {
    /// The voter's `node.id`.
    pub id: i32,
    /// The address at which other nodes reach the voter.
    pub address: HostPort,
}

/// Strips a Kafka listener prefix such as `PLAINTEXT://`, if it is the protocol served here.
fn without_protocol(text: &str) -> Result<&str, String> {
    let Some((protocol, rest)) = text.split_once("://") else { return Ok(text) };
    match protocol.to_ascii_uppercase().as_str() {
        "PLAINTEXT" => Ok(rest),
        "SSL" | "SASL_SSL" | "SASL_PLAINTEXT" => Err(format!(
            "a protocol prefix is valid only in `listeners` and `advertised.listeners`: use {rest} here"
        )),
        _ => Err(format!("remove the protocol prefix: use {}", rest.trim_end_matches('/'))),
    }
}

/// Like [`read_host_port`], but also accepts a `PLAINTEXT://` prefix.
fn split(text: &str) -> Result<(&str, u16), String> {
    read_host_port(without_protocol(text)?)
}

/// Splits HOST:PORT into the host, without brackets, and the port. Does not check that the address is connectable. The
/// error is a short description of the problem.
pub(crate) fn read_host_port(text: &str) -> Result<(&str, u16), String> {
    if let Some((first, _)) = text.split_once(',') {
        return Err(format!("expected a single address: use {first}"));
    }
    let end = text.rfind(']').map_or(0, |end| end + 1);
    let Some((host, port)) = text.rsplit_once(':').filter(|(host, _)| host.len() >= end) else {
        return Err(match text {
            "" => "the address is empty".to_owned(),
            port if port.bytes().all(|byte| byte.is_ascii_digit()) => "the host is missing".to_owned(),
            host => format!("the port is missing: use {host}:9092"),
        });
    };
    let port = port.parse::<u16>().map_err(|_| "the port is not a number from 1 to 65535".to_owned());
    let bare = host.strip_prefix('[').and_then(|inner| inner.strip_suffix(']'));
    if bare.is_none() && host.contains(':') {
        return Err("enclose an IPv6 address in brackets, such as [::1]:9092".to_owned());
    }
    let (host, port) = (bare.unwrap_or(host), port?);
    let is_host_char = |c: char| {
        c.is_alphanumeric() || matches!(c, '.' | '-' | '_') || (bare.is_some() && matches!(c, ':' | '%'))
    };
    if let Some(wrong) = host.chars().find(|c| !is_host_char(*c)) {
        return Err(format!("a host name cannot contain {wrong:?}"));
    }
    let is_number = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let is_address = if bare.is_some() {
        host.split('%').next().is_some_and(|address| address.parse::<Ipv6Addr>().is_ok())
    } else {
        // Four numbers are an IPv4 address or a typo. The system resolver would also accept shorter forms.
        host.split('.').count() != 4 || !host.split('.').all(is_number) || host.parse::<Ipv4Addr>().is_ok()
    };
    if !is_address {
        return Err(format!("{host} is not a valid IP address"));
    }
    Ok((host, port))
}

impl HostPort {
    /// Parses `HOST:PORT` or `[IPV6]:PORT`, with an optional `PLAINTEXT://` prefix. The error is a short description of
    /// the problem.
    pub fn parse(text: &str) -> Result<Self, String> {
        let (host, port) = split(text)
            .and_then(|(host, port)| check_reachable(host, port).map(|()| (host, port)))
            .map_err(|problem| format!("{text:?} is not HOST:PORT: {problem}"))?;
        Ok(Self { host: host.to_lowercase(), port })
    }
}

/// Checks that other machines can connect to an address.
fn check_reachable(host: &str, port: u16) -> Result<(), String> {
    let is_not_unicast = match host.parse::<IpAddr>() {
        Ok(address) if address.is_unspecified() => {
            return Err(
                "clients cannot connect to a wildcard address: use the address at which this machine is \
                 reachable"
                    .to_owned(),
            );
        }
        Ok(IpAddr::V4(address)) => address.is_multicast() || address.is_broadcast(),
        Ok(IpAddr::V6(address)) => address.is_multicast(),
        Err(_) => false,
    };
    match (host, port) {
        ("", _) => Err("the host is missing".to_owned()),
        (_, 0) => Err("the port is not a number from 1 to 65535".to_owned()),
        _ if is_not_unicast => Err(format!("{host} is not a unicast address")),
        _ => Ok(()),
    }
}

/// Normalizes an advertised address to HOST:PORT.
pub(crate) fn read_advertised(text: &str) -> Result<String, String> {
    HostPort::parse(text)?;
    Ok(without_protocol(text)?.to_owned())
}

/// Normalizes a listen address to HOST:PORT. Wildcard addresses and port 0 are allowed.
pub(crate) fn read_listened(text: &str) -> Result<String, String> {
    let wrong = |problem: String| format!("{text:?} is not HOST:PORT: {problem}");
    let bare = without_protocol(text).map_err(wrong)?;
    let port = bare.strip_prefix("*:").or_else(|| bare.strip_prefix(':')).unwrap_or(bare);
    if !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(wrong(format!(
            "use 0.0.0.0:{port} for all IPv4 addresses of this machine, or [::]:{port} to include IPv6"
        )));
    }
    split(bare).map_err(wrong)?;
    Ok(bare.to_owned())
}

/// Normalizes `http.hosts` to the form found in requests, by stripping any protocol and port.
pub(crate) fn read_hosts(parts: &[String]) -> Vec<String> {
    let name = |part: &String| {
        let bare = part.split_once("://").map_or(part.as_str(), |(_, rest)| rest).trim_end_matches('/');
        match bare.parse::<IpAddr>() {
            Ok(_) => bare.to_owned(),
            Err(_) => bare.rsplit_once(':').map_or(bare, |(host, _)| host).to_owned(),
        }
    };
    parts.iter().map(name).collect()
}

/// Normalizes `http.cors.origins` to the form that browsers send: no path and no default port. An origin without a
/// protocol stands for both http and https.
pub(crate) fn read_origins(parts: &[String]) -> Vec<String> {
    let read = |part: &String| {
        if matches!(part.as_str(), "*" | "null") {
            return vec![part.clone()];
        }
        let (protocols, rest) = match part.split_once("://") {
            Some((protocol, rest)) => (vec![protocol], rest),
            None => (vec!["http", "https"], part.as_str()),
        };
        let site = rest.split('/').next().unwrap_or(rest);
        let named = |protocol: &str| {
            let port = if protocol == "http" { ":80" } else { ":443" };
            format!("{protocol}://{}", site.strip_suffix(port).unwrap_or(site))
        };
        protocols.into_iter().map(named).collect()
    };
    parts.iter().flat_map(read).collect()
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

impl Peer {
    /// Parses `ID@HOST:PORT`. The error is a short description of the problem.
    pub fn parse(text: &str) -> Result<Self, String> {
        let Some((id, address)) = text.split_once('@') else {
            return Err(format!("{text:?} is not ID@HOST:PORT: the id is missing"));
        };
        match id.parse() {
            Ok(id) if id >= 0 => Ok(Self { id, address: HostPort::parse(address)? }),
            _ => Err(format!("{text:?} is not ID@HOST:PORT: the id is not a non-negative integer")),
        }
    }
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.id, self.address)
    }
}

/// Parses each element of a list.
fn parts<T>(value: Option<&Value>, parse: fn(&str) -> Result<T, String>) -> Option<Vec<T>> {
    match value {
        Some(Value::List(parts)) => parts.iter().map(|part| parse(part).ok()).collect(),
        _ => None,
    }
}

impl FromValue for Vec<HostPort> {
    fn from_value(value: Option<&Value>) -> Option<Self> {
        parts(value, HostPort::parse)
    }
}

impl FromValue for Vec<Peer> {
    fn from_value(value: Option<&Value>) -> Option<Self> {
        parts(value, Peer::parse)
    }
}

/// Validates and normalizes a list of addresses.
pub(crate) fn read_addresses(parts: &[String]) -> Result<Vec<String>, String> {
    let mut seen: Vec<HostPort> = Vec::new();
    for part in parts {
        let address = HostPort::parse(part)?;
        if seen.contains(&address) {
            return Err(format!("{address} is listed twice"));
        }
        seen.push(address);
    }
    Ok(seen.iter().map(ToString::to_string).collect())
}

/// Validates and normalizes a list of voters.
pub(crate) fn read_peers(parts: &[String]) -> Result<Vec<String>, String> {
    let mut seen: Vec<Peer> = Vec::new();
    for part in parts {
        let peer = Peer::parse(part)?;
        if let Some(other) = seen.iter().find(|other| other.id == peer.id) {
            return Err(format!("{other} and {peer} have the same id"));
        }
        if let Some(other) = seen.iter().find(|other| other.address == peer.address) {
            return Err(format!("{other} and {peer} have the same address"));
        }
        seen.push(peer);
    }
    Ok(seen.iter().map(ToString::to_string).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_and_written() {
        for text in [
            "localhost:9092",
            "10.0.0.1:1",
            "[::1]:9092",
            "[fe80::1%eth0]:9092",
            "my_host-2.example.com:65535",
        ] {
            assert_eq!(HostPort::parse(text).unwrap().to_string(), text);
        }
        assert_eq!(HostPort::parse("PLAINTEXT://a:9092").unwrap().to_string(), "a:9092");
        assert_eq!(HostPort::parse("Host-A:9092").unwrap().host, "host-a");
        assert_eq!(Peer::parse("3@[::1]:5").unwrap().to_string(), "3@[::1]:5");
    }

    #[test]
    fn errors_name_the_cause() {
        let wrong = |text: &str, what: &str| {
            let error = HostPort::parse(text).unwrap_err();
            assert!(error.contains(what), "{text}: {error}");
        };
        wrong("localhost", "the port is missing: use localhost:9092");
        wrong("[::1]", "the port is missing: use [::1]:9092");
        wrong("9092", "host is missing");
        wrong("", "the address is empty");
        wrong("localhost:0", "1 to 65535");
        wrong("localhost:65536", "1 to 65535");
        wrong("::1:9092", "brackets");
        wrong(":9092", "host is missing");
        wrong("0.0.0.0:9092", "wildcard address");
        wrong("[::]:9092", "wildcard address");
        wrong("[::0]:9092", "wildcard address");
        wrong("a b:9092", "a host name cannot contain ' '");
        wrong("${HOST}:9092", "a host name cannot contain '$'");
        wrong("http://a:9092/", "remove the protocol prefix: use a:9092");
        wrong("EXTERNAL://a:9092", "use a:9092");
        wrong("SASL_SSL://a:9092", "only in `listeners` and `advertised.listeners`: use a:9092 here");
        wrong("PLAINTEXT://a:9092,PLAINTEXT://b:9092", "a single address: use a:9092");
        wrong("10.0.0.256:9092", "not a valid IP address");
        wrong("[::g]:9092", "not a valid IP address");
        wrong("255.255.255.255:9092", "not a unicast address");
        assert!(Peer::parse("a:9092").unwrap_err().contains("the id is missing"));
        assert!(Peer::parse("-1@a:9092").unwrap_err().contains("non-negative integer"));
        assert!(Peer::parse("x@a:9092").unwrap_err().contains("non-negative integer"));
    }

    #[test]
    fn listening_is_possible_where_connecting_is_not() {
        for (text, listened) in [
            ("0.0.0.0:9092", "0.0.0.0:9092"),
            ("[::]:0", "[::]:0"),
            ("PLAINTEXT://0.0.0.0:9092", "0.0.0.0:9092"),
            ("localhost:9092", "localhost:9092"),
        ] {
            assert_eq!(read_listened(text).as_deref(), Ok(listened));
        }
        for bad in [":9092", "*:9092", "9092", "PLAINTEXT://:9092"] {
            let error = read_listened(bad).unwrap_err();
            assert!(error.contains("use 0.0.0.0:9092 ") && error.contains("[::]:9092"), "{error}");
        }
        for bad in ["localhost", "::1:9092", "SSL://a:9092", "a:70000", "a:9092,b:9092", "a/b:1"] {
            assert!(read_listened(bad).is_err(), "{bad}");
        }
        assert_eq!(
            read_advertised("PLAINTEXT://Kafka.example.com:9092").as_deref(),
            Ok("Kafka.example.com:9092")
        );
    }

    #[test]
    fn sites_and_hosts_are_read_as_browsers_send_them() {
        let own = |text: &str| vec![text.to_owned()];
        for (written, read) in [
            ("*", vec!["*"]),
            ("https://a.example", vec!["https://a.example"]),
            ("https://a.example:443/console", vec!["https://a.example"]),
            ("http://a:8080/", vec!["http://a:8080"]),
            ("vscode-webview://x", vec!["vscode-webview://x"]),
            ("a.example", vec!["http://a.example", "https://a.example"]),
        ] {
            assert_eq!(read_origins(&own(written)), read);
            assert_eq!(read_origins(&read_origins(&own(written))), read);
        }
        for (written, read) in
            [("*", "*"), ("::1", "::1"), ("https://a.example/", "a.example"), ("a.example:9092", "a.example")]
        {
            assert_eq!(read_hosts(&own(written)), [read]);
        }
    }
}
