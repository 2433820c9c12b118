//! Requests wait for a state that is about to come, and not for one that needs an operator.

use crate::cluster::{OTHER, TOPIC, alter, create, fence, metadata, produce, start_with};
use crate::common::TestBroker;

#[tokio::test(flavor = "multi_thread")]
async fn a_starting_node_waits_for_a_missing_leader() {
    let directory = tempfile::tempdir().unwrap();
    let clock = chronik_context::testing::stopped_clock();
    let broker = start_with(directory.path(), |options| options.clock = clock).await;
    assert_eq!(create(&broker, "t", &[OTHER]).await, 0);
    fence(&broker).await;

    let started = std::time::Instant::now();
    assert_eq!(metadata(&broker, 12).await.topics[0].partitions[0].leader_id, -1);
    assert!(started.elapsed().as_millis() >= 500, "the response did not wait");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sync_that_needs_a_finalized_upgrade_fails_with_the_remedy() {
    let [directory, bucket] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let url = format!("file://{}", bucket.path().display());
    let settings = [("features.upgrade", "manual"), ("remote.storage.url", &url)];
    let broker = TestBroker::start(directory.path(), &settings).await;
    assert_eq!(create(&broker, "t", &[1]).await, 0);
    assert_eq!(alter(&broker, (TOPIC, "t"), "remote.storage.enable", "true").await, 0);
    produce(&broker, 9, "t", -1).await;
    let error = broker.broker.remote_storage().sync().await.unwrap_err();
    assert!(error.to_string().contains("chronik cluster upgrade finalize"), "{error}");
    assert!(!error.is_unavailable());
    broker.stop().await;
}
