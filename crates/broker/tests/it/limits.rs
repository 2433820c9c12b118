//! Limits on requests that cost far more than their size.

use bytes::Bytes;
use chronik_base::ErrorCode;
use chronik_broker::Outcome;
use chronik_protocol::Str;
use chronik_protocol::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, ScramCredentialUpsertion,
};
use chronik_protocol::messages::create_acls::{AclCreation, CreateAclsRequest};
use chronik_protocol::messages::create_topics::{CreatableTopic, CreateTopicsRequest};
use chronik_protocol::messages::delete_acls::{DeleteAclsFilter, DeleteAclsRequest};
use chronik_protocol::messages::describe_groups::DescribeGroupsRequest;
use chronik_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use chronik_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use chronik_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use chronik_records::{BatchBuilder, BatchOptions, Compression};
use tempfile::TempDir;

use crate::common::{TestBroker, connection};

fn topic(name: &str) -> CreatableTopic {
    CreatableTopic { name: name.into(), num_partitions: 1, replication_factor: 1, ..Default::default() }
}

/// A broker with a topic `t`.
async fn start(settings: &[(&str, &str)]) -> (TestBroker, TempDir) {
    let directory = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(directory.path(), settings).await;
    let request = CreateTopicsRequest { topics: vec![topic("t")], ..Default::default() };
    assert_eq!(broker.send(7, &request).await.topics[0].error_code, 0);
    (broker, directory)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_with_too_many_elements_names_the_setting() {
    let (broker, _directory) = start(&[("request.max.elements", "1000")]).await;
    let request = |count| DescribeGroupsRequest { groups: vec![Str::from("g"); count], ..Default::default() };
    assert!(!broker.send(5, &request(1000)).await.groups.is_empty());
    let Outcome::Close(reason) = broker.handle(&connection("alice"), None, 5, &request(1001)) else {
        panic!("the request was accepted");
    };
    assert!(reason.detail.contains("1001 elements"), "{reason}");
    assert!(reason.detail.contains("exceeds request.max.elements (1000)"), "{reason}");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_request_creates_at_most_ten_thousand_topics() {
    let (broker, _directory) = start(&[]).await;
    let topics = (0..10_001).map(|at| topic(&format!("t{at}"))).collect();
    let response = broker.send(7, &CreateTopicsRequest { topics, validate_only: true, timeout_ms: 0 }).await;
    let rejected =
        response.topics.iter().filter(|topic| topic.error_code == ErrorCode::PolicyViolation.code());
    assert_eq!(rejected.count(), 10_001);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_batches_of_a_request_share_a_decompression_limit() {
    let (broker, _directory) = start(&[]).await;
    let compressed = |mebibytes: usize| {
        let mut batch =
            BatchBuilder::new(BatchOptions { encoding: Compression::Zstd.into(), ..Default::default() });
        batch.append(1, None, Some(&vec![0; mebibytes << 20]), &[]).unwrap();
        batch.finish().unwrap()
    };
    let codes = async |batch: &Bytes| {
        let partition_data = vec![PartitionProduceData { index: 0, records: Some(batch.clone()) }; 7];
        let topic_data = vec![TopicProduceData { name: "t".into(), partition_data, ..Default::default() }];
        let request = ProduceRequest { acks: 1, timeout_ms: 60_000, topic_data, ..Default::default() };
        let response = broker.send(9, &request).await;
        let partitions = response.responses[0].partition_responses.iter();
        partitions.map(|one| ErrorCode::from_code(one.error_code).unwrap()).collect::<Vec<_>>()
    };
    let retry = [ErrorCode::NotEnoughReplicas; 2];
    assert_eq!(codes(&compressed(65)).await, [&[ErrorCode::MessageTooLarge; 5][..], &retry].concat());
    assert_eq!(codes(&compressed(60)).await, [&[ErrorCode::None; 5][..], &retry].concat());
    assert_eq!(codes(&compressed(1)).await, [ErrorCode::None; 7]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fetch_session_that_outgrows_the_cache_is_evicted() {
    let (broker, _directory) = start(&[]).await;
    // Each request adds 1,500 partitions of 32 KB.
    let request = |session_id, session_epoch: i32| {
        let partition = |at| FetchPartition { partition: session_epoch * 1_500 + at, ..Default::default() };
        let partitions = (0..1_500).map(partition).collect();
        let topics = vec![FetchTopic { topic: "x".repeat(32_000).into(), partitions, ..Default::default() }];
        FetchRequest { session_id, session_epoch, topics, ..Default::default() }
    };
    let id = broker.send(12, &request(0, 0)).await.session_id;
    assert_eq!(broker.send(12, &request(id, 1)).await.error_code, 0);
    assert_eq!(broker.send(12, &request(id, 2)).await.error_code, ErrorCode::FetchSessionIdNotFound.code());
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn append_does_not_grow_a_setting_without_limit() {
    let (broker, _directory) = start(&[]).await;
    let append = async |zeros: usize| {
        let config = AlterableConfig {
            name: "leader.replication.throttled.replicas".into(),
            config_operation: 2,
            value: Some(format!("{}1:1", "0".repeat(zeros)).into()),
        };
        let resource =
            AlterConfigsResource { resource_type: 2, resource_name: "t".into(), configs: vec![config] };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
        broker.send(1, &request).await.responses.remove(0)
    };
    assert_eq!(append(3 << 20).await.error_code, 0);
    let rejected = append(2 << 20).await;
    assert_eq!(rejected.error_code, ErrorCode::InvalidConfig.code());
    assert!(rejected.error_message.unwrap().contains("exceeds the limit of 4194304"));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_that_create_or_delete_acls_are_bounded() {
    let (broker, _directory) =
        start(&[("authorizer.class.name", "acl"), ("allow.everyone.if.no.acl.found", "true")]).await;
    let acl = |at| AclCreation {
        resource_type: 2,
        resource_name: format!("t{at}").into(),
        resource_pattern_type: 3,
        principal: "User:a".into(),
        host: "*".into(),
        operation: 3,
        permission_type: 3,
    };
    let too_many = broker.send(3, &CreateAclsRequest { creations: (0..10_001).map(acl).collect() }).await;
    assert_eq!(too_many.results[0].error_code, ErrorCode::PolicyViolation.code());
    broker.send(3, &CreateAclsRequest { creations: (0..5_000).map(acl).collect() }).await;
    let filter = |name: Option<String>, principal: &str| DeleteAclsFilter {
        resource_type_filter: 1,
        resource_name_filter: name.map(Str::from),
        pattern_type_filter: 1,
        principal_filter: Some(principal.into()),
        host_filter: None,
        operation: 1,
        permission_type: 1,
    };
    let delete = async |filters| {
        let results = broker.send(3, &DeleteAclsRequest { filters }).await.filter_results;
        (results[0].error_code, results.iter().map(|result| result.matching_acls.len()).sum::<usize>())
    };
    let rejected = (ErrorCode::InvalidRequest.code(), 0);
    assert_eq!(delete(vec![filter(None, "User:a"); 100]).await, rejected, "every ACL, 100 times");
    assert_eq!(delete(vec![filter(None, "User:b"); 5_000]).await, rejected, "25 million comparisons");
    let exact = (0..4_990).map(|at| filter(Some(format!("t{at}")), "User:a"));
    assert_eq!(delete(exact.collect()).await, (0, 4_990));
    assert_eq!(delete(vec![filter(None, "User:a"); 2]).await, (0, 20), "each filter lists its matches");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_salt_has_at_most_1024_bytes() {
    let (broker, _directory) = start(&[]).await;
    for (length, error) in [(1024, ErrorCode::None), (1025, ErrorCode::UnacceptableCredential)] {
        let upsertions = vec![ScramCredentialUpsertion {
            name: "alice".into(),
            mechanism: 1,
            iterations: 4096,
            salt: vec![1; length].into(),
            salted_password: vec![1; 32].into(),
        }];
        let request = AlterUserScramCredentialsRequest { upsertions, ..Default::default() };
        assert_eq!(broker.send(0, &request).await.results[0].error_code, error.code());
    }
    broker.stop().await;
}
