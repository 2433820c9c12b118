//! Two nodes: a group's coordinator reports its lag, also for a partition that only the other node has.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use bytes::Bytes;
use chronik_config::{Mode, Settings, Sources};
use chronik_protocol::messages::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest,
};
use chronik_protocol::messages::find_coordinator::FindCoordinatorRequest;
use chronik_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use chronik_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use chronik_protocol::{Decode, Reader, Request, Str, request_frame};
use chronik_records::{BatchBuilder, BatchOptions};
use chronik_services::start_node;

fn send<R: Request>(address: SocketAddr, version: i16, request: &R) -> R::Response {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    for chunk in request_frame(version, 7, None, request) {
        let chronik_base::Chunk::Bytes(bytes) = chunk else { panic!("a request has no files") };
        stream.write_all(&bytes).unwrap();
    }
    let mut length = [0; 4];
    stream.read_exact(&mut length).unwrap();
    let mut response = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut response).unwrap();
    let header = if R::KEY.is_flexible(version) { 5 } else { 4 };
    R::Response::decode(&mut Reader::new(Bytes::from(response).split_off(header)), version).unwrap()
}

fn metrics(address: SocketAddr) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

/// Retries until success, because the nodes first have to find each other.
fn until<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        if let Some(done) = attempt() {
            return done;
        }
        assert!(Instant::now() < deadline, "{what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

fn produce(leader: SocketAddr, topic: &str, records: u8) -> i16 {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    (0..records).for_each(|value| batch.append(1, None, Some(&[value]), &[]).unwrap());
    let partition_data = vec![PartitionProduceData { index: 0, records: Some(batch.finish().unwrap()) }];
    let topic = TopicProduceData { name: Str::from(topic), partition_data, ..TopicProduceData::default() };
    let request =
        ProduceRequest { acks: -1, timeout_ms: 5_000, topic_data: vec![topic], ..ProduceRequest::default() };
    send(leader, 9, &request).responses[0].partition_responses[0].error_code
}

/// Creates `on-1` and `on-2`, each on one node only, with some records; the group `g` commits offset 1 of
/// both.
fn fill(addresses: [SocketAddr; 2]) -> SocketAddr {
    for (node, address) in (1u8..).zip(addresses) {
        let name = format!("on-{node}");
        let topic = CreatableTopic {
            name: Str::from(&*name),
            num_partitions: -1,
            replication_factor: -1,
            assignments: vec![CreatableReplicaAssignment {
                partition_index: 0,
                broker_ids: vec![i32::from(node)],
            }],
            ..CreatableTopic::default()
        };
        let request =
            CreateTopicsRequest { topics: vec![topic], timeout_ms: 5_000, ..CreateTopicsRequest::default() };
        until("both nodes take topics", || {
            (send(address, 7, &request).topics[0].error_code == 0).then_some(())
        });
        until("its leader takes records", || (produce(address, &name, 3 + node) == 0).then_some(()));
    }
    let find = FindCoordinatorRequest { coordinator_keys: vec![Str::from("g")], ..Default::default() };
    let coordinator = until("the group has a coordinator", || {
        let found = send(addresses[0], 4, &find).coordinators.remove(0);
        addresses.into_iter().find(|address| found.error_code == 0 && i32::from(address.port()) == found.port)
    });
    let topics = ["on-1", "on-2"].map(|name| OffsetCommitRequestTopic {
        name: Str::from(name),
        partitions: vec![OffsetCommitRequestPartition {
            partition_index: 0,
            committed_offset: 1,
            ..OffsetCommitRequestPartition::default()
        }],
        ..OffsetCommitRequestTopic::default()
    });
    let commit = OffsetCommitRequest {
        group_id: Str::from("g"),
        topics: topics.to_vec(),
        ..OffsetCommitRequest::default()
    };
    until("the group commits", || {
        let response = send(coordinator, 8, &commit);
        response.topics.iter().all(|topic| topic.partitions[0].error_code == 0).then_some(())
    });
    coordinator
}

#[tokio::test(flavor = "multi_thread")]
async fn the_lag_of_a_group_is_known_wherever_its_partitions_are() {
    let directory = tempfile::tempdir().unwrap();
    let ports = [(); 2].map(|()| chronik_node_launcher::free_ports(1).unwrap());
    let peers = format!("1@127.0.0.1:{},2@127.0.0.1:{}", ports[0], ports[1]);
    let start = |at: usize| {
        let flags = [
            ("node-id", (at + 1).to_string()),
            ("listen", format!("127.0.0.1:{}", ports[at])),
            ("peers", peers.clone()),
            ("data-dir", directory.path().join(at.to_string()).display().to_string()),
            ("offsets.topic.num.partitions", "1".to_owned()),
        ];
        let flags = flags.map(|(name, value)| (name.to_owned(), value)).to_vec();
        let sources = Sources { mode: Some(Mode::RaftCluster), flags, ..Sources::default() };
        tokio::spawn(start_node(Settings::load(&sources).unwrap()))
    };
    let starting = [start(0), start(1)];
    let mut nodes = Vec::new();
    for node in starting {
        nodes.push(node.await.unwrap().unwrap());
    }
    let addresses = [nodes[0].address(), nodes[1].address()];
    let page = tokio::task::spawn_blocking(move || metrics(fill(addresses)));
    let page = page.await.unwrap();
    for line in [
        "chronik_consumer_lag{group=\"g\",topic=\"on-1\",partition=\"0\"} 3",
        "chronik_consumer_lag{group=\"g\",topic=\"on-2\",partition=\"0\"} 4",
    ] {
        assert!(page.lines().any(|found| found == line), "{line} is not in\n{page}");
    }
    for node in nodes {
        node.stop().await;
    }
}
