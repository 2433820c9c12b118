//! Messages for invalid values. Unlike those of the `jsonschema` crate, they name the field and have a bounded size.

use jsonschema::error::{TypeKind, ValidationErrorKind};
use jsonschema::{JsonType, ValidationError};
use serde_json::Value;

use crate::SchemaMismatch;
use crate::fault::ValueFault;
use crate::json_value::short;

/// The maximum number of values of an `enum` in a message.
const MAX_CHOICES: usize = 20;

/// Describes an error in `root`.
pub(super) fn describe(mut error: &ValidationError<'_>, root: &Value) -> SchemaMismatch {
    while let Some(inner) = only_candidate(error) {
        error = inner;
    }
    let path = error.instance_path();
    let fault = fault(error.kind(), root.pointer(path.as_str()).unwrap_or(root));
    let names = path.as_str().rsplit('/').take(path.as_str().matches('/').count());
    names.fold(fault, |fault, name| fault.within(&name.replace("~1", "/").replace("~0", "~"))).into()
}

/// Returns the error of the one alternative that has the value's type, as for a nullable object.
fn only_candidate<'a>(error: &'a ValidationError<'_>) -> Option<&'a ValidationError<'static>> {
    let (ValidationErrorKind::AnyOf { context } | ValidationErrorKind::OneOfNotValid { context }) =
        error.kind()
    else {
        return None;
    };
    let is_of_type = |inner: &ValidationError<'_>| {
        matches!(inner.kind(), ValidationErrorKind::Type { .. })
            && inner.instance_path() == error.instance_path()
    };
    let mut candidates = context.iter().filter(|errors| context.len() == 1 || !errors.iter().any(is_of_type));
    candidates.next().filter(|_| candidates.next().is_none())?.first()
}

fn fault(kind: &ValidationErrorKind, value: &Value) -> ValueFault {
    let is = |problem: &str| format!("{} {problem}", short(value));
    let (size, unit) = match value {
        Value::String(text) => (text.chars().count(), "characters"),
        Value::Object(fields) => (fields.len(), "properties"),
        _ => (value.as_array().map_or(0, Vec::len), "items"),
    };
    ValueFault::new(match kind {
        ValidationErrorKind::Required { property } => {
            return ValueFault::new("the required property is missing").within(property.as_str().unwrap_or_default());
        }
        ValidationErrorKind::AdditionalProperties { unexpected }
        | ValidationErrorKind::UnevaluatedProperties { unexpected } => {
            return ValueFault::new("the schema has no such property").within(unexpected.first().map_or("", |name| name));
        }
        ValidationErrorKind::PropertyNames { error } => {
            format!("invalid property name: {}", SchemaMismatch::from(fault(error.kind(), error.instance())))
        }
        ValidationErrorKind::Type { kind: TypeKind::Single(name) } => is(&format!("is not {}", type_name(*name))),
        ValidationErrorKind::Type { kind: TypeKind::Multiple(names) } => {
            is(&format!("is not {}", names.iter().map(type_name).collect::<Vec<_>>().join(" or ")))
        }
        ValidationErrorKind::Constant { expected_value } => is(&format!("is not {}", short(expected_value))),
        ValidationErrorKind::Enum { options } => {
            let options = options.as_array().map_or(&[][..], Vec::as_slice);
            let some: Vec<String> = options.iter().take(MAX_CHOICES).map(short).collect();
            let more = if options.len() > some.len() { " and others" } else { "" };
            is(&format!("is not one of {}{more}", some.join(", ")))
        }
        ValidationErrorKind::MinLength { limit }
        | ValidationErrorKind::MinItems { limit }
        | ValidationErrorKind::MinProperties { limit } => {
            format!("found {size} {unit}, but at least {limit} are required")
        }
        ValidationErrorKind::MaxLength { limit }
        | ValidationErrorKind::MaxItems { limit }
        | ValidationErrorKind::MaxProperties { limit } => {
            format!("found {size} {unit}, but at most {limit} are allowed")
        }
        ValidationErrorKind::AdditionalItems { .. } | ValidationErrorKind::UnevaluatedItems { .. } => {
            is("has items that the schema does not allow")
        }
        ValidationErrorKind::Contains => is("has no item that matches \"contains\""),
        ValidationErrorKind::MinContains { limit } => is(&format!("has fewer than {limit} items that match \"contains\"")),
        ValidationErrorKind::MaxContains { limit } => is(&format!("has more than {limit} items that match \"contains\"")),
        ValidationErrorKind::UniqueItems => is("has duplicate items"),
        ValidationErrorKind::Format { format } => is(&format!("does not have the format {format}")),
        ValidationErrorKind::FalseSchema => is("is not allowed"),
        ValidationErrorKind::Not { .. } => is("matches a schema that it must not match"),
        ValidationErrorKind::AnyOf { context } | ValidationErrorKind::OneOfNotValid { context } => {
            is(&format!("matches none of {} schemas", context.len()))
        }
        ValidationErrorKind::OneOfMultipleValid { .. } => is("matches several schemas, but must match exactly one"),
        ValidationErrorKind::Custom { message, .. } => is(message),
        ValidationErrorKind::BacktrackLimitExceeded { .. } => {
            "cannot validate the value: matching a name against \"patternProperties\" takes too many backtracking \
             steps; simplify the pattern"
                .to_owned()
        }
        // The keywords that only meta-schemas use.
        other => is(&format!("violates {:?}", other.keyword())),
    })
}

fn type_name(name: JsonType) -> &'static str {
    match name {
        JsonType::Null => "null",
        JsonType::Boolean => "a boolean",
        JsonType::Integer => "an integer",
        JsonType::Number => "a number",
        JsonType::String => "a string",
        JsonType::Array => "an array",
        JsonType::Object => "an object",
    }
}
