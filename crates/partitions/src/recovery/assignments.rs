//! Decides whether the metadata proves that a replica was deleted. It does no I/O.
//!
//! An image has no tombstones, and a restore, a promotion or a recovery can replace it with one that never had the
//! replica. So a node records, for each replica, a position at which the metadata assigned it. If an image follows from
//! that position and lacks the replica, a command in between has removed it.

use std::collections::BTreeMap;
use std::fmt::Write;

use chronik_base::{NodeId, TopicId};
use chronik_log::{KnownTopic, PartitionKey};
use chronik_meta::{HistoryPosition, Image};

/// The positions at which the metadata assigned this node's replicas.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Assignments {
    topics: BTreeMap<TopicId, AssignedTopic>,
}

#[derive(Debug, PartialEq, Eq)]
struct AssignedTopic {
    known: KnownTopic,
    replicas: BTreeMap<i32, HistoryPosition>,
}

/// Returns the position of an image. Without epochs, as on a single node, it has only an offset.
pub(crate) fn position_of(image: &Image) -> HistoryPosition {
    image.position().unwrap_or(HistoryPosition { offset: image.offset(), epoch_start: 0, digest: 0 })
}

/// Returns whether the history of `image` is known to pass through `position`.
pub(crate) fn follows(image: &Image, position: HistoryPosition, node: NodeId) -> bool {
    if position.epoch_start > 0 {
        return image.follows_from(position);
    }
    // A single node continues its stored history, whose end its registration marks.
    let is_stored = |epoch| u64::try_from(epoch).is_ok_and(|registered| registered > position.offset);
    image.position().is_none() && image.brokers().all(|broker| broker.id == node && is_stored(broker.epoch))
}

/// Returns whether `image` assigns a partition to `node`.
pub(crate) fn is_assigned(image: &Image, key: PartitionKey, node: NodeId) -> bool {
    crate::context::state_of(image, key).is_some_and(|state| state.replicas.contains(&node))
}

/// Returns what a quarantine entry says about a topic.
pub(crate) fn describe(topic: &chronik_meta::Topic) -> KnownTopic {
    let partitions = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    KnownTopic { name: topic.name.to_string(), partitions }
}

impl Assignments {
    /// Returns whether `image`, which lacks the replica, proves its deletion. `before` is the image that it replaces.
    ///
    /// `has_other_history` means that the log may have records which the cluster never got. A reassignment did not copy
    /// those, so only the deletion of the topic counts then.
    pub(crate) fn is_deleted(
        &self,
        key: PartitionKey,
        node: NodeId,
        (before, image): (&Image, &Image),
        has_other_history: bool,
    ) -> bool {
        let recorded = self.topics.get(&key.topic_id).and_then(|topic| topic.replicas.get(&key.partition));
        let shown = is_assigned(before, key, node).then(|| position_of(before));
        let was_assigned = recorded.copied().into_iter().chain(shown).any(|at| follows(image, at, node));
        was_assigned && (!has_other_history || image.topic_by_id(&key.topic_id).is_none())
    }

    pub(crate) fn topic(&self, id: &TopicId) -> Option<KnownTopic> {
        self.topics.get(id).map(|topic| topic.known.clone())
    }

    /// Records the replicas that `image` assigns to `node`. Returns whether anything changed.
    pub(crate) fn record(&mut self, image: &Image, node: NodeId) -> bool {
        let (now, mut has_changed) = (position_of(image), false);
        // The earliest position proves the most.
        let is_valid = |at: &HistoryPosition| match image.position() {
            Some(_) => image.follows_from(*at),
            None => at.epoch_start == 0 && at.offset <= now.offset,
        };
        for topic in image.topics() {
            let mut own =
                topic.partitions.iter().filter(|(_, state)| state.replicas.contains(&node)).peekable();
            if own.peek().is_none() {
                continue;
            }
            let known = describe(topic);
            let assigned = self
                .topics
                .entry(topic.id)
                .or_insert_with(|| AssignedTopic { known: known.clone(), replicas: BTreeMap::new() });
            has_changed |= std::mem::replace(&mut assigned.known, known) != assigned.known;
            for (index, _) in own {
                if !assigned.replicas.get(&index).is_some_and(is_valid) {
                    assigned.replicas.insert(index, now);
                    has_changed = true;
                }
            }
        }
        has_changed
    }

    /// Returns the recorded replicas that `image` does not assign to `node`.
    pub(crate) fn unassigned(&self, image: &Image, node: NodeId) -> Vec<PartitionKey> {
        let keys = self.topics.iter().flat_map(|(id, topic)| {
            topic.replicas.keys().map(|index| PartitionKey { topic_id: *id, partition: *index })
        });
        keys.filter(|key| !is_assigned(image, *key, node)).collect()
    }

    pub(crate) fn forget(&mut self, key: PartitionKey) {
        let Some(topic) = self.topics.get_mut(&key.topic_id) else { return };
        topic.replicas.remove(&key.partition);
        if topic.replicas.is_empty() {
            self.topics.remove(&key.topic_id);
        }
    }

    /// Forgets a replica's position, but keeps the topic's name until [`Assignments::forget_names`].
    pub(crate) fn forget_position(&mut self, key: PartitionKey) {
        self.topics.entry(key.topic_id).and_modify(|topic| _ = topic.replicas.remove(&key.partition));
    }

    /// Forgets the topics without a replica.
    pub(crate) fn forget_names(&mut self) {
        self.topics.retain(|_, topic| !topic.replicas.is_empty());
    }

    /// Returns a line for each topic and position.
    pub(crate) fn format(&self) -> String {
        let mut text = String::new();
        for (id, AssignedTopic { known: KnownTopic { name, partitions }, replicas }) in &self.topics {
            if replicas.is_empty() {
                let _ = writeln!(text, "{id} {name} {partitions} 0 0 0");
            }
            for alike in Vec::from_iter(replicas).chunk_by(|one, next| one.1 == next.1) {
                let Some((_, HistoryPosition { offset, epoch_start, digest })) = alike.first() else {
                    continue;
                };
                let _ = write!(text, "{id} {name} {partitions} {offset} {epoch_start} {digest}");
                alike.iter().for_each(|(index, _)| _ = write!(text, " {index}"));
                text.push('\n');
            }
        }
        text
    }

    /// Ignores invalid lines. Their replicas then have no proof.
    pub(crate) fn parse(text: &str) -> Self {
        let mut parsed = Self::default();
        for line in text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')) {
            parsed.parse_line(line);
        }
        parsed
    }

    fn parse_line(&mut self, line: &str) -> Option<()> {
        let mut words = line.split(' ');
        let id: TopicId = words.next()?.parse().ok()?;
        let known = KnownTopic { name: words.next()?.to_owned(), partitions: words.next()?.parse().ok()? };
        let mut number = || words.next()?.parse::<u64>().ok();
        let at = HistoryPosition { offset: number()?, epoch_start: number()?, digest: number()? };
        let replicas = words.map(|index| Some((index.parse().ok()?, at))).collect::<Option<Vec<_>>>()?;
        let topic = self.topics.entry(id).or_insert(AssignedTopic { known, replicas: BTreeMap::new() });
        topic.replicas.extend(replicas);
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::Uuid;
    use chronik_meta::Command;

    use super::*;

    const KEY: PartitionKey = PartitionKey { topic_id: Uuid([7; 16]), partition: 0 };

    /// A capital letter begins an epoch, and a digit registers that node. `c` creates the topic on node 1, `o` creates it
    /// on node 2, `d` deletes it, and a dot is another command.
    fn history(steps: &str) -> Image {
        let mut image = Image::default();
        let create = |node| Command::CreateTopic {
            name: "orders".to_owned(),
            id: KEY.topic_id,
            created: 0,
            assignments: vec![vec![node]; 2],
            configs: Default::default(),
        };
        for step in steps.bytes() {
            let id = Uuid([step; 16]);
            image.apply(&match step {
                b'c' => create(1),
                b'o' => create(2),
                b'd' => Command::DeleteTopic { id: KEY.topic_id },
                b'.' => Command::AllocateProducerIds { count: 1 },
                b'1' | b'2' => Command::RegisterBroker {
                    id: (step - b'0').into(),
                    rack: None,
                    endpoints: Vec::new(),
                    incarnation: Uuid([image.offset() as u8 + 1; 16]),
                    directory: id,
                },
                _ => Command::BeginEpoch { id },
            });
        }
        image
    }

    fn recorded(histories: &[&str]) -> Assignments {
        let mut assignments = Assignments::default();
        histories.iter().for_each(|steps| _ = assignments.record(&history(steps), 1));
        Assignments::parse(&assignments.format())
    }

    #[test]
    fn only_a_history_that_had_the_replica_proves_its_deletion() {
        for (seen, now, expected) in [
            (&["12Ac"][..], "12Acd", true),
            (&["12Ac"], "12Ac.Bd.", true),
            (&[], "12Acd", false),
            // The other voters were restored from before the creation.
            (&["12Ac"], "12A", false),
            (&["12Ac"], "12AB....", false),
            // The histories diverged after the creation.
            (&["12Ac", "12Ac..."], "12AcBd", true),
            (&["12Ac..."], "12AcBd", false),
            (&["12Ac...", "12AcB"], "12AcBd", true),
            // A single node restarts after the deletion, or with older metadata.
            (&["1c"], "1cd1", true),
            (&["1c"], "11...", false),
            // Without epochs, the history of a cluster is unknown.
            (&["12c"], "12cd1", false),
            (&["1c"], "1c2Ad1", false),
            (&["1c", "1c2A"], "1c2Ad1", true),
        ] {
            let is_deleted = recorded(seen).is_deleted(KEY, 1, (&Image::default(), &history(now)), false);
            assert_eq!(is_deleted, expected, "{seen:?} {now}");
        }
    }

    #[test]
    fn the_previous_image_counts_as_a_record() {
        let is_deleted =
            |before, now| Assignments::default().is_deleted(KEY, 1, (&history(before), &history(now)), false);
        assert!(is_deleted("12Ac", "12Ac.d"));
        assert!(!is_deleted("12Ac", "12AB.."));
        assert!(!is_deleted("12A", "12A.."));
    }

    #[test]
    fn a_log_of_another_history_goes_only_with_its_topic() {
        let is_deleted = |now, has_other_history| {
            recorded(&["12Ac"]).is_deleted(KEY, 1, (&Image::default(), &history(now)), has_other_history)
        };
        assert!(is_deleted("12Acd", true));
        // The topic is now on another node.
        assert!(is_deleted("12Acdo", false));
        assert!(!is_deleted("12Acdo", true));
    }

    #[test]
    fn a_log_that_waits_for_the_quarantine_keeps_its_name_across_a_restart_but_has_no_proof() {
        let mut assignments = recorded(&["12Ac"]);
        (0..2).for_each(|partition| assignments.forget_position(PartitionKey { partition, ..KEY }));
        let mut assignments = Assignments::parse(&assignments.format());
        assert_eq!(assignments.topic(&KEY.topic_id).unwrap().name, "orders");
        assert!(!assignments.is_deleted(KEY, 1, (&Image::default(), &history("12Acd")), false));
        assignments.forget_names();
        assert_eq!(assignments, Assignments::default());
    }

    #[test]
    fn a_truncated_file_proves_nothing() {
        let (mut assignments, image) = (recorded(&["12Ac"]), history("12Ac."));
        assert!(!assignments.record(&image, 1));
        assert_eq!(assignments.topic(&KEY.topic_id).unwrap().partitions, 2);
        let text = assignments.format();
        assert!((0..text.len()).all(|end| Assignments::parse(&text[..end]) == Assignments::default()));
        assert_eq!(assignments.unassigned(&image, 1), []);
        for key in assignments.unassigned(&history("12Acd"), 1) {
            assignments.forget(key);
        }
        assert_eq!(assignments, Assignments::default());
    }
}
