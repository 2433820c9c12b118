//! Record selections such as `0:10-59,70;1:3`: partition 0 from offset 10 to 59, and so on. With these, a download
//! matches its page even if more records have arrived.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use chronik_http::ApiError;

use crate::form::bad;

/// The maximum number of records on a page, and so in a selection.
pub(super) const RECORDS_MAX: usize = 500;

/// A set of offsets per partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct RecordSelection(BTreeMap<i32, BTreeSet<i64>>);

impl RecordSelection {
    /// Adds records, each given by its partition and offset.
    pub(super) fn extend(&mut self, records: impl IntoIterator<Item = (i32, i64)>) {
        for (partition, offset) in records {
            self.0.entry(partition).or_default().insert(offset);
        }
    }

    pub(super) fn offsets(&self) -> &BTreeMap<i32, BTreeSet<i64>> {
        &self.0
    }

    pub(super) fn count(&self) -> usize {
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
                while let Some(next) = offsets.next_if(|next| *next - 1 == last) {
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
