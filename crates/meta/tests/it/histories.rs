//! Random cluster histories: brokers that start, crash, shut down and lose their disk, ISR proposals from stale views,
//! reassignments, elections and config changes. After each command the image must be consistent, and a cleanly elected
//! leader must have every acknowledged record, however late the nodes learned of changes.

use crate::common::world::World;
use chronik_base::Random;
use proptest::prelude::*;

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn nothing_acknowledged_is_lost_by_a_clean_election(
        steps in prop::collection::vec((0u32..1000, any::<u64>()), 0..600)
    ) {
        let mut world = World::default();
        for (kind, random) in steps {
            world.step(kind, random);
        }
        world.check_copies();
    }
}

/// The histories would prove little if all commands were rejected, nothing was acknowledged, or no interesting election
/// happened.
#[test]
fn random_histories_cover_all_scenarios() {
    let mut world = World::default();
    let mut random = Random::new(1);
    for _ in 0..60_000 {
        world.step(random.below(1000) as u32, random.u64());
    }
    println!("{:?}", world.seen);
    let seen = &world.seen;
    for (what, count) in [
        ("acknowledged", seen.acknowledged),
        ("elected from the ISR", seen.from_isr),
        ("elected from the eligible", seen.from_eligible),
        ("unclean", seen.unclean),
        ("moved", seen.moved),
        ("reassignments cancelled", seen.cancelled),
        ("proposals accepted", seen.accepted),
        ("proposals refused", seen.refused),
        ("wiped to nothing", seen.wiped_to_nothing),
        ("acknowledged by one who was deposed", seen.acknowledged_deposed),
    ] {
        assert!(count > 10, "{what}: {count}");
    }
}
