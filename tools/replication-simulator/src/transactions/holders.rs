//! Tracks the holder of each transactional id. The holder did nothing wrong and could only recover by starting over, so
//! it must never be permanently rejected, whatever happens to the nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::event::ClientAttempt;

/// The holders of the transactional ids.
#[derive(Debug, Default)]
pub(crate) struct Holders {
    /// The last requester of each id. `None` after a duplicated request, which fences itself.
    last: BTreeMap<Arc<str>, Option<ClientAttempt>>,
    /// All requesters so far.
    requesters: BTreeSet<ClientAttempt>,
    /// The clients that hold an id.
    clients: BTreeMap<Arc<str>, usize>,
}

impl Holders {
    /// Records that a request for an id has reached a coordinator. The holder may be fenced from now on.
    pub(super) fn on_requested(&mut self, id: &Arc<str>, requester: ClientAttempt) {
        let is_first = self.requesters.insert(requester);
        self.last.insert(id.clone(), is_first.then_some(requester));
        self.clients.remove(id);
    }

    /// Records that a client was granted an id.
    pub(super) fn on_given(&mut self, id: &Arc<str>, requester: ClientAttempt) {
        if self.last.get(id) == Some(&Some(requester)) {
            self.clients.insert(id.clone(), requester.client);
        }
    }

    /// Records that an id's transaction was aborted by its timeout.
    pub(super) fn on_late(&mut self, id: &Arc<str>) {
        self.last.remove(id);
        self.clients.remove(id);
    }

    /// Returns whether this client holds the id.
    pub(super) fn is(&self, id: &Arc<str>, client: usize) -> bool {
        self.clients.get(id) == Some(&client)
    }
}
