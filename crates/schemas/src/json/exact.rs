//! JSON that preserves the digits of numbers, so that a price of `0.50` is still `0.50` after the schema is stored.
//!
//! Numbers with a decimal point or an exponent are parsed as strings with a marker prefix, and printed without it.

use serde_json::Value;

use crate::{InvalidSchema, json_text};

const MARK: char = '\0';

/// A schema that can be printed with its original numbers.
pub(super) struct LosslessJson {
    value: Value,
    /// Whether strings with the marker are numbers.
    marked: bool,
}

/// Parses a schema for reprinting.
pub(super) fn read(text: &str) -> Result<LosslessJson, InvalidSchema> {
    let plain = || json_text::read(text).map(|value| LosslessJson { value, marked: false });
    if text.contains("\\u0000") {
        // A string could be misread as a marked number.
        return plain();
    }
    let mut marked = String::with_capacity(text.len() + 64);
    let mut rest = text;
    while let Some(next) = rest.chars().next() {
        let length = match next {
            '"' => string(rest),
            '-' | '0'..='9' => rest
                .find(|each: char| !matches!(each, '0'..='9' | '.' | 'e' | 'E' | '+' | '-'))
                .unwrap_or(rest.len()),
            _ => next.len_utf8(),
        };
        let (token, after) = rest.split_at_checked(length).unwrap_or((rest, ""));
        match decimal(token) {
            Some(number) if next != '"' => marked.push_str(&format!("\"\\u0000{number}\"")),
            _ => marked.push_str(token),
        }
        rest = after;
    }
    // Markers lengthen the text, so check the original length.
    json_text::check_length(text)?;
    json_text::parse(&marked).map(|value| LosslessJson { value, marked: true }).or_else(|_| plain())
}

impl LosslessJson {
    /// Prints the schema unchanged, except for whitespace, which is removed.
    pub(super) fn write(&self) -> String {
        let mut out = String::new();
        json_text::write_with(&mut out, &self.value, &|out, text| match text
            .strip_prefix(MARK)
            .filter(|_| self.marked)
        {
            Some(number) => out.push_str(number),
            None => json_text::write_string(out, text),
        });
        out
    }

    /// Returns a copy with sorted object keys.
    pub(super) fn sorted(&self) -> Self {
        LosslessJson { value: json_text::sorted(&self.value), marked: self.marked }
    }
}

/// Returns the length of the string at the start of `text`, including its quotes.
fn string(text: &str) -> usize {
    let mut escaped = true;
    for (at, each) in text.char_indices() {
        match each {
            '"' if !escaped => return at + 1,
            '\\' => escaped = !escaped || at == 0,
            _ => escaped = false,
        }
    }
    text.len()
}

/// Formats a number with a decimal point or an exponent as Java's `BigDecimal.toString` does.
fn decimal(token: &str) -> Option<String> {
    let (sign, digits) = token.strip_prefix('-').map_or(("", token), |digits| ("-", digits));
    let (mantissa, exponent) =
        digits.split_once(['e', 'E']).map_or((digits, None), |(digits, power)| (digits, Some(power)));
    let (before, after) =
        mantissa.split_once('.').map_or((mantissa, None), |(before, after)| (before, Some(after)));
    let plain = |text: &str| !text.is_empty() && text.bytes().all(|digit| digit.is_ascii_digit());
    if (after.is_none() && exponent.is_none()) || !plain(before) || !after.is_none_or(plain) {
        return None;
    }
    let after = after.unwrap_or_default();
    let scale = i64::try_from(after.len()).ok()?
        - exponent.map_or(Some(0), |power| power.parse::<i32>().ok().map(i64::from))?;
    let all = format!("{before}{after}");
    let digits = all.trim_start_matches('0');
    let digits = if digits.is_empty() { "0" } else { digits };
    let sign = if digits == "0" { "" } else { sign };
    let power = i64::try_from(digits.len()).ok()? - 1 - scale;
    if scale < 0 || power < -6 {
        let (first, more) = digits.split_at_checked(1)?;
        let point = if more.is_empty() { "" } else { "." };
        return Some(format!("{sign}{first}{point}{more}E{power:+}"));
    }
    let scale = usize::try_from(scale).ok()?;
    let padded = format!("{digits:0>width$}", width = scale + 1);
    match padded.split_at_checked(padded.len() - scale)? {
        (before, "") => Some(format!("{sign}{before}")),
        (before, after) => Some(format!("{sign}{before}.{after}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_keep_their_digits() {
        let cases = [
            ("0.50", "0.50"),
            ("-1.0", "-1.0"),
            ("1e3", "1E+3"),
            ("1.5E3", "1.5E+3"),
            ("12.5e1", "125"),
            ("0.0000001", "1E-7"),
            ("0.000001", "0.000001"),
            ("0.00", "0.00"),
            ("123456789012345678.901", "123456789012345678.901"),
            ("7", "7"),
        ];
        for (text, written) in cases {
            assert_eq!(read(text).map(|exact| exact.write()).as_deref(), Ok(written), "{text}");
        }
    }

    #[test]
    fn strings_stay_as_they_are() {
        for text in [r#"{"a\"1.50":"1.50","b\\":["1e3"]}"#, r#""\\\"""#] {
            assert_eq!(read(text).map(|exact| exact.write()).as_deref(), Ok(text));
        }
        assert_eq!(
            read(r#"["\u00001.5",1.50]"#).map(|exact| exact.write()).as_deref(),
            Ok(r#"["\u00001.5",1.5]"#)
        );
        assert!(read("[1.5.2]").is_err());
        assert!(read("[1.]").is_err());
        assert!(read("[\"").is_err());
    }
}
