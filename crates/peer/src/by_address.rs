//! Transient links to addresses whose node id is unknown. They stay open while in use.

use std::collections::HashMap;
use std::sync::Arc;

use chronik_base::sync::{Mutex, MutexGuard};

use crate::error::LinkEnd;
use crate::link_shared::LinkShared;

/// The links by address.
#[derive(Default)]
pub(crate) struct Addresses {
    slots: Mutex<HashMap<String, Arc<LinkSlot>>>,
}

/// The connection to one address. The task that dials holds the lock, so that others wait for the same
/// connection.
pub(crate) type LinkSlot = tokio::sync::Mutex<Option<Arc<LinkShared>>>;

impl Addresses {
    pub(crate) fn lock(&self) -> MutexGuard<'_, HashMap<String, Arc<LinkSlot>>> {
        self.slots.lock()
    }

    /// Forgets `address` if `link` is still its link.
    pub(crate) async fn forget(&self, address: &str, link: &Arc<LinkShared>) {
        let Some(slot) = self.lock().get(address).cloned() else { return };
        let mut place = slot.lock().await;
        if place.as_ref().is_some_and(|kept| Arc::ptr_eq(kept, link)) {
            *place = None;
            self.lock().remove(address);
        }
    }

    /// Closes every link.
    pub(crate) fn close(&self, why: &'static str) {
        for (_, slot) in self.lock().drain() {
            // If the lock is held, that task is dialling and will notice the shutdown.
            if let Ok(place) = slot.try_lock()
                && let Some(link) = place.as_ref()
            {
                link.close(LinkEnd::Ours(why));
            }
        }
    }
}
