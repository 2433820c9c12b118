//! Clients whose leader epoch differs from the node's (KIP-320).

use chronik_base::ErrorCode;
use chronik_protocol::Str;
use chronik_protocol::messages::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use chronik_protocol::messages::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};

use crate::cluster::{OTHER, create, hand_over, image, start};

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_reports_an_epoch_mismatch_before_not_leader() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path()).await;
    assert_eq!(create(&broker, "t", &[1, OTHER]).await, 0);
    hand_over(&broker, "t").await;
    let epoch = image(&broker).partition("t", 0).unwrap().leader_epoch;
    for (current_leader_epoch, error) in [
        (-1, ErrorCode::NotLeaderOrFollower),
        (epoch, ErrorCode::NotLeaderOrFollower),
        (epoch - 1, ErrorCode::FencedLeaderEpoch),
        (epoch + 1, ErrorCode::UnknownLeaderEpoch),
    ] {
        let partition =
            ListOffsetsPartition { timestamp: -2, current_leader_epoch, ..ListOffsetsPartition::default() };
        let topics = vec![ListOffsetsTopic { name: Str::from("t"), partitions: vec![partition] }];
        let request = ListOffsetsRequest { topics, ..ListOffsetsRequest::default() };
        let listed = broker.send(7, &request).await.topics.remove(0).partitions.remove(0);

        let partition = OffsetForLeaderPartition { partition: 0, current_leader_epoch, leader_epoch: 0 };
        let topics = vec![OffsetForLeaderTopic { topic: Str::from("t"), partitions: vec![partition] }];
        let request = OffsetForLeaderEpochRequest { topics, ..OffsetForLeaderEpochRequest::default() };
        let reported = broker.send(4, &request).await.topics.remove(0).partitions.remove(0);
        assert_eq!([listed.error_code, reported.error_code], [error.code(); 2], "{current_leader_epoch}");
    }
    broker.stop().await;
}
