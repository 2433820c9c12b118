//! One process per node id, and former addresses.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use chronik_base::Transport;
use chronik_identity::{AddressBook, AddressConfig, AddressRecord, Conflict, ConflictKind};
use chronik_peer::{DialError, Hello, NodeRegistration, PeerEvent, Rejection};

use crate::common::*;
use crate::rejections::dial_error;

fn registration(node: &Node, epoch: i64) -> NodeRegistration {
    let Hello { node_id, incarnation, directory, .. } = node.peers.hello();
    NodeRegistration { node_id, incarnation, directory, epoch, address: Some(node.address.clone()) }
}

async fn rejection(node: &Node) -> Rejection {
    until("a rejection", || node.peers.rejections().borrow().is_some()).await;
    node.peers.rejections().borrow().clone().unwrap()
}

fn is_connected_from(acceptor: &Node, dialler: &Node) -> bool {
    let hello = dialler.peers.hello();
    acceptor.peers.inbound_link(hello.node_id).is_some_and(|link| link.peer().hello == hello)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_process_is_rejected_while_the_first_is_connected_in_either_direction() {
    let (one, two, second) = (node(1).await, node(2).await, node(2).await);
    one.peers.set_registrations(vec![registration(&two, 7)], &[]);
    connected(&one, 2).await;
    second.peers.set_addresses(vec![(1, one.address.clone())]);
    let Rejection { conflict, problem, .. } = rejection(&second).await;
    assert_eq!(conflict, Conflict { kind: ConflictKind::DuplicateOfRegistered, epoch: Some(7) });
    let directory = |node: &Node| node.peers.hello().directory.to_string();
    for part in [two.address.clone(), directory(&two), directory(&second)] {
        assert!(problem.contains(&part), "{problem}");
    }
    assert_eq!(one.peers.id_conflicts()[0].problem, problem);
    assert!(one.recorder.links.lock().unwrap().is_empty());
    assert_eq!(one.recorder.events_of(2, PeerEvent::Disconnected), 0);
    // Join and invite use transient connections.
    assert!(second.peers.call_address(&one.address, ECHO, Bytes::new(), SOON).await.is_ok());
    assert!(matches!(second.peers.check_node_id(&one.address).await, Err(DialError::Rejected(_))));
    // It is admitted once the first has ended.
    drop(two);
    until("the second process", || is_connected_from(&one, &second)).await;
    assert_eq!(one.peers.caller_incarnation(2), Some(second.peers.hello().incarnation));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dialled_process_is_not_admitted_beside_a_connected_one() {
    let (one, two, second) = (node(1).await, node(2).await, node(2).await);
    two.peers.set_addresses(vec![(1, one.address.clone())]);
    connected(&two, 1).await;
    one.peers.set_addresses(vec![(2, second.address.clone())]);
    assert!(matches!(dial_error(&one, 2).await, DialError::NotAdmitted { .. }));
    assert!(one.peers.call(2, ECHO, Bytes::new(), SOON).await.is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_later_registration_evicts_the_earlier_process() {
    let (one, two, successor) = (node(1).await, node(2).await, node(2).await);
    one.peers.set_registrations(vec![registration(&two, 7)], &[]);
    two.peers.set_addresses(vec![(1, one.address.clone())]);
    connected(&two, 1).await;
    one.peers.set_registrations(vec![registration(&successor, 9)], &[]);
    assert_eq!(rejection(&two).await.conflict, Conflict { kind: ConflictKind::Stale, epoch: Some(9) });
    assert!(!is_connected_from(&one, &two));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_former_address_is_dialled_only_after_its_process_has_connected() {
    let (one, two) = (node(1).await, node(2).await);
    let mut record = AddressRecord::default();
    record.mark_relocated();
    let peers = [(1, one.address.clone())].into();
    let configured =
        AddressConfig { node_id: 1, address: one.address.clone(), peers, ..AddressConfig::default() };
    let saved = Arc::new(Mutex::new(String::new()));
    let file = saved.clone();
    let persist = Box::new(move |record: &AddressRecord| *file.lock().unwrap() = record.to_string());
    one.peers.set_address_book(AddressBook::new(configured, record), persist);
    one.peers.set_registrations(vec![registration(&two, 7)], &[]);
    assert_eq!(dial_error(&one, 2).await, DialError::FormerAddress);
    assert_eq!(one.peers.at_former_addresses(), [2]);
    two.peers.set_addresses(vec![(1, one.address.clone())]);
    connected(&one, 2).await;
    assert_eq!(one.peers.at_former_addresses(), [0; 0]);
    assert!(saved.lock().unwrap().contains(&format!("confirmed 2@{}", two.address)));
}
