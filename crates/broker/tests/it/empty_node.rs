//! A node with an empty disk lacks brokers, topics, features, users and ACLs until it has loaded the metadata. It must not
//! act on their absence.

use std::path::Path;

use chronik_access::RequiredPermission;
use chronik_base::{ErrorCode, Uuid};
use chronik_broker::{HttpRequester, Outcome};
use chronik_meta::{Command, MetaStore, StoreOptions};
use chronik_protocol::messages::api_versions::ApiVersionsRequest;
use chronik_protocol::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use chronik_protocol::messages::create_acls::CreateAclsRequest;
use chronik_protocol::messages::describe_acls::DescribeAclsRequest;
use chronik_protocol::messages::describe_cluster::DescribeClusterRequest;
use chronik_protocol::messages::describe_topic_partitions::DescribeTopicPartitionsRequest;
use chronik_protocol::messages::find_coordinator::FindCoordinatorRequest;
use chronik_protocol::messages::metadata::MetadataRequest;
use chronik_protocol::messages::sasl_authenticate::SaslAuthenticateRequest;
use chronik_protocol::messages::sasl_handshake::SaslHandshakeRequest;
use chronik_quorum::QuorumMode;

use crate::common::{TestBroker, connection};

/// Starts an observer that has no address for its source.
async fn start(directory: &Path, settings: &[(&str, &str)]) -> TestBroker {
    let mode = QuorumMode::Observer { sources: vec![2] };
    TestBroker::start_with(directory, settings, |options| options.membership.mode = mode).await
}

/// A rebootstrap closes the client's connections to all nodes, and can stall the Java share consumer.
#[tokio::test(flavor = "multi_thread")]
async fn a_client_rebootstraps_only_for_another_node_id() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path(), &[]).await;
    for (node_id, error) in [(1, 0), (2, ErrorCode::RebootstrapRequired.code())] {
        let request = ApiVersionsRequest {
            client_software_name: "test".into(),
            client_software_version: "1".into(),
            cluster_id: Some("MkU3OEVBNTcwNTJENDM2Qg".into()),
            node_id,
        };
        assert_eq!(broker.send(5, &request).await.error_code, error, "node {node_id}");
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_member_is_sent_to_its_coordinator() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path(), &[]).await;
    let request = ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        member_epoch: 1,
        ..Default::default()
    };
    assert_eq!(broker.send(1, &request).await.error_code, ErrorCode::NotCoordinator.code());
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_super_users_are_authorized() {
    for allows_everyone in ["true", "false"] {
        let directory = tempfile::tempdir().unwrap();
        let settings = [
            ("authorizer.class.name", "acl"),
            ("super.users", "User:admin"),
            ("allow.everyone.if.no.acl.found", allows_everyone),
        ];
        let broker = start(directory.path(), &settings).await;
        for (user, is_served) in [("admin", true), ("app", false)] {
            let client = connection(user);
            let outcome = broker.handle(&client, None, 3, &CreateAclsRequest::default());
            assert_eq!(!matches!(outcome, Outcome::Close(_)), is_served, "{user}");
            let certified = Some(std::sync::Arc::new(format!("User:{user}").parse().unwrap()));
            let requester = HttpRequester {
                path: "/",
                peer: [127, 0, 0, 1].into(),
                listener: None,
                certified,
                proof: None,
            };
            let admitted = broker.broker.admit_http(requester, RequiredPermission::ChangeCluster).await;
            assert_eq!(admitted.is_ok(), is_served, "{user}");
        }
        broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unknown_user_gets_no_fatal_error() {
    let directory = tempfile::tempdir().unwrap();
    let broker =
        start(directory.path(), &[("security", "mixed"), ("sasl.enabled.mechanisms", "PLAIN")]).await;
    let client = connection("ANONYMOUS");
    assert_eq!(
        broker.send_on(&client, 1, &SaslHandshakeRequest { mechanism: "PLAIN".into() }).await.error_code,
        0
    );
    let request = SaslAuthenticateRequest { auth_bytes: "\0app\0password".into() };
    let response = broker.respond(&client, None, 2, &request).await;
    assert!(response.close && response.chunks.is_empty());
    broker.stop().await;
}

async fn closes_without_a_response(mut outcome: Outcome) -> bool {
    while let Outcome::Deferred(next) = outcome {
        outcome = next.await;
    }
    matches!(outcome, Outcome::Close(_))
}

#[tokio::test(flavor = "multi_thread")]
async fn metadata_that_is_only_partly_loaded_is_not_described() {
    let directory = tempfile::tempdir().unwrap();
    TestBroker::start(directory.path(), &[]).await.stop().await;
    // Its metadata ends before the registration of its own disk, as in the middle of a replay.
    let broker = TestBroker::start_with(directory.path(), &[], |options| {
        options.membership.mode = QuorumMode::Observer { sources: vec![2] };
        options.membership.registration.directory = Uuid([8; 16]);
    })
    .await;
    assert!(!broker.broker.quorum().image().cluster_id().is_zero());
    let client = connection("app");
    let coordinator = FindCoordinatorRequest { key: "t".into(), key_type: 1, ..Default::default() };
    let outcomes = [
        ("Metadata", broker.handle(&client, None, 12, &MetadataRequest::default())),
        ("FindCoordinator", broker.handle(&client, None, 3, &coordinator)),
        ("DescribeCluster", broker.handle(&client, None, 1, &DescribeClusterRequest::default())),
        ("DescribeAcls", broker.handle(&client, None, 3, &DescribeAclsRequest::default())),
        ("topics", broker.handle(&client, None, 0, &DescribeTopicPartitionsRequest::default())),
    ];
    for (name, task) in
        outcomes.map(|(name, outcome)| (name, tokio::spawn(closes_without_a_response(outcome))))
    {
        assert!(task.await.unwrap(), "{name}");
    }
    broker.stop().await;
}

/// librdkafka drops the brokers that a response omits. With none left, it may never connect again.
#[tokio::test(flavor = "multi_thread")]
async fn metadata_lists_fenced_brokers_if_there_are_no_others() {
    let directory = tempfile::tempdir().unwrap();
    TestBroker::start(directory.path(), &[]).await.stop().await;
    let (mut store, _) = MetaStore::open(&directory.path().join("meta"), StoreOptions::default()).unwrap();
    let fence = Command::FenceBroker { id: 1, epoch: store.image().broker(1).unwrap().epoch };
    store.commit(&[fence]).remove(0).unwrap();
    drop(store);

    let broker = start(directory.path(), &[]).await;
    assert!(broker.broker.quorum().image().brokers().all(|broker| broker.fenced));
    let response = broker.send(12, &MetadataRequest::default()).await;
    assert_eq!(response.brokers.iter().map(|broker| broker.node_id).collect::<Vec<_>>(), [1]);
    broker.stop().await;
}
