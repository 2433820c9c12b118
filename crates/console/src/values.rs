//! Formats numbers, times and record bytes for display.

use std::borrow::Cow;

use chronik_base::units;
use chronik_client::timestamp;
use chronik_config::{TypedValue, readable_value, typed_value};
use chronik_http::ApiError;
use maud::{Html, html};
use serde_json::Value;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::form::{bad, without_grouping};

pub(crate) use chronik_client::timestamp::now_ms;
pub(crate) use chronik_status::{bytes, duration};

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

/// The units of a config, largest first, as (multiple of the config's own unit, singular, plural).
type ConfigUnits = &'static [(u64, &'static str, &'static str)];

const TIME_UNITS: ConfigUnits = &[
    (86_400_000, "day", "days"),
    (3_600_000, "hour", "hours"),
    (60_000, "minute", "minutes"),
    (1_000, "second", "seconds"),
    (1, "ms", "ms"),
];
const SIZE_UNITS: ConfigUnits = &[
    (1 << 40, "TiB", "TiB"),
    (1 << 30, "GiB", "GiB"),
    (1 << 20, "MiB", "MiB"),
    (1 << 10, "KiB", "KiB"),
    (1, "byte", "bytes"),
];

/// Returns the units of a config in milliseconds or bytes, which its name shows.
fn units_of(name: &str) -> Option<ConfigUnits> {
    let has = |word| name.split(['.', '_']).any(|part| part == word);
    if has("ms") { Some(TIME_UNITS) } else { (has("bytes") || has("byte")).then_some(SIZE_UNITS) }
}

/// Returns the value of a config that stands for no limit.
fn unlimited(name: &str) -> i64 {
    if readable_value(name, "-1").is_some() { -1 } else { i64::MAX }
}

/// Formats a config's value in the largest unit that keeps it exact: `7 days`, `1 GiB`, `1,048,588 bytes`, `unlimited`.
pub(crate) fn setting(name: &str, value: &str) -> String {
    let (Some(units), Ok(value)) = (units_of(name), value.parse::<i64>()) else {
        return readable_value(name, value).unwrap_or_else(|| value.to_owned());
    };
    if value == unlimited(name) {
        return "unlimited".to_owned();
    }
    let size = u64::try_from(value).unwrap_or(0);
    match units.iter().find(|(unit, ..)| size > 0 && size.is_multiple_of(*unit)) {
        Some((unit, one, many)) => chronik_status::count(size / unit, one, many),
        None => value.to_string(),
    }
}

/// Converts a typed value to the config's own unit. It accepts what the CLI does, and anything that [`setting`] prints.
pub(crate) fn setting_from(name: &str, text: &str) -> Result<TypedValue, ApiError> {
    let (text, units) = (text.trim(), units_of(name));
    let plain = |value: String| TypedValue { value, warning: None };
    if units.is_some()
        && ["unlimited", "forever", "infinite"].iter().any(|word| text.eq_ignore_ascii_case(word))
    {
        return Ok(plain(unlimited(name).to_string()));
    }
    let (number, unit) =
        text.split_at_checked(text.find(char::is_alphabetic).unwrap_or(text.len())).unwrap_or_default();
    let ungrouped = format!("{}{unit}", without_grouping(number));
    // Quotas and fractional rates are sizes too, which `typed_value` does not convert.
    if units == Some(SIZE_UNITS) && text.parse::<f64>().is_err() {
        let size = units::bytes(ungrouped.trim_end_matches("/s")).map(|size| plain(size.to_string()));
        return size.ok_or_else(|| {
            bad(format!("{name} is {text:?}: expected bytes, or a size such as 512 MiB or 10GB"))
        });
    }
    typed_value(name, text).or_else(|_| typed_value(name, &ungrouped)).map_err(|error| bad(error.to_string()))
}

/// Renders a time in UTC. A script adds the local time.
pub(crate) fn time_of(ms: i64) -> Html {
    html! {
        @if let Some(text) = utc(ms) {
            time datetime=(text.replace(' ', "T")) { (text.replace('Z', " UTC")) }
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

/// Parses a time as the CLI does, or as a page shows it, into milliseconds since the Unix epoch. Without a zone, it is
/// in UTC.
pub(crate) fn time_from(text: &str) -> Result<i64, ApiError> {
    // The script shows `2026-01-31 13:00:00 +01:00 (12:00:00 UTC)`.
    let time = text.split_once('(').map_or(text, |(local, _)| local).trim();
    let time = without_grouping(time.strip_suffix(" ago").unwrap_or(time));
    timestamp::parse(&time).map_err(|expected| bad(format!("invalid time {text:?}: {expected}")))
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

/// Returns the shortest number that identifies the value. JSON has no NaN and no infinity, so those become text.
pub(crate) fn floating_point(number: impl Into<Value> + ToString + Copy) -> Value {
    match number.into() {
        Value::Null => number.to_string().replace("inf", "Infinity").into(),
        finite => finite,
    }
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
    if let Some(json) = with_escaped_controls(bytes) {
        let (format, text) = readable(json.as_bytes());
        return (format, Cow::Owned(text.into_owned()));
    }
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

/// Escapes the control characters that JSON allows in its strings, U+007F to U+009F. Decoded Avro bytes have them.
/// Returns `None` if there are none, or if this is neither JSON nor its beginning.
fn with_escaped_controls(bytes: &[u8]) -> Option<String> {
    let is_allowed = |c: char| ('\u{7f}'..='\u{9f}').contains(&c);
    let text = std::str::from_utf8(bytes).ok().filter(|text| text.contains(is_allowed))?;
    if serde_json::from_str::<serde::de::IgnoredAny>(text).is_err_and(|error| !error.is_eof()) {
        return None;
    }
    let mut json = String::with_capacity(text.len());
    for c in text.chars() {
        if is_allowed(c) {
            json.push_str(&format!("\\u{:04x}", u32::from(c)));
        } else {
            json.push(c);
        }
    }
    Some(json)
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
    fn printed_and_typed_times_are_accepted() {
        const FOUR: i64 = 1_798_257_600_000;
        let shown = time_of(FOUR).into_string();
        assert!(shown.contains(">2026-12-26 04:00:00 UTC<"), "{shown}");
        for text in [
            "2026-12-26 04:00:00 UTC",
            "2026-12-26 04:00:00Z",
            "2026-12-26 04:00",
            "2026-12-26T04:00",
            " 2026-12-26 13:00:00.000 +09:00 (04:00:00 UTC)",
            "1,798,257,600,000",
        ] {
            assert_eq!(time_from(text), Ok(FOUR), "{text}");
        }
        assert!(time_from("26/12/2026").is_err() && time_from("15 min ago").is_ok());
    }

    #[test]
    fn only_groups_of_three_digits_are_joined() {
        for (text, number) in [("4,711", "4711"), ("-1 234 567", "-1234567"), ("4'711", "4711"), ("7", "7")] {
            assert_eq!(without_grouping(text), number);
        }
        for other in ["1,5", "0,500", "4.711", "1234,567", ",711", "4,711,", "1,2,3", ""] {
            assert_eq!(without_grouping(other), other);
        }
    }

    #[test]
    fn configs_are_shown_exactly_and_accepted_as_shown() {
        assert_eq!(setting("retention.ms", "604800000"), "7 days");
        assert_eq!(setting("retention.ms", "-1"), "unlimited");
        assert_eq!(setting("segment.bytes", "1073741824"), "1 GiB");
        assert_eq!(setting("max.message.bytes", "1048588"), "1,048,588 bytes");
        assert_eq!(setting("min.insync.replicas", "2000"), "2000");
        for name in ["retention.ms", "flush.ms", "retention.bytes", "producer_byte_rate", "cleanup.policy"] {
            let powers = (0..63).flat_map(|bits| {
                [1 << bits, (1 << bits) + 1, 1_000 << (bits % 50), 86_400_000 << (bits % 36)]
            });
            for value in powers.chain([-2, -1, 0, i64::MAX - 1, i64::MAX]).map(|value: i64| value.to_string())
            {
                assert_eq!(setting_from(name, &setting(name, &value)).unwrap().value, value, "{name}");
            }
        }
        for (text, ms) in [("3d", "259200000"), ("1.5 H", "5400000"), ("1,000", "1000"), ("Forever", "-1")] {
            assert_eq!(setting_from("retention.ms", text).unwrap().value, ms, "{text}");
        }
        for wrong in ["1,5d", "1.5", "1.5ms", "3 GiB", "soon", "", "-3d", "6M"] {
            assert!(setting_from("retention.ms", wrong).is_err(), "{wrong}");
        }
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
