//! Offline access to a voter's files. Opening them truncates a torn tail, as at startup.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use chronik_base::NodeId;
use chronik_files::Host;
use chronik_meta::Image;
use openraft::{BasicNode, EntryPayload};

use crate::error::RaftStartError;
use crate::storage::{self, OpenedStorage, StorageOptions, io_error};
use crate::types::{
    Membership, PayloadContent, SnapshotMeta, StoredMembership, Vote, count, log_id, node_id, raft_id,
};

/// The stored state of a voter.
#[derive(Clone, Debug)]
pub struct StoredVoter {
    /// The image with the entries that the node knew to be committed.
    pub committed: Image,
    /// The image with all its entries. The later ones may or may not have been committed.
    pub latest: Image,
    /// The voters, as of the last entry.
    pub voters: BTreeMap<NodeId, String>,
    /// The term of its vote.
    pub term: u64,
}

fn options(host: &Host, directory: &Path, durable: bool) -> StorageOptions {
    StorageOptions { host: host.clone(), directory: directory.to_owned(), durable, segment_bytes: u64::MAX }
}

/// Reads the directory of a voter.
///
/// # Errors
/// The files cannot be read, or a running node uses them.
pub fn read_stored(host: &Host, directory: &Path) -> Result<StoredVoter, RaftStartError> {
    let opened = storage::open(&options(host, directory, false))?;
    opened.log.close();
    let log = opened.log.shared();
    let (_, committed) = replay(&opened, directory, count(log.committed().map(|id| id.index)))?;
    let (meta, latest) = replay(&opened, directory, u64::MAX)?;
    let membership = meta.last_membership.membership();
    let address = |id| membership.get_node(&id).map(|node| node.addr.clone()).unwrap_or_default();
    let voters = membership.voter_ids().map(|id| (node_id(id), address(id))).collect();
    Ok(StoredVoter { committed, latest, voters, term: log.vote().map_or(0, |vote| vote.leader_id.term) })
}

/// Replaces the committed image by the result of `change`, and removes the entries that led to it. Every voter must get
/// the same change.
///
/// # Errors
/// The files cannot be read or written, or a running node uses them.
pub fn rewrite_image(
    host: &Host,
    directory: &Path,
    change: impl FnOnce(&Image) -> Image,
) -> Result<(), RaftStartError> {
    let opened = storage::open(&options(host, directory, true))?;
    let committed = count(opened.log.shared().committed().map(|id| id.index));
    let written = replay(&opened, directory, committed).and_then(|(meta, image)| {
        let Some(last) = meta.last_log_id else { return Ok(()) };
        opened
            .snapshot_file
            .write(&meta, &Arc::new(change(&image)))
            .map_err(io_error("write to", directory))?;
        opened.log.covered(Some(last));
        opened.log.remove_up_to(last);
        Ok(())
    });
    opened.log.close();
    written
}

/// Writes a new quorum with `image` into the empty `directory`. Its only voter is `node`.
///
/// # Errors
/// The files cannot be written.
pub fn create(
    host: &Host,
    directory: &Path,
    durable: bool,
    (node, address): (NodeId, &str),
    term: u64,
    image: Image,
) -> Result<(), RaftStartError> {
    let id = raft_id(node);
    let nodes = BTreeMap::from([(id, BasicNode::new(address))]);
    let membership = Membership::new(vec![BTreeSet::from([id])], nodes);
    let membership = membership.map_err(|error| RaftStartError::Library(error.to_string()))?;
    let first = Some(log_id(term, id, 0));
    let meta = SnapshotMeta { last_log_id: first, last_membership: StoredMembership::new(first, membership) };
    storage::write_first(&options(host, directory, durable), &Vote::new(term, id), &meta, image)
}

/// The snapshot, with the entries before the index `end` applied to it.
fn replay(
    opened: &OpenedStorage,
    directory: &Path,
    end: u64,
) -> Result<(SnapshotMeta, Image), RaftStartError> {
    let (mut meta, image) = opened.snapshot_file.current().unwrap_or_default();
    let mut image = Arc::unwrap_or_clone(image);
    let begin = count(meta.last_log_id.map(|last| last.index));
    for entry in opened.log.shared().read(begin..end, usize::MAX) {
        meta.last_log_id = Some(entry.log_id);
        let unreadable = |source| RaftStartError::Unreadable {
            path: directory.to_owned(),
            position: entry.log_id.index,
            source,
        };
        match entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Membership(new) => {
                meta.last_membership = StoredMembership::new(Some(entry.log_id), new)
            }
            EntryPayload::Normal(payload) => match payload.content().map_err(unreadable)? {
                PayloadContent::Commands(commands) => {
                    for command in commands {
                        if image.check(&command).is_ok() {
                            image.apply(&command);
                        }
                    }
                }
                PayloadContent::Image(first) if image.offset() == 0 => image = *first,
                PayloadContent::Image(_) => {}
            },
        }
    }
    Ok((meta, image))
}
