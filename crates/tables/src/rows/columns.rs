//! Evolves a table's schema to hold the fields of a record's schema. It does no I/O.
//!
//! Columns are added, widened and renamed, and never removed or moved. A field that fits no column is only an error
//! for the records that have a value in it.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use chronik_schemas::{Cell, Column, ColumnType};
use iceberg::spec::{
    ListType, MapType, NestedField, NestedFieldRef, PrimitiveType, Schema, StructType, Type,
};
use serde::{Deserialize, Serialize};

use crate::error::Result;

/// The highest field id, and so the most columns that a table ever has, including nested ones.
const FIELDS_MAX: i32 = 2_000;
/// Every commit stores the names and tags of each column, and its description.
const SOURCES_MAX: usize = 16;
const NAME_BYTES_MAX: usize = 255;
const DOC_BYTES_MAX: usize = 1_000;
/// That of the system columns.
const RESERVED_PREFIX: &str = "_kafka_";
const NEW_FIELD: &str = "add a field with another name instead, and in Protobuf another number";

/// The schema fields that each column holds, by field id. A column without an entry is a system column, or another
/// writer's.
pub(crate) type ColumnSources = BTreeMap<i32, ColumnSource>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ColumnSource {
    /// The field's name in the latest schema, and then its other names.
    names: Vec<String>,
    /// See [`Column::tag`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    tags: Vec<String>,
    /// The id of that schema. Records of an earlier one do not rename the column back.
    schema: i32,
    /// The lowest id of its schemas.
    #[serde(default)]
    first_schema: i32,
    /// See [`Column::is_overflow`]. Such a column is distinct from a field of the same name.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_overflow: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    encoding: Option<ColumnEncoding>,
}

/// How values are stored in a type that others have too. They share no column with those: `"5"` is not `5`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum ColumnEncoding {
    /// Within this many lists and maps.
    JsonText(u8),
    Time,
}

impl ColumnEncoding {
    fn of(kind: &ColumnType) -> Option<Self> {
        match kind {
            ColumnType::JsonText => Some(Self::JsonText(0)),
            ColumnType::Time => Some(Self::Time),
            ColumnType::List(inner) | ColumnType::Map(_, inner) => Some(match Self::of(inner)? {
                Self::JsonText(depth) => Self::JsonText(depth.saturating_add(1)),
                Self::Time => Self::Time,
            }),
            _ => None,
        }
    }
}

/// Where the cells of a field go.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Mapping {
    Primitive,
    List(Box<Mapping>),
    Map(Box<Mapping>, Box<Mapping>),
    Struct(StructMapping),
    /// An overflow column that the table does not have yet.
    Unneeded,
    /// Nowhere, for this reason.
    Misfit(Arc<str>),
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct StructMapping {
    /// For each of the record's fields, the position of its column, if it has one.
    pub(super) fields: Vec<(Option<usize>, Mapping)>,
}

/// A table's columns.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct TableColumns {
    pub(super) fields: Vec<NestedFieldRef>,
    pub(super) sources: ColumnSources,
    last_id: i32,
}

impl TableColumns {
    pub(super) fn new(schema: &Schema, last_id: i32, mut sources: ColumnSources) -> Self {
        sources.retain(|id, _| schema.field_by_id(*id).is_some());
        Self { fields: schema.as_struct().fields().to_vec(), sources, last_id }
    }

    /// Returns a new schema with exactly these columns.
    pub(super) fn schema_of(columns: &[Column]) -> Result<Schema> {
        let mut table = Self { fields: Vec::new(), sources: ColumnSources::new(), last_id: 0 };
        let mut evolution = Evolution { table: &mut table, schema_id: 0, is_system: true };
        table.fields = evolution.of_struct(&[], columns, &[], "").0;
        table.schema()
    }

    pub(super) fn schema(&self) -> Result<Schema> {
        Ok(Schema::builder().with_fields(self.fields.iter().cloned()).build()?)
    }

    /// Maps the system columns by name. Returns `None` if another writer has changed one.
    pub(super) fn map_system(&self, columns: &[Column]) -> Option<StructMapping> {
        fn of_struct(fields: &[NestedFieldRef], columns: &[Column]) -> Option<StructMapping> {
            let of_column = |column: &Column| {
                let (at, field) = fields.iter().enumerate().find(|(_, field)| field.name == column.name)?;
                Some((Some(at), of_type(&field.field_type, &column.kind)?))
            };
            Some(StructMapping { fields: columns.iter().map(of_column).collect::<Option<_>>()? })
        }
        fn of_type(stored: &Type, kind: &ColumnType) -> Option<Mapping> {
            Some(match (stored, kind) {
                (Type::Struct(stored), ColumnType::Struct(columns)) => {
                    Mapping::Struct(of_struct(stored.fields(), columns)?)
                }
                (Type::List(stored), ColumnType::List(kind)) => {
                    Mapping::List(Box::new(of_type(&stored.element_field.field_type, kind)?))
                }
                _ => (*stored.as_primitive_type()? == primitive(kind)?).then_some(Mapping::Primitive)?,
            })
        }
        of_struct(&self.fields, columns)
    }

    /// Adds what the schema with this id needs, and the overflow columns in which `cells` have a value.
    pub(super) fn evolve(&mut self, schema_id: i32, columns: &[Column], cells: &[Cell<'_>]) -> StructMapping {
        let stored = std::mem::take(&mut self.fields);
        let mut evolution = Evolution { table: self, schema_id, is_system: false };
        let (fields, mapping) = evolution.of_struct(&stored, columns, &[cells], "");
        self.fields = fields;
        mapping
    }
}

struct Evolution<'a> {
    table: &'a mut TableColumns,
    schema_id: i32,
    is_system: bool,
}

impl Evolution<'_> {
    /// `rows` are the record's values of this struct; there are several within a list.
    fn of_struct(
        &mut self,
        stored: &[NestedFieldRef],
        columns: &[Column],
        rows: &[&[Cell<'_>]],
        path: &str,
    ) -> (Vec<NestedFieldRef>, StructMapping) {
        let (mut fields, positions) = (stored.to_vec(), self.find(stored, columns));
        let mut mapping = StructMapping { fields: vec![(None, Mapping::Unneeded); columns.len()] };
        let mut taken: HashSet<String> = fields.iter().map(|field| field.name.to_lowercase()).collect();
        let mut order = Vec::from_iter(columns.iter().zip(positions).zip(&mut mapping.fields).enumerate());
        // A rename frees its old name for a new column, and the schema's own fields choose their names first.
        order.sort_by_key(|(_, ((column, position), _))| (position.is_none(), column.is_overflow));
        let mut renamed = Vec::new();
        for (index, ((column, position), place)) in order {
            let cells =
                rows.iter().filter_map(|row| row.get(index)).filter(|cell| !matches!(cell, Cell::Null));
            let (cells, path) = (Vec::from_iter(cells), format!("{path}{:.100}", column.name));
            if position.is_none() && column.is_overflow && cells.is_empty() {
                continue;
            }
            let old = position.and_then(|at| fields.get(at)).cloned();
            *place = match self.of_column(old.as_deref(), column, &cells, &path, &mut taken) {
                Ok((field, mapping)) => {
                    let at = position.unwrap_or(fields.len());
                    renamed.extend(old.filter(|old| old.name != field.name).map(|_| (at, column)));
                    fields.splice(at..fields.len().min(at + 1), [Arc::new(field)]);
                    (Some(at), mapping)
                }
                Err(reason) => (None, Mapping::Misfit(reason.into())),
            };
        }
        for (at, column) in renamed {
            self.claim_name(&mut fields, at, &column.name, &mut taken);
        }
        (fields, mapping)
    }

    /// Gives a renamed column its name without a suffix, if that is free now, or only a removed field's column has it.
    fn claim_name(&self, fields: &mut [NestedFieldRef], at: usize, name: &str, taken: &mut HashSet<String>) {
        let name = free_name(name, &mut HashSet::new());
        let lowercase = name.to_lowercase();
        let holder = fields.iter().position(|field| field.name.to_lowercase() == lowercase);
        let is_removed =
            |id| self.table.sources.get(&id).is_some_and(|source| source.schema < self.schema_id);
        if holder.and_then(|at| fields.get(at)).is_some_and(|holder| !is_removed(holder.id)) {
            return;
        }
        let Some(field) = fields.get_mut(at) else { return };
        taken.remove(&std::mem::replace(&mut Arc::make_mut(field).name, name).to_lowercase());
        taken.insert(lowercase);
        if let Some(holder) = holder.and_then(|at| fields.get_mut(at)) {
            Arc::make_mut(holder).name = free_name(&holder.name, taken);
        }
    }

    /// Finds the column of each field: by its Protobuf number, else by its name, its aliases or a former name.
    /// If only later schemas have reused a former name, the renamed column comes first.
    fn find(&self, stored: &[NestedFieldRef], columns: &[Column]) -> Vec<Option<usize>> {
        let (mut tags, mut names, mut former) = (HashMap::new(), HashMap::new(), HashMap::new());
        for (at, field) in stored.iter().enumerate() {
            let Some(source) = self.table.sources.get(&field.id) else { continue };
            source.tags.iter().for_each(|tag| tags.entry(tag).or_insert_with(Vec::new).push(at));
            for (rank, name) in source.names.iter().enumerate() {
                let index = if rank == 0 { &mut names } else { &mut former };
                index.entry(name).or_insert_with(Vec::new).push(at);
            }
        }
        let of = |index: &HashMap<&String, Vec<usize>>, name| index.get(name).cloned().unwrap_or_default();
        let (mut positions, mut claimed) = (vec![None; columns.len()], HashSet::new());
        let source = |at: usize| self.table.sources.get(&stored.get(at)?.id);
        for pass in 0..5 {
            for (column, position) in columns.iter().zip(&mut positions).filter(|(_, found)| found.is_none())
            {
                let candidates = match pass {
                    0 => column.tag.iter().flat_map(|tag| of(&tags, tag)).collect(),
                    1 | 4 => of(&names, &column.name),
                    2 => column.aliases.iter().flat_map(|alias| of(&names, alias)).collect(),
                    _ => column
                        .aliases
                        .iter()
                        .chain([&column.name])
                        .flat_map(|name| of(&former, name))
                        .collect(),
                };
                let is_excluded = |one: &ColumnSource| match pass {
                    1 => one.first_schema > self.schema_id && former.contains_key(&column.name),
                    3 => one.is_sibling(column),
                    _ => false,
                };
                let is_alike =
                    |at: &usize| source(*at).is_some_and(|one| one.is_alike(column) && !is_excluded(one));
                *position = candidates.into_iter().filter(is_alike).find(|at| claimed.insert(*at));
            }
        }
        positions
    }

    fn of_column(
        &mut self,
        old: Option<&NestedField>,
        column: &Column,
        cells: &[&Cell<'_>],
        path: &str,
        taken: &mut HashSet<String>,
    ) -> Result<(NestedField, Mapping), String> {
        if column.name.len() > NAME_BYTES_MAX {
            return Err(format!("the name of field {path} is longer than {NAME_BYTES_MAX} bytes"));
        }
        let id = old.map_or_else(|| self.new_id(path), |old| Ok(old.id))?;
        let (kind, mapping) = self.of_type(old.map(|old| &*old.field_type), &column.kind, cells, path)?;
        let source = self.table.sources.entry(id).or_default();
        let is_named_here =
            old.is_none() || (self.schema_id > source.schema && source.names.first() != Some(&column.name));
        source.note(column, self.schema_id, is_named_here);
        let mut field = match old {
            Some(old) => NestedField { field_type: Box::new(kind), ..old.clone() },
            None => NestedField::optional(id, "", kind),
        };
        if is_named_here {
            taken.remove(&field.name.to_lowercase());
            field.name = if self.is_system { column.name.clone() } else { free_name(&column.name, taken) };
            field.doc = column.doc.clone().filter(|doc| doc.len() <= DOC_BYTES_MAX);
        }
        Ok((field, mapping))
    }

    fn of_type(
        &mut self,
        stored: Option<&Type>,
        kind: &ColumnType,
        cells: &[&Cell<'_>],
        path: &str,
    ) -> Result<(Type, Mapping), String> {
        let misfit = || {
            let name = |kind: &Type| match kind {
                Type::Struct(_) => "struct".to_owned(),
                other => other.to_string(),
            };
            let own = match kind {
                ColumnType::List(_) => "list".to_owned(),
                ColumnType::Map(..) => "map".to_owned(),
                other => primitive(other).map_or("struct".to_owned(), |kind| kind.to_string()),
            };
            let stored = stored.map(name).unwrap_or_default();
            format!("field {path} has the type {own}, but its column has {stored}: {NEW_FIELD}")
        };
        Ok(match (kind, stored) {
            (ColumnType::Struct(columns), None | Some(Type::Struct(_))) => {
                let stored = if let Some(Type::Struct(stored)) = stored { stored.fields() } else { &[] };
                let rows = cells.iter().filter_map(|cell| match cell {
                    Cell::Struct(row) => Some(&row[..]),
                    _ => None,
                });
                let (fields, mapping) =
                    self.of_struct(stored, columns, &Vec::from_iter(rows), &format!("{path}."));
                if fields.is_empty() {
                    return Err(too_many(path));
                }
                (Type::Struct(StructType::new(fields)), Mapping::Struct(mapping))
            }
            (ColumnType::List(kind), None | Some(Type::List(_))) => {
                let old = if let Some(Type::List(list)) = stored { Some(&*list.element_field) } else { None };
                let items =
                    cells.iter().flat_map(|cell| if let Cell::List(items) = cell { &items[..] } else { &[] });
                let (element, mapping) = self.of_part(old, "element", kind, &Vec::from_iter(items), path)?;
                (Type::List(ListType::new(element)), Mapping::List(Box::new(mapping)))
            }
            (ColumnType::Map(key, value), None | Some(Type::Map(_))) => {
                let old = if let Some(Type::Map(map)) = stored { Some(map) } else { None };
                let entries =
                    cells.iter().flat_map(|cell| if let Cell::Map(all) = cell { &all[..] } else { &[] });
                let values = Vec::from_iter(entries.map(|(_, value)| value));
                let (key, of_key) = self.of_part(old.map(|map| &*map.key_field), "key", key, &[], path)?;
                let (value, of_value) =
                    self.of_part(old.map(|map| &*map.value_field), "value", value, &values, path)?;
                (Type::Map(MapType::new(key, value)), Mapping::Map(Box::new(of_key), Box::new(of_value)))
            }
            (kind, None) => (Type::Primitive(primitive(kind).ok_or_else(misfit)?), Mapping::Primitive),
            (kind, Some(stored)) => {
                let both = stored.as_primitive_type().zip(primitive(kind));
                let common = both.and_then(|(stored, own)| widened(stored, own)).ok_or_else(misfit)?;
                (Type::Primitive(common), Mapping::Primitive)
            }
        })
    }

    /// Evolves the element of a list, or the key or value of a map.
    fn of_part(
        &mut self,
        old: Option<&NestedField>,
        name: &str,
        kind: &ColumnType,
        cells: &[&Cell<'_>],
        path: &str,
    ) -> Result<(NestedFieldRef, Mapping), String> {
        let id = old.map_or_else(|| self.new_id(path), |old| Ok(old.id))?;
        let (kind, mapping) =
            self.of_type(old.map(|old| &*old.field_type), kind, cells, &format!("{path}.{name}"))?;
        let field = match old {
            // Iceberg does not evolve keys, and a misfit must change nothing.
            Some(old) if name == "key" && kind != *old.field_type => {
                return Err(format!("the keys of map {path} have changed their type: {NEW_FIELD}"));
            }
            Some(old) => NestedField { field_type: Box::new(kind), ..old.clone() },
            None => NestedField::new(id, name, kind, name == "key"),
        };
        Ok((Arc::new(field), mapping))
    }

    fn new_id(&mut self, path: &str) -> Result<i32, String> {
        if self.table.last_id >= FIELDS_MAX {
            return Err(too_many(path));
        }
        self.table.last_id += 1;
        Ok(self.table.last_id)
    }
}

fn too_many(path: &str) -> String {
    format!("field {path} has no column, because the table has reached its limit of {FIELDS_MAX} columns")
}

impl ColumnSource {
    fn is_alike(&self, column: &Column) -> bool {
        self.is_overflow == column.is_overflow && self.encoding == ColumnEncoding::of(&column.kind)
    }

    /// Returns whether it holds another field of the column's Protobuf message.
    fn is_sibling(&self, column: &Column) -> bool {
        let Some((message, number)) = column.tag.as_ref().and_then(|tag| tag.split_once('#')) else {
            return false;
        };
        self.tags.iter().filter_map(|tag| tag.split_once('#')).any(|own| own.0 == message && own.1 != number)
    }

    fn note(&mut self, column: &Column, schema_id: i32, is_named_here: bool) {
        self.first_schema = if self.names.is_empty() { schema_id } else { self.first_schema.min(schema_id) };
        if is_named_here {
            self.names.retain(|name| *name != column.name);
            self.names.insert(0, column.name.clone());
        }
        let add = |known: &mut Vec<String>, name: &String| {
            if known.len() < SOURCES_MAX && name.len() <= 2 * NAME_BYTES_MAX && !known.contains(name) {
                known.push(name.clone());
            }
        };
        self.names.truncate(SOURCES_MAX);
        [&column.name].into_iter().chain(&column.aliases).for_each(|name| add(&mut self.names, name));
        column.tag.iter().for_each(|tag| add(&mut self.tags, tag));
        (self.schema, self.is_overflow) = (self.schema.max(schema_id), column.is_overflow);
        self.encoding = ColumnEncoding::of(&column.kind);
    }
}

/// Returns a name that every engine can distinguish from the others: they ignore case, a dot means nesting, and
/// DuckDB ends a name at U+0000.
fn free_name(name: &str, taken: &mut HashSet<String>) -> String {
    let mut base = name.replace(|letter: char| letter == '.' || letter.is_control(), "_");
    if base.is_empty() || base.to_lowercase().starts_with(RESERVED_PREFIX) {
        base.insert(0, '_');
    }
    let numbered = (2..).map(|number| format!("{base}_{number}"));
    let mut candidates = std::iter::once(base.clone()).chain(numbered);
    candidates.find(|name| taken.insert(name.to_lowercase())).unwrap_or_default()
}

fn primitive(kind: &ColumnType) -> Option<PrimitiveType> {
    Some(match kind {
        ColumnType::Boolean => PrimitiveType::Boolean,
        ColumnType::Int => PrimitiveType::Int,
        ColumnType::Long => PrimitiveType::Long,
        ColumnType::Float => PrimitiveType::Float,
        ColumnType::Double => PrimitiveType::Double,
        ColumnType::Decimal { precision, scale } => {
            PrimitiveType::Decimal { precision: (*precision).into(), scale: (*scale).into() }
        }
        ColumnType::Date => PrimitiveType::Date,
        // Spark fails to load a table that has a time column.
        ColumnType::Time => PrimitiveType::Long,
        ColumnType::Timestamp => PrimitiveType::Timestamp,
        ColumnType::TimestampTz => PrimitiveType::Timestamptz,
        ColumnType::String | ColumnType::JsonText => PrimitiveType::String,
        ColumnType::Binary => PrimitiveType::Binary,
        ColumnType::List(_) | ColumnType::Map(..) | ColumnType::Struct(_) => return None,
    })
}

/// Returns the type that holds every value of both exactly, if Iceberg can promote `stored` to it.
fn widened(stored: &PrimitiveType, own: PrimitiveType) -> Option<PrimitiveType> {
    use PrimitiveType::{Binary, Decimal, Double, Float, Int, Long, String};
    match (stored, &own) {
        (Int, Long) | (Float, Double) => Some(own),
        (Long, Int) | (Double, Float | Int) | (Binary, String) => Some(stored.clone()),
        (Decimal { precision, scale }, Decimal { precision: other, scale: same }) if scale == same => {
            Some(Decimal { precision: *precision.max(other), scale: *scale })
        }
        _ => (*stored == own).then_some(own),
    }
}

#[cfg(test)]
#[path = "columns_tests.rs"]
mod tests;
