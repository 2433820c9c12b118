//! Validates field defaults against their types. Stored and imported schemas may have invalid defaults, so this is
//! separate from parsing.

use serde_json::Value;

use super::types::{AvroKind, AvroTypeId, Types};
use crate::json_value::short;
use crate::{InvalidSchema, json_value};

/// The maximum number of default checks, including those of nested records whose fields have defaults.
const MAX_CHECKS: usize = 100_000;

/// Rejects the first default that does not match its field's type.
pub(super) fn check(types: &Types) -> Result<(), InvalidSchema> {
    let mut checks = 0;
    for each in types.iter() {
        let AvroKind::Record(_, fields) = &each.kind else { continue };
        for field in fields {
            let Some(default) = &field.default else { continue };
            if fits(types, field.of, default, &mut checks, 0) {
                continue;
            }
            if checks > MAX_CHECKS {
                return Err(InvalidSchema(
                    "too many defaults to validate: records have nested record defaults".to_owned(),
                ));
            }
            let word = types.get(field.of).kind.tag();
            let (name, default) = (&field.name, short(default));
            return Err(InvalidSchema(format!(
                "the default of field {name}, {default}, is not a valid {word}"
            )));
        }
    }
    Ok(())
}

/// Returns whether a value, in the notation for defaults, matches this type.
fn fits(types: &Types, id: AvroTypeId, value: &Value, checks: &mut usize, depth: usize) -> bool {
    *checks += 1;
    if *checks > MAX_CHECKS || depth > json_value::MAX_DEPTH {
        return false;
    }
    let mut inner = |id: AvroTypeId, value: &Value| fits(types, id, value, checks, depth + 1);
    match &types.get(id).kind {
        AvroKind::Null => value.is_null(),
        AvroKind::Boolean => value.is_boolean(),
        AvroKind::Int => value.as_i64().is_some_and(|whole| i32::try_from(whole).is_ok()),
        AvroKind::Long => value.is_i64(),
        // Non-finite numbers remain strings.
        AvroKind::Float | AvroKind::Double => value.is_number() || depth == 0 && value.is_string(),
        AvroKind::Bytes | AvroKind::String | AvroKind::Enum(..) | AvroKind::Fixed(..) => value.is_string(),
        AvroKind::Array(items) => {
            value.as_array().is_some_and(|list| list.iter().all(|each| inner(*items, each)))
        }
        AvroKind::Map(values) => {
            value.as_object().is_some_and(|map| map.values().all(|each| inner(*values, each)))
        }
        AvroKind::Union(branches) => branches.iter().any(|branch| inner(*branch, value)),
        AvroKind::Record(_, fields) => value.as_object().is_some_and(|given| {
            fields.iter().all(|field| {
                given.get(&field.name).or(field.default.as_ref()).is_some_and(|value| inner(field.of, value))
            })
        }),
        AvroKind::Later(_) => false,
    }
}
