//! JSON values that preserve numbers exactly. [`Value`] stores numbers in 64 bits, and would silently round longer
//! ones.

use serde::de::Error as _;
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use serde_json::value::RawValue;

/// The maximum number of values in a JSON text to be parsed. Two bytes of text can be a value that takes 72 bytes of
/// memory or more. A record of the default `message.max.bytes` has fewer.
pub(crate) const VALUES_MAX: usize = 1_000_000;

/// Returns whether a JSON text has more than a million values, too many to parse into a tree.
pub fn has_too_many_values(json: &[u8]) -> bool {
    let (mut in_string, mut is_escaped) = (false, false);
    let mut starts = json.iter().filter(|byte| {
        let starts_value = !in_string && matches!(byte, b',' | b'[' | b'{');
        in_string ^= **byte == b'"' && !is_escaped;
        is_escaped = in_string && **byte == b'\\' && !is_escaped;
        starts_value
    });
    json.len() > VALUES_MAX && starts.nth(VALUES_MAX).is_some()
}

/// A JSON value whose numbers are preserved exactly.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Exact {
    /// The value, with 64-bit numbers.
    pub value: Value,
    /// The compact text, if `value` lost precision.
    text: Option<String>,
}

impl Exact {
    /// Parses a record's key or value. `None` if it is not JSON, or has too many values.
    pub fn parse(json: &[u8]) -> Option<Self> {
        if has_too_many_values(json) { None } else { serde_json::from_slice(json).ok() }
    }

    /// Returns the exact text, if `value` lost precision.
    pub fn longer_text(&self) -> Option<&str> {
        self.text.as_deref()
    }

    /// Returns the compact text.
    pub fn to_text(&self) -> String {
        self.text.clone().unwrap_or_else(|| self.value.to_string())
    }
}

impl From<Value> for Exact {
    fn from(value: Value) -> Self {
        Self { value, text: None }
    }
}

impl<'de> Deserialize<'de> for Exact {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let raw = Box::<RawValue>::deserialize(deserializer)?;
        let value = serde_json::from_str(raw.get()).map_err(D::Error::custom)?;
        Ok(Self { value, text: with_longer_numbers(raw.get()) })
    }
}

impl Serialize for Exact {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self.text {
            Some(text) => {
                RawValue::from_string(text.clone()).map_err(S::Error::custom)?.serialize(serializer)
            }
            None => self.value.serialize(serializer),
        }
    }
}

/// Returns the compact JSON, if it contains a number that a [`Value`] cannot represent.
fn with_longer_numbers(json: &str) -> Option<String> {
    let mut text = String::with_capacity(json.len());
    let mut is_longer = false;
    let mut rest = json;
    while let Some(first) = rest.chars().next() {
        let is_number = first == '-' || first.is_ascii_digit();
        let length = match first {
            '"' => string_length(rest),
            _ if is_number => {
                let belongs = |each: char| matches!(each, '0'..='9' | '+' | '-' | '.' | 'e' | 'E');
                rest.find(|each: char| !belongs(each)).unwrap_or(rest.len())
            }
            _ => first.len_utf8(),
        };
        let (token, after) = rest.split_at_checked(length)?;
        is_longer |= is_number && changes(token);
        if !first.is_ascii_whitespace() {
            text.push_str(token);
        }
        rest = after;
    }
    is_longer.then_some(text)
}

/// Returns the length of the leading string literal, including its quotes.
fn string_length(json: &str) -> usize {
    let mut is_escaped = false;
    let end = json.bytes().skip(1).position(|each| {
        let ends = each == b'"' && !is_escaped;
        is_escaped = each == b'\\' && !is_escaped;
        ends
    });
    end.map_or(json.len(), |end| end + 2)
}

/// Returns whether a number would change in a [`Value`].
fn changes(number: &str) -> bool {
    if number.bytes().all(|each| each == b'-' || each.is_ascii_digit()) {
        return number.parse::<i64>().is_err() && number.parse::<u64>().is_err();
    }
    // Floating point keeps 15 digits, and most numbers have fewer, so arrays of measurements need not be parsed twice.
    if number.len() <= 16 && !number.contains(['e', 'E']) {
        return false;
    }
    serde_json::from_str::<f64>(number).is_ok_and(|float| digits(number) != digits(&format!("{float:e}")))
}

/// Returns the significant digits of a number, without leading and trailing zeros.
fn digits(number: &str) -> String {
    let digits = number.split(['e', 'E']).next().unwrap_or_default();
    let digits: String = digits.chars().filter(char::is_ascii_digit).collect();
    digits.trim_matches('0').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_stay_as_they_were_written() {
        for (json, text) in [
            (r#"{ "a": 18446744073709551616 }"#, r#"{"a":18446744073709551616}"#),
            ("[-9223372036854775809,\n 1.50]", "[-9223372036854775809,1.50]"),
            ("0.12345678901234567890123", "0.12345678901234567890123"),
            (r#"["\" 1", 1e-400]"#, r#"["\" 1",1e-400]"#),
            // These survive parsing anyway, and keep their usual formatting.
            (r#"{ "é": "\u00e9", "n": 1.50 }"#, r#"{"é":"é","n":1.5}"#),
            ("[18446744073709551615, -9223372036854775808]", "[18446744073709551615,-9223372036854775808]"),
            (r#""18446744073709551616 \\""#, r#""18446744073709551616 \\""#),
            ("0.30000000000000004", "0.30000000000000004"),
            ("null", "null"),
        ] {
            let exact: Exact = serde_json::from_str(json).unwrap();
            assert_eq!(exact.to_text(), text);
            assert_eq!(serde_json::to_string(&exact).unwrap(), text);
        }
        assert!(serde_json::from_str::<Exact>("[1,]").is_err());
    }

    #[test]
    fn values_are_counted_outside_of_strings() {
        let list = |item: &str, count| format!("[{}0]", format!("{item},").repeat(count));
        assert!(!has_too_many_values(list("0", VALUES_MAX - 1).as_bytes()));
        assert_eq!(Exact::parse(list("0", VALUES_MAX).as_bytes()), None);
        assert!(has_too_many_values(list(r#""\\""#, VALUES_MAX).as_bytes()));
        assert!(!has_too_many_values(format!(r#""\"{}""#, ",".repeat(2 * VALUES_MAX)).as_bytes()));
    }
}
