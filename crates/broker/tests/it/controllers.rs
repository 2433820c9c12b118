//! Dedicated controllers.

use chronik_base::{ErrorCode, Uuid};
use chronik_meta::{Command, Endpoint, feature_endpoints};
use chronik_protocol::messages::unregister_controller::UnregisterControllerRequest;

use crate::cluster::{OTHER, decide, image, start};

#[tokio::test(flavor = "multi_thread")]
async fn only_a_dedicated_controller_without_a_vote_is_unregistered_as_a_controller() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path()).await;
    let endpoints = feature_endpoints().chain([Endpoint::controller_only()]).collect();
    let id = Uuid([3; 16]);
    decide(&broker, Command::RegisterBroker { id: 3, rack: None, endpoints, incarnation: id, directory: id })
        .await;
    for (controller_id, expected) in [
        (1, ErrorCode::InvalidRequest),
        (OTHER, ErrorCode::ControllerIdNotRegistered),
        (3, ErrorCode::None),
        (3, ErrorCode::ControllerIdNotRegistered),
    ] {
        let response = broker.send(0, &UnregisterControllerRequest { controller_id }).await;
        assert_eq!(response.error_code, expected.code(), "{controller_id}");
    }
    assert_eq!(image(&broker).brokers().map(|node| node.id).collect::<Vec<_>>(), [1, OTHER]);
    broker.stop().await;
}
