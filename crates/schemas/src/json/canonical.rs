//! The canonical text of a JSON Schema. It keeps the digits of numbers, so that a price of `0.50` is still `0.50`.
//!
//! Clients look up their schemas by this text, so the text of a schema must never change.

use serde_json::{Number, Value};

use super::decimal::JsonDecimal;
use crate::{InvalidSchema, json_text};

/// A schema that can be printed without whitespace.
pub(super) struct CanonicalJson {
    value: Value,
    /// Whether fractions look like Java's doubles where that is exact, as they always have in a text with comments or
    /// `\u0000`.
    prefers_doubles: bool,
}

impl CanonicalJson {
    pub(super) fn read(text: &str) -> Result<Self, InvalidSchema> {
        json_text::check_length(text)?;
        Ok(match json_text::parse(text) {
            Ok(value) => Self { value, prefers_doubles: text.contains("\\u0000") },
            Err(_) => Self { value: json_text::read(text)?, prefers_doubles: true },
        })
    }

    pub(super) fn write(&self) -> String {
        self.write_with(&|out, number| {
            let is_exact = || {
                let double = number.as_f64().and_then(Number::from_f64);
                double.is_some_and(|double| JsonDecimal::of(&double) == JsonDecimal::of(number))
            };
            match decimal(number.as_str()) {
                Some(digits) if !(self.prefers_doubles && is_exact()) => out.push_str(&digits),
                None if number.is_f64() => out.push_str(number.as_str()),
                _ => json_text::write_number(out, number),
            }
        })
    }

    /// Returns the text that releases which rounded long numbers stored.
    pub(super) fn write_rounded(&self) -> String {
        self.write_with(&|out, number| match decimal(number.as_str()) {
            Some(digits) if !self.prefers_doubles => out.push_str(&digits),
            _ => json_text::write_rounded(out, number),
        })
    }

    fn write_with(&self, number: &dyn Fn(&mut String, &Number)) -> String {
        let mut out = String::new();
        json_text::write_with(&mut out, &self.value, number);
        out
    }

    /// Returns a copy with sorted object keys.
    pub(super) fn sorted(&self) -> Self {
        Self { value: json_text::sorted(&self.value), ..*self }
    }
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

    /// Checks the text, and the one that earlier releases printed.
    fn assert_texts(text: &str, exact: &str, rounded: &str) {
        let json = CanonicalJson::read(text).unwrap();
        assert_eq!([json.write(), json.write_rounded()], [exact, rounded], "{text}");
    }

    #[test]
    fn texts_that_were_exact_stay_the_same() {
        for (text, written) in [
            ("0.50", "0.50"),
            ("-1.0", "-1.0"),
            ("1e3", "1E+3"),
            ("1.5E3", "1.5E+3"),
            ("12.5e1", "125"),
            ("0.0000001", "1E-7"),
            ("0.000001", "0.000001"),
            ("0.00", "0.00"),
            ("-0", "-0.0"),
            ("123456789012345678.901", "123456789012345678.901"),
            ("18446744073709551615", "18446744073709551615"),
            (r#"{"a\"1.50":"1.50","b\\":["1e3"]}"#, r#"{"a\"1.50":"1.50","b\\":["1e3"]}"#),
            (r#"["\u00001.5",1.50,1e7]"#, r#"["\u00001.5",1.5,1.0E7]"#),
            ("[0.10] // comment", "[0.1]"),
        ] {
            assert_texts(text, written, written);
        }
    }

    #[test]
    fn long_numbers_are_exact() {
        assert_texts("12345678901234567890123", "12345678901234567890123", "1.2345678901234568E22");
        assert_texts("-9223372036854775809", "-9223372036854775809", "-9.223372036854776E18");
        assert_texts("/**/ 0.10000000000000000001", "0.10000000000000000001", "0.1");
        assert_texts("1e-99999999999", "1e-99999999999", "0.0");
        assert_texts("1e400", "1E+400", "1E+400");
    }
}
