//! Parsers for human-readable durations, sizes and counts.

use std::time::Duration;

/// The longest duration: Kafka's protocol has signed 64-bit milliseconds.
const MILLIS_MAX: u64 = i64::MAX as u64;

/// Parses `30s`, `500ms`, `1.5h` or `7 days`. A plain number is in seconds, a month (`mo`) has 30 days, and a year 365.
/// Returns `None` for invalid input.
pub fn duration(text: &str) -> Option<Duration> {
    let (number, unit) = split(text)?;
    let nanos = match unit.as_str() {
        "us" | "µs" => 1_000,
        "ms" | "millis" | "milliseconds" => 1_000_000,
        "" | "s" | "sec" | "secs" | "second" | "seconds" => 1_000_000_000,
        "m" | "min" | "mins" | "minute" | "minutes" => 60_000_000_000,
        "h" | "hour" | "hours" => 3_600_000_000_000,
        "d" | "day" | "days" => 86_400_000_000_000,
        "w" | "week" | "weeks" => 604_800_000_000_000,
        "mo" | "month" | "months" => 30 * 86_400_000_000_000,
        "y" | "yr" | "year" | "years" => 365 * 86_400_000_000_000,
        _ => return None,
    };
    // Nanoseconds overflow after 584 years.
    let in_millis = || number.times(nanos / 1_000_000).filter(|millis| (1..=MILLIS_MAX).contains(millis));
    number.times(nanos).map(Duration::from_nanos).or_else(|| in_millis().map(Duration::from_millis))
}

/// Returns the number of a duration such as `6M`, which [`duration`] reads as minutes, but which often means months.
pub fn ambiguous_minutes(text: &str) -> Option<&str> {
    duration(text).and(text.trim().strip_suffix('M')).map(str::trim_end)
}

/// Parses `256`, `16KB` (10³), `1KiB` or `1k` (2¹⁰), or `1.5 GiB`. Returns `None` for invalid input, including a
/// fraction of a byte.
pub fn bytes(text: &str) -> Option<u64> {
    let (number, unit) = split(text)?;
    let factor = match unit.as_str() {
        "" | "b" | "byte" | "bytes" => 1,
        "kb" => 1_000,
        "mb" => 1_000_000,
        "gb" => 1_000_000_000,
        "tb" => 1_000_000_000_000,
        "k" | "ki" | "kib" => 1 << 10,
        "m" | "mi" | "mib" => 1 << 20,
        "g" | "gi" | "gib" => 1 << 30,
        "t" | "ti" | "tib" => 1 << 40,
        _ => return None,
    };
    number.times(factor)
}

/// Parses `1000`, `1_000`, `10k` or `1.5M`. Returns `None` if the result is not an integer.
pub fn count(text: &str) -> Option<u64> {
    let (number, unit) = split(text)?;
    let factor = match unit.as_str() {
        "" => 1,
        "k" => 1_000,
        "m" | "million" => 1_000_000,
        "g" | "b" | "billion" => 1_000_000_000,
        _ => return None,
    };
    number.times(factor)
}

/// A decimal number: its digits, and how many of them follow the point.
struct Decimal {
    digits: u128,
    scale: u32,
}

impl Decimal {
    /// Multiplies the number by `factor`. Returns `None` if the result is not an integer.
    fn times(&self, factor: u64) -> Option<u64> {
        let (whole, divisor) = (self.digits.checked_mul(factor.into())?, 10u128.checked_pow(self.scale)?);
        whole.is_multiple_of(divisor).then(|| u64::try_from(whole / divisor).ok()).flatten()
    }
}

/// Splits the input into a number and a lowercase unit.
fn split(text: &str) -> Option<(Decimal, String)> {
    let text = text.trim();
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.' && c != '_').unwrap_or(text.len());
    let (number, unit) = text.split_at_checked(end)?;
    let number = number.replace('_', "");
    let (whole, fraction) = number.split_once('.').unwrap_or((&number, ""));
    let digits = format!("{whole}{fraction}").parse().ok()?;
    let scale = u32::try_from(fraction.len()).ok()?;
    Some((Decimal { digits, scale }, unit.trim().to_lowercase()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_take_units() {
        for (text, millis) in [
            ("30", 30_000),
            ("1.5s", 1_500),
            ("500ms", 500),
            ("2 min", 120_000),
            ("7 days", 604_800_000),
            ("1 Week", 604_800_000),
            ("6mo", 15_552_000_000),
            ("1.5 years", 47_304_000_000),
            ("6M", 360_000),
            ("1_000ms", 1_000),
            (" 5s ", 5_000),
        ] {
            assert_eq!(duration(text), Some(Duration::from_millis(millis)), "{text}");
        }
        for wrong in ["", "s", "soon", "-1s", "1.2.3s", "5 sek", "99999999999999999999h", "1,5s", "."] {
            assert_eq!(duration(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn counts_take_units() {
        for (text, number) in
            [("7", 7), ("1_000", 1_000), ("10k", 10_000), ("1.5M", 1_500_000), ("1 billion", 1_000_000_000)]
        {
            assert_eq!(count(text), Some(number), "{text}");
        }
        for wrong in ["", "many", "-1", "1.5", "10 KiB"] {
            assert_eq!(count(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn sizes_take_units() {
        for (text, size) in [
            ("256", 256),
            ("1KiB", 1_024),
            ("1Ki", 1_024),
            ("1k", 1_024),
            ("1 kB", 1_000),
            ("1.5GB", 1_500_000_000),
            ("1.5KiB", 1_536),
            ("0.1kb", 100),
        ] {
            assert_eq!(bytes(text), Some(size), "{text}");
        }
        for wrong in ["", "big", "KiB", "-1", "1.3KiB", "0.5", "99999999999999999999GiB", "5 s"] {
            assert_eq!(bytes(wrong), None, "{wrong}");
        }
    }
}
