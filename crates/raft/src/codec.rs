//! The encoding of openraft's types, on disk and between nodes: fixed-size little-endian numbers, and length prefixes.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{BufMut, Bytes};
use chronik_base::{ByteReader, CodecError, LittleEndian};
use openraft::{BasicNode, EntryPayload};

use crate::types::{Entry, EntryBytes, LogId, Membership, SnapshotMeta, StoredMembership, Vote, log_id};

const BLANK: u8 = 0;
const PAYLOAD: u8 = 1;
const MEMBERSHIP: u8 = 2;

pub(crate) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    out.put_u32_le(u32::try_from(bytes.len()).unwrap_or(u32::MAX));
    out.extend_from_slice(bytes);
}

pub(crate) fn put_log_id(out: &mut Vec<u8>, id: &LogId) {
    out.put_u64_le(id.leader_id.term);
    out.put_u64_le(id.leader_id.node_id);
    out.put_u64_le(id.index);
}

pub(crate) fn put_optional_log_id(out: &mut Vec<u8>, id: Option<&LogId>) {
    out.put_u8(u8::from(id.is_some()));
    put_log_id(out, &id.copied().unwrap_or_else(|| log_id(0, 0, 0)));
}

pub(crate) fn put_vote(out: &mut Vec<u8>, vote: &Vote) {
    out.put_u64_le(vote.leader_id.term);
    out.put_u64_le(vote.leader_id.node_id);
    out.put_u8(u8::from(vote.committed));
}

pub(crate) fn put_membership(out: &mut Vec<u8>, membership: &Membership) {
    let configs = membership.get_joint_config();
    out.put_u32_le(configs.len() as u32);
    for voters in configs {
        out.put_u32_le(voters.len() as u32);
        for voter in voters {
            out.put_u64_le(*voter);
        }
    }
    let nodes: Vec<_> = membership.nodes().collect();
    out.put_u32_le(nodes.len() as u32);
    for (id, node) in nodes {
        out.put_u64_le(*id);
        put_bytes(out, node.addr.as_bytes());
    }
}

pub(crate) fn put_snapshot_meta(out: &mut Vec<u8>, meta: &SnapshotMeta) {
    put_optional_log_id(out, meta.last_log_id.as_ref());
    put_optional_log_id(out, meta.last_membership.log_id().as_ref());
    put_membership(out, meta.last_membership.membership());
    // Earlier versions need a name.
    let name = |id: LogId| format!("{}-{}-{}", id.leader_id.term, id.leader_id.node_id, id.index);
    put_bytes(out, meta.last_log_id.map_or_else(|| "empty".to_owned(), name).as_bytes());
}

pub(crate) fn put_entry(out: &mut Vec<u8>, entry: &Entry) {
    put_log_id(out, &entry.log_id);
    match &entry.payload {
        EntryPayload::Blank => out.put_u8(BLANK),
        EntryPayload::Normal(payload) => {
            out.put_u8(PAYLOAD);
            put_bytes(out, &payload.0);
        }
        EntryPayload::Membership(membership) => {
            out.put_u8(MEMBERSHIP);
            put_membership(out, membership);
        }
    }
}

/// The approximate number of bytes of an entry, for limits.
pub(crate) fn entry_size(entry: &Entry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(payload) => 32 + payload.0.len(),
        _ => 64,
    }
}

/// Decodes values. Entry payloads are not copied.
pub(crate) type RaftReader = ByteReader<Bytes, LittleEndian>;

pub(crate) fn get_log_id(input: &mut RaftReader) -> Result<LogId, CodecError> {
    let term = input.u64("a log id's term")?;
    let node = input.u64("a log id's node")?;
    Ok(log_id(term, node, input.u64("a log id's index")?))
}

pub(crate) fn get_optional_log_id(input: &mut RaftReader) -> Result<Option<LogId>, CodecError> {
    let there = input.flag("a log id's flag")?;
    let id = get_log_id(input)?;
    Ok(there.then_some(id))
}

pub(crate) fn get_vote(input: &mut RaftReader) -> Result<Vote, CodecError> {
    let term = input.u64("a vote's term")?;
    let mut vote = Vote::new(term, input.u64("a vote's node")?);
    vote.committed = input.flag("a vote's flag")?;
    Ok(vote)
}

fn get_membership(input: &mut RaftReader) -> Result<Membership, CodecError> {
    let mut configs = Vec::new();
    for _ in 0..input.count("sets of voters")? {
        let mut voters = BTreeSet::new();
        for _ in 0..input.count("voters")? {
            voters.insert(input.u64("a voter")?);
        }
        configs.push(voters);
    }
    let mut nodes = BTreeMap::new();
    for _ in 0..input.count("nodes")? {
        let id = input.u64("a node")?;
        nodes.insert(id, BasicNode { addr: input.string("a node's address")? });
    }
    if configs.is_empty() {
        return Ok(Membership::default());
    }
    Membership::new(configs, nodes).map_err(|_| CodecError::Malformed("voters"))
}

pub(crate) fn get_snapshot_meta(input: &mut RaftReader) -> Result<SnapshotMeta, CodecError> {
    let last_log_id = get_optional_log_id(input)?;
    let membership_id = get_optional_log_id(input)?;
    let last_membership = StoredMembership::new(membership_id, get_membership(input)?);
    input.string("a snapshot's name")?;
    Ok(SnapshotMeta { last_log_id, last_membership })
}

pub(crate) fn get_entry(input: &mut RaftReader) -> Result<Entry, CodecError> {
    let log_id = get_log_id(input)?;
    let payload = match input.u8("an entry's kind")? {
        BLANK => EntryPayload::Blank,
        PAYLOAD => EntryPayload::Normal(EntryBytes(input.blob("an entry's payload")?)),
        MEMBERSHIP => EntryPayload::Membership(get_membership(input)?),
        kind => return Err(CodecError::UnknownKind { what: "the entry", kind }),
    };
    Ok(Entry { log_id, payload })
}

pub(crate) fn get_entries(input: &mut RaftReader) -> Result<Vec<Entry>, CodecError> {
    input.list("entries", get_entry)
}

/// A count, then the entries.
pub(crate) fn put_entries(out: &mut Vec<u8>, entries: &[Entry]) {
    out.put_u32_le(u32::try_from(entries.len()).unwrap_or(u32::MAX));
    for entry in entries {
        put_entry(out, entry);
    }
}
