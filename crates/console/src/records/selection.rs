//! Record selections such as `0:10-59,70;1:3`: partition 0 from offset 10 to 59, and so on. With these, a download
//! matches its page even if more records have arrived.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use chronik_client::{Client, ReadOptions};
use chronik_http::ApiError;
use chronik_status::bytes;

use super::find::{PageRecord, RECORDS_MAX};
use crate::form::bad;
use crate::page::PageError;

/// The maximum record bytes in one file: 32 MiB.
pub(super) const BYTES_MAX: usize = 32 << 20;

/// The overhead charged per header, in bytes. Empty headers take memory too.
const HEADER_BYTES: usize = 64;

/// A set of offsets per partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct RecordSelection(BTreeMap<i32, BTreeSet<i64>>);

impl RecordSelection {
    pub(super) fn of<'a>(records: impl IntoIterator<Item = &'a PageRecord>) -> Self {
        let mut selection = BTreeMap::<i32, BTreeSet<i64>>::new();
        for record in records {
            selection.entry(record.partition).or_default().insert(record.offset);
        }
        Self(selection)
    }

    fn count(&self) -> usize {
        self.0.values().map(BTreeSet::len).sum()
    }
}

impl fmt::Display for RecordSelection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (partition, offsets)) in self.0.iter().enumerate() {
            write!(f, "{}{partition}:", if at > 0 { ";" } else { "" })?;
            let mut offsets = offsets.iter().copied().peekable();
            let mut separator = "";
            while let Some(first) = offsets.next() {
                let mut last = first;
                while let Some(next) = offsets.next_if(|next| *next == last + 1) {
                    last = next;
                }
                write!(f, "{separator}{first}")?;
                if last > first {
                    write!(f, "-{last}")?;
                }
                separator = ",";
            }
        }
        Ok(())
    }
}

impl FromStr for RecordSelection {
    type Err = ApiError;

    fn from_str(text: &str) -> Result<Self, ApiError> {
        let wrong =
            || bad(format!("invalid record selection {text:?}: expected a list such as 0:10-59,70;1:3"));
        let mut selection = Self::default();
        for one in text.split(';') {
            let (partition, offsets) = one.split_once(':').ok_or_else(wrong)?;
            let partition: i32 = partition.parse().map_err(|_| wrong())?;
            for range in offsets.split(',') {
                let (first, last) = range.split_once('-').unwrap_or((range, range));
                let (first, last): (i64, i64) =
                    (first.parse().map_err(|_| wrong())?, last.parse().map_err(|_| wrong())?);
                let room = RECORDS_MAX - selection.count();
                if last < first || last - first >= room as i64 {
                    return Err(bad(format!("{text:?} must select between 1 and {RECORDS_MAX} records")));
                }
                selection.0.entry(partition).or_default().extend(first..=last);
            }
        }
        Ok(selection)
    }
}

/// Reads these records in full, oldest first. Fails if they exceed `bytes_max`.
pub(super) async fn read(
    client: &Client,
    topic: &str,
    selection: &RecordSelection,
    bytes_max: usize,
) -> Result<Vec<PageRecord>, PageError> {
    let (mut left, mut found, mut size) = (selection.0.clone(), Vec::new(), 0);
    while !left.is_empty() {
        let firsts = left.iter().filter_map(|(partition, offsets)| Some((*partition, *offsets.first()?)));
        let options =
            ReadOptions { max_wait: Duration::ZERO, partition_max_bytes: 1 << 20, ..ReadOptions::default() };
        let mut reader = client.read(topic, firsts.collect(), options);
        let visited = reader
            .poll(|partition, record| {
                if left.get(&partition).is_some_and(|offsets| offsets.contains(&record.offset)) {
                    size += record.encoded_size() + HEADER_BYTES * record.headers.len();
                    if size <= bytes_max {
                        found.push(PageRecord::whole(partition, record));
                    }
                }
                size <= bytes_max
            })
            .await?;
        if size > bytes_max {
            let limit = bytes(bytes_max as u64);
            return Err(
                bad(format!("these records exceed {limit}: select fewer, or use `chronik consume`")).into()
            );
        }
        for (partition, next) in reader.positions() {
            if let Some(offsets) = left.get_mut(partition) {
                *offsets = offsets.split_off(next);
            }
        }
        left.retain(|_, offsets| !offsets.is_empty());
        if visited == 0 {
            break;
        }
    }
    if found.len() < selection.count() {
        let gone = selection.count() - found.len();
        return Err(bad(format!("{gone} of these records no longer exist: reload the page")).into());
    }
    found.sort_by_key(|record| (record.timestamp, record.partition, record.offset));
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_selections_round_trip() {
        for text in ["0:10-59,70;1:3", "7:0", "0:1,3,5-6"] {
            assert_eq!(
                text.parse::<RecordSelection>().map(|selection| selection.to_string()),
                Ok(text.to_owned())
            );
        }
        let many = format!("0:0-{}", RECORDS_MAX - 1);
        assert_eq!(many.parse::<RecordSelection>().map(|selection| selection.count()), Ok(RECORDS_MAX));
        let too_many = format!("0:0-{RECORDS_MAX}");
        for wrong in ["", "0", "0:", "a:1", "0:2-1", "0:-1", "0:1;", &too_many, "0:0-9223372036854775807"] {
            assert!(wrong.parse::<RecordSelection>().is_err(), "{wrong}");
        }
    }
}
