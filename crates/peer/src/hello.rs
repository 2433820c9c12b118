//! The greeting that two nodes exchange first, and the refusal.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use chronik_base::{NodeId, Uuid};
use chronik_identity::{Conflict, ConflictKind, Process};

use crate::proof::Claim;

/// The longest software version in a greeting, in bytes. A longer one is cut.
const VERSION_BYTES_MAX: usize = 64;

/// The longest text of a refusal, in bytes. A longer one is cut.
const TEXT_BYTES_MAX: usize = 1024;

/// Who a node is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The cluster that the node belongs to; [`Uuid::ZERO`] if it belongs to none yet.
    pub cluster_id: Uuid,
    /// Its id.
    pub node_id: NodeId,
    /// This run of its process.
    pub incarnation: Uuid,
    /// The id of its data directory. It changes when the disk was wiped.
    pub directory: Uuid,
    /// The version of its software, for people to read; 64 bytes at most.
    pub version: String,
    /// Whether it has metadata of the cluster yet.
    pub has_metadata: bool,
    /// True if the operator chose the node's id, so that the node accepts no other. Only the accepting side
    /// sends this; `None` from a version that doesn't.
    pub keeps_id: Option<bool>,
}

/// The first message of a dialling node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Greeting {
    pub(crate) hello: Hello,
    /// The node that it expects; `None` if only the address is known.
    pub(crate) expected: Option<NodeId>,
    /// Counts the dials of this run of the process. So a later connection replaces an earlier one, and never
    /// the other way round.
    pub(crate) dial: u64,
    /// Begins to prove that the node knows the cluster's secret.
    pub(crate) claim: Claim,
}

/// Why a node ends a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RefusalCode {
    Version,
    WrongNode,
    OtherCluster,
    Myself,
    SameNodeId,
    Superseded,
    Stopping,
    Protocol,
    Unproven,
    Unencrypted,
    IdInUse(Conflict),
}

/// The payload of a frame that ends a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub(crate) code: RefusalCode,
    /// Who refuses.
    pub(crate) hello: Hello,
    pub(crate) text: String,
}

/// A greeting or refusal that can't be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot decode the peer's {0}")]
pub(crate) struct Unreadable(pub(crate) &'static str);

impl Hello {
    /// For those who must not learn who this is.
    pub(crate) fn unknown() -> Self {
        Self {
            cluster_id: Uuid::ZERO,
            node_id: -1,
            incarnation: Uuid::ZERO,
            directory: Uuid::ZERO,
            version: String::new(),
            has_metadata: false,
            keeps_id: None,
        }
    }

    pub(crate) fn process(&self) -> Process {
        let Self { cluster_id, node_id, directory, incarnation, .. } = *self;
        Process { cluster_id, node_id, directory, incarnation }
    }

    /// Whether both nodes are in clusters, and in different ones.
    pub(crate) fn is_of_another_cluster(&self, other: &Hello) -> bool {
        !self.cluster_id.is_zero() && !other.cluster_id.is_zero() && self.cluster_id != other.cluster_id
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(128);
        self.put(&mut out);
        out.extend(self.keeps_id.map(u8::from));
        out.freeze()
    }

    fn put(&self, out: &mut BytesMut) {
        out.put_slice(&self.cluster_id.0);
        out.put_slice(&self.incarnation.0);
        out.put_slice(&self.directory.0);
        out.put_i32(self.node_id);
        out.put_u8(u8::from(self.has_metadata));
        let version = cut(&self.version, VERSION_BYTES_MAX);
        out.put_u8(u8::try_from(version.len()).unwrap_or(0));
        out.put_slice(version.as_bytes());
    }

    /// Reads a greeting. Ignores bytes that follow it, for later versions of the protocol.
    pub(crate) fn decode(mut bytes: Bytes) -> Result<Self, Unreadable> {
        let hello = Self::take(&mut bytes)?;
        Ok(Self { keeps_id: bytes.first().map(|flag| *flag != 0), ..hello })
    }

    fn take(input: &mut Bytes) -> Result<Self, Unreadable> {
        let cluster_id = take_uuid(input, "cluster id")?;
        let incarnation = take_uuid(input, "incarnation")?;
        let directory = take_uuid(input, "directory")?;
        let node_id = input.try_get_i32().map_err(|_| Unreadable("node id"))?;
        let has_metadata = input.try_get_u8().map_err(|_| Unreadable("state"))? != 0;
        let length = usize::from(input.try_get_u8().map_err(|_| Unreadable("version"))?);
        if length > VERSION_BYTES_MAX || length > input.len() {
            return Err(Unreadable("version"));
        }
        let version =
            String::from_utf8(input.split_to(length).to_vec()).map_err(|_| Unreadable("version"))?;
        Ok(Self { cluster_id, node_id, incarnation, directory, version, has_metadata, keeps_id: None })
    }
}

impl Greeting {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(160);
        self.hello.put(&mut out);
        out.put_i32(self.expected.unwrap_or(-1));
        out.put_u64(self.dial);
        self.claim.put(&mut out);
        out.freeze()
    }

    pub(crate) fn decode(mut bytes: Bytes) -> Result<Self, Unreadable> {
        let hello = Hello::take(&mut bytes)?;
        let expected = bytes.try_get_i32().map_err(|_| Unreadable("expected node"))?;
        let dial = bytes.try_get_u64().map_err(|_| Unreadable("dial number"))?;
        let claim = Claim::take(&mut bytes)?;
        Ok(Self { hello, expected: (expected >= 0).then_some(expected), dial, claim })
    }
}

impl RefusalCode {
    fn code(self) -> u8 {
        match self {
            RefusalCode::Version => 1,
            RefusalCode::WrongNode => 2,
            RefusalCode::OtherCluster => 3,
            RefusalCode::Myself => 4,
            RefusalCode::SameNodeId => 5,
            RefusalCode::Superseded => 6,
            RefusalCode::Stopping => 7,
            RefusalCode::Protocol => 8,
            RefusalCode::Unproven => 9,
            RefusalCode::Unencrypted => 10,
            RefusalCode::IdInUse(_) => 11,
        }
    }

    /// `rest` follows the text of the refusal.
    fn from_code(code: u8, rest: &mut Bytes) -> Self {
        match code {
            1 => RefusalCode::Version,
            2 => RefusalCode::WrongNode,
            3 => RefusalCode::OtherCluster,
            4 => RefusalCode::Myself,
            5 => RefusalCode::SameNodeId,
            6 => RefusalCode::Superseded,
            7 => RefusalCode::Stopping,
            9 => RefusalCode::Unproven,
            10 => RefusalCode::Unencrypted,
            11 => take_conflict(rest).map_or(RefusalCode::Protocol, RefusalCode::IdInUse),
            // A later version may have more reasons. The text names them.
            _ => RefusalCode::Protocol,
        }
    }
}

impl Refusal {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(256);
        out.put_u8(self.code.code());
        self.hello.put(&mut out);
        let text = cut(&self.text, TEXT_BYTES_MAX);
        out.put_u16(u16::try_from(text.len()).unwrap_or(0));
        out.put_slice(text.as_bytes());
        if let RefusalCode::IdInUse(Conflict { kind, epoch }) = self.code {
            out.put_u8(match kind {
                ConflictKind::DuplicateOfRegistered => 1,
                ConflictKind::DuplicateOfUnregistered => 2,
                ConflictKind::Stale => 3,
            });
            out.put_i64(epoch.unwrap_or(-1));
        }
        out.freeze()
    }

    pub(crate) fn decode(mut bytes: Bytes) -> Result<Self, Unreadable> {
        let code = bytes.try_get_u8().map_err(|_| Unreadable("reason"))?;
        let hello = Hello::take(&mut bytes)?;
        let length = usize::from(bytes.try_get_u16().map_err(|_| Unreadable("text"))?);
        if length > TEXT_BYTES_MAX || length > bytes.len() {
            return Err(Unreadable("text"));
        }
        let text = String::from_utf8_lossy(&bytes.split_to(length)).into_owned();
        Ok(Self { code: RefusalCode::from_code(code, &mut bytes), hello, text })
    }
}

fn take_conflict(input: &mut Bytes) -> Option<Conflict> {
    let kind = match input.try_get_u8().ok()? {
        1 => ConflictKind::DuplicateOfRegistered,
        2 => ConflictKind::DuplicateOfUnregistered,
        3 => ConflictKind::Stale,
        _ => return None,
    };
    let epoch = input.try_get_i64().ok()?;
    Some(Conflict { kind, epoch: (epoch >= 0).then_some(epoch) })
}

fn take_uuid(input: &mut Bytes, what: &'static str) -> Result<Uuid, Unreadable> {
    let mut id = [0; 16];
    input.try_copy_to_slice(&mut id).map_err(|_| Unreadable(what))?;
    Ok(Uuid(id))
}

/// The start of `text` that fits into `bytes_max` bytes.
fn cut(text: &str, bytes_max: usize) -> &str {
    let end = (0..=bytes_max.min(text.len())).rev().find(|end| text.is_char_boundary(*end));
    text.get(..end.unwrap_or(0)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proof::Offer;

    fn hello() -> Hello {
        Hello {
            cluster_id: Uuid([1; 16]),
            node_id: 3,
            incarnation: Uuid([2; 16]),
            directory: Uuid([4; 16]),
            version: "0.1.0".to_owned(),
            has_metadata: true,
            keeps_id: None,
        }
    }

    fn claim() -> Claim {
        Claim { wants_proof: true, openings: vec![b"one".to_vec(), Vec::new()], encryption: Offer::None }
    }

    #[test]
    fn greetings_are_read_as_they_were_written() {
        for keeps_id in [None, Some(false), Some(true)] {
            let hello = Hello { keeps_id, ..hello() };
            assert_eq!(Hello::decode(hello.encode()), Ok(hello));
        }
        for expected in [None, Some(0), Some(7)] {
            let encrypts = |encryption| Claim { encryption, ..claim() };
            for claim in [Claim::default(), claim(), encrypts(Offer::Possible), encrypts(Offer::Required)] {
                let greeting = Greeting { hello: hello(), expected, dial: 9, claim };
                assert_eq!(Greeting::decode(greeting.encode()), Ok(greeting));
            }
        }
        let refusal =
            Refusal { code: RefusalCode::OtherCluster, hello: hello(), text: "another cluster".to_owned() };
        assert_eq!(Refusal::decode(refusal.encode()), Ok(refusal));
    }

    #[test]
    fn what_a_later_version_appends_is_left() {
        let hello = Hello { keeps_id: Some(true), ..hello() };
        let mut bytes = BytesMut::from(&hello.encode()[..]);
        bytes.put_slice(b"more");
        assert_eq!(Hello::decode(bytes.freeze()), Ok(hello));
    }

    #[test]
    fn a_greeting_that_is_cut_anywhere_is_refused() {
        let greeting =
            Greeting { hello: hello(), expected: Some(1), dial: 1, claim: Claim::default() }.encode();
        for length in 0..greeting.len() {
            assert!(Greeting::decode(greeting.slice(..length)).is_err(), "{length}");
        }
        let claiming = Greeting { hello: hello(), expected: Some(1), dial: 1, claim: claim() }.encode();
        for length in greeting.len() + 1..claiming.len() {
            assert!(Greeting::decode(claiming.slice(..length)).is_err(), "{length}");
        }
        let refusal =
            Refusal { code: RefusalCode::Stopping, hello: hello(), text: "bye".to_owned() }.encode();
        for length in 0..refusal.len() {
            assert!(Refusal::decode(refusal.slice(..length)).is_err(), "{length}");
        }
    }

    #[test]
    fn long_texts_are_cut_between_characters() {
        let long = Hello { version: "ä".repeat(100), ..hello() };
        let read = Hello::decode(long.encode()).unwrap();
        assert_eq!(read.version, "ä".repeat(32));
    }
}
