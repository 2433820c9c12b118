//! Maps a JSON Schema to columns, and to the plan that converts its values.
//!
//! Only keywords that give a value its type are read. Ignoring any other loses nothing, because undeclared properties
//! have their own column.

use std::collections::{HashMap, HashSet};

use serde_json::Value;

use super::decimal::JsonDecimal;
use super::documents::{DocumentLocation, ReferenceIndex, ReferenceTarget, SchemaDocuments};
use super::draft::JsonSchemaDraft;
use crate::error::SchemaMismatch;
use crate::rows::{Column, ColumnType, LayoutBudget, VALUE_COLUMN};

/// The column of an object's undeclared properties, which is its last.
const ADDITIONAL_COLUMN: &str = "_additional";

/// The work limit, beyond which types are JSON text. Each subschema, property and constant is one step, as are 16 bytes
/// of a name or a number.
const MAX_STEPS: usize = 1_000_000;
const BYTES_PER_STEP: usize = 16;

/// The maximum nesting of `oneOf` and `anyOf` for one value.
const MAX_ALTERNATIVES_DEPTH: usize = 8;

/// A set of JSON types, as bits.
type TypeSet = u8;
const NULL: TypeSet = 1;
const BOOLEAN: TypeSet = 1 << 1;
const INTEGER: TypeSet = 1 << 2;
const NUMBER: TypeSet = INTEGER | 1 << 3;
const STRING: TypeSet = 1 << 4;
const ARRAY: TypeSet = 1 << 5;
const OBJECT: TypeSet = 1 << 6;
const ANY: TypeSet = TypeSet::MAX;

/// How to convert one value to a cell.
#[derive(Debug)]
pub(super) enum JsonPlan {
    Boolean,
    Long,
    Double,
    String,
    Date,
    Timestamp,
    List(Box<JsonPlan>),
    Object(ObjectPlan),
    JsonText,
}

#[derive(Debug)]
pub(super) struct ObjectPlan {
    /// The position of each property's cell, and its plan. The cell of a timestamp is followed by its `_nanos` sibling.
    pub(super) properties: HashMap<String, (usize, JsonPlan)>,
    /// The number of cells.
    pub(super) width: usize,
}

/// The subschemas that one value must all match.
type Subschemas<'a> = Vec<DocumentLocation<'a>>;

/// Returns the top-level columns and their plan. Any plan but that of an `Object` is for the column `value`.
pub(super) fn compile(documents: &SchemaDocuments) -> Result<(Vec<Column>, JsonPlan), SchemaMismatch> {
    let index = documents.index().map_err(|error| SchemaMismatch(error.0))?;
    let mut planner =
        JsonPlanner { documents, index, budget: LayoutBudget::new(), open: Vec::new(), steps: 0 };
    if let Some(schemas) = planner.expand(vec![documents.root()], 0)
        && planner.types(&schemas).is_some_and(|types| types & !NULL == OBJECT)
        && let Some(properties) = planner.properties(&schemas).filter(|properties| !properties.is_empty())
    {
        let count = properties.len();
        let (columns, plan) =
            planner.object(&schemas, properties, 0).ok_or_else(|| LayoutBudget::exceeded(count))?;
        return Ok((columns, JsonPlan::Object(plan)));
    }
    planner.budget.take_unnamed(0, 1);
    let (kind, plan) = planner.value(vec![documents.root()], 1);
    let mut columns = Vec::new();
    Column::new(VALUE_COLUMN, kind).append_to(&mut columns, matches!(plan, JsonPlan::Timestamp));
    Ok((columns, plan))
}

/// Its methods return `None` for a value that is JSON text.
struct JsonPlanner<'a> {
    documents: &'a SchemaDocuments,
    index: ReferenceIndex<'a>,
    budget: LayoutBudget,
    /// For each enclosing object and array, the addresses of its `properties` or `items`.
    open: Vec<Vec<*const Value>>,
    steps: usize,
}

impl<'a> JsonPlanner<'a> {
    fn spend(&mut self, steps: usize) -> Option<()> {
        self.steps = self.steps.saturating_add(steps);
        (self.steps <= MAX_STEPS).then_some(())
    }

    /// `depth` is the number of fields in the path to the value.
    fn value(&mut self, schemas: Subschemas<'a>, depth: usize) -> (ColumnType, JsonPlan) {
        self.typed(schemas, depth).unwrap_or((ColumnType::JsonText, JsonPlan::JsonText))
    }

    fn typed(&mut self, schemas: Subschemas<'a>, depth: usize) -> Option<(ColumnType, JsonPlan)> {
        let schemas = self.expand(schemas, 0)?;
        Some(match self.types(&schemas)? & !NULL {
            BOOLEAN => (ColumnType::Boolean, JsonPlan::Boolean),
            INTEGER => (ColumnType::Long, JsonPlan::Long),
            NUMBER => (ColumnType::Double, JsonPlan::Double),
            STRING => match keyword(&schemas, "format").find_map(|format| format.value.as_str()) {
                Some("date-time") => (ColumnType::TimestampTz, JsonPlan::Timestamp),
                Some("date") => (ColumnType::Date, JsonPlan::Date),
                _ => (ColumnType::String, JsonPlan::String),
            },
            ARRAY => self.array(&schemas, depth)?,
            OBJECT => {
                let properties = self.properties(&schemas)?;
                let (columns, plan) = self.object(&schemas, properties, depth)?;
                (ColumnType::Struct(columns), JsonPlan::Object(plan))
            }
            _ => return None,
        })
    }

    /// Adds the targets of `$ref`, the members of `allOf`, and the only alternative to null.
    fn expand(&mut self, mut pending: Subschemas<'a>, depth: usize) -> Option<Subschemas<'a>> {
        let (mut schemas, mut visited) = (Vec::new(), HashSet::new());
        pending.reverse();
        while let Some(schema) = pending.pop() {
            if !visited.insert(std::ptr::from_ref(schema.value)) {
                continue;
            }
            let reference = schema.value.get("$ref").and_then(Value::as_str);
            // Older drafts ignore the siblings of a `$ref`.
            if reference.is_none() || self.documents.dialect(schema).draft >= JsonSchemaDraft::Of2019 {
                schemas.push(schema);
                for word in ["oneOf", "anyOf"] {
                    pending.extend(self.only_alternative(schema, word, depth));
                }
                self.spend(members(schema, "allOf").len())?;
                pending.extend(members(schema, "allOf").rev());
            }
            self.spend(1)?;
            if let Some(reference) = reference {
                let Ok(ReferenceTarget::Schema(target)) = self.index.find(schema, reference) else {
                    return None;
                };
                pending.push(target);
            }
        }
        Some(schemas)
    }

    fn only_alternative(
        &mut self,
        schema: DocumentLocation<'a>,
        word: &str,
        depth: usize,
    ) -> Option<DocumentLocation<'a>> {
        if depth >= MAX_ALTERNATIVES_DEPTH || members(schema, word).len() > 2 {
            return None;
        }
        let mut others = members(schema, word).filter(|member| {
            self.expand(vec![*member], depth + 1).and_then(|schemas| self.types(&schemas)) != Some(NULL)
        });
        others.next().filter(|_| others.next().is_none())
    }

    /// Returns the types that the value can have. `type` takes precedence, so that a new constant changes no column.
    fn types(&mut self, schemas: &[DocumentLocation<'a>]) -> Option<TypeSet> {
        let mut types = ANY;
        for names in keyword(schemas, "type") {
            let names = names.value.as_array().map_or(std::slice::from_ref(names.value), Vec::as_slice);
            self.spend(names.len())?;
            types &= names.iter().fold(0, |all, name| all | named_type(name));
        }
        if matches!(types & !NULL, 0 | BOOLEAN | INTEGER | NUMBER | STRING | ARRAY | OBJECT) {
            return Some(types);
        }
        let lists = keyword(schemas, "enum").filter_map(|list| list.value.as_array().map(Vec::as_slice));
        for constants in lists.chain(keyword(schemas, "const").map(|one| std::slice::from_ref(one.value))) {
            let digits = constants.iter().filter_map(Value::as_number).map(|number| number.as_str().len());
            self.spend(constants.len())?;
            self.spend(digits.sum::<usize>() / BYTES_PER_STEP)?;
            types &= constants.iter().fold(0, |all, constant| all | constant_type(constant));
        }
        Some(if types == ANY && keyword(schemas, "properties").next().is_some() { OBJECT } else { types })
    }

    /// Returns the declared properties in their order, each with all its subschemas.
    fn properties(&mut self, schemas: &[DocumentLocation<'a>]) -> Option<Vec<(&'a str, Subschemas<'a>)>> {
        let (mut properties, mut positions) = (Vec::<(&str, Subschemas)>::new(), HashMap::new());
        for declared in keyword(schemas, "properties") {
            for (name, schema) in declared.value.as_object()? {
                self.spend(1 + name.len() / BYTES_PER_STEP)?;
                let position = *positions.entry(name).or_insert(properties.len());
                match properties.get_mut(position) {
                    Some((_, earlier)) => earlier.push(declared.at(schema)),
                    None => properties.push((name, vec![declared.at(schema)])),
                }
            }
        }
        Some(properties)
    }

    /// Opens an object or an array that has fields of these text sizes, unless it is recursive or does not fit. Types
    /// that only share a member of `allOf` are not recursive.
    fn enter(
        &mut self,
        contents: impl Iterator<Item = DocumentLocation<'a>>,
        depth: usize,
        sizes: impl ExactSizeIterator<Item = usize>,
    ) -> Option<()> {
        let mut addresses: Vec<_> = contents.map(|content| std::ptr::from_ref(content.value)).collect();
        addresses.sort_unstable();
        (!self.open.contains(&addresses) && self.budget.take(depth, sizes)).then(|| self.open.push(addresses))
    }

    fn object(
        &mut self,
        schemas: &[DocumentLocation<'a>],
        properties: Vec<(&'a str, Subschemas<'a>)>,
        depth: usize,
    ) -> Option<(Vec<Column>, ObjectPlan)> {
        let description = |schemas: &[DocumentLocation<'a>]| {
            keyword(schemas, "description").find_map(|text| text.value.as_str())
        };
        let sizes =
            properties.iter().map(|(name, schemas)| name.len() + description(schemas).map_or(0, str::len));
        self.enter(keyword(schemas, "properties"), depth, sizes)?;
        let (mut columns, mut plans) = (Vec::new(), HashMap::new());
        for (name, schemas) in properties {
            let doc = description(&schemas).map(str::to_owned);
            let (kind, plan) = self.value(schemas, depth + 1);
            let column = Column { doc, ..Column::new(name, kind) };
            let position = column.append_to(&mut columns, matches!(plan, JsonPlan::Timestamp));
            plans.insert(name.to_owned(), (position, plan));
        }
        self.open.pop();
        columns.push(Column::overflow(ADDITIONAL_COLUMN, ColumnType::JsonText));
        let plan = ObjectPlan { properties: plans, width: columns.len() };
        Some((columns, plan))
    }

    fn array(&mut self, schemas: &[DocumentLocation<'a>], depth: usize) -> Option<(ColumnType, JsonPlan)> {
        let items: Subschemas = keyword(schemas, "items").collect();
        let is_tuple = keyword(schemas, "prefixItems").next().is_some()
            || items.iter().any(|items| items.value.is_array());
        if items.is_empty() || is_tuple {
            return None;
        }
        self.enter(items.iter().copied(), depth, std::iter::once(0))?;
        let (kind, plan) = self.value(items, depth + 1);
        self.open.pop();
        Some((ColumnType::List(Box::new(kind)), JsonPlan::List(Box::new(plan))))
    }
}

/// Returns the values of a keyword in the subschemas that have it.
fn keyword<'a>(
    schemas: &[DocumentLocation<'a>],
    word: &'static str,
) -> impl Iterator<Item = DocumentLocation<'a>> {
    schemas.iter().filter_map(move |schema| Some(schema.at(schema.value.get(word)?)))
}

/// Returns the subschemas of `allOf`, `anyOf` or `oneOf`.
fn members<'a>(
    schema: DocumentLocation<'a>,
    word: &str,
) -> impl DoubleEndedIterator<Item = DocumentLocation<'a>> + ExactSizeIterator + use<'a> {
    let list = schema.value.get(word).and_then(Value::as_array).map(Vec::as_slice);
    list.unwrap_or_default().iter().map(move |member| schema.at(member))
}

fn named_type(name: &Value) -> TypeSet {
    match name.as_str() {
        Some("null") => NULL,
        Some("boolean") => BOOLEAN,
        Some("integer") => INTEGER,
        Some("number") => NUMBER,
        Some("string") => STRING,
        Some("array") => ARRAY,
        Some("object") => OBJECT,
        _ => ANY,
    }
}

/// Only a scalar gives its column a type, and an integer only if a `Long` holds it.
fn constant_type(constant: &Value) -> TypeSet {
    match constant {
        Value::Null => NULL,
        Value::Bool(_) => BOOLEAN,
        Value::String(_) => STRING,
        Value::Number(number) => match JsonDecimal::of(number) {
            Some(number) if number.to_i64().is_some() => INTEGER,
            Some(number) if !number.is_integer() => NUMBER,
            _ => ANY,
        },
        Value::Array(_) | Value::Object(_) => ANY,
    }
}
