//! Cluster membership: a node requests to join a cluster (`join`), or a standalone node invites others to follow it
//! (`replication.followers`).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::{Backoff, CallError, Uuid};
use chronik_broker::Broker;
use chronik_meta::{Endpoint, feature_endpoints};
use chronik_peer::{AddressCallError, DialError, Peers};
use chronik_quorum::{Invitation, InviteResponse, JoinRequest, Joined, kind};

use crate::membership::{DEFAULT_NODE_ID, NodeMembership, reachable};
use crate::start_error::StartError;

/// The timeout for another node's response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// The delays between attempts.
const BACKOFF: Backoff = Backoff::from_millis(100, 2_000);
/// A node that accepts an invitation restarts. It is contacted again after this time.
const RESTART_TIME: Duration = Duration::from_millis(500);
/// How often a follower is checked: it may have returned with an empty disk.
const CARE_INTERVAL: Duration = Duration::from_secs(5);

/// Sends join requests to the nodes at `addresses` in turn, until one accepts.
///
/// # Errors
/// A running process already has the requested node id.
pub(crate) async fn join(
    peers: &Peers,
    addresses: &[String],
    node_membership: &NodeMembership,
    requested_id: Option<i32>,
    rack: Option<String>,
    endpoints: Vec<Endpoint>,
    incarnation: Uuid,
) -> Result<Joined, StartError> {
    let request = JoinRequest {
        cluster_id: node_membership.identity.cluster_id.unwrap_or(Uuid::ZERO),
        directory: node_membership.identity.directory,
        incarnation,
        requested_id,
        rack,
        endpoints,
    };
    let payload = request.encode();
    let mut backoff = BACKOFF;
    let mut last_logged = String::new();
    loop {
        for address in addresses {
            let problem = match peers
                .call_address(address, kind::JOIN, payload.clone(), RESPONSE_TIMEOUT)
                .await
            {
                Ok((response, _)) => match Joined::decode(response) {
                    Ok(joined) => {
                        tracing::info!(node = joined.node_id, cluster = %joined.cluster_id, %address, "joined the cluster");
                        return Ok(joined);
                    }
                    Err(error) => error.to_string(),
                },
                Err(error @ AddressCallError::Call(CallError::Refused { .. })) if requested_id.is_some() => {
                    // A node whose disk was replaced is also rejected, until its predecessor is fenced.
                    if let Err(error @ (DialError::Rejected(_) | DialError::SameNodeId { .. })) =
                        peers.check_node_id(address).await
                    {
                        return Err(StartError::NodeIdInUse(error.to_string()));
                    }
                    error.to_string()
                }
                Err(error) => error.to_string(),
            };
            // Log once per distinct error, not per attempt.
            if problem != last_logged {
                tracing::warn!(%address, error = %problem, "failed to join the cluster; retrying");
                last_logged = problem;
            }
        }
        tokio::time::sleep(backoff.on_failure()).await;
    }
}

/// Makes sure that the node at `address` follows this one. Runs until it is aborted.
pub(crate) async fn keep_follower(
    broker: Arc<Broker>,
    peers: Peers,
    address: String,
    own: std::net::SocketAddr,
) {
    let mut backoff = BACKOFF;
    let mut last_logged = None;
    loop {
        let now = match invite(&broker, &peers, &address, own).await {
            Ok(InviteResponse::Joining) => Ok("joining"),
            Ok(InviteResponse::Member) if broker.quorum().is_leader() => Ok("following"),
            Ok(InviteResponse::Member) => Ok("member"),
            Ok(InviteResponse::Refused(why)) | Err(why) => Err(why),
        };
        broker.set_follower_problem(&address, now.as_ref().err().cloned());
        if last_logged.as_ref() != Some(&now) {
            match &now {
                Ok(what) => tracing::info!(%address, state = *what, "follower state changed"),
                Err(why) => tracing::warn!(%address, error = %why, "failed to add a follower; retrying"),
            }
        }
        let wait = match &now {
            // The follower restarts first.
            Ok("joining") => RESTART_TIME,
            Ok(_) => CARE_INTERVAL,
            Err(_) => backoff.on_failure(),
        };
        if now.is_ok() {
            backoff.reset();
        }
        last_logged = Some(now);
        tokio::time::sleep(wait).await;
    }
}

async fn invite(
    broker: &Arc<Broker>,
    peers: &Peers,
    address: &str,
    own: std::net::SocketAddr,
) -> Result<InviteResponse, String> {
    let hello = peers.hello_at(address, RESPONSE_TIMEOUT).await.map_err(|error| error.to_string())?;
    let (host, port) = address.rsplit_once(':').ok_or("its address is not HOST:PORT")?;
    let port = port.parse().map_err(|_| "its address is not HOST:PORT")?;
    let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
    let [kafka, internal] = [chronik_broker::KAFKA_LISTENER, chronik_broker::INTERNAL_LISTENER]
        .map(|listener| Endpoint { listener: listener.to_owned(), host: host.clone(), port });
    // The node reports the features that it actually supports once it has joined.
    let endpoints = [kafka, internal].into_iter().chain(feature_endpoints()).collect();
    let quorum = broker.quorum();
    let cluster_id = quorum.image().cluster_id();
    if quorum.leader() == Some(hello.node_id) && hello.cluster_id == cluster_id {
        // That node was promoted while this node was down, and this node follows it.
        return Ok(InviteResponse::Member);
    }
    // A node of an earlier version does not report whether the operator chose its id.
    let keeps_id = hello.keeps_id.unwrap_or(hello.node_id != DEFAULT_NODE_ID);
    let joined = quorum
        .join(JoinRequest {
            cluster_id: hello.cluster_id,
            directory: hello.directory,
            incarnation: hello.incarnation,
            requested_id: keeps_id.then_some(hello.node_id),
            rack: None,
            endpoints,
        })
        .await?;
    let invitation = Invitation {
        cluster_id,
        leader: broker.node_id(),
        leader_address: format!("{}:{}", bracketed(&reachable(own, Some(address))), own.port()),
        node_id: joined.node_id,
    };
    let payload: Bytes = invitation.encode();
    let (response, _) = peers
        .call_address(address, kind::INVITE, payload, RESPONSE_TIMEOUT)
        .await
        .map_err(|error| error.to_string())?;
    InviteResponse::decode(response).map_err(|error| error.to_string())
}

/// Formats a host for use before a port, with brackets for IPv6.
pub(crate) fn bracketed(host: &str) -> String {
    if host.contains(':') { format!("[{host}]") } else { host.to_owned() }
}
