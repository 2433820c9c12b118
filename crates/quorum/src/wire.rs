//! Encoding primitives for metadata RPCs: fixed-width little-endian numbers, and lengths that are bounded by the
//! remaining bytes.

use bytes::Bytes;
use chronik_base::{ByteReader, CodecError, LittleEndian, NodeId, Uuid};

/// Encodes a message.
#[derive(Default)]
pub(crate) struct MessageWriter {
    bytes: Vec<u8>,
}

impl MessageWriter {
    pub(crate) fn finish(self) -> Bytes {
        self.bytes.into()
    }

    pub(crate) fn u8(&mut self, value: u8) {
        self.bytes.push(value);
    }

    pub(crate) fn flag(&mut self, value: bool) {
        self.u8(u8::from(value));
    }

    pub(crate) fn u16(&mut self, value: u16) {
        self.bytes.extend_from_slice(&value.to_le_bytes());
    }

    pub(crate) fn u32(&mut self, value: u32) {
        self.bytes.extend_from_slice(&value.to_le_bytes());
    }

    pub(crate) fn u64(&mut self, value: u64) {
        self.bytes.extend_from_slice(&value.to_le_bytes());
    }

    pub(crate) fn i64(&mut self, value: i64) {
        self.bytes.extend_from_slice(&value.to_le_bytes());
    }

    pub(crate) fn node(&mut self, node: NodeId) {
        self.bytes.extend_from_slice(&node.to_le_bytes());
    }

    pub(crate) fn optional_node(&mut self, node: Option<NodeId>) {
        self.flag(node.is_some());
        if let Some(node) = node {
            self.node(node);
        }
    }

    pub(crate) fn uuid(&mut self, id: &Uuid) {
        self.bytes.extend_from_slice(&id.0);
    }

    pub(crate) fn blob(&mut self, blob: &[u8]) {
        // Calls are far smaller, as the connection's frame has a 32-bit length too.
        self.u32(u32::try_from(blob.len()).unwrap_or(u32::MAX));
        self.bytes.extend_from_slice(blob);
    }

    pub(crate) fn text(&mut self, text: &str) {
        self.blob(text.as_bytes());
    }

    pub(crate) fn optional_text(&mut self, text: Option<&str>) {
        self.flag(text.is_some());
        if let Some(text) = text {
            self.text(text);
        }
    }

    pub(crate) fn list<T>(
        &mut self,
        items: impl ExactSizeIterator<Item = T>,
        mut each: impl FnMut(&mut Self, T),
    ) {
        self.u32(u32::try_from(items.len()).unwrap_or(u32::MAX));
        for item in items {
            each(self, item);
        }
    }

    pub(crate) fn addresses(&mut self, addresses: &[(NodeId, String)]) {
        self.list(addresses.iter(), |out, (node, address)| {
            out.node(*node);
            out.text(address);
        });
    }
}

/// Decodes a message. Byte fields share its memory.
pub(crate) type MessageReader = ByteReader<Bytes, LittleEndian>;

/// Reads what [`MessageWriter::addresses`] wrote for the voters.
pub(crate) fn voter_addresses(input: &mut MessageReader) -> Result<Vec<(NodeId, String)>, CodecError> {
    input.list("voters", |input| Ok((input.node("voters")?, input.string("voters")?)))
}
