//! Client metrics (KIP-714): subscriptions, pushes and their limits.

use chronik_base::{ErrorCode, Uuid};
use chronik_metrics::MetricsPage;
use chronik_protocol::Str;
use chronik_protocol::messages::get_telemetry_subscriptions::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse,
};
use chronik_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use chronik_protocol::messages::list_config_resources::ListConfigResourcesRequest;
use chronik_protocol::messages::push_telemetry::PushTelemetryRequest;
use chronik_records::{Compression, Encoding, compress};
use tempfile::TempDir;

use crate::admin::{alter, describe, value};
use crate::common::{TestBroker, connection, decode_response};

const CLIENT_METRICS: i8 = 16;

/// Starts a broker with a subscription to the metrics with the prefix `app.`.
async fn start(settings: &[(&str, &str)]) -> (TestBroker, TempDir) {
    let directory = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(directory.path(), settings).await;
    set(&broker, "all", "metrics", "app.").await;
    (broker, directory)
}

async fn set(broker: &TestBroker, subscription: &str, config: &str, value: &str) {
    assert_eq!(alter(broker, CLIENT_METRICS, subscription, config, 0, Some(value)).await, (0, String::new()));
}

async fn subscribe(
    broker: &TestBroker,
    client_id: &str,
    client_instance_id: Uuid,
) -> GetTelemetrySubscriptionsResponse {
    let request = GetTelemetrySubscriptionsRequest { client_instance_id };
    let response = broker.respond(&connection("alice"), Some(client_id), 0, &request).await;
    decode_response::<GetTelemetrySubscriptionsRequest>(0, &response)
}

fn request(
    client: &GetTelemetrySubscriptionsResponse,
    compression: Compression,
    payload: &[u8],
) -> PushTelemetryRequest {
    PushTelemetryRequest {
        client_instance_id: client.client_instance_id,
        subscription_id: client.subscription_id,
        terminating: false,
        compression_type: compression.id() as i8,
        metrics: compress(Encoding { compression, level: None }, payload).unwrap().into(),
    }
}

async fn push_as(broker: &TestBroker, user: &str, request: &PushTelemetryRequest) -> i16 {
    let response = broker.respond(&connection(user), Some("shop"), 0, request).await;
    decode_response::<PushTelemetryRequest>(0, &response).error_code
}

async fn push(broker: &TestBroker, request: &PushTelemetryRequest, expected: ErrorCode) {
    assert_eq!(push_as(broker, "alice", request).await, expected.code(), "{}", expected.name());
}

/// Returns the samples whose name starts with `prefix`.
async fn samples(broker: &TestBroker, prefix: &str) -> Vec<String> {
    let broker = broker.broker.clone();
    let page = tokio::task::spawn_blocking(move || {
        let mut page = MetricsPage::new();
        broker.write_metrics(&mut page);
        page.finish()
    });
    page.await.unwrap().lines().filter(|line| line.starts_with(prefix)).map(str::to_owned).collect()
}

/// Encodes a length-delimited Protobuf field.
fn field(number: u8, content: &[u8]) -> Vec<u8> {
    let (mut bytes, mut length) = (vec![number << 3 | 2], content.len());
    while length >= 0x80 {
        bytes.push(length as u8 | 0x80);
        length >>= 7;
    }
    [&bytes[..], &[length as u8], content].concat()
}

fn attribute(number: u8, key: &str, value: &str) -> Vec<u8> {
    field(number, &[field(1, key.as_bytes()), field(2, &field(1, value.as_bytes()))].concat())
}

fn gauge(name: &str, value: f64, attributes: &[(&str, &str)]) -> Vec<u8> {
    let mut point = [&[0x21][..], &value.to_le_bytes()].concat();
    point.extend(attributes.iter().flat_map(|(key, value)| attribute(7, key, value)));
    field(2, &[field(1, name.as_bytes()), field(5, &field(1, &point))].concat())
}

/// Encodes a cumulative, monotonic sum.
fn counter(name: &str, value: i64) -> Vec<u8> {
    let sum = [field(1, &[&[0x31][..], &value.to_le_bytes()].concat()), vec![0x10, 2, 0x18, 1]].concat();
    field(2, &[field(1, name.as_bytes()), field(7, &sum)].concat())
}

/// Encodes `MetricsData` with one resource.
fn payload(metrics: &[Vec<u8>]) -> Vec<u8> {
    field(1, &[field(1, &attribute(1, "group_id", "g")), field(2, &metrics.concat())].concat())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_gets_the_union_of_its_subscriptions() {
    let (broker, directory) = start(&[]).await;
    set(&broker, "shop", "match", r"client_id=shop-\d+, client_source_address=10\.0\..*").await;
    set(&broker, "shop", "metrics", "jvm.").await;
    set(&broker, "shop", "interval.ms", "1000").await;
    for (config, text, expected) in [
        ("interval.ms", "99", ErrorCode::InvalidRequest),
        ("match", "user=alice", ErrorCode::InvalidConfig),
        ("match", "client_id=(", ErrorCode::InvalidConfig),
        ("match", "client_id=(a{1000}){1000}", ErrorCode::InvalidConfig),
        ("match", &format!("client_id=(?i){}", "a".repeat(128)), ErrorCode::InvalidConfig),
    ] {
        assert_eq!(
            alter(&broker, CLIENT_METRICS, "shop", config, 0, Some(text)).await.0,
            expected.code(),
            "{text}"
        );
    }
    broker.stop().await;

    let broker = TestBroker::start(directory.path(), &[]).await;
    assert_eq!(
        value(&describe(&broker, CLIENT_METRICS, "shop").await, "interval.ms"),
        ("1000".to_owned(), 7)
    );
    let requested = async |client_id| {
        let response = subscribe(&broker, client_id, Uuid::ZERO).await;
        assert!(!response.client_instance_id.is_zero());
        let prefixes: Vec<&str> = response.requested_metrics.iter().map(|prefix| &**prefix).collect();
        format!("{} {}", prefixes.join(","), response.push_interval_ms)
    };
    assert_eq!(requested("shop-1").await, "app.,jvm. 1000");
    assert_eq!(requested("shop-1x").await, "app. 300000");
    set(&broker, "all", "metrics", "*").await;
    assert_eq!(requested("shop-1").await, "* 1000");
    assert_eq!(alter(&broker, CLIENT_METRICS, "all", "metrics", 1, None).await.0, 0);
    assert_eq!(requested("other").await, " 300000");
    assert_eq!(samples(&broker, "chronik_client_instances").await, ["chronik_client_instances 0"]);

    // One request cannot exceed the limit of 100 subscriptions either.
    let resources = (0..100).map(|index| AlterConfigsResource {
        resource_type: CLIENT_METRICS,
        resource_name: Str::from(index.to_string()),
        configs: vec![AlterableConfig {
            name: Str::from("metrics"),
            config_operation: 0,
            value: Some(Str::from("a")),
        }],
    });
    let many = IncrementalAlterConfigsRequest { resources: resources.collect(), validate_only: false };
    assert_eq!(broker.send(1, &many).await.responses[99].error_code, ErrorCode::PolicyViolation.code());
    assert_eq!(broker.send(0, &ListConfigResourcesRequest::default()).await.config_resources.len(), 100);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pushed_metrics_are_exported_with_valid_labels() {
    let (broker, _directory) = start(&[]).await;
    let pushed = payload(&[
        gauge("app.lag", 1.5, &[("topic.name", "a\"b"), ("principal", "root"), ("1", "x")]),
        gauge("app.idle", f64::NAN, &[]),
        gauge("unrequested", 1.0, &[]),
        counter("app.sent", 7),
    ]);
    for compression in Compression::ALL {
        let client = subscribe(&broker, "shop", Uuid([1; 16])).await;
        push(&broker, &request(&client, compression, &pushed), ErrorCode::None).await;
    }
    // Another principal cannot replace them.
    let client = subscribe(&broker, "shop", Uuid([1; 16])).await;
    assert_eq!(push_as(&broker, "bob", &request(&client, Compression::None, &[])).await, 0);
    let own = format!(r#"client_id="shop",client_instance_id="{}",principal="User:alice""#, Uuid([1; 16]));
    let attributes = r#"exported_1="x",exported_principal="root",group_id="g",topic_name="a\"b""#;
    assert_eq!(
        samples(&broker, "chronik_client_gauge").await,
        [format!(r#"chronik_client_gauge{{metric="app.lag",{own},{attributes}}} 1.5"#)]
    );
    assert_eq!(
        samples(&broker, "chronik_client_counter").await,
        [format!(r#"chronik_client_counter_total{{metric="app.sent",{own},group_id="g"}} 7"#)]
    );
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_pushes_get_the_error_codes_of_kafka() {
    let (broker, _directory) = start(&[]).await;
    let outdated = subscribe(&broker, "shop", Uuid::ZERO).await;
    set(&broker, "all", "interval.ms", "200000").await;
    push(&broker, &request(&outdated, Compression::None, &[]), ErrorCode::UnknownSubscriptionId).await;
    let client = subscribe(&broker, "shop", outdated.client_instance_id).await;
    let valid = || request(&client, Compression::None, &payload(&[counter("app.sent", 7)]));
    for (request, expected) in [
        (PushTelemetryRequest { client_instance_id: Uuid::ZERO, ..valid() }, ErrorCode::InvalidRequest),
        (PushTelemetryRequest { compression_type: -1, ..valid() }, ErrorCode::UnsupportedCompressionType),
        (PushTelemetryRequest { compression_type: 1, ..valid() }, ErrorCode::InvalidRecord),
        (request(&client, Compression::None, &[0x0a, 0x7f]), ErrorCode::InvalidRecord),
        (valid(), ErrorCode::None),
        (valid(), ErrorCode::ThrottlingQuotaExceeded),
        (PushTelemetryRequest { terminating: true, ..valid() }, ErrorCode::None),
        (PushTelemetryRequest { terminating: true, ..valid() }, ErrorCode::InvalidRequest),
    ] {
        push(&broker, &request, expected).await;
    }
    broker.stop().await;
}

/// Kafka returned `INVALID_RECORD` if only the decompressed metrics were too large, after which a client never pushes
/// again (apache/kafka#23444).
#[tokio::test(flavor = "multi_thread")]
async fn oversized_metrics_do_not_silence_a_client_for_good() {
    let (broker, _directory) = start(&[("telemetry.max.bytes", "1000")]).await;
    let oversized = payload(&vec![counter("app.sent", 7); 100]);
    for compression in Compression::ALL {
        let client = subscribe(&broker, "shop", Uuid([1; 16])).await;
        let too_large = request(&client, compression, &oversized);
        assert_eq!(too_large.metrics.len() > 1000, compression == Compression::None);
        push(&broker, &too_large, ErrorCode::TelemetryTooLarge).await;
        let value = i64::from(compression.id());
        push(
            &broker,
            &request(&client, compression, &payload(&[counter("app.sent", value)])),
            ErrorCode::None,
        )
        .await;
        assert!(samples(&broker, "chronik_client_counter").await[0].ends_with(&format!("}} {value}")));
    }
    let counted = samples(&broker, "chronik_client_pushes_total{error=\"TELEMETRY_TOO_LARGE\"}").await;
    assert!(counted[0].ends_with(" 5"), "{counted:?}");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cardinality_is_bounded_per_series_per_push_and_per_node() {
    let (broker, _directory) = start(&[("metrics.clients.max", "2500")]).await;
    let keys: Vec<String> = (0..16).map(|index| format!("k{index}")).collect();
    let wide: Vec<(&str, &str)> = keys.iter().map(|key| (key.as_str(), "v")).collect();
    let oversized = [gauge("app.wide", 1.0, &wide), gauge("app.long", 1.0, &[("k", &"v".repeat(1024))])];
    let many: Vec<_> = (0..2100).map(|index| gauge(&format!("app.{index}"), 1.0, &[])).collect();
    for (metrics, series, dropped) in [(&oversized[..], 0, 2), (&many, 2000, 102), (&many, 2500, 1702)] {
        let client = subscribe(&broker, "shop", Uuid::ZERO).await;
        push(&broker, &request(&client, Compression::Zstd, &payload(metrics)), ErrorCode::None).await;
        assert_eq!(samples(&broker, "chronik_client_gauge").await.len(), series);
        assert_eq!(
            samples(&broker, "chronik_client_dropped").await,
            [format!("chronik_client_dropped_points_total {dropped}")]
        );
    }
    broker.stop().await;
}
