//! Elasticsearch date formats, such as `epoch_millis` and `yyyy-MM-dd HH:mm:ss`.

use tantivy::time::OffsetDateTime;

use crate::time::{DateParts, Time, Zone, in_range, iso, parse_in, whole_number};

/// The supported formats, for error messages.
const EXPECTED: &str =
    "epoch_millis, epoch_second, strict_date_optional_time, or a pattern of yyyy, MM, dd, HH, mm, ss and SSS";

/// A list of date formats. Parsing uses the first that matches; formatting uses the first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DateFormats(Vec<DateFormat>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum DateFormat {
    /// ISO 8601, with this many fractional-second digits.
    Iso(usize),
    Millis,
    Seconds,
    Pattern(Vec<DatePatternToken>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum DatePatternToken {
    Year,
    Month,
    Day,
    Hour,
    Minute,
    Second,
    Milli,
    /// The UTC offset: `Z` or `+01:00`.
    Zone,
    Text(String),
}

impl Default for DateFormats {
    fn default() -> Self {
        Self(vec![DateFormat::Iso(3), DateFormat::Millis])
    }
}

impl DateFormats {
    /// Parses format names and patterns, separated by `||`.
    ///
    /// # Errors
    /// A message with the unsupported format and the supported ones.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let one = |name: &str| match name {
            "epoch_millis" => Ok(DateFormat::Millis),
            "epoch_second" => Ok(DateFormat::Seconds),
            "strict_date_optional_time"
            | "date_optional_time"
            | "strict_date_time"
            | "date_time"
            | "iso8601" => Ok(DateFormat::Iso(3)),
            "strict_date_optional_time_nanos" => Ok(DateFormat::Iso(9)),
            "date" | "strict_date" => pattern("yyyy-MM-dd"),
            pattern_text => pattern(pattern_text),
        };
        text.split("||").map(one).collect::<Result<_, _>>().map(Self)
    }

    /// Parses a date, which may use date math such as `now-1d/d`.
    pub(crate) fn read(&self, text: &str, now_ms: i64, zone: Zone) -> Option<Time> {
        parse_in(text, now_ms, zone, |text, zone| self.0.iter().find_map(|format| format.read(text, zone)))
    }

    /// Formats a time in the first format.
    pub(crate) fn write(&self, millis: i64, zone: Zone) -> String {
        self.0.first().map_or_else(|| millis.to_string(), |format| format.write(millis, zone))
    }
}

impl DateFormat {
    fn read(&self, text: &str, zone: Zone) -> Option<Time> {
        match self {
            DateFormat::Iso(_) => iso(text, zone),
            DateFormat::Millis => whole_number(text),
            DateFormat::Seconds => {
                let start_ms = in_range(text.parse::<i64>().ok()?.checked_mul(1000)?)?;
                Some(Time { start_ms, end_ms: start_ms + 999 })
            }
            DateFormat::Pattern(pieces) => read_pattern(pieces, text, zone),
        }
    }

    fn write(&self, millis: i64, zone: Zone) -> String {
        match self {
            DateFormat::Millis => millis.to_string(),
            DateFormat::Seconds => millis.div_euclid(1000).to_string(),
            DateFormat::Iso(digits) => {
                let pieces = [
                    DatePatternToken::Year,
                    text("-"),
                    DatePatternToken::Month,
                    text("-"),
                    DatePatternToken::Day,
                    text("T"),
                    DatePatternToken::Hour,
                    text(":"),
                    DatePatternToken::Minute,
                    text(":"),
                    DatePatternToken::Second,
                    text("."),
                    DatePatternToken::Milli,
                    text(&"0".repeat(digits.saturating_sub(3))),
                    DatePatternToken::Zone,
                ];
                write_pattern(&pieces, millis, zone)
            }
            DateFormat::Pattern(pieces) => write_pattern(pieces, millis, zone),
        }
    }
}

fn text(text: &str) -> DatePatternToken {
    DatePatternToken::Text(text.to_owned())
}

/// Parses a Java-style date pattern.
fn pattern(pattern: &str) -> Result<DateFormat, String> {
    let wrong = || format!("unsupported date format {pattern:?}: expected {EXPECTED}");
    let mut pieces = Vec::new();
    let mut chars = pattern.chars().peekable();
    while let Some(first) = chars.next() {
        if first == '\'' {
            let quoted: String = chars.by_ref().take_while(|next| *next != '\'').collect();
            pieces.push(DatePatternToken::Text(if quoted.is_empty() { "'".to_owned() } else { quoted }));
        } else if first.is_ascii_alphabetic() {
            let mut count = 1;
            while chars.next_if_eq(&first).is_some() {
                count += 1;
            }
            pieces.push(match (first, count) {
                ('y' | 'u', 4) => DatePatternToken::Year,
                ('M', 2) => DatePatternToken::Month,
                ('d', 2) => DatePatternToken::Day,
                ('H', 2) => DatePatternToken::Hour,
                ('m', 2) => DatePatternToken::Minute,
                ('s', 2) => DatePatternToken::Second,
                ('S', 3) => DatePatternToken::Milli,
                ('X', 1..=3) => DatePatternToken::Zone,
                _ => return Err(wrong()),
            });
        } else {
            pieces.push(DatePatternToken::Text(first.to_string()));
        }
    }
    if pieces.contains(&DatePatternToken::Year) { Ok(DateFormat::Pattern(pieces)) } else { Err(wrong()) }
}

fn read_pattern(pieces: &[DatePatternToken], text: &str, zone: Zone) -> Option<Time> {
    let (mut parts, mut zone, mut rest) = (DateParts::default(), zone, text);
    for piece in pieces {
        let length = match piece {
            DatePatternToken::Year => 4,
            DatePatternToken::Milli => 3,
            DatePatternToken::Text(text) => {
                rest = rest.strip_prefix(text.as_str())?;
                continue;
            }
            DatePatternToken::Zone => {
                let (own, after) = if rest.starts_with('Z') {
                    rest.split_at_checked(1)?
                } else {
                    rest.split_at_checked(rest.len().min(6))?
                };
                (zone, rest) = (Zone::parse(own)?, after);
                continue;
            }
            _ => 2,
        };
        let (digits, after) = rest.split_at_checked(length)?;
        rest = after;
        let is_number = digits.bytes().all(|byte| byte.is_ascii_digit());
        let number = digits.parse().ok().filter(|_| is_number);
        match piece {
            DatePatternToken::Year => parts.year = number?,
            DatePatternToken::Month => parts.month = Some(number?),
            DatePatternToken::Day => parts.day = Some(number?),
            DatePatternToken::Hour => parts.hour = Some(number?),
            DatePatternToken::Minute => parts.minute = Some(number?),
            DatePatternToken::Second => parts.second = Some(number?),
            _ => parts.milli = Some(number?),
        }
    }
    rest.is_empty().then(|| parts.time(zone)).flatten()
}

fn write_pattern(pieces: &[DatePatternToken], millis: i64, zone: Zone) -> String {
    let local = i128::from(millis.saturating_add(zone.0)) * 1_000_000;
    let Ok(time) = OffsetDateTime::from_unix_timestamp_nanos(local) else { return millis.to_string() };
    let mut written = String::new();
    for piece in pieces {
        written.push_str(&match piece {
            DatePatternToken::Year => format!("{:04}", time.year()),
            DatePatternToken::Month => format!("{:02}", u8::from(time.month())),
            DatePatternToken::Day => format!("{:02}", time.day()),
            DatePatternToken::Hour => format!("{:02}", time.hour()),
            DatePatternToken::Minute => format!("{:02}", time.minute()),
            DatePatternToken::Second => format!("{:02}", time.second()),
            DatePatternToken::Milli => format!("{:03}", time.millisecond()),
            DatePatternToken::Text(text) => text.clone(),
            DatePatternToken::Zone if zone.0 == 0 => "Z".to_owned(),
            DatePatternToken::Zone => {
                let minutes = zone.0.abs() / 60_000;
                format!("{}{:02}:{:02}", if zone.0 < 0 { '-' } else { '+' }, minutes / 60, minutes % 60)
            }
        });
    }
    written
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOON: i64 = 1_781_265_600_123;

    #[test]
    fn dates_are_read_as_they_are_written() {
        let cases = [
            ("epoch_millis", "1781265600123"),
            ("epoch_second", "1781265600"),
            ("strict_date_optional_time", "2026-06-12T12:00:00.123Z"),
            ("strict_date_optional_time_nanos", "2026-06-12T12:00:00.123000000Z"),
            ("dd/MM/yyyy||yyyy", "12/06/2026"),
            ("yyyy-MM-dd'T'HH:mm:ss.SSSXXX", "2026-06-12T12:00:00.123Z"),
            ("yyyyMMdd HHmm", "20260612 1200"),
        ];
        for (name, written) in cases {
            let formats = DateFormats::parse(name).unwrap();
            assert_eq!(formats.write(NOON, Zone(0)), written, "{name}");
            let time = formats.read(written, 0, Zone(0)).unwrap();
            assert!((time.start_ms..=time.end_ms).contains(&NOON), "{name}: {time:?}");
        }
        let local = DateFormats::default().write(NOON, Zone(-5_400_000));
        assert_eq!(local, "2026-06-12T10:30:00.123-01:30");
        assert_eq!(DateFormats::default().read(&local, 0, Zone(0)).map(|time| time.start_ms), Some(NOON));
    }

    #[test]
    fn unsupported_formats_are_rejected() {
        for name in ["", "E, d MMM", "yy-MM-dd", "MM-dd", "basic_week_date"] {
            assert!(DateFormats::parse(name).unwrap_err().contains("epoch_millis"), "{name}");
        }
        let formats = DateFormats::parse("dd/MM/yyyy").unwrap();
        for text in ["12/06/26", "12/06/2026 ", "32/01/2026", "é2/06/2026", ""] {
            assert_eq!(formats.read(text, 0, Zone(0)), None, "{text}");
        }
    }
}
