//! Turns lines of input into records, and warns about those that look wrong.

use super::args::{InputFormat, ProduceArgs};
use super::record::InputRecord;
use super::{hints, kcat};
use crate::input::InputLine;
use crate::output;

/// How many lines without a separator get an individual warning.
const WITHOUT_KEY_NAMED: u64 = 5;

/// Parses lines in the format that the flags select.
pub struct LineParser<'a> {
    args: &'a ProduceArgs,
    has_value_schema: bool,
    without_key: u64,
    checks_encoding: bool,
    /// Until the second line shows whether it is a header.
    first_line: Vec<u8>,
}

impl<'a> LineParser<'a> {
    /// Creates a parser. With a value schema, values are JSON.
    pub fn new(args: &'a ProduceArgs, has_value_schema: bool) -> Self {
        Self { args, has_value_schema, without_key: 0, checks_encoding: !args.raw, first_line: Vec::new() }
    }

    /// Returns the line's record, if it has one.
    pub fn parse(&mut self, line: &InputLine) -> anyhow::Result<Option<InputRecord>> {
        let (args, is_json) = (self.args, self.args.has_whole_records());
        // A blank line in JSON Lines is not a record, unless it stands for a tombstone.
        let is_blank = line.bytes.trim_ascii().is_empty() && !(args.null_when_empty && line.bytes.is_empty());
        if is_blank && (is_json || self.has_value_schema) {
            return Ok(None);
        }
        match args.format {
            Some(InputFormat::Json) => return InputRecord::from_json(&line.bytes).map(Some),
            Some(InputFormat::Kcat) => return kcat::parse(&line.bytes).map(Some),
            None if !args.cluster.is_kafka_script => self.suggest_format(line),
            _ => {}
        }
        let (key, value) = match &args.key_separator {
            Some(separator) => split(&line.bytes, &separator.0),
            None => (None, &line.bytes[..]),
        };
        if args.cluster.is_kafka_script && args.key_separator.is_some() && key.is_none() {
            anyhow::bail!(
                "no key separator found: parse.key=true needs key.separator (default: a tab) in each line"
            );
        }
        self.warn(line, key.is_some());
        Ok(Some(args.record(key, value.to_vec())))
    }

    fn suggest_format(&mut self, InputLine { number, bytes }: &InputLine) {
        let hint = match number {
            1 => {
                if bytes.len() <= hints::HEADER_BYTES_MAX && self.args.key_separator.is_none() {
                    self.first_line.clone_from(bytes);
                }
                hints::of_first_line(bytes)
            }
            2 => hints::of_first_lines(&self.first_line, bytes),
            _ => None,
        };
        if let Some((what, format)) = hint {
            output::warning(&format!(
                "line 1 looks like {what}, and is sent as text; to send the records that it describes, use --format \
                 {format}, or confirm with --format lines"
            ));
        }
    }

    fn warn(&mut self, InputLine { number, bytes }: &InputLine, has_key: bool) {
        if self.checks_encoding && std::str::from_utf8(bytes).is_err() {
            self.checks_encoding = false;
            output::warning(&format!(
                "line {number} is not UTF-8 and is sent unchanged; if this is Windows text, convert it \
                 first, for example with `iconv -f CP1252 -t UTF-8`"
            ));
        }
        if !has_key && self.args.key_separator.is_some() {
            self.without_key += 1;
            if self.without_key <= WITHOUT_KEY_NAMED {
                output::warning(&format!(
                    "line {number} has no separator (--key-separator) and is sent without a key"
                ));
            }
        }
    }

    /// Prints the total of lines without a separator, if some were not reported individually.
    pub fn finish(&self) {
        if self.without_key > WITHOUT_KEY_NAMED {
            output::warning(&format!(
                "{} lines had no separator and were sent without a key",
                self.without_key
            ));
        }
    }
}

/// Splits a line into key and value at the first separator.
pub fn split<'a>(line: &'a [u8], separator: &[u8]) -> (Option<&'a [u8]>, &'a [u8]) {
    let at = line.windows(separator.len().max(1)).position(|window| window == separator);
    match at.and_then(|at| line.split_at_checked(at)) {
        Some((key, rest)) => (Some(key), rest.get(separator.len()..).unwrap_or_default()),
        None => (None, line),
    }
}

#[cfg(test)]
mod tests {
    use super::split;

    #[test]
    fn keys_are_split_off() {
        assert_eq!(split(b"a:b:c", b":"), (Some(&b"a"[..]), &b"b:c"[..]));
        assert_eq!(split(b"a::b", b"::"), (Some(&b"a"[..]), &b"b"[..]));
        assert_eq!(split(b":b", b":"), (Some(&b""[..]), &b"b"[..]));
        assert_eq!(split(b"ab", b":"), (None, &b"ab"[..]));
    }
}
