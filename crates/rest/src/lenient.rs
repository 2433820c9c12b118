//! Scalar fields of REST Proxy requests. Confluent's proxy converts between JSON types, and clients rely on it: `"1"`
//! and `1.0` are the integer 1, and `1000` is the string `"1000"`. Unlike there, `1.5` is rejected and not truncated.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// A scalar that may be given as another JSON type.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Lenient<T>(pub(crate) T);

impl<T> Lenient<T> {
    pub(crate) fn get(self) -> T {
        self.0
    }
}

/// A type that is parsed from the text of any JSON scalar.
trait LenientScalar: JsonSchema + Sized {
    /// Describes the valid values, for errors.
    const EXPECTED: &str;

    fn parse(text: &str) -> Option<Self>;

    /// Returns the schema of the other JSON types that are accepted.
    fn other_types() -> Schema;
}

macro_rules! lenient_integer {
    ($($integer:ty: $expected:literal),*) => {$(
        impl LenientScalar for $integer {
            const EXPECTED: &str = $expected;

            fn parse(text: &str) -> Option<Self> {
                let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
                whole.parse().ok().filter(|_| fraction.bytes().all(|digit| digit == b'0'))
            }

            fn other_types() -> Schema {
                json_schema!({ "type": "string", "pattern": r"^[+-]?[0-9]+(\.0*)?$" })
            }
        }
    )*};
}

lenient_integer!(i16: "a 16-bit integer", i32: "a 32-bit integer", i64: "a 64-bit integer");

impl LenientScalar for bool {
    const EXPECTED: &str = "true or false";

    fn parse(text: &str) -> Option<Self> {
        text.parse().ok()
    }

    fn other_types() -> Schema {
        json_schema!({ "enum": ["true", "false"] })
    }
}

impl LenientScalar for String {
    const EXPECTED: &str = "a string";

    fn parse(text: &str) -> Option<Self> {
        Some(text.to_owned())
    }

    fn other_types() -> Schema {
        json_schema!({ "type": ["number", "boolean"] })
    }
}

impl<'de, T: LenientScalar> Deserialize<'de> for Lenient<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = Value::deserialize(deserializer)?;
        let parsed = match &value {
            Value::String(text) => T::parse(text),
            Value::Number(_) | Value::Bool(_) => T::parse(&value.to_string()),
            _ => None,
        };
        let invalid = || format!("invalid value {:.80}: expected {}", value.to_string(), T::EXPECTED);
        parsed.map(Self).ok_or_else(|| D::Error::custom(invalid()))
    }
}

impl<T: LenientScalar> JsonSchema for Lenient<T> {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        format!("Lenient_{}", T::schema_name()).into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        json_schema!({ "anyOf": [generator.subschema_for::<T>(), T::other_types()] })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read<T: LenientScalar>(json: &str) -> Option<T> {
        serde_json::from_str(json).ok().map(Lenient::get)
    }

    #[test]
    fn a_scalar_is_converted_only_without_loss() {
        for json in ["7", "7.0", "7.00", r#""7""#] {
            assert_eq!(read::<i32>(json), Some(7), "{json}");
        }
        for json in ["7.5", "7.0e1", "2147483648", r#""""#, r#""seven""#, "true", "[7]", "null"] {
            assert_eq!(read::<i32>(json), None, "{json}");
        }
        assert_eq!(read::<i64>("9007199254740993.0"), Some(9_007_199_254_740_993));
        assert_eq!([r#""true""#, "false", "1"].map(read::<bool>), [Some(true), Some(false), None]);
        assert_eq!(read::<String>("0.50").as_deref(), Some("0.50"));
        assert_eq!(read::<String>("{}"), None);
    }
}
