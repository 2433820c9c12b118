//! Maps an Avro schema to columns, and to the plan that decodes its values.

use super::types::{AvroField, AvroKind, AvroTypeId, Logical, TimeUnit, Types};
use crate::error::SchemaMismatch;
use crate::rows::{Column, ColumnType, LayoutBudget, VALUE_COLUMN};

/// The most digits that a `Decimal` column holds.
const MAX_PRECISION: u32 = 38;

/// How to decode one value to a cell.
#[derive(Debug)]
pub(super) enum AvroPlan {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    String,
    Enum(AvroTypeId),
    Bytes(ByteCount, BytesPlan),
    Time(TimeUnit),
    Timestamp(TimeUnit),
    List(Box<AvroPlan>),
    Map(Box<AvroPlan>),
    /// A union with at most one branch that is not null.
    Optional(Vec<AvroPlan>),
    /// For each branch of a union, its field unless it is null; and the number of cells.
    Union(Vec<Option<AvroFieldPlan>>, usize),
    Record(AvroRecordPlan),
    JsonText(AvroTypeId),
}

/// How many bytes a value has.
#[derive(Clone, Copy, Debug)]
pub(super) enum ByteCount {
    Prefixed,
    Fixed(usize),
    /// Registry clients write top-level bytes without a length prefix.
    Remaining,
}

/// What the bytes of a `bytes` or a `fixed` mean.
#[derive(Clone, Copy, Debug)]
pub(super) enum BytesPlan {
    Binary,
    Uuid,
    /// `limit` is ten to the power of the precision.
    Decimal {
        limit: u128,
    },
    DecimalText {
        scale: u32,
    },
    BigDecimal,
    Duration,
}

#[derive(Debug)]
pub(super) struct AvroRecordPlan {
    pub(super) fields: Vec<AvroFieldPlan>,
    /// The number of cells.
    pub(super) width: usize,
}

#[derive(Debug)]
pub(super) struct AvroFieldPlan {
    pub(super) name: String,
    /// The position of its cell.
    pub(super) position: usize,
    /// Whether the next cell is its `_nanos` sibling.
    pub(super) has_nanos: bool,
    pub(super) plan: AvroPlan,
}

impl AvroPlan {
    fn has_nanos(&self) -> bool {
        match self {
            AvroPlan::Timestamp(unit) => *unit == TimeUnit::Nanos,
            AvroPlan::Optional(branches) => branches.iter().any(AvroPlan::has_nanos),
            _ => false,
        }
    }
}

impl AvroFieldPlan {
    fn append(columns: &mut Vec<Column>, column: Column, plan: AvroPlan) -> Self {
        let (name, has_nanos) = (column.name.clone(), plan.has_nanos());
        AvroFieldPlan { name, position: column.append_to(columns, has_nanos), has_nanos, plan }
    }
}

/// Returns the top-level columns and their plan.
pub(super) fn compile(
    types: &Types,
    root: AvroTypeId,
) -> Result<(Vec<Column>, AvroRecordPlan), SchemaMismatch> {
    let mut planner = AvroPlanner { types, budget: LayoutBudget::new(), open: Vec::new() };
    if let AvroKind::Record(_, fields) = &types.get(root).kind
        && !fields.is_empty()
    {
        return planner.record(root, fields, 0).ok_or_else(|| LayoutBudget::exceeded(fields.len()));
    }
    planner.budget.take_unnamed(0, 1);
    let (kind, mut plan) = planner.value(root, 1);
    if let AvroPlan::Bytes(count @ ByteCount::Prefixed, _) = &mut plan {
        *count = ByteCount::Remaining;
    }
    let mut columns = Vec::new();
    let field = AvroFieldPlan::append(&mut columns, Column::new(VALUE_COLUMN, kind), plan);
    let plan = AvroRecordPlan { fields: vec![field], width: columns.len() };
    Ok((columns, plan))
}

struct AvroPlanner<'a> {
    types: &'a Types,
    budget: LayoutBudget,
    /// The enclosing records.
    open: Vec<AvroTypeId>,
}

impl AvroPlanner<'_> {
    /// `depth` is the number of fields in the path to the value.
    fn value(&mut self, id: AvroTypeId, depth: usize) -> (ColumnType, AvroPlan) {
        self.typed(id, depth).unwrap_or((ColumnType::JsonText, AvroPlan::JsonText(id)))
    }

    /// Returns `None` if the value is JSON text.
    fn typed(&mut self, id: AvroTypeId, depth: usize) -> Option<(ColumnType, AvroPlan)> {
        let one = self.types.get(id);
        Some(match (&one.kind, one.logical) {
            (_, Some(Logical::Date)) => (ColumnType::Date, AvroPlan::Int),
            (_, Some(Logical::Time(unit))) => (ColumnType::Time, AvroPlan::Time(unit)),
            (_, Some(Logical::Timestamp(unit))) => (ColumnType::TimestampTz, AvroPlan::Timestamp(unit)),
            (_, Some(Logical::LocalTimestamp(unit))) => (ColumnType::Timestamp, AvroPlan::Timestamp(unit)),
            (AvroKind::Null | AvroKind::Later(_), _) => (ColumnType::JsonText, AvroPlan::Null),
            (AvroKind::Boolean, _) => (ColumnType::Boolean, AvroPlan::Boolean),
            (AvroKind::Int, _) => (ColumnType::Int, AvroPlan::Int),
            (AvroKind::Long, _) => (ColumnType::Long, AvroPlan::Long),
            (AvroKind::Float, _) => (ColumnType::Float, AvroPlan::Float),
            (AvroKind::Double, _) => (ColumnType::Double, AvroPlan::Double),
            (AvroKind::String, _) => (ColumnType::String, AvroPlan::String),
            (AvroKind::Enum(..), _) => (ColumnType::String, AvroPlan::Enum(id)),
            (AvroKind::Bytes, logical) => self.bytes(ByteCount::Prefixed, logical, depth)?,
            (AvroKind::Fixed(_, size), logical) => self.bytes(ByteCount::Fixed(*size), logical, depth)?,
            (AvroKind::Array(items), _) => {
                let (kind, plan) =
                    self.budget.take_unnamed(depth, 1).then(|| self.value(*items, depth + 1))?;
                (ColumnType::List(Box::new(kind)), AvroPlan::List(Box::new(plan)))
            }
            (AvroKind::Map(values), _) => {
                let (kind, plan) =
                    self.budget.take_unnamed(depth, 2).then(|| self.value(*values, depth + 1))?;
                (ColumnType::Map(Box::new(ColumnType::String), Box::new(kind)), AvroPlan::Map(Box::new(plan)))
            }
            (AvroKind::Union(branches), _) => self.union(branches, depth)?,
            (AvroKind::Record(_, fields), _) => {
                let (columns, plan) = self.record(id, fields, depth)?;
                (ColumnType::Struct(columns), AvroPlan::Record(plan))
            }
        })
    }

    fn bytes(
        &mut self,
        count: ByteCount,
        logical: Option<Logical>,
        depth: usize,
    ) -> Option<(ColumnType, AvroPlan)> {
        let (kind, plan) = match logical {
            Some(Logical::Decimal { precision: precision @ ..=MAX_PRECISION, scale }) => (
                // The parser accepts no scale above the precision.
                ColumnType::Decimal { precision: precision as u8, scale: scale as u8 },
                BytesPlan::Decimal { limit: 10u128.pow(precision) },
            ),
            Some(Logical::Decimal { scale, .. }) => (ColumnType::String, BytesPlan::DecimalText { scale }),
            Some(Logical::BigDecimal) => (ColumnType::String, BytesPlan::BigDecimal),
            Some(Logical::Uuid) => (ColumnType::String, BytesPlan::Uuid),
            Some(Logical::Duration) => {
                let parts =
                    ["months", "days", "milliseconds"].map(|name| Column::new(name, ColumnType::Long));
                self.budget
                    .take_unnamed(depth, parts.len())
                    .then(|| (ColumnType::Struct(parts.into()), BytesPlan::Duration))?
            }
            _ => (ColumnType::Binary, BytesPlan::Binary),
        };
        Some((kind, AvroPlan::Bytes(count, plan)))
    }

    fn record(
        &mut self,
        id: AvroTypeId,
        fields: &[AvroField],
        depth: usize,
    ) -> Option<(Vec<Column>, AvroRecordPlan)> {
        let sizes = fields.iter().map(|field| {
            let aliases = field.aliases.iter().map(|alias| size_of::<String>() + alias.len());
            field.name.len() + field.doc.as_ref().map_or(0, String::len) + aliases.sum::<usize>()
        });
        if self.open.contains(&id) || !self.budget.take(depth, sizes) {
            return None;
        }
        self.open.push(id);
        let (mut columns, mut plans) = (Vec::new(), Vec::new());
        for field in fields {
            let (kind, plan) = self.value(field.of, depth + 1);
            let column = Column {
                doc: field.doc.clone(),
                aliases: field.aliases.clone(),
                ..Column::new(&field.name, kind)
            };
            plans.push(AvroFieldPlan::append(&mut columns, column, plan));
        }
        self.open.pop();
        let plan = AvroRecordPlan { fields: plans, width: columns.len() };
        Some((columns, plan))
    }

    fn union(&mut self, branches: &[AvroTypeId], depth: usize) -> Option<(ColumnType, AvroPlan)> {
        let types = self.types;
        let is_null = |id: &AvroTypeId| matches!(types.get(*id).kind, AvroKind::Null);
        let present: Vec<_> =
            branches.iter().filter(|id| !is_null(id)).map(|id| &types.get(*id).kind).collect();
        if present.len() <= 1 {
            let (mut kind, mut plans) = (ColumnType::JsonText, Vec::new());
            for id in branches {
                let mut plan = AvroPlan::Null;
                if !is_null(id) {
                    (kind, plan) = self.value(*id, depth);
                }
                plans.push(plan);
            }
            return Some((kind, AvroPlan::Optional(plans)));
        }
        let sizes = present.iter().map(|kind| {
            let names = kind.named().into_iter().flat_map(|named| named.aliases.iter().chain([&named.name]));
            names.map(|name| size_of::<String>() + name.space.len() + name.name.len()).sum()
        });
        if !self.budget.take(depth, sizes) {
            return None;
        }
        let mut columns = Vec::new();
        let plans = branches.iter().map(|id| {
            let (kind, plan) = (!is_null(id)).then(|| self.value(*id, depth + 1))?;
            let column = branch_column(&types.get(*id).kind, &present, kind);
            Some(AvroFieldPlan::append(&mut columns, column, plan))
        });
        let plan = AvroPlan::Union(plans.collect(), columns.len());
        Some((ColumnType::Struct(columns), plan))
    }
}

/// Names the column of a union's branch. Dots need quoting in SQL, so it has a namespace only if it is ambiguous.
fn branch_column(branch: &AvroKind, all: &[&AvroKind], kind: ColumnType) -> Column {
    let Some(named) = branch.named() else { return Column::new(branch.word(), kind) };
    let alike = all
        .iter()
        .filter(|other| other.named().map_or(other.word(), |other| &other.name.name) == named.name.name);
    let name = if alike.count() > 1 { named.name.full() } else { named.name.name.clone() };
    Column {
        aliases: named.aliases.iter().map(|alias| alias.name.clone()).collect(),
        ..Column::new(&name, kind)
    }
}
