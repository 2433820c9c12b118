//! Reads the items of MessagePack.

use rmp::{Marker, decode};
use serde_json::{Value, json};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::item::PackedItem;
use crate::values::{floating_point, hexadecimal};

/// The extension type of timestamps.
const TIMESTAMP: i8 = -1;

/// Reads the next item. Returns `None` if it is invalid or truncated.
pub(super) fn item(rest: &mut &[u8]) -> Option<PackedItem> {
    let scalar = match Marker::from_u8(*rest.first()?) {
        Marker::FixArray(_) | Marker::Array16 | Marker::Array32 => {
            return Some(PackedItem::Array(Some(decode::read_array_len(rest).ok()? as usize)));
        }
        Marker::FixMap(_) | Marker::Map16 | Marker::Map32 => {
            return Some(PackedItem::Map(Some(decode::read_map_len(rest).ok()? as usize)));
        }
        Marker::Bin8 | Marker::Bin16 | Marker::Bin32 => {
            let length = decode::read_bin_len(rest).ok()?;
            return Some(PackedItem::Bytes(rest.split_off(..length as usize)?.to_vec()));
        }
        Marker::FixStr(_) | Marker::Str8 | Marker::Str16 | Marker::Str32 => {
            let length = decode::read_str_len(rest).ok()?;
            let bytes = rest.split_off(..length as usize)?;
            // Older encoders write binary data as strings.
            let Ok(text) = str::from_utf8(bytes) else { return Some(PackedItem::Bytes(bytes.to_vec())) };
            text.into()
        }
        Marker::FixExt1
        | Marker::FixExt2
        | Marker::FixExt4
        | Marker::FixExt8
        | Marker::FixExt16
        | Marker::Ext8
        | Marker::Ext16
        | Marker::Ext32 => {
            let extension = decode::read_ext_meta(rest).ok()?;
            let bytes = rest.split_off(..extension.size as usize)?;
            let time = (extension.typeid == TIMESTAMP).then(|| timestamp(bytes)).flatten();
            time.unwrap_or_else(|| json!({ "@ext": extension.typeid, "@bytes": hexadecimal(bytes) }))
        }
        Marker::Null => decode::read_nil(rest).ok()?.into(),
        Marker::True | Marker::False => decode::read_bool(rest).ok()?.into(),
        Marker::F32 => floating_point(decode::read_f32(rest).ok()?),
        Marker::F64 => floating_point(decode::read_f64(rest).ok()?),
        Marker::U64 => decode::read_u64(rest).ok()?.into(),
        // This rejects the reserved marker.
        _ => decode::read_int::<i64, _>(rest).ok()?.into(),
    };
    Some(PackedItem::Scalar(scalar))
}

/// Returns a timestamp in RFC 3339, unless it is invalid or outside the years 0 to 9999.
fn timestamp(bytes: &[u8]) -> Option<Value> {
    let (seconds, nanos) = match bytes.len() {
        4 => (u32::from_be_bytes(*bytes.first_chunk()?).into(), 0),
        8 => {
            let both = u64::from_be_bytes(*bytes.first_chunk()?);
            ((both & ((1 << 34) - 1)).cast_signed(), u32::try_from(both >> 34).ok()?)
        }
        12 => (i64::from_be_bytes(*bytes.last_chunk()?), u32::from_be_bytes(*bytes.first_chunk()?)),
        _ => return None,
    };
    let time = OffsetDateTime::from_unix_timestamp(seconds).ok()?.replace_nanosecond(nanos).ok()?;
    Some(time.format(&Rfc3339).ok()?.into())
}
