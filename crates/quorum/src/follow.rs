//! The observer's fetch loop: long-polls a voter for metadata changes. A change takes effect once it is on this node's
//! disk.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::NodeId;
use chronik_meta::{Command, Image, MetaError, MetaHandle};
use tokio::sync::oneshot;
use tokio::time::sleep;

use crate::authority::{Authority, Store};
use crate::context::{ProblemCategory, QuorumContext};
use crate::message::{FetchMode, MetadataFetch, MetadataFetchResponse, QuorumRole, kind};
use crate::state::following::{ObserverState, ReceivedMetadata};
use crate::state::promotion::Promotion;
use crate::submit::millis;

/// How long the leader may delay a response while there are no changes.
const WAIT_LEADER: Duration = Duration::from_secs(5);

/// The same for a voter that doesn't lead: the leader should be found soon.
const WAIT_OTHER: Duration = Duration::from_secs(1);

struct MetadataFetcher<'a> {
    context: &'a QuorumContext,
    authority: &'a Authority,
    store: &'a MetaHandle,
    state: ObserverState,
}

/// Follows the voters whenever this node is an observer.
pub(crate) async fn follow(context: Arc<QuorumContext>, authority: Arc<Authority>) {
    let Store::Local(store) = &authority.store else { return };
    let mut follower =
        MetadataFetcher { context: &context, authority: &authority, store, state: ObserverState::default() };
    while !authority.is_diverged() {
        let mut turns = context.turns.subscribe();
        if authority.role() == QuorumRole::Observer {
            follower.step().await;
        } else {
            follower.state = ObserverState::default();
            // The sender lives as long as `context`.
            let _ = turns.changed().await;
        }
    }
}

impl MetadataFetcher<'_> {
    async fn step(&mut self) {
        let Self { context, authority, .. } = *self;
        // After a recovery the voters may be none of those that this node knows.
        let former = authority.former_nodes.iter().map(|(node, _)| *node);
        let brokers: Vec<NodeId> = context.image().brokers().map(|broker| broker.id).chain(former).collect();
        let voters = authority.read(Promotion::sources);
        let candidates = voters.iter().chain(&brokers).copied().filter(|node| *node != context.me());
        let (source, want) = match self.state.next(context.now(), candidates) {
            Ok(next) => next,
            Err(pause_ms) => {
                authority.observe_leader(None);
                let mut turns = context.turns.subscribe();
                return tokio::select! {
                    () = sleep(Duration::from_millis(pause_ms)) => {}
                    // A peer came back, or a voter announced itself.
                    _ = turns.changed() => {}
                };
            }
        };
        let is_voter = voters.contains(&source);
        if !is_voter {
            authority.observe_leader(None);
        }
        match self.fetch_from(source, want, is_voter).await {
            // Another observer may only be repeating stale information.
            Ok(fetched) if !is_voter && fetched.view.voters.iter().all(|(voter, _)| *voter != source) => {}
            Ok(fetched) => {
                let problem = self.store(source, fetched).await.err();
                let is_stored = problem.is_none();
                context.problems.note(source, ProblemCategory::Metadata, problem);
                if is_stored {
                    return context.problems.set_waiting(None);
                }
            }
            Err(problem) => {
                tracing::debug!(source, error = %problem, "metadata fetch failed");
                if context.image().cluster_id().is_zero() {
                    context.problems.set_waiting(Some(format!("no metadata received yet: {problem}")));
                }
            }
        }
        self.state.on_failure(context.now(), source);
    }

    async fn fetch_from(
        &self,
        source: NodeId,
        want: FetchMode,
        waits: bool,
    ) -> Result<MetadataFetchResponse, String> {
        let (view, generation) = self.authority.read(|state| (state.view.clone(), state.standing.data));
        let wait = match view.leader {
            _ if !waits => Duration::ZERO,
            Some(leader) if leader == source => WAIT_LEADER,
            _ => WAIT_OTHER,
        };
        let fetch = MetadataFetch {
            after: self.context.image().offset(),
            generation,
            view,
            wait_ms: millis(wait),
            want,
        };
        let call = (kind::FETCH_METADATA, wait + self.context.timing.session);
        tokio::select! {
            fetched = self.authority.request(source, call, |out| fetch.put(out), MetadataFetchResponse::get) => fetched.map_err(|error| error.to_string()),
            () = self.context.connections.lost(source) => Err("the node does not respond to heartbeats".to_owned()),
        }
    }

    async fn store(&mut self, source: NodeId, fetched: MetadataFetchResponse) -> Result<(), String> {
        let own = self.context.cluster();
        if !own.is_zero() && !fetched.cluster_id.is_zero() && own != fetched.cluster_id {
            let problem = format!(
                "this node belongs to cluster {own}, node {source} to cluster {}: this node will not \
                 join; start it with another --data-dir, or configure nodes of its own cluster",
                fetched.cluster_id
            );
            self.context.problems.set_blocked(&problem);
            return Err(problem);
        }
        self.authority.change(|state| state.on_view(&fetched.view))?;
        let generation = fetched.view.generation;
        match self.state.on_content(source, generation, fetched.content)? {
            ReceivedMetadata::Nothing => {}
            ReceivedMetadata::Commands(commands) => {
                if let Err(problem) = self.append(&commands).await {
                    tracing::warn!(source, error = %problem, "cannot apply fetched metadata changes; requesting a snapshot");
                    self.state.on_mismatch();
                }
            }
            ReceivedMetadata::Image(bytes) => {
                let image = Image::decode(&bytes)
                    .map_err(|error| format!("cannot decode the metadata snapshot: {error}"))?;
                let (sender, receiver) = oneshot::channel();
                self.store.install(image, move |result| drop(sender.send(result)));
                receiver.await.unwrap_or(Err(MetaError::Closed)).map_err(|error| error.to_string())?;
                self.context.counts.snapshot_taken();
                self.authority.change(|state| state.on_snapshot(generation));
            }
        }
        Ok(())
    }

    /// Adds commands that directly follow the image here.
    async fn append(&self, commands: &[Bytes]) -> Result<(), String> {
        if commands.is_empty() {
            return Ok(());
        }
        let decoded = commands.iter().map(|command| Command::decode(command)).collect::<Result<Vec<_>, _>>();
        let (decoded, (sender, receiver)) = (decoded.map_err(|error| error.to_string())?, oneshot::channel());
        self.store
            .append(self.context.image().offset() + 1, decoded, move |result| drop(sender.send(result)));
        receiver.await.unwrap_or(Err(MetaError::Closed)).map_err(|error| error.to_string())
    }
}
