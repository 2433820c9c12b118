//! Fields are searched by their logical type, with every digit.

use std::cmp::Ordering;

use chronik_base::SchemaName;
use chronik_schemas::{ParsedSchema, SchemaType, frame};

use super::*;

/// Starts a node with records of an Avro schema that has these fields.
fn with_avro(fields: &str, values: &[Value]) -> Node {
    let text = format!(r#"{{"type": "record", "name": "R", "fields": [{fields}]}}"#);
    let schema = Arc::new(ParsedSchema::parse(SchemaType::Avro, &text, &[]).unwrap());
    let fake = Fake::new(1, "");
    for value in values {
        fake.add_bytes("k", &frame(1, &schema.encode(value).unwrap()));
    }
    fake.schemas.lock().get_or_insert_default().insert(SchemaName::Id(1), schema);
    Node::start(&fake)
}

async fn check(node: &Node, cases: &[(&str, &[i64])]) {
    for (q, expected) in cases {
        let offsets: Vec<i64> = node.find(q).await.into_iter().map(|(_, offset)| offset).collect();
        assert_eq!(offsets, *expected, "{q}");
    }
}

async fn es(node: &Node, body: &str) -> Value {
    let found = node.search.es_search("logs", &serde_json::from_str(body).unwrap(), &json!({})).await;
    found.unwrap_or_else(|rejection| panic!("{body}: {}", rejection.reason))
}

async fn counts(node: &Node, field: &str) -> (Vec<(String, u64)>, Vec<String>) {
    let response = node.run_search(SearchRequest { terms: vec![field.to_owned()], ..query("") }).await;
    let mut counts: Vec<_> =
        response.terms[field].values.iter().map(|bucket| (bucket.value.to_string(), bucket.count)).collect();
    counts.sort();
    (counts, response.problem_codes)
}

#[tokio::test(flavor = "multi_thread")]
async fn decimals_compare_as_numbers() {
    let price = r#"{"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 40, "scale": 2}}"#;
    let prices = ["9.00", "60.00", "100.00", "1234567890123456.78", "1234567890123456.79", "-0.50"];
    let node = with_avro(price, &prices.map(|price| json!({"price": price})));
    check(
        &node,
        &[
            ("price:>50", &[1, 2, 3, 4]),
            ("price:60", &[1]),
            ("price:60.00", &[1]),
            ("60.0", &[1]),
            ("price:60.0*", &[1]),
            ("price:[-0.5 TO 9]", &[0, 5]),
            ("price:1234567890123456.78", &[3]),
            ("price:>1234567890123456.78", &[4]),
            ("price:1234567890123456.8", &[]),
        ],
    )
    .await;
    let hit = &node.run_search(query("price:1234567890123456.79")).await.hits[0];
    assert_eq!(serde_json::to_value(hit).unwrap()["value"], json!({"price": "1234567890123456.79"}));
    let body = r#"{"query": {"range": {"price": {"gte": 9.00, "lt": 1234567890123456.78}}}, "sort": {"@timestamp": "asc"},
        "aggs": {"sum": {"sum": {"field": "price"}}, "top": {"terms": {"field": "price", "order": {"_key": "desc"}}}}}"#;
    let found = es(&node, body).await;
    assert_eq!(found["hits"]["hits"][0]["_source"]["price"], "9.00");
    assert_eq!(found["aggregations"]["sum"]["value"].as_f64(), Some(169.0));
    let keys: Vec<_> = (0..3).map(|at| found["aggregations"]["top"]["buckets"][at]["key"].as_i64()).collect();
    assert_eq!(keys, [Some(100), Some(60), Some(9)]);
    assert_eq!(counts(&node, "price").await.1, ["numbers_rounded"]);
}

/// The column of a field has one type per segment, so each set of numbers is tested alone.
#[tokio::test(flavor = "multi_thread")]
async fn every_comparison_of_numbers_is_exact() {
    let ascending = [
        "-1e400",
        "-9223372036854775809",
        "-9223372036854775808",
        "-1.5",
        "-1e-400",
        "0",
        "0.1",
        "0.10000000000000001",
        "9007199254740992",
        "9007199254740993",
        "9007199254740993.5",
        "9223372036854775807",
        "9223372036854775808",
        "18446744073709551614",
        "18446744073709551615",
        "18446744073709551616",
        "12345678901234567890123",
        "12345678901234567890124",
        "1e400",
        "2e400",
    ];
    let sets: [fn(&str) -> bool; 3] =
        [|_| true, |text| text.parse::<i64>().is_ok(), |text| text.parse::<u64>().is_ok()];
    for (set, is_indexed) in sets.into_iter().enumerate() {
        let fake = Fake::new(1, "");
        let ranks: Vec<usize> = (0..ascending.len()).filter(|rank| is_indexed(ascending[*rank])).collect();
        for rank in &ranks {
            fake.add(0, None, Some(&format!(r#"{{"n":{}}}"#, ascending[*rank])), 1);
        }
        let node = Node::start(&fake);
        for (bound, text) in ascending.iter().enumerate() {
            for operator in ["", ">", ">=", "<", "<="] {
                let holds = |rank: &usize| match rank.cmp(&bound) {
                    Ordering::Less => operator.contains('<'),
                    Ordering::Equal => operator.len() != 1,
                    Ordering::Greater => operator.contains('>'),
                };
                let expected: Vec<i64> =
                    (0..).zip(&ranks).filter(|(_, rank)| holds(rank)).map(|(offset, _)| offset).collect();
                check(&node, &[(&format!("n:{operator}{text}"), &expected)]).await;
            }
        }
        let (values, codes) = counts(&node, "n").await;
        if set == 0 {
            assert_eq!(codes, ["numbers_rounded"]);
            let found = es(&node, r#"{"query": {"term": {"n": 12345678901234567890123}}}"#).await;
            assert_eq!(found["hits"]["total"]["value"], 1);
            assert_eq!(found["hits"]["hits"][0]["_source"]["n"].to_string(), "12345678901234567890123");
        } else {
            let mut expected: Vec<_> = ranks.iter().map(|rank| (ascending[*rank].to_owned(), 1)).collect();
            expected.sort();
            assert_eq!((values, codes), (expected, Vec::new()));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_number_has_one_bucket_in_all_segments() {
    let fake = Fake::new(1, "");
    fake.add(0, None, Some(r#"{"n": 60.00}"#), 1);
    let node = Node::start(&fake);
    node.find("").await;
    fake.add_batch(0, None, &[r#"{"n": 60}"#.to_owned(), r#"{"n": 0.50}"#.to_owned()], 2);
    assert_eq!(counts(&node, "n").await, (vec![("0.5".to_owned(), 1), ("60".to_owned(), 2)], Vec::new()));
    let body = r#"{"aggs": {"a": {"avg": {"field": "none", "missing": 1.50}},
        "b": {"percentiles": {"field": "n", "percents": [50.00, 9.9e1]}},
        "c": {"extended_stats": {"field": "n", "sigma": 2.50}},
        "d": {"terms": {"field": "none", "missing": 1e3}},
        "e": {"histogram": {"field": "n", "interval": 0.50e22}},
        "f": {"range": {"field": "n", "ranges": [{"from": 1e-7, "to": 1.50}]}}}}"#;
    let found = &es(&node, body).await["aggregations"];
    assert_eq!((found["a"]["value"].as_f64(), &found["d"]["buckets"][0]["key"]), (Some(1.5), &json!(1000)));
    assert_eq!(
        (&found["e"]["buckets"][0]["doc_count"], &found["f"]["buckets"][0]["doc_count"]),
        (&json!(3), &json!(1))
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn dates_and_timestamps_compare_as_times() {
    let fields = r#"{"name": "day", "type": {"type": "int", "logicalType": "date"}},
        {"name": "at", "type": {"type": "long", "logicalType": "timestamp-micros"}},
        {"name": "local", "type": {"type": "long", "logicalType": "local-timestamp-millis"}}"#;
    let rows = [
        ("2020-01-31", "2020-01-31T12:00:00.000100Z", "2020-01-31T12:00:00"),
        ("2020-02-01", "2020-01-31T12:00:00.000500Z", "2020-01-31T12:00:00.5"),
        ("9999-12-31", "9999-12-31T23:59:59Z", "0001-01-01T00:00:00"),
    ];
    let node = with_avro(fields, &rows.map(|(day, at, local)| json!({"day": day, "at": at, "local": local})));
    check(
        &node,
        &[
            ("day:2020-01-31", &[0]),
            ("day:2020-02*", &[1]),
            ("day:<=2020-01", &[0]),
            ("day:<now", &[0, 1]),
            ("day:>now", &[2]),
            ("day:9999-12-31", &[2]),
            ("at:>2020-01-31T12:00:00.000100Z", &[1, 2]),
            ("at:2020-01-31T12:00:00.000500Z", &[1]),
            ("at:<9999-12-31", &[0, 1]),
            ("at:<=9999", &[0, 1, 2]),
            ("at:>1580472001000", &[2]),
            ("local:[2020-01-31 TO 2020-01-31]", &[0, 1]),
            ("local:<1900", &[2]),
        ],
    )
    .await;
    let body = r#"{"aggs": {"first": {"min": {"field": "day"}}}}"#;
    assert_eq!(es(&node, body).await["aggregations"]["first"]["value_as_string"], "2020-01-31T00:00:00.000Z");

    // Without a schema, a day is still counted as its text.
    let fake = Fake::new(1, "");
    fake.add(0, None, Some(r#"{"day": "2020-01-31"}"#), 1);
    let node = Node::start(&fake);
    check(&node, &[("day:[2020-01 TO now]", &[0]), ("day:>now", &[])]).await;
    assert_eq!(counts(&node, "day").await.0, [("\"2020-01-31\"".to_owned(), 1)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn unions_are_found_with_and_without_their_branch_name() {
    let fields = r#"{"name": "id", "type": ["int", "long"]}, {"name": "x", "type": "double"},
        {"name": "event", "type": [{"type": "record", "name": "a.Paid", "fields": [{"name": "n", "type": "int"}]},
                                   {"type": "record", "name": "a.Sent", "fields": [{"name": "n", "type": "int"}]}]}"#;
    let values = [
        json!({"id": {"long": 5}, "x": "NaN", "event": {"a.Sent": {"n": 1}}}),
        json!({"id": {"long": 9_007_199_254_740_993_i64}, "x": "Infinity", "event": {"a.Paid": {"n": 2}}}),
        json!({"id": {"int": 5}, "x": "-Infinity", "event": {"a.Sent": {"n": 3}}}),
    ];
    let node = with_avro(fields, &values);
    check(
        &node,
        &[
            ("id:5", &[0, 2]),
            ("id.long:5", &[0]),
            ("id:>9007199254740992", &[1]),
            ("event.n:>1", &[1, 2]),
            ("event.a.Sent.n:>1", &[2]),
            ("x:>-5", &[1]),
            ("x:<-5", &[2]),
            ("x:NaN", &[0]),
        ],
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bare_word_is_found_in_fields_keys_and_headers() {
    let fake = Fake::new(1, "");
    let id = Arc::new(ParsedSchema::parse(SchemaType::Avro, "\"long\"", &[]).unwrap());
    fake.add(0, None, Some(r#"{"id": 4711, "status": "SHIPPED"}"#), 1);
    fake.add(0, Some("Order-4711"), Some(r#"{"id": 47110}"#), 1);
    fake.add(0, None, Some(r#"{"ref": "eu/ORD-4711", "price": 4711.5}"#), 1);
    fake.add_with(0, None, None, 1, &[(b"order", Some(b"4711"))]);
    fake.add_raw(0, Some(&frame(1, &id.encode(&json!(4711)).unwrap())), None, 1, &[]);
    fake.add(0, None, Some(r#"{"price": 0.4711, "tags": ["a b", "c d"]}"#), 1);
    // The key's schema becomes available only after the record is indexed.
    *fake.schemas.lock() = None;
    let node = Node::start(&fake);
    check(&node, &[("4711", &[0, 1, 2, 3])]).await;
    fake.schemas.lock().get_or_insert_default().insert(SchemaName::Id(1), id);
    node.until(&query("key:4711"), |response| response.count == 1).await;
    check(
        &node,
        &[
            ("4711", &[0, 1, 2, 3, 4]),
            ("shipped", &[0]),
            ("ord-4711", &[2]),
            ("id:4711*", &[0, 1]),
            ("key:4711", &[4]),
            ("ref:4711", &[]),
            ("\"b c\"~100", &[]),
        ],
    )
    .await;
}
