//! Converts Avro's numeric dates and times to and from RFC 3339.

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::logical::TimeUnit;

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

// These return `None` for other formats, and for times that are finer than the unit.

pub(super) fn read_timestamp(text: &str, unit: TimeUnit) -> Option<i64> {
    whole(read(text)?, unit.nanos())
}

pub(super) fn read_local(text: &str, unit: TimeUnit) -> Option<i64> {
    whole(read(&format!("{text}Z"))?, unit.nanos())
}

pub(super) fn read_date(text: &str) -> Option<i64> {
    whole(read(&format!("{text}T00:00:00Z"))?, DAY)
}

pub(super) fn read_time(text: &str, unit: TimeUnit) -> Option<i64> {
    whole(read(&format!("1970-01-01T{text}Z"))?, unit.nanos())
}

fn read(text: &str) -> Option<i128> {
    Some(OffsetDateTime::parse(text, &Rfc3339).ok()?.unix_timestamp_nanos())
}

fn whole(nanos: i128, unit: i128) -> Option<i64> {
    (nanos % unit == 0).then(|| i64::try_from(nanos / unit).ok())?
}
