//! Generates valid and invalid random requests for a few topics, groups and producers.

mod cluster;
mod groups;
mod records;
mod topics;
mod transactions;

use fastrand::Rng;

pub use records::{BatchSpec, Flaw};

use crate::template::RequestTemplate;

/// The topics that histories use.
pub const TOPICS: [&str; 3] = ["a", "b", "c"];
/// Transactional ids.
pub const TRANSACTIONS: [&str; 2] = ["t", "u"];
const GROUPS: [&str; 2] = ["g", "h"];
/// Unknown or invalid names.
const ODD: [&str; 5] = ["nothere", "", ".", "bad/name", "Über"];
/// An internal topic, used only in harmless requests. Kafka lets clients delete or alter it, which would break groups
/// in later histories, and its contents differ between the servers.
const INTERNAL: &str = "__consumer_offsets";

type Make = fn(&mut Rng) -> RequestTemplate;

/// The request generators and their weights.
const ALL: &[(u32, Make)] = &[
    (12, topics::create),
    (3, topics::delete),
    (4, topics::create_partitions),
    (3, topics::metadata),
    (2, topics::describe_partitions),
    (5, topics::incremental_alter_configs),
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

/// Generates a history. If `only` is not empty, most requests are for APIs whose names contain it.
pub fn history(random: &mut Rng, length: usize, only: &str) -> Vec<RequestTemplate> {
    let mut history = vec![topics::create(random), topics::create(random)];
    while history.len() < length {
        let mut drawn = random.u32(..ALL.iter().map(|(weight, _)| weight).sum::<u32>());
        let make = ALL.iter().find(|(weight, _)| {
            let is_it = drawn < *weight;
            drawn = drawn.saturating_sub(*weight);
            is_it
        });
        if let Some((_, make)) = make {
            let template = make(random);
            if only.is_empty() || template.key.name().contains(only) || random.u8(..4) == 0 {
                history.push(template);
            }
        }
    }
    history.iter_mut().for_each(|template| template.choice = random.u64(..));
    history
}

/// Picks a random element.
fn pick<T: Clone>(random: &mut Rng, some: &[T]) -> T {
    some[random.usize(..some.len())].clone()
}

/// Picks one of these names, or occasionally an unknown or invalid one.
fn name(random: &mut Rng, some: &[&'static str]) -> &'static str {
    let name = if random.u8(..12) == 0 { pick(random, &ODD) } else { pick(random, some) };
    // "." is a valid group or transactional id, which all histories would share.
    if name == "." && some != TOPICS { "nothere" } else { name }
}

/// Picks a topic like [`name`], or occasionally the internal topic.
fn any_topic(random: &mut Rng) -> &'static str {
    if random.u8(..40) == 0 { INTERNAL } else { name(random, &TOPICS) }
}

/// Generates between one and `most` values.
fn some<T>(random: &mut Rng, most: usize, mut make: impl FnMut(&mut Rng) -> T) -> Vec<T> {
    (0..random.usize(1..=most)).map(|_| make(random)).collect()
}

/// Like [`some`], but occasionally returns no values or repeats the first.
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
    use crate::namespace::Namespace;

    #[test]
    fn histories_are_reproducible_and_cover_every_api() {
        let seed = fastrand::u64(..);
        let sent = |seed| -> Vec<&'static str> {
            let history = history(&mut Rng::with_seed(seed), 30, "");
            history.iter().map(|template| template.key.name()).collect()
        };
        assert_eq!(sent(seed), sent(seed), "seed {seed}");
        let all: BTreeSet<&str> = (0..200).flat_map(sent).collect();
        assert_eq!(all.len(), ALL.len(), "{all:?}");
    }

    #[test]
    fn names_belong_to_their_history() {
        let namespace = Namespace::new("h1.".to_owned());
        assert_eq!(&*namespace.name("a"), "h1.a");
        assert_eq!(&*namespace.name("bad/name"), "h1.bad/name");
        assert!(["", ".", INTERNAL].iter().all(|shared| &*namespace.name(shared) == *shared));
    }
}
