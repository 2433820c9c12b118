//! OpenTelemetry's environment variables for the requests of a signal. They may be meant for other programs, so an
//! unsupported value only causes a warning.

use std::time::Duration;

use percent_encoding::percent_decode_str;
use reqwest::header::{HeaderMap, HeaderName, HeaderValue};

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

const HEADERS_MAX: usize = 100;

/// How the requests of one signal are sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ExportRequestOptions {
    pub(crate) headers: HeaderMap,
    pub(crate) uses_gzip: bool,
    /// Of one attempt.
    pub(crate) timeout: Duration,
}

impl ExportRequestOptions {
    /// Reads the variables of `signal`, which is `TRACES` or `METRICS`, or else the shared ones.
    pub(crate) fn find(signal: &str, variable: impl Fn(&str) -> Option<String>) -> Self {
        let find = |option: &str| {
            [format!("OTEL_EXPORTER_OTLP_{signal}_{option}"), format!("OTEL_EXPORTER_OTLP_{option}")]
                .into_iter()
                .find_map(|name| variable(&name).map(|value| (name, value)))
        };
        for (option, supported) in [
            ("COMPRESSION", &["gzip", "none"][..]),
            ("PROTOCOL", &["http/protobuf"][..]),
            ("TEMPORALITY_PREFERENCE", &["cumulative"][..]),
        ] {
            if let Some((name, value)) = find(option)
                && !supported.iter().any(|word| value.eq_ignore_ascii_case(word))
            {
                warn_ignored(&name, &value, &supported.join(" or "));
            }
        }
        Self {
            headers: find("HEADERS").map(|(name, value)| headers(&name, &value)).unwrap_or_default(),
            uses_gzip: find("COMPRESSION").is_some_and(|(_, value)| value.eq_ignore_ascii_case("gzip")),
            timeout: find("TIMEOUT").map_or(DEFAULT_TIMEOUT, |(name, value)| timeout(&name, &value)),
        }
    }
}

fn timeout(variable: &str, text: &str) -> Duration {
    match text.parse::<u32>() {
        Ok(ms) if ms > 0 => Duration::from_millis(ms.into()),
        _ => {
            warn_ignored(variable, text, "a positive number of milliseconds");
            DEFAULT_TIMEOUT
        }
    }
}

fn headers(variable: &str, text: &str) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for (index, entry) in text.split(',').filter(|entry| !entry.trim().is_empty()).enumerate() {
        if let Some((name, value)) = header(entry).filter(|_| index < HEADERS_MAX) {
            headers.insert(name, value);
        } else {
            // The entry may hold a credential.
            let expected = format!("up to {HEADERS_MAX} entries NAME=VALUE, separated by commas");
            warn_ignored(variable, &format!("entry {}", index + 1), &expected);
        }
    }
    headers
}

fn header(entry: &str) -> Option<(HeaderName, HeaderValue)> {
    let (name, value) = entry.split_once('=')?;
    let mut value = HeaderValue::from_bytes(&percent_decode_str(value.trim()).collect::<Vec<u8>>()).ok()?;
    value.set_sensitive(true);
    Some((name.trim().parse().ok()?, value))
}

fn warn_ignored(variable: &str, value: &str, expected: &str) {
    tracing::warn!(variable, value, expected, "ignoring an unsupported value of an OpenTelemetry variable");
}
