//! How a node handles other nodes' responses about transactions. The tests play those nodes: the coordinator that a
//! partition leader calls, and the leaders that a coordinator calls.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::common::TestBroker;
use bytes::Bytes;
use chronik_base::{BoxFuture, ErrorCode, NodeId, Uuid};
use chronik_broker::INTERNAL_LISTENER;
use chronik_meta::{Command, Endpoint, feature_endpoints};
use chronik_peer::{ClusterSecret, Hello, PeerHandler, PeerInfo, PeerSettings, Peers, PeersOptions};
use chronik_protocol::messages::add_partitions_to_txn::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
    AddPartitionsToTxnResult, AddPartitionsToTxnTopic, AddPartitionsToTxnTopicResult,
    AddPartitionsToTxnTransaction,
};
use chronik_protocol::messages::describe_producers::{DescribeProducersRequest, TopicRequest};
use chronik_protocol::messages::describe_transactions::DescribeTransactionsRequest;
use chronik_protocol::messages::end_txn::EndTxnRequest;
use chronik_protocol::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use chronik_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use chronik_protocol::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopic,
    WritableTxnMarkerTopicResult, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use chronik_protocol::{Str, decode_payload, encode_payload};
use chronik_records::{BatchBuilder, BatchOptions};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

/// The call kinds that the tests respond to, see `docs/internals/peer-protocol.md`.
const JOIN_TRANSACTION: u8 = 51;
const WRITE_MARKERS: u8 = 52;
/// How long a leader has to write a marker before the call is retried.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const PRODUCER: i64 = 7;
const TRANSACTIONAL_ID: Str = Str::from_static("payments");
/// The timeout for expected events.
const SOON: Duration = Duration::from_secs(20);

/// A call from the broker to another node, which waits for the test's response.
struct PeerCall {
    payload: Bytes,
    response: oneshot::Sender<Bytes>,
}

impl PeerCall {
    /// Responds as a coordinator to a verification.
    fn joined(self, code: ErrorCode) {
        let (version, requested) = decode_payload::<AddPartitionsToTxnRequest>(self.payload).unwrap();
        let of_partition = |index: &i32| AddPartitionsToTxnPartitionResult {
            partition_index: *index,
            partition_error_code: code.code(),
        };
        let results = requested.transactions.iter().map(|transaction| AddPartitionsToTxnResult {
            transactional_id: transaction.transactional_id.clone(),
            topic_results: (transaction.topics.iter())
                .map(|topic| AddPartitionsToTxnTopicResult {
                    name: topic.name.clone(),
                    results_by_partition: topic.partitions.iter().map(of_partition).collect(),
                })
                .collect(),
        });
        let response =
            AddPartitionsToTxnResponse { results_by_transaction: results.collect(), ..Default::default() };
        self.response.send(encode_payload(&response, version)).unwrap();
    }

    /// Responds as a leader to a marker write. Returns the marker's partitions.
    fn marked(self, code: ErrorCode) -> Vec<i32> {
        let (version, requested) = decode_payload::<WriteTxnMarkersRequest>(self.payload).unwrap();
        let [marker] = &requested.markers[..] else { panic!("one marker at a time: {requested:?}") };
        let [topic] = &marker.topics[..] else { panic!("there is one topic: {requested:?}") };
        let of_partition = |index: &i32| WritableTxnMarkerPartitionResult {
            partition_index: *index,
            error_code: code.code(),
        };
        let partitions = topic.partition_indexes.iter().map(of_partition).collect();
        let topics = vec![WritableTxnMarkerTopicResult { name: topic.name.clone(), partitions }];
        let markers = vec![WritableTxnMarkerResult { producer_id: marker.producer_id, topics }];
        self.response.send(encode_payload(&WriteTxnMarkersResponse { markers }, version)).unwrap();
        topic.partition_indexes.clone()
    }
}

/// Passes a node's incoming calls to the test.
struct CallRecorder(mpsc::UnboundedSender<PeerCall>);

impl PeerHandler for CallRecorder {
    fn call(&self, _from: &PeerInfo, kind: u8, payload: Bytes) -> BoxFuture<Result<Bytes, String>> {
        let (response, receiver) = oneshot::channel();
        if !matches!(kind, JOIN_TRANSACTION | WRITE_MARKERS)
            || self.0.send(PeerCall { payload, response }).is_err()
        {
            return Box::pin(async move { Err(format!("calls of kind {kind} have no response here")) });
        }
        Box::pin(async move { receiver.await.map_err(|_| "the test is over".to_owned()) })
    }
}

/// Another node of the cluster.
struct OtherNode {
    id: NodeId,
    port: u16,
    calls: mpsc::UnboundedReceiver<PeerCall>,
}

impl OtherNode {
    async fn start(id: NodeId) -> Self {
        let (sender, calls) = mpsc::unbounded_channel();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let me = Hello {
            cluster_id: Uuid::ZERO,
            node_id: id,
            incarnation: incarnation(id),
            directory: directory_id(id),
            version: "test".to_owned(),
            has_metadata: false,
            keeps_id: None,
        };
        let peers = Peers::start(PeersOptions {
            me,
            handler: Arc::new(CallRecorder(sender)),
            runtime: tokio::runtime::Handle::current(),
            settings: PeerSettings::default(),
            secret: ClusterSecret::default(),
        });
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let peers = peers.clone();
                tokio::spawn(async move { peers.serve(socket, Bytes::new()).await });
            }
        });
        Self { id, port, calls }
    }

    async fn next_call(&mut self, about: &str) -> PeerCall {
        soon(about, self.calls.recv()).await.unwrap()
    }
}

fn incarnation(node: NodeId) -> Uuid {
    Uuid([u8::try_from(node).unwrap(); 16])
}

fn directory_id(node: NodeId) -> Uuid {
    Uuid([u8::try_from(20 + node).unwrap(); 16])
}

/// Starts node 1 with other nodes, and with topics whose partitions have these replicas. The first replica leads.
async fn start(
    directory: &std::path::Path,
    others: &[&OtherNode],
    topics: &[(&str, &[&[NodeId]])],
) -> Arc<TestBroker> {
    start_with(directory, &[], others, topics).await
}

/// Like `start`, with custom settings.
async fn start_with(
    directory: &std::path::Path,
    settings: &[(&str, &str)],
    others: &[&OtherNode],
    topics: &[(&str, &[&[NodeId]])],
) -> Arc<TestBroker> {
    let mut all = vec![("broker.session.timeout.ms", "600000")];
    all.extend_from_slice(settings);
    let broker = TestBroker::start(directory, &all).await;
    for OtherNode { id, port, .. } in others {
        let (id, listener, host) = (*id, INTERNAL_LISTENER.to_owned(), "127.0.0.1".to_owned());
        let endpoint = Endpoint { listener, host, port: *port };
        let register = Command::RegisterBroker {
            id,
            rack: None,
            endpoints: feature_endpoints().chain([endpoint]).collect(),
            incarnation: incarnation(id),
            directory: directory_id(id),
        };
        decide(&broker, register).await;
        decide(&broker, Command::UnfenceBroker { id, epoch: epoch(&broker, id) }).await;
    }
    for (number, (name, partitions)) in (1..).zip(topics) {
        let create = Command::CreateTopic {
            name: (*name).to_owned(),
            id: Uuid([number; 16]),
            created: 0,
            assignments: partitions.iter().map(|replicas| replicas.to_vec()).collect(),
            configs: Default::default(),
        };
        decide(&broker, create).await;
    }
    Arc::new(broker)
}

/// Returns a node's broker epoch.
fn epoch(broker: &TestBroker, node: NodeId) -> i64 {
    broker.broker.quorum().image().broker(node).unwrap().epoch
}

async fn decide(broker: &TestBroker, command: Command) {
    broker.broker.quorum().commit(vec![command]).await.remove(0).unwrap();
}

/// Produces in a transaction like a client that keeps its epoch across transactions. Such clients add the partition
/// through the coordinator themselves.
fn write(broker: &Arc<TestBroker>, base_sequence: i32) -> JoinHandle<ErrorCode> {
    write_as(broker, Some(TRANSACTIONAL_ID), base_sequence)
}

/// Like `write`, with this transactional id in the request.
fn write_as(
    broker: &Arc<TestBroker>,
    transactional_id: Option<Str>,
    base_sequence: i32,
) -> JoinHandle<ErrorCode> {
    write_in_epoch(broker, transactional_id, 0, base_sequence)
}

/// Like `write_as`, with this producer epoch in the batch.
fn write_in_epoch(
    broker: &Arc<TestBroker>,
    transactional_id: Option<Str>,
    producer_epoch: i16,
    base_sequence: i32,
) -> JoinHandle<ErrorCode> {
    let options = BatchOptions {
        producer_id: PRODUCER,
        producer_epoch,
        base_sequence,
        transactional: true,
        ..BatchOptions::default()
    };
    let mut batch = BatchBuilder::new(options);
    batch.append(1, None, Some(b"value"), &[]).unwrap();
    let partition_data = vec![PartitionProduceData { index: 0, records: Some(batch.finish().unwrap()) }];
    let topic_data = vec![TopicProduceData { name: Str::from("t"), partition_data, ..Default::default() }];
    let request = ProduceRequest { transactional_id, acks: -1, timeout_ms: 30_000, topic_data };
    let broker = broker.clone();
    tokio::spawn(async move {
        let response = broker.send(11, &request).await;
        ErrorCode::from_code(response.responses[0].partition_responses[0].error_code).unwrap()
    })
}

/// The coordinator ends the producer's transaction in the partition.
async fn end(broker: &TestBroker) {
    let topics = vec![WritableTxnMarkerTopic { name: Str::from("t"), partition_indexes: vec![0] }];
    let marker = WritableTxnMarker { producer_id: PRODUCER, topics, ..Default::default() };
    let response = broker.send(1, &WriteTxnMarkersRequest { markers: vec![marker] }).await;
    assert_eq!(response.markers[0].topics[0].partitions[0].error_code, 0);
}

async fn soon<T>(what: &str, future: impl Future<Output = T>) -> T {
    tokio::time::timeout(SOON, future).await.unwrap_or_else(|_| panic!("never seen: {what}"))
}

/// Initializes a producer that this node coordinates.
async fn begin(broker: &TestBroker) -> InitProducerIdResponse {
    let init = InitProducerIdRequest {
        transactional_id: Some(TRANSACTIONAL_ID),
        transaction_timeout_ms: 60_000,
        producer_id: -1,
        producer_epoch: -1,
        ..Default::default()
    };
    let producer = broker.send(4, &init).await;
    assert_eq!(producer.error_code, 0);
    producer
}

/// Commits a transaction of these partitions of topic `t`, of which this node is the coordinator.
async fn commit(broker: &TestBroker, partitions: Vec<i32>) {
    let producer = begin(broker).await;
    let join = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: TRANSACTIONAL_ID,
        v3_and_below_producer_id: producer.producer_id,
        v3_and_below_producer_epoch: producer.producer_epoch,
        v3_and_below_topics: vec![AddPartitionsToTxnTopic { name: Str::from("t"), partitions }],
        ..Default::default()
    };
    let joined = broker.send(3, &join).await;
    let results = &joined.results_by_topic_v3_and_below[0].results_by_partition;
    assert!(results.iter().all(|result| result.partition_error_code == 0), "{results:?}");
    let end = EndTxnRequest {
        transactional_id: TRANSACTIONAL_ID,
        producer_id: producer.producer_id,
        producer_epoch: producer.producer_epoch,
        committed: true,
    };
    assert_eq!(broker.send(4, &end).await.error_code, 0);
}

/// Returns the transaction's state from its coordinator.
async fn state(broker: &TestBroker) -> Str {
    let request = DescribeTransactionsRequest { transactional_ids: vec![TRANSACTIONAL_ID] };
    broker.send(0, &request).await.transaction_states.remove(0).transaction_state
}

/// Waits until every partition has its marker.
async fn committed(broker: &TestBroker) {
    while state(broker).await != "CompleteCommit" {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rejected_batch_leaves_no_trace() {
    let directory = tempfile::tempdir().unwrap();
    let mut coordinator = OtherNode::start(2).await;
    let topics: [(&str, &[&[NodeId]]); 2] = [("__transaction_state", &[&[2]]), ("t", &[&[1]])];
    let broker = start(directory.path(), &[&coordinator], &topics).await;
    let other_id = || Some(Str::from_static("other"));

    // A higher epoch, and then the right epoch with a lower sequence than the real producer's.
    for (epoch, error) in [(5, ErrorCode::InvalidProducerEpoch), (0, ErrorCode::InvalidProducerIdMapping)] {
        let rejected = write_in_epoch(&broker, other_id(), epoch, 0);
        coordinator.next_call("the verification of the wrong batch").await.joined(error);
        assert_eq!(soon("the rejection", rejected).await.unwrap(), error);
    }

    // The real producer does not share the fate of a batch that is still being verified.
    let rejected = write_in_epoch(&broker, other_id(), 0, 3);
    let wrong = coordinator.next_call("the verification of the wrong batch").await;
    let written = write(&broker, 3);
    let real = coordinator.next_call("the verification of the real batch").await;
    wrong.joined(ErrorCode::InvalidProducerIdMapping);
    assert_eq!(soon("the rejection", rejected).await.unwrap(), ErrorCode::InvalidProducerIdMapping);
    real.joined(ErrorCode::None);
    assert_eq!(soon("the response", written).await.unwrap(), ErrorCode::None);
    Arc::into_inner(broker).unwrap().stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_verification_does_not_open_a_later_transaction() {
    let directory = tempfile::tempdir().unwrap();
    let mut coordinator = OtherNode::start(2).await;
    let topics: [(&str, &[&[NodeId]]); 2] = [("__transaction_state", &[&[2]]), ("t", &[&[1]])];
    let broker = start(directory.path(), &[&coordinator], &topics).await;

    let first = write(&broker, 0);
    let about_first = coordinator.next_call("the verification of the first write").await;
    end(&broker).await;
    let second = write(&broker, 1);
    let about_second = coordinator.next_call("the verification of the second write").await;
    about_first.joined(ErrorCode::None);
    let refused = soon("the response to the first write", first).await.unwrap();
    assert_eq!(
        refused,
        ErrorCode::NotEnoughReplicas,
        "only its retry shows whether the marker was a repeated one"
    );
    about_second.joined(ErrorCode::TransactionAbortable);
    let refused = soon("the response to the second write", second).await.unwrap();
    assert_eq!(refused, ErrorCode::TransactionAbortable, "the coordinator knows nothing of it");
    Arc::into_inner(broker).unwrap().stop().await;
}

/// This happens when the coordinator's node stops, and its successor has not learned of that yet.
#[tokio::test(flavor = "multi_thread")]
async fn a_write_waits_while_its_coordinator_moves() {
    let directory = tempfile::tempdir().unwrap();
    let mut coordinator = OtherNode::start(2).await;
    let topics: [(&str, &[&[NodeId]]); 2] = [("__transaction_state", &[&[2]]), ("t", &[&[1]])];
    let broker = start(directory.path(), &[&coordinator], &topics).await;

    let written = write(&broker, 0);
    coordinator.next_call("the first call").await.joined(ErrorCode::NotCoordinator);
    coordinator.next_call("the second call").await.joined(ErrorCode::None);
    assert_eq!(soon("the response to the write", written).await.unwrap(), ErrorCode::None);
    Arc::into_inner(broker).unwrap().stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_leader_keeps_no_other_from_its_markers() {
    let directory = tempfile::tempdir().unwrap();
    let (mut silent, mut other) = (OtherNode::start(2).await, OtherNode::start(3).await);
    let topics: [(&str, &[&[NodeId]]); 2] = [("__transaction_state", &[&[1]]), ("t", &[&[2, 3], &[3]])];
    let broker = start(directory.path(), &[&silent, &other], &topics).await;

    let began = Instant::now();
    commit(&broker, vec![0, 1]).await;
    let _pending = silent.next_call("the call to the silent leader").await;
    let refused = other.next_call("the call to the other leader").await;
    assert_eq!(refused.marked(ErrorCode::NotLeaderOrFollower), [1]);
    let again = other.next_call("the second call to the other leader").await;
    assert_eq!(again.marked(ErrorCode::None), [1]);
    assert_eq!(state(&broker).await, "PrepareCommit", "a partition has no marker yet");

    decide(&broker, Command::FenceBroker { id: silent.id, epoch: epoch(&broker, silent.id) }).await;
    let of_successor = other.next_call("the call to the silent leader's successor").await;
    assert_eq!(of_successor.marked(ErrorCode::None), [0]);
    soon("the end of the transaction", committed(&broker)).await;
    assert!(began.elapsed() < CALL_TIMEOUT, "it waited for the silent leader");
    Arc::into_inner(broker).unwrap().stop().await;
}

/// An operator has aborted a transaction there manually, with too high a coordinator epoch.
#[tokio::test(flavor = "multi_thread")]
async fn a_partition_that_knows_a_later_coordinator_keeps_no_other_from_its_marker() {
    let directory = tempfile::tempdir().unwrap();
    let (mut strict, mut other) = (OtherNode::start(2).await, OtherNode::start(3).await);
    let topics: [(&str, &[&[NodeId]]); 2] = [("__transaction_state", &[&[1]]), ("t", &[&[2], &[3]])];
    let broker = start(directory.path(), &[&strict, &other], &topics).await;

    commit(&broker, vec![0, 1]).await;
    let fenced = strict.next_call("the call to the strict leader").await;
    assert_eq!(fenced.marked(ErrorCode::TransactionCoordinatorFenced), [0]);
    let refused = other.next_call("the call to the other leader").await;
    assert_eq!(refused.marked(ErrorCode::NotLeaderOrFollower), [1]);
    let again = other.next_call("the second call to the other leader").await;
    assert_eq!(again.marked(ErrorCode::None), [1]);
    let again = strict.next_call("the second call to the strict leader").await;
    assert_eq!(again.marked(ErrorCode::None), [0]);
    soon("the end of the transaction", committed(&broker)).await;
    Arc::into_inner(broker).unwrap().stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_partition_joins_that_its_coordinator_does_not_know() {
    let directory = tempfile::tempdir().unwrap();
    let topics: [(&str, &[&[NodeId]]); 2] = [("__transaction_state", &[&[1]]), ("t", &[&[1]])];
    let broker = start(directory.path(), &[], &topics).await;
    let producer = begin(&broker).await;

    // The call from another node that leads the partition being written to.
    for (partition, response) in [(1, ErrorCode::UnknownTopicOrPartition), (0, ErrorCode::None)] {
        let topics = vec![AddPartitionsToTxnTopic { name: Str::from("t"), partitions: vec![partition] }];
        let transaction = AddPartitionsToTxnTransaction {
            transactional_id: TRANSACTIONAL_ID,
            producer_id: producer.producer_id,
            producer_epoch: producer.producer_epoch,
            verify_only: false,
            topics,
        };
        let join = AddPartitionsToTxnRequest { transactions: vec![transaction], ..Default::default() };
        let joined = broker.send(5, &join).await;
        let results = &joined.results_by_transaction[0].topic_results[0].results_by_partition;
        assert_eq!(results[0].partition_error_code, response.code(), "partition {partition}");
    }
    Arc::into_inner(broker).unwrap().stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transactional_batch_requires_a_transactional_id() {
    let directory = tempfile::tempdir().unwrap();
    let mut coordinator = OtherNode::start(2).await;
    let topics: [(&str, &[&[NodeId]]); 2] = [("__transaction_state", &[&[2]]), ("t", &[&[1]])];
    let broker = start(directory.path(), &[&coordinator], &topics).await;

    let first = write(&broker, 0);
    coordinator.next_call("the verification of the first write").await.joined(ErrorCode::None);
    assert_eq!(soon("the response to the first write", first).await.unwrap(), ErrorCode::None);
    let foreign = soon("the response to the other write", write_as(&broker, None, 1)).await.unwrap();
    assert_eq!(foreign, ErrorCode::TransactionalIdAuthorizationFailed);
    assert_eq!(soon("the response to the second write", write(&broker, 1)).await.unwrap(), ErrorCode::None);
    Arc::into_inner(broker).unwrap().stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_is_described_as_often_as_it_is_named() {
    let directory = tempfile::tempdir().unwrap();
    let topics: [(&str, &[&[NodeId]]); 1] = [("__transaction_state", &[&[1]])];
    let broker = start(directory.path(), &[], &topics).await;
    begin(&broker).await;
    let other = Str::from_static("other");
    let transactional_ids = vec![TRANSACTIONAL_ID, other.clone(), TRANSACTIONAL_ID];
    let described = broker.send(0, &DescribeTransactionsRequest { transactional_ids }).await;
    let ids: Vec<Str> =
        described.transaction_states.into_iter().map(|state| state.transactional_id).collect();
    assert_eq!(ids, [TRANSACTIONAL_ID, other, TRANSACTIONAL_ID]);

    // A response entry can be far larger than the id in the request.
    let transactional_ids = vec![TRANSACTIONAL_ID; 1_000];
    let described = broker.send(0, &DescribeTransactionsRequest { transactional_ids }).await;
    assert_eq!(described.transaction_states.len(), 11);
    Arc::into_inner(broker).unwrap().stop().await;
}

/// Returns the transaction start offset of each producer of partition 0 of topic `t`, or -1 if it has none open.
async fn described(broker: &TestBroker) -> Vec<i64> {
    let topic = TopicRequest { name: Str::from("t"), partition_indexes: vec![0] };
    let mut response = broker.send(0, &DescribeProducersRequest { topics: vec![topic] }).await;
    let producers = response.topics.remove(0).partitions.remove(0).active_producers;
    producers.iter().map(|producer| producer.current_txn_start_offset).collect()
}

/// `kafka-transactions.sh` uses this to find hanging transactions.
#[tokio::test(flavor = "multi_thread")]
async fn an_idle_producer_with_an_open_transaction_is_described() {
    let directory = tempfile::tempdir().unwrap();
    let mut coordinator = OtherNode::start(2).await;
    let topics: [(&str, &[&[NodeId]]); 2] = [("__transaction_state", &[&[2]]), ("t", &[&[1]])];
    let settings = [("producer.id.expiration.ms", "1")];
    let broker = start_with(directory.path(), &settings, &[&coordinator], &topics).await;
    let expired = || tokio::time::sleep(Duration::from_millis(50));

    let written = write(&broker, 0);
    coordinator.next_call("the verification of the write").await.joined(ErrorCode::None);
    assert_eq!(soon("the response to the write", written).await.unwrap(), ErrorCode::None);
    expired().await;
    assert_eq!(described(&broker).await, [0]);
    end(&broker).await;
    expired().await;
    assert_eq!(described(&broker).await, [0; 0]);
    Arc::into_inner(broker).unwrap().stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_producer_id_limit_error_names_the_setting() {
    let directory = tempfile::tempdir().unwrap();
    let settings = [("max.producer.ids.per.node", "2")];
    let broker = start_with(directory.path(), &settings, &[], &[("t", &[&[1]])]).await;
    let mut responses = Vec::new();
    for (producer_id, base_sequence) in [(1, 0), (2, 0), (3, 0), (1, 1)] {
        let options =
            BatchOptions { producer_id, producer_epoch: 0, base_sequence, ..BatchOptions::default() };
        let mut batch = BatchBuilder::new(options);
        batch.append(1, None, Some(b"value"), &[]).unwrap();
        let partition_data = vec![PartitionProduceData { index: 0, records: Some(batch.finish().unwrap()) }];
        let topic_data =
            vec![TopicProduceData { name: Str::from("t"), partition_data, ..Default::default() }];
        let request = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 30_000, topic_data };
        responses.push(broker.send(11, &request).await.responses.remove(0).partition_responses.remove(0));
    }
    let codes: Vec<i16> = responses.iter().map(|response| response.error_code).collect();
    assert_eq!(codes, [0, 0, ErrorCode::PolicyViolation.code(), 0]);
    let message = responses[2].error_message.as_deref().unwrap();
    assert!(message.contains("2 producer ids (max.producer.ids.per.node)"), "{message}");
    Arc::into_inner(broker).unwrap().stop().await;
}
