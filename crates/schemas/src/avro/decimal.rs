//! Decimals, which Avro stores as big-endian two's complement integers.

/// The largest scale that is formatted as a decimal.
const MAX_SCALE: u32 = 1000;

/// Formats a decimal, such as `-12.50`. Values longer than 16 bytes are shown as bytes.
pub(super) fn show(bytes: &[u8], scale: u32) -> String {
    let Some(number) = whole(bytes).filter(|_| scale < MAX_SCALE) else {
        return bytes.iter().fold("0x".to_owned(), |text, byte| format!("{text}{byte:02x}"));
    };
    let sign = if number < 0 { "-" } else { "" };
    let scale = scale as usize;
    // Keep at least one digit before the point.
    let digits = format!("{:0>width$}", number.unsigned_abs(), width = scale + 1);
    match digits.len().checked_sub(scale).and_then(|point| digits.split_at_checked(point)) {
        Some((before, after)) if !after.is_empty() => format!("{sign}{before}.{after}"),
        _ => format!("{sign}{digits}"),
    }
}

fn whole(bytes: &[u8]) -> Option<i128> {
    let first = *bytes.first()?;
    let missing = 16usize.checked_sub(bytes.len())?;
    let mut all = [if first >= 0x80 { 0xff } else { 0 }; 16];
    all.get_mut(missing..)?.copy_from_slice(bytes);
    Some(i128::from_be_bytes(all))
}

/// Parses a formatted decimal into bytes. `size` is the size of a `fixed` type.
pub(super) fn read(text: &str, precision: u32, scale: u32, size: Option<usize>) -> Result<Vec<u8>, String> {
    if let Some(digits) = text.strip_prefix("0x") {
        let bytes = super::encode::hex(digits)
            .ok_or_else(|| format!("{text:?} has no valid hexadecimal bytes after 0x"))?;
        return match size.filter(|size| *size != bytes.len()) {
            Some(size) => Err(format!("{text:?} has {} bytes, but the type requires {size}", bytes.len())),
            None => Ok(bytes),
        };
    }
    let (sign, digits) = match text.strip_prefix('-') {
        Some(digits) => ("-", digits),
        None => ("", text),
    };
    let (before, after) = digits.split_once('.').unwrap_or((digits, ""));
    let missing = (scale as usize).checked_sub(after.len()).filter(|_| scale < MAX_SCALE);
    let good = !before.is_empty()
        && [before, after].iter().all(|part| part.bytes().all(|digit| digit.is_ascii_digit()));
    let (true, Some(missing)) = (good, missing) else {
        return Err(format!("{text:?} is not a decimal number with up to {scale} digits after the point"));
    };
    let digits = format!("{before}{after}{}", "0".repeat(missing));
    let digits = digits.trim_start_matches('0');
    let number: Option<i128> =
        format!("{sign}0{digits}").parse().ok().filter(|_| digits.len() <= precision as usize);
    let number = number.ok_or_else(|| format!("{text:?} has more than {} digits", precision.min(38)))?;
    let bytes = number.to_be_bytes();
    let fill = if number < 0 { 0xff } else { 0 };
    let sign = |byte: u8| (byte >= 0x80) == (number < 0);
    // Use the fewest bytes that preserve the sign.
    let spare = bytes
        .windows(2)
        .take_while(|pair| matches!(pair, [one, next] if *one == fill && sign(*next)))
        .count();
    let short = bytes.get(spare..).unwrap_or(&bytes);
    match size {
        None => Ok(short.to_vec()),
        Some(size) => match size.checked_sub(short.len()) {
            Some(more) => Ok([vec![fill; more], short.to_vec()].concat()),
            None => Err(format!("{text:?} does not fit in {size} bytes")),
        },
    }
}
