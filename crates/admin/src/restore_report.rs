//! The table of restored partitions.

use chronik_status::{RestoredPartition, RestoredRecords, count};

use crate::output;

/// Maximum number of partitions in the text output. `--json` lists all.
const LISTED_MAX: usize = 200;

/// Prints the partitions, starting with those that have lost records.
pub fn print(partitions: &[RestoredPartition]) {
    // Most partitions of the committed offsets are empty.
    let is_listed = |one: &&RestoredPartition| {
        one.topic != "__consumer_offsets" || one.next_offset > 0 || one.cause.is_some()
    };
    let mut listed: Vec<_> = partitions.iter().filter(is_listed).collect();
    listed.sort_by_key(|one| one.cause.is_none());
    let rows = listed.iter().take(LISTED_MAX).map(|one| {
        let mut note = match one.records {
            RestoredRecords::Complete => "complete",
            RestoredRecords::Partial => "partial",
            RestoredRecords::NotTiered => "none: the topic is not tiered",
            RestoredRecords::Missing => "none",
        }
        .to_owned();
        note.extend(one.cause.as_ref().map(|cause| format!(": {cause}")));
        if one.aborted_transactions > 0 {
            note += &format!(
                "; {} aborted",
                count(one.aborted_transactions, "open transaction", "open transactions")
            );
        }
        let [start, end, next] =
            [one.start_offset, one.end_offset, one.next_offset].map(|offset| offset.to_string());
        [one.topic.clone(), one.partition.to_string(), start, end, next, note]
    });
    output::table(["TOPIC", "PARTITION", "START", "END", "NEXT OFFSET", "RECORDS"], rows);
    if listed.len() > LISTED_MAX {
        output::line(&format!("and {} more; --json lists all", listed.len() - LISTED_MAX));
    }
}

/// Warns if any partition lacks records.
pub fn warn(partitions: &[RestoredPartition]) {
    let lacks_records = |one: &&RestoredPartition| {
        one.cause.is_some() || (one.records != RestoredRecords::Complete && one.next_offset > 0)
    };
    if let incomplete @ 1.. = partitions.iter().filter(lacks_records).count() as u64 {
        output::warning(&format!(
            "{} records that the source had",
            count(incomplete, "partition lacks", "partitions lack")
        ));
    }
}
