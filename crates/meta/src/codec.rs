//! Encoding primitives for commands and images: unsigned LEB128 numbers (zigzag if signed), length-prefixed strings,
//! and counts that are bounded by the remaining bytes.

pub use chronik_base::CodecError;
use chronik_base::{ByteReader, NodeId, Uuid, Varint};

/// Decodes values from a byte slice.
pub(crate) type MetaDecoder<'a> = ByteReader<&'a [u8], Varint>;

/// Appends encoded values to a buffer.
#[derive(Default)]
pub(crate) struct MetaEncoder {
    pub(crate) bytes: Vec<u8>,
}

impl MetaEncoder {
    pub(crate) fn u8(&mut self, value: u8) {
        self.bytes.push(value);
    }

    pub(crate) fn unsigned(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.bytes.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.bytes.push(value as u8);
    }

    pub(crate) fn signed(&mut self, value: i64) {
        self.unsigned(((value << 1) ^ (value >> 63)) as u64);
    }

    pub(crate) fn uuid(&mut self, id: &Uuid) {
        self.bytes.extend_from_slice(&id.0);
    }

    pub(crate) fn text(&mut self, text: &str) {
        self.unsigned(text.len() as u64);
        self.bytes.extend_from_slice(text.as_bytes());
    }

    pub(crate) fn optional_text(&mut self, text: Option<&str>) {
        self.optional(text, Self::text);
    }

    pub(crate) fn texts(&mut self, texts: &[String]) {
        self.list(texts.iter(), |out, text| out.text(text));
    }

    pub(crate) fn optional<T>(&mut self, value: Option<T>, put: impl FnOnce(&mut Self, T)) {
        self.u8(u8::from(value.is_some()));
        if let Some(value) = value {
            put(self, value);
        }
    }

    pub(crate) fn nodes(&mut self, nodes: &[NodeId]) {
        self.unsigned(nodes.len() as u64);
        for node in nodes {
            self.signed(i64::from(*node));
        }
    }

    pub(crate) fn optional_nodes(&mut self, nodes: Option<&Vec<NodeId>>) {
        self.u8(u8::from(nodes.is_some()));
        if let Some(nodes) = nodes {
            self.nodes(nodes);
        }
    }

    pub(crate) fn list<T>(
        &mut self,
        items: impl ExactSizeIterator<Item = T>,
        mut each: impl FnMut(&mut Self, T),
    ) {
        self.unsigned(items.len() as u64);
        for item in items {
            each(self, item);
        }
    }
}
