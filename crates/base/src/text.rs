//! Decoding of text files that have a byte-order mark, UTF-16 encoding or Windows line endings.

/// A text encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TextEncoding {
    /// UTF-8, or an unknown encoding.
    Utf8,
    /// UTF-16, little-endian.
    Utf16Le,
    /// UTF-16, big-endian.
    Utf16Be,
}

/// UTF-8's byte-order mark.
pub const UTF8_MARK: &[u8] = &[0xef, 0xbb, 0xbf];

/// A text decoding error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TextError {
    /// The text ends in the middle of a character.
    #[error("the text has a UTF-16 byte-order mark but ends in the middle of a character: is it truncated?")]
    HalfCharacter,
    /// An unpaired surrogate.
    #[error(
        "the text has a UTF-16 byte-order mark but contains an unpaired surrogate: save it again as UTF-8"
    )]
    LoneSurrogate,
    /// Invalid UTF-8, with no byte-order mark for another encoding.
    #[error(
        "the text is not valid UTF-8 and has no byte-order mark: save it as UTF-8, or convert it, for \
         example with `iconv -f CP1252 -t UTF-8`"
    )]
    NotUtf8,
    /// Every second byte is zero, and there is no byte-order mark.
    #[error("the text is UTF-16 without a byte-order mark: save it as UTF-8, or convert it with `iconv -f \
         {} -t UTF-8`", .0.name())]
    Unmarked(TextEncoding),
}

impl TextEncoding {
    /// Returns the encoding indicated by a leading byte-order mark, and the length of the mark. Defaults to UTF-8.
    pub fn of(start: &[u8]) -> (Self, usize) {
        match start {
            [0xef, 0xbb, 0xbf, ..] => (Self::Utf8, UTF8_MARK.len()),
            [0xff, 0xfe, ..] => (Self::Utf16Le, 2),
            [0xfe, 0xff, ..] => (Self::Utf16Be, 2),
            _ => (Self::Utf8, 0),
        }
    }

    /// Detects UTF-16 without a byte-order mark: in Latin text, every second byte of the first line is zero.
    pub fn unmarked(first_line: &[u8]) -> Option<Self> {
        let (pairs, _) = first_line.as_chunks::<2>();
        let all = |is: fn(&[u8; 2]) -> bool| pairs.len() >= 2 && pairs.iter().all(is);
        if all(|[low, high]| *low != 0 && *high == 0) {
            Some(Self::Utf16Le)
        } else if all(|[high, low]| *high == 0 && *low != 0) {
            Some(Self::Utf16Be)
        } else {
            None
        }
    }

    /// Returns the encoding's name for `iconv`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Utf8 => "UTF-8",
            Self::Utf16Le => "UTF-16LE",
            Self::Utf16Be => "UTF-16BE",
        }
    }

    /// Converts text to UTF-8. Bytes in [`TextEncoding::Utf8`] are returned unchanged and unchecked.
    ///
    /// # Errors
    /// [`TextError::HalfCharacter`], [`TextError::LoneSurrogate`].
    pub fn to_utf8(self, bytes: Vec<u8>) -> Result<Vec<u8>, TextError> {
        let unit = match self {
            Self::Utf8 => return Ok(bytes),
            Self::Utf16Le => u16::from_le_bytes,
            Self::Utf16Be => u16::from_be_bytes,
        };
        let (pairs, rest) = bytes.as_chunks::<2>();
        if !rest.is_empty() {
            return Err(TextError::HalfCharacter);
        }
        let text: Result<String, _> = char::decode_utf16(pairs.iter().map(|pair| unit(*pair))).collect();
        text.map(String::into_bytes).map_err(|_| TextError::LoneSurrogate)
    }
}

/// Converts a file's bytes to UTF-8 and strips the byte-order mark, if there is one. Otherwise returns the bytes
/// unchanged.
///
/// # Errors
/// The bytes are not valid in the indicated encoding.
pub fn plain(mut bytes: Vec<u8>) -> Result<Vec<u8>, TextError> {
    let (encoding, mark) = TextEncoding::of(&bytes);
    if mark == 0
        && let Some(unmarked) =
            TextEncoding::unmarked(bytes.split(|byte| *byte == b'\n').next().unwrap_or_default())
    {
        return Err(TextError::Unmarked(unmarked));
    }
    bytes.drain(..mark);
    encoding.to_utf8(bytes)
}

/// Decodes a file's bytes as text.
///
/// # Errors
/// The bytes are not valid text.
pub fn text(bytes: Vec<u8>) -> Result<String, TextError> {
    String::from_utf8(plain(bytes)?).map_err(|_| TextError::NotUtf8)
}

/// Strips the line ending (`\n` or `\r\n`) and a leading byte-order mark. Such marks remain when files are
/// concatenated.
pub fn line(bytes: &[u8]) -> &[u8] {
    let bytes = bytes.strip_suffix(b"\n").unwrap_or(bytes);
    let bytes = bytes.strip_suffix(b"\r").unwrap_or(bytes);
    bytes.strip_prefix(UTF8_MARK).unwrap_or(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn windows_files_are_decoded() {
        const TEXT: &str = "größe,€\r\n🦀,ok\r\n";
        let marked = format!("\u{feff}{TEXT}");
        for saved in [
            TEXT.as_bytes().to_vec(),
            marked.clone().into_bytes(),
            utf16(&marked, u16::to_le_bytes),
            utf16(&marked, u16::to_be_bytes),
        ] {
            assert_eq!(text(saved), Ok(TEXT.to_owned()));
        }
    }

    #[test]
    fn unmarked_encodings_are_not_guessed() {
        assert_eq!(text(b"gr\xf6\xdfe".to_vec()), Err(TextError::NotUtf8));
        assert_eq!(plain(b"gr\xf6\xdfe".to_vec()), Ok(b"gr\xf6\xdfe".to_vec()));
        let unmarked = |bytes| plain(utf16("a,b\n1,2\n", bytes));
        assert_eq!(unmarked(u16::to_le_bytes), Err(TextError::Unmarked(TextEncoding::Utf16Le)));
        assert_eq!(unmarked(u16::to_be_bytes), Err(TextError::Unmarked(TextEncoding::Utf16Be)));
        assert!(unmarked(u16::to_be_bytes).unwrap_err().to_string().contains("iconv -f UTF-16BE"));
    }

    #[test]
    fn broken_utf16_is_refused() {
        assert_eq!(plain(vec![0xff, 0xfe, b'a']), Err(TextError::HalfCharacter));
        assert_eq!(plain(vec![0xff, 0xfe, 0x00, 0xd8]), Err(TextError::LoneSurrogate));
        assert_eq!(plain(vec![0xff, 0xfe]), Ok(Vec::new()));
        assert_eq!(plain(Vec::new()), Ok(Vec::new()));
    }

    #[test]
    fn line_endings_are_stripped() {
        for (whole, bare) in [("a\n", "a"), ("a\r\n", "a"), ("a", "a"), ("\r\n", ""), ("a\rb\n", "a\rb")] {
            assert_eq!(line(whole.as_bytes()), bare.as_bytes());
        }
        assert_eq!(line("\u{feff}a\n".as_bytes()), b"a");
    }
}
