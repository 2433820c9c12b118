//! Evaluates sequences of requests on one state.

use serde_json::{Value as Json, json};

use super::*;
use crate::error::RegistryError;
use crate::parser::CachingParser;
use crate::record::RegistryKey;
use crate::settings::Mode;
use crate::state::DeletedFilter;

#[derive(Default)]
struct Registry {
    state: RegistryState,
    parser: CachingParser,
}

impl Registry {
    /// Applies the records of a decision.
    fn done<T>(&mut self, decided: Result<RegistryDecision<T>, RegistryError>) -> Result<T, u32> {
        let RegistryDecision { response, records } = decided.map_err(|rejection| rejection.code())?;
        for (key, value) in records {
            self.state.apply(&key.write(), value.map(|value| value.write()).as_deref(), 0).unwrap();
        }
        Ok(response)
    }

    /// Returns the id and the version.
    fn register(&mut self, subject: &str, request: Json) -> Result<(i32, i32), u32> {
        let request: SchemaRequest = serde_json::from_value(request).unwrap();
        let decided = register(&self.state, &self.parser, subject, &request, RegisterOptions::default());
        self.done(decided).map(|registered| (registered.id, registered.version))
    }

    fn find(&self, subject: &str, request: Json) -> Result<(String, i32), u32> {
        let request: SchemaRequest = serde_json::from_value(request).unwrap();
        let found = lookup(&self.state, &self.parser, subject, &request, false, DeletedFilter::Hidden);
        found.map(|(subject, version)| (subject, version.version)).map_err(|rejection| rejection.code())
    }

    fn set_mode(&mut self, name: &str, mode: Mode, force: bool) -> Result<(), u32> {
        self.done(set_mode(&self.state, name, Some(mode), force))
    }

    fn set(&mut self, name: &str, settings: Json) {
        let decided = set_config(&self.state, name, settings.as_object().unwrap().clone());
        self.done(decided).unwrap();
    }
}

fn text(schema: Json) -> Json {
    json!({"schema": schema.to_string()})
}

fn record(name: &str, fields: Json) -> Json {
    json!({"type": "record", "name": name, "fields": fields})
}

#[test]
fn contexts_have_their_own_ids_and_subjects() {
    let mut registry = Registry::default();
    assert_eq!(registry.register("a", text(json!("int"))), Ok((1, 1)));
    assert_eq!(registry.register("b", text(json!("long"))), Ok((2, 1)));
    assert_eq!(registry.register(":.lab:b", text(json!("long"))), Ok((1, 1)));
    assert_eq!(registry.register(":.lab:c", text(json!("string"))), Ok((2, 1)));
    assert_eq!(registry.state.contexts().collect::<Vec<_>>(), [".", ".lab"]);
    // A subject that the default context lacks is looked up in the other contexts.
    assert_eq!(registry.find("c", text(json!("string"))), Ok((":.lab:c".to_owned(), 1)));
    assert_eq!(registry.find(":.lab:a", text(json!("int"))), Err(40401));
    let by_id = |id, name| registry.state.by_id(id, name).map(|(subject, _)| subject.to_owned());
    assert_eq!(
        [by_id(2, ""), by_id(2, ":.lab:"), by_id(2, "c")].map(Option::unwrap),
        ["b", ":.lab:c", ":.lab:c"]
    );
    assert_eq!(delete_context(&registry.state, ".lab").unwrap_err().code(), 42211);
}

#[test]
fn only_new_subjects_have_a_name_limit() {
    let mut registry = Registry::default();
    let longest = "é".repeat(1024);
    assert_eq!(registry.register(&longest, text(json!("int"))), Ok((1, 1)));
    let longer = format!("{longest}x");
    assert_eq!(registry.register(&longer, text(json!("int"))), Err(42208));
    assert_eq!(registry.register(&format!(":.{longest}:a"), text(json!("int"))), Err(42208));

    let schema = &registry.state.versions(&longest)[0].schema;
    let value = crate::record::RegistryValue::Schema(register::schema_value(&longer, 1, 1, schema, false));
    let key = RegistryKey::Schema { subject: longer.clone(), version: 1 };
    registry.state.apply(&key.write(), Some(&value.write()), 0).unwrap();
    assert_eq!(registry.register(&longer, text(json!("long"))), Ok((2, 2)));
}

#[test]
fn references_are_resolved_and_protected_from_deletion() {
    let mut registry = Registry::default();
    let address = record("Address", json!([{"name": "city", "type": "string"}]));
    let order = record("Order", json!([{"name": "to", "type": "Address"}]));
    let with = |version: i32| {
        let reference = json!({"name": "Address", "subject": "address", "version": version});
        json!({"schema": order.to_string(), "references": [reference]})
    };
    assert_eq!(registry.register("orders", with(1)), Err(42201), "the reference does not exist");
    registry.register("address", text(address)).unwrap();
    assert_eq!(registry.register("orders", with(1)), Ok((2, 1)));
    assert_eq!(registry.find("orders", with(-1)), Ok(("orders".to_owned(), 1)), "the latest is the same one");
    let ids: Vec<_> = registry.state.referrers("address", 1, DeletedFilter::Hidden).into_iter().collect();
    assert_eq!(ids, [(".", 2)]);
    let delete = |registry: &Registry, permanent| delete_subject(&registry.state, "address", permanent);
    assert_eq!(delete(&registry, false).unwrap_err().code(), 42206);
    registry.done(delete_subject(&registry.state, "orders", false)).unwrap();
    registry.done(delete(&registry, false)).unwrap();
    assert_eq!(delete(&registry, true).unwrap_err().code(), 42206, "a deleted schema is still read");
    registry.done(delete_subject(&registry.state, "orders", true)).unwrap();
    assert_eq!(registry.done(delete(&registry, true)), Ok(vec![1]));
}

#[test]
fn a_reference_to_the_latest_version_is_pinned() {
    let mut registry = Registry::default();
    registry.set("", json!({"compatibility": "NONE"}));
    let address = |of: &str| text(record("Address", json!([{"name": "city", "type": of}])));
    registry.register("address", address("string")).unwrap();
    let order = record("Order", json!([{"name": "to", "type": "Address"}]));
    let reference = json!({"name": "Address", "subject": "address", "version": -1});
    let latest = json!({"schema": order.to_string(), "references": [reference]});
    assert_eq!(registry.register("orders", latest.clone()), Ok((2, 1)));
    registry.register("address", address("int")).unwrap();
    let referred = |registry: &Registry, version: i32| {
        registry.state.version("orders", version, DeletedFilter::Hidden).unwrap().schema.references[0].version
    };
    assert_eq!(referred(&registry, 1), 1);
    assert_eq!(delete_version(&registry.state, "address", 1, false).unwrap_err().code(), 42206);
    assert_eq!(
        registry.register("orders", latest),
        Ok((4, 2)),
        "the reference now resolves to another schema"
    );
    assert_eq!(referred(&registry, 2), 2);
}

#[test]
fn a_schema_is_found_with_its_references_inlined() {
    let mut registry = Registry::default();
    let address = record("Address", json!([{"name": "city", "type": "string"}]));
    registry.register("address", text(address.clone())).unwrap();
    let order = |to: &Json| record("Order", json!([{"name": "to", "type": to}])).to_string();
    let reference = json!({"name": "Address", "subject": "address", "version": 1});
    let named = json!({"schema": order(&json!("Address")), "references": [reference]});
    assert_eq!(registry.register("orders", named), Ok((2, 1)));
    let whole = json!({"schema": order(&address)});
    assert_eq!(registry.find("orders", whole.clone()), Ok(("orders".to_owned(), 1)));
    assert_eq!(registry.register("orders", whole), Ok((2, 1)));
    let other = record("Address", json!([{"name": "city", "type": "bytes"}]));
    assert_eq!(registry.find("orders", json!({"schema": order(&other)})), Err(40403));
}

#[test]
fn a_schema_that_was_stored_with_a_rounded_number_keeps_its_id() {
    let mut registry = Registry::default();
    let with = |number: &str| json!({"schema": format!(r#"{{"type":"long","limit":{number}}}"#)});
    assert_eq!(registry.register("old", with("1.2345678901234568E22")), Ok((1, 1)));
    let exact = with("12345678901234567890123");
    assert_eq!(registry.find("old", exact.clone()), Ok(("old".to_owned(), 1)));
    assert_eq!(registry.register("old", exact.clone()), Ok((1, 1)));
    assert_eq!(registry.register("new", exact), Ok((2, 1)));
    assert_eq!(registry.find("new", with("12345678901234567890124")), Err(40403));
}

#[test]
fn references_may_come_in_any_order() {
    let mut registry = Registry::default();
    registry.set("", json!({"normalize": true}));
    for name in ["A", "B"] {
        registry.register(name, text(record(name, json!([])))).unwrap();
    }
    let fields = json!([{"name": "a", "type": "A"}, {"name": "b", "type": "B"}]);
    let schema = record("Pair", fields).to_string();
    let with = |names: &[&str]| {
        let reference = |name: &&str| json!({"name": name, "subject": name, "version": 1});
        json!({"schema": schema, "references": names.iter().map(reference).collect::<Vec<_>>()})
    };
    assert_eq!(registry.register("pairs", with(&["B", "A", "B"])), Ok((3, 1)));
    assert_eq!(registry.find("pairs", with(&["A", "B"])), Ok(("pairs".to_owned(), 1)));
    assert_eq!(registry.register("others", with(&["A", "B"])), Ok((3, 1)), "it is the same schema");
}

/// The keys of most topics are plain strings, and so share one schema.
#[test]
fn a_schema_shared_by_every_subject_stays_fast() {
    let mut registry = Registry::default();
    let key =
        |number: i32| RegistryKey::Schema { subject: format!("topic-{number}-key"), version: 1 }.write();
    for number in 0..50_000 {
        let value = json!({"subject": "", "version": 1, "id": 1, "schema": "\"string\""}).to_string();
        registry.state.apply(&key(number), Some(value.as_bytes()), 0).unwrap();
    }
    for number in 0..50_000 {
        let name = format!("topic-{number}-key");
        assert_eq!(registry.state.by_id(1, &name).map(|(subject, _)| subject), Some(&*name));
    }
    assert_eq!(registry.find("topic-7-key", text(json!("string"))), Ok(("topic-7-key".to_owned(), 1)));
    registry.state.apply(&key(7), None, 0).unwrap();
    assert_eq!(registry.state.uses(1, ".").count(), 49_999);
}

#[test]
fn references_are_limited() {
    let mut registry = Registry::default();
    let mut references = Vec::new();
    for name in (0..17).map(|number| format!("E{number}")) {
        let one = json!({"type": "enum", "name": name, "doc": "d".repeat(1_000_000), "symbols": []});
        registry.register(&name, text(one)).unwrap();
        references.push(json!({"name": name, "subject": name, "version": 1}));
    }
    let referring = |to: &[Json]| json!({"schema": "\"E0\"", "references": to});
    assert_eq!(registry.register("all", referring(&references)), Err(42201));
    assert_eq!(registry.register("some", referring(&references[..2])), Ok((18, 1)));
}

#[test]
fn schemas_are_imported_with_their_ids() {
    let mut registry = Registry::default();
    let with_id = |id: i32, version: i32, name: &str| json!({"schema": json!(name).to_string(), "id": id, "version": version});
    assert_eq!(registry.register("a", with_id(9, 4, "int")), Err(42205));
    registry.register("a", text(json!("int"))).unwrap();
    assert_eq!(registry.set_mode("", Mode::Import, false), Err(42205), "there are subjects");
    registry.done(delete_subject(&registry.state, "a", false)).unwrap();
    registry.set_mode("", Mode::Import, false).unwrap();
    assert!(!registry.state.has_any("", DeletedFilter::Shown), "soft-deleted versions are removed");
    assert_eq!(registry.register("a", with_id(9, 4, "int")), Ok((9, 4)));
    assert_eq!(registry.register("a", with_id(9, 4, "int")), Ok((9, 4)));
    assert_eq!(registry.register("a", with_id(9, 5, "long")), Err(42205), "the id belongs to another schema");
    assert_eq!(registry.register("a", text(json!("long"))), Err(42205), "there is no id");
    registry.set_mode("", Mode::Readwrite, false).unwrap();
    assert_eq!(registry.register("b", text(json!("string"))), Ok((10, 1)));
    registry.set_mode("b", Mode::Readonly, false).unwrap();
    assert_eq!(registry.register("b", text(json!("string"))), Ok((10, 1)), "an existing schema is found");
    assert_eq!(registry.register("b", text(json!("bytes"))), Err(42205));
}

#[test]
fn transitive_levels_check_every_version() {
    let mut registry = Registry::default();
    let fields = |names: &[&str]| -> Json {
        names.iter().map(|name| json!({"name": name, "type": "int", "default": 0})).collect()
    };
    let with = |names: &[&str], more: Json| {
        let mut all = fields(names);
        all.as_array_mut().unwrap().extend(more.as_array().unwrap().clone());
        text(record("R", all))
    };
    let required = json!([{"name": "b", "type": "int"}]);
    registry.register("s", with(&["a"], json!([]))).unwrap();
    registry.register("s", with(&["a", "b"], json!([]))).unwrap();
    // The latest version has the field; the first does not.
    let decided = |registry: &Registry, version| {
        let request: SchemaRequest = serde_json::from_value(with(&["a"], required.clone())).unwrap();
        check(&registry.state, &registry.parser, "s", version, &request, false).unwrap()
    };
    assert!(decided(&registry, None).is_empty());
    registry.set("", json!({"compatibility": "BACKWARD_TRANSITIVE"}));
    let problems = decided(&registry, None);
    assert!(problems.contains(&"{oldSchemaVersion: 1}".to_owned()), "{problems:?}");
    assert!(decided(&registry, Some(-1)).is_empty() && !decided(&registry, Some(1)).is_empty());
    assert_eq!(registry.register("s", with(&["a"], required.clone())), Err(40901));
    registry.set("s", json!({"compatibility": "NONE"}));
    assert_eq!(registry.register("s", with(&["a"], required)), Ok((3, 3)));
}

#[test]
fn metadata_is_inherited_from_the_config_and_the_previous_version() {
    let mut registry = Registry::default();
    registry.set("", json!({"defaultMetadata": {"properties": {"team": "x", "tier": "1"}}}));
    let owned = json!({"schema": "\"int\"", "metadata": {"properties": {"team": "y"}}});
    registry.register("s", owned).unwrap();
    let properties = |registry: &Registry, version: i32| {
        let version = registry.state.version("s", version, DeletedFilter::Hidden).unwrap();
        serde_json::to_value(&version.schema.metadata.as_ref().unwrap().properties).unwrap()
    };
    assert_eq!(properties(&registry, 1), json!({"team": "y", "tier": "1"}));
    registry.register("s", text(json!("long"))).unwrap();
    assert_eq!(properties(&registry, 2), json!({"team": "y", "tier": "1"}));
    assert_eq!(registry.find("s", text(json!("long"))), Ok(("s".to_owned(), 2)));
}

#[test]
fn defaults_of_new_schemas_are_checked_unless_disabled() {
    let mut registry = Registry::default();
    let invalid = text(record("A", json!([{"name": "a", "type": "string", "default": null}])));
    assert_eq!(registry.register("orders", invalid.clone()), Err(42201));
    // Producers register their schema at every start. Default metadata takes another path to the existing version.
    registry.set("tagged", json!({"defaultMetadata": {"properties": {"team": "x"}}}));
    for (subject, id) in [("orders", 1), ("tagged", 2)] {
        for is_validated in [false, true] {
            registry.set(subject, json!({"validateNewSchemas": is_validated}));
            assert_eq!(registry.register(subject, invalid.clone()), Ok((id, 1)));
        }
    }
    assert_eq!(registry.find("orders", invalid), Ok(("orders".to_owned(), 1)));
    let unusual = text(record("Größe", json!([])));
    assert_eq!(registry.register("sizes", unusual.clone()), Err(42201));
    registry.set("sizes", json!({"validateNewSchemas": false}));
    assert_eq!(registry.register("sizes", unusual), Ok((3, 1)));
}

#[test]
fn a_version_number_is_registered_once() {
    let mut registry = Registry::default();
    let numbered = |version: i32| json!({"schema": "\"string\"", "version": version});
    assert_eq!(registry.register("orders", numbered(1)), Ok((1, 1)));
    assert_eq!(registry.register("orders", numbered(1)), Err(42201));
    assert_eq!(registry.register("orders", numbered(3)), Err(42201));
    for any in [0, -1] {
        assert_eq!(registry.register("orders", numbered(any)), Ok((1, 1)));
    }
}
