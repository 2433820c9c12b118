//! Node identity, as state machines without I/O or a clock.
//!
//! A process is identified by its cluster id, node id, directory id and incarnation. [`AdmissionControl`] admits one
//! process per node id. The [`AddressBook`] keeps a restored copy of a cluster away from the addresses of the original.
//! `chronik-peer` executes their decisions, and the simulation drives the same code. A [`DiskVerdict`] says whether a data
//! directory is a copy, or older than it was.

mod address_book;
mod address_record;
mod admission;
mod disk;

use chronik_base::{NodeId, Uuid};

pub use address_book::{AddressBook, AddressConfig};
pub use address_record::AddressRecord;
pub use admission::{
    AdmissionControl, AdmissionDecision, Conflict, ConflictKind, Mismatch, PeerConnectionId,
};
pub use disk::{
    DirectoryOrigin, DiskEvidence, DiskGap, DiskVerdict, HistoryComparison, HistoryEvidence, PlaceEvidence,
};

/// A running process of a node, as identified by its hello.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Process {
    /// Its cluster; [`Uuid::ZERO`] if it has none yet.
    pub cluster_id: Uuid,
    /// Its node id.
    pub node_id: NodeId,
    /// The id of its data directory. A copy of the directory has the same one.
    pub directory: Uuid,
    /// Random at each start.
    pub incarnation: Uuid,
}

/// A broker's registration in the metadata image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeRegistration {
    /// The broker's node id.
    pub node_id: NodeId,
    /// The process that registered.
    pub incarnation: Uuid,
    /// The id of its data directory.
    pub directory: Uuid,
    /// The broker epoch. A later registration of any broker has a higher one.
    pub epoch: i64,
    /// Its inter-broker address (`HOST:PORT`), if it has one.
    pub address: Option<String>,
}
