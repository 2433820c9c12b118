//! How an empty node becomes a broker of a running cluster: by its own request ([`JoinRequest`]), or by a voter's
//! invitation ([`Invitation`]).

use std::collections::BTreeMap;

use bytes::Bytes;
use chronik_base::{CodecError, NodeId, Uuid};
use chronik_meta::{Endpoint, Image};

use crate::address::address_of;
use crate::message::{self, RequestOrigin};
use crate::wire::{MessageReader, MessageWriter, voter_addresses};

/// A node's request to become a broker of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinRequest {
    /// The cluster that the node's data belong to; [`Uuid::ZERO`] if it has none.
    pub cluster_id: Uuid,
    /// The id of its data directory. The same directory always gets the same node id.
    pub directory: Uuid,
    /// New at each start of the process.
    pub incarnation: Uuid,
    /// The node id that the operator chose, if any.
    pub requested_id: Option<NodeId>,
    /// Its rack or zone.
    pub rack: Option<String>,
    /// Its listeners.
    pub endpoints: Vec<Endpoint>,
}

/// The response to a successful join request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Joined {
    /// The cluster.
    pub cluster_id: Uuid,
    /// The assigned node id.
    pub node_id: NodeId,
    /// The metadata leader, if it is known.
    pub leader: Option<NodeId>,
    /// The voters with their addresses.
    pub voters: Vec<(NodeId, String)>,
}

/// A voter's request that an empty node follow it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invitation {
    /// The cluster.
    pub cluster_id: Uuid,
    /// The voter.
    pub leader: NodeId,
    /// The voter's address.
    pub leader_address: String,
    /// The invited node's id in the cluster.
    pub node_id: NodeId,
}

/// The response of an invited node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InviteResponse {
    /// The node accepts.
    Joining,
    /// The node is already a follower.
    Member,
    /// The node declines. The message has the reason and the remedy.
    Refused(String),
}

impl JoinRequest {
    /// The payload of a [`kind::JOIN`](crate::kind::JOIN).
    pub fn encode(&self) -> Bytes {
        message::request(RequestOrigin { cluster_id: self.cluster_id, generation: 0 }, |out| {
            out.uuid(&self.directory);
            out.uuid(&self.incarnation);
            out.optional_node(self.requested_id);
            out.optional_text(self.rack.as_deref());
            out.list(self.endpoints.iter(), |out, endpoint| {
                out.text(&endpoint.listener);
                out.text(&endpoint.host);
                out.u16(endpoint.port);
            });
        })
    }

    pub(crate) fn get(caller: RequestOrigin, mut input: MessageReader) -> Result<Self, CodecError> {
        let request = Self {
            cluster_id: caller.cluster_id,
            directory: input.uuid("a directory id")?,
            incarnation: input.uuid("an incarnation")?,
            requested_id: input.optional_node("a node id")?,
            rack: input.optional_text("a rack")?,
            endpoints: input.list("endpoints", |input| {
                Ok(Endpoint {
                    listener: input.string("a listener's name")?,
                    host: input.string("a host")?,
                    port: input.u16("a port")?,
                })
            })?,
        };
        input.finish()?;
        Ok(request)
    }
}

impl Joined {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = MessageWriter::default();
        out.uuid(&self.cluster_id);
        out.node(self.node_id);
        out.optional_node(self.leader);
        out.addresses(&self.voters);
        out.finish()
    }

    /// Decodes the response to a [`kind::JOIN`](crate::kind::JOIN).
    ///
    /// # Errors
    /// The payload is malformed.
    pub fn decode(payload: Bytes) -> Result<Self, CodecError> {
        message::read(payload, |input| {
            Ok(Self {
                cluster_id: input.uuid("a cluster id")?,
                node_id: input.node("a node id")?,
                leader: input.optional_node("a leader")?,
                voters: voter_addresses(input)?,
            })
        })
    }
}

impl Invitation {
    /// The payload of a [`kind::INVITE`](crate::kind::INVITE).
    pub fn encode(&self) -> Bytes {
        message::request(RequestOrigin { cluster_id: self.cluster_id, generation: 0 }, |out| {
            out.node(self.leader);
            out.text(&self.leader_address);
            out.node(self.node_id);
        })
    }

    pub(crate) fn get(caller: RequestOrigin, mut input: MessageReader) -> Result<Self, CodecError> {
        let invitation = Self {
            cluster_id: caller.cluster_id,
            leader: input.node("a leader")?,
            leader_address: input.string("an address")?,
            node_id: input.node("a node id")?,
        };
        input.finish()?;
        Ok(invitation)
    }
}

impl InviteResponse {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = MessageWriter::default();
        match self {
            InviteResponse::Joining => out.u8(0),
            InviteResponse::Member => out.u8(1),
            InviteResponse::Refused(problem) => {
                out.u8(2);
                out.text(problem);
            }
        }
        out.finish()
    }

    /// Decodes the response to a [`kind::INVITE`](crate::kind::INVITE).
    ///
    /// # Errors
    /// The payload is malformed.
    pub fn decode(payload: Bytes) -> Result<Self, CodecError> {
        message::read(payload, |input| {
            Ok(match input.u8("a response")? {
                0 => InviteResponse::Joining,
                1 => InviteResponse::Member,
                2 => InviteResponse::Refused(input.string("an error message")?),
                _ => return Err(CodecError::Malformed("a response")),
            })
        })
    }
}

/// The state of an invited node that determines its response.
#[derive(Clone, Copy, Debug)]
pub struct Invited<'a> {
    /// Its id.
    pub node_id: NodeId,
    /// The operator chose its id.
    pub keeps_id: bool,
    /// The cluster that it belongs to; [`Uuid::ZERO`] if it belongs to none.
    pub cluster_id: Uuid,
    /// Its metadata.
    pub image: &'a Image,
    /// It is already an observer.
    pub follows: bool,
}

/// Decides whether a node accepts an invitation.
pub fn decide_invitation(own: &Invited<'_>, invitation: &Invitation) -> InviteResponse {
    let Invited { node_id, cluster_id, image, .. } = *own;
    if cluster_id == invitation.cluster_id && !cluster_id.is_zero() {
        return if own.follows {
            InviteResponse::Member
        } else {
            InviteResponse::Refused(format!(
                "this node is itself the metadata leader of cluster {cluster_id}: two nodes were \
                 started with the same data; one of them must be stopped"
            ))
        };
    }
    let what = if own.follows {
        "follows another cluster"
    } else if image.brokers().any(|broker| broker.id != node_id) {
        "is the voter of a cluster with other brokers"
    } else if image.topic_count() > 0 {
        "has topics of its own"
    } else if own.keeps_id && node_id != invitation.node_id {
        return InviteResponse::Refused(format!(
            "this node was started as node {node_id}, but node {} at {} invites it as node {}: run the \
             same version of Chronik on both, or start this node without --node-id and with an empty \
             --data-dir",
            invitation.leader, invitation.leader_address, invitation.node_id
        ));
    } else {
        return InviteResponse::Joining;
    };
    InviteResponse::Refused(format!(
        "this node {what} (cluster {cluster_id}, {} topics) and will not discard its data to follow \
         node {} at {} (cluster {}): start it with an empty --data-dir to make it a follower",
        image.topic_count(),
        invitation.leader,
        invitation.leader_address,
        invitation.cluster_id
    ))
}

/// Finds the broker that was registered at a joining node's address. Only one process can be there, so it is the same
/// broker with a new disk.
///
/// # Errors
/// That broker is not fenced yet.
fn predecessor(
    image: &Image,
    voters: &[(NodeId, String)],
    request: &JoinRequest,
) -> Result<Option<NodeId>, String> {
    let address = address_of(&request.endpoints);
    let before = image.brokers().find(|broker| address_of(&broker.endpoints) == address);
    match before.filter(|broker| !address.is_empty() && voters.iter().all(|(id, _)| *id != broker.id)) {
        Some(broker) if !broker.fenced => {
            Err(format!("node {} at {address} is not fenced yet: retry in a moment", broker.id))
        }
        before => Ok(before.map(|broker| broker.id)),
    }
}

/// Chooses the id of a joining node: the one registered for its directory, else the requested one, else that of the
/// broker it replaces, else the next free one. `promised` holds assigned ids that are not in the image yet. A node
/// replaces a voter only if it requests the voter's id.
///
/// # Errors
/// The reason, for the node's operator.
pub(crate) fn assign_id(
    image: &Image,
    promised: &BTreeMap<Uuid, NodeId>,
    voters: &[(NodeId, String)],
    request: &JoinRequest,
) -> Result<NodeId, String> {
    if !request.cluster_id.is_zero() && request.cluster_id != image.cluster_id() {
        return Err(format!(
            "the joining node has data of cluster {}, but this is cluster {}: start it with an empty \
             --data-dir",
            request.cluster_id,
            image.cluster_id()
        ));
    }
    let known = image.brokers().find(|broker| broker.directory == request.directory).map(|broker| broker.id);
    if let Some(id) = known.or_else(|| promised.get(&request.directory).copied()) {
        return match request.requested_id {
            Some(requested_id) if requested_id != id => Err(format!(
                "this data directory belongs to node {id}, but was started as node {requested_id}: use \
                 --node-id {id}, or another --data-dir"
            )),
            _ => Ok(id),
        };
    }
    let is_promised = |id: NodeId| promised.values().any(|other| *other == id);
    match request.requested_id {
        Some(id) if id < 0 => Err(format!("invalid node id {id}: it must be at least 0")),
        // A broker's disk was replaced, and its operator gives the id. Whether the earlier process is still
        // alive is checked at registration.
        Some(id) if !is_promised(id) => Ok(id),
        Some(id) => Err(format!("node id {id} was just assigned to another node: use another --node-id")),
        None => {
            let before = predecessor(image, voters, request)?.filter(|id| !is_promised(*id));
            if let Some(id) = before {
                return Ok(id);
            }
            let highest = image.brokers().map(|broker| broker.id).chain(promised.values().copied()).max();
            highest
                .map_or(Some(1), |id| id.checked_add(1))
                .ok_or_else(|| "no free node id to assign: give the node one with --node-id".to_owned())
        }
    }
}
