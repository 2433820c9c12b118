//! Reads CSV and TSV. The first row names the columns, and each further row becomes a JSON object.

use std::collections::HashSet;
use std::io::{self, BufRead, Cursor, Read};

use anyhow::{Context, anyhow, bail, ensure};
use chronik_base::text::{TextEncoding, TextError};
use chronik_schemas::{FieldForm, FieldForms, parse_value};
use serde_json::Value;

use super::quotes::QuoteCheck;
use super::record::InputRecord;
use crate::input::InputLimit;
use crate::output::{self, printable};

pub(super) const SEPARATORS: [u8; 4] = *b",;\t|";
const COLUMNS_MAX: usize = 10_000;

/// How to read a table.
pub(super) struct TableOptions {
    /// By default, the one that the header has.
    pub(super) separator: Option<u8>,
    pub(super) has_quotes: bool,
    pub(super) key_column: Option<String>,
    pub(super) json_columns: Vec<String>,
    /// Whether an empty cell of text is null too.
    pub(super) is_empty_null: bool,
    /// The fields of the value's schema, if there is one.
    pub(super) fields: Option<FieldForms>,
}

/// How a column's cells become JSON.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CellType {
    Text,
    /// From `--json-columns`.
    Json,
    /// JSON if it is valid, and otherwise a string for the schema to judge, such as a date.
    Typed,
    /// Only the key has it.
    Omitted,
    /// It must be empty, as after a trailing separator.
    Unnamed,
}

struct TableColumn {
    name: String,
    /// The name as a JSON string.
    label: String,
    cells: CellType,
    form: FieldForm,
}

/// Passes each row to `emit` with its line number, for as long as that returns true.
pub(super) fn read(
    mut input: impl BufRead,
    options: &TableOptions,
    limit: &InputLimit,
    mut emit: impl FnMut(u64, InputRecord) -> bool,
) -> anyhow::Result<()> {
    let (mut start, mut limited) = (Vec::new(), input.by_ref().take(limit.bytes as u64));
    while let count @ 1..=2 = limited.read_until(b'\n', &mut start)?
        && start.iter().rev().take(count).all(|byte| b"\r\n".contains(byte))
    {}
    if let Some(encoding) = TextEncoding::unmarked(start.trim_ascii_end()) {
        return Err(TextError::Unmarked(encoding).into());
    }
    // Excel names the separator in such a line.
    let declared = match start.strip_suffix(b"\r\n").or(start.strip_suffix(b"\n")) {
        Some([b's', b'e', b'p', b'=', separator]) => Some(*separator),
        _ => None,
    };
    if declared.is_some() {
        start = b"\n".to_vec();
    }
    let known =
        options.separator.or(declared).map_or_else(|| separator_of(&start), |given| Ok(Some(given)))?;
    let separator = known.unwrap_or(b',');
    let checked = QuoteCheck::new(Cursor::new(start).chain(input), separator, options.has_quotes, limit);
    let mut builder = csv::ReaderBuilder::new();
    builder.delimiter(separator).quoting(options.has_quotes).has_headers(false).flexible(true);
    let (mut reader, mut row) = (builder.from_reader(checked), csv::ByteRecord::new());
    let (mut columns, mut key, mut empty_rows) = (Vec::new(), None, 0);
    while reader.read_byte_record(&mut row).map_err(io::Error::from)? {
        let line = reader.get_mut().next_row_line();
        let cells = row.iter().take(COLUMNS_MAX + 1).map(std::str::from_utf8).collect::<Result<Vec<_>, _>>();
        let cells = cells.map_err(|_| anyhow!("line {line}: {}", TextError::NotUtf8))?;
        let is_blank = if row.len() == 1 {
            columns.len() != 1 && row.as_slice().trim_ascii().is_empty()
        } else {
            row.as_slice().is_empty()
        };
        if is_blank {
            empty_rows += 1;
        } else if columns.is_empty() {
            if let [name] = cells[..]
                && name.bytes().any(|byte| SEPARATORS.contains(&byte))
            {
                output::warning(&format!(
                    "the header has only the column {}; if its separator is not '{}', set --column-separator",
                    shown(name),
                    separator.escape_ascii()
                ));
            }
            columns = header(&cells, options).with_context(|| format!("the header in line {line}"))?;
            key = columns.iter().position(|column| Some(&column.name) == options.key_column.as_ref());
        } else if known.is_none()
            && row.len() == 1
            && row.as_slice().iter().any(|byte| b";\t|".contains(byte))
        {
            bail!(
                "line {line} seems to have more columns than the header: remove any title above the header, or confirm \
                 with --column-separator ,"
            );
        } else {
            let value =
                object(&columns, &cells, options, separator).with_context(|| format!("line {line}"))?;
            let key = key.and_then(|at| cells.get(at)).filter(|cell| !cell.is_empty());
            let (key, value) = (key.map(|cell| cell.as_bytes().to_vec()), Some(value.into_bytes()));
            if !emit(line, InputRecord { key, value, ..InputRecord::default() }) {
                break;
            }
        }
    }
    if empty_rows > 0 {
        output::note(&format!("skipped {}", chronik_status::count(empty_rows, "empty row", "empty rows")));
    }
    Ok(())
}

fn separator_of(start: &[u8]) -> anyhow::Result<Option<u8>> {
    let unquoted = start.split(|byte| *byte == b'"').step_by(2).flatten();
    let is_line_end = |byte: &&u8| b"\r\n".contains(byte);
    let header: HashSet<&u8> =
        unquoted.skip_while(is_line_end).take_while(|byte| !is_line_end(byte)).collect();
    match Vec::from_iter(SEPARATORS.into_iter().filter(|separator| header.contains(separator)))[..] {
        [] => Ok(None),
        [separator] => Ok(Some(separator)),
        [one, other, ..] => bail!(
            "the header has both '{}' and '{}': name the separator with --column-separator",
            one.escape_ascii(),
            other.escape_ascii()
        ),
    }
}

fn header(names: &[&str], options: &TableOptions) -> anyhow::Result<Vec<TableColumn>> {
    ensure!(names.len() <= COLUMNS_MAX, "it has more than {COLUMNS_MAX} columns");
    let mut seen = HashSet::new();
    if let Some(name) = names.iter().find(|name| !name.is_empty() && !seen.insert(**name)) {
        bail!("two columns are named {}: the first row must have a distinct name for each", shown(name));
    }
    let mut flagged = options.json_columns.iter().chain(&options.key_column);
    if let Some(name) = flagged.find(|name| !seen.contains(name.as_str())) {
        let known = Vec::from_iter(names.iter().map(|name| shown(name)));
        bail!("it has no column {}, only {}", shown(name), chronik_status::names(&known, 0));
    }
    let column = |name: &str| {
        let form = match &options.fields {
            Some(fields) => fields.get(name).copied(),
            None => Some(FieldForm { is_text: true, is_nullable: true, ..FieldForm::default() }),
        };
        let cells = match form {
            _ if name.is_empty() => CellType::Unnamed,
            _ if options.json_columns.iter().any(|json| json == name) => CellType::Json,
            None if options.key_column.as_deref() == Some(name) => CellType::Omitted,
            Some(FieldForm { is_text: false, .. }) => CellType::Typed,
            _ => CellType::Text,
        };
        TableColumn {
            name: name.to_owned(),
            label: Value::from(name).to_string(),
            cells,
            form: form.unwrap_or_default(),
        }
    };
    Ok(names.iter().map(|name| column(name)).collect())
}

fn object(
    columns: &[TableColumn],
    cells: &[&str],
    options: &TableOptions,
    separator: u8,
) -> anyhow::Result<String> {
    ensure!(
        cells.len() == columns.len(),
        "it has {}, but the header has {}: quote a value that contains the separator, and remove any title above the \
         header",
        chronik_status::count(cells.len() as u64, "column", "columns"),
        columns.len()
    );
    let mut members = Vec::new();
    for (number, (column, cell)) in (1..).zip(columns.iter().zip(cells)) {
        let text = || Value::from(*cell).to_string();
        let json = match column.cells {
            CellType::Unnamed if !cell.is_empty() => {
                bail!("column {number} has a value, but no name in the header: name it there, or remove it")
            }
            CellType::Unnamed | CellType::Omitted => continue,
            CellType::Text if !(cell.is_empty() && options.is_empty_null) => text(),
            _ if cell.is_empty() && column.form.is_nullable => "null".to_owned(),
            _ if cell.is_empty() => continue,
            // Spreadsheets write these in capitals.
            _ if ["true", "false"].iter().any(|word| cell.eq_ignore_ascii_case(word)) => {
                cell.to_ascii_lowercase()
            }
            CellType::Typed if let Some(doubt) = doubt_about(cell.trim_ascii(), column.form, separator) => {
                bail!(
                    "{} in column {} {doubt}, or confirm that it is a JSON number with --json-columns",
                    shown(cell),
                    shown(&column.name)
                )
            }
            _ if parse_value(cell.as_bytes()).is_ok() => cell.trim_ascii().to_owned(),
            CellType::Json => bail!(
                "{} in column {} is not JSON: correct it, or remove the column from --json-columns",
                shown(cell),
                shown(&column.name)
            ),
            _ => text(),
        };
        members.push(format!("{}:{json}", column.label));
    }
    Ok(format!("{{{}}}", members.join(",")))
}

/// Returns why a spreadsheet may have meant something else by a number, and what to write instead.
fn doubt_about(cell: &str, form: FieldForm, separator: u8) -> Option<&'static str> {
    let digits = cell.strip_prefix('-').unwrap_or(cell);
    if !digits.starts_with(|c: char| c.is_ascii_digit()) || digits.parse::<f64>().is_err() {
        return None;
    }
    let has_exponent = digits.contains(['e', 'E']);
    let is_grouped = digits
        .split_once('.')
        .is_some_and(|(high, low)| high.len() <= 3 && high != "0" && low.len() == 3 && !has_exponent);
    if form.is_date {
        Some("would count as days since 1970: write a date such as 2026-01-31")
    } else if form.is_integer && has_exponent {
        Some("may be a rounded integer: export it with all its digits")
    } else if is_grouped && (form.is_integer || separator == b';') {
        // Spreadsheets use semicolons where the decimal separator is a comma.
        Some("may have a thousands separator: export it without one")
    } else {
        None
    }
}

fn shown(text: &str) -> String {
    format!("\"{:.80}\"", printable(text))
}

#[cfg(test)]
mod tests {
    use chronik_schemas::{ParsedSchema, SchemaType};

    use super::*;

    fn options() -> TableOptions {
        let (separator, key_column, json_columns, fields) = Default::default();
        TableOptions { separator, has_quotes: true, key_column, json_columns, is_empty_null: false, fields }
    }

    /// Returns `LINE KEY VALUE` for each row, and then any error.
    fn rows(input: &str, options: &TableOptions) -> Vec<String> {
        let (mut rows, limit) = (Vec::new(), InputLimit { bytes: 100, remedy: String::new() });
        let result = read(input.as_bytes(), options, &limit, |line, record| {
            let [key, value] =
                [record.key, record.value].map(|part| part.map(|bytes| String::from_utf8(bytes).unwrap()));
            rows.push(format!("{line} {} {}", key.unwrap_or("-".into()), value.unwrap()));
            true
        });
        rows.extend(result.err().map(|error| format!("{error:#}")));
        rows
    }

    #[test]
    fn cells_stay_text_in_any_dialect() {
        for separator in [",", ";", "\t", "|"] {
            for end in ["\n", "\r\n", "\r"] {
                let input = ["zip,note,", "007,\"a\r\n\"\"b\"\"\",", "", ",,", "1e5,5\" disk,"].join(end);
                let expected =
                    [r#"2 - {"zip":"007","note":"a\r\n\"b\""}"#, r#"6 - {"zip":"1e5","note":"5\" disk"}"#];
                assert_eq!(
                    rows(&input.replace(',', separator), &options()),
                    expected,
                    "{separator:?} {end:?}"
                );
            }
        }
        assert_eq!(rows("sep=;\r\na,b;c\r\n1,5;2\r\n", &options()), [r#"3 - {"a,b":"1,5","c":"2"}"#]);
        assert_eq!(rows("\r\n\na;b\n  \n1;2", &options()), [r#"5 - {"a":"1","b":"2"}"#]);
        assert_eq!(rows("a\n\"\"\n", &options()), [r#"2 - {"a":""}"#]);
        let literal = TableOptions { has_quotes: false, ..options() };
        assert_eq!(rows("a\tb\n\"x\" y\t\"\n", &literal), [r#"2 - {"a":"\"x\" y","b":"\""}"#]);
    }

    #[test]
    fn flags_and_schemas_choose_the_types() {
        let input = "id,n,ok,day,note\n007,1.50,TRUE,2026-01-31,\n,,,,\n,,,,x\n";
        let (key_column, json_columns) = (Some("id".to_owned()), vec!["n".to_owned(), "ok".to_owned()]);
        let flags = TableOptions { key_column, json_columns, ..options() };
        assert_eq!(
            rows(input, &flags),
            [
                r#"2 007 {"id":"007","n":1.50,"ok":true,"day":"2026-01-31","note":""}"#,
                r#"4 - {"id":"","n":null,"ok":null,"day":"","note":"x"}"#
            ]
        );
        let schema = r#"{"type":"record","name":"R","fields":[{"name":"n","type":["null","double"]},
            {"name":"ok","type":"boolean"},{"name":"day","type":"int"},{"name":"note","type":["null","string"]}]}"#;
        let fields = Some(ParsedSchema::parse(SchemaType::Avro, schema, &[]).unwrap().field_forms());
        let typed = TableOptions { json_columns: Vec::new(), is_empty_null: true, fields, ..flags };
        assert_eq!(
            rows(input, &typed),
            [r#"2 007 {"n":1.50,"ok":true,"day":"2026-01-31","note":null}"#, r#"4 - {"n":null,"note":"x"}"#]
        );
    }

    #[test]
    fn numbers_that_a_spreadsheet_may_have_changed_are_rejected() {
        let avro = r#"{"type":"record","name":"R","fields":[{"name":"n","type":["null","long"]},{"name":"x","type":"double"},
            {"name":"day","type":{"type":"int","logicalType":"date"}}]}"#;
        let protobuf = r#"syntax = "proto3"; message R { int64 n = 1; double x = 2; }"#;
        let first_row = |kind, schema, input: &str, json_columns: &[&str]| {
            let fields = Some(ParsedSchema::parse(kind, schema, &[]).unwrap().field_forms());
            let json_columns = json_columns.iter().map(|name| (*name).to_owned()).collect();
            rows(input, &TableOptions { fields, json_columns, ..options() }).remove(0)
        };
        for (kind, schema) in [(SchemaType::Avro, avro), (SchemaType::Protobuf, protobuf)] {
            for (input, expected) in [
                ("n,x\n12.000,1", "thousands separator"),
                ("n;x\n1;-1.500", "thousands separator"),
                ("n,x\n1.23457E+15,1", "rounded integer"),
                ("n,x\n3.0,1.500", r#"{"n":3.0,"x":1.500}"#),
                ("n;x\n1;1.2E+15", r#"{"n":1,"x":1.2E+15}"#),
                ("n;x\n1;0.125", r#"{"n":1,"x":0.125}"#),
            ] {
                assert!(first_row(kind, schema, input, &[]).contains(expected), "{kind:?} {input}");
            }
        }
        assert!(first_row(SchemaType::Avro, avro, "day\n46053", &[]).contains("days since 1970"));
        assert!(first_row(SchemaType::Avro, avro, "day\n20484", &["day"]).ends_with(r#"{"day":20484}"#));
    }

    #[test]
    fn a_doubtful_row_stops_the_input_after_the_earlier_ones() {
        let json = TableOptions { json_columns: vec!["a".to_owned()], ..options() };
        for (input, sent, expected) in [
            ("a,b\n1,2\n1,2,3\n", 1, "line 3: it has 3 columns, but the header has 2"),
            ("a,b\n1,2\n1,\"open\n3,4\n", 1, "line 3: a quoted value does not end"),
            ("a,b\n1,2\n1,\"x\"y\n", 1, "line 3: text follows a closing quote"),
            ("a,\n1,2\n", 0, "line 2: column 2 has a value, but no name"),
            ("a,b\n007,2\n", 0, "line 2: \"007\" in column \"a\" is not JSON"),
            ("a,a\n", 0, "two columns are named \"a\""),
            ("x,y\n", 0, "it has no column \"a\", only \"x\", \"y\""),
            ("a\nb;c\n", 0, "line 2 seems to have more columns"),
            ("a,b;c\n", 0, "--column-separator"),
            ("a\0,\0b\0\n\0", 0, "UTF-16"),
            (&format!("a\n1\n\"{}\"\n", "x\n".repeat(60)), 1, "line 3 exceeds 100 bytes"),
        ] {
            let found = rows(input, &json);
            assert!(found.len() == sent + 1 && found[sent].contains(expected), "{input:?}: {found:?}");
        }
    }
}
