//! Tests that an outage is not blamed on the file.

use std::io;

use bytes::Bytes;
use chronik_apply::{ClusterResources, SpecSection};
use chronik_base::BoxFuture;
use chronik_client::{AccessApi, Client, ClientOptions, InProcessRoutes, SchemaRegistry};
use chronik_http::axum::http::{Method, StatusCode};

use super::*;

/// Responds to every request with this status, and an empty list of user groups.
#[derive(Debug)]
struct MockRoutes(StatusCode);

impl InProcessRoutes for MockRoutes {
    fn send(&self, _: Method, _: &str, _: Bytes) -> BoxFuture<io::Result<(StatusCode, Bytes)>> {
        Box::pin(std::future::ready(Ok((self.0, Bytes::from_static(br#"{"groups": []}"#)))))
    }
}

impl chronik_base::KafkaApi for MockRoutes {
    fn send_request(
        &self,
        _: Option<chronik_base::NodeId>,
        _: Bytes,
        _: Duration,
    ) -> BoxFuture<Result<Bytes, String>> {
        unreachable!("user groups are changed over HTTP")
    }
}

fn cluster(status: StatusCode) -> TargetCluster {
    let routes = Arc::new(MockRoutes(status));
    TargetCluster {
        client: Client::within(routes.clone(), ClientOptions::default()),
        registry: SchemaRegistry::within(routes.clone()),
        access: AccessApi::within(routes),
    }
}

async fn read_user_groups(status: StatusCode) -> Result<ClusterResources, ReadResourcesError> {
    let mut resources = ClusterResources::default();
    cluster(status).read_section(SpecSection::UserGroups, &mut resources).await?;
    Ok(resources)
}

async fn plan_with_one_change() -> ApplyPlan {
    let text = "user_groups: [{name: a, members: [al]}]";
    let spec = ClusterSpec::read(text.as_bytes(), "a.yaml", Path::new("")).unwrap();
    let resources = read_user_groups(StatusCode::OK).await.unwrap();
    let plan =
        chronik_apply::plan(&spec, &resources, &ApplyOptions { prune: Vec::new(), operator: Operator::Node });
    assert_eq!((plan.changes.len(), plan.problems.len(), &plan.lockout), (1, 0, &None));
    plan
}

/// Returns whether the node retries, and its exit code if the error lasts.
fn reaction(error: AttemptError) -> (bool, u8) {
    (!error.is_persistent(BACKOFF.delay()), error.into_start_error("apply.file").exit_code())
}

#[tokio::test]
async fn an_outage_during_validation_is_retried_and_is_no_invalid_setting() {
    let (unavailable, rejecting) =
        (cluster(StatusCode::SERVICE_UNAVAILABLE), cluster(StatusCode::BAD_REQUEST));
    let plan = plan_with_one_change().await;
    assert_eq!(reaction(validate(&unavailable, plan.clone()).await.unwrap_err()), (true, 1));
    assert_eq!(reaction(validate(&rejecting, plan.clone()).await.unwrap_err()), (false, 2));

    let invalid = ApplyPlan { problems: vec!["an invalid schema".to_owned()], ..plan.clone() };
    let locking_out = ApplyPlan { lockout: Some("no administrator remains".to_owned()), ..plan.clone() };
    for plan in [invalid, locking_out] {
        assert_eq!(reaction(validate(&unavailable, plan).await.unwrap_err()), (false, 2));
    }
}

#[tokio::test]
async fn an_outage_while_reading_is_no_invalid_setting() {
    for (status, exit_code) in [(StatusCode::SERVICE_UNAVAILABLE, 1), (StatusCode::BAD_REQUEST, 2)] {
        let error = read_user_groups(status).await.unwrap_err();
        assert_eq!(reaction(error.into()), (true, exit_code));
    }
}
