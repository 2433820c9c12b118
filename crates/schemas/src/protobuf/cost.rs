//! Estimates the memory of a decoded message from its bytes, before anything is allocated. Four bytes of a
//! nested message take about a kilobyte once they are decoded, and compression multiplies that again.

use prost_reflect::prost::encoding::{WireType, decode_key, decode_varint};
use prost_reflect::{Kind, MessageDescriptor};

/// The memory limit for one decoded value, and again for its JSON: 256 MiB.
pub(super) const MEMORY_MAX: usize = 256 << 20;

/// The memory cost, in bytes, of a non-empty message, and of each field or element.
const MESSAGE: usize = 1024;
const FIELD: usize = 96;

/// The decoder rejects deeper messages.
const DEPTH_MAX: usize = 100;

/// Estimates the memory, in bytes, for decoding `bytes` as `kind`. Malformed input counts up to the point where the
/// decoder rejects it.
pub(super) fn of_decoding(kind: &MessageDescriptor, mut bytes: &[u8]) -> usize {
    let mut cost = bytes.len();
    add_fields(Some(kind), &mut bytes, 0, &mut cost);
    cost
}

/// Adds the cost of the fields up to the end of the message or group. Returns `None` if they are malformed or exceed
/// the limit.
fn add_fields(
    kind: Option<&MessageDescriptor>,
    bytes: &mut &[u8],
    depth: usize,
    cost: &mut usize,
) -> Option<()> {
    *cost += if bytes.is_empty() { 0 } else { MESSAGE };
    while !bytes.is_empty() {
        if depth > DEPTH_MAX || *cost > MEMORY_MAX {
            return None;
        }
        *cost += FIELD;
        let (number, wire_type) = decode_key(bytes).ok()?;
        let field = || {
            let kind = kind?;
            kind.get_field(number)
                .map(|field| field.kind())
                .or_else(|| Some(kind.get_extension(number)?.kind()))
        };
        match wire_type {
            WireType::Varint => _ = decode_varint(bytes).ok()?,
            WireType::SixtyFourBit => *bytes = bytes.get(8..)?,
            WireType::ThirtyTwoBit => *bytes = bytes.get(4..)?,
            WireType::StartGroup => {
                add_fields(field().as_ref().and_then(Kind::as_message), bytes, depth + 1, cost)?
            }
            WireType::EndGroup => break,
            WireType::LengthDelimited => {
                let length = usize::try_from(decode_varint(bytes).ok()?).ok()?;
                let mut inner = bytes.split_off(..length)?;
                match field() {
                    Some(Kind::Message(kind)) => add_fields(Some(&kind), &mut inner, depth + 1, cost)?,
                    Some(Kind::String | Kind::Bytes) | None => {}
                    // The rest are packed arrays.
                    Some(Kind::Double | Kind::Fixed64 | Kind::Sfixed64) => *cost += length / 8 * FIELD,
                    Some(Kind::Float | Kind::Fixed32 | Kind::Sfixed32) => *cost += length / 4 * FIELD,
                    Some(_) => *cost += inner.iter().filter(|byte| **byte < 0x80).count() * FIELD,
                }
            }
        }
    }
    Some(())
}
