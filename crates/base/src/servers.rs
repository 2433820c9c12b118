//! Addresses of servers to begin with, as people write and paste them.

/// The port that is meant where none is written.
const DEFAULT_PORT: u16 = 9092;

/// A text that is not the address of a server.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{address:?} is no address of a broker: {problem}. Expected HOST:PORT[,HOST:PORT...], for example localhost:9092"
)]
pub struct BadServer {
    /// What was given.
    pub address: String,
    /// What is wrong with it.
    pub problem: String,
}

/// Splits a list `host:port[,host:port…]` and fills in what is missing, so that each part is `host:port`.
///
/// # Errors
/// The first part that can't be an address.
pub fn parse_servers(text: &str) -> Result<Vec<String>, BadServer> {
    let parts = text.split(|c: char| c == ',' || c.is_whitespace()).filter(|part| !part.is_empty());
    let parse = |part: &str| one(part).map_err(|problem| BadServer { address: part.to_owned(), problem });
    let servers = parts.map(parse).collect::<Result<Vec<String>, _>>()?;
    if servers.is_empty() {
        return Err(BadServer { address: text.to_owned(), problem: "there is nothing in it".to_owned() });
    }
    Ok(servers)
}

fn one(text: &str) -> Result<String, String> {
    if text.contains(';') {
        return Err("write a comma between servers".to_owned());
    }
    let bare = without_scheme(text)?;
    if let Some((before, address)) = bare.rsplit_once('@') {
        return Err(format!("leave out \"{before}@\", and write {address}"));
    }
    let after_host = match bare.strip_prefix('[') {
        Some(rest) => 1 + rest.find(']').ok_or("the bracket isn't closed")?,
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
        return Err(format!("write an IPv6 address in brackets, such as [::1]:{DEFAULT_PORT}"));
    }
    let wrong =
        |c: &char| !(c.is_alphanumeric() || ".-_".contains(*c) || is_bracketed && "[]:%".contains(*c));
    match host.chars().find(wrong) {
        _ if host.is_empty() => Err("the host is missing".to_owned()),
        Some(wrong) => Err(format!("no host has {wrong:?} in its name")),
        None => Ok(format!("{host}:{port}")),
    }
}

/// Listeners and URLs have their protocol in front.
fn without_scheme(text: &str) -> Result<&str, String> {
    let Some((scheme, rest)) = text.split_once("://") else { return Ok(text) };
    let rest = rest.strip_suffix('/').unwrap_or(rest);
    match scheme.to_ascii_uppercase().as_str() {
        "PLAINTEXT" | "HTTP" | "TCP" | "KAFKA" => Ok(rest),
        "SSL" | "SASL_SSL" | "SASL_PLAINTEXT" | "HTTPS" => Err(format!(
            "\"{scheme}://\" does not turn on TLS or SASL: write {rest}, and set security.protocol in the file of \
             --command-config, or use --ca and --user"
        )),
        _ => Err(format!("leave out \"{scheme}://\", and write {rest}")),
    }
}

#[cfg(test)]
mod tests {
    use super::parse_servers;

    #[test]
    fn addresses_as_people_write_them() {
        let given = "localhost, b:9093,[::1]:1,[::2],PLAINTEXT://c:5,http://d:6/ plaintext://e,";
        let read = ["localhost:9092", "b:9093", "[::1]:1", "[::2]:9092", "c:5", "d:6", "e:9092"];
        assert_eq!(parse_servers(given).unwrap(), read);
    }

    #[test]
    fn errors_say_what_to_write() {
        for (bad, says) in [
            ("", "nothing in it"),
            (" , ", "nothing in it"),
            ("host:port", "\"port\" is not a number from 1 to 65535"),
            ("host:", "\"\" is not a number"),
            ("host:0", "\"0\" is not a number"),
            (":9092", "the host is missing"),
            ("::1", "in brackets, such as [::1]:9092"),
            ("[::1", "isn't closed"),
            ("SASL_SSL://host:9093", "write host:9093, and set security.protocol"),
            ("INTERNAL://host:9092", "leave out \"INTERNAL://\", and write host:9092"),
            ("1@host:9092", "leave out \"1@\", and write host:9092"),
            ("a:9092;b:9092", "a comma between"),
            ("http://host:1/path", "is not a number"),
            ("a/b", "no host has '/'"),
        ] {
            let error = parse_servers(bad).unwrap_err().to_string();
            assert!(error.contains(says), "{bad:?}: {error}");
            assert!(error.contains("for example localhost:9092"), "{error}");
        }
    }
}
