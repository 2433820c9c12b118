//! The [`AddressBook`], which decides where each node is dialled, and its inputs.

use std::sync::atomic::{AtomicBool, Ordering};

use chronik_base::NodeId;
use chronik_base::sync::Mutex;
use chronik_identity::{AddressBook, AddressRecord, NodeRegistration};

/// Writes the address book's record to disk. It is called rarely, and may block.
pub type PersistAddresses = Box<dyn Fn(&AddressRecord) + Send>;

/// The address book with its inputs.
#[derive(Default)]
pub(crate) struct PeerRoutes {
    /// Locked while a changed record is written, so that a responsive disk has it before its routes are used.
    pub(crate) state: Mutex<RoutesState>,
    /// [`AddressBook::hidden`], for requests of clients.
    pub(crate) hidden: Mutex<Vec<NodeId>>,
    pub(crate) is_relocated: AtomicBool,
    pub(crate) is_newly_relocated: AtomicBool,
}

#[derive(Default)]
pub(crate) struct RoutesState {
    pub(crate) book: AddressBook,
    pub(crate) persist: Option<PersistAddresses>,
    pub(crate) registrations: Vec<NodeRegistration>,
    pub(crate) known: Vec<(NodeId, String)>,
}

impl PeerRoutes {
    pub(crate) fn set_book(&self, book: AddressBook, persist: PersistAddresses) {
        let mut state = self.state.lock();
        (state.book, state.persist) = (book, Some(persist));
    }

    pub(crate) fn hidden(&self) -> Vec<NodeId> {
        if self.is_relocated.load(Ordering::Acquire) { self.hidden.lock().clone() } else { Vec::new() }
    }

    pub(crate) fn is_former(&self, node: NodeId, address: &str) -> bool {
        self.is_relocated.load(Ordering::Acquire) && self.state.lock().book.is_former(node, address)
    }
}
