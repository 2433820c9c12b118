//! The export endpoints: `otlp.endpoint`, or the standard OpenTelemetry environment variables.

use crate::request_options::ExportRequestOptions;

/// Chronik's own setting.
const SETTING: &str = "otlp.endpoint";

/// A collector URL, and its source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CollectorEndpoint {
    /// The full URL, such as `http://127.0.0.1:4318/v1/traces`.
    pub url: String,
    /// The setting or the environment variable that it comes from.
    pub from: &'static str,
    pub(crate) requests: ExportRequestOptions,
}

impl CollectorEndpoint {
    /// Returns the URL for logs and errors, without a user name and password. It may be invalid, so it is not parsed.
    pub fn redacted_url(&self) -> String {
        let Some((before, address)) = self.url.rsplit_once('@') else { return self.url.clone() };
        match before.split_once("://") {
            Some((scheme, _)) => format!("{scheme}://***@{address}"),
            None => format!("***@{address}"),
        }
    }
}

/// The endpoint of each signal; `None` if it is not exported.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Endpoints {
    /// For traces.
    pub traces: Option<CollectorEndpoint>,
    /// For metrics.
    pub metrics: Option<CollectorEndpoint>,
}

impl Endpoints {
    /// Resolves the endpoints from `setting` (`otlp.endpoint`), or else from OpenTelemetry's variables, which
    /// `variable` looks up.
    pub fn find(setting: Option<&str>, variable: impl Fn(&str) -> Option<String>) -> Self {
        // By convention, an empty variable counts as unset.
        let variable = |name: &str| {
            variable(name).map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
        };
        let is_set_to =
            |name: &str, word: &str| variable(name).is_some_and(|value| value.eq_ignore_ascii_case(word));
        if is_set_to("OTEL_SDK_DISABLED", "true") {
            return Self::default();
        }
        let find = |path: &str, exporter: &str, own: &'static str| {
            if is_set_to(exporter, "none") {
                return None;
            }
            const SHARED: &str = "OTEL_EXPORTER_OTLP_ENDPOINT";
            let below = |base: &str| format!("{}/v1/{path}", base.trim_end_matches('/'));
            let (url, from) = match (setting, variable(own)) {
                (Some(base), _) => (below(base), SETTING),
                (None, Some(url)) => (url, own),
                (None, None) => (below(&variable(SHARED)?), SHARED),
            };
            let requests = ExportRequestOptions::find(&path.to_ascii_uppercase(), variable);
            Some(CollectorEndpoint { url, from, requests })
        };
        Self {
            traces: find("traces", "OTEL_TRACES_EXPORTER", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"),
            metrics: find("metrics", "OTEL_METRICS_EXPORTER", "OTEL_EXPORTER_OTLP_METRICS_ENDPOINT"),
        }
    }

    /// Iterates over the configured endpoints.
    pub fn iter(&self) -> impl Iterator<Item = &CollectorEndpoint> {
        self.traces.iter().chain(&self.metrics)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(setting: Option<&str>, variables: &[(&str, &str)]) -> [Option<String>; 2] {
        let variable = |name: &str| {
            variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
        };
        let found = Endpoints::find(setting, variable);
        [found.traces, found.metrics]
            .map(|endpoint| endpoint.map(|endpoint| format!("{} {}", endpoint.from, endpoint.url)))
    }

    #[test]
    fn the_setting_then_the_environment() {
        let shared = ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://b:4318/");
        let own = |text: &str| Some(text.to_owned());
        assert_eq!(found(None, &[]), [None, None]);
        assert_eq!(found(None, &[("OTEL_EXPORTER_OTLP_ENDPOINT", "")]), [None, None]);
        assert_eq!(
            found(None, &[shared]),
            [
                own("OTEL_EXPORTER_OTLP_ENDPOINT http://b:4318/v1/traces"),
                own("OTEL_EXPORTER_OTLP_ENDPOINT http://b:4318/v1/metrics")
            ]
        );
        assert_eq!(
            found(Some("http://a:1"), &[shared]),
            [own("otlp.endpoint http://a:1/v1/traces"), own("otlp.endpoint http://a:1/v1/metrics")]
        );
        // A per-signal variable holds the full URL.
        let traces = ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "http://c:1/x");
        assert_eq!(found(None, &[traces]), [own("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT http://c:1/x"), None]);
        assert_eq!(found(None, &[shared, ("OTEL_TRACES_EXPORTER", "none")])[0], None);
        assert_eq!(found(Some("http://a:1"), &[("OTEL_SDK_DISABLED", "true")]), [None, None]);
    }
}
