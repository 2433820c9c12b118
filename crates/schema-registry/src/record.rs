//! The topic's records, byte for byte as Confluent's registry writes them: compact JSON in its field order, with empty
//! fields omitted.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use crate::contract::{Metadata, Reference, RuleSet, or_default};
use crate::settings::{Config, Mode};

/// The only tenant.
const TENANT: &str = "default";

/// A record key. A later record with the same key replaces the earlier one.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum RegistryKey {
    /// A version of a subject.
    Schema { subject: String, version: i32 },
    /// The config of a subject or context; the global config for an empty name.
    Config { subject: String },
    /// The mode of a subject or context; the global mode for an empty name.
    Mode { subject: String },
    /// Soft-deletes all versions up to a given one.
    DeleteSubject { subject: String },
    /// Hard-deletes the soft-deleted versions.
    ClearSubject { subject: String },
    /// Declares a context.
    Context { context: String },
    /// A no-op for Confluent's registry. Here it records the assigned ids: see [`Ids`].
    Noop,
    /// An unsupported key type, which is left untouched.
    Other,
}

/// The JSON form of a key.
#[derive(Default, Serialize, Deserialize)]
struct WrittenKey<'a> {
    #[serde(borrow)]
    keytype: Cow<'a, str>,
    #[serde(borrow, default, skip_serializing_if = "Option::is_none")]
    subject: Option<Cow<'a, str>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    version: Option<i32>,
    #[serde(borrow, default, skip_serializing_if = "Option::is_none")]
    tenant: Option<Cow<'a, str>>,
    #[serde(borrow, default, skip_serializing_if = "Option::is_none")]
    context: Option<Cow<'a, str>>,
    #[serde(default)]
    magic: i32,
}

/// Why a record cannot be parsed.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct InvalidRegistryRecord(String);

impl InvalidRegistryRecord {
    pub(crate) fn new(problem: String) -> Self {
        Self(problem)
    }
}

impl From<serde_json::Error> for InvalidRegistryRecord {
    fn from(error: serde_json::Error) -> Self {
        Self(error.to_string())
    }
}

impl RegistryKey {
    pub(crate) fn read(bytes: &[u8]) -> Result<Self, InvalidRegistryRecord> {
        let WrittenKey { keytype, subject, version, context, .. } = serde_json::from_slice(bytes)?;
        let subject = subject.map(Cow::into_owned).unwrap_or_default();
        Ok(match &*keytype {
            "SCHEMA" => {
                let version = version.filter(|version| *version > 0);
                RegistryKey::Schema {
                    subject,
                    version: version.ok_or_else(|| InvalidRegistryRecord("missing version".to_owned()))?,
                }
            }
            "CONFIG" => RegistryKey::Config { subject },
            "MODE" => RegistryKey::Mode { subject },
            "DELETE_SUBJECT" => RegistryKey::DeleteSubject { subject },
            "CLEAR_SUBJECT" => RegistryKey::ClearSubject { subject },
            "CONTEXT" => RegistryKey::Context { context: context.map(Cow::into_owned).unwrap_or_default() },
            "NOOP" => RegistryKey::Noop,
            _ => RegistryKey::Other,
        })
    }

    pub(crate) fn write(&self) -> Vec<u8> {
        json(&self.written())
    }

    /// Returns whether [`RegistryKey::write`] produces exactly these bytes.
    pub(crate) fn is_written_as(&self, bytes: &[u8]) -> bool {
        let mut rest = PrefixMatcher(bytes);
        serde_json::to_writer(&mut rest, &self.written()).is_ok() && rest.0.is_empty()
    }

    fn written(&self) -> WrittenKey<'_> {
        fn of<'a>(keytype: &'static str, subject: &'a str) -> WrittenKey<'a> {
            let subject = (!subject.is_empty()).then_some(Cow::Borrowed(subject));
            WrittenKey { keytype: keytype.into(), subject, ..WrittenKey::default() }
        }
        match self {
            RegistryKey::Schema { subject, version } => {
                WrittenKey { version: Some(*version), magic: 1, ..of("SCHEMA", subject) }
            }
            RegistryKey::Config { subject } => of("CONFIG", subject),
            RegistryKey::Mode { subject } => of("MODE", subject),
            RegistryKey::DeleteSubject { subject } => of("DELETE_SUBJECT", subject),
            RegistryKey::ClearSubject { subject } => of("CLEAR_SUBJECT", subject),
            RegistryKey::Context { context } => {
                WrittenKey { tenant: Some(TENANT.into()), context: Some(context.into()), ..of("CONTEXT", "") }
            }
            RegistryKey::Noop | RegistryKey::Other => of("NOOP", ""),
        }
    }
}

/// A writer that accepts only a prefix of these bytes.
struct PrefixMatcher<'a>(&'a [u8]);

impl std::io::Write for PrefixMatcher<'_> {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0 = self.0.strip_prefix(bytes).ok_or(std::io::ErrorKind::InvalidData)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// A record value to write.
#[derive(Clone, Debug)]
pub(crate) enum RegistryValue {
    Schema(SchemaValue),
    Config(ConfigValue),
    Mode(ModeValue),
    DeleteSubject(DeleteSubjectValue),
    ClearSubject(ClearSubjectValue),
    Context(ContextValue),
    Ids(Ids),
}

impl RegistryValue {
    pub(crate) fn write(&self) -> Vec<u8> {
        match self {
            RegistryValue::Schema(value) => json(value),
            RegistryValue::Config(value) => json(value),
            RegistryValue::Mode(value) => json(value),
            RegistryValue::DeleteSubject(value) => json(value),
            RegistryValue::ClearSubject(value) => json(value),
            RegistryValue::Context(value) => json(value),
            RegistryValue::Ids(value) => json(value),
        }
    }
}

/// A version of a subject.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SchemaValue {
    pub(crate) subject: String,
    pub(crate) version: i32,
    pub(crate) id: i32,
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "String::is_empty")]
    pub(crate) schema_type: String,
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    pub(crate) references: Vec<Reference>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) metadata: Option<Metadata>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) rule_set: Option<RuleSet>,
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "String::is_empty")]
    pub(crate) schema: String,
    #[serde(default)]
    pub(crate) deleted: bool,
}

/// A config.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ConfigValue {
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "String::is_empty")]
    pub(crate) subject: String,
    #[serde(flatten)]
    pub(crate) config: Config,
}

/// A mode.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ModeValue {
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "String::is_empty")]
    pub(crate) subject: String,
    pub(crate) mode: Mode,
}

/// Soft-deletes all versions up to this one.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct DeleteSubjectValue {
    pub(crate) subject: String,
    pub(crate) version: i32,
}

/// Hard-deletes the soft-deleted versions under this name.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ClearSubjectValue {
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "String::is_empty")]
    pub(crate) subject: String,
}

/// A context.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ContextValue {
    tenant: String,
    context: String,
}

impl ContextValue {
    pub(crate) fn new(context: &str) -> Self {
        Self { tenant: TENANT.to_owned(), context: context.to_owned() }
    }
}

/// The highest ids ever assigned, by context. Compaction removes hard-deleted schemas; without this record their ids
/// would be reused, and old records would be decoded with the wrong schema.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Ids {
    #[serde(default)]
    pub(crate) given: std::collections::BTreeMap<String, i32>,
}

fn json(value: &impl Serialize) -> Vec<u8> {
    // Serialization cannot fail: these types have no non-string map keys or other values that JSON cannot represent.
    serde_json::to_vec(value).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_written_as_confluent_does() {
        let (subject, context) = ("a".to_owned(), ".lab".to_owned());
        for (key, bytes) in [
            (
                RegistryKey::Schema { subject: subject.clone(), version: 2 },
                r#"{"keytype":"SCHEMA","subject":"a","version":2,"magic":1}"#,
            ),
            (RegistryKey::Config { subject: String::new() }, r#"{"keytype":"CONFIG","magic":0}"#),
            (RegistryKey::Mode { subject: subject.clone() }, r#"{"keytype":"MODE","subject":"a","magic":0}"#),
            (
                RegistryKey::DeleteSubject { subject: subject.clone() },
                r#"{"keytype":"DELETE_SUBJECT","subject":"a","magic":0}"#,
            ),
            (RegistryKey::ClearSubject { subject }, r#"{"keytype":"CLEAR_SUBJECT","subject":"a","magic":0}"#),
            (
                RegistryKey::Context { context },
                r#"{"keytype":"CONTEXT","tenant":"default","context":".lab","magic":0}"#,
            ),
            (RegistryKey::Noop, r#"{"keytype":"NOOP","magic":0}"#),
        ] {
            assert_eq!(String::from_utf8(key.write()).unwrap(), bytes);
            assert_eq!(RegistryKey::read(bytes.as_bytes()).unwrap(), key);
        }
        let earlier = br#"{"magic":0,"keytype":"CONFIG","subject":null}"#;
        assert_eq!(RegistryKey::read(earlier).unwrap(), RegistryKey::Config { subject: String::new() });
        assert_eq!(RegistryKey::read(br#"{"keytype":"ASSOC","guid":"x"}"#).unwrap(), RegistryKey::Other);
        assert!(
            RegistryKey::read(br#"{"keytype":"SCHEMA","subject":"a"}"#).is_err()
                && RegistryKey::read(b"a").is_err()
        );
    }

    #[test]
    fn values_are_written_as_confluent_does() {
        for bytes in [
            r#"{"subject":"a","version":1,"id":7,"schemaType":"AVRO","schema":"\"string\"","deleted":false}"#,
            concat!(
                r#"{"subject":"a","version":1,"id":7,"schemaType":"JSON","references":[{"name":"n","subject":"b","version":1}],"#,
                r#""metadata":{"tags":{"f":["PII"]},"properties":{"owner":"x"},"sensitive":["owner"]},"#,
                r#""ruleSet":{"domainRules":[{"name":"r","kind":"CONDITION","mode":"WRITE","type":"CEL","tags":["PII"],"#,
                r#""params":{"a":"b"},"expr":"true","onFailure":"ERROR","disabled":false}]},"schema":"{}","deleted":true}"#
            ),
        ] {
            let read: SchemaValue = serde_json::from_str(bytes).unwrap();
            assert_eq!(String::from_utf8(RegistryValue::Schema(read).write()).unwrap(), bytes);
        }
        let config = r#"{"subject":"a","normalize":true,"compatibilityLevel":"FULL"}"#;
        let read: ConfigValue = serde_json::from_str(config).unwrap();
        assert_eq!(String::from_utf8(RegistryValue::Config(read).write()).unwrap(), config);
        let mode = r#"{"subject":"a","mode":"IMPORT"}"#;
        let read: ModeValue = serde_json::from_str(mode).unwrap();
        assert_eq!(String::from_utf8(RegistryValue::Mode(read).write()).unwrap(), mode);
    }
}
