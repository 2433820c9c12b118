//! Validates values with the `jsonschema` crate.
//!
//! The crate trusts its input, whereas here both schemas and values come from users. [`bundle`] therefore bounds the
//! cost of compiling a schema, and [`meter`] that of validating a value.

mod bundle;
mod ecma;
mod keywords;
mod meter;
mod patterns;
#[cfg(test)]
mod tests;
mod violation;

use std::thread;

use jsonschema::{PatternOptions, ValidationError, Validator};
use serde_json::{Value, json};

use self::bundle::SchemaBundle;
use self::meter::{Budget, MatchCost, MeteredJson, MeteredValue};
use self::patterns::CompiledPatterns;
use super::documents::SchemaDocuments;
use crate::SchemaMismatch;
use crate::json_value::short;

/// The work limit for a value: a base, and an amount per byte of its text. A step is one access to the value.
const BASE_STEPS: usize = 1_000_000;
const STEPS_PER_BYTE: usize = 64;

/// The memory limit for the errors that explain why a value is invalid, in bytes.
const MAX_ERROR_BYTES: usize = 32 << 20;

/// The stack for compiling, in bytes. A bundle bounds the recursion, but debug builds need more than 2 MiB.
const COMPILER_STACK: usize = 32 << 20;

/// The limit of an international host name or email address, in bytes. A valid one is far shorter.
const MAX_NAME_BYTES: usize = 2048;

/// Returns the crate's check of an IDN format, behind a length limit: Punycode takes quadratic time.
fn international_name(format: &str) -> Result<impl Fn(&str) -> bool + Send + Sync + use<>, String> {
    let options = jsonschema::draft7::options().should_validate_formats(true);
    let check = options.build(&json!({"format": format})).map_err(|error| error.to_string())?;
    Ok(move |text: &str| text.len() <= MAX_NAME_BYTES && check.is_valid(&Value::from(text)))
}

/// A compiled schema.
#[derive(Debug)]
pub(super) struct JsonValidator {
    validator: Validator<MeteredJson>,
    /// The cost of matching a property name against `patternProperties`.
    name_cost: MatchCost,
    /// The size of the longest property name in the schema, which an error may copy.
    longest_name: usize,
}

impl JsonValidator {
    /// # Errors
    /// The reason why the schema cannot validate any value.
    pub(super) fn new(documents: &SchemaDocuments) -> Result<Self, String> {
        thread::scope(|scope| {
            let compiler = thread::Builder::new().name("json-schema".to_owned()).stack_size(COMPILER_STACK);
            match compiler.spawn_scoped(scope, || Self::compile(documents)) {
                Ok(compiler) => compiler.join().unwrap_or_else(|_| Err("the compiler failed".to_owned())),
                Err(error) => Err(format!("failed to start a thread: {error}")),
            }
        })
    }

    fn compile(documents: &SchemaDocuments) -> Result<Self, String> {
        let SchemaBundle { schema, patterns, name_patterns, longest_name } = bundle::bundle(documents)?;
        let patterns = CompiledPatterns::new(patterns)?;
        let name_cost = patterns.name_cost(&name_patterns)?;
        let engine = PatternOptions::fancy_regex().backtrack_limit(meter::NAME_BACKTRACKS);
        let options = jsonschema::options_for::<MeteredJson>()
            .offline()
            .with_pattern_options(engine)
            // The bundle has only the formats that are assertions.
            .should_validate_formats(true)
            .with_format("idn-email", international_name("idn-email")?)
            .with_format("idn-hostname", international_name("idn-hostname")?)
            .with_keyword(keywords::NUMBER, |_, limits, _| keywords::number(limits))
            .with_keyword(keywords::PATTERN, move |_, text, _| keywords::pattern(&patterns, text));
        let validator = options.build(&schema).map_err(|error| invalid_keyword(&error))?;
        Ok(Self { validator, name_cost, longest_name })
    }

    /// Validates a value, whose text has `bytes` bytes.
    pub(super) fn check(&self, value: &Value, bytes: usize) -> Result<(), SchemaMismatch> {
        let steps = BASE_STEPS.saturating_add(bytes.saturating_mul(STEPS_PER_BYTE));
        let budget = Budget { steps, name_cost: self.name_cost, errors: usize::MAX };
        let is_valid = meter::run(budget, || self.validator.is_valid(MeteredValue(value)));
        if is_valid.map_err(|reason| SchemaMismatch(format!("cannot validate the value: {reason}")))? {
            return Ok(());
        }
        // Nested alternatives have exponentially many errors, so the explanation has its own budget.
        let errors = MAX_ERROR_BYTES / (1024 + 2 * bytes + self.longest_name) + 2;
        match meter::run(Budget { errors, ..budget }, || self.validator.validate(MeteredValue(value))) {
            Ok(Err(error)) => Err(violation::describe(&error, value)),
            _ => Err(SchemaMismatch(format!("{} does not match the schema", short(value)))),
        }
    }
}

/// Describes a keyword that the registry accepts, but that has no meaning, such as a negative `maxLength`.
fn invalid_keyword(error: &ValidationError<'_>) -> String {
    let keyword = error.instance_path().as_str().rsplit('/').next().unwrap_or_default();
    format!("{} is not valid for {}", short(error.instance()), short(&keyword.into()))
}
