//! Brings a voter into its quorum after a start: an empty one by [`Formation`], any other by [`Rejoin`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_base::{CallError, NodeId};
use chronik_meta::MetaOffset;
use chronik_raft::RaftNode;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::authority::Authority;
use crate::context::{ProblemCategory, QuorumContext};
use crate::generation::FormationPhase;
use crate::lineage::HistoryClaim;
use crate::message::{
    self, CheckedRequest, CheckedResponse, ProbeResponse, QuorumRole, VoterChange, VoterChangeResponse, kind,
};
use crate::state::formation::{Formation, FormationStep};
use crate::state::rejoin::{Participation, Rejoin, VoterReport};
use crate::submit::Submitter;

/// The pauses between two rounds of probes while the node is in no quorum.
const PAUSES_MS: [u64; 5] = [50, 100, 200, 500, 1000];

/// The pause between two probes of a voter while this node rejoins.
const REJOIN_PAUSE: Duration = Duration::from_millis(100);

/// How often to check whether the listed nodes are voters.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct VoterStartup {
    pub(crate) context: Arc<QuorumContext>,
    pub(crate) authority: Arc<Authority>,
    pub(crate) submitter: Arc<Submitter>,
    pub(crate) raft: RaftNode,
    /// The node has discarded its log for a leader's history. Raft's `min_term` makes it safe to participate
    /// immediately.
    pub(crate) has_min_term: bool,
}

impl VoterStartup {
    pub(crate) async fn run(self) {
        if self.raft.is_initialized() {
            self.rejoin().await;
        } else {
            self.form().await;
        }
        self.take_part();
        self.raft.campaign().await;
        self.context.problems.set_waiting(None);
        self.context.turn();
        if self.authority.read(|state| state.standing.quorum == Some(FormationPhase::TakingIn)) {
            self.watch_listed().await;
        }
        self.authority.change(|state| state.standing.quorum = Some(FormationPhase::Formed));
        self.complete_admission().await;
    }

    /// Repeats the admission if the leader that began it has failed, and the next one sends this node nothing.
    async fn complete_admission(&self) {
        let (context, raft) = (&self.context, &self.raft);
        let mut formation = Formation::new(context.me(), context.cluster_id, &self.authority.listed);
        while !self.is_admitted() {
            sleep(REJOIN_PAUSE).await;
            if raft.leader().is_some() || self.is_admitted() {
                continue;
            }
            sleep(POLL_INTERVAL).await;
            let mut responses = self.probe_all(self.known()).await;
            responses.retain(|_, probed| probed.view.voters.iter().all(|(node, _)| *node != context.me()));
            let done = match formation.on_probes(context.now(), &responses) {
                FormationStep::RequestAdmission(nodes) => {
                    self.request_admission(nodes).await.map(|()| formation.on_admitted(context.now()))
                }
                FormationStep::Register(leader) => self.register(leader).await,
                _ => Ok(()),
            };
            context.problems.set_waiting(done.err());
        }
        context.problems.set_waiting(None);
    }

    /// A vote without a log is no admission. A node with `min_term` gets the log even while its admission removes it.
    fn is_admitted(&self) -> bool {
        let status = self.raft.status();
        if !self.has_min_term {
            return !status.voters.is_empty();
        }
        status.voters.contains_key(&status.node) && !status.changing && self.context.broker_epoch().is_some()
    }

    async fn register(&self, leader: NodeId) -> Result<(), String> {
        let registered = self.submitter.submit_to(leader, self.context.register_command()).await;
        registered.map(drop).map_err(|error| error.to_string())
    }

    fn take_part(&self) {
        self.authority.takes_part.store(true, Ordering::Release);
    }

    fn listed(&self) -> impl Iterator<Item = NodeId> {
        self.authority.listed.iter().map(|(node, _)| *node)
    }

    /// Returns the listed nodes, and those of the metadata that this node has discarded.
    fn known(&self) -> impl Iterator<Item = NodeId> {
        let former = self.authority.former_nodes.iter().map(|(node, _)| *node);
        BTreeSet::from_iter(self.listed().chain(former)).into_iter()
    }

    async fn rejoin(&self) {
        let (context, voters) = (&self.context, self.raft.voters());
        let mut rejoin = Rejoin::new(context.me(), voters.keys().copied().collect());
        let mut probes = JoinSet::new();
        let probe = |probes: &mut JoinSet<_>, node, pause| {
            let (context, authority) = (Arc::clone(context), Arc::clone(&self.authority));
            probes.spawn(async move {
                sleep(pause).await;
                (node, report_of(&context, &authority, node).await)
            });
        };
        let others: BTreeSet<NodeId> =
            voters.into_keys().chain(self.listed()).filter(|node| *node != context.me()).collect();
        for node in others {
            probe(&mut probes, node, Duration::ZERO);
        }
        loop {
            if self.authority.was_called.load(Ordering::Acquire) {
                rejoin.on_called(context.now());
            }
            match rejoin.decide(context.now(), context.image().offset()) {
                Participation::Campaigns => return,
                Participation::Responds => self.take_part(),
                Participation::None => {}
            }
            tokio::select! {
                Some(Ok((node, report))) = probes.join_next() => {
                    rejoin.on_report(node, report);
                    probe(&mut probes, node, REJOIN_PAUSE);
                }
                () = sleep(REJOIN_PAUSE) => {}
            }
        }
    }

    async fn form(&self) {
        let (context, problems) = (&self.context, &self.context.problems);
        let mut formation = Formation::new(context.me(), context.cluster_id, &self.authority.listed);
        if self.has_min_term {
            self.take_part();
        }
        for round in 0.. {
            let mut turns = context.turns.subscribe();
            let responses = self.probe_all(self.known()).await;
            if self.raft.is_initialized() {
                return;
            }
            match formation.on_probes(context.now(), &responses) {
                FormationStep::Begin => {
                    self.take_part();
                    match self.raft.initialize(self.authority.listed.iter().cloned().collect()).await {
                        Ok(()) => return,
                        Err(error) => {
                            problems.set_blocked(&format!("failed to bootstrap the quorum: {error}"))
                        }
                    }
                }
                FormationStep::Vote(why) => {
                    self.take_part();
                    problems.set_waiting(Some(why));
                }
                FormationStep::RequestAdmission(nodes) => match self.request_admission(nodes).await {
                    Ok(()) => {
                        formation.on_admitted(context.now());
                        self.take_part();
                    }
                    Err(why) => self.wait(round, why),
                },
                FormationStep::Register(leader) => {
                    if let Err(why) = self.register(leader).await {
                        self.wait(round, why);
                    }
                }
                FormationStep::Wait(why) => self.wait(round, why),
                FormationStep::Blocked(problem) => problems.set_blocked(&problem),
            }
            let pause = PAUSES_MS.get(round).or(PAUSES_MS.last()).copied().unwrap_or_default();
            tokio::select! {
                () = sleep(Duration::from_millis(pause)) => {}
                _ = turns.changed() => {}
            }
            if self.raft.is_initialized() {
                return;
            }
        }
    }

    /// Short waits are normal, and not logged.
    fn wait(&self, round: usize, why: String) {
        let before = self.context.problems.waiting.lock().replace(why.clone());
        if round == PAUSES_MS.len() || (round > PAUSES_MS.len() && before.as_ref() != Some(&why)) {
            tracing::warn!(reason = %why, "no quorum yet");
        }
    }

    /// Requests admission of this empty node from the nodes of a quorum.
    async fn request_admission(&self, mut nodes: Vec<NodeId>) -> Result<(), String> {
        let (request, mut requested) = (VoterChange::TakeIn(self.context.me()), BTreeSet::new());
        let mut problem = "the quorum currently has no leader".to_owned();
        while let Some(node) = nodes.pop() {
            if !requested.insert(node) {
                continue;
            }
            let call = (kind::MEMBERSHIP, self.context.timing.request);
            match self.authority.request(node, call, |out| request.put(out), VoterChangeResponse::get).await {
                Ok(VoterChangeResponse::Done) => return Ok(()),
                Ok(VoterChangeResponse::NotLeader(leader)) => nodes.extend(leader),
                Ok(VoterChangeResponse::Refused(why)) => problem = why,
                Err(error) => problem = error.to_string(),
            }
        }
        Err(problem)
    }

    /// On a node that bootstrapped the quorum from standalone metadata, reports why listed nodes cannot join, until all
    /// are voters.
    async fn watch_listed(&self) {
        loop {
            let voters = self.raft.voters();
            let responses = self.probe_all(self.listed().filter(|node| !voters.contains_key(node))).await;
            for node in self.listed() {
                self.context.problems.note(
                    node,
                    ProblemCategory::Vote,
                    responses.get(&node).and_then(|probed| self.obstacle(probed)),
                );
            }
            if self.listed().all(|node| voters.contains_key(&node)) {
                return;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Why a listed node cannot join this node's quorum.
    fn obstacle(&self, probed: &ProbeResponse) -> Option<String> {
        if !probed.cluster_id.is_zero() && probed.cluster_id != self.context.cluster() {
            return Some(format!(
                "the node is listed as a voter, but has data of cluster {}, and this is cluster {}: \
                 correct `peers`, or, only if you do not need that node's data, start it with an empty \
                 --data-dir",
                probed.cluster_id,
                self.context.cluster()
            ));
        }
        (probed.role != QuorumRole::Raft)
            .then(|| "the node is listed as a voter, but was not started with `raft-cluster`".to_owned())
    }

    /// Probes nodes concurrently.
    async fn probe_all(&self, nodes: impl Iterator<Item = NodeId>) -> BTreeMap<NodeId, ProbeResponse> {
        let mut calls = JoinSet::new();
        for node in nodes.filter(|node| *node != self.context.me()) {
            let authority = Arc::clone(&self.authority);
            calls.spawn(async move { Some((node, authority.probe(node).await.ok()?)) });
        }
        let mut responses = BTreeMap::new();
        while let Some(joined) = calls.join_next().await {
            responses.extend(joined.ok().flatten());
        }
        responses
    }
}

/// Compares histories with a voter. `None` if it doesn't respond.
async fn report_of(context: &QuorumContext, authority: &Authority, node: NodeId) -> Option<VoterReport> {
    let probed = authority.probe(node).await.ok()?;
    let (offset, conflicts) = if context.image().position().is_none() {
        (offset_of(context, authority, node).await?, false)
    } else {
        let request = message::request(authority.caller(), |_| {});
        match authority.exchange(node, kind::PROBE, request, context.timing.session).await.ok()? {
            CheckedResponse::Served(offset, _) => (offset, false),
            CheckedResponse::Conflict(_) | CheckedResponse::Diverged(_) | CheckedResponse::Replaced => {
                (0, true)
            }
        }
    };
    // A voter of an earlier era will discard its metadata, and its leader doesn't count.
    let is_fenced = chronik_raft::era_of(probed.view.term) < chronik_raft::era_of(authority.term());
    let is_ours = !is_fenced && (probed.cluster_id.is_zero() || probed.cluster_id == context.cluster());
    Some(VoterReport {
        leader: probed.view.leader.filter(|_| is_ours),
        offset: if is_ours { offset } else { 0 },
        conflicts,
    })
}

/// Returns the offset of a voter's metadata, for a node that has no history position to compare: its cluster is new,
/// or not finalized. `None` if the voter doesn't respond.
async fn offset_of(context: &QuorumContext, authority: &Authority, node: NodeId) -> Option<MetaOffset> {
    let payload = message::request(authority.caller(), |_| {});
    let checked = CheckedRequest { claim: HistoryClaim::NEUTRAL, kind: kind::PROBE, payload };
    let request = message::request(authority.caller(), |out| checked.put(out));
    match context.call(node, kind::CHECKED, request, context.timing.session).await {
        Ok(response) => match message::read(response, CheckedResponse::get) {
            Ok(CheckedResponse::Served(offset, _)) => Some(offset),
            _ => None,
        },
        // Versions before 0.2.0 lack this call.
        Err(CallError::Refused { .. }) => Some(0),
        Err(_) => None,
    }
}
