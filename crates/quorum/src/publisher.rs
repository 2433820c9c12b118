//! Serves nodes that ask for the changes after an offset, as soon as there are any: observers, and voters
//! ([`crate::metadata_push`]). Any voter can respond from what it has applied, and so can an observer.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use chronik_base::NodeId;
use tokio::time::{Instant, sleep_until};

use crate::authority::Authority;
use crate::context::{ProblemCategory, QuorumContext, lock};
use crate::message::{FetchedContent, LeaderView, MetadataFetch, MetadataFetchResponse};
use crate::state::feed::{FeedSource, ObserverFeed};

/// The longest that a response waits for a change.
const WAIT_MAX: Duration = Duration::from_secs(60);

pub(crate) struct Publisher {
    pub(crate) context: Arc<QuorumContext>,
    pub(crate) authority: Arc<Authority>,
    pub(crate) feed: Mutex<ObserverFeed>,
}

impl Publisher {
    /// Responds at once if there is news, else when there is, or without content when the caller's time is over.
    pub(crate) async fn on_fetch(&self, from: NodeId, fetch: MetadataFetch) -> MetadataFetchResponse {
        let context = &self.context;
        let until = Instant::now() + Duration::from_millis(u64::from(fetch.wait_ms)).min(WAIT_MAX);
        // A voter's heartbeats say how far it is.
        if self.authority.view().voters.iter().all(|(voter, _)| *voter != from) {
            lock(&self.feed).on_fetch(context.now(), from, fetch.after);
        }
        // A voter that comes back invites its successor before it hears of it. Now it follows.
        context.problems.note(from, ProblemCategory::Invitation, None);
        loop {
            let (mut applied, mut turns) = (context.published.watch(), context.turns.subscribe());
            let view = self.authority.view();
            let content = self
                .news(&fetch, &view)
                .or_else(|| (Instant::now() >= until).then(|| FetchedContent::Commands(Vec::new())));
            if let Some(content) = content {
                return MetadataFetchResponse {
                    cluster_id: context.image().cluster_id(),
                    view,
                    applied: context.published.applied(),
                    content,
                };
            }
            tokio::select! {
                _ = applied.changed() => {}
                _ = turns.changed() => {}
                () = sleep_until(until) => {}
            }
        }
    }

    fn news(&self, fetch: &MetadataFetch, view: &LeaderView) -> Option<FetchedContent> {
        let is_current = |state: &crate::state::promotion::Promotion| {
            state.is_settled() && state.standing.generation == view.generation
        };
        let generation = self.authority.read(|state| is_current(state).then_some(state.standing.data));
        let (image, commands) = self.context.published.image_and_commands_after(fetch.after);
        lock(&self.feed).respond(
            self.context.now(),
            fetch,
            FeedSource { image: &image, generation, view, commands },
        )
    }

    /// The answer to an observer of another cluster.
    pub(crate) fn foreign(&self) -> MetadataFetchResponse {
        MetadataFetchResponse {
            cluster_id: self.context.cluster(),
            view: LeaderView::default(),
            applied: 0,
            content: FetchedContent::Commands(Vec::new()),
        }
    }
}
