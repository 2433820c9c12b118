//! The format strings of `chronik consume --format`. They have the fields of kcat and rpk; where those differ, kcat's.

use std::io::Write;

use anyhow::{Context, bail};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chronik_records::Record;
use time::OffsetDateTime;

use crate::arg_parsers;

const FIELDS: &str = "the fields are %t (topic), %p (partition), %o (offset), %T or %d (timestamp), %k (key), %s or %v \
     (value), %K, %S or %V, %R (lengths), %h (headers), %H and %i (counts); %% is a percent sign";

/// A value of `--format`.
#[derive(Clone, Debug)]
pub enum OutputFormat {
    Json,
    Text(FormatString),
}

impl OutputFormat {
    /// Parses `json` or a format string.
    pub fn parse(mut text: &str) -> Result<Self, String> {
        if text == "json" {
            return Ok(Self::Json);
        }
        let format = FormatString::parse(&mut text, false)?;
        if format.0.iter().all(|token| matches!(token, FormatToken::Literal(_))) {
            return Err(format!("expected json, or a format string such as '%k %v\\n': {FIELDS}"));
        }
        Ok(Self::Text(format))
    }
}

/// What the fields of a format string refer to.
#[derive(Clone, Copy)]
pub struct RecordFields<'a> {
    pub topic: &'a str,
    pub partition: i32,
    pub record: &'a Record<'a>,
    /// The key and the value after schema decoding, or those of a header.
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    /// The record's number in the output, from 1.
    pub number: u64,
    /// The text for null, from `--null`.
    pub null: Option<&'a str>,
}

/// A parsed format string.
#[derive(Clone, Debug)]
pub struct FormatString(Vec<FormatToken>);

#[derive(Clone, Debug)]
enum FormatToken {
    Literal(Vec<u8>),
    Topic,
    Partition,
    Offset,
    Timestamp,
    IsoTimestamp,
    Key(BytesModifier),
    Value(BytesModifier),
    KeyLength,
    ValueLength,
    BinaryValueLength,
    Headers,
    EachHeader(FormatString),
    HeaderCount,
    Number,
}

#[derive(Clone, Copy, Debug)]
enum BytesModifier {
    Raw,
    Hex,
    Base64,
    Int,
    Float,
}

impl FormatString {
    /// Returns the format of lines with a value, after a key if there is a separator.
    pub fn plain(separator: Option<&[u8]>, ending: &[u8]) -> Self {
        use FormatToken::{Key, Literal, Value};
        let key = separator.into_iter().flat_map(|text| [Key(BytesModifier::Raw), Literal(text.to_vec())]);
        Self(key.chain([Value(BytesModifier::Raw), Literal(ending.to_vec())]).collect())
    }

    /// Consumes `rest` to its end, or to the brace that closes `%h{`.
    fn parse(rest: &mut &str, is_header: bool) -> Result<Self, String> {
        let mut tokens = Vec::new();
        loop {
            let length = rest.find(|c| c == '%' || is_header && c == '}').unwrap_or(rest.len());
            let literal;
            (literal, *rest) = rest.split_at(length);
            tokens.push(FormatToken::Literal(arg_parsers::unescape(literal)?));
            if skip(rest, "%") {
                tokens.push(FormatToken::parse(rest, is_header)?);
            } else if !is_header || skip(rest, "}") {
                return Ok(Self(tokens));
            } else {
                return Err("%h{ has no closing brace: write for example %h{%k=%v }".to_owned());
            }
        }
    }

    /// Returns whether the record's key is printed.
    pub fn has_key(&self) -> bool {
        self.0.iter().any(|token| matches!(token, FormatToken::Key(_) | FormatToken::KeyLength))
    }

    /// Appends a record to `out`.
    pub fn write(&self, out: &mut Vec<u8>, fields: &RecordFields<'_>) -> anyhow::Result<()> {
        self.0.iter().try_for_each(|token| token.write(out, fields))
    }
}

/// Removes `prefix` from `rest`, and returns whether it was there.
fn skip(rest: &mut &str, prefix: &str) -> bool {
    rest.strip_prefix(prefix).map(|after| *rest = after).is_some()
}

impl FormatToken {
    /// Parses what follows a percent sign.
    fn parse(rest: &mut &str, is_header: bool) -> Result<Self, String> {
        let mut characters = rest.chars();
        let letter = characters.next().ok_or_else(|| format!("the format ends with %: {FIELDS}"))?;
        *rest = characters.as_str();
        let token = match letter {
            '%' | '{' | '}' => return Ok(Self::Literal(letter.to_string().into_bytes())),
            't' => Self::Topic,
            'p' => Self::Partition,
            'o' => Self::Offset,
            'T' | 'd' if skip(rest, "{iso}") => Self::IsoTimestamp,
            'T' | 'd' => Self::Timestamp,
            'k' => Self::Key(BytesModifier::parse(rest)),
            's' | 'v' => Self::Value(BytesModifier::parse(rest)),
            'K' => Self::KeyLength,
            'S' | 'V' => Self::ValueLength,
            'R' => Self::BinaryValueLength,
            'h' if is_header => return Err("%h cannot be nested: use %k and %v within %h{...}".to_owned()),
            'h' if skip(rest, "{") => Self::EachHeader(FormatString::parse(rest, true)?),
            'h' => Self::Headers,
            'H' => Self::HeaderCount,
            'i' => Self::Number,
            _ => return Err(format!("%{letter} is not a field: {FIELDS}")),
        };
        if rest.starts_with('{') {
            return Err(format!(
                "unknown modifier after %{letter}: keys and values have {{hex}}, {{base64}}, {{int}} and {{float}}, \
                 and timestamps have {{iso}}; %{{ is a literal brace"
            ));
        }
        Ok(token)
    }

    fn write(&self, out: &mut Vec<u8>, fields: &RecordFields<'_>) -> anyhow::Result<()> {
        let RecordFields { record, key, value, null, .. } = *fields;
        let length = |bytes: Option<&[u8]>| bytes.map_or(Ok(-1), |bytes| i32::try_from(bytes.len()));
        match self {
            Self::Literal(bytes) => out.extend(bytes),
            Self::Topic => out.extend(fields.topic.as_bytes()),
            Self::Partition => write!(out, "{}", fields.partition)?,
            Self::Offset => write!(out, "{}", record.offset)?,
            Self::Timestamp => write!(out, "{}", record.timestamp)?,
            Self::IsoTimestamp => out.extend(iso(record.timestamp).as_bytes()),
            Self::Key(modifier) => modifier.write(out, key, null).context("the key")?,
            Self::Value(modifier) => modifier.write(out, value, null).context("the value")?,
            Self::KeyLength => write!(out, "{}", length(key)?)?,
            Self::ValueLength => write!(out, "{}", length(value)?)?,
            Self::BinaryValueLength => out.extend(length(value)?.to_be_bytes()),
            Self::Headers => {
                for (at, header) in record.headers.enumerate() {
                    out.extend((at > 0).then_some(b','));
                    out.extend(header.key);
                    out.push(b'=');
                    out.extend(header.value.unwrap_or(null.unwrap_or("NULL").as_bytes()));
                }
            }
            Self::EachHeader(format) => {
                for header in record.headers {
                    let fields = RecordFields { key: Some(header.key), value: header.value, ..*fields };
                    format.write(out, &fields).context("a header")?;
                }
            }
            Self::HeaderCount => write!(out, "{}", record.headers.len())?,
            Self::Number => write!(out, "{}", fields.number)?,
        }
        Ok(())
    }
}

impl BytesModifier {
    fn parse(rest: &mut &str) -> Self {
        let all = [
            ("{hex}", Self::Hex),
            ("{base64}", Self::Base64),
            ("{int}", Self::Int),
            ("{float}", Self::Float),
        ];
        all.into_iter().find(|(name, _)| skip(rest, name)).map_or(Self::Raw, |(_, modifier)| modifier)
    }

    /// Numbers are big-endian, as Kafka's serializers write them.
    fn write(self, out: &mut Vec<u8>, bytes: Option<&[u8]>, null: Option<&str>) -> anyhow::Result<()> {
        let Some(bytes) = bytes else { return Ok(out.write_all(null.unwrap_or_default().as_bytes())?) };
        match (self, bytes.len()) {
            (Self::Raw, _) => out.extend(bytes),
            (Self::Hex, _) => out.extend(hex::encode(bytes).as_bytes()),
            (Self::Base64, _) => out.extend(STANDARD.encode(bytes).as_bytes()),
            (Self::Int, 2) => write!(out, "{}", i16::from_be_bytes(bytes.try_into()?))?,
            (Self::Int, 4) => write!(out, "{}", i32::from_be_bytes(bytes.try_into()?))?,
            (Self::Int, 8) => write!(out, "{}", i64::from_be_bytes(bytes.try_into()?))?,
            (Self::Int, length) => {
                bail!("{{int}} needs 2, 4 or 8 bytes, not {length}; {{hex}} prints any bytes")
            }
            (Self::Float, 4) => write!(out, "{:?}", f32::from_be_bytes(bytes.try_into()?))?,
            (Self::Float, 8) => write!(out, "{:?}", f64::from_be_bytes(bytes.try_into()?))?,
            (Self::Float, length) => {
                bail!("{{float}} needs 4 or 8 bytes, not {length}; {{hex}} prints any bytes")
            }
        }
        Ok(())
    }
}

/// Formats a timestamp in UTC with a fixed width, so that lines sort by it. A number that is no date stays a number.
pub(crate) fn iso(timestamp: i64) -> String {
    match OffsetDateTime::from_unix_timestamp(timestamp / 1000) {
        Ok(time) if timestamp >= 0 => {
            let (hour, minute, second) = time.to_hms();
            format!("{}T{hour:02}:{minute:02}:{second:02}.{:03}Z", time.date(), timestamp % 1000)
        }
        _ => timestamp.to_string(),
    }
}
