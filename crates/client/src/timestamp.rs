//! Parses human-readable times.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use chronik_base::units;
use time::{Date, Month};

const EXPECTED: &str = "expected a time such as 2026-01-31T12:00:00Z (UTC if no zone is given) or 2026-01-31, a duration \
     such as 15m (ago), now, or milliseconds since the Unix epoch";

/// Numbers that are probably seconds since the epoch: as milliseconds they are dates from 1970 to 1973, as seconds they
/// are dates from 1973 on.
const LIKE_SECONDS: std::ops::Range<i64> = 100_000_000..100_000_000_000;

/// Numbers that may be dates without hyphens.
const LIKE_DATES: std::ops::Range<i64> = 20_000_000..21_000_000;

/// Parses `2026-01-31T12:00:00[.250][+01:00]`, `2026-01-31`, `15m` (ago), `now-15m`, or milliseconds since the Unix
/// epoch.
///
/// # Errors
/// The text is not a time. The message lists the accepted forms.
pub fn parse(text: &str) -> Result<i64, String> {
    parse_at(text, now_ms())
}

/// Returns the current time in milliseconds since the Unix epoch.
pub fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

fn parse_at(text: &str, now: i64) -> Result<i64, String> {
    let text = text.trim();
    if let Ok(milliseconds) = text.parse::<i64>() {
        if LIKE_SECONDS.contains(&milliseconds) {
            return Err(format!(
                "times are in milliseconds since the Unix epoch, but this looks like seconds: use \
                 {milliseconds}000"
            ));
        }
        let date =
            format!("{}-{:02}-{:02}", milliseconds / 10_000, milliseconds / 100 % 100, milliseconds % 100);
        if LIKE_DATES.contains(&milliseconds) && date_time(&date).is_some() {
            return Err(format!(
                "numbers are milliseconds since the Unix epoch, but this looks like a date: use {date}"
            ));
        }
        return if milliseconds < 0 { Err(EXPECTED.to_owned()) } else { Ok(milliseconds) };
    }
    // "1.5" without a unit is not a duration.
    let span = |text: &str| units::duration(text).filter(|_| text.ends_with(char::is_alphabetic));
    let ago = match text.strip_prefix("now").map(str::trim_start) {
        Some("") => Some(Duration::ZERO),
        Some(rest) => rest.strip_prefix('-').and_then(span),
        None => span(text),
    };
    match ago {
        // Negative timestamps have special meanings in Kafka's protocol.
        Some(ago) => Ok(now.saturating_sub(i64::try_from(ago.as_millis()).unwrap_or(i64::MAX)).max(0)),
        None => date_time(text).ok_or_else(|| EXPECTED.to_owned()),
    }
}

fn date_time(text: &str) -> Option<i64> {
    let (date, time) = text.split_once(['T', 't', ' ']).unwrap_or((text, "00:00"));
    let mut date = date.splitn(3, ['-', '/']).map(number);
    let (year, month, day) = (date.next()??, date.next()??, date.next()??);
    let (time, offset) = zone(time.trim())?;
    let (time, fraction) = time.split_once(['.', ',']).unwrap_or((time, "0"));
    let mut time = time.splitn(3, ':').map(number);
    let (hour, minute) = (time.next()??, time.next()??);
    let second = time.next().unwrap_or(Some(0))?;
    let is_valid = (1970..=9999).contains(&year)
        && (0..24).contains(&hour)
        && (0..60).contains(&minute)
        && (0..=60).contains(&second);
    if !is_valid || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let milliseconds: i64 = format!("{fraction:0<3}").get(..3)?.parse().ok()?;
    let minutes = hour * 60 + minute - offset;
    Some((midnight(year, month, day)? + minutes * 60 + second) * 1000 + milliseconds)
}

/// Parses digits only, whereas `parse` also accepts a sign.
fn number(text: &str) -> Option<i64> {
    text.bytes().all(|byte| byte.is_ascii_digit()).then(|| text.parse().ok()).flatten()
}

/// Splits a time of day from its zone, and returns the zone's UTC offset in minutes: `Z`, `+01:00`, `+0100`, `+01`.
fn zone(time: &str) -> Option<(&str, i64)> {
    for utc in ["Z", "z", "UTC", "GMT"] {
        if let Some(time) = time.strip_suffix(utc) {
            return Some((time.trim_end(), 0));
        }
    }
    let Some(at) = time.find(['+', '-']) else { return Some((time, 0)) };
    let (time, zone) = time.split_at_checked(at)?;
    let (sign, digits) = zone.split_at_checked(1)?;
    let digits = digits.replace(':', "");
    let (hours, minutes) = digits.split_at_checked(2)?;
    let minutes = if minutes.is_empty() { 0 } else { number(minutes).filter(|_| minutes.len() == 2)? };
    let ahead = number(hours)? * 60 + minutes;
    Some((time.trim_end(), if sign == "-" { -ahead } else { ahead }))
}

/// Returns the start of a day (UTC) in seconds since the Unix epoch, or `None` if there is no such day.
fn midnight(year: i64, month: i64, day: i64) -> Option<i64> {
    let month = Month::try_from(u8::try_from(month).ok()?).ok()?;
    let date = Date::from_calendar_date(year.try_into().ok()?, month, day.try_into().ok()?).ok()?;
    Some(date.midnight().assume_utc().unix_timestamp())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read() {
        const NOON: i64 = 1_769_860_800_000;
        for (text, time) in [
            ("1700000000000", 1_700_000_000_000),
            ("0", 0),
            ("1970-01-01", 0),
            ("2000-02-29T00:00:00Z", 951_782_400_000),
            ("2026-01-31T12:00:00.25Z", NOON + 250),
            ("2026-01-31T12:00:00,250", NOON + 250),
            ("2026-01-31 12:00", NOON),
            ("2026/01/31 12:00 UTC", NOON),
            ("2026-01-31T13:00:00+01:00", NOON),
            ("2026-01-31t06:30:00.000-0530", NOON),
            ("2026-01-31 14:00:00 +02", NOON),
            ("now", 5_000_000),
            ("now-15m", 4_100_000),
            ("15m", 4_100_000),
            ("1 hour", 1_400_000),
            ("100y", 0),
        ] {
            assert_eq!(parse_at(text, 5_000_000), Ok(time), "{text}");
        }
        for bad in [
            "",
            "yesterday",
            "2026-13-01",
            "2026-02-30",
            "2025-02-29",
            "2026-01-31T25:00:00Z",
            "2026-01-31T12:00:00.xZ",
            "2026-01-31T12:00:00+1",
            "31.01.2026",
            "01/31/2026",
            "now+1h",
            "-1",
        ] {
            assert!(parse_at(bad, 5_000_000).is_err(), "{bad}");
        }
    }

    #[test]
    fn seconds_and_dates_are_not_taken_for_milliseconds() {
        assert!(parse("20270101").unwrap_err().ends_with("use 2027-01-01"));
        let error = parse("1700000000").unwrap_err();
        assert!(error.ends_with("use 1700000000000"), "{error}");
    }
}
