//! Recovers the identity of a node that has lost `node.toml` but still has its metadata. If it started as a new node,
//! it would leave the ISRs of all its partitions, and partitions without another replica would become unreadable.

use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;

use chronik_base::{NodeId, Timestamp};
use chronik_meta::{Broker, IdentityRole, Image, NodeIdentity, StoreError};

use crate::address::address_of;
use crate::data_dir::QuorumDataDir;
use crate::error::QuorumError;
use crate::generation::VoterState;
use crate::storage::open_store;

/// The startup parameters of a node without `node.toml`.
#[derive(Clone, Copy, Debug)]
pub struct StartupHints {
    /// The id that it was started with, if the operator chose one.
    pub node_id: Option<NodeId>,
    /// The port on which other nodes reach it.
    pub port: u16,
    /// The wall-clock time, in milliseconds.
    pub now_ms: Timestamp,
}

/// Recovers the identity of a data directory without `node.toml` from its metadata. Returns `None` if there is no
/// metadata, so the directory is new.
///
/// # Errors
/// The metadata cannot be read, or matches several nodes.
pub fn lost_identity(data_dir: &Path, started: StartupHints) -> Result<Option<NodeIdentity>, QuorumError> {
    let raft = data_dir.join("raft");
    let voted = raft.exists().then(|| voters_image(data_dir, &raft)).transpose()?;
    let is_voter = voted.is_some();
    let image = match voted.filter(|image| image.offset() > 0) {
        Some(image) => Arc::new(image),
        None if data_dir.join("meta").exists() => {
            Arc::clone(open_store(&QuorumDataDir::at(data_dir), false)?.image())
        }
        None => return Ok(None),
    };
    if image.brokers().next().is_none() {
        return Ok(None);
    }
    let broker = find_self(&image, started).ok_or_else(|| {
        let known = image.brokers().map(|broker| broker.id).collect();
        QuorumError::IdentityLost { path: data_dir.join("node.toml"), known }
    })?;
    let standing = VoterState::read(&QuorumDataDir::at(data_dir))?;
    let role = match standing.decides {
        _ if is_voter => IdentityRole::Voter,
        Some(false) => IdentityRole::Observer,
        None if !standing.sources.is_empty() => IdentityRole::Observer,
        _ => IdentityRole::Standalone,
    };
    tracing::warn!(path = %data_dir.display(), node = broker.id, cluster = %image.cluster_id(), "node.toml is missing or empty; recovered the node identity from the metadata");
    Ok(Some(NodeIdentity {
        node_id: broker.id,
        cluster_id: Some(image.cluster_id()),
        created: started.now_ms,
        directory: broker.directory,
        role,
    }))
}

/// The broker that the node was started as, else the one that is reached on its port, else the only one.
fn find_self(image: &Image, started: StartupHints) -> Option<&Arc<Broker>> {
    if let Some(id) = started.node_id {
        return image.broker(id);
    }
    let port = format!(":{}", started.port);
    let at_port = image.brokers().filter(|broker| address_of(&broker.endpoints).ends_with(&port));
    only(at_port).or_else(|| only(image.brokers()))
}

fn only<T>(mut all: impl Iterator<Item = T>) -> Option<T> {
    let first = all.next()?;
    all.next().is_none().then_some(first)
}

/// Reads a voter's metadata from a copy, because opening the files modifies them.
fn voters_image(data_dir: &Path, raft: &Path) -> Result<Image, QuorumError> {
    let copy = data_dir.join("raft.look");
    let copied = copy_files(raft, &copy);
    copied.map_err(|source| StoreError::Io { action: "copy", path: raft.to_owned(), source })?;
    let image = chronik_raft::read_stored(&Default::default(), &copy)?.latest;
    // If a part of the copy remains, the next copy replaces it.
    let _ = fs::remove_dir_all(&copy);
    Ok(image)
}

fn copy_files(from: &Path, to: &Path) -> io::Result<()> {
    if to.exists() {
        fs::remove_dir_all(to)?;
    }
    fs::create_dir(to)?;
    fs::set_permissions(to, fs::metadata(from)?.permissions())?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        fs::copy(entry.path(), to.join(entry.file_name()))?;
    }
    Ok(())
}
