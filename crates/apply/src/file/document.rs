//! The structure of the file, for reading and writing.

use std::collections::BTreeMap;

use serde::de::{Error, IgnoredAny, Unexpected};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_saphyr::{LitStr, Spanned};

/// Values are read as text, so that YAML's types never round or reinterpret them.
pub(super) type ConfigEntries = BTreeMap<String, Spanned<String>>;

/// A section without a value is absent: it declares nothing, and cannot be pruned.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SpecDocument {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) cluster: Option<DeclaredCluster>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) topics: Option<Vec<Spanned<DeclaredTopic>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) groups: Option<Vec<Spanned<DeclaredGroup>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) users: Option<Vec<Spanned<DeclaredUser>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) acls: Option<Vec<Spanned<DeclaredAcls>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) user_groups: Option<Vec<Spanned<DeclaredUserGroup>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) quotas: Option<Vec<Spanned<DeclaredQuotas>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) schemas: Option<Vec<Spanned<DeclaredSchema>>>,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DeclaredCluster {
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub(super) configs: Option<ConfigEntries>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub(super) schema_compatibility: Option<Spanned<String>>,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DeclaredTopic {
    pub(super) name: String,
    #[serde(default, deserialize_with = "not_null")]
    pub(super) partitions: Option<Spanned<i32>>,
    #[serde(default, deserialize_with = "not_null")]
    pub(super) replication_factor: Option<Spanned<i16>>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) configs: ConfigEntries,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DeclaredGroup {
    pub(super) name: String,
    #[serde(deserialize_with = "not_null")]
    pub(super) configs: ConfigEntries,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DeclaredUser {
    pub(super) name: String,
    #[serde(default, deserialize_with = "not_null")]
    pub(super) password_file: Option<String>,
    #[serde(default, deserialize_with = "not_null")]
    pub(super) password_env: Option<String>,
    /// Only read to be rejected with the remedy.
    #[serde(default, deserialize_with = "not_null", skip_serializing)]
    pub(super) password: Option<IgnoredAny>,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DeclaredAcls {
    pub(super) principal: String,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub(super) host: Option<String>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Vec::is_empty")]
    pub(super) allow: Vec<String>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Vec::is_empty")]
    pub(super) deny: Vec<String>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Vec::is_empty")]
    pub(super) topics: Vec<String>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Vec::is_empty")]
    pub(super) groups: Vec<String>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Vec::is_empty")]
    pub(super) transactional_ids: Vec<String>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Vec::is_empty")]
    pub(super) delegation_tokens: Vec<String>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Vec::is_empty")]
    pub(super) users: Vec<String>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "std::ops::Not::not")]
    pub(super) cluster: bool,
    /// Everything is meant as written, even if it seems mistaken. A trailing `*` is part of a name.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "std::ops::Not::not")]
    pub(super) literal: bool,
    /// With `literal`, the names are prefixes.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "std::ops::Not::not")]
    pub(super) prefixed: bool,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DeclaredUserGroup {
    pub(super) name: String,
    #[serde(deserialize_with = "not_null")]
    pub(super) members: Vec<String>,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DeclaredQuotas {
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub(super) user: Option<String>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub(super) client_id: Option<String>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub(super) ip: Option<String>,
    #[serde(deserialize_with = "not_null")]
    pub(super) limits: ConfigEntries,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DeclaredSchema {
    pub(super) subject: String,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub(super) id: Option<i32>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub(super) version: Option<i32>,
    #[serde(rename = "type", default, deserialize_with = "not_null")]
    pub(super) kind: Option<String>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub(super) compatibility: Option<Spanned<String>>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Vec::is_empty")]
    pub(super) references: Vec<DeclaredReference>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub(super) file: Option<String>,
    #[serde(default, deserialize_with = "not_null", serialize_with = "as_block")]
    pub(super) schema: Option<String>,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DeclaredReference {
    pub(super) name: String,
    pub(super) subject: String,
    #[serde(default, deserialize_with = "not_null")]
    pub(super) version: Option<i32>,
}

/// Writes a schema as a block, in which its quotes need no escapes.
fn as_block<S: Serializer>(text: &Option<String>, serializer: S) -> Result<S::Ok, S::Error> {
    match text {
        Some(text) if text.chars().all(|c| matches!(c, '\n' | ' '..='~')) => {
            LitStr(text).serialize(serializer)
        }
        other => other.serialize(serializer),
    }
}

/// Rejects a key without a value, as a template leaves it. The default could widen an entry, or prune what it names.
fn not_null<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<T, D::Error> {
    Option::deserialize(deserializer)?
        .ok_or_else(|| D::Error::invalid_type(Unexpected::Other("null"), &"a value"))
}
