//! Splits a stream of concatenated JSON values as its bytes arrive, in linear time. It does not validate them.

/// Finds the ends of top-level values.
#[derive(Default)]
struct JsonScanner {
    depth: usize,
    in_string: bool,
    is_escaped: bool,
    /// The last byte outside of strings that is not whitespace.
    previous: u8,
}

impl JsonScanner {
    /// Returns whether no value continues after `byte`. A value that lacks a closing quote or bracket ends as soon as
    /// that is certain, so that it is reported without waiting for more input.
    fn is_end(&mut self, byte: u8) -> bool {
        let is_end = if self.in_string {
            self.in_string = self.is_escaped || byte != b'"';
            self.is_escaped = !self.is_escaped && byte == b'\\';
            byte < b' '
        } else if byte.is_ascii_whitespace() {
            self.depth == 0
        } else {
            let previous = std::mem::replace(&mut self.previous, byte);
            self.in_string = byte == b'"';
            match byte {
                b'{' | b'[' => {
                    self.depth += 1;
                    self.depth > 1 && !matches!(previous, b':' | b',' | b'[')
                }
                b'}' | b']' => {
                    self.depth = self.depth.saturating_sub(1);
                    self.depth == 0
                }
                _ => false,
            }
        };
        if is_end {
            *self = Self::default();
        }
        is_end
    }
}

/// Buffers received bytes until they are complete values.
#[derive(Default)]
pub(super) struct JsonSplitter {
    scanner: JsonScanner,
    bytes: Vec<u8>,
    /// The length of the prefix of `bytes` that is complete values and whitespace.
    complete: usize,
}

impl JsonSplitter {
    pub(super) fn push(&mut self, bytes: &[u8]) {
        for (length, byte) in (self.bytes.len() + 1..).zip(bytes) {
            if self.scanner.is_end(*byte) {
                self.complete = length;
            }
        }
        self.bytes.extend_from_slice(bytes);
    }

    /// Marks the end of the input, which also ends the last value.
    pub(super) fn finish(&mut self) {
        self.complete = self.bytes.len();
    }

    pub(super) fn complete_bytes(&self) -> usize {
        self.complete
    }

    /// Returns the bytes of the value that is still arriving.
    pub(super) fn incomplete_bytes(&self) -> usize {
        self.bytes.len() - self.complete
    }

    /// Removes the complete values.
    pub(super) fn take(&mut self) -> JsonValues {
        if self.complete == 0 {
            return JsonValues::default();
        }
        let incomplete = self.bytes.split_off(std::mem::take(&mut self.complete));
        JsonValues { bytes: std::mem::replace(&mut self.bytes, incomplete), position: 0 }
    }
}

/// The texts of complete values.
#[derive(Default)]
pub(super) struct JsonValues {
    bytes: Vec<u8>,
    position: usize,
}

impl JsonValues {
    /// Returns whether no bytes remain, not even whitespace.
    pub(super) fn is_empty(&self) -> bool {
        self.position == self.bytes.len()
    }

    pub(super) fn next_text(&mut self) -> Option<&[u8]> {
        let rest = self.bytes.get(self.position..)?.trim_ascii_start();
        let mut scanner = JsonScanner::default();
        let length = rest.iter().position(|byte| scanner.is_end(*byte)).map_or(rest.len(), |last| last + 1);
        let (text, after) = rest.split_at_checked(length)?;
        self.position = self.bytes.len() - after.trim_ascii_start().len();
        Some(text).filter(|text| !text.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(input: &str, chunk_bytes: usize) -> (Vec<String>, usize) {
        let (mut splitter, mut texts) = (JsonSplitter::default(), Vec::new());
        for chunk in input.as_bytes().chunks(chunk_bytes) {
            splitter.push(chunk);
            let mut values = splitter.take();
            while let Some(text) = values.next_text() {
                texts.push(String::from_utf8(text.to_vec()).unwrap());
            }
            assert!(values.is_empty());
        }
        (texts, splitter.incomplete_bytes())
    }

    #[test]
    fn values_are_split_wherever_the_chunks_end() {
        let values =
            [r#"{"a":"}\"{é\\"}"#, "{\n\"b\": [{}, [1], {\"c\": {}}]\n}", "{}", "[1]", "12 ", "\"a b\"\n"];
        let input = format!(" \r\n{}\r\n{{\"next\":", values.concat());
        for chunk_bytes in 1..=input.len() {
            assert_eq!(split(&input, chunk_bytes), (values.map(str::to_owned).to_vec(), 8), "{chunk_bytes}");
        }
    }

    #[test]
    fn a_value_that_is_not_closed_ends_at_the_next_one() {
        assert_eq!(split("{\"a\":1\n{", 1).0, ["{\"a\":1\n{"]);
        assert_eq!(split("{\"a\":\"b}\n", 1).0, ["{\"a\":\"b}\n"]);
        assert_eq!(split("}", 1).0, ["}"]);
    }
}
