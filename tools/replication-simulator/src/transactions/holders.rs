//! Who holds each transactional id. That producer did nothing wrong, so nobody may refuse it for good,
//! whatever happens to the nodes: it has no way to go on but to begin anew.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::event::ClientAttempt;

/// Who holds the ids.
#[derive(Debug, Default)]
pub(crate) struct Holders {
    /// Who was the last to ask for each id. `None` after a request that arrived twice: that one fences
    /// itself.
    last: BTreeMap<Arc<str>, Option<ClientAttempt>>,
    /// All who asked.
    requesters: BTreeSet<ClientAttempt>,
    /// The clients that hold an id.
    clients: BTreeMap<Arc<str>, usize>,
}

impl Holders {
    /// A request for an id has arrived at a coordinator. It may be taken from its holder from now on.
    pub(super) fn on_requested(&mut self, id: &Arc<str>, requester: ClientAttempt) {
        let is_first = self.requesters.insert(requester);
        self.last.insert(id.clone(), is_first.then_some(requester));
        self.clients.remove(id);
    }

    /// A client was given an id.
    pub(super) fn on_given(&mut self, id: &Arc<str>, requester: ClientAttempt) {
        if self.last.get(id) == Some(&Some(requester)) {
            self.clients.insert(id.clone(), requester.client);
        }
    }

    /// The transaction of an id is aborted because it took too long.
    pub(super) fn on_late(&mut self, id: &Arc<str>) {
        self.last.remove(id);
        self.clients.remove(id);
    }

    /// Whether this client holds the id.
    pub(super) fn is(&self, id: &Arc<str>, client: usize) -> bool {
        self.clients.get(id) == Some(&client)
    }
}
