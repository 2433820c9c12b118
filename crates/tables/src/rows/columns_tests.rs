use chronik_schemas::{ParsedSchema, RowDecoder, SchemaType};

use super::*;

fn table() -> TableColumns {
    TableColumns { fields: Vec::new(), sources: ColumnSources::new(), last_id: 0 }
}

fn avro(fields: &str) -> Vec<Column> {
    let text = format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#);
    RowDecoder::new(&ParsedSchema::parse(SchemaType::Avro, &text, &[]).unwrap(), &[])
        .unwrap()
        .columns()
        .to_vec()
}

fn protobuf(fields: &str) -> Vec<Column> {
    let text = format!("syntax = \"proto3\"; message M {{ {fields} }}");
    let schema = ParsedSchema::parse(SchemaType::Protobuf, &text, &[]).unwrap();
    RowDecoder::new(&schema, &[0]).unwrap().columns().to_vec()
}

fn listed(table: &TableColumns) -> String {
    let fields = table.fields.iter().map(|field| format!("{} {} {}", field.id, field.name, field.field_type));
    Vec::from_iter(fields).join(", ")
}

fn positions(mapping: &StructMapping) -> Vec<Option<usize>> {
    mapping.fields.iter().map(|(position, _)| *position).collect()
}

#[test]
fn columns_are_added_and_widened_and_never_narrowed() {
    let mut table = table();
    let first = avro(r#"{"name":"n","type":"int"},{"name":"gone","type":"float"}"#);
    table.evolve(1, &first, &[]);
    let second = table.evolve(2, &avro(r#"{"name":"s","type":"string"},{"name":"n","type":"long"}"#), &[]);
    assert_eq!(positions(&second), [Some(2), Some(0)]);
    assert_eq!(positions(&table.evolve(1, &first, &[])), [Some(0), Some(1)]);
    assert_eq!(listed(&table), "1 n long, 2 gone float, 3 s string");
}

#[test]
fn an_alias_renames_in_either_order_of_the_records() {
    let (old, new) =
        (avro(r#"{"name":"a","type":"int"}"#), avro(r#"{"name":"b","aliases":["a"],"type":"int"}"#));
    for order in [[(1, &old), (2, &new), (1, &old)], [(2, &new), (1, &old), (2, &new)]] {
        let mut table = table();
        for (id, columns) in order {
            assert_eq!(positions(&table.evolve(id, columns, &[])), [Some(0)]);
        }
        assert_eq!(listed(&table), "1 b int");
    }
}

#[test]
fn an_old_schema_keeps_its_renamed_column_when_a_later_one_reuses_the_name() {
    let (a, b) = (r#"{"name":"a","type":"int"}"#, r#"{"name":"b","aliases":["a"],"type":"int"}"#);
    let schemas = [avro(a), avro(b), avro(&format!("{b},{a}")), avro(&format!("{b},{a}"))];
    for order in [[1, 2, 3, 1, 4], [4, 1, 3, 2, 1], [2, 4, 1, 3, 1]] {
        let mut table = table();
        for id in order {
            let mapping = table.evolve(id, &schemas[id as usize - 1], &[]);
            assert_eq!(positions(&mapping), [Some(0), Some(1)][..mapping.fields.len()], "{id} of {order:?}");
        }
    }
}

#[test]
fn a_protobuf_number_keeps_its_column_when_its_name_moves_to_another() {
    let (mut table, first) = (table(), protobuf("int32 a = 1;"));
    table.evolve(1, &first, &[]);
    table.evolve(2, &protobuf("string a = 2; int32 b = 1;"), &[]);
    assert_eq!(positions(&table.evolve(1, &first, &[]))[0], Some(0));
    assert_eq!(listed(&table), "1 b int, 2 a string");
}

#[test]
fn a_field_of_another_type_is_a_misfit_and_changes_nothing() {
    let mut table = table();
    table.evolve(1, &avro(r#"{"name":"n","type":"long"}"#), &[]);
    let before = table.clone();
    let reason = "field n has the type string, but its column has long: add a field with another name instead, and in Protobuf another number";
    let mapping = table.evolve(2, &avro(r#"{"name":"n","type":"string"}"#), &[]);
    assert_eq!(mapping.fields, [(None, Mapping::Misfit(reason.into()))]);
    assert_eq!(table, before);
}

#[test]
fn names_that_an_engine_would_confuse_are_changed() {
    let mut table = table();
    let columns =
        avro(r#"{"name":"id","type":"int"},{"name":"ID","type":"int"},{"name":"_kafka_key","type":"int"}"#);
    for _ in 0..2 {
        table.evolve(1, &columns, &[]);
    }
    assert_eq!(listed(&table), "1 id int, 2 ID_2 int, 3 __kafka_key int");
}

#[test]
fn an_overflow_column_appears_with_its_first_value() {
    let mut table = table();
    let columns = avro(r#"{"name":"t","type":{"type":"long","logicalType":"timestamp-nanos"}}"#);
    table.evolve(1, &columns, &[Cell::Long(1), Cell::Null]);
    assert_eq!(listed(&table), "1 t timestamptz");
    table.evolve(1, &columns, &[Cell::Long(1), Cell::Int(5)]);
    assert_eq!(listed(&table), "1 t timestamptz, 2 t_nanos int");
}

#[test]
fn the_id_of_a_column_that_another_writer_dropped_is_not_reused() {
    let (mut table, columns) = (table(), avro(r#"{"name":"a","type":"int"},{"name":"b","type":"int"}"#));
    table.evolve(1, &columns, &[]);
    table.fields.pop();
    let mut table = TableColumns::new(&table.schema().unwrap(), 2, table.sources);
    table.evolve(1, &columns, &[]);
    assert_eq!(listed(&table), "1 a int, 3 b int");
}

#[test]
fn a_full_table_takes_no_more_columns() {
    let mut table = TableColumns { last_id: FIELDS_MAX - 1, ..table() };
    let mapping = table.evolve(1, &avro(r#"{"name":"a","type":"int"},{"name":"b","type":"int"}"#), &[]);
    assert_eq!(mapping.fields[1], (None, Mapping::Misfit(too_many("b").into())));
}

#[test]
fn a_field_keeps_its_column_beside_an_overflow_column_of_its_name() {
    let columns = avro(
        r#"{"name":"t","type":{"type":"long","logicalType":"timestamp-nanos"}},{"name":"t_nanos","type":"int"}"#,
    );
    for first in [Cell::Null, Cell::Int(5)] {
        let mut table = table();
        table.evolve(1, &columns, &[Cell::Long(1), first, Cell::Int(7)]);
        let mapping = table.evolve(1, &columns, &[Cell::Long(1), Cell::Int(5), Cell::Int(7)]);
        assert_eq!(positions(&mapping), [Some(0), Some(2), Some(1)]);
        assert_eq!(listed(&table), "1 t timestamptz, 2 t_nanos int, 3 t_nanos_2 int");
    }
}

#[test]
fn a_renamed_field_takes_the_name_of_a_removed_or_renamed_one() {
    for (second, expected) in
        [("int32 b = 1;", "1 b int, 2 b_2 int"), ("int32 b = 1; int32 a = 2;", "1 b int, 2 a int")]
    {
        let (mut table, first) = (table(), protobuf("int32 a = 1; int32 b = 2;"));
        table.evolve(1, &first, &[]);
        table.evolve(2, &protobuf(second), &[]);
        table.evolve(1, &first, &[]);
        assert_eq!(listed(&table), expected);
    }
}

fn json(properties: &str) -> Vec<Column> {
    let text = format!(r#"{{"type":"object","properties":{{{properties}}}}}"#);
    RowDecoder::new(&ParsedSchema::parse(SchemaType::Json, &text, &[]).unwrap(), &[])
        .unwrap()
        .columns()
        .to_vec()
}

#[test]
fn json_text_and_times_share_no_column_with_other_values() {
    for (first, second) in [
        (json(r#""x":{"type":"string"}"#), json(r#""x":{"type":["string","integer"]}"#)),
        (
            json(r#""x":{"type":"object"}"#),
            json(r#""x":{"type":"object","properties":{"a":{"type":"string"}}}"#),
        ),
        (avro(r#"{"name":"x","type":"null"}"#), avro(r#"{"name":"x","type":["null","long"]}"#)),
        (
            avro(r#"{"name":"x","type":"int"}"#),
            avro(r#"{"name":"x","type":{"type":"int","logicalType":"time-millis"}}"#),
        ),
        (protobuf("message O {} O x = 1;"), protobuf("message O { int32 a = 1; } O x = 1;")),
    ] {
        let mut table = table();
        for (id, columns) in [(1, &first), (2, &second), (1, &first), (2, &second)] {
            assert_eq!(positions(&table.evolve(id, columns, &[]))[0], Some(id as usize - 1), "{columns:?}");
        }
        assert_eq!(Vec::from_iter(table.fields.iter().map(|field| &field.name)), ["x", "x_2"]);
    }
}

#[test]
fn a_new_protobuf_number_does_not_take_the_column_that_once_had_its_name() {
    let mut table = table();
    for (id, fields) in (1..).zip(["string x = 1;", "string y = 1;", "reserved 1; int32 x = 2;"]) {
        table.evolve(id, &protobuf(fields), &[]);
    }
    assert_eq!(listed(&table), "1 y string, 2 x int");
}

#[test]
fn a_name_has_no_control_character() {
    let mut table = table();
    table.evolve(1, &json(r#""a\u0000b":{"type":"string"}"#), &[]);
    assert_eq!(listed(&table), "1 a_b string");
}
