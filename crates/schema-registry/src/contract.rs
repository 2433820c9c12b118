//! The parts of a schema besides its text: references, and the metadata and rules of a data contract.
//!
//! The registry stores and returns them; serializers execute them. Field order and the omission of empty fields follow
//! Confluent's registry, so that both write the same bytes.

use std::collections::{BTreeMap, BTreeSet};

use chronik_http::schemars::{self, JsonSchema};
use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};

/// The metadata property that holds the schema version.
const VERSION_PROPERTY: &str = "confluent:version";
/// The maximum length of a rule name.
const RULE_NAME_MAX: usize = 256;

/// A reference to another schema.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub struct Reference {
    /// The name that the referencing schema uses.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// The subject of the referenced schema.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub subject: String,
    /// The version of the referenced schema; -1 for the latest.
    #[serde(default)]
    pub version: i32,
}

/// Schema metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Metadata {
    /// Field tags, by field path.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(with = "Option<BTreeMap<String, Vec<String>>>")]
    pub tags: BTreeMap<String, BTreeSet<String>>,
    /// Arbitrary properties.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(with = "Option<BTreeMap<String, String>>")]
    pub properties: BTreeMap<String, String>,
    /// The names of sensitive properties.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "BTreeSet::is_empty")]
    #[schemars(with = "Option<Vec<String>>")]
    pub sensitive: BTreeSet<String>,
}

/// The rules that serializers apply to records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RuleSet {
    /// Rules that migrate values between versions.
    #[serde(default, deserialize_with = "objects", skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "Option<Vec<Rule>>")]
    pub migration_rules: Vec<Rule>,
    /// Rules that apply to values.
    #[serde(default, deserialize_with = "objects", skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "Option<Vec<Rule>>")]
    pub domain_rules: Vec<Rule>,
    /// Rules that apply to the encoded bytes.
    #[serde(default, deserialize_with = "objects", skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "Option<Vec<Rule>>")]
    pub encoding_rules: Vec<Rule>,
    /// Where the rules are executed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enable_at: Option<String>,
}

/// A data contract rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Rule {
    #[serde(default, skip_serializing_if = "none_or_empty")]
    name: Option<String>,
    #[serde(default, skip_serializing_if = "none_or_empty")]
    doc: Option<String>,
    #[serde(default, deserialize_with = "or_default")]
    #[schemars(with = "Option<RuleKind>")]
    kind: RuleKind,
    #[serde(default, deserialize_with = "or_default")]
    #[schemars(with = "Option<RuleMode>")]
    mode: RuleMode,
    #[serde(default, rename = "type", skip_serializing_if = "none_or_empty")]
    engine: Option<String>,
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "BTreeSet::is_empty")]
    #[schemars(with = "Option<Vec<String>>")]
    tags: BTreeSet<String>,
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(with = "Option<BTreeMap<String, String>>")]
    params: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "none_or_empty")]
    expr: Option<String>,
    #[serde(default, skip_serializing_if = "none_or_empty")]
    on_success: Option<String>,
    #[serde(default, skip_serializing_if = "none_or_empty")]
    on_failure: Option<String>,
    #[serde(default)]
    disabled: bool,
}

/// The kind of a rule.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "UPPERCASE")]
enum RuleKind {
    #[default]
    Transform,
    Condition,
}

/// When a rule is executed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "UPPERCASE")]
enum RuleMode {
    Upgrade,
    Downgrade,
    Updown,
    Write,
    Read,
    #[default]
    Writeread,
}

/// Deserializes an object. By default serde would also accept an array of the field values.
pub(crate) fn object<'de, D: Deserializer<'de>, T: DeserializeOwned>(from: D) -> Result<Option<T>, D::Error> {
    Ok(objects_of(Option::<Map<String, Value>>::deserialize(from)?)?.pop())
}

/// Deserializes a list of objects.
pub(crate) fn objects<'de, D: Deserializer<'de>, T: DeserializeOwned>(from: D) -> Result<Vec<T>, D::Error> {
    objects_of(Option::<Vec<Map<String, Value>>>::deserialize(from)?.into_iter().flatten())
}

fn objects_of<T: DeserializeOwned, E: Error>(
    from: impl IntoIterator<Item = Map<String, Value>>,
) -> Result<Vec<T>, E> {
    from.into_iter().map(|one| serde_json::from_value(Value::Object(one)).map_err(E::custom)).collect()
}

/// Treats null as the default: clients send null for omitted fields.
pub(crate) fn or_default<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: serde::Deserializer<'de>,
    T: Deserialize<'de> + Default,
{
    Option::<T>::deserialize(deserializer).map(Option::unwrap_or_default)
}

fn none_or_empty(text: &Option<String>) -> bool {
    text.as_ref().is_none_or(String::is_empty)
}

impl Metadata {
    /// Merges in `other`, which takes precedence.
    fn with(mut self, other: Self) -> Self {
        self.tags.extend(other.tags);
        self.properties.extend(other.properties);
        self.sensitive.extend(other.sensitive);
        self
    }

    /// Returns whether the metadata specifies the schema version.
    pub(crate) fn has_version(&self) -> bool {
        self.properties.contains_key(VERSION_PROPERTY)
    }

    /// Returns the schema version that the metadata specifies.
    pub(crate) fn version(&self) -> Option<i32> {
        self.properties.get(VERSION_PROPERTY)?.parse().ok()
    }

    /// Sets or clears the schema version.
    pub(crate) fn with_version(mut self, version: Option<i32>) -> Self {
        match version {
            Some(version) => self.properties.insert(VERSION_PROPERTY.to_owned(), version.to_string()),
            None => self.properties.remove(VERSION_PROPERTY),
        };
        self
    }

    /// Feeds everything that distinguishes schemas to `add`, in order.
    pub(crate) fn digest(&self, add: &mut impl FnMut(&[u8])) {
        for (path, tags) in &self.tags {
            add(path.as_bytes());
            tags.iter().for_each(|tag| add(tag.as_bytes()));
        }
        for (name, value) in &self.properties {
            add(name.as_bytes());
            add(value.as_bytes());
        }
        self.sensitive.iter().for_each(|name| add(name.as_bytes()));
    }
}

/// Merges the configured metadata with a schema's; later entries take precedence.
pub(crate) fn merge_metadata(all: [Option<Metadata>; 3]) -> Option<Metadata> {
    all.into_iter().flatten().reduce(Metadata::with)
}

/// Merges the configured rules with a schema's; later rules replace those of the same name.
pub(crate) fn merge_rules(all: [Option<RuleSet>; 3]) -> Option<RuleSet> {
    let merge = |mut old: Vec<Rule>, new: Vec<Rule>| {
        old.retain(|rule| new.iter().all(|other| other.name != rule.name));
        old.extend(new);
        old
    };
    all.into_iter().flatten().reduce(|old, new| RuleSet {
        migration_rules: merge(old.migration_rules, new.migration_rules),
        domain_rules: merge(old.domain_rules, new.domain_rules),
        encoding_rules: merge(old.encoding_rules, new.encoding_rules),
        enable_at: new.enable_at.or(old.enable_at),
    })
}

impl RuleSet {
    fn all(&self) -> impl Iterator<Item = (&Rule, bool)> {
        let migrate = self.migration_rules.iter().map(|rule| (rule, true));
        migrate.chain(self.domain_rules.iter().chain(&self.encoding_rules).map(|rule| (rule, false)))
    }

    /// Returns whether any rule uses this engine.
    pub(crate) fn has_engine(&self, engine: &str) -> bool {
        self.all().any(|(rule, _)| rule.engine.as_deref() == Some(engine))
    }

    /// Validates the rules. The registry never executes them.
    ///
    /// # Errors
    /// A description of the invalid rule.
    pub(crate) fn check(&self) -> Result<(), String> {
        let mut names = BTreeSet::new();
        for (rule, migrates) in self.all() {
            let name = rule.name.as_deref().unwrap_or_default();
            let begins = name.starts_with(|c: char| c.is_alphabetic() || c == '_');
            if !begins || !name.chars().all(|c| c.is_alphanumeric() || c == '_' || c == '-') {
                return Err(format!(
                    "invalid rule name {name:?}: expected a letter or _, followed by letters, digits, _ \
                     and -"
                ));
            }
            if name.len() > RULE_NAME_MAX {
                return Err(format!(
                    "rule name of {} bytes exceeds the limit of {RULE_NAME_MAX}",
                    name.len()
                ));
            }
            if !names.insert(name) {
                return Err(format!("duplicate rule name {name}"));
            }
            if rule.engine.is_none() {
                return Err(format!("rule {name} has no type"));
            }
            let is_migration =
                matches!(rule.mode, RuleMode::Upgrade | RuleMode::Downgrade | RuleMode::Updown);
            if migrates != is_migration {
                let modes =
                    if migrates { "UPGRADE, DOWNGRADE or UPDOWN" } else { "WRITE, READ or WRITEREAD" };
                return Err(format!("the mode of rule {name} must be {modes}"));
            }
            let is_double = matches!(rule.mode, RuleMode::Updown | RuleMode::Writeread);
            let actions = [&rule.on_success, &rule.on_failure];
            if !is_double && actions.into_iter().flatten().any(|action| action.contains(',')) {
                return Err(format!("rule {name} has two actions; only UPDOWN and WRITEREAD accept two"));
            }
        }
        Ok(())
    }

    /// Feeds everything that distinguishes schemas to `add`, in order.
    pub(crate) fn digest(&self, add: &mut impl FnMut(&[u8])) {
        self.all().for_each(|(rule, _)| rule.digest(add));
        if let Some(place) = &self.enable_at {
            add(place.as_bytes());
        }
    }
}

impl Rule {
    fn digest(&self, add: &mut impl FnMut(&[u8])) {
        let mut text = |text: &Option<String>| {
            if let Some(text) = text {
                add(text.as_bytes());
            }
        };
        text(&self.name);
        text(&self.doc);
        add(match self.kind {
            RuleKind::Transform => b"TRANSFORM",
            RuleKind::Condition => b"CONDITION",
        });
        add(match self.mode {
            RuleMode::Upgrade => b"UPGRADE",
            RuleMode::Downgrade => b"DOWNGRADE",
            RuleMode::Updown => b"UPDOWN",
            RuleMode::Write => b"WRITE",
            RuleMode::Read => b"READ",
            RuleMode::Writeread => b"WRITEREAD",
        });
        if let Some(engine) = &self.engine {
            add(engine.as_bytes());
        }
        self.tags.iter().for_each(|tag| add(tag.as_bytes()));
        for (name, value) in &self.params {
            add(name.as_bytes());
            add(value.as_bytes());
        }
        for text in [&self.expr, &self.on_success, &self.on_failure].into_iter().flatten() {
            add(text.as_bytes());
        }
        if self.disabled {
            add(&[1]);
        }
    }
}
