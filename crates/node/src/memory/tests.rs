//! The rules of the memory pool, with connections reduced to their byte counts.

use std::task::{Context, Poll, Waker};

use proptest::prelude::*;

use super::*;

const MIB: usize = 1 << 20;

/// A connection with one request, of which the client has sent `available` bytes.
struct Client {
    lease: Lease,
    length: usize,
    available: usize,
    held: usize,
}

impl Client {
    fn new(pool: &Arc<MemoryPool>, owner: u8, length: usize, available: usize) -> Self {
        let lease = Lease::new(pool.account(ConnectionOwner::Address([10, 0, 0, owner].into())));
        Self { lease, length, available, held: 0 }
    }

    /// Reads up to 64 KiB, if the pool allows it and there is something to read.
    fn read_once(&mut self) -> bool {
        let missing = if self.held == 0 { 0 } else { self.length - self.held };
        let room = self.lease.poll_room(self.held, missing, &mut Context::from_waker(Waker::noop()));
        let Poll::Ready(room) = room else { return false };
        let bytes = room.min(64 << 10).min(self.available - self.held);
        if bytes > 0 {
            self.held += bytes;
            self.lease.received(bytes);
        }
        bytes > 0
    }

    fn read_all(mut self) -> Self {
        while self.read_once() {}
        self
    }

    fn is_complete(&self) -> bool {
        self.held == self.length
    }

    fn is_closed_at(&mut self, now_ms: u64) -> bool {
        let waits_for = if self.is_complete() { WaitsFor::Broker } else { WaitsFor::Client };
        let usage = LeaseUsage { request_bytes: self.held, response_bytes: 0, moved_bytes: 0, waits_for };
        self.lease.report(usage, now_ms).is_err()
    }
}

#[test]
fn only_received_bytes_are_charged() {
    let pool = MemoryPool::new(MIB, 100 * MIB);
    let clients: Vec<_> = (0..400).map(|_| Client::new(&pool, 1, 500_000, 16).read_all()).collect();
    assert_eq!(pool.held(), 400 * 16);
    drop(clients);
    assert_eq!(pool.held(), 0);
    assert!(pool.accounts.lock().is_empty());
}

#[test]
fn an_owner_that_fills_its_portion_and_the_reserves_does_not_delay_others() {
    let pool = MemoryPool::new(16 * MIB, 10 * MIB);
    let stalled = |length| Client::new(&pool, 1, length, length - 1).read_all();
    let _stalled: Vec<_> = [10 * MIB, MIB, 60_000].iter().flat_map(|n| [*n; 50]).map(stalled).collect();
    assert!(!Client::new(&pool, 1, MIB, MIB).read_all().is_complete());
    assert!(Client::new(&pool, 1, ALLOWANCE_BYTES, ALLOWANCE_BYTES).read_all().is_complete());
    assert!(Client::new(&pool, 2, 3 * MIB, 3 * MIB).read_all().is_complete());
}

#[test]
fn owners_take_turns_at_a_reserve() {
    let pool = MemoryPool::new(MIB, 10 * MIB);
    let sending = |owner| Client::new(&pool, owner, 10 * MIB, 10 * MIB).read_all();
    let mut clients: Vec<_> = [1, 1, 1, 1, 1, 2].into_iter().map(|owner| (owner, sending(owner))).collect();
    let mut served = Vec::new();
    while !clients.is_empty() {
        clients = clients.into_iter().map(|(owner, client)| (owner, client.read_all())).collect();
        served.extend(clients.extract_if(.., |(_, client)| client.is_complete()).map(|(owner, _)| owner));
    }
    assert_eq!(served, [1, 1, 2, 1, 1, 1]);
}

#[test]
fn a_stalled_client_is_closed_only_when_others_wait() {
    let pool = MemoryPool::new(MIB, 10 * MIB);
    let mut modest = Client::new(&pool, 2, MIB, 20_000).read_all();
    let mut stalled = Client::new(&pool, 1, 10 * MIB, 9 * MIB).read_all();
    for now_ms in [0, 100_000] {
        assert!(!stalled.is_closed_at(now_ms) && !modest.is_closed_at(now_ms));
    }
    let mut waiting = Client::new(&pool, 1, 10 * MIB, 10 * MIB).read_all();
    assert!(!waiting.is_closed_at(0) && !waiting.is_closed_at(100_000), "the node makes it wait");
    assert!(!modest.is_closed_at(100_000), "its owner is within its portion");
    assert!(stalled.is_closed_at(100_000));
    drop(stalled);
    let mut served = waiting.read_all();
    assert!(served.is_complete());

    let _next = Client::new(&pool, 1, 10 * MIB, 10 * MIB).read_all();
    assert!(!served.is_closed_at(0) && !served.is_closed_at(59_000));
    assert!(served.is_closed_at(60_000), "a long poll can't keep the reserve");
}

#[test]
fn a_trickle_does_not_keep_a_reserve() {
    for (bytes_per_second, is_closed) in [(40_000, true), (MIB, false)] {
        let pool = MemoryPool::new(MIB, 10 * MIB);
        let mut slow = Client::new(&pool, 1, 10 * MIB, MIB).read_all();
        let _waiting = Client::new(&pool, 2, 10 * MIB, 10 * MIB).read_all();
        let usage = LeaseUsage {
            request_bytes: MIB,
            response_bytes: 0,
            moved_bytes: bytes_per_second,
            waits_for: WaitsFor::Client,
        };
        assert_eq!((0..6).any(|second| slow.lease.report(usage, second * 1_000).is_err()), is_closed);
    }
}

#[test]
fn a_client_that_stopped_sending_reserves_nothing() {
    let pool = MemoryPool::new(MIB, 10 * MIB);
    let _portion = Client::new(&pool, 1, MIB / 2, MIB / 2).read_all();
    let _stopped = Client::new(&pool, 1, 10 * MIB, ALLOWANCE_BYTES).read_all();
    assert!(Client::new(&pool, 1, 10 * MIB, 10 * MIB).read_all().is_complete());
}

#[test]
fn unread_responses_beyond_the_limit_close_their_connections() {
    let pool = MemoryPool::new(MIB, MIB);
    let unread = |moved_bytes| LeaseUsage {
        request_bytes: 0,
        response_bytes: 600_000,
        moved_bytes,
        waits_for: WaitsFor::Client,
    };
    let [mut idle, mut slow] = [1, 2].map(|owner| Client::new(&pool, owner, 0, 0).lease);
    assert_eq!(idle.report(unread(0), 0), Ok(Some(3_000)));
    assert!(idle.report(unread(0), 10_000).is_ok(), "the responses fit");
    assert!(slow.report(unread(0), 0).is_ok() && slow.report(unread(100_000), 10_000).is_ok());
    assert!(idle.report(unread(100), 10_000).is_err());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// In any order of reads, with any pool size, every request completes and memory stays within the bound.
    #[test]
    fn every_request_completes_within_the_bound(
        limit in prop::sample::select(&[1, 100_000, 4 * MIB][..]),
        requests in prop::collection::vec((0u8..3, prop_oneof![1..100_000usize, 1..6 * MIB]), 1..20),
        order in prop::collection::vec(any::<usize>(), 0..200),
    ) {
        let pool = MemoryPool::new(limit, 6 * MIB);
        let reserves: usize = pool.reserves.iter().map(|reserve| reserve.available_permits()).sum();
        let bound = limit + reserves + requests.len() * ((64 << 10) + ALLOWANCE_BYTES);
        let mut clients: Vec<_> = requests.iter().map(|(owner, n)| Client::new(&pool, *owner, *n, *n)).collect();
        for pick in order {
            clients[pick % requests.len()].read_once();
        }
        let mut idle_rounds = 0;
        while !clients.is_empty() {
            if clients.iter_mut().map(|client| usize::from(client.read_once())).sum::<usize>() > 0 {
                idle_rounds = 0;
            } else {
                // The broker responds as late as possible.
                prop_assert!(pool.held() <= bound, "{} of {bound}", pool.held());
                let responded = clients.extract_if(.., |client| client.is_complete()).count();
                idle_rounds = if responded > 0 { 0 } else { idle_rounds + 1 };
                prop_assert!(idle_rounds < 3, "deadlock");
            }
        }
        prop_assert_eq!((pool.held(), pool.waiters.load(Ordering::Relaxed)), (0, 0));
    }
}
