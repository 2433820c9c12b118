//! Schema-encoded values.

use std::sync::atomic::Ordering;

use chronik_base::SchemaName;
use chronik_records::RecordPart;
use chronik_schemas::{ParsedSchema, SchemaType, frame};

use super::*;

const AVRO: &str = r#"{"type": "record", "name": "Order", "fields": [{"name": "city", "type": "string"},
    {"name": "n", "type": "long"}, {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}}]}"#;
const PROTOBUF: &str = "syntax = \"proto3\"; message Order { string city = 1; int64 n = 2; }";

fn parsed(kind: SchemaType, text: &str) -> Arc<ParsedSchema> {
    Arc::new(ParsedSchema::parse(kind, text, &[]).unwrap())
}

fn register(fake: &Fake, id: i32, schema: &Arc<ParsedSchema>) {
    register_as(fake, SchemaName::Id(id), schema);
}

fn register_as(fake: &Fake, name: SchemaName, schema: &Arc<ParsedSchema>) {
    fake.schemas.lock().get_or_insert_default().insert(name, schema.clone());
}

fn order(city: &str, n: i64) -> Value {
    json!({"city": city, "n": n, "at": "2026-11-25T12:00:00Z"})
}

#[tokio::test(flavor = "multi_thread")]
async fn values_are_found_by_their_fields_and_shown_as_json() {
    let fake = Fake::new(1, "");
    let avro = parsed(SchemaType::Avro, AVRO);
    let protobuf = parsed(SchemaType::Protobuf, PROTOBUF);
    let (document, text) = (parsed(SchemaType::Json, "{}"), parsed(SchemaType::Avro, "\"string\""));
    for (id, schema) in [(1, &avro), (2, &protobuf), (3, &document), (4, &text)] {
        register(&fake, id, schema);
    }
    fake.add_bytes("a", &frame(1, &avro.encode(&order("Oslo", 5)).unwrap()));
    fake.add_bytes("b", &frame(2, &protobuf.encode(&json!({"city": "Oslo", "n": 7})).unwrap()));
    fake.add_bytes("c", &frame(3, br#"{"city": "Ulm", "n": 9, "id": 18446744073709551616}"#));
    fake.add_bytes("d", &frame(4, &text.encode(&json!("a letter from Oslo")).unwrap()));
    // These only look schema-encoded.
    fake.add_bytes("e", &frame(1, b"Oslo"));
    fake.add_bytes("f", b"\0\0\0");
    let node = Node::start(&fake);
    assert_eq!(node.find("city:oslo").await, [(0, 0), (0, 1)]);
    assert_eq!(node.find("n:>5").await, [(0, 1), (0, 2)]);
    assert_eq!(node.find("at:[2026-11-25 TO 2026-11-25]").await, [(0, 0)]);
    assert_eq!(node.find("letter").await, [(0, 3)]);
    assert_eq!(node.find("key:e OR key:f").await, [(0, 4), (0, 5)]);
    let hits = node.run_search(query("key:a OR key:d")).await.hits;
    let shown: Vec<_> = hits.iter().map(|hit| (&hit.record.value, hit.record.not_text.len())).collect();
    let at = json!({"city": "Oslo", "n": 5, "at": hits[1].record.value["at"]});
    assert_eq!(shown, [(&json!("a letter from Oslo"), 0), (&at, 0)]);
    let ulm = node.run_search(query("city:ulm")).await.hits[0].record.value.to_string();
    assert_eq!(ulm, r#"{"city":"Ulm","n":9,"id":18446744073709551616}"#);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_schema_neither_blocks_indexing_nor_loses_records() {
    let fake = Fake::new(1, "");
    let avro = parsed(SchemaType::Avro, AVRO);
    // The registry does not respond at all.
    *fake.schemas.lock() = None;
    for n in 0..50 {
        let value = avro.encode(&order("Oslo", n)).unwrap();
        fake.add_bytes(&format!("k{n}"), &frame(if n % 2 == 0 { 7 } else { 8 }, &value));
        fake.add(0, None, Some(&json!({"city": "Rome", "n": n}).to_string()), n);
    }
    let node = Node::start(&fake);
    assert_eq!(node.find("key:k1").await, [(0, 2)]);
    assert_eq!(node.find("city:rome").await.len(), 50);
    assert_eq!(node.find("city:oslo").await, []);
    // Pending reindexing survives a restart.
    let node = node.restart();
    register(&fake, 7, &avro);
    let oslo = SearchRequest { limit: Some(0), ..query("city:oslo") };
    assert_eq!(node.until(&oslo, |response| response.count >= 25).await.count, 25);
    assert_eq!(node.find("").await.len(), 100, "each record is indexed once");
    register(&fake, 8, &avro);
    assert_eq!(node.until(&oslo, |response| response.count >= 50).await.count, 50);
    assert_eq!(node.find("").await.len(), 100, "each record is indexed once");
    assert_eq!(node.find("city:oslo n:[10 TO 11]").await, [(0, 20), (0, 22)]);
    // Nothing is left to reindex.
    let engine = node.search.engine.as_ref().unwrap();
    let known = engine.shared.topic(&fake.id()).unwrap().snapshot.unwrap();
    assert!(known.state.noted.is_empty(), "{:?}", known.state.noted);
    assert_eq!(engine.shared.counters.skipped.load(Ordering::Relaxed), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn records_above_the_high_watermark_are_reindexed_later() {
    let fake = Fake::new(1, "");
    let avro = parsed(SchemaType::Avro, AVRO);
    for n in 0..20 {
        fake.add_bytes(&format!("k{n}"), &frame(7, &avro.encode(&order("Oslo", n)).unwrap()));
    }
    let node = Node::start(&fake);
    assert_eq!(node.find("key:k1").await, [(0, 1)]);
    node.search.stop();
    // The schema is available at the next startup, which begins without a leader.
    register(&fake, 7, &avro);
    fake.know_committed(0, Some(0));
    let node = Node::start_in(&fake, node.dir.clone());
    tokio::time::sleep(Duration::from_millis(500)).await;
    fake.know_committed(0, None);
    let oslo = SearchRequest { limit: Some(0), ..query("city:oslo") };
    assert_eq!(node.until(&oslo, |response| response.count == 20).await.count, 20);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schema_may_be_named_in_a_header() {
    let fake = Fake::new(1, "");
    let protobuf = parsed(SchemaType::Protobuf, PROTOBUF);
    let value = protobuf.encode(&json!({"city": "Oslo", "n": 7})).unwrap();
    // The message indexes follow the GUID instead of preceding the value.
    let (place, message) = value.split_at(1);
    assert_eq!(place, [0]);
    let header = [&[1][..], &[9; 16], place].concat();
    let headers = [(RecordPart::Value.schema_header().as_bytes(), Some(&header[..]))];
    fake.add_bytes_with("a", message, &headers);
    let node = Node::start(&fake);
    assert_eq!(node.find("key:a").await, [(0, 0)]);
    // The record waits for its schema, even across a restart.
    let node = node.restart();
    register_as(&fake, SchemaName::Guid([9; 16].into()), &protobuf);
    assert_eq!(node.until(&query("city:oslo"), |response| response.count == 1).await.count, 1);
    assert_eq!(node.run_search(query("n:7")).await.hits[0].record.value, json!({"city": "Oslo", "n": 7}));
}
