//! Fetches that wait: for records that must be loaded from disk, or for more records.

use std::sync::Arc;

use chronik_broker::Outcome;
use chronik_protocol::Str;
use chronik_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use chronik_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use chronik_records::{BatchBuilder, BatchOptions};
use tokio::sync::RwLock;

use crate::cluster::create;
use crate::common::{TestBroker, connection, decode_response, joined};

const BLOCKING_THREADS: usize = 4;

async fn produce(broker: &TestBroker, topic: &str) {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.append(1, None, Some(b"value"), &[]).unwrap();
    let partition_data = vec![PartitionProduceData { index: 0, records: Some(batch.finish().unwrap()) }];
    let topic_data = vec![TopicProduceData { name: Str::from(topic), partition_data, ..Default::default() }];
    let request = ProduceRequest { acks: -1, timeout_ms: 60_000, topic_data, ..Default::default() };
    assert_eq!(broker.send(9, &request).await.responses[0].partition_responses[0].error_code, 0);
}

fn fetch(topics: &[&str], max_wait_ms: i32) -> FetchRequest {
    let partitions = vec![FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() }];
    let topic = |name: &&str| FetchTopic {
        topic: Str::from(*name),
        partitions: partitions.clone(),
        ..Default::default()
    };
    FetchRequest {
        min_bytes: 1,
        max_wait_ms,
        topics: topics.iter().map(topic).collect(),
        ..Default::default()
    }
}

/// Returns for each topic whether it has records.
fn with_records(response: &FetchResponse) -> Vec<bool> {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    let partitions = partitions.inspect(|partition| assert_eq!(partition.error_code, 0));
    partitions.map(|partition| !joined(partition.records.as_ref().unwrap()).is_empty()).collect()
}

#[test]
fn a_stalled_disk_delays_neither_the_worker_nor_other_partitions() {
    let directory = tempfile::tempdir().unwrap();
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().max_blocking_threads(BLOCKING_THREADS).build().unwrap().block_on(async {
        let broker = TestBroker::start(directory.path(), &[]).await;
        assert_eq!((create(&broker, "cold", &[1]).await, create(&broker, "hot", &[1]).await), (0, 0));
        produce(&broker, "cold").await;
        broker.stop().await;
        // After a restart, a read must first open the segment.
        let broker = TestBroker::start(directory.path(), &[]).await;

        // Loads queue behind these tasks.
        let disk = Arc::new(RwLock::new(()));
        let stalled = disk.write().await;
        for _ in 0..BLOCKING_THREADS {
            let disk = disk.clone();
            tokio::task::spawn_blocking(move || drop(disk.blocking_read()));
        }
        let pending = |request| match broker.handle(&connection("consumer"), None, 12, &request) {
            Outcome::Pending(response) => tokio::spawn(response),
            _ => panic!("the fetch did not wait"),
        };
        let (cold, both) = (pending(fetch(&["cold"], 0)), pending(fetch(&["cold", "hot"], 600_000)));
        produce(&broker, "hot").await;
        assert_eq!(with_records(&decode_response::<FetchRequest>(12, &both.await.unwrap())), [false, true]);
        assert_eq!(with_records(&broker.send(12, &fetch(&["cold", "hot"], 600_000)).await), [false, true]);
        let mut both_or_none = fetch(&["cold", "hot"], 600_000);
        both_or_none.min_bytes = 100;
        let both_or_none = pending(both_or_none);
        assert!(!cold.is_finished());

        drop(stalled);
        assert_eq!(
            with_records(&decode_response::<FetchRequest>(12, &both_or_none.await.unwrap())),
            [true, true]
        );
        assert_eq!(with_records(&decode_response::<FetchRequest>(12, &cold.await.unwrap())), [true]);
        let cached = broker.handle(&connection("consumer"), None, 12, &fetch(&["cold", "hot"], 600_000));
        let Outcome::Ready(cached) = cached else { panic!("cached records were not served at once") };
        assert_eq!(with_records(&decode_response::<FetchRequest>(12, &cached)), [true, true]);
        broker.stop().await;
    });
}

#[tokio::test]
async fn a_fetch_that_woke_for_too_little_still_watches_every_partition() {
    let directory = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(directory.path(), &[]).await;
    let topics = ["first", "second", "third", "idle"];
    for topic in topics {
        assert_eq!(create(&broker, topic, &[1]).await, 0);
    }
    // A batch has 73 bytes, so it takes four.
    let request = FetchRequest { min_bytes: 250, ..fetch(&topics, 600_000) };
    let Outcome::Pending(response) = broker.handle(&connection("consumer"), None, 12, &request) else {
        panic!("the fetch did not wait");
    };
    let response = tokio::spawn(response);
    for topic in ["second", "first", "second", "third"] {
        assert!(!response.is_finished());
        produce(&broker, topic).await;
    }
    let response = tokio::time::timeout(std::time::Duration::from_secs(60), response).await.unwrap().unwrap();
    assert_eq!(with_records(&decode_response::<FetchRequest>(12, &response)), [true, true, true, false]);
    broker.stop().await;
}
