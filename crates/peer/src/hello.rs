//! The handshake messages: the hello and the rejection.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use chronik_base::{NodeId, Uuid};
use chronik_identity::{Conflict, ConflictKind, Process};

use crate::error::MalformedField;
use crate::proof::AuthClaim;

/// The maximum length of the software version in a hello, in bytes. Longer ones are truncated.
const VERSION_BYTES_MAX: usize = 64;

/// The maximum length of a rejection message, in bytes. Longer ones are truncated.
const TEXT_BYTES_MAX: usize = 1024;

/// A node's identity, as sent in the handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The cluster that the node belongs to; [`Uuid::ZERO`] if it belongs to none yet.
    pub cluster_id: Uuid,
    /// Its id.
    pub node_id: NodeId,
    /// Identifies this run of its process.
    pub incarnation: Uuid,
    /// The id of its data directory. It changes when the disk was wiped.
    pub directory: Uuid,
    /// The human-readable software version; at most 64 bytes.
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
    /// Counts the dials of this incarnation, so that a newer connection replaces an older one and never the reverse.
    pub(crate) dial: u64,
    /// The first step of authentication with the cluster secret.
    pub(crate) claim: AuthClaim,
}

/// Why a node ends a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RejectionCode {
    Version,
    WrongNode,
    OtherCluster,
    Myself,
    SameNodeId,
    Superseded,
    Stopping,
    Protocol,
    Unauthenticated,
    Unencrypted,
    IdInUse(Conflict),
}

/// The payload of a frame that ends a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RejectionFrame {
    pub(crate) code: RejectionCode,
    /// The identity of the rejecting node.
    pub(crate) hello: Hello,
    pub(crate) text: String,
}

impl Hello {
    /// Returns an anonymous hello, for peers that must not learn this node's identity.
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
        let version = truncated(&self.version, VERSION_BYTES_MAX);
        out.put_u8(u8::try_from(version.len()).unwrap_or(0));
        out.put_slice(version.as_bytes());
    }

    /// Decodes a hello. Trailing bytes are ignored for forward compatibility.
    pub(crate) fn decode(mut bytes: Bytes) -> Result<Self, MalformedField> {
        let hello = Self::take(&mut bytes)?;
        Ok(Self { keeps_id: bytes.first().map(|flag| *flag != 0), ..hello })
    }

    fn take(input: &mut Bytes) -> Result<Self, MalformedField> {
        let cluster_id = take_uuid(input, "cluster id")?;
        let incarnation = take_uuid(input, "incarnation")?;
        let directory = take_uuid(input, "directory")?;
        let node_id = input.try_get_i32().map_err(|_| MalformedField("node id"))?;
        let has_metadata = input.try_get_u8().map_err(|_| MalformedField("state"))? != 0;
        let length = usize::from(input.try_get_u8().map_err(|_| MalformedField("version"))?);
        if length > VERSION_BYTES_MAX || length > input.len() {
            return Err(MalformedField("version"));
        }
        let version =
            String::from_utf8(input.split_to(length).to_vec()).map_err(|_| MalformedField("version"))?;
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

    pub(crate) fn decode(mut bytes: Bytes) -> Result<Self, MalformedField> {
        let hello = Hello::take(&mut bytes)?;
        let expected = bytes.try_get_i32().map_err(|_| MalformedField("expected node"))?;
        let dial = bytes.try_get_u64().map_err(|_| MalformedField("dial number"))?;
        let claim = AuthClaim::take(&mut bytes)?;
        Ok(Self { hello, expected: (expected >= 0).then_some(expected), dial, claim })
    }
}

impl RejectionCode {
    fn code(self) -> u8 {
        match self {
            RejectionCode::Version => 1,
            RejectionCode::WrongNode => 2,
            RejectionCode::OtherCluster => 3,
            RejectionCode::Myself => 4,
            RejectionCode::SameNodeId => 5,
            RejectionCode::Superseded => 6,
            RejectionCode::Stopping => 7,
            RejectionCode::Protocol => 8,
            RejectionCode::Unauthenticated => 9,
            RejectionCode::Unencrypted => 10,
            RejectionCode::IdInUse(_) => 11,
        }
    }

    /// Decodes a rejection code. `rest` holds the bytes after the rejection message.
    fn from_code(code: u8, rest: &mut Bytes) -> Self {
        match code {
            1 => RejectionCode::Version,
            2 => RejectionCode::WrongNode,
            3 => RejectionCode::OtherCluster,
            4 => RejectionCode::Myself,
            5 => RejectionCode::SameNodeId,
            6 => RejectionCode::Superseded,
            7 => RejectionCode::Stopping,
            9 => RejectionCode::Unauthenticated,
            10 => RejectionCode::Unencrypted,
            11 => take_conflict(rest).map_or(RejectionCode::Protocol, RejectionCode::IdInUse),
            // A later version may have more reasons. The text names them.
            _ => RejectionCode::Protocol,
        }
    }
}

impl RejectionFrame {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(256);
        out.put_u8(self.code.code());
        self.hello.put(&mut out);
        let text = truncated(&self.text, TEXT_BYTES_MAX);
        out.put_u16(u16::try_from(text.len()).unwrap_or(0));
        out.put_slice(text.as_bytes());
        if let RejectionCode::IdInUse(Conflict { kind, epoch }) = self.code {
            out.put_u8(match kind {
                ConflictKind::DuplicateOfRegistered => 1,
                ConflictKind::DuplicateOfUnregistered => 2,
                ConflictKind::Stale => 3,
            });
            out.put_i64(epoch.unwrap_or(-1));
        }
        out.freeze()
    }

    pub(crate) fn decode(mut bytes: Bytes) -> Result<Self, MalformedField> {
        let code = bytes.try_get_u8().map_err(|_| MalformedField("reason"))?;
        let hello = Hello::take(&mut bytes)?;
        let length = usize::from(bytes.try_get_u16().map_err(|_| MalformedField("text"))?);
        if length > TEXT_BYTES_MAX || length > bytes.len() {
            return Err(MalformedField("text"));
        }
        let text = String::from_utf8_lossy(&bytes.split_to(length)).into_owned();
        Ok(Self { code: RejectionCode::from_code(code, &mut bytes), hello, text })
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

fn take_uuid(input: &mut Bytes, what: &'static str) -> Result<Uuid, MalformedField> {
    let mut id = [0; 16];
    input.try_copy_to_slice(&mut id).map_err(|_| MalformedField(what))?;
    Ok(Uuid(id))
}

/// Returns the longest prefix of `text` that fits into `bytes_max` bytes.
fn truncated(text: &str, bytes_max: usize) -> &str {
    let end = (0..=bytes_max.min(text.len())).rev().find(|end| text.is_char_boundary(*end));
    text.get(..end.unwrap_or(0)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proof::EncryptionOffer;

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

    fn claim() -> AuthClaim {
        AuthClaim {
            wants_proof: true,
            first_messages: vec![b"one".to_vec(), Vec::new()],
            encryption: EncryptionOffer::None,
        }
    }

    #[test]
    fn greetings_are_read_as_they_were_written() {
        for keeps_id in [None, Some(false), Some(true)] {
            let hello = Hello { keeps_id, ..hello() };
            assert_eq!(Hello::decode(hello.encode()), Ok(hello));
        }
        for expected in [None, Some(0), Some(7)] {
            let encrypts = |encryption| AuthClaim { encryption, ..claim() };
            for claim in [
                AuthClaim::default(),
                claim(),
                encrypts(EncryptionOffer::Possible),
                encrypts(EncryptionOffer::Required),
            ] {
                let greeting = Greeting { hello: hello(), expected, dial: 9, claim };
                assert_eq!(Greeting::decode(greeting.encode()), Ok(greeting));
            }
        }
        let refusal = RejectionFrame {
            code: RejectionCode::OtherCluster,
            hello: hello(),
            text: "another cluster".to_owned(),
        };
        assert_eq!(RejectionFrame::decode(refusal.encode()), Ok(refusal));
    }

    #[test]
    fn trailing_bytes_of_later_versions_are_ignored() {
        let hello = Hello { keeps_id: Some(true), ..hello() };
        let mut bytes = BytesMut::from(&hello.encode()[..]);
        bytes.put_slice(b"more");
        assert_eq!(Hello::decode(bytes.freeze()), Ok(hello));
    }

    #[test]
    fn a_truncated_greeting_is_rejected() {
        let greeting =
            Greeting { hello: hello(), expected: Some(1), dial: 1, claim: AuthClaim::default() }.encode();
        for length in 0..greeting.len() {
            assert!(Greeting::decode(greeting.slice(..length)).is_err(), "{length}");
        }
        let claiming = Greeting { hello: hello(), expected: Some(1), dial: 1, claim: claim() }.encode();
        for length in greeting.len() + 1..claiming.len() {
            assert!(Greeting::decode(claiming.slice(..length)).is_err(), "{length}");
        }
        let refusal =
            RejectionFrame { code: RejectionCode::Stopping, hello: hello(), text: "bye".to_owned() }.encode();
        for length in 0..refusal.len() {
            assert!(RejectionFrame::decode(refusal.slice(..length)).is_err(), "{length}");
        }
    }

    #[test]
    fn long_texts_are_truncated_at_a_character_boundary() {
        let long = Hello { version: "ä".repeat(100), ..hello() };
        let read = Hello::decode(long.encode()).unwrap();
        assert_eq!(read.version, "ä".repeat(32));
    }
}
