//! Schema-encoded keys and values, and their handling while the schema is unavailable.
//!
//! Indexing never waits for a schema. A record whose schema is missing is indexed at once with its raw value, and its
//! offset is recorded in the index. Once the schema is available, the records from the first to the last recorded
//! offset are reindexed.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Instant;

use chronik_base::{Backoff, SchemaGuid, SchemaName, TopicId};
use chronik_http::{MemoryLease, MemoryShortfall, decoding_bytes};
use chronik_records::{Record, RecordPart};
use chronik_schemas::{ParsedSchema, SchemaType};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::content::TypedParts;
use crate::host::SearchHost;
use crate::typed::searchable_value;

/// The maximum number of cached schemas per topic.
const KEPT_MAX: usize = 32;
/// After this many missing schemas, no others are looked up until the next retry. Any value that starts with a zero
/// byte looks like a schema id.
const MISSING_MAX: usize = 32;
/// The maximum number of missing schemas that are tracked per partition.
const NOTED_MAX: usize = 64;
/// The schemas of keys are tracked only below this number, which leaves room for those of values.
const NOTED_FOR_KEYS_MAX: usize = 8;
/// The delays between lookups of missing schemas, while none is found.
const BACKOFF: Backoff = Backoff::from_millis(2_000, 60_000);

/// A record's key and value, decoded with their schemas. A part that is `None` is indexed as raw bytes.
#[derive(Default)]
pub(crate) struct DecodedRecord {
    key: Option<Value>,
    value: Option<Value>,
    /// The schemas for which the record is to be reindexed, once they are available.
    pub(crate) awaited: Vec<(RecordPart, SchemaName)>,
}

impl DecodedRecord {
    pub(crate) fn parts(&self) -> TypedParts<'_> {
        TypedParts { key: self.key.as_ref(), value: self.value.as_ref() }
    }
}

/// A cache of the schemas of a topic's keys and values.
pub(crate) struct TopicSchemaCache {
    known: HashMap<SchemaName, Arc<ParsedSchema>>,
    missing: HashSet<SchemaName>,
    /// Kept apart, so that binary keys cannot use up the lookups for values.
    missing_of_keys: HashSet<SchemaName>,
    /// Whether the registry is unresponsive.
    is_unresponsive: bool,
    look_at: Instant,
    backoff: Backoff,
}

impl Default for TopicSchemaCache {
    fn default() -> Self {
        let (known, missing) = (HashMap::new(), HashSet::new());
        Self {
            known,
            missing,
            missing_of_keys: HashSet::new(),
            is_unresponsive: false,
            look_at: Instant::now() + BACKOFF.delay(),
            backoff: BACKOFF,
        }
    }
}

impl TopicSchemaCache {
    /// Decodes the key and the value of a record for indexing.
    pub(crate) fn read(
        &mut self,
        host: &dyn SearchHost,
        topic: &TopicId,
        record: &Record<'_>,
    ) -> DecodedRecord {
        let mut decoded = DecodedRecord::default();
        for (part, json) in [(RecordPart::Value, &mut decoded.value), (RecordPart::Key, &mut decoded.key)] {
            let Some(written) = record.written_by(part) else { continue };
            if let Some(schema) = self.get(host, topic, part, written.schema) {
                // Bytes that fail to decode only looked schema-encoded.
                *json = searchable_value(schema, &written.bytes);
            } else if part == RecordPart::Value || self.is_unresponsive {
                // Many binary keys look schema-encoded, so a key waits only for an unresponsive registry.
                decoded.awaited.push((part, written.schema));
            }
        }
        decoded
    }

    /// Returns a record's value as readable JSON, if it is schema-encoded.
    pub(crate) fn json(
        &mut self,
        host: &dyn SearchHost,
        topic: &TopicId,
        record: &Record<'_>,
        memory: &MemoryLease,
    ) -> Result<Option<Vec<u8>>, MemoryShortfall> {
        let Some(written) = record.written_by(RecordPart::Value) else { return Ok(None) };
        let Some(schema) = self.get(host, topic, RecordPart::Value, written.schema) else { return Ok(None) };
        memory.try_make_room(decoding_bytes(&written.bytes))?;
        let Ok(value) = schema.decode(&written.bytes) else { return Ok(None) };
        // JSON Schema payloads are already text.
        Ok(Some(if schema.kind() == SchemaType::Json {
            written.bytes.into_owned()
        } else {
            value.to_string().into_bytes()
        }))
    }

    pub(crate) fn is_unresponsive(&self) -> bool {
        self.is_unresponsive
    }

    /// Returns a schema. A missing schema is not looked up again before the next retry.
    pub(crate) fn get(
        &mut self,
        host: &dyn SearchHost,
        topic: &TopicId,
        part: RecordPart,
        name: SchemaName,
    ) -> Option<&ParsedSchema> {
        if !self.known.contains_key(&name) {
            let missing = if part == RecordPart::Key { &mut self.missing_of_keys } else { &mut self.missing };
            if self.is_unresponsive || missing.len() >= MISSING_MAX || missing.contains(&name) {
                return None;
            }
            match host.schema(topic, name) {
                Ok(Some(schema)) => {
                    if self.known.len() >= KEPT_MAX {
                        self.known.clear();
                    }
                    self.known.insert(name, schema);
                    self.backoff.reset();
                }
                Ok(None) => {
                    missing.insert(name);
                }
                Err(problem) => {
                    tracing::debug!(schema = %name, error = %problem, "schema lookup failed");
                    self.is_unresponsive = true;
                }
            }
        }
        self.known.get(&name).map(|schema| &**schema)
    }

    /// Allows missing schemas to be looked up again, once the retry interval has passed.
    pub(crate) fn allow_retry(&mut self) {
        let now = Instant::now();
        if now >= self.look_at {
            self.missing.clear();
            self.missing_of_keys.clear();
            self.is_unresponsive = false;
            self.look_at = now + self.backoff.on_failure();
        }
    }
}

/// The records of a partition that were indexed without their schema: the first and last offset, by schema.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "StoredNotes", try_from = "StoredNotes")]
pub(crate) struct DeferredRecords(BTreeMap<SchemaName, (i64, i64)>);

/// The form that is stored with an index. Builds that support only ids cannot parse GUIDs, and rebuild the index.
type StoredNotes = BTreeMap<String, (i64, i64)>;

impl From<DeferredRecords> for StoredNotes {
    fn from(noted: DeferredRecords) -> Self {
        let key = |name| match name {
            SchemaName::Id(id) => id.to_string(),
            SchemaName::Guid(guid) => guid.to_string(),
        };
        noted.0.into_iter().map(|(name, offsets)| (key(name), offsets)).collect()
    }
}

impl TryFrom<StoredNotes> for DeferredRecords {
    type Error = String;

    fn try_from(stored: StoredNotes) -> Result<Self, String> {
        let read = |(key, offsets): (String, _)| {
            let id = key.parse().ok().map(SchemaName::Id);
            let schema = id.or_else(|| SchemaGuid::parse(&key).map(SchemaName::Guid));
            schema.map(|schema| (schema, offsets)).ok_or_else(|| format!("{key} is neither an id nor a GUID"))
        };
        stored.into_iter().map(read).collect::<Result<_, _>>().map(Self)
    }
}

impl DeferredRecords {
    /// Adds a record. Returns true if it is the first of its schema.
    pub(crate) fn add(&mut self, part: RecordPart, schema: SchemaName, offset: i64) -> bool {
        if let Some((first, last)) = self.0.get_mut(&schema) {
            (*first, *last) = ((*first).min(offset), (*last).max(offset));
            return false;
        }
        let has_room = self.0.len() < if part == RecordPart::Key { NOTED_FOR_KEYS_MAX } else { NOTED_MAX };
        if has_room {
            self.0.insert(schema, (offset, offset));
        }
        has_room
    }

    /// Returns the offsets to reindex for the first of these schemas that is available.
    pub(crate) fn first(
        &self,
        mut is_there: impl FnMut(SchemaName) -> bool,
    ) -> Option<(SchemaName, i64, i64)> {
        let found = self.0.iter().find(|(schema, _)| is_there(**schema));
        found.map(|(schema, (first, last))| (*schema, *first, *last))
    }

    /// Marks a schema's records below an offset as reindexed.
    pub(crate) fn done(&mut self, schema: SchemaName, below: i64) {
        if let Some((first, last)) = self.0.get_mut(&schema) {
            *first = below;
            if below > *last {
                self.0.remove(&schema);
            }
        }
    }

    /// Returns the lowest and the highest offset.
    pub(crate) fn span(&self) -> Option<(i64, i64)> {
        self.0.values().copied().reduce(|all, one| (all.0.min(one.0), all.1.max(one.1)))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_deferred_until_they_are_reindexed() {
        let mut noted = DeferredRecords::default();
        let (seven, nine) = (SchemaName::Id(7), SchemaName::Id(9));
        assert_eq!(
            [
                noted.add(RecordPart::Value, seven, 10),
                noted.add(RecordPart::Value, seven, 14),
                noted.add(RecordPart::Value, nine, 12)
            ],
            [true, false, true]
        );
        assert_eq!(noted.first(|schema| schema == seven), Some((seven, 10, 14)));
        assert_eq!(noted.first(|_| false), None);
        noted.done(seven, 14);
        assert_eq!(noted.first(|schema| schema == seven), Some((seven, 14, 14)));
        noted.done(seven, 15);
        noted.done(nine, 13);
        assert!(noted.is_empty());
        for id in 1..1_000 {
            noted.add(RecordPart::Value, SchemaName::Id(id), 1);
        }
        assert_eq!(noted.0.len(), NOTED_MAX);
    }

    #[test]
    fn deferred_records_keep_their_stored_format_for_ids() {
        let mut noted = DeferredRecords::default();
        noted.add(RecordPart::Value, SchemaName::Id(7), 10);
        let stored = serde_json::to_string(&noted).unwrap();
        assert_eq!(stored, r#"{"7":[10,10]}"#);
        let guid: [u8; 16] = std::array::from_fn(|at| at as u8);
        noted.add(RecordPart::Value, SchemaName::Guid(guid.into()), 11);
        let stored = serde_json::to_string(&noted).unwrap();
        assert_eq!(stored, r#"{"00010203-0405-0607-0809-0a0b0c0d0e0f":[11,11],"7":[10,10]}"#);
        assert_eq!(serde_json::from_str::<DeferredRecords>(&stored).unwrap(), noted);
        assert!(serde_json::from_str::<DeferredRecords>(r#"{"x":[1,2]}"#).is_err());
    }
}
