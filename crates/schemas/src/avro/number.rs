//! Converts numbers from their decimal text, so that no digit is lost on the way to their Avro type.

use std::str::FromStr;

use serde_json::Value;

/// Larger exponents are clamped to this one, which is still beyond the range of every type.
const MAX_EXPONENT: i64 = 1 << 40;

/// A number as it was written. Its exponent is not expanded.
#[derive(Debug)]
pub(super) struct NumberLiteral {
    pub(super) is_negative: bool,
    /// The digits without the point and without leading zeros. Empty for zero.
    pub(super) digits: String,
    /// The value is `digits` divided by ten to this power.
    pub(super) scale: i64,
}

impl NumberLiteral {
    /// Parses a JSON number. Also accepts leading zeros and a trailing point.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let is_digits = |part: &str| part.bytes().all(|digit| digit.is_ascii_digit());
        let unsigned = text.strip_prefix('-');
        let rest = unsigned.unwrap_or(text);
        let (mantissa, exponent) = rest.split_once(['e', 'E']).unwrap_or((rest, "0"));
        let (before, after) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let size = exponent.strip_prefix(['+', '-']).unwrap_or(exponent);
        if before.is_empty() || size.is_empty() || ![before, after, size].into_iter().all(is_digits) {
            return None;
        }
        let size = size.parse().unwrap_or(MAX_EXPONENT).min(MAX_EXPONENT);
        let scale = after.len() as i64 + if exponent.starts_with('-') { size } else { -size };
        let digits = before.chars().chain(after.chars()).skip_while(|digit| *digit == '0').collect();
        Some(NumberLiteral { is_negative: unsigned.is_some(), digits, scale })
    }

    /// Returns the digits without trailing zeros, and their scale. Equal magnitudes give equal results.
    pub(super) fn reduced(&self) -> (&str, i64) {
        match self.digits.trim_end_matches('0') {
            "" => ("", 0),
            digits => (digits, self.scale - (self.digits.len() - digits.len()) as i64),
        }
    }

    pub(super) fn is_integer(&self) -> bool {
        self.reduced().1 <= 0
    }

    /// Returns `None` for fractions and for integers that are out of range.
    pub(super) fn to_i64(&self) -> Option<i64> {
        let (digits, scale) = self.reduced();
        let size = if digits.is_empty() { 0 } else { digits.parse::<i128>().ok()? };
        let size = size.checked_mul(10i128.checked_pow(u32::try_from(-scale).ok()?)?)?;
        i64::try_from(if self.is_negative { -size } else { size }).ok()
    }

    fn has_magnitude_of(&self, text: &str) -> bool {
        NumberLiteral::parse(text).is_some_and(|other| other.reduced() == self.reduced())
    }
}

/// How well a `float` or a `double` holds a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FloatFit {
    /// It is the same number, or is displayed as the same number.
    Exact,
    /// It is the nearest to a fraction or to an approximation such as 6.02214076e23. An integer without a point that is
    /// only displayed as the same number also counts: JavaScript writes large doubles that way.
    Nearest,
    /// It is a different integer.
    OtherInteger,
    /// It is infinite, or zero although the number is not.
    OutOfRange,
}

/// Returns the nearest `f32` or `f64` to a JSON number.
pub(super) fn nearest<F: FromStr + Into<Value> + Into<f64> + Copy>(text: &str) -> Option<(F, FloatFit)> {
    let literal = NumberLiteral::parse(text)?;
    let float: F = text.parse().ok()?;
    let wide: f64 = float.into();
    let is_displayed = || literal.has_magnitude_of(&Into::<Value>::into(float).to_string());
    let fit = if wide.is_infinite() || wide == 0.0 && !literal.digits.is_empty() {
        FloatFit::OutOfRange
    } else if literal.scale < 0 || !literal.is_integer() {
        if is_displayed() { FloatFit::Exact } else { FloatFit::Nearest }
    } else if literal.has_magnitude_of(&format!("{wide:.0}")) {
        FloatFit::Exact
    } else if is_displayed() {
        if text.contains(['.', 'e', 'E']) { FloatFit::Exact } else { FloatFit::Nearest }
    } else {
        FloatFit::OtherInteger
    };
    Some((float, fit))
}

/// Parses the strings that represent the floats for which JSON has no numbers.
pub(super) fn non_finite(text: &str) -> Option<f32> {
    match text {
        "NaN" => Some(f32::NAN),
        "Infinity" => Some(f32::INFINITY),
        "-Infinity" => Some(f32::NEG_INFINITY),
        _ => None,
    }
}
