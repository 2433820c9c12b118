//! Reads the path prefix in `http.path.prefix` and `sso.console.url`.

use chronik_config::NodeConfig;
use chronik_http::PathPrefix;

/// A prefix that begins with one of these would hide the routes that people and other nodes rely on.
const OWN_SEGMENTS: [&str; 4] = ["console", "health", "metrics", "v1"];

/// Parses a prefix, which may be written as the console's whole path.
pub(crate) fn before_console(path: &str) -> Result<PathPrefix, String> {
    let path = PathPrefix::parse(path)?;
    PathPrefix::parse(path.as_str().strip_suffix("/console").unwrap_or(path.as_str()))
}

/// Returns `http.path.prefix`.
pub(crate) fn configured(config: &NodeConfig) -> Result<PathPrefix, String> {
    let text = config.http_path_prefix.as_deref().unwrap_or_default();
    let invalid = |problem| format!("http.path.prefix is {text:?}: {problem}");
    let prefix = before_console(text).map_err(invalid)?;
    match prefix.as_str().split('/').nth(1).filter(|first| OWN_SEGMENTS.contains(first)) {
        Some(own) => {
            Err(invalid(format!("/{own} has routes of its own; choose another path, such as /kafka")))
        }
        None => Ok(prefix),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_setting_is_read_as_people_write_it() {
        let read = |text: &str| {
            let config = NodeConfig { http_path_prefix: Some(text.to_owned()), ..NodeConfig::default() };
            configured(&config).map(|prefix| prefix.to_string())
        };
        for (text, prefix) in [("kafka", "/kafka"), ("/kafka/console/", "/kafka"), ("/console", ""), ("", "")]
        {
            assert_eq!(read(text).as_deref(), Ok(prefix));
        }
        assert!(read("/health").unwrap_err().contains("/health has routes of its own"));
        assert!(read("https://example.com/kafka").unwrap_err().contains("expected a path such as /kafka"));
    }
}
