//! Command input: lines from standard input and text files, in any common encoding and line ending.

use std::collections::VecDeque;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

use chronik_base::text::{self, TextEncoding, TextError};

/// The read buffer size.
const READ_BYTES: usize = 64 << 10;

/// The size above which a record's input is rejected without reading the rest.
#[derive(Clone)]
pub struct InputLimit {
    /// The size in bytes.
    pub bytes: usize,
    /// The end of the error message.
    pub remedy: String,
}

impl InputLimit {
    /// Returns the error message for a line, element or file.
    pub fn exceeded_by(&self, subject: &str) -> String {
        format!("{subject} exceeds {} bytes{}", self.bytes, self.remedy)
    }
}

/// A line without its line ending.
#[derive(Debug, PartialEq, Eq)]
pub struct InputLine {
    /// The line number, starting at 1.
    pub number: u64,
    /// The text, converted to UTF-8 if the input has a byte-order mark, otherwise the raw bytes.
    pub bytes: Vec<u8>,
}

/// An error reading the next line.
#[derive(Debug, thiserror::Error)]
pub enum InputError {
    /// An I/O error.
    #[error("failed to read standard input: {0}")]
    Io(#[from] io::Error),
    /// The line is not valid in the input's detected encoding.
    #[error("cannot decode line {line}: {source}; --raw sends the bytes unchanged")]
    Text {
        /// The line number.
        line: u64,
        /// The decoding error.
        source: TextError,
    },
    /// The whole input is one line that contains carriage returns.
    #[error(
        "the input has no newlines but {0} carriage returns (classic Mac OS line endings): convert it \
         with `tr '\\r' '\\n'`, or pass --raw to send it as one record"
    )]
    CarriageReturns(usize),
    /// The line exceeds the maximum length.
    #[error("{0}")]
    TooLong(String),
}

/// A line reader that decodes Windows files (`\r\n`, byte-order mark, UTF-16).
pub struct Lines<R> {
    reader: BufReader<R>,
    /// Strip only `\n`, and do not decode.
    is_raw: bool,
    encoding: TextEncoding,
    number: u64,
    limit: InputLimit,
}

impl<R: Read> Lines<R> {
    /// Creates a reader. Does not read yet.
    pub fn new(reader: R, is_raw: bool, limit: InputLimit) -> Self {
        let reader = BufReader::with_capacity(READ_BYTES, reader);
        Self { reader, is_raw, encoding: TextEncoding::Utf8, number: 0, limit }
    }

    /// Returns the next line, or `None` at the end of the input.
    ///
    /// # Errors
    /// The input cannot be read. No more lines follow.
    pub fn read(&mut self) -> Result<Option<InputLine>, InputError> {
        let mut bytes = Vec::new();
        self.read_whole(&mut bytes)?;
        if bytes.is_empty() {
            return Ok(None);
        }
        self.number += 1;
        let number = self.number;
        let ends = bytes.ends_with(b"\n");
        if bytes.len() >= self.limit.bytes {
            return Err(InputError::TooLong(self.limit.exceeded_by(&format!("line {number}"))));
        }
        if self.is_raw {
            bytes.truncate(bytes.len() - usize::from(ends));
            return Ok(Some(InputLine { number, bytes }));
        }
        let wrong = |source| InputError::Text { line: number, source };
        if number == 1 && self.encoding == TextEncoding::Utf8 {
            if let Some(encoding) = TextEncoding::unmarked(&bytes) {
                return Err(wrong(TextError::Unmarked(encoding)));
            }
            let returns = bytes.iter().filter(|byte| **byte == b'\r').count();
            if !ends && returns > usize::from(bytes.ends_with(b"\r")) {
                return Err(InputError::CarriageReturns(returns));
            }
        }
        let mut bytes = self.encoding.to_utf8(bytes).map_err(wrong)?;
        let bare = text::line(&bytes);
        if bare.len() < bytes.len() {
            bytes = bare.to_vec();
        }
        Ok(Some(InputLine { number, bytes }))
    }

    /// Returns true if some of the next line is already buffered, so that it is available without waiting.
    pub fn has_more_at_hand(&self) -> bool {
        !self.reader.buffer().is_empty()
    }

    /// Reads to the end of a line or of the input. The encoding is detected from the first line.
    fn read_whole(&mut self, bytes: &mut Vec<u8>) -> io::Result<()> {
        loop {
            let before = bytes.len();
            let room = self.limit.bytes.saturating_sub(before) as u64;
            self.reader.by_ref().take(room).read_until(b'\n', bytes)?;
            if self.number == 0 && before == 0 && !self.is_raw {
                self.encoding = TextEncoding::of(bytes).0;
            }
            let is_whole = match self.encoding {
                TextEncoding::Utf8 => true,
                TextEncoding::Utf16Be => bytes.len().is_multiple_of(2) && bytes.ends_with(&[0, b'\n']),
                // An odd number of bytes ends with the low byte of a code unit.
                TextEncoding::Utf16Le => {
                    !bytes.len().is_multiple_of(2) && {
                        self.reader.by_ref().take(1).read_to_end(bytes)?;
                        bytes.ends_with(&[b'\n', 0])
                    }
                }
            };
            if is_whole || bytes.len() == before {
                return Ok(());
            }
        }
    }
}

/// Returns a stream without its byte-order mark, and converted if it is UTF-16.
///
/// # Errors
/// An I/O error.
pub fn as_utf8<'a>(mut reader: impl Read + 'a) -> io::Result<Box<dyn BufRead + 'a>> {
    let mut start = Vec::new();
    reader.by_ref().take(3).read_to_end(&mut start)?;
    let (encoding, mark) = TextEncoding::of(&start);
    let reader = BufReader::with_capacity(READ_BYTES, io::Cursor::new(start.split_off(mark)).chain(reader));
    Ok(match encoding {
        TextEncoding::Utf8 => Box::new(reader),
        _ => Box::new(BufReader::new(Utf16Reader { reader, encoding, decoded: VecDeque::new() })),
    })
}

struct Utf16Reader<R> {
    reader: BufReader<R>,
    encoding: TextEncoding,
    decoded: VecDeque<u8>,
}

impl<R: Read> Read for Utf16Reader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.decoded.is_empty() {
            let mut units = self.reader.fill_buf()?.to_vec();
            self.reader.consume(units.len());
            // The chunk must end with a whole character.
            self.reader.by_ref().take(units.len() as u64 % 2).read_to_end(&mut units)?;
            let high = units.iter().rev().nth(usize::from(self.encoding == TextEncoding::Utf16Be));
            let rest = if matches!(high, Some(0xd8..=0xdb)) { 2 } else { 0 };
            self.reader.by_ref().take(rest).read_to_end(&mut units)?;
            self.decoded = self.encoding.to_utf8(units).map_err(io::Error::other)?.into();
        }
        self.decoded.read(buffer)
    }
}

/// Reads a whole file, or standard input for `-`, as the value of one record.
///
/// # Errors
/// An I/O error, or the file is larger than a line may be.
pub fn read_value(path: &Path, limit: &InputLimit) -> io::Result<Vec<u8>> {
    let file: Box<dyn Read> =
        if path == Path::new("-") { Box::new(io::stdin()) } else { Box::new(std::fs::File::open(path)?) };
    let mut bytes = Vec::new();
    if file.take(limit.bytes as u64).read_to_end(&mut bytes)? == limit.bytes {
        return Err(io::Error::other(limit.exceeded_by("it")));
    }
    Ok(bytes)
}

/// Reads a text file in any supported encoding.
///
/// # Errors
/// An I/O error, or the file is not valid text.
pub fn read_text(path: impl AsRef<Path>) -> io::Result<String> {
    text::text(std::fs::read(path)?).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns one byte at a time, as a slow pipe may.
    struct Slow<'a>(&'a [u8]);

    impl Read for Slow<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            let one = buffer.len().min(1);
            self.0.read(buffer.get_mut(..one).unwrap_or_default())
        }
    }

    fn all(input: &[u8], is_raw: bool) -> Result<Vec<String>, String> {
        let read = |reader: &mut dyn Read| {
            let mut lines = Lines::new(reader, is_raw, InputLimit { bytes: 100, remedy: String::new() });
            let mut all = Vec::new();
            while let Some(line) = lines.read().map_err(|error| error.to_string())? {
                all.push(String::from_utf8_lossy(&line.bytes).into_owned());
                assert_eq!(line.number, all.len() as u64);
            }
            Ok(all)
        };
        let found = read(&mut &*input);
        assert_eq!(found, read(&mut Slow(input)), "read byte by byte");
        found
    }

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn lines_are_decoded_in_any_supported_encoding() {
        // U+0A0A and U+010A contain the newline byte.
        const LINES: [&str; 5] = ["größe", "", "\u{a0a}\u{10a}", "🦀 a\tb", "last"];
        for end in ["\n", "\r\n"] {
            let text = LINES.join(end);
            let marked = format!("\u{feff}{text}");
            for saved in [text.clone(), marked.clone(), text.clone() + end, marked.clone() + end] {
                assert_eq!(all(saved.as_bytes(), false).unwrap(), LINES, "{saved:?}");
            }
            for saved in [marked.clone(), marked + end] {
                assert_eq!(all(&utf16(&saved, u16::to_le_bytes), false).unwrap(), LINES, "{saved:?}");
                assert_eq!(all(&utf16(&saved, u16::to_be_bytes), false).unwrap(), LINES, "{saved:?}");
            }
        }
        assert_eq!(all(b"", false).unwrap(), [""; 0]);
        assert_eq!(all(b"\n\n", false).unwrap(), ["", ""]);
        // Two concatenated files.
        assert_eq!(all("\u{feff}a\n\u{feff}b\n".as_bytes(), false).unwrap(), ["a", "b"]);
    }

    #[test]
    fn a_stream_is_converted_in_any_chunks() {
        const TEXT: &str = "\u{feff}🦀größe\r\n🦀";
        for saved in [TEXT.as_bytes().to_vec(), utf16(TEXT, u16::to_le_bytes), utf16(TEXT, u16::to_be_bytes)]
        {
            for reader in [&mut &*saved as &mut dyn Read, &mut Slow(&saved)] {
                assert_eq!(io::read_to_string(as_utf8(reader).unwrap()).unwrap(), TEXT[3..]);
            }
        }
    }

    #[test]
    fn an_endless_line_is_rejected_at_the_limit() {
        let mut lines = Lines::new(io::repeat(b'x'), false, InputLimit { bytes: 100, remedy: String::new() });
        assert_eq!(lines.read().unwrap_err().to_string(), "line 1 exceeds 100 bytes");
    }

    #[test]
    fn raw_lines_stay_as_they_are() {
        assert_eq!(all("\u{feff}a\r\nb\r".as_bytes(), true).unwrap(), ["\u{feff}a\r", "b\r"]);
        assert_eq!(all(b"a\rb", true).unwrap(), ["a\rb"]);
    }

    #[test]
    fn ambiguous_input_is_rejected() {
        let error = all(&utf16("a,b\r\n1,2\r\n", u16::to_le_bytes), false).unwrap_err();
        assert!(
            error.starts_with("cannot decode line 1: ") && error.contains("iconv -f UTF-16LE"),
            "{error}"
        );
        let error = all(b"a\rb\rc\r", false).unwrap_err();
        assert!(error.contains("3 carriage returns"), "{error}");
        let mut cut = utf16("\u{feff}a\nb", u16::to_le_bytes);
        cut.pop();
        let error = all(&cut, false).unwrap_err();
        assert!(error.starts_with("cannot decode line 2: ") && error.contains("is it truncated"), "{error}");
    }
}
