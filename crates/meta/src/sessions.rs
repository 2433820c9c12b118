//! Tracks broker liveness on the metadata leader. A pure state machine: it takes heartbeats, connection events and the
//! time, and returns the commands to propose.

use std::collections::BTreeMap;

use chronik_base::NodeId;

use crate::command::Command;
use crate::error::MetaError;
use crate::history::MetaOffset;
use crate::image::{Broker, Image};

/// A broker heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BrokerHeartbeat {
    /// The broker.
    pub node: NodeId,
    /// The broker epoch.
    pub epoch: i64,
    /// The broker's last applied offset. It is unfenced only after it has applied its own registration.
    pub offset: MetaOffset,
    /// Whether it can serve. A broker that is still opening its logs is not ready and stays fenced.
    pub ready: bool,
}

/// The state of one broker's session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionStatus {
    /// The broker.
    pub node: NodeId,
    /// The broker epoch.
    pub epoch: i64,
    /// Milliseconds since its last heartbeat; `None` if there was none since this node became leader.
    pub last_heartbeat_ms_ago: Option<u64>,
    /// Milliseconds until the session expires; 0 if it has.
    pub left_ms: u64,
    /// False while the connection to it is broken.
    pub connected: bool,
}

/// The sessions of all brokers. Created when a node becomes the metadata leader: every broker then starts with a full
/// session.
#[derive(Clone, Debug)]
pub struct BrokerSessions {
    timeout_ms: u64,
    sessions: BTreeMap<NodeId, BrokerSession>,
    ticked_ms: u64,
}

#[derive(Clone, Debug)]
struct BrokerSession {
    epoch: i64,
    last_seen_ms: Option<u64>,
    deadline_ms: u64,
    connected: bool,
    /// A new process with its data directory has requested a registration.
    has_restarted: bool,
    /// Its address refused a connection.
    refused: bool,
    /// The broker sent a heartbeat after being fenced for a refused connection, so refused connections are not evidence
    /// of its death.
    ignores_refusals: bool,
    /// The last command that was sent (true: fence), and when.
    last_sent: Option<(bool, u64)>,
}

impl BrokerSession {
    fn new(epoch: i64, now_ms: u64, timeout_ms: u64) -> Self {
        Self {
            epoch,
            last_seen_ms: None,
            deadline_ms: now_ms.saturating_add(timeout_ms),
            connected: true,
            has_restarted: false,
            refused: false,
            ignores_refusals: false,
            last_sent: None,
        }
    }

    /// Whether a command should be sent now, because the same one is not already in flight.
    fn should_send(&mut self, fence: bool, now_ms: u64, again_after_ms: u64) -> bool {
        let on_its_way = self
            .last_sent
            .is_some_and(|(what, when)| what == fence && now_ms < when.saturating_add(again_after_ms));
        if !on_its_way {
            self.last_sent = Some((fence, now_ms));
        }
        !on_its_way
    }
}

impl BrokerSessions {
    /// Creates sessions that expire `timeout_ms` after the last heartbeat. `now_ms` is monotonic time, here and below.
    pub fn new(timeout_ms: u64, now_ms: u64) -> Self {
        Self { timeout_ms, sessions: BTreeMap::new(), ticked_ms: now_ms }
    }

    /// Handles a heartbeat. Returns the command that unfences the broker, if it is fenced and may be unfenced.
    ///
    /// # Errors
    /// [`MetaError::StaleBrokerEpoch`]: the broker must register (again).
    pub fn on_heartbeat(
        &mut self,
        image: &Image,
        beat: &BrokerHeartbeat,
        now_ms: u64,
    ) -> Result<Option<Command>, MetaError> {
        image.check_broker_epoch(beat.node, beat.epoch)?;
        let Some(broker) = image.broker(beat.node) else { return Ok(None) };
        let timeout_ms = self.timeout_ms;
        let session = self.session(broker, now_ms);
        if session.refused && !broker.fenced {
            // The heartbeat was sent before the connection was refused. The broker counts as dead until it is fenced
            // and sends another one.
            return Ok(None);
        }
        session.ignores_refusals |= session.refused;
        session.refused = false;
        session.last_seen_ms = Some(now_ms);
        session.connected = true;
        session.deadline_ms = now_ms.saturating_add(timeout_ms);
        let caught_up = i64::try_from(beat.offset).is_ok_and(|offset| offset >= broker.epoch);
        let let_in = broker.fenced && !broker.in_shutdown && beat.ready && caught_up;
        let should_send = let_in && session.should_send(false, now_ms, timeout_ms);
        Ok(should_send.then_some(Command::UnfenceBroker { id: beat.node, epoch: beat.epoch }))
    }

    /// Handles the registration request of a broker that has restarted with its data. Returns false if it must be repeated
    /// later, because another unfenced broker has not been seen by this leader.
    ///
    /// A registration takes a broker out of every ISR that has another member. After all brokers have crashed, one that
    /// does not return must be fenced first, or it would remain as the only in-sync replica.
    pub fn on_restarted(&mut self, image: &Image, broker: &Broker, now_ms: u64) -> bool {
        let deadline_ms = now_ms.saturating_add(self.timeout_ms);
        let session = self.session(broker, now_ms);
        (session.has_restarted, session.deadline_ms) = (true, deadline_ms);
        image.brokers().filter(|other| !other.fenced).all(|other| {
            let session = self.session(other, now_ms);
            session.has_restarted || session.last_seen_ms.is_some()
        })
    }

    /// Handles such a request from another address. That process may be a copy, so it must wait until the session has expired.
    pub fn on_moved(&mut self, broker: &Broker, now_ms: u64) {
        self.session(broker, now_ms).has_restarted = true;
    }

    /// Handles a lost connection. That does not prove the broker dead, but its next heartbeat must arrive within half a
    /// session. A broker in controlled shutdown counts as stopped.
    pub fn on_disconnected(&mut self, node: NodeId, now_ms: u64) {
        let half = now_ms.saturating_add(self.timeout_ms / 2);
        if let Some(session) = self.sessions.get_mut(&node) {
            session.connected = false;
            session.deadline_ms = session.deadline_ms.min(half);
        }
    }

    /// Handles a refused connection: the host is reachable, but the process is dead. The next [`BrokerSessions::tick`]
    /// fences it.
    pub fn on_refused(&mut self, node: NodeId) {
        if let Some(session) = self.sessions.get_mut(&node) {
            session.connected = false;
            session.refused = !session.ignores_refusals;
        }
    }

    /// Returns the commands that fence brokers with expired sessions. Call this several times per session. A long pause
    /// of this node is not counted, because it could not receive heartbeats.
    pub fn tick(&mut self, image: &Image, now_ms: u64) -> Vec<Command> {
        let timeout_ms = self.timeout_ms;
        let passed = now_ms.saturating_sub(self.ticked_ms);
        self.ticked_ms = now_ms;
        if passed > timeout_ms / 2 {
            for session in self.sessions.values_mut() {
                let later = session.deadline_ms.saturating_add(passed);
                session.deadline_ms = later.min(now_ms.saturating_add(timeout_ms));
            }
        }
        self.sessions.retain(|id, _| image.broker(*id).is_some());
        let mut commands = Vec::new();
        let has_absent = image.brokers().filter(|broker| !broker.fenced).any(|broker| {
            let session = self.session(broker, now_ms);
            !session.has_restarted && session.last_seen_ms.is_none()
        });
        for broker in image.brokers() {
            let session = self.session(broker, now_ms);
            if session.has_restarted && has_absent {
                // See `on_restarted`.
                continue;
            }
            let stopped = broker.in_shutdown && !session.connected;
            let dead = session.refused || stopped || session.deadline_ms <= now_ms;
            if dead && !broker.fenced && session.should_send(true, now_ms, timeout_ms) {
                commands.push(Command::FenceBroker { id: broker.id, epoch: broker.epoch });
            }
        }
        commands
    }

    /// The sessions of all brokers.
    pub fn status(&self, now_ms: u64) -> Vec<SessionStatus> {
        let status = |(node, session): (&NodeId, &BrokerSession)| SessionStatus {
            node: *node,
            epoch: session.epoch,
            last_heartbeat_ms_ago: session.last_seen_ms.map(|seen| now_ms.saturating_sub(seen)),
            left_ms: if session.refused { 0 } else { session.deadline_ms.saturating_sub(now_ms) },
            connected: session.connected,
        };
        self.sessions.iter().map(status).collect()
    }

    /// Returns a broker's session, starting a new one if the broker has registered again.
    fn session(&mut self, broker: &Broker, now_ms: u64) -> &mut BrokerSession {
        let new = || BrokerSession::new(broker.epoch, now_ms, self.timeout_ms);
        let session = self.sessions.entry(broker.id).or_insert_with(new);
        if session.epoch != broker.epoch {
            *session = new();
        }
        session
    }
}
