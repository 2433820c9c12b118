//! The broker side of the node: registers with the metadata leader and sends it heartbeats.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use chronik_base::{CallError, ErrorCode};
use chronik_meta::{Command, MetaError};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::address::address_of;
use crate::authority::Authority;
use crate::context::{ProblemCategory, QuorumContext};
use crate::controller::Controller;
use crate::error::QuorumError;
use crate::message::{HeartbeatReply, kind};
use crate::submit::Submitter;

/// The pause after a heartbeat that reached no leader.
const RETRY: Duration = Duration::from_millis(50);

/// How often a node in controlled shutdown checks whether enough voters remain to commit changes.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The heartbeat interval during controlled shutdown.
const STOPPING: Duration = Duration::from_millis(20);

pub(crate) struct Agent {
    pub(crate) context: Arc<QuorumContext>,
    pub(crate) authority: Arc<Authority>,
    pub(crate) submitter: Arc<Submitter>,
    pub(crate) controller: Arc<Controller>,
    /// True once this process was registered.
    pub(crate) was_registered: AtomicBool,
    pub(crate) may_shut_down: watch::Sender<bool>,
}

impl Agent {
    /// Registers a sole voter at startup, with one fsync if it is the only broker.
    pub(crate) async fn register_alone(&self) -> Result<(), QuorumError> {
        let mut next = (*self.context.image()).clone();
        let mut commands = Vec::new();
        if next.cluster_id().is_zero() {
            commands.push(Command::SetClusterId { id: self.controller.cluster_id });
        }
        commands.push(self.context.register_command());
        // Each start begins an epoch, so the registration's offset is predictable only without epochs.
        let has_epochs = next.level() >= Command::BeginEpoch { id: chronik_base::Uuid::ZERO }.level();
        for command in &commands {
            next.check(command)?;
            next.apply(command);
        }
        let alone = !next.brokers().any(|broker| broker.id != self.context.me());
        let is_due = alone || self.context.heartbeat(0).ready;
        if let Some(broker) = next.broker(self.context.me())
            && is_due
            && broker.fenced
            && !has_epochs
        {
            commands.push(Command::UnfenceBroker { id: self.context.me(), epoch: broker.epoch });
        }
        // Enabled with the registration, so that the first client finds them.
        let is_allowed = |due: &Command| {
            !self.submitter.manual_feature_upgrades && self.context.image().check_level(due).is_ok()
        };
        commands.extend(next.due_features().filter(is_allowed));
        for result in self.submitter.commit(commands).await {
            result?;
        }
        let epoch = self.context.broker_epoch().filter(|_| has_epochs && is_due);
        if let Some(epoch) = epoch {
            self.submitter
                .commit(vec![Command::UnfenceBroker { id: self.context.me(), epoch }])
                .await
                .into_iter()
                .try_for_each(|result| result.map(drop))?;
        }
        Ok(())
    }

    /// Registers this node, and keeps its session alive.
    pub(crate) async fn keep_registered(self: Arc<Self>) {
        loop {
            let (mut turns, mut applied) = (self.context.turns.subscribe(), self.context.published.watch());
            let cluster = self.context.image().cluster_id();
            if self.context.cluster_id.is_some_and(|own| !cluster.is_zero() && own != cluster) {
                self.context.problems.set_fatal(&format!(
                    "the data directory belongs to cluster {}, but the quorum is cluster {cluster}: \
                     this node will not join; start it with another --data-dir, or configure nodes of \
                     its own cluster",
                    self.context.cluster()
                ));
                return;
            }
            let pause = match self.context.broker_epoch() {
                _ if self.authority.is_diverged() => return,
                _ if cluster.is_zero() => None,
                Some(epoch) => self.beat(epoch).await,
                None if self.is_replaced() => return,
                None => self.register().await,
            };
            let stopping = self.context.presence.wants_shutdown.load(Ordering::Acquire);
            let pause =
                if stopping { pause.map(|pause| pause.min(STOPPING)).or(Some(STOPPING)) } else { pause };
            match pause {
                Some(pause) => tokio::select! {
                    () = sleep(pause) => {}
                    _ = turns.changed() => {}
                },
                None => tokio::select! {
                    _ = applied.changed() => {}
                    _ = turns.changed() => {}
                },
            }
        }
    }

    /// Registers this node. Returns the pause before the next step.
    async fn register(self: &Arc<Self>) -> Option<Duration> {
        let command = self.context.register_command();
        // A moved node gets no contact from the leader until the leader knows its new address.
        let is_unreachable = self.authority.leader().is_none() && self.has_moved();
        if !is_unreachable && self.authority.other_leader().is_none() && self.controller.defers(&command) {
            return Some(RETRY);
        }
        let result = if is_unreachable {
            let reported_leader = self.authority.leaders.lock().reported_leader;
            match reported_leader {
                Some(leader) => self.submitter.submit_to(leader, command).await,
                None => Err(MetaError::NoQuorum),
            }
        } else {
            self.submitter.commit(vec![command]).await.pop().unwrap_or(Err(MetaError::Closed))
        };
        match result {
            Ok(_) => {
                self.context.problems.note(self.context.me(), ProblemCategory::Registration, None);
                self.context.turn();
                Some(Duration::ZERO)
            }
            Err(error) => {
                tracing::debug!(%error, "broker registration failed; retrying");
                if error.code() == ErrorCode::DuplicateBrokerRegistration {
                    self.context.problems.note(
                        self.context.me(),
                        ProblemCategory::Registration,
                        Some(error.to_string()),
                    );
                }
                Some(self.context.timing.heartbeat)
            }
        }
    }

    /// Whether this node is registered at another address than its present one.
    fn has_moved(&self) -> bool {
        let image = self.context.image();
        image
            .broker(self.context.me())
            .is_some_and(|known| address_of(&known.endpoints) != self.context.address())
    }

    /// Whether another process has registered with this node's id. One of the two must stop.
    fn is_replaced(&self) -> bool {
        let image = self.context.image();
        let own = &self.context.registration;
        let other = image.broker(self.context.me()).filter(|broker| {
            broker.incarnation != own.incarnation
                && broker.directory != own.directory
                && self.was_registered.load(Ordering::Acquire)
        });
        if let Some(other) = other {
            self.context.problems.set_fatal(&format!(
                "another process registered as node {} (at {}), so this process has left the cluster: \
                 give one of them a different --node-id",
                self.context.me(),
                address_of(&other.endpoints)
            ));
        }
        other.is_some()
    }

    /// Sends a heartbeat. Returns the pause before the next one; `None` if the next one is needed only after
    /// a change.
    async fn beat(self: &Arc<Self>, epoch: i64) -> Option<Duration> {
        if !self.was_registered.swap(true, Ordering::AcqRel) {
            self.context.problems.note(self.context.me(), ProblemCategory::Registration, None);
        }
        let heartbeat = self.context.heartbeat(epoch);
        // Contact with the leader can lapse and return between two of Raft's ticks, which wakes no task.
        let Some(leader) = self.authority.leader() else { return Some(self.context.timing.heartbeat) };
        let response = if leader == self.context.me() {
            Ok(self.controller.on_heartbeat(leader, heartbeat))
        } else {
            let call = (kind::HEARTBEAT, self.context.timing.session / 2);
            self.authority.request(leader, call, |out| heartbeat.put(out), HeartbeatReply::get).await
        };
        match response {
            Ok(HeartbeatReply::Known { may_shut_down, .. }) => {
                // The only voter sends no further heartbeats, and is never isolated.
                let is_only_voter = leader == self.context.me() && self.authority.raft().is_none();
                let last_response_ms = if is_only_voter { u64::MAX } else { self.context.now() };
                self.context.presence.last_response_ms.store(last_response_ms, Ordering::Release);
                if may_shut_down {
                    self.may_shut_down.send_replace(true);
                }
                // A leader's own session needs no timer: it is alive as long as it leads.
                (leader != self.context.me()).then_some(self.context.timing.heartbeat)
            }
            // The leader does not have the registration yet, or has a different one.
            Ok(HeartbeatReply::Unknown) => self.register().await.map(|pause| pause.max(RETRY)),
            Ok(HeartbeatReply::NotLeader(other)) => {
                if other.is_some() {
                    self.authority.observe_leader(other);
                }
                Some(RETRY)
            }
            Err(error) => {
                if matches!(error, CallError::TimedOut { .. } | CallError::Disconnected { .. }) {
                    self.context.connections.lose(leader);
                }
                tracing::debug!(leader, %error, "broker heartbeat failed");
                Some(RETRY)
            }
        }
    }

    /// Whether enough voters may be alive to commit changes. A voter whose address refuses connections counts as dead.
    fn can_decide(&self) -> bool {
        let voters = self.authority.view().voters;
        let gone = voters.iter().filter(|(node, _)| self.context.connections.is_refused(*node)).count();
        voters.is_empty() || 2 * (voters.len() - gone) > voters.len()
    }

    /// Performs a controlled shutdown: moves this node's leaderships away, and waits until every broker has applied
    /// that.
    pub(crate) async fn begin_shutdown(self: &Arc<Self>) {
        let image = self.context.image();
        let alone = !image.brokers().any(|broker| broker.id != self.context.me() && !broker.fenced);
        if !alone && self.context.broker_epoch().is_some() && !self.authority.is_diverged() {
            self.move_leaderships().await;
        }
        if let Some(raft) = self.authority.raft() {
            raft.step_down().await;
        }
    }

    async fn move_leaderships(&self) {
        let mut may = self.may_shut_down.subscribe();
        self.context.presence.wants_shutdown.store(true, Ordering::Release);
        self.context.turn();
        let moved = async {
            // The returned value holds a lock that the sender needs, so it is dropped at once.
            let _ = may.wait_for(|may| *may).await;
            true
        };
        let undecidable = async {
            while self.can_decide() {
                sleep(POLL_INTERVAL).await;
            }
            false
        };
        let moved = async {
            tokio::select! { moved = moved => moved, moved = undecidable => moved }
        };
        match tokio::time::timeout(self.context.timing.shutdown, moved).await {
            Ok(true) => {}
            Ok(false) => {
                tracing::info!(
                    "skipping controlled shutdown: too few voters are running to move this node's leaderships"
                );
            }
            Err(_) => tracing::warn!(
                timeout_ms = self.context.timing.shutdown.as_millis(),
                "controlled shutdown timed out before all leaderships moved; shutting down anyway"
            ),
        }
    }
}
