//! Compares the matcher with the index, on random records and queries. A failure names its seed.

use chronik_base::{Random, SchemaName};
use chronik_records::{Batches, RecordPart};
use chronik_schemas::{ParsedSchema, SchemaType, frame};

use super::model::seeds;
use super::*;
use crate::FieldNames;
use crate::{Coverage, LocateRequest, RecordMatcher, SearchHost, TypedParts, searchable_value};

const AVRO: &str = r#"{"type": "record", "name": "R", "fields": [{"name": "a", "type": ["null", "int", "long", "string"]},
    {"name": "b", "type": {"type": "bytes", "logicalType": "decimal", "precision": 30, "scale": 2}},
    {"name": "c", "type": {"type": "int", "logicalType": "date"}}]}"#;
const SCHEMAS: [&str; 3] = ["", "a:keyword,b:text,c:date,o.a:long", "a:double,b:boolean,c:none"];
const NAMES: [&str; 7] = ["a", "b", "c", "o", "o.a", "", "x\\y"];
const TARGETS: [&str; 12] =
    ["", "", "", "a:", "b:", "c:", "o:", "o.a:", "a.long:", "key:", "value:", "headers.a:"];
const NUMBERS: [&str; 22] = [
    "0",
    "-0.0",
    "1",
    "-1.5",
    "60",
    "60.00",
    "6e1",
    "4711",
    "47110",
    "0.1",
    "0.10000000000000001",
    "9007199254740992",
    "9007199254740993",
    "9223372036854775807",
    "9223372036854775808",
    "18446744073709551615",
    "18446744073709551616",
    "-9223372036854775809",
    "1e400",
    "-1e400",
    "1e-400",
    "1797552000000",
];
const TIMES: [&str; 9] = [
    "2026",
    "2026-12",
    "2026-12-18",
    "2026-12-18T00:00:00Z",
    "2026-12-18T00:00:00.0005Z",
    "2026-12-18T06:30:00",
    "2026-12-19T01:00:00+02:00",
    "9999-12-31",
    "0001-01-01T00:00:00Z",
];
const WORDS: [&str; 16] = [
    "disk",
    "DISK",
    "dsik",
    "full",
    "by",
    "a",
    "order-4711",
    "Order",
    "ΟΔΟΣ",
    "οδος",
    "İ",
    "true",
    "NaN",
    "-Infinity",
    "--",
    "",
];

fn text(random: &mut Random) -> String {
    match random.index(12) {
        0 | 1 => random.pick(&NUMBERS).to_owned(),
        2 | 3 => random.pick(&TIMES).to_owned(),
        4..=7 => random.pick(&WORDS).to_owned(),
        8 => format!("disk {} full", "x".repeat(random.pick(&[60, 255, 256, 600]))),
        _ => {
            let count = random.pick(&[2, 3, 3, 4, 12]);
            (0..count).map(|_| WORDS[random.index(7)]).collect::<Vec<_>>().join(" ")
        }
    }
}

fn json_text(random: &mut Random, depth: usize) -> String {
    match random.index(if depth > 2 { 8 } else { 11 }) {
        0..=2 => random.pick(&NUMBERS).to_owned(),
        3..=6 => json!(text(random)).to_string(),
        7 => random.pick(&["true", "false", "null"]).to_owned(),
        8 | 9 => format!("[{},{}]", json_text(random, depth + 1), json_text(random, depth + 1)),
        _ => object(random, depth + 1),
    }
}

fn object(random: &mut Random, depth: usize) -> String {
    let count = random.index(5);
    let entries = (0..count).map(|_| format!("{}:{}", json!(random.pick(&NAMES)), json_text(random, depth)));
    format!("{{{}}}", entries.collect::<Vec<_>>().join(","))
}

fn bytes(random: &mut Random, avro: &ParsedSchema, objects: usize) -> Option<Vec<u8>> {
    Some(match random.index(6 + objects) {
        0 => return None,
        1 => vec![0xff, b'a'],
        2..=4 => text(random).into_bytes(),
        5 => {
            let a = [json!(null), json!({"long": 4711}), json!({"int": 60}), json!("disk")];
            let value = json!({
                "a": a[random.index(4)],
                "b": random.pick(&["60.00", "0.10", "-1.50", "9007199254740993.00"]),
                "c": random.pick(&["2026-12-18", "9999-12-31"]),
            });
            frame(1, &avro.encode(&value).unwrap())
        }
        _ => object(random, 0).into_bytes(),
    })
}

fn clause(random: &mut Random, depth: usize) -> String {
    let target = random.pick(&TARGETS);
    let escaped = |text: &str| text.chars().flat_map(|letter| ['\\', letter]).collect::<String>();
    let (one, other) = match random.index(3) {
        0 => (json!(text(random)), json!(text(random))),
        1 => (json!(random.pick(&NUMBERS)), json!(random.pick(&NUMBERS))),
        _ => (json!(random.pick(&TIMES)), json!(random.pick(&TIMES))),
    };
    let field = random.pick(&["a:", "b:", "c:", "o.a:", "key:", "headers.a:"]);
    match random.index(if depth > 1 { 13 } else { 17 }) {
        0..=2 => format!("{target}{one}"),
        3 => format!("{target}{}", json!(text(random))),
        4 => {
            let count = 2 + random.index(3);
            let words: Vec<_> = (0..count).map(|_| WORDS[random.index(7)]).collect();
            format!("{target}\"{}\"~{}", words.join(" "), random.pick(&[1, 2, 3, 100]))
        }
        5 => {
            let start: String = text(random).chars().take(1 + random.index(6)).collect();
            let (before, after) = random.pick(&[("", "*"), ("", "*"), ("*", "*"), ("*", "")]);
            format!("{target}{before}{}{after}", escaped(&start))
        }
        6 => format!("{target}{}~{}", escaped(WORDS[random.index(15)]), 1 + random.index(2)),
        7 | 8 => format!("{field}{}{one}", random.pick(&[">", ">=", "<", "<="])),
        9 | 10 => format!("{field}{}{one} TO {other}{}", random.pick(&["[", "{"]), random.pick(&["]", "}"])),
        11 => format!("{target}*"),
        12 => random
            .pick(&["partition:1", "offset:{3 TO 20]", "timestamp:>2026-12-18T01", "timestamp:2026-12-18T02"])
            .to_owned(),
        13 => format!("({} OR {})", clause(random, depth + 1), clause(random, depth + 1)),
        14 => format!("({} {})", clause(random, depth + 1), clause(random, depth + 1)),
        15 => format!("({} -{})", clause(random, depth + 1), clause(random, depth + 1)),
        _ => format!("(NOT {})", clause(random, depth + 1)),
    }
}

/// Returns the partitions and offsets of the records that the matcher accepts.
fn scan(fake: &Fake, avro: &ParsedSchema, matcher: &RecordMatcher) -> Vec<(i32, i64)> {
    let mut found = Vec::new();
    for partition in 0..2 {
        let read = fake.read(&fake.id(), partition, 0, usize::MAX).unwrap();
        for batch in Batches::new(&read.bytes).flatten() {
            for record in batch.records(usize::MAX).unwrap().iter().flatten() {
                let decode = |part| searchable_value(avro, &record.written_by(part)?.bytes);
                let (key, value) = (decode(RecordPart::Key), decode(RecordPart::Value));
                let decoded = TypedParts { key: key.as_ref(), value: value.as_ref() };
                if matcher.evaluate(partition, &record, decoded).is_match {
                    found.push((partition, record.offset));
                }
            }
        }
    }
    found
}

#[tokio::test(flavor = "multi_thread")]
async fn the_matcher_agrees_with_the_index() {
    let avro = Arc::new(ParsedSchema::parse(SchemaType::Avro, AVRO, &[]).unwrap());
    for seed in seeds().take(3) {
        let mut random = Random::new(seed);
        let fake = Fake::new(2, SCHEMAS[seed as usize % SCHEMAS.len()]);
        fake.schemas.lock().get_or_insert_default().insert(SchemaName::Id(1), avro.clone());
        for index in 0..120 {
            let (key, value) = (bytes(&mut random, &avro, 0), bytes(&mut random, &avro, 20));
            let header = text(&mut random);
            let headers = [(&b"a"[..], Some(header.as_bytes()))];
            let timestamp = 1_797_552_000_000 + index % 5 * 3_600_000;
            fake.add_raw(
                index as i32 % 2,
                key.as_deref(),
                value.as_deref(),
                timestamp,
                &headers[..random.index(2)],
            );
        }
        let node = Node::start(&fake);
        node.run_search(query("")).await;
        let mut selective = 0;
        for _ in 0..400 {
            let query = clause(&mut random, 0);
            let matcher = node
                .search
                .matcher("logs", &query, &FieldNames::default())
                .unwrap_or_else(|error| panic!("{query}: {error:?}"));
            let request = LocateRequest { query, limit: 1000, ..LocateRequest::default() };
            let located = node.search.positions("logs", &request).await.unwrap();
            if matches!(located.coverage[&0], Coverage::Unavailable(_)) {
                assert!(request.query.len() > 255, "seed {seed}: {}", request.query);
                continue;
            }
            let mut indexed: Vec<_> = located.positions.iter().map(|at| (at.partition, at.offset)).collect();
            indexed.sort_unstable();
            assert_eq!(scan(&fake, &avro, &matcher), indexed, "seed {seed}: {}", request.query);
            selective += usize::from((1..120).contains(&indexed.len()));
        }
        assert!(selective > 150, "seed {seed}: only {selective} queries had both hits and misses");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_matcher_rejects_what_the_index_rejects() {
    let node = Node::start(&with_sample());
    node.find("").await;
    let long = format!("n:>1.{}", "1".repeat(1000));
    for text in ["level:(a OR", "offset:x", "timestamp:>soon", "partition:1*", "value:[1 TO 2]", &long] {
        let error = node.search.matcher("logs", text, &FieldNames::default()).unwrap_err();
        assert_eq!(error.body().code, "bad_query", "{text}");
        assert_eq!(node.search.search("logs", query(text)).await.unwrap_err(), error, "{text}");
    }
    assert!(RecordMatcher::new(&format!("\"{}\"", "a ".repeat(257)), "", &FieldNames::default()).is_err());
    assert!(RecordMatcher::new(" * ", "", &FieldNames::default()).unwrap().matches_all());
    assert!(!RecordMatcher::new("a", "", &FieldNames::default()).unwrap().matches_all());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scan_finds_what_is_beyond_the_limits_of_the_index() {
    let avro = ParsedSchema::parse(SchemaType::Avro, AVRO, &[]).unwrap();
    let (fake, token, name, key) =
        (Fake::new(2, "id:keyword"), "t".repeat(300), "n".repeat(300), "k".repeat(600));
    let nested = |levels| format!("{}\"deep\"{}", "{\"a\":".repeat(levels), "}".repeat(levels));
    let values = [
        json!({"tok": token}).to_string(),
        json!({"tok": format!("{token}u")}).to_string(),
        nested(12),
        json!({"line": "-".repeat(100), "grid": [[7]], "id": "i-".repeat(150), "o": {&name: 1}}).to_string(),
    ];
    for (index, value) in values.iter().enumerate() {
        fake.add(0, Some(&format!("{key}{index}")), Some(value), 1);
    }
    let node = Node::start(&fake);
    node.find("").await;
    let scanned = |text: &str| -> Vec<i64> {
        scan(&fake, &avro, &node.search.matcher("logs", text, &FieldNames::default()).unwrap())
            .into_iter()
            .map(|at| at.1)
            .collect()
    };
    let locate = async |text: &str| {
        let request = LocateRequest { query: text.to_owned(), limit: 10, ..LocateRequest::default() };
        node.search.positions("logs", &request).await.unwrap()
    };
    let deep = ["a"; 12].join(".");
    for (text, offsets) in [
        ("tok:*", &[0, 1][..]),
        ("tok:ttt*", &[0, 1]),
        (&format!("tok:{}", &token[..255]), &[]),
        ("a.a:*", &[2]),
        (&format!("{deep}:*"), &[2]),
        ("line:* grid:7 id:i-i* o:*", &[3]),
    ] {
        assert_eq!(scanned(text), offsets, "{text}");
        let located = locate(text).await;
        assert!(
            matches!(located.coverage[&0], Coverage::Indexed { .. }) && located.warnings.is_empty(),
            "{text}"
        );
        assert_eq!(located.positions.iter().map(|at| at.offset).collect::<Vec<_>>(), offsets, "{text}");
    }
    for (text, offset) in [
        (format!("tok:{token}"), 0),
        (format!("{token}u*"), 1),
        (format!("{deep}:deep"), 2),
        (format!("key:{key}2"), 2),
        (format!("id:{}", "i-".repeat(150)), 3),
        (format!("o.{name}:1"), 3),
    ] {
        assert_eq!(scanned(&text), [offset], "{text}");
        assert!(matches!(locate(&text).await.coverage[&0], Coverage::Unavailable(_)), "{text}");
        let response = node.run_search(query(&text)).await;
        assert_eq!(response.problem_codes, ["field_not_indexed"], "{text}");
        assert!(response.hits.iter().any(|hit| hit.record.offset == offset), "{text}");
    }

    let mut headers = vec![(&b"h"[..], Some(&b"x"[..])); 12_000];
    headers.push((b"last", Some(b"x")));
    fake.add_with(0, None, None, 1, &headers);
    node.until(&query(""), |response| response.count == 5).await;
    assert_eq!(scanned("headers.last:*"), [4]);
    assert!(locate("headers.last:*").await.warnings[0].contains("only the beginning"));

    fake.add(1, None, Some(&nested(200)), 1);
    let read = fake.read(&fake.id(), 1, 0, usize::MAX).unwrap();
    let records = Batches::new(&read.bytes).flatten().next().unwrap().records(usize::MAX).unwrap();
    let record = records.iter().flatten().next().unwrap();
    for (text, is_match) in [("a:*", false), ("deep", true)] {
        let result = RecordMatcher::new(text, "", &FieldNames::default()).unwrap().evaluate(
            1,
            &record,
            TypedParts::default(),
        );
        assert_eq!((result.is_match, result.is_partial), (is_match, !is_match), "{text}");
    }
}
