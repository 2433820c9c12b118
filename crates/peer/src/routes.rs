//! Executes the decisions of the [`AddressBook`]: where each node is dialled.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use chronik_base::NodeId;
use chronik_base::sync::Mutex;
use chronik_identity::{AddressBook, AddressRecord, NodeRegistration};

use crate::peers::PeersShared;

/// Writes the address book's record to disk. It is called rarely, and may block.
pub type PersistAddresses = Box<dyn Fn(&AddressRecord) + Send>;

/// The address book with its inputs.
#[derive(Default)]
pub(crate) struct PeerRoutes {
    /// Locked while a changed record is written, so that a responsive disk has it before its routes are used.
    state: Mutex<RoutesState>,
    /// [`AddressBook::hidden`], for requests of clients.
    hidden: Mutex<Vec<NodeId>>,
    is_relocated: AtomicBool,
}

#[derive(Default)]
struct RoutesState {
    book: AddressBook,
    persist: Option<PersistAddresses>,
    registrations: Vec<NodeRegistration>,
    known: Vec<(NodeId, String)>,
}

impl PeerRoutes {
    pub(crate) fn set_book(&self, book: AddressBook, persist: PersistAddresses) {
        let mut state = self.state.lock();
        (state.book, state.persist) = (book, Some(persist));
    }

    pub(crate) fn on_image(
        &self,
        peers: &Arc<PeersShared>,
        registrations: Vec<NodeRegistration>,
        known: &[(NodeId, String)],
    ) {
        let mut state = self.state.lock();
        (state.registrations, state.known) = (registrations, known.to_vec());
        self.update(&mut state, peers);
    }

    /// A process was admitted. That may confirm its address.
    pub(crate) fn on_admitted(&self, peers: &Arc<PeersShared>) {
        if self.is_relocated.load(Ordering::Acquire) {
            let peers = peers.clone();
            peers.runtime.clone().spawn_blocking(move || {
                peers.routes.update(&mut peers.routes.state.lock(), &peers);
            });
        }
    }

    fn update(&self, state: &mut RoutesState, peers: &Arc<PeersShared>) {
        // After the close, the data directory may belong to a restarted node.
        if peers.is_closed() {
            return;
        }
        let RoutesState { book, persist, registrations, known } = state;
        let changed = book.update(registrations, &peers.admission.connected_as_registered());
        if let (Some(record), Some(persist)) = (changed, persist) {
            persist(record);
        }
        let hidden = book.hidden();
        let mut published = self.hidden.lock();
        if published.is_empty() && !hidden.is_empty() {
            tracing::info!(
                nodes = ?hidden,
                "the cluster was copied or moved: ignoring the stored addresses of these nodes until they register again"
            );
        }
        *published = hidden;
        drop(published);
        self.is_relocated.store(book.is_relocated(), Ordering::Release);
        let routes = book.routes(known).into_iter();
        peers.set_addresses(routes.map(|(node, address)| (node, address.unwrap_or_default())).collect());
    }

    pub(crate) fn hidden(&self) -> Vec<NodeId> {
        if self.is_relocated.load(Ordering::Acquire) { self.hidden.lock().clone() } else { Vec::new() }
    }

    pub(crate) fn is_former(&self, node: NodeId, address: &str) -> bool {
        self.is_relocated.load(Ordering::Acquire) && self.state.lock().book.is_former(node, address)
    }
}
