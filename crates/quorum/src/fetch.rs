//! Answers nodes that ask for changes after an offset, as soon as there are any: observers, and voters
//! ([`crate::overhear`]). Any voter can answer from what it has applied, and so can an observer.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::{Capacity, NodeId};
use chronik_meta::MetaOffset;
use tokio::time::{Instant, sleep_until};

use crate::generation::Standing;
use crate::message::{Content, Fetch, Fetched, View, Want};
use crate::shared::{Matter, QuorumShared, lock};

/// Bytes of a snapshot in one answer.
const PIECE: Capacity = Capacity::new(1 << 20, 64);

/// How long a snapshot is kept for an observer that is fetching it while the image goes on changing: 30 s.
const SNAPSHOT_KEPT_MS: u64 = 30_000;

/// How long an observer stays in the status after its last request: 30 s. It asks every 5 s at least.
const OBSERVER_KEPT_MS: u64 = 30_000;

/// The longest that an answer waits for a change: 60 s.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// What is known of the observers.
#[derive(Default)]
pub(crate) struct Fetches {
    observers: Mutex<BTreeMap<NodeId, Seen>>,
    snapshot: Mutex<Option<Snapshot>>,
    /// This node has just become the voter, and its metadata have yet to get their new epochs.
    pub(crate) takes_over: AtomicBool,
}

/// An observer, from the side of the node that answers it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Seen {
    /// The number of the last command that it has.
    pub(crate) offset: MetaOffset,
    /// When it last asked, on the monotonic clock in milliseconds.
    pub(crate) at_ms: u64,
}

struct Snapshot {
    offset: MetaOffset,
    bytes: Bytes,
    used_ms: u64,
}

impl Fetches {
    /// The metadata were replaced, maybe by others with the same number.
    pub(crate) fn forget_snapshot(&self) {
        *lock(&self.snapshot) = None;
    }

    /// The observers that asked recently, with their progress. Those that ask another node now are forgotten.
    pub(crate) fn observers(&self, now_ms: u64) -> BTreeMap<NodeId, Seen> {
        let mut observers = lock(&self.observers);
        observers.retain(|_, seen| now_ms.saturating_sub(seen.at_ms) < OBSERVER_KEPT_MS);
        observers.clone()
    }
}

impl QuorumShared {
    /// Answers an observer: at once if there is news, else when there is, or with an empty answer when its
    /// time is over.
    pub(crate) async fn on_fetch(self: &Arc<Self>, from: NodeId, fetch: Fetch) -> Fetched {
        let until = Instant::now() + Duration::from_millis(u64::from(fetch.wait_ms)).min(WAIT_MAX);
        // A voter's heartbeats say how far it is.
        if self.view().voters.iter().all(|(voter, _)| *voter != from) {
            lock(&self.fetches.observers).insert(from, Seen { offset: fetch.after, at_ms: self.now() });
        }
        // A voter that comes back invites its successor before it hears of it. Now it follows.
        self.note_problem(from, Matter::Invitation, None);
        loop {
            let (mut applied, mut turns) = (self.published.watch(), self.turns.subscribe());
            let view = self.view();
            if let Some(content) = self.news(&fetch, &view) {
                return self.fetched(view, content);
            }
            tokio::select! {
                _ = applied.changed() => {}
                _ = turns.changed() => {}
                () = sleep_until(until) => return self.fetched(self.view(), Content::Commands(Vec::new())),
            }
        }
    }

    /// The answer to an observer of another cluster.
    pub(crate) fn foreign(&self) -> Fetched {
        Fetched {
            cluster_id: self.cluster(),
            view: View::default(),
            applied: 0,
            content: Content::Commands(Vec::new()),
        }
    }

    fn fetched(&self, view: View, content: Content) -> Fetched {
        Fetched { cluster_id: self.image().cluster_id(), view, applied: self.published.applied(), content }
    }

    fn news(&self, fetch: &Fetch, view: &View) -> Option<Content> {
        let (data, is_behind) = {
            let known = lock(&self.known);
            let Standing { data, generation, .. } = known.standing;
            (data, known.observes && data != generation)
        };
        if is_behind || self.fetches.takes_over.load(Ordering::Acquire) {
            // This node has yet to give up what only an earlier voter decided, or its epochs. It can only say who
            // decides now.
            return (fetch.view != *view).then(|| Content::Commands(Vec::new()));
        }
        match fetch.want {
            Want::Rest { offset, position } => return Some(self.piece(fetch.after, Some(offset), position)),
            // An image from the time of another voter may have changes that this one never had.
            Want::Snapshot => return Some(self.piece(fetch.after, None, 0)),
            Want::Changes if fetch.generation != data => return Some(self.piece(fetch.after, None, 0)),
            Want::Changes => {}
        }
        let applied = self.published.applied();
        if fetch.after < applied {
            return Some(match self.published.commands_after(fetch.after) {
                Some(commands) => Content::Commands(commands),
                None => self.piece(fetch.after, None, 0),
            });
        }
        (fetch.view != *view).then(|| Content::Commands(Vec::new()))
    }

    /// A piece of the snapshot that the observer began with, or the first piece of a new one.
    /// The observer has the metadata up to `after`.
    fn piece(&self, after: MetaOffset, wanted: Option<MetaOffset>, position: u64) -> Content {
        let now = self.now();
        let mut kept = lock(&self.fetches.snapshot);
        let goes_on = |snapshot: &Snapshot| match wanted {
            Some(offset) => snapshot.offset == offset,
            // Another observer is fetching this one. It is good enough for this one too, unless this one is there
            // already: then it lacks the changes since, and would be sent the same snapshot for ever.
            None => {
                snapshot.offset == self.published.applied()
                    || (snapshot.offset > after
                        && snapshot.bytes.len() > PIECE.get()
                        && now.saturating_sub(snapshot.used_ms) < SNAPSHOT_KEPT_MS)
            }
        };
        let (mut snapshot, position) = match kept.take() {
            Some(snapshot) if goes_on(&snapshot) => (snapshot, position),
            _ => {
                self.counts.snapshot_made();
                let image = self.image();
                (Snapshot { offset: image.offset(), bytes: image.encode().into(), used_ms: now }, 0)
            }
        };
        snapshot.used_ms = now;
        let total = snapshot.bytes.len();
        let begin = usize::try_from(position).unwrap_or(total).min(total);
        let content = Content::Snapshot {
            offset: snapshot.offset,
            total: total as u64,
            position: begin as u64,
            piece: snapshot.bytes.slice(begin..begin.saturating_add(PIECE.get()).min(total)),
        };
        *kept = Some(snapshot);
        content
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Mode;
    use crate::testing;

    #[tokio::test]
    async fn an_observer_is_not_sent_the_outdated_snapshot_that_it_has() {
        let (quorum, _folder) = testing::node(Mode::Single).await;
        let shared = &quorum.shared;
        shared.published.watch().wait_for(|applied| *applied > 1).await.unwrap();
        let bytes = vec![0; 2 * PIECE.get()].into();
        *lock(&shared.fetches.snapshot) = Some(Snapshot { offset: 1, bytes, used_ms: shared.now() });
        let offset_for = |after| match shared.piece(after, None, 0) {
            Content::Snapshot { offset, .. } => offset,
            Content::Commands(_) => panic!("not a snapshot"),
        };
        assert_eq!(offset_for(0), 1, "a new observer shares the snapshot that another one is fetching");
        assert!(offset_for(1) > 1);
        quorum.close().await;
    }
}
