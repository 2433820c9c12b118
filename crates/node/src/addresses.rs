//! The node's address book: its settings, and its record in the data directory.

use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;

use chronik_base::NodeId;
use chronik_broker::INTERNAL_LISTENER;
use chronik_config::NodeConfig;
use chronik_identity::{AddressBook, AddressConfig, AddressRecord};
use chronik_meta::{Endpoint, MetaStore, StoreOptions};
use chronik_peer::Peers;
use chronik_quorum::QuorumMode;

use crate::join::bracketed;
use crate::membership::{NodeMembership, read_peers};
use crate::start_error::StartError;

/// The file of the [`AddressRecord`].
const FILE: &str = "addresses.txt";
/// A larger file is corrupt.
const FILE_BYTES: u64 = 16 << 20;
/// How long a hung disk may delay the metadata.
const WRITE_WAIT: Duration = Duration::from_secs(1);

/// Marks every address stored in a data directory as former: from its next startup, the node neither dials it nor
/// advertises it to clients, unless it is in the settings. The node must not be running.
///
/// # Errors
/// The data directory cannot be read or written.
pub(crate) fn mark_addresses_former(data_dir: &Path) -> Result<(), StartError> {
    let mut record = match read(data_dir)? {
        Some(record) => record,
        None => AddressRecord::initial(read_peers(data_dir)?),
    };
    record.mark_relocated();
    Ok(chronik_files::replace(&data_dir.join(FILE), record.to_string().as_bytes(), true)?)
}

fn read(data_dir: &Path) -> Result<Option<AddressRecord>, StartError> {
    let path = data_dir.join(FILE);
    let damaged = |cause: String| {
        StartError::Unusable(format!(
            "{} {cause}: restore the file, or delete it if this node is not part of a copy of a cluster",
            path.display()
        ))
    };
    if std::fs::metadata(&path).is_ok_and(|file| file.len() > FILE_BYTES) {
        return Err(damaged(format!("is larger than {FILE_BYTES} bytes")));
    }
    let Some(bytes) = chronik_files::read(&path)? else { return Ok(None) };
    AddressRecord::parse(&String::from_utf8_lossy(&bytes)).map(Some).map_err(|line| {
        damaged(format!("has the invalid line {:?}", line.chars().take(100).collect::<String>()))
    })
}

/// Reads the record, or derives the first one. Call it before [`NodeMembership::save`] overwrites `peers.txt`.
pub(crate) fn load(data_dir: &Path, node_membership: &NodeMembership) -> Result<AddressRecord, StartError> {
    if let Some(record) = read(data_dir)? {
        return Ok(record);
    }
    Ok(match node_membership.mode {
        QuorumMode::Single if node_membership.identity.cluster_id.is_some() => {
            let mut known = read_peers(data_dir)?;
            known.extend(registered_address(data_dir, node_membership.identity.node_id));
            AddressRecord::initial(known)
        }
        _ => AddressRecord::initial(read_peers(data_dir)?),
    })
}

/// Returns the address that a standalone node registered in its previous run. Unreadable metadata is reported later,
/// during startup.
fn registered_address(data_dir: &Path, node: NodeId) -> Option<(NodeId, String)> {
    let options = StoreOptions { existing: true, ..StoreOptions::default() };
    let directory = Some(data_dir.join("meta")).filter(|directory| directory.exists())?;
    let (store, _) = MetaStore::open(&directory, options).ok()?;
    Some((node, internal_address(&store.image().broker(node)?.endpoints)?))
}

fn internal_address(endpoints: &[Endpoint]) -> Option<String> {
    let endpoint = endpoints.iter().find(|endpoint| endpoint.listener == INTERNAL_LISTENER)?;
    Some(format!("{}:{}", bracketed(&endpoint.host), endpoint.port))
}

/// Gives `peers` the address book. `endpoints` are those that this process registers.
pub(crate) fn install(
    peers: &Peers,
    record: AddressRecord,
    config: &NodeConfig,
    node_membership: &NodeMembership,
    endpoints: &[Endpoint],
    data_dir: &Path,
) {
    let configured = AddressConfig {
        node_id: node_membership.identity.node_id,
        incarnation: peers.hello().incarnation,
        address: internal_address(endpoints).unwrap_or_default(),
        peers: config.peers.iter().map(|peer| (peer.id, peer.address.to_string())).collect(),
        seeds: config.join.iter().chain(&config.replication_followers).map(ToString::to_string).collect(),
        is_standalone: node_membership.mode == QuorumMode::Single,
    };
    let (path, durable) = (data_dir.join(FILE), !config.ephemeral);
    let persist = with_bounded_wait(move |text| {
        if let Err(error) = chronik_files::replace(&path, text.as_bytes(), durable) {
            tracing::error!(%error, "failed to persist the address book");
        }
    });
    peers.set_address_book(
        AddressBook::new(configured, record),
        Box::new(move |record| persist(record.to_string())),
    );
}

/// Returns a function that passes texts to `write` in order, and waits at most [`WRITE_WAIT`] for each.
fn with_bounded_wait(write: impl Fn(String) + Clone + Send + 'static) -> impl Fn(String) + Send {
    let ((writes, queued), inline) = (mpsc::channel::<(String, mpsc::Sender<()>)>(), write.clone());
    let _ = chronik_base::thread::spawn("address-book", move || {
        for (text, done) in queued {
            write(text);
            drop(done);
        }
    });
    move |text| {
        let (done, written) = mpsc::channel();
        match writes.send((text, done)) {
            Ok(()) => _ = written.recv_timeout(WRITE_WAIT),
            // The thread could not be started.
            Err(mpsc::SendError((text, _))) => inline(text),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_offline_mark_is_persisted_with_the_previous_peers() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("peers.txt"), "2@a:1\n").unwrap();
        mark_addresses_former(dir.path()).unwrap();
        let record = read(dir.path()).unwrap().unwrap();
        assert_eq!(record.to_string(), "configured 2@a:1\nrelocated pending\n");
        assert!(AddressBook::new(AddressConfig::default(), record).is_former(2, "a:1"));
    }

    #[test]
    fn writes_to_a_hung_disk_return_and_complete_in_order() {
        let (disk, written) = mpsc::sync_channel(0);
        let persist = with_bounded_wait(move |text| disk.send(text).unwrap());
        ["first", "second"].map(str::to_owned).into_iter().for_each(persist);
        assert_eq!(Vec::from_iter(written), ["first", "second"]);
    }

    #[test]
    fn a_damaged_record_stops_the_start() {
        let dir = tempfile::tempdir().unwrap();
        for length in [5, 1 << 20, 17 << 20] {
            std::fs::write(dir.path().join(FILE), "x".repeat(length)).unwrap();
            let error = read(dir.path()).unwrap_err();
            assert!(error.exit_code() == 17 && error.to_string().len() < 400, "{length}");
        }
    }
}
