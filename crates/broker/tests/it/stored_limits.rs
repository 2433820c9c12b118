//! The limits on stored ACLs, users and quotas, and on what one principal may use of a node's limits.

use std::path::Path;
use std::sync::Arc;

use chronik_base::{ErrorCode, TopicId};
use chronik_broker::ConnectionContext;
use chronik_protocol::Str;
use chronik_protocol::messages::alter_client_quotas::{
    AlterClientQuotasRequest, QuotaChange, QuotaChanges, QuotaEntity,
};
use chronik_protocol::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use chronik_protocol::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use chronik_protocol::messages::create_acls::{AclCreation, CreateAclsRequest};
use chronik_protocol::messages::create_topics::{CreatableTopic, CreateTopicsRequest};
use chronik_protocol::messages::delete_acls::{DeleteAclsFilter, DeleteAclsRequest};
use chronik_protocol::messages::delete_groups::DeleteGroupsRequest;
use chronik_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use chronik_protocol::messages::init_producer_id::InitProducerIdRequest;
use chronik_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use chronik_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use chronik_protocol::messages::share_fetch::{FetchPartition, FetchTopic, ShareFetchRequest};
use chronik_records::{BatchBuilder, BatchOptions};

use crate::common::{TestBroker, connection};

const REJECTED: i16 = ErrorCode::PolicyViolation.code();

type CodeAndMessage = (i16, String);

const ACCEPTED: CodeAndMessage = (0, String::new());

fn verdict(code: i16, message: Option<&str>) -> CodeAndMessage {
    (code, message.unwrap_or_default().to_owned())
}

fn too_many(count: usize, what: &str, setting: &str, limit: usize) -> CodeAndMessage {
    let remedy = format!("delete unused {what}, or raise the setting.");
    (REJECTED, format!("The cluster would have {count} {what}, but {setting} is {limit}: {remedy}"))
}

async fn start_limited(directory: &Path, setting: &str, limit: &str) -> TestBroker {
    let settings = [("authorizer.class.name", "acl"), ("super.users", "User:ANONYMOUS"), (setting, limit)];
    TestBroker::start(directory, &settings).await
}

async fn configure(broker: &TestBroker, name: &str, value: &str) {
    let config = AlterableConfig { name: name.into(), config_operation: 0, value: Some(value.into()) };
    let resource = AlterConfigsResource { resource_type: 4, resource_name: "".into(), configs: vec![config] };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
    assert_eq!(broker.send(1, &request).await.responses[0].error_code, 0);
}

async fn allow(broker: &TestBroker, topics: &[&str]) -> Vec<CodeAndMessage> {
    let creation = |topic: &&str| AclCreation {
        resource_type: 2,
        resource_name: Str::from(*topic),
        resource_pattern_type: 3,
        principal: "User:a".into(),
        host: "*".into(),
        operation: 3,
        permission_type: 3,
    };
    let response =
        broker.send(3, &CreateAclsRequest { creations: topics.iter().map(creation).collect() }).await;
    response.results.iter().map(|one| verdict(one.error_code, one.error_message.as_deref())).collect()
}

#[tokio::test]
async fn new_acls_are_limited_and_stored_ones_load() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start_limited(directory.path(), "max.acls", "2").await;
    let long = "The length of the ACL's resource name, principal and host is 4097 bytes, but the limit is 4096: use a \
                shorter name.";
    assert_eq!(allow(&broker, &[&"x".repeat(4090)]).await, [verdict(REJECTED, Some(long))]);
    let full = too_many(3, "ACLs", "max.acls", 2);
    assert_eq!(allow(&broker, &["a", "a", "b", "c"]).await, [ACCEPTED, ACCEPTED, ACCEPTED, full]);
    broker.stop().await;

    let broker = start_limited(directory.path(), "max.acls", "1").await;
    assert_eq!(allow(&broker, &["b", "c"]).await, [ACCEPTED, too_many(3, "ACLs", "max.acls", 1)]);
    let all = DeleteAclsFilter {
        resource_type_filter: 1,
        resource_name_filter: None,
        pattern_type_filter: 1,
        principal_filter: None,
        host_filter: None,
        operation: 1,
        permission_type: 1,
    };
    let deleted = broker.send(3, &DeleteAclsRequest { filters: vec![all] }).await;
    assert_eq!(deleted.filter_results[0].matching_acls.len(), 2);
    assert_eq!(allow(&broker, &["c", "d"]).await, [ACCEPTED, too_many(2, "ACLs", "max.acls", 1)]);
    configure(&broker, "max.acls", "2").await;
    assert_eq!(allow(&broker, &["d"]).await, [ACCEPTED]);
    broker.stop().await;
}

async fn set_password(broker: &TestBroker, user: &str, mechanism: i8) -> CodeAndMessage {
    let upsertion = ScramCredentialUpsertion {
        name: user.into(),
        mechanism,
        iterations: 4096,
        salt: vec![1; 16].into(),
        salted_password: vec![2; if mechanism == 1 { 32 } else { 64 }].into(),
    };
    let request = AlterUserScramCredentialsRequest { deletions: Vec::new(), upsertions: vec![upsertion] };
    let result = broker.send(0, &request).await.results.remove(0);
    verdict(result.error_code, result.error_message.as_deref())
}

#[tokio::test]
async fn new_users_are_limited_and_stored_ones_load() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start_limited(directory.path(), "max.users", "2").await;
    let long = "The length of the user's name is 2049 bytes, but the limit is 2048: use a shorter name.";
    assert_eq!(set_password(&broker, &"x".repeat(2049), 1).await, verdict(REJECTED, Some(long)));
    for (user, mechanism) in [("a", 1), ("b", 1), ("a", 2)] {
        assert_eq!(set_password(&broker, user, mechanism).await, ACCEPTED);
    }
    assert_eq!(set_password(&broker, "c", 1).await, too_many(3, "users", "max.users", 2));
    broker.stop().await;

    let broker = start_limited(directory.path(), "max.users", "1").await;
    assert_eq!(set_password(&broker, "a", 1).await, ACCEPTED);
    assert_eq!(set_password(&broker, "c", 1).await, too_many(3, "users", "max.users", 1));
    let deletions = vec![ScramCredentialDeletion { name: "b".into(), mechanism: 1 }];
    let request = AlterUserScramCredentialsRequest { deletions, upsertions: Vec::new() };
    assert_eq!(broker.send(0, &request).await.results[0].error_code, 0);
    configure(&broker, "max.users", "2").await;
    assert_eq!(set_password(&broker, "c", 1).await, ACCEPTED);
    broker.stop().await;
}

/// Sets a user's quota, or removes it.
async fn set_quota(
    broker: &TestBroker,
    user: &str,
    rate: Option<f64>,
    validate_only: bool,
) -> CodeAndMessage {
    let entity = vec![QuotaEntity { entity_type: "user".into(), entity_name: Some(user.into()) }];
    let change =
        QuotaChange { key: "producer_byte_rate".into(), value: rate.unwrap_or(0.0), remove: rate.is_none() };
    let request =
        AlterClientQuotasRequest { entries: vec![QuotaChanges { entity, ops: vec![change] }], validate_only };
    let result = broker.send(1, &request).await.entries.remove(0);
    verdict(result.error_code, result.error_message.as_deref())
}

#[tokio::test]
async fn new_quota_entities_are_limited() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start_limited(directory.path(), "max.quotas", "1").await;
    let long =
        "The length of the quota entity's name is 2049 bytes, but the limit is 2048: use a shorter name.";
    assert_eq!(set_quota(&broker, &"x".repeat(2049), Some(1.0), false).await, verdict(REJECTED, Some(long)));
    assert_eq!(set_quota(&broker, "a", Some(1.0), false).await, ACCEPTED);
    for validate_only in [true, false] {
        let full = too_many(2, "quota entities", "max.quotas", 1);
        assert_eq!(set_quota(&broker, "b", Some(1.0), validate_only).await, full);
    }
    for (user, rate) in [("a", Some(2.0)), ("b", None), ("a", None), ("b", Some(1.0))] {
        assert_eq!(set_quota(&broker, user, rate, false).await, ACCEPTED);
    }
    broker.stop().await;
}

/// A broker with a topic `t`, on which `setting` is 4 and a principal may use half of what the others leave.
struct World {
    broker: TestBroker,
    topic: TopicId,
    alice: Arc<ConnectionContext>,
    bob: Arc<ConnectionContext>,
    anonymous: Arc<ConnectionContext>,
}

impl World {
    async fn start(directory: &Path, setting: &str) -> Self {
        let settings = [
            (setting, "4"),
            ("max.usage.percent.per.principal", "50"),
            ("offsets.topic.num.partitions", "2"),
            ("transaction.state.log.num.partitions", "2"),
        ];
        let broker = TestBroker::start(directory, &settings).await;
        let topic = CreatableTopic {
            name: "t".into(),
            num_partitions: 4,
            replication_factor: 1,
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
        let topic = broker.send(7, &request).await.topics[0].topic_id;
        let address = "127.0.0.1:9092".parse().unwrap();
        let anonymous = Arc::new(ConnectionContext::new(address, address));
        Self { broker, topic, alice: connection("alice"), bob: connection("bob"), anonymous }
    }

    /// Checks that Alice gets two entries, Bob one and an anonymous client the last. `add` gets a new number each time.
    async fn fill(&self, add: impl AsyncFn(&Arc<ConnectionContext>, i32) -> i16) {
        let Self { alice, bob, anonymous, .. } = self;
        let mut errors = Vec::new();
        for (by, number) in [alice, alice, alice, bob, bob, anonymous, anonymous].into_iter().zip(0..) {
            errors.push(add(by, number).await);
        }
        assert_eq!(errors, [0, 0, REJECTED, 0, REJECTED, 0, REJECTED]);
    }

    async fn commit(&self, by: &Arc<ConnectionContext>, group: &str, partition_index: i32) -> i16 {
        let partitions = vec![OffsetCommitRequestPartition { partition_index, ..Default::default() }];
        let topics = vec![OffsetCommitRequestTopic { name: "t".into(), partitions, ..Default::default() }];
        let request = OffsetCommitRequest { group_id: group.into(), topics, ..Default::default() };
        self.broker.send_on(by, 8, &request).await.topics[0].partitions[0].error_code
    }

    /// Returns the producer id, or the error.
    async fn init(&self, by: &Arc<ConnectionContext>, id: &str) -> Result<i64, i16> {
        let request = InitProducerIdRequest {
            transactional_id: Some(id.into()),
            transaction_timeout_ms: 600_000,
            ..Default::default()
        };
        let response = self.broker.send_on(by, 5, &request).await;
        if response.error_code == 0 { Ok(response.producer_id) } else { Err(response.error_code) }
    }

    async fn produce(
        &self,
        by: &Arc<ConnectionContext>,
        transactional_id: Option<&str>,
        (producer_id, base_sequence): (i64, i32),
        index: i32,
    ) -> CodeAndMessage {
        let transactional = transactional_id.is_some();
        let options = BatchOptions {
            producer_id,
            producer_epoch: 0,
            base_sequence,
            transactional,
            ..Default::default()
        };
        let mut batch = BatchBuilder::new(options);
        batch.append(1, None, Some(b"value"), &[]).unwrap();
        let partition_data = vec![PartitionProduceData { index, records: Some(batch.finish().unwrap()) }];
        let topic_data = vec![TopicProduceData { name: "t".into(), partition_data, ..Default::default() }];
        let transactional_id = transactional_id.map(Str::from);
        let request = ProduceRequest { transactional_id, acks: -1, timeout_ms: 30_000, topic_data };
        let result =
            self.broker.send_on(by, 12, &request).await.responses.remove(0).partition_responses.remove(0);
        verdict(result.error_code, result.error_message.as_deref())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_principal_leaves_groups_for_others_also_after_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let world = World::start(directory.path(), "max.groups.per.node").await;
    world.fill(async |by, number| world.commit(by, &format!("g{number}"), 0).await).await;
    assert_eq!(world.commit(&world.alice, "g0", 1).await, 0, "she still uses her groups");
    let request = DeleteGroupsRequest { groups_names: ["g0", "g3", "g5"].map(Str::from).to_vec() };
    assert!(world.broker.send(2, &request).await.results.iter().all(|result| result.error_code == 0));
    assert_eq!(world.commit(&world.alice, "new", 0).await, 0);
    assert_eq!(world.commit(&world.alice, "more", 0).await, REJECTED);
    world.broker.stop().await;

    // Her two groups load without an owner, and she gets half of the rest.
    let world = World::start(directory.path(), "max.groups.per.node").await;
    for (group, error) in [("g1", 0), ("new", 0), ("third", 0), ("fourth", REJECTED)] {
        assert_eq!(world.commit(&world.alice, group, 0).await, error, "{group}");
    }
    assert_eq!(world.commit(&world.bob, "his", 0).await, 0);
    world.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_principal_leaves_offsets_for_others() {
    let directory = tempfile::tempdir().unwrap();
    let world = World::start(directory.path(), "max.offsets.per.node").await;
    let commit = async |by: &Arc<ConnectionContext>, number: i32| {
        world.commit(by, by.principal().name(), number % 4).await
    };
    world.fill(commit).await;
    assert_eq!(world.commit(&world.alice, "alice", 1).await, 0, "she still updates her offsets");
    world.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_principal_leaves_members_for_others() {
    let directory = tempfile::tempdir().unwrap();
    let world = World::start(directory.path(), "max.group.members.per.node").await;
    let join = async |by: &Arc<ConnectionContext>, number: i32| {
        let request = ConsumerGroupHeartbeatRequest {
            group_id: by.principal().name().into(),
            member_id: format!("m{number}").into(),
            rebalance_timeout_ms: 60_000,
            subscribed_topic_names: Some(vec!["t".into()]),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        world.broker.send_on(by, 1, &request).await.error_code
    };
    world.fill(join).await;
    world.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_a_share_fetch_creates_counts_for_its_principal() {
    let directory = tempfile::tempdir().unwrap();
    let world = World::start(directory.path(), "max.groups.per.node").await;
    let fetch = async |by: &Arc<ConnectionContext>, number: i32| {
        let request = ShareFetchRequest {
            group_id: Some(format!("queue{number}").into()),
            member_id: Some("m".into()),
            max_records: 1,
            topics: vec![FetchTopic { topic_id: world.topic, partitions: vec![FetchPartition::default()] }],
            ..Default::default()
        };
        let response = world.broker.send_on(by, 2, &request).await;
        assert_eq!(response.error_code, 0);
        response.responses.iter().flat_map(|topic| &topic.partitions).map(|one| one.error_code).sum::<i16>()
    };
    // Loads both coordinators, so that no fetch ends before its group is created.
    for group in ["a", "b"] {
        assert_eq!(world.commit(&world.anonymous, group, 0).await, 0);
    }
    world.broker.send(2, &DeleteGroupsRequest { groups_names: vec!["a".into(), "b".into()] }).await;
    world.fill(fetch).await;
    world.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_principal_leaves_transactional_ids_for_others() {
    let directory = tempfile::tempdir().unwrap();
    let world = World::start(directory.path(), "max.transactional.ids.per.node").await;
    world.fill(async |by, number| world.init(by, &format!("id{number}")).await.err().unwrap_or(0)).await;
    assert_eq!(world.init(&world.alice, "id0").await.err(), None, "she still uses her ids");
    world.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_principal_leaves_producer_ids_for_others() {
    let directory = tempfile::tempdir().unwrap();
    let world = World::start(directory.path(), "max.producer.ids.per.node").await;
    world.fill(async |by, number| world.produce(by, None, (number.into(), 0), 0).await.0).await;
    assert_eq!(world.produce(&world.alice, None, (0, 1), 0).await, ACCEPTED, "her producers continue");
    world.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn transactional_producers_count_for_their_principal() {
    let directory = tempfile::tempdir().unwrap();
    let world = World::start(directory.path(), "max.producer.ids.per.node").await;
    let producer = (world.init(&world.alice, "id").await.unwrap(), 0);
    for partition in [0, 1] {
        assert_eq!(world.produce(&world.alice, Some("id"), producer, partition).await, ACCEPTED);
    }
    let (code, message) = world.produce(&world.alice, Some("id"), producer, 2).await;
    assert_eq!(code, REJECTED);
    assert!(
        message.contains("has 2 producer ids on this node, and may have 2 (max.usage.percent"),
        "{message}"
    );
    configure(&world.broker, "max.usage.percent.per.principal", "100").await;
    assert_eq!(world.produce(&world.alice, Some("id"), producer, 2).await, ACCEPTED);
    world.broker.stop().await;
}
