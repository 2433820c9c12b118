//! Parsers for human-readable durations, sizes and counts.

use chronik_base::{text, units};
use serde::{Serialize, Serializer};
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;
use std::{fmt, io};

/// A duration: `30s`, `500ms`, `2m`, `1.5s`; a plain number counts seconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Span(pub Duration);

impl FromStr for Span {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // Runs longer than a week would overflow the tool's counters.
        match units::duration(text) {
            Some(span) if span <= Duration::from_secs(7 * 86_400) => Ok(Span(span)),
            Some(_) => Err(format!("\"{text}\" is longer than a week")),
            None => Err(format!("\"{text}\" is not a duration such as 30s, 500ms, 100us or 2m")),
        }
    }
}

impl fmt::Display for Span {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let us = self.0.as_micros();
        match us {
            us if us.is_multiple_of(1_000_000) => write!(out, "{}s", us / 1_000_000),
            us if us.is_multiple_of(1_000) => write!(out, "{}ms", us / 1_000),
            us => write!(out, "{us}us"),
        }
    }
}

impl Serialize for Span {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// A number of bytes: `256`, `16KB` (10³), `1KiB` (2¹⁰), `1MiB`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Bytes(pub usize);

impl FromStr for Bytes {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match units::bytes(text).map(usize::try_from) {
            Some(Ok(bytes)) => Ok(Bytes(bytes)),
            _ => Err(format!("\"{text}\" is not a size such as 256, 1KiB or 1.5MB, or is too large")),
        }
    }
}

impl fmt::Display for Bytes {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            0 => write!(out, "0"),
            bytes if bytes.is_multiple_of(1 << 20) => write!(out, "{}MiB", bytes >> 20),
            bytes if bytes.is_multiple_of(1 << 10) => write!(out, "{}KiB", bytes >> 10),
            bytes => write!(out, "{bytes}"),
        }
    }
}

impl Serialize for Bytes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u64(self.0 as u64)
    }
}

/// Parses a message count: `1000`, `10k`, `1M`.
pub fn count(text: &str) -> Result<u64, String> {
    let count = units::count(text).filter(|count| *count > 0);
    count.ok_or_else(|| format!("\"{text}\" is not a positive integer, such as 5000, 10k or 1M"))
}

/// Parses a rate in messages per second: `1000`, `0.5`, `10k`, `1e6`.
pub fn rate(text: &str) -> Result<f64, String> {
    let number = text.parse().ok().or_else(|| units::count(text).map(|count| count as f64));
    // The upper bound is checked later, where the error can name the option.
    number
        .filter(|rate: &f64| *rate > 0.0)
        .ok_or_else(|| format!("\"{text}\" is not a rate in messages per second, such as 500, 10k or 1M"))
}

/// Parses broker addresses and normalizes them for librdkafka.
pub fn servers(text: &str) -> Result<String, String> {
    chronik_base::parse_servers(text).map(|servers| servers.join(",")).map_err(|error| error.to_string())
}

/// Reads a text file, regardless of which program saved it.
pub fn read_text(path: &Path) -> io::Result<String> {
    text::text(std::fs::read(path)?).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// Parses `KEY=VALUE`.
pub fn key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err(format!("\"{text}\" is not KEY=VALUE, such as linger.ms=5")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_take_units() {
        let span = |text: &str| text.parse::<Span>().map(|span| span.0);
        assert_eq!(span("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(span("1.5s"), Ok(Duration::from_millis(1500)));
        assert_eq!(span("2"), Ok(Duration::from_secs(2)));
        assert_eq!(span("1h"), Ok(Duration::from_secs(3600)));
        for wrong in ["soon", "8d", "-1s", "1.2.3s", "", "s", "9999999999999h"] {
            assert!(span(wrong).is_err(), "{wrong}");
        }
        assert_eq!("0.0015s".parse::<Span>().unwrap().to_string(), "1500us");
    }

    #[test]
    fn sizes_take_units() {
        assert_eq!("1KiB".parse(), Ok(Bytes(1024)));
        assert_eq!("1MB".parse(), Ok(Bytes(1_000_000)));
        assert_eq!("256".parse(), Ok(Bytes(256)));
        assert_eq!("1.5 Ki".parse(), Ok(Bytes(1536)));
        for wrong in ["big", "1.3KiB", "-1", "", "KiB", "99999999999999999999GiB"] {
            assert!(wrong.parse::<Bytes>().is_err(), "{wrong}");
        }
        assert_eq!(Bytes(16_384).to_string(), "16KiB");
    }

    #[test]
    fn counts_rates_and_servers_are_read() {
        assert_eq!(count("1M"), Ok(1_000_000));
        assert_eq!((rate("10k"), rate("0.5"), rate("1e6")), (Ok(10_000.0), Ok(0.5), Ok(1e6)));
        assert!(count("0").is_err() && rate("-5").is_err() && rate("fast").is_err() && rate("nan").is_err());
        assert_eq!(servers("http://a:1, PLAINTEXT://b"), Ok("a:1,b:9092".to_owned()));
        assert!(servers("SSL://a:1").unwrap_err().contains("TLS"));
    }
}
