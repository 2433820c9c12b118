//! Admits one process per node id.

use std::collections::{BTreeMap, VecDeque};

use chronik_base::{NodeId, Uuid};

use crate::{NodeRegistration, Process};

/// The number of replaced incarnations that are remembered for each registered node.
const STALE_MAX: usize = 16;

/// Identifies a connection. The caller chooses it.
pub type PeerConnectionId = u64;

/// Why two processes must not be connected, whatever other connections exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mismatch {
    /// The process dialled itself.
    Myself,
    /// The acceptor is not the node that the dialler expects.
    WrongNode {
        /// The node that the dialler expects.
        expected: NodeId,
    },
    /// The two belong to different clusters.
    OtherCluster,
    /// The two have the same node id.
    SameNodeId,
}

/// The admission decision for a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdmissionDecision {
    /// The connection is admitted. Report its end with [`AdmissionControl::on_closed`].
    Admit {
        /// Connections of another process of the node. The caller must close them; they are no longer tracked.
        evict: Vec<PeerConnectionId>,
    },
    /// Another process of the node is connected, and may be dead. Accept no frame, and retry after the next
    /// event.
    Wait,
    /// The connection is rejected.
    Reject {
        /// The conflict to report to the rejected process.
        conflict: Conflict,
        /// A connection of the live process that has the node id; `None` for a stale incarnation.
        incumbent: Option<PeerConnectionId>,
    },
}

/// Why a process is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConflictKind {
    /// The registered process of the node is connected and alive.
    DuplicateOfRegistered,
    /// Another process of the node is connected and alive. The rejecting node's image has neither of the two.
    DuplicateOfUnregistered,
    /// A later registration has replaced that of the process.
    Stale,
}

/// A rejection because another process has the node id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Conflict {
    /// The reason.
    pub kind: ConflictKind,
    /// The broker epoch of the node id in the rejecting node's image, if it is registered there.
    pub epoch: Option<i64>,
}

impl Conflict {
    /// Whether the rejected process must exit. `own_epoch` is the epoch of its registration in its own image.
    ///
    /// A process that is registered with the same or a later epoch stays: the rejecting node's image is
    /// outdated. A sole voter registers with itself, as a copy of it does, so its epoch proves nothing.
    pub fn is_fatal(&self, own_epoch: Option<i64>, is_sole_voter: bool) -> bool {
        if is_sole_voter {
            return self.kind != ConflictKind::DuplicateOfUnregistered;
        }
        own_epoch.is_none() || own_epoch < self.epoch
    }
}

/// Decides which process of each node may be connected, in either direction.
///
/// Connections that are dialled by address only (join and invite) bypass [`AdmissionControl::admit`], because their node
/// ids are provisional.
#[derive(Debug)]
pub struct AdmissionControl {
    confirm_ms: u64,
    connected: BTreeMap<NodeId, Incumbent>,
    registered: BTreeMap<NodeId, RegisteredNode>,
}

/// The connected process of a node.
#[derive(Debug)]
struct Incumbent {
    incarnation: Uuid,
    /// Never empty.
    connections: Vec<PeerConnectionId>,
    last_seen_ms: Option<u64>,
}

#[derive(Debug)]
struct RegisteredNode {
    current: NodeRegistration,
    /// Replaced incarnations, the oldest first.
    stale: VecDeque<Uuid>,
}

impl AdmissionControl {
    /// Creates an instance without connections. An incumbent counts as alive if data arrives from it `confirm_ms` or
    /// more after a newcomer arrived. Earlier data may have been left in the network or in a buffer by a dead process.
    pub fn new(confirm_ms: u64) -> Self {
        Self { confirm_ms, connected: BTreeMap::new(), registered: BTreeMap::new() }
    }

    /// Checks the two hellos of a connection. Both sides call this. `expected` is the node that the dialler
    /// expects; `None` if it knows only the address.
    ///
    /// # Errors
    /// See [`Mismatch`].
    pub fn check(dialler: &Process, acceptor: &Process, expected: Option<NodeId>) -> Result<(), Mismatch> {
        if dialler.incarnation == acceptor.incarnation {
            return Err(Mismatch::Myself);
        }
        if let Some(expected) = expected.filter(|expected| *expected != acceptor.node_id) {
            return Err(Mismatch::WrongNode { expected });
        }
        let (ours, theirs) = (dialler.cluster_id, acceptor.cluster_id);
        if !ours.is_zero() && !theirs.is_zero() && ours != theirs {
            return Err(Mismatch::OtherCluster);
        }
        if expected.is_some() && dialler.node_id == acceptor.node_id {
            return Err(Mismatch::SameNodeId);
        }
        Ok(())
    }

    /// Decides on a connection with `peer` that has passed [`AdmissionControl::check`]. `arrived_ms` is the time of its
    /// hello, and stays the same when the call is repeated after [`AdmissionDecision::Wait`].
    pub fn admit(
        &mut self,
        connection: PeerConnectionId,
        peer: &Process,
        arrived_ms: u64,
    ) -> AdmissionDecision {
        let registered = self.registered.get(&peer.node_id);
        let epoch = registered.map(|registered| registered.current.epoch);
        let is_registered =
            |incarnation| registered.is_some_and(|registered| registered.current.incarnation == incarnation);
        if registered.is_some_and(|registered| registered.stale.contains(&peer.incarnation)) {
            return AdmissionDecision::Reject {
                conflict: Conflict { kind: ConflictKind::Stale, epoch },
                incumbent: None,
            };
        }
        match self.connected.get_mut(&peer.node_id) {
            Some(incumbent) if incumbent.incarnation == peer.incarnation => {
                incumbent.connections.push(connection);
                AdmissionDecision::Admit { evict: Vec::new() }
            }
            Some(incumbent) if !is_registered(peer.incarnation) => {
                if incumbent.last_seen_ms < Some(arrived_ms.saturating_add(self.confirm_ms)) {
                    return AdmissionDecision::Wait;
                }
                let kind = if is_registered(incumbent.incarnation) {
                    ConflictKind::DuplicateOfRegistered
                } else {
                    ConflictKind::DuplicateOfUnregistered
                };
                let incumbent = incumbent.connections.first().copied();
                AdmissionDecision::Reject { conflict: Conflict { kind, epoch }, incumbent }
            }
            _ => {
                let new = Incumbent {
                    incarnation: peer.incarnation,
                    connections: vec![connection],
                    last_seen_ms: None,
                };
                let replaced = self.connected.insert(peer.node_id, new);
                AdmissionDecision::Admit { evict: replaced.map(|old| old.connections).unwrap_or_default() }
            }
        }
    }

    /// Records that bytes arrived on a connection of `node`, at `at_ms` or later.
    pub fn on_data_received(&mut self, node: NodeId, connection: PeerConnectionId, at_ms: u64) {
        if let Some(incumbent) = self.connected.get_mut(&node)
            && incumbent.connections.contains(&connection)
        {
            incumbent.last_seen_ms = incumbent.last_seen_ms.max(Some(at_ms));
        }
    }

    /// Records that a connection of `node` has closed. Unknown and evicted connections are ignored.
    pub fn on_closed(&mut self, node: NodeId, connection: PeerConnectionId) {
        let Some(incumbent) = self.connected.get_mut(&node) else { return };
        incumbent.connections.retain(|other| *other != connection);
        if incumbent.connections.is_empty() {
            self.connected.remove(&node);
        }
    }

    /// Updates the registrations from a new image. Returns the connections of incarnations that became stale. The
    /// caller must close them; they are no longer tracked.
    pub fn on_image(&mut self, registrations: &[NodeRegistration]) -> Vec<PeerConnectionId> {
        let mut before = std::mem::take(&mut self.registered);
        let mut evict = Vec::new();
        for current in registrations {
            let node = current.node_id;
            let mut stale = VecDeque::new();
            if let Some(old) = before.remove(&node) {
                stale = old.stale;
                // A lower epoch belongs to another history, as after a promotion, and replaces nothing.
                if old.current.epoch < current.epoch {
                    stale.push_back(old.current.incarnation);
                }
            }
            stale.retain(|incarnation| *incarnation != current.incarnation);
            if stale.len() > STALE_MAX {
                stale.pop_front();
            }
            if self.connected.get(&node).is_some_and(|incumbent| stale.contains(&incumbent.incarnation)) {
                evict.extend(self.connected.remove(&node).into_iter().flat_map(|old| old.connections));
            }
            self.registered.insert(node, RegisteredNode { current: current.clone(), stale });
        }
        evict
    }

    /// The registration of `node` in the last image.
    pub fn registration(&self, node: NodeId) -> Option<&NodeRegistration> {
        self.registered.get(&node).map(|registered| &registered.current)
    }

    /// The nodes whose registered process is connected, for [`AddressBook::update`](crate::AddressBook::update).
    pub fn connected_as_registered(&self) -> Vec<NodeId> {
        let registered = self.connected.iter().filter(|(node, incumbent)| {
            self.registration(**node).is_some_and(|known| known.incarnation == incumbent.incarnation)
        });
        registered.map(|(node, _)| *node).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ADMIT: AdmissionDecision = AdmissionDecision::Admit { evict: Vec::new() };

    fn process(node_id: NodeId, run: u8) -> Process {
        Process { cluster_id: Uuid([9; 16]), node_id, directory: Uuid([8; 16]), incarnation: Uuid([run; 16]) }
    }

    fn image(run: u8, epoch: i64) -> [NodeRegistration; 1] {
        let Process { node_id, directory, incarnation, .. } = process(2, run);
        [NodeRegistration { node_id, incarnation, directory, epoch, address: None }]
    }

    fn reject(
        kind: ConflictKind,
        epoch: Option<i64>,
        incumbent: Option<PeerConnectionId>,
    ) -> AdmissionDecision {
        AdmissionDecision::Reject { conflict: Conflict { kind, epoch }, incumbent }
    }

    #[test]
    fn greetings_must_match() {
        let (one, two) = (process(1, 1), process(2, 2));
        assert_eq!(AdmissionControl::check(&one, &two, Some(2)), Ok(()));
        assert_eq!(AdmissionControl::check(&one, &one, None), Err(Mismatch::Myself));
        assert_eq!(AdmissionControl::check(&one, &two, Some(3)), Err(Mismatch::WrongNode { expected: 3 }));
        let in_cluster = |cluster_id| Process { cluster_id, ..two };
        assert_eq!(
            AdmissionControl::check(&one, &in_cluster(Uuid([7; 16])), None),
            Err(Mismatch::OtherCluster)
        );
        assert_eq!(AdmissionControl::check(&one, &in_cluster(Uuid::ZERO), Some(2)), Ok(()));
        assert_eq!(AdmissionControl::check(&one, &process(1, 2), Some(1)), Err(Mismatch::SameNodeId));
        assert_eq!(
            AdmissionControl::check(&one, &process(1, 2), None),
            Ok(()),
            "a joining node may get another id"
        );
    }

    #[test]
    fn a_restart_is_admitted_when_the_last_old_connection_ends() {
        let mut control = AdmissionControl::new(100);
        control.on_image(&image(1, 5));
        assert_eq!(control.admit(10, &process(2, 1), 0), ADMIT);
        assert_eq!(control.admit(11, &process(2, 1), 0), ADMIT);
        assert_eq!(control.admit(12, &process(3, 3), 0), ADMIT);
        control.on_data_received(2, 10, 1_099);
        assert_eq!(
            control.admit(20, &process(2, 2), 1_000),
            AdmissionDecision::Wait,
            "those bytes were buffered"
        );
        control.on_closed(2, 10);
        assert_eq!(control.admit(20, &process(2, 2), 1_000), AdmissionDecision::Wait);
        control.on_closed(2, 11);
        assert_eq!(control.admit(20, &process(2, 2), 1_000), ADMIT);
        assert_eq!(control.connected_as_registered(), [0; 0]);
        assert_eq!(control.on_image(&image(2, 6)), [0; 0]);
        assert_eq!(control.connected_as_registered(), [2]);
    }

    #[test]
    fn a_second_live_process_is_rejected() {
        let mut control = AdmissionControl::new(100);
        control.admit(10, &process(2, 1), 0);
        control.on_data_received(2, 20, 1_100);
        assert_eq!(
            control.admit(20, &process(2, 2), 1_000),
            AdmissionDecision::Wait,
            "only the incumbent counts"
        );
        control.on_data_received(2, 10, 1_100);
        let unregistered = reject(ConflictKind::DuplicateOfUnregistered, None, Some(10));
        assert_eq!(control.admit(20, &process(2, 2), 1_000), unregistered);
        control.on_image(&image(1, 5));
        let registered = reject(ConflictKind::DuplicateOfRegistered, Some(5), Some(10));
        assert_eq!(control.admit(20, &process(2, 2), 1_000), registered);
    }

    #[test]
    fn the_registered_process_evicts_an_unregistered_one() {
        let mut control = AdmissionControl::new(100);
        control.on_image(&image(1, 5));
        assert_eq!(control.admit(20, &process(2, 2), 0), ADMIT);
        assert_eq!(control.admit(10, &process(2, 1), 0), AdmissionDecision::Admit { evict: vec![20] });
        control.on_closed(2, 20);
        assert_eq!(control.admit(21, &process(2, 2), 0), AdmissionDecision::Wait);
    }

    #[test]
    fn a_replaced_incarnation_is_evicted_and_stays_out() {
        let mut control = AdmissionControl::new(100);
        control.on_image(&image(1, 5));
        control.admit(10, &process(2, 1), 0);
        assert_eq!(control.on_image(&image(2, 8)), [10]);
        assert_eq!(control.admit(11, &process(2, 1), 0), reject(ConflictKind::Stale, Some(8), None));
        // It may register again through a node of an earlier release. The metadata is authoritative.
        control.on_image(&image(1, 9));
        assert_eq!(control.admit(11, &process(2, 1), 0), ADMIT);
    }

    #[test]
    fn an_image_of_another_history_makes_nothing_stale() {
        let mut control = AdmissionControl::new(100);
        control.on_image(&image(2, 8));
        control.admit(10, &process(2, 2), 0);
        assert_eq!(control.on_image(&image(1, 5)), [0; 0]);
        assert_eq!(control.admit(11, &process(2, 2), 0), ADMIT);
    }

    #[test]
    fn memory_is_bounded() {
        let mut control = AdmissionControl::new(100);
        for run in 1..200 {
            control.on_image(&image(run, i64::from(run)));
        }
        assert_eq!(control.registered[&2].stale.len(), STALE_MAX);
        control.on_image(&[]);
        assert!(control.registered.is_empty());
    }

    #[test]
    fn only_the_process_that_the_metadata_do_not_have_exits() {
        let conflict = |kind, epoch| Conflict { kind, epoch };
        let duplicate = conflict(ConflictKind::DuplicateOfRegistered, Some(5));
        assert!(duplicate.is_fatal(None, false));
        assert!(duplicate.is_fatal(Some(4), false));
        assert!(!duplicate.is_fatal(Some(5), false));
        assert!(!duplicate.is_fatal(Some(6), false), "the other image is outdated");
        assert!(duplicate.is_fatal(Some(6), true), "a copy of a sole voter registers with itself");
        let undecided = conflict(ConflictKind::DuplicateOfUnregistered, None);
        assert!(undecided.is_fatal(None, false));
        assert!(!undecided.is_fatal(Some(0), false) && !undecided.is_fatal(Some(0), true));
    }
}
