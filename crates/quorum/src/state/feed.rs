//! Chooses the response to a metadata fetch: commands, or a snapshot in chunks.

use std::collections::BTreeMap;

use bytes::Bytes;
use chronik_base::{Capacity, NodeId};
use chronik_meta::{Image, MetaOffset};

use crate::message::{FetchMode, FetchedContent, LeaderView, MetadataFetch};

/// The snapshot bytes per response.
const PIECE: Capacity = Capacity::new(1 << 20, 64);

/// How long a snapshot is kept for an observer that is fetching it while the image goes on changing: 30 s.
const SNAPSHOT_KEPT_MS: u64 = 30_000;

/// How long an observer stays in the status after its last fetch: 30 s. It fetches at least every 5 s.
const OBSERVER_KEPT_MS: u64 = 30_000;

/// An observer's progress, as seen by the node that serves it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ObserverProgress {
    /// Its last offset.
    pub(crate) offset: MetaOffset,
    /// The time of its last fetch, on the monotonic clock in milliseconds.
    pub(crate) at_ms: u64,
}

struct SharedSnapshot {
    generation: u64,
    offset: MetaOffset,
    bytes: Bytes,
    used_ms: u64,
}

/// The metadata that a node can send.
pub(crate) struct FeedSource<'a> {
    pub(crate) image: &'a Image,
    /// The voter's generation that the image is from; `None` while it must not be sent.
    pub(crate) generation: Option<u64>,
    pub(crate) view: &'a LeaderView,
    /// The commands after the requested offset, if they are still retained.
    pub(crate) commands: Option<Vec<Bytes>>,
}

/// The observers of a node, and the snapshot that they share.
#[derive(Default)]
pub(crate) struct ObserverFeed {
    observers: BTreeMap<NodeId, ObserverProgress>,
    snapshot: Option<SharedSnapshot>,
    /// How many snapshots were made.
    pub(crate) snapshots_made: u64,
}

impl ObserverFeed {
    /// Records an observer's fetch of the changes after `offset`.
    pub(crate) fn on_fetch(&mut self, now_ms: u64, from: NodeId, offset: MetaOffset) {
        self.observers.insert(from, ObserverProgress { offset, at_ms: now_ms });
    }

    /// Returns the observers that fetched recently, with their progress. Those that have moved to another source
    /// expire.
    pub(crate) fn observers(&mut self, now_ms: u64) -> BTreeMap<NodeId, ObserverProgress> {
        self.observers.retain(|_, seen| now_ms.saturating_sub(seen.at_ms) < OBSERVER_KEPT_MS);
        self.observers.clone()
    }

    /// Returns the response to `fetch`; `None` if there are no changes yet.
    pub(crate) fn respond(
        &mut self,
        now_ms: u64,
        fetch: &MetadataFetch,
        source: FeedSource<'_>,
    ) -> Option<FetchedContent> {
        let only_view = || (fetch.view != *source.view).then(|| FetchedContent::Commands(Vec::new()));
        let Some(generation) = source.generation else { return only_view() };
        // An image from the time of another voter may have changes that this one never had.
        if fetch.want == FetchMode::Changes && fetch.generation == generation {
            if fetch.after >= source.image.offset() {
                return only_view();
            }
            if let Some(commands) = source.commands {
                return Some(FetchedContent::Commands(commands));
            }
        }
        Some(self.piece(now_ms, fetch, source.image, generation))
    }

    /// Returns the next chunk of the snapshot that the observer started with, or the first chunk of a new one.
    fn piece(
        &mut self,
        now_ms: u64,
        fetch: &MetadataFetch,
        image: &Image,
        generation: u64,
    ) -> FetchedContent {
        let position_in = |snapshot: &SharedSnapshot| match fetch.want {
            _ if snapshot.generation != generation => None,
            FetchMode::Rest { offset, position } => (snapshot.offset == offset).then_some(position),
            // Another observer is fetching this snapshot. Share it, unless this observer has already reached it: it
            // then lacks the later changes, and would be sent the same snapshot forever.
            FetchMode::Changes | FetchMode::Snapshot => {
                let is_shared = snapshot.offset > fetch.after
                    && snapshot.bytes.len() > PIECE.get()
                    && now_ms.saturating_sub(snapshot.used_ms) < SNAPSHOT_KEPT_MS;
                (snapshot.offset == image.offset() || is_shared).then_some(0)
            }
        };
        let kept = self.snapshot.take().and_then(|snapshot| Some((position_in(&snapshot)?, snapshot)));
        let (position, snapshot) = kept.unwrap_or_else(|| {
            self.snapshots_made += 1;
            (
                0,
                SharedSnapshot {
                    generation,
                    offset: image.offset(),
                    bytes: image.encode().into(),
                    used_ms: now_ms,
                },
            )
        });
        let snapshot = self.snapshot.insert(SharedSnapshot { used_ms: now_ms, ..snapshot });
        let total = snapshot.bytes.len();
        let begin = usize::try_from(position).unwrap_or(total).min(total);
        FetchedContent::Snapshot {
            offset: snapshot.offset,
            total: total as u64,
            position: begin as u64,
            piece: snapshot.bytes.slice(begin..begin.saturating_add(PIECE.get()).min(total)),
        }
    }
}

#[cfg(test)]
mod tests {
    use chronik_meta::Command;

    use super::*;

    #[test]
    fn a_snapshot_is_shared_only_if_it_helps() {
        let mut image = Image::default();
        for _ in 0..3 {
            image.apply(&Command::AllocateProducerIds { count: 1 });
        }
        let offset_for = |after, generation| {
            let bytes = vec![0; 2 * PIECE.get()].into();
            let mut feed = ObserverFeed {
                snapshot: Some(SharedSnapshot { generation: 0, offset: 1, bytes, used_ms: 0 }),
                ..ObserverFeed::default()
            };
            let fetch = MetadataFetch {
                after,
                generation: 0,
                view: LeaderView::default(),
                wait_ms: 0,
                want: FetchMode::Changes,
            };
            match feed.respond(
                0,
                &fetch,
                FeedSource { image: &image, generation: Some(generation), view: &fetch.view, commands: None },
            ) {
                Some(FetchedContent::Snapshot { offset, .. }) => offset,
                other => panic!("not a snapshot: {other:?}"),
            }
        };
        assert_eq!(offset_for(0, 0), 1, "a new observer shares the snapshot that another one is fetching");
        assert_eq!(offset_for(1, 0), 3, "this observer has it already");
        assert_eq!(offset_for(0, 1), 3, "it is from before a promotion");
    }
}
