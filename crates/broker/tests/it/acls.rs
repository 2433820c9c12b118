//! ACLs as clients see them. The rules themselves are tested in `chronik_access`.

use std::sync::Arc;

use crate::common::{TestBroker, connection};
use chronik_access::{CLUSTER_NAME, RequiredPermission};
use chronik_base::ErrorCode;
use chronik_broker::{ConnectionContext, HttpRejection, HttpRequester};
use chronik_protocol::Str;
use chronik_protocol::messages::alter_client_quotas::{
    AlterClientQuotasRequest, QuotaChange, QuotaChanges, QuotaEntity,
};
use chronik_protocol::messages::create_acls::{AclCreation, CreateAclsRequest};
use chronik_protocol::messages::create_topics::{CreatableTopic, CreateTopicsRequest};
use chronik_protocol::messages::delete_acls::{DeleteAclsFilter, DeleteAclsRequest};
use chronik_protocol::messages::delete_topics::{DeleteTopicState, DeleteTopicsRequest};
use chronik_protocol::messages::describe_acls::DescribeAclsRequest;
use chronik_protocol::messages::describe_cluster::DescribeClusterRequest;
use chronik_protocol::messages::describe_topic_partitions::DescribeTopicPartitionsRequest;
use chronik_protocol::messages::elect_leaders::{ElectLeadersRequest, TopicPartitions};
use chronik_protocol::messages::heartbeat::HeartbeatRequest;
use chronik_protocol::messages::init_producer_id::InitProducerIdRequest;
use chronik_protocol::messages::list_groups::ListGroupsRequest;
use chronik_protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use chronik_protocol::messages::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderTopic,
};
use chronik_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use chronik_records::{BatchBuilder, BatchOptions};
use tempfile::TempDir;

const TOPIC: i8 = 2;
const CLUSTER: i8 = 4;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const ANY: i8 = 1;
const READ: i8 = 3;
const WRITE: i8 = 4;
const DELETE: i8 = 6;
const DESCRIBE: i8 = 8;
const CLUSTER_ACTION: i8 = 9;
const ALLOW: i8 = 3;

/// A broker with an administrator, and with topics `a` and `b`.
struct World {
    broker: TestBroker,
    admin: Arc<ConnectionContext>,
    alice: Arc<ConnectionContext>,
    _folder: TempDir,
}

impl World {
    async fn new(more: &[(&str, &str)]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let settings = [("authorizer.class.name", "acl"), ("super.users", "User:admin")];
        let broker = TestBroker::start(folder.path(), &[&settings, more].concat()).await;
        let world = Self { broker, admin: connection("admin"), alice: connection("alice"), _folder: folder };
        assert_eq!(world.create(&world.admin, &["a", "b"]).await, [ErrorCode::None; 2]);
        world
    }

    async fn create(&self, by: &Arc<ConnectionContext>, names: &[&str]) -> Vec<ErrorCode> {
        let topic = |name: &&str| CreatableTopic {
            name: Str::from(*name),
            num_partitions: 1,
            replication_factor: 1,
            ..CreatableTopic::default()
        };
        let request = CreateTopicsRequest { topics: names.iter().map(topic).collect(), ..Default::default() };
        let response = self.broker.send_on(by, 7, &request).await;
        response.topics.iter().map(|topic| ErrorCode::from_code(topic.error_code).unwrap()).collect()
    }

    async fn allow(&self, name: &str, pattern: i8, operation: i8) {
        self.allow_of(TOPIC, name, pattern, operation).await;
    }

    async fn allow_of(&self, resource_type: i8, name: &str, pattern: i8, operation: i8) {
        let creation = AclCreation {
            resource_type,
            resource_name: Str::from(name),
            resource_pattern_type: pattern,
            principal: Str::from("User:alice"),
            host: Str::from("*"),
            operation,
            permission_type: ALLOW,
        };
        let request = CreateAclsRequest { creations: vec![creation] };
        let response = self.broker.send_on(&self.admin, 3, &request).await;
        assert_eq!(response.results[0].error_code, 0, "{:?}", response.results);
    }

    /// Returns the Metadata results that Alice gets for these topics, or for all if none is named.
    async fn seen(&self, names: &[&str]) -> Vec<(String, ErrorCode)> {
        let topic = |name: &&str| MetadataRequestTopic { name: Some(Str::from(*name)), ..Default::default() };
        let request = MetadataRequest {
            topics: (!names.is_empty()).then(|| names.iter().map(topic).collect()),
            allow_auto_topic_creation: true,
            ..MetadataRequest::default()
        };
        let response = self.broker.send_on(&self.alice, 12, &request).await;
        let topics = response.topics.into_iter();
        let seen = topics.map(|t| (t.name.unwrap().to_string(), ErrorCode::from_code(t.error_code).unwrap()));
        seen.collect()
    }

    async fn produce(&self, name: &str) -> ErrorCode {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        batch.append(1_000, None, Some(b"value"), &[]).unwrap();
        let data = PartitionProduceData { index: 0, records: Some(batch.finish().unwrap()) };
        let topic =
            TopicProduceData { name: Str::from(name), partition_data: vec![data], ..Default::default() };
        let request =
            ProduceRequest { acks: -1, timeout_ms: 5_000, topic_data: vec![topic], ..Default::default() };
        let response = self.broker.send_on(&self.alice, 9, &request).await;
        ErrorCode::from_code(response.responses[0].partition_responses[0].error_code).unwrap()
    }
}

#[tokio::test]
async fn acls_control_describing_and_writing_topics() {
    let world = World::new(&[]).await;
    let denied = ErrorCode::TopicAuthorizationFailed;
    assert_eq!(world.seen(&[]).await, []);
    // Existing and missing topics look the same to a client that may describe neither.
    let all_denied = ["a", "no"].map(|name| (name.to_owned(), denied));
    assert_eq!(world.seen(&["a", "no"]).await, all_denied);
    assert_eq!((world.produce("a").await, world.produce("no").await), (denied, denied));

    world.allow("a", LITERAL, READ).await;
    assert_eq!(world.seen(&[]).await, [("a".to_owned(), ErrorCode::None)], "Read implies Describe");
    assert_eq!(world.produce("a").await, denied);
    world.allow("a", LITERAL, WRITE).await;
    assert_eq!((world.produce("a").await, world.produce("b").await), (ErrorCode::None, denied));

    // Auto-creation requires the permission to create the topic.
    world.allow("new", PREFIXED, DESCRIBE).await;
    assert_eq!(world.seen(&["new-1"]).await, [("new-1".to_owned(), denied)]);
    world.allow("new", PREFIXED, 5).await;
    assert_eq!(world.seen(&["new-1"]).await, [("new-1".to_owned(), ErrorCode::None)]);
    assert_eq!(world.create(&world.alice, &["new-2", "other"]).await, [ErrorCode::None, denied]);
    world.broker.stop().await;
}

/// Clients keep requesting a missing topic.
#[tokio::test]
async fn topics_that_are_not_auto_created_use_no_quota() {
    let world = World::new(&[]).await;
    world.allow("seen", LITERAL, DESCRIBE).await;
    world.allow("own", PREFIXED, DESCRIBE).await;
    world.allow("own", PREFIXED, 5).await;
    let alice = QuotaEntity { entity_type: Str::from("user"), entity_name: Some(Str::from("alice")) };
    let limit = QuotaChange { key: Str::from("controller_mutation_rate"), value: 0.1, remove: false };
    let entries = vec![QuotaChanges { entity: vec![alice], ops: vec![limit] }];
    let limits = AlterClientQuotasRequest { entries, validate_only: false };
    assert_eq!(world.broker.send_on(&world.admin, 1, &limits).await.entries[0].error_code, 0);

    let (denied, invalid) = (ErrorCode::TopicAuthorizationFailed, ErrorCode::InvalidTopicException);
    for _ in 0..5 {
        let seen = world.seen(&["hidden", "seen", "own topic"]).await;
        assert_eq!(seen.into_iter().map(|(_, error)| error).collect::<Vec<_>>(), [denied, denied, invalid]);
    }
    assert_eq!(world.create(&world.alice, &["own"]).await, [ErrorCode::None]);
    world.broker.stop().await;
}

#[tokio::test]
async fn groups_producers_and_the_cluster_are_guarded() {
    let world = World::new(&[]).await;
    let (broker, alice, admin) = (&world.broker, &world.alice, &world.admin);
    let code = |code: i16| ErrorCode::from_code(code).unwrap();
    let heartbeat = HeartbeatRequest { group_id: Str::from("g"), ..Default::default() };
    assert_eq!(
        code(broker.send_on(alice, 4, &heartbeat).await.error_code),
        ErrorCode::GroupAuthorizationFailed
    );
    assert_ne!(
        code(broker.send_on(admin, 4, &heartbeat).await.error_code),
        ErrorCode::GroupAuthorizationFailed
    );
    assert!(broker.send_on(alice, 5, &ListGroupsRequest::default()).await.groups.is_empty());

    let producer = InitProducerIdRequest { transactional_id: None, ..Default::default() };
    let refused = ErrorCode::ClusterAuthorizationFailed;
    assert_eq!(code(broker.send_on(alice, 4, &producer).await.error_code), refused);
    world.allow("a", LITERAL, WRITE).await;
    assert_eq!(code(broker.send_on(alice, 4, &producer).await.error_code), ErrorCode::None);

    let cluster =
        DescribeClusterRequest { include_cluster_authorized_operations: true, ..Default::default() };
    assert_eq!(broker.send_on(alice, 1, &cluster).await.cluster_authorized_operations, 0);
    assert_ne!(broker.send_on(admin, 1, &cluster).await.cluster_authorized_operations, 0);
    let delete = DeleteTopicsRequest { topic_names: vec![Str::from("a")], ..Default::default() };
    let deleted = broker.send_on(alice, 5, &delete).await;
    assert_eq!(code(deleted.responses[0].error_code), ErrorCode::TopicAuthorizationFailed);
    world.broker.stop().await;
}

/// `cargo xtask acl-compare` found these.
#[tokio::test]
async fn details_are_as_in_kafka() {
    let world = World::new(&[]).await;
    let (broker, alice) = (&world.broker, &world.alice);
    let denied = ErrorCode::TopicAuthorizationFailed.code();
    let missing = ErrorCode::UnknownTopicOrPartition.code();
    let delete = async |name: &'static str| {
        let topics = vec![DeleteTopicState { name: Some(Str::from(name)), ..Default::default() }];
        let request = DeleteTopicsRequest { topics, ..Default::default() };
        broker.send_on(alice, 6, &request).await.responses[0].error_code
    };

    // A client that may describe a topic may learn that it is missing, and its authorized operations.
    assert_eq!((delete("no").await, delete("a").await), (denied, denied));
    world.allow("no", LITERAL, READ).await;
    world.allow("a", LITERAL, READ).await;
    assert_eq!((delete("no").await, delete("a").await), (missing, denied));
    let named = |name| MetadataRequestTopic { name: Some(Str::from_static(name)), ..Default::default() };
    let request = MetadataRequest {
        topics: Some(vec![named("no"), named("b")]),
        allow_auto_topic_creation: false,
        include_topic_authorized_operations: true,
        ..Default::default()
    };
    let topics = broker.send_on(alice, 12, &request).await.topics;
    let operations = topics.iter().map(|topic| (topic.error_code, topic.topic_authorized_operations));
    assert_eq!(operations.collect::<Vec<_>>(), [(missing, 1 << READ | 1 << DESCRIBE), (denied, i32::MIN)]);

    // A page's cursor does not reveal the name of a hidden topic.
    let piece = DescribeTopicPartitionsRequest { response_partition_limit: 1, ..Default::default() };
    let piece = broker.send_on(alice, 0, &piece).await;
    assert_eq!((piece.topics.len(), piece.next_cursor), (1, None));

    // A cluster authorization failure is reported for each partition.
    let partitions = TopicPartitions { topic: Str::from("a"), partitions: vec![0] };
    let elect = ElectLeadersRequest { topic_partitions: Some(vec![partitions]), ..Default::default() };
    let elected = broker.send_on(alice, 2, &elect).await;
    let refused = ErrorCode::ClusterAuthorizationFailed.code();
    let of_partition = elected.replica_election_results[0].partition_result[0].error_code;
    assert_eq!((elected.error_code, of_partition), (refused, refused));

    // Some cluster permissions apply to every topic.
    let requested = OffsetForLeaderTopic { topic: Str::from("b"), partitions: vec![Default::default()] };
    let epochs = OffsetForLeaderEpochRequest { topics: vec![requested], ..Default::default() };
    let of_epoch = async || broker.send_on(alice, 4, &epochs).await.topics[0].partitions[0].error_code;
    assert_eq!(of_epoch().await, denied);
    world.allow_of(CLUSTER, CLUSTER_NAME, LITERAL, CLUSTER_ACTION).await;
    assert_ne!(of_epoch().await, denied);
    world.allow_of(CLUSTER, CLUSTER_NAME, LITERAL, DELETE).await;
    assert_eq!(delete("b").await, 0);
    world.broker.stop().await;
}

#[tokio::test]
async fn an_http_denial_does_not_reveal_hidden_topics() {
    let world = World::new(&[]).await;
    world.allow("a", LITERAL, READ).await;
    let refusal = async |requested: RequiredPermission| {
        let certified = Some(world.alice.principal());
        let requester =
            HttpRequester { path: "/", peer: [10, 0, 0, 7].into(), listener: None, certified, proof: None };
        match world.broker.broker.admit_http(requester, requested).await {
            Err(HttpRejection::Forbidden(reason, _)) => reason,
            other => panic!("{other:?}"),
        }
    };
    let named = refusal(RequiredPermission::ReadTopics(vec!["a".to_owned(), "b".to_owned()])).await;
    assert!(named.ends_with("this requires Read on Topic \"b\""), "{named}");
    let all = refusal(RequiredPermission::ReadAllTopics).await;
    assert!(all.ends_with("this requires Read on every topic"), "{all}");
    world.broker.stop().await;
}

#[tokio::test]
async fn acls_are_listed_and_removed_and_survive_a_restart() {
    let world = World::new(&[]).await;
    world.allow("a", LITERAL, READ).await;
    world.allow("a", PREFIXED, WRITE).await;
    let all = DescribeAclsRequest {
        resource_type_filter: ANY,
        pattern_type_filter: ANY,
        operation: ANY,
        permission_type: ANY,
        resource_name_filter: None,
        principal_filter: None,
        host_filter: None,
    };
    let refused = world.broker.send_on(&world.alice, 3, &all).await;
    assert_eq!(refused.error_code, ErrorCode::ClusterAuthorizationFailed.code());
    let World { broker, admin, alice, _folder } = world;
    broker.stop().await;
    let settings = [("authorizer.class.name", "acl"), ("super.users", "User:admin")];
    let broker = TestBroker::start(_folder.path(), &settings).await;
    let world = World { broker, admin, alice, _folder };
    let listed = world.broker.send_on(&world.admin, 3, &all).await;
    let listed = listed.resources.iter().map(|r| (r.pattern_type, r.acls[0].operation));
    assert_eq!(listed.collect::<Vec<_>>(), [(LITERAL, READ), (PREFIXED, WRITE)]);
    let filter = DeleteAclsFilter {
        resource_type_filter: ANY,
        pattern_type_filter: PREFIXED,
        operation: ANY,
        permission_type: ANY,
        resource_name_filter: None,
        principal_filter: None,
        host_filter: None,
    };
    let removed = world.broker.send_on(&world.admin, 3, &DeleteAclsRequest { filters: vec![filter] }).await;
    assert_eq!(removed.filter_results[0].matching_acls[0].operation, WRITE);
    assert_eq!(world.broker.send_on(&world.admin, 3, &all).await.resources.len(), 1);
    world.broker.stop().await;
}

#[tokio::test]
async fn without_an_authorizer_there_are_no_acls() {
    let folder = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(folder.path(), &[]).await;
    let response = broker.send(3, &DescribeAclsRequest::default()).await;
    assert_eq!(response.error_code, ErrorCode::SecurityDisabled.code());
    broker.stop().await;
}

/// Alice connects from 10.0.0.7.
#[tokio::test]
async fn cidr_hosts_are_validated_and_enforced() {
    const DENY: i8 = 2;
    let world = World::new(&[]).await;
    let create = async |host: &str, permission_type| {
        let creation = AclCreation {
            resource_type: TOPIC,
            resource_name: Str::from("a"),
            resource_pattern_type: LITERAL,
            principal: Str::from("User:alice"),
            host: Str::from(host),
            operation: WRITE,
            permission_type,
        };
        let request = CreateAclsRequest { creations: vec![creation] };
        ErrorCode::from_code(world.broker.send_on(&world.admin, 3, &request).await.results[0].error_code)
            .unwrap()
    };
    for invalid in ["10.0.0.0/33", ""] {
        assert_eq!(create(invalid, DENY).await, ErrorCode::InvalidRequest, "{invalid:?}");
    }
    let denied = ErrorCode::TopicAuthorizationFailed;
    for (host, permission, produced) in [
        ("10.0.1.0/24", ALLOW, denied),
        ("10.0.0.0/8", ALLOW, ErrorCode::None),
        ("10.0.0.8/29", DENY, ErrorCode::None),
        ("::/0", DENY, ErrorCode::None),
        ("10.0.0.0/29", DENY, denied),
    ] {
        assert_eq!(create(host, permission).await, ErrorCode::None);
        assert_eq!(world.produce("a").await, produced, "{host}");
    }
    world.broker.stop().await;
}

#[tokio::test]
async fn a_stored_acl_with_an_invalid_host_loads_and_can_be_deleted() {
    let world = World::new(&[]).await;
    let acls = ["10.0.0.0/33", ""].map(|host| chronik_access::Acl {
        kind: chronik_access::ResourceKind::Topic,
        pattern: chronik_access::Pattern::Literal("a".to_owned()),
        principal: chronik_access::Principal::user("alice"),
        host: host.to_owned(),
        operation: chronik_access::Operation::Write,
        permission: chronik_access::Permission::Allow,
    });
    let create = chronik_meta::Command::CreateAcls { acls: acls.to_vec() };
    world.broker.broker.quorum().commit(vec![create]).await.remove(0).unwrap();
    world.broker.stop().await;
    let settings = [("authorizer.class.name", "acl"), ("super.users", "User:admin")];
    let world = World { broker: TestBroker::start(world._folder.path(), &settings).await, ..world };
    assert_eq!(world.produce("a").await, ErrorCode::TopicAuthorizationFailed);
    for acl in acls {
        let filter = DeleteAclsFilter {
            resource_type_filter: ANY,
            resource_name_filter: None,
            pattern_type_filter: ANY,
            principal_filter: None,
            host_filter: Some(Str::from(acl.host)),
            operation: ANY,
            permission_type: ANY,
        };
        let deleted =
            world.broker.send_on(&world.admin, 3, &DeleteAclsRequest { filters: vec![filter] }).await;
        assert_eq!(deleted.filter_results[0].matching_acls.len(), 1);
    }
    world.broker.stop().await;
}

#[tokio::test]
async fn a_huge_topic_name_gets_an_error_where_prefixed_acls_exist() {
    let world = World::new(&[]).await;
    world.allow("a", PREFIXED, DESCRIBE).await;
    let (allowed, denied) = ("a".repeat(32_000), "b".repeat(32_000));
    assert_eq!(world.seen(&[&denied]).await[0].1, ErrorCode::TopicAuthorizationFailed);
    assert_eq!(world.produce(&allowed).await, ErrorCode::TopicAuthorizationFailed);
    world.broker.stop().await;
}
