//! The messages between voters. Each starts with a version. An unknown version is rejected with an error that names it.

use bytes::{BufMut, Bytes};
use chronik_meta::CodecError;
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, TransferLeaderRequest, VoteRequest, VoteResponse,
};

use crate::codec::{
    RaftReader, get_entries, get_optional_log_id, get_snapshot_meta, get_vote, put_bytes, put_entries,
    put_optional_log_id, put_snapshot_meta, put_vote,
};
use crate::types::{LogId, SnapshotMeta, TypeConfig, Vote};

/// The kinds of requests. [`chronik_base::Transport`] carries those of several crates; 1 to 15 belong to this
/// one.
pub(crate) mod kind {
    /// Requests a vote.
    pub(crate) const VOTE: u8 = 1;
    /// Carries entries, or only shows that the leader is alive.
    pub(crate) const APPEND: u8 = 2;
    /// Carries a snapshot chunk.
    pub(crate) const SNAPSHOT: u8 = 3;
    /// Checks whether the node would vote for the sender (pre-vote). Changes no state.
    pub(crate) const PRE_VOTE: u8 = 4;
    /// The leader hands over to another voter.
    pub(crate) const TRANSFER: u8 = 5;
    /// [`VOTE`] from the voter that the leader handed over to. It overrides the leader's lease.
    pub(crate) const TRANSFER_VOTE: u8 = 6;
}

const VERSION: u8 = 1;

fn begin(room: usize) -> Vec<u8> {
    let mut out = Vec::with_capacity(room + 1);
    out.put_u8(VERSION);
    out
}

fn open(bytes: Bytes) -> Result<RaftReader, CodecError> {
    let mut input = RaftReader::new(bytes);
    match input.u8("a message's version")? {
        VERSION => Ok(input),
        version => Err(CodecError::UnknownVersion { name: "quorum message", version, known: VERSION }),
    }
}

/// A message of the quorum.
pub(crate) trait RaftMessage: Sized {
    fn encode(&self) -> Bytes;
    fn decode(bytes: Bytes) -> Result<Self, CodecError>;
}

impl RaftMessage for VoteRequest<TypeConfig> {
    fn encode(&self) -> Bytes {
        let mut out = begin(48);
        put_vote(&mut out, &self.vote);
        put_optional_log_id(&mut out, self.last_log_id.as_ref());
        out.into()
    }

    fn decode(bytes: Bytes) -> Result<Self, CodecError> {
        let mut input = open(bytes)?;
        let (vote, last_log_id) = (get_vote(&mut input)?, get_optional_log_id(&mut input)?);
        input.finish()?;
        Ok(Self::new(vote, last_log_id))
    }
}

impl RaftMessage for VoteResponse<TypeConfig> {
    fn encode(&self) -> Bytes {
        let mut out = begin(48);
        put_vote(&mut out, &self.vote);
        out.put_u8(u8::from(self.vote_granted));
        put_optional_log_id(&mut out, self.last_log_id.as_ref());
        out.into()
    }

    fn decode(bytes: Bytes) -> Result<Self, CodecError> {
        let mut input = open(bytes)?;
        let vote = get_vote(&mut input)?;
        let vote_granted = input.flag("the vote-granted flag")?;
        let last_log_id = get_optional_log_id(&mut input)?;
        input.finish()?;
        Ok(Self { vote, vote_granted, last_log_id })
    }
}

impl RaftMessage for AppendEntriesRequest<TypeConfig> {
    fn encode(&self) -> Bytes {
        let room: usize = self.entries.iter().map(crate::codec::entry_size).sum();
        let mut out = begin(96 + room);
        put_vote(&mut out, &self.vote);
        put_optional_log_id(&mut out, self.prev_log_id.as_ref());
        put_optional_log_id(&mut out, self.leader_commit.as_ref());
        put_entries(&mut out, &self.entries);
        out.into()
    }

    fn decode(bytes: Bytes) -> Result<Self, CodecError> {
        let mut input = open(bytes)?;
        let vote = get_vote(&mut input)?;
        let prev_log_id = get_optional_log_id(&mut input)?;
        let leader_commit = get_optional_log_id(&mut input)?;
        let entries = get_entries(&mut input)?;
        input.finish()?;
        Ok(Self { vote, prev_log_id, leader_commit, entries })
    }
}

/// The response to entries. Its log ids are those of the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RaftAppendResponse {
    Success,
    /// The follower has accepted the entries up to this one.
    PartialSuccess(Option<LogId>),
    /// The follower lacks the entry before the first.
    Conflict,
    HigherVote(Vote),
}

impl RaftMessage for RaftAppendResponse {
    fn encode(&self) -> Bytes {
        let mut out = begin(32);
        match self {
            Self::Success => out.put_u8(0),
            Self::PartialSuccess(last) => {
                out.put_u8(1);
                put_optional_log_id(&mut out, last.as_ref());
            }
            Self::Conflict => out.put_u8(2),
            Self::HigherVote(vote) => {
                out.put_u8(3);
                put_vote(&mut out, vote);
            }
        }
        out.into()
    }

    fn decode(bytes: Bytes) -> Result<Self, CodecError> {
        let mut input = open(bytes)?;
        let response = match input.u8("a response kind")? {
            0 => Self::Success,
            1 => Self::PartialSuccess(get_optional_log_id(&mut input)?),
            2 => Self::Conflict,
            3 => Self::HigherVote(get_vote(&mut input)?),
            _ => return Err(CodecError::Malformed("a response kind")),
        };
        input.finish()?;
        Ok(response)
    }
}

/// A snapshot chunk. The response to the last chunk is sent once the snapshot is installed.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct SnapshotPiece {
    /// The leader's vote.
    pub(crate) vote: Vote,
    /// The snapshot's metadata.
    pub(crate) meta: SnapshotMeta,
    /// The byte position of the chunk.
    pub(crate) position: u64,
    /// Bytes of the whole snapshot.
    pub(crate) length: u64,
    /// CRC-32C of the whole snapshot.
    pub(crate) crc: u32,
    /// The chunk.
    pub(crate) bytes: Bytes,
}

impl RaftMessage for SnapshotPiece {
    fn encode(&self) -> Bytes {
        let mut out = begin(256 + self.bytes.len());
        put_vote(&mut out, &self.vote);
        put_snapshot_meta(&mut out, &self.meta);
        out.put_u64_le(self.position);
        out.put_u64_le(self.length);
        out.put_u32_le(self.crc);
        put_bytes(&mut out, &self.bytes);
        out.into()
    }

    fn decode(bytes: Bytes) -> Result<Self, CodecError> {
        let mut input = open(bytes)?;
        let piece = Self {
            vote: get_vote(&mut input)?,
            meta: get_snapshot_meta(&mut input)?,
            position: input.u64("a chunk's position")?,
            length: input.u64("a snapshot's length")?,
            crc: input.u32("a snapshot's CRC")?,
            bytes: input.blob("a snapshot chunk")?,
        };
        input.finish()?;
        Ok(piece)
    }
}

impl RaftMessage for SnapshotResponse<TypeConfig> {
    fn encode(&self) -> Bytes {
        let mut out = begin(17);
        put_vote(&mut out, &self.vote);
        out.into()
    }

    fn decode(bytes: Bytes) -> Result<Self, CodecError> {
        let mut input = open(bytes)?;
        let vote = get_vote(&mut input)?;
        input.finish()?;
        Ok(Self { vote })
    }
}

/// A pre-vote request, with the end of the sender's log.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct PreVote {
    /// The sender's last entry.
    pub(crate) last_log_id: Option<LogId>,
}

impl RaftMessage for PreVote {
    fn encode(&self) -> Bytes {
        let mut out = begin(25);
        put_optional_log_id(&mut out, self.last_log_id.as_ref());
        out.into()
    }

    fn decode(bytes: Bytes) -> Result<Self, CodecError> {
        let mut input = open(bytes)?;
        let last_log_id = get_optional_log_id(&mut input)?;
        input.finish()?;
        Ok(Self { last_log_id })
    }
}

/// The response to [`PreVote`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PreVoteResponse {
    /// True if the node would vote for the sender.
    pub(crate) granted: bool,
}

impl RaftMessage for PreVoteResponse {
    fn encode(&self) -> Bytes {
        let mut out = begin(1);
        out.put_u8(u8::from(self.granted));
        out.into()
    }

    fn decode(bytes: Bytes) -> Result<Self, CodecError> {
        let mut input = open(bytes)?;
        let granted = input.flag("the pre-vote-granted flag")?;
        input.finish()?;
        Ok(Self { granted })
    }
}

impl RaftMessage for TransferLeaderRequest<TypeConfig> {
    fn encode(&self) -> Bytes {
        let mut out = begin(56);
        put_vote(&mut out, self.from_leader());
        out.put_u64_le(*self.to_node_id());
        put_optional_log_id(&mut out, self.last_log_id());
        out.into()
    }

    fn decode(bytes: Bytes) -> Result<Self, CodecError> {
        let mut input = open(bytes)?;
        let request =
            Self::new(get_vote(&mut input)?, input.u64("a voter")?, get_optional_log_id(&mut input)?);
        input.finish()?;
        Ok(request)
    }
}

/// A response without content.
impl RaftMessage for () {
    fn encode(&self) -> Bytes {
        begin(0).into()
    }

    fn decode(bytes: Bytes) -> Result<Self, CodecError> {
        open(bytes)?.finish()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::fmt::Debug;

    use openraft::{BasicNode, EntryPayload};
    use proptest::prelude::*;

    use super::*;
    use crate::types::{Entry, EntryBytes, Membership, StoredMembership};

    fn log_id(index: u64) -> LogId {
        crate::types::log_id(7, 2, index)
    }

    fn membership() -> Membership {
        let node = |id: u64| (id, BasicNode::new(format!("host-{id}:9092")));
        let sets = vec![BTreeSet::from([1, 2, 3]), BTreeSet::from([2, 3])];
        Membership::new(sets, BTreeMap::from([node(1), node(2), node(3), node(9)])).unwrap()
    }

    fn meta() -> SnapshotMeta {
        SnapshotMeta {
            last_log_id: Some(log_id(41)),
            last_membership: StoredMembership::new(Some(log_id(3)), membership()),
        }
    }

    /// A complete message round-trips. A truncated or overlong one, or one of another version, is rejected.
    fn check<M: RaftMessage + Debug>(message: &M) {
        let bytes = message.encode();
        let read = M::decode(bytes.clone()).expect("it can be read");
        assert_eq!(format!("{message:?}"), format!("{read:?}"));
        for end in 0..bytes.len() {
            M::decode(bytes.slice(..end)).expect_err("it is cut short");
        }
        let longer = [&bytes[..], &[0]].concat();
        assert_eq!(M::decode(longer.into()).expect_err("a byte too many"), CodecError::Trailing(1));
        let mut newer = bytes.to_vec();
        newer[0] = VERSION + 1;
        let error = M::decode(newer.into()).expect_err("a newer version");
        assert!(error.to_string().contains("newer version of Chronik"), "{error}");
    }

    #[test]
    fn messages_are_read_as_they_were_written() {
        let mut vote = Vote::new(8, 3);
        check(&VoteRequest::new(vote, Some(log_id(5))));
        check(&VoteRequest::new(vote, None));
        check(&TransferLeaderRequest::new(vote, 3, Some(log_id(5))));
        check(&VoteResponse { vote, vote_granted: true, last_log_id: Some(log_id(5)) });
        vote.committed = true;
        let entries = vec![
            Entry { log_id: log_id(6), payload: EntryPayload::Blank },
            Entry {
                log_id: log_id(7),
                payload: EntryPayload::Normal(EntryBytes(Bytes::from_static(b"payload"))),
            },
            Entry { log_id: log_id(8), payload: EntryPayload::Membership(membership()) },
        ];
        check(&AppendEntriesRequest::<TypeConfig> {
            vote,
            prev_log_id: Some(log_id(5)),
            leader_commit: None,
            entries,
        });
        check(&RaftAppendResponse::Success);
        check(&RaftAppendResponse::PartialSuccess(Some(log_id(7))));
        check(&RaftAppendResponse::Conflict);
        check(&RaftAppendResponse::HigherVote(vote));
        let bytes = Bytes::from_static(b"a piece");
        check(&SnapshotPiece { vote, meta: meta(), position: 1 << 40, length: 1 << 41, crc: 9, bytes });
        check(&SnapshotResponse { vote });
        check(&PreVote { last_log_id: Some(log_id(5)) });
        check(&PreVoteResponse { granted: true });
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn decoding_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let bytes = Bytes::from([&[VERSION], &bytes[..]].concat());
            let _ = VoteRequest::decode(bytes.clone());
            let _ = VoteResponse::decode(bytes.clone());
            let _ = AppendEntriesRequest::<TypeConfig>::decode(bytes.clone());
            let _ = RaftAppendResponse::decode(bytes.clone());
            let _ = SnapshotPiece::decode(bytes.clone());
            let _ = PreVote::decode(bytes.clone());
            let _ = EntryBytes(bytes).content();
        }
    }
}
