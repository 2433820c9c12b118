//! Adds brokers to a running cluster: handles join requests, and invitations to this node.

use std::sync::Arc;

use chronik_base::sync::Mutex;
use chronik_meta::Command;

use crate::authority::{Authority, Store};
use crate::context::{ProblemCategory, QuorumContext};
use crate::join::{self, Invitation, InviteResponse, Invited, JoinRequest, Joined};
use crate::message::{QuorumRole, kind};
use crate::options::Restart;
use crate::state::joining::{Assigned, Joining};
use crate::submit::Submitter;

pub(crate) struct Registrar {
    pub(crate) context: Arc<QuorumContext>,
    pub(crate) authority: Arc<Authority>,
    pub(crate) submitter: Arc<Submitter>,
    pub(crate) joining: Mutex<Joining>,
}

impl Registrar {
    pub(crate) fn on_invite(&self, invitation: Invitation) -> InviteResponse {
        if let Store::Raft(_) = &self.authority.store {
            return InviteResponse::Refused(format!(
                "this node is a voter of a Raft quorum (cluster {}): start it with `standalone` and an empty --data-dir to make it a follower",
                self.context.cluster()
            ));
        }
        let image = self.context.image();
        let own = Invited {
            node_id: self.context.me(),
            keeps_id: self.context.registration.keeps_id,
            cluster_id: self.context.cluster(),
            image: &image,
            follows: self.authority.role() == QuorumRole::Observer,
        };
        let response = join::decide_invitation(&own, &invitation);
        match &response {
            InviteResponse::Joining => {
                tracing::info!(leader = invitation.leader, address = %invitation.leader_address, node = invitation.node_id, cluster = %invitation.cluster_id, "accepted an invitation to join a cluster as a follower");
                (self.context.on_restart)(Restart::Follow(invitation));
            }
            InviteResponse::Refused(problem) => {
                self.context.problems.note(
                    invitation.leader,
                    ProblemCategory::Invitation,
                    Some(problem.clone()),
                );
            }
            InviteResponse::Member => {}
        }
        response
    }

    /// Assigns a node its id and registers it as fenced. Forwards the request to the leader if needed.
    ///
    /// # Errors
    /// The reason, for the joining node's operator.
    pub(crate) async fn join(self: &Arc<Self>, request: JoinRequest) -> Result<Joined, String> {
        let (context, cluster_id) = (&self.context, self.context.image().cluster_id());
        if cluster_id.is_zero() {
            return Err("this node has no cluster yet: retry when its quorum has formed".to_owned());
        }
        if !self.authority.is_leader() {
            let leader = self
                .authority
                .other_leader()
                .ok_or("there is currently no metadata leader: retry in a moment")?;
            let response = context.call(leader, kind::JOIN, request.encode(), context.timing.request).await;
            return Joined::decode(response.map_err(|error| error.to_string())?)
                .map_err(|error| error.to_string());
        }
        let view = self.authority.view();
        let Assigned { node_id, is_new } = {
            let mut joining = self.joining.lock();
            joining.on_request(context.me(), &context.image(), &view.voters, &request)?
        };
        if is_new {
            let JoinRequest { rack, endpoints, incarnation, directory, .. } = request;
            let register = Command::RegisterBroker { id: node_id, rack, endpoints, incarnation, directory };
            let (registrar, (sender, receiver)) = (Arc::clone(self), tokio::sync::oneshot::channel());
            // The id reservation is released even if the caller has gone by then.
            self.submitter.submit(vec![register], move |mut results| {
                registrar.joining.lock().on_registered(directory);
                let _ = sender.send(results.pop());
            });
            let result = receiver.await.ok().flatten().unwrap_or(Err(chronik_meta::MetaError::Closed));
            result.map_err(|error| error.to_string())?;
        }
        Ok(Joined { cluster_id, node_id, leader: view.leader, voters: view.voters })
    }
}
