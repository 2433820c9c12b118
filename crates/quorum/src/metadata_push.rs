//! Metadata push: delivers committed changes to a voter outside of Raft.
//!
//! - **The leader** sends each voter its applied changes immediately. Raft reports a commit to a voter only after that
//!   voter has fsynced the entry. Two of three voters suffice to commit, so the third would learn of each leader change
//!   late, by as much as its disk is slower. Meanwhile it would not lead partitions that clients are directed to, or
//!   not follow a new leader whose producers wait for it.
//! - **The other voters** are polled while the leader is silent. In Raft only the leader sends its log. A node
//!   partitioned from the leader alone would keep stale metadata: it would lead partitions that have other leaders by
//!   now, and direct clients to itself.
//!
//! Changes that another voter has applied are committed, so they are safe to use. They go into this node's published
//! image, not into its Raft log, which receives them from a leader later.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use chronik_base::NodeId;
use chronik_meta::{Command, ImageChange, MetaOffset};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::authority::{Authority, Store};
use crate::context::QuorumContext;
use crate::message::{
    FetchMode, FetchedContent, LeaderView, MetadataFetch, MetadataFetchResponse, RequestOrigin, kind,
};
use crate::options::Restart;
use crate::submit::millis;

/// How long another voter may delay its response while there are no changes.
const WAIT: Duration = Duration::from_millis(500);

/// A voter that lags by more than the leader's command history catches up through Raft, and resubscribes after this
/// time. Otherwise the leader would build a snapshot for it needlessly.
const REST: Duration = Duration::from_secs(10);

/// A node that has been excluded from the voter set for this long becomes an observer: 5 s.
const EXCLUDED_MS: u64 = 5000;

/// The same for a node that may be about to become a voter: 30 s. If it does, the leader has it restart as a voter
/// again.
const EXCLUDED_PENDING_MS: u64 = 30_000;

/// The state of this node's subscription to the leader's changes.
#[derive(Default)]
struct PushSubscription {
    /// The last view of leader and voters that the leader sent.
    view: LeaderView,
    rests_until: Option<Instant>,
}

pub(crate) struct MetadataPush {
    pub(crate) context: Arc<QuorumContext>,
    pub(crate) authority: Arc<Authority>,
    /// When a voter other than the leader last responded, on the monotonic clock in milliseconds.
    pub(crate) voter_contact_ms: AtomicU64,
}

impl MetadataPush {
    /// Receives the leader's changes. Polls the other voters whenever the leader has not responded to this node for a
    /// third of its session.
    pub(crate) async fn run(self: Arc<Self>) {
        let silence_timeout = self.context.timing.session / 3;
        // The last view of leader and voters that the source sent. The source responds immediately if its own view
        // differs.
        let (mut view, mut turn) = (LeaderView::default(), 0_usize);
        let mut subscription = PushSubscription::default();
        // Since when the others' voter set has excluded this node.
        let mut excluded_since_ms = None;
        let mut has_voted = false;
        loop {
            if self.authority.is_leader() {
                self.context.presence.last_response_ms.store(self.context.now(), Ordering::Release);
            }
            has_voted = has_voted
                || self.authority.raft().is_some_and(|raft| raft.voters().contains_key(&self.context.me()));
            let silent_ms = self
                .context
                .now()
                .saturating_sub(self.context.presence.last_response_ms.load(Ordering::Acquire));
            let left = silence_timeout.saturating_sub(Duration::from_millis(silent_ms));
            if !left.is_zero() {
                (excluded_since_ms, turn) = (None, 0);
                self.listen(&mut subscription, left).await;
                continue;
            }
            let Some(source) = self.next_voter(turn) else {
                sleep(silence_timeout).await;
                continue;
            };
            match self.fetch_changes(source, &view, WAIT).await {
                Ok((after, fetched)) => {
                    // A voter that knows no leader may be on the minority side of a partition as well.
                    if fetched.view.leader.is_some_and(|leader| leader != self.context.me()) {
                        self.voter_contact_ms.store(self.context.now(), Ordering::Release);
                    }
                    view = fetched.view.clone();
                    self.authority.leaders.lock().reported_leader =
                        view.leader.filter(|leader| *leader != self.context.me());
                    if self.is_excluded(&fetched) {
                        let now = self.context.now();
                        if now.saturating_sub(*excluded_since_ms.get_or_insert(now))
                            >= if has_voted { EXCLUDED_MS } else { EXCLUDED_PENDING_MS }
                        {
                            tracing::info!(
                                "this node was removed from the voters while it was unavailable; restarting as an observer"
                            );
                            (self.context.on_restart)(Restart::Observe { sources: view.voters });
                            return;
                        }
                    } else {
                        excluded_since_ms = None;
                    }
                    if let Err(problem) = self.apply_fetched(after, fetched).await {
                        tracing::debug!(source, error = %problem, "cannot apply metadata fetched from another voter");
                        turn += 1;
                        sleep(WAIT).await;
                    }
                }
                Err(problem) => {
                    tracing::debug!(source, error = %problem, "neither the metadata leader nor this voter responds");
                    turn += 1;
                    sleep(silence_timeout / 5).await;
                }
            }
        }
    }

    /// Applies the leader's changes for at most `most`.
    async fn listen(self: &Arc<Self>, subscription: &mut PushSubscription, most: Duration) {
        let until = Instant::now() + most;
        let applied = async {
            // A node that is not registered yet may have been offline for a long time.
            let rests = self.context.broker_epoch().is_none()
                || subscription.rests_until.is_some_and(|end| Instant::now() < end);
            let leader = self.authority.leader().filter(|leader| !rests && *leader != self.context.me())?;
            let (after, fetched) = self.fetch_changes(leader, &subscription.view, most).await.ok()?;
            subscription.view.clone_from(&fetched.view);
            if matches!(fetched.content, FetchedContent::Snapshot { .. }) {
                subscription.rests_until = Some(Instant::now() + REST);
            }
            self.apply_fetched(after, fetched).await.ok()
        };
        if let Ok(None) = timeout_at(until, applied).await {
            sleep_until(until).await;
        }
    }

    /// Whether the others have a leader and a voter set without this node, and send it nothing. A node without a log
    /// requests admission instead, and a node that is still starting cannot receive anything.
    fn is_excluded(&self, fetched: &MetadataFetchResponse) -> bool {
        let Store::Raft(raft) = &self.authority.store else { return false };
        let (own, LeaderView { leader, voters, .. }) = (raft.status(), &fetched.view);
        self.context.presence.ready.load(Ordering::Acquire)
            && !own.voters.is_empty()
            && own.leader.is_none()
            && fetched.cluster_id == self.context.cluster()
            && chronik_raft::era_of(fetched.view.term) == chronik_raft::era_of(own.term)
            && leader.is_some()
            && !voters.is_empty()
            && voters.iter().all(|(node, _)| *node != self.context.me())
    }

    /// Whether this node has had no contact with another voter for a session, so that the others may have committed
    /// changes without it.
    pub(crate) fn is_isolated(&self, now_ms: u64) -> bool {
        let last_seen_ms = self.context.presence.last_response_ms.load(Ordering::Acquire);
        let last_seen_ms = last_seen_ms.max(self.voter_contact_ms.load(Ordering::Acquire));
        if now_ms.saturating_sub(last_seen_ms) < u64::from(millis(self.context.timing.session)) {
            return false;
        }
        let voters = self.authority.view().voters;
        let may_be_there =
            |node: &NodeId| *node != self.context.me() && !self.context.connections.is_refused(*node);
        2 * voters.iter().filter(|(node, _)| may_be_there(node)).count() > voters.len()
    }

    /// Picks another voter, round-robin. The previous leader comes last: it may have removed this node, and be the only
    /// one that knows.
    fn next_voter(&self, turn: usize) -> Option<NodeId> {
        let view = self.authority.view();
        let silent = view.leader.or(self.authority.leaders.lock().last[0]);
        let mut others: Vec<NodeId> =
            view.voters.iter().map(|(node, _)| *node).filter(|node| *node != self.context.me()).collect();
        others.sort_by_key(|node| Some(*node) == silent);
        others.get(turn.checked_rem(others.len())?).copied()
    }

    /// Fetches all changes after this node's image from the source, long-polling if there are none.
    async fn fetch_changes(
        self: &Arc<Self>,
        source: NodeId,
        view: &LeaderView,
        wait: Duration,
    ) -> Result<(MetaOffset, MetadataFetchResponse), String> {
        let after = self.context.image().offset();
        let fetch = MetadataFetch {
            after,
            generation: self.authority.read(|state| state.standing.data),
            view: view.clone(),
            wait_ms: millis(wait),
            want: FetchMode::Changes,
        };
        let request = self.authority.request(
            source,
            (kind::FETCH_METADATA, wait + WAIT),
            |out| fetch.put(out),
            MetadataFetchResponse::get,
        );
        let fetched = request.await.map_err(|error| error.to_string())?;
        // The quorum may have been bootstrapped from the metadata of a promoted voter. Nodes that joined it empty do
        // not know that generation, and a fetch with a different one gets a snapshot instead of the changes.
        let caller = RequestOrigin { cluster_id: fetched.cluster_id, generation: fetched.view.generation };
        self.authority.observe_generation(source, caller);
        self.authority.observe_term(source, fetched.cluster_id, fetched.view.term);
        Ok((after, fetched))
    }

    /// Applies the changes in `fetched` to the image at `offset`.
    async fn apply_fetched(
        self: &Arc<Self>,
        offset: MetaOffset,
        fetched: MetadataFetchResponse,
    ) -> Result<(), String> {
        if fetched.cluster_id != self.context.cluster() {
            return Err(format!("it belongs to cluster {}", fetched.cluster_id));
        }
        if chronik_raft::era_of(fetched.view.term) != chronik_raft::era_of(self.authority.term()) {
            return Err("it belongs to another quorum".to_owned());
        }
        let FetchedContent::Commands(commands) = fetched.content else {
            return Err("a snapshot is required, which the leader will send".to_owned());
        };
        let before = self.context.image();
        if commands.is_empty() || before.offset() != offset {
            // There are no changes, or contact with the leader was restored meanwhile.
            return Ok(());
        }
        let mut after = (*before).clone();
        let mut decoded = Vec::with_capacity(commands.len());
        for command in &commands {
            let command = Command::decode(command).map_err(|error| error.to_string())?;
            after.check(&command).map_err(|error| error.to_string())?;
            after.apply(&command);
            decoded.push(command);
        }
        let shared = Arc::clone(self);
        // The owner opens and closes partitions there, which may wait for the disk.
        let shown = chronik_raft::blocking(&self.context.data_dir.host, move || {
            shared.context.published.advance(ImageChange {
                before: &before,
                after: &Arc::new(after),
                commands: &decoded,
            });
        });
        shown.await.map_err(|error| error.to_string())
    }
}
