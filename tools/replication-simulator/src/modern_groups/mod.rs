//! A second simulation, of one consumer, share or Streams group per seed.
//!
//! The group coordinator and the share-partitions run unchanged. Replication, which the cluster simulation covers, is
//! reduced to its outcomes: a write commits, fails, or times out and commits later, and a failover keeps any prefix of
//! the uncommitted writes. Replaced coordinators and partition leaders keep serving for a while.
//!
//! Times are in milliseconds.

mod checks;
mod classic;
mod coordinator;
mod member;
mod metadata;
mod mutant;
mod records;
mod shares;
mod world;

pub use mutant::GroupMutant;

use crate::checker::Violation;
use crate::runner::Outcome;

/// Runs one seed. The outcome counts offset commits and acknowledged records as acknowledgements, assignments and
/// deliveries as reads, and failovers as elections.
pub fn run(seed: u64, mutant: Option<GroupMutant>, trace: bool) -> Outcome {
    let mut world = world::GroupWorld::new(seed, mutant, trace);
    world.run();
    Outcome {
        violation: world.violation.map(|text| Violation::at(None, text)),
        ended_us: world.now * 1000,
        acknowledged: world.acknowledged,
        reads: world.reads,
        elections: world.failovers,
        trace: world.trace.text().to_owned(),
    }
}
