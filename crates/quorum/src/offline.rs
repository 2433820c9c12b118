//! Changes to the metadata of a node that is not running. The caller holds the lock of its data directory.

use std::sync::Arc;

use chronik_base::{NodeId, Uuid};
use chronik_meta::{Command, Image};
use chronik_raft::{era_of, first_term_of};

use crate::address::registered_at;
use crate::data_dir::QuorumDataDir;
use crate::divergence;
use crate::error::QuorumError;
use crate::generation::{FormationPhase, VoterState};
use crate::open::create_quorum;
use crate::promote::PRODUCER_IDS;
use crate::state::loss::EPOCH_MARGIN;
use crate::storage::{RAFT, open_store};

/// Eras count the seconds since 2020, so that the later of two recoveries wins, even if neither knew of the other.
const ERA_ZERO_S: i64 = 1_577_836_800;

/// The metadata in a data directory.
#[derive(Clone, Debug)]
pub struct StoredMetadata {
    /// The image with every change that the node has.
    pub image: Image,
    /// The last offset that the node knew to be committed.
    pub committed: u64,
    /// The last known voters.
    pub voters: Vec<NodeId>,
    /// Whether the metadata is in `raft/` rather than `meta/`.
    pub is_voter: bool,
    term: u64,
}

/// Reads the metadata of a voter, an observer or a standalone node.
///
/// # Errors
/// The metadata is missing or cannot be read.
pub fn read_metadata(data_dir: &QuorumDataDir) -> Result<StoredMetadata, QuorumError> {
    let QuorumDataDir { host, path, .. } = data_dir;
    let VoterState { sources, term, quorum, .. } = VoterState::read(data_dir)?;
    let stored = if host.exists(&path.join(RAFT))? {
        let stored = chronik_raft::read_stored(host, &path.join(RAFT))?;
        let (committed, voters) = (stored.committed.offset(), stored.voters.into_keys().collect());
        Some(StoredMetadata { image: stored.latest, committed, voters, is_voter: true, term: stored.term })
    } else if host.exists(&path.join("meta"))? && (quorum.is_none() || !sources.is_empty()) {
        let image = Image::clone(open_store(data_dir, false)?.image());
        Some(StoredMetadata { committed: image.offset(), image, voters: sources, is_voter: false, term })
    } else {
        None
    };
    stored
        .filter(|stored| !stored.image.cluster_id().is_zero())
        .ok_or_else(|| QuorumError::NoMetadata { path: path.clone() })
}

/// The inputs of [`recover`].
#[derive(Clone, Copy, Debug)]
pub struct RecoveryOptions {
    /// The node that the directory belongs to.
    pub node: NodeId,
    /// The wall-clock time, in milliseconds.
    pub now_ms: i64,
    /// A random id.
    pub epoch_id: Uuid,
}

/// Rebuilds the quorum from this node's metadata, with this node as its only voter. Voters of the old quorum cannot
/// communicate with the new one, and discard their metadata on contact. The caller sets the node's role to `voter`.
///
/// # Errors
/// The files cannot be read or written, or there is no metadata.
pub fn recover(data_dir: &QuorumDataDir, recovery: RecoveryOptions) -> Result<(), QuorumError> {
    let StoredMetadata { mut image, term, voters, .. } = read_metadata(data_dir)?;
    // The old quorum may have assigned epochs and producer ids that this node does not know of.
    image.apply(&Command::BeginEpoch { id: recovery.epoch_id });
    image.apply(&Command::RaiseEpochs { by: EPOCH_MARGIN });
    image.apply(&Command::AllocateProducerIds { count: PRODUCER_IDS * 1000 });
    // Otherwise this node would leave each ISR when it registers again, in favour of nodes that are gone. The last
    // one to be fenced stays in an ISR, so the former voters go first.
    let others = image.brokers().filter(|broker| broker.id != recovery.node && !broker.fenced);
    let mut others: Vec<_> = others.map(|broker| (broker.id, broker.epoch)).collect();
    others.sort_by_key(|(id, _)| !voters.contains(id));
    for (id, epoch) in others {
        image.apply(&Command::FenceBroker { id, epoch });
    }
    let seconds = u64::try_from(recovery.now_ms / 1000 - ERA_ZERO_S).unwrap_or_default();
    let era = u32::try_from(seconds.max(era_of(term) + 1)).unwrap_or(u32::MAX);
    let address = registered_at(&image, recovery.node).unwrap_or_default();
    let mut standing = VoterState::read(data_dir)?;
    (standing.quorum, standing.data) = (Some(FormationPhase::Formed), standing.generation);
    create_quorum(data_dir, (recovery.node, &address), first_term_of(era, term), image)?;
    standing.write(data_dir)?;
    Ok(divergence::forget(data_dir)?)
}

/// Changes the metadata that [`recover`] has written. The node must not have run since.
///
/// # Errors
/// The files cannot be read or written.
pub fn amend_recovered(
    data_dir: &QuorumDataDir,
    change: impl FnOnce(&Image) -> Image,
) -> Result<(), QuorumError> {
    Ok(chronik_raft::rewrite_image(&data_dir.host, &data_dir.path.join(RAFT), change)?)
}

/// Changes the cluster id in the metadata. Every node of the cluster needs the same one. The caller then updates
/// `node.toml`.
///
/// # Errors
/// The files cannot be read or written, or there is no metadata.
pub fn set_cluster_id(data_dir: &QuorumDataDir, id: Uuid) -> Result<(), QuorumError> {
    let QuorumDataDir { host, path, .. } = data_dir;
    if read_metadata(data_dir)?.is_voter {
        chronik_raft::rewrite_image(host, &path.join(RAFT), |image| image.with_cluster_id(id))?;
    }
    // A voter keeps the metadata from its time as a standalone node or an observer.
    if host.exists(&path.join("meta"))? {
        let mut store = open_store(data_dir, false)?;
        if !store.image().cluster_id().is_zero() {
            store.install(Arc::new(store.image().with_cluster_id(id)))?;
        }
    }
    Ok(())
}
