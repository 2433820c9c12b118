//! The JSON shapes of values, which determine whether a union's values must name their branch.

use serde_json::Value;

use super::logical::Logical;
use super::types::{Id, Kind, Type, Types};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    Null,
    Boolean,
    Number,
    Text,
    List,
    Object,
}

impl Shape {
    pub(super) fn of_type(one: &Type) -> Shape {
        match (&one.kind, one.logical) {
            (_, Some(Logical::Duration)) => Shape::Object,
            (_, Some(_)) => Shape::Text,
            (Kind::Null, _) => Shape::Null,
            (Kind::Boolean, _) => Shape::Boolean,
            (Kind::Int | Kind::Long | Kind::Float | Kind::Double, _) => Shape::Number,
            (Kind::Bytes | Kind::String | Kind::Enum(..) | Kind::Fixed(..), _) => Shape::Text,
            (Kind::Array(_), _) => Shape::List,
            (Kind::Map(_) | Kind::Record(..) | Kind::Union(_) | Kind::Later(_), _) => Shape::Object,
        }
    }

    pub(super) fn of(value: &Value) -> Shape {
        match value {
            Value::Null => Shape::Null,
            Value::Bool(_) => Shape::Boolean,
            Value::Number(_) => Shape::Number,
            Value::String(_) => Shape::Text,
            Value::Array(_) => Shape::List,
            Value::Object(_) => Shape::Object,
        }
    }
}

/// Returns the union branch that a single-member object names: its index, its name and the member's value.
pub(super) fn named<'v>(
    types: &Types,
    branches: &[Id],
    value: &'v Value,
) -> Option<(usize, &'v str, &'v Value)> {
    let (name, inner) = value.as_object().filter(|map| map.len() == 1)?.iter().next()?;
    let at = branches.iter().position(|branch| types.get(*branch).kind.tag() == *name)?;
    Some((at, name, inner))
}

/// Returns whether this branch is always named, because another branch has the same shape.
pub(super) fn is_named(types: &Types, branches: &[Id], at: usize) -> bool {
    let branch = branches.get(at).copied();
    let shape = branch.map(|branch| Shape::of_type(types.get(branch)));
    shape.is_some_and(|shape| shape != Shape::Object && only(types, branches, shape) != branch)
}

/// Returns the only branch of a union with this shape. Its values are rendered without the branch name.
pub(super) fn only(types: &Types, branches: &[Id], shape: Shape) -> Option<Id> {
    let mut alike = branches.iter().filter(|branch| Shape::of_type(types.get(**branch)) == shape);
    match (alike.next(), alike.next()) {
        (Some(branch), None) => Some(*branch),
        _ => None,
    }
}
