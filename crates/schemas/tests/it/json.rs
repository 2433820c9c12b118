//! Runs the official JSON Schema test suite (json-schema-org/JSON-Schema-Test-Suite), if it is available.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use chronik_schemas::{ParsedSchema, ReferencedSchema, SchemaType};
use serde_json::{Value, json};

/// The drafts, by directory.
const DRAFTS: [(&str, &str); 5] = [
    ("draft4", "http://json-schema.org/draft-04/schema#"),
    ("draft6", "http://json-schema.org/draft-06/schema#"),
    ("draft7", "http://json-schema.org/draft-07/schema#"),
    ("draft2019-09", "https://json-schema.org/draft/2019-09/schema"),
    ("draft2020-12", "https://json-schema.org/draft/2020-12/schema"),
];

fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
    let mut all = Vec::new();
    for path in entries.map(|entry| entry.expect("a file").path()) {
        if path.is_dir() {
            all.extend(files(&path));
        } else if path.extension().is_some_and(|end| end == "json") {
            all.push(path);
        }
    }
    all.sort();
    all
}

/// Returns the schemas that the tests reference by remote URL.
fn references(suite: &Path, draft: &str) -> Vec<ReferencedSchema> {
    let folder = suite.join("remotes");
    let all = files(&folder).into_iter().filter_map(|path| {
        let name = path.strip_prefix(&folder).ok()?.to_str()?.to_owned();
        let others =
            (name.starts_with("draft") && !name.starts_with(&format!("{draft}/"))) || name.starts_with("v1/");
        let text = fs::read_to_string(&path).ok()?;
        (!others).then(|| ReferencedSchema { name: format!("http://localhost:1234/{name}"), text })
    });
    all.collect()
}

#[test]
#[ignore = "needs the official test suite of JSON Schema"]
fn the_official_tests_pass() {
    let suite = std::env::var("JSON_SCHEMA_SUITE")
        .expect("JSON_SCHEMA_SUITE must be the directory of the test suite");
    let suite = Path::new(&suite);
    let mut wrong = BTreeSet::new();
    let mut passed = 0;
    for (draft, address) in DRAFTS {
        let references = references(suite, draft);
        // Optional tests and formats are in their own directories.
        let all = files(&suite.join("tests").join(draft));
        for path in all.iter().filter(|path| path.parent().is_some_and(|folder| folder.ends_with(draft))) {
            let groups: Vec<Value> = serde_json::from_slice(&fs::read(path).expect("a file")).expect("JSON");
            for mut group in groups {
                let name = group["description"].to_string();
                if let Some(object) = group["schema"].as_object_mut() {
                    object.entry("$schema").or_insert_with(|| json!(address));
                }
                let text = group["schema"].to_string();
                let remote = text.contains("localhost:1234");
                let schema =
                    ParsedSchema::parse(SchemaType::Json, &text, if remote { &references } else { &[] });
                for test in group["tests"].as_array().expect("tests") {
                    let result = schema.as_ref().map(|schema| schema.encode(&test["data"]).err());
                    let verdict = match &result {
                        Ok(None) => Some(true),
                        Ok(Some(error)) if !error.0.contains("cannot validate") => Some(false),
                        _ => None,
                    };
                    if verdict == test["valid"].as_bool() {
                        passed += 1;
                    } else {
                        wrong.insert(format!(
                            "{}: {name}: {}: {result:?}",
                            path.display(),
                            test["description"]
                        ));
                    }
                }
            }
        }
    }
    println!("{passed} tests passed");
    assert!(wrong.is_empty(), "{wrong:#?}");
    assert!(passed > 4000, "the test suite must be present");
}
