//! The editor's fields, and their conversion from and to a record's bytes. Nothing here uses the registry.

use std::fmt;
use std::str::FromStr;

use chronik_http::ApiError;
use chronik_records::RecordPart;
use chronik_schema_registry::Decoded;

use crate::form::{Form, bad};
use crate::values::{from_hexadecimal, hexadecimal, readable};

/// The maximum form size: a record of the default `message.max.bytes`, URL-encoded.
pub(super) const FORM_BYTES_MAX: usize = 4 << 20;

/// The maximum URL-encoded size of a copied field, so that the three fields fit a form.
pub(super) const FIELD_BYTES_MAX: usize = FORM_BYTES_MAX / 3 - 1024;

/// The maximum number of headers in the form.
const HEADERS_MAX: usize = 10_000;

/// A header's name and value.
pub(super) type RawHeader = (Vec<u8>, Option<Vec<u8>>);

/// The bytes of a record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct RawRecord {
    pub(super) key: Option<Vec<u8>>,
    pub(super) value: Option<Vec<u8>>,
    pub(super) headers: Vec<RawHeader>,
}

impl RawRecord {
    pub(super) fn part(&self, part: RecordPart) -> Option<&[u8]> {
        match part {
            RecordPart::Key => self.key.as_deref(),
            RecordPart::Value => self.value.as_deref(),
        }
    }
}

/// Returns the value of the header that names the schema of a key or value.
pub(super) fn schema_header(headers: &[RawHeader], part: RecordPart) -> Option<&[u8]> {
    headers.iter().rfind(|(name, _)| name == part.schema_header().as_bytes())?.1.as_deref()
}

/// A record's partition and offset: `0:10`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RecordAddress {
    pub(super) partition: i32,
    pub(super) offset: i64,
}

impl fmt::Display for RecordAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.partition, self.offset)
    }
}

impl FromStr for RecordAddress {
    type Err = ApiError;

    fn from_str(text: &str) -> Result<Self, ApiError> {
        let parsed = text.split_once(':').and_then(|(partition, offset)| {
            Some(Self { partition: partition.parse().ok()?, offset: offset.replace(',', "").parse().ok()? })
        });
        parsed
            .filter(|address| address.partition >= 0 && address.offset >= 0)
            .ok_or_else(|| bad(format!("invalid record {text:?}: expected PARTITION:OFFSET, such as 0:10")))
    }
}

/// How the text of a field becomes bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum FieldFormat {
    /// JSON for the topic's latest schema if it has one, or else text.
    #[default]
    Automatic,
    /// JSON, encoded with the schema that has this id.
    Schema(i32),
    /// UTF-8 with LF line endings.
    Text,
    /// UTF-8 with CRLF line endings.
    Crlf,
    /// Hexadecimal digits. Header names are text.
    Hex,
    /// Headers whose names and values have `%XX` escapes.
    Escaped,
    /// A key of zero bytes. In the other formats, a blank key is null.
    Empty,
    /// The bytes of the copied record, which the form cannot hold.
    Original,
}

impl FieldFormat {
    const NAMES: [(Self, &'static str); 7] = [
        (Self::Automatic, "auto"),
        (Self::Text, "text"),
        (Self::Crlf, "crlf"),
        (Self::Hex, "hex"),
        (Self::Escaped, "escaped"),
        (Self::Empty, "empty"),
        (Self::Original, "original"),
    ];

    /// Returns the value in a form.
    pub(super) fn name(self) -> String {
        match self {
            Self::Schema(id) => format!("schema:{id}"),
            _ => Self::NAMES.iter().filter(|(one, _)| *one == self).map(|(_, name)| *name).collect(),
        }
    }

    fn from_name(name: &str) -> Result<Self, ApiError> {
        let schema = name.strip_prefix("schema:").and_then(|id| id.parse().ok()).map(Self::Schema);
        let known = Self::NAMES.iter().find(|(_, known)| *known == name).map(|(format, _)| *format);
        schema
            .or(known)
            .ok_or_else(|| bad(format!("unknown format {name:?}: expected text, hex or schema:ID")))
    }
}

/// The key, the value or the headers in the editor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct DraftField {
    pub(super) format: FieldFormat,
    /// The text, with LF line endings.
    pub(super) text: String,
}

impl DraftField {
    fn new(format: FieldFormat, text: String) -> Self {
        Self { format, text }
    }

    /// Shows a key or value in the most readable format that keeps it.
    fn of_bytes(bytes: &[u8], decoded: Option<&Decoded>) -> Self {
        let json =
            decoded.map(|decoded| Self::new(FieldFormat::Schema(decoded.schema_id), indented(&decoded.json)));
        let text = std::str::from_utf8(bytes).unwrap_or_default().replace("\r\n", "\n");
        let plain = [FieldFormat::Text, FieldFormat::Crlf].map(|format| Self::new(format, text.clone()));
        let exact = plain
            .into_iter()
            .chain([Self::new(FieldFormat::Hex, hexadecimal(bytes))])
            .filter(|field| field.bytes().is_ok_and(|kept| kept == bytes));
        Self::first_that_fits(json.into_iter().chain(exact))
    }

    /// Shows headers in the most readable format that keeps them.
    fn of_headers(headers: &[RawHeader]) -> Self {
        let lines = |format, show: fn(&[u8]) -> String| {
            let line = |(name, value): &RawHeader| match value {
                Some(value) => format!("{}={}\n", show(name), show(value)),
                None => format!("{}\n", show(name)),
            };
            Self::new(format, headers.iter().map(line).collect())
        };
        let fields = [
            lines(FieldFormat::Text, |bytes| String::from_utf8_lossy(bytes).into_owned()),
            lines(FieldFormat::Escaped, escaped),
        ];
        Self::first_that_fits(
            fields.into_iter().filter(|field| field.headers().is_ok_and(|kept| kept == headers)),
        )
    }

    fn first_that_fits(mut fields: impl Iterator<Item = Self>) -> Self {
        fields.find(Self::fits_a_form).unwrap_or(Self::new(FieldFormat::Original, String::new()))
    }

    /// Returns whether the text survives a round trip through a browser, within the size limit.
    pub(super) fn fits_a_form(&self) -> bool {
        let sent_bytes = |byte: u8| match byte {
            b'\n' => "%0D%0A".len(),
            _ if byte.is_ascii_alphanumeric() || byte == b' ' => 1,
            _ => "%00".len(),
        };
        self.text.chars().all(|c| !c.is_control() || matches!(c, '\n' | '\t'))
            && self.text.bytes().map(sent_bytes).sum::<usize>() <= FIELD_BYTES_MAX
    }

    /// Converts a key or value that needs neither a schema nor the copied record.
    pub(super) fn bytes(&self) -> Result<Vec<u8>, String> {
        match self.format {
            FieldFormat::Automatic | FieldFormat::Text => Ok(self.text.clone().into_bytes()),
            FieldFormat::Crlf => Ok(self.text.replace('\n', "\r\n").into_bytes()),
            FieldFormat::Hex => from_digits(&self.text),
            FieldFormat::Empty if self.text.is_empty() => Ok(Vec::new()),
            FieldFormat::Empty => {
                Err("the format is Empty: clear the text, or choose another format".to_owned())
            }
            _ => Err(self.unusable_format()),
        }
    }

    /// Parses lines of the form `name=value`. A name alone has a null value.
    pub(super) fn headers(&self) -> Result<Vec<RawHeader>, String> {
        let text = |text: &str| Ok::<_, String>(text.as_bytes().to_vec());
        let header = |line: &str| -> Result<RawHeader, String> {
            let (name, value) =
                line.split_once('=').map_or((line, None), |(name, value)| (name.trim(), Some(value.trim())));
            match self.format {
                FieldFormat::Automatic | FieldFormat::Text => Ok((text(name)?, value.map(text).transpose()?)),
                FieldFormat::Hex => Ok((text(name)?, value.map(from_digits).transpose()?)),
                FieldFormat::Escaped => Ok((unescaped(name)?, value.map(unescaped).transpose()?)),
                _ => Err(self.unusable_format()),
            }
        };
        let lines = self.text.lines().map(str::trim).zip(1..).filter(|(line, _)| !line.is_empty());
        if lines.clone().nth(HEADERS_MAX).is_some() {
            return Err(format!("the record exceeds this form's limit of {HEADERS_MAX} headers"));
        }
        lines.map(|(line, at)| header(line).map_err(|problem| format!("line {at}: {problem}"))).collect()
    }

    fn unusable_format(&self) -> String {
        format!("the format {} does not apply here: choose another", self.format.name())
    }
}

/// Indents JSON, and escapes the control characters that JSON allows in strings but a form does not.
pub(super) fn indented(json: &str) -> String {
    let mut text = String::with_capacity(json.len());
    for c in json.chars() {
        match c.is_control() && c > ' ' {
            true => text.push_str(&format!("\\u{:04x}", u32::from(c))),
            false => text.push(c),
        }
    }
    readable(text.as_bytes()).1.into_owned()
}

fn from_digits(text: &str) -> Result<Vec<u8>, String> {
    from_hexadecimal(text)
        .ok_or_else(|| "invalid hexadecimal: expected pairs of digits, such as 00ff".to_owned())
}

fn escaped(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for byte in bytes {
        match byte.is_ascii_graphic() && !matches!(byte, b'%' | b'=') {
            true => text.push(char::from(*byte)),
            false => text.push_str(&format!("%{byte:02x}")),
        }
    }
    text
}

fn unescaped(text: &str) -> Result<Vec<u8>, String> {
    let mut pieces = text.split('%');
    let mut bytes = pieces.next().unwrap_or_default().as_bytes().to_vec();
    for piece in pieces {
        let escape = piece
            .split_at_checked(2)
            .and_then(|(digits, rest)| Some((*from_hexadecimal(digits)?.first()?, rest)));
        let (byte, rest) =
            escape.ok_or("% must be followed by two hexadecimal digits; write %25 for a percent sign")?;
        bytes.push(byte);
        bytes.extend_from_slice(rest.as_bytes());
    }
    Ok(bytes)
}

/// The values in the editor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct RecordDraft {
    pub(super) key: DraftField,
    pub(super) value: DraftField,
    pub(super) headers: DraftField,
    /// The value is null.
    pub(super) is_null: bool,
    /// The partition as typed. If it is blank, the key decides.
    pub(super) partition: String,
    /// The record that was copied.
    pub(super) again: Option<RecordAddress>,
}

impl RecordDraft {
    /// Reads a form or a query. `as` is the format of each field that has none of its own.
    pub(super) fn of_form(form: &Form) -> Result<Self, ApiError> {
        let field = |name: &str| {
            let format = form.text(&format!("{name}_as")).or(form.text("as")).map(FieldFormat::from_name);
            // Browsers send CRLF line endings.
            let text = form.raw(name).unwrap_or_default().replace("\r\n", "\n");
            Ok::<_, ApiError>(DraftField::new(format.transpose()?.unwrap_or_default(), text))
        };
        Ok(Self {
            key: field("key")?,
            value: field("value")?,
            headers: field("headers")?,
            is_null: form.text("null").is_some(),
            partition: form.text("partition").unwrap_or_default().to_owned(),
            again: form.text("again").map(str::parse).transpose()?,
        })
    }

    /// Copies a record, given its decoded key and value.
    pub(super) fn of_record(record: &RawRecord, key: Option<&Decoded>, value: Option<&Decoded>) -> Self {
        Self {
            key: match record.key.as_deref() {
                None => DraftField::default(),
                Some([]) if key.is_none() => DraftField::new(FieldFormat::Empty, String::new()),
                Some(bytes) => DraftField::of_bytes(bytes, key),
            },
            value: record
                .value
                .as_deref()
                .map(|bytes| DraftField::of_bytes(bytes, value))
                .unwrap_or_default(),
            headers: DraftField::of_headers(&record.headers),
            is_null: record.value.is_none(),
            ..Self::default()
        }
    }

    pub(super) fn field(&self, part: RecordPart) -> &DraftField {
        match part {
            RecordPart::Key => &self.key,
            RecordPart::Value => &self.value,
        }
    }

    pub(super) fn field_mut(&mut self, part: RecordPart) -> &mut DraftField {
        match part {
            RecordPart::Key => &mut self.key,
            RecordPart::Value => &mut self.value,
        }
    }

    /// Returns whether the key or value is null.
    pub(super) fn lacks(&self, part: RecordPart) -> bool {
        match part {
            RecordPart::Key => {
                self.key.text.is_empty()
                    && !matches!(self.key.format, FieldFormat::Empty | FieldFormat::Original)
            }
            RecordPart::Value => self.is_null,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates a browser's submission of a draft.
    fn submitted(draft: &RecordDraft) -> RecordDraft {
        let lines = |field: &DraftField| field.text.replace("\r\n", "\n").replace(['\r', '\n'], "\r\n");
        let mut fields = vec![
            ("key", lines(&draft.key)),
            ("key_as", draft.key.format.name()),
            ("value", lines(&draft.value)),
            ("value_as", draft.value.format.name()),
            ("headers", lines(&draft.headers)),
            ("headers_as", draft.headers.format.name()),
        ];
        fields.extend(draft.is_null.then(|| ("null", "1".to_owned())));
        RecordDraft::of_form(&Form::from_iter(fields)).unwrap()
    }

    #[test]
    fn a_copied_record_keeps_its_bytes() {
        let texts: [Option<&[u8]>; 11] = [
            None,
            Some(b""),
            Some(b"x"),
            Some(b"\n{\n \"a\": 1}\n"),
            Some(b" a "),
            Some(b"a\r\nb"),
            Some(b"a\r\nb\nc\r"),
            Some(b"\0\xff"),
            Some(b"=\n"),
            Some(b"100%41"),
            Some("é\u{a0}".as_bytes()),
        ];
        let owned = |text: Option<&[u8]>| text.map(<[u8]>::to_vec);
        for key in texts {
            for value in texts {
                let name = owned(key).filter(|name| !name.is_empty()).unwrap_or(b"n".to_vec());
                let headers = vec![(name.clone(), owned(value)), (b"n".to_vec(), None), (name, owned(key))];
                let record = RawRecord { key: owned(key), value: owned(value), headers };
                let draft = submitted(&RecordDraft::of_record(&record, None, None));
                let part = |part| (!draft.lacks(part)).then(|| draft.field(part).bytes().unwrap());
                let (key, value) = (part(RecordPart::Key), part(RecordPart::Value));
                assert_eq!(RawRecord { key, value, headers: draft.headers.headers().unwrap() }, record);
            }
        }
    }

    #[test]
    fn each_field_has_the_most_readable_format() {
        let format = |bytes: &[u8]| DraftField::of_bytes(bytes, None).format;
        assert_eq!(format(b"a\nb"), FieldFormat::Text);
        assert_eq!(format(b"a\r\nb"), FieldFormat::Crlf);
        assert_eq!(format(b"a\r\nb\n"), FieldFormat::Hex);
        assert_eq!(format(&vec![b'"'; 1 << 20]), FieldFormat::Original);
        let decoded = Decoded { schema_id: 7, json: "{\"a\":\"\u{7f}\"}".to_owned() };
        let json = DraftField::new(FieldFormat::Schema(7), "{\n  \"a\": \"\\u007f\"\n}".to_owned());
        assert_eq!(DraftField::of_bytes(b"\0", Some(&decoded)), json);
        let headers = [(b"id".to_vec(), Some(b"a\xff".to_vec()))];
        assert_eq!(DraftField::of_headers(&headers).text, "id=a%ff\n");
        assert_eq!(DraftField::of_headers(&[(Vec::new(), None)]).format, FieldFormat::Original);
    }

    #[test]
    fn invalid_headers_name_their_line() {
        for (format, text) in [(FieldFormat::Hex, "a=00\n\nb=0"), (FieldFormat::Escaped, "a\n\nb=%é")] {
            let problem = DraftField::new(format, text.to_owned()).headers().unwrap_err();
            assert!(problem.starts_with("line 3: "), "{problem}");
        }
    }
}
