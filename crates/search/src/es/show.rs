//! The returned parts of a hit: its source, possibly filtered, and individual fields.

use serde_json::{Map, Value, json};

use super::EsError;
use super::formats::DateFormats;
use super::highlight::Highlight;
use super::name_pattern::matches;
use super::object::{object, scalar, short};
use crate::time::{Zone, parse_date};

/// The maximum number of individual fields in a request.
const FIELDS_MAX: usize = 100;

/// The parts of each hit that a client requests.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct HitProjection {
    pub(crate) source: SourceFilter,
    pub(crate) fields: Vec<RequestedField>,
    pub(crate) highlight: Option<Highlight>,
    /// Return a version for each record. It is always 1.
    pub(crate) version: bool,
}

/// The source filter.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) enum SourceFilter {
    #[default]
    All,
    None,
    /// The parts that match these names or patterns.
    Some {
        includes: Vec<String>,
        excludes: Vec<String>,
    },
}

/// An individually requested field.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct RequestedField {
    name: String,
    formats: Option<DateFormats>,
}

impl SourceFilter {
    pub(crate) fn read(value: &Value, path: &str) -> Result<Self, EsError> {
        match value {
            Value::Bool(true) => Ok(SourceFilter::All),
            Value::Bool(false) => Ok(SourceFilter::None),
            Value::String(text) if text == "true" || text.is_empty() => Ok(SourceFilter::All),
            Value::String(text) if text == "false" => Ok(SourceFilter::None),
            Value::String(text) => Ok(SourceFilter::Some {
                includes: text.split(',').map(str::to_owned).collect(),
                excludes: Vec::new(),
            }),
            Value::Array(list) => {
                let includes = list.iter().map(|name| scalar(name, path)).collect::<Result<_, _>>()?;
                Ok(SourceFilter::Some { includes, excludes: Vec::new() })
            }
            Value::Object(_) => object(value, path, |source| {
                let (mut includes, mut excludes) = (Vec::new(), Vec::new());
                for name in ["includes", "include"] {
                    includes.extend(source.texts(name)?.unwrap_or_default());
                }
                for name in ["excludes", "exclude"] {
                    excludes.extend(source.texts(name)?.unwrap_or_default());
                }
                Ok(SourceFilter::Some { includes, excludes })
            }),
            other => Err(EsError::new(
                path,
                format!("invalid value {}: expected true, false, or field names", short(other)),
            )),
        }
    }

    /// Filters a source. Returns `None` if the source is disabled.
    pub(crate) fn of(&self, source: Map<String, Value>) -> Option<Value> {
        match self {
            SourceFilter::All => Some(Value::Object(source)),
            SourceFilter::None => None,
            SourceFilter::Some { includes, excludes } => {
                Some(Value::Object(part(source, &mut String::new(), includes, excludes)))
            }
        }
    }
}

/// Returns the entries of an object that are included, or that contain an included entry.
fn part(
    object: Map<String, Value>,
    path: &mut String,
    includes: &[String],
    excludes: &[String],
) -> Map<String, Value> {
    let mut left = Map::new();
    for (name, value) in object {
        let length = path.len();
        if length > 0 {
            path.push('.');
        }
        path.push_str(&name);
        let is_in = |patterns: &[String]| patterns.iter().any(|pattern| matches(pattern, path));
        if !is_in(excludes) {
            // Everything inside an included object is included.
            let includes = if includes.is_empty() || is_in(includes) { &[] } else { includes };
            if let Some(value) = part_of_value(value, path, includes, excludes) {
                left.insert(name, value);
            }
        }
        path.truncate(length);
    }
    left
}

fn part_of_value(value: Value, path: &mut String, includes: &[String], excludes: &[String]) -> Option<Value> {
    match value {
        Value::Object(entries) => {
            let was_empty = entries.is_empty();
            let left = part(entries, path, includes, excludes);
            (includes.is_empty() && was_empty || !left.is_empty()).then_some(Value::Object(left))
        }
        Value::Array(items) => {
            let was_empty = items.is_empty();
            let left: Vec<Value> =
                items.into_iter().filter_map(|item| part_of_value(item, path, includes, excludes)).collect();
            (includes.is_empty() && was_empty || !left.is_empty()).then_some(Value::Array(left))
        }
        leaf => includes.is_empty().then_some(leaf),
    }
}

impl HitProjection {
    /// Adds field names, or objects with a name and a format.
    pub(crate) fn add_fields(&mut self, value: &Value, path: &str) -> Result<(), EsError> {
        let list = match value {
            Value::Array(list) => list.clone(),
            Value::String(names) => names.split(',').map(|name| json!(name)).collect(),
            other => {
                return Err(EsError::new(
                    path,
                    format!("invalid value {}: expected an array of fields", short(other)),
                ));
            }
        };
        for (index, one) in list.iter().enumerate() {
            let path = format!("{path}[{index}]");
            let field = match one {
                Value::Object(_) => object(one, &path, |field| {
                    let format = field.text("format")?.filter(|format| format != "use_field_mapping");
                    let formats = format.as_deref().map(DateFormats::parse).transpose();
                    let formats = formats.map_err(|problem| EsError::new(&field.at("format"), problem))?;
                    Ok(RequestedField { name: field.required_text("field")?, formats })
                })?,
                name => RequestedField { name: scalar(name, &path)?, formats: None },
            };
            self.fields.push(field);
            if self.fields.len() > FIELDS_MAX {
                return Err(EsError::new(&path, format!("exceeds the limit of {FIELDS_MAX} fields")));
            }
        }
        Ok(())
    }

    /// Returns the requested fields, each with an array of its values.
    pub(crate) fn fields_of(&self, source: &Map<String, Value>) -> Map<String, Value> {
        let mut found = Map::new();
        for field in &self.fields {
            // A field that matches several patterns is returned once, in the format of the last one.
            let mut of_field = Map::new();
            let name = field.name.strip_suffix(".keyword").unwrap_or(&field.name);
            each_leaf(source, &mut String::new(), &mut |path, value| {
                if !matches(name, path) {
                    return;
                }
                // A name is returned as requested, and a pattern as the field that it matched.
                let shown = if name.contains('*') { path } else { &field.name };
                let formatted = field.formats.as_ref().and_then(|formats| reformat(value, formats));
                let values = of_field.entry(shown.to_owned()).or_insert_with(|| json!([]));
                if let Value::Array(values) = values {
                    values.push(formatted.unwrap_or_else(|| value.clone()));
                }
            });
            found.extend(of_field);
        }
        found
    }
}

fn each_leaf(object: &Map<String, Value>, path: &mut String, found: &mut impl FnMut(&str, &Value)) {
    for (name, value) in object {
        let length = path.len();
        if length > 0 {
            path.push('.');
        }
        path.push_str(name);
        leaves_of(value, path, found);
        path.truncate(length);
    }
}

fn leaves_of(value: &Value, path: &mut String, found: &mut impl FnMut(&str, &Value)) {
    match value {
        _ if path.len() > crate::render::PATH_BYTES_MAX => {}
        Value::Object(entries) => each_leaf(entries, path, found),
        Value::Array(items) => items.iter().for_each(|item| leaves_of(item, path, found)),
        Value::Null => {}
        leaf => found(path, leaf),
    }
}

/// Reformats a date. Returns `None` if the value is not a date.
fn reformat(value: &Value, formats: &DateFormats) -> Option<Value> {
    let text = scalar(value, "").ok()?;
    Some(json!(formats.write(parse_date(&text, 0)?.start_ms, Zone(0))))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source() -> Map<String, Value> {
        let source =
            json!({"user": {"id": 7, "name": "Ann"}, "tags": [{"a": 1, "b": 2}, {"b": 3}], "n": 1, "e": {}});
        source.as_object().cloned().unwrap()
    }

    #[test]
    fn wildcards_match_any_text() {
        for (pattern, text) in
            [("*", ""), ("a*", "abc"), ("*c", "abc"), ("a*b*c", "aXbYc"), ("a", "a"), ("*.b", "a.b")]
        {
            assert!(matches(pattern, text), "{pattern}");
        }
        for (pattern, text) in [("a", "ab"), ("a*b", "ac"), ("ab*b", "ab"), ("*a", "ab"), ("", "a")] {
            assert!(!matches(pattern, text), "{pattern}");
        }
    }

    #[test]
    fn the_source_is_filtered() {
        let of = |value| SourceFilter::read(&value, "_source").unwrap().of(source());
        assert_eq!(of(json!(true)), Some(Value::Object(source())));
        assert_eq!(of(json!(false)), None);
        assert_eq!(of(json!("user.id")), Some(json!({"user": {"id": 7}})));
        assert_eq!(
            of(json!(["user", "tags.a"])),
            Some(json!({"user": {"id": 7, "name": "Ann"}, "tags": [{"a": 1}]}))
        );
        let both = of(json!({"includes": ["user", "n"], "excludes": "*.name"}));
        assert_eq!(both, Some(json!({"user": {"id": 7}, "n": 1})));
        assert_eq!(of(json!({"excludes": ["user", "tags", "n"]})), Some(json!({"e": {}})));
        assert!(SourceFilter::read(&json!({"only": "a"}), "_source").is_err());
    }

    #[test]
    fn fields_are_returned_individually() {
        let mut shown = HitProjection::default();
        let requested =
            json!(["user.name.keyword", "tags.*", {"field": "at", "format": "epoch_millis"}, "user"]);
        shown.add_fields(&requested, "fields").unwrap();
        let mut source = source();
        source.insert("at".to_owned(), json!("1970-01-01T00:00:01Z"));
        let expected = json!({"user.name.keyword": ["Ann"], "tags.a": [1], "tags.b": [2, 3], "at": ["1000"]});
        assert_eq!(Value::Object(shown.fields_of(&source)), expected);
        assert!(shown.add_fields(&json!([{"field": "n", "format": "#.0"}]), "fields").is_err());
    }

    #[test]
    fn a_field_is_returned_once_however_many_patterns_match_it() {
        let mut shown = HitProjection::default();
        shown.add_fields(&json!(["*", "n", "n*"]), "fields").unwrap();
        assert_eq!(shown.fields_of(&source())["n"], json!([1]));
    }
}
