//! Resolves field names in queries.

use serde::{Deserialize, Serialize};

use crate::fields::{HEADERS_ROOT, VALUE_ROOT};

/// The part of a record that a clause searches.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum QueryTarget {
    /// The key and the whole value; the default if no field is named.
    Any,
    /// The record's key, as a whole.
    Key,
    /// Everything in the value.
    Value,
    /// A field of a JSON value.
    Json(String),
    /// A header.
    Header(String),
    /// The record's timestamp.
    Timestamp,
    /// The record's partition.
    Partition,
    /// The record's offset.
    Offset,
}

impl QueryTarget {
    /// Returns the path of a JSON field or a header, from its root.
    pub(crate) fn path(&self) -> Option<String> {
        match self {
            QueryTarget::Json(name) => Some(format!("{VALUE_ROOT}.{name}")),
            QueryTarget::Header(name) => Some(format!("{HEADERS_ROOT}.{name}")),
            _ => None,
        }
    }

    /// Returns the name of a JSON field.
    pub(crate) fn json_field(&self) -> Option<&str> {
        if let QueryTarget::Json(name) = self { Some(name) } else { None }
    }

    /// Returns whether this is the timestamp, the partition or the offset.
    pub(crate) fn is_attribute(&self) -> bool {
        matches!(self, QueryTarget::Timestamp | QueryTarget::Partition | QueryTarget::Offset)
    }

    /// Resolves a name. Record fields and JSON fields are both used by name; JSON fields may have the prefix `value.`.
    pub(crate) fn of(name: &str) -> QueryTarget {
        match name {
            "key" | "_key" => QueryTarget::Key,
            "value" | "_value" => QueryTarget::Value,
            "timestamp" | "@timestamp" | "_timestamp" => QueryTarget::Timestamp,
            "partition" | "_partition" => QueryTarget::Partition,
            "offset" | "_offset" => QueryTarget::Offset,
            "*" | "_all" => QueryTarget::Any,
            _ => match name.split_once('.') {
                Some(("headers" | "_headers", header)) => QueryTarget::Header(header.to_owned()),
                Some(("value" | "_value", field)) => QueryTarget::Json(without_suffix(field)),
                _ => QueryTarget::Json(without_suffix(name)),
            },
        }
    }
}

/// Strips `.keyword`, which Elasticsearch clients append for exact matches.
fn without_suffix(name: &str) -> String {
    name.strip_suffix(".keyword").unwrap_or(name).to_owned()
}
