//! The JSON shapes of values, which determine whether a union's values must name their branch.

use serde_json::Value;

use super::logical::Logical;
use super::types::{AvroKind, AvroType, AvroTypeId, Types};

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

/// Returns whether this branch is always named, because another branch has the same shape.
pub(super) fn is_named(types: &Types, branches: &[AvroTypeId], at: usize) -> bool {
    let branch = branches.get(at).copied();
    let shape = branch.map(|branch| JsonShape::of_type(types.get(branch)));
    shape.is_some_and(|shape| shape != JsonShape::Object && only(types, branches, shape) != branch)
}

/// Returns the only branch of a union with this shape. Its values are rendered without the branch name.
pub(super) fn only(types: &Types, branches: &[AvroTypeId], shape: JsonShape) -> Option<AvroTypeId> {
    let mut alike = branches.iter().filter(|branch| JsonShape::of_type(types.get(**branch)) == shape);
    match (alike.next(), alike.next()) {
        (Some(branch), None) => Some(*branch),
        _ => None,
    }
}
