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

const WEATHER: &str = r#"syntax = "proto3"; import "google/protobuf/struct.proto";
    message Weather { sint32 temp_min = 1; string sky_text = 2; repeated Site near_sites = 3;
        map<string, Site> by_name = 4; int32 wind_speed = 5 [json_name = "wind"]; google.protobuf.Struct raw_data = 6; }
    message Site { string zip_code = 1; }"#;

/// Returns a topic with two Protobuf values.
fn with_weather() -> Arc<Fake> {
    let (fake, weather) = (Fake::new(1, ""), parsed(SchemaType::Protobuf, WEATHER));
    register(&fake, 1, &weather);
    let cold = json!({"temp_min": -3, "sky_text": "light snow", "near_sites": [{"zip_code": "n1"}], "wind": 9,
        "by_name": {"old_town": {"zip_code": "o1"}}, "raw_data": {"dew_point": 1}});
    for value in [cold, json!({"temp_min": 4, "sky_text": "sun"})] {
        fake.add_bytes("k", &frame(1, &weather.encode(&value).unwrap()));
    }
    fake
}

#[tokio::test(flavor = "multi_thread")]
async fn protobuf_fields_are_found_by_both_names() {
    let node = Node::start(&with_weather());
    for text in [
        "temp_min:<0",
        "tempMin:<0",
        "value.temp_min:\\-3",
        "-temp_min:4",
        "near_sites.zip_code:n1",
        "nearSites.zip_code:n*",
        "near_sites:*",
        "by_name.old_town.zip_code:o1",
        "raw_data.dew_point:1",
        "wind_speed:9",
        "sky_text:*now",
    ] {
        assert_eq!(node.find(text).await, [(0, 0)], "{text}");
    }
    // The keys of maps and structs are data.
    assert_eq!(node.find("by_name.oldTown.zip_code:o1 OR raw_data.dewPoint:1").await, []);
    let request =
        SearchRequest { terms: vec!["temp_min".to_owned()], highlight: true, ..query("sky_text:snow") };
    let found = node.run_search(request).await;
    assert_eq!(found.terms["temp_min"].values[0].value, -3);
    assert_eq!(found.hits[0].highlights["skyText"], ["light <em>snow</em>"]);

    let coldest = json!({"coldest": {"min": {"field": "temp_min"}}});
    let body = json!({"query": {"match": {"sky_text": "snow"}}, "highlight": {"fields": {"*": {}}}, "aggs": {
        "sites": {"terms": {"field": "near_sites.zip_code.keyword"}, "aggs": coldest},
        "windy": {"filter": {"term": {"wind_speed": 9}}, "aggs": coldest}}});
    let found = node.search.es_search("logs", &body, &json!({})).await.map_err(|it| it.reason).unwrap();
    assert_eq!(found["hits"]["hits"][0]["highlight"]["skyText"][0], "light <em>snow</em>");
    for bucket in [&found["aggregations"]["sites"]["buckets"][0], &found["aggregations"]["windy"]] {
        assert_eq!(bucket["coldest"]["value"].as_f64(), Some(-3.0), "{found}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_declared_name_also_finds_plain_json_with_that_name() {
    let fake = with_weather();
    fake.add_bytes("k", br#"{"temp_min": -8}"#);
    let node = Node::start(&fake);
    assert_eq!(node.find("temp_min:<0").await, [(0, 0), (0, 2)]);
    assert_eq!(node.find("tempMin:<0").await, [(0, 0)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_declared_name_is_exact_in_an_index_with_too_many_fields() {
    let fake = with_weather();
    let wide = Value::from_iter((0..300).map(|at| (format!("f{at}"), "sun")));
    fake.add_bytes("k", wide.to_string().as_bytes());
    let node = Node::start(&fake);
    assert_eq!(node.find("").await.len(), 3);
    assert_eq!(node.find("sky_text:sun").await, [(0, 1)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn other_formats_have_only_their_own_names() {
    let fake = Fake::new(1, "");
    let avro = r#"{"type": "record", "name": "O", "fields": [{"name": "order_id", "type": "long"}]}"#;
    let avro = parsed(SchemaType::Avro, avro);
    register(&fake, 1, &avro);
    fake.add_bytes("a", &frame(1, &avro.encode(&json!({"order_id": 7})).unwrap()));
    fake.add_bytes("b", br#"{"order_id": 7}"#);
    fake.add_bytes("c", br#"{"orderId": 7}"#);
    let node = Node::start(&fake);
    assert_eq!(node.find("order_id:7").await, [(0, 0), (0, 1)]);
    assert_eq!(node.find("orderId:7").await, [(0, 2)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_registry_a_declared_name_gives_a_partial_result() {
    let fake = with_weather();
    let node = Node::start(&fake);
    assert_eq!(node.find("temp_min:<0").await, [(0, 0)]);
    *fake.schemas.lock() = None;
    assert!(!node.run_search(query("tempMin:<0")).await.partial);
    let found = node.run_search(query("temp_min:<0")).await;
    assert!(found.partial && found.problems[0].contains("declared Protobuf names"), "{found:?}");
}
