//! Quotas as clients see them. Quota resolution and throttle times have their own unit tests.

use std::sync::Arc;
use std::time::Duration;

use crate::common::{TestBroker, connection, decode_response, joined};
use crate::time_budget::TimeBudget;
use chronik_base::{ErrorCode, KafkaApi};
use chronik_broker::{AdmittedClient, ConnectionContext, Outcome, Response};
use chronik_protocol::messages::alter_client_quotas::{
    AlterClientQuotasRequest, QuotaChange, QuotaChanges, QuotaEntity,
};
use chronik_protocol::messages::create_topics::{CreatableTopic, CreateTopicsRequest};
use chronik_protocol::messages::delete_topics::DeleteTopicsRequest;
use chronik_protocol::messages::describe_client_quotas::{DescribeClientQuotasRequest, QuotaComponent};
use chronik_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use chronik_protocol::messages::heartbeat::HeartbeatRequest;
use chronik_protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use chronik_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use chronik_protocol::{Request, Str, request_frame};
use chronik_records::{BatchBuilder, BatchOptions};
use tempfile::TempDir;

/// Settings that allow a burst of one second's quota.
const ONE_SECOND: [(&str, &str); 2] = [("quota.window.num", "1"), ("controller.quota.window.num", "1")];
const REFUSED: i16 = ErrorCode::ThrottlingQuotaExceeded.code();

struct World {
    broker: TestBroker,
    alice: Arc<ConnectionContext>,
    bob: Arc<ConnectionContext>,
    _folder: TempDir,
}

fn changes(entity: &[(&str, Option<&str>)], ops: &[(&str, Option<f64>)]) -> QuotaChanges {
    let part = |(kind, name): &(&str, Option<&str>)| QuotaEntity {
        entity_type: Str::from(*kind),
        entity_name: name.map(Str::from),
    };
    let change = |(key, value): &(&str, Option<f64>)| QuotaChange {
        key: Str::from(*key),
        value: value.unwrap_or_default(),
        remove: value.is_none(),
    };
    QuotaChanges { entity: entity.iter().map(part).collect(), ops: ops.iter().map(change).collect() }
}

impl World {
    async fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let broker = TestBroker::start(folder.path(), &ONE_SECOND).await;
        Self { broker, alice: connection("alice"), bob: connection("bob"), _folder: folder }
    }

    /// Alters quotas, and returns the message of each rejected entity.
    async fn alter(&self, entries: Vec<QuotaChanges>, validate_only: bool) -> Vec<String> {
        let body = self.broker.send(1, &AlterClientQuotasRequest { entries, validate_only }).await;
        let refused = body.entries.iter().filter(|entry| entry.error_code != 0);
        refused.map(|entry| entry.error_message.as_ref().unwrap().to_string()).collect()
    }

    async fn limit(&self, entity: &[(&str, Option<&str>)], key: &str, value: f64) {
        assert_eq!(self.alter(vec![changes(entity, &[(key, Some(value))])], false).await, [""; 0]);
    }

    /// Returns the matching quotas as text.
    async fn described(&self, components: &[(&str, i8, Option<&str>)], strict: bool) -> Vec<String> {
        let component = |(kind, match_type, name): &(&str, i8, Option<&str>)| QuotaComponent {
            entity_type: Str::from(*kind),
            match_type: *match_type,
            match_name: name.map(Str::from),
        };
        let request =
            DescribeClientQuotasRequest { components: components.iter().map(component).collect(), strict };
        let body = self.broker.send(1, &request).await;
        if body.error_code != 0 {
            return vec![body.error_message.unwrap().to_string()];
        }
        let entries = body.entries.unwrap().into_iter().map(|entry| {
            let name = |name: &Option<Str>| name.as_deref().unwrap_or("*").to_owned();
            let entity =
                entry.entity.iter().map(|one| format!("{}={}", one.entity_type, name(&one.entity_name)));
            let values = entry.values.iter().map(|one| format!("{}={}", one.key, one.value));
            entity.chain(values).collect::<Vec<_>>().join(" ")
        });
        entries.collect()
    }

    async fn create(
        &self,
        by: &Arc<ConnectionContext>,
        version: i16,
        name: &str,
        partitions: i32,
    ) -> (i16, i32, u32) {
        let topic = CreatableTopic {
            name: Str::from(name),
            num_partitions: partitions,
            replication_factor: 1,
            ..CreatableTopic::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], ..CreateTopicsRequest::default() };
        let response = self.broker.respond(by, None, version, &request).await;
        let body = decode_response::<CreateTopicsRequest>(version, &response);
        (body.topics[0].error_code, body.throttle_time_ms, response.throttle_ms)
    }

    async fn produce(&self, by: &Arc<ConnectionContext>, client_id: &str, bytes: usize) -> Response {
        self.broker.respond(by, Some(client_id), 9, &produce(1, bytes)).await
    }
}

fn produce(acks: i16, bytes: usize) -> ProduceRequest {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.append(1_000, None, Some(&vec![b'x'; bytes]), &[]).unwrap();
    let data = PartitionProduceData { index: 0, records: Some(batch.finish().unwrap()) };
    let topic = TopicProduceData { name: Str::from("t"), partition_data: vec![data], ..Default::default() };
    ProduceRequest { acks, timeout_ms: 5_000, topic_data: vec![topic], ..Default::default() }
}

/// Returns the throttle time in the response, and checks that the connection gets the same one.
fn reported<R: Request>(version: i16, response: &Response, time: fn(&R::Response) -> i32) -> u32 {
    let reported = time(&decode_response::<R>(version, response)).unsigned_abs();
    assert_eq!(reported, response.throttle_ms);
    reported
}

#[tokio::test]
async fn quotas_are_set_listed_and_removed() {
    let world = World::new().await;
    let alice = [("user", Some("alice"))];
    let both = [("user", Some("alice")), ("client-id", None)];
    let entries = || {
        vec![
            changes(&alice, &[("producer_byte_rate", Some(1024.0)), ("request_percentage", Some(12.5))]),
            changes(&both, &[("consumer_byte_rate", Some(2048.0))]),
            changes(&[("ip", Some("10.0.0.7"))], &[("connection_creation_rate", Some(5.0))]),
        ]
    };
    assert_eq!(world.alter(entries(), true).await, [""; 0]);
    assert_eq!(world.described(&[], false).await, [""; 0], "they were only checked");
    assert_eq!(world.alter(entries(), false).await, [""; 0]);
    let of_alice = "user=alice producer_byte_rate=1024 request_percentage=12.5";
    let of_both = "user=alice client-id=* consumer_byte_rate=2048";
    let of_address = "ip=10.0.0.7 connection_creation_rate=5";
    assert_eq!(world.described(&[], false).await, [of_alice, of_both, of_address]);
    assert_eq!(world.described(&[("user", 0, Some("alice"))], true).await, [of_alice]);
    assert_eq!(world.described(&[("user", 2, None)], false).await, [of_alice, of_both]);
    assert_eq!(world.described(&[("client-id", 1, None)], false).await, [of_both]);
    assert_eq!(
        world.described(&[("user", 0, None)], false).await,
        ["Request specified MATCH_TYPE_EXACT, but set match string to null."]
    );
    let gone = changes(&alice, &[("producer_byte_rate", None), ("request_percentage", None)]);
    assert_eq!(world.alter(vec![gone], false).await, [""; 0]);
    assert_eq!(world.described(&[], false).await, [of_both, of_address]);
    world.broker.stop().await;
}

#[tokio::test]
async fn quotas_that_make_no_sense_are_refused() {
    let world = World::new().await;
    let (user, rate) = (("user", Some("alice")), ("producer_byte_rate", Some(1.0)));
    let cases: [(&[_], &[_], &str); 11] = [
        (&[], &[rate], "Invalid empty client quota entity"),
        (&[("host", None)], &[rate], "Unhandled client quota entity type: host"),
        (&[("user", Some(""))], &[rate], "Empty user not supported"),
        (&[user], &[("speed", Some(1.0))], "Invalid configuration key speed"),
        (
            &[user],
            &[("connection_creation_rate", Some(1.0))],
            "Invalid configuration key connection_creation_rate",
        ),
        (&[user], &[("producer_byte_rate", Some(0.0))], "Quota producer_byte_rate must be greater than 0"),
        (
            &[user],
            &[("request_percentage", Some(f64::NAN))],
            "Quota request_percentage must be greater than 0",
        ),
        (&[user], &[("producer_byte_rate", Some(1.5))], "producer_byte_rate cannot be a fractional value."),
        (&[user], &[rate, rate], "Ignoring duplicate entity ClientQuotaEntity(entries={user=alice})"),
        (
            &[user, ("ip", None)],
            &[rate],
            "Invalid quota entity combination, IP entity should not be combined with User or ClientId",
        ),
        (
            &[("ip", Some("nowhere"))],
            &[("connection_creation_rate", Some(1.0))],
            "nowhere is not a valid IP or resolvable host.",
        ),
    ];
    for (entity, ops, message) in cases {
        assert_eq!(world.alter(vec![changes(entity, ops)], false).await, [message]);
    }
    let twice = vec![changes(&[user], &[rate]), changes(&[user], &[rate])];
    assert_eq!(world.alter(twice, false).await.len(), 1);
    assert_eq!(world.described(&[], false).await, [""; 0]);
    world.broker.stop().await;
}

#[tokio::test]
async fn producers_get_a_response_and_are_throttled() {
    let world = World::new().await;
    assert_eq!(world.create(&world.bob, 7, "t", 1).await, (0, 0, 0));
    let reported =
        |response: &Response| reported::<ProduceRequest>(9, response, |body| body.throttle_time_ms);
    assert_eq!(reported(&world.produce(&world.alice, "app", 10_000).await), 0);
    world.limit(&[("user", Some("alice")), ("client-id", Some("app"))], "producer_byte_rate", 1_000.0).await;
    let response = world.produce(&world.alice, "app", 10_000).await;
    assert_eq!(
        decode_response::<ProduceRequest>(9, &response).responses[0].partition_responses[0].error_code,
        0
    );
    assert!((9_000..10_000).contains(&reported(&response)), "{}", response.throttle_ms);
    assert_eq!(reported(&world.produce(&world.alice, "other", 10_000).await), 0);
    assert_eq!(reported(&world.produce(&world.bob, "app", 10_000).await), 0);
    // An `acks=0` producer gets no response.
    let without_response = world.broker.respond(&world.alice, Some("app"), 9, &produce(0, 10_000)).await;
    assert!(without_response.is_empty() && without_response.throttle_ms > 18_000);

    let removed =
        changes(&[("user", Some("alice")), ("client-id", Some("app"))], &[("producer_byte_rate", None)]);
    assert_eq!(world.alter(vec![removed], false).await, [""; 0]);
    assert_eq!(reported(&world.produce(&world.alice, "app", 10_000).await), 0);
    world.broker.stop().await;
}

/// Producers pipeline requests. Otherwise all in-flight requests would be processed before the first response reports
/// the throttle time.
#[tokio::test]
async fn a_producer_over_quota_gets_its_response_before_its_next_request() {
    let world = World::new().await;
    assert_eq!(world.create(&world.bob, 7, "t", 1).await, (0, 0, 0));
    let produce = |by, bytes| world.broker.handle(by, None, 9, &produce(-1, bytes));
    world.limit(&[("user", Some("alice"))], "producer_byte_rate", 100_000.0).await;
    assert!(matches!(produce(&world.alice, 50_000), Outcome::Pending(_)));
    let Outcome::Deferred(first) = produce(&world.alice, 70_000) else {
        panic!("the next one is taken at once")
    };
    assert!(matches!(produce(&world.bob, 500_000), Outcome::Pending(_)));
    world.broker.broker.end_of_read();
    let Outcome::Ready(body) = first.await else { panic!("no response") };
    assert!((1..=210).contains(&body.throttle_ms), "{}", body.throttle_ms);
    world.broker.stop().await;
}

/// An HTTP request has no connection loop that starts the write, so the write must start before the response is
/// awaited.
#[tokio::test]
async fn a_producer_over_quota_gets_a_response_over_http_too() {
    let world = World::new().await;
    assert_eq!(world.create(&world.bob, 7, "t", 1).await, (0, 0, 0));
    world.limit(&[("user", Some("alice"))], "producer_byte_rate", 100_000.0).await;
    let admitted = AdmittedClient {
        groups: Default::default(),
        principal: Arc::new("User:alice".parse().unwrap()),
        peer: "10.0.0.7".parse().unwrap(),
        path: "/v1/topics/{topic}/records",
        is_checked: false,
    };
    let request = joined(&request_frame(9, 7, None, &produce(-1, 110_000))).split_off(4);
    let requested =
        world.broker.broker.on_behalf_of(admitted).send_request(None, request, Duration::from_secs(5)).await;
    assert!(requested.is_ok_and(|body| !body.is_empty()));
    world.broker.stop().await;
}

#[tokio::test]
async fn consumers_get_at_most_one_window_and_are_throttled() {
    let world = World::new().await;
    assert_eq!(world.create(&world.bob, 7, "t", 1).await, (0, 0, 0));
    for _ in 0..10 {
        world.produce(&world.bob, "app", 10_000).await;
    }
    let partition = FetchPartition { partition_max_bytes: 1 << 20, ..FetchPartition::default() };
    let topic = FetchTopic { topic: Str::from("t"), partitions: vec![partition], ..FetchTopic::default() };
    let request = FetchRequest {
        max_wait_ms: 1_000,
        min_bytes: 1,
        max_bytes: 1 << 20,
        topics: vec![topic],
        ..FetchRequest::default()
    };
    let fetch = async |by| world.broker.respond(by, None, 11, &request).await;
    let reported = |response: &Response| reported::<FetchRequest>(11, response, |body| body.throttle_time_ms);
    world.limit(&[("user", None)], "consumer_byte_rate", 25_000.0).await;
    let first = fetch(&world.alice).await;
    assert!((10_000..=30_500).contains(&first.len()), "{}", first.len());
    assert!(reported(&first) < 500);
    assert!((1..1_500).contains(&reported(&fetch(&world.alice).await)));
    world.limit(&[("user", Some("bob"))], "consumer_byte_rate", 1e9).await;
    let all = fetch(&world.bob).await;
    assert!(all.len() > 100_000 && reported(&all) == 0);
    world.broker.stop().await;
}

#[tokio::test]
async fn topic_mutations_are_rejected_while_the_client_is_over_quota() {
    let world = World::new().await;
    world.limit(&[("user", Some("alice"))], "controller_mutation_rate", 0.1).await;
    assert_eq!(world.create(&world.alice, 7, "a", 5).await, (0, 0, 0));
    let (error, reported_ms, throttled_ms) = world.create(&world.alice, 7, "b", 1).await;
    assert_eq!((error, reported_ms.unsigned_abs()), (REFUSED, throttled_ms));
    assert!(reported_ms > 40_000, "{reported_ms}");
    let delete = DeleteTopicsRequest { topic_names: vec![Str::from("a")], ..Default::default() };
    let deleted = world.broker.send_on(&world.alice, 5, &delete).await;
    assert_eq!(deleted.responses[0].error_code, REFUSED);
    // Topics are not auto-created either.
    let topic = MetadataRequestTopic { name: Some(Str::from("c")), ..Default::default() };
    let request = MetadataRequest {
        topics: Some(vec![topic]),
        allow_auto_topic_creation: true,
        ..MetadataRequest::default()
    };
    let missing = ErrorCode::UnknownTopicOrPartition.code();
    let response = world.broker.respond(&world.alice, None, 12, &request).await;
    assert_eq!(decode_response::<MetadataRequest>(12, &response).topics[0].error_code, missing);
    let reported_ms = reported::<MetadataRequest>(12, &response, |body| body.throttle_time_ms);
    assert_eq!(reported_ms, 0, "writes to other topics on the same connection are not throttled");
    assert_eq!(world.broker.send_on(&world.bob, 12, &request).await.topics[0].error_code, 0);
    // A client that does not know the error is throttled instead.
    let (error, reported_ms, _) = world.create(&world.alice, 5, "b", 1).await;
    assert!(error == 0 && reported_ms > 50_000, "{error} {reported_ms}");
    world.broker.stop().await;
}

#[tokio::test]
async fn cpu_time_and_connections_are_limited() {
    let world = World::new().await;
    let heartbeat = HeartbeatRequest { group_id: Str::from("g"), ..HeartbeatRequest::default() };
    world.limit(&[("client-id", None)], "request_percentage", 1e-6).await;
    let response = world.broker.respond(&world.alice, Some("app"), 4, &heartbeat).await;
    let wait_ms = reported::<HeartbeatRequest>(4, &response, |body| body.throttle_time_ms);
    assert_eq!(wait_ms, 1_000, "one window at most, so that members of groups stay in them");

    let (here, there) = ("10.0.0.7".parse().unwrap(), "10.0.0.8".parse().unwrap());
    world.limit(&[("ip", Some("10.0.0.7"))], "connection_creation_rate", 2.0).await;
    let admitted = |from| (0..5).filter(|_| world.broker.broker.admit_connection(from).is_ok()).count();
    assert_eq!((admitted(here), admitted(there)), (3, 5));
    world.broker.stop().await;
}

/// Comparing each name with all earlier ones would take minutes.
#[tokio::test]
async fn many_limits_of_one_entity_are_refused_soon() {
    let world = World::new().await;
    let names: Vec<String> = (0..300_000).map(|number| format!("limit-{number}")).collect();
    let limits: Vec<(&str, Option<f64>)> = names.iter().map(|name| (name.as_str(), Some(1.0))).collect();
    let budget = TimeBudget::start();
    let refused = world.alter(vec![changes(&[("user", Some("alice"))], &limits)], true).await;
    assert_eq!(refused, ["Invalid configuration key limit-0"]);
    budget.check();
    world.broker.stop().await;
}
