//! Reads and writes single DER values, to repackage keys and certificates for the libraries that process them.

pub(super) const INTEGER: u8 = 0x02;
pub(super) const OCTET_STRING: u8 = 0x04;
pub(super) const OID: u8 = 0x06;
pub(super) const SEQUENCE: u8 = 0x30;
/// `[0] EXPLICIT`.
pub(super) const CONTEXT_0: u8 = 0xa0;
/// `[1] EXPLICIT`.
pub(super) const CONTEXT_1: u8 = 0xa1;

/// Returns the content of the value at the start of `der`, if it has this tag, and the bytes that follow it.
pub(super) fn read(tag: u8, der: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = match *der.strip_prefix(&[tag])? {
        [length @ 0..=0x7f, ref rest @ ..] => (usize::from(length), rest),
        [count @ 0x81..=0x83, ref rest @ ..] => {
            let (length, rest) = rest.split_at_checked(usize::from(count & 0x7f))?;
            (length.iter().fold(0, |sum, byte| (sum << 8) | usize::from(*byte)), rest)
        }
        _ => return None,
    };
    rest.split_at_checked(length)
}

/// Encodes a value whose content is the concatenation of `parts`.
pub(super) fn write(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    let mut der = vec![tag];
    if let Ok(short @ ..0x80) = u8::try_from(length) {
        der.push(short);
    } else {
        let digits: Vec<u8> = length.to_be_bytes().into_iter().skip_while(|byte| *byte == 0).collect();
        der.push(0x80 | digits.len() as u8);
        der.extend(digits);
    }
    der.extend(parts.iter().copied().flatten());
    der
}
