//! This node as a broker: it registers, and sends heartbeats to the metadata leader.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_base::{CallError, ErrorCode};
use chronik_meta::{Command, MetaError};
use tokio::time::sleep;

use crate::message::{self, Alive, kind};
use crate::options::PeerEvent;
use crate::shared::{Matter, QuorumShared, Store, address_of, lock};

/// The pause after a heartbeat that reached no leader.
const RETRY: Duration = Duration::from_millis(50);

/// How often a node that waits for permission to stop checks whether enough voters are left to decide.
const LOOK: Duration = Duration::from_millis(50);

/// The period of heartbeats while the node waits for permission to stop.
const STOPPING: Duration = Duration::from_millis(20);

impl QuorumShared {
    /// The command that registers this node's broker.
    pub(crate) fn register_command(&self) -> Command {
        let registration = &self.registration;
        Command::RegisterBroker {
            id: registration.node_id,
            rack: registration.rack.clone(),
            endpoints: registration.endpoints.clone(),
            incarnation: registration.incarnation,
            directory: registration.directory,
        }
    }

    /// Registers this node, and keeps its session alive.
    pub(crate) async fn keep_registered(self: Arc<Self>) {
        loop {
            let (mut turns, mut applied) = (self.turns.subscribe(), self.published.watch());
            let cluster = self.image().cluster_id();
            if self.cluster_id.is_some_and(|own| !cluster.is_zero() && own != cluster) {
                self.stay_out(format!(
                    "the data directory belongs to cluster {}, the quorum is cluster {cluster}: this node stays out; start it with another --data-dir, or \
                     name nodes of its own cluster",
                    self.cluster()
                ));
                return;
            }
            let pause = match self.broker_epoch() {
                _ if cluster.is_zero() => None,
                Some(epoch) => self.beat(epoch).await,
                None if self.is_replaced() => return,
                None => self.register().await,
            };
            let stopping = self.duties.wants_shutdown.load(Ordering::Acquire);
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

    /// Registers. Returns the pause before the next step.
    async fn register(self: &Arc<Self>) -> Option<Duration> {
        let command = self.register_command();
        let result = if self.leader().is_none() && self.has_moved() {
            // It hears no leader before that one knows its new address.
            let overheard = lock(&self.known).overheard_leader;
            match overheard {
                Some(leader) => self.submit_to(leader, command).await,
                None => Err(MetaError::NoQuorum),
            }
        } else {
            self.commit(vec![command]).await.pop().unwrap_or(Err(MetaError::Closed))
        };
        match result {
            Ok(_) => {
                self.note_problem(self.me(), Matter::Registration, None);
                self.turn();
                Some(Duration::ZERO)
            }
            Err(error) => {
                tracing::debug!("this node is not registered yet: {error}");
                if error.code() == ErrorCode::DuplicateBrokerRegistration {
                    self.note_problem(self.me(), Matter::Registration, Some(error.to_string()));
                }
                Some(self.timing.heartbeat)
            }
        }
    }

    /// Whether this node is registered at another address than its present one.
    fn has_moved(&self) -> bool {
        let image = self.image();
        image.broker(self.me()).is_some_and(|known| address_of(&known.endpoints) != self.address())
    }

    /// Whether another process has taken this node's place. One of the two has to go.
    fn is_replaced(&self) -> bool {
        let image = self.image();
        let own = &self.registration;
        let other = image.broker(self.me()).filter(|broker| {
            broker.incarnation != own.incarnation
                && broker.directory != own.directory
                && lock(&self.known).was_registered
        });
        if let Some(other) = other {
            self.stay_out(format!(
                "another process registered as node {} (at {}), so this one takes no more part: give one of them another --node-id",
                self.me(),
                address_of(&other.endpoints)
            ));
        }
        other.is_some()
    }

    /// Sends a heartbeat. Returns the pause before the next one; `None` if the next one is needed only after
    /// a change.
    async fn beat(self: &Arc<Self>, epoch: i64) -> Option<Duration> {
        lock(&self.known).was_registered = true;
        let heartbeat = self.own_heartbeat(epoch);
        let leader = self.leader()?;
        let answer = if leader == self.me() {
            Ok(self.on_heartbeat(leader, heartbeat))
        } else {
            let payload = message::request(self.caller(), |out| heartbeat.put(out));
            let timeout = self.timing.session / 2;
            let answer = self.call(leader, kind::HEARTBEAT, payload, timeout).await;
            answer.and_then(|payload| {
                message::read(payload, Alive::get)
                    .map_err(|error| CallError::Refused { node: leader, problem: error.to_string() })
            })
        };
        match answer {
            Ok(Alive::Known { may_shut_down, .. }) => {
                // The only voter sends no further heartbeats, and is never cut off.
                let is_only_voter = leader == self.me() && matches!(self.store, Store::Local(_));
                let answered_ms = if is_only_voter { u64::MAX } else { self.now() };
                self.duties.answered_ms.store(answered_ms, Ordering::Release);
                if may_shut_down {
                    self.duties.may_shut_down.send_replace(true);
                }
                // A leader's own session needs no timer: it is alive as long as it leads.
                (leader != self.me()).then_some(self.timing.heartbeat)
            }
            // The leader has not heard of the registration yet, or knows another one.
            Ok(Alive::Unknown) => self.register().await.map(|pause| pause.max(RETRY)),
            Ok(Alive::NotLeader(other)) => {
                if other.is_some() {
                    self.hear_leader(other);
                }
                Some(RETRY)
            }
            Err(error) => {
                if matches!(error, CallError::TimedOut { .. } | CallError::Disconnected { .. }) {
                    // It does no harm if nothing listens.
                    let _ = self.duties.lost.send(leader);
                }
                tracing::debug!(leader, "no answer to a heartbeat: {error}");
                Some(RETRY)
            }
        }
    }

    /// Whether enough voters may be alive to decide anything. A voter whose address refuses connections is
    /// not.
    fn can_decide(&self) -> bool {
        let voters = self.view().voters;
        let peers = lock(&self.peers);
        let gone = voters.iter().filter(|(node, _)| peers.get(node) == Some(&PeerEvent::Refused)).count();
        voters.is_empty() || 2 * (voters.len() - gone) > voters.len()
    }

    /// Moves this node's leaderships away, and waits until that is done and every broker knows.
    pub(crate) async fn begin_shutdown(self: &Arc<Self>) {
        let image = self.image();
        let alone = !image.brokers().any(|broker| broker.id != self.me() && !broker.fenced);
        if alone || self.broker_epoch().is_none() {
            return;
        }
        let mut may = self.duties.may_shut_down.subscribe();
        self.duties.wants_shutdown.store(true, Ordering::Release);
        self.turn();
        let moved = async {
            // The returned value holds a lock that the sender needs, so it is dropped at once.
            let _ = may.wait_for(|may| *may).await;
            true
        };
        let undecidable = async {
            while self.can_decide() {
                sleep(LOOK).await;
            }
            false
        };
        let moved = async {
            tokio::select! { moved = moved => moved, moved = undecidable => moved }
        };
        match tokio::time::timeout(self.timing.shutdown, moved).await {
            Ok(true) => {}
            Ok(false) => {
                tracing::info!("nobody is left who could move this node's leaderships; it stops at once");
            }
            Err(_) => tracing::warn!(
                "the leaderships of this node did not all move within {} ms; it stops all the same",
                self.timing.shutdown.as_millis()
            ),
        }
        if let crate::shared::Store::Raft(raft) = &self.store
            && raft.is_leader()
        {
            raft.step_down().await;
        }
    }
}
