//! openraft's calls to other nodes, over a [`Transport`].

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::sync::{Mutex, MutexGuard};
use chronik_base::{CallError, Capacity, Transport};
use chronik_files::Host;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{BasicNode, OptionalSend, RaftNetworkFactory, RaftNetworkV2};

use crate::blocking_work::blocking;
use crate::messages::{PreVote, PreVoteResponse, RaftAppendResponse, RaftMessage, SnapshotPiece, kind};
use crate::reversion::adoptable;
use crate::storage::RaftLogShared;
use crate::types::{Snapshot, SnapshotImage, TypeConfig, Vote, node_id};

/// Bytes of a snapshot in one request.
const PIECE: Capacity = Capacity::new(1 << 20, 64);

/// The timeout for a snapshot chunk. The last one is acknowledged when the snapshot is on the receiver's disk.
const PIECE_TIMEOUT: Duration = Duration::from_secs(10);

/// The timeout for entries, which the receiver fsyncs before it responds. Heartbeats do not wait behind them.
const APPEND_TIMEOUT: Duration = Duration::from_secs(1);

/// The connections to all other nodes.
pub(crate) struct RaftLinks {
    host: Host,
    transport: Arc<dyn Transport>,
    /// The error of the last call to each node.
    problems: Mutex<BTreeMap<u64, String>>,
}

impl RaftLinks {
    pub(crate) fn new(host: Host, transport: Arc<dyn Transport>) -> Self {
        Self { host, transport, problems: Mutex::default() }
    }

    fn problems(&self) -> MutexGuard<'_, BTreeMap<u64, String>> {
        self.problems.lock()
    }

    /// The error of the last call to a node.
    pub(crate) fn problem(&self, node: u64) -> Option<String> {
        self.problems().get(&node).cloned()
    }
}

/// Creates a [`RaftLink`] for each node.
pub(crate) struct Network(pub(crate) Arc<RaftLinks>, pub(crate) Arc<RaftLogShared>);

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = RaftLink;

    async fn new_client(&mut self, target: u64, _node: &BasicNode) -> RaftLink {
        RaftLink { target, links: Arc::clone(&self.0), log: Arc::clone(&self.1) }
    }
}

/// The calls to one node.
pub(crate) struct RaftLink {
    target: u64,
    links: Arc<RaftLinks>,
    log: Arc<RaftLogShared>,
}

type RpcError = RPCError<TypeConfig>;

impl RaftLink {
    async fn call<A: RaftMessage>(
        &self,
        kind: u8,
        payload: Bytes,
        timeout: Duration,
    ) -> Result<A, CallError> {
        let node = node_id(self.target);
        let response = self.links.transport.call(node, kind, payload, timeout).await.and_then(|response| {
            A::decode(response).map_err(|error| CallError::Refused { node, problem: error.to_string() })
        });
        match &response {
            Ok(_) => self.links.problems().remove(&self.target),
            Err(error) => self.links.problems().insert(self.target, error.to_string()),
        };
        response
    }
}

/// openraft backs off after this error.
fn unreachable(error: CallError) -> RpcError {
    RPCError::Unreachable(Unreachable::new(&error))
}

impl RaftNetworkV2<TypeConfig> for RaftLink {
    type SnapshotData = SnapshotImage;

    async fn append_entries(
        &mut self,
        mut rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RpcError> {
        // A voter that was restored from an old copy can elect a leader that has heard of a commit, but lacks the entry.
        // Followers would apply that leader's own entries up to the same index, although they are not committed.
        rpc.leader_commit = rpc.leader_commit.filter(|id| self.log.has(*id));
        let response = self.call(kind::APPEND, rpc.encode(), APPEND_TIMEOUT.max(option.hard_ttl())).await;
        Ok(match response.map_err(unreachable)? {
            RaftAppendResponse::Success => {
                Ok(rpc.entries.last().map(|entry| entry.log_id).or(rpc.prev_log_id))
            }
            RaftAppendResponse::PartialSuccess(last) => Ok(last),
            RaftAppendResponse::Conflict => {
                let invalid = || CallError::Refused {
                    node: node_id(self.target),
                    problem: "it reported a conflict before the first entry".to_owned(),
                };
                Err(AppendError::Conflict {
                    log_id: rpc.prev_log_id.ok_or_else(|| unreachable(invalid()))?,
                    hint: None,
                })
            }
            RaftAppendResponse::HigherVote(vote) => {
                Err(AppendError::HigherVote(adoptable(vote, rpc.vote, self.target)))
            }
        })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let checked = |response: VoteResponse<TypeConfig>| {
            let vote = adoptable(response.vote, rpc.vote, self.target);
            VoteResponse::new(vote, response.last_log_id, response.vote_granted)
        };
        if rpc.leadership_transfer_from.is_some() {
            match self.call(kind::TRANSFER_VOTE, rpc.encode(), option.hard_ttl()).await {
                // Earlier versions know only the plain request.
                Err(CallError::Refused { .. }) => {}
                response => return response.map(checked).map_err(unreachable),
            }
        }
        self.call(kind::VOTE, rpc.encode(), option.hard_ttl()).await.map(checked).map_err(unreachable)
    }

    /// The message has no term, as in earlier versions. A candidate with an old term learns that from the vote.
    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let request = PreVote { last_log_id: rpc.last_log_id }.encode();
        let response = self.call(kind::PRE_VOTE, request, option.hard_ttl()).await;
        let PreVoteResponse { granted } = response.map_err(unreachable)?;
        Ok(VoteResponse::new(Vote::new(0, 0), None, granted))
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RpcError> {
        self.call(kind::TRANSFER, request.encode(), option.hard_ttl()).await.map(Ok).map_err(unreachable)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let image = Arc::clone(&snapshot.snapshot.0);
        let encoded = blocking(&self.links.host, move || Bytes::from(image.encode())).await;
        let bytes = encoded.map_err(|error| StreamingError::Network(NetworkError::new(&error)))?;
        let (length, crc) = (bytes.len() as u64, crc32c::crc32c(&bytes));
        let mut cancel = pin!(cancel);
        // A lost chunk stalls the follower for this long. A large snapshot gets one more second per MiB for its
        // installation.
        let timeout = PIECE_TIMEOUT + Duration::from_secs(length >> 20);
        let mut position = 0;
        loop {
            let end = bytes.len().min(position + PIECE.get());
            let piece = SnapshotPiece {
                vote,
                meta: snapshot.meta.clone(),
                position: position as u64,
                length,
                crc,
                bytes: bytes.slice(position..end),
            };
            let response: Result<SnapshotResponse<TypeConfig>, CallError> = tokio::select! {
                closed = &mut cancel => return Err(StreamingError::Closed(closed)),
                response = self.call(kind::SNAPSHOT, piece.encode(), timeout) => response,
            };
            let response = response.map_err(|error| StreamingError::Unreachable(Unreachable::new(&error)))?;
            position = end;
            if response.vote > vote || position == bytes.len() {
                return Ok(SnapshotResponse { vote: adoptable(response.vote, vote, self.target) });
            }
        }
    }
}
