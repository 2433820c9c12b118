//! An observer's state between fetches: source selection, the next request, and the snapshot being received.

use std::collections::BTreeMap;

use bytes::Bytes;
use chronik_base::{Backoff, NodeId};
use chronik_meta::MetaOffset;

use crate::message::{FetchMode, FetchedContent};

/// How long a source that failed is avoided.
const AVOID_MS: u64 = 2000;

/// The pauses after all sources failed.
const BACKOFF: Backoff = Backoff::from_millis(50, 800);

/// The pieces of a snapshot that have arrived.
struct PartialSnapshot {
    source: NodeId,
    /// The voter generation. A promoted node has different metadata at the same offset.
    generation: u64,
    offset: MetaOffset,
    bytes: Vec<u8>,
}

/// The metadata that a response yields.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ReceivedMetadata {
    Commands(Vec<Bytes>),
    /// A complete image, encoded.
    Image(Vec<u8>),
    Nothing,
}

#[derive(Default)]
pub(crate) struct ObserverState {
    /// When each source last failed.
    failed_ms: BTreeMap<NodeId, u64>,
    partial: Option<PartialSnapshot>,
    /// The last commands could not be applied: only a whole image helps.
    needs_snapshot: bool,
    pauses: u32,
}

impl ObserverState {
    /// Returns the next request, to the first of `candidates` that has not failed recently. If there is none, returns
    /// the pause in milliseconds after which all are retried.
    pub(crate) fn next(
        &mut self,
        now_ms: u64,
        candidates: impl IntoIterator<Item = NodeId>,
    ) -> Result<(NodeId, FetchMode), u64> {
        if let Some(PartialSnapshot { source, offset, bytes, .. }) = &self.partial {
            return Ok((*source, FetchMode::Rest { offset: *offset, position: bytes.len() as u64 }));
        }
        self.failed_ms.retain(|_, at| now_ms < *at + AVOID_MS);
        if let Some(source) = candidates.into_iter().find(|node| !self.failed_ms.contains_key(node)) {
            return Ok((source, if self.needs_snapshot { FetchMode::Snapshot } else { FetchMode::Changes }));
        }
        self.failed_ms.clear();
        let mut backoff = BACKOFF.after(self.pauses);
        self.pauses = self.pauses.saturating_add(1);
        Err(backoff.on_failure_ms())
    }

    pub(crate) fn on_failure(&mut self, now_ms: u64, source: NodeId) {
        self.failed_ms.insert(source, now_ms);
        self.partial = None;
    }

    /// Records that the last commands could not be applied to the image.
    pub(crate) fn on_mismatch(&mut self) {
        self.needs_snapshot = true;
    }

    /// A source of `generation` has responded.
    ///
    /// # Errors
    /// The response makes no progress.
    pub(crate) fn on_content(
        &mut self,
        source: NodeId,
        generation: u64,
        content: FetchedContent,
    ) -> Result<ReceivedMetadata, String> {
        self.pauses = 0;
        let partial = self.partial.take();
        let (offset, total, position, piece) = match content {
            FetchedContent::Commands(commands) => return Ok(ReceivedMetadata::Commands(commands)),
            FetchedContent::Snapshot { offset, total, position, piece } => (offset, total, position, piece),
        };
        let continued = partial.filter(|partial| {
            (partial.source, partial.generation, partial.offset, partial.bytes.len() as u64)
                == (source, generation, offset, position)
        });
        let begun =
            || (position == 0).then(|| PartialSnapshot { source, generation, offset, bytes: Vec::new() });
        let Some(mut partial) = continued.or_else(begun) else { return Ok(ReceivedMetadata::Nothing) };
        if piece.is_empty() && total > position {
            return Err("received an empty snapshot chunk".to_owned());
        }
        partial.bytes.extend_from_slice(&piece);
        if (partial.bytes.len() as u64) < total {
            self.partial = Some(partial);
            return Ok(ReceivedMetadata::Nothing);
        }
        self.needs_snapshot = false;
        Ok(ReceivedMetadata::Image(partial.bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_of_a_snapshot_from_before_and_after_a_promotion_are_not_joined() {
        let piece = |position, text: &'static str| FetchedContent::Snapshot {
            offset: 5,
            total: 4,
            position,
            piece: text.into(),
        };
        let mut following = ObserverState::default();
        assert_eq!(following.on_content(2, 1, piece(0, "ab")), Ok(ReceivedMetadata::Nothing));
        assert_eq!(following.next(0, [3]), Ok((2, FetchMode::Rest { offset: 5, position: 2 })));
        assert_eq!(following.on_content(2, 2, piece(2, "cd")), Ok(ReceivedMetadata::Nothing));
        assert_eq!(following.on_content(2, 2, piece(0, "wx")), Ok(ReceivedMetadata::Nothing));
        assert_eq!(following.on_content(2, 2, piece(2, "yz")), Ok(ReceivedMetadata::Image(b"wxyz".to_vec())));
    }

    #[test]
    fn sources_are_tried_in_turn_with_growing_pauses() {
        let mut following = ObserverState::default();
        for pause in [50, 100] {
            for source in [1, 2] {
                assert_eq!(following.next(0, [1, 2]), Ok((source, FetchMode::Changes)));
                following.on_failure(0, source);
            }
            assert_eq!(following.next(0, [1, 2]), Err(pause));
        }
    }
}
