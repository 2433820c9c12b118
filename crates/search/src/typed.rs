//! Decodes a key or a value for searching.

use chronik_schemas::{JsonForm, ParsedSchema};
use serde_json::{Map, Value};

use crate::content::NAME_BYTES_MAX;

/// Decodes bytes to the form that is searched, or returns `None` if they do not fit the schema.
///
/// This is [`JsonForm::Typed`]. Hits show the readable form, which names the branch of some Avro unions, so those
/// values are repeated under their paths as shown: both `id:5` and `id.long:5` find `{"id": {"long": 5}}`.
pub fn searchable_value(schema: &ParsedSchema, bytes: &[u8]) -> Option<Value> {
    let typed = schema.decode_as(JsonForm::Typed, bytes).ok()?;
    let mut named = Map::new();
    if matches!(schema, ParsedSchema::Avro(avro) if avro.has_ambiguous_union())
        && let Ok(readable) = schema.decode(bytes)
    {
        add_named(&readable, &typed, &mut String::new(), false, &mut named);
    }
    Some(match typed {
        typed if named.is_empty() => typed,
        Value::Object(fields) => Value::Object(named.into_iter().chain(fields).collect()),
        _ => Value::Object(named),
    })
}

/// Collects the scalars of `typed` whose path in `readable` has a branch name, by that path.
fn add_named(
    readable: &Value,
    typed: &Value,
    path: &mut String,
    is_named: bool,
    found: &mut Map<String, Value>,
) {
    match (readable, typed) {
        (Value::Object(entries), _) => {
            let is_field =
                |name: &String| typed.as_object().is_some_and(|own| own.len() == 1 && own.contains_key(name));
            let is_branch = entries.len() == 1 && !entries.keys().any(is_field);
            for (name, inner) in entries {
                let length = path.len();
                let typed = if is_branch { Some(typed) } else { typed.get(name) };
                if let Some(typed) = typed.filter(|_| length + name.len() < NAME_BYTES_MAX) {
                    path.extend([if length > 0 { "." } else { "" }, name]);
                    add_named(inner, typed, path, is_named || is_branch, found);
                    path.truncate(length);
                }
            }
        }
        (Value::Array(items), Value::Array(typed)) => {
            items.iter().zip(typed).for_each(|(item, typed)| add_named(item, typed, path, is_named, found));
        }
        _ if is_named => {
            if let Value::Array(values) =
                found.entry(path.as_str()).or_insert_with(|| Value::Array(Vec::new()))
            {
                values.push(typed.clone());
            }
        }
        _ => {}
    }
}
