//! A control message that does not fit in the send queue closes its connection, so that neither side waits for it.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use chronik_base::{BoxFuture, NodeId, Uuid};
use chronik_log::PartitionKey;
use chronik_peer::{
    ClusterSecret, Hello, InboundLink, PeerHandler, PeerInfo, PeerSettings, Peers, PeersOptions,
};
use chronik_replica::{Ack, StreamId};
use tokio::net::TcpListener;
use tokio::runtime::Handle;

use crate::leader::feed::Feed;
use crate::subscriptions::PendingAcks;
use crate::wire::{self, PartitionAck};

const FOLLOWER: NodeId = 2;
const LEADER: NodeId = 1;
const KEY: PartitionKey = PartitionKey { topic_id: Uuid([7; 16]), partition: 0 };
const STREAM: StreamId = StreamId { broker_epoch: 1, number: 1 };

struct Silent;

impl PeerHandler for Silent {
    fn call(&self, _: &PeerInfo, _: u8, _: Bytes) -> BoxFuture<Result<Bytes, String>> {
        Box::pin(std::future::ready(Err("this node handles no calls".to_owned())))
    }
}

/// Starts a node whose send queues have no capacity, and returns its address.
async fn node(node_id: NodeId) -> (Peers, String) {
    let unique = Uuid([node_id as u8; 16]);
    let me = Hello {
        cluster_id: Uuid::ZERO,
        node_id,
        incarnation: unique,
        directory: unique,
        version: "test".to_owned(),
        has_metadata: false,
        keeps_id: None,
    };
    let peers = Peers::start(PeersOptions {
        me,
        handler: Arc::new(Silent),
        runtime: Handle::current(),
        settings: PeerSettings { queued_bytes_max: 0, ..PeerSettings::default() },
        secret: ClusterSecret::default(),
    });
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let serving = peers.clone();
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let peers = serving.clone();
            tokio::spawn(async move { peers.serve(socket, Bytes::new()).await });
        }
    });
    (peers, address)
}

/// Waits until both sides have the follower's connection after number `earlier`, and returns the leader's end.
async fn next_link(follower: &Peers, leader: &Peers, earlier: u64) -> InboundLink {
    let began = Instant::now();
    loop {
        let link = leader.inbound_link(FOLLOWER).filter(|link| link.id() > earlier);
        if let Some(link) = link.filter(|_| follower.is_connected(LEADER)) {
            return link;
        }
        assert!(began.elapsed() < Duration::from_secs(20), "there is no connection after number {earlier}");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

/// Returns a follower, its leader, and the leader's end of their connection.
pub(crate) async fn connected() -> (Peers, Peers, InboundLink) {
    let ((follower, _), (leader, address)) = (node(FOLLOWER).await, node(LEADER).await);
    follower.set_addresses(vec![(LEADER, address)]);
    let link = next_link(&follower, &leader, 0).await;
    (follower, leader, link)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_connection_is_reset_when_a_control_message_does_not_fit() {
    let (follower, leader, first) = connected().await;

    // The follower would wait for records on a stream that has ended.
    Feed::new(Weak::new(), first.clone()).send_control(wire::ENDED, wire::encode_stream_key(KEY, STREAM));
    let second = next_link(&follower, &leader, first.id()).await;

    // The leader would wait for records that the follower has.
    let acks = PendingAcks::default();
    let ack = Ack { epoch: 0, stream: STREAM, flushed_end: 1 };
    acks.acknowledge(LEADER, PartitionAck { key: KEY, ack });
    acks.send_acks(&follower);
    next_link(&follower, &leader, second.id()).await;
    follower.close();
    leader.close();
}
