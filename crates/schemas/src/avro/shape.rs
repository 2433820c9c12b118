//! The JSON shapes of values, which determine whether a union's values must name their branch.

use serde_json::Value;

use super::number;
use super::types::{AvroKind, AvroType, AvroTypeId, Logical, Types};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JsonShape {
    Null,
    Boolean,
    Number,
    Text,
    List,
    Object,
}

impl JsonShape {
    pub(super) fn of_type(one: &AvroType) -> JsonShape {
        match (&one.kind, one.logical) {
            (_, Some(Logical::Duration)) => JsonShape::Object,
            (_, Some(_)) => JsonShape::Text,
            (AvroKind::Null, _) => JsonShape::Null,
            (AvroKind::Boolean, _) => JsonShape::Boolean,
            (AvroKind::Int | AvroKind::Long | AvroKind::Float | AvroKind::Double, _) => JsonShape::Number,
            (AvroKind::Bytes | AvroKind::String | AvroKind::Enum(..) | AvroKind::Fixed(..), _) => {
                JsonShape::Text
            }
            (AvroKind::Array(_), _) => JsonShape::List,
            (AvroKind::Map(_) | AvroKind::Record(..) | AvroKind::Union(_) | AvroKind::Later(_), _) => {
                JsonShape::Object
            }
        }
    }

    pub(super) fn of(value: &Value) -> JsonShape {
        match value {
            Value::Null => JsonShape::Null,
            Value::Bool(_) => JsonShape::Boolean,
            Value::Number(_) => JsonShape::Number,
            Value::String(_) => JsonShape::Text,
            Value::Array(_) => JsonShape::List,
            Value::Object(_) => JsonShape::Object,
        }
    }
}

/// Returns the union branch that a single-member object names: its index, its name and the member's value.
pub(super) fn named<'v>(
    types: &Types,
    branches: &[AvroTypeId],
    value: &'v Value,
) -> Option<(usize, &'v str, &'v Value)> {
    let (name, inner) = value.as_object().filter(|map| map.len() == 1)?.iter().next()?;
    let at = branches.iter().position(|branch| types.get(*branch).kind.tag() == *name)?;
    Some((at, name, inner))
}

/// Returns whether the readable form wraps this value of a branch in the branch's name.
pub(super) fn needs_name(types: &Types, branches: &[AvroTypeId], branch: AvroTypeId, value: &Value) -> bool {
    // A map with the key `long` could be misread as a `long` branch.
    only(types, branches, JsonShape::of(value)) != Some(branch) || reads_as_named(types, branches, value)
}

/// Returns whether a value looks like one that the readable form has wrapped in its branch's name.
pub(super) fn reads_as_named(types: &Types, branches: &[AvroTypeId], mut value: &Value) -> bool {
    while let Some((at, _, inner)) = named(types, branches, value) {
        let Some(&branch) = branches.get(at) else { break };
        let one = types.get(branch);
        let shape = JsonShape::of_type(one);
        let is_non_finite = matches!(one.kind, AvroKind::Float | AvroKind::Double)
            && inner.as_str().and_then(number::non_finite).is_some();
        if is_non_finite || only(types, branches, shape) != Some(branch) {
            return true;
        }
        if shape != JsonShape::Object {
            break;
        }
        value = inner;
    }
    false
}

/// Returns the only branch of a union with this shape. Its values are rendered without the branch name.
pub(super) fn only(types: &Types, branches: &[AvroTypeId], shape: JsonShape) -> Option<AvroTypeId> {
    let mut alike = branches.iter().filter(|branch| JsonShape::of_type(types.get(**branch)) == shape);
    match (alike.next(), alike.next()) {
        (Some(branch), None) => Some(*branch),
        _ => None,
    }
}
