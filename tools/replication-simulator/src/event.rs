//! The events and their schedule.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::{ErrorCode, NodeId};
use chronik_coordinator as group;
use chronik_coordinator::transactions::{TransactionRequest, TransactionResponse};
use chronik_meta::{BrokerHeartbeat, Command, Image, Results};
use chronik_replica::{Ack, Append, StreamId, SubscriptionRequest, SubscriptionResponse};

use crate::log::Batch;
use crate::plan::Fault;
use crate::transactions::{Call, TransactionContext};

/// A partition: the number of its topic in `crate::world::TOPICS`, and its index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Tp {
    /// The topic.
    pub topic: u8,
    /// The partition.
    pub index: i32,
}

impl std::fmt::Display for Tp {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "t{}-{}", self.topic, self.index)
    }
}

/// The target process of an event. The event is dropped if the process has exited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Process {
    /// The node.
    pub node: NodeId,
    /// Incremented at each start.
    pub boot: u64,
}

/// A connection: the two nodes, and its number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Connection {
    /// The node that dialled.
    pub from: NodeId,
    /// The node that accepted.
    pub to: NodeId,
    /// The connection number.
    pub number: u64,
}

/// Messages between nodes.
#[derive(Clone, Debug)]
pub enum Body {
    /// A follower requests a stream.
    Subscribe(SubscriptionRequest),
    /// The leader's response to a subscription.
    Subscribed(StreamId, SubscriptionResponse),
    /// Batches, and whether a request waits for their flush.
    Append(Append, Vec<Arc<Batch>>, bool),
    /// A follower has flushed.
    Ack(Ack),
    /// A follower cannot write the stream to its disk.
    Unable(StreamId),
}

/// A client's request.
#[derive(Clone, Debug)]
pub enum Request {
    /// Append a batch.
    Produce {
        /// The batch's identity.
        id: u64,
        /// The record count.
        count: i64,
        /// Producer id and sequence.
        producer: Option<(i64, i32)>,
        /// Whether to wait for the ISR (`acks=all`) or only for the leader.
        all: bool,
    },
    /// Append a batch of a transaction.
    Write(TransactionContext, Batch),
    /// Commit offsets with a transaction.
    Offsets(TransactionContext, group::TxnOffsetCommitRequest),
    /// A request to the group coordinator.
    Group(group::GroupRequest),
    /// A request to the transaction coordinator.
    Transaction(TransactionRequest),
}

/// A response to a client.
#[derive(Clone, Debug)]
pub enum Reply {
    /// To [`Request::Produce`] and [`Request::Write`].
    Produced(Result<(), ErrorCode>),
    /// To [`Request::Group`].
    Group(group::GroupResponse),
    /// To [`Request::Transaction`].
    Transaction(TransactionResponse),
    /// From the quorum: the first allocated producer id.
    ProducerId(Option<i64>),
}

/// The sender of a request: a client's number and its attempt number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientAttempt {
    /// The client.
    pub client: usize,
    /// The attempt.
    pub attempt: u64,
}

/// The sender of commands to the quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A node, with its request number.
    Node(Process, u64),
    /// A client.
    Client(ClientAttempt),
    /// The result is not needed.
    Detached,
}

/// An event at a node's process.
#[derive(Clone, Debug)]
pub enum NodeEvent {
    /// The periodic tick.
    Tick,
    /// The flush with this number has completed.
    Flushed(u64),
    /// A message arrived on a connection.
    Message(Connection, Tp, Body),
    /// A connection was established.
    Connected(Connection),
    /// A connection was closed.
    Disconnected(Connection),
    /// The dialled node refused the connection.
    Refused(NodeId),
    /// A transaction request or response from a node, possibly this one.
    Call(Process, Call),
    /// A client request.
    Request(ClientAttempt, Tp, Request),
    /// A metadata image arrived, with the term of the quorum's leader.
    Image(u64, Arc<Image>),
    /// The results of commands, the number of the last command at that time, and the term.
    Results(u64, Results, u64, u64),
    /// The quorum does not know the broker's epoch.
    RegisterAgain(i64),
}

/// A simulation event.
#[derive(Clone, Debug)]
pub enum Event {
    /// At a node.
    Node(Process, NodeEvent),
    /// A connection attempt.
    Dial(Process, NodeId),
    /// A connection has timed out because of a network partition, if that still exists.
    Silent(Connection),
    /// Commands arrived at the quorum.
    Submit(Origin, Vec<Command>),
    /// A heartbeat arrived at the quorum.
    Heartbeat(Process, BrokerHeartbeat),
    /// The quorum's leader of this term has made its commands durable.
    Committed(u64),
    /// The quorum's leader checks broker sessions.
    QuorumTick(u64),
    /// The quorum learns that a broker's connection broke, or (true) that the broker refuses connections.
    BrokerGone(NodeId, bool),
    /// It is this client's turn.
    Client(usize),
    /// A client's attempt has timed out.
    ClientTimeout(ClientAttempt),
    /// A response arrives at a client.
    Response(ClientAttempt, Reply),
    /// A fault begins.
    Fault(Fault),
    /// A process starts.
    Start(NodeId),
    /// A process shuts down cleanly.
    Stop(Process),
    /// A fault ends.
    End(Fault),
    /// All faults end permanently.
    Heal,
}

/// Events ordered by time, then by insertion.
#[derive(Debug, Default)]
pub struct Schedule {
    events: BTreeMap<(u64, u64), Event>,
    made: u64,
}

impl Schedule {
    /// Schedules `event` at `at_us`.
    pub fn at(&mut self, at_us: u64, event: Event) {
        self.made += 1;
        self.events.insert((at_us, self.made), event);
    }

    /// Removes and returns the next event.
    pub fn pop(&mut self) -> Option<(u64, Event)> {
        self.events.pop_first().map(|((at, _), event)| (at, event))
    }
}
