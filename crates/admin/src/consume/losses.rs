//! Warns about records that `chronik produce` would not restore from lines of plain text.

use chronik_base::text;

use super::format::RecordFields;
use crate::{output, produce};

/// Names the first record with each kind of loss.
pub struct LossWarnings<'a> {
    /// Without a separator, only values are requested, so keys and headers do not count as lost.
    separator: Option<&'a [u8]>,
    reported: Vec<&'static str>,
}

impl<'a> LossWarnings<'a> {
    /// Creates the check for lines with this key separator.
    pub fn new(separator: Option<&'a [u8]>) -> Self {
        Self { separator, reported: Vec::new() }
    }

    /// Checks a record against its printed line.
    pub fn check(&mut self, fields: &RecordFields<'_>, line: &[u8]) {
        let RecordFields { topic, partition, record, key, value, null, .. } = *fields;
        let (content, has_keys) = (line.strip_suffix(b"\n").unwrap_or(line), self.separator.is_some());
        let is_key_cut =
            key.is_some() && self.separator.is_some_and(|text| produce::split(content, text).0 != key);
        for (is_lost, loss) in [
            (is_key_cut, "has the separator in its key"),
            (content.contains(&b'\n'), "contains a line break, so it prints as several lines"),
            (
                text::line(line).len() < content.len(),
                "starts with a byte-order mark or ends with a carriage return",
            ),
            (value.is_none() && null.is_none(), "is a tombstone, which prints like an empty value"),
            (has_keys && key.is_none() && null.is_none(), "has no key, which prints like an empty key"),
            (has_keys && !record.headers.is_empty(), "has headers, which are not printed"),
        ] {
            if is_lost && !self.reported.contains(&loss) {
                self.reported.push(loss);
                output::warning(&format!(
                    "offset {} of {topic}-{partition} {loss}; for an exact copy, use --format json with both consume \
                     and produce",
                    record.offset
                ));
            }
        }
    }
}
