//! Cases for cluster APIs: brokers, users, ACLs and authentication.

use chronik_auth::Secret;
use chronik_client::{Client, ClientOptions, Login, Security};
use chronik_kafka_comparison::{ANY_VERSION, Topics, api_versions};
use chronik_protocol::messages::add_raft_voter::AddRaftVoterRequest;
use chronik_protocol::messages::alter_client_quotas::{
    AlterClientQuotasRequest, QuotaChange, QuotaChanges, QuotaEntity,
};
use chronik_protocol::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use chronik_protocol::messages::alter_replica_log_dirs::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};
use chronik_protocol::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion,
};
use chronik_protocol::messages::create_acls::CreateAclsRequest;
use chronik_protocol::messages::delete_acls::DeleteAclsRequest;
use chronik_protocol::messages::describe_client_quotas::DescribeClientQuotasRequest;
use chronik_protocol::messages::describe_cluster::DescribeClusterRequest;
use chronik_protocol::messages::describe_log_dirs::DescribeLogDirsRequest;
use chronik_protocol::messages::describe_quorum::{self, DescribeQuorumRequest};
use chronik_protocol::messages::describe_user_scram_credentials::{
    DescribeUserScramCredentialsRequest, ScramUserName,
};
use chronik_protocol::messages::elect_leaders::{ElectLeadersRequest, TopicPartitions};
use chronik_protocol::messages::get_telemetry_subscriptions::GetTelemetrySubscriptionsRequest;
use chronik_protocol::messages::init_producer_id::InitProducerIdRequest;
use chronik_protocol::messages::list_config_resources::ListConfigResourcesRequest;
use chronik_protocol::messages::list_partition_reassignments::ListPartitionReassignmentsRequest;
use chronik_protocol::messages::push_telemetry::PushTelemetryRequest;
use chronik_protocol::messages::remove_raft_voter::RemoveRaftVoterRequest;
use chronik_protocol::messages::unregister_broker::UnregisterBrokerRequest;
use chronik_protocol::messages::unregister_controller::UnregisterControllerRequest;
use chronik_protocol::messages::update_features::{FeatureUpdate, UpdateFeaturesRequest};
use chronik_protocol::{ApiKey, Str};

use super::REQUESTED;
use crate::acl_set::{self, AclSet};
use crate::case::{Case, Outcome};

const UNKNOWN_USER: Str = Str::from_static("unknown");
const SCRAM_SHA_256: i8 = 1;

pub fn cases() -> Vec<Case> {
    vec![
        Case::new(
            "",
            ANY_VERSION,
            |_| init_producer_id(),
            |_, response, outcome| outcome.code("id", response.error_code),
        ),
        Case::new(
            "",
            ANY_VERSION,
            |_| acl_set::describe_all(),
            |_, response, outcome| {
                outcome.code("all", response.error_code);
                acl_set::describe(&response).iter().for_each(|acl| outcome.item(format!("{acl}: listed")));
            },
        ),
        Case::new("existing ACLs", ANY_VERSION, create_acls, |_, response, outcome| {
            response.results.iter().for_each(|result| outcome.code("list", result.error_code));
        }),
        Case::new("nonexistent ACLs", ANY_VERSION, delete_acls, |_, response, outcome| {
            response.filter_results.iter().for_each(|result| outcome.code("filter", result.error_code));
        }),
        Case::new("", ANY_VERSION, alter_log_dirs, |_, response, outcome| {
            for topic in response.results {
                topic.partitions.iter().for_each(|p| outcome.code(&topic.topic_name, p.error_code));
            }
        }),
        Case::new(
            "",
            ANY_VERSION,
            |_| DescribeLogDirsRequest { topics: None },
            |_, response, outcome| {
                outcome.code("all", response.error_code);
                outcome.item(format!("{} directories", response.results.len()));
            },
        ),
        Case::new("", ANY_VERSION, elect_leaders, |_, response, outcome| {
            outcome.code("all", response.error_code);
            for topic in response.replica_election_results {
                topic.partition_result.iter().for_each(|p| outcome.code(&topic.topic, p.error_code));
            }
        }),
        Case::new("", ANY_VERSION, reassign, |_, response, outcome| {
            outcome.code("all", response.error_code);
            for topic in response.responses {
                topic.partitions.iter().for_each(|p| outcome.code(&topic.name, p.error_code));
            }
        }),
        Case::new(
            "",
            ANY_VERSION,
            |_| ListPartitionReassignmentsRequest::default(),
            |_, response, outcome| outcome.code("all", response.error_code),
        ),
        Case::new(
            "",
            ANY_VERSION,
            |_| DescribeClientQuotasRequest::default(),
            |_, response, outcome| outcome.code("all", response.error_code),
        ),
        Case::new("", ANY_VERSION, alter_quotas, |_, response, outcome| {
            response.entries.iter().for_each(|entry| outcome.code("unknown", entry.error_code));
        }),
        Case::new("", ANY_VERSION, describe_users, |_, response, outcome| {
            outcome.code("all", response.error_code);
            // When Kafka denies the request, it adds an unnamed entry for each user.
            let named = response.results.iter().filter(|user| !user.user.is_empty());
            named.for_each(|user| outcome.code(&user.user, user.error_code));
        }),
        Case::new("", ANY_VERSION, alter_users, |_, response, outcome| {
            response.results.iter().for_each(|user| outcome.code(&user.user, user.error_code));
        }),
        Case::new("", ANY_VERSION, describe_quorum, |_, response, outcome| {
            outcome.code("all", response.error_code);
            for topic in response.topics {
                topic.partitions.iter().for_each(|p| outcome.code(&topic.topic_name, p.error_code));
            }
        }),
        Case::new("unknown feature", ANY_VERSION, update_features, |_, response, outcome| {
            outcome.code("all", response.error_code);
        }),
        Case::new("", ANY_VERSION, describe_cluster, |_, response, outcome| {
            outcome.code("all", response.error_code);
            outcome.item(format!("operations: {:#b}", response.cluster_authorized_operations));
        }),
        Case::new(
            "",
            ANY_VERSION,
            |_| UnregisterBrokerRequest { broker_id: 99 },
            |_, response, outcome| outcome.code("node 99", response.error_code),
        ),
        Case::new(
            "",
            ANY_VERSION,
            |_| ListConfigResourcesRequest::default(),
            |_, response, outcome| outcome.code("all", response.error_code),
        ),
        // Kafka runs with a static voter set and cannot change it.
        Case::new(
            "",
            ANY_VERSION,
            |_| AddRaftVoterRequest { voter_id: 1, timeout_ms: 1_000, ..Default::default() },
            |_, response, outcome| outcome.denial("voters", response.error_code),
        ),
        Case::new(
            "",
            ANY_VERSION,
            |_| RemoveRaftVoterRequest { voter_id: 99, ..Default::default() },
            |_, response, outcome| outcome.denial("voters", response.error_code),
        ),
        Case::new(
            "",
            ANY_VERSION,
            |_| api_versions(),
            |_, response, outcome| outcome.code("all", response.error_code),
        ),
        Case::new(
            "",
            ANY_VERSION,
            |_| UnregisterControllerRequest { controller_id: 99 },
            |_, response, outcome| outcome.code("node 99", response.error_code),
        ),
        Case::new(
            "",
            ANY_VERSION,
            |_| GetTelemetrySubscriptionsRequest::default(),
            |_, response, outcome| outcome.code("all", response.error_code),
        ),
        Case::new(
            "without an instance id",
            ANY_VERSION,
            |_| PushTelemetryRequest::default(),
            |_, response, outcome| outcome.code("all", response.error_code),
        ),
        Case::sequence(ApiKey::SaslHandshake, "valid credentials", |client, _| {
            Box::pin(authenticate(client, None))
        })
        .once(),
        Case::sequence(ApiKey::SaslAuthenticate, "with a wrong password", |client, _| {
            Box::pin(authenticate(client, Some("wrong")))
        })
        .once(),
    ]
}

/// Returns a request for the id of an idempotent producer.
pub fn init_producer_id() -> InitProducerIdRequest {
    InitProducerIdRequest { transactional_id: None, transaction_timeout_ms: 1_000, ..Default::default() }
}

fn create_acls(_: &Topics) -> CreateAclsRequest {
    AclSet::default().creation()
}

fn delete_acls(_: &Topics) -> DeleteAclsRequest {
    let mut request = acl_set::delete_all();
    request.filters.iter_mut().for_each(|filter| filter.principal_filter = Some(Str::from("User:unknown")));
    request
}

fn alter_log_dirs(_: &Topics) -> AlterReplicaLogDirsRequest {
    let topic = |name| AlterReplicaLogDirTopic { name: Str::from_static(name), partitions: vec![0] };
    let dir =
        AlterReplicaLogDir { path: Str::from_static("/no/such/folder"), topics: REQUESTED.map(topic).into() };
    AlterReplicaLogDirsRequest { dirs: vec![dir] }
}

fn elect_leaders(_: &Topics) -> ElectLeadersRequest {
    let topic = |name| TopicPartitions { topic: Str::from_static(name), partitions: vec![0] };
    ElectLeadersRequest {
        topic_partitions: Some(REQUESTED.map(topic).into()),
        timeout_ms: 5_000,
        election_type: 0,
    }
}

/// Cancels reassignments that are not in progress.
fn reassign(_: &Topics) -> AlterPartitionReassignmentsRequest {
    let topic = |name| ReassignableTopic {
        name: Str::from_static(name),
        partitions: vec![ReassignablePartition { partition_index: 0, replicas: None }],
    };
    AlterPartitionReassignmentsRequest { topics: REQUESTED.map(topic).into(), ..Default::default() }
}

fn alter_quotas(_: &Topics) -> AlterClientQuotasRequest {
    let entity = QuotaEntity { entity_type: Str::from_static("user"), entity_name: Some(UNKNOWN_USER) };
    let change = QuotaChange { key: Str::from_static("consumer_byte_rate"), value: 1e6, remove: false };
    let changes = QuotaChanges { entity: vec![entity], ops: vec![change] };
    AlterClientQuotasRequest { entries: vec![changes], validate_only: true }
}

fn update_features(_: &Topics) -> UpdateFeaturesRequest {
    let update = FeatureUpdate { feature: UNKNOWN_USER, max_version_level: 1, ..FeatureUpdate::default() };
    UpdateFeaturesRequest { feature_updates: vec![update], ..UpdateFeaturesRequest::default() }
}

fn describe_users(_: &Topics) -> DescribeUserScramCredentialsRequest {
    DescribeUserScramCredentialsRequest { users: Some(vec![ScramUserName { name: UNKNOWN_USER }]) }
}

fn alter_users(_: &Topics) -> AlterUserScramCredentialsRequest {
    let delete_all = ScramCredentialDeletion { name: UNKNOWN_USER, mechanism: SCRAM_SHA_256 };
    AlterUserScramCredentialsRequest { deletions: vec![delete_all], upsertions: Vec::new() }
}

fn describe_quorum(_: &Topics) -> DescribeQuorumRequest {
    let partitions = vec![describe_quorum::PartitionData { partition_index: 0 }];
    let topic = describe_quorum::TopicData { topic_name: Str::from_static("__cluster_metadata"), partitions };
    DescribeQuorumRequest { topics: vec![topic] }
}

fn describe_cluster(_: &Topics) -> DescribeClusterRequest {
    DescribeClusterRequest { include_cluster_authorized_operations: true, ..Default::default() }
}

/// Reconnects as the same user, with `password` if given.
async fn authenticate(
    client: &Client,
    password: Option<&str>,
) -> Result<Outcome, chronik_client::ClientError> {
    let mut options: ClientOptions = client.options().clone();
    if let (Some(login), Some(password)) = (options.security.login().cloned(), password) {
        let login = Login { password: Secret::from(password), ..login };
        options.security = Security::new(None, Some(login)).unwrap_or_default();
    }
    let is_in = Client::connect(options).await.is_ok();
    Ok(Outcome(vec![if is_in { "authenticated" } else { "rejected" }.to_owned()]))
}
