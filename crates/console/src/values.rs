//! Formats numbers, times and record bytes for display.

use std::borrow::Cow;
use std::time::{SystemTime, UNIX_EPOCH};

use chronik_http::ApiError;
use maud::{Markup, html};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::form::bad;

/// The maximum bytes shown of binary data.
const HEX_BYTES_MAX: usize = 4096;

/// JSON is indented only if that makes it at most this many times as long. Indentation grows with the square of the
/// nesting depth.
const INDENTED_FACTOR_MAX: usize = 8;

/// Formats a number: `12,345`.
pub(crate) fn number(value: u64) -> String {
    chronik_status::count(value, "", "").trim_end().to_owned()
}

/// Formats an offset or an offset difference.
pub(crate) fn signed(value: i64) -> String {
    let sign = if value < 0 { "-" } else { "" };
    format!("{sign}{}", number(value.unsigned_abs()))
}

/// Renders a time in UTC. A script adds the local time.
pub(crate) fn time_of(ms: i64) -> Markup {
    html! {
        @if let Some(text) = utc(ms) {
            time datetime=(text.replace(' ', "T")) { (text) }
        } @else {
            (ms)
        }
    }
}

/// Formats a time: `2026-01-31 12:00:00Z`.
pub(crate) fn utc(ms: i64) -> Option<String> {
    let time = OffsetDateTime::from_unix_timestamp_nanos(i128::from(ms) * 1_000_000).ok()?;
    Some(time.format(&Rfc3339).ok()?.replace('T', " "))
}

/// Parses a date and time, or a number of milliseconds, into milliseconds since the Unix epoch.
pub(crate) fn time_from(text: &str) -> Result<i64, ApiError> {
    let text = text.trim();
    if let Ok(ms) = text.parse() {
        return Ok(ms);
    }
    let time = OffsetDateTime::parse(text, &Rfc3339);
    let time = time.map_err(|_| {
        bad(format!("invalid timestamp {text:?}: expected a format such as 2026-01-31T12:00:00Z"))
    })?;
    Ok(i64::try_from(time.unix_timestamp_nanos() / 1_000_000).unwrap_or(i64::MAX))
}

pub(crate) fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
}

/// How a key or value is displayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DisplayFormat {
    Json,
    Text,
    Bytes,
}

/// Encodes bytes as hexadecimal: `00ff`.
pub(crate) fn hexadecimal(bytes: &[u8]) -> String {
    let digit = |four: u8| char::from_digit(u32::from(four), 16).unwrap_or('0');
    bytes.iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]).collect()
}

/// Decodes hexadecimal digits, which may be separated by spaces.
pub(crate) fn from_hexadecimal(text: &str) -> Option<Vec<u8>> {
    let digits = text.chars().filter(|c| !c.is_whitespace()).map(|c| u8::try_from(c.to_digit(16)?).ok());
    let digits: Vec<u8> = digits.collect::<Option<_>>()?;
    let pairs = digits.chunks(2).map(|pair| match pair {
        [high, low] => Some((high << 4) | low),
        _ => None,
    });
    pairs.collect()
}

/// Formats bytes for display: JSON is pretty-printed, text is unchanged, and anything else becomes hexadecimal.
pub(crate) fn readable(bytes: &[u8]) -> (DisplayFormat, Cow<'_, str>) {
    let is_plain = |text: &&str| !text.chars().any(|c| c.is_control() && !matches!(c, '\n' | '\r' | '\t'));
    let Some(text) = std::str::from_utf8(bytes).ok().filter(is_plain) else {
        let mut hex = String::with_capacity(bytes.len().min(HEX_BYTES_MAX) * 3);
        for byte in bytes.iter().take(HEX_BYTES_MAX) {
            hex.push_str(&format!("{byte:02x} "));
        }
        if bytes.len() > HEX_BYTES_MAX {
            hex.push_str(&format!("… {} bytes in total", bytes.len()));
        }
        return (DisplayFormat::Bytes, Cow::Owned(hex));
    };
    let is_structured = text.trim_start().starts_with(['{', '[']);
    // Only the layout changes: numbers keep every digit.
    if !is_structured || serde_json::from_str::<serde::de::IgnoredAny>(text).is_err() {
        return (DisplayFormat::Text, Cow::Borrowed(text));
    }
    (DisplayFormat::Json, lay_out(text).map_or(Cow::Borrowed(text), Cow::Owned))
}

/// Pretty-prints valid JSON, one member or element per line. Returns `None` if the result would be too long.
fn lay_out(json: &str) -> Option<String> {
    let mut out = String::with_capacity(json.len() * 2);
    let (mut depth, mut in_text, mut is_escaped) = (0usize, false, false);
    let mut characters = json.chars().peekable();
    let line = |out: &mut String, depth: usize| {
        out.push('\n');
        out.extend(std::iter::repeat_n("  ", depth));
    };
    while let Some(c) = characters.next() {
        if out.len() > json.len() * INDENTED_FACTOR_MAX {
            return None;
        }
        if in_text {
            out.push(c);
            in_text = is_escaped || c != '"';
            is_escaped = !is_escaped && c == '\\';
            continue;
        }
        match c {
            '"' => {
                in_text = true;
                out.push(c);
            }
            '{' | '[' => {
                out.push(c);
                while characters.next_if(|c| c.is_whitespace()).is_some() {}
                if let Some(end) = characters.next_if(|c| matches!(c, '}' | ']')) {
                    out.push(end);
                } else {
                    depth += 1;
                    line(&mut out, depth);
                }
            }
            '}' | ']' => {
                depth = depth.saturating_sub(1);
                line(&mut out, depth);
                out.push(c);
            }
            ',' => {
                out.push(c);
                line(&mut out, depth);
            }
            ':' => out.push_str(": "),
            c if c.is_whitespace() => {}
            c => out.push(c),
        }
    }
    Some(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_is_laid_out_and_keeps_its_digits() {
        let (shown, text) = readable(br#"{"a":[1,2.50,{}],"b\"":"x:{,","c":12345678901234567890123}"#);
        assert_eq!(shown, DisplayFormat::Json);
        let expected = "{\n  \"a\": [\n    1,\n    2.50,\n    {}\n  ],\n  \"b\\\"\": \"x:{,\",\n  \"c\": 12345678901234567890123\n}";
        assert_eq!(text, expected);
    }

    #[test]
    fn other_values_stay_as_they_are() {
        assert_eq!(readable(b"plain {").0, DisplayFormat::Text);
        assert_eq!(readable(b"{broken"), (DisplayFormat::Text, Cow::Borrowed("{broken")));
        assert_eq!(readable(b"\x00\x01\xff"), (DisplayFormat::Bytes, Cow::Borrowed("00 01 ff ")));
        assert_eq!((number(1_234), signed(-1_234)), ("1,234".to_owned(), "-1,234".to_owned()));
    }

    #[test]
    fn deeply_nested_json_is_not_indented() {
        let nested = "[".repeat(6_000) + &"]".repeat(6_000);
        let (shown, text) = readable(nested.as_bytes());
        assert_eq!((shown, text.len()), (DisplayFormat::Json, nested.len()));
    }
}
