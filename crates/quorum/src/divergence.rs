//! Discards a node's metadata when it has diverged from the cluster's history after a restore or a recovery.
//!
//! 1. The node stores its image in `metadata.diverged`, and restarts.
//! 2. At startup it sets its metadata aside, and renames that file to `metadata.discarded`.
//! 3. It fetches the cluster's metadata and registers, but stays fenced. It reports the differences, makes the cluster
//!    skip the epochs and producer ids of the old history, and has its broker mark its replicas as suspect.
//! 4. It removes the file. After a crash it repeats the current step.
//!
//! [`crate::repair`] has steps 3 and 4.

use std::sync::Arc;

use chronik_base::NodeId;
use chronik_files::FileError;
use chronik_meta::Image;

use crate::address::registered_at;
use crate::data_dir::QuorumDataDir;
use crate::error::QuorumError;
use crate::storage::{open_store, set_aside};

const DIVERGED: &str = "metadata.diverged";
pub(crate) const DISCARDED: &str = "metadata.discarded";

/// Discarded metadata.
pub(crate) struct Discarded {
    /// The term of the leader whose history replaces it; `None` if this node must join like an empty one.
    pub(crate) term: Option<u64>,
    pub(crate) image: Image,
}

impl Discarded {
    /// Its brokers, with their addresses.
    pub(crate) fn nodes(&self) -> Vec<(NodeId, String)> {
        self.image
            .brokers()
            .filter_map(|broker| Some((broker.id, registered_at(&self.image, broker.id)?)))
            .collect()
    }
}

fn read(data_dir: &QuorumDataDir, name: &str) -> Result<Option<Discarded>, FileError> {
    let Some(bytes) = data_dir.host.read(&data_dir.path.join(name))? else { return Ok(None) };
    let (term, image) =
        bytes.split_first_chunk().map_or((0, &[][..]), |(term, image)| (u64::from_le_bytes(*term), image));
    // Without the image, the report is empty and the default precautions apply.
    Ok(Some(Discarded { term: term.checked_sub(1), image: Image::decode(image).unwrap_or_default() }))
}

/// Step 1.
pub(crate) fn mark(data_dir: &QuorumDataDir, term: Option<u64>, image: &Image) -> Result<(), FileError> {
    // The logs are still those of the first history, if that repair is unfinished.
    let unfinished = read(data_dir, DISCARDED)?;
    let mut bytes = term.map_or(0, |term| term.saturating_add(1)).to_le_bytes().to_vec();
    bytes.extend(unfinished.as_ref().map_or(image, |first| &first.image).without_link_secrets().encode());
    data_dir.host.replace(&data_dir.path.join(DIVERGED), &bytes, data_dir.durable)
}

/// Whether the next start discards the metadata.
pub(crate) fn is_marked(data_dir: &QuorumDataDir) -> Result<bool, FileError> {
    data_dir.host.exists(&data_dir.path.join(DIVERGED))
}

/// Step 2. Returns the metadata discarded by this or an earlier start, until the repair is complete.
pub(crate) fn discard(data_dir: &QuorumDataDir) -> Result<Option<Discarded>, QuorumError> {
    let QuorumDataDir { host, path, durable } = data_dir;
    if is_marked(data_dir)? {
        set_aside(data_dir)?;
        if host.exists(&path.join("meta"))? {
            open_store(data_dir, false)?.install(Arc::default())?;
        }
        host.rename(&path.join(DIVERGED), &path.join(DISCARDED), *durable)?;
    }
    Ok(read(data_dir, DISCARDED)?)
}

/// Abandons a repair, on a node whose metadata becomes the cluster's.
pub(crate) fn forget(data_dir: &QuorumDataDir) -> Result<(), FileError> {
    [DIVERGED, DISCARDED]
        .iter()
        .try_for_each(|name| data_dir.host.remove(&data_dir.path.join(name), data_dir.durable))
}
