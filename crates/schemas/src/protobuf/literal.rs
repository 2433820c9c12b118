//! The values of the integer and string literals in a `.proto` file.

/// Parses a decimal, octal or hexadecimal integer, which may be negative.
pub(super) fn integer(text: &str) -> Option<i128> {
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    let (digits, radix) = match unsigned.strip_prefix("0x").or_else(|| unsigned.strip_prefix("0X")) {
        Some(digits) => (digits, 16),
        // `09` is not octal. `protoc` rejects it, and Confluent's registry reads it as decimal.
        None if unsigned.starts_with('0') && !unsigned.contains(['8', '9']) => (unsigned, 8),
        None => (unsigned, 10),
    };
    let size = i128::from(u64::from_str_radix(digits, radix).ok()?);
    Some(if text.starts_with('-') { -size } else { size })
}

/// Reads the escape sequence at the start of `text`, which follows a backslash, and adds its bytes. Returns its length,
/// or `None` if it is incomplete.
pub(super) fn unescape(text: &str, bytes: &mut Vec<u8>) -> Option<usize> {
    let first = text.chars().next()?;
    let (character, length) = match first {
        '0'..='7' | 'x' | 'X' => {
            let (start, radix, longest) = if first.is_ascii_digit() { (0, 8, 3) } else { (1, 16, 2) };
            let end =
                start + text.chars().skip(start).take(longest).take_while(|c| c.is_digit(radix)).count();
            // Like `protoc`, this keeps the low eight bits of an octal escape.
            bytes.push(u32::from_str_radix(text.get(start..end)?, radix).ok()? as u8);
            return Some(end);
        }
        'a' => ('\u{7}', 1),
        'b' => ('\u{8}', 1),
        'f' => ('\u{c}', 1),
        'n' => ('\n', 1),
        'r' => ('\r', 1),
        't' => ('\t', 1),
        'v' => ('\u{b}', 1),
        'u' | 'U' if let Some(code) = code_point(text) => unicode(text, code)?,
        other => (other, other.len_utf8()),
    };
    bytes.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
    Some(length)
}

/// Reads `u` with four hexadecimal digits, or `U` with eight. Returns the code point and the length.
fn code_point(text: &str) -> Option<(u32, usize)> {
    let length = match text.as_bytes().first()? {
        b'u' => 5,
        b'U' => 9,
        _ => return None,
    };
    let digits =
        text.get(1..length).filter(|digits| digits.bytes().all(|digit| digit.is_ascii_hexdigit()))?;
    Some((u32::from_str_radix(digits, 16).ok()?, length))
}

/// Returns the character of a Unicode escape and its length. A surrogate needs a second escape.
fn unicode(text: &str, (code, length): (u32, usize)) -> Option<(char, usize)> {
    if let Some(character) = char::from_u32(code) {
        return Some((character, length));
    }
    let (low, more) = code_point(text.get(length..)?.strip_prefix('\\')?)?;
    let pair = [u16::try_from(code).ok()?, u16::try_from(low).ok()?];
    Some((char::decode_utf16(pair).next()?.ok()?, length + 1 + more))
}

/// Escapes bytes as `protoc` does in descriptors.
pub(super) fn escape(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for byte in bytes {
        match byte {
            b'\t' | b'\n' | b'\r' | b' '..=b'~' => text.extend(byte.escape_ascii().map(char::from)),
            _ => text.push_str(&format!("\\{byte:03o}")),
        }
    }
    text
}
