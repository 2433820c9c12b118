//! Questions about the cluster: its nodes, users and access control lists, and who asks.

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
use chronik_protocol::messages::init_producer_id::InitProducerIdRequest;
use chronik_protocol::messages::list_config_resources::ListConfigResourcesRequest;
use chronik_protocol::messages::list_partition_reassignments::ListPartitionReassignmentsRequest;
use chronik_protocol::messages::remove_raft_voter::RemoveRaftVoterRequest;
use chronik_protocol::messages::unregister_broker::UnregisterBrokerRequest;
use chronik_protocol::messages::update_features::{FeatureUpdate, UpdateFeaturesRequest};
use chronik_protocol::{ApiKey, Str};

use super::ASKED;
use crate::case::{Case, Seen};
use crate::lists::{self, Lists};

const NOBODY: Str = Str::from_static("nobody");
const SCRAM_SHA_256: i8 = 1;

pub fn cases() -> Vec<Case> {
    vec![
        Case::new(
            "",
            ANY_VERSION,
            |_| init_producer_id(),
            |_, answer, seen| seen.code("id", answer.error_code),
        ),
        Case::new(
            "",
            ANY_VERSION,
            |_| lists::everything(),
            |_, answer, seen| {
                seen.code("all", answer.error_code);
                lists::shown(&answer).iter().for_each(|acl| seen.item(format!("{acl}: listed")));
            },
        ),
        Case::new("what is there", ANY_VERSION, create_acls, |_, answer, seen| {
            answer.results.iter().for_each(|result| seen.code("list", result.error_code));
        }),
        Case::new("what is not there", ANY_VERSION, delete_acls, |_, answer, seen| {
            answer.filter_results.iter().for_each(|result| seen.code("filter", result.error_code));
        }),
        Case::new("", ANY_VERSION, alter_log_dirs, |_, answer, seen| {
            for topic in answer.results {
                topic.partitions.iter().for_each(|p| seen.code(&topic.topic_name, p.error_code));
            }
        }),
        Case::new(
            "",
            ANY_VERSION,
            |_| DescribeLogDirsRequest { topics: None },
            |_, answer, seen| {
                seen.code("all", answer.error_code);
                seen.item(format!("{} directories", answer.results.len()));
            },
        ),
        Case::new("", ANY_VERSION, elect_leaders, |_, answer, seen| {
            seen.code("all", answer.error_code);
            for topic in answer.replica_election_results {
                topic.partition_result.iter().for_each(|p| seen.code(&topic.topic, p.error_code));
            }
        }),
        Case::new("", ANY_VERSION, reassign, |_, answer, seen| {
            seen.code("all", answer.error_code);
            for topic in answer.responses {
                topic.partitions.iter().for_each(|p| seen.code(&topic.name, p.error_code));
            }
        }),
        Case::new(
            "",
            ANY_VERSION,
            |_| ListPartitionReassignmentsRequest::default(),
            |_, answer, seen| seen.code("all", answer.error_code),
        ),
        Case::new(
            "",
            ANY_VERSION,
            |_| DescribeClientQuotasRequest::default(),
            |_, answer, seen| seen.code("all", answer.error_code),
        ),
        Case::new("", ANY_VERSION, alter_quotas, |_, answer, seen| {
            answer.entries.iter().for_each(|entry| seen.code("nobody", entry.error_code));
        }),
        Case::new("", ANY_VERSION, describe_users, |_, answer, seen| {
            seen.code("all", answer.error_code);
            // Where Kafka refuses all, it adds an entry without a name for each user.
            let named = answer.results.iter().filter(|user| !user.user.is_empty());
            named.for_each(|user| seen.code(&user.user, user.error_code));
        }),
        Case::new("", ANY_VERSION, alter_users, |_, answer, seen| {
            answer.results.iter().for_each(|user| seen.code(&user.user, user.error_code));
        }),
        Case::new("", ANY_VERSION, describe_quorum, |_, answer, seen| {
            seen.code("all", answer.error_code);
            for topic in answer.topics {
                topic.partitions.iter().for_each(|p| seen.code(&topic.topic_name, p.error_code));
            }
        }),
        Case::new("a feature that is not there", ANY_VERSION, update_features, |_, answer, seen| {
            seen.code("all", answer.error_code);
        }),
        Case::new("", ANY_VERSION, describe_cluster, |_, answer, seen| {
            seen.code("all", answer.error_code);
            seen.item(format!("operations: {:#b}", answer.cluster_authorized_operations));
        }),
        Case::new(
            "",
            ANY_VERSION,
            |_| UnregisterBrokerRequest { broker_id: 99 },
            |_, answer, seen| seen.code("node 99", answer.error_code),
        ),
        Case::new(
            "",
            ANY_VERSION,
            |_| ListConfigResourcesRequest::default(),
            |_, answer, seen| seen.code("all", answer.error_code),
        ),
        // Kafka was started with fixed voters, and can't change them.
        Case::new(
            "",
            ANY_VERSION,
            |_| AddRaftVoterRequest { voter_id: 1, timeout_ms: 1_000, ..Default::default() },
            |_, answer, seen| seen.denial("voters", answer.error_code),
        ),
        Case::new(
            "",
            ANY_VERSION,
            |_| RemoveRaftVoterRequest { voter_id: 99, ..Default::default() },
            |_, answer, seen| seen.denial("voters", answer.error_code),
        ),
        Case::new("", ANY_VERSION, |_| api_versions(), |_, answer, seen| seen.code("all", answer.error_code)),
        Case::once(ApiKey::SaslHandshake, "signing in", |client| Box::pin(sign_in(client, None))),
        Case::once(ApiKey::SaslAuthenticate, "with a wrong password", |client| {
            Box::pin(sign_in(client, Some("wrong")))
        }),
    ]
}

/// Asks for the id of an idempotent producer.
pub fn init_producer_id() -> InitProducerIdRequest {
    InitProducerIdRequest { transactional_id: None, transaction_timeout_ms: 1_000, ..Default::default() }
}

fn create_acls(_: &Topics) -> CreateAclsRequest {
    Lists::default().creation()
}

fn delete_acls(_: &Topics) -> DeleteAclsRequest {
    let mut request = lists::deletion();
    request.filters.iter_mut().for_each(|filter| filter.principal_filter = Some(Str::from("User:nobody")));
    request
}

fn alter_log_dirs(_: &Topics) -> AlterReplicaLogDirsRequest {
    let topic = |name| AlterReplicaLogDirTopic { name: Str::from_static(name), partitions: vec![0] };
    let dir =
        AlterReplicaLogDir { path: Str::from_static("/no/such/folder"), topics: ASKED.map(topic).into() };
    AlterReplicaLogDirsRequest { dirs: vec![dir] }
}

fn elect_leaders(_: &Topics) -> ElectLeadersRequest {
    let topic = |name| TopicPartitions { topic: Str::from_static(name), partitions: vec![0] };
    ElectLeadersRequest {
        topic_partitions: Some(ASKED.map(topic).into()),
        timeout_ms: 5_000,
        election_type: 0,
    }
}

/// Cancels what is not under way.
fn reassign(_: &Topics) -> AlterPartitionReassignmentsRequest {
    let topic = |name| ReassignableTopic {
        name: Str::from_static(name),
        partitions: vec![ReassignablePartition { partition_index: 0, replicas: None }],
    };
    AlterPartitionReassignmentsRequest { topics: ASKED.map(topic).into(), ..Default::default() }
}

fn alter_quotas(_: &Topics) -> AlterClientQuotasRequest {
    let entity = QuotaEntity { entity_type: Str::from_static("user"), entity_name: Some(NOBODY) };
    let change = QuotaChange { key: Str::from_static("consumer_byte_rate"), value: 1e6, remove: false };
    let changes = QuotaChanges { entity: vec![entity], ops: vec![change] };
    AlterClientQuotasRequest { entries: vec![changes], validate_only: true }
}

fn update_features(_: &Topics) -> UpdateFeaturesRequest {
    let update = FeatureUpdate { feature: NOBODY, max_version_level: 1, ..FeatureUpdate::default() };
    UpdateFeaturesRequest { feature_updates: vec![update], ..UpdateFeaturesRequest::default() }
}

fn describe_users(_: &Topics) -> DescribeUserScramCredentialsRequest {
    DescribeUserScramCredentialsRequest { users: Some(vec![ScramUserName { name: NOBODY }]) }
}

fn alter_users(_: &Topics) -> AlterUserScramCredentialsRequest {
    let deletion = ScramCredentialDeletion { name: NOBODY, mechanism: SCRAM_SHA_256 };
    AlterUserScramCredentialsRequest { deletions: vec![deletion], upsertions: Vec::new() }
}

fn describe_quorum(_: &Topics) -> DescribeQuorumRequest {
    let partitions = vec![describe_quorum::PartitionData { partition_index: 0 }];
    let topic = describe_quorum::TopicData { topic_name: Str::from_static("__cluster_metadata"), partitions };
    DescribeQuorumRequest { topics: vec![topic] }
}

fn describe_cluster(_: &Topics) -> DescribeClusterRequest {
    DescribeClusterRequest { include_cluster_authorized_operations: true, ..Default::default() }
}

/// Connects once more as the same user, with another password if one is given.
async fn sign_in(client: &Client, password: Option<&str>) -> Result<Seen, chronik_client::ClientError> {
    let mut options: ClientOptions = client.options().clone();
    if let (Some(login), Some(password)) = (options.security.login().cloned(), password) {
        let login = Login { password: Secret::from(password), ..login };
        options.security = Security::new(None, Some(login)).unwrap_or_default();
    }
    let is_in = Client::connect(options).await.is_ok();
    Ok(Seen(vec![if is_in { "signed in" } else { "refused" }.to_owned()]))
}
