//! Subject settings: the compatibility level and the mode.

use chronik_http::schemars::{self, JsonSchema};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::contract::{Metadata, RuleSet};
use crate::error::RegistryError;
use crate::names::{GLOBAL_CONTEXT, join};

/// The compatibility that a new version must have with earlier versions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum Compatibility {
    /// No compatibility check.
    None,
    /// The new version can read data written with the latest version.
    #[default]
    Backward,
    /// The new version can read data written with any earlier version.
    BackwardTransitive,
    /// The latest version can read data written with the new version.
    Forward,
    /// Every earlier version can read data written with the new version.
    ForwardTransitive,
    /// Backward and forward compatible with the latest version.
    Full,
    /// Backward and forward compatible with all earlier versions.
    FullTransitive,
}

impl Compatibility {
    /// Returns whether all versions are checked, not only the latest.
    pub(crate) fn is_transitive(self) -> bool {
        matches!(self, Self::BackwardTransitive | Self::ForwardTransitive | Self::FullTransitive)
    }

    /// Returns whether the new version must read data written with the old ones.
    pub(crate) fn is_backward(self) -> bool {
        matches!(self, Self::Backward | Self::BackwardTransitive | Self::Full | Self::FullTransitive)
    }

    /// Returns whether the old versions must read data written with the new one.
    pub(crate) fn is_forward(self) -> bool {
        matches!(self, Self::Forward | Self::ForwardTransitive | Self::Full | Self::FullTransitive)
    }

    /// Returns the level's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "NONE",
            Self::Backward => "BACKWARD",
            Self::BackwardTransitive => "BACKWARD_TRANSITIVE",
            Self::Forward => "FORWARD",
            Self::ForwardTransitive => "FORWARD_TRANSITIVE",
            Self::Full => "FULL",
            Self::FullTransitive => "FULL_TRANSITIVE",
        }
    }
}

/// The operations that a subject allows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum Mode {
    /// Reads and writes.
    #[default]
    Readwrite,
    /// Reads only.
    Readonly,
    /// Reads only; the name that older registries use.
    ReadonlyOverride,
    /// Schemas are registered unchecked, with the id and version that another registry assigned.
    Import,
    /// Like `IMPORT`, for a registry that another registry writes to.
    Forward,
}

impl Mode {
    /// Parses a mode that is valid for `subject`. `FORWARD` is valid only for the global context.
    pub(crate) fn from_name(name: &str, subject: &str) -> Option<Self> {
        let mode = serde_json::from_value(Value::String(name.to_ascii_uppercase())).ok();
        mode.filter(|mode| *mode != Mode::Forward || subject == join(GLOBAL_CONTEXT, ""))
    }

    pub(crate) fn is_readonly(self) -> bool {
        matches!(self, Self::Readonly | Self::ReadonlyOverride)
    }

    /// Returns whether schemas come from another registry, with their ids.
    pub(crate) fn imports(self) -> bool {
        matches!(self, Self::Import | Self::Forward)
    }
}

/// The config of a subject, a context or the whole registry. Unset values are inherited from the level above.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Config {
    /// The subject that this subject is an alias for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) alias: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    alias_for_deks: Option<String>,
    /// Whether schemas are normalized before they are registered and looked up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) normalize: Option<bool>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    validate_fields: Option<bool>,
    /// Whether new schemas must have standard names, and defaults that match their types. The default is `true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) validate_new_schemas: Option<bool>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    validate_rules: Option<bool>,
    /// The compatibility level.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) compatibility_level: Option<Compatibility>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    compatibility_policy: Option<String>,
    /// A metadata property. Only versions that have the same value for it must be compatible.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) compatibility_group: Option<String>,
    /// Default metadata, which a schema's own metadata overrides.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) default_metadata: Option<Metadata>,
    /// Metadata that overrides a schema's own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) override_metadata: Option<Metadata>,
    /// Default rules, which a schema's own rules override.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) default_rule_set: Option<RuleSet>,
    /// Rules that override a schema's own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) override_rule_set: Option<RuleSet>,
}

/// The name of the compatibility level in requests.
const LEVEL_IN_REQUESTS: &str = "compatibility";
pub(crate) const LEVEL: &str = "compatibilityLevel";

impl Config {
    /// Applies an update: a value replaces the old one, and null clears it.
    pub(crate) fn with(&self, request: Map<String, Value>) -> Result<Self, RegistryError> {
        let mut fields = as_map(self);
        for (name, mut value) in request {
            let name = if name == LEVEL_IN_REQUESTS { LEVEL } else { &name };
            if let (LEVEL, Value::String(level)) = (name, &mut value) {
                level.make_ascii_uppercase();
                if serde_json::from_value::<Compatibility>(Value::String(level.clone())).is_err() {
                    return Err(RegistryError::compatibility_level(level));
                }
            }
            fields.insert(name.to_owned(), value);
        }
        let config: Self = serde_json::from_value(Value::Object(fields))
            .map_err(|error| RegistryError::body(&format!("invalid config: {error}")))?;
        for rules in [&config.default_rule_set, &config.override_rule_set].into_iter().flatten() {
            rules.check().map_err(|problem| RegistryError::rules(&problem))?;
        }
        Ok(config)
    }

    /// Returns the config in the form of the response to an update.
    pub(crate) fn as_request(&self) -> Map<String, Value> {
        let renamed = |(name, value): (String, Value)| {
            let name = if name == LEVEL { LEVEL_IN_REQUESTS.to_owned() } else { name };
            (name, value)
        };
        as_map(self).into_iter().map(renamed).collect()
    }

    /// Fills in some of a subject's unset values from the global config.
    pub(crate) fn above(self, of_all: &Self) -> Self {
        Self {
            normalize: self.normalize.or(of_all.normalize),
            validate_fields: self.validate_fields.or(of_all.validate_fields),
            validate_new_schemas: self.validate_new_schemas.or(of_all.validate_new_schemas),
            validate_rules: self.validate_rules.or(of_all.validate_rules),
            compatibility_policy: self.compatibility_policy.or_else(|| of_all.compatibility_policy.clone()),
            compatibility_group: self.compatibility_group.or_else(|| of_all.compatibility_group.clone()),
            ..self
        }
    }

    /// Sets the default compatibility level if none is set.
    pub(crate) fn with_level(mut self) -> Self {
        self.compatibility_level.get_or_insert_default();
        self
    }

    /// Returns the other settings.
    pub(crate) fn without_level(self) -> Self {
        Self { compatibility_level: None, ..self }
    }

    /// Returns whether the config adds metadata or rules to schemas.
    pub(crate) fn adds_to_schemas(&self) -> bool {
        let metadata = self.default_metadata.is_some() || self.override_metadata.is_some();
        metadata || self.default_rule_set.is_some() || self.override_rule_set.is_some()
    }
}

fn as_map(config: &Config) -> Map<String, Value> {
    match serde_json::to_value(config) {
        Ok(Value::Object(fields)) => fields,
        _ => Map::new(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn request(value: Value) -> Map<String, Value> {
        value.as_object().unwrap().clone()
    }

    #[test]
    fn an_update_changes_only_the_named_settings() {
        let config =
            Config::default().with(request(json!({"compatibility": "full", "normalize": true}))).unwrap();
        assert_eq!((config.compatibility_level, config.normalize), (Some(Compatibility::Full), Some(true)));
        let config = config.with(request(json!({"normalize": null, "unknown": 1}))).unwrap();
        assert_eq!((config.compatibility_level, config.normalize), (Some(Compatibility::Full), None));
        assert_eq!(Value::Object(config.as_request()), json!({"compatibility": "FULL"}));
        assert!(config.with(request(json!({"compatibility": "most"}))).is_err());
        assert!(config.with(request(json!({"normalize": 3}))).is_err());
    }
}
