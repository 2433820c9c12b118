//! Transient links to addresses whose node id is unknown. They stay open while in use.

use std::collections::HashMap;
use std::sync::Arc;

use chronik_base::sync::{Mutex, MutexGuard};

use crate::dial::{Dialled, dial};
use crate::error::{AddressCallError, LinkEnd};
use crate::link::{LinkSide, PeerLink};
use crate::link_shared::LinkShared;
use crate::peers::PeersShared;

/// The links by address.
#[derive(Default)]
pub(crate) struct Addresses {
    slots: Mutex<HashMap<String, Arc<LinkSlot>>>,
}

/// The connection to one address. The task that dials holds the lock, so that others wait for the same
/// connection.
type LinkSlot = tokio::sync::Mutex<Option<Arc<LinkShared>>>;

impl Addresses {
    fn lock(&self) -> MutexGuard<'_, HashMap<String, Arc<LinkSlot>>> {
        self.slots.lock()
    }

    /// The open link to `address`, or a new one. With `fresh` always a new one.
    pub(crate) async fn link(
        &self,
        peers: &Arc<PeersShared>,
        address: &str,
        fresh: bool,
    ) -> Result<Arc<LinkShared>, AddressCallError> {
        let slot = self.lock().entry(address.to_owned()).or_default().clone();
        let mut place = slot.lock().await;
        if let Some(link) = place.as_ref().filter(|link| !fresh && link.is_open()) {
            return Ok(link.clone());
        }
        *place = None;
        let greeting = peers.greeting(None);
        let dialled =
            dial(peers.network.as_deref(), address, &greeting, &peers.secret(), peers.settings.dial_times())
                .await;
        if dialled.is_err() {
            // Tasks that wait for this entry still hold it. The map must not keep addresses that are never requested
            // again.
            self.lock().remove(address);
        }
        let Dialled { socket, reader, address: peer, hello } = dialled?;
        let link = peers.new_link(hello, peer, socket.is_encrypted());
        *place = Some(link.clone());
        let future = PeerLink::new(
            (socket, reader),
            link.clone(),
            peers.handler.clone(),
            LinkSide::Dialler,
            greeting.hello,
            peers.settings.link_settings(Some(peers.settings.address_idle_max)),
        );
        if peers.is_closed() {
            link.close(LinkEnd::Ours("the node is shutting down"));
        }
        let (ended, peers, address) = (link.clone(), peers.clone(), address.to_owned());
        peers.runtime.clone().spawn(async move {
            // Use a separate task, so that the link does not appear open after a handler panics.
            let end = peers.runtime.spawn(future).await.unwrap_or(LinkEnd::Stopped);
            tracing::debug!(%address, reason = %end, "transient peer connection closed");
            ended.end(end);
            peers.forget_address(&address, &ended).await;
        });
        Ok(link)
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
