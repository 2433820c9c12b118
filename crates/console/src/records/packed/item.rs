//! The items that both formats consist of.

use serde_json::Value;

/// The tag that only marks its content as CBOR.
pub(super) const SELF_DESCRIBED: u64 = 55_799;

/// A scalar, or the beginning of an item that contains others.
pub(super) enum PackedItem {
    Scalar(Value),
    Bytes(Vec<u8>),
    /// The number of elements, or `None` if a [`PackedItem::Break`] ends them.
    Array(Option<usize>),
    Map(Option<usize>),
    Tag(u64),
    Break,
}
