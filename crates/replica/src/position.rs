//! Compares replicas when the metadata is wrong about which of them have all committed records, because a disk was
//! restored or lost writes that were not fsynced.

use chronik_base::NodeId;

/// How far a replica's log reaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogPosition {
    /// The log's latest leader epoch; -1 if it has none.
    pub last_epoch: i32,
    /// The log end offset.
    pub log_end: i64,
    /// The offset below which the replica knows its records to be committed.
    pub committed: i64,
    /// Whether the log is offline because of corruption, so that it cannot lead.
    pub is_offline: bool,
}

impl LogPosition {
    /// Returns whether `other` has committed records beyond this log. Those of an earlier epoch do not count: an unclean
    /// election has given them up.
    pub fn lacks_records_of(&self, other: &Self) -> bool {
        other.committed > self.log_end && other.last_epoch >= self.last_epoch
    }
}

/// Returns the first replica with the latest epoch and, among those, the longest log (KIP-966). Returns `None` if any
/// position is unknown, because that replica may have more, or if only an offline log is that complete.
pub fn most_complete(
    replicas: &[NodeId],
    position: impl Fn(NodeId) -> Option<LogPosition>,
) -> Option<NodeId> {
    let all: Option<Vec<_>> = replicas.iter().rev().map(|node| Some((*node, position(*node)?))).collect();
    let (node, best) = all?.into_iter().max_by_key(|(_, at)| (at.last_epoch, at.log_end, !at.is_offline))?;
    (!best.is_offline).then_some(node)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(last_epoch: i32, log_end: i64, committed: i64) -> LogPosition {
        LogPosition { last_epoch, log_end, committed, is_offline: false }
    }

    #[test]
    fn the_latest_epoch_wins_over_a_longer_log_once_all_are_known() {
        let positions = [at(1, 90, 0), at(2, 10, 0), at(2, 20, 0), at(2, 20, 0)];
        let position = |node: NodeId| positions.get(usize::try_from(node).unwrap()).copied();
        assert_eq!(most_complete(&[0, 1, 2, 3], position), Some(2));
        assert_eq!(most_complete(&[2, 4], position), None);
    }

    #[test]
    fn an_offline_log_prevents_an_election_only_if_it_is_the_longest() {
        let elected = [9, 10, 11].map(|log_end| {
            let offline = LogPosition { is_offline: true, ..at(1, log_end, 0) };
            most_complete(&[1, 2], |node| Some(if node == 1 { offline } else { at(1, 10, 0) }))
        });
        assert_eq!(elected, [Some(2), Some(2), None]);
    }

    #[test]
    fn only_committed_records_of_the_same_or_a_later_epoch_are_lacking() {
        let lacks =
            [at(2, 20, 11), at(2, 20, 10), at(1, 20, 20)].map(|other| at(2, 10, 10).lacks_records_of(&other));
        assert_eq!(lacks, [true, false, false]);
    }
}
