//! A client's connections, and its cache of leaders and coordinators.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use chronik_base::{Chunk, ErrorCode, NodeId};
use chronik_broker::{Broker, ConnectionContext, Outcome};
use chronik_protocol::messages::find_coordinator::FindCoordinatorRequest;
use chronik_protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use chronik_protocol::{ApiKey, Decode, Reader, Request, request_frame};

use crate::host::network::{CLIENTS, address_of, arrival_us};
use crate::host::tasks::spawn;
use crate::host::time::{after_ms, now_us, sleep_ms, sleep_until, timeout};
use crate::host::trace::{self, OrFail, ensure, fail};
use crate::host::{chance, reach, within};
use crate::plan::PartitionId;
use crate::world::World;

const REQUEST_TIMEOUT_MS: u64 = 2_500;
/// No fault lasts this long.
const RETRY_MS: u64 = 200_000;

/// Builds a message from some of its fields.
macro_rules! message {
    ($name:ident { $($field:ident $(: $value:expr)?),* $(,)? }) => {{
        #[allow(clippy::needless_update)]
        $name { $($field $(: $value)?,)* ..Default::default() }
    }};
}
pub(crate) use message;

pub type Reply<T = ()> = Result<T, ErrorCode>;

pub fn check(error_code: i16) -> Reply {
    let code = ErrorCode::from_code(error_code).or_fail("unknown error code");
    if code.is_ok() { Ok(()) } else { Err(code) }
}

/// Returns whether clients repeat a request after this error.
pub fn is_retriable(error: ErrorCode) -> bool {
    use ErrorCode::*;
    matches!(
        error,
        NetworkException
            | RequestTimedOut
            | NotLeaderOrFollower
            | LeaderNotAvailable
            | UnknownTopicOrPartition
            | UnknownTopicId
            | KafkaStorageError
            | NotEnoughReplicas
            | NotEnoughReplicasAfterAppend
            | NotCoordinator
            | CoordinatorNotAvailable
            | CoordinatorLoadInProgress
            | ConcurrentTransactions
            | UnstableOffsetCommit
            | OffsetNotAvailable
            | NotController
            | FencedLeaderEpoch
            | UnknownLeaderEpoch
    )
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Destination {
    AnyNode,
    Node(NodeId),
    Leader(PartitionId),
    Group(&'static str),
    Transaction(&'static str),
}

pub struct SimulatedClient {
    pub world: &'static World,
    /// Where the last request went.
    pub node: NodeId,
    /// The number of requests without a response, which may still take effect.
    pub timeouts: u64,
    /// How long it waits for a response.
    pub timeout_ms: u64,
    /// The only node that gets its metadata requests and administrative requests.
    pub bootstrap: Option<NodeId>,
    routes: BTreeMap<Destination, NodeId>,
    /// Older metadata is ignored (KIP-320).
    leader_epochs: BTreeMap<PartitionId, i32>,
    connections: BTreeMap<NodeId, Arc<ConnectionContext>>,
    sent_types: BTreeSet<i16>,
}

impl SimulatedClient {
    pub fn new(world: &'static World) -> Self {
        Self {
            world,
            node: -1,
            timeouts: 0,
            timeout_ms: REQUEST_TIMEOUT_MS,
            routes: BTreeMap::new(),
            bootstrap: None,
            leader_epochs: BTreeMap::new(),
            connections: BTreeMap::new(),
            sent_types: BTreeSet::new(),
        }
    }

    /// Sends a request once. After an error from `read`, the client backs off and looks the destination up again.
    pub async fn send<R: Request, T>(
        &mut self,
        to: Destination,
        (version, request): (i16, &R),
        read: impl Fn(R::Response) -> Reply<T>,
    ) -> Reply<T> {
        let node = match self.routes.remove(&to).filter(|_| !chance(self.world.plan.refresh_percent)) {
            Some(node) => Ok(node),
            None => self.look_up(to).await,
        };
        let result = match node {
            Ok(node) => self.exchange(node, version, request).await.and_then(read),
            Err(error) => Err(error),
        };
        match &result {
            Ok(_) => drop(self.routes.insert(to, self.node)),
            Err(error) => {
                trace::note(format_args!("  {} for {to:?} at node {}: {error:?}", R::KEY.name(), self.node));
                sleep_ms(within(5..200)).await;
            }
        }
        result
    }

    /// Repeats a request while its error is retriable.
    pub async fn call<R: Request, T>(
        &mut self,
        to: Destination,
        request: (i16, &R),
        read: impl Fn(R::Response) -> Reply<T>,
    ) -> Reply<T> {
        let deadline_us = after_ms(RETRY_MS);
        loop {
            match self.send(to, request, &read).await {
                Err(error) if is_retriable(error) => {
                    ensure!(
                        now_us() < deadline_us,
                        "{} for {to:?} keeps failing with {error:?}",
                        R::KEY.name()
                    );
                }
                result => return result,
            }
        }
    }

    pub async fn look_up(&mut self, to: Destination) -> Reply<NodeId> {
        let any = self.bootstrap.unwrap_or_else(|| self.world.any_node());
        match to {
            Destination::AnyNode => Ok(any),
            Destination::Node(node) => Ok(node),
            Destination::Leader(partition) => {
                let topic = message!(MetadataRequestTopic { name: Some(partition.topic.name().into()) });
                let request =
                    message!(MetadataRequest { topics: Some(vec![topic]), allow_auto_topic_creation: false });
                let response = self.exchange(any, 12, &request).await?;
                if response.brokers.is_empty() {
                    fail(format_args!("node {any} lists no brokers, which can stall librdkafka"));
                }
                let found = response.topics[0].partitions.get(partition.index as usize);
                let known = self.leader_epochs.entry(partition).or_default();
                if self.world.plan.refresh_percent == 100 {
                    // This client knows of a new leader before the old one does.
                    *known = self.world.state_of(partition).leader_epoch;
                }
                let found = found
                    .filter(|found| found.leader_id > 0 && found.leader_epoch >= *known)
                    .ok_or(ErrorCode::LeaderNotAvailable)?;
                *known = found.leader_epoch;
                Ok(found.leader_id)
            }
            Destination::Group(key) | Destination::Transaction(key) => {
                let key_type = i8::from(matches!(to, Destination::Transaction(_)));
                let response = self
                    .exchange(any, 3, &message!(FindCoordinatorRequest { key: key.into(), key_type }))
                    .await?;
                check(response.error_code).map(|()| response.node_id)
            }
        }
    }

    /// Returns the connection that the next request to a node uses.
    pub fn connect(&mut self, node: NodeId) -> Arc<ConnectionContext> {
        let open = || Arc::new(ConnectionContext::new(address_of(CLIENTS), address_of(node)));
        self.connections.entry(node).or_insert_with(open).clone()
    }

    async fn exchange<R: Request>(&mut self, node: NodeId, version: i16, request: &R) -> Reply<R::Response> {
        self.pipeline(node, version, std::slice::from_ref(request))
            .await
            .map(|mut responses| responses.remove(0))
    }

    /// Sends requests on one connection, without waiting for a response in between.
    pub async fn pipeline<R: Request>(
        &mut self,
        node: NodeId,
        version: i16,
        requests: &[R],
    ) -> Reply<Vec<R::Response>> {
        self.node = node;
        let connection = self.connect(node);
        self.connections.remove(&node);
        let frame = |request| concat(&request_frame(version, 1, None, request)).split_off(4);
        let (machine, context, frames) =
            (self.world.machine(node), connection.clone(), requests.iter().map(frame).collect());
        let delivery = spawn(async move {
            sleep_until(arrival_us(CLIENTS, machine.host)).await;
            let (run, broker) = machine.serving()?;
            let responses = run.call(R::KEY.name(), serve(broker, context, frames)).await??;
            sleep_until(arrival_us(machine.host, CLIENTS)).await;
            Some(responses)
        });
        let Some(Ok(Some(responses))) = timeout(self.timeout_ms, delivery).await else {
            self.timeouts += 1;
            return Err(ErrorCode::NetworkException);
        };
        self.connections.insert(node, connection);
        if self.sent_types.insert(R::KEY.code()) {
            reach(format_args!("request {}", R::KEY.name()));
        }
        let decode = |mut response: Bytes| {
            trace::record(&response);
            let has_tags = R::KEY.is_flexible(version) && R::KEY != ApiKey::ApiVersions;
            R::Response::decode(&mut Reader::new(response.split_off(8 + usize::from(has_tags))), version)
                .or_fail("malformed response")
        };
        Ok(responses.into_iter().map(decode).collect())
    }
}

/// Like a connection, it handles all frames of a read before it waits for the first response. Returns `None` if the
/// node closes the connection because it has not joined.
async fn serve(
    broker: Arc<Broker>,
    connection: Arc<ConnectionContext>,
    frames: Vec<Bytes>,
) -> Option<Vec<Bytes>> {
    while broker.pressured() {
        broker.pressure_relieved().await;
    }
    let connection = broker.connect(connection);
    let (mut outcomes, mut responses) = (Vec::new(), Vec::new());
    for frame in frames {
        let mut outcome = connection.handle(frame);
        while let Outcome::Deferred(next) = outcome {
            broker.end_of_read();
            outcome = next.await;
        }
        outcomes.push(outcome);
    }
    broker.end_of_read();
    for outcome in outcomes {
        responses.push(match outcome {
            Outcome::Ready(response) => concat(&response.chunks),
            Outcome::Pending(response) => concat(&response.await.chunks),
            Outcome::Deferred(_) | Outcome::NoResponse => fail("a request has no response"),
            Outcome::Close(reason) if reason.kind == chronik_broker::NOT_JOINED => return None,
            Outcome::Close(reason) => fail(format_args!("a valid request closes the connection: {reason}")),
        });
    }
    Some(responses)
}

pub fn concat(chunks: &[Chunk]) -> Bytes {
    let mut all = BytesMut::new();
    for chunk in chunks {
        let Chunk::Bytes(bytes) = chunk else { fail("a simulated file has a descriptor") };
        all.extend_from_slice(bytes);
    }
    all.freeze()
}
