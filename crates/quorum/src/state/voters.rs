//! The rules for admitting nodes to a Raft quorum and promoting them to voters.
//!
//! A voter that lost its disk has forgotten its vote and the entries it acknowledged. If it continued as before,
//! committed changes could be lost. So an empty node rejects Raft calls until it is admitted, and a former voter is
//! admitted only after the others have removed it. It then joins like a new node: as a learner, which any leader
//! promotes once it has caught up.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_base::NodeId;
use chronik_meta::{Image, SessionStatus};
use chronik_raft::RaftStatus;

use crate::address::{address_of, registered_at};

/// A learner that lacks no more entries than this may become a voter.
const CAUGHT_UP: u64 = 100;

/// The decision on an empty node's admission request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum VoterAdmission {
    /// Admit it in its current role.
    Admit,
    /// Make it a learner first.
    AddLearner,
    /// Remove its vote, and make it a learner.
    Replace,
    /// Only the leader decides.
    NotLeader,
    Refuse(String),
}

/// Decides on the admission of the empty node `node`.
pub(crate) fn admit(status: &RaftStatus, image: &Image, node: NodeId) -> VoterAdmission {
    let is_voter = status.voters.contains_key(&node);
    // With two voters every committed entry is on both, and an empty node cannot win against the other one.
    let is_partner =
        is_voter && status.voters.len() == 2 && !status.changing && status.voters.contains_key(&status.node);
    if is_partner {
        return VoterAdmission::Admit;
    }
    if !status.serving {
        return match status.leader {
            Some(_) => VoterAdmission::NotLeader,
            None => VoterAdmission::Refuse(
                "this node has no metadata, and only a majority of the other voters can admit it: start them, or, if their disks are lost, \
                 run `chronik cluster recover` on the survivor (docs/guides/disaster-recovery.md)"
                    .to_owned(),
            ),
        };
    }
    match image.broker(node) {
        _ if status.learners.contains_key(&node) => VoterAdmission::Admit,
        _ if !is_voter => VoterAdmission::AddLearner,
        // One of the first voters, at its first start.
        None => VoterAdmission::Admit,
        Some(broker) if !broker.fenced => VoterAdmission::Refuse(format!(
            "node id {node} is in use by a live broker at {}: if that process has exited, this one will \
             replace it shortly; otherwise use another --node-id",
            address_of(&broker.endpoints)
        )),
        Some(_) => VoterAdmission::Replace,
    }
}

/// Returns the learners to promote now, with their addresses: those that run as brokers and have caught up.
pub(crate) fn promotable(
    status: &RaftStatus,
    image: &Image,
    sessions: &[SessionStatus],
    session: Duration,
) -> BTreeMap<NodeId, String> {
    // A registration without heartbeats may be that of the node's old disk.
    let has_contact = |node: NodeId| {
        sessions.iter().any(|one| {
            one.node == node
                && one.last_heartbeat_ms_ago.is_some_and(|ago| u128::from(ago) < session.as_millis() / 2)
        })
    };
    let is_ready =
        |node: NodeId| image.broker(node).is_some_and(|broker| broker.may_lead()) && has_contact(node);
    let current = status.followers.iter().filter(|other| {
        status.learners.contains_key(&other.node)
            && other.matched > 0
            && other.lag <= CAUGHT_UP
            && other.last_response_ago.is_some_and(|ago| ago < session)
            && is_ready(other.node)
    });
    current.map(|other| (other.node, registered_at(image, other.node).unwrap_or_default())).collect()
}
