//! The unit of fairness for connections and request memory.

use std::net::IpAddr;
use std::sync::Arc;

use chronik_access::Principal;

/// The party that a connection and its memory are charged to.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ConnectionOwner {
    /// An authenticated client.
    Principal(Arc<Principal>),
    /// All anonymous clients at one address.
    Address(IpAddr),
}

impl ConnectionOwner {
    /// The owner of a connection from `address` whose requests are made by `principal`.
    pub fn new(principal: Arc<Principal>, address: IpAddr) -> Self {
        if *principal == Principal::anonymous() { Self::Address(address) } else { Self::Principal(principal) }
    }
}
