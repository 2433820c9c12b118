//! A limited number of connection slots, shared fairly between owners. A state machine without I/O.

use std::collections::{BTreeSet, HashMap};

use crate::owner::ConnectionOwner;

/// Connections are numbered in the order of their arrival.
pub(crate) type ConnectionId = u64;

/// The slots under one limit.
#[derive(Debug)]
pub(crate) struct ConnectionSlots {
    limit: usize,
    /// The owner of each connection that has a slot; `None` until it has authenticated.
    owners: HashMap<ConnectionId, Option<ConnectionOwner>>,
    by_owner: HashMap<Option<ConnectionOwner>, BTreeSet<ConnectionId>>,
}

impl ConnectionSlots {
    pub(crate) fn new(limit: usize) -> Self {
        Self { limit, owners: HashMap::new(), by_owner: HashMap::new() }
    }

    pub(crate) fn limit(&self) -> usize {
        self.limit
    }

    pub(crate) fn contains(&self, id: ConnectionId) -> bool {
        self.owners.contains_key(&id)
    }

    /// Whether `id` has a slot or can get a free one.
    pub(crate) fn has_room_for(&self, id: ConnectionId) -> bool {
        self.owners.len() < self.limit || self.contains(id)
    }

    /// The oldest connection that has not authenticated.
    pub(crate) fn oldest_unauthenticated(&self) -> Option<ConnectionId> {
        self.by_owner.get(&None)?.first().copied()
    }

    /// The connection that has to make room for one of `owner`: the oldest unauthenticated one, or else the oldest
    /// one of the largest owner, if that has more than twice as many as `owner` would have then.
    pub(crate) fn victim_for(&self, owner: &ConnectionOwner) -> Option<ConnectionId> {
        self.oldest_unauthenticated().or_else(|| {
            let wanted = self.by_owner.get(&Some(owner.clone())).map_or(0, BTreeSet::len) + 1;
            let largest = self.by_owner.values().max_by_key(|ids| ids.len())?;
            largest.first().copied().filter(|_| largest.len() > 2 * wanted)
        })
    }

    /// Gives `id` a slot, or changes the owner of the one that it has. The caller has checked that there is room.
    pub(crate) fn insert(&mut self, id: ConnectionId, owner: Option<ConnectionOwner>) {
        self.remove(id);
        self.by_owner.entry(owner.clone()).or_default().insert(id);
        self.owners.insert(id, owner);
    }

    /// Frees the slot of `id`. Returns whether it had one.
    pub(crate) fn remove(&mut self, id: ConnectionId) -> bool {
        let Some(owner) = self.owners.remove(&id) else { return false };
        if let Some(ids) = self.by_owner.get_mut(&owner) {
            ids.remove(&id);
            if ids.is_empty() {
                self.by_owner.remove(&owner);
            }
        }
        true
    }
}
