//! The fast path of the [scan](crate::scan): passes over ordinary records without locating their parts or explaining
//! faults. It stops at any other record, on which the full parser then decides.

use std::ops::RangeInclusive;

use chronik_base::Timestamp;

use crate::scan_result::RecordScan;
use crate::varint::unzigzag32;

/// The zigzag encoding of the length -1.
const NULL: u32 = 1;

/// What makes a well-formed record of a batch ordinary, besides an offset delta that equals its index.
pub(crate) struct Skimmer {
    pub record_count: i32,
    pub base_timestamp: Timestamp,
    pub timestamps: RangeInclusive<Timestamp>,
    pub needs_key: bool,
}

impl Skimmer {
    /// Passes over the ordinary records at the start of `bytes`, the first of which has `index`, and notes their
    /// largest timestamp in `scan`. Returns their size and the next index.
    // Inlined into the full parser, this loop runs out of registers.
    #[inline(never)]
    pub(crate) fn skim(&self, bytes: &[u8], mut index: i32, scan: &mut RecordScan) -> (usize, i32) {
        let mut rest = bytes;
        while index < self.record_count
            && let Some((timestamp, after)) = self.record(rest, index)
        {
            scan.note_timestamp(timestamp, index);
            rest = after;
            index += 1;
        }
        (bytes.len() - rest.len(), index)
    }

    /// Returns the timestamp of an ordinary record, and the bytes after the record.
    #[inline(always)]
    fn record<'a>(&self, mut bytes: &'a [u8], index: i32) -> Option<(Timestamp, &'a [u8])> {
        let length = not_negative(varint(&mut bytes)?)?;
        let (record, after) = bytes.split_at_checked(length)?;
        let (_attributes, mut fields) = record.split_first()?;
        let timestamp = self.base_timestamp.checked_add(unzigzag32(varint(&mut fields)?).into())?;
        if !self.timestamps.contains(&timestamp) || varint(&mut fields)? != (index as u32) << 1 {
            return None;
        }
        let has_key = skip_nullable(&mut fields)?;
        if self.needs_key && !has_key {
            return None;
        }
        skip_nullable(&mut fields)?;
        for _ in 0..not_negative(varint(&mut fields)?)? {
            if !skip_nullable(&mut fields)? {
                return None;
            }
            skip_nullable(&mut fields)?;
        }
        fields.is_empty().then_some((timestamp, after))
    }
}

/// Skips a length and that many bytes. Returns false for null.
#[inline(always)]
fn skip_nullable(bytes: &mut &[u8]) -> Option<bool> {
    let length = varint(bytes)?;
    if length == NULL {
        return Some(false);
    }
    *bytes = bytes.get(not_negative(length)?..)?;
    Some(true)
}

/// Undoes zigzag for a length or a count.
#[inline(always)]
fn not_negative(zigzag: u32) -> Option<usize> {
    (zigzag & 1 == 0).then_some((zigzag >> 1) as usize)
}

/// Reads a varint of at most four bytes, which cannot overflow, without undoing zigzag.
#[inline(always)]
fn varint(bytes: &mut &[u8]) -> Option<u32> {
    let mut value = 0;
    for shift in [0, 7, 14, 21] {
        let byte = *bytes.split_off_first()?;
        value |= u32::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::source::{RecordSource, SliceSource};
    use crate::varint;

    /// Encodes a record with one header. `data` is its key and value, and those of the header.
    fn encode(timestamp_delta: i64, index: i32, data: &[Option<Vec<u8>>]) -> Vec<u8> {
        let mut fields = vec![0];
        varint::put(&mut fields, timestamp_delta);
        varint::put(&mut fields, index.into());
        for (position, data) in data.iter().enumerate() {
            varint::put(&mut fields, data.as_ref().map_or(-1, |data| data.len() as i64));
            fields.extend(data.iter().flatten());
            if position == 1 {
                varint::put(&mut fields, 1);
            }
        }
        let mut record = Vec::new();
        varint::put(&mut record, fields.len() as i64);
        [record, fields].concat()
    }

    /// Returns the timestamp and the size of a record that the full parser and the rules accept.
    fn parsed(skimmer: &Skimmer, bytes: &[u8], index: i32) -> Option<(Timestamp, usize)> {
        let shape = SliceSource::new(bytes).record().ok()?;
        let timestamp = skimmer.base_timestamp.checked_add(shape.timestamp_delta)?;
        let is_ordinary = shape.offset_delta == index
            && skimmer.timestamps.contains(&timestamp)
            && (shape.key.is_some() || !skimmer.needs_key);
        is_ordinary.then_some((timestamp, shape.end as usize))
    }

    proptest! {
        #[test]
        fn only_records_that_the_full_parser_accepts_are_skimmed(
            base_timestamp in prop::sample::select(&[0, i64::MIN, i64::MAX][..]),
            (delta, index, shift) in (-1i64 << 27..1 << 27, 0..1 << 27, 0..27),
            data in prop::collection::vec(prop::option::weighted(0.8, prop::collection::vec(0u8..4, 0..70)), 4),
            needs_key: bool,
        ) {
            let (delta, index) = (delta >> shift, index >> shift);
            let timestamps = base_timestamp.saturating_sub(1 << 25)..=base_timestamp.saturating_add(1 << 25);
            let skimmer = Skimmer { record_count: i32::MAX, base_timestamp, timestamps, needs_key };
            let skimmed = |bytes: &[u8]| {
                skimmer.record(bytes, index).map(|(timestamp, after)| (timestamp, bytes.len() - after.len()))
            };
            let mut bytes = [encode(delta, index, &data), vec![0; 2]].concat();
            prop_assert_eq!(skimmed(&bytes), parsed(&skimmer, &bytes, index));
            for at in 0..bytes.len() {
                prop_assert_eq!(skimmed(&bytes[..at]), parsed(&skimmer, &bytes[..at], index));
                for bit in 0..8 {
                    bytes[at] ^= 1 << bit;
                    if let Some(record) = skimmed(&bytes) {
                        prop_assert_eq!(Some(record), parsed(&skimmer, &bytes, index), "{:02x?}", bytes);
                    }
                    bytes[at] ^= 1 << bit;
                }
            }
        }
    }
}
