//! `highlight`: marks the matched terms in the requested fields.

use serde_json::Value;

use super::EsError;
use super::name_pattern::{NAMES_MAX, matches};
use super::object::{Object, object};
use crate::query::HighlightOptions;

/// The maximum size of a tag, which is repeated at every match.
const TAG_BYTES_MAX: usize = 256;

/// The fields to highlight, and how.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Highlight {
    pub(crate) marks: HighlightOptions,
    /// Field names or patterns.
    fields: Vec<String>,
}

impl Highlight {
    pub(crate) fn read(value: &Value) -> Result<Self, EsError> {
        object(value, "highlight", |options| {
            let mut marks = HighlightOptions::default();
            let mut fields = Vec::new();
            for (name, tag) in [("pre_tags", &mut marks.tags.0), ("post_tags", &mut marks.tags.1)] {
                let at = options.at(name);
                if let Some(tags) = options.take(name) {
                    let one = match tags {
                        Value::Array(tags) => tags.first().filter(|_| tags.len() == 1),
                        tag => Some(tag),
                    };
                    let one = one.and_then(Value::as_str).filter(|tag| tag.len() <= TAG_BYTES_MAX);
                    let problem = format!("expected one tag of up to {TAG_BYTES_MAX} bytes");
                    *tag = one.ok_or_else(|| EsError::new(&at, problem))?.to_owned();
                }
            }
            sizes(options, &mut marks)?;
            options.without_effect(&["require_field_match", "type", "max_analyzed_offset"]);
            options.only("encoder", &["default"], "")?;
            options.only("order", &["none"], "")?;
            let at = options.at("fields");
            let lists = match options.take("fields") {
                Some(Value::Array(list)) => list.iter().collect(),
                Some(one) => vec![one],
                None => return Err(EsError::new(&at, "is missing")),
            };
            for named in lists {
                object(named, &at, |named| {
                    for name in named.names() {
                        let path = named.at(name);
                        // All fields are highlighted in the same way, so differing per-field options are rejected.
                        object(
                            named.take_any(name).unwrap_or(&Value::Object(serde_json::Map::new())),
                            &path,
                            |options| {
                                let mut own = marks.clone();
                                sizes(options, &mut own)?;
                                options.without_effect(&["type", "require_field_match"]);
                                if own == marks {
                                    fields.push(name.to_owned());
                                    return Ok(());
                                }
                                Err(EsError::new(
                                    &path,
                                    "per-field fragment sizes are not supported: they must be the same \
                                     for all fields",
                                ))
                            },
                        )?;
                    }
                    Ok(())
                })?;
            }
            if fields.len() > NAMES_MAX {
                return Err(EsError::new(&at, format!("exceeds the limit of {NAMES_MAX} fields")));
            }
            Ok(Self { marks, fields })
        })
    }

    /// Returns whether highlights are requested for a field.
    pub(crate) fn wants(&self, name: &str) -> bool {
        self.fields.iter().any(|field| matches(field.strip_suffix(".keyword").unwrap_or(field), name))
    }
}

fn sizes(options: &mut Object<'_>, marks: &mut HighlightOptions) -> Result<(), EsError> {
    if let Some(bytes) = options.number("fragment_size")? {
        marks.fragment_bytes = bytes.max(1);
    }
    match options.number("number_of_fragments")? {
        None => {}
        // The whole field.
        Some(0) => (marks.fragment_bytes, marks.fragments_max) = (usize::MAX, 1),
        Some(count) => marks.fragments_max = count,
    }
    Ok(())
}
