//! What is asked: requests with random contents, about a few topics, groups and producers.

mod cluster;
mod groups;
mod records;
mod topics;
mod transactions;

use fastrand::Rng;

use crate::question::Question;

/// Topics that histories are about.
pub const TOPICS: [&str; 3] = ["a", "b", "c"];
/// Transactional ids.
pub const TRANSACTIONS: [&str; 2] = ["t", "u"];
const GROUPS: [&str; 2] = ["g", "h"];
/// Names that mean nothing, or are none.
const ODD: [&str; 5] = ["nothere", "", ".", "bad/name", "Über"];
/// A topic that each server has for itself. Kafka lets clients delete and change it, and then no later history
/// would have groups; what is in it is each server's own. So only requests that do no harm are about it.
const INTERNAL: &str = "__consumer_offsets";

type Make = fn(&mut Rng) -> Question;

/// How often something is asked beside the others.
const ALL: &[(u32, Make)] = &[
    (12, topics::create),
    (3, topics::delete),
    (4, topics::create_partitions),
    (3, topics::metadata),
    (2, topics::describe_partitions),
    (5, topics::alter_configs_in_part),
    (2, topics::alter_configs),
    (4, topics::describe_configs),
    (24, records::produce),
    (10, records::fetch),
    (8, records::list_offsets),
    (3, records::offsets_of_epochs),
    (4, records::delete),
    (3, records::describe_producers),
    (8, groups::commit),
    (6, groups::offsets),
    (3, groups::delete_offsets),
    (3, groups::delete),
    (4, groups::describe),
    (3, groups::list),
    (2, groups::find_coordinators),
    (6, groups::join),
    (6, groups::sync),
    (4, groups::heartbeat),
    (3, groups::leave),
    (10, transactions::init_producer_id),
    (6, transactions::add_partitions),
    (3, transactions::add_offsets),
    (4, transactions::commit_offsets),
    (8, transactions::end),
    (3, transactions::describe),
    (2, transactions::list),
    (2, cluster::alter_quotas),
    (2, cluster::describe_quotas),
    (2, cluster::reassign),
    (2, cluster::reassignments),
    (2, cluster::elect),
];

/// A history: what is asked, one after the other. Of APIs whose names hold `only`, and what it takes for them.
pub fn history(random: &mut Rng, length: usize, only: &str) -> Vec<Question> {
    let mut history = vec![topics::create(random), topics::create(random)];
    while history.len() < length {
        let mut drawn = random.u32(..ALL.iter().map(|(weight, _)| weight).sum::<u32>());
        let make = ALL.iter().find(|(weight, _)| {
            let is_it = drawn < *weight;
            drawn = drawn.saturating_sub(*weight);
            is_it
        });
        if let Some((_, make)) = make {
            let question = make(random);
            if only.is_empty() || question.key.name().contains(only) || random.u8(..4) == 0 {
                history.push(question);
            }
        }
    }
    history.iter_mut().for_each(|question| question.choice = random.u64(..));
    history
}

/// One of these.
fn pick<T: Clone>(random: &mut Rng, some: &[T]) -> T {
    some[random.usize(..some.len())].clone()
}

/// Mostly one of these names, and now and then an odd one.
fn name(random: &mut Rng, some: &[&'static str]) -> &'static str {
    if random.u8(..12) == 0 { pick(random, &ODD) } else { pick(random, some) }
}

/// The same for a topic, and now and then the internal one.
fn any_topic(random: &mut Rng) -> &'static str {
    if random.u8(..40) == 0 { INTERNAL } else { name(random, &TOPICS) }
}

/// One to `most` of what `make` makes.
fn some<T>(random: &mut Rng, most: usize, mut make: impl FnMut(&mut Rng) -> T) -> Vec<T> {
    (0..random.usize(1..=most)).map(|_| make(random)).collect()
}

/// The same, but now and then none, or the first one twice.
fn several<T: Clone>(random: &mut Rng, most: usize, make: impl FnMut(&mut Rng) -> T) -> Vec<T> {
    let mut all = some(random, most, make);
    match random.u8(..20) {
        0 => all.clear(),
        1 => all.extend_from_within(..1),
        _ => {}
    }
    all
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::world::World;

    #[test]
    fn histories_come_again_with_their_seed_and_ask_everything() {
        let seed = fastrand::u64(..);
        let asked = |seed| -> Vec<&'static str> {
            let history = history(&mut Rng::with_seed(seed), 30, "");
            history.iter().map(|question| question.key.name()).collect()
        };
        assert_eq!(asked(seed), asked(seed), "seed {seed}");
        let all: BTreeSet<&str> = (0..200).flat_map(asked).collect();
        assert_eq!(all.len(), ALL.len(), "{all:?}");
    }

    #[test]
    fn names_belong_to_their_history() {
        let world = World::new("h1.".to_owned());
        assert_eq!(&*world.name("a"), "h1.a");
        assert!(ODD.iter().skip(1).chain([&INTERNAL]).all(|odd| &*world.name(odd) == *odd));
    }
}
