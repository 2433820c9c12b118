//! Finds which offsets of a batch have records, and when these are due.

use chronik_base::Timestamp;
use chronik_coordinator::share_partition::SharePartition;
use chronik_records::Batch;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// The valid due times besides 0: from 1973 to 2286. Other numbers are delays, seconds or microseconds.
const PLAUSIBLE: std::ops::Range<Timestamp> = 100_000_000_000..10_000_000_000_000;

/// Passes the unread records of a batch to the machine. `header` is the name of the header with the due time, or empty.
/// Returns the size of the decoded records.
pub(super) fn admit(
    machine: &mut SharePartition,
    batch: &Batch<'_>,
    header: &str,
    max_decompressed: usize,
) -> usize {
    let (last, mut bytes) = (batch.header().last_offset(), 0);
    let Some(records) =
        batch.records(max_decompressed).ok().filter(|records| records.iter().all(|record| record.is_ok()))
    else {
        // The workers get the batch as it is.
        let first = machine.end_offset().max(batch.header().base_offset);
        machine.admit_unreadable(first, last);
        return max_decompressed;
    };
    let due_times = records.iter().flatten().map(|record| {
        bytes += record.encoded_size();
        let found = record.headers.find_last(header.as_bytes()).filter(|_| !header.is_empty());
        (record.offset, found.map_or(Some(0), |found| parse(found.value?)))
    });
    machine.admit(last, due_times);
    bytes
}

/// Parses milliseconds since the Unix epoch, as decimal digits or as 8 big-endian bytes, or a time in RFC 3339.
fn parse(value: &[u8]) -> Option<Timestamp> {
    let due_ms = match <[u8; 8]>::try_from(value) {
        Ok(bytes @ [0, ..]) => i64::from_be_bytes(bytes),
        _ => {
            let text = std::str::from_utf8(value).ok()?.trim();
            let nanos = || Some(OffsetDateTime::parse(text, &Rfc3339).ok()?.unix_timestamp_nanos());
            text.parse().ok().or_else(|| i64::try_from((nanos()? + 999_999) / 1_000_000).ok())?
        }
    };
    (due_ms == 0 || PLAUSIBLE.contains(&due_ms)).then_some(due_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn due_times_are_milliseconds_or_rfc_3339() {
        let due_ms: i64 = 1_800_000_000_000;
        for valid in [
            &b" 1800000000000\n"[..],
            &due_ms.to_be_bytes(),
            b"2027-01-15T09:00:00+01:00",
            b"2027-01-15T07:59:59.9991Z",
        ] {
            assert_eq!(parse(valid), Some(due_ms), "{valid:?}");
        }
        for invalid in
            ["", "5000", "10000000", "1800000000", "1800000000000000", "-1", "2027-01-15T08:00:00", "soon"]
        {
            assert_eq!(parse(invalid.as_bytes()), None, "{invalid}");
        }
    }
}
