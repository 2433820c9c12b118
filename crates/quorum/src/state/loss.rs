//! Computes the differences between the cluster's history and one that a node has to discard.

use chronik_meta::{Command, Image};

/// More epochs than a node's logs can be ahead of its metadata.
pub(crate) const EPOCH_MARGIN: u32 = 10_000;

/// The commands that keep the cluster from reusing the leader epochs and producer ids of `discarded`. Logs of that
/// history would otherwise look like logs of this one.
pub(crate) fn precautions(discarded: &Image, current: &Image) -> Vec<Command> {
    let ahead = discarded.topics().flat_map(|old| {
        let new = current.topic_by_id(&old.id);
        old.partitions.iter().filter_map(move |(index, partition)| {
            u32::try_from(partition.leader_epoch.checked_sub(new?.partitions.get(index)?.leader_epoch)?).ok()
        })
    });
    // The cluster will not reach the random range to which a discarded link has moved the ids.
    let is_move_lost = discarded.has_moved_producer_ids() && !current.has_moved_producer_ids();
    let used =
        if is_move_lost { discarded.colliding_producer_ids().end } else { discarded.next_producer_id() };
    let ids = used.saturating_sub(current.next_producer_id());
    let ids =
        (ids > 0).then(|| Command::AllocateProducerIds { count: u32::try_from(ids).unwrap_or(u32::MAX) });
    [Command::RaiseEpochs { by: ahead.max().unwrap_or(0).saturating_add(EPOCH_MARGIN) }]
        .into_iter()
        .chain(ids)
        .collect()
}

/// How `current` differs from `discarded`, a line each. The cluster may also have made such a change on purpose since.
pub(crate) fn differences(discarded: &Image, current: &Image) -> Vec<String> {
    let mut lines = Vec::new();
    for old in discarded.topics() {
        let name = &old.name;
        let Some(new) = current.topic_by_id(&old.id) else {
            lines.push(format!("topic {name} (id {}) is missing, with its records", old.id));
            continue;
        };
        if new.partitions.len() < old.partitions.len() {
            lines.push(format!(
                "topic {name} has {} partitions, and had {}",
                new.partitions.len(),
                old.partitions.len()
            ));
        }
        if let Some((was, is)) = discarded.linked_topic(&old.id).zip(current.linked_topic(&old.id))
            && was.state.name() != is.state.name()
        {
            lines.push(format!("mirror topic {name} is {}, and was {}", is.state.name(), was.state.name()));
        }
        if new.configs != old.configs {
            lines.push(format!("topic {name} has other settings; it had {:?}", old.configs));
        }
    }
    let added = current.topics().filter(|new| discarded.topic_by_id(&new.id).is_none());
    lines.extend(
        added.map(|new| format!("topic {} (id {}) exists; it is new, or had been deleted", new.name, new.id)),
    );
    let (old, new) = (discarded.security(), current.security());
    let brokers_differ = |id| discarded.broker_configs(id) != current.broker_configs(id);
    let links = |image: &Image| Vec::from_iter(image.links().map(|link| (link.id, link.version)));
    let others = [
        (old.acls() != new.acls(), "the ACLs differ: review them with `chronik acl list`"),
        (
            !old.credentials().eq(new.credentials()),
            "users or passwords differ: review them with `chronik user list`",
        ),
        (
            old.user_groups() != new.user_groups(),
            "the user groups differ: review them with `chronik user group list`",
        ),
        (old.quotas() != new.quotas(), "the quotas differ"),
        (links(discarded) != links(current), "the links differ: review them with `chronik link list`"),
        (
            discarded.default_broker_configs() != current.default_broker_configs()
                || discarded.brokers().any(|broker| brokers_differ(broker.id)),
            "dynamic broker settings differ",
        ),
    ];
    lines.extend(others.into_iter().filter(|(differs, _)| *differs).map(|(_, line)| line.to_owned()));
    lines
}

#[cfg(test)]
mod tests {
    use chronik_base::Uuid;

    use super::*;

    fn create(name: &str, id: u8) -> Command {
        let (name, assignments) = (name.to_owned(), vec![vec![1]]);
        Command::CreateTopic {
            name,
            id: Uuid([id; 16]),
            created: 1,
            assignments,
            configs: Default::default(),
        }
    }

    #[test]
    fn a_discarded_link_is_reported_and_only_the_earlier_producer_ids_are_skipped() {
        let (mut discarded, current) = (Image::default(), Image::default());
        discarded.apply(&Command::AllocateProducerIds { count: 700 });
        discarded.apply(&Command::Link(chronik_meta::LinkCommand::Create {
            name: "old".to_owned(),
            id: Uuid([1; 16]),
            created: 1,
            source_cluster_id: "source".to_owned(),
            settings: Default::default(),
        }));
        assert_eq!(precautions(&discarded, &current)[1..], [Command::AllocateProducerIds { count: 700 }]);
        assert_eq!(
            differences(&discarded, &current),
            ["the links differ: review them with `chronik link list`"]
        );
    }

    #[test]
    fn the_cluster_moves_past_what_was_discarded() {
        let mut current = Image::default();
        current.apply(&create("both", 1));
        let mut discarded = current.clone();
        for command in [
            create("late", 2),
            Command::RaiseEpochs { by: 50_000 },
            Command::AllocateProducerIds { count: 700 },
        ] {
            discarded.apply(&command);
        }
        let lines = differences(&discarded, &current);
        assert!(matches!(&lines[..], [line] if line.starts_with("topic late ")), "{lines:?}");
        for command in precautions(&discarded, &current) {
            current.apply(&command);
        }
        assert_eq!(
            (current.partition("both", 0).unwrap().leader_epoch, current.next_producer_id()),
            (60_000, 700)
        );
    }
}
