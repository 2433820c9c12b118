//! Decides where each node is dialled, and which brokers may be named to clients.
//!
//! A restored copy of a cluster has the original's addresses in its metadata. When a node finds that it was
//! configured with none of them, it treats the cluster as *relocated*. From then on a registered address is
//! *former*, and is neither dialled nor named to clients, unless one of these holds:
//!
//! - `peers` names it;
//! - the process that registered it has been connected to this node;
//! - it was registered after this node's first registration since the relocation.
//!
//! The rule lists what is allowed, because backups differ in age: a node may learn more of the original's
//! registrations from another copy. By the last rule, of any two relocated nodes the one that registered first
//! dials the other.

use std::collections::BTreeMap;

use chronik_base::{NodeId, Uuid};

use crate::NodeRegistration;
use crate::address_record::{AddressRecord, Relocation};

/// The configured addresses. Addresses are `HOST:PORT`, and are compared as text.
#[derive(Clone, Debug, Default)]
pub struct AddressConfig {
    /// This node.
    pub node_id: NodeId,
    /// This process.
    pub incarnation: Uuid,
    /// The inter-broker address that this process registers.
    pub address: String,
    /// The setting `peers`.
    pub peers: BTreeMap<NodeId, String>,
    /// The settings `join` and `replication.followers`.
    pub seeds: Vec<String>,
    /// Whether the node starts as a standalone leader, which needs no other node to register.
    pub is_standalone: bool,
}

/// Decides which addresses belong to this cluster. The default book treats no address as former.
#[derive(Debug, Default)]
pub struct AddressBook {
    configured: AddressConfig,
    record: AddressRecord,
    /// The addresses and epochs in the last image.
    registered: BTreeMap<NodeId, (String, i64)>,
    has_detected_relocation: bool,
}

impl AddressBook {
    /// Creates the book from the node's settings and its persisted record.
    pub fn new(configured: AddressConfig, record: AddressRecord) -> Self {
        Self { configured, record, ..Self::default() }
    }

    /// Updates the book with all registrations of the current image and the nodes whose registered process is connected
    /// ([`AdmissionControl::connected_as_registered`](crate::AdmissionControl::connected_as_registered)). Call it when
    /// either changes. Returns the record if it has changed: persist it before dialling.
    pub fn update(
        &mut self,
        registrations: &[NodeRegistration],
        connected: &[NodeId],
    ) -> Option<&AddressRecord> {
        let before = self.record.clone();
        let me = self.configured.node_id;
        let with_address = |one: &NodeRegistration| Some((one.node_id, (one.address.clone()?, one.epoch)));
        self.registered = registrations.iter().filter_map(with_address).collect();
        let is_own =
            |one: &&NodeRegistration| one.node_id == me && one.incarnation == self.configured.incarnation;
        let own_epoch = registrations.iter().find(is_own).map(|own| own.epoch);
        let has_others = self.registered.keys().any(|node| *node != me);
        let is_detected = has_others && self.detects_relocation(own_epoch.is_some());
        if is_detected {
            self.record.mark_relocated();
            self.has_detected_relocation = true;
        }
        if is_detected || own_epoch.is_some() {
            self.record.configured = self.configured.peers.clone();
            self.record.configured.insert(me, self.configured.address.clone());
        }
        self.follow_relocation(own_epoch, connected);
        (self.record != before).then_some(&self.record)
    }

    /// Whether the settings have changed since the previous start, and share no address with the image.
    fn detects_relocation(&self, is_registered: bool) -> bool {
        let AddressConfig { node_id: me, address, peers, seeds, is_standalone, .. } = &self.configured;
        let previous = &self.record.configured;
        let stored = |node: &NodeId| self.registered.get(node).map(|(address, _)| address);
        if peers.is_empty() {
            let has_moved = previous.get(me).or(stored(me)).is_some_and(|before| before != address);
            let names_stored = self.registered.values().any(|(stored, _)| seeds.contains(stored));
            // A follower without `join` has only the stored addresses to find its cluster.
            return has_moved && !names_stored && (*is_standalone || !seeds.is_empty());
        }
        // `peers` may be outdated for nodes that have moved one at a time. Then only this node's entry is new.
        let others = || peers.iter().filter(|(node, _)| *node != me);
        let is_edited = if others().next().is_none() {
            previous.get(me) != Some(address)
        } else {
            previous.keys().all(|node| node == me)
                || others().any(|(node, now)| previous.get(node).is_some_and(|before| before != now))
        };
        // A sole voter may have registered its new address before the first image is seen here.
        let is_shared =
            peers.iter().any(|(node, now)| stored(node) == Some(now) && !(node == me && is_registered));
        is_edited && !is_shared && peers.keys().any(|node| stored(node).is_some())
    }

    fn follow_relocation(&mut self, own_epoch: Option<i64>, connected: &[NodeId]) {
        let me = self.configured.node_id;
        let Some(relocation) = &mut self.record.relocation else { return };
        let others = self.registered.iter().filter(|(node, _)| **node != me);
        if relocation.former.is_empty() && relocation.epoch.is_none() {
            relocation.former = others.clone().map(|(node, (address, _))| (*node, address.clone())).collect();
        }
        relocation.epoch = relocation.epoch.or(own_epoch);
        for (node, (address, epoch)) in others.filter(|(node, _)| connected.contains(node)) {
            // `join` has led to a node at its stored address, under another name: only this node has moved.
            if self.configured.peers.is_empty()
                && relocation.epoch.is_none()
                && relocation.former.get(node) == Some(address)
            {
                self.record.relocation = None;
                return;
            }
            if relocation.epoch.is_none_or(|since| *epoch < since) {
                relocation.confirmed.insert(*node, address.clone());
            }
        }
    }

    /// Whether the cluster was found to be copied or moved as a whole, at this start or an earlier one.
    pub fn is_relocated(&self) -> bool {
        self.record.relocation.is_some()
    }

    /// Whether that was found at this start.
    pub fn is_newly_relocated(&self) -> bool {
        self.has_detected_relocation && self.is_relocated()
    }

    /// Whether a stored address of `node` is former. The address may come from the image, from Raft's
    /// membership or from `peers.txt`.
    pub fn is_former(&self, node: NodeId, address: &str) -> bool {
        let Some(Relocation { epoch: since, former, confirmed }) = &self.record.relocation else {
            return false;
        };
        let AddressConfig { node_id: me, address: own, peers, seeds, .. } = &self.configured;
        let has =
            |addresses: &BTreeMap<NodeId, String>| addresses.get(&node).is_some_and(|one| one == address);
        if node == *me {
            return address != own;
        }
        if has(peers) || has(confirmed) || seeds.iter().any(|seed| seed == address) {
            return false;
        }
        let Some((_, epoch)) = self.registered.get(&node).filter(|(registered, _)| registered == address)
        else {
            return true;
        };
        // A node without `peers` must reach the metadata leader to register, and `join` may name another node.
        let has_moved = peers.is_empty() && former.contains_key(&node) && !has(former);
        !has_moved && since.is_none_or(|since| *epoch < since)
    }

    /// The brokers that are registered at a former address. Clients must not be sent to them.
    pub fn hidden(&self) -> Vec<NodeId> {
        let hidden = self.registered.iter().filter(|(node, (address, _))| self.is_former(**node, address));
        hidden.map(|(node, _)| *node).collect()
    }

    /// The other nodes, each with the address to dial. `known` are the addresses for nodes that the image does
    /// not have. `None` means that the node is only looked for at the addresses in `join`.
    pub fn routes(&self, known: &[(NodeId, String)]) -> BTreeMap<NodeId, Option<String>> {
        let known = known.iter().map(|(node, address)| (node, address));
        let stored = known.chain(self.registered.iter().map(|(node, (address, _))| (node, address)));
        let route = |(node, address): (&NodeId, &String)| {
            let address =
                if self.is_former(*node, address) { self.configured.peers.get(node) } else { Some(address) };
            (*node, address.cloned())
        };
        let mut routes: BTreeMap<_, _> = stored.map(route).collect();
        routes.remove(&self.configured.node_id);
        routes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const THIS_RUN: Uuid = Uuid([99; 16]);

    /// `"1@a 2@b"` as a map.
    fn addresses(text: &str) -> BTreeMap<NodeId, String> {
        let entries = text.split_whitespace().map(|entry| entry.split_once('@').unwrap());
        entries.map(|(node, address)| (node.parse().unwrap(), address.to_owned())).collect()
    }

    /// `"1@a#5 2@b#6!"` as registrations with their epochs. `!` marks this process.
    fn image(text: &str) -> Vec<NodeRegistration> {
        let one = |(node_id, rest): (NodeId, String)| {
            let (address, epoch) = rest.split_once('#').unwrap();
            NodeRegistration {
                node_id,
                incarnation: if epoch.ends_with('!') { THIS_RUN } else { Uuid([1; 16]) },
                directory: Uuid::ZERO,
                epoch: epoch.trim_end_matches('!').parse().unwrap(),
                address: Some(address.to_owned()),
            }
        };
        addresses(text).into_iter().map(one).collect()
    }

    fn voter(peers: &str, record: AddressRecord) -> AddressBook {
        let peers = addresses(peers);
        let address = peers[&1].clone();
        AddressBook::new(
            AddressConfig { node_id: 1, incarnation: THIS_RUN, address, peers, ..AddressConfig::default() },
            record,
        )
    }

    fn without_peers(address: &str, seeds: &[&str], is_standalone: bool, previous: &str) -> AddressBook {
        let configured = AddressConfig {
            node_id: 1,
            incarnation: THIS_RUN,
            address: address.to_owned(),
            peers: BTreeMap::new(),
            seeds: seeds.iter().map(|seed| (*seed).to_owned()).collect(),
            is_standalone,
        };
        AddressBook::new(configured, record(previous))
    }

    fn record(peers: &str) -> AddressRecord {
        AddressRecord::initial(addresses(peers))
    }

    fn routes(book: &AddressBook) -> String {
        let route =
            |(node, address): (NodeId, Option<String>)| format!("{node}@{}", address.unwrap_or_default());
        book.routes(&[]).into_iter().map(route).collect::<Vec<_>>().join(" ")
    }

    const OLD: &str = "1@a1 2@a2 3@a3";
    const NEW: &str = "1@b1 2@b2 3@b3";
    const STORED: &str = "1@a1#1 2@a2#2 3@a3#3 4@a4#4";

    #[test]
    fn a_copy_dials_and_names_no_stored_address() {
        let mut book = voter(NEW, record(OLD));
        assert!(book.update(&image(STORED), &[]).is_some());
        assert_eq!((routes(&book).as_str(), book.hidden()), ("2@b2 3@b3 4@", vec![1, 2, 3, 4]));
        assert!(book.is_former(3, "raft-membership") && !book.is_former(3, "b3"));
        // A later backup has node 5 too. Node 2 of the copy and this node register.
        book.update(&image("1@b1#9! 2@b2#8 3@a3#3 4@a4#4 5@a5#5"), &[2]);
        assert_eq!((routes(&book).as_str(), book.hidden()), ("2@b2 3@b3 4@ 5@", vec![3, 4, 5]));
        book.update(&image("1@b1#9! 2@b2#8 3@a3#3 4@b4#10 5@a5#5"), &[2]);
        assert_eq!(routes(&book), "2@b2 3@b3 4@b4 5@");
    }

    #[test]
    fn a_restarted_copy_remembers_and_a_copy_of_it_starts_over() {
        let mut book = voter(NEW, record(OLD));
        book.update(&image(STORED), &[]);
        let saved = book.update(&image("1@b1#9! 2@b2#8 3@a3#3 4@b4#7"), &[4]).unwrap().to_string();
        let stored = image("1@b1#9 2@b2#8 3@a3#3 4@b4#7");
        let mut book = voter(NEW, AddressRecord::parse(&saved).unwrap());
        assert!(book.update(&stored, &[]).is_none());
        assert_eq!(routes(&book), "2@b2 3@b3 4@b4");
        let mut book = voter("1@c1 2@c2 3@c3", AddressRecord::parse(&saved).unwrap());
        book.update(&stored, &[]);
        assert_eq!(routes(&book), "2@c2 3@c3 4@");
    }

    #[test]
    fn a_node_that_stayed_is_dialled_once_it_has_connected() {
        let mut book = voter(NEW, record(OLD));
        book.update(&image(STORED), &[]);
        book.update(&image(STORED), &[4]);
        book.update(&image(STORED), &[]);
        assert_eq!(routes(&book), "2@b2 3@b3 4@a4");
    }

    #[test]
    fn an_empty_voter_and_a_lone_voter_of_a_copy_detect_it_too() {
        let mut book = voter(NEW, record(""));
        assert!(book.update(&[], &[]).is_none());
        book.update(&image("2@a2#2"), &[]);
        assert_eq!(routes(&book), "2@b2");
        // It was a standalone leader.
        let mut book = voter(NEW, record("1@a1"));
        book.update(&image(STORED), &[]);
        assert_eq!(routes(&book), "2@b2 3@b3 4@");
        let mut book = voter("1@b1", record(OLD));
        book.update(&image(STORED), &[]);
        assert_eq!(routes(&book), "2@ 3@ 4@");
    }

    #[test]
    fn moving_some_nodes_is_no_relocation() {
        for (peers, stored) in [
            ("1@b1 2@a2 3@a3", STORED),
            ("1@b1 2@b2 3@a3", STORED),
            // The others moved earlier, and `peers` is outdated.
            ("1@b1 2@a2 3@a3", "1@a1#1 2@b2#5 3@b3#6"),
        ] {
            let mut book = voter(peers, record(OLD));
            book.update(&image(stored), &[]);
            assert!(!book.is_relocated() && book.hidden().is_empty(), "{peers}");
        }
    }

    #[test]
    fn a_copied_observer_follows_the_copy_that_join_names() {
        let mut book = without_peers("b1", &["b2"], false, "2@a2 3@a3");
        book.update(&image(STORED), &[]);
        assert_eq!(routes(&book), "2@ 3@ 4@");
        assert_eq!(book.routes(&[(7, "a7".to_owned())])[&7], None);
        book.update(&image("1@a1#1 2@b2#6 3@b3#5 4@a4#4"), &[2]);
        assert_eq!(routes(&book), "2@b2 3@b3 4@");
    }

    #[test]
    fn an_observer_that_moved_alone_finds_its_cluster() {
        for seeds in [&[][..], &["a2"]] {
            let mut book = without_peers("b1", seeds, false, "1@a1");
            book.update(&image(STORED), &[]);
            assert!(!book.is_relocated());
        }
        let mut book = without_peers("b1", &["alias-of-a2"], false, "1@a1");
        book.update(&image(STORED), &[]);
        assert!(book.is_relocated());
        book.update(&image(STORED), &[2]);
        assert_eq!(routes(&book), "2@a2 3@a3 4@a4");
    }

    #[test]
    fn a_copied_standalone_leader_dials_only_the_followers_that_it_is_given() {
        let stored = image("1@b1#9! 2@a2#2");
        for (seeds, previous, expected) in [
            (&[][..], "1@a1", "2@"),
            (&["b2"], "1@a1", "2@"),
            (&["a2"], "1@a1", "2@a2"),
            (&[], "1@b1", "2@a2"),
        ] {
            let mut book = without_peers("b1", seeds, true, previous);
            book.update(&stored, &[]);
            assert_eq!(routes(&book), expected, "{seeds:?} {previous}");
        }
    }

    #[test]
    fn an_offline_mark_leaves_only_the_configured_addresses() {
        let mut marked = record(OLD);
        marked.mark_relocated();
        let mut book = voter(OLD, marked);
        book.update(&image(STORED), &[]);
        assert_eq!(routes(&book), "2@a2 3@a3 4@");
    }
}
