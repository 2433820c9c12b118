//! Tests what a collector receives: the server side of OTLP over HTTP, with OpenTelemetry's message types.

#![allow(clippy::unwrap_used, reason = "a test's helpers fail the test")]

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, UNIX_EPOCH};

use chronik_metrics::{Family, Section};
use chronik_otlp::{Endpoints, Exporter, OtlpOptions};
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value;
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::metrics::v1::number_data_point::Value;
use prost::Message;

static CONNECTIONS: Family = Family::gauge("chronik_connections", "Open connections", &["protocol"]);
static APPENDED: Family = Family::counter("chronik_appended_batches", "Batches appended", &[]);
static PUSHED: Family = Family::gauge("chronik_client_gauge", "Pushed gauges", &["metric"]);
static FAMILIES: [&Family; 3] = [&CONNECTIONS, &APPENDED, &PUSHED];

/// Collects the path and body of each request, and responds with an empty message.
fn collector() -> (SocketAddr, Receiver<(String, Vec<u8>)>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (sender, receiver) = channel();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || listener.incoming().for_each(|socket| take(socket.unwrap(), &sender)));
    (address, receiver)
}

fn take(mut socket: TcpStream, sender: &Sender<(String, Vec<u8>)>) {
    let mut reader = BufReader::new(socket.try_clone().unwrap());
    let (mut first, mut length) = (String::new(), 0);
    reader.read_line(&mut first).unwrap();
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).unwrap();
        let line = line.trim().to_ascii_lowercase();
        if line.is_empty() {
            break;
        }
        if let Some(bytes) = line.strip_prefix("content-length:") {
            length = bytes.trim().parse().unwrap();
        }
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body).unwrap();
    // Forward before responding, so that an acknowledged export is already visible. The receiver may be gone.
    let _ = sender.send((first.split(' ').nth(1).unwrap().to_owned(), body));
    let response =
        b"HTTP/1.1 200 OK\r\ncontent-type: application/x-protobuf\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";
    socket.write_all(response).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_collector_gets_traces_and_metrics() {
    let (address, requests) = collector();
    let sections = vec![Section { title: "Test", about: "", families: &FAMILIES }];
    let page = "chronik_connections{protocol=\"kafka\"} 3\nchronik_appended_batches_total 17\n# EOF\n";
    let pushed = (0..2500).map(|index| format!("chronik_client_gauge{{metric=\"m\",topic=\"{index}\"}} 1\n"));
    let page = pushed.collect::<String>() + page;
    let exporter = Exporter::start(OtlpOptions {
        endpoints: Endpoints::find(None, |name| {
            (name == "OTEL_EXPORTER_OTLP_ENDPOINT").then(|| format!("http://{address}"))
        }),
        node_id: 7,
        version: "1.2.3",
        metrics_interval: Duration::from_secs(3600),
        sections,
        cardinality_limits: vec![("chronik_client_gauge", 2500)],
        page: Box::new(move || page.clone()),
        runtime: tokio::runtime::Handle::current(),
    })
    .unwrap();
    let began = UNIX_EPOCH + Duration::from_secs(1_700_000_000);
    exporter.produced(began, "10.0.0.9:5000".parse().unwrap(), [("append", 200), ("flush", 1_500)]);
    // The library's threads flush the pending data.
    tokio::task::spawn_blocking(move || exporter.stop()).await.unwrap();

    let (mut spans, mut metrics) = (Vec::new(), Vec::new());
    while let Ok((path, body)) = requests.try_recv() {
        match path.as_str() {
            "/v1/traces" => {
                for of_resource in ExportTraceServiceRequest::decode(&*body).unwrap().resource_spans {
                    let attributes = of_resource.resource.unwrap().attributes;
                    let value = |key: &str| {
                        let found = attributes.iter().find(|attribute| attribute.key == key);
                        found.unwrap().value.clone().unwrap().value.unwrap()
                    };
                    assert_eq!(value("service.instance.id"), any_value::Value::IntValue(7));
                    let name = std::env::var("OTEL_SERVICE_NAME").unwrap_or("chronik".to_owned());
                    assert_eq!(value("service.name"), any_value::Value::StringValue(name));
                    spans.extend(of_resource.scope_spans.into_iter().flat_map(|scope| scope.spans));
                }
            }
            "/v1/metrics" => {
                let request = ExportMetricsServiceRequest::decode(&*body).unwrap();
                let scopes = request.resource_metrics.into_iter().flat_map(|one| one.scope_metrics);
                metrics.extend(scopes.flat_map(|scope| scope.metrics));
            }
            other => panic!("a request for {other}"),
        }
    }

    let span = |name: &str| spans.iter().find(|span| span.name == name).unwrap();
    let request = span("Produce");
    let since = |nanoseconds: u64| {
        (UNIX_EPOCH + Duration::from_nanos(nanoseconds)).duration_since(began).unwrap().as_micros()
    };
    assert_eq!((since(request.start_time_unix_nano), since(request.end_time_unix_nano)), (0, 1_500));
    for (name, from, to) in [("append", 0, 200), ("flush", 200, 1_500)] {
        let stage = span(name);
        assert_eq!(stage.parent_span_id, request.span_id);
        assert_eq!(
            (since(stage.start_time_unix_nano), since(stage.end_time_unix_nano)),
            (from, to),
            "{name}"
        );
    }
    assert_eq!(spans.len(), 3);

    let value = |name: &str| {
        let metric = metrics.iter().find(|metric| metric.name == name).unwrap();
        let points = match metric.data.as_ref().unwrap() {
            Data::Gauge(gauge) => &gauge.data_points,
            Data::Sum(sum) => &sum.data_points,
            other => panic!("{name} is sent as {other:?}"),
        };
        assert_eq!(points.len(), 1, "{name}");
        (points[0].value, points[0].attributes.len())
    };
    assert_eq!(value("chronik_connections"), (Some(Value::AsDouble(3.0)), 1));
    assert_eq!(value("chronik_appended_batches"), (Some(Value::AsDouble(17.0)), 0));
    let pushed = metrics.iter().find(|metric| metric.name == "chronik_client_gauge").unwrap();
    let Some(Data::Gauge(pushed)) = &pushed.data else { panic!("{pushed:?}") };
    assert_eq!(pushed.data_points.iter().filter(|point| point.attributes.len() == 2).count(), 2500);
}

/// Repeats the test in a process whose environment sets the service name.
#[test]
fn the_environment_names_the_service() {
    let again = std::process::Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "a_collector_gets_traces_and_metrics"])
        .env("OTEL_SERVICE_NAME", "orders-log")
        .output()
        .unwrap();
    let provided = String::from_utf8_lossy(&again.stdout);
    assert!(again.status.success() && provided.contains("1 passed"), "{provided}");
}
