//! `min.insync.replicas` is capped at the replication factor.

use chronik_meta::Command;
use chronik_protocol::Str;
use chronik_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use chronik_records::{BatchBuilder, BatchOptions};

use crate::cluster::{OTHER, create, decide, image, start};

#[tokio::test(flavor = "multi_thread")]
async fn a_single_replica_accepts_acks_all_also_while_a_second_one_is_added() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path()).await;
    assert_eq!(create(&broker, "t", &[1]).await, 0);
    let topic = image(&broker).topic("t").unwrap().id;
    let changes = vec![("min.insync.replicas".to_owned(), Some("2".to_owned()))];
    decide(&broker, Command::AlterTopicConfigs { topic, changes }).await;
    let produce = async || {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        batch.append(1, None, Some(b"value"), &[]).unwrap();
        let partition_data = vec![PartitionProduceData { index: 0, records: Some(batch.finish().unwrap()) }];
        let topic_data = vec![TopicProduceData { name: Str::from("t"), topic_id: topic, partition_data }];
        let request = ProduceRequest { acks: -1, timeout_ms: 60_000, topic_data, ..Default::default() };
        broker.send(9, &request).await.responses[0].partition_responses[0].error_code
    };
    assert_eq!(produce().await, 0);
    decide(&broker, Command::Reassign { topic, partition: 0, target: Some(vec![1, OTHER]) }).await;
    assert_eq!(produce().await, 0);
    broker.stop().await;
}
