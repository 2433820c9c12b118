//! Converts Avro's numeric dates and times to and from RFC 3339.

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::types::{Logical, TimeUnit};

const DAY: i128 = 24 * 60 * 60 * 1_000_000_000;

impl TimeUnit {
    fn nanos(self) -> i128 {
        match self {
            TimeUnit::Millis => 1_000_000,
            TimeUnit::Micros => 1000,
            TimeUnit::Nanos => 1,
        }
    }
}

// These return `None` outside the years 0 to 9999.

pub(super) fn timestamp(number: i64, unit: TimeUnit) -> Option<String> {
    shown(i128::from(number) * unit.nanos())
}

pub(super) fn local(number: i64, unit: TimeUnit) -> Option<String> {
    Some(timestamp(number, unit)?.trim_end_matches('Z').to_owned())
}

pub(super) fn date(days: i64) -> Option<String> {
    Some(shown(i128::from(days) * DAY)?.split_once('T')?.0.to_owned())
}

pub(super) fn time(number: i64, unit: TimeUnit) -> Option<String> {
    let nanos = i128::from(number) * unit.nanos();
    let text = shown(nanos).filter(|_| (0..DAY).contains(&nanos))?;
    Some(text.split_once('T')?.1.trim_end_matches('Z').to_owned())
}

fn shown(nanos: i128) -> Option<String> {
    OffsetDateTime::from_unix_timestamp_nanos(nanos).ok()?.format(&Rfc3339).ok()
}

/// Parses a date or a time. The error is the reason why the type cannot hold it.
pub(super) fn read(text: &str, logical: Logical) -> Result<i64, String> {
    let (full, unit, example) = match logical {
        Logical::Date => (format!("{text}T00:00:00Z"), DAY, "2026-01-31"),
        Logical::Time(unit) => (format!("1970-01-01T{text}Z"), unit.nanos(), "12:00:00.5"),
        Logical::Timestamp(unit) => (text.to_owned(), unit.nanos(), "2026-01-31T12:00:00.5Z"),
        Logical::LocalTimestamp(unit) => (format!("{text}Z"), unit.nanos(), "2026-01-31T12:00:00.5"),
        _ => return Err("expected an integer".to_owned()),
    };
    let parsed = OffsetDateTime::parse(&full, &Rfc3339);
    let nanos = parsed.map_err(|_| format!("expected an integer, or a string like {example:?}"))?;
    let nanos = nanos.unix_timestamp_nanos();
    // The parser rounds leap seconds down, and drops the digits after the ninth.
    if full.get(17..19) == Some("60") {
        return Err("Avro has no leap seconds".to_owned());
    }
    let fraction = full.get(19..).and_then(|rest| rest.strip_prefix('.')).unwrap_or_default();
    let has_dropped_digits =
        fraction.bytes().take_while(u8::is_ascii_digit).skip(9).any(|digit| digit != b'0');
    if has_dropped_digits || nanos % unit != 0 {
        return Err(format!("the type holds {} digits after the point", 9u32.saturating_sub(unit.ilog10())));
    }
    i64::try_from(nanos / unit).map_err(|_| "nanoseconds only reach from 1677-09-21 to 2262-04-11".to_owned())
}
