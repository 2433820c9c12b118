//! This node's view of the metadata leadership, and the requests to other nodes that carry that view.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::sync::Mutex;
use chronik_base::{CallError, CodecError, NodeId, Uuid};
use chronik_meta::{Image, MetaHandle, MetaOffset};
use chronik_raft::{RaftNode, era_of};
use chronik_tasks::block_in_place;

use crate::address::registered_at;
use crate::context::QuorumContext;
use crate::divergence;
use crate::lineage::HistoryClaim;
use crate::message::{
    self, CheckedRequest, CheckedResponse, LeaderView, ProbeResponse, QuorumRole, RequestOrigin, kind,
};
use crate::options::Restart;
use crate::state::promotion::{Deposed, Promotion};
use crate::wire::{MessageReader, MessageWriter};

/// The storage backend of the metadata.
pub(crate) enum Store {
    /// The node's local store: the node is the only voter, or an observer.
    Local(MetaHandle),
    /// A Raft quorum that this node belongs to, or will belong to.
    Raft(RaftNode),
}

/// The recent leaders.
#[derive(Debug, Default)]
pub(crate) struct Leaders {
    /// The last two leaders known to this node.
    pub(crate) last: [Option<NodeId>; 2],
    /// The leader that another voter reported while this node had contact with none.
    pub(crate) reported_leader: Option<NodeId>,
    /// Since when no leader is known, on the monotonic clock in milliseconds.
    pub(crate) none_since: Option<u64>,
}

/// The owner of the store and of [`Promotion`].
pub(crate) struct Authority {
    context: Arc<QuorumContext>,
    pub(crate) store: Store,
    /// The voters that this node was started with.
    pub(crate) listed: Vec<(NodeId, String)>,
    /// The nodes in the metadata that this start discarded. They are the only known nodes until new metadata arrives.
    pub(crate) former_nodes: Vec<(NodeId, String)>,
    state: Mutex<Promotion>,
    /// Held while the state changes, first on disk and then in memory. Readers do not wait for the disk.
    changing: Mutex<()>,
    pub(crate) leaders: Mutex<Leaders>,
    /// Whether this voter responds to Raft's calls.
    pub(crate) takes_part: AtomicBool,
    /// Whether this voter has rejected a Raft call.
    pub(crate) was_called: AtomicBool,
    is_diverged: AtomicBool,
}

impl Authority {
    pub(crate) fn new(
        context: Arc<QuorumContext>,
        store: Store,
        listed: Vec<(NodeId, String)>,
        former_nodes: Vec<(NodeId, String)>,
        state: Promotion,
    ) -> Self {
        Self {
            context,
            store,
            listed,
            former_nodes,
            state: Mutex::new(state),
            changing: Mutex::default(),
            leaders: Mutex::default(),
            takes_part: AtomicBool::new(false),
            was_called: AtomicBool::new(false),
            is_diverged: AtomicBool::new(false),
        }
    }

    pub(crate) fn raft(&self) -> Option<&RaftNode> {
        match &self.store {
            Store::Raft(raft) => Some(raft),
            Store::Local(_) => None,
        }
    }

    pub(crate) fn read<T>(&self, read: impl FnOnce(&Promotion) -> T) -> T {
        read(&self.state.lock())
    }

    /// Changes the state, and wakes the tasks that wait for a change.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut Promotion) -> T) -> T {
        let _alone = self.changing.try_lock().unwrap_or_else(|| block_in_place(|| self.changing.lock()));
        let before = self.read(Clone::clone);
        let mut state = before.clone();
        let result = change(&mut state);
        if state == before {
            return result;
        }
        if state.standing != before.standing
            && let Err(error) = block_in_place(|| state.standing.write(&self.context.data_dir))
        {
            tracing::error!(%error, "failed to persist the voter set");
        }
        let (leader, was_promoted) = (state.view.leader, state.role != before.role);
        *self.state.lock() = state;
        if leader != before.view.leader || was_promoted {
            self.leaders.lock().none_since = self.leader().is_none().then(|| self.context.now());
        }
        self.context.turn();
        result
    }

    pub(crate) fn role(&self) -> QuorumRole {
        self.read(|state| state.role)
    }

    /// Whether this node is the metadata leader now.
    pub(crate) fn is_leader(&self) -> bool {
        self.raft().map_or_else(|| self.role() == QuorumRole::Voter, RaftNode::is_leader)
    }

    /// The metadata leader, as far as this node knows.
    pub(crate) fn leader(&self) -> Option<NodeId> {
        let of_state = |state: &Promotion| {
            if state.role == QuorumRole::Voter { Some(self.context.me()) } else { state.view.leader }
        };
        self.raft().map_or_else(|| self.read(of_state), RaftNode::leader)
    }

    /// The leader, if it is another node.
    pub(crate) fn other_leader(&self) -> Option<NodeId> {
        self.leader().filter(|leader| *leader != self.context.me())
    }

    /// Raft's term; with one voter, its generation.
    pub(crate) fn term(&self) -> u64 {
        self.raft().map_or_else(|| self.read(|state| state.standing.generation), RaftNode::term)
    }

    /// This node's view of the metadata leader, for other nodes.
    pub(crate) fn view(&self) -> LeaderView {
        let (role, generation) = self.read(|state| (state.role, state.standing.generation));
        let Some(raft) = self.raft() else {
            if role == QuorumRole::Observer {
                return self.read(|state| state.view.clone());
            }
            let me = self.context.me();
            return LeaderView {
                leader: Some(me),
                term: generation,
                generation,
                voters: vec![(me, self.context.address())],
            };
        };
        let (mut voters, image): (Vec<_>, _) = (raft.voters().into_iter().collect(), self.context.image());
        if voters.is_empty() {
            voters.clone_from(&self.listed);
        }
        // Raft stores the addresses that the nodes had when they became voters.
        for (node, address) in &mut voters {
            if let Some(registered) = registered_at(&image, *node) {
                *address = registered;
            }
        }
        LeaderView { leader: raft.leader(), term: raft.term(), generation, voters }
    }

    /// The store's own image. On the leader it can be ahead of the published one.
    pub(crate) fn stored_image(&self) -> Arc<Image> {
        match &self.store {
            Store::Raft(raft) => raft.image(),
            Store::Local(handle) => handle.image(),
        }
    }

    /// On the leader, returns the offset of the last change that any node may have seen. Returns `None` if this node
    /// cannot confirm its leadership.
    pub(crate) async fn decided(&self) -> Option<MetaOffset> {
        match &self.store {
            Store::Raft(raft) => raft.decided().await.ok(),
            Store::Local(handle) => self.is_leader().then(|| handle.image().offset()),
        }
    }

    pub(crate) fn caller(&self) -> RequestOrigin {
        RequestOrigin {
            cluster_id: self.context.cluster(),
            generation: self.read(|state| state.standing.generation),
        }
    }

    /// Records, on an observer, a new leader or that none of its sources responds.
    pub(crate) fn observe_leader(&self, leader: Option<NodeId>) {
        self.change(|state| state.on_leader(leader));
    }

    /// Records a voter of a later generation.
    pub(crate) fn observe_generation(&self, voter: NodeId, caller: RequestOrigin) {
        let own = self.caller();
        if caller.cluster_id.is_zero()
            || caller.cluster_id != own.cluster_id
            || caller.generation <= own.generation
        {
            return;
        }
        self.change(|state| match (state.on_generation(voter, caller.generation), &self.store) {
            (Deposed::ThisNode, Store::Local(store)) => {
                store.follow();
                tracing::warn!(node = voter, generation = caller.generation, own_generation = own.generation, "another node was promoted while this node was unavailable; stepping down to follower and discarding unreplicated metadata changes");
            }
            // Calls to the earlier voter need not wait for a response.
            (Deposed::Other(node), _) => self.context.connections.lose(node),
            _ => {}
        });
    }

    /// Calls a node, and reads its response. The call fails if the two have different histories.
    pub(crate) async fn request<T>(
        &self,
        to: NodeId,
        (kind, timeout): (u8, Duration),
        put: impl FnOnce(&mut MessageWriter),
        get: impl FnOnce(&mut MessageReader) -> Result<T, CodecError>,
    ) -> Result<T, CallError> {
        let payload = message::request(self.caller(), put);
        let problem = match self.exchange(to, kind, payload, timeout).await? {
            CheckedResponse::Served(_, response) => {
                return message::read(response, get).map_err(|error| unreadable(to, &error));
            }
            CheckedResponse::Conflict(leader) => {
                self.observe_leader(leader.or(self.leader()));
                "its metadata is from another history"
            }
            CheckedResponse::Diverged(_) | CheckedResponse::Replaced => "this node's metadata is outdated",
        };
        Err(CallError::Refused { node: to, problem: problem.to_owned() })
    }

    /// Sends a request with this node's history position, and acts on the result of the comparison.
    pub(crate) async fn exchange(
        &self,
        to: NodeId,
        kind: u8,
        payload: Bytes,
        timeout: Duration,
    ) -> Result<CheckedResponse, CallError> {
        let (context, (role, generation)) =
            (&self.context, self.read(|state| (state.role, state.standing.data)));
        let claim =
            HistoryClaim::of(&context.image(), generation, context.me(), context.registration.directory);
        let Some(claim) = claim.filter(|_| role != QuorumRole::Voter) else {
            return Ok(CheckedResponse::Served(0, context.call(to, kind, payload, timeout).await?));
        };
        let checked = message::request(self.caller(), |out| CheckedRequest { claim, kind, payload }.put(out));
        let response = context.call(to, kind::CHECKED, checked, timeout).await?;
        let verdict =
            message::read(response, CheckedResponse::get).map_err(|error| unreadable(to, &error))?;
        match verdict {
            // This node may have been elected or promoted since.
            _ if self.is_leader() => {}
            CheckedResponse::Diverged(term) => {
                self.diverge(Some(term), &format!("node {to} leads the cluster with a different history"))
            }
            CheckedResponse::Replaced => {
                self.diverge(None, "another data directory has since registered with this node's id")
            }
            CheckedResponse::Served(..) | CheckedResponse::Conflict(_) => {}
        }
        Ok(verdict)
    }

    /// Probes a node for its identity. A voter also learns whether its quorum was replaced by a recovery.
    pub(crate) async fn probe(&self, node: NodeId) -> Result<ProbeResponse, String> {
        let call = self.context.call(
            node,
            kind::PROBE,
            message::request(self.caller(), |_| {}),
            self.context.timing.session,
        );
        let probed = message::read(call.await.map_err(|error| error.to_string())?, ProbeResponse::get);
        let probed = probed.map_err(|error| unreadable(node, &error).to_string())?;
        self.observe_term(node, probed.cluster_id, probed.view.term);
        Ok(probed)
    }

    /// Records that `node` is in `term`. A voter of an earlier era has been replaced by a recovery.
    pub(crate) fn observe_term(&self, node: NodeId, cluster_id: Uuid, term: u64) {
        let is_replaced = |raft: &RaftNode| raft.is_initialized() && era_of(term) > era_of(raft.term());
        if cluster_id == self.context.cluster() && self.raft().is_some_and(is_replaced) {
            // The term may be a candidate's. Every log of the era has an entry of the recovery.
            let era_start = term - chronik_raft::term_in_era(term);
            self.diverge(
                Some(era_start),
                &format!("node {node} belongs to a quorum that `chronik cluster recover` has rebuilt"),
            );
        }
    }

    pub(crate) fn is_diverged(&self) -> bool {
        self.is_diverged.load(Ordering::Acquire)
    }

    /// Makes the node restart and discard its metadata. `term` is that of the leader whose history replaces it.
    pub(crate) fn diverge(&self, term: Option<u64>, cause: &str) {
        if self.is_diverged.swap(true, Ordering::AcqRel) {
            return;
        }
        if let Some(raft) = self.raft() {
            raft.diverge(term.unwrap_or_default());
        }
        let context = &self.context;
        let problem = format!("this node's metadata has diverged from the cluster because {cause}");
        match block_in_place(|| divergence::mark(&context.data_dir, term, &context.image())) {
            Ok(()) => {
                context.problems.set_fatal(&format!("{problem}: discarding it, restarting and rejoining"));
                (context.on_restart)(Restart::Rejoin);
            }
            Err(error) => context.problems.set_fatal(&format!(
                "{problem}, and cannot be discarded ({error}): repair the disk and restart the node"
            )),
        }
    }

    /// Notifies the other components when the Raft leader changes.
    pub(crate) async fn watch_raft(self: Arc<Self>) {
        let Some(raft) = self.raft() else { return };
        let mut leadership = raft.watch();
        loop {
            let now = *leadership.borrow_and_update();
            if let Some(term) = now.diverged_from {
                self.diverge(Some(term), "the leader's log lacks entries that were committed on this node");
            }
            {
                let mut leaders = self.leaders.lock();
                leaders.none_since =
                    now.leader.is_none().then(|| leaders.none_since.unwrap_or(self.context.now()));
                if let [last, _] = leaders.last
                    && now.leader.is_some()
                    && now.leader != last
                {
                    leaders.last = [now.leader, last];
                }
            }
            self.context.turn();
            if leadership.changed().await.is_err() {
                return;
            }
        }
    }
}

/// The node has served the call, so the outcome counts as unknown.
fn unreadable(node: NodeId, error: &CodecError) -> CallError {
    CallError::Disconnected { node, problem: format!("cannot decode the response: {error}") }
}

#[cfg(test)]
mod tests {
    use tokio::time::{sleep, timeout};

    use super::*;
    use crate::options::QuorumMode;
    use crate::testing;

    /// Lets the tasks find no leader, and ends that without waking them. That is what they see if Raft's lease lapses
    /// between two of its ticks.
    async fn lapse_until(authority: &Authority, has_resumed: impl Fn() -> bool) {
        let before = authority.read(Clone::clone);
        authority.state.lock().role = QuorumRole::Observer;
        authority.state.lock().view.leader = None;
        authority.context.turn();
        sleep(Duration::from_millis(50)).await;
        authority.context.presence.last_response_ms.store(0, Ordering::Release);
        assert!(!has_resumed());
        *authority.state.lock() = before;
        let resumed = async {
            while !has_resumed() {
                sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(Duration::from_secs(20), resumed).await.unwrap();
    }

    #[tokio::test]
    async fn heartbeats_resume_after_an_unannounced_lapse() {
        let (quorum, _folder) = testing::node(QuorumMode::Single).await;
        let presence = &quorum.parts.context.presence;
        lapse_until(&quorum.parts.authority, || presence.last_response_ms.load(Ordering::Acquire) > 0).await;
        quorum.close().await;
    }

    #[tokio::test]
    async fn the_controller_resumes_after_an_unannounced_lapse() {
        let (quorum, _folder) = testing::node(QuorumMode::Single).await;
        // This ends the heartbeats, which would wake it. A cluster without an id has none.
        quorum.parts.authority.is_diverged.store(true, Ordering::Release);
        lapse_until(&quorum.parts.authority, || quorum.parts.controller.leading.lock().is_some()).await;
        quorum.close().await;
    }
}
