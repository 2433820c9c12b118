//! Detects whether two images belong to the same history.
//!
//! Raft assumes that disks never go back in time. After a restore from a snapshot they do, and two nodes can have
//! different commands at the same offset. So each metadata leader starts with [`Command::BeginEpoch`], and the image
//! keeps the latest epochs, like a partition's leader epoch cache (KIP-101). Only one leader writes in an epoch.
//!
//! [`Command::BeginEpoch`]: crate::Command::BeginEpoch

use std::cmp::Ordering;
use std::sync::Arc;

use chronik_base::Uuid;

use crate::history::{Epoch, MetaOffset};
use crate::image::Image;

/// How many epochs an image keeps. This is part of the format.
const EPOCHS_MAX: usize = 256;

/// A point in a history of the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryPosition {
    /// The offset of the last command.
    pub offset: MetaOffset,
    /// The offset at which the epoch of that command starts.
    pub epoch_start: MetaOffset,
    /// Identifies that epoch and all earlier ones.
    pub digest: u64,
}

/// How a [`HistoryPosition`] relates to an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lineage {
    /// The image's history passes through it, or it is older than the epochs that the image keeps.
    Contained,
    /// It is beyond the image, and no conflict is visible yet.
    Ahead,
    /// It is in another history.
    Diverged,
}

impl Image {
    /// Returns this image's position in its history; `None` before the first epoch.
    pub fn position(&self) -> Option<HistoryPosition> {
        let epoch = self.epochs.last()?;
        Some(HistoryPosition { offset: self.offset, epoch_start: epoch.start, digest: epoch.digest })
    }

    /// The id of the current epoch.
    pub fn epoch_id(&self) -> Option<Uuid> {
        self.epochs.last().map(|epoch| epoch.id)
    }

    /// Compares another node's position with this image.
    pub fn lineage_of(&self, other: HistoryPosition) -> Lineage {
        if other.epoch_start > self.offset {
            return Lineage::Ahead;
        }
        let at = match self.epochs.binary_search_by_key(&other.epoch_start, |epoch| epoch.start) {
            Ok(at) => at,
            Err(0) if self.epochs.len() >= EPOCHS_MAX => return Lineage::Contained,
            Err(_) => return Lineage::Diverged,
        };
        let is_same = self.epochs.get(at).is_some_and(|epoch| epoch.digest == other.digest);
        let ended_earlier = self.epochs.get(at + 1).is_some_and(|next| next.start <= other.offset);
        match other.offset.cmp(&self.offset) {
            _ if !is_same || ended_earlier => Lineage::Diverged,
            Ordering::Greater => Lineage::Ahead,
            Ordering::Less | Ordering::Equal => Lineage::Contained,
        }
    }

    /// Returns whether this image is known to follow from the one at `position`. Unlike [`Lineage::Contained`], it is
    /// false for a position that is older than the epochs that the image keeps.
    pub fn follows_from(&self, position: HistoryPosition) -> bool {
        self.epochs.first().is_some_and(|oldest| oldest.start <= position.epoch_start)
            && self.lineage_of(position) == Lineage::Contained
    }

    /// Returns the same metadata under another cluster id, for a copy that must be distinguishable from the original.
    #[must_use]
    pub fn with_cluster_id(&self, cluster_id: Uuid) -> Self {
        Self { cluster_id, ..self.clone() }
    }

    /// A hash of the whole image, for comparing the images of two nodes at one offset.
    pub fn digest(&self) -> u64 {
        fnv(FNV_SEED, self.encode())
    }

    /// Starts an epoch. The image already has the offset of the command.
    pub(crate) fn begin_epoch(&mut self, id: Uuid) {
        let last = self.epochs.last();
        if last.is_some_and(|last| last.id == id) {
            return;
        }
        let seed = last.map_or(FNV_SEED, |last| last.digest);
        let digest = fnv(seed, id.0.into_iter().chain(self.offset.to_le_bytes()));
        let epochs = Arc::make_mut(&mut self.epochs);
        epochs.drain(..epochs.len().saturating_sub(EPOCHS_MAX - 1));
        epochs.push(Epoch { id, start: self.offset, digest });
    }
}

const FNV_SEED: u64 = 0xcbf2_9ce4_8422_2325;

/// FNV-1a, continued from `seed`.
fn fnv(seed: u64, bytes: impl IntoIterator<Item = u8>) -> u64 {
    bytes.into_iter().fold(seed, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Command;

    /// A letter starts the epoch of that name, and a dot is another command.
    fn history(steps: &str) -> Image {
        let mut image = Image::default();
        for step in steps.bytes() {
            image.apply(&match step {
                b'.' => Command::AllocateProducerIds { count: 1 },
                name => Command::BeginEpoch { id: Uuid([name; 16]) },
            });
        }
        image
    }

    #[test]
    fn positions_are_compared_by_epoch_and_offset() {
        for (own, other, expected) in [
            ("a..b.", "a..b.", Lineage::Contained),
            ("a..b.", "a..", Lineage::Contained),
            ("a.a.", "a.a", Lineage::Contained),
            ("a..", "a...", Lineage::Ahead),
            ("a..", "a..b", Lineage::Ahead),
            ("..", "..a", Lineage::Ahead),
            ("a..b.", "a...", Lineage::Diverged),
            ("a..b.", "a..c", Lineage::Diverged),
            ("a..b.", "a.b", Lineage::Diverged),
            ("a.b.d", "a.c.d", Lineage::Diverged),
            ("...", ".a", Lineage::Diverged),
            ("..b", ".a", Lineage::Diverged),
        ] {
            assert_eq!(
                history(own).lineage_of(history(other).position().unwrap()),
                expected,
                "{own} {other}"
            );
        }
    }

    #[test]
    fn the_epochs_are_bounded_and_survive_a_snapshot() {
        let image = history(&"ab".repeat(EPOCHS_MAX));
        assert_eq!(image.epochs.len(), EPOCHS_MAX);
        assert_eq!(Image::decode(&image.encode()).unwrap(), image);
        assert_eq!(image.lineage_of(history("ab").position().unwrap()), Lineage::Contained);
        assert!(!image.follows_from(history("ab").position().unwrap()));
        assert!(image.follows_from(history(&"ab".repeat(EPOCHS_MAX - 1)).position().unwrap()));
    }
}
