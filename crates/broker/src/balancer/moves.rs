//! The balancer's own reassignments. The metadata does not record a reassignment's origin, so every node keeps this
//! list in memory. A reassignment that all nodes have forgotten counts as an operator's, and is left alone.

use std::collections::{BTreeMap, HashSet};

use chronik_base::{NodeId, Uuid};
use chronik_log::PartitionKey;
use chronik_meta::{Command, Image, MetaError, Partition, PartitionChange};
use chronik_status::BalanceMove;
use serde::{Deserialize, Serialize};

/// One reassignment of the balancer.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct OwnMove {
    pub(super) topic_id: [u8; 16],
    /// The partition epoch that it was planned at.
    pub(super) partition_epoch: i32,
    /// The nodes that it copies to.
    pub(super) adding: Vec<NodeId>,
    pub(super) change: BalanceMove,
}

impl OwnMove {
    pub(super) fn key(&self) -> PartitionKey {
        PartitionKey { topic_id: Uuid(self.topic_id), partition: self.change.partition }
    }

    fn partition<'a>(&self, image: &'a Image) -> Option<&'a Partition> {
        image.topic_by_id(&Uuid(self.topic_id))?.partitions.get(self.change.partition)
    }

    pub(super) fn is_in_progress(&self, image: &Image) -> bool {
        self.partition(image).is_some_and(|partition| {
            partition.is_reassigned()
                && *partition.adding == *self.adding
                && partition.target().eq(self.change.to.iter().copied())
        })
    }

    /// Returns the command that starts a move, and the move. Unlike [`Command::Reassign`], the command is rejected if
    /// the partition has changed since `image`, so neither a slow round nor a deposed metadata leader can overwrite an
    /// operator's reassignment.
    pub(super) fn start(image: &Image, change: BalanceMove) -> Result<(Command, Self), MetaError> {
        let topic = image.topic(&change.topic).map_or(Uuid::ZERO, |topic| topic.id);
        let reassign =
            Command::Reassign { topic, partition: change.partition, target: Some(change.to.clone()) };
        image.check(&reassign)?;
        let mut next = image.clone();
        next.apply(&reassign);
        let [before, after] = [image, &next].map(|image| image.partition(&change.topic, change.partition));
        let (before, after) = before.zip(after).ok_or(MetaError::UnknownTopic(topic))?;
        let command = Command::ChangePartition(PartitionChange {
            topic,
            partition: change.partition,
            partition_epoch: before.partition_epoch,
            leader: (after.leader_epoch != before.leader_epoch).then_some(after.leader),
            isr: Some(after.isr.to_vec()),
            replicas: Some(after.replicas.to_vec()),
            eligible_leaders: Some(after.eligible_leaders.to_vec()),
            adding: Some(after.adding.to_vec()),
            removing: Some(after.removing.to_vec()),
        });
        let (partition_epoch, adding) = (before.partition_epoch, after.adding.to_vec());
        Ok((command, Self { topic_id: topic.0, partition_epoch, adding, change }))
    }
}

/// The moves that are in progress, or were announced and are about to start.
#[derive(Default)]
pub(super) struct OwnMoves(BTreeMap<(PartitionKey, Vec<NodeId>), OwnMove>);

impl OwnMoves {
    /// Keeps the moves that are in progress, and adds `more`.
    pub(super) fn merge(&mut self, image: &Image, more: Vec<OwnMove>) {
        self.0.retain(|_, one| one.is_in_progress(image));
        self.0.extend(more.into_iter().map(|one| ((one.key(), one.change.to.clone()), one)));
    }

    /// Removes the moves that have ended or can no longer start. Returns whether there were any.
    pub(super) fn forget_ended(&mut self, image: &Image) -> bool {
        let before = self.0.len();
        self.0.retain(|_, one| {
            let may_start = |partition: &Partition| partition.partition_epoch <= one.partition_epoch;
            one.is_in_progress(image) || one.partition(image).is_some_and(may_start)
        });
        self.0.len() < before
    }

    pub(super) fn all(&self) -> Vec<OwnMove> {
        self.0.values().cloned().collect()
    }

    /// Returns each partition with the follower that it is copied to.
    pub(super) fn copies(&self) -> HashSet<(PartitionKey, NodeId)> {
        self.0.values().flat_map(|one| one.adding.iter().map(|id| (one.key(), *id))).collect()
    }

    /// Returns whether a new replica is still catching up.
    pub(super) fn is_copying(&self, image: &Image) -> bool {
        let is_behind = |partition: &Partition| partition.adding.iter().any(|id| !partition.isr.contains(id));
        self.0.values().any(|one| one.is_in_progress(image) && one.partition(image).is_some_and(is_behind))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chronik_context::testing::image;

    fn reassign(target: &[NodeId]) -> Command {
        Command::Reassign { topic: Uuid([9; 16]), partition: 0, target: Some(target.to_vec()) }
    }

    /// Four brokers, and a partition on the first two.
    fn start(to: &[NodeId]) -> (Image, Command, OwnMove) {
        let mut image = image(4, &[]);
        image.apply(&reassign(&[1, 2]));
        let change = BalanceMove { topic: "t".to_owned(), to: to.to_vec(), ..BalanceMove::default() };
        let (command, own) = OwnMove::start(&image, change).unwrap();
        (image, command, own)
    }

    #[test]
    fn the_command_is_a_reassignment_unless_an_operator_was_faster() {
        for to in [&[1, 3][..], &[3, 2], &[2, 1]] {
            let (mut image, command, _) = start(to);
            let (mut plain, mut raced) = (image.clone(), image.clone());
            assert_eq!(image.check(&command), Ok(()));
            image.apply(&command);
            plain.apply(&reassign(to));
            assert_eq!(image.partition("t", 0), plain.partition("t", 0));
            raced.apply(&reassign(&[1, 2, 4]));
            assert!(matches!(raced.check(&command), Err(MetaError::PartitionEpoch { .. })));
        }
    }

    #[test]
    fn a_move_is_known_from_its_announcement_until_an_operator_replaces_it() {
        let (mut image, command, own) = start(&[1, 3]);
        let mut moves = OwnMoves::default();
        moves.merge(&image, vec![own.clone()]);
        assert!(!moves.forget_ended(&image) && !moves.is_copying(&image));
        assert_eq!(moves.copies(), HashSet::from([(own.key(), 3)]));
        image.apply(&command);
        // A new metadata leader that knows of no move.
        moves.merge(&image, Vec::new());
        assert!(!moves.forget_ended(&image) && moves.is_copying(&image));
        image.apply(&reassign(&[1, 4]));
        assert!(moves.forget_ended(&image) && moves.all().is_empty());
    }
}
