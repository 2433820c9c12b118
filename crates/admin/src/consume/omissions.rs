//! Explains why the output has fewer records than the flags select.

use chronik_client::{TopicPartition, TopicReader};
use chronik_status::count;

use super::args::ConsumeArgs;
use super::bound::RangeBound;
use super::range::ReadRange;
use crate::output;

/// Warns about each partition that starts after the offset of `--from`.
pub fn warn_of_deleted<'a>(args: &ConsumeArgs, starts: impl Iterator<Item = (&'a TopicPartition, &'a i64)>) {
    let RangeBound::Offset(offset) = args.start() else { return };
    for ((topic, index), start) in starts.filter(|(_, start)| **start > offset) {
        output::warning(&format!(
            "offset {offset} of {topic}-{index} was deleted; the partition starts at offset {start}"
        ));
    }
}

/// Warns about each partition that finished readers left before the end that it had when the command started.
pub fn warn_of_open_transactions(args: &ConsumeArgs, range: &ReadRange, readers: &[TopicReader]) {
    for reader in readers {
        let topic = reader.topic();
        let positions = match args.until {
            // This bound is the last stable offset, so reaching it does not make the output complete.
            Some(RangeBound::Latest) => reader.positions().clone(),
            _ => reader.active().collect(),
        };
        for (index, position) in positions {
            if range.high_watermarks.get(&(topic.to_owned(), index)).is_some_and(|end| position < *end) {
                output::warning(&format!(
                    "an open transaction blocks the records of {topic}-{index} from offset {position}; run the \
                     command again when it ends, or add --uncommitted. `chronik transaction list --open` shows it"
                ));
            }
        }
    }
}

/// Reports if the offsets of `--from -N` had fewer records. The readers must have started at that position.
pub fn note_gaps(args: &ConsumeArgs, range: &ReadRange, readers: &[TopicReader], records: u64) {
    let RangeBound::Last(last) = args.start() else { return };
    let mut offsets = 0u64;
    for reader in readers {
        for (index, position) in reader.positions() {
            let start = range.starts.get(&(reader.topic().to_owned(), *index)).unwrap_or(position);
            offsets = offsets.saturating_add(position.abs_diff(*start).min(last.unsigned_abs()));
        }
    }
    if records < offsets {
        output::note(&format!(
            "--from -{last} found {} in {}: transaction markers, aborted records and compacted records also \
             take offsets; a larger number starts earlier",
            count(records, "record", "records"),
            count(offsets, "offset", "offsets")
        ));
    }
}
