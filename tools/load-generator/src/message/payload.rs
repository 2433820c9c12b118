//! Payload generation: incompressible bytes, bytes with a given compression ratio, or the lines of a file.
//!
//! Each payload is generated from its message number. A recycled pool of values would compress as soon as a
//! batch contained the same value twice.

use crate::message::stamp::STAMP_LEN;
use crate::random;
use anyhow::{Context, Result, bail};
use chronik_base::{Random, text};
use serde::{Serialize, Serializer};
use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;

/// The maximum size of a payload file, which is read into memory.
const LARGEST_FILE: u64 = 1 << 30;

/// The value of `--payload`.
#[derive(Clone, PartialEq, Debug)]
pub enum PayloadSpec {
    /// Random bytes.
    Random,
    /// Bytes that a good codec compresses by this factor.
    Ratio(f64),
    /// The lines of a file, repeated when it ends.
    File(PathBuf),
}

impl FromStr for PayloadSpec {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once(':') {
            None if text == "random" => Ok(PayloadSpec::Random),
            Some(("ratio", ratio)) => match ratio.parse::<f64>() {
                Ok(ratio) if (1.0..=1000.0).contains(&ratio) => Ok(PayloadSpec::Ratio(ratio)),
                _ => Err(format!("\"{ratio}\" is not a ratio between 1 and 1000")),
            },
            Some(("file", path)) if !path.is_empty() => Ok(PayloadSpec::File(path.into())),
            _ => Err(format!("\"{text}\" is not random, ratio:NUMBER or file:PATH")),
        }
    }
}

impl fmt::Display for PayloadSpec {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PayloadSpec::Random => write!(out, "random"),
            PayloadSpec::Ratio(ratio) => write!(out, "ratio:{ratio}"),
            PayloadSpec::File(path) => write!(out, "file:{}", path.display()),
        }
    }
}

impl Serialize for PayloadSpec {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// Generates values.
#[derive(Clone)]
pub enum Payloads {
    /// One in every `ratio` bytes is random.
    Bytes {
        /// Original size divided by compressed size.
        ratio: f64,
    },
    /// The lines of a file.
    Lines {
        /// The file's content.
        text: Arc<[u8]>,
        /// Start and end of each line that is not empty.
        lines: Arc<[(usize, usize)]>,
    },
}

impl Payloads {
    /// Creates a generator. Fails if the payload file is unreadable, too large or has no lines.
    pub fn new(spec: &PayloadSpec) -> Result<Self> {
        let path = match spec {
            PayloadSpec::Random => return Ok(Payloads::Bytes { ratio: 1.0 }),
            PayloadSpec::Ratio(ratio) => return Ok(Payloads::Bytes { ratio: *ratio }),
            PayloadSpec::File(path) => path,
        };
        let size =
            std::fs::metadata(path).with_context(|| format!("--payload file:{}", path.display()))?.len();
        if size > LARGEST_FILE {
            bail!("--payload file:{}: {size} bytes exceeds the limit of {LARGEST_FILE}", path.display());
        }
        let text = std::fs::read(path).with_context(|| format!("--payload file:{}", path.display()))?;
        let text =
            text::plain(text).with_context(|| format!("cannot read --payload file:{}", path.display()))?;
        let mut lines = Vec::new();
        let mut start = 0;
        for line in text.split_inclusive(|byte| *byte == b'\n') {
            // Concatenated files can have byte order marks in the middle.
            let mark = if line.starts_with(text::UTF8_MARK) { text::UTF8_MARK.len() } else { 0 };
            let length = text::line(line).len();
            if length > 0 {
                lines.push((start + mark, start + mark + length));
            }
            start += line.len();
        }
        if lines.is_empty() {
            bail!("--payload file:{}: the file has no lines", path.display());
        }
        Ok(Payloads::Lines { text: text.into(), lines: lines.into() })
    }

    /// Returns the size of the largest value. `largest` comes from `--message-size`, which does not apply to
    /// lines.
    pub fn largest(&self, largest: usize) -> usize {
        match self {
            Payloads::Bytes { .. } => largest,
            Payloads::Lines { lines, .. } => {
                STAMP_LEN + lines.iter().map(|(start, end)| end - start).max().unwrap_or(0)
            }
        }
    }

    /// Writes the value of message `number` to `out`. A line is preceded by space for a stamp.
    pub fn write(&self, number: u64, size: usize, out: &mut Vec<u8>) {
        const WORDS: &[u8] =
            b"{\"station\":\"harbour\",\"state\":\"open\",\"unit\":\"metre\",\"quality\":\"checked\"}";
        out.clear();
        match self {
            Payloads::Bytes { ratio } => {
                let random = (size as f64 / ratio) as usize;
                random::append(&mut Random::new(number), random, out);
                out.extend(WORDS.iter().cycle().take(size - random));
            }
            Payloads::Lines { text, lines } => {
                out.resize(STAMP_LEN, 0);
                let at = (number % lines.len().max(1) as u64) as usize;
                let line = lines.get(at).and_then(|(start, end)| text.get(*start..*end));
                out.extend_from_slice(line.unwrap_or_default());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    /// Returns the compression ratio of a batch of such values.
    fn compression(spec: PayloadSpec) -> f64 {
        let payloads = Payloads::new(&spec).unwrap();
        let mut encoder = flate2::write::ZlibEncoder::new(Vec::new(), flate2::Compression::best());
        let mut value = Vec::new();
        for number in 0..500 {
            payloads.write(number, 1024, &mut value);
            assert_eq!(value.len(), 1024);
            encoder.write_all(&value).unwrap();
        }
        500.0 * 1024.0 / encoder.finish().unwrap().len() as f64
    }

    #[test]
    fn random_values_do_not_compress_and_ratios_are_kept() {
        let random = compression(PayloadSpec::Random);
        assert!((0.98..1.01).contains(&random), "{random}");
        for ratio in [2.0, 4.0] {
            let found = compression(PayloadSpec::Ratio(ratio));
            assert!((ratio * 0.85..ratio * 1.05).contains(&found), "ratio {ratio}: {found}");
        }
    }

    #[test]
    fn lines_come_in_turn_without_the_empty_ones() {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all("\u{feff}first\r\n\r\nsecond\n".as_bytes()).unwrap();
        let payloads = Payloads::new(&PayloadSpec::File(file.path().into())).unwrap();
        let mut value = Vec::new();
        let mut line = |number| {
            payloads.write(number, 0, &mut value);
            String::from_utf8(value[STAMP_LEN..].to_vec()).unwrap()
        };
        assert_eq!([line(0), line(1), line(2)], ["first", "second", "first"]);
        assert_eq!(payloads.largest(1), STAMP_LEN + 6);
    }

    #[test]
    fn wrong_specifications_are_refused() {
        for wrong in ["", "zeros", "ratio:0.5", "ratio:x", "file:", "random:1"] {
            assert!(wrong.parse::<PayloadSpec>().is_err(), "{wrong}");
        }
        let empty = tempfile::NamedTempFile::new().unwrap();
        assert!(Payloads::new(&PayloadSpec::File(empty.path().into())).is_err());
        assert!(Payloads::new(&PayloadSpec::File("/no/such/file".into())).is_err());
    }
}
