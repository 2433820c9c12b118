//! Plans the metadata leader's automatic changes: preferred leader elections and, for a standalone node with followers,
//! a replica of every partition on every broker. These functions depend only on the image.

use std::path::Path;

use chronik_base::{NodeId, TopicId};
use chronik_meta::{Command, Image, Partition, Topic};

/// The maximum number of partitions changed per submission. More would delay later submissions.
pub(crate) const PARTITIONS_MAX: usize = 200;

/// Whether a broker must get no new replicas, because all of its log directories are cordoned (`cordoned.log.dirs`,
/// KIP-1066). A dedicated controller is always cordoned.
pub fn is_cordoned(image: &Image, node: NodeId) -> bool {
    let broker = image.broker(node);
    // With one directory, which is not registered, any entry names it.
    let mut dirs = broker.iter().flat_map(|broker| broker.log_dirs());
    broker.is_some_and(|broker| broker.is_controller_only())
        || cordoned_entries(image, node).next().is_some()
            && dirs.all(|dir| is_dir_cordoned(image, node, Path::new(dir)))
}

/// Whether `cordoned.log.dirs` names the log directory with this absolute path.
pub fn is_dir_cordoned(image: &Image, node: NodeId, dir: &Path) -> bool {
    cordoned_entries(image, node).any(|entry| entry == "*" || Path::new(entry) == dir)
}

fn cordoned_entries(image: &Image, node: NodeId) -> impl Iterator<Item = &str> {
    broker_setting(image, node, "cordoned.log.dirs")
        .split(',')
        .map(str::trim)
        .filter(|entry| !entry.is_empty())
}

/// Whether a broker must not lead partitions that another replica can lead (`maintenance.mode`).
pub fn is_in_maintenance(image: &Image, node: NodeId) -> bool {
    broker_setting(image, node, "maintenance.mode") == "true"
}

/// A broker's own dynamic setting; empty if it is not set.
fn broker_setting<'a>(image: &'a Image, node: NodeId, name: &str) -> &'a str {
    image.broker_configs(node).and_then(|configs| configs.get(name)).map_or("", String::as_str)
}

/// Returns the next preferred leader elections, at most [`PARTITIONS_MAX`].
pub(crate) fn preferred_leaders(image: &Image) -> Vec<Command> {
    let each = |topic: &Topic, index: i32, partition: &Partition| {
        prefers_another(image, (topic.id, index), partition).then_some(Command::ElectLeader {
            topic: topic.id,
            partition: index,
            unclean: false,
        })
    };
    some_partitions(image, each)
}

/// Whether a partition's preferred replica could lead, but another one does.
pub fn prefers_another(image: &Image, (topic, index): (TopicId, i32), partition: &Partition) -> bool {
    // During a reassignment, the first replica may soon be removed.
    partition.replicas.first().is_some_and(|preferred| {
        partition.leader != -1
            && partition.leader != *preferred
            && !partition.is_reassigned()
            && partition.isr.contains(preferred)
            && image.broker(*preferred).is_some_and(|broker| broker.may_lead())
            && !is_in_maintenance(image, *preferred)
            && !image.is_unhealthy_replica(*preferred, topic, index)
    })
}

/// The next partitions to extend to brokers that lack them, [`PARTITIONS_MAX`] at most. A broker counts only
/// after it was alive once, so a partition never waits for one that doesn't come. Cordoned brokers get none.
pub(crate) fn missing_replicas(image: &Image) -> Vec<Command> {
    let usable = image.brokers().filter(|broker| broker.may_lead() && !is_cordoned(image, broker.id));
    let brokers: Vec<NodeId> = usable.map(|broker| broker.id).collect();
    let each = |topic: &Topic, index: i32, partition: &Partition| {
        let mut target: Vec<NodeId> = partition.target().collect();
        let held = target.len();
        target.extend(brokers.iter().filter(|id| !partition.replicas.contains(id)));
        (target.len() > held).then_some(Command::Reassign {
            topic: topic.id,
            partition: index,
            target: Some(target),
        })
    };
    some_partitions(image, each)
}

fn some_partitions(image: &Image, each: impl Fn(&Topic, i32, &Partition) -> Option<Command>) -> Vec<Command> {
    image
        .topics()
        .flat_map(|topic| topic.partitions.iter().map(move |(index, partition)| (topic, index, partition)))
        .filter_map(|(topic, index, partition)| each(topic, index, partition))
        .take(PARTITIONS_MAX)
        .collect()
}

#[cfg(test)]
mod tests {
    use chronik_base::Uuid;
    use chronik_meta::AlterPartition;

    use super::*;

    const TOPIC: Uuid = Uuid([3; 16]);

    fn apply(image: &mut Image, command: Command) {
        image.check(&command).unwrap();
        image.apply(&command);
    }

    fn set(image: &mut Image, node: NodeId, name: &str, value: &str) {
        let changes = vec![(name.to_owned(), Some(value.to_owned()))];
        apply(image, Command::AlterBrokerConfigs { broker: Some(node), changes });
    }

    fn epoch(image: &Image, node: NodeId) -> i64 {
        image.broker(node).unwrap().epoch
    }

    fn brokers(nodes: &[NodeId]) -> Image {
        let mut image = Image::default();
        for node in nodes {
            let id = Uuid::from_random([*node as u8; 16]);
            let (rack, endpoints) = (None, Vec::new());
            apply(
                &mut image,
                Command::RegisterBroker { id: *node, rack, endpoints, incarnation: id, directory: id },
            );
            let epoch = epoch(&image, *node);
            apply(&mut image, Command::UnfenceBroker { id: *node, epoch });
        }
        image
    }

    fn with_topic(nodes: &[NodeId], assignments: Vec<Vec<NodeId>>) -> Image {
        let mut image = brokers(nodes);
        let (name, configs) = ("t".to_owned(), Default::default());
        apply(&mut image, Command::CreateTopic { name, id: TOPIC, created: 0, assignments, configs });
        image
    }

    #[test]
    fn a_leadership_goes_back_once_its_replica_is_in_sync() {
        let mut image = with_topic(&[1, 2], vec![vec![1, 2], vec![2, 1]]);
        assert_eq!(preferred_leaders(&image), []);
        let first = epoch(&image, 1);
        apply(&mut image, Command::FenceBroker { id: 1, epoch: first });
        assert_eq!(preferred_leaders(&image), [], "it is fenced");
        apply(&mut image, Command::UnfenceBroker { id: 1, epoch: first });
        assert_eq!(preferred_leaders(&image), [], "it is not in sync");
        let partition = image.partition("t", 0).unwrap().clone();
        let alter = AlterPartition {
            topic: TOPIC,
            partition: 0,
            leader: 2,
            leader_epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
            isr: vec![(1, first), (2, epoch(&image, 2))],
        };
        apply(&mut image, Command::AlterPartition(alter));
        let elect = Command::ElectLeader { topic: TOPIC, partition: 0, unclean: false };
        assert_eq!(preferred_leaders(&image), std::slice::from_ref(&elect));
        set(&mut image, 1, "maintenance.mode", "true");
        assert_eq!(preferred_leaders(&image), [], "it is in maintenance");
        set(&mut image, 1, "maintenance.mode", "false");
        assert_eq!(preferred_leaders(&image), std::slice::from_ref(&elect));
        apply(&mut image, elect);
        assert_eq!(preferred_leaders(&image), []);
    }

    #[test]
    fn every_partition_gets_every_live_broker_once() {
        let mut image = with_topic(&[1, 2, 3], vec![vec![1], vec![3, 1, 2]]);
        let third = epoch(&image, 3);
        apply(&mut image, Command::FenceBroker { id: 3, epoch: third });
        let reassign = |target: &[NodeId]| Command::Reassign {
            topic: TOPIC,
            partition: 0,
            target: Some(target.to_vec()),
        };
        assert_eq!(missing_replicas(&image), [reassign(&[1, 2])]);
        apply(&mut image, reassign(&[1, 2]));
        assert_eq!(missing_replicas(&image), [], "replicas that are being added are not proposed again");
        apply(&mut image, Command::UnfenceBroker { id: 3, epoch: third });
        assert_eq!(missing_replicas(&image), [reassign(&[1, 2, 3])]);
    }

    #[test]
    fn a_cordoned_follower_gets_no_replicas() {
        let mut image = with_topic(&[1, 2], vec![vec![1]]);
        set(&mut image, 2, "cordoned.log.dirs", "*");
        assert_eq!(missing_replicas(&image), []);
        set(&mut image, 2, "cordoned.log.dirs", "");
        assert_eq!(missing_replicas(&image).len(), 1);
    }

    #[test]
    fn a_submission_is_bounded() {
        let image = with_topic(&[1, 2], vec![vec![1]; PARTITIONS_MAX + 1]);
        assert_eq!(missing_replicas(&image).len(), PARTITIONS_MAX);
    }
}
