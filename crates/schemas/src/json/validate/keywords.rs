//! Replacements for the keywords whose cost the meter cannot see: regular expressions, and the limits of numbers, for
//! which the `jsonschema` crate expands exponents.

use std::sync::Arc;

use jsonschema::json::Node;
use jsonschema::{Keyword, ValidationError};
use serde_json::Value;

use super::meter::{self, MeteredJson, MeteredValue};
use super::patterns::{CompiledPattern, CompiledPatterns};
use crate::json::decimal::JsonDecimal;
use crate::json_value::short;

/// An object with a schema's `minimum`, `maximum`, `exclusiveMinimum`, `exclusiveMaximum` and `multipleOf`.
pub(super) const NUMBER: &str = "numberLimits";

/// A schema's `pattern`.
pub(super) const PATTERN: &str = "boundedPattern";

type BuiltKeyword<'a> = Result<Box<dyn for<'i> Keyword<'i, MeteredJson>>, ValidationError<'a>>;

pub(super) fn number<'a>(limits: &Value) -> BuiltKeyword<'a> {
    let limit = |(word, limit): (&String, &Value)| {
        let exact = limit.as_number().and_then(JsonDecimal::of);
        let exact = exact.ok_or_else(|| ValidationError::schema("the exponent exceeds 64 bits"))?;
        Ok::<_, ValidationError<'a>>((word.clone(), exact, short(limit)))
    };
    Ok(Box::new(NumberLimits(limits.as_object().into_iter().flatten().map(limit).collect::<Result<_, _>>()?)))
}

pub(super) fn pattern<'a>(patterns: &CompiledPatterns, text: &Value) -> BuiltKeyword<'a> {
    Ok(Box::new(StringPattern(patterns.get(text.as_str().unwrap_or_default()))))
}

/// Keywords, with their values and the texts of those.
struct NumberLimits(Vec<(String, JsonDecimal, String)>);

impl NumberLimits {
    /// Returns the first violation, and the limit.
    fn violation(&self, value: MeteredValue<'_>) -> Option<(&'static str, &str)> {
        let number = meter::decimal(value.0.as_number()?);
        self.0.iter().find_map(|(word, limit, text)| {
            let violation = match word.as_str() {
                "minimum" if number < *limit => "is too small: the limit is",
                "maximum" if number > *limit => "is too large: the limit is",
                "exclusiveMinimum" if number <= *limit => "is too small: it must be greater than",
                "exclusiveMaximum" if number >= *limit => "is too large: it must be less than",
                "multipleOf" => {
                    meter::spend(8 + (number.precision() + 5 * limit.precision()).saturating_pow(2) / 512);
                    (!number.is_multiple_of(limit)).then_some("is not a multiple of")?
                }
                _ => return None,
            };
            Some((violation, text.as_str()))
        })
    }
}

impl<'i> Keyword<'i, MeteredJson> for NumberLimits {
    fn validate(&self, value: MeteredValue<'i>) -> Result<(), ValidationError<'i>> {
        match self.violation(value) {
            Some((violation, limit)) => Err(ValidationError::custom(format!("{violation} {limit}"))),
            None => Ok(()),
        }
    }

    fn is_valid(&self, value: MeteredValue<'i>) -> bool {
        self.violation(value).is_none()
    }
}

/// A pattern that cannot be compiled affects only the values that it applies to.
struct StringPattern(Result<Arc<CompiledPattern>, String>);

impl<'i> Keyword<'i, MeteredJson> for StringPattern {
    fn validate(&self, value: MeteredValue<'i>) -> Result<(), ValidationError<'i>> {
        if self.is_valid(value) {
            return Ok(());
        }
        let quoted = self.0.as_ref().map_or("", |pattern| &pattern.quoted);
        Err(ValidationError::custom(format!("does not match {quoted}")))
    }

    fn is_valid(&self, value: MeteredValue<'i>) -> bool {
        !value.is_string() || self.0.as_ref().unwrap_or_else(|reason| meter::abort(reason)).is_in(value.0)
    }
}
