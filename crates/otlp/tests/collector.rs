//! Tests what a collector receives: the server side of OTLP over HTTP, with OpenTelemetry's message types.

#![allow(clippy::unwrap_used, reason = "a test's helpers fail the test")]

use std::collections::{HashMap, HashSet};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, LazyLock, Mutex, OnceLock};
use std::time::{Duration, Instant, UNIX_EPOCH};

use chronik_metrics::{Family, Histogram, MetricsPage, Section};
use chronik_otlp::{Endpoints, Exporter, OtlpOptions};
use opentelemetry_proto::tonic::collector::metrics::v1::{
    ExportMetricsPartialSuccess, ExportMetricsServiceRequest, ExportMetricsServiceResponse,
};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::{KeyValue, any_value};
use opentelemetry_proto::tonic::metrics::v1::ResourceMetrics;
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::metrics::v1::number_data_point::Value;
use prost::Message;
use tokio::runtime::Runtime;

static LAG: Family = Family::gauge("chronik_consumer_lag", "Lag", &["group"]);
static APPENDED: Family =
    Family::counter("chronik_appended_batches", "Batches", &[]).formerly("chronik_batches");
static LATENCY: Family = Family::histogram("chronik_request_seconds", "Latency", &["api"]);
static FAMILIES: [&Family; 3] = [&LAG, &APPENDED, &LATENCY];

const TIMEOUT: Duration = Duration::from_secs(60);
const NEVER: Duration = Duration::from_secs(3600);

/// The log of all tests.
static LOG: Mutex<Vec<u8>> = Mutex::new(Vec::new());

static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    tracing_subscriber::fmt().with_ansi(false).with_writer(|| LogWriter).init();
    Runtime::new().unwrap()
});

struct LogWriter;

impl Write for LogWriter {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        LOG.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// Counts the log lines that contain all `parts`.
fn logged(parts: &[&str]) -> usize {
    let log = String::from_utf8(LOG.lock().unwrap().clone()).unwrap();
    log.lines().filter(|line| parts.iter().all(|part| line.contains(part))).count()
}

struct Received {
    at: Instant,
    path: String,
    headers: HashMap<String, String>,
    /// Decompressed.
    body: Vec<u8>,
}

impl Received {
    fn read(socket: &TcpStream) -> Self {
        let mut reader = BufReader::new(socket);
        let mut lines = reader.by_ref().lines().map(Result::unwrap);
        let path = lines.next().unwrap().split(' ').nth(1).unwrap().to_owned();
        let headers: HashMap<String, String> = lines
            .map_while(|line| line.split_once(": ").map(|(name, value)| (name.into(), value.into())))
            .collect();
        let (mut sent, mut body) = (reader.take(headers["content-length"].parse().unwrap()), Vec::new());
        if headers.contains_key("content-encoding") {
            flate2::read::GzDecoder::new(sent).read_to_end(&mut body).unwrap();
        } else {
            sent.read_to_end(&mut body).unwrap();
        }
        Self { at: Instant::now(), path, headers, body }
    }

    fn metrics(&self) -> ResourceMetrics {
        assert_eq!(self.path, "/v1/metrics");
        ExportMetricsServiceRequest::decode(&*self.body).unwrap().resource_metrics.remove(0)
    }

    fn data(&self, name: &str) -> Vec<Data> {
        let metrics = self.metrics().scope_metrics.remove(0).metrics;
        metrics.into_iter().filter(|metric| metric.name == name).map(|metric| metric.data.unwrap()).collect()
    }
}

struct MockCollector {
    url: String,
    requests: Receiver<Received>,
}

impl MockCollector {
    /// Starts a collector that gives these responses, and then accepts everything.
    fn start(responses: Vec<Vec<u8>>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let (sender, requests) = channel();
        let responses = responses.into_iter().chain(std::iter::repeat(response("200 OK", &[])));
        std::thread::spawn(move || {
            for (mut socket, response) in listener.incoming().map(Result::unwrap).zip(responses) {
                // The test may have ended.
                let _ = sender.send(Received::read(&socket));
                let _ = socket.write_all(&response);
            }
        });
        Self { url, requests }
    }

    fn next(&self) -> Received {
        self.requests.recv_timeout(TIMEOUT).unwrap()
    }
}

fn response(head: &str, body: &[u8]) -> Vec<u8> {
    [format!("HTTP/1.1 {head}\r\ncontent-length: {}\r\n\r\n", body.len()).as_bytes(), body].concat()
}

fn page(groups: impl Iterator<Item = String>) -> String {
    let (mut page, fetch, produce) = (MetricsPage::new(), Histogram::default(), Histogram::default());
    [200, 200, 60_000_000].into_iter().for_each(|us| fetch.observe_us(us));
    produce.observe_us(500);
    page.lines(&LAG, groups.map(|group| ([group], 3.0)));
    page.value(&APPENDED, 17);
    page.histograms(&LATENCY, [(["Fetch"], &fetch), (["Produce"], &produce)]);
    page.finish()
}

fn options(url: &str, variables: &[(&str, &str)]) -> OtlpOptions {
    let variable = |name: &str| variables.iter().find(|one| one.0 == name).map(|one| one.1.to_owned());
    OtlpOptions {
        // This comes first, because it starts the log.
        runtime: RUNTIME.handle().clone(),
        endpoints: Endpoints::find(Some(url), variable),
        node_id: 7,
        cluster_id: Box::new(|| None),
        version: "1.2.3",
        metrics_interval: Duration::from_millis(100),
        sections: vec![Section { title: "Test", about: "", families: &FAMILIES }],
        page: Box::new(|| page(std::iter::empty())),
    }
}

fn trace(exporter: &Exporter) {
    let began = UNIX_EPOCH + Duration::from_secs(1);
    exporter.produced(began, "192.0.2.9:5000".parse().unwrap(), [("append", 200), ("flush", 1_500)]);
}

fn text(attributes: &[KeyValue], key: &str) -> String {
    match attributes.iter().find(|one| one.key == key).and_then(|one| one.value.clone()?.value) {
        Some(any_value::Value::StringValue(text)) => text,
        other => panic!("{key} is {other:?}"),
    }
}

#[test]
fn stopping_exports_the_pending_traces_and_metrics() {
    let collector = MockCollector::start(vec![]);
    let exporter =
        Exporter::start(OtlpOptions { metrics_interval: NEVER, ..options(&collector.url, &[]) }).unwrap();
    trace(&exporter);
    exporter.stop();
    let mut requests = [collector.next(), collector.next()];
    requests.sort_by(|a, b| a.path.cmp(&b.path));
    let [metrics, traces] = requests;

    assert_eq!(traces.path, "/v1/traces");
    let traces = ExportTraceServiceRequest::decode(&*traces.body).unwrap().resource_spans.remove(0);
    let spans = &traces.scope_spans[0].spans;
    let us = |ns: u64| ns / 1_000 - 1_000_000;
    let times =
        spans.iter().map(|one| (&*one.name, us(one.start_time_unix_nano), us(one.end_time_unix_nano)));
    assert_eq!(times.collect::<Vec<_>>(), [("append", 0, 200), ("flush", 200, 1_500), ("Produce", 0, 1_500)]);
    assert!(spans[..2].iter().all(|stage| stage.parent_span_id == spans[2].span_id));

    for name in ["chronik_appended_batches", "chronik_batches"] {
        let Data::Sum(sum) = metrics.data(name).remove(0) else { panic!("{name} is no sum") };
        assert_eq!((sum.is_monotonic, sum.data_points[0].value), (true, Some(Value::AsDouble(17.0))));
    }
    let service = std::env::var("OTEL_SERVICE_NAME").unwrap_or("chronik".to_owned());
    for resource in [traces.resource, metrics.metrics().resource] {
        assert_eq!(text(&resource.unwrap().attributes, "service.name"), service);
    }
}

/// Repeats the test in a process whose environment sets the service name.
#[test]
fn the_environment_names_the_service() {
    let again = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "stopping_exports_the_pending_traces_and_metrics"])
        .env("OTEL_SERVICE_NAME", "orders-log")
        .output()
        .unwrap();
    let provided = String::from_utf8_lossy(&again.stdout);
    assert!(again.status.success() && provided.contains("1 passed"), "{provided}");
}

#[test]
fn the_instance_id_is_unique_and_has_the_cluster_id_once_that_is_known() {
    let provisional = [(); 2].map(|()| {
        let (collector, cluster) = (MockCollector::start(vec![]), Arc::new(OnceLock::new()));
        let known = cluster.clone();
        let cluster_id = Box::new(move || known.get().copied());
        let _exporter = Exporter::start(OtlpOptions { cluster_id, ..options(&collector.url, &[]) }).unwrap();
        let instance =
            || text(&collector.next().metrics().resource.unwrap().attributes, "service.instance.id");
        let provisional = instance();
        let expected = format!("{}-7", cluster.get_or_init(chronik_base::random::uuid));
        assert!((0..100).any(|_| instance() == expected));
        provisional
    });
    assert_ne!(provisional[0], provisional[1]);
}

#[test]
fn histograms_have_buckets() {
    let collector = MockCollector::start(vec![]);
    let _exporter = Exporter::start(options(&collector.url, &[])).unwrap();
    let request = collector.next();
    let Data::Histogram(histogram) = request.data(LATENCY.name).remove(0) else { panic!("no histogram") };
    let series = histogram.data_points.into_iter().map(|point| {
        assert_eq!(point.bucket_counts.len(), point.explicit_bounds.len() + 1);
        let bounds = point.explicit_bounds.into_iter().chain([f64::INFINITY]);
        let filled: Vec<_> = bounds.zip(point.bucket_counts).filter(|(_, count)| *count > 0).collect();
        (text(&point.attributes, "api"), point.count, point.sum.unwrap(), filled)
    });
    assert_eq!(
        series.collect::<Vec<_>>(),
        [
            ("Fetch".to_owned(), 3, 60.0004, vec![(0.000256, 2), (f64::INFINITY, 1)]),
            ("Produce".to_owned(), 1, 0.0005, vec![(0.000512, 1)])
        ]
    );
    for released in ["chronik_request_seconds_count", "chronik_request_seconds_sum"] {
        assert!(matches!(request.data(released)[..], [Data::Sum(_)]), "{released}");
    }
}

#[test]
fn every_series_arrives_in_requests_of_bounded_size() {
    let collector = MockCollector::start(vec![]);
    let names = || (0..10_000).map(|index| format!("{index:0200}"));
    let page = Box::new(move || page(names()));
    let options = OtlpOptions { page, metrics_interval: NEVER, ..options(&collector.url, &[]) };
    Exporter::start(options).unwrap().stop();
    let mut missing: HashSet<String> = names().collect();
    while !missing.is_empty() {
        let request = collector.next();
        assert!(request.body.len() < 1_500_000);
        for data in request.data(LAG.name) {
            let Data::Gauge(gauge) = data else { panic!("no gauge") };
            for point in gauge.data_points {
                assert!(missing.remove(&text(&point.attributes, "group")));
                assert_eq!(point.value, Some(Value::AsDouble(3.0)));
            }
        }
    }
}

#[test]
fn a_failed_export_is_retried_and_logged_once() {
    // The second response is a closed connection.
    let collector = MockCollector::start(vec![response("503 Busy\r\nretry-after: 1", &[]), vec![]]);
    let _exporter = Exporter::start(options(&collector.url, &[])).unwrap();
    let [first, second, third, next] = [(); 4].map(|()| collector.next());
    assert!(first.body == second.body && second.body == third.body && third.body != next.body);
    assert!(second.at - first.at >= Duration::from_secs(1));
    assert_eq!(logged(&[&collector.url, "WARN"]), 1);
    assert_eq!(logged(&[&collector.url, "OTLP export failed", "HTTP 503", "retrying"]), 1);
    assert_eq!(logged(&[&collector.url, "OTLP export recovered"]), 1);
}

#[test]
fn a_rejected_export_is_dropped_and_logged() {
    let partial = ExportMetricsPartialSuccess { rejected_data_points: 2, error_message: "too old".into() };
    let partial = ExportMetricsServiceResponse { partial_success: Some(partial) }.encode_to_vec();
    for (response, cause) in [
        (response("401 No", &[]), "HTTP 401"),
        (response("429 No\r\nretry-after: 18446744073709551615", &[]), "HTTP 429"),
        (response("200 OK", &partial), "rejected 2 items: too old"),
    ] {
        let collector = MockCollector::start(vec![response]);
        let _exporter = Exporter::start(options(&collector.url, &[])).unwrap();
        let rejected = collector.next();
        assert_ne!(collector.next().body, rejected.body);
        assert_eq!(logged(&[&collector.url, cause, "dropped"]), 1, "{cause}");
    }
}

#[test]
fn variables_apply_or_are_ignored_with_a_warning() {
    let collector = MockCollector::start(vec![]);
    let variables = [
        ("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip"),
        ("OTEL_EXPORTER_OTLP_TRACES_COMPRESSION", "zstd"),
        ("OTEL_EXPORTER_OTLP_METRICS_HEADERS", "Authorization=Basic%20YQ==, s3cret, tenant = shop,"),
        ("OTEL_EXPORTER_OTLP_METRICS_TIMEOUT", "soon"),
    ];
    let _exporter = Exporter::start(options(&collector.url, &variables)).unwrap();
    let request = collector.next();
    let headers = ["content-encoding", "authorization", "tenant"].map(|name| &*request.headers[name]);
    assert_eq!(headers, ["gzip", "Basic YQ==", "shop"]);
    assert_eq!(request.data(APPENDED.name).len(), 1);
    assert_eq!(variables.map(|(name, _)| logged(&["ignoring", name])), [0, 1, 1, 1]);
    assert_eq!(logged(&["s3cret"]), 0);
}

#[test]
fn a_hung_collector_barely_delays_the_shutdown() {
    let hung = TcpListener::bind("127.0.0.1:0").unwrap();
    let exporter = Exporter::start(options(&format!("http://{}", hung.local_addr().unwrap()), &[])).unwrap();
    trace(&exporter);
    let _in_flight = hung.accept().unwrap();
    let began = Instant::now();
    exporter.stop();
    assert!(began.elapsed() < Duration::from_secs(4), "{:?}", began.elapsed());
    assert_ne!(logged(&["failed to flush OTLP"]), 0);
}

#[test]
fn an_endpoint_is_an_http_url() {
    for bad in ["https://localhost:4318", "localhost:4318", "127.0.0.1", ""] {
        let error = Exporter::start(options(bad, &[])).err().unwrap().to_string();
        assert!(error.starts_with("otlp.endpoint") && error.contains("expected http://HOST:PORT"), "{error}");
    }
}

#[test]
fn a_password_in_the_endpoint_is_sent_but_not_logged() {
    let collector = MockCollector::start(vec![vec![]]);
    let url = collector.url.replace("://", "://user:hunter2@");
    let _exporter = Exporter::start(options(&url, &[])).unwrap();
    assert!((0..3).all(|_| collector.next().headers.contains_key("authorization")));
    assert_eq!((logged(&[&url.replace("user:hunter2", "***")]), logged(&["hunter2"])), (2, 0));
    for scheme in ["https://", ""] {
        let error = Exporter::start(options(&url.replace("http://", scheme), &[])).err().unwrap().to_string();
        assert!(!error.contains("hunter2"), "{error}");
    }
}
