use chronik_access::Principal;

use super::*;
use crate::control::CoarseClock;

const TIMEOUTS: ConnectionTimeouts = ConnectionTimeouts { idle_ms: 600_000, authentication_ms: 30_000 };

struct Fixture {
    clock: Arc<CoarseClock>,
    registry: Arc<ConnectionRegistry>,
}

struct Client {
    control: Arc<Control>,
    entry: RegisteredConnection,
    limit: Option<ConnectionLimit>,
}

impl Fixture {
    fn new(max: usize, max_per_ip: usize, max_http: usize) -> Self {
        let registry = Arc::new(ConnectionRegistry::new(ConnectionCounts { max, max_per_ip, max_http }));
        Self { clock: Arc::default(), registry }
    }

    fn connect(&self, host: u8, owner: Option<ConnectionOwner>) -> Client {
        let control = Arc::new(Control::new(([10, 0, 0, host], 5000).into(), self.clock.clone()));
        let (entry, limit) = self.registry.admit(&control, owner);
        Client { control, entry, limit }
    }

    /// The phases of the connections that the sweep closes at `now_ms`, with the reasons.
    fn sweep_at(&self, now_ms: u64) -> Vec<(Phase, Expired)> {
        self.clock.set(now_ms);
        let swept = self.registry.sweep(TIMEOUTS).into_iter();
        let mut swept: Vec<_> = swept.map(|(control, why)| (control.phase(), why)).collect();
        swept.sort_by_key(|(phase, _)| *phase as u8);
        swept
    }
}

fn user(name: &str) -> ConnectionOwner {
    ConnectionOwner::Principal(Arc::new(Principal::user(name)))
}

fn closed(clients: &[Client]) -> Vec<usize> {
    (0..clients.len()).filter(|at| clients[*at].control.is_aborted()).collect()
}

#[test]
fn limits_hold_and_slots_come_back() {
    let node = Fixture::new(3, 2, 3);
    let [first, _second, third] = [1, 1, 1].map(|host| node.connect(host, Some(user("a"))));
    assert_eq!(third.limit, Some(ConnectionLimit::Address(2)));
    assert_eq!(third.entry.identify(&user("b"), false), Err(ConnectionLimit::Address(2)));
    let [_fourth, fifth] = [2, 3].map(|host| node.connect(host, Some(user("a"))));
    assert_eq!(fifth.limit, Some(ConnectionLimit::Total(3)));
    assert_eq!(fifth.entry.identify(&user("a"), false), Err(ConnectionLimit::Total(3)));
    drop(first);
    assert_eq!(third.entry.identify(&user("a"), false), Ok(()));
    assert!(!third.entry.lacks_slot() && fifth.entry.lacks_slot());
}

#[test]
fn a_principal_that_leaks_connections_makes_room_for_others() {
    let node = Fixture::new(9, 100, 9);
    let leaked: Vec<_> = (0..9).map(|_| node.connect(1, Some(user("leaky")))).collect();
    let others: Vec<_> = (0..4).map(|_| node.connect(1, None)).collect();
    let admitted: Vec<_> =
        others.iter().map(|other| other.entry.identify(&user("b"), false).is_ok()).collect();
    assert_eq!(admitted, [true, true, true, false]);
    assert_eq!(closed(&leaked), [0, 1, 2]);
}

#[test]
fn unauthenticated_connections_give_their_slots_up() {
    let node = Fixture::new(3, 100, 3);
    let silent: Vec<_> = (0..3).map(|_| node.connect(1, None)).collect();
    let early = node.connect(1, None);
    assert!(early.entry.lacks_slot() && closed(&silent).is_empty());
    assert_eq!(early.entry.identify(&user("a"), false), Ok(()));
    assert_eq!(closed(&silent), [0]);
    node.clock.set(DISPLACEABLE_MS);
    assert_eq!(node.connect(1, None).limit, None);
    assert_eq!(closed(&silent), [0, 1]);
}

#[test]
fn http_slots_are_shared_in_the_same_way() {
    let node = Fixture::new(100, 100, 2);
    let clients: Vec<_> = (0..4).map(|_| node.connect(1, None)).collect();
    clients.iter().for_each(|client| client.entry.speaks_http());
    assert!(clients[2].entry.lacks_slot());
    assert_eq!(clients[0].entry.identify(&user("a"), true), Ok(()));
    assert_eq!(clients[2].entry.identify(&user("a"), true), Ok(()));
    assert_eq!(clients[3].entry.identify(&user("a"), true), Err(ConnectionLimit::Http(2)));
    assert_eq!(closed(&clients), [1]);
}

#[test]
fn a_flood_from_one_address_leaves_the_overflow_to_nodes_and_probes() {
    let node = Fixture::new(1, 100, 1);
    let _client = node.connect(1, Some(user("a")));
    let (probe, peer) = (node.connect(2, None), node.connect(1, None));
    peer.control.set_phase(Phase::Peer);
    let flood: Vec<_> = (0..100).map(|_| node.connect(1, None)).collect();
    assert!(!probe.control.is_aborted());
    assert_eq!(closed(&flood).len() + usize::from(peer.control.is_aborted()), 102 - OVERFLOW_MAX);
    drop((flood, peer));
    let peer = node.connect(1, None);
    peer.entry.exempt_as_node();
    assert_eq!(node.sweep_at(OVERFLOW_MS_MAX + 1), [(Phase::New, Expired::WithoutSlot)]);
    assert!(probe.control.is_aborted() && !peer.control.is_aborted());
}

#[test]
fn the_exemption_of_nodes_is_bounded() {
    let node = Fixture::new(1, 100, 1);
    let lacks_slot = |peer: &Client| {
        peer.entry.exempt_as_node();
        peer.entry.lacks_slot()
    };
    let peers: Vec<_> =
        (0..=EXEMPT_NODES_MAX).map(|_| node.connect(1, None)).take_while(|peer| !lacks_slot(peer)).collect();
    assert_eq!(peers.len(), EXEMPT_NODES_MAX + 1);
    assert!(lacks_slot(&node.connect(1, None)));
}

#[test]
fn a_connection_accepted_during_shutdown_is_drained() {
    let node = Fixture::new(2, 2, 2);
    let early = node.connect(1, None);
    assert!(!early.control.is_draining());
    node.registry.drain();
    let late = node.connect(2, None);
    assert!(early.control.is_draining() && late.control.is_draining());
}

fn in_phases(node: &Fixture, phases: &[Phase]) -> Vec<Client> {
    let connect = |phase: &Phase| {
        let client = node.connect(1, None);
        client.control.set_phase(*phase);
        client
    };
    phases.iter().map(connect).collect()
}

#[test]
fn the_idle_timeout_depends_on_the_phase() {
    use Phase::*;
    let node = Fixture::new(10, 10, 10);
    let clients = in_phases(&node, &[New, FirstBytes, Kafka, Waiting, Http, Ending]);
    clients.iter().for_each(|client| client.control.set_served());
    assert_eq!(node.sweep_at(0), []);
    assert_eq!(node.sweep_at(STALLED_MS_MAX + 1), [FirstBytes, Http, Ending].map(|at| (at, Expired::Idle)));
    clients[0].control.touch();
    assert_eq!(node.sweep_at(600_001), [FirstBytes, Kafka, Http, Ending].map(|at| (at, Expired::Idle)));
}

#[test]
fn activity_does_not_extend_the_authentication_timeout() {
    use Phase::*;
    let node = Fixture::new(10, 10, 10);
    let clients = in_phases(&node, &[New, FirstBytes, Kafka, Waiting, Http, Peer]);
    assert_eq!(node.sweep_at(30_000), []);
    clients.iter().for_each(|client| client.control.touch());
    clients[2].control.set_served();
    assert_eq!(node.sweep_at(30_001), [New, FirstBytes, Waiting].map(|at| (at, Expired::Unauthenticated)));
}
