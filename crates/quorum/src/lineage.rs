//! Checks whether a caller's metadata belongs to this node's history.

use chronik_base::{NodeId, Uuid};
use chronik_identity::{DiskEvidence, HistoryComparison, HistoryEvidence};
use chronik_meta::{HistoryPosition, Image, Lineage};

/// A caller's description of its metadata history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HistoryClaim {
    pub(crate) position: HistoryPosition,
    /// The voter generation of the metadata. Metadata of other generations is replaced anyway.
    pub(crate) generation: u64,
    /// The caller's directory id, if its own metadata has it registered; otherwise zero.
    pub(crate) directory: Uuid,
}

impl HistoryClaim {
    /// A claim that every node finds consistent, because none has its generation.
    pub(crate) const NEUTRAL: Self = Self {
        position: HistoryPosition { offset: 0, epoch_start: 0, digest: 0 },
        generation: u64::MAX,
        directory: Uuid::ZERO,
    };

    /// The claim of `node`; `None` until the cluster uses epochs.
    pub(crate) fn of(image: &Image, generation: u64, node: NodeId, directory: Uuid) -> Option<Self> {
        let is_registered = image.broker(node).is_some_and(|broker| broker.directory == directory);
        let directory = if is_registered { directory } else { Uuid::ZERO };
        image.position().map(|position| Self { position, generation, directory })
    }

    /// Compares the claim of `from` with an image of `generation`.
    pub(crate) fn judge(&self, from: NodeId, image: &Image, generation: u64) -> HistoryComparison {
        if generation != self.generation {
            return HistoryComparison::Consistent;
        }
        let is_later = |epoch: i64| u64::try_from(epoch).is_ok_and(|epoch| epoch > self.position.offset);
        let successor =
            image.broker(from).filter(|broker| broker.directory != self.directory && is_later(broker.epoch));
        let lineage = image.lineage_of(self.position);
        let history = HistoryEvidence {
            has_diverged: lineage == Lineage::Diverged,
            is_ahead: lineage == Lineage::Ahead,
            has_successor: successor.is_some() && !self.directory.is_zero(),
        };
        DiskEvidence { history, ..DiskEvidence::default() }.verdict().history
    }
}

#[cfg(test)]
mod tests {
    use chronik_meta::Command;

    use super::*;

    fn register(image: &Image, directory: u8) -> Image {
        let (id, mut image) = (Uuid([directory; 16]), image.clone());
        image.apply(&Command::RegisterBroker {
            id: 2,
            rack: None,
            endpoints: Vec::new(),
            incarnation: id,
            directory: id,
        });
        image
    }

    #[test]
    fn only_an_old_directory_counts_as_replaced() {
        let mut first = register(&Image::default(), 1);
        assert_eq!(HistoryClaim::of(&first, 0, 2, Uuid([1; 16])), None);
        first.apply(&Command::BeginEpoch { id: Uuid([9; 16]) });
        let second = register(&first, 2);
        let judge = |own: &Image, directory, other| {
            HistoryClaim::of(own, 0, 2, Uuid([directory; 16])).unwrap().judge(2, other, 0)
        };
        assert_eq!(judge(&first, 1, &second), HistoryComparison::Replaced);
        assert_eq!(
            judge(&first, 2, &second),
            HistoryComparison::Consistent,
            "the new disk, while it catches up"
        );
        assert_eq!(judge(&second, 2, &first), HistoryComparison::Ahead);
    }
}
