//! Converts numbers between JSON text and Protobuf's types, without losing digits.

use num_bigint::BigInt;
use serde_json::{Number, Value};

/// The maximum number of digits of a `confluent.type.Decimal` that is converted from or to a number. The conversion
/// takes quadratic time.
pub(super) const MOST_DIGITS: usize = 1000;

/// A decimal number: `digits` × 10^`exponent`.
struct Scientific {
    is_negative: bool,
    /// Without leading zeros, so empty for zero.
    digits: String,
    exponent: i64,
}

impl Scientific {
    fn parse(text: &str) -> Option<Self> {
        let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits = [whole, fraction].concat();
        is_digits(&digits).then_some(Scientific {
            is_negative: text.starts_with('-'),
            digits: digits.trim_start_matches('0').to_owned(),
            exponent: i64::from(exponent.parse::<i32>().ok()?) - i64::try_from(fraction.len()).ok()?,
        })
    }
}

pub(super) fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|digit| digit.is_ascii_digit())
}

/// Returns the text of a number. The JSON mapping also allows it in quotes.
pub(super) fn text(json: &Value) -> Option<&str> {
    match json {
        Value::Number(number) => Some(number.as_str()),
        other => other.as_str(),
    }
}

/// Parses a whole number in any notation, such as `100`, `100.0` or `1e2`.
pub(super) fn integer(text: &str) -> Option<i128> {
    if let Ok(plain) = text.parse() {
        return Some(plain);
    }
    let Scientific { is_negative, digits, exponent } = Scientific::parse(text)?;
    let significant = digits.trim_end_matches('0');
    if significant.is_empty() {
        return Some(0);
    }
    let zeros = u32::try_from(exponent + i64::try_from(digits.len() - significant.len()).ok()?).ok()?;
    let size = significant.parse::<i128>().ok()?.checked_mul(10_i128.checked_pow(zeros)?)?;
    Some(if is_negative { -size } else { size })
}

/// Parses a `double`. The error is the reason for the rejection.
pub(super) fn double(text: &str) -> Result<f64, String> {
    let value: f64 = text.parse().map_err(|_| NOT_A_NUMBER)?;
    check_rounding(text, value, &value).map(|()| value)
}

/// Parses a `float`. The error is the reason for the rejection.
pub(super) fn float(text: &str) -> Result<f32, String> {
    let value: f32 = text.parse().map_err(|_| NOT_A_NUMBER)?;
    check_rounding(text, f64::from(value), &value).map(|()| value)
}

pub(super) const NOT_A_NUMBER: &str = r#"expected a number, "NaN", "Infinity" or "-Infinity""#;

/// A fraction becomes the nearest binary value, as it must. Overflow, underflow and a changed integer are rejected.
fn check_rounding(text: &str, value: f64, shortest: &dyn std::fmt::Display) -> Result<(), String> {
    let mantissa = text.split(['e', 'E']).next().unwrap_or(text);
    let is_nonzero = mantissa.bytes().any(|digit| matches!(digit, b'1'..=b'9'));
    if is_nonzero && (value == 0.0 || value.is_infinite()) {
        return Err("it is out of range".to_owned());
    }
    let whole = text.trim_end_matches('0').strip_suffix('.').unwrap_or(text);
    let digits = whole.trim_start_matches(['-', '+', '0']);
    let is_same = |printed: String| printed.trim_start_matches('-') == digits;
    // Programs print a large value with all its digits, or with the fewest that identify it as a float or a double.
    if is_digits(digits)
        && !(is_same(shortest.to_string()) || is_same(value.to_string()) || is_same(format!("{value:.0}")))
    {
        return Err(format!("it would be rounded to {value:.0}"));
    }
    Ok(())
}

pub(super) fn double_to_json(value: f64) -> Value {
    match Number::from_f64(value) {
        Some(number) => Value::Number(number),
        None if value.is_nan() => Value::from("NaN"),
        None => Value::from(if value > 0.0 { "Infinity" } else { "-Infinity" }),
    }
}

/// Uses the shortest digits that identify the value as an `f32`, not those of the nearest double.
pub(super) fn float_to_json(value: f32) -> Value {
    double_to_json(value.to_string().parse().unwrap_or(f64::from(value)))
}

/// Returns the fields of a `confluent.type.Decimal`: the unscaled value, the precision and the scale.
pub(super) fn decimal(text: &str) -> Option<(Vec<u8>, usize, i32)> {
    let Scientific { is_negative, digits, exponent } =
        Scientific::parse(text).filter(|number| number.digits.len() <= MOST_DIGITS)?;
    let unscaled: BigInt = format!("{}0{digits}", if is_negative { "-" } else { "" }).parse().ok()?;
    Some((unscaled.to_signed_bytes_be(), digits.len().max(1), i32::try_from(-exponent).ok()?))
}

/// Returns the number that a `confluent.type.Decimal` stands for, unless it has too many digits.
pub(super) fn decimal_to_json(unscaled: &[u8], scale: i32) -> Option<Value> {
    let unscaled =
        (unscaled.len() <= MOST_DIGITS).then(|| BigInt::from_signed_bytes_be(unscaled))?.to_string();
    let (sign, digits) = unscaled.split_at(usize::from(unscaled.starts_with('-')));
    if digits.len() > MOST_DIGITS {
        return None;
    }
    let text = match usize::try_from(scale) {
        Ok(0) => unscaled,
        // A larger scale would expand a few bytes into many zeros.
        Ok(scale) if scale <= digits.len() + 40 => {
            let padded = format!("{digits:0>width$}", width = scale + 1);
            let (whole, fraction) = padded.split_at(padded.len() - scale);
            format!("{sign}{whole}.{fraction}")
        }
        _ => format!("{unscaled}e{}", -i64::from(scale)),
    };
    text.parse().ok().map(Value::Number)
}
