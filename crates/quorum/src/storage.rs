//! The metadata directories, `meta/` and `raft/`.

use chronik_meta::{MetaStore, StoreOptions};

use crate::data_dir::QuorumDataDir;
use crate::error::QuorumError;

pub(crate) const RAFT: &str = "raft";

/// Sets aside the files of a quorum that this node has left. If it becomes a voter again, it starts from the state that
/// the voters have by then.
pub(crate) fn set_aside(QuorumDataDir { host, path, durable }: &QuorumDataDir) -> Result<(), QuorumError> {
    let (directory, aside) = (path.join(RAFT), path.join("raft.left"));
    if host.exists(&directory)? {
        host.remove_folder(&aside)?;
        host.rename(&directory, &aside, *durable)?;
    }
    Ok(())
}

pub(crate) fn open_store(data_dir: &QuorumDataDir, existing: bool) -> Result<MetaStore, QuorumError> {
    let options = StoreOptions { flush: data_dir.durable, existing, ..StoreOptions::default() };
    let (store, recovery) = MetaStore::open_on(data_dir.host.clone(), &data_dir.path.join("meta"), options)?;
    if let Some(truncation) = recovery.truncation {
        tracing::warn!(path = %truncation.path.display(), position = truncation.position, bytes = truncation.bytes, reason = truncation.reason, "truncated an incomplete write at the end of the metadata log");
    }
    Ok(store)
}
