//! Schema validation: a topic can require (`schema.validation.*`) that its records use a schema that is registered for
//! it. The registry is outside the broker, which only checks the schema reference in a record's first bytes or in a
//! header.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::{Arc, OnceLock};

use chronik_base::{BoxFuture, ErrorCode, SchemaLookup, SchemaName, SchemaSubjects};
use chronik_config::SubjectNameStrategy;
use chronik_context::SchemaRequirement;
use chronik_records::{Batch, RECORD_ISSUES_MAX, Record, RecordError, RecordIssue, RecordPart};

/// The maximum number of distinct schemas per batch. Tracking more costs memory, and no real workload needs it.
const SCHEMAS_MAX: usize = 1_000;

/// The schema references of one batch.
#[derive(Debug)]
pub(crate) struct SchemaReferences {
    subjects: [SchemaSubjects; 2],
    /// The indexes of the records that reference each schema.
    by_schema: BTreeMap<(RecordPart, SchemaName), Vec<i32>>,
    /// Records without a schema reference, or with one beyond the limit.
    without: Vec<RecordIssue>,
    /// Whether a cluster link may still copy a schema that is unknown, so that the producer should retry.
    pub(crate) awaits_link: bool,
}

/// The broker's interface to the schema registry.
#[derive(Default)]
pub(crate) struct SchemaChecks {
    schemas: OnceLock<Arc<dyn SchemaLookup>>,
}

fn subjects(rule: SchemaRequirement, topic: &str, part: RecordPart) -> SchemaSubjects {
    match rule.strategy {
        SubjectNameStrategy::Topic => SchemaSubjects::One(format!("{topic}-{}", part.name())),
        SubjectNameStrategy::TopicRecord => SchemaSubjects::StartingWith(format!("{topic}-")),
        SubjectNameStrategy::Record => SchemaSubjects::Any,
    }
}

impl SchemaReferences {
    /// Reads the schema references of a batch. Returns `None` for an unreadable batch, which other checks report.
    pub(crate) fn read(
        rule: SchemaRequirement,
        topic: &str,
        batch: &[u8],
        decompressed_max: usize,
    ) -> Option<SchemaReferences> {
        let batch = Batch::parse(batch).ok()?;
        batch.verify_crc().ok()?;
        let mut named = SchemaReferences {
            subjects: [subjects(rule, topic, RecordPart::Key), subjects(rule, topic, RecordPart::Value)],
            by_schema: BTreeMap::new(),
            without: Vec::new(),
            awaits_link: false,
        };
        for (index, record) in (0..).zip(batch.records(decompressed_max).ok()?.as_sent()) {
            let record = record.ok()?;
            if rule.key {
                named.take(index, RecordPart::Key, &record);
            }
            if rule.value {
                named.take(index, RecordPart::Value, &record);
            }
        }
        Some(named)
    }
    fn take(&mut self, index: i32, part: RecordPart, record: &Record<'_>) {
        // A null key or value needs no schema.
        let Some(bytes) = record.part(part) else { return };
        let problem = match record.schema_of(part) {
            Some(schema) => {
                let named = self.by_schema.len();
                let records = match self.by_schema.entry((part, schema)) {
                    Entry::Occupied(known) => Some(known.into_mut()),
                    Entry::Vacant(free) if named < SCHEMAS_MAX => Some(free.insert(Vec::new())),
                    Entry::Vacant(_) => None,
                };
                match records {
                    Some(records) if records.len() < RECORD_ISSUES_MAX => return records.push(index),
                    Some(_) => return,
                    None if self.without.len() >= RECORD_ISSUES_MAX => return,
                    None => {
                        format!("{schema} exceeds the limit of {SCHEMAS_MAX} distinct schemas per batch")
                    }
                }
            }
            None if self.without.len() >= RECORD_ISSUES_MAX => return,
            None => {
                let first: String = bytes.iter().take(5).map(|byte| format!("{byte:02x}")).collect();
                let begin = match &*first {
                    "" => "is empty".to_owned(),
                    first => format!("begins with 0x{first}"),
                };
                format!(
                    "the {} has no schema id: it {begin}, not with 0x00 and a schema id, and there is \
                     none in {}",
                    part.name(),
                    part.schema_header()
                )
            }
        };
        let message = format!("{problem} (schema.validation.{} = true)", part.name());
        self.without.push(RecordIssue { batch_index: index, message });
    }

    fn subjects(&self, part: RecordPart) -> &SchemaSubjects {
        let [key, value] = &self.subjects;
        if part == RecordPart::Key { key } else { value }
    }

    /// Rejects the batch if `is_there` does not know one of its schemas.
    fn check(&self, is_there: impl Fn(SchemaName, &SchemaSubjects) -> bool) -> Result<(), RecordError> {
        let mut issues = self.without.clone();
        for ((part, schema), records) in &self.by_schema {
            let subjects = self.subjects(*part);
            if !is_there(*schema, subjects) {
                let message = format!(
                    "{schema} of the {} is not in {subjects} (schema.validation.{0} = true)",
                    part.name()
                );
                issues.extend(
                    records.iter().map(|&batch_index| RecordIssue { batch_index, message: message.clone() }),
                );
            }
        }
        issues.sort_by_key(|issue| issue.batch_index);
        issues.truncate(RECORD_ISSUES_MAX);
        let Some(first) = issues.first() else { return Ok(()) };
        let message = format!("record {}: {}", first.batch_index, first.message);
        if self.awaits_link && self.without.is_empty() {
            let message =
                format!("{message}; the cluster link copies a schema of the source with its next sync");
            return Err(RecordError { code: ErrorCode::NotEnoughReplicas, message, records: Vec::new() });
        }
        Err(RecordError { code: ErrorCode::InvalidRecord, message, records: issues })
    }
}

/// The errors of a request's batches, by batch index.
pub(crate) type SchemaRejections = BTreeMap<usize, RecordError>;

/// The result of validating batches.
pub(crate) enum SchemaValidation {
    /// The result is known.
    Now(SchemaRejections),
    /// The result is pending, because schemas may have just been registered through another node.
    Deferred(BoxFuture<SchemaRejections>),
}

impl SchemaChecks {
    /// Sets the schema source. Only the first call has an effect.
    pub(crate) fn set(&self, schemas: Arc<dyn SchemaLookup>) {
        let _ = self.schemas.set(schemas);
    }

    /// Looks up the schemas that the batches of a request reference.
    pub(crate) fn check(&self, batches: Vec<(usize, SchemaReferences)>) -> SchemaValidation {
        let Some(schemas) = self.schemas.get() else {
            return SchemaValidation::Now(refuse_all(&batches, "this node has no schema registry"));
        };
        let mut requested: Vec<(SchemaName, SchemaSubjects)> = Vec::new();
        for (_, named) in &batches {
            let schemas_of = named.by_schema.keys().map(|(part, schema)| (*schema, named.subjects(*part)));
            let unknown = schemas_of.filter(|(schema, subjects)| !schemas.has(*schema, subjects));
            requested.extend(unknown.map(|(schema, subjects)| (schema, subjects.clone())));
        }
        if requested.is_empty() {
            return SchemaValidation::Now(refusals(&batches, |_, _| true));
        }
        requested.sort();
        requested.dedup();
        let found = schemas.find(requested.clone());
        SchemaValidation::Deferred(Box::pin(async move {
            match found.await {
                Ok(found) => {
                    let mut found = requested.iter().zip(found);
                    let missing: Vec<_> =
                        found.by_ref().filter(|(_, is_there)| !is_there).map(|(one, _)| one).collect();
                    refusals(&batches, |schema, subjects| {
                        !missing.iter().any(|(other, within)| *other == schema && within == subjects)
                    })
                }
                Err(problem) => refuse_all(&batches, &problem),
            }
        }))
    }
}

fn refusals(
    batches: &[(usize, SchemaReferences)],
    is_there: impl Fn(SchemaName, &SchemaSubjects) -> bool,
) -> SchemaRejections {
    batches.iter().filter_map(|(at, named)| Some((*at, named.check(&is_there).err()?))).collect()
}

/// Rejects all batches with a retriable error, because they cannot be validated now.
fn refuse_all(batches: &[(usize, SchemaReferences)], problem: &str) -> SchemaRejections {
    let message = format!(
        "the topic requires schema validation (schema.validation.*), but schemas cannot be looked up \
         now: {problem}"
    );
    let error = |_: &SchemaReferences| RecordError {
        code: ErrorCode::NotEnoughReplicas,
        message: message.clone(),
        records: Vec::new(),
    };
    batches.iter().map(|(at, named)| (*at, error(named))).collect()
}

#[cfg(test)]
mod tests;
