//! Parses and normalizes listener lists.

use crate::address::{read_advertised, read_host_port};
use crate::listener_config::Protocol;

/// Splits `NAME://ADDRESS`. The name is optional, and is returned in uppercase.
pub(crate) fn split_name(text: &str) -> (Option<String>, &str) {
    match text.split_once("://") {
        Some((name, address)) => (Some(name.trim().to_uppercase()), address.trim_end_matches('/')),
        None => (None, text),
    }
}

fn check_name(name: &str) -> Result<(), String> {
    let is_name_char = |c: char| c.is_alphanumeric() || matches!(c, '_' | '-' | '.');
    match name.chars().find(|c| !is_name_char(*c)) {
        _ if name.is_empty() => Err("the name is missing".to_owned()),
        Some(wrong) => Err(format!("a listener name cannot contain {wrong:?}")),
        None => Ok(()),
    }
}

/// Parses and normalizes a list of named addresses.
fn read_named(parts: &[String], read: fn(&str) -> Result<String, String>) -> Result<Vec<String>, String> {
    let read_one = |part: &String| {
        let (name, address) = split_name(part);
        let checked = name.as_deref().map_or(Ok(()), check_name).and_then(|()| read(address));
        let address = checked.map_err(|problem| format!("{part:?} is not NAME://HOST:PORT: {problem}"))?;
        Ok(name.map_or(address.clone(), |name| format!("{name}://{address}")))
    };
    parts.iter().map(read_one).collect()
}

/// Normalizes `listeners`. Without a host, or with `*`, a listener binds all addresses of the machine.
pub(crate) fn read_listeners(parts: &[String]) -> Result<Vec<String>, String> {
    read_named(parts, |address| {
        let port = address.strip_prefix("*:").or_else(|| address.strip_prefix(':'));
        let address = port.map_or_else(|| address.to_owned(), |port| format!("[::]:{port}"));
        read_host_port(&address)?;
        Ok(address)
    })
}

/// Normalizes `advertised.listeners`.
pub(crate) fn read_advertised_listeners(parts: &[String]) -> Result<Vec<String>, String> {
    read_named(parts, read_advertised)
}

/// Normalizes `listener.security.protocol.map`.
pub(crate) fn read_protocols(parts: &[String]) -> Result<Vec<String>, String> {
    let mut seen: Vec<(String, &str)> = Vec::new();
    for part in parts {
        let wrong = |problem: &str| format!("{part:?} is not NAME:PROTOCOL: {problem}");
        let (name, protocol) = part.split_once(':').ok_or_else(|| wrong("the protocol is missing"))?;
        let name = name.trim().to_uppercase();
        check_name(&name).map_err(|problem| wrong(&problem))?;
        let protocol = Protocol::parse(protocol.trim())
            .ok_or_else(|| wrong("expected PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"))?;
        if let Some((_, other)) = seen.iter().find(|(other, _)| *other == name) {
            return Err(format!(
                "the listener {name} has two protocols, {other} and {}: remove one",
                protocol.name()
            ));
        }
        seen.push((name, protocol.name()));
    }
    Ok(seen.into_iter().map(|(name, protocol)| format!("{name}:{protocol}")).collect())
}
