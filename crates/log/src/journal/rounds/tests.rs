//! Replicas that flush, with rounds and without, under producers of several kinds. Times are microseconds.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::*;

const SECOND: u64 = 1_000_000;
const STEP: u64 = 20;
/// From a producer to its leader and back, and from there to a follower and back.
const HOP: u64 = 100;
/// What the client takes for each answer, one after the other.
const CLIENT: u64 = 3;

#[derive(Clone, Copy)]
struct Load {
    replicas: usize,
    /// What a flush takes, give or take a quarter.
    flush: u64,
    /// Producers that send when they were answered, up to second `closed_for`.
    closed: u64,
    closed_for: u64,
    /// Times a second that so many records come by themselves, at random moments, from second `open_from` on.
    open: (u64, u64),
    open_from: u64,
    seconds: u64,
}

const LOAD: Load =
    Load { replicas: 1, flush: 1_000, closed: 0, closed_for: 99, open: (0, 0), open_from: 0, seconds: 4 };

#[derive(Debug, Default)]
struct Outcome {
    /// Answers to the producers that wait for them.
    closed: u64,
    /// How long each of the other records took, in order.
    open: Vec<u64>,
    flushes: u64,
}

impl Outcome {
    fn open_at(&self, per_mille: usize) -> u64 {
        self.open[self.open.len() * per_mille / 1_000]
    }
}

struct Record {
    sent: u64,
    is_closed: bool,
    lacks: usize,
}

#[derive(Default)]
struct Replica {
    rounds: Rounds,
    coming: BinaryHeap<Reverse<(u64, usize)>>,
    waiting: Vec<usize>,
    flushing: Option<(u64, Vec<usize>)>,
    /// It sleeps until then, or until so many records wait.
    sleeps: (u64, u64),
}

struct World {
    replicas: Vec<Replica>,
    records: Vec<Record>,
    seed: u64,
}

impl World {
    fn random(&mut self, below: u64) -> u64 {
        self.seed = self.seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.seed >> 33) % below
    }

    fn send(&mut self, sent: u64, is_closed: bool) {
        let (record, count) = (self.records.len(), self.replicas.len());
        self.records.push(Record { sent, is_closed, lacks: count });
        for (index, replica) in self.replicas.iter_mut().enumerate() {
            let hops = if index == record % count { 1 } else { 2 };
            replica.coming.push(Reverse((sent + hops * HOP, record)));
        }
    }
}

impl Replica {
    /// Takes what has come, and says whether a flush begins.
    fn begins(&mut self, now: u64, flush: u64, has_rounds: bool) -> bool {
        while let Some(Reverse((_, record))) = self.coming.peek().copied().filter(|next| next.0.0 <= now) {
            self.coming.pop();
            self.waiting.push(record);
        }
        let waiting = self.waiting.len() as u64;
        if self.flushing.is_some() || waiting == 0 || (now < self.sleeps.0 && waiting < self.sleeps.1) {
            return false;
        }
        if has_rounds {
            let at = Duration::from_micros(now);
            if let Advice::Wait { at_most, records } =
                self.rounds.advise(at, waiting, Duration::from_micros(flush))
            {
                self.sleeps = (now + u64::try_from(at_most.as_micros()).unwrap(), records);
                return false;
            }
            self.rounds.began(at, waiting);
        }
        self.sleeps = (0, 0);
        true
    }
}

fn run(load: Load, has_rounds: bool, seed: u64) -> Outcome {
    let replicas = (0..load.replicas).map(|_| Replica::default()).collect();
    let mut world = World { replicas, records: Vec::new(), seed };
    (0..load.closed).for_each(|producer| world.send(producer * CLIENT, true));
    let (mut outcome, mut client) = (Outcome::default(), 0);
    for now in (0..load.seconds * SECOND).step_by(STEP as usize) {
        if now >= load.open_from * SECOND && world.random(SECOND) < load.open.0 * STEP {
            (0..load.open.1).for_each(|_| world.send(now, false));
        }
        for index in 0..load.replicas {
            let flushed = world.replicas[index].flushing.take_if(|(end, _)| *end <= now);
            for record in flushed.into_iter().flat_map(|(_, records)| records) {
                world.records[record].lacks -= 1;
                match world.records[record] {
                    Record { lacks: 1.., .. } => {}
                    Record { is_closed: false, sent, .. } => outcome.open.push(now - sent),
                    _ if now >= load.closed_for * SECOND => {}
                    _ => {
                        outcome.closed += 1;
                        client = now.max(client) + CLIENT;
                        world.send(client, true);
                    }
                }
            }
            if world.replicas[index].begins(now, load.flush, has_rounds) {
                outcome.flushes += 1;
                let end = now + load.flush * 3 / 4 + world.random(load.flush / 2);
                let replica = &mut world.replicas[index];
                replica.flushing = Some((end, std::mem::take(&mut replica.waiting)));
            }
        }
    }
    outcome.open.sort_unstable();
    outcome
}

/// Runs a load without rounds and with them.
fn compare(load: Load, holds: impl Fn(&Outcome, &Outcome) -> bool) {
    for seed in 1..=2 {
        let (free, rounds) = (run(load, false, seed), run(load, true, seed));
        let told = |o: &Outcome| {
            let open = (!o.open.is_empty()).then(|| [500, 990, 999].map(|at| o.open_at(at)));
            format!("{} answers, {} flushes, others took {open:?}", o.closed, o.flushes)
        };
        assert!(holds(&free, &rounds), "seed {seed}: {}; without rounds {}", told(&rounds), told(&free));
    }
}

#[test]
fn producers_that_wait_for_their_answers_get_more_of_them_for_fewer_flushes() {
    for (replicas, flush, closed) in [(1, 1_000, 32), (3, 1_000, 64), (3, 4_000, 128)] {
        compare(Load { replicas, flush, closed, ..LOAD }, |free, rounds| {
            rounds.closed * 100 >= free.closed * 125 && rounds.flushes < free.flushes
        });
    }
}

#[test]
fn rounds_end_where_it_is_better_that_client_and_disk_work_at_the_same_time() {
    compare(Load { flush: 200, closed: 200, seconds: 3, ..LOAD }, |free, rounds| {
        rounds.closed * 100 >= free.closed * 96
    });
}

#[test]
fn a_few_records_of_others_do_not_end_the_rounds_and_wait_little_longer() {
    compare(Load { replicas: 3, closed: 64, open: (300, 1), ..LOAD }, |free, rounds| {
        rounds.closed * 100 >= free.closed * 110 && rounds.open_at(990) <= free.open_at(990) * 7 / 5
    });
}

#[test]
fn producers_that_send_at_their_own_pace_lose_nothing() {
    // Single records, and batches with pauses between them that look like the end of a round.
    for (flush, open) in [
        (1_000, (500, 1)),
        (1_000, (10_000, 1)),
        (1_000, (300, 40)),
        (1_000, (1_000, 10)),
        (250, (1_000, 50)),
    ] {
        compare(Load { flush, open, seconds: 6, ..LOAD }, |free, rounds| {
            [500, 990].iter().all(|at| rounds.open_at(*at) * 100 <= free.open_at(*at) * 108)
        });
    }
}

#[test]
fn rounds_end_with_the_producers_that_made_them() {
    compare(
        Load { closed: 64, closed_for: 1, open: (5_000, 1), open_from: 1, seconds: 3, ..LOAD },
        |free, rounds| [500, 950].iter().all(|at| rounds.open_at(*at) * 100 <= free.open_at(*at) * 108),
    );
}
