//! Scrapes a server's Prometheus metrics before and after a run.

use crate::result::MetricsDelta;
use anyhow::{Context, Result, anyhow, bail};
use chronik_http_client::{read_body, root_cause};
use std::collections::BTreeMap;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum size of a metrics response.
const LONGEST: usize = 64 << 20;

/// One scrape of a server's metrics.
pub struct Reading {
    url: String,
    /// Values, summed over their labels.
    values: BTreeMap<String, f64>,
    /// The server's name and version, if a metric has them.
    pub software: Option<String>,
}

impl Reading {
    /// Scrapes the server. Only plain HTTP is supported.
    pub fn take(url: &str) -> Result<Self> {
        let text = get(url).with_context(|| format!("reading --server-metrics {url}"))?;
        let mut values: BTreeMap<String, f64> = BTreeMap::new();
        for (name, _, value) in text.lines().filter_map(parse) {
            *values.entry(name.to_owned()).or_default() += value;
        }
        Ok(Self { url: url.to_owned(), values, software: software(&text) })
    }

    /// Returns the scraped URL.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Returns the change from this scrape to a later one.
    pub fn until(&self, later: &Self) -> MetricsDelta {
        let grown = |name: &String, now: f64| now - self.values.get(name).copied().unwrap_or(0.0);
        let is_counter = |name: &str| ["_total", "_count", "_sum"].iter().any(|end| name.ends_with(end));
        let counters: BTreeMap<String, f64> = later
            .values
            .iter()
            .filter(|(name, _)| is_counter(name))
            .map(|(name, now)| (name.clone(), grown(name, *now)))
            .filter(|(_, by)| *by != 0.0 && by.is_finite())
            .collect();
        MetricsDelta {
            url: self.url.clone(),
            cpu_seconds: later
                .values
                .get_key_value("process_cpu_seconds_total")
                .map(|(name, now)| grown(name, *now)),
            resident_bytes: later.values.get("process_resident_memory_bytes").copied(),
            counters,
        }
    }
}

/// Parses the name, labels and value of a sample.
fn parse(line: &str) -> Option<(&str, &str, f64)> {
    if line.starts_with('#') {
        return None;
    }
    let (name, labels, rest) = match line.split_once('{') {
        Some((name, rest)) => {
            let (labels, rest) = rest.rsplit_once('}')?;
            (name, labels, rest)
        }
        None => {
            let (name, rest) = line.split_once(' ')?;
            (name, "", rest)
        }
    };
    let value = rest.split_ascii_whitespace().next()?.parse().ok()?;
    Some((name, labels, value))
}

/// Extracts the name and version from the conventional `…_build_info{version="…"}` metric.
fn software(text: &str) -> Option<String> {
    let (name, labels) = text.lines().filter_map(parse).find_map(|(name, labels, _)| {
        let name = name.strip_suffix("_build_info").or_else(|| name.strip_suffix("_build"))?;
        Some((name, labels))
    })?;
    let version =
        labels.split(',').find_map(|label| label.trim().strip_prefix("version=\"")?.strip_suffix('"'));
    Some(version.map_or_else(|| name.to_owned(), |version| format!("{name} {version}")))
}

/// Blocks. The request runs on its own thread, because the caller's may already drive a runtime.
fn get(url: &str) -> Result<String> {
    let Some(rest) = url.strip_prefix("http://") else { bail!("expected http://HOST:PORT/PATH") };
    let url = if rest.contains('/') { url.to_owned() } else { format!("{url}/metrics") };
    let thread = std::thread::spawn(move || -> Result<String> {
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(scrape(url))
    });
    thread.join().map_err(|_| anyhow!("the request panicked"))?
}

async fn scrape(url: String) -> Result<String> {
    let client =
        chronik_http_client::builder(None)?.connect_timeout(TIMEOUT).read_timeout(TIMEOUT).build()?;
    let mut response = client.get(url).header("accept", "text/plain").send().await.map_err(root_cause)?;
    if response.status().as_u16() != 200 {
        bail!("unexpected response \"{}\"", response.status());
    }
    Ok(String::from_utf8(read_body(&mut response, LONGEST).await?)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};

    fn serve(responses: Vec<&'static str>) -> String {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/metrics", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            for response in responses {
                let (mut stream, _) = listener.accept().unwrap();
                let mut request = [0; 1024];
                let _ = stream.read(&mut request).unwrap();
                stream.write_all(response.as_bytes()).unwrap();
            }
        });
        url
    }

    #[test]
    fn counters_are_summed_over_labels_and_differences_taken() {
        let url = serve(vec![
            "HTTP/1.0 200 OK\r\n\r\n# HELP x\nx_total{a=\"1\"} 5\nx_total{a=\"2\"} 6\nprocess_cpu_seconds_total 1.5\n",
            "HTTP/1.0 200 OK\r\n\r\nx_total{a=\"1\"} 7\nx_total{a=\"2\"} 6 1700000000\nprocess_cpu_seconds_total 4\n\
             process_resident_memory_bytes 1e6\nchronik_build_info{version=\"0.1.0\"} 1\ny 3\n",
        ]);
        let before = Reading::take(&url).unwrap();
        let after = Reading::take(&url).unwrap();
        let delta = before.until(&after);
        assert_eq!(delta.counters["x_total"], 2.0);
        assert_eq!((delta.cpu_seconds, delta.resident_bytes), (Some(2.5), Some(1e6)));
        assert!(!delta.counters.contains_key("y"));
        assert_eq!(after.software.as_deref(), Some("chronik 0.1.0"));
    }

    #[test]
    fn invalid_metrics_responses_are_rejected() {
        let missing = serve(vec!["HTTP/1.0 404 Not ScenarioResult\r\n\r\n"]);
        let error = format!("{:#}", Reading::take(&missing).err().unwrap());
        assert!(error.contains("404") && error.contains(&missing), "{error}");
        assert!(Reading::take("https://localhost/metrics").is_err());
    }
}
