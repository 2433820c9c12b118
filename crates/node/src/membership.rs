//! This node's cluster membership: derived from the settings and the data directory, and persisted when it changes.

use std::net::{SocketAddr, ToSocketAddrs, UdpSocket};
use std::path::{Path, PathBuf};

use chronik_base::sync::Mutex;
use chronik_base::{Clock, NodeId, Uuid};
use chronik_broker::{INTERNAL_LISTENER, KAFKA_LISTENER, endpoint_name};
use chronik_config::{Mode as StartMode, NodeConfig, SettingSource, Settings};
use chronik_meta::{
    Endpoint, IdentityError, IdentityRole, MetaStore, NodeIdentity, StoreOptions, feature_endpoints,
};
use chronik_quorum::{Joined, QuorumError, QuorumMode, Restart, StartupHints, has_voted, lost_identity};

use crate::listeners::{self, OpenListener};
use crate::start_error::StartError;

/// The last known node addresses, for a node that must find its cluster before it has the metadata.
const PEERS_FILE: &str = "peers.txt";

/// The node id if the operator did not choose one: the default of `node.id`.
pub(crate) const DEFAULT_NODE_ID: NodeId = 1;

/// The node's identity, and the nodes that it knows at startup.
#[derive(Debug)]
pub(crate) struct NodeMembership {
    pub(crate) identity: NodeIdentity,
    /// The operator chose the node's id, so it accepts no other.
    pub(crate) keeps_id: bool,
    pub(crate) mode: QuorumMode,
    /// Addresses of other nodes, for the time before the node has the metadata.
    pub(crate) peers: Vec<(NodeId, String)>,
    /// The address to which the node must first send a join request.
    pub(crate) join: Option<String>,
    /// The identity has not been persisted yet.
    is_new: bool,
}

impl NodeMembership {
    /// Derives the membership from the settings and the data directory. `port` is the port that the node listens on.
    pub(crate) fn find(
        settings: &Settings,
        config: &NodeConfig,
        data_dir: &Path,
        port: u16,
        clock: &dyn Clock,
    ) -> Result<Self, StartError> {
        let node_id = (*settings.source("node.id") != SettingSource::Default).then_some(config.node_id);
        let mut found = match node_id {
            Some(id) => NodeIdentity::read(data_dir, id)?,
            None => NodeIdentity::find(data_dir)?,
        };
        let mut is_new = found.is_none();
        if is_new {
            let started = StartupHints { node_id, port, now_ms: clock.wall_ms() };
            found = lost_identity(data_dir, started)?;
        }
        let mut identity = found.unwrap_or_else(|| NodeIdentity {
            node_id: config.node_id,
            cluster_id: None,
            created: clock.wall_ms(),
            directory: random_uuid(),
            role: IdentityRole::Standalone,
        });
        if identity.directory.is_zero() {
            identity.directory = random_uuid();
            is_new = true;
        }
        // An id that was set at an earlier startup counts too.
        let keeps_id = node_id.is_some() || identity.node_id != DEFAULT_NODE_ID;
        let listed: Vec<(NodeId, String)> =
            config.peers.iter().map(|peer| (peer.id, peer.address.to_string())).collect();
        let saved = read_peers(data_dir)?;
        let has_logs = has_logs(data_dir);
        let is_lost = identity.role == IdentityRole::Observer && saved.is_empty() && !has_logs;
        if is_lost && !knows_cluster(data_dir, &identity)? {
            // A power loss destroyed the cluster's addresses before the node had the metadata. It rejoins, and gets the
            // same id.
            identity.cluster_id = None;
            identity.role = IdentityRole::Standalone;
            is_new = true;
        }
        let join = config.join.first().map(ToString::to_string);
        let belongs = identity.cluster_id.is_some();
        // The node was removed from the voters, and `peers` still has its initial value.
        let is_dismissed = belongs
            && identity.role == IdentityRole::Observer
            && has_voted(data_dir).map_err(QuorumError::from)?;
        let observer = |saved: &[(NodeId, String)]| QuorumMode::Observer {
            sources: saved.iter().map(|(id, _)| *id).filter(|id| *id != identity.node_id).collect(),
        };
        let (mode, role, join, peers) = match (settings.mode(), identity.role) {
            (StartMode::RaftCluster, IdentityRole::Voter) if listed.is_empty() => {
                (QuorumMode::Raft { voters: saved.clone() }, IdentityRole::Voter, None, saved)
            }
            (StartMode::RaftCluster, _) if !listed.is_empty() && !is_dismissed => {
                (QuorumMode::Raft { voters: listed.clone() }, IdentityRole::Voter, None, listed)
            }
            (_, IdentityRole::Observer) if belongs => (observer(&saved), IdentityRole::Observer, None, saved),
            (StartMode::RaftCluster, _) => (observer(&saved), IdentityRole::Observer, join, saved),
            (StartMode::Standalone, _) if join.is_some() => {
                (observer(&saved), IdentityRole::Observer, join, saved)
            }
            (StartMode::Standalone, _) => (QuorumMode::Single, IdentityRole::Standalone, None, Vec::new()),
        };
        if mode == QuorumMode::Single
            && has_logs
            && identity.cluster_id.is_none()
            && !data_dir.join("meta").exists()
        {
            return Err(StartError::Unusable(format!(
                "{} contains logs but not the metadata that identifies them: restore the directories \
                 `meta` and `raft` and the file `node.toml`, or use another --data-dir",
                data_dir.display()
            )));
        }
        is_new |= role != identity.role;
        identity.role = role;
        Ok(Self { identity, keeps_id, mode, peers, join, is_new })
    }

    /// Returns true if the node permanently belongs to a multi-node cluster. A node that is still alone and has no data
    /// may be invited.
    pub(crate) fn is_bound(&self) -> bool {
        self.identity.role != IdentityRole::Standalone
    }

    /// Applies the membership that the cluster assigned.
    pub(crate) fn joined(&mut self, joined: Joined) {
        self.identity.node_id = joined.node_id;
        self.identity.cluster_id = Some(joined.cluster_id);
        self.identity.role = IdentityRole::Observer;
        let sources = joined.voters.iter().map(|(id, _)| *id).collect();
        self.mode = QuorumMode::Observer { sources };
        self.peers = joined.voters;
        self.join = None;
        self.is_new = true;
    }

    /// Persists the node's identity, if it has changed.
    pub(crate) fn save(&mut self, data_dir: &Path, durable: bool) -> Result<(), StartError> {
        if std::mem::take(&mut self.is_new) {
            write(&self.identity, &self.peers, data_dir, durable)?;
        }
        Ok(())
    }
}

/// The node's identity on disk. Changes are written one at a time, and none is written once a restart with a different
/// membership is pending.
pub(crate) struct IdentityFile {
    /// `None` once a restart with a different identity is pending.
    identity: Mutex<Option<NodeIdentity>>,
    data_dir: PathBuf,
    durable: bool,
}

impl IdentityFile {
    pub(crate) fn new(identity: NodeIdentity, data_dir: PathBuf, durable: bool) -> Self {
        Self { identity: Mutex::new(Some(identity)), data_dir, durable }
    }

    /// Persists the node's cluster id, if it has changed.
    pub(crate) fn remember_cluster(&self, id: Uuid) -> Result<(), StartError> {
        let mut identity = self.identity.lock();
        match &mut *identity {
            Some(identity) if identity.cluster_id != Some(id) => {
                identity.cluster_id = Some(id);
                Ok(identity.write(&self.data_dir, self.durable)?)
            }
            _ => Ok(()),
        }
    }

    /// Persists the node's identity for its next startup. `cluster_id` is its current cluster, or zero if unknown.
    pub(crate) fn become_other(&self, restart: &Restart, cluster_id: Uuid) -> Result<(), StartError> {
        let mut kept = self.identity.lock();
        let Some(mut identity) = kept.take() else { return Ok(()) };
        if !cluster_id.is_zero() {
            identity.cluster_id = Some(cluster_id);
        }
        let peers = match restart {
            Restart::Follow(invitation) => {
                identity.node_id = invitation.node_id;
                identity.cluster_id = Some(invitation.cluster_id);
                identity.role = IdentityRole::Observer;
                vec![(invitation.leader, invitation.leader_address.clone())]
            }
            Restart::Rejoin => return Ok(identity.write(&self.data_dir, self.durable)?),
            Restart::Vote { voters } => {
                identity.role = IdentityRole::Voter;
                voters.clone()
            }
            Restart::Observe { sources } => {
                identity.role = IdentityRole::Observer;
                sources.clone()
            }
        };
        write(&identity, &peers, &self.data_dir, self.durable)
    }
}

/// Persists a node's identity. The cluster's addresses are written first, because a member must be able to find its
/// cluster.
fn write(
    identity: &NodeIdentity,
    peers: &[(NodeId, String)],
    data_dir: &Path,
    durable: bool,
) -> Result<(), StartError> {
    let lines: String = peers.iter().map(|(id, address)| format!("{id}@{address}\n")).collect();
    chronik_files::replace(&data_dir.join(PEERS_FILE), lines.as_bytes(), durable)?;
    Ok(identity.write(data_dir, durable)?)
}

/// Reads the last known node addresses. Invalid lines are skipped: the metadata has the addresses too.
pub(crate) fn read_peers(data_dir: &Path) -> Result<Vec<(NodeId, String)>, StartError> {
    let path = data_dir.join(PEERS_FILE);
    let text = chronik_files::read(&path)?.unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let read = |line: &str| {
        let (id, address) = line.split_once('@')?;
        let port = address.rsplit_once(':')?.1.trim();
        port.parse::<u16>().ok()?;
        Some((id.trim().parse().ok()?, address.trim().to_owned()))
    };
    let lines = text.lines().filter(|line| !line.trim().is_empty());
    let peer = |line| {
        let peer = read(line);
        if peer.is_none() {
            tracing::warn!(path = %path.display(), ?line, "skipping a line that is not ID@HOST:PORT");
        }
        peer
    };
    Ok(lines.filter_map(peer).collect())
}

/// Returns whether the data directory contains partition logs.
fn has_logs(data_dir: &Path) -> bool {
    std::fs::read_dir(data_dir.join("partitions")).is_ok_and(|mut logs| logs.next().is_some())
        || chronik_log::FoundDirs::has_other_replicas(data_dir)
}

/// Returns whether the data directory has the cluster's metadata, which includes the other nodes' addresses.
fn knows_cluster(data_dir: &Path, identity: &NodeIdentity) -> Result<bool, StartError> {
    let directory = data_dir.join("meta");
    if !directory.exists() {
        return Ok(false);
    }
    let options = StoreOptions { flush: false, ..StoreOptions::default() };
    let (store, _) = MetaStore::open(&directory, options).map_err(IdentityError::from)?;
    Ok(Some(store.image().cluster_id()) == identity.cluster_id)
}

/// The addresses at which clients and nodes reach this node. `towards` is the address of another node, if one
/// is known.
pub(crate) fn endpoints(
    config: &NodeConfig,
    node: NodeId,
    open: &[OpenListener],
    towards: Option<&str>,
) -> Vec<Endpoint> {
    let at = |listener: &OpenListener| (reachable(listener.address, towards), listener.address.port());
    let peer = config.peers.iter().find(|peer| peer.id == node);
    // The advertised address may be unusable for other nodes, unless the listener was explicitly chosen for them.
    let is_named = !config.listeners.is_empty() && config.inter_broker_listener_name.is_some();
    let internal = listeners::of_nodes(open).map(|listener| match (peer, &listener.advertised) {
        (Some(peer), _) => (peer.address.host.clone(), peer.address.port),
        (None, Some(advertised)) if is_named => advertised.clone(),
        _ => at(listener),
    });
    let advertised_address = |listener: &OpenListener| {
        let internal = internal.clone().filter(|_| listener.settings.is_for_nodes);
        listener.advertised.clone().or(internal).unwrap_or_else(|| at(listener))
    };
    let main = open.first().map(|listener| (KAFKA_LISTENER.to_owned(), advertised_address(listener)));
    let internal = internal.clone().map(|address| (INTERNAL_LISTENER.to_owned(), address));
    let named = open.iter().filter_map(|listener| {
        let name = listener.settings.name.as_ref()?;
        Some((endpoint_name(name), advertised_address(listener)))
    });
    let all = main.into_iter().chain(internal).chain(named);
    let endpoint = |(listener, (host, port))| Endpoint { listener, host, port };
    all.map(endpoint)
        .chain(feature_endpoints())
        .chain(config.controller_only.then(Endpoint::controller_only))
        .collect()
}

/// Returns the host at which others reach a listener. For a wildcard address, this is the address of the interface that
/// routes to `towards`, or the loopback address if no other node is known.
pub(crate) fn reachable(listen: SocketAddr, towards: Option<&str>) -> String {
    if !listen.ip().is_unspecified() {
        return listen.ip().to_string();
    }
    let found = towards.and_then(|towards| {
        let target = towards.to_socket_addrs().ok()?.next()?;
        let any: SocketAddr = if target.is_ipv4() { ([0, 0, 0, 0], 0).into() } else { ([0u16; 8], 0).into() };
        let socket = UdpSocket::bind(any).ok()?;
        // Nothing is sent. This only consults the routing table.
        socket.connect(target).ok()?;
        Some(socket.local_addr().ok()?.ip())
    });
    found.map_or_else(|| "127.0.0.1".to_owned(), |ip| ip.to_string())
}

/// Generates a random UUID from the operating system's random source.
pub(crate) fn random_uuid() -> Uuid {
    chronik_broker::random_uuid()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use chronik_config::Sources;

    use super::*;

    fn identity(role: IdentityRole, cluster_id: Option<Uuid>) -> NodeIdentity {
        NodeIdentity { node_id: 3, cluster_id, created: 5, directory: random_uuid(), role }
    }

    #[test]
    fn peers_are_kept_over_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(read_peers(dir.path()).unwrap(), []);
        let peers = vec![(1, "127.0.0.1:9092".to_owned()), (2, "[::1]:9093".to_owned())];
        write(&identity(IdentityRole::Voter, None), &peers, dir.path(), true).unwrap();
        assert_eq!(read_peers(dir.path()).unwrap(), peers);
        // A file that was not fsynced before a power loss must not prevent startup.
        for (left, rest) in
            [("", 0), ("\0\0\0", 0), ("1@127.0.0.1:9092\n\0\0\0", 1), ("1@127.0.0.1:9092\n2@[:", 1)]
        {
            fs::write(dir.path().join(PEERS_FILE), left).unwrap();
            assert_eq!(read_peers(dir.path()).unwrap(), peers[..rest], "{left:?}");
        }
    }

    fn node_membership(dir: &Path, values: &[(&str, &str)]) -> Result<NodeMembership, StartError> {
        let settings = Settings::from_pairs(values).unwrap();
        let config = NodeConfig::from_settings(&settings);
        NodeMembership::find(&settings, &config, dir, 9092, &crate::SystemClock::new())
    }

    #[test]
    fn a_follower_that_does_not_know_its_cluster_any_more_can_be_invited_again() {
        let dir = tempfile::tempdir().unwrap();
        let follower = identity(IdentityRole::Observer, Some(random_uuid()));
        write(&follower, &[(1, "127.0.0.1:9093".to_owned())], dir.path(), true).unwrap();
        let found = node_membership(dir.path(), &[]).unwrap();
        assert_eq!(found.mode, QuorumMode::Observer { sources: vec![1] });
        fs::write(dir.path().join(PEERS_FILE), "").unwrap();
        let found = node_membership(dir.path(), &[]).unwrap();
        assert_eq!((found.mode, found.identity.cluster_id, found.is_new), (QuorumMode::Single, None, true));
        // The node is recognised by its directory id, and keeps its node id.
        assert_eq!(
            (found.identity.directory, found.identity.node_id, found.keeps_id),
            (follower.directory, 3, true)
        );
    }

    #[test]
    fn a_voter_that_was_removed_follows_though_its_settings_list_it() {
        let dir = tempfile::tempdir().unwrap();
        let flags = [("node-id", "3"), ("peers", "1@127.0.0.1:9093,2@127.0.0.1:9094,3@127.0.0.1:9092")];
        let flags = flags.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let sources = Sources { mode: Some(StartMode::RaftCluster), flags, ..Sources::default() };
        let settings = Settings::load(&sources).unwrap();
        let config = NodeConfig::from_settings(&settings);
        let find = || {
            NodeMembership::find(&settings, &config, dir.path(), 9092, &crate::SystemClock::new()).unwrap()
        };
        let follower = identity(IdentityRole::Observer, Some(random_uuid()));
        write(&follower, &[(1, "127.0.0.1:9093".to_owned())], dir.path(), true).unwrap();
        // A follower of a standalone node becomes a voter by being listed.
        assert!(matches!(find().mode, QuorumMode::Raft { .. }));
        fs::write(dir.path().join("quorum.toml"), "format = 1\nquorum = formed\n").unwrap();
        let found = find();
        assert_eq!(found.mode, QuorumMode::Observer { sources: vec![1] });
        assert_eq!(found.identity.role, IdentityRole::Observer);
    }

    #[test]
    fn a_voter_that_was_removed_finds_voters_that_came_after_it() {
        let dir = tempfile::tempdir().unwrap();
        let voter = identity(IdentityRole::Voter, Some(random_uuid()));
        write(&voter, &[(1, "127.0.0.1:9093".to_owned())], dir.path(), true).unwrap();
        let sources = vec![(4, "127.0.0.1:9096".to_owned()), (5, "127.0.0.1:9097".to_owned())];
        let file = IdentityFile::new(voter, dir.path().to_owned(), true);
        file.become_other(&Restart::Observe { sources: sources.clone() }, Uuid::ZERO).unwrap();
        assert_eq!(read_peers(dir.path()).unwrap(), sources);
    }

    #[test]
    fn logs_without_metadata_are_not_treated_as_orphans() {
        let dir = tempfile::tempdir().unwrap();
        assert!(!node_membership(dir.path(), &[]).unwrap().keeps_id);
        assert!(node_membership(dir.path(), &[("node.id", "1")]).unwrap().keeps_id);
        fs::create_dir_all(dir.path().join("partitions/some-0")).unwrap();
        let error = node_membership(dir.path(), &[]).unwrap_err();
        assert!(matches!(&error, StartError::Unusable(text) if text.contains("not the metadata")), "{error}");
    }

    #[test]
    fn a_listener_on_every_address_is_reached_by_the_way_to_the_others() {
        let any: SocketAddr = ([0, 0, 0, 0], 9092).into();
        assert_eq!(reachable(any, Some("127.0.0.1:9093")), "127.0.0.1");
        assert_eq!(reachable(([127, 0, 0, 2], 9092).into(), None), "127.0.0.2");
    }
}
