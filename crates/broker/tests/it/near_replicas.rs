//! Consumers that read from a follower in their rack (KIP-392).

use chronik_base::ErrorCode;
use chronik_meta::{Command, PartitionChange};

use crate::cluster::{OTHER, create, decide, fetch, image, start};

/// They would wait there for records that only the leader has.
#[tokio::test(flavor = "multi_thread")]
async fn readers_of_a_replica_that_is_left_behind_go_to_the_leader() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path()).await;
    assert_eq!(create(&broker, "t", &[OTHER, 1]).await, 0);
    let read = fetch(&broker, 16, "t", 0, -1).await;
    assert_eq!(read.responses[0].partitions[0].error_code, 0, "it is about to follow");

    let known = image(&broker);
    let change = PartitionChange {
        topic: known.topic("t").unwrap().id,
        partition_epoch: known.partition("t", 0).unwrap().partition_epoch,
        isr: Some(vec![OTHER]),
        ..PartitionChange::default()
    };
    decide(&broker, Command::ChangePartition(change)).await;
    let read = fetch(&broker, 16, "t", 0, -1).await;
    assert_eq!(read.responses[0].partitions[0].error_code, ErrorCode::OffsetNotAvailable.code());
    broker.stop().await;
}
