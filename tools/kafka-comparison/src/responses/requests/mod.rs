//! Generates valid and invalid random requests for a few topics, groups and producers.

mod cluster;
mod consumers;
mod groups;
mod members;
mod records;
mod shares;
mod streams;
mod telemetry;
mod topics;
mod transactions;

pub use records::{BatchSpec, Flaw};

use crate::template::RequestTemplate;
use chronik_base::Random;

/// The topics that histories use.
pub const TOPICS: [&str; 3] = ["a", "b", "c"];
/// Transactional ids.
pub const TRANSACTIONS: [&str; 2] = ["t", "u"];
/// The internal topic of Streams topologies, which the servers create.
pub const STREAMS_TOPIC: &str = "log";
/// The status of a Streams group whose internal topics are being created.
pub const MISSING_INTERNAL_TOPICS: &str = "3";
pub const GROUPS: [&str; 2] = ["g", "h"];
/// Unknown or invalid names.
const ODD: [&str; 5] = ["nothere", "", ".", "bad/name", "Über"];
/// An internal topic, used only in harmless requests. Kafka lets clients delete or alter it, which would break groups
/// in later histories, and its contents differ between the servers.
const INTERNAL: &str = "__consumer_offsets";

type Make = fn(&mut Random) -> RequestTemplate;

/// A kind of history.
struct Theme {
    weight: u32,
    /// The first requests.
    opening: &'static [Make],
    /// The generators of the other requests, with their weights.
    requests: &'static [&'static [(u32, Make)]],
}

const THEMES: &[Theme] = &[
    Theme { weight: 8, opening: &[topics::create, topics::create], requests: &[GENERAL] },
    Theme { weight: 3, opening: &[members::create_topics], requests: &[CONSUMER_GROUPS, ANY_GROUP] },
    Theme {
        weight: 2,
        opening: &[members::create_topics, shares::start_at_earliest, shares::produce, shares::join],
        requests: &[SHARE_GROUPS, ANY_GROUP],
    },
    Theme { weight: 2, opening: &[members::create_topics], requests: &[STREAMS_GROUPS, ANY_GROUP] },
    Theme { weight: 1, opening: &[], requests: &[CLIENT_METRICS] },
];

const CONSUMER_GROUPS: &[(u32, Make)] = &[
    (70, consumers::heartbeat),
    (4, consumers::heartbeat_with_regex),
    (12, consumers::describe),
    (14, consumers::commit),
    (6, consumers::offsets),
    (2, topics::create_partitions),
    (1, topics::delete),
    (1, streams::heartbeat),
];

const SHARE_GROUPS: &[(u32, Make)] = &[
    (16, shares::heartbeat),
    (5, shares::describe),
    (16, shares::produce),
    (40, shares::fetch),
    (18, shares::acknowledge),
    (10, shares::offsets),
    (5, shares::alter_offsets),
    (3, shares::delete_offsets),
];

const STREAMS_GROUPS: &[(u32, Make)] = &[
    (70, streams::heartbeat),
    (12, streams::describe),
    (8, consumers::commit),
    (4, consumers::offsets),
    (2, topics::create_partitions),
    (1, topics::delete),
    (1, consumers::heartbeat),
];

/// Requests that may meet a group of any type.
const ANY_GROUP: &[(u32, Make)] = &[
    (3, members::alter_configs),
    (1, members::describe_configs),
    (3, groups::list),
    (2, groups::delete),
    (1, groups::describe),
    (2, groups::commit),
    (1, groups::offsets),
    (2, groups::delete_offsets),
    (1, groups::heartbeat),
    (1, groups::leave),
    (1, consumers::describe),
    (1, shares::describe),
    (1, streams::describe),
];

const CLIENT_METRICS: &[(u32, Make)] = &[
    (4, telemetry::alter_subscription),
    (2, telemetry::describe_subscription),
    (2, telemetry::list_resources),
    (5, telemetry::get_subscriptions),
    (6, telemetry::push),
    (1, members::alter_configs),
];

/// Topics, records, classic groups, transactions and quotas.
const GENERAL: &[(u32, Make)] = &[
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
pub fn history(random: &mut Random, length: usize, only: &str) -> Vec<RequestTemplate> {
    let is_wanted = |template: &RequestTemplate| template.key.name().contains(only);
    // A theme counts with the percentage of its requests that are wanted.
    let weigh = |theme: &'static Theme| {
        let wanted =
            theme.generators().filter(|(_, make)| is_wanted(&make(random))).map(|(weight, _)| weight);
        let all = theme.generators().map(|(weight, _)| weight);
        (theme.weight * (100 * wanted.sum::<u32>()).div_ceil(all.sum()), theme)
    };
    let themes: Vec<_> = THEMES.iter().map(weigh).collect();
    let Some(theme) = weighted(random, &themes) else { return Vec::new() };
    let generators: Vec<_> = theme.generators().collect();
    let mut history: Vec<_> = theme.opening.iter().map(|make| make(random)).collect();
    while history.len() < length {
        let template = weighted(random, &generators).map(|make| make(random));
        history.extend(template.filter(|template| is_wanted(template) || random.one_in(4)));
    }
    history.iter_mut().for_each(|template| template.choice = random.u64());
    history
}

impl Theme {
    fn generators(&self) -> impl Iterator<Item = (u32, Make)> {
        self.requests.iter().copied().flatten().copied()
    }
}

/// Picks an element by its weight.
fn weighted<T: Copy>(random: &mut Random, all: &[(u32, T)]) -> Option<T> {
    let mut drawn = random.below(u64::from(all.iter().map(|(weight, _)| weight).sum::<u32>().max(1))) as u32;
    all.iter().find_map(|(weight, element)| {
        let is_it = drawn < *weight;
        drawn = drawn.saturating_sub(*weight);
        is_it.then_some(*element)
    })
}

/// Picks a random element.
fn pick<T: Clone>(random: &mut Random, some: &[T]) -> T {
    some[random.index(some.len())].clone()
}

/// Picks one of these names, or occasionally an unknown or invalid one.
fn name(random: &mut Random, some: &[&'static str]) -> &'static str {
    let name = if random.one_in(12) { pick(random, &ODD) } else { pick(random, some) };
    // "." is a valid group or transactional id, which all histories would share.
    if name == "." && some != TOPICS { "nothere" } else { name }
}

/// Picks a topic like [`name`], or occasionally the internal topic.
fn any_topic(random: &mut Random) -> &'static str {
    if random.one_in(40) { INTERNAL } else { name(random, &TOPICS) }
}

/// Generates between one and `most` values.
fn some<T>(random: &mut Random, most: usize, mut make: impl FnMut(&mut Random) -> T) -> Vec<T> {
    (0..=random.index(most)).map(|_| make(random)).collect()
}

/// Like [`some`], but occasionally returns no values or repeats the first.
fn several<T: Clone>(random: &mut Random, most: usize, make: impl FnMut(&mut Random) -> T) -> Vec<T> {
    let mut all = some(random, most, make);
    match random.below(20) {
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
        let seed = chronik_base::random::u64();
        let sent = |seed| -> Vec<&'static str> {
            let history = history(&mut Random::new(seed), 30, "");
            history.iter().map(|template| template.key.name()).collect()
        };
        assert_eq!(sent(seed), sent(seed), "seed {seed}");
        let all: BTreeSet<&str> = (0..200).flat_map(sent).collect();
        let generators = THEMES.iter().flat_map(Theme::generators);
        assert_eq!(all, generators.map(|(_, make)| make(&mut Random::new(0)).key.name()).collect());
    }

    #[test]
    fn names_belong_to_their_history() {
        let namespace = Namespace::new("h1.".to_owned());
        assert_eq!(&*namespace.name("a"), "h1.a");
        assert_eq!(&*namespace.name("bad/name"), "h1.bad/name");
        assert!(["", ".", INTERNAL].iter().all(|shared| &*namespace.name(shared) == *shared));
    }
}
