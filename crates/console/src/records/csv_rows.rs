//! Writes records as CSV rows that are safe to open in a spreadsheet.

use std::borrow::Cow;

use chronik_client::json_headers;
use csv::{QuoteStyle, Terminator, WriterBuilder};
use serde_json::Value;

use crate::values::{hexadecimal, utc};

/// Makes spreadsheets read the file as UTF-8.
const BYTE_ORDER_MARK: &str = "\u{feff}";

/// Characters that start a formula, also in their full-width forms.
const FORMULA: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];

/// The columns that every row begins with, and those that follow unless others are chosen.
const FIRST_COLUMNS: [&str; 4] = ["partition", "offset", "time (UTC)", "key"];
const DEFAULT_COLUMNS: [&str; 2] = ["value", "headers"];

/// The content of a cell, which no spreadsheet evaluates.
#[derive(Default)]
pub(super) struct CsvCell<'a>(Cow<'a, str>);

impl<'a> CsvCell<'a> {
    pub(super) fn text(text: impl Into<Cow<'a, str>>) -> Self {
        let text = text.into();
        let is_formula = text.starts_with(['\t', '\r', '\n']) || text.trim_start().starts_with(FORMULA);
        Self(if is_formula { format!("'{text}").into() } else { text })
    }

    /// Returns text as it is, and binary data in hexadecimal.
    pub(super) fn bytes(bytes: &'a [u8]) -> Self {
        let is_binary = |c: char| c < ' ' && !matches!(c, '\t' | '\r' | '\n');
        match str::from_utf8(bytes) {
            Ok(text) if !text.contains(is_binary) => Self::text(text),
            _ => Self::text(format!("0x{}", hexadecimal(bytes))),
        }
    }

    /// Returns a string without its quotes. A negative number is no formula, so it stays a number.
    pub(super) fn json(json: &'a Value) -> Self {
        match json {
            Value::String(text) => Self::text(text),
            Value::Number(number) => Self(number.as_str().into()),
            other => Self::text(other.to_string()),
        }
    }

    pub(super) fn headers<'h>(headers: impl Iterator<Item = (&'h [u8], Option<&'h [u8]>)>) -> Self {
        let mut headers = headers.peekable();
        let json = headers.peek().is_some().then(|| serde_json::to_string(&json_headers(headers)));
        Self::text(json.and_then(Result::ok).unwrap_or_default())
    }
}

/// Returns the first line of a file. Without `columns`, rows have the value and the headers.
pub(super) fn header(columns: &[String]) -> Vec<u8> {
    let defaults = DEFAULT_COLUMNS.into_iter().filter(|_| columns.is_empty());
    let names = FIRST_COLUMNS.into_iter().chain(defaults).chain(columns.iter().map(String::as_str));
    let mut line = BYTE_ORDER_MARK.as_bytes().to_vec();
    write(&mut line, names.map(CsvCell::text));
    line
}

/// Appends the row of the record with this partition, offset and timestamp. Its `cells` begin with the key.
pub(super) fn write_record<'a>(
    file: &mut Vec<u8>,
    (partition, offset, timestamp): (i32, i64, i64),
    cells: impl IntoIterator<Item = CsvCell<'a>>,
) {
    let time = utc(timestamp).unwrap_or_else(|| timestamp.to_string());
    let place = [partition.to_string(), offset.to_string(), time].map(|text| CsvCell(text.into()));
    write(file, place.into_iter().chain(cells));
}

/// Appends a row.
pub(super) fn write<'a>(file: &mut Vec<u8>, cells: impl IntoIterator<Item = CsvCell<'a>>) {
    let mut builder = WriterBuilder::new();
    builder.quote_style(QuoteStyle::Always).terminator(Terminator::CRLF).buffer_capacity(256);
    let mut writer = builder.from_writer(file);
    // A `Vec` accepts every write, and dropping the writer flushes it.
    let _ = writer.write_record(cells.into_iter().map(|cell| cell.0.into_owned()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_stays_text_and_numbers_stay_numbers() {
        let (number, text) = (Value::from(-1), Value::from("-1"));
        for (cell, written) in [
            (CsvCell::bytes(b"plain = \"1\",\n"), "plain = \"\"1\"\",\n"),
            (CsvCell::bytes(b"=1+1"), "'=1+1"),
            (CsvCell::bytes(b"+49"), "'+49"),
            (CsvCell::bytes(b" @SUM(1)"), "' @SUM(1)"),
            (CsvCell::bytes(b"\t1"), "'\t1"),
            (CsvCell::text("＝1"), "'＝1"),
            (CsvCell::bytes(b"\xff"), "0xff"),
            (CsvCell::bytes(b"\x08*"), "0x082a"),
            (CsvCell::json(&number), "-1"),
            (CsvCell::json(&text), "'-1"),
        ] {
            let mut file = Vec::new();
            write_record(&mut file, (0, 7, 1_500), [cell]);
            let expected = format!("\"0\",\"7\",\"1970-01-01 00:00:01.5Z\",\"{written}\"\r\n");
            assert_eq!(String::from_utf8(file).unwrap(), expected);
        }
        assert!(header(&["=a".to_owned()]).ends_with(b"\"key\",\"'=a\"\r\n"));
    }
}
