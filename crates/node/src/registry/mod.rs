//! The connections of the node: admission, and closing those that have been silent for too long.
//!
//! A client connection needs a slot under `max.connections`, and under `http.max.connections` if it speaks HTTP.
//! A connection that gets none stays in a small overflow for a few seconds. That is enough for a health probe to
//! get its response, for another node to authenticate (nodes need no slot), and for a client to authenticate and
//! claim its owner's fair share of the slots (see [`ConnectionSlots::victim_for`]).

mod slots;

use std::cmp::Reverse;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use chronik_base::sync::{Mutex, MutexGuard};

use crate::control::{Control, Phase};
use crate::owner::ConnectionOwner;
use slots::{ConnectionId, ConnectionSlots};

/// A connection that stalls in the middle of a request is closed after this time: 30 s. Before the first byte, it may
/// be idle for up to `connections.max.idle.ms`.
const STALLED_MS_MAX: u64 = 30_000;

/// The maximum number of connections without a slot. Their descriptors are part of `SPARE_DESCRIPTORS`.
const OVERFLOW_MAX: usize = 32;

/// Connections of other nodes that need no slot. Any further ones count as a client's, because on a listener
/// without authentication every client can claim to be a node.
const EXEMPT_NODES_MAX: usize = 64;

/// How long a connection may stay without a slot: 5 s.
const OVERFLOW_MS_MAX: u64 = 5_000;

/// An unauthenticated connection of this age gives its slot up to any new connection: 2 s.
const DISPLACEABLE_MS: u64 = 2_000;

/// The limits for the number of connections.
#[derive(Debug, Clone, Copy)]
pub struct ConnectionCounts {
    /// The total (`max.connections`).
    pub max: usize,
    /// From one address (`max.connections.per.ip`).
    pub max_per_ip: usize,
    /// HTTP connections (`http.max.connections`).
    pub max_http: usize,
}

/// Why a connection gets no slot. Each variant has the limit that was reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ConnectionLimit {
    /// `max.connections`.
    #[error("the limit of {0} connections is reached (raise max.connections to allow more)")]
    Total(usize),
    /// `max.connections.per.ip`.
    #[error(
        "the limit of {0} connections from this address is reached (raise max.connections.per.ip to \
         allow more)"
    )]
    Address(usize),
    /// `http.max.connections`.
    #[error("the limit of {0} HTTP connections is reached (raise http.max.connections to allow more)")]
    Http(usize),
}

/// Every open connection.
#[derive(Debug)]
pub struct ConnectionRegistry {
    open: Mutex<OpenConnections>,
}

#[derive(Debug)]
struct OpenConnections {
    connections: HashMap<ConnectionId, Arc<Control>>,
    clients: ConnectionSlots,
    http: ConnectionSlots,
    /// How many slots of `clients` each address has.
    by_address: HashMap<IpAddr, usize>,
    max_per_ip: usize,
    overflow: Vec<ConnectionId>,
    exempt_nodes: Vec<ConnectionId>,
    next_id: ConnectionId,
    /// The node is shutting down: a connection that was being accepted at that moment is drained like the others.
    is_draining: bool,
}

/// A connection's entry in the registry. Dropping it frees the connection's slots.
#[derive(Debug)]
pub struct RegisteredConnection {
    registry: Arc<ConnectionRegistry>,
    id: ConnectionId,
}

/// Connection timeouts.
#[derive(Debug, Clone, Copy)]
pub struct ConnectionTimeouts {
    /// The idle timeout (`connections.max.idle.ms`), in milliseconds.
    pub idle_ms: u64,
    /// The authentication timeout (`authentication.timeout.ms`), in milliseconds.
    pub authentication_ms: u64,
}

/// Why the sweep closed a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expired {
    /// The connection was idle for too long.
    Idle,
    /// Its client did not authenticate in time.
    Unauthenticated,
    /// It stayed in the overflow for too long.
    WithoutSlot,
}

impl ConnectionRegistry {
    /// A registry without connections.
    pub fn new(counts: ConnectionCounts) -> Self {
        let open = OpenConnections {
            connections: HashMap::new(),
            clients: ConnectionSlots::new(counts.max),
            http: ConnectionSlots::new(counts.max_http),
            by_address: HashMap::new(),
            max_per_ip: counts.max_per_ip,
            overflow: Vec::new(),
            exempt_nodes: Vec::new(),
            next_id: 0,
            is_draining: false,
        };
        Self { open: Mutex::new(open) }
    }

    /// Connections that are open.
    pub fn count(&self) -> usize {
        self.open().connections.len()
    }

    /// True if no client is connected. Other nodes don't count.
    pub fn is_free_of_clients(&self) -> bool {
        self.open().connections.values().all(|control| control.phase() == Phase::Peer)
    }

    /// Registers a new connection. `owner` is known where the listener needs no authentication. The second value
    /// is the limit that put the connection into the overflow, if one did.
    pub fn admit(
        self: &Arc<Self>,
        control: &Arc<Control>,
        owner: Option<ConnectionOwner>,
    ) -> (RegisteredConnection, Option<ConnectionLimit>) {
        let mut open = self.open();
        let id = open.next_id;
        open.next_id += 1;
        open.connections.insert(id, control.clone());
        if open.is_draining {
            control.drain();
        }
        let limit = open.take_client_slot(id, owner, false).err();
        if limit.is_some() {
            open.overflow(id);
        }
        (RegisteredConnection { registry: self.clone(), id }, limit)
    }

    /// Closes the connections that have exceeded a timeout, and returns them. Wakes those that requested a wakeup.
    pub fn sweep(&self, timeouts: ConnectionTimeouts) -> Vec<(Arc<Control>, Expired)> {
        let ConnectionTimeouts { idle_ms, authentication_ms } = timeouts;
        let open = self.open();
        let expired = |(id, control): (&ConnectionId, &Arc<Control>)| {
            let silent_ms_max = match control.phase() {
                Phase::New | Phase::Kafka => idle_ms,
                Phase::FirstBytes | Phase::Http | Phase::Ending => idle_ms.min(STALLED_MS_MAX),
                Phase::Waiting | Phase::HttpWaiting | Phase::Peer => u64::MAX,
            };
            let reason = if control.unknown_ms() > authentication_ms {
                Expired::Unauthenticated
            } else if control.silent_ms() > silent_ms_max {
                Expired::Idle
            } else if open.overflow.contains(id) && control.age_ms() > OVERFLOW_MS_MAX {
                Expired::WithoutSlot
            } else {
                control.wake_if_due();
                return None;
            };
            control.abort();
            Some((control.clone(), reason))
        };
        open.connections.iter().filter_map(expired).collect()
    }

    /// Lets every connection, including later ones, respond to the requests that it has accepted and then close.
    pub fn drain(&self) {
        let connections: Vec<_> = {
            let mut open = self.open();
            open.is_draining = true;
            open.connections.values().cloned().collect()
        };
        for control in connections {
            control.drain();
        }
    }

    /// Closes every connection immediately. Returns how many of them were clients.
    pub fn abort(&self) -> usize {
        let connections: Vec<_> = self.open().connections.values().cloned().collect();
        for control in &connections {
            control.abort();
        }
        connections.iter().filter(|control| control.phase() != Phase::Peer).count()
    }

    fn open(&self) -> MutexGuard<'_, OpenConnections> {
        self.open.lock()
    }
}

impl OpenConnections {
    fn address_of(&self, id: ConnectionId) -> Option<IpAddr> {
        self.connections.get(&id).map(|control| control.peer().ip())
    }

    /// The connection that may be closed to free one of `slots`, for a client that has authenticated as `owner`
    /// or, with `None`, for one that has not.
    fn victim(&self, slots: &ConnectionSlots, owner: Option<&ConnectionOwner>) -> Option<ConnectionId> {
        let is_displaceable =
            |id: &ConnectionId| self.connections.get(id).is_some_and(|old| old.age_ms() >= DISPLACEABLE_MS);
        match owner {
            Some(owner) => slots.victim_for(owner),
            None => slots.oldest_unauthenticated().filter(is_displaceable),
        }
    }

    /// `has_request` says that the client has sent a request, and may claim its owner's share.
    fn take_client_slot(
        &mut self,
        id: ConnectionId,
        owner: Option<ConnectionOwner>,
        has_request: bool,
    ) -> Result<(), ConnectionLimit> {
        if !self.clients.contains(id) {
            let full = ConnectionLimit::Total(self.clients.limit());
            let address = self.address_of(id).ok_or(full)?;
            if self.by_address.get(&address).is_some_and(|count| *count >= self.max_per_ip) {
                return Err(ConnectionLimit::Address(self.max_per_ip));
            }
            if !self.clients.has_room_for(id) {
                let victim = self.victim(&self.clients, owner.as_ref().filter(|_| has_request));
                self.close(victim.ok_or(full)?);
            }
            *self.by_address.entry(address).or_default() += 1;
        }
        self.clients.insert(id, owner);
        Ok(())
    }

    fn take_http_slot(
        &mut self,
        id: ConnectionId,
        owner: Option<ConnectionOwner>,
    ) -> Result<(), ConnectionLimit> {
        if !self.http.has_room_for(id) {
            let victim = self.victim(&self.http, owner.as_ref());
            self.close(victim.ok_or(ConnectionLimit::Http(self.http.limit()))?);
        }
        self.http.insert(id, owner);
        Ok(())
    }

    /// Puts a connection into the overflow. If that is full, the address with the most connections in it loses
    /// its oldest one, by preference one that has sent nothing.
    fn overflow(&mut self, id: ConnectionId) {
        if self.overflow.contains(&id) {
            return;
        }
        if self.overflow.len() >= OVERFLOW_MAX {
            let waiting: Vec<_> =
                self.overflow.iter().filter_map(|id| Some((*id, self.connections.get(id)?))).collect();
            let count_at = |ip| waiting.iter().filter(|(_, other)| other.peer().ip() == ip).count();
            let victim = waiting.iter().max_by_key(|(id, control)| {
                // A connection that has just been accepted has not had its first read yet.
                let is_silent = control.phase() == Phase::New && *id + (OVERFLOW_MAX as u64) < self.next_id;
                (count_at(control.peer().ip()), is_silent, Reverse(*id))
            });
            if let Some(victim) = victim.map(|(id, _)| *id) {
                self.close(victim);
            }
        }
        self.overflow.push(id);
    }

    fn close(&mut self, id: ConnectionId) {
        self.release(id);
        if let Some(control) = self.connections.get(&id) {
            control.abort();
        }
    }

    /// Frees the slots of a connection, and takes it out of the overflow.
    fn release(&mut self, id: ConnectionId) {
        self.overflow.retain(|other| *other != id);
        self.exempt_nodes.retain(|other| *other != id);
        self.http.remove(id);
        if self.clients.remove(id)
            && let Some(address) = self.address_of(id)
            && let Some(count) = self.by_address.get_mut(&address)
        {
            *count -= 1;
            if *count == 0 {
                self.by_address.remove(&address);
            }
        }
    }
}

impl RegisteredConnection {
    /// The connection speaks HTTP. Without a slot for that, it goes into the overflow.
    pub fn speaks_http(&self) {
        let mut open = self.registry.open();
        if !open.clients.contains(self.id) || open.take_http_slot(self.id, None).is_err() {
            open.overflow(self.id);
        }
    }

    /// Whether the connection is in the overflow.
    pub fn lacks_slot(&self) -> bool {
        self.registry.open().overflow.contains(&self.id)
    }

    /// Records that the client has sent a request as `owner`, over HTTP or not.
    ///
    /// # Errors
    /// The connection has no slot and cannot get one, so the request must be rejected.
    pub fn identify(&self, owner: &ConnectionOwner, is_http: bool) -> Result<(), ConnectionLimit> {
        let mut open = self.registry.open();
        open.take_client_slot(self.id, Some(owner.clone()), true)?;
        if is_http {
            open.take_http_slot(self.id, Some(owner.clone()))?;
        }
        open.overflow.retain(|other| *other != self.id);
        Ok(())
    }

    /// Another node has authenticated on the connection, so it needs no slot.
    pub fn exempt_as_node(&self) {
        let mut open = self.registry.open();
        if open.exempt_nodes.len() < EXEMPT_NODES_MAX {
            open.release(self.id);
            open.exempt_nodes.push(self.id);
        } else if let Some(address) = open.address_of(self.id) {
            drop(open);
            // Without a slot it stays in the overflow, which closes it.
            let _ = self.identify(&ConnectionOwner::Address(address), false);
        }
    }
}

impl Drop for RegisteredConnection {
    fn drop(&mut self) {
        let mut open = self.registry.open();
        open.release(self.id);
        open.connections.remove(&self.id);
    }
}

#[cfg(test)]
mod tests;
