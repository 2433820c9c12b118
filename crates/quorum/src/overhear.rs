//! A voter hears of decisions not by its part of Raft alone.
//!
//! - **The leader** tells each voter at once what it has applied. Raft tells a voter that something is decided only
//!   once the voter has flushed it. Two of three are enough to decide, so the third one would hear of each change of
//!   leaders late, by as much as its disk is slower. Meanwhile it does not lead partitions that clients are sent to,
//!   or does not follow a new leader, whose producers wait for it.
//! - **The other voters** are asked while the leader is silent. In Raft only the leader sends its log. A node that
//!   is cut off from the leader alone would go on with old metadata: it would lead partitions that have other
//!   leaders by now, and send clients to itself.
//!
//! What another voter has applied is decided, so this node may take it from there. It goes into the image that
//! this node shows, not into its part of Raft, which gets the same from a leader later.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_base::NodeId;
use chronik_meta::{Command, ImageChange, MetaOffset};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::message::{self, Caller, Content, Fetch, Fetched, View, Want, kind};
use crate::options::{PeerEvent, Restart};
use crate::shared::{QuorumShared, Store, lock};
use crate::submit::millis;

/// How long another voter delays its answer while there is no news.
const WAIT: Duration = Duration::from_millis(500);

/// A voter that lacks more than the leader can tell gets it by Raft, and listens again after this time: the leader
/// would make a snapshot for it in vain.
const REST: Duration = Duration::from_secs(10);

/// A node that the others have left out of their voters for this long follows them: 5 s.
const LEFT_OUT_MS: u64 = 5000;

/// How this node listens to the leader.
#[derive(Default)]
struct Ear {
    /// The last view of leader and voters that the leader sent.
    view: View,
    rests_until: Option<Instant>,
}

impl QuorumShared {
    /// Listens to the leader. Asks other voters for decisions whenever it has not answered this node for a third
    /// of its session.
    pub(crate) async fn overhear(self: Arc<Self>) {
        let patience = self.timing.session / 3;
        // The last view of leader and voters that the source sent. The source answers at once if its own view
        // is another one.
        let (mut view, mut turn) = (View::default(), 0_usize);
        let mut ear = Ear::default();
        // Since when the others have voters without this node.
        let mut left_out_ms = None;
        loop {
            if self.is_leader() {
                self.duties.answered_ms.store(self.now(), Ordering::Release);
            }
            let silent_ms = self.now().saturating_sub(self.duties.answered_ms.load(Ordering::Acquire));
            let left = patience.saturating_sub(Duration::from_millis(silent_ms));
            if !left.is_zero() {
                left_out_ms = None;
                self.listen(&mut ear, left).await;
                continue;
            }
            let Some(source) = self.bystander(turn) else {
                sleep(patience).await;
                continue;
            };
            match self.ask_for_news(source, &view, WAIT).await {
                Ok((after, fetched)) => {
                    // A voter that knows no leader may be on the minority side of a partition as well.
                    if fetched.view.leader.is_some_and(|leader| leader != self.me()) {
                        self.duties.overheard_ms.store(self.now(), Ordering::Release);
                    }
                    view = fetched.view.clone();
                    lock(&self.known).overheard_leader = view.leader.filter(|leader| *leader != self.me());
                    if self.is_left_out(&fetched) {
                        let now = self.now();
                        if now.saturating_sub(*left_out_ms.get_or_insert(now)) >= LEFT_OUT_MS {
                            tracing::info!(
                                "this node's vote was taken while it was away: it starts anew as an observer"
                            );
                            (self.on_restart)(Restart::Observe { sources: view.voters });
                            return;
                        }
                    } else {
                        left_out_ms = None;
                    }
                    if let Err(problem) = self.take_overheard(after, fetched).await {
                        tracing::debug!(
                            source,
                            "what it has heard of the metadata is of no use here: {problem}"
                        );
                        turn += 1;
                        sleep(WAIT).await;
                    }
                }
                Err(problem) => {
                    tracing::debug!(source, "the metadata leader is silent, and so is this voter: {problem}");
                    turn += 1;
                    sleep(patience / 5).await;
                }
            }
        }
    }

    /// Takes over what the leader decides, for so long at most.
    async fn listen(self: &Arc<Self>, ear: &mut Ear, most: Duration) {
        let until = Instant::now() + most;
        let heard = async {
            // Before it is registered, it may have been away for long.
            let rests =
                self.broker_epoch().is_none() || ear.rests_until.is_some_and(|end| Instant::now() < end);
            let leader = self.leader().filter(|leader| !rests && *leader != self.me())?;
            let (after, fetched) = self.ask_for_news(leader, &ear.view, most).await.ok()?;
            ear.view.clone_from(&fetched.view);
            if matches!(fetched.content, Content::Snapshot { .. }) {
                ear.rests_until = Some(Instant::now() + REST);
            }
            self.take_overheard(after, fetched).await.ok()
        };
        if let Ok(None) = timeout_at(until, heard).await {
            sleep_until(until).await;
        }
    }

    /// Whether the others have a leader and voters without this node, and send it nothing. A node that is to
    /// get a vote has no log yet, or one that says so. And while a node starts, nobody can send it anything.
    fn is_left_out(&self, fetched: &Fetched) -> bool {
        let Store::Raft(raft) = &self.store else { return false };
        let (own, View { leader, voters, .. }) = (raft.status(), &fetched.view);
        let waits_for_vote = own.voters.is_empty() || own.learners.contains_key(&self.me());
        self.duties.ready.load(Ordering::Acquire)
            && !waits_for_vote
            && own.leader.is_none()
            && fetched.cluster_id == self.cluster()
            && leader.is_some()
            && !voters.is_empty()
            && voters.iter().all(|(node, _)| *node != self.me())
    }

    /// Whether this node has heard of no other voter for a session, so that the others may have decided
    /// without it.
    pub(crate) fn is_cut_off(&self, now_ms: u64) -> bool {
        let heard_ms = self.duties.answered_ms.load(Ordering::Acquire);
        let heard_ms = heard_ms.max(self.duties.overheard_ms.load(Ordering::Acquire));
        if now_ms.saturating_sub(heard_ms) < u64::from(millis(self.timing.session)) {
            return false;
        }
        let voters = self.view().voters;
        let peers = lock(&self.peers);
        let may_be_there = |node: &NodeId| *node != self.me() && peers.get(node) != Some(&PeerEvent::Refused);
        2 * voters.iter().filter(|(node, _)| may_be_there(node)).count() > voters.len()
    }

    /// A voter that is neither this node nor the leader, in turn. After Raft has given the leader up, it
    /// still counts as the leader that does not answer.
    fn bystander(&self, turn: usize) -> Option<NodeId> {
        let view = self.view();
        let silent = view.leader.or(lock(&self.known).last_leaders[0]);
        let is_one = |node: &NodeId| *node != self.me() && Some(*node) != silent;
        let others: Vec<NodeId> = view.voters.iter().map(|(node, _)| *node).filter(is_one).collect();
        others.get(turn.checked_rem(others.len())?).copied()
    }

    /// Asks the source for everything after this node's image, and waits for so long if there is nothing.
    async fn ask_for_news(
        self: &Arc<Self>,
        source: NodeId,
        view: &View,
        wait: Duration,
    ) -> Result<(MetaOffset, Fetched), String> {
        let after = self.image().offset();
        let fetch = Fetch {
            after,
            generation: lock(&self.known).standing.data,
            view: view.clone(),
            wait_ms: millis(wait),
            want: Want::Changes,
        };
        let payload = message::request(self.caller(), |out| fetch.put(out));
        let answer = self.call(source, kind::FETCH_METADATA, payload, wait + WAIT).await;
        let fetched = message::read(answer.map_err(|error| error.to_string())?, Fetched::get)
            .map_err(|error| error.to_string())?;
        // The quorum may have begun with the metadata of a voter that was promoted. Nodes that came to it empty have
        // not heard of that, and whoever names another generation gets a snapshot instead of the news.
        let caller = Caller { cluster_id: fetched.cluster_id, generation: fetched.view.generation };
        self.hear_generation(source, caller);
        Ok((after, fetched))
    }

    /// Adds the news in `fetched` to the image with the number `offset`.
    async fn take_overheard(self: &Arc<Self>, offset: MetaOffset, fetched: Fetched) -> Result<(), String> {
        if fetched.cluster_id != self.cluster() {
            return Err(format!("it belongs to cluster {}", fetched.cluster_id));
        }
        let Content::Commands(commands) = fetched.content else {
            return Err("only a snapshot would do, and the leader will send one".to_owned());
        };
        let before = self.image();
        if commands.is_empty() || before.offset() != offset {
            // There is no news, or the leader was heard again meanwhile.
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
        let shown = tokio::task::spawn_blocking(move || {
            shared.published.advance(ImageChange {
                before: &before,
                after: &Arc::new(after),
                commands: &decoded,
            });
        });
        shown.await.map_err(|error| error.to_string())
    }
}
