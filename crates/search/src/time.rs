//! Parses human-readable times and date math.
//!
//! ```text
//! time   = (anchor ("||" change*)?) | ("now" change*)
//! anchor = milliseconds since 1970 | date zone?
//! date   = 2026-11 | 2026-11-25 | 2026-11-25T12 | …T12:30 | …T12:30:15 | …T12:30:15.123
//! zone   = Z | +01:00
//! change = ("+" | "-") number? unit | "/" unit              unit = ms s m h H d w M mo y
//! ```
//! A partial date is a span: a day runs from its first to its last millisecond.

use std::ops::Range;
use std::time::{SystemTime, UNIX_EPOCH};

use tantivy::time::format_description::well_known::Rfc3339;
use tantivy::time::{Date, Month, OffsetDateTime, PrimitiveDateTime, Time as Clock, UtcOffset};

/// The accepted time formats, for error messages.
pub(crate) const EXPECTED: &str = "a time such as 2026-11-25T12:00:00Z, a day such as 2026-11-25, milliseconds since 1970, now, now-15m, or now/d";

const DAY_MS: i64 = 86_400_000;
pub(crate) const NANOS_PER_MILLI: i128 = 1_000_000;

/// A span of time: one millisecond, or the day that was named.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Time {
    /// The first millisecond, since the Unix epoch.
    pub(crate) start_ms: i64,
    /// The last millisecond.
    pub(crate) end_ms: i64,
}

/// A UTC offset, in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Zone(pub(crate) i64);

impl Zone {
    /// Parses `UTC`, `Z`, or an offset such as `+01:00`. Named time zones are not supported, because their rules
    /// change.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        if matches!(text, "Z" | "UTC" | "utc" | "GMT" | "Etc/UTC") {
            return Some(Self(0));
        }
        let (sign, rest) = match text.chars().next()? {
            '+' => (1, text.get(1..)?),
            '-' => (-1, text.get(1..)?),
            _ => return None,
        };
        let digits: String = rest.chars().filter(|c| *c != ':').collect();
        if !digits.bytes().all(|byte| byte.is_ascii_digit()) || !matches!(digits.len(), 1 | 2 | 4) {
            return None;
        }
        let (hours, minutes) = digits.split_at(digits.len().min(2));
        let (hours, minutes): (i64, i64) =
            (hours.parse().ok()?, if minutes.is_empty() { 0 } else { minutes.parse().ok()? });
        (hours <= 18 && minutes < 60).then_some(Self(sign * (hours * 60 + minutes) * 60_000))
    }
}

/// Parses a time, with `now_ms` as the value of `now`.
pub(crate) fn parse(text: &str, now_ms: i64) -> Option<Time> {
    parse_in(text, now_ms, Zone::default(), |text, zone| whole_number(text).or_else(|| iso(text, zone)))
}

/// Parses a time in which four digits are a year, not milliseconds. Used for JSON fields and for Elasticsearch clients.
pub(crate) fn parse_date(text: &str, now_ms: i64) -> Option<Time> {
    parse_in(text, now_ms, Zone::default(), date_or_number)
}

/// Parses a date, or milliseconds since the Unix epoch.
pub(crate) fn date_or_number(text: &str, zone: Zone) -> Option<Time> {
    iso(text, zone).or_else(|| whole_number(text))
}

/// Parses a time in a zone, using `read` for its anchor.
pub(crate) fn parse_in(
    text: &str,
    now_ms: i64,
    zone: Zone,
    read: impl Fn(&str, Zone) -> Option<Time>,
) -> Option<Time> {
    let (anchor, changes) = match (text.strip_prefix("now"), text.split_once("||")) {
        (Some(changes), _) => (moment(now_ms)?, changes),
        (None, Some((anchor, changes))) => (moment(read(anchor, zone)?.start_ms)?, changes),
        (None, None) => return read(text, zone),
    };
    change(anchor, changes, zone)
}

fn moment(millis: i64) -> Option<Time> {
    in_range(millis).map(|millis| Time { start_ms: millis, end_ms: millis })
}

/// Checks that a time is representable in 64 bits of nanoseconds.
pub(crate) fn in_range(millis: i64) -> Option<i64> {
    (-MILLIS_MAX..=MILLIS_MAX).contains(&millis).then_some(millis)
}

const MILLIS_MAX: i64 = i64::MAX / 1_000_000 - DAY_MS;

/// Limits a record's timestamp to what 64 bits of nanoseconds can hold.
pub(crate) fn clamp(millis: i64) -> i64 {
    millis.clamp(i64::MIN / 1_000_000, i64::MAX / 1_000_000)
}

/// Parses an RFC 3339 timestamp, to nanoseconds since the Unix epoch.
pub(crate) fn rfc3339_nanos(text: &str) -> Option<i128> {
    let bytes = text.as_bytes();
    let looks_like = (20..=35).contains(&bytes.len())
        && bytes.get(4) == Some(&b'-')
        && bytes.get(10).is_some_and(|byte| matches!(byte, b'T' | b't' | b' '));
    looks_like
        .then(|| OffsetDateTime::parse(text, &Rfc3339).ok())
        .flatten()
        .map(OffsetDateTime::unix_timestamp_nanos)
}

/// Parses `2026-11-25`, or `2026-11-25T12:30:15` with an optional fraction, as UTC.
pub(crate) fn local_nanos(text: &str) -> Option<i128> {
    match text.as_bytes() {
        [_, _, _, _, b'-', _, _, b'-', _, _] => rfc3339_nanos(&format!("{text}T00:00:00Z")),
        [_, _, _, _, b'-', _, _, b'-', _, _, b'T', clock @ ..] if clock.len() <= 18 => {
            rfc3339_nanos(&format!("{text}Z"))
        }
        _ => None,
    }
}

/// Returns the nanoseconds that a full or partial ISO 8601 date covers, in any year.
pub(crate) fn iso_nanos(text: &str) -> Option<Range<i128>> {
    let (parts, zone, fraction) = iso_parts(text, Zone::default())?;
    let span = parts.span(zone)?.nanos();
    // Digits beyond the milliseconds narrow the span.
    let Some(finer) = fraction.get(3..).filter(|finer| !finer.is_empty()) else { return Some(span) };
    let unit = NANOS_PER_MILLI / 10_i128.pow(u32::try_from(finer.len()).ok()?);
    let start = span.start + finer.parse::<i128>().ok()? * unit;
    Some(start..start + unit)
}

/// Returns the nanoseconds that a bound of a range on a field covers: as [`parse_date`], but in any year.
pub(crate) fn field_nanos(text: &str, now_ms: i64) -> Option<Range<i128>> {
    let millis = || text.parse().ok().map(|millis| Time { start_ms: millis, end_ms: millis });
    iso_nanos(text).or_else(|| millis().or_else(|| parse_date(text, now_ms)).map(Time::nanos))
}

impl Time {
    fn nanos(self) -> Range<i128> {
        i128::from(self.start_ms) * NANOS_PER_MILLI..(i128::from(self.end_ms) + 1) * NANOS_PER_MILLI
    }
}

/// Parses milliseconds since the Unix epoch.
pub(crate) fn whole_number(text: &str) -> Option<Time> {
    moment(text.parse().ok()?)
}

/// Applies `+1M`, `-15m`, `/d` and so on, from left to right.
fn change(mut time: Time, changes: &str, zone: Zone) -> Option<Time> {
    let mut rest = changes;
    while let Some(sign) = rest.chars().next() {
        rest = rest.get(1..)?;
        let digits = rest.find(|c: char| !c.is_ascii_digit())?;
        let (number, from_unit) = rest.split_at_checked(digits)?;
        let unit = DateMathUnit::begin_of(from_unit)?;
        rest = from_unit.get(unit.1..)?;
        let unit = unit.0;
        time = match sign {
            '+' | '-' => {
                let number: i64 = if number.is_empty() { 1 } else { number.parse().ok()? };
                let number = if sign == '-' { number.checked_neg()? } else { number };
                Time {
                    start_ms: unit.add(time.start_ms, number, zone)?,
                    end_ms: unit.add(time.end_ms, number, zone)?,
                }
            }
            '/' if number.is_empty() => {
                let start_ms = unit.floor(time.start_ms, zone)?;
                let last = unit.floor(time.end_ms, zone)?;
                Time { start_ms, end_ms: unit.add(last, 1, zone)?.checked_sub(1)? }
            }
            _ => return None,
        };
        in_range(time.start_ms)?;
        in_range(time.end_ms)?;
    }
    Some(time)
}

/// The unit of a date math operation or an interval.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DateMathUnit {
    /// A fixed number of milliseconds, aligned to the Unix epoch.
    Fixed(i64),
    Week,
    Month,
    Year,
}

impl DateMathUnit {
    /// Returns the unit at the start of a string, and its length.
    fn begin_of(text: &str) -> Option<(Self, usize)> {
        if text.starts_with("ms") {
            return Some((DateMathUnit::Fixed(1), 2));
        }
        if text.starts_with("mo") {
            return Some((DateMathUnit::Month, 2));
        }
        let unit = match text.chars().next()? {
            's' => DateMathUnit::Fixed(1_000),
            'm' => DateMathUnit::Fixed(60_000),
            'h' | 'H' => DateMathUnit::Fixed(3_600_000),
            'd' => DateMathUnit::Fixed(DAY_MS),
            'w' => DateMathUnit::Week,
            'M' => DateMathUnit::Month,
            'y' => DateMathUnit::Year,
            _ => return None,
        };
        Some((unit, 1))
    }

    fn add(self, millis: i64, number: i64, zone: Zone) -> Option<i64> {
        match self {
            DateMathUnit::Fixed(length) => millis.checked_add(length.checked_mul(number)?),
            DateMathUnit::Week => millis.checked_add(DAY_MS.checked_mul(7)?.checked_mul(number)?),
            DateMathUnit::Month => add_months(millis, number, zone),
            DateMathUnit::Year => add_months(millis, number.checked_mul(12)?, zone),
        }
    }

    /// Returns the start of the unit that contains a time.
    fn floor(self, millis: i64, zone: Zone) -> Option<i64> {
        let local = millis.checked_add(zone.0)?;
        let floor = match self {
            DateMathUnit::Fixed(length) => local - local.rem_euclid(length),
            DateMathUnit::Week => monday(local),
            DateMathUnit::Month | DateMathUnit::Year => {
                let date = local_date(local)?;
                let month = if self == DateMathUnit::Year { Month::January } else { date.month() };
                midnight(Date::from_calendar_date(date.year(), month, 1).ok()?)?
            }
        };
        floor.checked_sub(zone.0)
    }
}

/// Returns the Monday on or before a time. 1970 began on a Thursday.
fn monday(millis: i64) -> i64 {
    let days = millis.div_euclid(DAY_MS);
    (days - (days + 3).rem_euclid(7)) * DAY_MS
}

fn add_months(millis: i64, number: i64, zone: Zone) -> Option<i64> {
    let local = millis.checked_add(zone.0)?;
    let date = local_date(local)?;
    let months = i64::from(date.year()) * 12 + i64::from(u8::from(date.month())) - 1;
    let months = months.checked_add(number)?;
    let year = i32::try_from(months.div_euclid(12)).ok()?;
    let month = Month::try_from(u8::try_from(months.rem_euclid(12) + 1).ok()?).ok()?;
    // Clamp the day to the length of the month.
    let day = date.day().min(month.length(year));
    let date = midnight(Date::from_calendar_date(year, month, day).ok()?)?;
    date.checked_add(local.rem_euclid(DAY_MS))?.checked_sub(zone.0)
}

fn local_date(millis: i64) -> Option<Date> {
    Some(OffsetDateTime::from_unix_timestamp(millis.div_euclid(1000)).ok()?.date())
}

fn midnight(date: Date) -> Option<i64> {
    date.midnight().assume_utc().unix_timestamp().checked_mul(1000)
}

/// Parses a full or partial ISO 8601 date. A date without an offset is in `zone`.
pub(crate) fn iso(text: &str, zone: Zone) -> Option<Time> {
    let (parts, zone, _) = iso_parts(text, zone)?;
    parts.time(zone)
}

/// Returns the components of an ISO 8601 date, its zone, and the digits of its fractional second.
fn iso_parts(text: &str, zone: Zone) -> Option<(DateParts, Zone, &str)> {
    let (date, clock) = match text.find(['T', 't', ' ']) {
        Some(at) => (text.get(..at)?, Some(text.get(at + 1..)?)),
        None => (text, None),
    };
    let mut parts = date.split('-');
    let (year, month, day) = (parts.next()?, parts.next(), parts.next());
    if year.len() != 4 || parts.next().is_some() {
        return None;
    }
    let mut parts = DateParts { year: digits(year)?, ..DateParts::default() };
    parts.month = if let Some(month) = month { Some(digits(month)?) } else { None };
    parts.day = if let Some(day) = day { Some(digits(day)?) } else { None };
    let (mut zone, mut decimals) = (zone, "");
    if let Some(clock) = clock.filter(|clock| !clock.is_empty()) {
        parts.day?;
        let end = clock.find(['Z', 'z', '+', '-']).unwrap_or(clock.len());
        let (clock, own) = clock.split_at_checked(end)?;
        if !own.is_empty() {
            zone = if own.eq_ignore_ascii_case("z") { Zone(0) } else { Zone::parse(own)? };
        }
        let mut clock = clock.splitn(3, ':');
        parts.hour = Some(digits(clock.next()?)?);
        if let Some(minute) = clock.next() {
            parts.minute = Some(digits(minute)?);
        }
        if let Some(second) = clock.next() {
            let (second, fraction) = match second.find(['.', ',']) {
                Some(at) => (second.get(..at)?, Some(second.get(at + 1..)?)),
                None => (second, None),
            };
            parts.second = Some(digits(second)?);
            if let Some(fraction) = fraction {
                parts.milli = Some(millis(fraction)?);
                decimals = fraction;
            }
        }
    }
    Some((parts, zone, decimals))
}

fn digits(text: &str) -> Option<u32> {
    let fits = (1..=4).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_digit());
    fits.then(|| text.parse().ok()).flatten()
}

/// Parses the first three digits of a fractional second.
fn millis(fraction: &str) -> Option<u32> {
    let fits = (1..=9).contains(&fraction.len()) && fraction.bytes().all(|byte| byte.is_ascii_digit());
    fits.then(|| format!("{fraction:0<3}").get(..3)?.parse().ok()).flatten()
}

/// The parsed components of a date. The smaller ones may be missing.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DateParts {
    pub(crate) year: u32,
    pub(crate) month: Option<u32>,
    pub(crate) day: Option<u32>,
    pub(crate) hour: Option<u32>,
    pub(crate) minute: Option<u32>,
    pub(crate) second: Option<u32>,
    pub(crate) milli: Option<u32>,
}

impl DateParts {
    /// Returns the span that the components denote, if a record's timestamp can be in it.
    pub(crate) fn time(self, zone: Zone) -> Option<Time> {
        self.span(zone).filter(|time| in_range(time.start_ms).and(in_range(time.end_ms)).is_some())
    }

    fn span(self, zone: Zone) -> Option<Time> {
        let small = |part: Option<u32>, least: u32| u8::try_from(part.unwrap_or(least)).ok();
        let month = Month::try_from(small(self.month, 1)?).ok()?;
        let date =
            Date::from_calendar_date(i32::try_from(self.year).ok()?, month, small(self.day, 1)?).ok()?;
        // A leap second counts as the last second of its minute.
        let second = small(self.second, 0)?;
        let second = if second == 60 { 59 } else { second };
        let milli = u16::try_from(self.milli.unwrap_or(0)).ok()?;
        let clock =
            Clock::from_hms_milli(small(self.hour, 0)?, small(self.minute, 0)?, second, milli).ok()?;
        let local = PrimitiveDateTime::new(date, clock).assume_offset(UtcOffset::UTC);
        let local = i64::try_from(local.unix_timestamp_nanos() / 1_000_000).ok()?;
        let start_ms = local.checked_sub(zone.0)?;
        let unit = match (self.month, self.day, self.hour, self.minute, self.second, self.milli) {
            (None, ..) => DateMathUnit::Year,
            (_, None, ..) => DateMathUnit::Month,
            (_, _, None, ..) => DateMathUnit::Fixed(DAY_MS),
            (_, _, _, None, ..) => DateMathUnit::Fixed(3_600_000),
            (_, _, _, _, None, _) => DateMathUnit::Fixed(60_000),
            (.., None) => DateMathUnit::Fixed(1_000),
            _ => DateMathUnit::Fixed(1),
        };
        // The calendar ends with the year 9999.
        let end_ms = unit.add(start_ms, 1, zone).map_or(i64::MAX, |next| next - 1);
        Some(Time { start_ms, end_ms })
    }
}

/// Parses a duration such as `15m`, in milliseconds.
pub(crate) fn span(text: &str) -> Option<i64> {
    let digits = text.find(|c: char| !c.is_ascii_digit())?;
    let (number, unit) = text.split_at_checked(digits)?;
    let unit = match unit {
        "ms" => 1,
        "s" => 1_000,
        "m" => 60_000,
        "h" => 3_600_000,
        "d" => DAY_MS,
        "w" => 7 * DAY_MS,
        _ => return None,
    };
    number.parse::<i64>().ok()?.checked_mul(unit)
}

/// Parses the step of a histogram, in milliseconds. Steps have one length: a month has 30 days, and a year 365.
pub(crate) fn interval(text: &str) -> Option<i64> {
    let long =
        |(unit, days): (&str, i64)| text.strip_suffix(unit)?.parse::<i64>().ok()?.checked_mul(days * DAY_MS);
    span(text).or_else(|| [("M", 30), ("mo", 30), ("y", 365)].into_iter().find_map(long))
}

/// Returns the current time in milliseconds since the Unix epoch.
pub(crate) fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read() {
        let at = |text| parse(text, 1_000_000).map(|time| (time.start_ms, time.end_ms));
        assert_eq!(at("now"), Some((1_000_000, 1_000_000)));
        assert_eq!(at("now-15m"), Some((100_000, 100_000)));
        assert_eq!(at("1970-01-02"), Some((86_400_000, 172_799_999)));
        assert_eq!(at("1970-01-01T00:00:01.5Z"), Some((1500, 1500)));
        assert_eq!(at("1970-01-01T01:00:01.500123+01:00"), Some((1500, 1500)));
        assert_eq!(at("12"), Some((12, 12)));
        for wrong in [
            "",
            "yesterday",
            "now-",
            "now-5",
            "now/5d",
            "now*d",
            "1970-13-01",
            "1970-02-30",
            "1970-01-01T25",
            "1970-01T10",
            "70-01-01",
            "é",
            "now-é",
            "99999999999999999999",
            "9223372036854775807",
        ] {
            assert_eq!(at(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn a_partial_date_is_a_span() {
        let length = |text| parse(text, 0).map(|time| time.end_ms - time.start_ms + 1);
        assert_eq!(length("2026-12-19"), Some(DAY_MS));
        assert_eq!(length("2026-02"), Some(28 * DAY_MS));
        assert_eq!(length("2026-12-19T10"), Some(3_600_000));
        assert_eq!(length("2026-12-19T10:30"), Some(60_000));
        assert_eq!(length("2026-12-19T10:30:15Z"), Some(1000));
        assert_eq!(length("2026-12-19T10:30:15.1Z"), Some(1));
    }

    #[test]
    fn date_math_applies_from_left_to_right() {
        let day = |text| parse(text, 0).unwrap().start_ms;
        let at = |text| {
            let time = parse(text, day("2026-12-19T10:30:15.123Z")).unwrap();
            (time.start_ms, time.end_ms)
        };
        let whole = |from, to| (day(from), day(to) - 1);
        assert_eq!(at("now/d"), whole("2026-12-19", "2026-12-20"));
        assert_eq!(at("now-1d/d"), whole("2026-12-18", "2026-12-19"));
        // The 19th is a Saturday.
        assert_eq!(at("now/w"), whole("2026-12-14", "2026-12-21"));
        assert_eq!(at("now/M"), whole("2026-12-01", "2027-01-01"));
        assert_eq!(at("now-1y-6mo/mo"), whole("2025-06-01", "2025-07-01"));
        assert_eq!(at("now/y"), whole("2026-01-01", "2027-01-01"));
        assert_eq!(at("2026-01-31||+1M"), (day("2026-02-28"), day("2026-02-28")));
        assert_eq!(at("2026-01-31||/M-1h"), (day("2025-12-31T23"), day("2026-01-31T23") - 1));
        assert_eq!(at("2026-12-19||+d"), (day("2026-12-20"), day("2026-12-20")));
    }

    #[test]
    fn a_day_starts_at_midnight_in_its_zone() {
        let zone = Zone::parse("+02:00").unwrap();
        let noon = parse("2026-12-19T23:00:00.000Z", 0).unwrap().start_ms;
        let today = parse_in("now/d", noon, zone, iso).unwrap();
        assert_eq!(today.start_ms, parse("2026-12-19T22:00", 0).unwrap().start_ms);
        assert_eq!(iso("2026-12-20", zone), Some(today));
        for (text, expected) in
            [("-0530", Some(-330)), ("Z", Some(0)), ("+1", Some(60)), ("Europe/Bern", None), ("+é", None)]
        {
            assert_eq!(Zone::parse(text), expected.map(|minutes| Zone(minutes * 60_000)), "{text}");
        }
    }
}
