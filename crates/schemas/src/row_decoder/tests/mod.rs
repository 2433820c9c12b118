//! Tests of values as rows. Columns and cells are compared in a short text form.

mod avro;
mod json;
mod protobuf;

use super::RowDecoder;
use crate::{Cell, Column, ColumnType, ParsedSchema, SchemaType};

fn compile(kind: SchemaType, text: &str) -> Result<RowDecoder, String> {
    let schema = ParsedSchema::parse(kind, text, &[]).unwrap();
    RowDecoder::new(&schema, if kind == SchemaType::Protobuf { &[0] } else { &[] }).map_err(|error| error.0)
}

/// Formats columns. An overflow column starts with `+`.
fn layout(columns: &[Column]) -> String {
    let each = |column: &Column| {
        format!("{}{} {}", if column.is_overflow { "+" } else { "" }, column.name, type_text(&column.kind))
    };
    columns.iter().map(each).collect::<Vec<_>>().join(", ")
}

fn type_text(kind: &ColumnType) -> String {
    match kind {
        ColumnType::Decimal { precision, scale } => format!("Decimal({precision},{scale})"),
        ColumnType::List(kind) => format!("[{}]", type_text(kind)),
        ColumnType::Map(key, value) => format!("<{}: {}>", type_text(key), type_text(value)),
        ColumnType::Struct(columns) => format!("({})", layout(columns)),
        other => format!("{other:?}"),
    }
}

/// Counts the fields at all levels, without overflow columns.
fn field_count(columns: &[Column]) -> usize {
    fn below(kind: &ColumnType) -> usize {
        match kind {
            ColumnType::List(kind) => 1 + below(kind),
            ColumnType::Map(_, kind) => 2 + below(kind),
            ColumnType::Struct(columns) => field_count(columns),
            _ => 0,
        }
    }
    columns.iter().filter(|column| !column.is_overflow).map(|column| 1 + below(&column.kind)).sum()
}

/// Formats the cells of a value, or its error. Panics unless they match their columns.
fn row(decoder: &RowDecoder, bytes: impl AsRef<[u8]>) -> String {
    match decoder.decode(bytes.as_ref()) {
        Ok(row) => {
            let mut has_overflow = false;
            let text = cells_text(decoder.columns(), &row.cells, &mut has_overflow);
            assert_eq!(row.has_overflow, has_overflow, "{text}");
            text
        }
        Err(error) => {
            assert!(error.0.len() < 1000);
            format!("error: {error}")
        }
    }
}

fn cells_text(columns: &[Column], cells: &[Cell], has_overflow: &mut bool) -> String {
    assert_eq!(columns.len(), cells.len());
    let texts = columns.iter().zip(cells).map(|(column, cell)| {
        *has_overflow |= column.is_overflow && *cell != Cell::Null;
        cell_text(&column.kind, cell, has_overflow)
    });
    texts.collect::<Vec<_>>().join(", ")
}

fn cell_text(kind: &ColumnType, cell: &Cell, has_overflow: &mut bool) -> String {
    match (kind, cell) {
        (_, Cell::Null) => "null".to_owned(),
        (ColumnType::Boolean, Cell::Boolean(value)) => value.to_string(),
        (ColumnType::Int | ColumnType::Date, Cell::Int(value)) => value.to_string(),
        (ColumnType::Long | ColumnType::Timestamp | ColumnType::TimestampTz, Cell::Long(value))
        | (ColumnType::Time, Cell::Long(value @ 0..86_400_000_000)) => value.to_string(),
        (ColumnType::Float, Cell::Float(value)) => format!("{value:?}"),
        (ColumnType::Double, Cell::Double(value)) => format!("{value:?}"),
        (ColumnType::Decimal { precision, .. }, Cell::Decimal(value))
            if value.unsigned_abs() < 10u128.pow((*precision).into()) =>
        {
            value.to_string()
        }
        (ColumnType::String | ColumnType::JsonText, Cell::String(text)) => format!("'{text}'"),
        (ColumnType::Binary, Cell::Binary(bytes)) => format!("b'{}'", bytes.escape_ascii()),
        (ColumnType::List(kind), Cell::List(items)) => {
            let texts: Vec<_> = items.iter().map(|item| cell_text(kind, item, has_overflow)).collect();
            format!("[{}]", texts.join(", "))
        }
        (ColumnType::Map(key_kind, kind), Cell::Map(entries)) => {
            let texts = entries.iter().enumerate().map(|(at, (key, value))| {
                assert!(*key != Cell::Null && entries[..at].iter().all(|(other, _)| other != key));
                format!(
                    "{}: {}",
                    cell_text(key_kind, key, has_overflow),
                    cell_text(kind, value, has_overflow)
                )
            });
            format!("<{}>", texts.collect::<Vec<_>>().join(", "))
        }
        (ColumnType::Struct(columns), Cell::Struct(cells)) => {
            format!("({})", cells_text(columns, cells, has_overflow))
        }
        _ => panic!("{cell:?} is not a {kind:?}"),
    }
}

/// Decodes every prefix of a valid value, and seeded mutations of it.
fn damage(decoder: &RowDecoder, valid: &[u8]) {
    assert!(decoder.decode(valid).is_ok(), "{}", row(decoder, valid));
    for length in 0..valid.len() {
        row(decoder, &valid[..length]);
    }
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    let mut below = |limit: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) as usize % limit
    };
    let mut accepted = 0;
    for _ in 0..3000 {
        let mut bytes = valid.to_vec();
        for _ in 0..=below(3) {
            let at = below(bytes.len());
            match below(4) {
                0 => bytes[at] = below(256) as u8,
                1 => bytes[at] ^= 1 << below(8),
                2 => bytes.insert(at, valid[below(valid.len())]),
                _ => _ = bytes.remove(at),
            }
        }
        accepted += usize::from(!row(decoder, bytes).starts_with("error: "));
    }
    assert!((30..2970).contains(&accepted), "{accepted} mutations were accepted");
}

#[test]
fn threads_can_share_a_decoder() {
    fn check<T: Send + Sync + 'static>() {}
    check::<RowDecoder>();
}

#[test]
fn a_large_map_keeps_the_last_entry_of_each_key() {
    let entries = (0..100).map(|number| (Cell::Int(number % 2), Cell::Int(number))).collect();
    let last = vec![(Cell::Int(0), Cell::Int(98)), (Cell::Int(1), Cell::Int(99))];
    assert_eq!(Cell::unique_map(entries), Cell::Map(last));
}
