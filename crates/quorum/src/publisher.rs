//! Serves long-poll fetches for the changes after an offset, from observers and from voters ([`crate::metadata_push`]).
//! Any voter or observer can respond from its applied state.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::NodeId;
use chronik_base::sync::Mutex;
use tokio::time::{Instant, sleep_until};

use crate::authority::Authority;
use crate::context::{ProblemCategory, QuorumContext};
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
    /// Responds as soon as there are changes, or without content when the caller's wait time expires.
    pub(crate) async fn on_fetch(&self, from: NodeId, fetch: MetadataFetch) -> MetadataFetchResponse {
        let context = &self.context;
        let until = Instant::now() + Duration::from_millis(u64::from(fetch.wait_ms)).min(WAIT_MAX);
        // A voter reports its offset in its heartbeats.
        if self.authority.view().voters.iter().all(|(voter, _)| *voter != from) {
            self.feed.lock().on_fetch(context.now(), from, fetch.after);
        }
        // A returning voter invites its successor before it learns of the promotion. It now follows, so clear that
        // problem.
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
        self.feed.lock().respond(
            self.context.now(),
            fetch,
            FeedSource { image: &image, generation, view, commands },
        )
    }

    /// Builds the response to an observer of another cluster.
    pub(crate) fn foreign(&self) -> MetadataFetchResponse {
        MetadataFetchResponse {
            cluster_id: self.context.cluster(),
            view: LeaderView::default(),
            applied: 0,
            content: FetchedContent::Commands(Vec::new()),
        }
    }
}
