//! Random Avro schemas: invariants, and a differential test against Apache Avro's Java library.

use std::io::Write as _;
use std::process::{Command, Stdio};

use chronik_schemas::{JsonForm, ParsedSchema, SchemaType};
use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use serde_json::{Value, json};

const PRIMITIVES: [&str; 8] = ["null", "boolean", "int", "long", "float", "double", "string", "bytes"];

/// Generates types that have no names yet.
fn types() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        6 => prop::sample::select(&PRIMITIVES[..]).prop_map(Value::from),
        1 => (1..5).prop_map(|size| json!({"type": "fixed", "size": size})),
        1 => prop::sample::subsequence(vec!["A", "B", "C"], 1..=3)
            .prop_map(|symbols| json!({"type": "enum", "default": symbols[0], "symbols": symbols})),
    ];
    leaf.prop_recursive(4, 24, 4, |inner| {
        let field = (inner.clone(), any::<bool>(), prop::sample::subsequence(vec!["old", "older"], 0..=2));
        let fields = prop::collection::vec(field, 0..4).prop_map(|fields| {
            let fields = fields.into_iter().enumerate().map(|(at, (of, default, aliases))| {
                let mut field =
                    json!({"name": format!("f{at}"), "type": of, "aliases": aliases, "x": [1.50, null]});
                if default && let Some(default) = default_of(&of) {
                    field["default"] = default;
                }
                field
            });
            json!({"type": "record", "fields": fields.collect::<Vec<_>>(), "doc": "\u{1f}\u{e9}"})
        });
        prop_oneof![
            1 => inner.clone().prop_map(|items| json!({"type": "array", "items": items})),
            1 => inner.clone().prop_map(|values| json!({"type": "map", "values": values})),
            2 => prop::collection::vec(inner, 1..4).prop_map(Value::Array),
            3 => fields,
        ]
    })
}

fn default_of(of: &Value) -> Option<Value> {
    Some(match of.as_str()? {
        "null" => Value::Null,
        "boolean" => json!(true),
        "int" | "long" => json!(-7),
        "float" | "double" => json!(1e-7),
        _ => json!("\u{ff}"),
    })
}

/// Names all types that need a name, and removes invalid union branches.
fn name(of: &mut Value, count: &mut usize) {
    match of {
        Value::Array(branches) => {
            let mut seen = Vec::new();
            branches.retain(|branch| {
                let tag = branch.get("type").unwrap_or(branch).clone();
                let named = matches!(tag.as_str(), Some("record" | "enum" | "fixed"));
                let good = !branch.is_array() && (named || !seen.contains(&tag));
                seen.push(tag);
                good
            });
            if branches.is_empty() {
                branches.push("null".into());
            }
            branches.iter_mut().for_each(|branch| name(branch, count));
        }
        Value::Object(object) => {
            if matches!(object["type"].as_str(), Some("record" | "enum" | "fixed")) {
                *count += 1;
                object.insert("name".to_owned(), format!("N{count}").into());
                if count.is_multiple_of(3) {
                    object.insert("namespace".to_owned(), "a.b".into());
                }
            }
            for inner in ["items", "values"] {
                object.get_mut(inner).into_iter().for_each(|inner| name(inner, count));
            }
            let fields = object.get_mut("fields").and_then(Value::as_array_mut);
            fields.into_iter().flatten().for_each(|field| name(&mut field["type"], count));
        }
        _ => {}
    }
}

/// Mutates a schema at the positions that `changes` selects.
fn change(of: &mut Value, changes: &mut impl Iterator<Item = u8>) {
    let number = changes.next().unwrap_or_default();
    match of {
        Value::String(_) if number < 40 => *of = PRIMITIVES[usize::from(number) % PRIMITIVES.len()].into(),
        Value::Array(branches) => {
            branches.truncate(if number < 40 { 1 } else { 9 });
            branches.iter_mut().for_each(|branch| change(branch, changes));
        }
        Value::Object(object) => {
            match object.get_mut("symbols") {
                Some(symbols) if number < 60 => *symbols = json!(["A", "D"]),
                _ => {}
            }
            match object.get_mut("size") {
                Some(size) if number < 60 => *size = 9.into(),
                _ => {}
            }
            if number > 240
                && let Some(name) = object.get_mut("name")
            {
                *name = format!("M{number}").into();
            }
            for inner in ["items", "values"] {
                object.get_mut(inner).into_iter().for_each(|inner| change(inner, changes));
            }
            if let Some(fields) = object.get_mut("fields").and_then(Value::as_array_mut) {
                if number < 80 {
                    fields.pop();
                }
                if number > 200
                    && let Some(field) = fields.first_mut()
                {
                    field["name"] = "old".into();
                }
                for field in fields {
                    if let Some(object) = field.as_object_mut() {
                        // The default may no longer match its type.
                        object.remove("default");
                    }
                    change(&mut field["type"], changes);
                }
            }
        }
        _ => {}
    }
    if let Some(object) = of.as_object_mut().filter(|object| object.contains_key("symbols")) {
        object.insert("default".to_owned(), "A".into());
        object["symbols"].as_array_mut().into_iter().for_each(|list| {
            if !list.contains(&json!("A")) {
                list.push("A".into());
            }
        });
    }
}

/// Generates a reader schema and a slightly different writer schema.
fn pairs() -> impl Strategy<Value = (String, String)> {
    (types(), prop::collection::vec(any::<u8>(), 40)).prop_map(|(mut reader, changes)| {
        name(&mut reader, &mut 0);
        let mut writer = reader.clone();
        change(&mut writer, &mut changes.into_iter());
        (reader.to_string(), writer.to_string())
    })
}

fn read(text: &str) -> Option<ParsedSchema> {
    ParsedSchema::parse(SchemaType::Avro, text, &[]).ok()
}

proptest! {
    #![proptest_config(Config { failure_persistence: None, ..Config::default() })]

    #[test]
    fn every_schema_reads_itself_and_keeps_its_text((text, _) in pairs()) {
        let schema = read(&text);
        prop_assert!(schema.is_some(), "{}", text);
        if let Some(schema) = schema {
            let again = read(schema.canonical()).map(|again| again.canonical().to_owned());
            prop_assert_eq!(again.as_deref(), Some(schema.canonical()));
            let normal = read(&schema.normalized()).map(|again| again.normalized());
            prop_assert_eq!(normal, Some(schema.normalized()));
            prop_assert!(schema.problems_reading(&schema).expect("within the limits").is_empty());
            let sample = schema.sample();
            prop_assert_eq!(schema.encode(&sample).and_then(|bytes| schema.decode(&bytes)), Ok(sample));
        }
    }
}

/// Spells floats as `serde_json` does, because numbers are compared by their text. Java writes `1.0E-4`.
fn respelled(json: Value) -> Value {
    match json {
        Value::Number(number) if number.is_f64() => number.as_f64().into(),
        Value::Array(list) => list.into_iter().map(respelled).collect(),
        Value::Object(map) => map.into_iter().map(|(name, value)| (name, respelled(value))).collect(),
        other => other,
    }
}

/// Compares with Apache Avro's Java library (1.12). `AVRO_JARS` is a directory with `avro` and its dependencies;
/// `AVRO_SEED` reproduces a run.
#[test]
#[ignore = "needs Java and Apache Avro's jars"]
fn apache_avro_gives_the_same_results() {
    let jars = std::env::var("AVRO_JARS").expect("AVRO_JARS must be a directory with Apache Avro's jars");
    let seed = std::env::var("AVRO_SEED").ok().and_then(|seed| seed.parse().ok());
    let seed = seed.unwrap_or_else(|| u64::from(std::process::id()));
    println!("AVRO_SEED={seed}");
    let mut bytes = [0; 32];
    bytes[..8].copy_from_slice(&seed.to_le_bytes());
    let random = TestRng::from_seed(RngAlgorithm::ChaCha, &bytes);
    let mut runner = TestRunner::new_with_rng(Config::default(), random);
    let cases: Vec<(String, String)> =
        (0..5000).map(|_| pairs().new_tree(&mut runner).expect("a pair of schemas").current()).collect();

    let mut java = Command::new("java");
    java.args([
        "-cp",
        &format!("{jars}/*"),
        concat!(env!("CARGO_MANIFEST_DIR"), "/tests/avro/Reference.java"),
    ]);
    let mut java = java.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("java");
    let mut input = java.stdin.take().expect("a pipe");
    let lines: String = cases.iter().map(|(reader, writer)| format!("{reader}\t{writer}\n")).collect();
    let writing = std::thread::spawn(move || input.write_all(lines.as_bytes()));
    let output = java.wait_with_output().expect("the output of Java");
    writing.join().expect("a thread").expect("a pipe that is read");
    let responses = String::from_utf8(output.stdout).expect("text");
    assert_eq!(responses.lines().count(), cases.len());

    let mut problems = 0;
    for ((reader, writer), response) in cases.iter().zip(responses.lines()) {
        let mut response = response.split('\t');
        let mut next = || response.next().unwrap_or_default();
        let (text, value, json) = (next(), next(), next());
        let schemas = read(reader).zip(read(writer));
        assert_eq!(schemas.is_none(), text == "refused", "{reader}\n{writer}");
        let Some((schema, old)) = schemas else { continue };
        assert_eq!(schema.canonical(), text);

        let bytes = (0..value.len() / 2).map(|at| u8::from_str_radix(&value[2 * at..2 * at + 2], 16));
        let bytes: Vec<u8> = bytes.collect::<Result<_, _>>().expect("digits");
        // Registry clients write top-level bytes without a length prefix.
        if text != "\"bytes\"" {
            let value = schema.decode(&bytes).expect(reader);
            let written = schema.encode(&value).expect(reader);
            assert_eq!(schema.decode(&written), Ok(value), "{reader}");
            // The library's JSON is the standard form. It writes nothing for a record without fields.
            if !json.is_empty() {
                let json = serde_json::from_str(json).expect(reader);
                // A top-level union value does not name its branch.
                if !text.starts_with('[') {
                    let written = schema.encode_as(JsonForm::Standard, &json);
                    assert_eq!(written.as_deref(), Ok(&*bytes), "{reader}");
                }
                assert_eq!(schema.decode_as(JsonForm::Standard, &bytes), Ok(respelled(json)), "{reader}");
            }
        }

        let found = schema.problems_reading(&old).expect("within the limits");
        let expected: Vec<&str> = response.collect();
        if expected == ["refused"] {
            // A reader field matches two writer fields.
            assert!(found[0].contains("matches multiple fields"), "{reader}\n{writer}\n{found:?}");
            continue;
        }
        assert_eq!(found.len(), expected.len(), "{reader}\n{writer}\n{found:?}\n{expected:?}");
        for (found, expected) in found.iter().zip(expected) {
            let [kind, path, detail] = expected.splitn(3, '|').collect::<Vec<_>>()[..] else {
                panic!("{expected}")
            };
            let parts = [
                format!("errorType:'{kind}'"),
                format!("path '{path}'"),
                format!("additionalInfo:'{detail}'}}"),
            ];
            assert!(parts.iter().all(|part| found.contains(part)), "{reader}\n{writer}\n{found}\n{expected}");
            problems += 1;
        }
    }
    println!("{} pairs of schemas, {problems} problems", cases.len());
    assert!(problems > 100, "the pairs must have problems to be compared");
}
