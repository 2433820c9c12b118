//! Maps a message to columns, and to the plan that decodes its values.

use std::collections::HashMap;
use std::sync::Arc;

use prost_reflect::Kind;

use super::types::{FieldLayout, FieldShape, MessageLayout, MessageTypes};
use super::well_known::WellKnownType;
use crate::error::SchemaMismatch;
use crate::rows::{Column, ColumnType, LayoutBudget, VALUE_COLUMN};

/// The column of a message's unknown fields, which is its last.
const UNKNOWN_COLUMN: &str = "_unknown";

/// The numbers and names of an enum's constants, ordered by number.
type EnumConstants = Arc<[(i32, String)]>;

/// How to decode a value that is not a message.
#[derive(Debug)]
pub(super) struct ScalarPlan {
    pub kind: Kind,
    /// Empty unless it is an enum.
    pub constants: EnumConstants,
}

/// How to decode the occurrences of a field that merge into one cell.
#[derive(Debug)]
pub(super) enum MergedPlan {
    Message(MessagePlan),
    Timestamp,
    Wrapper(ScalarPlan),
    JsonText(Kind, FieldShape),
}

/// How to decode an element of a list, or the value of a map entry.
#[derive(Debug)]
pub(super) enum ElementPlan {
    Scalar(ScalarPlan),
    Merged(MergedPlan),
}

/// How to decode a field.
#[derive(Debug)]
pub(super) enum ProtoPlan {
    /// A scalar that has its default when it is absent.
    Implicit(ScalarPlan),
    /// A scalar that is null when it is absent.
    Explicit(ScalarPlan),
    Merged(MergedPlan),
    List(ElementPlan),
    Map(ScalarPlan, ElementPlan),
}

#[derive(Debug)]
pub(super) struct MessagePlan {
    /// Ordered by number.
    pub fields: Vec<ProtoFieldPlan>,
    /// The number of cells.
    pub width: usize,
    /// The number of oneofs with several members.
    pub oneofs: usize,
}

#[derive(Debug)]
pub(super) struct ProtoFieldPlan {
    pub name: String,
    pub number: u32,
    /// The position of its cell. That of a timestamp is followed by its `_nanos` sibling.
    pub position: usize,
    /// Its index among the oneofs with several members.
    pub oneof: Option<usize>,
    pub plan: ProtoPlan,
}

impl MessagePlan {
    pub(super) fn field(&self, number: u32) -> Option<&ProtoFieldPlan> {
        // Most messages number their fields from 1, without gaps.
        let guess = self.fields.get((number as usize).wrapping_sub(1)).filter(|field| field.number == number);
        guess.or_else(|| {
            self.fields.get(self.fields.binary_search_by_key(&number, |field| field.number).ok()?)
        })
    }
}

/// Returns the top-level columns and their plan. Any plan but that of a `Message` is for the column `value`.
pub(super) fn compile(types: &MessageTypes, name: &str) -> Result<(Vec<Column>, MergedPlan), SchemaMismatch> {
    let layout =
        types.message(name).ok_or_else(|| SchemaMismatch(format!("the schema has no message {name}")))?;
    let mut planner =
        ProtoPlanner { types, budget: LayoutBudget::new(), open: Vec::new(), enums: HashMap::new() };
    if !layout.fields.is_empty() && planner.well_known(&layout.kind, name).is_none() {
        let (columns, plan) =
            planner.message(layout, 0).ok_or_else(|| LayoutBudget::exceeded(layout.fields.len()))?;
        return Ok((columns, MergedPlan::Message(plan)));
    }
    let (kind, plan) = planner.merged(&layout.kind, name, 1);
    let mut columns = Vec::new();
    Column::new(VALUE_COLUMN, kind).append_to(&mut columns, matches!(plan, MergedPlan::Timestamp));
    Ok((columns, plan))
}

struct ProtoPlanner<'a> {
    types: &'a MessageTypes,
    budget: LayoutBudget,
    /// The names of the enclosing messages.
    open: Vec<&'a str>,
    /// Fields of the same enum share its constants.
    enums: HashMap<String, EnumConstants>,
}

impl<'a> ProtoPlanner<'a> {
    /// `depth` is the number of fields in the path to the message. Returns `None` if it is JSON text.
    fn message(&mut self, layout: &'a MessageLayout, depth: usize) -> Option<(Vec<Column>, MessagePlan)> {
        let sizes = layout.fields.iter().map(|field| field.name.len() + layout.name.len());
        if self.open.contains(&layout.name.as_str()) || !self.budget.take(depth, sizes) {
            return None;
        }
        // An `optional` field of proto3 is alone in a oneof, which needs no tracking.
        let mut members: Vec<_> = layout.fields.iter().filter_map(|field| field.oneof).collect();
        members.sort_unstable();
        let oneofs: Vec<_> =
            members.chunk_by(i32::eq).filter_map(|members| members.get(1).copied()).collect();
        self.open.push(&layout.name);
        let (mut columns, mut fields) = (Vec::new(), Vec::new());
        for field in &layout.fields {
            let (kind, plan) = self.field(field, depth + 1);
            let tag = Some(format!("{}#{}", layout.name, field.number));
            let has_nanos = matches!(plan, ProtoPlan::Merged(MergedPlan::Timestamp));
            fields.push(ProtoFieldPlan {
                name: field.name.clone(),
                number: field.number,
                position: Column { tag, ..Column::new(&field.name, kind) }.append_to(&mut columns, has_nanos),
                oneof: field.oneof.and_then(|oneof| oneofs.binary_search(&oneof).ok()),
                plan,
            });
        }
        self.open.pop();
        columns.push(Column::overflow(UNKNOWN_COLUMN, ColumnType::Binary));
        let plan = MessagePlan { fields, width: columns.len(), oneofs: oneofs.len() };
        Some((columns, plan))
    }

    fn field(&mut self, field: &FieldLayout, depth: usize) -> (ColumnType, ProtoPlan) {
        match &field.shape {
            FieldShape::Implicit | FieldShape::Explicit => match self.element(&field.kind, depth) {
                (kind, ElementPlan::Merged(plan)) => (kind, ProtoPlan::Merged(plan)),
                (kind, ElementPlan::Scalar(plan)) if matches!(field.shape, FieldShape::Implicit) => {
                    (kind, ProtoPlan::Implicit(plan))
                }
                (kind, ElementPlan::Scalar(plan)) => (kind, ProtoPlan::Explicit(plan)),
            },
            FieldShape::List | FieldShape::Packed if self.budget.take_unnamed(depth, 1) => {
                let (kind, plan) = self.element(&field.kind, depth + 1);
                (ColumnType::List(Box::new(kind)), ProtoPlan::List(plan))
            }
            // Other keys are not valid Protobuf, but a stored schema can have them.
            FieldShape::Map(key, value)
                if !matches!(key, Kind::Float | Kind::Double | Kind::Bytes | Kind::Message(_))
                    && self.budget.take_unnamed(depth, 2) =>
            {
                let ((key_kind, key), (kind, value)) = (self.scalar(key), self.element(value, depth + 1));
                (ColumnType::Map(Box::new(key_kind), Box::new(kind)), ProtoPlan::Map(key, value))
            }
            shape => (
                ColumnType::JsonText,
                ProtoPlan::Merged(MergedPlan::JsonText(field.kind.clone(), shape.clone())),
            ),
        }
    }

    fn element(&mut self, kind: &Kind, depth: usize) -> (ColumnType, ElementPlan) {
        if let Kind::Message(message) = kind {
            let (kind, plan) = self.merged(kind, message.full_name(), depth);
            return (kind, ElementPlan::Merged(plan));
        }
        let (kind, plan) = self.scalar(kind);
        (kind, ElementPlan::Scalar(plan))
    }

    /// Plans a value of the message type `kind`, which has this name.
    fn merged(&mut self, kind: &Kind, name: &str, depth: usize) -> (ColumnType, MergedPlan) {
        let typed = self.well_known(kind, name).or_else(|| {
            let (columns, plan) = self.message(self.types.message(name)?, depth)?;
            Some((ColumnType::Struct(columns), MergedPlan::Message(plan)))
        });
        typed.unwrap_or_else(|| json_text(kind))
    }

    /// Returns `None` for a message that is an ordinary struct.
    fn well_known(&mut self, kind: &Kind, name: &str) -> Option<(ColumnType, MergedPlan)> {
        match WellKnownType::of(name)? {
            WellKnownType::Timestamp => Some((ColumnType::TimestampTz, MergedPlan::Timestamp)),
            WellKnownType::Wrapper(wrapped) => {
                let (kind, plan) = self.scalar(&wrapped);
                Some((kind, MergedPlan::Wrapper(plan)))
            }
            WellKnownType::Struct | WellKnownType::Value | WellKnownType::ListValue => Some(json_text(kind)),
            WellKnownType::Any | WellKnownType::Duration | WellKnownType::FieldMask => None,
        }
    }

    fn scalar(&mut self, kind: &Kind) -> (ColumnType, ScalarPlan) {
        let column = match kind {
            Kind::Bool => ColumnType::Boolean,
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => ColumnType::Int,
            Kind::Uint32 | Kind::Fixed32 | Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => ColumnType::Long,
            Kind::Uint64 | Kind::Fixed64 => ColumnType::Decimal { precision: 20, scale: 0 },
            Kind::Float => ColumnType::Float,
            Kind::Double => ColumnType::Double,
            Kind::String | Kind::Enum(_) => ColumnType::String,
            Kind::Bytes | Kind::Message(_) => ColumnType::Binary,
        };
        let constants = kind.as_enum().map(|kind| {
            let shared = self.enums.entry(kind.full_name().to_owned()).or_insert_with(|| {
                let mut all: Vec<_> =
                    self.types.constants(kind).map(|(number, name)| (*number, name.clone())).collect();
                all.sort_unstable();
                all.into()
            });
            Arc::clone(shared)
        });
        (column, ScalarPlan { kind: kind.clone(), constants: constants.unwrap_or_default() })
    }
}

fn json_text(kind: &Kind) -> (ColumnType, MergedPlan) {
    (ColumnType::JsonText, MergedPlan::JsonText(kind.clone(), FieldShape::Explicit))
}
