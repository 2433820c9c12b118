//! A node with an empty disk has no features, users or ACLs until it gets the metadata. It must not act on their absence.

use std::path::Path;

use chronik_access::RequiredPermission;
use chronik_base::ErrorCode;
use chronik_broker::{HttpRequester, Outcome};
use chronik_protocol::messages::api_versions::ApiVersionsRequest;
use chronik_protocol::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use chronik_protocol::messages::create_acls::CreateAclsRequest;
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
