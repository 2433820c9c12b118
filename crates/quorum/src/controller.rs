//! The controller role of the metadata leader: tracks broker sessions, fences and unfences brokers, and responds to
//! heartbeats.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::sync::Mutex;
use chronik_base::{NodeId, Uuid};
use chronik_meta::{BrokerSessions, Command, Image, MetaOffset, SessionStatus};
use tokio::time::sleep;

use crate::address::address_of;
use crate::authority::Authority;
use crate::context::QuorumContext;
use crate::message::{HeartbeatMessage, HeartbeatReply};
use crate::options::ConnectionEvent;
use crate::publisher::Publisher;
use crate::signals::{BROKERS, ControllerSignals, LEADERSHIPS, PARTITIONS};
use crate::submit::Submitter;

/// The state that belongs to one leadership of this node.
pub(crate) struct LeadershipState {
    term: u64,
    sessions: BrokerSessions,
    /// Each broker's last applied offset, from its heartbeats.
    offsets: BTreeMap<NodeId, MetaOffset>,
    /// Brokers in controlled shutdown: the broker epoch, and the offset that every broker must apply first.
    stopping: BTreeMap<NodeId, (i64, Option<MetaOffset>)>,
}

pub(crate) struct Controller {
    pub(crate) context: Arc<QuorumContext>,
    pub(crate) authority: Arc<Authority>,
    pub(crate) submitter: Arc<Submitter>,
    pub(crate) publisher: Arc<Publisher>,
    pub(crate) signals: Arc<ControllerSignals>,
    /// The id that this node gives a cluster without one.
    pub(crate) cluster_id: Uuid,
    pub(crate) leading: Mutex<Option<LeadershipState>>,
}

impl Controller {
    /// Handles a broker heartbeat.
    pub(crate) fn on_heartbeat(
        self: &Arc<Self>,
        from: NodeId,
        heartbeat: HeartbeatMessage,
    ) -> HeartbeatReply {
        let image = self.context.image();
        let mut proposals = Vec::new();
        let response = self.while_leading(&image, |leading| {
            let beat = chronik_meta::BrokerHeartbeat {
                node: from,
                epoch: heartbeat.broker_epoch,
                offset: heartbeat.offset,
                ready: heartbeat.ready,
            };
            match leading.sessions.on_heartbeat(&image, &beat, self.context.now()) {
                Ok(let_in) => proposals.extend(let_in),
                Err(_) => return HeartbeatReply::Unknown,
            }
            leading.offsets.insert(from, heartbeat.offset);
            let may_shut_down =
                heartbeat.wants_shutdown && self.may_stop(leading, &image, from, heartbeat, &mut proposals);
            HeartbeatReply::Known {
                fenced: image.broker(from).is_none_or(|broker| broker.fenced),
                may_shut_down,
            }
        });
        self.propose(proposals);
        response.unwrap_or_else(|| HeartbeatReply::NotLeader(self.authority.other_leader()))
    }

    /// Returns whether a command is a registration that must wait: see [`BrokerSessions::on_restarted`].
    pub(crate) fn defers(&self, command: &Command) -> bool {
        let Command::RegisterBroker { id, incarnation, directory, endpoints, .. } = command else {
            return false;
        };
        if self.authority.raft().is_none() {
            return false;
        }
        let image = self.context.image();
        let restarted = image.broker(*id).filter(|known| {
            !known.fenced && known.directory == *directory && known.incarnation != *incarnation
        });
        restarted.is_some_and(|broker| {
            self.while_leading(&image, |leading| {
                if address_of(&broker.endpoints) != address_of(endpoints) {
                    leading.sessions.on_moved(broker, self.context.now());
                    return true;
                }
                leading.sessions.on_restarted(&image, broker, self.context.now())
            }) != Some(true)
        })
    }

    /// Whether a broker in controlled shutdown may stop: its leaderships have moved, and every live broker has applied
    /// that.
    fn may_stop(
        &self,
        leading: &mut LeadershipState,
        image: &Image,
        from: NodeId,
        heartbeat: HeartbeatMessage,
        proposals: &mut Vec<Command>,
    ) -> bool {
        let epoch = heartbeat.broker_epoch;
        let requested = leading.stopping.get(&from).copied().filter(|(of, _)| *of == epoch);
        if !image.broker(from).is_some_and(|broker| broker.in_shutdown) {
            if requested.is_none() {
                leading.stopping.insert(from, (epoch, None));
                proposals.push(Command::BeginShutdown { id: from, epoch });
            }
            return false;
        }
        let moved_at = requested.and_then(|(_, at)| at).unwrap_or(image.offset());
        leading.stopping.insert(from, (epoch, Some(moved_at)));
        let fetched = self.publisher.feed.lock().observers(self.context.now());
        let knows = |id: NodeId| {
            let reported = leading.offsets.get(&id).copied().unwrap_or(0);
            let fetched = fetched.get(&id).map_or(0, |seen| seen.offset);
            let own = if id == self.context.me() { self.context.published.applied() } else { 0 };
            reported.max(fetched).max(own) >= moved_at
        };
        image.brokers().filter(|broker| !broker.fenced).all(|broker| knows(broker.id))
    }

    /// Proposes controller commands. A rejected command was overtaken by another change, so the state is re-evaluated.
    fn propose(self: &Arc<Self>, commands: Vec<Command>) {
        if commands.is_empty() {
            return;
        }
        for command in &commands {
            match command {
                Command::FenceBroker { id, .. } => {
                    self.context.counts.fenced();
                    tracing::warn!(
                        node = *id,
                        "fencing broker after missed heartbeats or a refused connection"
                    );
                }
                Command::UnfenceBroker { id, .. } => tracing::info!(node = *id, "unfencing broker"),
                _ => {}
            }
        }
        let stopping = commands.iter().map(|command| match command {
            Command::BeginShutdown { id, .. } => Some(*id),
            _ => None,
        });
        let (shared, stopping) = (Arc::clone(self), stopping.collect::<Vec<_>>());
        self.submitter.submit(commands, move |results| {
            for (result, stopping) in results.iter().zip(stopping) {
                let Err(error) = result else { continue };
                tracing::debug!(%error, "controller command was rejected");
                // Every heartbeat repeats the shutdown request, so the next one proposes it again.
                if let Some(node) = stopping
                    && let Some(leading) = shared.leading.lock().as_mut()
                {
                    leading.stopping.remove(&node);
                }
            }
        });
    }

    /// Runs `act` with the state that this node keeps while it leads; `None` if it doesn't lead.
    fn while_leading<T>(&self, image: &Image, act: impl FnOnce(&mut LeadershipState) -> T) -> Option<T> {
        let mut leading = self.leading.lock();
        if !self.authority.is_leader() {
            *leading = None;
            return None;
        }
        let term = self.authority.term();
        let current = match leading.take().filter(|leading| leading.term == term) {
            Some(current) => current,
            None => self.begin_to_lead(term, image),
        };
        Some(act(leading.insert(current)))
    }

    /// Gives every broker a full session, except those whose address refuses connections.
    fn begin_to_lead(&self, term: u64, image: &Image) -> LeadershipState {
        let now = self.context.now();
        let mut sessions = BrokerSessions::new(
            u64::try_from(self.context.timing.session.as_millis()).unwrap_or(u64::MAX),
            now,
        );
        // This creates the sessions. None can have expired yet.
        let _ = sessions.tick(image, now);
        for (node, event) in self.context.connections.last_event.lock().iter() {
            match event {
                ConnectionEvent::Refused => sessions.on_refused(*node),
                ConnectionEvent::Disconnected => sessions.on_disconnected(*node, now),
                ConnectionEvent::Connected => {}
            }
        }
        // The previous leader has already been silent for an election timeout. If it is alive, its heartbeat arrives
        // within a third of a session.
        let sixth = u64::from(crate::submit::millis(self.context.timing.session / 6));
        for leader in
            self.authority.leaders.lock().last.into_iter().flatten().filter(|id| *id != self.context.me())
        {
            sessions.on_disconnected(leader, now.saturating_sub(sixth));
        }
        self.signals.sessions_changed.notify_one();
        self.signals.raise(BROKERS | PARTITIONS | LEADERSHIPS);
        LeadershipState { term, sessions, offsets: BTreeMap::new(), stopping: BTreeMap::new() }
    }

    /// Watches the sessions while this node leads. No timer runs on a leader without another broker to watch.
    pub(crate) async fn watch_sessions(self: Arc<Self>) {
        let period = (self.context.timing.heartbeat / 2).max(Duration::from_millis(10));
        loop {
            let mut turns = self.context.turns.subscribe();
            let changed = self.signals.sessions_changed.notified();
            let image = self.context.image();
            let commands = self.while_leading(&image, |leading| {
                let now = self.context.now();
                let mut commands = Vec::new();
                // This node is evidently alive.
                if let Some(epoch) = self.context.broker_epoch() {
                    let own = self.context.heartbeat(epoch);
                    let beat = chronik_meta::BrokerHeartbeat {
                        node: self.context.me(),
                        epoch,
                        offset: own.offset,
                        ready: own.ready,
                    };
                    commands.extend(leading.sessions.on_heartbeat(&image, &beat, now).ok().flatten());
                }
                commands.extend(leading.sessions.tick(&image, now));
                commands
            });
            let leads = commands.is_some();
            if leads && image.cluster_id().is_zero() {
                self.propose(vec![Command::SetClusterId { id: self.cluster_id }]);
            }
            self.propose(commands.unwrap_or_default());
            let others = image.brokers().any(|broker| broker.id != self.context.me() && !broker.fenced);
            tokio::select! {
                () = changed => {}
                _ = turns.changed() => {}
                () = sleep(period), if leads && others => {}
                // The lease can lapse and return between two of Raft's ticks, which wakes no task. And the cluster id
                // may have been rejected.
                () = sleep(self.context.timing.session), if !leads || image.cluster_id().is_zero() => {}
            }
        }
    }

    /// The sessions, on the leader.
    pub(crate) fn sessions(&self) -> Vec<SessionStatus> {
        let leading = self.leading.lock();
        leading.as_ref().map_or_else(Vec::new, |leading| leading.sessions.status(self.context.now()))
    }

    /// Handles a connection event.
    pub(crate) fn on_peer(self: &Arc<Self>, node: NodeId, event: ConnectionEvent) {
        let now = self.context.now();
        if let Some(leading) = self.leading.lock().as_mut() {
            match event {
                ConnectionEvent::Refused => leading.sessions.on_refused(node),
                ConnectionEvent::Disconnected => leading.sessions.on_disconnected(node, now),
                ConnectionEvent::Connected => {}
            }
        }
        if event != ConnectionEvent::Connected {
            self.signals.sessions_changed.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::QuorumMode;
    use crate::testing;

    #[tokio::test]
    async fn a_shutdown_that_was_refused_once_is_proposed_again() {
        let (quorum, _folder) = testing::node(QuorumMode::Single).await;
        let id = Uuid::from_random([2; 16]);
        let (rack, endpoints) = (None, Vec::new());
        let register = Command::RegisterBroker { id: 2, rack, endpoints, incarnation: id, directory: id };
        assert!(quorum.commit(vec![register]).await.iter().all(Result::is_ok));
        let epoch = quorum.image().broker(2).unwrap().epoch;
        let shared = &quorum.parts.controller;
        let beat = |wants_shutdown| {
            let offset = quorum.image().offset();
            shared.on_heartbeat(
                2,
                HeartbeatMessage { broker_epoch: epoch, offset, wants_shutdown, ready: true },
            )
        };
        beat(false);
        // Simulate a proposal on the node's behalf that could not be written.
        shared.leading.lock().as_mut().unwrap().stopping.insert(2, (epoch, None));
        shared.propose(vec![Command::BeginShutdown { id: 2, epoch: epoch + 1 }]);
        for _ in 0..1_000 {
            beat(true);
            if quorum.image().broker(2).unwrap().in_shutdown {
                break;
            }
            sleep(Duration::from_millis(5)).await;
        }
        assert!(quorum.image().broker(2).unwrap().in_shutdown);
        quorum.close().await;
    }
}
