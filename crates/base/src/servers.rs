//! Parsing of bootstrap server addresses.

/// The port used when an address has none.
const DEFAULT_PORT: u16 = 9092;

/// An invalid server address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid broker address {address:?}: {problem}. Expected HOST:PORT[,HOST:PORT...], for example \
     localhost:9092"
)]
pub struct BadServer {
    /// The input.
    pub address: String,
    /// Why it is invalid.
    pub problem: String,
}

/// Splits a list `host:port[,host:port…]` and applies defaults, so that each element is `host:port`.
///
/// # Errors
/// The first element that is not a valid address.
pub fn parse_servers(text: &str) -> Result<Vec<String>, BadServer> {
    let parts = text.split(|c: char| c == ',' || c.is_whitespace()).filter(|part| !part.is_empty());
    let parse = |part: &str| one(part).map_err(|problem| BadServer { address: part.to_owned(), problem });
    let servers = parts.map(parse).collect::<Result<Vec<String>, _>>()?;
    if servers.is_empty() {
        return Err(BadServer { address: text.to_owned(), problem: "the list is empty".to_owned() });
    }
    Ok(servers)
}

fn one(text: &str) -> Result<String, String> {
    if text.contains(';') {
        return Err("separate servers with commas".to_owned());
    }
    let bare = without_scheme(text)?;
    if let Some((before, address)) = bare.rsplit_once('@') {
        return Err(format!("remove \"{before}@\" and use {address}"));
    }
    let after_host = match bare.strip_prefix('[') {
        Some(rest) => 1 + rest.find(']').ok_or("the closing bracket is missing")?,
        None => 0,
    };
    let colon = bare.get(after_host..).and_then(|rest| rest.rfind(':')).map(|colon| after_host + colon);
    let (host, port) = colon.and_then(|colon| bare.split_at_checked(colon)).unwrap_or((bare, ""));
    let port = match port.strip_prefix(':') {
        None => DEFAULT_PORT,
        Some(port) => match port.parse::<u16>() {
            Ok(port) if port > 0 => port,
            _ => return Err(format!("the port {port:?} is not a number from 1 to 65535")),
        },
    };
    let is_bracketed = host.starts_with('[');
    if !is_bracketed && host.contains(':') {
        return Err(format!("enclose an IPv6 address in brackets, such as [::1]:{DEFAULT_PORT}"));
    }
    let wrong =
        |c: &char| !(c.is_alphanumeric() || ".-_".contains(*c) || is_bracketed && "[]:%".contains(*c));
    match host.chars().find(wrong) {
        _ if host.is_empty() => Err("the host is missing".to_owned()),
        Some(wrong) => Err(format!("a host name cannot contain {wrong:?}")),
        None => Ok(format!("{host}:{port}")),
    }
}

/// Strips the protocol prefix of a listener or URL.
fn without_scheme(text: &str) -> Result<&str, String> {
    let Some((scheme, rest)) = text.split_once("://") else { return Ok(text) };
    let rest = rest.strip_suffix('/').unwrap_or(rest);
    match scheme.to_ascii_uppercase().as_str() {
        "PLAINTEXT" | "HTTP" | "TCP" | "KAFKA" => Ok(rest),
        "SSL" | "SASL_SSL" | "SASL_PLAINTEXT" | "HTTPS" => Err(format!(
            "\"{scheme}://\" does not enable TLS or SASL: use {rest}, and set security.protocol in the \
             --command-config file, or pass --ca and --user"
        )),
        _ => Err(format!("remove \"{scheme}://\" and use {rest}")),
    }
}

#[cfg(test)]
mod tests {
    use super::parse_servers;

    #[test]
    fn addresses_are_normalized() {
        let given = "localhost, b:9093,[::1]:1,[::2],PLAINTEXT://c:5,http://d:6/ plaintext://e,";
        let read = ["localhost:9092", "b:9093", "[::1]:1", "[::2]:9092", "c:5", "d:6", "e:9092"];
        assert_eq!(parse_servers(given).unwrap(), read);
    }

    #[test]
    fn errors_include_the_remedy() {
        for (bad, expected) in [
            ("", "the list is empty"),
            (" , ", "the list is empty"),
            ("host:port", "\"port\" is not a number from 1 to 65535"),
            ("host:", "\"\" is not a number"),
            ("host:0", "\"0\" is not a number"),
            (":9092", "the host is missing"),
            ("::1", "in brackets, such as [::1]:9092"),
            ("[::1", "closing bracket is missing"),
            ("SASL_SSL://host:9093", "use host:9093, and set security.protocol"),
            ("INTERNAL://host:9092", "remove \"INTERNAL://\" and use host:9092"),
            ("1@host:9092", "remove \"1@\" and use host:9092"),
            ("a:9092;b:9092", "separate servers with commas"),
            ("http://host:1/path", "is not a number"),
            ("a/b", "a host name cannot contain '/'"),
        ] {
            let error = parse_servers(bad).unwrap_err().to_string();
            assert!(error.contains(expected), "{bad:?}: {error}");
            assert!(error.contains("for example localhost:9092"), "{error}");
        }
    }
}
