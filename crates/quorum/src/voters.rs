//! Changes the voters of a Raft quorum, on its leader. [`crate::state::voters`] has the rules.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::NodeId;
use chronik_raft::{ChangeError, FollowerStatus, RaftNode};
use tokio::time::{Instant, sleep};

use crate::address::registered_at;
use crate::authority::Authority;
use crate::context::QuorumContext;
use crate::controller::Controller;
use crate::message::{self, QuorumRole, VoterChange, VoterChangeResponse, kind};
use crate::options::Restart;
use crate::state::voters::{VoterAdmission, admit, promotable};

/// How long a node may take to restart as a voter and to catch up.
const BECOME_VOTER: Duration = Duration::from_secs(50);

/// How often the leader checks learners, and nodes that restart to become one.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) struct Voters {
    pub(crate) context: Arc<QuorumContext>,
    pub(crate) authority: Arc<Authority>,
    pub(crate) controller: Arc<Controller>,
    /// Serializes voter changes.
    pub(crate) changing: tokio::sync::Mutex<()>,
}

impl Voters {
    /// Changes the voters, here or at the leader.
    ///
    /// # Errors
    /// The reason, for the operator.
    pub(crate) async fn request(&self, change: VoterChange) -> Result<(), String> {
        let mut response = self.on_request(change.clone()).await;
        if let VoterChangeResponse::NotLeader(Some(leader)) = response {
            let call = (kind::MEMBERSHIP, BECOME_VOTER + 2 * self.context.timing.request);
            let forwarded =
                self.authority.request(leader, call, |out| change.put(out), VoterChangeResponse::get).await;
            response = forwarded.map_err(|error| error.to_string())?;
        }
        match response {
            VoterChangeResponse::Done => Ok(()),
            VoterChangeResponse::NotLeader(_) => {
                Err("there is currently no metadata leader: retry in a moment".to_owned())
            }
            VoterChangeResponse::Refused(problem) => Err(problem),
        }
    }

    /// Changes the voters. If this node is not the leader, the caller has to forward the request.
    pub(crate) async fn on_request(&self, change: VoterChange) -> VoterChangeResponse {
        let not_leader = || VoterChangeResponse::NotLeader(self.authority.other_leader());
        let Some(raft) = self.authority.raft() else {
            if !self.authority.is_leader() {
                return not_leader();
            }
            return VoterChangeResponse::Refused(
                "this cluster has a single voter and no Raft quorum: start it with `raft-cluster` on \
                 the same --data-dir to add voters"
                    .to_owned(),
            );
        };
        let done = match change {
            VoterChange::TakeIn(node) => match self.take_in(raft, node).await {
                Ok(false) => return not_leader(),
                done => done.map(drop),
            },
            _ if !raft.is_leader() => return not_leader(),
            VoterChange::Add(node, address) => self.add(raft, node, address).await,
            VoterChange::Remove(node) => self.remove(raft, node).await,
        };
        self.context.turn();
        done.map_or_else(VoterChangeResponse::Refused, |()| VoterChangeResponse::Done)
    }

    /// Admits an empty node. False if the leader must decide.
    async fn take_in(&self, raft: &RaftNode, node: NodeId) -> Result<bool, String> {
        let _one_at_a_time = self.changing.lock().await;
        // A deposed leader may not know that the node has voted before.
        let is_confirmed = raft.decided().await.is_ok();
        let (mut status, image) = (raft.status(), raft.image());
        status.serving &= is_confirmed;
        match admit(&status, &image, node) {
            VoterAdmission::Admit => return Ok(true),
            VoterAdmission::NotLeader => return Ok(false),
            VoterAdmission::Refuse(why) => return Err(why),
            VoterAdmission::AddLearner => {}
            VoterAdmission::Replace => {
                tracing::warn!(
                    node,
                    "voter returned without its metadata; demoting it to learner until it has caught up"
                );
                raft.remove_voter(node).await.map_err(text)?;
            }
        }
        let listed =
            self.authority.listed.iter().find(|(id, _)| *id == node).map(|(_, address)| address.clone());
        raft.add_learner(node, registered_at(&image, node).or(listed).unwrap_or_default())
            .await
            .map_err(text)?;
        Ok(true)
    }

    /// While this node leads, instructs unresponsive members to restart as voters. One may be running as an observer:
    /// its disk was replaced, or it missed the call of `add-voter`. The call has no effect on any other node.
    pub(crate) async fn recall_members(self: Arc<Self>) {
        let Some(raft) = self.authority.raft() else { return };
        let session = self.context.timing.session;
        loop {
            sleep(session).await;
            let is_silent = |other: &FollowerStatus| other.last_response_ago.is_none_or(|ago| ago > session);
            for other in raft.status().followers.into_iter().filter(is_silent) {
                let is_observer = self.authority.probe(other.node).await.is_ok_and(|probed| {
                    probed.role == QuorumRole::Observer && probed.cluster_id == self.context.cluster()
                });
                let _one_at_a_time = self.changing.lock().await;
                let is_member = || raft.status().followers.iter().any(|member| member.node == other.node);
                if is_observer && raft.decided().await.is_ok() && is_member() && !raft.status().changing {
                    let address = registered_at(&raft.image(), other.node).unwrap_or_default();
                    drop(self.request_restart_as_voter(other.node, address).await);
                }
            }
        }
    }

    /// Instructs an observer to restart as a voter.
    async fn request_restart_as_voter(&self, node: NodeId, address: String) -> Result<(), String> {
        let mut voters = self.authority.view().voters;
        voters.retain(|(voter, _)| *voter != node);
        voters.push((node, address));
        let payload = message::request(self.authority.caller(), |out| out.addresses(&voters));
        let called = self.context.call(node, kind::VOTE, payload, self.context.timing.session).await;
        called.map(drop).map_err(|error| error.to_string())
    }

    /// While this node leads, promotes learners to voters. An earlier leader may have admitted them.
    pub(crate) async fn promote_learners(self: Arc<Self>) {
        let Some(raft) = self.authority.raft() else { return };
        loop {
            let mut turns = self.context.turns.subscribe();
            if !raft.is_leader() || raft.status().learners.is_empty() {
                // A change that timed out may still add a learner.
                drop(tokio::time::timeout(self.context.timing.session, turns.changed()).await);
                continue;
            }
            sleep(POLL_INTERVAL).await;
            let _one_at_a_time = self.changing.lock().await;
            let ready = promotable(
                &raft.status(),
                &raft.image(),
                &self.controller.sessions(),
                self.context.timing.session,
            );
            if !ready.is_empty() {
                match raft.promote(&ready).await {
                    Ok(()) => self.context.turn(),
                    Err(error) => tracing::debug!(%error, "failed to promote learners"),
                }
            }
        }
    }

    /// Adds a voter. An observer is first instructed to restart as a voter.
    async fn add(&self, raft: &RaftNode, node: NodeId, address: String) -> Result<(), String> {
        let is_voter = || raft.voters().contains_key(&node) && !raft.status().changing;
        if is_voter() {
            return Ok(());
        }
        let probed = self.authority.probe(node).await?;
        if !probed.cluster_id.is_zero() && probed.cluster_id != self.context.cluster() {
            return Err(format!(
                "node {node} belongs to cluster {}: it cannot be a voter of this cluster",
                probed.cluster_id
            ));
        }
        if probed.role == QuorumRole::Voter {
            return Err(format!(
                "node {node} runs standalone: start it with `raft-cluster` and an empty --data-dir"
            ));
        }
        {
            let _one_at_a_time = self.changing.lock().await;
            raft.add_learner(node, address.clone()).await.map_err(text)?;
            self.context.turn();
            self.request_restart_as_voter(node, address).await?;
        }
        let deadline = Instant::now() + BECOME_VOTER;
        while !is_voter() {
            if Instant::now() >= deadline {
                return Err(format!(
                    "node {node} has not caught up within {} s; see its log. It becomes a voter once it \
                     has, unless you run `chronik cluster remove-voter {node}`",
                    BECOME_VOTER.as_secs()
                ));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Removes a voter, and instructs it to become an observer.
    async fn remove(&self, raft: &RaftNode, node: NodeId) -> Result<(), String> {
        let _one_at_a_time = self.changing.lock().await;
        raft.remove_voter(node).await.map_err(text)?;
        let mut sources = self.authority.view().voters;
        sources.retain(|(voter, _)| *voter != node);
        if node == self.context.me() {
            (self.context.on_restart)(Restart::Observe { sources });
            return Ok(());
        }
        let payload = message::request(self.authority.caller(), |out| {
            out.list(sources.iter(), |out, (voter, _)| out.node(*voter))
        });
        if let Err(error) = self.context.call(node, kind::DISMISS, payload, self.context.timing.session).await
        {
            tracing::warn!(node, %error, "failed to notify the removed voter; it will learn of its removal when it returns");
        }
        Ok(())
    }
}

fn text(error: ChangeError) -> String {
    error.to_string()
}
