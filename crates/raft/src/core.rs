//! The shared state of a running node, and the handlers for other nodes' calls.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::NodeId;
use chronik_base::sync::Mutex;
use chronik_meta::Image;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::{
    AppendEntriesRequest, AppendError, SnapshotResponse, TransferLeaderRequest, VoteRequest,
};
use openraft::{EntryPayload, Instant as _, ServerState};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::blocking_work::blocking;
use crate::leadership::Leadership;
use crate::machine::{MachineShared, Raft};
use crate::messages::{PreVote, PreVoteResponse, RaftAppendResponse, RaftMessage, SnapshotPiece, kind};
use crate::network::RaftLinks;
use crate::options::Timing;
use crate::reversion::{contradicts, era_of};
use crate::storage::{LogStore, RaftLogShared, SnapshotFile};
use crate::types::{
    LogId, Metrics, Snapshot, SnapshotImage, SnapshotMeta, TypeConfig, Vote, count, node_id, raft_id,
};

/// How long to wait for the files to close: an fsync may hang on a broken disk.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long an in-flight write may take at shutdown. On a full disk it would wait for space.
const WRITE_WAIT: Duration = Duration::from_secs(1);

/// The shared state of a running node.
pub(crate) struct Core {
    pub(crate) me: u64,
    pub(crate) timing: Timing,
    pub(crate) raft: Raft,
    pub(crate) links: Arc<RaftLinks>,
    pub(crate) machine: Arc<MachineShared>,
    pub(crate) log: Arc<RaftLogShared>,
    pub(crate) log_store: LogStore,
    pub(crate) snapshots: SnapshotFile,
    /// The time of the last contact with the leader, or of this node's election.
    pub(crate) last_contact: Mutex<Option<Instant>>,
    pub(crate) leadership: watch::Sender<Leadership>,
    /// Times that this node was elected.
    pub(crate) elected: AtomicU64,
    pub(crate) campaigns: AtomicBool,
    pub(crate) min_term: u64,
    pub(crate) closing: AtomicBool,
    pub(crate) incoming: Mutex<Option<Incoming>>,
}

/// A snapshot that is being received.
pub(crate) struct Incoming {
    from: NodeId,
    vote: Vote,
    meta: SnapshotMeta,
    bytes: Vec<u8>,
}

impl Core {
    /// Stops openraft and the log thread, and waits until the files are closed.
    pub(crate) async fn stop(&self) {
        let mut library = pin!(self.raft.shutdown());
        let mut ended = timeout(WRITE_WAIT, library.as_mut()).await;
        // It may still be waiting for a write that is blocked on a full disk. Make that write fail now.
        self.log_store.stop();
        if ended.is_err() {
            ended = timeout(CLOSE_TIMEOUT, library.as_mut()).await;
        }
        match ended {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(%error, "Raft stopped with an error"),
            Err(_) => tracing::warn!("Raft is still waiting for the disk; continuing shutdown without it"),
        }
        let began = Instant::now();
        while !self.snapshots.is_closed() && began.elapsed() < CLOSE_TIMEOUT {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    /// Returns openraft's metrics for this node.
    pub(crate) fn metrics(&self) -> Metrics {
        self.with_metrics(Clone::clone)
    }

    /// Reads the metrics without copying them.
    pub(crate) fn with_metrics<T>(&self, read: impl FnOnce(&Metrics) -> T) -> T {
        read(&self.raft.metrics().borrow_watched())
    }

    /// Returns the reason why openraft has stopped, if it has.
    pub(crate) fn stopped(metrics: &Metrics) -> Option<String> {
        metrics.running_state.as_ref().err().map(ToString::to_string)
    }

    pub(crate) fn record_contact(&self) {
        *self.last_contact.lock() = Some(Instant::now());
    }

    pub(crate) fn contact_ago(&self) -> Option<Duration> {
        self.last_contact.lock().map(|at| at.elapsed())
    }

    /// True if this node leads, and a majority has confirmed that within the lease.
    pub(crate) fn has_majority(&self, metrics: &Metrics) -> bool {
        // Allow for clock drift.
        let lease = self.timing.lease * 9 / 10;
        let is_alone = || metrics.membership_config.voter_ids().eq([self.me]);
        metrics.state == ServerState::Leader
            && (metrics.last_quorum_acked.is_some_and(|at| at.elapsed() < lease) || is_alone())
    }

    /// [`Core::has_majority`], and this node has applied everything that earlier leaders acknowledged.
    pub(crate) fn is_serving(&self, metrics: &Metrics) -> bool {
        metrics.running_state.is_ok()
            && !self.closing.load(Ordering::Relaxed)
            && self.leadership.borrow().diverged_from.is_none()
            && metrics.last_applied.is_some_and(|id| id.leader_id == metrics.vote.leader_id)
            && self.has_majority(metrics)
    }

    /// The leader, as far as this node knows. `None` while the leader is silent, or while this node leads
    /// without a majority.
    pub(crate) fn leader(&self, metrics: &Metrics) -> Option<NodeId> {
        let leader = metrics.current_leader?;
        let has_contact = || self.contact_ago().is_some_and(|ago| ago <= self.timing.lease * 3 / 2);
        let is_running = metrics.running_state.is_ok() && !self.closing.load(Ordering::Relaxed);
        (is_running && (self.has_majority(metrics) || has_contact())).then(|| node_id(leader))
    }

    /// Responds to a call of another node.
    pub(crate) async fn respond(&self, from: NodeId, kind: u8, payload: Bytes) -> Result<Bytes, String> {
        let unreadable = |error: chronik_meta::CodecError| {
            format!("cannot decode a Raft message (kind {kind}) from node {from}: {error}")
        };
        if self.leadership.borrow().diverged_from.is_some() {
            return Err(self.diverged_text());
        }
        match kind {
            kind::VOTE | kind::TRANSFER_VOTE => {
                let mut request = VoteRequest::decode(payload).map_err(unreadable)?;
                // The message does not name the leader that hands over, so it counts as from the current one.
                request.leadership_transfer_from = self.log.vote().filter(|_| kind == kind::TRANSFER_VOTE);
                self.check_era(from, &request.vote)?;
                if !self.is_electable(request.last_log_id) {
                    return Err(self.diverged_text());
                }
                Ok(self.raft.vote(request).await.map_err(|error| error.to_string())?.encode())
            }
            kind::APPEND => self.on_append(from, RaftMessage::decode(payload).map_err(unreadable)?).await,
            kind::SNAPSHOT => self.on_piece(from, RaftMessage::decode(payload).map_err(unreadable)?).await,
            kind::PRE_VOTE => {
                let PreVote { last_log_id } = RaftMessage::decode(payload).map_err(unreadable)?;
                let request = VoteRequest::new(Vote::new(u64::MAX, raft_id(from)), last_log_id);
                let response = self.raft.pre_vote(request).await.map_err(|error| error.to_string())?;
                Ok(PreVoteResponse { granted: response.vote_granted && self.is_electable(last_log_id) }
                    .encode())
            }
            kind::TRANSFER => {
                let request = TransferLeaderRequest::decode(payload).map_err(unreadable)?;
                let done =
                    self.raft.handle_transfer_leader(request).await.map_err(|error| error.to_string())?;
                done.map(|()| ().encode()).map_err(|error| error.to_string())
            }
            kind => Err(format!("kind {kind} is not a Raft request")),
        }
    }

    fn diverged_text(&self) -> String {
        format!(
            "the metadata of node {} is from another history; the node will discard it and rejoin",
            self.me
        )
    }

    /// Takes this node out of the quorum, because its log is from another history.
    pub(crate) fn diverge(&self, term: u64) -> String {
        self.leadership.send_modify(|leadership| leadership.diverged_from = Some(term));
        self.allow_elections();
        self.diverged_text()
    }

    /// Whether a log that ends with `last` may be elected: see [`RaftOptions::min_term`](crate::RaftOptions).
    fn is_electable(&self, last: Option<LogId>) -> bool {
        last.map_or(0, |id| id.leader_id.term) >= self.min_term
    }

    /// Sets whether openraft may start elections on this node, and returns that.
    pub(crate) fn allow_elections(&self) -> bool {
        let is_allowed = self.campaigns.load(Ordering::Relaxed)
            && self.leadership.borrow().diverged_from.is_none()
            && self.is_electable(self.log.last());
        self.raft.runtime_config().elect(is_allowed);
        is_allowed
    }

    /// Rejects a message of another era. openraft would just adopt the higher term.
    fn check_era(&self, from: NodeId, vote: &Vote) -> Result<(), String> {
        let (own, theirs) =
            (era_of(self.with_metrics(|metrics| metrics.current_term)), era_of(vote.leader_id.term));
        if theirs < own {
            Err(format!("node {from} belongs to a quorum that `chronik cluster recover` has replaced"))
        } else if theirs > own && self.log.last().is_some() {
            Err(self.diverge(vote.leader_id.term))
        } else {
            Ok(())
        }
    }

    /// Checks a message of a leader, whose log has the entries `ids`. False if the leader is outdated.
    fn check_leader(
        &self,
        from: NodeId,
        vote: &Vote,
        mut ids: impl Iterator<Item = LogId>,
    ) -> Result<bool, String> {
        self.check_era(from, vote)?;
        if vote.leader_id.term < self.min_term {
            return Err(self.diverged_text());
        }
        // In this order: a later leader sets the vote before it commits anything.
        let committed = self.log.committed().max(self.snapshots.last_log_id());
        let own = self.log.vote().unwrap_or_else(|| Vote::new(0, 0));
        let is_current = *vote >= own && committed.is_none_or(|id| vote.leader_id >= id.leader_id);
        if let Some(committed) = committed.filter(|_| is_current)
            && ids.any(|theirs| contradicts(committed, self.log.id_at(theirs.index), theirs))
        {
            return Err(self.diverge(vote.leader_id.term));
        }
        if is_current {
            self.record_contact();
        }
        Ok(is_current)
    }

    async fn on_append(
        &self,
        from: NodeId,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> Result<Bytes, String> {
        // An entry that cannot be decoded must not enter the log: applying it would stop this node permanently.
        for entry in &request.entries {
            if let EntryPayload::Normal(payload) = &entry.payload {
                payload.content().map_err(|error| format!("entry {}: {error}", entry.log_id.index))?;
            }
        }
        let ids = request.prev_log_id.into_iter().chain(request.entries.iter().map(|entry| entry.log_id));
        self.check_leader(from, &request.vote, ids)?;
        let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
        let response = match self.raft.append_entries(request).await.map_err(|error| error.to_string())? {
            Ok(accepted) if accepted == last => RaftAppendResponse::Success,
            Ok(accepted) => RaftAppendResponse::PartialSuccess(accepted),
            Err(AppendError::Conflict { log_id: _, hint: _ }) => RaftAppendResponse::Conflict,
            Err(AppendError::HigherVote(vote)) => RaftAppendResponse::HigherVote(vote),
        };
        Ok(response.encode())
    }

    async fn on_piece(&self, from: NodeId, piece: SnapshotPiece) -> Result<Bytes, String> {
        let (vote, crc) = (piece.vote, piece.crc);
        if !self.check_leader(from, &vote, piece.meta.last_log_id.into_iter())? {
            return Ok(
                SnapshotResponse::<TypeConfig> { vote: self.with_metrics(|metrics| metrics.vote) }.encode()
            );
        }
        let Some(whole) = self.collect(from, piece)? else {
            return Ok(SnapshotResponse::<TypeConfig> { vote }.encode());
        };
        let decode = move || {
            if crc32c::crc32c(&whole.bytes) != crc {
                return Err("snapshot CRC mismatch: resend the snapshot".to_owned());
            }
            let image = Image::decode(&whole.bytes)
                .map_err(|error| format!("cannot decode the snapshot image: {error}"))?;
            Ok((whole.meta, image))
        };
        let (meta, image) =
            blocking(self.snapshots.host(), decode).await.map_err(|error| error.to_string())??;
        tracing::info!(
            from,
            entries = count(meta.last_log_id.map(|id| id.index)),
            "received metadata snapshot"
        );
        let snapshot = Snapshot { meta, snapshot: SnapshotImage(Arc::new(image)) };
        let installed = self.raft.install_full_snapshot(vote, snapshot).await;
        installed.map(|response| response.encode()).map_err(|error| error.to_string())
    }

    /// Adds a chunk. Returns the snapshot when it is complete.
    fn collect(&self, from: NodeId, piece: SnapshotPiece) -> Result<Option<Incoming>, String> {
        let mut incoming = self.incoming.lock();
        if piece.position == 0 {
            let bytes = Vec::new();
            *incoming = Some(Incoming { from, vote: piece.vote, meta: piece.meta.clone(), bytes });
        }
        let fits = incoming.as_ref().is_some_and(|have| {
            have.from == from
                && have.vote == piece.vote
                && have.meta == piece.meta
                && have.bytes.len() as u64 == piece.position
        });
        if !fits {
            return Err(format!(
                "the snapshot chunk at byte {} is out of sequence: resend from the beginning",
                piece.position
            ));
        }
        if let Some(have) = incoming.as_mut() {
            have.bytes.extend_from_slice(&piece.bytes);
            if (have.bytes.len() as u64) < piece.length {
                return Ok(None);
            }
        }
        Ok(incoming.take())
    }
}
