//! Traffic by client and principal. Each connection has its own counters, so requests share no cache line or lock. They
//! are read at each sample, and when the connection ends.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use chronik_access::Principal;
use chronik_base::sync::Mutex;
use chronik_partitions::TrafficCounters;

use super::table::BoundedTable;

/// The most bytes that are kept of a client id or a principal.
const NAME_BYTES_MAX: usize = 256;

/// A client id of one principal.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct ClientKey {
    pub(super) client_id: Arc<str>,
    pub(super) principal: Arc<str>,
}

/// Principals have their own table, so that they stay exact if one of them uses many client ids.
#[derive(Default)]
pub(super) struct ClientTables {
    pub(super) clients: BoundedTable<ClientKey>,
    pub(super) principals: BoundedTable<Arc<str>>,
}

impl ClientTables {
    pub(super) fn add_all(&mut self, other: &Self) {
        self.clients.add_all(&other.clients);
        self.principals.add_all(&other.principals);
    }
}

/// The connections that have produced or fetched.
#[derive(Default)]
pub(super) struct CountedConnections {
    next_id: AtomicU64,
    open: Mutex<HashMap<u64, Weak<ConnectionTraffic>>>,
    /// What has been read from connections since the last [`CountedConnections::take_new`].
    read: Mutex<ClientTables>,
}

impl CountedConnections {
    pub(super) fn open(self: &Arc<Self>, principal: &Principal, client_id: &str) -> Arc<ConnectionTraffic> {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let key = ClientKey { client_id: bounded(client_id), principal: bounded(&principal.to_string()) };
        let traffic =
            Arc::new(ConnectionTraffic { counters: TrafficCounters::default(), id, key, all: self.clone() });
        self.open.lock().insert(id, Arc::downgrade(&traffic));
        traffic
    }

    /// Returns the traffic since the last call.
    pub(super) fn take_new(&self) -> ClientTables {
        // The lock is released first, because dropping the last reference to a connection takes it.
        let open = Vec::from_iter(self.open.lock().values().filter_map(Weak::upgrade));
        open.into_iter().for_each(|connection| connection.read());
        std::mem::take(&mut *self.read.lock())
    }
}

fn bounded(name: &str) -> Arc<str> {
    match name.get(..name.floor_char_boundary(NAME_BYTES_MAX)) {
        Some(start) if start.len() < name.len() => format!("{start}…").into(),
        _ => name.into(),
    }
}

/// The traffic of one connection.
pub(crate) struct ConnectionTraffic {
    pub(crate) counters: TrafficCounters,
    id: u64,
    key: ClientKey,
    all: Arc<CountedConnections>,
}

impl ConnectionTraffic {
    fn read(&self) {
        let new = self.counters.take_new();
        if !new.is_zero() {
            let mut tables = self.all.read.lock();
            tables.clients.add(&self.key, new);
            tables.principals.add(&self.key.principal, new);
        }
    }
}

impl Drop for ConnectionTraffic {
    fn drop(&mut self) {
        self.read();
        self.all.open.lock().remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::super::table::KEPT_KEYS;
    use super::*;

    #[test]
    fn closed_connections_are_counted_once_and_leave_nothing_behind() {
        let (all, alice) = (Arc::new(CountedConnections::default()), Principal::user("alice"));
        let principals = |tables: &ClientTables| {
            Vec::from_iter(tables.principals.iter().map(|(_, counts)| counts.bytes_in))
        };
        let lasting = all.open(&alice, "lasting");
        lasting.counters.add_in(7, 1);
        for client in 0..3 * KEPT_KEYS {
            all.open(&alice, &client.to_string()).counters.add_in(1, 1);
        }
        assert_eq!(all.open.lock().len(), 1);
        let tables = all.take_new();
        assert_eq!(principals(&tables), [3 * KEPT_KEYS as u64 + 7]);
        assert!(tables.clients.has_dropped() && !tables.principals.has_dropped());
        lasting.counters.add_in(2, 1);
        drop(lasting);
        assert_eq!(principals(&all.take_new()), [2]);
        assert_eq!(principals(&all.take_new()), [0; 0]);
    }

    #[test]
    fn a_long_name_is_truncated_between_characters() {
        assert_eq!(*bounded(&"a".repeat(256)), "a".repeat(256));
        assert_eq!(*bounded(&"€".repeat(10_000)), "€".repeat(85) + "…");
    }
}
