//! Resolves an index expression to topics: `logs`, `logs,metrics`, `logs-*`, `_all`.

use std::collections::BTreeMap;

use chronik_http::IndexSelector;
use serde_json::Value;

use super::EsError;
use super::name_pattern::{NAMES_MAX, matches};
use super::object::Object;
use super::rejection::EsRejection;
use crate::gather::Search;
use crate::host::TopicInfo;

/// How to handle names that match no topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct IndicesOptions {
    /// Ignore topics that are missing or not searchable.
    ignore_unavailable: bool,
    /// Allow a pattern to match nothing.
    allow_none: bool,
}

impl Default for IndicesOptions {
    fn default() -> Self {
        Self { ignore_unavailable: false, allow_none: true }
    }
}

impl IndicesOptions {
    pub(crate) fn read(entries: &mut Object<'_>) -> Result<Self, EsError> {
        let default = Self::default();
        // Topics are neither closed nor hidden.
        if let Some(states) = entries.texts("expand_wildcards")?
            && let Some(other) =
                states.iter().find(|state| !["open", "all", "hidden"].contains(&state.as_str()))
        {
            return Err(EsError::new(
                "expand_wildcards",
                format!("unsupported value {other:?}: expected open, hidden or all"),
            ));
        }
        Ok(Self {
            ignore_unavailable: entries.flag("ignore_unavailable")?.unwrap_or(default.ignore_unavailable),
            allow_none: entries.flag("allow_no_indices")?.unwrap_or(default.allow_none),
        })
    }
}

/// Returns the names in an `index`, which is a string or an array.
pub(crate) fn names(value: &Value) -> String {
    match value {
        Value::Array(list) => list.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(","),
        Value::String(text) => text.clone(),
        _ => String::new(),
    }
}

impl Search {
    /// Returns the matching topics, sorted by name.
    pub(crate) fn topics_of(
        &self,
        index: &str,
        choice: IndicesOptions,
    ) -> Result<Vec<TopicInfo>, EsRejection> {
        let mut found: BTreeMap<String, TopicInfo> = BTreeMap::new();
        if index.split(',').nth(NAMES_MAX).is_some() {
            return Err(EsRejection::of_argument(format!(
                "the index expression exceeds the limit of {NAMES_MAX} names and patterns"
            )));
        }
        let mut searched = None;
        for selector in IndexSelector::parse(index) {
            let name = match selector {
                IndexSelector::Name(name) | IndexSelector::Pattern(name) => name,
                IndexSelector::Exclusion(excluded) => {
                    found.retain(|name, _| !matches(excluded, name));
                    continue;
                }
            };
            if name.starts_with('<') {
                let problem = format!(
                    "date math in index name {name:?} is not supported: expected topic names, or \
                     patterns such as logs-*"
                );
                return Err(EsRejection::of_argument(problem));
            }
            if let IndexSelector::Pattern(_) = selector {
                let all = searched.get_or_insert_with(|| self.host.topics());
                let fit: Vec<&TopicInfo> = all.iter().filter(|topic| matches(name, &topic.name)).collect();
                if fit.is_empty() && !choice.allow_none {
                    return Err(EsRejection::no_index(name, "no searchable topic matches the pattern"));
                }
                for topic in fit {
                    found.entry(topic.name.clone()).or_insert_with(|| topic.clone());
                }
                continue;
            }
            match self.find_searched(name) {
                Ok(topic) => drop(found.insert(topic.name.clone(), topic)),
                Err(_) if choice.ignore_unavailable => {}
                Err(error) => return Err(EsRejection::of_topic(name, &error)),
            }
        }
        if self.engine.is_none()
            && let Some(topic) = found.values().next()
        {
            self.find_searched(&topic.name).map_err(|error| EsRejection::of_topic(&topic.name, &error))?;
        }
        Ok(found.into_values().collect())
    }
}
