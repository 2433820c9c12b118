//! Validates a client's records: lengths, offsets, timestamps and keys. Allocates only to report an error.

use chronik_base::{ErrorCode, Timestamp};

use crate::fault::RecordFault;
use crate::header::{BatchHeader, NO_TIMESTAMP, TimestampType};
use crate::produce_rules::ProduceRules;
use crate::record::timestamp;
use crate::scan_result::{Issues, RecordScan};
use crate::skim::Skimmer;
use crate::source::{RecordSource, SliceSource, SourceError};
use crate::varint;

/// Reads all records of the batch. An error comes with the index of its record.
pub(crate) fn scan<S: RecordSource>(
    source: &mut S,
    header: &BatchHeader,
    rules: &ProduceRules,
    now_ms: Timestamp,
) -> Result<RecordScan, (usize, SourceError)> {
    let check_timestamps = rules.timestamp_type == TimestampType::CreateTime;
    let earliest = now_ms.saturating_sub(rules.timestamp_before_max_ms);
    let latest = now_ms.saturating_add(rules.timestamp_after_max_ms);
    let mut scan = RecordScan {
        max_timestamp: NO_TIMESTAMP,
        max_timestamp_delta: -1,
        uncompressed_size: 0,
        issues: Issues::default(),
        is_misnumbered: false,
    };
    let skimmer = Skimmer {
        record_count: header.record_count,
        base_timestamp: header.base_timestamp,
        timestamps: if check_timestamps { earliest..=latest } else { Timestamp::MIN..=Timestamp::MAX },
        needs_key: rules.compacted,
    };
    let mut next = 0;
    while next < header.record_count {
        let (size, index) = skimmer.skim(source.buffered(), next, &mut scan);
        let at = |error| (index as usize, error);
        source.skip(size as u64).map_err(at)?;
        if index == header.record_count {
            break;
        }
        next = index + 1;
        let shape = source.record().map_err(at)?;
        if shape.offset_delta != index {
            scan.misnumbered();
        }
        let timestamp = timestamp(header, shape.timestamp_delta).map_err(|fault| at(fault.into()))?;
        scan.note_timestamp(timestamp, index);
        if rules.compacted && shape.key.is_none() {
            let message =
                || "a record in a compacted topic (cleanup.policy=compact) must have a key".to_owned();
            scan.issues.add(index, ErrorCode::InvalidRecord, message);
        } else if check_timestamps
            && (timestamp < earliest || timestamp > latest)
            && timestamp != NO_TIMESTAMP
        {
            let message = move || {
                format!(
                    "timestamp {timestamp} is out of range: message.timestamp.before.max.ms and \
                     message.timestamp.after.max.ms allow {earliest} to {latest}"
                )
            };
            scan.issues.add(index, ErrorCode::InvalidTimestamp, message);
        }
    }
    let count = header.record_count.max(0) as usize;
    if !source.at_end().map_err(|error| (count, error))? {
        return Err((count, RecordFault::TrailingBytes.into()));
    }
    scan.uncompressed_size = source.position();
    Ok(scan)
}

/// Renumbers uncompressed records with offset deltas from 0, leaving everything else unchanged.
pub(crate) fn number(records: &[u8], count: usize) -> Result<Vec<u8>, SourceError> {
    let mut source = SliceSource::new(records);
    let mut numbered = Vec::with_capacity(records.len() + count);
    let copy = |numbered: &mut Vec<u8>, from: u64, to: u64| {
        numbered.extend_from_slice(records.get(from as usize..to as usize).unwrap_or_default());
    };
    for index in 0..count as i64 {
        let length = source.varint32()?;
        let length = usize::try_from(length).map_err(|_| RecordFault::Length { field: "record", length })?;
        let mut record = source.split(length)?;
        let start = record.position();
        // Its attributes and its timestamp come before the offset.
        record.byte()?;
        record.varint64()?;
        let before = record.position();
        record.varint32()?;
        let (after, end) = (record.position(), source.position());
        let size = (before - start) + (end - after) + varint::size(index) as u64;
        varint::put(&mut numbered, size as i64);
        copy(&mut numbered, start, before);
        varint::put(&mut numbered, index);
        copy(&mut numbered, after, end);
    }
    Ok(numbered)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_listed_is_put_into_words() {
        let (mut issues, mut written) = (Issues::default(), 0);
        for index in 0..5_000 {
            issues.add(index, ErrorCode::InvalidRecord, || {
                written += 1;
                String::new()
            });
        }
        assert_eq!((issues.total, issues.listed.len(), written), (5_000, 1_000, 1_000));
    }
}
