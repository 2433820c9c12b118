//! Keeps `chronik start` from running a member of a Raft cluster as a standalone node because a setting went missing.

use std::path::Path;

use chronik_config::{Mode, NodeConfig, Settings};
use chronik_meta::{IdentityRole, NodeIdentity};
use chronik_quorum::{QuorumDataDir, QuorumError, has_voted, read_metadata};

use crate::membership::read_peers;
use crate::start_error::StartError;

/// Checks a mode that follows only from the absence of `peers` and `join` against the data directory.
///
/// # Errors
/// The directory belongs to a Raft cluster that has other nodes, or is waiting for them.
pub fn check_derived_mode(settings: &Settings) -> Result<(), StartError> {
    let config = NodeConfig::from_settings(settings);
    if settings.mode() != Mode::Standalone || config.ephemeral || !config.replication_followers.is_empty() {
        return Ok(());
    }
    let path = Path::new(&config.data_dir);
    // Startup reports an unreadable directory.
    let Ok(Some(identity)) = NodeIdentity::find(path) else { return Ok(()) };
    let peers = read_peers(path)?;
    let is_member = match identity.role {
        IdentityRole::Standalone => false,
        // The follower of a standalone node knows one voter, and needs no setting.
        IdentityRole::Observer => peers.len() > 1 || has_voted(path).map_err(QuorumError::from)?,
        IdentityRole::Voter => !is_last_node(path, &identity)?,
    };
    if !is_member {
        return Ok(());
    }
    let listed: Vec<String> = peers.iter().map(|(id, address)| format!("{id}@{address}")).collect();
    let setting = if identity.role == IdentityRole::Voter { "peers" } else { "join" };
    Err(StartError::Config(format!(
        "{} belongs to node {} of a raft cluster, but neither peers nor join is set: restore {setting} (the \
         last known voters are {}); to run one node alone, first remove the others (docs/guides/scaling.md), \
         or use another data.dir",
        path.display(),
        identity.node_id,
        listed.join(",")
    )))
}

/// Whether the voter's cluster has formed, and has no other voter or broker.
fn is_last_node(path: &Path, identity: &NodeIdentity) -> Result<bool, StartError> {
    // Reading the metadata modifies its files, so it needs the lock.
    let _lock = chronik_log::DataDir::look(path)?;
    match read_metadata(&QuorumDataDir::at(path)) {
        Ok(metadata) => {
            let brokers = metadata.image.brokers().map(|broker| broker.id);
            Ok(metadata.voters.iter().copied().chain(brokers).all(|id| id == identity.node_id))
        }
        Err(QuorumError::NoMetadata { .. }) => Ok(false),
        Err(error) => Err(error.into()),
    }
}
