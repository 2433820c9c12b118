//! The metadata RPCs between nodes. Every request starts with the protocol version, the sender's cluster id, and the
//! voter generation that the sender knows.

mod checked;
mod fetch;
mod members;
mod view;

use bytes::Bytes;
use chronik_base::{CodecError, NodeId, Uuid};
use chronik_meta::{Command, MetaOffset, Results};

use crate::wire::{MessageReader, MessageWriter};

pub(crate) use checked::{CheckedRequest, CheckedResponse};
pub(crate) use fetch::{FetchMode, FetchedContent, MetadataFetch, MetadataFetchResponse};
pub use members::QuorumRole;
pub(crate) use members::{ProbeResponse, VoterChange, VoterChangeResponse};
pub(crate) use view::LeaderView;

/// Kinds of calls (1 to 15 are Raft's).
pub mod kind {
    /// Commands for the metadata leader.
    pub const SUBMIT: u8 = 16;
    /// A broker's heartbeat for the metadata leader.
    pub const HEARTBEAT: u8 = 17;
    /// An observer long-polls for the changes after an offset.
    pub const FETCH_METADATA: u8 = 18;
    /// Requests a node's identity, and whether it has metadata.
    pub const PROBE: u8 = 19;
    /// An empty node requests to become a broker of the cluster: [`JoinRequest`](crate::JoinRequest).
    pub const JOIN: u8 = 20;
    /// A voter invites an empty node to follow it: [`Invitation`](crate::Invitation).
    pub const INVITE: u8 = 21;
    /// Announces that an operator promoted a follower.
    pub const ANNOUNCE: u8 = 22;
    /// A change of the voter set.
    pub const MEMBERSHIP: u8 = 23;
    /// The leader instructs an observer to restart as a voter.
    pub const VOTE: u8 = 24;
    /// The leader notifies a node that it is no longer a voter.
    pub const DISMISS: u8 = 25;
    /// Wraps another call with the caller's history position. It is served only if both nodes share one history.
    pub const CHECKED: u8 = 26;
    /// Has the leader compare the caller's image with its own, in a cluster without epochs.
    pub const COMPARE_IMAGE: u8 = 27;
}

/// The version of these calls.
const VERSION: u8 = 1;

/// The sender information at the start of every request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RequestOrigin {
    /// The cluster; [`Uuid::ZERO`] for none yet.
    pub(crate) cluster_id: Uuid,
    /// The highest generation of a voter that it knows.
    pub(crate) generation: u64,
}

/// Encodes a request: the origin, then the body that `put` writes.
pub(crate) fn request(caller: RequestOrigin, put: impl FnOnce(&mut MessageWriter)) -> Bytes {
    let mut out = MessageWriter::default();
    out.u8(VERSION);
    out.uuid(&caller.cluster_id);
    out.u64(caller.generation);
    put(&mut out);
    out.finish()
}

/// Decodes the start of a request. The body stays in the reader.
pub(crate) fn open(payload: Bytes) -> Result<(RequestOrigin, MessageReader), CodecError> {
    let mut input = MessageReader::new(payload);
    match input.u8("a call's version")? {
        VERSION => {}
        other => return Err(CodecError::CallVersion(other)),
    }
    let caller =
        RequestOrigin { cluster_id: input.uuid("a cluster id")?, generation: input.u64("a generation")? };
    Ok((caller, input))
}

/// Decodes a complete response.
pub(crate) fn read<T>(
    payload: Bytes,
    get: impl FnOnce(&mut MessageReader) -> Result<T, CodecError>,
) -> Result<T, CodecError> {
    let mut input = MessageReader::new(payload);
    let value = get(&mut input)?;
    input.finish()?;
    Ok(value)
}

/// Commands forwarded to the metadata leader. The incarnation and sequence identify the submission: a leader that has
/// already seen it repeats its response instead of applying it twice.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Submit {
    pub(crate) incarnation: Uuid,
    pub(crate) sequence: u64,
    /// How long the submitter waits, in milliseconds.
    pub(crate) wait_ms: u32,
    pub(crate) commands: Vec<Command>,
}

/// The leader's response to [`Submit`].
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Submitted {
    /// The result of each command, and the offset of the image that has them.
    Done { offset: MetaOffset, results: Results },
    /// Another node leads. Its id, if known.
    NotLeader(Option<NodeId>),
}

impl Submit {
    pub(crate) fn put(&self, out: &mut MessageWriter) {
        out.uuid(&self.incarnation);
        out.u64(self.sequence);
        out.u32(self.wait_ms);
        out.list(self.commands.iter(), |out, command| out.blob(&command.encode()));
    }

    pub(crate) fn get(input: &mut MessageReader) -> Result<Self, CodecError> {
        Ok(Self {
            incarnation: input.uuid("an incarnation")?,
            sequence: input.u64("a sequence")?,
            wait_ms: input.u32("a timeout")?,
            commands: input.list("commands", |input| {
                Command::decode(&input.blob("a command")?).map_err(|_| CodecError::Malformed("a command"))
            })?,
        })
    }
}

impl Submitted {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = MessageWriter::default();
        match self {
            Submitted::Done { offset, results } => {
                out.u8(0);
                out.u64(*offset);
                out.blob(&chronik_meta::encode_results(results));
            }
            Submitted::NotLeader(leader) => {
                out.u8(1);
                out.optional_node(*leader);
            }
        }
        out.finish()
    }

    pub(crate) fn get(input: &mut MessageReader) -> Result<Self, CodecError> {
        Ok(match input.u8("a response")? {
            0 => Submitted::Done {
                offset: input.u64("an offset")?,
                results: chronik_meta::decode_results(&input.blob("results")?)
                    .map_err(|_| CodecError::Malformed("results"))?,
            },
            1 => Submitted::NotLeader(input.optional_node("a leader")?),
            _ => return Err(CodecError::Malformed("a response")),
        })
    }
}

/// A broker heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HeartbeatMessage {
    pub(crate) broker_epoch: i64,
    /// The last offset that the broker has applied and its owner has handled.
    pub(crate) offset: MetaOffset,
    /// The broker requests a controlled shutdown.
    pub(crate) wants_shutdown: bool,
    /// The broker can serve: its logs are open.
    pub(crate) ready: bool,
}

/// The leader's response to [`HeartbeatMessage`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HeartbeatReply {
    /// The registration is known.
    Known {
        /// The broker is fenced.
        fenced: bool,
        /// The leaderships have moved, and every broker has applied that.
        may_shut_down: bool,
    },
    /// The registration is not known (any more): register again.
    Unknown,
    /// Another node leads. Its id, if known.
    NotLeader(Option<NodeId>),
}

impl HeartbeatMessage {
    pub(crate) fn put(&self, out: &mut MessageWriter) {
        out.i64(self.broker_epoch);
        out.u64(self.offset);
        out.flag(self.wants_shutdown);
        out.flag(self.ready);
    }

    pub(crate) fn get(input: &mut MessageReader) -> Result<Self, CodecError> {
        Ok(Self {
            broker_epoch: input.i64("a broker epoch")?,
            offset: input.u64("an offset")?,
            wants_shutdown: input.flag("a flag")?,
            ready: input.flag("a flag")?,
        })
    }
}

impl HeartbeatReply {
    pub(crate) fn encode(self) -> Bytes {
        let mut out = MessageWriter::default();
        match self {
            HeartbeatReply::Known { fenced, may_shut_down } => {
                out.u8(0);
                out.flag(fenced);
                out.flag(may_shut_down);
            }
            HeartbeatReply::Unknown => out.u8(1),
            HeartbeatReply::NotLeader(leader) => {
                out.u8(2);
                out.optional_node(leader);
            }
        }
        out.finish()
    }

    pub(crate) fn get(input: &mut MessageReader) -> Result<Self, CodecError> {
        Ok(match input.u8("a response")? {
            0 => {
                HeartbeatReply::Known { fenced: input.flag("a flag")?, may_shut_down: input.flag("a flag")? }
            }
            1 => HeartbeatReply::Unknown,
            2 => HeartbeatReply::NotLeader(input.optional_node("a leader")?),
            _ => return Err(CodecError::Malformed("a response")),
        })
    }
}

#[cfg(test)]
mod tests {
    use chronik_meta::{MetaError, Reply};

    use super::*;

    /// The complete encoding must decode. Shorter and longer inputs must be rejected.
    fn exact<T: PartialEq + std::fmt::Debug>(
        value: T,
        bytes: Bytes,
        get: impl Fn(&mut MessageReader) -> Result<T, CodecError>,
    ) {
        for length in 0..bytes.len() {
            assert!(read(bytes.slice(..length), &get).is_err(), "{value:?} cut at {length}");
        }
        let more = [bytes.as_ref(), &[0]].concat();
        assert_eq!(read(more.into(), &get), Err(CodecError::Trailing(1)));
        assert_eq!(read(bytes, &get), Ok(value));
    }

    fn put(put: impl FnOnce(&mut MessageWriter)) -> Bytes {
        let mut out = MessageWriter::default();
        put(&mut out);
        out.finish()
    }

    fn view() -> LeaderView {
        LeaderView {
            leader: Some(3),
            term: 9,
            generation: 2,
            voters: vec![(1, "a:1".to_owned()), (3, "[::1]:2".to_owned())],
        }
    }

    #[test]
    fn requests_round_trip() {
        let submit = Submit {
            incarnation: Uuid::from_random([1; 16]),
            sequence: 7,
            wait_ms: 5000,
            commands: vec![Command::AllocateProducerIds { count: 3 }, Command::UnregisterBroker { id: 4 }],
        };
        exact(submit.clone(), put(|out| submit.put(out)), Submit::get);
        let heartbeat = HeartbeatMessage { broker_epoch: 12, offset: 40, wants_shutdown: true, ready: false };
        exact(heartbeat, put(|out| heartbeat.put(out)), HeartbeatMessage::get);
        for want in
            [FetchMode::Changes, FetchMode::Snapshot, FetchMode::Rest { offset: 5, position: 1 << 20 }]
        {
            let fetch = MetadataFetch { after: 8, generation: 1, view: view(), wait_ms: 100, want };
            exact(fetch.clone(), put(|out| fetch.put(out)), MetadataFetch::get);
        }
        for change in [VoterChange::Add(4, "b:1".to_owned()), VoterChange::Remove(2), VoterChange::TakeIn(3)]
        {
            exact(change.clone(), put(|out| change.put(out)), VoterChange::get);
        }
    }

    #[test]
    fn responses_round_trip() {
        let results = vec![Ok(Reply::Registered { epoch: 5 }), Err(MetaError::NoQuorum)];
        for submitted in [Submitted::Done { offset: 5, results }, Submitted::NotLeader(Some(2))] {
            exact(submitted.clone(), submitted.encode(), Submitted::get);
        }
        for alive in [
            HeartbeatReply::Known { fenced: true, may_shut_down: false },
            HeartbeatReply::Unknown,
            HeartbeatReply::NotLeader(None),
        ] {
            exact(alive, alive.encode(), HeartbeatReply::get);
        }
        for content in [
            FetchedContent::Commands(vec![Bytes::from_static(b"one"), Bytes::new()]),
            FetchedContent::Snapshot {
                offset: 4,
                total: 10,
                position: 2,
                piece: Bytes::from_static(b"piece"),
            },
        ] {
            let fetched = MetadataFetchResponse {
                cluster_id: Uuid::from_random([3; 16]),
                view: view(),
                applied: 9,
                content,
            };
            exact(fetched.clone(), fetched.encode(), MetadataFetchResponse::get);
        }
        for role in [QuorumRole::Voter, QuorumRole::Raft, QuorumRole::Observer] {
            let probed = ProbeResponse {
                node: 2,
                incarnation: Uuid::from_random([4; 16]),
                role,
                cluster_id: Uuid::ZERO,
                has_metadata: false,
                initialized: true,
                view: view(),
            };
            exact(probed.clone(), probed.encode(), ProbeResponse::get);
        }
        for response in [
            VoterChangeResponse::Done,
            VoterChangeResponse::NotLeader(Some(1)),
            VoterChangeResponse::Refused("no".to_owned()),
        ] {
            exact(response.clone(), response.encode(), VoterChangeResponse::get);
        }
    }

    #[test]
    fn list_count_is_bounded_by_remaining_bytes() {
        let huge = put(|out| out.u32(u32::MAX));
        assert_eq!(read(huge, crate::wire::voter_addresses), Err(CodecError::Short("voters")));
        assert_eq!(
            open(Bytes::from_static(&[2, 0])).err(),
            Some(CodecError::CallVersion(2)),
            "another version is named before anything else is read"
        );
    }
}
