//! The addresses and arguments of the nodes of a cluster.

use anyhow::Result;

use crate::ports::free_ports;

/// Node `id` has the address at index `id - 1`. The first nodes are the voters, and the others join through node 1.
#[derive(Clone, Debug)]
pub struct ClusterLayout {
    /// The addresses by which the nodes reach each other.
    pub addresses: Vec<String>,
    /// The number of voters.
    pub voters: u16,
}

impl ClusterLayout {
    /// Lays out `nodes` voters on free ports.
    ///
    /// # Errors
    /// See [`free_ports`].
    pub fn new(nodes: u16) -> Result<Self> {
        Ok(Self::from_port(free_ports(nodes)?, nodes))
    }

    /// Lays out `nodes` voters on consecutive ports.
    pub fn from_port(first: u16, nodes: u16) -> Self {
        Self {
            addresses: (first..first + nodes).map(|port| format!("127.0.0.1:{port}")).collect(),
            voters: nodes,
        }
    }

    /// Returns a node's address, or an empty string if there is no such node.
    pub fn address(&self, id: u16) -> String {
        self.addresses.get(usize::from(id).wrapping_sub(1)).cloned().unwrap_or_default()
    }

    /// Returns the arguments that make `chronik` this node, except for its listeners and directories.
    pub fn arguments(&self, id: u16) -> [String; 3] {
        let peers = Vec::from_iter((1..=self.voters).map(|id| format!("{id}@{}", self.address(id))));
        let cluster = match id <= self.voters {
            true => format!("--peers={}", peers.join(",")),
            false => format!("--join={}", self.address(1)),
        };
        ["raft-cluster".to_owned(), format!("--node-id={id}"), cluster]
    }
}
