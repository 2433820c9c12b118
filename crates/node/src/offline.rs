//! Changes to the data directory of a node that is not running: `chronik cluster recover`, `new-id` and `forget-dir`.

use std::path::Path;

use chronik_base::{Clock, Uuid};
use chronik_files::Host;
use chronik_log::{DataDir, ForgottenDir, FoundDirs};
use chronik_meta::{IdentityRole, NodeIdentity};
use chronik_quorum::{RecoveryOptions, StoredMetadata, read_metadata};

use crate::addresses::mark_addresses_former;
use crate::clock::SystemClock;
use crate::membership::random_uuid;
use crate::node::reject_kafka_data_dir;
use crate::start_error::StartError;

/// The locked data directory of a node that is not running.
pub struct StoppedNode {
    directory: DataDir,
    /// The contents of `node.toml`.
    pub identity: NodeIdentity,
    /// The node's metadata.
    pub metadata: StoredMetadata,
}

impl StoppedNode {
    /// Locks and reads a data directory.
    ///
    /// # Errors
    /// A node runs on it, a newer version or Apache Kafka wrote it, or it has no identity or no metadata.
    pub fn open(path: &Path) -> Result<Self, StartError> {
        reject_kafka_data_dir(path)?;
        FoundDirs::check_paths(&[path.to_owned()])?;
        // Checked first, because the lock would leave a file in a wrong directory.
        identity_of(path)?;
        chronik_broker::check_log_exists(&Host::default(), path).map_err(StartError::Unusable)?;
        Self::read(DataDir::look(path)?)
    }

    fn read(directory: DataDir) -> Result<Self, StartError> {
        let identity = identity_of(directory.path())?;
        let metadata = read_metadata(&chronik_quorum::QuorumDataDir::at(directory.path()))?;
        Ok(Self { directory, identity, metadata })
    }

    /// Raises the data format to the first one whose release has these commands.
    fn for_writing(self) -> Result<Self, StartError> {
        DataDir::raise_format(&Host::default(), self.directory.path(), DataDir::INITIAL_FORMAT, true)?;
        Ok(self)
    }

    /// Makes this node the only voter of a new quorum. It can be repeated after a crash.
    ///
    /// # Errors
    /// The directory can't be read or written.
    pub fn recover(self) -> Result<(), StartError> {
        let Self { directory, mut identity, .. } = self.for_writing()?;
        let recovery = RecoveryOptions {
            node: identity.node_id,
            now_ms: SystemClock::new().wall_ms(),
            epoch_id: random_uuid(),
        };
        chronik_quorum::recover(&chronik_quorum::QuorumDataDir::at(directory.path()), recovery)?;
        chronik_broker::mark_recovered(Host::default(), directory.path()).map_err(StartError::Unusable)?;
        // The other replicas may never return.
        chronik_broker::forget_last_run(directory.path()).map_err(StartError::Unusable)?;
        identity.role = IdentityRole::Voter;
        Ok(identity.write(directory.path(), true)?)
    }

    /// Gives up a log directory, or `journal.dir`.
    ///
    /// # Errors
    /// The node has no such directory, or the first cannot be written.
    pub fn forget_dir(self, path: &Path) -> Result<ForgottenDir, StartError> {
        Ok(FoundDirs::forget(&self.directory, path)?)
    }

    /// Changes the cluster id and returns it. If no id is given, completes an interrupted change, or otherwise chooses
    /// a random id. A directory that already has the id is unchanged.
    ///
    /// # Errors
    /// The directory cannot be read or written.
    pub fn set_cluster_id(self, wanted: Option<Uuid>) -> Result<Uuid, StartError> {
        let stored = self.metadata.image.cluster_id();
        let is_interrupted = self.identity.cluster_id.is_some_and(|id| id != stored);
        let id = wanted.or(is_interrupted.then_some(stored)).unwrap_or_else(random_uuid);
        if id == stored && self.identity.cluster_id == Some(id) {
            return Ok(id);
        }
        let Self { directory, mut identity, .. } = self.for_writing()?;
        mark_addresses_former(directory.path())?;
        chronik_quorum::set_cluster_id(&chronik_quorum::QuorumDataDir::at(directory.path()), id)?;
        // Written last: it marks the change as complete.
        identity.cluster_id = Some(id);
        identity.write(directory.path(), true)?;
        Ok(id)
    }
}

fn identity_of(path: &Path) -> Result<NodeIdentity, StartError> {
    NodeIdentity::find(path)?.ok_or_else(|| {
        StartError::Unusable(format!(
            "{} is not the data directory of a node, because it has no node.toml: check --data-dir",
            path.display()
        ))
    })
}
