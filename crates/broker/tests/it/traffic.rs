//! Traffic by topic, partition, client and principal.

use std::sync::Arc;

use chronik_base::TopicId;
use chronik_broker::Outcome;
use chronik_metrics::MetricsPage;
use chronik_protocol::messages::create_topics::{CreatableTopic, CreateTopicsRequest};
use chronik_protocol::messages::delete_topics::DeleteTopicsRequest;
use chronik_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use chronik_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use chronik_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use chronik_protocol::messages::share_fetch::{self, ShareFetchRequest};
use chronik_records::{BatchBuilder, BatchOptions};
use chronik_status::{TrafficOrder, TrafficReport, TrafficTable};

use crate::common::{TestBroker, connection};

/// The size of a batch of [`produce`] with five records.
const BYTES: u64 = 121;

async fn create(broker: &TestBroker, name: &str) -> TopicId {
    let topic =
        CreatableTopic { name: name.into(), num_partitions: 2, replication_factor: 1, ..Default::default() };
    broker.send(7, &CreateTopicsRequest { topics: vec![topic], ..Default::default() }).await.topics[0]
        .topic_id
}

fn produce(topic: &str, index: i32, acks: i16) -> ProduceRequest {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    (0..5).for_each(|_| batch.append(1, None, Some(b"value"), &[]).unwrap());
    let data = PartitionProduceData { index, records: Some(batch.finish().unwrap()) };
    let topic = TopicProduceData { name: topic.into(), partition_data: vec![data], ..Default::default() };
    ProduceRequest { acks, timeout_ms: 30_000, topic_data: vec![topic], ..Default::default() }
}

fn fetch(topic: &str, partition: i32, fetch_offset: i64) -> FetchRequest {
    let partition =
        FetchPartition { partition, fetch_offset, partition_max_bytes: 1 << 20, ..Default::default() };
    let topic = FetchTopic { topic: topic.into(), partitions: vec![partition], ..Default::default() };
    FetchRequest { max_bytes: 1 << 20, topics: vec![topic], ..Default::default() }
}

/// Lets the share group `queue` start at the beginning, and returns its first fetch, of three records.
async fn share_fetch(broker: &TestBroker, topic_id: TopicId, partition_index: i32) -> ShareFetchRequest {
    let config = AlterableConfig {
        name: "share.auto.offset.reset".into(),
        config_operation: 0,
        value: Some("earliest".into()),
    };
    let resource =
        AlterConfigsResource { resource_type: 32, resource_name: "queue".into(), configs: vec![config] };
    broker.send(1, &IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false }).await;
    let partition = share_fetch::FetchPartition { partition_index, ..Default::default() };
    ShareFetchRequest {
        group_id: Some("queue".into()),
        member_id: Some(format!("member-{partition_index}").into()),
        max_wait_ms: 30_000,
        min_bytes: 1,
        max_records: 3,
        share_acquire_mode: 1,
        topics: vec![share_fetch::FetchTopic { topic_id, partitions: vec![partition] }],
        ..Default::default()
    }
}

/// Returns the samples of `chronik_topic_*` that contain `text`, without that prefix.
async fn series(broker: &TestBroker, text: &str) -> Vec<String> {
    let broker = Arc::clone(&broker.broker);
    let page = tokio::task::spawn_blocking(move || {
        let mut page = MetricsPage::new();
        broker.write_metrics(&mut page);
        page.finish()
    });
    let page = page.await.unwrap();
    let samples = page.lines().filter_map(|line| line.strip_prefix("chronik_topic_"));
    samples.filter(|line| line.contains(text)).map(str::to_owned).collect()
}

/// Returns a topic's bytes and records in, bytes and records out, and produce and fetch errors.
async fn totals(broker: &TestBroker, topic: &str) -> Vec<u64> {
    let lines = series(broker, &format!("{{topic=\"{topic}\"}}")).await;
    lines.iter().map(|line| line.rsplit(' ').next().unwrap().parse().unwrap()).collect()
}

#[tokio::test]
async fn a_topic_counts_its_traffic_and_errors_until_it_is_deleted() {
    let directory = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(directory.path(), &[]).await;
    let (id, _) = (create(&broker, "orders").await, create(&broker, "idle").await);
    for partition in [0, 0, 1] {
        broker.send(9, &produce("orders", partition, -1)).await;
    }
    assert_eq!(totals(&broker, "orders").await, [3 * BYTES, 15, 0, 0, 0, 0]);
    broker.send(11, &fetch("orders", 0, 2)).await;
    broker.send(11, &fetch("orders", 0, 10)).await;
    assert_eq!(totals(&broker, "orders").await, [3 * BYTES, 15, 2 * BYTES, 8, 0, 0]);
    broker.send(2, &share_fetch(&broker, id, 1).await).await;
    assert_eq!(totals(&broker, "orders").await, [3 * BYTES, 15, 3 * BYTES, 11, 0, 0]);

    let mut corrupt = produce("orders", 0, 1);
    corrupt.topic_data[0].partition_data[0].records = Some(vec![7; 100].into());
    for request in [corrupt, produce("orders", 9, 1), produce("orders", 0, 5), produce("missing", 0, 1)] {
        assert_ne!(broker.send(9, &request).await.responses[0].partition_responses[0].error_code, 0);
    }
    let unacknowledged = broker.handle(&connection("a"), None, 9, &produce("orders", 9, 0));
    assert!(matches!(unacknowledged, Outcome::Close(_)));
    for request in [fetch("orders", 0, -5), fetch("orders", 9, 0), fetch("missing", 0, 0)] {
        assert_ne!(broker.send(11, &request).await.responses[0].partitions[0].error_code, 0);
    }
    broker.send(2, &share_fetch(&broker, id, 9).await).await;
    assert_eq!(totals(&broker, "orders").await, [3 * BYTES, 15, 3 * BYTES, 11, 4, 3]);
    assert_eq!(totals(&broker, "idle").await, [0; 6]);
    assert_eq!(totals(&broker, "missing").await, [0; 0]);

    broker
        .send(
            5,
            &DeleteTopicsRequest {
                topic_names: vec!["orders".into()],
                timeout_ms: 30_000,
                ..Default::default()
            },
        )
        .await;
    assert_eq!(totals(&broker, "orders").await, [0; 0]);
    create(&broker, "orders").await;
    assert_eq!(totals(&broker, "orders").await, [0; 6]);
    broker.stop().await;
}

#[tokio::test]
async fn only_the_busiest_topics_have_series() {
    let directory = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(directory.path(), &[("metrics.topics.max", "2")]).await;
    for topic in ["a", "b", "c", "d"] {
        create(&broker, topic).await;
    }
    broker.send(9, &produce("d", 0, -1)).await;
    assert_eq!(
        series(&broker, "appended_records").await,
        ["appended_records_total{topic=\"d\"} 5", "appended_records_total{topic=\"a\"} 0"]
    );
    assert_eq!(series(&broker, "omitted").await, ["omitted 2"]);
    broker.stop().await;
}

/// Returns each row as its names, its records in and out, and its errors.
fn rows(report: &TrafficReport, table: &TrafficTable) -> Vec<String> {
    let count = |rate: f64| (rate * report.window_ms() as f64 / 1_000.0).round();
    let rows = table.rows.iter().map(|row| {
        let (source, rates) = (row.source.clone(), &row.per_second);
        let names = [
            source.topic,
            source.partition.map(|index| index.to_string()),
            source.client_id,
            source.principal,
        ];
        let names = Vec::from_iter(names.into_iter().flatten()).join(" ");
        format!("{names}: {} {} {}", count(rates.records_in), count(rates.records_out), count(rates.errors()))
    });
    rows.collect()
}

#[tokio::test]
async fn recent_traffic_is_ranked_and_then_forgotten() {
    let directory = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(directory.path(), &[]).await;
    let (id, _) = (create(&broker, "orders").await, create(&broker, "wages").await);
    let (alice, bob, meter) = (connection("alice"), connection("bob"), broker.broker.traffic_meter());
    for (client_id, topic, partition) in [("app", "orders", 1), ("app", "orders", 1), ("cron", "wages", 0)] {
        broker.respond(&alice, Some(client_id), 9, &produce(topic, partition, -1)).await;
    }
    meter.sample();
    broker.respond(&bob, Some("app"), 11, &fetch("orders", 1, 0)).await;
    broker.respond(&bob, Some("app"), 2, &share_fetch(&broker, id, 1).await).await;
    broker.respond(&bob, None, 2, &share_fetch(&broker, id, 9).await).await;
    broker.respond(&bob, None, 11, &fetch("missing", 0, 0)).await;
    broker.respond(&bob, None, 9, &produce("missing", 0, 1)).await;

    let report = meter.report(TrafficOrder::Bytes, 10, &|topic| topic == "orders");
    assert_eq!(rows(&report, &report.topics), ["orders: 10 13 1"]);
    assert_eq!(rows(&report, &report.partitions), ["orders 1: 10 13 0"]);
    assert_eq!(
        rows(&report, &report.clients),
        ["app User:bob: 0 13 0", "app User:alice: 10 0 0", "cron User:alice: 5 0 0", " User:bob: 0 0 3"]
    );
    let report = meter.report(TrafficOrder::RecordsIn, 1, &|_| true);
    assert_eq!(rows(&report, &report.principals), ["User:alice: 15 0 0"]);
    assert!(report.principals.has_more && !report.principals.is_approximate);
    let report = meter.report_topic("wages", TrafficOrder::Bytes, 10);
    assert_eq!(rows(&report, &report.partitions), ["wages 0: 5 0 0"]);
    assert_eq!((report.total(), report.clients.rows.len()), (report.topics.rows[0].per_second, 0));

    meter.sample();
    meter.sample();
    let report = meter.report(TrafficOrder::Bytes, 10, &|topic| !topic.starts_with("__"));
    assert_eq!(rows(&report, &report.topics), ["orders: 0 13 1"]);
    assert_eq!(rows(&report, &report.principals), ["User:bob: 0 13 3"]);
    meter.sample();
    assert_eq!(meter.report(TrafficOrder::Bytes, 10, &|_| true).principals.rows, []);
    assert_eq!(totals(&broker, "wages").await, [BYTES, 5, 0, 0, 0, 0]);
    broker.stop().await;
}
