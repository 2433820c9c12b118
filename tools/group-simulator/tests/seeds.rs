//! Checks the simulation itself. `cargo xtask simulate --groups` runs the seeds and the mutants.

use chronik_group_simulator::run;

const FIRST: u64 = 1_000_000;

#[test]
fn group_histories_repeat_and_cover_every_protocol() {
    let mut traces = String::new();
    for seed in FIRST..FIRST + 8 {
        let (first, second) = (run(seed, None, true), run(seed, None, true));
        assert_eq!(first.violation, None, "seed {seed}");
        assert!(first.trace == second.trace, "seed {seed} gave two histories");
        assert!(first.acknowledged > 0 && first.reads > 0, "seed {seed} did no work");
        traces += &first.trace;
    }
    for expected in
        ["Classic to Consumer", "Consumer to Classic", "loaded Some((Share", "loaded Some((Streams"]
    {
        assert!(traces.contains(expected), "no history has {expected:?}");
    }
}
