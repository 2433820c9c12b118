//! Reads the items of CBOR (RFC 8949).

use cbor4ii::core::dec::{Decode, Read, Reference};
use cbor4ii::core::error::Never;
use cbor4ii::core::{major, marker, types};
use serde_json::{Number, Value, json};

use super::item::PackedItem;
use crate::values::floating_point;

/// The first bytes of a positive and a negative big number, and of a simple value in two bytes.
const BIG_NUMBERS: [u8; 2] = [0xc2, 0xc3];
const LONG_SIMPLE: u8 = 0xf8;

/// The unread bytes. The library's own reader does not report their number.
struct CborInput<'a>(&'a [u8]);

impl<'a> Read<'a> for CborInput<'a> {
    type Error = Never;

    fn fill<'b>(&'b mut self, _: usize) -> Result<Reference<'a, 'b>, Never> {
        Ok(Reference::Long(self.0))
    }

    fn advance(&mut self, bytes: usize) {
        self.0 = self.0.get(bytes..).unwrap_or_default();
    }
}

/// Reads the next item. Returns `None` if it is invalid or truncated.
pub(super) fn item(rest: &mut &[u8]) -> Option<PackedItem> {
    let mut input = CborInput(rest);
    let item = input.item();
    *rest = input.0;
    item
}

impl<'a> CborInput<'a> {
    fn read<T: Decode<'a>>(&mut self) -> Option<T> {
        T::decode(self).ok()
    }

    fn item(&mut self) -> Option<PackedItem> {
        let first = *self.0.first()?;
        // A larger number stays a tagged byte string.
        if let mut ahead = CborInput(self.0)
            && BIG_NUMBERS.contains(&first)
            && let Some(number) = ahead.read::<i128>().and_then(Number::from_i128)
        {
            *self = ahead;
            return Some(PackedItem::Scalar(number.into()));
        }
        Some(match first >> 5 {
            major::UNSIGNED | major::NEGATIVE => PackedItem::Scalar(Number::from_i128(self.read()?)?.into()),
            major::BYTES => PackedItem::Bytes(self.read::<types::Bytes<Vec<u8>>>()?.0),
            major::STRING => PackedItem::Scalar(self.read::<String>()?.into()),
            major::ARRAY => PackedItem::Array(types::Array::len(self).ok()?),
            major::MAP => PackedItem::Map(types::Map::len(self).ok()?),
            major::TAG => PackedItem::Tag(types::Tag::tag(self).ok()?),
            _ if first == marker::BREAK => self.0.split_off_first().map(|_| PackedItem::Break)?,
            _ => PackedItem::Scalar(self.simple(first)?),
        })
    }

    /// Reads a float or a simple value. An encoder picks the shortest width that is exact, so all floats are doubles.
    fn simple(&mut self, first: u8) -> Option<Value> {
        Some(match first {
            marker::F16 => floating_point(half_precision(self.read::<types::F16>()?.0)),
            marker::F32 => floating_point(f64::from(self.read::<f32>()?)),
            marker::F64 => floating_point(self.read::<f64>()?),
            _ => match self.read::<types::Simple>()?.0 {
                ..32 if first == LONG_SIMPLE => return None,
                20 => false.into(),
                21 => true.into(),
                22 => Value::Null,
                other => json!({ "@simple": other }),
            },
        })
    }
}

fn half_precision(bits: u16) -> f64 {
    let fraction = f64::from(bits & 0x3ff);
    let magnitude = match i32::from(bits >> 10 & 0x1f) {
        0 => fraction * 2f64.powi(-24),
        31 if fraction == 0.0 => f64::INFINITY,
        31 => f64::NAN,
        exponent => (1024.0 + fraction) * 2f64.powi(exponent - 25),
    };
    if bits >> 15 == 0 { magnitude } else { -magnitude }
}
