//! Routes other nodes' calls and connection events to the components of a quorum.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use chronik_base::{CodecError, NodeId};
use chronik_identity::HistoryComparison;
use chronik_raft::RaftNode;

use crate::address::registered_at;
use crate::components::QuorumComponents;
use crate::context::ProblemCategory;
use crate::guard;
use crate::image_comparison::{self, ImageClaim};
use crate::join::{Invitation, JoinRequest};
use crate::lineage::HistoryClaim;
use crate::message::{
    self, CheckedRequest, CheckedResponse, HeartbeatMessage, MetadataFetch, ProbeResponse, QuorumRole,
    RequestOrigin, Submit, Submitted, VoterChange, kind,
};
use crate::options::{ConnectionEvent, Restart};
use crate::promote;
use crate::wire::{MessageReader, voter_addresses};

/// The maximum number of probes sent to a newly connected node until it responds.
const GREETINGS: usize = 20;

impl QuorumComponents {
    /// Responds to a call of the kinds 1 to 31.
    ///
    /// # Errors
    /// A message for the other node's operator.
    pub(crate) async fn dispatch(&self, from: NodeId, what: u8, payload: Bytes) -> Result<Bytes, String> {
        match what {
            1..=15 => self.on_raft(from, what, payload).await,
            kind::CHECKED => {
                let (caller, input) = message::open(payload).map_err(bad)?;
                Ok(self.on_checked(from, caller, whole(input, CheckedRequest::get)?).await?.encode())
            }
            _ => self.serve(from, what, payload).await,
        }
    }

    async fn on_raft(&self, from: NodeId, what: u8, payload: Bytes) -> Result<Bytes, String> {
        let (context, me) = (&self.context, self.context.me());
        let raft =
            self.authority.raft().ok_or_else(|| format!("node {me} is not a voter of a Raft quorum"))?;
        let payload = guard::check(context.cluster(), from, payload).inspect_err(|problem| {
            context.problems.note(from, ProblemCategory::Calls, Some(problem.clone()))
        })?;
        if self.authority.takes_part.load(Ordering::Acquire) {
            return raft.handle(from, what, payload).await;
        }
        // The caller may be the node that this one is waiting for, so re-check.
        self.authority.was_called.store(true, Ordering::Release);
        context.turn();
        let why = if raft.is_initialized() {
            "is still comparing its metadata with the other voters"
        } else {
            "is empty and has not been admitted yet"
        };
        Err(format!("node {me} {why}"))
    }

    async fn on_checked(
        &self,
        from: NodeId,
        caller: RequestOrigin,
        CheckedRequest { claim, kind, payload }: CheckedRequest,
    ) -> Result<CheckedResponse, String> {
        let is_ours = caller.cluster_id == self.context.image().cluster_id();
        if is_ours {
            // A caller that is ahead is judged once this node has applied as much. That must not cost it its session.
            let is_urgent = kind == kind::HEARTBEAT && claim.position.offset > self.context.image().offset();
            let verdict = tokio::select! {
                biased;
                verdict = self.judge(from, &claim) => verdict,
                () = tokio::time::sleep(self.context.timing.session / 4), if is_urgent => {
                    Some(self.extend_session(from, payload.clone())?)
                }
            };
            if let Some(verdict) = verdict {
                return Ok(verdict);
            }
        }
        let response = self.serve(from, kind, payload).await?;
        // While a fetch waits, this node may reach the caller's offset through a different history.
        if is_ours
            && kind == kind::FETCH_METADATA
            && let Some(verdict) = self.judge(from, &claim).await
        {
            return Ok(verdict);
        }
        Ok(CheckedResponse::Served(self.context.image().offset(), response))
    }

    /// Serves the heartbeat of a broker whose history is not verified. It does not unfence the broker.
    fn extend_session(&self, from: NodeId, payload: Bytes) -> Result<CheckedResponse, String> {
        let (_, input) = message::open(payload).map_err(bad)?;
        let heartbeat = HeartbeatMessage { ready: false, ..whole(input, HeartbeatMessage::get)? };
        let reply = self.controller.on_heartbeat(from, heartbeat);
        Ok(CheckedResponse::Served(self.context.image().offset(), reply.encode()))
    }

    /// Returns the reason for not serving a caller, if there is one.
    async fn judge(&self, from: NodeId, claim: &HistoryClaim) -> Option<CheckedResponse> {
        let authority = &self.authority;
        let generation = authority.read(|state| state.is_settled().then_some(state.standing.data))?;
        let finding = claim.judge(from, &self.context.image(), generation);
        match finding {
            HistoryComparison::Consistent => return None,
            HistoryComparison::Replaced => return Some(CheckedResponse::Replaced),
            HistoryComparison::Ahead | HistoryComparison::Conflict => {}
        }
        let term = authority.term();
        if authority.decided().await.is_none() {
            return (finding == HistoryComparison::Conflict)
                .then(|| CheckedResponse::Conflict(authority.leader()));
        }
        // This node has everything that was committed before the claim was made.
        let is_diverged = matches!(
            claim.judge(from, &authority.stored_image(), generation),
            HistoryComparison::Ahead | HistoryComparison::Conflict
        );
        if is_diverged {
            tracing::warn!(
                node = from,
                "node has metadata from another history; instructing it to discard its metadata"
            );
        }
        is_diverged.then_some(CheckedResponse::Diverged(term))
    }

    async fn serve(&self, from: NodeId, what: u8, payload: Bytes) -> Result<Bytes, String> {
        let (caller, mut input) = message::open(payload).map_err(bad)?;
        match what {
            kind::JOIN => {
                let request = JoinRequest::get(caller, input).map_err(bad)?;
                return self.registrar.join(request).await.map(|joined| joined.encode());
            }
            kind::INVITE => {
                let invitation = Invitation::get(caller, input).map_err(bad)?;
                return Ok(self.registrar.on_invite(invitation).encode());
            }
            kind::PROBE => {
                input.finish().map_err(bad)?;
                self.authority.observe_generation(from, caller);
                return Ok(self.probed().encode());
            }
            _ => {}
        }
        if let Err(problem) = self.check_caller(from, caller) {
            return match what {
                // An observer of another cluster gets this cluster's id, so that it can report the mismatch.
                kind::FETCH_METADATA => Ok(self.publisher.foreign().encode()),
                _ => Err(problem),
            };
        }
        match what {
            kind::SUBMIT => {
                let submit = whole(input, Submit::get)?;
                if submit.commands.iter().any(|command| self.controller.defers(command)) {
                    return Ok(Submitted::NotLeader(self.authority.other_leader()).encode());
                }
                Ok(self.submitter.on_submit(from, submit).await.encode())
            }
            kind::HEARTBEAT => {
                let heartbeat = whole(input, HeartbeatMessage::get)?;
                Ok(self.controller.on_heartbeat(from, heartbeat).encode())
            }
            kind::FETCH_METADATA => {
                let fetch = whole(input, MetadataFetch::get)?;
                Ok(self.publisher.on_fetch(from, fetch).await.encode())
            }
            kind::COMPARE_IMAGE => {
                Ok(image_comparison::respond(&self.authority, from, whole(input, ImageClaim::get)?).await)
            }
            kind::ANNOUNCE => {
                let voter = input.node("a node").map_err(bad)?;
                input.finish().map_err(bad)?;
                self.authority.observe_generation(voter, caller);
                Ok(Bytes::new())
            }
            kind::MEMBERSHIP => {
                let change = whole(input, VoterChange::get)?;
                Ok(self.voters.on_request(change).await.encode())
            }
            kind::VOTE => {
                let voters = whole(input, voter_addresses)?;
                if self.authority.role() != QuorumRole::Raft {
                    tracing::info!("this node was added to the voters; restarting as a voter");
                    (self.context.on_restart)(Restart::Vote { voters });
                }
                Ok(Bytes::new())
            }
            kind::DISMISS => {
                let voters = whole(input, |input| input.list("voters", |input| input.node("a voter")))?;
                if self.authority.role() == QuorumRole::Raft {
                    tracing::info!("this node was removed from the voters; restarting as an observer");
                    let (image, known) = (self.context.image(), self.authority.view().voters);
                    let address = |node: NodeId| {
                        let voter = known.iter().find(|(id, _)| *id == node);
                        // This node may not know yet that the other one is a voter.
                        voter.map(|(_, address)| address.clone()).or_else(|| registered_at(&image, node))
                    };
                    let sources =
                        voters.into_iter().filter_map(|node| Some((node, address(node)?))).collect();
                    (self.context.on_restart)(Restart::Observe { sources });
                }
                Ok(Bytes::new())
            }
            other => Err(format!(
                "a call of kind {other} is not known here: run the same version of Chronik on all nodes"
            )),
        }
    }

    /// Rejects nodes of another cluster. Records a later voter generation, and notifies callers that know only an
    /// earlier one.
    fn check_caller(&self, from: NodeId, caller: RequestOrigin) -> Result<(), String> {
        let own = self.context.cluster();
        if !own.is_zero() && !caller.cluster_id.is_zero() && own != caller.cluster_id {
            let problem = format!(
                "node {from} belongs to cluster {}, node {} to cluster {own}: the cluster ids must \
                 match; check the addresses, or start one node with an empty --data-dir",
                caller.cluster_id,
                self.context.me()
            );
            self.context.problems.note(from, ProblemCategory::Calls, Some(problem.clone()));
            return Err(problem);
        }
        self.context.problems.note(from, ProblemCategory::Calls, None);
        self.authority.observe_generation(from, caller);
        Ok(())
    }

    /// Builds this node's response to a probe.
    pub(crate) fn probed(&self) -> ProbeResponse {
        let initialized = self.authority.raft().is_none_or(RaftNode::is_initialized);
        ProbeResponse {
            node: self.context.me(),
            incarnation: self.context.registration.incarnation,
            role: self.authority.role(),
            cluster_id: self.context.cluster(),
            has_metadata: !self.context.image().cluster_id().is_zero(),
            initialized,
            view: self.authority.view(),
        }
    }

    /// Handles a connection event.
    pub(crate) fn on_peer(&self, node: NodeId, event: ConnectionEvent) {
        let context = &self.context;
        context.connections.last_event.lock().insert(node, event);
        self.controller.on_peer(node, event);
        if let (Some(raft), ConnectionEvent::Refused) = (self.authority.raft(), event) {
            raft.on_refused(node);
        }
        if event != ConnectionEvent::Connected {
            return context.connections.lose(node);
        }
        context.turn();
        // The node may know that this one was replaced: as the voter, or with its whole quorum.
        let (shared, authority) = (Arc::clone(context), Arc::clone(&self.authority));
        context.spawn(async move {
            for _ in 0..GREETINGS {
                let is_settled = match authority.role() {
                    QuorumRole::Raft => authority.probe(node).await.is_ok(),
                    QuorumRole::Voter if shared.image().broker(node).is_some() => {
                        promote::announce_to(&shared, &authority, node).await
                    }
                    QuorumRole::Voter | QuorumRole::Observer => true,
                };
                if is_settled
                    || shared.connections.last_event.lock().get(&node) != Some(&ConnectionEvent::Connected)
                {
                    return;
                }
                tokio::time::sleep(shared.timing.session).await;
            }
        });
    }
}

fn whole<T>(
    mut input: MessageReader,
    get: impl FnOnce(&mut MessageReader) -> Result<T, CodecError>,
) -> Result<T, String> {
    let value = get(&mut input).map_err(bad)?;
    input.finish().map_err(bad)?;
    Ok(value)
}

fn bad(error: CodecError) -> String {
    format!("cannot decode a metadata request: {error}")
}
